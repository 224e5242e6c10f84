#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/state_checks.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/peer/peer_message.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

// Checks the safety promises of Raft and of the replicas after every step of a simulated run.
//
// Compares what the replicas report with what the simulated disks contain, and trusts only the
// disks. Incremental: a check looks only at what has changed since the last one. A breach is
// reported to the World and ends the run. Owned by a Run.
//
//   - Each term of a group has at most one leader. The leader has every committed entry, and the
//     disks of a majority of its voters contain their votes for it. It only appends, and commits by
//     counting followers only entries of its own term (thesis 3.6.2). What it knows its followers
//     to have never shrinks.
//   - Within one life, a replica's term, commit index and applied index never decrease; applied <=
//     commit, and applied <= what it has flushed.
//   - A leader's commit index is what the majorities of its members have, counted again here. A
//     joint membership ends when it is committed, and not before (thesis 4.3).
//   - Log matching: logs that end in the same (term, index) have the same chain, so the same
//     earlier entries, and the same members. All replicas have the same chain of committed entries.
//   - A vote or a candidacy is on the sender's disk when it is sent, and is the only one of its
//     term. So is everything that an append reply promises, and it matches the leader's log. What a
//     replica has applied is on its disk, and committed entries are on a majority of disks. To
//     check this, a disk is sometimes copied as a power cut would leave it, without anything that
//     was not synced, and opened.
//   - A replica still has what it has acknowledged and applied, even after a restart. Its log
//     contains everything that it reports as durable.
//   - Replicas that have applied the same entries have the same state (state_checks.h).
//   - A node speaks only for its own member. All facts are stored by member: if a node loses its
//     disk, the old member counts with what that disk contained, as if it had stopped for good, and
//     the new member starts with nothing.
class SafetyChecks {
 public:
  explicit SafetyChecks(World& world);

  // Sets the nodes of the cluster. They must outlive this object.
  void watch(std::vector<SimNode*> nodes);
  // Disks will be damaged at rest: a replica may be halted until it is repaired, and the contents
  // of a disk prove nothing. `beyond`: terms and votes may be lost, too.
  void expect_corruption(bool beyond) {
    corruption_expected_ = true;
    replicas_last_ = false;
    losses_expected_ = beyond;
  }
  // The nodes make and delete replicas while they run.
  void expect_moves() { replicas_last_ = false; }
  // Called after everything that ran on the node.
  void observe(SimNode& node);
  // Called when the node sends a message.
  void on_send(SimNode& node, const net::PeerMessage& message);

  struct Counts {
    std::uint64_t disk_probes = 0;
    std::uint64_t vote_probes = 0;
    std::uint64_t committed_entries = 0;
    std::uint64_t leaders = 0;
    // Snapshots that followers have installed.
    std::uint64_t snapshots = 0;
  };
  [[nodiscard]] const Counts& counts() const { return counts_; }

 private:
  static constexpr CrashModel kNothingUnsynced{.data = Survival::kNone, .names = Survival::kNone};

  // The state of a replica at the last check.
  struct Seen {
    std::uint64_t life = 0;
    // After the repair of a log there is a new replica in the same life.
    const server::Replica* replica = nullptr;
    Term term;
    Index commit;
    Index applied;
    LogId last;
    raft::Role role = raft::Role::kFollower;
    [[nodiscard]] bool leads() const { return role == raft::Role::kLeader; }
    std::uint64_t snapshots = 0;
    // The last entry in its log. The core's last entry may be ahead of it.
    LogId written;
    Index durable;
    bool joint = false;
    // For a leader: what its followers have.
    std::vector<raft::PeerStatus> peers{};
    // The highest log position that it has promised to have, and the term of the leader that got
    // this promise.
    LogId promised;
    Term promised_in;
  };
  struct Group {
    std::map<Term, ReplicaId> leaders;
    // The votes, by voter and term.
    std::map<std::pair<ReplicaId, Term>, ReplicaId> votes;
    // The last log entries of candidates, by candidate and term.
    std::map<std::pair<ReplicaId, Term>, LogId> candidacies;
    std::map<LogId, Hash128> chains;
    std::map<LogId, raft::Membership> members;
    CommittedLog committed;
  };

