#pragma once

// Advances the closed time of an idle group for the readers that merge shards by time.
//
// A group's closed time is the append time (the leader's timestamp) of its last applied entry; all
// later entries have later times. A closed-time entry has no records and only advances that time.

#include <cstdint>
#include <optional>

#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"

namespace lignum::server {

// Returns the latest closed time that a reader may request: the clock plus
// ClosedTimeProposer::kSkewMax, or the highest append time that this node has seen, whichever is
// later.
[[nodiscard]] WallTime closed_time_request_max(const Replica& replica, const Now& now);

// Closed-time entries are committed only on demand, and at most kEntriesPerSecond per second after
// a short burst (invariant F2).
//
// Owned by a DataGroup; called on its reactor.
class ClosedTimeProposer {
 public:
  static constexpr std::int64_t kEntriesPerSecond = 20;
  // Number of closed-time entries that may be proposed without a pause.
  static constexpr std::int64_t kBurst = 10;
  // How far a requested closed time may be ahead of this node's clock.
  static constexpr Duration kSkewMax = 500 * kMillisecond;

  ClosedTimeProposer(Replica& replica, const Env& env) : replica_(replica), env_(env) {}

  // Returns why a reader cannot wait here for records, or for the closed time `close`: kNotLeader,
  // kHalted or kSkew. Returns nullopt if the reader can wait.
  [[nodiscard]] std::optional<Refusal> wait_refusal(std::optional<WallTime> close,
                                                    const Now& now) const;
  // Advances the closed time to `time`, as soon as the rate limit allows.
  void request(WallTime time);
  // Returns when to call it next, or nullopt if no request waits.
  std::optional<MonotonicTime> on_timer(const Now& now);

 private:
  void try_propose(const Now& now);

  Replica& replica_;
  const Env& env_;
  std::optional<WallTime> requested_;
  MonotonicTime next_entry_at_;
  // The time until which the entries so far use up kEntriesPerSecond.
  MonotonicTime budget_used_until_;
};

}  // namespace lignum::server
