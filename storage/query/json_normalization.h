#pragma once

// Prepares the JSON text in log records for query matching and search indexing: decodes its
// escapes, and quotes the values that the JSON parser would round or reject. The functions are
// pure.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace lignum::query {

// Queries see members within this many nested objects and arrays.
inline constexpr std::size_t kJsonDepthMax = 32;

// Decodes the escapes of JSON (RFC 8259, section 7); any other backslash stays. Returns `text`
// itself or a view of `buffer`.
[[nodiscard]] std::string_view unescaped(std::string_view text, std::string& buffer);
// Returns the size of the JSON escape at the start of `text`, or 0.
[[nodiscard]] std::size_t escape_bytes(std::string_view text);

// Returns `text` with the escapes after its first '"' decoded, or nothing if no backslash follows
// a quote. The result contains the value of every JSON string and quoted logfmt value in `text`.
// The search index stores its words, so a change requires a new version of its keys.
[[nodiscard]] std::optional<std::string> with_strings_unescaped(std::string_view text);

// True if `value` contains `text` as it is, with JSON escapes, or with color codes, which a text
// that was copied from a terminal lacks.
[[nodiscard]] bool contains_in_any_form(std::string_view value, std::string_view text);

// Returns `json` with strings in place of numbers that the parser would round, and of objects and
// arrays beyond `depth_max`. Each string has the text that it replaces.
[[nodiscard]] std::string with_excess_quoted(std::string_view json, std::size_t depth_max);

}  // namespace lignum::query
