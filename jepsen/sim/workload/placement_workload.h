#pragma once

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
#include "raft/base/types.h"

namespace lignum::jepsen {

// Lets a simulated cluster decide by itself where its replicas lie, while nodes and groups come and
// go.
//
// The cluster begins with a few nodes, and the others join while it serves. This class does only
// what operators and connections do: it sends requests to group 0, starts and stops nodes, and
// tells the nodes each other's addresses. The rest is up to the product. Churn, which changes the
// members by hand, is for the other runs. Owned by Faults.
//
// Twice a second it checks two promises: a group that had three voters never has fewer, and a node
// deletes a replica only after the group has removed it.
class PlacementWorkload {
 public:
  // All arguments must outlive this object.
  PlacementWorkload(World& world, SimNetwork& network, std::vector<SimNode*> nodes,
                    const DiskLosses& losses);

  // The nodes begin to greet each other, and those without data start one after the other.
  void begin();
  // Asks for a node without data until the cluster takes it in.
  void join(SimNode& node);
  // Adds a group, drains a node or ends that, replaces a disk by an empty one, or keeps a node down
  // until others take its place.
  void change(SimNode& node, Random& random);
  // Returns what is left to do until all replicas lie where the catalogue wants them. Empty:
  // nothing, and the catalogue wants nothing else.
  [[nodiscard]] std::string unfinished() const;
  // True if others have taken the place of the node in all groups, or nobody can.
  [[nodiscard]] bool replaced(const SimNode& node) const;

 private:
  using Table = std::shared_ptr<const net::RoutingTable>;
  // The newest catalogue that a running node has. Null: none runs.
  [[nodiscard]] Table table() const;
  // A node that leads group 0 and can be reached from `from`, or null.
  [[nodiscard]] SimNode* leader(const SimNode& from) const;
  void greet();
  void check_voters();
  void check_deleted();
  // True if the replica votes and its group has not decided to remove it, as far as a majority
  // shows.
  [[nodiscard]] bool is_member(GroupId group, const ReplicaId& replica) const;
  void start_later(SimNode& node, Moment wait);
  void add_group(SimNode& leader) const;
  [[nodiscard]] static std::string unfinished_on(SimNode& node, const net::RoutingTable& table);
  // The catalogue knows the node's address.
  [[nodiscard]] bool greeted(const SimNode& node) const;
  void wipe(SimNode& node, Moment wait);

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
