#pragma once

// The members of a group, and how they change (Raft thesis, chapter 4).
//
// A change of voters goes through a joint configuration (thesis 4.3): first the old and the new
// voters decide together, then the new ones alone. Pure values; any thread.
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

// Members of one configuration, all roles together.
inline constexpr std::size_t kMembersMax = 64;

// Each list is sorted and has no duplicates. A learner is not a voter, old or new. `learners_next`
// are old voters that become learners when the joint configuration is left: all of them are in
// `outgoing`, none in `voters`.
struct Membership {
  std::vector<ReplicaId> voters;
  // The old voters. Not empty: the configuration is joint, and decisions need a majority of both
  // sets.
  std::vector<ReplicaId> outgoing;
  // Receive the log but count for no majority. They vote if asked, because a replica may become a
  // voter before it receives the configuration that says so.
  std::vector<ReplicaId> learners;
  std::vector<ReplicaId> learners_next;
  // The leader leaves the joint configuration by itself once it is committed.
  bool auto_leave = false;
  // Increases by one with each recovery from a lost quorum (recovery.h).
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

enum class LeaveJoint : std::uint8_t { kAutomatic, kExplicit };

// Returns kInvalidArgument and names the broken rule: order, overlap, size, or no voter.
Result<void> validate(const Membership& membership);

// Applies `changes` without a joint configuration. At most one voter may change; the product uses
// it for learners only, where majorities stay the same. kInvalidArgument: `current` is joint, more
// than one voter changes, no voter would remain, or there are more than kMembersMax members.
Result<Membership> apply_simple_change(const Membership& current,
                                       std::span<const MemberChange> changes);

// The joint configuration that leads to `changes`. kInvalidArgument: `current` is joint or has no
// voters, no voter would remain, or there are more than kMembersMax members.
Result<Membership> enter_joint(const Membership& current, std::span<const MemberChange> changes,
                               LeaveJoint leave);

// The configuration that follows a joint one. kInvalidArgument: `current` is not joint.
Result<Membership> leave_joint(const Membership& current);

// The payload of a kMembership entry (docs/log_format.md). Precondition: validate() succeeds
// (CHECKed).
[[nodiscard]] Payload encode(const Membership& membership);
// kUnsupported for a later version of the format, kCorrupt for all other bytes that encode() does
// not produce. Checks sizes before it allocates.
Result<Membership> decode_membership(Bytes bytes);

}  // namespace lignum::raft
