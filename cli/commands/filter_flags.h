#pragma once

// Converts the filters of a command line to one query (docs/query.md).

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

struct FilterFlags {
  std::optional<std::string> query;
  // The arguments that are not streams: FIELD=value, where the value needs no quotes, or query
  // fragments.
  std::vector<std::string> matches;
  std::vector<std::string> grep;     // a record must match one of them
  std::vector<std::string> exclude;  // and none of these
  // The lowest level to show, or a range such as "info..error".
  std::optional<std::string> priority;
  // True if `query` is that of a saved search, which the other filters must narrow.
  bool is_query_saved = false;

  // Adds the flags to a command.
  void declare(CLI::App& command);
};

// Returns true if the argument cannot be a stream name or pattern.
[[nodiscard]] bool is_filter(std::string_view word);

// Returns a valid query, which is empty without filters. kInvalidArgument names the invalid
// argument.
[[nodiscard]] Result<std::string> query_of(const FilterFlags& arguments);

// An argument such as 'host=web1 timeout', which query_of() reads differently than --query would.
// See ambiguous_filters.h.
struct AmbiguousFilter {
  std::string argument;
  // The query that query_of() makes of it: host="web1 timeout".
  std::string condition;
  // False if --query would reject the argument.
  bool is_query = true;
  // Tells the user how it was read.
  std::string message;
  // True for != and !~, which select nearly every record if the user meant a query.
  bool excludes = false;
};
[[nodiscard]] std::vector<AmbiguousFilter> ambiguous_filters(const FilterFlags& arguments);

}  // namespace lignum::cli