  // A node's replicas, and their states at the last check.
  struct Watched {
    std::uint64_t life = 0;
    std::vector<std::pair<const server::Replica*, Seen*>> replicas;
  };

  [[nodiscard]] const Watched& watched(SimNode& node);
  // Returns null if the node does not run or has no such group.
  [[nodiscard]] const server::Replica* find_replica(SimNode& node, GroupId group);
  void observe_replica(SimNode& node, const server::Replica& replica, Seen& seen);
  void observe_role(SimNode& node, const server::Replica& replica, const Seen& seen);
  // Checks a single replica and its changes, independent of its role.
  [[nodiscard]] bool overruled(const server::Replica& replica, const Seen& seen);
  // True if everything that the replica has promised was already committed. Then every later leader
  // has it, and none replaces it.
  [[nodiscard]] bool acked_is_committed(GroupId group, const Seen& seen);
  void observe_state(SimNode& node, const server::Replica& replica, Seen& seen);
  // Checks that its log has everything that it acknowledged, unless a later leader replaced it.
  void observe_acked(SimNode& node, const server::Replica& replica, Seen& seen);
  void observe_peers(SimNode& node, const server::Replica& replica, Seen& seen);
  void observe_new_leader(SimNode& node, const server::Replica& replica);
  void observe_log(SimNode& node, const server::Replica& replica, const Seen& seen);
  void take_committed(SimNode& node, const server::Replica& replica, Index from, Index to);
  // True if a majority of later members holds the entry. The log of a node that was away may end
  // before them: in a joint membership, or before the group moved to other nodes.
  [[nodiscard]] bool held_by_successors(GroupId group, LogId applied,
                                        const std::function<bool(const ReplicaId&)>& holds);
  void probe_commit(SimNode& node, const server::Replica& replica);
  // Returns the member's disk as a power cut would leave it, or has left it. Null if the member
  // never existed.
  [[nodiscard]] std::unique_ptr<SimDisk> crashed_disk_of(const ReplicaId& member,
                                                         std::uint64_t seed) const;
  void observe_old_leader(SimNode& node, const server::Replica& replica, const Seen& seen);
  void check_ack_of_leader(SimNode& node, GroupId group, Term term, LogId promised);
  [[nodiscard]] static bool same_process(const SimNode& node, const server::Replica& replica,
                                         const Seen& seen) {
    return seen.life == node.lives() && seen.replica == &replica;
  }
  [[nodiscard]] bool probe_is_due(std::uint64_t probes);
  // Who voted, and when.
  using Ballot = std::pair<ReplicaId, Term>;
  void check_vote(SimNode& node, GroupId group, const Ballot& ballot, const ReplicaId& vote);
  void check_votes_kept(const SimNode& node, const server::Replica& replica);
  void check_electable(SimNode& node, GroupId group, Term term, const ReplicaId& candidate);
  void check_ack(SimNode& node, GroupId group, const raft::AppendEntriesReply& reply);
  void violation(const SimNode& node, GroupId group, const std::string& what);
  [[nodiscard]] std::string show(const ReplicaId& member) const;
  [[nodiscard]] static std::string show(LogId id);

  World& world_;
  Random random_;
  StateChecks states_;
  std::vector<SimNode*> nodes_;
  std::map<ReplicaId, std::map<GroupId, Seen>> seen_;
  std::vector<Watched> watched_;
  std::map<GroupId, Group> groups_;
  Counts counts_;
  bool corruption_expected_ = false;
  bool losses_expected_ = false;
  // A node has the same replicas as long as it runs.
  bool replicas_last_ = true;
};

}  // namespace lignum::jepsen
