#pragma once

// Computes which links to cut for network partitions of several shapes. The simulator's fault
// injector (sim_nemesis.h) applies the cuts to the SimNetwork.

#include <cstdint>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// A link that is cut, in one direction.
struct CutLink {
  HostNumber from = 0;
  HostNumber to = 0;
  friend bool operator==(const CutLink&, const CutLink&) = default;
};

enum class PartitionShape : std::uint8_t {
  kOne,             // one node is isolated
  kInboundCut,      // one node can send but not receive
  kOutboundCut,     // one node can receive but not send
  kHalves,          // two sides; one has a majority
  kMajoritiesRing,  // every node sees a majority, no two the same one
  kBridge,          // two sides, connected only by one node
  kClients,         // one node is cut off from the clients
  kOneWay,          // a random set of directed links
};
inline constexpr std::uint64_t kPartitionShapes = 8;

// Returns the links to cut. The hosts [0, nodes) are nodes, and the hosts [nodes, hosts) are
// clients. `node` is the node that the shape singles out, such as the isolated node or the bridge.
// With kOne, chance decides whether that node is also cut off from the clients.
[[nodiscard]] std::vector<CutLink> make_partition(PartitionShape shape, Random& random,
                                                  HostNumber node, HostNumber nodes,
                                                  HostNumber hosts);
// Like make_partition(), with a random shape.
[[nodiscard]] std::vector<CutLink> draw_partition(Random& random, HostNumber node, HostNumber nodes,
                                                  HostNumber hosts);

}  // namespace lignum::jepsen
