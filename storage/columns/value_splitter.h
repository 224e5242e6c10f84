#pragma once

// Splits a value, such as a log message, into a template and variables, as CLP does (Rodrigues et
// al., OSDI 2021). `took 12 ms from 10.0.0.7` has the template `took <integer> ms from <dotted>`
// and two variables. In the text of a template, each variable is one placeholder byte.
//
// A word is a maximal run of ASCII letters and digits. Searches rely on two properties:
//
// - A variable consists of whole words and ASCII punctuation between them. No word lies partly in a
//   variable and partly in the template.
// - Every word of a variable has a digit, unless the variable is a UUID.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "storage/text/encoding.h"

namespace lignum::columns {

// Identifies the rules of this file and of json_splitter.h. Rebuilding records does not depend on
// them, but searches do. Increment it if a property that they rely on changes.
inline constexpr std::uint32_t kSplitterVersion = 1;

// The numbers are the placeholder bytes, and are stored on disk.
enum class VariableKind : std::uint8_t {
  // The three numeric kinds may end with up to kUnitLettersMax letters, as in 12ms or 07:23:15Z.
  kInteger = 1,   // one group of digits
  kDotted = 2,    // groups of digits separated by dots: 1.5, 10.0.0.7
  kClock = 3,     // groups of digits with other separators: 2026-12-22T07:23:15.120
  kHex = 4,       // at least 8 lowercase hexadecimal digits
  kUuid = 5,      // in lowercase
  kWord = 6,      // any other word with a digit: ssh2
  kVerbatim = 7,  // a whole value that was not split. The properties above do not apply to it
};
inline constexpr VariableKind kVariableKindLast = VariableKind::kVerbatim;

inline constexpr std::size_t kUnitLettersMax = 3;
// Limit for the length of a variable of a numeric kind.
inline constexpr std::size_t kNumberBytesMax = 40;
// The number of decimal digits that always fit into 64 bits.
inline constexpr std::size_t kIntegerDigitsMax = 19;
inline constexpr std::size_t kUuidBytes = 36;
// Limits for one template.
inline constexpr std::size_t kTemplateBytesMax = std::size_t{16} << 10;
inline constexpr std::size_t kTemplateVariablesMax = 512;

[[nodiscard]] constexpr bool is_alphanumeric(char c) { return is_digit(c) || is_letter(c); }
[[nodiscard]] constexpr bool is_hex_digit(char c) { return is_digit(c) || (c >= 'a' && c <= 'f'); }
[[nodiscard]] constexpr bool is_placeholder(char c) {
  return c >= 1 && c <= static_cast<char>(kVariableKindLast);
}
[[nodiscard]] constexpr bool is_numeric(VariableKind kind) { return kind <= VariableKind::kClock; }

// Splits one value after another, reusing its buffers. Not thread-safe.
class ValueSplitter {
 public:
  // Takes linear time. Returns false if the value contains a placeholder byte, or if its template
  // would exceed a limit. Such a value has to be stored verbatim.
  [[nodiscard]] bool split(std::string_view value);

  // The results of the last successful split(). The variables point into its argument.
  [[nodiscard]] std::string_view template_text() const { return template_; }
  [[nodiscard]] const std::vector<std::string_view>& variables() const { return variables_; }

 private:
  std::string template_;
  std::vector<std::string_view> variables_;
};

}  // namespace lignum::columns
