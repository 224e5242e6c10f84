#include "server/replica/follower_space.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/output.h"
#include "raft/progress.h"
#include "raft/quorum.h"
#include "server/base/env.h"

namespace lignum::server {

namespace {

bool form_quorum(const raft::Core& core, const std::vector<ReplicaId>& replicas) {
  const auto result = raft::vote_result(core.membership(), [&](const ReplicaId& voter) {
    return std::optional<bool>(std::ranges::find(replicas, voter) != replicas.end());
  });
  return result == raft::VoteResult::kWon;
}

std::string full_nodes_text(const std::vector<std::uint32_t>& nodes) {
  return fmt::format("the disk is full on node {}", fmt::join(nodes, " and node "));
}

}  // namespace

void FollowerSpace::observe(ReplicaId from, std::optional<std::uint64_t> space_left) {
  if (space_left && core_.role() == raft::Role::kLeader) {
    full_[from].space_left = *space_left;
  } else {
    full_.erase(from);
  }
}

std::vector<std::uint32_t> FollowerSpace::blocking_nodes(std::uint64_t bytes, Probed probed) const {
  if (full_.empty()) return {};
  std::vector<std::uint32_t> full;
  std::vector<ReplicaId> storing = {core_.self()};
  for (const raft::PeerStatus& peer : core_.peers()) {
    if (!peer.recently_active || !core_.membership().is_voter(peer.replica)) continue;
    const auto left = full_.find(peer.replica);
    if (left != full_.end() && left->second.space_left < bytes) {
      full.push_back(peer.replica.node.value());
    } else if (peer.state == raft::ProgressState::kReplicate ||
               (peer.state == raft::ProgressState::kProbe && probed == Probed::kStore)) {
      storing.push_back(peer.replica);
    }
  }
  if (form_quorum(core_, storing)) full.clear();
  return full;
}

// A report may predate all uncommitted entries. They count twice, because the core assumes less
// overhead for each entry than the log does.
std::uint64_t FollowerSpace::with_uncommitted(std::size_t bytes) const {
  return bytes + 2 * core_.load().uncommitted_bytes;
}

bool FollowerSpace::awaits_probe(std::size_t bytes) const {
  return !full_.empty() && !blocking_nodes(with_uncommitted(bytes), Probed::kAreDown).empty();
}

std::optional<Error> FollowerSpace::refusal(std::size_t bytes) const {
  if (full_.empty()) return std::nullopt;
  const auto nodes = blocking_nodes(with_uncommitted(bytes), Probed::kStore);
  if (nodes.empty()) return std::nullopt;
  return Error(Errc::kNoSpace,
               fmt::format("{}, so no quorum of group {} can store more; trim streams, delete "
                           "them with --now, or free disk space",
                           full_nodes_text(nodes), group_.value()));
}

// This replica will not vote for a shorter log, so the others need a quorum of their own.
bool FollowerSpace::others_can_elect() const {
  std::vector<ReplicaId> active;
  for (const raft::PeerStatus& peer : core_.peers()) {
    if (peer.recently_active) active.push_back(peer.replica);
  }
  return form_quorum(core_, active);
}

bool FollowerSpace::is_stuck(ReplicaId follower) const {
  const auto found = full_.find(follower);
  return found != full_.end() && found->second.idle_ticks >= kStuckTimeouts * election_ticks_;
}

void FollowerSpace::count_idle_ticks() {
  // Group 0 has no records that a snapshot could help to free.
  if (full_.empty() || group_ == kMetaGroup) return;
  for (const raft::PeerStatus& peer : core_.peers()) {
    const auto found = full_.find(peer.replica);
    if (found == full_.end()) continue;
    FullFollower& follower = found->second;
    // After a failed snapshot, entries get another turn, because they can use any space at all.
    const bool idle = std::exchange(follower.match, peer.match) == peer.match &&
                      peer.match < core_.commit() && peer.recently_active &&
                      peer.state != raft::ProgressState::kSnapshot;
    follower.idle_ticks = idle ? follower.idle_ticks + 1 : 0;
  }
}

void FollowerSpace::tick(bool own_disk_full) {
  count_idle_ticks();
  const bool advanced = std::exchange(commit_, core_.commit()) != core_.commit();
  if (suspended_ticks_left_ > 0) {
    suspended_ticks_left_ = advanced ? 0 : suspended_ticks_left_ - 1;
    if (suspended_ticks_left_ == 0) core_.resume_campaigning();
    return;
  }
  const bool waits = !advanced && core_.last().index > commit_;
  const auto nodes = waits ? blocking_nodes(1, Probed::kStore) : std::vector<std::uint32_t>();
  // A leader whose own disk is full stays. Otherwise leadership could circulate forever, and each
  // election would use up space that is reserved for trims.
  const bool stays = !nodes.empty() && (own_disk_full || !others_can_elect());
  staying_ticks_ = stays ? staying_ticks_ + 1 : 0;
  if (staying_ticks_ == kBlockedTimeouts * election_ticks_) {
    env_.report(Severity::kWarn,
                fmt::format("group {}: entry {} cannot be committed because {}, and trims wait "
                            "behind it; free disk space there, or start the nodes that are down",
                            group_.value(), commit_.next().value(), full_nodes_text(nodes)));
  }
  blocked_ticks_ = nodes.empty() || stays ? 0 : blocked_ticks_ + 1;
  if (blocked_ticks_ < kBlockedTimeouts * election_ticks_) return;
  env_.report(Severity::kWarn,
              fmt::format("group {}: entry {} cannot be committed because {}; stepping down, so "
                          "that another leader can discard it and commit trims",
                          group_.value(), commit_.next().value(), full_nodes_text(nodes)));
  blocked_ticks_ = 0;
  // A leadership transfer would wait until the successor has the whole log.
  suspended_ticks_left_ = kSuspendedTimeouts * election_ticks_;
  core_.suspend_campaigning();
}

}  // namespace lignum::server
