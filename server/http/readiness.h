#pragma once

// The state that /readyz reports.
//
// The node's tick refreshes it, so a probe costs no worker and never waits for a group. If a lane
// or the main thread hangs, the state ages, and the probe fails.

#include <chrono>
#include <cstdint>
#include <string>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/mutex.h"
#include "server/http/exchange.h"

namespace lignum::server::http {

// Safe from any thread.
class Readiness {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::seconds kAgeMax{10};

  // Which groups a reply names.
  enum class Detail : std::uint8_t { kNone, kFailures, kAll };

  // Stores the state of the groups. `asked` is the time at which both replies were requested.
  void update(const wire::RoutingReply& routing, const wire::StatReply& stat,
              Clock::time_point requested) EXCLUDES(mutex_);
  // 200 if every group is in order and the state is younger than kAgeMax; otherwise 503.
  [[nodiscard]] Reply report(Detail detail, Clock::time_point now) const EXCLUDES(mutex_);

 private:
  mutable Mutex mutex_;
  // One line for each group, and for each group that is not in order.
  std::string all_ GUARDED_BY(mutex_);
  std::string failures_ GUARDED_BY(mutex_);
  Clock::time_point expires_ GUARDED_BY(mutex_) = Clock::time_point::min();
};

}  // namespace lignum::server::http
