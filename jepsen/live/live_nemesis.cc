#include "jepsen/live/live_nemesis.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <map>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "jepsen/live/fault.h"
#include "jepsen/live/fault_plan.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/timeline.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/mutex.h"
#include "raft/base/random.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds kObserverPause{250};
constexpr milliseconds kObserverTimeout{250};
// In seconds.
constexpr double kStall = 1.25;

}  // namespace

Observer::Observer(const LiveCluster& live_cluster, const Recorder& recorder)
    : recorder_(recorder) {
  for (const std::string& endpoint : live_cluster.endpoints()) {
    auto client = Client::connect({.endpoints = {endpoint},
                                   .token = live_cluster.token(),
                                   .insecure = true,
                                   .name = "observer",
                                   .connect_timeout = kObserverTimeout,
                                   .request_timeout = kObserverTimeout,
                                   .only_endpoints = true,
                                   .connect_later = true});
    CHECK(client.has_value());
    clients_.push_back(std::move(*client));
  }
  thread_ = std::thread(&Observer::observe, this);
}

Observer::~Observer() {
  stop_.stop();
  thread_.join();
}

bool Observer::pause() {
  const double from = recorder_.seconds();
  if (!stop_.wait_for(kObserverPause)) return false;
  const double to = recorder_.seconds();
  if (to - from < kStall) return true;
  const MutexLock lock(mutex_);
  stalls_.push_back({.name = "stall", .target = "this machine", .from = from, .to = to});
  return true;
}

std::vector<FaultInterval> Observer::stalls() const {
  const MutexLock lock(mutex_);
  return stalls_;
}

void Observer::observe() {
  while (pause()) {
    for (std::size_t i = 0; i < clients_.size(); ++i) {
      const auto stat = clients_[i]->stat();
      if (stat) note(static_cast<std::uint32_t>(i + 1), *stat);
    }
  }
}

void Observer::note(std::uint32_t node, const NodeStat& stat) {
  const double time = recorder_.seconds();
  const MutexLock lock(mutex_);
  for (const NodeGroupStat& group : stat.groups) {
    if (group.role != "leader") continue;
    Leader& leader = now_[group.group];
    if (group.term < leader.term) continue;
    if (leader.span.node != node) {
      if (leader.span.node != 0) past_.push_back(leader.span);
      leader.span = {.group = group.group.value(), .node = node, .from = time};
    }
    leader.term = group.term;
    leader.span.to = time;
  }
}

std::uint32_t Observer::busiest() const {
  const MutexLock lock(mutex_);
  std::map<std::uint32_t, int> led;
  for (const auto& [group, leader] : now_) ++led[leader.span.node];
  const auto most = std::ranges::max_element(led, {}, [](const auto& each) { return each.second; });
  return most == led.end() ? 1 : most->first;
}

std::uint32_t Observer::meta_leader() const {
  const MutexLock lock(mutex_);
  return now_.contains(kMetaGroup) ? now_.at(kMetaGroup).span.node : 1;
}

std::vector<LeaderSpan> Observer::leaders() const {
  const MutexLock lock(mutex_);
  std::vector<LeaderSpan> all = past_;
  for (const auto& [group, leader] : now_) all.push_back(leader.span);
  return all;
}

namespace {

std::string name_of(const Nodes& nodes) {
  return fmt::format("{} {}", nodes.size() == 1 ? "node" : "nodes", fmt::join(nodes, " and "));
}

void report_event(const Recorder& recorder, const Nodes& nodes, std::string_view what) {
  print_progress(recorder.seconds(),
                 fmt::format("{} {} {}", name_of(nodes), nodes.size() == 1 ? "is" : "are", what));
}

}  // namespace

void print_progress(double seconds, std::string_view what) {
  fmt::print("{:7.1f} s  {}\n", seconds, what);
  std::fflush(stdout);
}

Nodes LiveNemesis::resolve(const PlannedFault& fault) const {
  const std::string& target = fault.target;
  Nodes nodes;
  if (target == "leader") nodes = {observer_.busiest()};
  if (target == "meta") nodes = {observer_.meta_leader()};
  for (std::uint32_t node = 1; node <= cluster_.size(); ++node) {
    const std::string listed = "+" + target + "+";
    if (target == "all" || listed.contains(fmt::format("+{}+", node))) nodes.insert(node);
  }
  if (fault.kind->choice == FaultKind::Choice::kPair && nodes.size() == 1)
    nodes.insert(*nodes.begin() % cluster_.size() + 1);
  return nodes;
}

