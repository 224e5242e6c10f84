#include "jepsen/live/fault.h"

#include <signal.h>
#include <sys/resource.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "jepsen/live/admin_operations.h"
#include "jepsen/live/corruption.h"
#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/fault_shim_control.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "jepsen/live/sandbox.h"

namespace lignum::jepsen::live {

namespace {

// ---- Processes.

Nodes kill(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.kill(nodes);
  return nodes;
}

void start(FaultContext& fault_context, const Nodes& /*nodes*/) {
  fault_context.live_cluster.start();
}

Nodes stop(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes)
    fault_context.live_cluster.node(node).process().send_signal(SIGSTOP);
  return nodes;
}

void go_on(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes)
    fault_context.live_cluster.node(node).process().send_signal(SIGCONT);
}

Nodes restart_all(FaultContext& fault_context, const Nodes& nodes) {
  constexpr std::chrono::seconds kRedundant{20};
  for (const std::uint32_t node : nodes) {
    fault_context.live_cluster.terminate(node);
    fault_context.live_cluster.start();
    static_cast<void>(fault_context.live_cluster.wait_until_redundant(kRedundant));
  }
  return nodes;
}

void limit_files(cluster::Node& node, rlim_t files) {
  rlimit limit{};
  const auto process = node.process().pid();
  ::prlimit(process, RLIMIT_NOFILE, nullptr, &limit);
  limit.rlim_cur = std::min(files, limit.rlim_max);
  ::prlimit(process, RLIMIT_NOFILE, &limit, nullptr);
}

Nodes take_files(FaultContext& fault_context, const Nodes& nodes) {
  // Fewer descriptors than the process already has open.
  for (const std::uint32_t node : nodes) limit_files(fault_context.live_cluster.node(node), 32);
  return nodes;
}

void give_files(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes)
    limit_files(fault_context.live_cluster.node(node), RLIM_INFINITY);
}

// ---- Power loss and corruption.

Nodes cut_power(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.kill(nodes);
  for (const std::uint32_t node : nodes) fault_context.live_cluster.disk(node).lose_power();
  return nodes;
}

Nodes fail_writes(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes) {
    // The node is expected to exit by itself.
    fault_context.live_cluster.allow_exit(node);
    fault_context.live_cluster.page(node).write_error = EIO;
  }
  return nodes;
}

// The page cache may have bytes that the disk has not: as docs/operating/disk-failure.md says, the
// file system is mounted again before the next start.
void write_again(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.kill(nodes);
  for (const std::uint32_t node : nodes) {
    fault_context.live_cluster.page(node).write_error = 0;
    fault_context.live_cluster.disk(node).lose_power();
  }
  fault_context.live_cluster.start();
}

Nodes one(std::optional<std::uint32_t> node) { return node ? Nodes{*node} : Nodes{}; }

Nodes flip_bytes(FaultContext& fault_context, const Nodes& nodes) {
  return one(fault_context.corruption.flip_bytes(*nodes.begin(), fault_context.random));
}

Nodes lose_file(FaultContext& fault_context, const Nodes& nodes) {
  return one(fault_context.corruption.lose_file(*nodes.begin(), fault_context.random));
}

Nodes wipe(FaultContext& fault_context, const Nodes& nodes) {
  return one(fault_context.corruption.wipe(*nodes.begin()));
}

// ---- The network.

enum class Way : std::uint8_t { kOut, kIn, kBoth };

// Calls `change` for each directed link between `nodes` and the other nodes.
template <class Change>
void for_ways(FaultContext& fault_context, const Nodes& nodes, Way way, const Change& change) {
  for (const std::uint32_t inner : nodes) {
    for (std::uint32_t outer = 1; outer <= fault_context.live_cluster.size(); ++outer) {
      if (nodes.contains(outer)) continue;
      if (way != Way::kIn) change(inner, outer);
      if (way != Way::kOut) change(outer, inner);
    }
  }
}

template <Way kWay>
Nodes part(FaultContext& fault_context, const Nodes& nodes) {
  for_ways(fault_context, nodes, kWay,
           [&](auto from, auto to) { fault_context.live_cluster.network().cut(from, to); });
  return nodes;
}

template <Way kWay>
void unite(FaultContext& fault_context, const Nodes& nodes) {
  for_ways(fault_context, nodes, kWay,
           [&](auto from, auto to) { fault_context.live_cluster.network().join(from, to); });
}

Nodes unlink(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.network().cut(*nodes.begin(), *nodes.rbegin());
  fault_context.live_cluster.network().cut(*nodes.rbegin(), *nodes.begin());
  return nodes;
}

void relink(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.network().join(*nodes.begin(), *nodes.rbegin());
  fault_context.live_cluster.network().join(*nodes.rbegin(), *nodes.begin());
}

Nodes close_port(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.network().close_port(*nodes.begin(), *nodes.rbegin());
  return nodes;
}

