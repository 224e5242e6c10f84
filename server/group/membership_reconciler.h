#pragma once

// Gives a group the members and the leader that the catalogue wants.

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "server/base/env.h"
#include "server/replica/replica.h"

namespace lignum::server {

// Who should belong to a group.
struct DesiredMembers {
  std::vector<ReplicaId> voters;
  std::vector<ReplicaId> learners;
  // All other nodes are drained or removed, so the single entry of `voters` must vote alone.
  bool single_voter = false;
};

// Returns the next change on the way from the members `now` to those that the catalogue wants;
// empty if there is none, or not yet. If fewer than three should vote, a second voter would only be
// one more that must answer: it stays a learner. Learners become voters once all of them answer and
// lack no more than `lag_max` entries of `last`: in one change, so that a group of one grows to
// three at once. A group shrinks only to `single_voter`, and only while that replica answers.
[[nodiscard]] std::vector<raft::MemberChange> next_member_changes(
    const raft::Membership& now, const DesiredMembers& metadata,
    std::span<const raft::PeerStatus> peers, Index last, std::uint64_t lag_max);

// Returns the members that the catalogue wants for `group`, without those whose address is not
// known yet. Every node has group 0: those that should not vote are learners. None without a table.
[[nodiscard]] DesiredMembers desired_members(const net::RoutingTable* table, GroupId group);

// Returns `wanted` with the replicas that are members already in the place of others on the same
// nodes.
//
// A group may be moved away from a node and back before it has followed. The catalogue then wants a
// new replica there, but the node can make it only when the group has removed the old one. That one
// is as good, if it answers. `peers` are those of a leader.
[[nodiscard]] DesiredMembers keep_members(DesiredMembers wanted, const raft::Membership& now,
                                          std::span<const raft::PeerStatus> peers);

// Gives a group the members that the catalogue wants: each new node becomes a learner first and
// votes once it has caught up.
//
// Owned by a group, called on its lane; only a leader acts. One step at a time, tried again every
// kTickUs while something is missing. A member that the catalogue has no more stays until
// its successor votes: the two change places in one joint change.
class MembershipReconciler {
 public:
  static constexpr std::int64_t kTickUs = 1'000'000;
  // Entries that a learner may lack when it becomes a voter; commits wait for it then.
  static constexpr std::uint64_t kLagMax = 1000;

  struct ClusterMetadata {
    // Who should belong to the group, as far as is known here; nobody while nothing is.
    std::function<DesiredMembers()> wanted = [] { return DesiredMembers(); };
    // Calls back on this lane when `wanted` holds everything that was committed before. Never, if
    // that cannot be confirmed.
    std::function<void(Task)> when_current = [](const Task& /*task*/) {};
    // Called once per tick for each learner that should become a voter but does not reply.
    std::function<void(NodeId)> stalled = [](NodeId /*node*/) {};
  };

  MembershipReconciler(Replica& replica, ClusterMetadata metadata)
      : replica_(replica), metadata_(std::move(metadata)) {}

  // The members are those that are wanted.
  [[nodiscard]] bool complete() const;
  // Takes the next step if this replica leads and one is due. Returns when it wants to be called
  // again; none if no member is missing.
  std::optional<std::int64_t> on_timer(const Now& now);

 private:
  void step();
  void report_stalled() const;
  // Gives the leadership to a voter that stays in the group. Returns false if no such voter is
  // ready. A leader never removes itself: it could be the only replica with the entry that removes
  // it. Then it would not vote for the others, who lack the entry, and could not be elected itself.
  [[nodiscard]] bool move_leadership();
  [[nodiscard]] DesiredMembers wanted() const;

  Replica& replica_;
  const ClusterMetadata metadata_;
  std::int64_t next_tick_ = 0;
  Lifetime lifetime_;
};

// Returns the voter chosen by the group's number. `members` must have a voter.
[[nodiscard]] ReplicaId preferred_leader(GroupId group, const raft::Membership& members);

// Spreads the leaders of the groups evenly over the nodes.
//
// Every group has a preferred leader: the first of the replicas that the catalogue wants. If the
// catalogue names none, it is one of the voters, chosen by the group's number. If another replica
// leads, it hands the leadership over after the preferred leader has been ready for 30 s. This
// pause doubles each time, so a node that keeps giving its leadership away (a slow disk, a wrong
// clock) is asked less and less.
//
// Owned by a group, called on its lane.
class LeaderBalancer {
 public:
  static constexpr std::int64_t kCheckIntervalUs = 1'000'000;
  static constexpr std::int64_t kPauseUs = 30'000'000;
  static constexpr std::int64_t kPauseMaxUs = 3'600'000'000;
  // The preferred leader may seem inactive for this long, because a leader forgets at every
  // election timeout which members have replied.
  static constexpr std::int64_t kSilenceUs = 2'000'000;

  // `wanted` returns the replicas that the catalogue wants, the preferred leader first.
  LeaderBalancer(Replica& replica, std::function<std::vector<ReplicaId>()> wanted)
      : replica_(replica), wanted_(std::move(wanted)) {}

  // Call this at least once a second.
  void on_tick(const Now& now);

 private:
  // Another replica should lead, and can take over without a delay.
  [[nodiscard]] bool successor_ready(ReplicaId preferred) const;

  [[nodiscard]] ReplicaId preferred() const;

  Replica& replica_;
  const std::function<std::vector<ReplicaId>()> wanted_;
  std::int64_t next_check_us_ = 0;
  // Monotonic times.
  std::optional<std::int64_t> ready_since_us_;
  std::int64_t ready_at_us_ = 0;
  std::int64_t pause_us_ = kPauseUs;
};

}  // namespace lignum::server
