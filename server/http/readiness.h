#pragma once

// The state that /readyz reports.
//
// The node's tick refreshes it, so a probe needs no worker and never waits for a group. If a
// reactor or the main thread hangs, the state goes stale and the probe fails.
//
// A group is one of the cluster's Raft groups, and a reactor is an event loop thread that runs
// groups.

#include <chrono>
#include <cstdint>
#include <string>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/mutex.h"
#include "server/http/exchange.h"

namespace lignum::server::http {

// Thread-safe.
class Readiness {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::seconds kAgeMax{10};

  // Which groups a reply names.
  enum class Detail : std::uint8_t { kNone, kFailures, kAll };

  // Stores the state of the groups, from the node's replies to a routing request and a status
  // request. `requested` is the time at which the two requests were sent.
  void update(const wire::RoutingReply& routing, const wire::StatReply& stat,
              Clock::time_point requested) EXCLUDES(mutex_);
  // Returns 200 if every group is healthy and the state is younger than kAgeMax; otherwise 503.
  [[nodiscard]] Reply report(Detail detail, Clock::time_point now) const EXCLUDES(mutex_);

 private:
  mutable Mutex mutex_;
  // One line for each group, and one for each unhealthy group.
  std::string all_ GUARDED_BY(mutex_);
  std::string failures_ GUARDED_BY(mutex_);
  Clock::time_point expires_ GUARDED_BY(mutex_) = Clock::time_point::min();
};

}  // namespace lignum::server::http
