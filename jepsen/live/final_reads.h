#pragma once

// Reads whole shards for the checks of `jepsen live`. A replica is one node's copy of a shard.

#include <cstdint>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

// Passes every retained record of the shard to `visit`.
[[nodiscard]] Result<void> read_shard(Client& client, const AuditedStream& stream,
                                      ShardNumber shard,
                                      const CopyableFunction<void(const ReadRecord&)>& visit);

// The IDs of the workload's records from offset `start` on.
struct RetainedLog {
  Offset start;
  std::vector<Value> values;
};
[[nodiscard]] Result<RetainedLog> read_log(Client& client, const AuditedStream& stream,
                                           ShardNumber shard);

struct Replica {
  // Sends requests only to `node`.
  Client& client;
  std::uint32_t node = 0;
  ShardNumber shard;
};

// Waits until all nodes have the same end for each shard, then calls `read` for each replica, and
// again while it fails. Nodes that did not start are skipped. Fails after a minute if the nodes do
// not converge or a replica cannot be read, which means that the cluster has not recovered. No
// append may be in progress.
[[nodiscard]] Result<void> read_replicas(
    const LiveCluster& live_cluster, const AuditedStream& stream,
    const CopyableFunction<Result<void>(const Replica&)>& read);

}  // namespace lignum::jepsen::live