void open_port(FaultContext& fault_context, const Nodes& nodes) {
  fault_context.live_cluster.network().open_port(*nodes.rbegin());
}

Nodes slow_network(FaultContext& fault_context, const Nodes& nodes) {
  constexpr std::uint32_t kBytesPerSecond = 20000;
  for (const std::uint32_t node : nodes)
    fault_context.live_cluster.network().slow_down(node, kBytesPerSecond);
  return nodes;
}

void fast_network(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes) fault_context.live_cluster.network().speed_up(node);
}

// ---- Degraded disks.

Nodes fill(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes) fault_context.live_cluster.disk(node).fill();
  return nodes;
}

void make_space(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes) fault_context.live_cluster.disk(node).make_space();
}

template <std::int32_t kMilliseconds>
Nodes slow_disk(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes)
    fault_context.live_cluster.page(node).sync_delay_ms = kMilliseconds;
  return nodes;
}

template <std::int32_t kLies>
Nodes let_disk_lie(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes) fault_context.live_cluster.page(node).sync_lies = kLies;
  return nodes;
}

void correct_disk(FaultContext& fault_context, const Nodes& nodes) {
  let_disk_lie<0>(fault_context, nodes);
}

void fast_disk(FaultContext& fault_context, const Nodes& nodes) {
  slow_disk<0>(fault_context, nodes);
}

// ---- Clocks.

template <std::int64_t kSeconds>
Nodes move_clock(FaultContext& fault_context, const Nodes& nodes) {
  for (const std::uint32_t node : nodes) {
    fault_context.live_cluster.page(node).clock_offset_ns = kSeconds * 1'000'000'000;
  }
  return nodes;
}

void reset_clock(FaultContext& fault_context, const Nodes& nodes) {
  move_clock<0>(fault_context, nodes);
}

constexpr std::int64_t kSecondsPerHour = 3600;
constexpr std::int64_t kSecondsPerYear = std::int64_t{365} * 24 * kSecondsPerHour;

using enum FaultKind::Track;
using enum FaultKind::Choice;
using enum FaultKind::Steady;
using Needs = FaultKind::Needs;

