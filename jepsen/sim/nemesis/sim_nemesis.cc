#include "jepsen/sim/nemesis/sim_nemesis.h"

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_env.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/log_corruption.h"
#include "jepsen/sim/nemesis/node_file_corruption.h"
#include "jepsen/sim/nemesis/partitions.h"
#include "jepsen/sim/nemesis/quorum_loss.h"
#include "jepsen/sim/nemesis/resource_faults.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/options.h"
#include "storage/io/data_layout.h"
#include "storage/log/manifest.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::jepsen {

namespace {

// Upper bound on the interval between attempts to replace lost members.
constexpr Duration kReplaceEvery = 3 * kSecond;
// A node that makes no disk call by then loses power anyway.
constexpr Duration kBlackoutWithin = 20 * kMillisecond;
// Longer than any run.
constexpr Duration kNeverEnds = Duration(std::int64_t{1} << 50);

}  // namespace

struct SimNemesis::Kind {
  std::string_view name;
  Duration FaultPlan::* mean;
  void (SimNemesis::*inject)(SimNode& node);
};

const std::vector<SimNemesis::Kind>& SimNemesis::kinds() {
  static const std::vector<Kind> kKinds = {
      {.name = "power cut", .mean = &FaultPlan::power_cut, .inject = &SimNemesis::cut_power},
      {.name = "power cut in a disk call",
       .mean = &FaultPlan::power_cut_in_call,
       .inject = &SimNemesis::cut_power_in_call},
      {.name = "process killed", .mean = &FaultPlan::kill, .inject = &SimNemesis::kill},
      {.name = "shutdown", .mean = &FaultPlan::stop, .inject = &SimNemesis::stop},
      {.name = "pause", .mean = &FaultPlan::pause, .inject = &SimNemesis::pause},
      {.name = "leader deposed", .mean = &FaultPlan::depose, .inject = &SimNemesis::depose},
      {.name = "members changed",
       .mean = &FaultPlan::members,
       .inject = &SimNemesis::change_members},
      {.name = "leadership handed over",
       .mean = &FaultPlan::transfer,
       .inject = &SimNemesis::transfer},
      {.name = "slow disk", .mean = &FaultPlan::slow_disk, .inject = &SimNemesis::slow_disk},
      {.name = kDiskError, .mean = &FaultPlan::disk_error, .inject = &SimNemesis::disk_error},
      {.name = "disk full", .mean = &FaultPlan::disk_full, .inject = &SimNemesis::disk_full},
      {.name = "wall clock jumped",
       .mean = &FaultPlan::clock_jump,
       .inject = &SimNemesis::jump_clock},
      {.name = "clock drift", .mean = &FaultPlan::clock_drift, .inject = &SimNemesis::drift_clock},
      {.name = "partition", .mean = &FaultPlan::partition, .inject = &SimNemesis::partition},
      {.name = "link clogged", .mean = &FaultPlan::clog, .inject = &SimNemesis::clog},
      {.name = kCorruptionAtRest,
       .mean = &FaultPlan::corruption,
       .inject = &SimNemesis::corruption},
      {.name = "disk wiped", .mean = &FaultPlan::wipe, .inject = &SimNemesis::wipe},
      {.name = "file damaged", .mean = &FaultPlan::files, .inject = &SimNemesis::corrupt_files},
      {.name = "quorum lost", .mean = &FaultPlan::quorum, .inject = &SimNemesis::lose_quorum},
      {.name = "power fails everywhere",
       .mean = &FaultPlan::blackout,
       .inject = &SimNemesis::cut_all_power},
      {.name = "descriptors run out",
       .mean = &FaultPlan::fd_exhaustion,
       .inject = &SimNemesis::fd_exhaustion},
      {.name = "cluster changed", .mean = &FaultPlan::placement, .inject = &SimNemesis::grow}};
  return kKinds;
}

SimNemesis::SimNemesis(World& world, SimNetwork& network, std::vector<SimNode*> nodes,
                       const FaultPlan& plan)
    : world_(world),
      network_(network),
      nodes_(std::move(nodes)),
      plan_(plan),
      losses_(world, nodes_),
      churn_(world, nodes_, losses_),
      placement_(world, network, nodes_, losses_),
      corruption_(nodes_, {.beyond = plan.beyond,
                           .unproven = plan.unproven,
                           .snapshot_files = plan.snapshot_files}),
      random_(world.stream("faults")),
      restarts_(world.stream("restarts")),
      recoveries_(world.stream("recoveries")),
      replacements_(world.stream("replacements")),
      torn_ends_(world.stream("torn ends")) {
  for (const Kind& kind : kinds()) schedules_.push_back(world.stream(kind.name));
}

