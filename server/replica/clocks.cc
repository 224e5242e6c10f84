#include "server/replica/clocks.h"

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <optional>

#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/quorum.h"
#include "server/base/env.h"

namespace lignum::server {

TimeUs AppendClock::timestamp(const Now& now) {
  last_ = std::max(now.wall_us, last_ + 1);
  return last_;
}

TimeUs AppendClock::next_at_least(const Now& now, TimeUs target) {
  last_ = std::max({now.wall_us, target, last_ + 1});
  return last_;
}

void AppendClock::advance_to(TimeUs timestamp) {
  last_ = std::max(last_, timestamp);
  highest_.raise(last_);
}

std::optional<std::int64_t> AppendClock::observe(const Now& now) {
  const std::optional<Now> before = seen_;
  seen_ = now;
  if (!before) return std::nullopt;
  const std::int64_t step =
      (now.wall_us - before->wall_us) - (now.monotonic_us - before->monotonic_us);
  if (step <= kStepMaxUs && step >= -kStepMaxUs) return std::nullopt;
  return step;
}

void ConfirmedClock::at_least(std::int64_t confirmed_us, const Now& now) {
  if (at(now) >= confirmed_us) return;
  base_us_ = confirmed_us;
  based_at_us_ = now.monotonic_us;
}

void ConfirmedClock::follow(Term term, std::optional<std::int64_t> confirmed_us, const Now& now) {
  // Later messages from the same leader may have been delayed longer, so never move backwards.
  if (followed_ == term) return at_least(confirmed_us.value_or(0), now);
  unbroken_ = confirmed_us.has_value();
  if (unbroken_) followed_ = term;
  base_us_ = confirmed_us.value_or(0);
  based_at_us_ = now.monotonic_us;
}

void ConfirmedClock::check_wall_clock(const Now& now) {
  const std::int64_t ahead = now.wall_us - at(now);
  const bool holds = wall_ && std::abs(ahead - wall_->ahead_us) <= tolerance_us();
  if (!holds || now.wall_us < kWallMinUs) {
    wall_ = {.ahead_us = ahead, .since_us = now.monotonic_us};
  }
}

std::optional<std::int64_t> ConfirmedClock::wall_ahead(const Now& now) const {
  const bool proven = wall_ && now.monotonic_us - wall_->since_us >= proof_us_;
  return proven ? std::optional(wall_->ahead_us) : std::nullopt;
}

void ConfirmedClock::observe(ReplicaId from, std::optional<std::int64_t> wall_ahead_us,
                             const Now& now) {
  if (wall_ahead_us) {
    peer_distances_.insert_or_assign(
        from, Distance{.ahead_us = *wall_ahead_us, .since_us = now.monotonic_us});
  } else {
    peer_distances_.erase(from);
  }
}

std::optional<std::int64_t> ConfirmedClock::agreed_ahead(const raft::Membership& members,
                                                         ReplicaId self, const Now& now) const {
  const auto of = [&](const ReplicaId& voter) -> std::optional<std::int64_t> {
    if (voter == self) return wall_ahead(now);
    const auto found = peer_distances_.find(voter);
    // A voter that was silent for that long may have a different clock now.
    const bool known =
        found != peer_distances_.end() && now.monotonic_us - found->second.since_us < proof_us_;
    return known ? std::optional(found->second.ahead_us) : std::nullopt;
  };
  std::optional<std::int64_t> agreed;
  const auto consider = [&](const ReplicaId& voter) {
    const auto least = of(voter);
    if (!least || (agreed && *least <= *agreed)) return;
    const auto result = raft::vote_result(members, [&](const ReplicaId& other) {
      const auto ahead = of(other);
      return std::optional(ahead && *ahead >= *least);
    });
    if (result == raft::VoteResult::kWon) agreed = least;
  };
  for (const ReplicaId& voter : members.voters) consider(voter);
  for (const ReplicaId& voter : members.outgoing) consider(voter);
  return agreed;
}

}  // namespace lignum::server
