#include "server/group/membership_reconciler.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "server/base/env.h"
#include "server/replica/node_fitness.h"
#include "server/replica/replica.h"

namespace lignum::server {

namespace {

// No second voter is added unless at least this many are desired.
constexpr std::size_t kVotersMin = 3;

bool holds(std::span<const ReplicaId> replicas, const ReplicaId& replica) {
  return std::ranges::find(replicas, replica) != replicas.end();
}

// True if the replica responds and lags by at most `lag_max` entries. A new member counts as active
// before it has ever replied, although its node may not have created it yet; hence the check of
// `match`.
bool ready(std::span<const raft::PeerStatus> peers, const ReplicaId& replica, Index last,
           std::uint64_t lag_max) {
  const auto peer = std::ranges::find(peers, replica, &raft::PeerStatus::replica);
  return peer != peers.end() && peer->recently_active && peer->match > Index(0) &&
         peer->match + lag_max >= last;
}

// False while too few nodes are available. The group then keeps the voters that it has.
bool changes_voters(const DesiredMembers& wanted) {
  return wanted.single_voter || wanted.voters.size() >= kVotersMin;
}

// Five voters work while two are silent. If the group shrank to three that include those two, it
// could commit nothing more, not even the reversal of that change.
bool would_have_quorum(const DesiredMembers& wanted, std::span<const raft::PeerStatus> peers) {
  const auto silent = std::ranges::count_if(peers, [&](const raft::PeerStatus& peer) {
    return !peer.recently_active && holds(wanted.voters, peer.replica);
  });
  return 2 * static_cast<std::size_t>(silent) < wanted.voters.size();
}

// Returns the changes that add the missing members. Each joins as a learner, even a future voter.
std::vector<raft::MemberChange> learner_additions(const raft::Membership& now,
                                                  const DesiredMembers& wanted) {
  std::vector<raft::MemberChange> changes;
  for (const auto* const list : {&wanted.voters, &wanted.learners}) {
    for (const ReplicaId& replica : *list) {
      if (now.contains(replica)) continue;
      changes.push_back({.replica = replica, .role = raft::MemberRole::kLearner});
    }
  }
  return changes;
}

}  // namespace

DesiredMembers keep_members(DesiredMembers wanted, const raft::Membership& now,
                            std::span<const raft::PeerStatus> peers) {
  std::vector<ReplicaId> members = now.members();
  std::erase_if(members, [&](const ReplicaId& member) {
    const auto peer = std::ranges::find(peers, member, &raft::PeerStatus::replica);
    return peer != peers.end() && !peer->recently_active;
  });
  for (auto* const list : {&wanted.voters, &wanted.learners}) {
    for (ReplicaId& replica : *list) {
      const auto member_on_node = std::ranges::find(members, replica.node, &ReplicaId::node);
      if (member_on_node != members.end()) replica = *member_on_node;
    }
  }
  return wanted;
}

std::vector<raft::MemberChange> next_member_changes(const raft::Membership& now,
                                                    const DesiredMembers& metadata,
                                                    std::span<const raft::PeerStatus> peers,
                                                    Index last, std::uint64_t lag_max) {
  const DesiredMembers wanted = keep_members(metadata, now, peers);
  std::vector<raft::MemberChange> changes = learner_additions(now, wanted);
  if (!changes.empty() || !changes_voters(wanted)) return changes;
  if (!would_have_quorum(wanted, peers)) return {};
  if (wanted.single_voter) {
    // The leader itself is not among its peers.
    const ReplicaId& last_one = wanted.voters.front();
    const bool leads = std::ranges::count(peers, last_one, &raft::PeerStatus::replica) == 0;
    if (!leads && !ready(peers, last_one, last, lag_max)) return {};
  }
  for (const ReplicaId& replica : wanted.voters) {
    if (now.is_voter(replica)) continue;
    if (!ready(peers, replica, last, lag_max)) return {};
    changes.push_back({.replica = replica, .role = raft::MemberRole::kVoter});
  }
  for (const ReplicaId& member : now.members()) {
    if (holds(wanted.voters, member)) continue;
    if (!holds(wanted.learners, member)) {
      changes.push_back({.replica = member, .role = raft::MemberRole::kNone});
    } else if (now.is_voter(member)) {
      changes.push_back({.replica = member, .role = raft::MemberRole::kLearner});
    }
  }
  return changes;
}

DesiredMembers desired_members(const net::RoutingTable* table, GroupId group) {
  DesiredMembers wanted;
  if (table == nullptr) return wanted;
  const auto route = table->group_routes().find(group);
  if (route == table->group_routes().end()) return wanted;
  wanted.voters.reserve(route->second.replicas.size());
  for (const ReplicaId& replica : route->second.replicas) {
    const bool known = std::ranges::any_of(table->nodes(), [&](const net::NodeRoute& node) {
      return node.replica.node == replica.node && !node.address.empty();
    });
    if (known) wanted.voters.push_back(replica);
  }
  wanted.single_voter = route->second.replicas.size() == 1 && wanted.voters.size() == 1 &&
                        std::ranges::all_of(table->nodes(), [&](const net::NodeRoute& node) {
                          return node.draining != (node.replica.node == wanted.voters.front().node);
                        });
  if (group != kMetaGroup) return wanted;
  for (const net::NodeRoute& node : table->nodes()) {
    if (node.address.empty() || holds(wanted.voters, node.replica)) continue;
    wanted.learners.push_back(node.replica);
  }
  return wanted;
}

bool MembershipReconciler::complete() const {
  const raft::Membership& members = replica_.core().membership();
  DesiredMembers wanted = metadata_.wanted();
  // The timer of a busy group fires hundreds of times per second, so the usual case must be cheap.
  if (!members.joint() && std::ranges::is_permutation(members.voters, wanted.voters) &&
      std::ranges::is_permutation(members.learners, wanted.learners)) {
    return true;
  }
  wanted = keep_members(std::move(wanted), members, replica_.core().peers());
  const auto contained = [&](const ReplicaId& replica) { return members.contains(replica); };
  if (!std::ranges::all_of(wanted.voters, contained)) return false;
  if (!std::ranges::all_of(wanted.learners, contained)) return false;
  if (!changes_voters(wanted)) return true;
  return !members.joint() && std::ranges::is_permutation(members.voters, wanted.voters) &&
         members.learners.size() == wanted.learners.size();
}

std::optional<MonotonicTime> MembershipReconciler::on_timer(const Now& now) {
  if (!replica_.admitting() || complete()) return std::nullopt;
  if (next_tick_ <= now.monotonic) {
    next_tick_ = now.monotonic + kTick;
    // Stale metadata must not remove a member that has just joined.
    metadata_.when_current(lifetime_.guard([this] { step(); }));
  }
  return next_tick_;
}

void MembershipReconciler::step() {
  const raft::Core& core = replica_.core();
  if (!replica_.admitting() || core.membership().joint()) return;
  report_stalled();
  std::vector<raft::MemberChange> changes = next_member_changes(
      core.membership(), metadata_.wanted(), core.peers(), core.last().index, kLagMax);
  const auto removes_self = [&](const raft::MemberChange& change) {
    return change.replica == core.self() && change.role != raft::MemberRole::kVoter;
  };
  if (std::ranges::any_of(changes, removes_self)) {
    if (move_leadership()) return;
    // No other desired voter can lead yet. This leader stays until one can.
    std::erase_if(changes, removes_self);
  }
  // A refused change is retried at the next tick.
  if (!changes.empty()) static_cast<void>(replica_.change_membership(changes));
}

void MembershipReconciler::report_stalled() const {
  const raft::Core& core = replica_.core();
  const std::vector<raft::PeerStatus> peers = core.peers();
  const DesiredMembers wanted = keep_members(metadata_.wanted(), core.membership(), peers);
  for (const raft::PeerStatus& peer : peers) {
    // A replica that moved away and back is not stalled while its predecessor still votes.
    const bool votes =
        std::ranges::count(core.membership().voters, peer.replica.node, &ReplicaId::node) > 0;
    if (!peer.recently_active && !votes && holds(wanted.voters, peer.replica)) {
      metadata_.stalled(peer.replica.node);
    }
  }
}

bool MembershipReconciler::move_leadership() {
  const raft::Core& core = replica_.core();
  const std::vector<raft::PeerStatus> peers = core.peers();
  const DesiredMembers wanted = keep_members(metadata_.wanted(), core.membership(), peers);
  const std::vector<ReplicaId> successors = replica_.ready_voters(wanted.voters);
  // A refused transfer is retried at the next tick.
  if (!successors.empty()) static_cast<void>(replica_.transfer_leadership(successors.front()));
  return !successors.empty();
}

ReplicaId preferred_leader(GroupId group, const raft::Membership& members) {
  return members.voters.at(group.value() % members.voters.size());
}

bool LeaderBalancer::successor_ready(ReplicaId preferred) const {
  return !replica_.core().membership().joint() && !replica_.ready_voters({preferred}).empty() &&
         replica_.fitness().rank_of(preferred.node) == kRankFit;
}

ReplicaId LeaderBalancer::preferred() const {
  const raft::Membership& members = replica_.core().membership();
  const std::vector<ReplicaId> wanted = wanted_();
  if (!wanted.empty()) {
    const auto first = std::ranges::find(members.voters, wanted.front().node, &ReplicaId::node);
    if (first != members.voters.end()) return *first;
  }
  return preferred_leader(replica_.group(), members);
}

void LeaderBalancer::on_tick(const Now& now) {
  if (!replica_.admitting()) return ready_since_.reset();
  if (now.monotonic < next_check_) return;
  next_check_ = now.monotonic + kCheckInterval;
  const ReplicaId preferred = this->preferred();
  if (!successor_ready(preferred)) {
    if (now.monotonic - ready_at_ > kSilence) ready_since_.reset();
    return;
  }
  ready_at_ = now.monotonic;
  if (!ready_since_) ready_since_ = now.monotonic;
  if (now.monotonic - *ready_since_ < pause_) return;
  ready_since_.reset();
  pause_ = std::min(2 * pause_, kPauseMax);
  // A refused transfer is retried after the next pause.
  static_cast<void>(replica_.transfer_leadership(preferred));
}

}  // namespace lignum::server
