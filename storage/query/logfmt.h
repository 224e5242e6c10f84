#pragma once

// Finds the name=value pairs in a log message, such as `done status=503 path="/a b"`. Query
// matching (matching.h) treats them as fields. docs/query.md ("logfmt") has the user's view.
//
// The message is split from left to right into tokens, at spaces, tabs, CR and LF. A token that
// begins with `name="` is a pair whose value ends at the next unescaped quote, or with the message.
// One that begins with `name=`, but not `name==`, is a pair whose value is the rest of the token.
// One that begins with a quote is text up to the next unescaped quote, if there is one.

#include <string_view>

#include "raft/base/function.h"
#include "raft/base/function_ref.h"

namespace lignum::query {

// True for the bytes of which the name of a pair consists.
[[nodiscard]] inline bool is_in_logfmt_names(char c) {
  return (c >= 'a' && c <= 'z') || (c >= '@' && c <= 'Z') || (c >= '-' && c <= '9') || c == '_' ||
         c == '$' || static_cast<unsigned char>(c) >= 0x80;
}

// The views are valid during the call that receives the pair.
struct LogfmtPair {
  std::string_view name;
  // Without quotes and escapes.
  std::string_view value;
  // True if the value has an explicit end, so that its last characters are not those of prose.
  bool quoted = false;
};

// Calls `accept` for the pairs from left to right until it returns true, and returns whether it
// did. Any text is accepted, in linear time. Pure.
bool any_logfmt_pair(std::string_view message,
                     const CopyableFunction<bool(const LogfmtPair&)>& accept);

// True if any_logfmt_pair() covers every token of a line without colors.
[[nodiscard]] bool has_only_pairs(std::string_view line);

// Like any_logfmt_pair(), for all fields of a message that is not JSON: first those of its format
// (storage/parse/line_format.h), and then the pairs with other names.
bool any_message_field(std::string_view message, FunctionRef<bool(const LogfmtPair&)> accept);

}  // namespace lignum::query
