#pragma once

// Drives a Raft group's membership and leadership towards the placement in the cluster metadata.
// The placement lists the nodes that should hold the group's replicas; a RoutingTable is an
// immutable copy of that metadata. Each group runs these classes on its reactor.

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "server/base/env.h"
#include "server/replica/replica.h"

namespace lignum::server {

// The desired membership of a group.
struct DesiredMembers {
  std::vector<ReplicaId> voters;
  std::vector<ReplicaId> learners;
  // True if all other nodes are removed or being drained (emptied of their replicas), so the single
  // entry of `voters` must vote alone.
  bool single_voter = false;
};

// Returns the next changes from the current membership `now` towards the desired one, `metadata`.
// The list is empty if no change is needed or possible yet. `peers` is the leader's view of the
// other members, and `last` is the leader's last index. If fewer than three voters are desired, a
// second member stays a learner, because as a voter it would only reduce availability. Learners are
// promoted once all of them respond and are at most `lag_max` entries behind `last`. They are
// promoted in one change, so that a group of one grows directly to three. A group goes below three
// voters only if `single_voter` is set, and only while the remaining voter responds.
[[nodiscard]] std::vector<raft::MemberChange> next_member_changes(
    const raft::Membership& now, const DesiredMembers& metadata,
    std::span<const raft::PeerStatus> peers, Index last, std::uint64_t lag_max);

// Returns the members that the cluster metadata assigns to `group`, except those whose address is
// not known yet. Every node has a replica of the metadata group; those that should not vote are
// learners. The lists are empty if `table` is null.
[[nodiscard]] DesiredMembers desired_members(const net::RoutingTable* table, GroupId group);

// Returns `wanted`, with existing members substituted for other replicas on the same nodes.
//
// A group may be moved away from a node and back before its membership has changed. The metadata
// then assigns a new replica to that node, which can create it only after the group has removed the
// old one. If the old replica responds, it is as good as the new one and is kept. `peers` is the
// leader's view of its peers.
[[nodiscard]] DesiredMembers keep_members(DesiredMembers wanted, const raft::Membership& now,
                                          std::span<const raft::PeerStatus> peers);

// Changes a group's membership to match the cluster metadata. Each new replica joins as a learner
// and becomes a voter once it has caught up.
//
// Owned by a group; called on its reactor. Only the leader acts. It proposes one membership change
// at a time and retries every kTick until the membership matches. A member that is no longer
// desired stays until its replacement can become a voter; the two are swapped in one joint
// consensus change.
class MembershipReconciler {
 public:
  static constexpr Duration kTick = kSecond;
  // Maximum lag, in entries, at which a learner is promoted. The limit is small because commits may
  // have to wait for the new voter.
  static constexpr std::uint64_t kLagMax = 1000;

  // The reconciler's access to the cluster metadata.
  struct ClusterMetadata {
    // Returns the desired members according to the local metadata. The lists are empty if the
    // members are unknown.
    CopyableFunction<DesiredMembers()> wanted = [] { return DesiredMembers(); };
    // Runs the task on this reactor once `wanted` reflects everything committed before the call.
    // Never runs it if that cannot be confirmed.
    CopyableFunction<void(Task)> when_current = [](const Task& /*task*/) {};
    // Called once per kTick for each learner that should become a voter but does not reply.
    CopyableFunction<void(NodeId)> stalled = [](NodeId /*node*/) {};
  };

  MembershipReconciler(Replica& replica, ClusterMetadata metadata)
      : replica_(replica), metadata_(std::move(metadata)) {}

  // True if the membership is the desired one.
  [[nodiscard]] bool complete() const;
  // Starts the next membership change if one is due. Returns when to call it again, or nullopt if
  // complete() is true or this replica is not serving as leader.
  std::optional<MonotonicTime> on_timer(const Now& now);

 private:
  void step();
  void report_stalled() const;
  // Transfers leadership to a voter that stays in the group. Returns false if no such voter is
  // ready. A leader never removes itself, because it could be the only replica with the entry that
  // removes it. It would then neither vote for the others, which lack the entry, nor be electable
  // itself.
  [[nodiscard]] bool move_leadership();
  [[nodiscard]] DesiredMembers wanted() const;

  Replica& replica_;
  const ClusterMetadata metadata_;
  MonotonicTime next_tick_;
  Lifetime lifetime_;
};

// Returns the default preferred leader: a voter selected by the group's number, so that different
// groups prefer different nodes. `members` must have a voter.
[[nodiscard]] ReplicaId preferred_leader(GroupId group, const raft::Membership& members);

// Spreads group leaders evenly over the nodes.
//
// Every group has a preferred leader: the first replica that the cluster metadata assigns to it or,
// if there is none, a voter chosen by the group's number. Any other leader transfers leadership
// after the preferred leader has been ready, that is fit, responsive and caught up, for 30 s. This
// delay doubles after each transfer, so a node that keeps giving up leadership (because of a slow
// disk or a wrong clock) receives it less and less often.
//
// Owned by a group; called on its reactor.
class LeaderBalancer {
 public:
  static constexpr Duration kCheckInterval = kSecond;
  // The initial and the longest delay before leadership is transferred.
  static constexpr Duration kPause = 30 * kSecond;
  static constexpr Duration kPauseMax = kHour;
  // The preferred leader may seem unready for this long without restarting the delay, because a
  // leader forgets at every election timeout which members have replied.
  static constexpr Duration kSilence = 2 * kSecond;

  // `wanted` returns the replicas that the cluster metadata specifies, the preferred leader first.
  LeaderBalancer(Replica& replica, CopyableFunction<std::vector<ReplicaId>()> wanted)
      : replica_(replica), wanted_(std::move(wanted)) {}

  // Call this at least once a second.
  void on_tick(const Now& now);

 private:
  // True if `preferred` is another replica that is fit, responsive and caught up.
  [[nodiscard]] bool successor_ready(ReplicaId preferred) const;

  [[nodiscard]] ReplicaId preferred() const;

  Replica& replica_;
  const CopyableFunction<std::vector<ReplicaId>()> wanted_;
  MonotonicTime next_check_;
  std::optional<MonotonicTime> ready_since_;
  MonotonicTime ready_at_;
  Duration pause_ = kPause;
};

}  // namespace lignum::server
