#include "storage/text/address_range.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "raft/base/error.h"

namespace lignum {

namespace {

constexpr std::string_view kIpv4Characters = "0123456789.";
constexpr std::string_view kIpv6Characters = "0123456789abcdefABCDEF:.";

// The characters at the front of `text` that may be an address. Empty if none can begin here.
std::string_view address_candidate(std::string_view text) {
  const auto span = [text](std::string_view characters) {
    return text.substr(0, text.find_first_not_of(characters));
  };
  // The first separator follows at most 3 decimal or 4 hexadecimal digits.
  const std::size_t decimals = text.substr(0, 4).find_first_not_of("0123456789");
  if (decimals != 0 && decimals != std::string_view::npos && text[decimals] == '.') {
    return span(kIpv4Characters);
  }
  const std::size_t digits = text.substr(0, 5).find_first_not_of("0123456789abcdefABCDEF");
  if (digits == std::string_view::npos || text[digits] != ':') return {};
  return digits > 0 || text.starts_with("::") ? span(kIpv6Characters) : std::string_view();
}

}  // namespace

std::optional<AddressRange::Address> AddressRange::parse_address(std::string_view text) {
  const bool is_ipv6 = text.contains(':');
  Address address{.size = static_cast<std::uint8_t>(is_ipv6 ? 16 : 4)};
  const int parsed =
      ::inet_pton(is_ipv6 ? AF_INET6 : AF_INET, std::string(text).c_str(), address.bytes.data());
  return parsed == 1 ? std::optional(address) : std::nullopt;
}

std::optional<AddressRange> AddressRange::parse(std::string_view text) {
  const std::size_t separator = text.find_first_of("/-");
  const auto first = parse_address(text.substr(0, separator));
  if (!first) return std::nullopt;
  AddressRange range;
  range.first_ = range.last_ = *first;
  if (separator == std::string_view::npos) return range;
  const std::string_view rest = text.substr(separator + 1);
  if (text[separator] == '-') {
    const auto last = parse_address(rest);
    if (!last || last->size != first->size || last->bytes < first->bytes) return std::nullopt;
    range.last_ = *last;
    return range;
  }
  const std::size_t bits = std::size_t{8} * first->size;
  std::size_t prefix = 0;
  const auto [end, error] = std::from_chars(rest.data(), rest.data() + rest.size(), prefix);
  if (error != std::errc{} || end != rest.data() + rest.size() || prefix > bits)
    return std::nullopt;
  for (std::size_t bit = prefix; bit < bits; ++bit) {
    const auto mask = static_cast<std::uint8_t>(0x80U >> (bit % 8));
    range.first_.bytes.at(bit / 8) &= static_cast<std::uint8_t>(~mask);
    range.last_.bytes.at(bit / 8) |= mask;
  }
  return range;
}

Result<std::vector<AddressRange>> AddressRange::parse_list(std::string_view text) {
  std::vector<AddressRange> ranges;
  for (const auto part : std::views::split(text, ',')) {
    std::string_view item(part);
    while (item.starts_with(' ')) item.remove_prefix(1);
    while (item.ends_with(' ')) item.remove_suffix(1);
    const auto range = parse(item);
    if (!range) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is not an IP address or a network, such as 10.0.0.0/8", item));
    }
    ranges.push_back(*range);
  }
  return ranges;
}

bool AddressRange::covers(const Address& address) const {
  return address.size == first_.size && address.bytes >= first_.bytes &&
         address.bytes <= last_.bytes;
}

bool AddressRange::contains(std::string_view address) const {
  constexpr std::array<std::uint8_t, 12> kMappedPrefix = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255};
  const auto parsed = parse_address(address);
  if (!parsed) return false;
  const std::span bytes(parsed->bytes);
  if (parsed->size == 4 || !std::ranges::equal(bytes.first<12>(), kMappedPrefix)) {
    return covers(*parsed);
  }
  Address mapped{.size = 4};
  std::ranges::copy(bytes.last<4>(), mapped.bytes.begin());
  return covers(mapped);
}

bool AddressRange::is_in(std::string_view text) const {
  while (!text.empty()) {
    const std::string_view candidate = address_candidate(text);
    const auto address = candidate.empty() ? std::nullopt : parse_address(candidate);
    if (address && covers(*address)) return true;
    text.remove_prefix(std::min(candidate.size() + 1, text.size()));
  }
  return false;
}

}  // namespace lignum