void SimNemesis::begin() {
  injecting_ = true;
  for (std::size_t kind = 0; kind < kinds().size(); ++kind) plan_next(kind, 0);
  if (plan_.wipe > Duration::zero()) replace_lost();
  if (plan_.placement > Duration::zero()) placement_.begin();
}

void SimNemesis::plan_next(std::size_t kind, std::uint64_t number) {
  const Duration mean = plan_.*kinds()[kind].mean;
  if (mean == Duration::zero()) return;
  const Duration pause = draw_between(schedules_[kind], mean / 2, mean + mean / 2);
  world_.queue.after(pause, [this, kind, number] {
    if (!injecting_) return;
    inject({.kind = kind, .number = number});
    plan_next(kind, number + 1);
  });
}

void SimNemesis::inject(InjectionId id) {
  if (plan_.only && !plan_.only->contains(id)) return;
  const Kind& kind = kinds()[id.kind];
  random_ = Random(world_.seed() + (id.number << 8U), kind.name);
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  injected_.push_back({.id = id, .what = kind.name, .at = world_.now(), .node = node.number()});
  world_.trace_event(TraceKind::kFault, node.number(), id.kind, id.number,
                     [&kind] { return std::string(kind.name); });
  (this->*kind.inject)(node);
}

void SimNemesis::end(std::size_t held) {
  injecting_ = false;
  network_.heal();
  CHECK(plan_.wipe == Duration::zero() || held == 0);
  if (!gone_.empty()) recreate_lost_nodes();
  if (plan_.changes_members()) churn_.restore();
  while (held_.size() < held) held_.insert(static_cast<HostNumber>(random_.below(nodes_.size())));
  for (SimNode* node : nodes_) {
    node->resume();
    node->set_pace({});
    node->clock().set_drift(0, world_.now());
    node->disk().clear_faults();
    end_resource_faults(*node);
    if (held_.contains(node->number())) disable_node(*node);
    if (node->state() == SimNode::State::kDown && !held_.contains(node->number())) node->start();
  }
}

void SimNemesis::disable_node(SimNode& node) {
  const raft::Options& raft = node.plan().raft;
  // Without PreVote, a node that receives nothing deposes every leader; without CheckQuorum, such a
  // node stays leader forever.
  const std::uint64_t ways = !raft.pre_vote ? 2 : raft.check_quorum ? 4 : 3;
  const std::uint64_t way = random_.below(ways);
  if (way == 0) {
    if (node.state() != SimNode::State::kDown) node.power_cut(draw_crash_model());
    return;
  }
  if (node.state() == SimNode::State::kDown) node.start();
  if (way == 1) return node.set_pace({.least = kNeverEnds, .most = kNeverEnds});
  for (const SimNode* other : nodes_) {
    if (other == &node) continue;
    Link& link = way == 2 ? network_.link(node.number(), other->number())
                          : network_.link(other->number(), node.number());
    link.cut = true;
  }
}

void SimNemesis::release() {
  if (!held_.empty()) network_.heal();
  for (const HostNumber number : std::exchange(held_, {})) {
    SimNode& node = *nodes_.at(number);
    // Its disk work in progress is discarded.
    if (node.state() != SimNode::State::kDown) node.power_cut(draw_crash_model());
    node.set_pace({});
    node.clock().set_drift(0, world_.now());
    end_resource_faults(node);
    if (node.state() == SimNode::State::kDown) node.start();
  }
}

Duration SimNemesis::draw_span(Random& random) const {
  return draw_between(random, plan_.duration_min, plan_.duration_max);
}

CrashModel SimNemesis::draw_crash_model() {
  constexpr std::array kSurvivals = {Survival::kNone, Survival::kAll, Survival::kRandom,
                                     Survival::kRandom};
  return {.data = kSurvivals.at(random_.below(kSurvivals.size())),
          .names = kSurvivals.at(random_.below(kSurvivals.size())),
          .tear_last_sector = random_.chance(1, 3)};
}

