#pragma once

// The clients with which `jepsen live --steady` measures availability during faults, and the check
// that the cluster's status names the culprit.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/check/availability_checker.h"
#include "jepsen/live/fault.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/timeline.h"
#include "jepsen/live/workload.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "server/process/outbound_http.h"

namespace lignum::jepsen::live {

// Requires a secure cluster in a sandbox with namespaces. Thread-safe.
class AvailabilityProbes {
 public:
  // Starts the probes as clients of `workload`, which must be stopped before this is destroyed.
  AvailabilityProbes(const LiveCluster& live_cluster, const Operator& admin,
                     const Recorder& recorder, Workload& workload);

  // Judges a fault that began `from` seconds into the run, and has not yet been healed.
  [[nodiscard]] AvailabilityReport judge(const FaultKind& kind, const Nodes& nodes, double from,
                                         const std::vector<LeaderSpan>& leaders) EXCLUDES(mutex_);

 private:
  // The argument counts the probe's successes, so that a retry repeats the same operation.
  using Operation = CopyableFunction<Result<void>(std::uint32_t number)>;

  void add_probe(ProbeHistory probe, Operation operation) EXCLUDES(mutex_);
  void add_health_check(std::uint32_t node);
  // Chooses among the nodes that pass their health check, as a load balancer does.
  [[nodiscard]] Result<std::uint32_t> next_backend() EXCLUDES(mutex_);
  // Sends a POST if there is a body. Fails unless the status is 2xx.
  [[nodiscard]] Result<void> send(std::uint32_t node, std::string_view path,
                                  std::optional<std::string> body) const;
  [[nodiscard]] Result<void> check_status(const Nodes& culprits) const;

  const Operator& admin_;
  const Recorder& recorder_;
  Workload& workload_;
  const std::string login_;
  const server::OutboundPolicy http_;
  Mutex mutex_;
  std::vector<ProbeHistory> probes_ GUARDED_BY(mutex_);
  Nodes backends_ GUARDED_BY(mutex_);
  std::uint32_t last_backend_ GUARDED_BY(mutex_) = 0;
};

}  // namespace lignum::jepsen::live
