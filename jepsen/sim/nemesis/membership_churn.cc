#include "jepsen/sim/nemesis/membership_churn.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/output.h"
#include "server/group/host/group_host.h"
#include "server/group/router.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

bool DiskLosses::lost(const ReplicaId& member) const {
  return !nodes_.at(world_.hosts.at(member.node))->has(member);
}

void DiskLosses::on_change(GroupId group, Index index, const raft::Membership& members) {
  changes_[group].push_back({.index = index, .members = members});
}

bool DiskLosses::enough(const std::vector<ReplicaId>& voters, const SimNode* also) const {
  const auto left = std::ranges::count_if(voters, [&](const ReplicaId& voter) {
    return !lost(voter) && (also == nullptr || !also->has(voter));
  });
  return 2 * static_cast<std::size_t>(left) > voters.size();
}

bool DiskLosses::enough(const raft::Membership& members, const SimNode& also) const {
  return enough(members.voters, &also) && (!members.joint() || enough(members.outgoing, &also));
}

bool DiskLosses::may_become_voters(const std::vector<ReplicaId>& voters) const {
  return enough(voters, nullptr);
}

bool DiskLosses::may_lose(const SimNode& node) const {
  std::size_t groups = node.plan().data_groups;
  for (SimNode* each : nodes_) {
    if (each->state() != SimNode::State::kServing) continue;
    groups = std::max(groups, each->host()->router().table()->groups().size());
  }
  for (std::uint32_t group = 0; group <= groups; ++group) {
    if (!may_lose(node, GroupId(group))) return false;
  }
  return true;
}

bool DiskLosses::any_missing() const {
  return std::ranges::any_of(nodes_, [this](SimNode* each) {
    if (each->state() != SimNode::State::kServing) return false;
    return std::ranges::any_of(each->host()->replicas(), [this](const server::Replica* replica) {
      const raft::Core& core = replica->core();
      // A learner counts too: it may be promoted, because it was recently healthy.
      return core.role() == raft::Role::kLeader &&
             std::ranges::any_of(core.membership_at(core.commit()).members(),
                                 [this](const ReplicaId& member) { return lost(member); });
    });
  });
}

bool DiskLosses::may_lose(const SimNode& node, GroupId group) const {
  std::vector<const raft::Core*> cores;
  for (SimNode* each : nodes_) {
    if (each->state() != SimNode::State::kServing) continue;
    for (const server::Replica* replica : each->host()->replicas()) {
      if (replica->group() == group) cores.push_back(&replica->core());
    }
  }
  if (cores.empty()) return false;
  const raft::Core* const newest = std::ranges::max(cores, {}, &raft::Core::commit);
  const Index commit = newest->commit();
  if (!enough(newest->membership_at(commit), node)) return false;
  for (const raft::Core* core : cores) {
    for (Index index = commit.next(); index <= core->last().index; index = index.next()) {
      const raft::Membership& members = core->membership_at(index);
      const bool changed = members != core->membership_at(Index(index.value() - 1));
      if (changed && !enough(members, node)) return false;
    }
  }
  const auto changes = changes_.find(group);
  return changes == changes_.end() ||
         std::ranges::all_of(changes->second, [&](const Change& change) {
           return change.index <= commit || enough(change.members, node);
         });
}

namespace {

// No node has this number, nor a higher one.
constexpr std::uint32_t kUnknownNodesFrom = 1000;
constexpr Duration kRestoreEvery = 100 * kMillisecond;

raft::MemberRole role_in(const raft::Membership& members, const ReplicaId& replica) {
  if (std::ranges::binary_search(members.voters, replica)) return raft::MemberRole::kVoter;
  return members.is_learner(replica) ? raft::MemberRole::kLearner : raft::MemberRole::kNone;
}

raft::MemberRole draw_role(Random& random) {
  const std::uint64_t draw = random.below(10);
  if (draw < 6) return raft::MemberRole::kVoter;
  return draw < 8 ? raft::MemberRole::kLearner : raft::MemberRole::kNone;
}

}  // namespace

MembershipChurn::MembershipChurn(World& world, std::vector<SimNode*> nodes, DiskLosses& losses)
    : world_(world), nodes_(std::move(nodes)), losses_(losses) {}