void SimNemesis::restart_later(SimNode& node) {
  const Duration wait = injecting_ ? draw_span(restarts_) : kMillisecond;
  world_.queue.after(wait, [this, &node] {
    if (node.state() != SimNode::State::kDown || held_.contains(node.number())) return;
    const bool loses = injecting_ && draw_chance(restarts_, plan_.lose_state_rate);
    if (loses && !stores_kept_.contains(node.number())) {
      ++world_.faults["state store lost"];
      node.lose_state_store();
    }
    if (injecting_ && draw_chance(restarts_, plan_.crash_in_recovery_rate)) {
      ++world_.faults["power cut in recovery"];
      node.disk().crash_at(node.disk().operations() + 1 + restarts_.below(60));
    }
    if (injecting_) fail_while_starting(node);
    if (ends_corrupted_.erase(node.number()) > 0 && injecting_) {
      corrupt_log_end(node, recoveries_);
    }
    if (injecting_) corrupt_before_torn(node);
    node.start();
  });
}

void SimNemesis::corrupt_log_end(SimNode& node, Random& random) {
  const std::string_view what = corruption_.corrupt_log_end(node, random);
  if (what.empty()) return;
  count_corruption(what);
  stores_kept_.insert(node.number());
}

void SimNemesis::corrupt_before_torn(SimNode& node) {
  // A node that needs a leader for repair must not be needed to elect one.
  const bool tolerable = plan_.snapshot_files && plan_.members == Duration::zero();
  if (plan_.corruption == Duration::zero() || !(plan_.beyond || tolerable)) return;
  // Corruption beyond the fault tolerance may destroy a group, so inject it only in some runs.
  if (!torn_ends_.chance(1, plan_.beyond ? 8 : 2)) return;
  count_corruption(corruption_.corrupt_before_torn(node, torn_ends_));
}

void SimNemesis::count_corruption(std::string_view what) {
  if (what.empty()) return;
  ++world_.faults[what];
  ++world_.faults[kCorruptionAtRest];
}

void SimNemesis::fail_while_starting(SimNode& node) {
  if (!draw_chance(recoveries_, plan_.error_in_recovery_rate)) return;
  ++world_.faults[kDiskErrorInRecovery];
  node.disk().fail(draw_disk_fault(recoveries_, 100));
}

void SimNemesis::cut_power(SimNode& node) {
  if (node.state() == SimNode::State::kDown) return;
  ++world_.faults["power cut"];
  node.power_cut(draw_crash_model());
  restart_later(node);
}

void SimNemesis::cut_power_in_call(SimNode& node) {
  if (node.state() == SimNode::State::kDown || node.disk().crashed()) return;
  ++world_.faults["power cut in a disk call"];
  node.disk().crash_at(node.disk().operations() + 1 + random_.below(40));
}

void SimNemesis::cut_all_power(SimNode& /*node*/) {
  ++world_.faults["power fails everywhere"];
  for (SimNode* node : nodes_) {
    const CrashModel crash_model = draw_crash_model();
    if (node->state() == SimNode::State::kDown) {
      // The process may already have exited; now the page cache is lost too.
      node->power_cut(crash_model);
      continue;
    }
    if (!node->disk().crashed()) {
      node->disk().crash_at(node->disk().operations() + 1 + random_.below(3));
    }
    const Duration wait = draw_between(random_, Duration::zero(), kBlackoutWithin);
    world_.queue.after(wait, [this, node, crash_model, life = node->lives()] {
      if (!injecting_ || node->lives() != life) return;
      node->power_cut(crash_model);
      restart_later(*node);
    });
  }
}

void SimNemesis::kill(SimNode& node) {
  if (node.state() == SimNode::State::kDown) return;
  ++world_.faults["process killed"];
  node.kill();
  restart_later(node);
}

void SimNemesis::stop(SimNode& node) {
  if (node.state() != SimNode::State::kServing || node.paused()) return;
  ++world_.faults["shutdown"];
  node.stop();
}

void SimNemesis::pause(SimNode& node) {
  if (node.state() == SimNode::State::kDown || node.paused()) return;
  ++world_.faults["pause"];
  node.pause();
  world_.queue.after(draw_span(), [&node] { node.resume(); });
}

