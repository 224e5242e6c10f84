#pragma once

// Group configurations and membership changes (thesis chapter 4).
//
// Voters change through joint consensus (thesis 4.3): first decisions need majorities of both the
// old and the new voters (C_old,new), then of the new voters alone (C_new). These are plain values,
// usable from any thread.
//
//     {voters}  --enter_joint-->  {voters = new, outgoing = old}  --leave_joint-->  {voters = new}

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::raft {

// Maximum number of members in one configuration, across all roles.
inline constexpr std::size_t kMembersMax = 64;

// Each list is sorted and has no duplicates. A learner is not a voter, old or new. `learners_next`
// are old voters that become learners when the joint configuration is left: all of them are in
// `outgoing`, none in `voters`.
struct Membership {
  std::vector<ReplicaId> voters;
  // The old voters (C_old). If non-empty, the configuration is joint, and decisions need a majority
  // of both sets.
  std::vector<ReplicaId> outgoing;
  // Non-voting members (thesis 4.2.1), which receive the log but do not count toward a quorum. They
  // still grant votes, because a replica may be promoted before it receives that configuration.
  std::vector<ReplicaId> learners;
  std::vector<ReplicaId> learners_next;
  // If set, the leader leaves the joint configuration automatically once it is committed.
  bool auto_leave = false;
  // Incremented by each quorum-loss recovery, in which an operator forces a new configuration on a
  // group that has lost its majority (quorum_loss_recovery.h).
  std::uint64_t recovery = 0;

  [[nodiscard]] bool joint() const { return !outgoing.empty(); }
  // True if `replica` is in voters or outgoing.
  [[nodiscard]] bool is_voter(const ReplicaId& replica) const;
  // True if `replica` is in learners. Replicas in learners_next still vote.
  [[nodiscard]] bool is_learner(const ReplicaId& replica) const;
  // True if `replica` is in any list.
  [[nodiscard]] bool contains(const ReplicaId& replica) const;
  // All members, sorted, without duplicates.
  [[nodiscard]] std::vector<ReplicaId> members() const;

  friend bool operator==(const Membership&, const Membership&) = default;
};

enum class MemberRole : std::uint8_t { kVoter, kLearner, kNone };

// Gives `replica` this role, whatever role it had (kNone removes it). If several changes name the
// same replica, the last one counts.
struct MemberChange {
  ReplicaId replica;
  MemberRole role = MemberRole::kVoter;
};

// Whether the leader leaves a joint configuration by itself once it is committed, or only when
// Core::leave_joint_membership() is called.
enum class LeaveJoint : std::uint8_t { kAutomatic, kExplicit };

// Returns kInvalidArgument if a list is unsorted or too long, lists overlap, or there is no voter.
Result<void> validate(const Membership& membership);

// Applies `changes` without joint consensus (thesis 4.1). At most one voter may change; Core uses
// this only for learners, which do not affect quorums. Returns kInvalidArgument if `current` is
// joint, more than one voter changes, no voter would remain, or there would be more than
// kMembersMax members.
Result<Membership> apply_simple_change(const Membership& current,
                                       std::span<const MemberChange> changes);

// Returns the joint configuration C_old,new for `changes`. Returns kInvalidArgument if `current` is
// joint or has no voters, no voter would remain, or there would be more than kMembersMax members.
Result<Membership> enter_joint(const Membership& current, std::span<const MemberChange> changes,
                               LeaveJoint leave);

// Returns C_new for a joint configuration, or kInvalidArgument if `current` is not joint.
Result<Membership> leave_joint(const Membership& current);

// The payload of a kMembership entry (docs/internals/log_format.md). Precondition: validate()
// succeeds (CHECKed).
[[nodiscard]] Payload encode(const Membership& membership);
// kUnsupported for a later version of the format, kCorrupt for all other bytes that encode() does
// not produce. Checks sizes before it allocates.
Result<Membership> decode_membership(Bytes bytes);

}  // namespace lignum::raft