std::vector<MembershipChurn::LeaderReplica> MembershipChurn::leaders() const {
  std::vector<LeaderReplica> all;
  for (SimNode* node : nodes_) {
    if (node->state() != SimNode::State::kServing || node->paused()) continue;
    for (server::Replica* replica : node->host()->replicas()) {
      if (replica->core().role() == raft::Role::kLeader) {
        all.push_back({.node = node, .replica = replica});
      }
    }
  }
  return all;
}

SimNode* MembershipChurn::draw_leader(Random& random) const {
  const std::vector<LeaderReplica> all = leaders();
  return all.empty() ? nullptr : all[random.below(all.size())].node;
}

std::vector<raft::MemberChange> MembershipChurn::changes_to(
    const raft::Membership& now, const std::vector<raft::MemberRole>& wanted) const {
  std::vector<raft::MemberChange> changes;
  for (const SimNode* node : nodes_) {
    const ReplicaId replica = node->self();
    const raft::MemberRole role = wanted.at(node->number());
    if (role_in(now, replica) != role) changes.push_back({.replica = replica, .role = role});
  }
  return changes;
}

std::vector<ReplicaId> MembershipChurn::lost_of(const raft::Membership& members) const {
  std::vector<ReplicaId> all = members.members();
  std::erase_if(all, [this](const ReplicaId& member) { return !losses_.lost(member); });
  return all;
}

bool MembershipChurn::send_request(server::Replica& replica,
                                   std::span<const raft::MemberChange> changes) {
  const auto next =
      raft::enter_joint(replica.core().membership(), changes, raft::LeaveJoint::kAutomatic);
  if (next && !losses_.may_become_voters(next->voters)) return false;
  const auto appended = replica.change_membership(changes);
  if (!appended) return false;
  losses_.on_change(replica.group(), appended->index, replica.core().membership());
  return true;
}

SimNode* MembershipChurn::change(Random& random, const SimNode* only) {
  std::vector<LeaderReplica> all = leaders();
  if (only != nullptr)
    std::erase_if(all,
                  [&](const LeaderReplica& hosted_group) { return hosted_group.node != only; });
  if (all.empty() || nodes_.size() < 3) return nullptr;
  const LeaderReplica& hosted_group = all[random.below(all.size())];
  server::Replica& replica = *hosted_group.replica;
  std::vector<raft::MemberRole> wanted;
  wanted.reserve(nodes_.size());
  for (std::size_t i = 0; i < nodes_.size(); ++i) wanted.push_back(draw_role(random));
  if (std::ranges::count(wanted, raft::MemberRole::kVoter) < 2) {
    std::ranges::fill(wanted, raft::MemberRole::kVoter);
  }
  auto changes = changes_to(replica.core().membership(), wanted);
  const std::vector<ReplicaId> lost = lost_of(replica.core().membership());
  if (!lost.empty() && random.chance(1, 2)) {
    for (const ReplicaId& member : lost) {
      changes.push_back({.replica = member, .role = raft::MemberRole::kNone});
    }
  }
  if (changes.empty() || !send_request(replica, changes)) return nullptr;
  ++world_.faults["members changed"];
  return hosted_group.node;
}

void MembershipChurn::request_invalid_change(Random& random) {
  const std::vector<LeaderReplica> all = leaders();
  if (all.empty()) return;
  server::Replica& replica = *all[random.below(all.size())].replica;
  std::vector<raft::MemberChange> changes;
  if (random.chance(1, 2)) {
    for (const ReplicaId& member : replica.core().membership().members()) {
      changes.push_back({.replica = member, .role = raft::MemberRole::kNone});
    }
  } else {
    // Too many of one kind, or of all kinds together.
    const bool one_kind = random.chance(1, 2);
    for (std::uint32_t i = 0; i < raft::kMembersMax + 1; ++i) {
      const bool votes = !one_kind && i % 2 == 0;
      changes.push_back(
          {.replica = {.node = NodeId(kUnknownNodesFrom + i), .incarnation = NodeIncarnation(1)},
           .role = votes ? raft::MemberRole::kVoter : raft::MemberRole::kLearner});
    }
  }
  if (!replica.change_membership(changes)) return;
  world_.violate(Verdict::kSafety, "a group accepted an invalid configuration");
}