void SimNemesis::depose(SimNode& /*node*/) {
  SimNode* const leader = churn_.draw_leader(random_);
  if (leader == nullptr) return;
  ++world_.faults["leader deposed"];
  const auto nodes = static_cast<HostNumber>(nodes_.size());
  std::vector<CutLink> cuts;
  for (HostNumber other = 0; other < nodes; ++other) {
    if (other == leader->number()) continue;
    cuts.push_back({.from = leader->number(), .to = other});
    cuts.push_back({.from = other, .to = leader->number()});
  }
  for (const CutLink& cut : cuts) network_.link(cut.from, cut.to).cut = true;
  // A change that will have to be rolled back.
  if (plan_.members > Duration::zero() && random_.chance(1, 2))
    (void)churn_.change(random_, leader);
  world_.queue.after(draw_span(), [this, cuts, deposed = leader->number()] {
    reconnect(cuts);
    SimNode* const next = injecting_ ? churn_.draw_leader(random_) : nullptr;
    if (next != nullptr && next->number() != deposed) cut_power(*next);
  });
}

void SimNemesis::change_members(SimNode& /*node*/) {
  SimNode* const leader = churn_.change(random_);
  if (random_.chance(1, 8)) churn_.request_invalid_change(random_);
  if (leader == nullptr || !random_.chance(1, 2)) return;
  // While the change is in progress.
  world_.queue.after(draw_between(random_, Duration::zero(), 100 * kMillisecond), [this, leader] {
    if (injecting_) cut_power(*leader);
  });
}

void SimNemesis::transfer(SimNode& /*node*/) { churn_.transfer(random_); }

void SimNemesis::slow_disk(SimNode& node) {
  ++world_.faults["slow disk"];
  DiskLatency pace;
  pace.least = draw_between(random_, Duration(500), 20 * kMillisecond);
  // Sometimes longer than an election.
  pace.most = pace.least + draw_between(random_, Duration::zero(),
                                        random_.chance(1, 3) ? 2 * kSecond : 200 * kMillisecond);
  node.set_pace(pace);
  world_.queue.after(draw_span(), [this, &node] {
    if (injecting_) node.set_pace(plan_.pace);
  });
}

DiskFault SimNemesis::draw_disk_fault(Random& random, std::uint64_t calls_max) const {
  constexpr std::array kOps = {DiskOp::kWrite,        DiskOp::kSync,          DiskOp::kAnyChange,
                               DiskOp::kRead,         DiskOp::kOpen,          DiskOp::kStat,
                               DiskOp::kRead,         DiskOp::kCreate,        DiskOp::kRename,
                               DiskOp::kRemove,       DiskOp::kSyncDirectory, DiskOp::kResize,
                               DiskOp::kMakeDirectory};
  constexpr std::array kFiles = {storage::kIdentityFileName,
                                 storage::kHardStateFileName,
                                 storage::kSnapshotFilesDirectoryName,
                                 storage::kSnapshotFilePartName,
                                 storage::kManifestName,
                                 ".seg"};
  DiskFault fault{.op = kOps.at(random.below(kOps.size())), .error = Errc::kIo};
  const std::string_view part = random.chance(1, 2) ? kFiles.at(random.below(kFiles.size())) : "";
  fault.path_part = plan_.disk_error_part.empty() ? part : plan_.disk_error_part;
  if (!fault.path_part.empty()) calls_max = random.chance(1, 2) ? 2 : 8;
  fault.nth = 1 + random.below(calls_max);
  return fault;
}

void SimNemesis::disk_error(SimNode& node) {
  if (node.state() != SimNode::State::kServing) return;
  ++world_.faults[kDiskError];
  node.disk().fail(draw_disk_fault(random_, 8));
}

void SimNemesis::corruption(SimNode& node) {
  // Half of the corruption is found at startup, the rest by reads.
  const bool up = node.state() != SimNode::State::kDown;
  const bool cut = up && random_.chance(1, 2);
  if (cut) node.power_cut(draw_crash_model());
  const auto injections = 1 + random_.below(3);
  for (std::uint64_t i = 0; i < injections; ++i) {
    count_corruption(corruption_.inject(node, random_));
  }
  if (cut) restart_later(node);
}

