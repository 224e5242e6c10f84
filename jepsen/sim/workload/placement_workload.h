#pragma once

// The workload of the cluster simulator that exercises automatic replica placement, in which the
// cluster itself decides which nodes hold the replicas of each Raft group. The metadata group
// stores these decisions.

#include <cstddef>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/membership_churn.h"
#include "net/routing/routing_table.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Lets a simulated cluster place its own replicas while nodes and groups are added and removed.
//
// The cluster starts with a few nodes, and the others join while it serves. This class only does
// what operators and connections do: it sends requests to the metadata group, starts and stops
// nodes, and distributes node addresses. Other runs use MembershipChurn, which changes members
// explicitly. Owned by the SimNemesis.
//
// Twice per second it checks two invariants: a group that had three voters never has fewer, and a
// node deletes a replica only after the group has removed it.
class PlacementWorkload {
 public:
  // All arguments must outlive this object.
  PlacementWorkload(World& world, SimNetwork& network, std::vector<SimNode*> nodes,
                    const DiskLosses& losses);

  // Starts the exchange of addresses, and starts the empty nodes one at a time.
  void begin();
  // Sends join requests for an empty node until the cluster admits it.
  void join(SimNode& node);
  // Makes one random change: adds a group, drains a node (moves its replicas away) or undrains it,
  // wipes a disk, or keeps a node down until it is replaced.
  void change(SimNode& node, Random& random);
  // Describes what remains to be done until all replicas are where the cluster metadata assigns
  // them. Empty if placement has converged.
  [[nodiscard]] std::string unfinished() const;
  // True if the node has been replaced in all groups, or if no node can replace it.
  [[nodiscard]] bool replaced(const SimNode& node) const;

 private:
  using Table = std::shared_ptr<const net::RoutingTable>;
  // The newest cluster metadata on any running node. Null if no node is running.
  [[nodiscard]] Table table() const;
  // Returns a metadata leader that is reachable from `from`, or null.
  [[nodiscard]] SimNode* leader(const SimNode& from) const;
  void greet();
  void check_voters();
  void check_deleted();
  // True if the replica votes and its group has not decided to remove it, as far as a majority
  // shows.
  [[nodiscard]] bool is_member(GroupId group, const ReplicaId& replica) const;
  void start_later(SimNode& node, Duration wait);
  void add_group(SimNode& leader) const;
  [[nodiscard]] static std::string unfinished_on(SimNode& node, const net::RoutingTable& table);
  // True if the cluster metadata has the node's address.
  [[nodiscard]] bool greeted(const SimNode& node) const;
  void wipe(SimNode& node, Duration wait);

  World& world_;
  SimNetwork& network_;
  const std::vector<SimNode*> nodes_;
  const DiskLosses& losses_;
  // The voters of each group at the newest commit index that a leader had.
  struct Voters {
    Index commit;
    std::size_t count = 0;
  };
  std::map<GroupId, Voters> voters_;
  // The replicas that were on the nodes at the last check.
  std::set<std::pair<GroupId, ReplicaId>> replicas_;
};

}  // namespace lignum::jepsen
