#pragma once

// What a leader does about the full disks of its followers
// (docs/design/0016-disk-space.md#full-followers).

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/options.h"
#include "server/base/env.h"

namespace lignum::server {

// Entries commit in order, so a batch that no quorum can store blocks the trims that would make
// room for it. This class lets the leader refuse such a batch. If it was accepted before the
// followers knew that their disks were full, the leader steps down, and its successor discards it.
//
// If a quorum does store the batch, it blocks the trims only on the full follower. That follower is
// offered a snapshot, whose state tells it what it may free.
//
// Part of a replica; called on its reactor. The references must outlive this object.
class FollowerSpace {
 public:
  // A blocked leader steps down after this many election timeouts.
  static constexpr raft::Ticks kBlockedTimeouts = 4;
  // It then does not campaign until an entry commits, or for this many. That leaves time for a
  // successor with the same entries to step down too.
  static constexpr raft::Ticks kSuspendedTimeouts = 20;
  // A full follower is stuck after this many election timeouts without progress.
  static constexpr raft::Ticks kStuckTimeouts = 20;

  FollowerSpace(GroupId group, Env& env, raft::Core& core, raft::Ticks election_ticks)
      : group_(group), env_(env), core_(core), election_ticks_(election_ticks) {}

  // Records the PeerMessage::space_left of a Raft message.
  void observe(ReplicaId from, std::optional<std::uint64_t> space_left);
  // Forgets all reports. Called when the replica's role changes.
  void clear() { full_.clear(); }
  [[nodiscard]] bool is_full(ReplicaId follower) const { return full_.contains(follower); }
  // True if the follower's full disk keeps it from storing committed entries.
  [[nodiscard]] bool is_stuck(ReplicaId follower) const;
  // Returns kNoSpace, naming the nodes, if full disks would keep a quorum from storing an entry of
  // `bytes` after the uncommitted ones.
  [[nodiscard]] std::optional<Error> refusal(std::size_t bytes) const;
  // For an entry without a refusal(): true if its quorum needs a follower that is being probed. The
  // entry must then wait, because a dead follower counts as active for two election timeouts after
  // its last reply or this leader's election.
  [[nodiscard]] bool awaits_probe(std::size_t bytes) const;
  // Called at every tick, before the core's. `own_disk_full` refers to this replica's disk.
  void tick(bool own_disk_full);

 private:
  struct FullFollower {
    std::uint64_t space_left = 0;
    // Its match index, and for how long replication has failed to bring that nearer to the commit.
    Index match{};
    raft::Ticks idle_ticks = 0;
  };

  // What to assume of the active followers that are being probed.
  enum class Probed : std::uint8_t { kStore, kAreDown };

  void count_idle_ticks();
  [[nodiscard]] std::uint64_t with_uncommitted(std::size_t bytes) const;
  // Returns the nodes of the voters that lack space for `bytes`, or none if the remaining voters
  // can commit without them.
  [[nodiscard]] std::vector<std::uint32_t> blocking_nodes(std::uint64_t bytes, Probed probed) const;
  [[nodiscard]] bool others_can_elect() const;

  const GroupId group_;
  Env& env_;
  raft::Core& core_;
  const raft::Ticks election_ticks_;
  // For how long the leader has been blocked without being able to step down.
  raft::Ticks staying_ticks_ = 0;
  std::map<ReplicaId, FullFollower> full_;
  // The commit index at the previous tick.
  Index commit_;
  raft::Ticks blocked_ticks_ = 0;
  raft::Ticks suspended_ticks_left_ = 0;
};

}  // namespace lignum::server
