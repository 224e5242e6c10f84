#pragma once

#include <cstdint>
#include <optional>

#include "jepsen/live/live_cluster.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

// Damages the disks of nodes, but only one at a time, and only if the other nodes have everything
// that it may have acknowledged. So any lost record is a fault of the product.
//
// Belongs to the thread that has the site's processes.
class CorruptionInjector {
 public:
  explicit CorruptionInjector(LiveCluster& live_cluster) : cluster_(live_cluster) {}

  // Kills a node and changes one byte in some of its files. Returns the node: another one than
  // `wanted` if that one still has damage. None if not every other node has all records; then the
  // node was only killed.
  [[nodiscard]] std::optional<std::uint32_t> flip_bytes(std::uint32_t wanted, Random& random);
  // The same, but deletes a file that the node can replace.
  [[nodiscard]] std::optional<std::uint32_t> lose_file(std::uint32_t wanted, Random& random);
  // The same, but deletes everything.
  [[nodiscard]] std::optional<std::uint32_t> wipe(std::uint32_t wanted);

 private:
  // Kills the node that may be damaged. None if the others do not have everything.
  [[nodiscard]] std::optional<std::uint32_t> take(std::uint32_t wanted);
  [[nodiscard]] bool others_intact(std::uint32_t node) const;

  LiveCluster& cluster_;
  std::optional<std::uint32_t> corrupt_;
  // The damaged node has got a new copy of everything since, or is about to.
  bool replaced_ = false;
};

}  // namespace lignum::jepsen::live
