#pragma once

// `logctl cluster verify`: compares the replicas of every shard.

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

// What a node has of a shard at one moment.
struct ShardHead {
  Offset start;
  Offset next;
  // The chain value over all records below `next`.
  std::string chain;
};

// Finds out whether the replicas of one shard have the same records. Pure.
//
// Equal chain values at one offset mean equal records below it. While appends go on, two nodes
// rarely report the same offset at the same time. So the heads are remembered, and a new one is
// compared with the earlier ones of the other nodes.
class ShardComparison {
 public:
  // Offsets that are remembered. The lowest is forgotten first.
  static constexpr std::size_t kOffsetsMax = 1024;

  void add(NodeId node, const ShardHead& head);

  // Number of records that all `nodes` are known to have in common. None if not all of them could
  // be compared yet. `nodes` must not be empty.
  [[nodiscard]] std::optional<std::uint64_t> common_records(const std::vector<NodeId>& nodes) const;

  struct Difference {
    // Some records below this offset differ.
    Offset below;
    // The nodes in groups: those in one group have the same records. At least two groups.
    std::vector<std::vector<NodeId>> groups;

    [[nodiscard]] std::size_t nodes() const;
  };
  // The difference that the most nodes were compared for. None if no difference is known.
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
  // If neither is known: the newest report of each node.
  std::string reports;
};

struct ReplicaCheck {
  // By stream and shard. A stream that was deleted meanwhile is missing.
  std::vector<ShardVerdict> shards;
  // Nodes that stopped answering during the check. They were not compared from then on.
  std::map<NodeId, Error> lost;
};

struct ReplicaCheckOptions {
  // Each client must reach only its own node. Not empty.
  std::map<NodeId, Client*> nodes;
  std::vector<StreamDescription> streams;
  // How long to wait until the replicas can be compared.
  std::chrono::milliseconds timeout{0};
  // Ends the wait when it becomes true.
  const std::atomic<bool>& interrupted;
};

// Asks every node about every shard, again and again until all replicas have been compared or the
// patience ends. Blocks.
[[nodiscard]] ReplicaCheck check_replicas(const ReplicaCheckOptions& options);

// verify --cluster.
struct ClusterVerifyOptions {
  ListFormat format = ListFormat::kTable;
};

[[nodiscard]] Outcome run_cluster_verify(Session& session, const ClusterVerifyOptions& options);

}  // namespace lignum::cli