void LiveNemesis::note(const PlannedFault& fault, const Nodes& nodes, double from) {
  const MutexLock lock(mutex_);
  faults_.push_back({.name = std::string(fault.kind->name),
                     .target = name_of(nodes),
                     .from = from,
                     .to = recorder_.seconds()});
}

bool LiveNemesis::wait_until(double time) {
  const double left = time - recorder_.seconds();
  return node_failed_.wait_for(milliseconds(static_cast<std::int64_t>(left * 1000)));
}

void LiveNemesis::flap(FaultContext& fault_context, const FaultKind& kind, const Nodes& nodes,
                       double until) {
  constexpr double kDown = 3;
  constexpr double kUp = 5;
  while (recorder_.seconds() + kDown + kUp < until && wait_until(recorder_.seconds() + kDown)) {
    kind.end(fault_context, nodes);
    wait_until(recorder_.seconds() + kUp);
    kind.begin(fault_context, nodes);
  }
}

void LiveNemesis::run_track(const std::vector<PlannedFault>& track, double begun,
                            const Judge& judge) {
  Random random(seed_, track.front().kind->name);
  FaultContext fault_context{
      .live_cluster = cluster_, .corruption = corruption_, .random = random, .recorder = recorder_};
  for (const PlannedFault& fault : track) {
    if (!wait_until(begun + fault.at)) return;
    const double from = recorder_.seconds();
    const Nodes nodes = fault.kind->begin(fault_context, resolve(fault));
    if (nodes.empty()) {
      print_progress(recorder_.seconds(),
                     fmt::format("{} skipped: not allowed in the current state", fault.kind->name));
    } else {
      report_event(recorder_, nodes, fault.kind->begins);
    }
    const double until = begun + fault.at + fault.length;
    if (fault.kind->flaps) flap(fault_context, *fault.kind, nodes, until);
    wait_until(until);
    if (judge) judge(*fault.kind, nodes, from);
    fault.kind->end(fault_context, nodes);
    // Only this track controls the processes. The run has failed, and more faults would only bury
    // the evidence.
    if (fault.kind->track == FaultKind::Track::kProcess && !cluster_.node_errors().empty()) {
      print_progress(recorder_.seconds(), "a node has failed; the faults end early");
      node_failed_.stop();
    }
    if (nodes.empty()) continue;
    report_event(recorder_, nodes, fault.kind->ends);
    note(fault, nodes, from);
  }
}

void LiveNemesis::inject(const std::vector<PlannedFault>& plan, double seconds) {
  std::map<FaultKind::Track, std::vector<PlannedFault>> tracks;
  for (const PlannedFault& fault : plan) tracks[fault.kind->track].push_back(fault);
  const double begun = recorder_.seconds();
  std::vector<std::thread> threads;
  threads.reserve(tracks.size());
  for (const auto& [kind, track] : tracks) {
    threads.emplace_back([this, &track, begun] { run_track(track, begun, {}); });
  }
  for (std::thread& thread : threads) thread.join();
  wait_until(begun + seconds);
  cluster_.start();
}

void LiveNemesis::inject_in_sequence(const std::vector<PlannedFault>& plan, const Judge& judge) {
  // After a long fault, a node needs snapshots. Until it has them, the next fault could leave a
  // group without a healthy majority, and the rules of availability would not apply.
  constexpr std::chrono::seconds kCatchUpMax{60};
  double planned_end = 0;
  for (const PlannedFault& fault : plan) {
    if (!node_failed_.wait_for({})) break;
    if (planned_end > 0 && !cluster_.wait_until_redundant(kCatchUpMax, /*despite_errors=*/true))
      print_progress(recorder_.seconds(), "note: the cluster has not caught up; continuing");
    run_track({fault}, recorder_.seconds() - std::min(planned_end, fault.at), judge);
    planned_end = fault.at + fault.length;
    cluster_.start();
  }
}

}  // namespace lignum::jepsen::live
