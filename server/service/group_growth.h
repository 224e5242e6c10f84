#pragma once

// Adds data groups when the cluster has too few for its nodes and their cores
// (docs/design/0061-growing-groups.md).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "raft/base/types.h"

namespace lignum::server {

class MetaGroup;
struct ClusterLoad;
struct ServiceContext;

// A node's part in the decision about the number of groups.
struct GrowthPolicy {
  // The number of data replicas that suits this node. With 0, the cluster does not grow.
  std::uint32_t replicas = 0;
  // True if the operator has set `groups`. The cluster then only advises.
  bool fixed = false;
  // A shard with a higher load (shard_balance.h) may outrun its group's compression thread.
  double shard_load_max = 15 << 20;
  // The cluster grows to multiples of this number. Only the simulator changes the last two members.
  std::uint32_t step = 8;
  // How often the same members must have been measured again with the same result.
  int confirmations = 6;
};

// Owned by the Balancer of the metadata leader, for one term. Called on the metadata group's
// reactor.
class GroupGrowth {
 public:
  // Takes a measurement of the cluster, and proposes new groups if they are due. `busy` says that
  // some group has enough load for rebalancing. Returns the advice for an operator who has fixed
  // the number of groups far too low.
  [[nodiscard]] std::optional<NodeProblem> on_load(const ServiceContext& context,
                                                   const ClusterLoad& load, bool busy,
                                                   MetaGroup& meta);

 private:
  // The members that are not draining, and the number of groups that suited them, at the last
  // measurement.
  std::vector<NodeId> members_;
  std::size_t wanted_ = 0;
  int confirmations_ = 0;
};

}  // namespace lignum::server
