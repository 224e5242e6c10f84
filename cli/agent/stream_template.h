#pragma once

// The stream argument of `logctl follow`, which may be a template such as "k8s-{namespace}". The
// agent then appends each file to the stream of the Kubernetes namespace that its path names.

#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum::cli {

// The namespace of the systemd journal, and of files whose path names none.
inline constexpr std::string_view kUnknownNamespace = "unknown";

// True if `stream` contains a brace, which no stream name does.
[[nodiscard]] bool is_stream_template(std::string_view stream);

// Returns kInvalidArgument if the template has a placeholder other than {namespace}, or if some
// namespace would not give a valid stream name.
[[nodiscard]] Result<void> check_stream_template(std::string_view stream);

// Replaces every {namespace} in `stream` with `name`.
[[nodiscard]] std::string expand_stream_template(std::string_view stream, std::string_view name);

// True if Kubernetes allows `name` for a namespace: it is a DNS label (RFC 1123).
[[nodiscard]] bool is_namespace_name(std::string_view name);

// Returns the namespace of a container's log file (see storage::container_of()), and
// kUnknownNamespace for any other path.
[[nodiscard]] std::string namespace_of(std::string_view path);

}  // namespace lignum::cli
