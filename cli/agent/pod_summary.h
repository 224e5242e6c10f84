#pragma once

// Derives the fields of a container's records from the Kubernetes object of its pod. Pure.

#include <boost/json/value.hpp>
#include <string>
#include <string_view>

#include "cli/agent/followed_file.h"

namespace lignum::cli {

// Returns the name of the pod's directory in /var/log/pods: NAMESPACE_NAME_UID.
[[nodiscard]] std::string log_directory_of(const boost::json::value& pod);

// Returns what the agent needs to know about a pod. The agent stores it, so it omits everything
// else, such as the environment with its secrets.
[[nodiscard]] boost::json::value summarize_pod(const boost::json::value& pod);
[[nodiscard]] boost::json::value excluded_pod_summary();

// `summary` is a result of summarize_pod().
[[nodiscard]] SourceInfo describe_container(const boost::json::value& summary,
                                            std::string_view container);

}  // namespace lignum::cli
