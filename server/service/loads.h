#pragma once

// Measures the load of a node, and collects that of all nodes. From any thread; so are the
// callbacks.

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/client.pb.h"
#include "raft/base/types.h"

namespace lignum::server {

struct ServiceContext;

// Lists all shards of `stream` that had appends. Without one: the 100 busiest of each group, but
// no more than fit into a reply.
void measure_node(const ServiceContext& context, std::optional<StreamId> stream,
                  std::function<void(wire::NodeLoad)> done);

struct ClusterLoad {
  // Of the nodes that have answered.
  std::vector<wire::NodeLoad> nodes;
  // One sentence for each of the others.
  std::vector<std::string> missing;

  // A shard counts on every node that has led it lately.
  [[nodiscard]] std::map<ShardKey, wire::AppendRate> shards() const;
  [[nodiscard]] std::map<GroupId, NodeId> leaders() const;
};

// Asks all nodes, and waits two seconds at most. `stream` is a name, or empty.
void measure_cluster(const ServiceContext& context, const std::string& stream,
                     std::function<void(ClusterLoad)> done);

// What the balance counts (server/state/meta/shard_balance.h).
[[nodiscard]] double load_of(const wire::AppendRate& rate);

}  // namespace lignum::server
