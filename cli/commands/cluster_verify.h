#pragma once

// `logctl verify --cluster`: checks that all replicas of every shard hold the same records. It does
// not read the records. Each replica keeps a hash chain, a running hash over all records of the
// shard, and the command compares these hashes.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cli/config/session.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

// The state of one replica of a shard at a point in time.
struct ShardHead {
  // The first retained offset, and the offset that the next record will get.
  Offset start;
  Offset next;
  // The value of the hash chain over all records below `next`.
  std::string chain;
};

// Determines whether the replicas of one shard have the same records. Performs no I/O.
//
// Equal chain values at one offset mean equal records below it. While appends go on, two nodes
// rarely report the same offset at the same time. So the heads are remembered, and a new one is
// compared with the earlier ones of the other nodes.
class ShardComparison {
 public:
  // The maximum number of remembered offsets. The lowest is evicted first.
  static constexpr std::size_t kOffsetsMax = 1024;

  void add(NodeId node, const ShardHead& head);

  // Number of records that all `nodes` are known to have in common. None if not all of them could
  // be compared yet. `nodes` must not be empty.
  [[nodiscard]] std::optional<std::uint64_t> common_records(const std::vector<NodeId>& nodes) const;

  struct Difference {
    // Some records below this offset differ.
    Offset below;
    // The nodes, partitioned into at least two sets. The nodes of one set have the same records.
    std::vector<std::vector<NodeId>> groups;

    [[nodiscard]] std::size_t nodes() const;
  };
  // Returns the known difference that involves the most nodes, if any.
  [[nodiscard]] std::optional<Difference> difference() const;

 private:
  Offset start_;
  // Chain values by offset and node.
  std::map<Offset, std::map<NodeId, std::string>> heads_;
};

// How the replicas of one shard compare.
struct ShardVerdict {
  std::string stream;
  ShardNumber shard;
  // Records that all nodes have in common. None if they differ or could not be compared.
  std::optional<std::uint64_t> records;
  std::optional<ShardComparison::Difference> difference;
  // If `records` and `difference` are both empty: the newest report of each node, as text.
  std::string reports;
};

// The result of check_replicas().
struct ReplicaCheck {
  // By stream and shard. A stream that was deleted meanwhile is missing.
  std::vector<ShardVerdict> shards;
  // Nodes that stopped responding during the check and were excluded from then on.
  std::map<NodeId, Error> lost;
};

struct ReplicaCheckOptions {
  // One client per node, which must connect only to that node. Must not be empty.
  std::map<NodeId, Client*> nodes;
  std::vector<StreamDescription> streams;
  // How long to wait, after the first round, until the replicas can be compared.
  std::chrono::milliseconds timeout{0};
  // Ends the wait when it becomes true.
  const std::atomic<bool>& interrupted;
};

// Polls every node for every shard until all replicas have been compared or the timeout expires.
// Blocks.
[[nodiscard]] ReplicaCheck check_replicas(const ReplicaCheckOptions& options);

// The options of `verify --cluster`.
struct ClusterVerifyOptions {
  ListFormat format = ListFormat::kTable;
};

[[nodiscard]] Outcome run_cluster_verify(Session& session, const ClusterVerifyOptions& options);

}  // namespace lignum::cli
