#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::server {

// How far the clock of a node is ahead of those of the others; negative: behind.
struct ClockOffset {
  NodeId node;
  std::int64_t ahead_us = 0;
  friend bool operator==(const ClockOffset&, const ClockOffset&) = default;
};

// Compares the wall clocks of the nodes, to find those that are wrong.
//
// Nodes send each other readings of their clocks (net/peer/peer_message.h). A reading may have been
// on its way for up to the whole round trip, so the clocks are taken to be as close as that allows:
// a slow network never looks like a wrong clock. The right time is the median of all clocks, this
// node's included. Without a majority near it nobody knows which clocks are wrong, and all that
// differ count. May be used from any thread.
class ClockOffsetMonitor {
 public:
  // A clock counts as wrong from here on, until it is off by less than half of it.
  static constexpr std::int64_t kWrongUs = 1'000'000;
  // Older readings say nothing any more.
  static constexpr std::int64_t kFreshUs = 30'000'000;

  explicit ClockOffsetMonitor(NodeId self) : self_(self) {}

  // Returns the reading to send to the node now.
  [[nodiscard]] net::ClockReading reading_for(NodeId node, const Now& now) const EXCLUDES(mutex_);
  void observe(NodeId from, const net::ClockReading& reading, const Now& now) EXCLUDES(mutex_);

  // When the last reading of the node arrived, in monotonic microseconds; empty if none has.
  [[nodiscard]] std::optional<std::int64_t> last_reading_at(NodeId node) const EXCLUDES(mutex_);

  // Returns this node's own offset; empty if no other node was heard of lately.
  [[nodiscard]] std::optional<std::int64_t> own(const Now& now) const EXCLUDES(mutex_);
  // Returns a line for the operator for each clock that has become wrong or right since the last
  // call.
  [[nodiscard]] std::vector<std::string> changes(const Now& now) EXCLUDES(mutex_);
  // Returns how far this node's clock is ahead of the right time. Empty if it counted as right at
  // the last call of changes(), or if no majority agrees on the time.
  [[nodiscard]] std::optional<std::int64_t> own_error(const Now& now) const EXCLUDES(mutex_);

 private:
  struct Peer {
    // The last reading, to send back.
    std::int64_t echo_us = 0;
    std::int64_t received_us = 0;
    // How far the clock is ahead of this node's, at least; empty before the first round trip.
    std::optional<std::int64_t> ahead_us;
  };

  // This node first, then those that were heard of lately.
  struct Comparison {
    // Ahead of this node.
    std::vector<ClockOffset> to_self;
    // Ahead of the right time, in the same order.
    std::vector<ClockOffset> to_consensus;
    // A majority agrees on the right time.
    bool certain = false;
  };
  [[nodiscard]] Comparison compare(const Now& now) const REQUIRES(mutex_);
  [[nodiscard]] std::vector<std::string> differences(const Comparison& clocks) REQUIRES(mutex_);

  const NodeId self_;
  mutable Mutex mutex_;
  std::map<NodeId, Peer> peers_ GUARDED_BY(mutex_);
  // Those that were called wrong.
  std::set<NodeId> wrong_ GUARDED_BY(mutex_);
  // Those that were said to differ from this node's clock, while no majority agreed.
  std::set<NodeId> different_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
