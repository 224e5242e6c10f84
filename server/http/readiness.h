#pragma once

// The health probes. /readyz tells an operator that the next node may be stopped, and /trafficz
// tells a load balancer that this node should get requests.
//
// The node's tick, a call that the main thread makes every second, refreshes the state. A probe
// only reads it, so it never waits for a group and needs no worker (a thread
// of the pool that runs HTTP handlers). If a reactor or the main thread hangs, the state goes stale
// and the probe fails.
//
// /readyz checks the metadata group and the groups that this node hosts. A group is healthy if
// this node knows a leader for it, and the local replica reports neither corruption nor an error
// that keeps its log from growing. After a start, the node must also catch up with the cluster once
// (server/service/catch_up_monitor.h).
//
// /trafficz ignores the groups, because their trouble is the same on every node. It reports the
// verdict of NodeFitness.

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "server/http/exchange.h"

namespace lignum::server {
class NodeFitness;
}  // namespace lignum::server

namespace lignum::server::http {

// Thread-safe.
class Readiness {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::seconds kAgeMax{10};

  // Which groups a reply names.
  enum class Detail : std::uint8_t { kNone, kFailures, kAll };

  // The functions must be thread-safe and must not block. Only the reports use these members.
  struct Deps {
    const NodeFitness& fitness;
    // Returns what the node is still waiting for after its start, or an empty string.
    CopyableFunction<std::string()> pending_catch_up;
    // Returns false while the node refuses users because its metadata is unconfirmed.
    CopyableFunction<bool()> serves_users;
  };
  // The parameters of /trafficz.
  struct TrafficOptions {
    Detail detail = Detail::kNone;
    // Also requires that the node has caught up once.
    bool caught_up = false;
    // Replaces 503 with 404 if the node can still complete the requests that it has.
    bool drain_404 = false;
  };

  explicit Readiness(Deps deps) : deps_(std::move(deps)) {}

  // Stores the state of the groups, from the replies to two requests that the node sends to itself:
  // a routing request, which returns the leader of each group, and a status request, which returns
  // the condition of each local replica. `requested` is the time at which they were sent.
  void update(const wire::RoutingReply& routing, const wire::StatReply& stat,
              Clock::time_point requested) EXCLUDES(mutex_);
  // Returns 200 if the node has caught up, serves users and is not at kRankOut, every group is
  // healthy, and the state is younger than kAgeMax; otherwise 503.
  [[nodiscard]] Reply report(Detail detail, Clock::time_point now) const EXCLUDES(mutex_);
  // Returns 200 if the node attracts traffic and the state is younger than kAgeMax; otherwise 503.
  [[nodiscard]] Reply report_traffic(TrafficOptions options, Clock::time_point now) const
      EXCLUDES(mutex_);

 private:
  const Deps deps_;
  mutable Mutex mutex_;
  // One line for each group, and one for each unhealthy group.
  std::string all_ GUARDED_BY(mutex_);
  std::string failures_ GUARDED_BY(mutex_);
  Clock::time_point expires_ GUARDED_BY(mutex_) = Clock::time_point::min();
};

}  // namespace lignum::server::http
