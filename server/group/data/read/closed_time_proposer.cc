#include "server/group/data/read/closed_time_proposer.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "storage/log/log_space.h"

namespace lignum::server {

WallTime closed_time_request_max(const Replica& replica, const Now& now) {
  return std::max(now.wall + ClosedTimeProposer::kSkewMax, replica.max_append_time());
}

std::optional<Refusal> ClosedTimeProposer::wait_refusal(std::optional<WallTime> close,
                                                        const Now& now) const {
  // Only a leader advances the closed time, and a replica without a leader receives no records.
  const bool needs_leader =
      !replica_.alone() && !replica_.admitting() && (close || !replica_.other_leader());
  // The closed time of a halted replica does not advance.
  if (needs_leader || (close && replica_.halted())) return not_admitting(replica_);
  if (!close || *close <= closed_time_request_max(replica_, now)) return std::nullopt;
  return Refusal{
      .error = Error(Errc::kSkew, fmt::format("the requested closed time is {} ms ahead of this "
                                              "node's clock and later than every known record",
                                              to_millis(*close - now.wall)))};
}

void ClosedTimeProposer::request(WallTime time) {
  requested_ = std::max(requested_.value_or(time), time);
  const Now now = env_.now();
  if (next_entry_at_ <= now.monotonic) return try_propose(now);
  replica_.wake_by(next_entry_at_);
}

std::optional<MonotonicTime> ClosedTimeProposer::on_timer(const Now& now) {
  if (next_entry_at_ <= now.monotonic) try_propose(now);
  return requested_ ? std::optional(next_entry_at_) : std::nullopt;
}

void ClosedTimeProposer::try_propose(const Now& now) {
  constexpr Duration kSpacing = kSecond / kEntriesPerSecond;
  if (!requested_) return;
  const WallTime time = *requested_;
  requested_.reset();
  // An applied or in-flight entry already has a sufficient append time.
  if (replica_.closed_time() >= time || replica_.last_append_time() >= time) return;
  // Allow a short burst of closed-time entries, so that single records reach a live tail
  // immediately.
  budget_used_until_ = std::max(budget_used_until_, now.monotonic) + kSpacing;
  next_entry_at_ = budget_used_until_ - kBurst * kSpacing;
  if (!replica_.admitting()) return;
  Entry entry;
  entry.header.kind = EntryKind::kNoOp;
  if (replica_.space(entry.payload.size()) == storage::SpaceStatus::kReady &&
      replica_.propose_at_least(time, std::move(entry))) {
    return;
  }
  requested_ = time;
  next_entry_at_ = now.monotonic + kSpacing;
  replica_.wake_by(next_entry_at_);
}

}  // namespace lignum::server
