#pragma once

// The disk corruption faults of `jepsen live`, which injects faults into a cluster of real logd
// processes.

#include <cstdint>
#include <optional>

#include "jepsen/live/live_cluster.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

// Corrupts the disk of one node at a time, and only if the other nodes hold every record that this
// node may have acknowledged. Any lost record is therefore a product bug.
//
// Must be used on the thread that owns the cluster's processes.
class CorruptionInjector {
 public:
  explicit CorruptionInjector(LiveCluster& live_cluster) : cluster_(live_cluster) {}

  // Kills the node with the number `wanted` and changes one byte in some of its files. If another
  // node is still corrupt, that node is chosen instead. Returns the number of the affected node.
  // Returns nullopt, having only killed the node, if some other node lacks records.
  [[nodiscard]] std::optional<std::uint32_t> flip_bytes(std::uint32_t wanted, Random& random);
  // Like flip_bytes(), but deletes a file that the node can recover.
  [[nodiscard]] std::optional<std::uint32_t> lose_file(std::uint32_t wanted, Random& random);
  // Like flip_bytes(), but deletes all data.
  [[nodiscard]] std::optional<std::uint32_t> wipe(std::uint32_t wanted);

 private:
  // Kills the node that may be corrupted. Returns nullopt if the other nodes lack records.
  [[nodiscard]] std::optional<std::uint32_t> take(std::uint32_t wanted);
  [[nodiscard]] bool others_intact(std::uint32_t node) const;

  LiveCluster& cluster_;
  std::optional<std::uint32_t> corrupt_;
  // The corrupt node has since received a full new copy, or is about to.
  bool replaced_ = false;
};

}  // namespace lignum::jepsen::live
