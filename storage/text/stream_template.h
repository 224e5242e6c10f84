#pragma once

// Stream names that depend on the record, such as "k8s-{namespace}" or "syslog-{app}". Used by
// `logctl follow`, the syslog input and the HTTP header X-Lignum-Stream. The functions are pure.

#include <cstddef>
#include <initializer_list>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum {

// Replaces a placeholder that has no usable value.
inline constexpr std::string_view kUnknownPlaceholderValue = "unknown";
// Longer values are truncated. This is the limit of a DNS label, and so of a Kubernetes namespace.
inline constexpr std::size_t kPlaceholderValueBytesMax = 63;

// True if `text` contains a brace, which no stream name does.
[[nodiscard]] bool is_stream_template(std::string_view text);

// Fails with kInvalidArgument if `text` has a placeholder that is not among `placeholders`, or if
// some values would not give a valid stream name. If `placeholders` is empty, any name is allowed.
// A text without placeholders is valid if it is a stream name.
[[nodiscard]] Result<void> check_stream_template(
    std::string_view text, std::initializer_list<std::string_view> placeholders);

// Returns the value of a placeholder, or an empty string if it has none.
using PlaceholderValues = CopyableFunction<std::string(std::string_view name)>;

// Replaces the placeholders of a text that has passed check_stream_template(). The values may be
// untrusted: they pass through sanitize_stream_name(), and lose leading '.', '_' and '-', so that
// they cannot form the name of an internal stream.
[[nodiscard]] std::string expand_stream_template(std::string_view text,
                                                 const PlaceholderValues& value_of);

// Replaces each character that a stream name cannot contain with '-', drops leading '-', and
// truncates the result to `bytes_max`. The result may be empty.
[[nodiscard]] std::string sanitize_stream_name(std::string_view text, std::size_t bytes_max);

}  // namespace lignum