void SimNemesis::corrupt_files(SimNode& node) {
  const SimNode& other = *nodes_[random_.below(nodes_.size())];
  // A node that needs a leader for repair must not be needed to elect one.
  const bool all = plan_.snapshot_files && plan_.members == Duration::zero();
  const bool end = plan_.corruption > Duration::zero() && all && random_.chance(1, 3);
  // The snapshot file written at shutdown proves more than an older one.
  if (end && node.state() == SimNode::State::kServing && !node.paused()) {
    ends_corrupted_.insert(node.number());
    return node.stop();
  }
  const bool up = node.state() != SimNode::State::kDown;
  const bool cut = up && random_.chance(1, 2);
  if (cut) node.power_cut(draw_crash_model());
  if (end) {
    corrupt_log_end(node, random_);
    if (cut) restart_later(node);
    return;
  }
  const bool beyond = plan_.beyond && random_.chance(1, 2);
  const std::string_view what = beyond         ? corrupt_beyond_tolerance(node, other, random_)
                                : plan_.beyond ? corrupt_mirrored_file(node, random_)
                                               : corrupt_node_file(node, random_);
  if (beyond && !what.empty()) node.note_snapshot_files_corrupted();
  count_corruption(what);
  if (cut) restart_later(node);
}

void SimNemesis::wipe(SimNode& node) {
  if (!losses_.may_lose(node)) return;
  ++world_.faults["disk wiped"];
  const bool up = node.state() != SimNode::State::kDown;
  node.wipe(plan_.rejoin_mode);
  if (up) restart_later(node);
}

void SimNemesis::replace_lost() {
  world_.queue.after(draw_between(replacements_, Duration::zero(), kReplaceEvery), [this] {
    if (!injecting_) return;
    churn_.replace_lost(replacements_);
    replace_lost();
  });
}

void SimNemesis::lose_quorum(SimNode& /*node*/) {
  if (std::exchange(quorum_lost_, true)) return;
  std::vector<SimNode*> left = nodes_;
  std::vector<SimNode*> gone;
  while (gone.size() < left.size()) {
    const auto next = left.begin() + static_cast<std::ptrdiff_t>(random_.below(left.size()));
    gone.push_back(*next);
    left.erase(next);
  }
  for (SimNode* node : nodes_) node->power_cut(draw_crash_model());
  for (SimNode* node : left) end_resource_faults(*node);
  if (recover_from_lost_quorum(world_, left, random_)) {
    ++world_.faults["quorum lost"];
    gone_ = std::move(gone);
    const bool rejoins = random_.chance(1, 2);
    for (const SimNode* node : gone_) {
      if (!rejoins) held_.insert(node->number());
    }
    world_.queue.after(draw_span(), [this] {
      if (injecting_) recreate_lost_nodes();
    });
  }
  for (SimNode* node : nodes_) restart_later(*node);
}

void SimNemesis::recreate_lost_nodes() {
  for (SimNode* node : std::exchange(gone_, {})) {
    node->wipe(SimNode::RejoinMode::kAnotherMember);
    held_.erase(node->number());
    restart_later(*node);
  }
  churn_.restore();
}

void SimNemesis::jump_clock(SimNode& node) {
  ++world_.faults["wall clock jumped"];
  // 10 ms to about five minutes, either way.
  const Duration reach = 10 * kMillisecond * (std::int64_t{1} << random_.below(15));
  node.clock().jump_wall(draw_between(random_, -reach, reach));
}

void SimNemesis::drift_clock(SimNode& node) {
  ++world_.faults["clock drift"];
  // From a fifth to five times the true rate.
  const bool slow = random_.chance(1, 2);
  node.clock().set_drift(slow ? -static_cast<std::int64_t>(random_.below(800'000))
                              : static_cast<std::int64_t>(random_.below(4'000'000)),
                         world_.now());
}

void SimNemesis::partition(SimNode& node) {
  const auto nodes = static_cast<HostNumber>(nodes_.size());
  const std::vector<CutLink> cuts =
      draw_partition(random_, node.number(), nodes, static_cast<HostNumber>(network_.hosts()));
  if (cuts.empty()) return;
  ++world_.faults["partition"];
  for (const CutLink& cut : cuts) network_.link(cut.from, cut.to).cut = true;
  world_.queue.after(draw_span(), [this, cuts] { reconnect(cuts); });
}

// All links are healed at once at the end; links cut after that must stay cut.
void SimNemesis::reconnect(const std::vector<CutLink>& cuts) {
  if (!injecting_) return;
  for (const CutLink& cut : cuts) network_.link(cut.from, cut.to).cut = false;
}

void SimNemesis::clog(SimNode& node) {
  ++world_.faults["link clogged"];
  const auto other = static_cast<HostNumber>(random_.below(network_.hosts()));
  const bool out = random_.chance(1, 2);
  Link& link = out ? network_.link(node.number(), other) : network_.link(other, node.number());
  link.clogged_until = world_.now() + draw_span();
}

}  // namespace lignum::jepsen
