#include "server/replica/leadership.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/peer/fitness_report.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/quorum.h"
#include "server/base/env.h"
#include "server/replica/disk_watchdog.h"
#include "server/replica/node_fitness.h"

namespace lignum::server {

namespace {

// A successor may lack this many entries, which it must fetch while appends are paused.
constexpr std::uint64_t kSuccessorLagMax = 1000;
// Nodes with a common fault notice it up to one round of gossip apart.
constexpr Duration kOutrankedMin = 1200 * kMillisecond;
// A transfer expires after an election timeout, which a slow link may need just for its backlog.
constexpr std::size_t kAsideTransfersMax = 2;
// Attempts pause appends, so they become rarer.
constexpr Duration kAsideIntervalMin = 4 * kSecond;
constexpr Duration kAsideIntervalMax = 32 * kSecond;

bool can_elect(const raft::Membership& members, const std::vector<ReplicaId>& voters) {
  return raft::VoteResult::kWon == raft::vote_result(members, [&](const ReplicaId& voter) {
           return std::optional<bool>(std::ranges::count(voters, voter) > 0);
         });
}

}  // namespace

Leadership::Leadership(const Deps& deps, Host& host)
    : group_(deps.group),
      tick_(deps.tick),
      options_(deps.options),
      env_(deps.env),
      core_(deps.core),
      disk_(deps.disk),
      fitness_(deps.fitness),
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
  // Prefer responsive voters, then fit ones, then the longest log. Each retry picks the next one.
  const auto view = fitness_.view();
  std::ranges::sort(voters, {}, [&](const raft::PeerStatus& peer) {
    return std::tuple(!peer.recently_active, view->handicap_of(peer.replica.node),
                      core_.last().index.value() - peer.match.value(), peer.replica);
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

// ---------------------------------------------------------------- fitness

std::vector<ReplicaId> Leadership::ready_voters(std::vector<ReplicaId> among) const {
  const std::vector<raft::PeerStatus> peers = core_.peers();
  std::erase_if(among, [&](const ReplicaId& voter) {
    const auto peer = std::ranges::find(peers, voter, &raft::PeerStatus::replica);
    return peer == peers.end() || !core_.membership().is_voter(voter) || !peer->recently_active ||
           peer->match == Index(0) || peer->match + kSuccessorLagMax < core_.last().index;
  });
  const auto view = fitness_.view();
  const std::vector<ReplicaId> order = among;
  std::ranges::sort(among, {}, [&](const ReplicaId& each) {
    return std::pair(view->handicap_of(each.node), std::ranges::find(order, each));
  });
  return among;
}

bool Leadership::has_fitter_rival() const {
  return std::ranges::any_of(core_.membership().voters, [this](const ReplicaId& voter) {
    return voter.node != last_leader_ && fitness_.ranks_below(voter.node);
  });
}

std::vector<ReplicaId> Leadership::fitter_successors() const {
  // watch_disk() deals with a stuck disk, whatever the peers say of themselves.
  if (fitness_.rank() == kRankFit || core_.role() != raft::Role::kLeader || disk_.stuck())
    return {};
  const auto view = fitness_.view();
  const auto worst_is = [&](net::Unfit cause) {
    return !fitness_.stopping() && !view->own.reasons.empty() &&
           view->own.reasons.front().cause == cause;
  };
  // After a common fault, the node whose hold expires first would otherwise get every group.
  if (worst_is(net::Unfit::kRecovering)) return {};
  std::vector<ReplicaId> fitter = core_.membership().voters;
  std::erase_if(fitter, [this](const ReplicaId& each) { return !fitness_.ranks_below(each.node); });
  if (fitter.empty()) return {};
  // The groups of this node spread over equally fit successors.
  std::ranges::rotate(fitter,
                      fitter.begin() + static_cast<std::ptrdiff_t>(group_.value() % fitter.size()));
  // Without a quorum that has space, an election would only use up the reserve for trims.
  if (worst_is(net::Unfit::kDiskFull) && !can_elect(core_.membership(), fitter)) return {};
  return ready_voters(std::move(fitter));
}

void Leadership::step_aside() {
  const std::vector<ReplicaId> fitter = fitter_successors();
  outranked_for_ = fitter.empty() ? Duration::zero() : outranked_for_ + tick_;
  if (fitter.empty()) aside_transfers_ = 0;
  if (fitter.empty() || core_.transferring() || handing_over()) return;
  if (aside_transfers_ == 0) {
    const MonotonicTime now = env_.now().monotonic;
    if (now < aside_again_at_ || (outranked_for_ <= kOutrankedMin && !fitness_.stopping())) return;
    const bool repeats = now < aside_again_at_ + aside_interval_;
    aside_interval_ =
        repeats ? std::min(2 * aside_interval_, kAsideIntervalMax) : kAsideIntervalMin;
    aside_again_at_ = now + aside_interval_;
  }
  if (aside_transfers_ < kAsideTransfersMax) {
    static_cast<void>(core_.transfer_leadership(fitter.at(aside_transfers_++ % fitter.size())));
    return;
  }
  aside_transfers_ = 0;
  // The last entries do not get through. A sick leader must not be worse than a dead one, so it
  // steps down if the others do not need its vote.
  if (!can_elect(core_.membership(), fitter)) return;
  core_.suspend_campaigning();
  core_.resume_campaigning();
}

void Leadership::watch_fitness() {
  deposed_for_ = core_.role() == raft::Role::kLeader ? Duration::zero() : deposed_for_ + tick_;
  const raft::Ticks delay = has_fitter_rival() ? 2 * options_.election_ticks : 0;
  core_.set_priority_delay(std::min(options_.priority_delay_ticks + delay, raft::kTicksMax));
  step_aside();
}

// A successor usually reveals the outcome at once, but this node may be unable to store its
// entries.
bool Leadership::abandons_proposals() const {
  return deposed_for_ > (core_.leader() ? 3 * kSecond : kSecond);
}

// ---------------------------------------------------------------- a stuck disk

// A leader serves appends and reads once an entry of its own term is committed (Raft thesis 6.4).
bool Leadership::has_clients() const {
  return core_.role() != raft::Role::kLeader || core_.term_at(core_.commit()) == core_.term();
}

// A leadership change must be useful. That requires that entries are waiting for this disk, or
// that another voter is fitter; that a majority responds, counting this node only if its disk does;
// and that another voter has stored everything sent to it, or more than this node. If all disks are
// stuck, a change would only interrupt the reads that are still served.
bool Leadership::others_make_progress() const {
  const DiskWork work = host_.disk_work();
  const bool refuses = group_ != kMetaGroup && fitness_.rank() == kRankOut;
  const bool any_waits = refuses || has_fitter_rival() || work.space || work.entries ||
                         work.snapshot || core_.last().index > core_.durable();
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
  const bool before = std::exchange(disk_was_stuck_, disk_.stuck());
  if (!disk_was_stuck_) {
    if (before) core_.resume_campaigning();
    return;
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
  const std::uint64_t turn = pos % voters.size() + (has_fitter_rival() ? voters.size() : 0);
  campaign_at_ =
      env_.now().monotonic + kSuccessorNotice + static_cast<std::int64_t>(turn) * kSuccessorPace;
  campaigns_left_ = kSuccessorCampaigns;
  host_.wake_by(*campaign_at_);
}

void Leadership::on_role_change(const raft::RoleChange& change) {
  if (change.leader) last_leader_ = change.leader->node;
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
