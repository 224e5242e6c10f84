#include "server/peer/clock_offset_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/text/units.h"

namespace lignum::server {

net::ClockReading ClockOffsetMonitor::reading_for(NodeId node, const Now& now) const {
  net::ClockReading reading{.wall_us = now.wall_us, .monotonic_us = now.monotonic_us};
  const MutexLock lock(mutex_);
  const auto peer = peers_.find(node);
  if (peer == peers_.end()) return reading;
  reading.echo_us = peer->second.echo_us;
  reading.held_us = now.monotonic_us - peer->second.received_us;
  return reading;
}

std::optional<std::int64_t> ClockOffsetMonitor::last_reading_at(NodeId node) const {
  const MutexLock lock(mutex_);
  const auto peer = peers_.find(node);
  return peer == peers_.end() ? std::nullopt : std::optional(peer->second.received_us);
}

void ClockOffsetMonitor::observe(NodeId from, const net::ClockReading& reading, const Now& now) {
  const MutexLock lock(mutex_);
  Peer& peer = peers_[from];
  peer.echo_us = reading.monotonic_us;
  peer.received_us = now.monotonic_us;
  if (!reading.echo_us) return;
  const std::int64_t round_trip = now.monotonic_us - *reading.echo_us - reading.held_us;
  // The other node has restarted or sent an invalid reading.
  if (round_trip < 0) return;
  // The reading was sent between `round_trip` ago and now.
  const std::int64_t least = reading.wall_us - now.wall_us;
  const std::int64_t most = least + round_trip;
  peer.ahead_us = std::clamp<std::int64_t>(0, least, most);
}

ClockOffsetMonitor::Comparison ClockOffsetMonitor::compare(const Now& now) const {
  Comparison clocks{.to_self = {{.node = self_}}};
  for (const auto& [node, peer] : peers_) {
    if (!peer.ahead_us || now.monotonic_us - peer.received_us > kFreshUs) continue;
    clocks.to_self.push_back({.node = node, .ahead_us = *peer.ahead_us});
  }
  std::vector<std::int64_t> sorted;
  sorted.reserve(clocks.to_self.size());
  for (const ClockOffset& clock : clocks.to_self) sorted.push_back(clock.ahead_us);
  std::ranges::sort(sorted);
  // Two medians if the number is even.
  const std::int64_t low = sorted[(sorted.size() - 1) / 2];
  const std::int64_t high = sorted[sorted.size() / 2];
  std::size_t agreeing = 0;
  for (const ClockOffset& clock : clocks.to_self) {
    const std::int64_t to_low = clock.ahead_us - low;
    const std::int64_t to_high = clock.ahead_us - high;
    const std::int64_t ahead_us = std::abs(to_low) > std::abs(to_high) ? to_low : to_high;
    clocks.to_consensus.push_back({.node = clock.node, .ahead_us = ahead_us});
    if (std::abs(ahead_us) < kWrongUs / 2) ++agreeing;
  }
  clocks.certain = 2 * agreeing > sorted.size();
  return clocks;
}

std::optional<std::int64_t> ClockOffsetMonitor::own(const Now& now) const {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  if (clocks.to_consensus.size() == 1) return std::nullopt;
  return clocks.to_consensus.front().ahead_us;
}

std::optional<std::int64_t> ClockOffsetMonitor::own_error(const Now& now) const {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  if (!clocks.certain || !wrong_.contains(self_)) return std::nullopt;
  return clocks.to_consensus.front().ahead_us;
}

std::vector<std::string> ClockOffsetMonitor::changes(const Now& now) {
  const MutexLock lock(mutex_);
  const Comparison clocks = compare(now);
  if (!clocks.certain) return differences(clocks);
  different_.clear();
  std::vector<std::string> lines;
  for (const auto& [node, ahead_us] : clocks.to_consensus) {
    const std::string name = node == self_ ? "this node" : fmt::format("node {}", node.value());
    const bool was_wrong = wrong_.contains(node);
    if (!was_wrong && std::abs(ahead_us) >= kWrongUs) {
      wrong_.insert(node);
      lines.push_back(
          fmt::format("the clock of {} is {} those of the other nodes; check its time "
                      "synchronization (timedatectl)",
                      name, clock_distance(std::chrono::microseconds(ahead_us))));
    } else if (was_wrong && std::abs(ahead_us) < kWrongUs / 2) {
      wrong_.erase(node);
      lines.push_back(
          fmt::format("the clock of {} agrees with those of the other nodes again", name));
    }
  }
  return lines;
}

std::vector<std::string> ClockOffsetMonitor::differences(const Comparison& clocks) {
  std::vector<std::string> lines;
  for (const auto& [node, ahead_us] : clocks.to_self) {
    if (std::abs(ahead_us) < kWrongUs || !different_.insert(node).second) continue;
    lines.push_back(
        fmt::format("the clock of node {} is {} that of this node, and no majority of the nodes "
                    "agrees on the time; check time synchronization on both (timedatectl)",
                    node.value(), clock_distance(std::chrono::microseconds(ahead_us))));
  }
  return lines;
}

}  // namespace lignum::server
