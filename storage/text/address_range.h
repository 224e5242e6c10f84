#pragma once

// Ranges of IP addresses, for settings that list networks and for LogQL's ip("...") matcher.

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace lignum {

// A range of IPv4 or IPv6 addresses. Immutable.
class AddressRange {
 public:
  // Reads "10.0.0.1", "10.0.0.0/8" or "10.0.0.1-10.0.0.9", or the same for IPv6. Returns nothing
  // for other texts.
  [[nodiscard]] static std::optional<AddressRange> parse(std::string_view text);

  // Reads ranges separated by commas. An empty text has none. Fails with kInvalidArgument.
  [[nodiscard]] static Result<std::vector<AddressRange>> parse_list(std::string_view text);

  // True if `address` is an address of the range. An IPv4-mapped IPv6 address, such as
  // "::ffff:10.0.0.1", counts as its IPv4 address.
  [[nodiscard]] bool contains(std::string_view address) const;
  // True if an address of the range is written anywhere in `text`.
  [[nodiscard]] bool is_in(std::string_view text) const;

 private:
  struct Address {
    // 4 or 16.
    std::uint8_t size = 0;
    // In network order.
    std::array<std::uint8_t, 16> bytes{};
  };
  [[nodiscard]] static std::optional<Address> parse_address(std::string_view text);
  [[nodiscard]] bool covers(const Address& address) const;

  // Both are included, and have the same size.
  Address first_;
  Address last_;
};

}  // namespace lignum
