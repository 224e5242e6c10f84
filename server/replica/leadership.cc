#include "server/replica/leadership.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/quorum.h"
#include "server/base/env.h"
#include "server/replica/disk_watchdog.h"

namespace lignum::server {

Leadership::Leadership(const Deps& deps, Host& host)
    : group_(deps.group),
      tick_(deps.tick),
      env_(deps.env),
      core_(deps.core),
      disk_(deps.disk),
      host_(host) {}

// ---------------------------------------------------------------- leadership transfer

void Leadership::begin_hand_over() {
  if (core_.role() != raft::Role::kLeader || core_.alone()) return;
  hand_overs_tried_ = 0;
  hand_over_until_ = env_.now().monotonic + kHandOverTimeout;
  host_.wake_by(*hand_over_until_);
}

void Leadership::continue_hand_over() {
  if (!hand_over_until_) return;
  if (env_.now().monotonic >= *hand_over_until_) return end_hand_over();
  if (core_.role() == raft::Role::kLeader && !core_.transferring()) transfer_to_next();
}

std::optional<ReplicaId> Leadership::successor() const {
  std::vector<raft::PeerStatus> voters = core_.peers();
  std::erase_if(voters, [this](const raft::PeerStatus& peer) {
    return !core_.membership().is_voter(peer.replica);
  });
  if (voters.empty()) return std::nullopt;
  // Prefer responsive voters, then those with the longest log. Each retry picks the next one.
  std::ranges::sort(voters, [](const raft::PeerStatus& left, const raft::PeerStatus& right) {
    return std::tuple(left.recently_active, left.match, right.replica) >
           std::tuple(right.recently_active, right.match, left.replica);
  });
  return voters.at(hand_overs_tried_ % voters.size()).replica;
}

void Leadership::transfer_to_next() {
  const auto to = successor();
  ++hand_overs_tried_;
  if (to && core_.transfer_leadership(*to)) host_.schedule_pump();
}

// Invariant F1. If no voter takes over, this leader continues; its append times increase regardless
// of the clock.
void Leadership::on_clock_step(Duration by) {
  const bool others = successor().has_value();
  env_.report(Severity::kWarn, fmt::format("group {}: the wall clock stepped by {} ms; {}",
                                           group_.value(), to_millis(by),
                                           others ? "transferring leadership to another node"
                                                  : "append times remain strictly increasing"));
  if (!others || core_.transferring()) return;
  hand_overs_tried_ = 0;
  transfer_to_next();
}

// ---------------------------------------------------------------- a stuck disk

// A leader serves appends and reads once an entry of its own term is committed (Raft thesis 6.4).
bool Leadership::has_clients() const {
  return core_.role() != raft::Role::kLeader || core_.term_at(core_.commit()) == core_.term();
}

// A leadership change must be useful. That requires that entries are waiting for this disk, in this
// or another group; that a majority responds, counting this node only if its disk does; and that
// another voter has stored everything sent to it, or more than this node. If all disks are stuck, a
// change would only interrupt the reads that are still served.
bool Leadership::others_make_progress() const {
  const DiskWork work = host_.disk_work();
  const bool refuses = group_ != kMetaGroup && disk_.without_metadata();
  const bool any_waits = refuses || work.space || work.entries || work.snapshot ||
                         core_.last().index > core_.durable();
  if (stuck_ && !any_waits) return false;
  const std::vector<raft::PeerStatus> peers = core_.peers();
  const raft::Membership& members = core_.membership();
  const auto active_quorum = raft::vote_result(members, [&](const ReplicaId& voter) {
    if (voter == core_.self()) return std::optional<bool>(!disk_.stuck());
    const auto peer = std::ranges::find(peers, voter, &raft::PeerStatus::replica);
    return std::optional<bool>(peer != peers.end() && peer->recently_active);
  });
  if (active_quorum != raft::VoteResult::kWon) return false;
  return !has_clients() || std::ranges::any_of(peers, [&](const raft::PeerStatus& peer) {
    const bool stores = peer.match > core_.durable() || peer.next == peer.match.next();
    return members.is_voter(peer.replica) && stores;
  });
}

void Leadership::count_wait(DiskWait what, bool waits) {
  if (waits) return waits_.count(what);
  if (waits_.of(what) > 0) on_disk_completion(what);
}

void Leadership::count_waits() {
  const DiskWork work = host_.disk_work();
  count_wait(DiskWait::kFlush, work.flush);
  // Reads for followers count only if they block commits. In the metadata group they always count,
  // because every node needs all committed entries.
  const Index committed = std::exchange(committed_, core_.commit());
  const bool stands =
      group_ == kMetaGroup || (committed == core_.commit() && core_.last().index > committed);
  count_wait(DiskWait::kRead, work.entries && (stuck_ || stands));
  const std::uint64_t reads = work.snapshot_reads;
  if (std::exchange(snapshot_reads_, reads) != reads) on_disk_completion(DiskWait::kSnapshot);
  count_wait(DiskWait::kSnapshot, work.snapshot && (stuck_ || stands));
  count_wait(DiskWait::kDiskSpace, host_.awaits_space());
  if (disk_.too_long(waits_) && !std::exchange(stuck_, true)) {
    disk_.begin_stuck();
    env_.report(Severity::kWarn, stuck_text());
  }
}

void Leadership::watch_disk() {
  count_waits();
  if (group_ == kMetaGroup) {
    const bool entries_wait = stuck_ && core_.last().index > core_.durable();
    disk_.set_metadata_lagging(host_.disk_work().restore || entries_wait);
  }
  const bool before = std::exchange(disk_was_stuck_, disk_.stuck());
  if (!disk_was_stuck_) {
    if (before) core_.resume_campaigning();
    return watch_metadata();
  }
  if (!before) hand_overs_tried_ = 0;
  if (core_.alone()) return;
  // A candidate would block on persisting its own vote, and then its first entry.
  if (core_.role() != raft::Role::kLeader) return core_.suspend_campaigning();
  if (core_.transferring() || !others_make_progress()) return;
  if (hand_overs_tried_ < kStuckHandOversMax) return transfer_to_next();
  // A leader whose own log is stuck cannot serve, so it steps down. Any other leader may be the
  // best available, because all candidates refuse if all disks are stuck.
  if (stuck_) return core_.suspend_campaigning();
  if (++not_taken_over_for_ < kStuckHandOverAgain) return;
  not_taken_over_for_ = 0;
  hand_overs_tried_ = 0;
}

// The replica remains a candidate, because the group may need its log, and it still serves reads.
// The transfer is delayed, because a repair usually finishes sooner, and because leadership would
// circulate if every node lacked its metadata.
void Leadership::watch_metadata() {
  const bool leads = core_.role() == raft::Role::kLeader && group_ != kMetaGroup && !core_.alone();
  if (!leads || !disk_.without_metadata()) {
    without_metadata_ = 0;
  } else if (++without_metadata_ >= disk_.timeout_max()) {
    without_metadata_ = 0;
    if (!core_.transferring() && others_make_progress()) transfer_to_next();
  }
}

void Leadership::on_disk_completion(DiskWait what) {
  const raft::Ticks waited = waits_.end(what);
  if (what == DiskWait::kFlush || waited > 0) disk_.on_completion(what, waited);
  if (!stuck_ || disk_.too_long(waits_)) return;
  stuck_ = false;
  disk_.end_stuck();
  env_.report(Severity::kInfo, fmt::format("group {}: the disk is responding again after {} ms",
                                           group_.value(), to_millis(waited * tick_)));
}

std::string Leadership::stuck_text() const {
  return fmt::format(
      "group {}: the disk has not responded for {} ms; until it does, this replica {}. Check this "
      "node's disk; see docs/operating/disk-failure.md",
      group_.value(), to_millis(waits_.longest() * tick_),
      core_.alone() ? "acknowledges no appends"
                    : "acknowledges nothing and leaves leadership to the other nodes");
}

void Leadership::forget_disk() {
  if (std::exchange(stuck_, false)) disk_.end_stuck();
}

// ---------------------------------------------------------------- exit of the leader's process

void Leadership::on_gone(NodeId node) {
  const auto leader = core_.leader();
  if (!leader || leader->node != node) return;
  ended_leader_ = node;
  ended_term_ = core_.term();
  core_.forget_leader();
  host_.schedule_pump();
  const std::vector<ReplicaId>& voters = core_.membership().voters;
  const auto self = std::ranges::find(voters, core_.self());
  if (self == voters.end()) return;
  // Stagger the campaigns to avoid split votes. The order differs by group, so that the groups of
  // the failed node spread over the others.
  const auto pos = static_cast<std::uint64_t>(self - voters.begin()) + group_.value();
  campaign_at_ = env_.now().monotonic + kSuccessorNotice +
                 static_cast<std::int64_t>(pos % voters.size()) * kSuccessorPace;
  campaigns_left_ = kSuccessorCampaigns;
  host_.wake_by(*campaign_at_);
}

void Leadership::on_role_change(const raft::RoleChange& change) {
  if (!change.leader || change.leader->node != ended_leader_ || change.term != ended_term_) return;
  // Messages from the exited leader may still arrive, but it cannot lead again in this term.
  core_.forget_leader();
  host_.schedule_pump();
}

std::optional<MonotonicTime> Leadership::on_timer(const Now& now) {
  if (!campaign_at_ || now.monotonic < *campaign_at_) return campaign_at_;
  campaign_at_.reset();
  // A new term means that another candidate is already campaigning.
  if (core_.leader() || core_.term() != ended_term_ || campaigns_left_ == 0) return std::nullopt;
  --campaigns_left_;
  core_.campaign();
  host_.schedule_pump();
  const auto voters = static_cast<std::int64_t>(core_.membership().voters.size());
  campaign_at_ = now.monotonic + voters * kSuccessorPace;
  return campaign_at_;
}

}  // namespace lignum::server
