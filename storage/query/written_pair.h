#pragma once

// Delimits the names and values that programs write into text, for secret_scanner.h. It accepts the
// pairs of logfmt (logfmt.h) and those of the text fallback (InlinePair in phrase.h):
//
//     pin=7    pin="7 8"    /login?pin=7&a=1    pin: 7    {'pin': [7]}    "pin"=>"7"    [pin] => 7
//
// The functions are pure, accept any text, and return parts of it.

#include <cstddef>
#include <optional>
#include <string_view>

namespace lignum::query {

// Only the end of a longer name is used, which bounds the work for each pair.
inline constexpr std::size_t kPairNameBytesMax = 256;

struct WrittenPair {
  // Without quotes.
  std::string_view name;
  std::size_t value_begin = 0;
  // Ends a value without quotes, as a space does: '&' in a URL.
  char delimiter = ' ';
  // The name has no quotes, and is followed by a colon or a space, as it would be in a sentence.
  bool is_prose = false;

  // Returns the value, with its quotes. `rest` begins at value_begin.
  [[nodiscard]] std::string_view value_in(std::string_view rest) const;
};

// True for the first byte of ':' and '=', and of their full-width forms.
[[nodiscard]] inline bool may_separate_pair(char c) { return c == ':' || c == '=' || c == '\xEF'; }

// Returns the pair whose separator is at this position, if it has a name and a value.
[[nodiscard]] std::optional<WrittenPair> pair_at(std::string_view text, std::size_t separator);

// `text` begins with a quote or a bracket. Returns it up to the counterpart of that, or else whole.
[[nodiscard]] std::string_view enclosed_value(std::string_view text);

// Returns the JSON string, number or keyword at the start of `text` if one of `followers` comes
// next, and otherwise an empty view.
[[nodiscard]] std::string_view json_scalar_at(std::string_view text, std::string_view followers);

// Removes an opening quote, and the closing one if that is present.
[[nodiscard]] std::string_view without_quotes(std::string_view value);

// True if `text` begins like a Python tuple in which a string follows any number of plain words, as
// in (None, b'x'). Other parentheses are usually prose, whose apostrophes would be taken for
// quotes.
[[nodiscard]] bool begins_tuple(std::string_view text);

}  // namespace lignum::query
