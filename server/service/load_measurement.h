#pragma once

// Measures the load (the append rates of shards) of this node and collects the load of all nodes,
// for the Balancer and for operators who list the busiest shards. The functions are thread-safe,
// and callbacks may run on any thread.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/types.h"

namespace lignum::server {

struct ServiceContext;

// Reports all shards of `stream` that had appends. Without a stream, reports the 100 busiest shards
// of each group, but no more than fit into a reply.
void measure_node(const ServiceContext& context, const net::Account& account,
                  std::optional<StreamId> stream, CopyableFunction<void(wire::NodeLoad)> done);

struct ClusterLoad {
  // The loads of the nodes that replied.
  std::vector<wire::NodeLoad> nodes;
  // One message for each node that did not reply.
  std::vector<std::string> missing;

  // Sums each shard's rate over all nodes that have recently led it.
  [[nodiscard]] std::map<ShardKey, wire::AppendRate> shards() const;
  // Returns the node that leads each Raft group, according to the replies.
  [[nodiscard]] std::map<GroupId, NodeId> leaders() const;
  // Returns the disk limit that should replace the `accepted` one, if any. It rises with the lowest
  // limit of all nodes. It falls only with that of a majority, and only if every node's logs fit.
  [[nodiscard]] std::optional<std::uint64_t> disk_limit_to_accept(std::uint64_t accepted) const;
};

// Queries all nodes, and waits at most two seconds. `stream` names the stream to report; if it is
// empty, the nodes report their busiest shards. The requests are charged to `account`, or to the
// node if its name is empty.
void measure_cluster(const ServiceContext& context, const std::string& stream,
                     const net::Account& account, CopyableFunction<void(ClusterLoad)> done);

// Returns the load figure that the balancer uses: bytes per second, plus a fixed cost for each
// batch (server/state/meta/shard_balance.h).
[[nodiscard]] double load_of(const wire::AppendRate& rate);

}  // namespace lignum::server
