#include "server/peer/clock_offset_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/text/units.h"

namespace lignum::server {

net::ClockReading ClockOffsetMonitor::reading_for(NodeId node, const Now& now) const {
  net::ClockReading reading{.wall = now.wall, .monotonic = now.monotonic};
  const MutexLock lock(mutex_);
  const auto peer = peers_.find(node);
  if (peer == peers_.end()) return reading;
  reading.echo = peer->second.echo;
  reading.held = now.monotonic - peer->second.received;
  return reading;
}

void ClockOffsetMonitor::observe(NodeId from, const net::ClockReading& reading, const Now& now) {
  const MutexLock lock(mutex_);
  Peer& peer = peers_[from];
  peer.echo = reading.monotonic;
  peer.received = now.monotonic;
  if (!reading.echo) return;
  const Duration round_trip = now.monotonic - *reading.echo - reading.held;
  // The other node has restarted or sent an invalid reading.
  if (round_trip < Duration::zero()) return;
  // The reading was sent between `round_trip` ago and now.
  const Duration least = reading.wall - now.wall;
  const Duration most = least + round_trip;
  peer.ahead = std::clamp(Duration::zero(), least, most);
  peer.measured = now;
}

ClockOffsetMonitor::Comparison ClockOffsetMonitor::compare(const Now& now) const {
  Comparison clocks{.to_self = {{.node = self_}}};
  for (const auto& [node, peer] : peers_) {
    if (!peer.ahead || now.monotonic - peer.received > kFresh) continue;
    // This node's own clock may have been set since the measurement.
    const Duration step =
        (now.wall - peer.measured.wall) - (now.monotonic - peer.measured.monotonic);
    clocks.to_self.push_back({.node = node, .ahead = *peer.ahead - step});
  }
  std::vector<Duration> sorted;
  sorted.reserve(clocks.to_self.size());
  for (const ClockOffset& clock : clocks.to_self) sorted.push_back(clock.ahead);
  std::ranges::sort(sorted);
  // Two medians if the number is even.
  const Duration low = sorted[(sorted.size() - 1) / 2];
  const Duration high = sorted[sorted.size() / 2];
  std::size_t agreeing = 0;
  for (const ClockOffset& clock : clocks.to_self) {
    const Duration to_low = clock.ahead - low;
    const Duration to_high = clock.ahead - high;
    const Duration ahead = std::chrono::abs(to_low) > std::chrono::abs(to_high) ? to_low : to_high;
    clocks.to_consensus.push_back({.node = clock.node, .ahead = ahead});
    if (std::chrono::abs(ahead) < kWrong / 2) ++agreeing;
  }
  clocks.certain = 2 * agreeing > sorted.size();
  return clocks;
}

std::optional<Duration> ClockOffsetMonitor::own(const Now& now) const {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  if (clocks.to_consensus.size() == 1) return std::nullopt;
  return clocks.to_consensus.front().ahead;
}

std::optional<Duration> ClockOffsetMonitor::own_error(const Now& now) const {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  if (!clocks.certain || !wrong_.contains(self_)) return std::nullopt;
  return clocks.to_consensus.front().ahead;
}

bool ClockOffsetMonitor::is_confirmed(const Now& now) const {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  return clocks.certain && clocks.to_consensus.size() > 1 &&
         std::chrono::abs(clocks.to_consensus.front().ahead) < kWrong;
}

std::vector<std::string> ClockOffsetMonitor::changes(const Now& now) {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  if (!clocks.certain) return differences(clocks);
  different_.clear();
  std::vector<std::string> lines;
  for (const auto& [node, ahead] : clocks.to_consensus) {
    const std::string name = node == self_ ? "this node" : fmt::format("node {}", node.value());
    const bool was_wrong = wrong_.contains(node);
    if (!was_wrong && std::chrono::abs(ahead) >= kWrong) {
      wrong_.insert(node);
      lines.push_back(
          fmt::format("the clock of {} is {} those of the other nodes; check its time "
                      "synchronization (timedatectl)",
                      name, clock_distance(ahead)));
    } else if (was_wrong && std::chrono::abs(ahead) < kWrong / 2) {
      wrong_.erase(node);
      lines.push_back(
          fmt::format("the clock of {} agrees with those of the other nodes again", name));
    }
  }
  return lines;
}

std::vector<std::string> ClockOffsetMonitor::differences(const Comparison& clocks) {
  std::vector<std::string> lines;
  for (const auto& [node, ahead] : clocks.to_self) {
    if (std::chrono::abs(ahead) < kWrong || !different_.insert(node).second) continue;
    lines.push_back(
        fmt::format("the clock of node {} is {} that of this node, and no majority of the nodes "
                    "agrees on the time; check time synchronization on both (timedatectl)",
                    node.value(), clock_distance(ahead)));
  }
  return lines;
}

}  // namespace lignum::server
