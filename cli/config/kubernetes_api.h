#pragma once

// A client of the Kubernetes API for a process in a pod, which uses the pod's service account.
// https://kubernetes.io/docs/reference/using-api/api-concepts/

#include <atomic>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>

#include "cli/config/http_call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::cli {

// Immutable and thread-safe. Requests block, and end within a second after `cancel` has become
// true. They fail with kTrimmed if a version is too old, and otherwise with kUnavailable. The
// message includes the reason that the server gives.
class KubernetesApi {
 public:
  // Uses the variables that Kubernetes sets in every container. LOGCTL_KUBERNETES_ACCOUNT replaces
  // the directory with the files `token` and `ca.crt`. Fails with kInvalidArgument outside a pod.
  // `cancel` must outlive the object.
  [[nodiscard]] static Result<KubernetesApi> in_pod(const std::atomic<bool>& cancel);

  // A path begins below /api/v1/, as in "nodes/host-1".
  [[nodiscard]] Result<boost::json::value> get(const std::string& path) const;
  // Applies a JSON merge patch (RFC 7386).
  [[nodiscard]] Result<void> patch(const std::string& path,
                                   const boost::json::object& changes) const;
  // Receives the type of an event, such as ADDED or BOOKMARK, and its object.
  using OnEvent = CopyableFunction<void(const std::string& type, const boost::json::value& object)>;
  // Watches until the server ends that after `time`, or reports an error. `path` must have a query.
  [[nodiscard]] Result<void> watch(const std::string& path, std::chrono::seconds time,
                                   const OnEvent& on_event) const;

 private:
  KubernetesApi(std::string url, std::string account, const std::atomic<bool>& cancel)
      : url_(std::move(url)), account_(std::move(account)), cancel_(&cancel) {}
  // The URL of `call` is a path. Returns null if the reply has no body.
  [[nodiscard]] Result<boost::json::value> send(HttpCall call) const;

  std::string url_;
  std::string account_;
  const std::atomic<bool>* cancel_;
};

// Return a nested member of `value`, valid as long as that. They return an empty one if it is
// missing or has another type.
using JsonPath = std::initializer_list<std::string_view>;
[[nodiscard]] std::string text_at(const boost::json::value& value, JsonPath path);
[[nodiscard]] const boost::json::object& object_at(const boost::json::value& value, JsonPath path);
[[nodiscard]] const boost::json::array& array_at(const boost::json::value& value, JsonPath path);

}  // namespace lignum::cli