void MembershipChurn::transfer(Random& random) {
  const std::vector<LeaderReplica> all = leaders();
  if (all.empty()) return;
  server::Replica& replica = *all[random.below(all.size())].replica;
  const ReplicaId to = nodes_[random.below(nodes_.size())]->self();
  if (!replica.transfer_leadership(to)) return;
  ++world_.faults["leadership handed over"];
  // A repeated request during the transfer names either the same or a different target.
  if (random.chance(1, 2)) (void)replica.transfer_leadership(to);
  if (random.chance(1, 4)) {
    (void)replica.transfer_leadership(nodes_[random.below(nodes_.size())]->self());
  }
}

void MembershipChurn::replace_lost(Random& random) {
  for (const LeaderReplica& hosted_group : leaders()) {
    const raft::Membership& members = hosted_group.replica->core().membership();
    std::vector<raft::MemberChange> changes;
    for (const ReplicaId& member : lost_of(members)) {
      changes.push_back({.replica = member, .role = raft::MemberRole::kNone});
      const ReplicaId heir = nodes_.at(world_.hosts.at(member.node))->self();
      if (members.contains(heir)) continue;
      const bool votes = members.is_voter(member) && random.chance(1, 2);
      changes.push_back(
          {.replica = heir, .role = votes ? raft::MemberRole::kVoter : raft::MemberRole::kLearner});
    }
    // Promote the members that started as learners. The leader refuses until they have caught up.
    const bool replaced = changes.empty();
    for (const ReplicaId& learner : members.learners) {
      const bool heir = learner != replica_of(learner.node.value() - 1);
      if (replaced && heir) {
        changes.push_back({.replica = learner, .role = raft::MemberRole::kVoter});
      }
    }
    if (!changes.empty() && send_request(*hosted_group.replica, changes))
      ++world_.faults["lost member replaced"];
  }
}

void MembershipChurn::restore() {
  if (!std::exchange(restoring_, true)) restore_step();
}

void MembershipChurn::restore_step() {
  const std::vector<raft::MemberRole> wanted(nodes_.size(), raft::MemberRole::kVoter);
  for (const LeaderReplica& hosted_group : leaders()) {
    const raft::Membership& members = hosted_group.replica->core().membership();
    auto changes = changes_to(members, wanted);
    for (const ReplicaId& member : lost_of(members)) {
      changes.push_back({.replica = member, .role = raft::MemberRole::kNone});
    }
    if (changes.empty() || send_request(*hosted_group.replica, changes)) continue;
    // A new member that lags too far starts as a learner. Changes that must wait for it, or for an
    // earlier change, are retried.
    std::erase_if(changes, [&](const auto& change) { return members.contains(change.replica); });
    for (raft::MemberChange& change : changes) change.role = raft::MemberRole::kLearner;
    if (!changes.empty()) (void)send_request(*hosted_group.replica, changes);
  }
  world_.queue.after(kRestoreEvery, [this] { restore_step(); });
}

namespace {

constexpr Duration kCheckInterval = 50 * kMillisecond;

}  // namespace

LeaderPromoter::LeaderPromoter(World& world, std::vector<SimNode*> nodes)
    : world_(world), nodes_(std::move(nodes)), random_(world.stream("promotions")) {}

void LeaderPromoter::begin() {
  running_ = nodes_.size() > 1 && random_.chance(1, 2);
  if (running_) poll();
}

void LeaderPromoter::poll() {
  if (!running_) return;
  for (SimNode* node : nodes_) {
    if (node->state() != SimNode::State::kServing) continue;
    for (const server::Replica* replica : node->host()->replicas()) {
      std::uint64_t& before = installed_[{node->number(), replica->group()}];
      const std::uint64_t now = replica->snapshots_installed();
      if (std::exchange(before, now) < now) promote(*node, replica->group());
    }
  }
  world_.queue.after(kCheckInterval, [this] { poll(); });
}

void LeaderPromoter::promote(const SimNode& node, GroupId group) {
  for (SimNode* each : nodes_) {
    if (each->state() != SimNode::State::kServing || each->paused()) continue;
    for (server::Replica* replica : each->host()->replicas()) {
      const bool leads = replica->core().role() == raft::Role::kLeader;
      if (!leads || replica->group() != group) continue;
      if (replica->transfer_leadership(node.self()))
        ++world_.faults["leadership transferred after snapshot"];
    }
  }
}

}  // namespace lignum::jepsen
