#pragma once

// Finds the name=value pairs in a log message, such as `done status=503 path="/a b"`. Query
// matching (matching.h) treats them as fields. docs/query.md ("logfmt") gives the exact syntax.

#include <functional>
#include <string_view>

namespace lignum::query {

// The views are valid during the call that receives the pair.
struct LogfmtPair {
  std::string_view name;
  // Without quotes and escapes.
  std::string_view value;
  bool quoted = false;
};

// Calls `accept` for the pairs from left to right until it returns true, and returns whether it
// did. Any text is accepted, in linear time. Pure.
bool any_logfmt_pair(std::string_view message,
                     const std::function<bool(const LogfmtPair&)>& accept);

}  // namespace lignum::query
