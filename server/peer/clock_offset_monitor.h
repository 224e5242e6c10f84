#pragma once

// Detects wall clock offsets between the nodes of a cluster.
//
// PeerTransport feeds it the readings from gossip messages, logs its warnings, and uses own_error()
// to correct this node's clock.

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::server {

// How far a node's clock is ahead of the others. Negative if it is behind.
struct ClockOffset {
  NodeId node;
  Duration ahead{};
  friend bool operator==(const ClockOffset&, const ClockOffset&) = default;
};

// Compares the wall clocks of the nodes to find those that are wrong.
//
// Nodes exchange clock readings (net/peer/peer_message.h). A reading may have been in transit for
// up to the whole round trip, so the monitor assumes the smallest offset that is consistent with
// that; a slow network never looks like a wrong clock. The reference time is the median of all
// clocks, including this node's. Unless a majority is close to it, the wrong clocks cannot be
// identified, and all differences are reported. Thread-safe.
class ClockOffsetMonitor {
 public:
  // A clock counts as wrong from this offset until the offset drops below half of it.
  static constexpr Duration kWrong = kSecond;
  // Older readings are ignored.
  static constexpr Duration kFresh = 30 * kSecond;

  explicit ClockOffsetMonitor(NodeId self) : self_(self) {}

  // Returns the reading to send to the node now.
  [[nodiscard]] net::ClockReading reading_for(NodeId node, const Now& now) const EXCLUDES(mutex_);
  // Records a reading that has just arrived from another node.
  void observe(NodeId from, const net::ClockReading& reading, const Now& now) EXCLUDES(mutex_);

  // Returns how far this node's clock is ahead of the reference time. Empty if there is no recent
  // reading from another node.
  [[nodiscard]] std::optional<Duration> own(const Now& now) const EXCLUDES(mutex_);
  // Returns a line for the operator for each clock that has become wrong or right since the last
  // call.
  [[nodiscard]] std::vector<std::string> changes(const Now& now) EXCLUDES(mutex_);
  // Returns how far this node's clock is ahead of the reference time. Empty if it counted as
  // correct at the last call of changes(), or if no majority agrees on the time.
  [[nodiscard]] std::optional<Duration> own_error(const Now& now) const EXCLUDES(mutex_);
  // True if this node's clock agrees with a majority of the compared clocks, and with another one.
  [[nodiscard]] bool is_confirmed(const Now& now) const EXCLUDES(mutex_);

 private:
  struct Peer {
    // The last reading, to send back.
    MonotonicTime echo;
    MonotonicTime received;
    // How far the clock is ahead of this node's, at least; empty before the first round trip.
    std::optional<Duration> ahead;
    // This node's clocks when `ahead` was measured.
    Now measured{};
  };

  // This node first, then those with a recent reading.
  struct Comparison {
    // Ahead of this node.
    std::vector<ClockOffset> to_self;
    // Ahead of the reference time, in the same order.
    std::vector<ClockOffset> to_consensus;
    // A majority agrees on the reference time.
    bool certain = false;
  };
  [[nodiscard]] Comparison compare(const Now& now) const REQUIRES(mutex_);
  [[nodiscard]] std::vector<std::string> differences(const Comparison& clocks) REQUIRES(mutex_);

  const NodeId self_;
  mutable Mutex mutex_;
  std::map<NodeId, Peer> peers_ GUARDED_BY(mutex_);
  // The nodes whose clocks were reported as wrong.
  std::set<NodeId> wrong_ GUARDED_BY(mutex_);
  // The nodes whose clocks were reported to differ from this node's while no majority agreed.
  std::set<NodeId> different_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
