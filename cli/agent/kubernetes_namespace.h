#pragma once

// The Kubernetes namespace of a log file. If the stream argument of `logctl follow` is a template
// such as "k8s-{namespace}", the agent appends each file to the stream of its namespace.

#include <string>
#include <string_view>

#include "storage/text/stream_template.h"

namespace lignum::cli {

// The only placeholder of the agent's templates.
inline constexpr std::string_view kNamespacePlaceholder = "namespace";
// The namespace of the systemd journal, and of files whose path names none.
inline constexpr std::string_view kUnknownNamespace = kUnknownPlaceholderValue;

// Replaces every {namespace} in `stream` with `name`.
[[nodiscard]] std::string stream_of_namespace(std::string_view stream, std::string_view name);

// True if Kubernetes allows `name` for a namespace: it is a DNS label (RFC 1123).
[[nodiscard]] bool is_namespace_name(std::string_view name);

// Returns the namespace of a container's log file (see storage::container_of()), and
// kUnknownNamespace for any other path.
[[nodiscard]] std::string namespace_of(std::string_view path);

}  // namespace lignum::cli
