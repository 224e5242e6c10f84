#pragma once

// The readiness and the Prometheus metrics of `logctl follow` (docs/operating/agent.md,
// "Monitoring").

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "net/rpc/probe_server.h"
#include "raft/base/mutex.h"

namespace lignum::cli {

// Collects the state of all agents of a process. Thread-safe.
class AgentMonitor {
 public:
  // FollowOptions::name and FollowOptions::stream, which together identify an agent.
  using Key = std::pair<std::string, std::string>;
  struct Report {
    // Why the agent cannot append; empty if it can.
    std::string problem{};
    std::uint64_t records = 0;
    // The bytes of open files that the cluster has not acknowledged.
    std::uint64_t lag_bytes = 0;
    // The number of paths whose pod is unknown.
    std::uint64_t waiting_files = 0;
    std::chrono::steady_clock::time_point at = std::chrono::steady_clock::now();
  };

  // An agent reports every second, and counts as stuck after a minute of silence.
  void report(const Key& key, Report report) EXCLUDES(mutex_);
  void remove(const Key& key) EXCLUDES(mutex_);
  // Counts an event that the agent has logged, such as an outage or an unreadable file.
  void count_error() EXCLUDES(mutex_);
  // Sets why the Kubernetes API cannot be used; empty if it can.
  void set_api_problem(std::string problem) EXCLUDES(mutex_);

  // Answers a request for /metrics, /readyz or /livez.
  [[nodiscard]] net::ProbeResponse respond(std::string_view path) EXCLUDES(mutex_);

 private:
  // Returns one line for each reason why the process is not ready.
  [[nodiscard]] std::string problems() EXCLUDES(mutex_);
  // Returns the metrics in Prometheus' text format.
  [[nodiscard]] std::string metrics() EXCLUDES(mutex_);

  Mutex mutex_;
  std::map<Key, Report> reports_ GUARDED_BY(mutex_);
  std::uint64_t errors_ GUARDED_BY(mutex_) = 0;
  std::string api_problem_ GUARDED_BY(mutex_);
};

}  // namespace lignum::cli
