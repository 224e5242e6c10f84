#pragma once

// The hash function for tables whose keys come from log records. It has a random secret in each
// process, because a writer could otherwise prepare keys that take quadratic time to insert. No
// result may depend on its values, and they must not leave the process.

#include <array>
#include <cstdint>
#include <cstring>
#include <string_view>

namespace lignum {

// Thread-safe. All objects compute the same function; a loop should construct one in advance.
class SecretHash {
 public:
  SecretHash();

  // Hashes the pair of a text and a number. Any bits of the result may select a slot.
  [[nodiscard]] std::uint64_t operator()(std::string_view text, std::uint64_t number = 0) const {
    constexpr std::uint64_t kGoldenRatio = 0x9e37'79b9'7f4a'7c15U;
    const auto [first, last] = words_of(text);
    const Secret& secret = *secret_;
    // One round would leave regular patterns in the hashes of consecutive numbers.
    return mix(
        mix(first ^ secret[0], last ^ secret[1]) ^ mix(number ^ secret[2], text.size() ^ secret[3]),
        kGoldenRatio);
  }

 private:
  // As long as XXH3's own secret.
  using Secret = std::array<std::uint64_t, 24>;
  using Words = std::array<std::uint64_t, 2>;

  // The folded multiplication of XXH3 and wyhash.
  static std::uint64_t mix(std::uint64_t left, std::uint64_t right) {
    const __uint128_t product = __uint128_t{left} * right;
    return static_cast<std::uint64_t>(product) ^ static_cast<std::uint64_t>(product >> 64U);
  }
  template <class Word>
  static Words ends_of(std::string_view text) {
    Word first = 0;
    Word last = 0;
    const char* const begin = text.data();
    std::memcpy(&first, begin, sizeof first);
    std::memcpy(&last, begin + text.size() - sizeof last, sizeof last);
    return {first, last};
  }
  // Two overlapping words cover most keys, for which calling XXH3 would cost more than hashing.
  [[nodiscard]] Words words_of(std::string_view text) const {
    if (text.empty()) return {};
    if (text.size() > 16) return {hash_long(text), 0};
    if (text.size() >= 8) return ends_of<std::uint64_t>(text);
    if (text.size() >= 4) return ends_of<std::uint32_t>(text);
    return text.size() >= 2 ? ends_of<std::uint16_t>(text) : ends_of<std::uint8_t>(text);
  }
  [[nodiscard]] std::uint64_t hash_long(std::string_view text) const;

  const Secret* secret_ = nullptr;
};

}  // namespace lignum
