#pragma once

// Membership faults in a simulated cluster: lost disks, configuration changes and leadership
// transfers. A member is a node as Raft identifies it (ReplicaId): a node ID plus an incarnation,
// which changes when the node loses its disk. A World holds the simulation's clock, network and
// other shared state. SimNemesis, the simulator's fault injector, decides when each fault happens.

#include <cstdint>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

// Tracks the permanently lost members of a simulated cluster, and decides which further disks may
// be lost.
//
// A node that loses its disk returns as a new member (sim_node.h). To its groups, the old member is
// a server that has stopped forever. Raft is safe however many servers stop, so a lost disk never
// excuses a safety violation. With too many losses, however, a group cannot make progress. Disk
// losses and membership changes therefore preserve one invariant:
//
//     in every set of voters whose quorum may still be needed, more than half are not lost.
//
// Then every committed entry is on one of the remaining voters, which form a majority, and one of
// those that have the entry can be elected. An in-flight message from a lost member is harmless,
// because it was true when it was sent.
//
// Those sets come from two kinds of configuration. The first is the one at the newest commit index
// that any node knows, because every later leader has it in its log. The second is every later
// configuration that a leader has appended, even if no log contains it any more. (A joint
// configuration already includes the voters of the configuration that follows it.) Nodes that are
// merely down count as present.
//
// Owned by the SimNemesis.
class DiskLosses {
 public:
  // All arguments must outlive this object.
  DiskLosses(const World& world, std::vector<SimNode*> nodes)
      : world_(world), nodes_(std::move(nodes)) {}

  // True if the node of `member` has lost its disk, so that `member` is gone for good.
  [[nodiscard]] bool lost(const ReplicaId& member) const;
  // Records that a leader has appended the configuration `members` to its group's log at `index`.
  // Must be called for every requested change.
  void on_change(GroupId group, Index index, const raft::Membership& members);

  // True if `node` may lose its disk without breaking the invariant above. Returns false if a group
  // has no running replica, because then its members are unknown.
  [[nodiscard]] bool may_lose(const SimNode& node) const;
  // True if a member of some group has lost its disk, and was not replaced yet.
  [[nodiscard]] bool any_missing() const;
  // True if `voters` may become the voters of a group without breaking the invariant above.
  [[nodiscard]] bool may_become_voters(const std::vector<ReplicaId>& voters) const;

 private:
  struct Change {
    Index index;
    raft::Membership members;
  };
  // True if more than half of the voters are neither lost nor on `also`.
  [[nodiscard]] bool enough(const std::vector<ReplicaId>& voters, const SimNode* also) const;
  [[nodiscard]] bool enough(const raft::Membership& members, const SimNode& also) const;
  [[nodiscard]] bool may_lose(const SimNode& node, GroupId group) const;

  const World& world_;
  const std::vector<SimNode*> nodes_;
  std::map<GroupId, std::vector<Change>> changes_;
};

// Changes the members and leaders of the groups in a simulated cluster.
//
// The class sends its requests to the leaders, as an operator would. restore() adds every removed
// node again, which then catches up from the fully retained log. No group is left with a single
// voter, because that voter would start cleaning (garbage-collecting) its log. A lost member is
// removed from its groups, and the new member on the same node is added as a voter or first as a
// learner. Until then, no group is given a voter set of which half are lost (see DiskLosses). Owned
// by the SimNemesis.
class MembershipChurn {
 public:
  // All arguments must outlive this object.
  MembershipChurn(World& world, std::vector<SimNode*> nodes, DiskLosses& losses);

  // Changes the voters and learners of a random group. If `only` is not null, the group is one that
  // the node `only` leads. Returns the group's leader, or null if no change was started, for
  // example because no group has a leader or the cluster has fewer than three nodes.
  SimNode* change(Random& random, const SimNode* only = nullptr);
  // Requests an invalid configuration: no voters, or too many members.
  void request_invalid_change(Random& random);
  // Transfers the leadership of a random group. Does nothing if no group has a leader.
  void transfer(Random& random);
  // Requests at most one change in every group with a leader: it replaces lost members by the new
  // members on their nodes, or promotes such new members from learner to voter. Call it repeatedly.
  void replace_lost(Random& random);
  // Undoes the changes: from now on, keeps requesting changes until the voters of every group are
  // exactly the current members of all nodes.
  void restore();
  // Returns a random node that leads a group, or null if no node leads one.
  [[nodiscard]] SimNode* draw_leader(Random& random) const;

 private:
  struct LeaderReplica {
    SimNode* node;
    server::Replica* replica;
  };
  // The leaders of all groups that have one.
  [[nodiscard]] std::vector<LeaderReplica> leaders() const;
  [[nodiscard]] std::vector<raft::MemberChange> changes_to(
      const raft::Membership& now, const std::vector<raft::MemberRole>& wanted) const;
  [[nodiscard]] std::vector<ReplicaId> lost_of(const raft::Membership& members) const;
  void restore_step();
  // Returns false if the leader refuses the change or the change is not allowed.
  bool send_request(server::Replica& replica, std::span<const raft::MemberChange> changes);

  World& world_;
  const std::vector<SimNode*> nodes_;
  DiskLosses& losses_;
  bool restoring_ = false;
};

// Makes a node the leader of a group soon after it has installed a snapshot, so that clients are
// served from the installed state and the checker notices any defect in it.
//
// Owned by a Run (one simulation). Has its own random number generator.
class LeaderPromoter {
 public:
  // World and nodes must outlive this object.
  LeaderPromoter(World& world, std::vector<SimNode*> nodes);

  // Starts promoting nodes until end(). In half of all runs it does nothing.
  void begin();
  void end() { running_ = false; }

 private:
  void poll();
  void promote(const SimNode& node, GroupId group);

  World& world_;
  const std::vector<SimNode*> nodes_;
  Random random_;
  bool running_ = false;
  // Snapshots that each replica had installed at the last check.
  std::map<std::pair<HostNumber, GroupId>, std::uint64_t> installed_;
};

}  // namespace lignum::jepsen
