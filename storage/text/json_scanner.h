#pragma once

// Validates JSON in one pass, without decoding or allocating anything.
//
// By default it accepts only a strict subset of RFC 8259, so that Boost.JSON accepts all that it
// does: it refuses deep nesting, unpaired surrogates and long exponents. It does not validate
// UTF-8.

#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace lignum {

// Doubles the backslash of each unpaired surrogate, such as \ud83d, so that parsers read it as six
// ordinary characters. Returns nothing if `json`, which need not be valid, has none.
//
// RFC 8259 allows them, and loggers write them: JavaScript for a text that is cut within an emoji,
// and Python for a file name that is not UTF-8.
[[nodiscard]] std::optional<std::string> with_lone_surrogates_escaped(std::string_view json);

// A position in a borrowed text. Each method that returns a bool advances past one element of the
// grammar, or returns false and leaves the position unspecified. Not thread-safe.
class JsonScanner {
 public:
  static constexpr std::size_t kNestingMax = 16;

  // kFull also accepts unpaired surrogates and long exponents.
  enum class Grammar : std::uint8_t { kSubset, kFull };

  explicit JsonScanner(std::string_view text = {}, Grammar grammar = Grammar::kSubset)
      : at_(text.begin()), end_(text.end()), grammar_(grammar) {}

  [[nodiscard]] const char* position() const { return at_; }
  [[nodiscard]] std::string_view rest() const { return {at_, end_}; }
  // Returns '\0' at the end of the text.
  [[nodiscard]] char peek() const { return at_ == end_ ? '\0' : *at_; }
  // The number of escape sequences so far.
  [[nodiscard]] std::size_t escapes() const { return escapes_; }

  void skip_space() {
    while (at_ != end_ && (*at_ == ' ' || *at_ == '\t' || *at_ == '\n' || *at_ == '\r')) ++at_;
  }

  // `depth` is the number of objects and arrays around the element.
  [[nodiscard]] bool value(std::size_t depth) { return peek() == '"' ? string() : other(depth); }

  // Calls `member` at the value of each member, with its name as it is written between the quotes.
  // `member` advances past that value, or returns false.
  template <class Member>
  [[nodiscard]] bool object(std::size_t depth, const Member& member) {
    if (depth >= kNestingMax || !take('{')) return false;
    skip_space();
    if (take('}')) return true;
    do {
      skip_space();
      const char* const quote = at_;
      if (!string()) return false;
      const std::string_view name(quote + 1, at_ - 1);
      skip_space();
      if (!take(':')) return false;
      skip_space();
      if (!member(name)) return false;
      skip_space();
    } while (take(','));
    return take('}');
  }

  // Calls `element` at each element, to advance past it.
  template <class Element>
  [[nodiscard]] bool array(std::size_t depth, const Element& element) {
    if (depth >= kNestingMax || !take('[')) return false;
    skip_space();
    if (take(']')) return true;
    do {
      skip_space();
      if (!element()) return false;
      skip_space();
    } while (take(','));
    return take(']');
  }

  // Skips an object or array of any depth. Checks only its strings and its number of brackets.
  [[nodiscard]] bool balanced();

 private:
  [[nodiscard]] bool string() {
    if (!take('"')) return false;
    skip_characters();
    return take('"') || rest_of_string();
  }

  // Advances to the next quote, backslash or control character, or into the last seven bytes.
  void skip_characters() {
    static_assert(std::endian::native == std::endian::little);
    constexpr std::uint64_t kOnes = 0x0101'0101'0101'0101;
    const char* at = at_;
    for (std::uint64_t word = 0; end_ - at >= 8; at += 8) {
      std::memcpy(&word, at, sizeof word);
      // A subtraction sets the high bit of a byte that is too small. The borrow can also mark later
      // bytes, but only the first mark is used (Hacker's Delight, section 6-1).
      const std::uint64_t borrows = ((word ^ (kOnes * '"')) - kOnes) |
                                    ((word ^ (kOnes * '\\')) - kOnes) | (word - kOnes * ' ');
      if (const std::uint64_t marks = borrows & ~word & (kOnes << 7U); marks != 0) {
        at += std::countr_zero(marks) / 8;
        break;
      }
    }
    at_ = at;
  }

  [[nodiscard]] bool rest_of_string();
  [[nodiscard]] bool escape();
  [[nodiscard]] std::optional<std::uint16_t> code_unit();
  [[nodiscard]] bool other(std::size_t depth);
  [[nodiscard]] bool number();

  // These advance only if they succeed.
  bool take(char c) {
    if (at_ == end_ || *at_ != c) return false;
    ++at_;
    return true;
  }
  bool take(std::string_view token);
  std::size_t take_digits();

  const char* at_;
  const char* end_;
  Grammar grammar_;
  std::size_t escapes_ = 0;
};

}  // namespace lignum
