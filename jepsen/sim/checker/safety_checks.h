#pragma once

// The Raft and replica invariants that the cluster simulator (jepsen/sim/run.h) checks
// continuously.
//
// A step is one event of the simulation. A member is a node as Raft identifies it: a node ID plus
// an incarnation, which changes when the node loses its disk. A hash chain is a running hash over
// the entries of a log. The World holds the simulation's clock and events. A replica halts when it
// stops serving while its node keeps running.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/determinism_checks.h"
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/peer/peer_message.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

// Checks the safety invariants after every step of a simulated run.
//
// Compares what the replicas report with the contents of the simulated disks, and trusts only the
// disks. Each check examines only what changed since the previous one. A violation is reported to
// the World and ends the run. Owned by a Run.
//
// - Each term of a group has at most one leader. The leader has every committed entry, and a
//   majority of its voters have their votes for it on disk. It only appends, and commits by
//   counting replicas only entries of its own term (thesis 3.6.2). Its match index for a follower
//   never decreases.
// - Within one process lifetime, a replica's term, commit index and applied index never decrease;
//   applied <= commit, and applied <= flushed.
// - A leader's commit index is held by a quorum, which is recounted here. A joint configuration is
//   left only after it is committed (thesis 4.3).
// - Log Matching: logs that end in the same (term, index) have the same hash chain, hence the same
//   earlier entries, and the same members. All replicas have the same chain of committed entries.
// - A vote or candidacy is on the sender's disk when it is sent, and is the only one in its term.
//   Everything that an append reply acknowledges is on disk and matches the leader's log. Applied
//   entries are on the replica's disk, and committed entries are on a majority of disks. To check
//   this, a disk is occasionally copied without its unsynced changes, as after a power cut, and
//   opened.
// - A replica retains what it has acknowledged and applied, even across restarts. Its log contains
//   everything that it reports as durable.
// - Replicas that have applied the same entries have the same state (determinism_checks.h).
// - A node sends messages only as its own member. All state is tracked per member: if a node loses
//   its disk, the old member counts as permanently stopped with the contents of that disk, and the
//   new member starts empty.
class SafetyChecks {
 public:
  explicit SafetyChecks(World& world);

  // Sets the nodes of the cluster. They must outlive this object.
  void watch(std::vector<SimNode*> nodes);
  // Declares that disks will be corrupted at rest: a replica may halt until it is repaired, and
  // disk contents prove nothing. If true, `beyond` means that the corruption may exceed the
  // cluster's fault tolerance, so terms and votes may be lost too.
  void expect_corruption(bool beyond) {
    corruption_expected_ = true;
    replica_sets_fixed_ = false;
    losses_expected_ = beyond;
  }
  // Declares that running nodes will create and delete replicas.
  void expect_moves() { replica_sets_fixed_ = false; }
  // Checks the node's replicas. The simulator calls this after every step on the node.
  void observe(SimNode& node);
  // Checks the votes and acknowledgements in a message. The simulator calls this when the node
  // sends the message.
  void on_send(SimNode& node, const net::PeerMessage& message);

  // Statistics that show how much the run has checked.
  struct Counts {
    // How often disk contents were inspected to verify log entries, and to verify votes.
    std::uint64_t disk_probes = 0;
    std::uint64_t vote_probes = 0;
    // Snapshots that followers have installed.
    std::uint64_t snapshots = 0;
  };
  [[nodiscard]] const Counts& counts() const { return counts_; }

 private:
  // A crash in which no unsynced file data and no unsynced directory change survives.
  static constexpr CrashModel kNothingUnsynced{.data = Survival::kNone, .names = Survival::kNone};

  // The state of a replica at the last check.
  struct Seen {
    // SimNode::lives() at the check, which identifies the process of the node.
    std::uint64_t life = 0;
    // A log repair creates a new replica within the same process.
    const server::Replica* replica = nullptr;
    Term term;
    Index commit;
    Index applied;
    LogId last;
    raft::Role role = raft::Role::kFollower;
    [[nodiscard]] bool leads() const { return role == raft::Role::kLeader; }
    std::uint64_t snapshots = 0;
    // The last entry written to the replica's log. The last entry of its Raft state machine,
    // `last`, may be newer.
    LogId written;
    Index durable;
    // True if the replica's membership is a joint configuration.
    bool joint = false;
    // For a leader: the replication progress of its followers.
    std::vector<raft::PeerStatus> peers{};
    // The highest log position that the replica has acknowledged, and the term of the leader that
    // received the acknowledgement.
    LogId promised;
    Term promised_in;
  };
  // What has been observed of one group, on all nodes.
  struct Group {
    std::map<Term, ReplicaId> leaders;
    // The votes, by voter and term.
    std::map<std::pair<ReplicaId, Term>, ReplicaId> votes;
    // The last log entries of candidates, by candidate and term.
    std::map<std::pair<ReplicaId, Term>, LogId> candidacies;
    // The hash chain and the membership of a log, by its last entry.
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
  // True if a later leader may legitimately have replaced what the replica acknowledged.
  [[nodiscard]] bool overruled(const server::Replica& replica, const Seen& seen);
  // True if everything that the replica has acknowledged is already committed, so that every later
  // leader has it and none may replace it.
  [[nodiscard]] bool acked_is_committed(GroupId group, const Seen& seen);
  void observe_state(SimNode& node, const server::Replica& replica, Seen& seen);
  // Checks that the replica's log has every entry that the replica acknowledged, except for entries
  // that a later leader replaced.
  void observe_acked(SimNode& node, const server::Replica& replica, Seen& seen);
  void observe_peers(SimNode& node, const server::Replica& replica, Seen& seen);
  void observe_new_leader(SimNode& node, const server::Replica& replica);
  void observe_log(SimNode& node, const server::Replica& replica, const Seen& seen);
  void take_committed(SimNode& node, const server::Replica& replica, Index from, Index to);
  // True if a majority of later members holds the entry. Later members are those of a newer
  // membership, which a node that was down may not know: its log may end in a joint membership, or
  // before the group moved to other nodes.
  [[nodiscard]] bool held_by_successors(GroupId group, LogId applied,
                                        const CopyableFunction<bool(const ReplicaId&)>& holds);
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
  // Decides at random whether to inspect a disk now. `probes` counts the inspections so far.
  [[nodiscard]] bool probe_is_due(std::uint64_t probes);
  // A voter and a term.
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
  DeterminismChecks states_;
  std::vector<SimNode*> nodes_;
  std::map<ReplicaId, std::map<GroupId, Seen>> seen_;
  std::vector<Watched> watched_;
  std::map<GroupId, Group> groups_;
  Counts counts_;
  bool corruption_expected_ = false;
  bool losses_expected_ = false;
  // True if a node's set of replicas is fixed while it runs.
  bool replica_sets_fixed_ = true;
};

}  // namespace lignum::jepsen
