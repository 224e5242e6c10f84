#pragma once

// Decides whether a node with an empty data directory joins a cluster, creates one or waits, when
// all nodes are started with the same list of peers (--peers). See docs/design/0036-bootstrap.md.
//
// The node asks every other peer for its BootstrapStatus, in rounds:
//
//   1. If a peer has a cluster, the node joins that cluster.
//   2. Only the first peer of the list creates a cluster, and only if every other peer has answered
//      that it is empty and has the same list. Any other outcome of a request means "wait".
//   3. The new cluster is *forming*: it serves no clients until all peers have joined it
//      (CatchUpMonitor). Two processes may both believe that they are the first peer, such as a
//      partitioned pod and its replacement, but only one of them can gather all the others.

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"

namespace lignum::server {

// The bootstrap rules of one empty node. Performs no I/O; not thread-safe.
class ClusterBootstrap {
 public:
  struct Step {
    enum class Kind : std::uint8_t { kWait, kJoin, kCreate };
    Kind kind = Kind::kWait;
    // kJoin: the host:port to which the join request is sent.
    std::string address{};
    // kWait: which peers the node is waiting for and why, for the operator.
    std::string reason{};
  };

  // `peers` are the distinct host:port addresses of all nodes, including `self` (CHECKed).
  ClusterBootstrap(std::vector<std::string> peers, std::string self);

  // The peers to ask in each round.
  [[nodiscard]] const std::vector<std::string>& others() const { return others_; }
  // Evaluates one round. `answers` has one element for each of others(). After kJoin, the caller
  // either creates the data directory or calls on_join_failed().
  [[nodiscard]] Step decide(std::span<const Result<wire::BootstrapStatus>> answers);
  void on_join_failed() { joining_ = false; }
  // This node's answer to its peers.
  [[nodiscard]] wire::BootstrapStatus status() const;

 private:
  // Returns the peers through which this node can join.
  [[nodiscard]] std::vector<std::string> join_candidates(
      std::span<const Result<wire::BootstrapStatus>> answers) const;
  // Returns why this answer forbids creating a cluster, or an empty string if it does not.
  [[nodiscard]] std::string obstacle(const std::string& peer,
                                     const Result<wire::BootstrapStatus>& answer) const;

  const std::vector<std::string> peers_;
  const std::string self_;
  std::vector<std::string> others_;
  bool joining_ = false;
  std::size_t join_attempts_ = 0;
};

// A node with data that does not know most of its peers may have another cluster's volume. Returns
// why it must not start yet, or an empty string once most peers are in its cluster, or all of them
// have answered and none is in another. `answers` has one element for each of `others`.
[[nodiscard]] std::string unconfirmed_peers(std::string_view cluster_id,
                                            std::span<const std::string> others,
                                            std::span<const Result<wire::BootstrapStatus>> answers);

// Returns the answer of a node that has a data directory. `cluster_id` has 16 bytes.
[[nodiscard]] wire::BootstrapStatus bootstrap_status(const net::RoutingTable& table,
                                                     const std::string& cluster_id);

}  // namespace lignum::server