constexpr std::array kKinds = {
    FaultKind{.name = "kill",
              .begins = "killed (kill -9)",
              .ends = "started again",
              .choice = kAny,
              .steady = kDisables,
              .begin = kill,
              .end = start},
    FaultKind{.name = "stop",
              .begins = "stopped (SIGSTOP)",
              .ends = "continued",
              .choice = kAny,
              .steady = kDisables,
              .begin = stop,
              .end = go_on},
    FaultKind{.name = "rolling-restart",
              .begins = "restarted, one after the other",
              .ends = "running",
              .choice = kAll,
              .steady = kPlanned,
              .begin = restart_all,
              .end = start},
    FaultKind{.name = "few-files",
              .begins = "unable to open files",
              .ends = "able to open files again",
              .choice = kAny,
              .begin = take_files,
              .end = give_files},
    FaultKind{.name = "power-loss",
              .begins = "without power; what was not synced is lost",
              .ends = "started again",
              .choice = kAny,
              .needs = Needs::kDisk,
              .begin = cut_power,
              .end = start},
    FaultKind{.name = "failing-disk",
              .begins = "unable to write to the disk",
              .ends = "started with a good disk",
              .choice = kSome,
              .needs = Needs::kDisk,
              .begin = fail_writes,
              .end = write_again},
    FaultKind{.name = "flipped-bytes",
              .begins = "killed, and bytes on the disk are corrupted",
              .ends = "started again",
              .needs = Needs::kCopies,
              .begin = flip_bytes,
              .end = start},
    FaultKind{.name = "lost-file",
              .begins = "killed, and a file on the disk is lost",
              .ends = "started again",
              .needs = Needs::kCopies,
              .begin = lose_file,
              .end = start},
    FaultKind{.name = "wiped-disk",
              .begins = "killed, and the disk is empty",
              .ends = "started again",
              .needs = Needs::kCopies,
              .begin = wipe,
              .end = start},
    FaultKind{.name = "partition",
              .begins = "cut off from the other nodes",
              .ends = "connected again",
              .track = kNetwork,
              .choice = kSome,
              .needs = Needs::kNetwork,
              .steady = kDisables,
              .begin = part<Way::kBoth>,
              .end = unite<Way::kBoth>},
    FaultKind{.name = "no-send",
              .begins = "unable to send to the other nodes",
              .ends = "connected again",
              .track = kNetwork,
              .choice = kSome,
              .needs = Needs::kNetwork,
              .begin = part<Way::kOut>,
              .end = unite<Way::kOut>},
    FaultKind{.name = "no-receive",
              .begins = "unable to receive from the other nodes",
              .ends = "connected again",
              .track = kNetwork,
              .choice = kSome,
              .needs = Needs::kNetwork,
              .begin = part<Way::kIn>,
              .end = unite<Way::kIn>},
    FaultKind{.name = "link",
              .begins = "without a connection to each other",
              .ends = "connected again",
              .track = kNetwork,
              .choice = kPair,
              .needs = Needs::kNetwork,
              .steady = kDegrades,
              .begin = unlink,
              .end = relink},
    FaultKind{.name = "one-way-link",
              .begins = "able to connect to each other in only one direction",
              .ends = "connected again",
              .track = kNetwork,
              .choice = kPair,
              .needs = Needs::kNetwork,
              .steady = kDegrades,
              .begin = close_port,
              .end = open_port},
    FaultKind{.name = "flapping",
              .begins = "cut off from the other nodes for 3 s of every 8",
              .ends = "connected again",
              .track = kNetwork,
              .needs = Needs::kNetwork,
              .steady = kDisables,
              .flaps = true,
              .begin = part<Way::kBoth>,
              .end = unite<Way::kBoth>},
    FaultKind{.name = "slow-network",
              .begins = "limited to 20 kB a second",
              .ends = "back to normal speed",
              .track = kNetwork,
              .choice = kAny,
              .needs = Needs::kNetwork,
              .begin = slow_network,
              .end = fast_network},
    FaultKind{.name = "full-disk",
              .begins = "out of disk space",
              .ends = "able to use the disk again",
              .track = kDisk,
              .choice = kAny,
              .needs = Needs::kDisk,
              .steady = kDegrades,
              .begin = fill,
              .end = make_space},
    FaultKind{.name = "slow-disk",
              .begins = "slow to write: 100 ms for each sync",
              .ends = "back to normal speed",
              .track = kDisk,
              .choice = kAny,
              .begin = slow_disk<100>,
              .end = fast_disk},
    FaultKind{.name = "slower-disk",
              .begins = "slow to write: 500 ms for each sync",
              .ends = "back to normal speed",
              .track = kDisk,
              .steady = kDegrades,
              .begin = slow_disk<500>,
              .end = fast_disk},
    FaultKind{.name = "hung-disk",
              .begins = "waiting for the disk",
              .ends = "back to normal speed",
              .track = kDisk,
              .choice = kAny,
              .steady = kDisables,
              .begin = slow_disk<3'600'000>,
              .end = fast_disk},
    FaultKind{.name = "lying-disk",
              .begins = "told that data is on disk when it is not",
              .ends = "syncing to disk again",
              .track = kDisk,
              .choice = kAny,
              .needs = Needs::kRequest,
              .begin = let_disk_lie<1>,
              .end = correct_disk},
    FaultKind{.name = "clock-seconds",
              .begins = "5 seconds ahead",
              .ends = "on time again",
              .track = kClock,
              .choice = kAny,
              .begin = move_clock<5>,
              .end = reset_clock},
    FaultKind{.name = "clock-hours",
              .begins = "3 hours behind",
              .ends = "on time again",
              .track = kClock,
              .choice = kAny,
              .begin = move_clock<-3 * kSecondsPerHour>,
              .end = reset_clock},
    FaultKind{.name = "clock-year",
              .begins = "a year ahead",
              .ends = "on time again",
              .track = kClock,
              .choice = kAny,
              .begin = move_clock<kSecondsPerYear>,
              .end = reset_clock},
    FaultKind{.name = "streams",
              .begins = "asked to create, change and trim streams",
              .ends = "asked to delete them",
              .track = kClusterMetadata,
              .begin = change_streams,
              .end = delete_streams},
    FaultKind{.name = "drain",
              .begins = "drained",
              .ends = "given replicas again",
              .track = kClusterMetadata,
              .needs = Needs::kSpare,
              .begin = drain,
              .end = undrain},
    FaultKind{.name = "move",
              .begins = "asked to move shards",
              .ends = "asked to move shards again",
              .track = kMoves,
              .choice = kAll,
              .begin = move_shards,
              .end = [](FaultContext& fault_context,
                        const Nodes& nodes) { move_shards(fault_context, nodes); }},
};

}  // namespace

std::span<const FaultKind> fault_kinds() { return kKinds; }

const FaultKind* find_fault(std::string_view name) {
  const auto* const found = std::ranges::find(kKinds, name, &FaultKind::name);
  return found == kKinds.end() ? nullptr : found;
}

bool possible(const FaultKind& kind, const Sandbox& sandbox, std::uint32_t nodes) {
  constexpr std::uint32_t kCopies = 3;
  switch (kind.needs) {
    case Needs::kNothing:
    case Needs::kRequest:
      return true;
    case Needs::kNetwork:
      return sandbox.kind != Sandbox::Kind::kPlain && nodes > 1;
    case Needs::kDisk:
      return sandbox.disks();
    case Needs::kCopies:
      return nodes >= kCopies;
    case Needs::kSpare:
      return nodes > kCopies;
  }
  return false;
}

}  // namespace lignum::jepsen::live
