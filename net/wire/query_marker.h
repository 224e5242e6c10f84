#pragma once

// Keeps nodes of version 1.0 from answering searches that they would get wrong. They know neither
// _stream, nor line formats, nor nested labels, so they would silently skip matching records. A
// node that cannot parse a query returns all records instead, and the client filters and counts
// them. The functions are pure.

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "storage/query/count_types.h"
#include "storage/query/loki_field_names.h"

namespace lignum::net {

// ReadRequest.query may begin with this, which is a syntax error for version 1.0.
inline constexpr std::string_view kQueryMarker = ")2 ";

// True if version 1.0 finds the same values for a name. Nearly any name can be a key of CEF.
[[nodiscard]] inline bool is_same_in_first_version(std::string_view name) {
  if (name.starts_with(query::kLabelPrefix))
    return !name.substr(query::kLabelPrefix.size()).contains('_');
  // The Loki API counts by __name__ only to learn the names of the stored fields.
  return name == "level" || name == "_time" || name == query::kLineName || name == "__name__";
}

// The client library has no query parser, so this looks at the word before each operator, even
// inside a phrase. A needless marker only makes the search slower on old nodes.
[[nodiscard]] inline bool may_test_newer_field(std::string_view text) {
  constexpr std::string_view kOperators = ":=<>!";
  while (true) {
    const std::size_t at = text.find_first_of(kOperators);
    if (at == std::string_view::npos) return false;
    const std::size_t end = std::min(text.find_first_not_of(kOperators, at), text.size());
    std::string_view name = text.substr(0, at);
    if (name.ends_with('"')) name.remove_suffix(1);
    name.remove_prefix(name.find_last_of(" (\"") + 1);
    if (name.starts_with('-')) name.remove_prefix(1);
    if (!is_same_in_first_version(name)) return true;
    text.remove_prefix(end);
  }
}

// Returns ReadRequest.query for a search with this query, which may be empty.
[[nodiscard]] inline std::string marked_query(const std::string& text,
                                              const std::optional<CountBy>& by) {
  const auto is_newer = [](std::string_view name) {
    return !name.empty() && !is_same_in_first_version(name);
  };
  const bool counts_newer =
      by && (is_newer(by->field) || is_newer(by->second_field) || is_newer(by->of));
  return counts_newer || may_test_newer_field(text) ? std::string(kQueryMarker) + text : text;
}

[[nodiscard]] inline std::string_view unmarked_query(std::string_view text) {
  return text.starts_with(kQueryMarker) ? text.substr(kQueryMarker.size()) : text;
}

}  // namespace lignum::net
