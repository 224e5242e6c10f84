#pragma once

// The ip("...") matcher of LogQL's line and label filters.

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

namespace lignum::server::http {

// A range of IPv4 or IPv6 addresses. Immutable.
class AddressRange {
 public:
  // Reads "10.0.0.1", "10.0.0.0/8" or "10.0.0.1-10.0.0.9", or the same for IPv6. Returns nothing
  // for other texts.
  [[nodiscard]] static std::optional<AddressRange> parse(std::string_view text);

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

  // Both are included, and have the same size.
  Address first_;
  Address last_;
};

}  // namespace lignum::server::http
