#include "server/replica/append_time_clocks.h"

#include <algorithm>
#include <chrono>
#include <optional>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/quorum.h"
#include "server/base/env.h"

namespace lignum::server {

WallTime AppendClock::timestamp(const Now& now) {
  last_ = std::max(now.wall, last_ + Duration(1));
  return last_;
}

WallTime AppendClock::next_at_least(const Now& now, WallTime target) {
  last_ = std::max({now.wall, target, last_ + Duration(1)});
  return last_;
}

void AppendClock::advance_to(WallTime timestamp) {
  last_ = std::max(last_, timestamp);
  highest_.raise(last_);
}

std::optional<Duration> AppendClock::observe(const Now& now) {
  const std::optional<Now> before = seen_;
  seen_ = now;
  if (!before) return std::nullopt;
  const Duration step = (now.wall - before->wall) - (now.monotonic - before->monotonic);
  if (step <= kStepMax && step >= -kStepMax) return std::nullopt;
  return step;
}

void ConfirmedClock::at_least(WallTime confirmed, const Now& now) {
  if (at(now) >= confirmed) return;
  base_ = confirmed;
  based_at_ = now.monotonic;
}

void ConfirmedClock::follow(Term term, std::optional<WallTime> confirmed, const Now& now) {
  // Later messages from the same leader may have been delayed longer, so never move backwards.
  if (followed_ == term) return at_least(confirmed.value_or(WallTime()), now);
  unbroken_ = confirmed.has_value();
  if (unbroken_) followed_ = term;
  base_ = confirmed.value_or(WallTime());
  based_at_ = now.monotonic;
}

void ConfirmedClock::check_wall_clock(const Now& now) {
  const Duration ahead = now.wall - at(now);
  const bool holds = wall_ && std::chrono::abs(ahead - wall_->ahead) <= tolerance();
  if (!holds || now.wall < kWallMin) {
    wall_ = {.ahead = ahead, .since = now.monotonic};
  }
}

std::optional<Duration> ConfirmedClock::wall_ahead(const Now& now) const {
  const bool proven = wall_ && now.monotonic - wall_->since >= proof_;
  return proven ? std::optional(wall_->ahead) : std::nullopt;
}

void ConfirmedClock::observe(ReplicaId from, std::optional<Duration> wall_ahead, const Now& now) {
  if (wall_ahead) {
    peer_distances_.insert_or_assign(from, Distance{.ahead = *wall_ahead, .since = now.monotonic});
  } else {
    peer_distances_.erase(from);
  }
}

std::optional<Duration> ConfirmedClock::agreed_ahead(const raft::Membership& members,
                                                     ReplicaId self, const Now& now) const {
  const auto of = [&](const ReplicaId& voter) -> std::optional<Duration> {
    if (voter == self) return wall_ahead(now);
    const auto found = peer_distances_.find(voter);
    // A voter that was silent for that long may have a different clock now.
    const bool known =
        found != peer_distances_.end() && now.monotonic - found->second.since < proof_;
    return known ? std::optional(found->second.ahead) : std::nullopt;
  };
  std::optional<Duration> agreed;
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
