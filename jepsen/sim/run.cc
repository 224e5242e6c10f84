#include "jepsen/sim/run.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/checker/final_check.h"
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/safety_checks.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "jepsen/sim/nemesis/bootstrap_scenario.h"
#include "jepsen/sim/nemesis/buggify_plan.h"
#include "jepsen/sim/nemesis/clock_skew.h"
#include "jepsen/sim/nemesis/data_directory_rollback.h"
#include "jepsen/sim/nemesis/fitness_nemesis.h"
#include "jepsen/sim/nemesis/lifecycle_scenario.h"
#include "jepsen/sim/nemesis/membership_churn.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/nemesis/steady_fault_scenario.h"
#include "jepsen/sim/run_plan.h"
#include "jepsen/sim/workload/auth_workload.h"
#include "jepsen/sim/workload/backup_workload.h"
#include "jepsen/sim/workload/compaction_workload.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "jepsen/sim/workload/tier_workload.h"
#include "jepsen/sim/workload/upgrade_workload.h"
#include "jepsen/sim/workload/workload.h"
#include "net/peer/peer_message.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

namespace {

// Clients have timed out by then, so no request is in flight.
constexpr Duration kDrainMax = 60 * kSecond;
constexpr Duration kSetupMax = 60 * kSecond;
// A backup that is in progress prolongs the faults, but the load by no more than this. Otherwise
// the logs could grow beyond what a new replica can copy within the plan's recovery time.
constexpr Duration kLoadOverrunMax = 30 * kSecond;
// The time to request, read, send and store one snapshot chunk, without faults.
constexpr Duration kChunkRoundTripMax = 10 * kMillisecond;

void add_violation(const World& world, RunReport& report) {
  const auto& violation = world.violation();
  if (!violation) return;
  report.verdict = violation->verdict;
  report.ended = violation->at;
  const Duration at = violation->at.time_since_epoch();
  report.what =
      fmt::format("at {}.{:06} s: {}", at / kSecond, to_micros(at % kSecond), violation->what);
}

// Runs in a separate world.
void run_scenario(const RunPlan& plan, const CopyableFunction<void(World&)>& play,
                  std::FILE* trace_output, RunReport& report) {
  World world(plan.seed, trace_output);
  play(world);
  report.trace_hash = report.trace_hash * 31 + world.trace.hash();
  report.simulated += world.elapsed();
  report.steps += world.queue.steps();
  for (const auto& [fault, count] : world.faults) report.faults[fault] += count;
  add_violation(world, report);
}

class Run final : public NodeObserver {
 public:
  Run(const RunPlan& plan, std::FILE* trace_output)
      : plan_(plan),
        world_(plan.seed, trace_output),
        buggify_plan_(world_, plan.buggify_points),
        network_(world_, plan.nodes + plan.workload.users + plan.workload.resuming_readers +
                             (plan.workload.kafka ? KafkaPlan::kHosts : 0)),
        checks_(world_),
        workload_(std::make_unique<Workload>(world_, network_, plan.nodes, plan.workload)) {
    for (HostNumber number = 0; number < plan.nodes; ++number) {
      nodes_.push_back(std::make_unique<SimNode>(world_, network_, number, plan.node, *this));
    }
    checks_.watch(all_nodes());
    // After running out of descriptors a replica may have to reopen its log, as after corruption.
    if (plan.faults.corruption > Duration::zero() || plan.faults.fd_exhaustion > Duration::zero()) {
      checks_.expect_corruption(plan.faults.beyond);
    }
    if (plan.faults.placement > Duration::zero()) checks_.expect_moves();
    faults_ = std::make_unique<SimNemesis>(world_, network_, all_nodes(), plan.faults);
    clocks_ = std::make_unique<ClockSkewNemesis>(world_, all_nodes(), plan.clock_skew);
    verdicts_ = std::make_unique<FitnessNemesis>(world_, all_nodes());
    promotions_ = std::make_unique<LeaderPromoter>(world_, all_nodes());
    auth_workload_ = std::make_unique<AuthWorkload>(world_, all_nodes(), *workload_);
    if (plan.workload.compacts) {
      compaction_ = std::make_unique<CompactionWorkload>(
          world_, all_nodes(), [this]() -> SimClient& { return workload_->shared_client(); },
          plan.faults.clock_jump == Duration::zero() &&
              plan.faults.clock_drift == Duration::zero());
    }
    if (plan.upgrades && plan.faults.placement > Duration::zero()) {
      upgrades_ = std::make_unique<UpgradeWorkload>(
          world_, all_nodes(), [this](SimNode& node) { faults_->restart_later(node); });
    }
    if (plan.moves > Duration::zero()) {
      moves_ = std::make_unique<ShardMoveWorkload>(world_, network_, all_nodes(), plan.moves);
    } else if (plan.workload.erases || plan.workload.grows || plan.workload.kafka ||
               plan.workload.waiting_deletions) {
      // A follower that purges asks its leader for a new entry, shard 0 reports a growth, a
      // broker requests producer IDs, and a lower limit is compared with the shards.
      internal_client_ = std::make_unique<SimInternalClient>(world_, network_, all_nodes());
    }
    if (!plan.backups) return;
    if (plan.tier) {
      constexpr std::size_t kFrameBytes = 200;
      tier_ = std::make_unique<TierWorkload>(world_, all_nodes(),
                                             plan.workload.value_bytes_max / 2 + kFrameBytes);
    }
    backups_ = std::make_unique<BackupWorkload>(world_, all_nodes(), *workload_,
                                                plan.moves > Duration::zero(), compaction_.get(),
                                                tier_.get());
  }

  RunReport execute() {
    play();
    // Collected before the world is destroyed, because its queued events refer to these.
    RunReport report{.seed = plan_.seed,
                     .verdict = Verdict::kClean,
                     .what = {},
                     .trace_hash = world_.trace.hash(),
                     .simulated = world_.elapsed(),
                     .steps = world_.queue.steps(),
                     .counts = workload_->counts(),
                     .snapshots = checks_.counts().snapshots,
                     .faults = world_.faults,
                     .buggify_points = buggify_plan_.fired(),
                     .injected = faults_->injected(),
                     .ended = world_.now()};
    add_violation(world_, report);
    return report;
  }

  void on_settled(SimNode& node) override {
    checks_.observe(node);
    workload_->observe(node);
    if (tier_) tier_->observe(node);
    if (moves_) moves_->observe(node);
    if (upgrades_) upgrades_->observe(node);
  }
  void on_send(SimNode& node, const net::PeerMessage& message) override {
    checks_.on_send(node, message);
  }
  void on_down(SimNode& node) override { faults_->restart_later(node); }
  void on_refused(SimNode& node, const std::string& why) override {
    if (plan_.faults.beyond) return;
    world_.violate(Verdict::kSafety, fmt::format("node {} does not start: {}", node.number(), why));
  }
  // A crash alone never corrupts synced data.
  void on_repairing(SimNode& node, std::size_t groups) override {
    if (plan_.faults.corruption > Duration::zero() || node.disk().faults_injected() > 0) return;
    world_.violate(Verdict::kSafety,
                   fmt::format("node {} reports {} logs as corrupt, but no corruption was injected",
                               node.number(), groups));
  }
  void on_joining(SimNode& node) override { faults_->placement().join(node); }

 private:
  // Runs until `done`. Returns false if `until` is reached or a violation occurs.
  bool steps(MonotonicTime until, const CopyableFunction<bool()>& done) {
    while (!done()) {
      if (world_.violation()) return false;
      const auto next = world_.queue.next();
      if (!next || *next > until) return false;
      world_.queue.step();
    }
    return true;
  }
  bool wait(Duration span) {
    bool passed = false;
    world_.queue.after(span, [&passed] { passed = true; });
    return steps(world_.now() + span + Duration(1), [&passed] { return passed; });
  }
  void phase(std::uint64_t number, const char* name) {
    world_.trace_event(TraceKind::kPhase, 0, number, 0, [name] { return std::string(name); });
  }
  void late(const std::string& what) {
    if (!world_.violation()) world_.violate(Verdict::kLiveness, what);
  }

  // The others join later.
  void start_first_nodes() {
    for (const auto& node : nodes_) {
      if (!node->has_identity()) continue;
      faults_->fail_while_starting(*node);
      node->start();
    }
  }

  void set_link_conditions(const LinkConditions& link_conditions) {
    for (HostNumber from = 0; from < network_.hosts(); ++from) {
      for (HostNumber to = 0; to < network_.hosts(); ++to)
        network_.link(from, to).link_conditions = link_conditions;
    }
  }

  void play() {
    phase(1, "setup");
    clocks_->apply_permanent_skew();
    start_first_nodes();
    workload_->begin();
    if (!steps(MonotonicTime(kSetupMax), [this] { return workload_->running(); })) {
      return late("the streams could not be created");
    }
    phase(2, "fire");
    set_link_conditions(plan_.link_conditions);
    for (const auto& node : nodes_) node->set_pace(plan_.faults.pace);
    faults_->begin();
    clocks_->begin();
    verdicts_->begin(plan_.faults.verdicts);
    promotions_->begin();
    // Permissions are guaranteed only as long as the metadata group survives.
    if (!plan_.faults.beyond) auth_workload_->begin();
    if (moves_) moves_->begin();
    if (upgrades_) upgrades_->begin();
    if (compaction_) compaction_->begin();
    if (tier_) tier_->begin(/*tiers_streams=*/true);
    if (backups_) {
      world_.queue.after(plan_.fault_duration + kLoadOverrunMax, [this] { stop_load(); });
      backups_->make_until(world_.now() + plan_.fault_duration);
      if (world_.violation()) return;
    } else if (!wait(plan_.fault_duration)) {
      return;
    }
    recover();
  }

  void stop_load() {
    if (std::exchange(load_stopped_, true)) return;
    workload_->quiet();
    if (compaction_) compaction_->quiet();
  }

  // Ends the faults, and checks that the cluster recovers.
  void recover() {
    phase(3, "calm");
    stop_load();
    buggify_plan_.end();
    clocks_->end();
    verdicts_->end();
    promotions_->end();
    auth_workload_->end();
    if (tier_) tier_->end();
    if (moves_) moves_->end();
    if (upgrades_) upgrades_->end();
    faults_->end(plan_.held_down);
    set_link_conditions({});
    if (plan_.faults.beyond) {
      faults_->release();
      return play_rest();
    }
    bool probed = false;
    workload_->probe([&probed] { probed = true; });
    if (!steps(world_.now() + plan_.recovery_time_max, [&probed] { return probed; })) {
      return late("not every shard takes appends after everything was healed");
    }
    faults_->release();
    if (!steps(MonotonicTime::max(), [this] { return workload_->kafka_idle(); })) {
      return late("the Kafka clients have stopped before they settled");
    }
    if (!steps(world_.now() + kDrainMax, [this] { return workload_->idle(); })) {
      return late("an append has neither a reply nor a deadline");
    }
    if (!compact() || !rest()) return;
    if (!together() || !change_permissions_phase() || !finalize() || !replace()) return;
    if (plan_.faults.corruption > Duration::zero() && !heal()) return;
    if (!settle_tier()) return;
    if (plan_.workload.erases && !purge()) return;
    audit();
  }

  // The compacted stream must become readable, and shrink to the newest record of each key.
  bool compact() {
    if (!compaction_) return true;
    // A backup may have failed to end its pause of compactions, which then lasts for minutes.
    const bool done = steps(world_.now() + kDrainMax + plan_.recovery_time_max,
                            [this] { return compaction_->settled(!plan_.backups); });
    compaction_->stop();
    if (!done) late("the compacted stream cannot be read, or is not compacted");
    return done;
  }

  // Backups must succeed again, and remove garbage and erased records from the store.
  bool settle_tier() {
    if (!tier_) return true;
    if (!backups_->settle_tier()) return false;
    const auto batches = tier_->checker().published_batches();
    if (!batches) late("coverage: " + batches.error().message());
    const auto has_erased = [this](const Entry& batch) {
      return workload_->has_erased_record(batch.payload.bytes());
    };
    if (batches && std::ranges::any_of(*batches, has_erased))
      late("the tier still has an erased record");
    return !world_.violation() && together();
  }

  // Every node must remove the erased records from its disk (invariant E3).
  bool purge() {
    return poll(kDrainMax + plan_.recovery_time_max, [this] { return unpurged(); });
  }

  // An upgrade must be able to complete.
  bool finalize() {
    if (!upgrades_) return true;
    return poll(plan_.recovery_time_max, [this] { return upgrades_->complete(); }) && together();
  }

  // Calls `missing` once a second until it returns an empty text. After `limit`, that text is a
  // violation.
  bool poll(Duration limit, const CopyableFunction<std::string()>& missing) {
    std::string left;
    MonotonicTime next_check;
    const auto done = [&] {
      if (world_.now() < next_check) return false;
      next_check = world_.now() + kSecond;
      left = missing();
      return left.empty();
    };
    if (steps(world_.now() + limit, done)) return true;
    late(left);
    return false;
  }

  // Returns what keeps purge() waiting, or an empty text.
  std::string unpurged() {
    if (const auto found = apart()) return found->describe();
    for (const auto& node : nodes_) {
      for (const server::Replica* replica : node->host()->replicas()) {
        if (replica->log_cleaning().purge_backlog().segments == 0) continue;
        return fmt::format("node {}, group {}: a purge does not end", node->number(),
                           replica->group().value());
      }
      for (const auto& file : node->disk().files()) {
        const auto decompressed = decompressed_segment(node->disk(), file.path);
        if (!decompressed) {
          return fmt::format("node {}: {} cannot be searched for erased records: {}",
                             node->number(), file.path, decompressed.error().message());
        }
        if (!workload_->has_erased_record(node->disk().contents(file.path)) &&
            !workload_->has_erased_record(*decompressed))
          continue;
        return fmt::format("node {}: {} still has an erased record", node->number(), file.path);
      }
    }
    return {};
  }

  // All clients have left. Every count of pending work must fall to zero; parked reads wait for
  // their deadlines.
  bool rest() {
    workload_->finish();
    std::string left;
    MonotonicTime next_check;
    const auto nothing_left = [&] {
      if (world_.now() < next_check) return false;
      next_check = world_.now() + 100 * kMillisecond;
      left.clear();
      for (const auto& node : nodes_) {
        const std::string work = node->pending_counts();
        if (!work.empty()) left = fmt::format("node {}, {}", node->number(), work);
      }
      return left.empty();
    };
    if (steps(world_.now() + kDrainMax, nothing_left)) return true;
    late(left + ", although no request is pending");
    return false;
  }

  // Waits until every replica has applied what every other has.
  bool together() {
    const MonotonicTime deadline = world_.now() + plan_.recovery_time_max + transfer_allowance();
    if (steps(deadline, [this] { return !apart(); })) return true;
    if (const auto found = apart()) late(found->describe());
    return false;
  }

  // With the smallest chunk size, a snapshot transfer takes one round trip per log entry, so its
  // duration depends on the length of the run.
  [[nodiscard]] Duration transfer_allowance() const {
    if (plan_.node.snapshot_chunk_bytes > 1) return Duration::zero();
    Index longest{};
    for (const auto& node : nodes_) {
      if (node->state() != SimNode::State::kServing) continue;
      for (const server::Replica* replica : node->host()->replicas()) {
        longest = std::max(longest, replica->applied().index);
      }
    }
    return static_cast<std::int64_t>(longest.value()) * kChunkRoundTripMax;
  }

  // Everything is healed, so a permission change must soon take effect on all nodes.
  bool change_permissions_phase() {
    auth_workload_->settle();
    if (!steps(world_.now() + plan_.recovery_time_max,
               [this] { return auth_workload_->settled(); })) {
      late("the permissions of a user cannot be changed");
      return false;
    }
    const auto lives = [this] {
      std::uint64_t sum = 0;
      for (const auto& node : nodes_) sum += node->lives();
      return sum;
    };
    const std::uint64_t before = lives();
    const bool known =
        steps(world_.now() + kSecond, [this] { return auth_workload_->known_everywhere(); });
    // The last disk fault may only take effect now.
    if (!known && lives() == before) {
      late("a permission change has not reached every node after 1 s");
      return false;
    }
    return together();
  }

  // With automatic placement, a node that stays down is replaced, and gets new replicas when it
  // returns.
  bool replace() {
    if (plan_.faults.placement == Duration::zero()) return true;
    SimNode& node = *nodes_[world_.stream("away").below(nodes_.size())];
    faults_->hold_down(node);
    if (!steps(world_.now() + plan_.recovery_time_max,
               [&] { return faults_->placement().replaced(node); })) {
      late(fmt::format("node {} is down and has not been replaced", node.number()));
      return false;
    }
    faults_->release();
    return together();
  }

  // One more restart of all nodes finds the corruption that startup detects; reads find the rest.
  bool heal() {
    // All replicas have applied the same entries, and must reach that point again.
    std::map<GroupId, Index> before;
    for (const server::Replica* replica : nodes_.front()->host()->replicas()) {
      before[replica->group()] = replica->applied().index;
    }
    for (const auto& node : nodes_) {
      node->kill();
      node->start();
    }
    std::string where;
    MonotonicTime next_check;
    const auto whole = [&] {
      if (world_.now() < next_check) return false;
      next_check = world_.now() + kSecond;
      if (const auto found = apart()) {
        where = found->describe();
        return false;
      }
      const auto behind = [&before](const server::Replica* replica) {
        return replica->applied().index < before[replica->group()];
      };
      if (std::ranges::any_of(nodes_.front()->host()->replicas(), behind)) {
        where = "a group has not reapplied its entries after a restart";
        return false;
      }
      return faults_->healed(where);
    };
    if (!steps(world_.now() + 2 * plan_.recovery_time_max, whole)) late(where);
    return !world_.violation();
  }

  // A replica that lags behind the others or whose members are not the current nodes; or, without a
  // group, a node that does not serve all groups. Valid until the next step.
  struct Apart {
    HostNumber node = 0;
    std::optional<GroupId> group{};
    const server::Replica* halted = nullptr;
    // See PlacementWorkload::unfinished() and ShardMoveWorkload::unfinished().
    std::string unfinished{};
    // The replica holds a shard of a deleted stream.
    bool leaks = false;
    // True if, as far as the replica knows, the voters are exactly the current nodes.
    bool is_voter_set_current = true;
    Index applied{};
    Index others{};
    [[nodiscard]] std::string describe() const {
      if (halted != nullptr) {
        return fmt::format("node {}: {}", node, halted->refusal().describe());
      }
      if (!unfinished.empty()) return unfinished;
      if (!group) return fmt::format("node {} does not serve every group", node);
      if (leaks) {
        return fmt::format("node {}, group {}: a shard of a deleted stream is left", node,
                           group->value());
      }
      if (!is_voter_set_current) {
        return fmt::format("node {}, group {}: the voters are not exactly the current nodes", node,
                           group->value());
      }
      return fmt::format("node {}, group {}: applied {}, others {}", node, group->value(),
                         applied.value(), others.value());
    }
  };

  bool is_voter_set_current(const server::Replica& replica) const {
    if (!plan_.faults.changes_members()) return true;
    raft::Membership all;
    all.recovery = replica.core().membership().recovery;
    for (const auto& node : nodes_) all.voters.push_back(node->self());
    return replica.core().membership() == all;
  }

  std::string unfinished() const {
    std::string left = plan_.faults.placement > Duration::zero() ? faults_->placement().unfinished()
                                                                 : std::string();
    return left.empty() && moves_ ? moves_->unfinished() : left;
  }
  bool lacks_groups(std::size_t replicas) const {
    return plan_.faults.placement == Duration::zero() && replicas != plan_.node.data_groups + 1;
  }

  static bool is_opening_group(SimNode& node) {
    const auto hosted_groups = node.host()->router().hosted_groups();
    return std::ranges::any_of(*hosted_groups,
                               [](const auto& entry) { return entry.second->group() == nullptr; });
  }

  std::optional<GroupId> leaking(SimNode& node) const {
    const std::set<StreamId> deleted = workload_->deleted_streams();
    if (deleted.empty()) return std::nullopt;
    const auto hosted_groups = node.host()->router().hosted_groups();
    for (const auto& [group, hosted_group] : *hosted_groups) {
      for (const auto& [key, shard] : hosted_group->data()->state().shards()) {
        if (deleted.contains(key.stream)) return group;
      }
    }
    return std::nullopt;
  }

  // Returns nullopt if all replicas have applied the same entries.
  std::optional<Apart> apart() {
    if (std::string left = unfinished(); !left.empty()) return Apart{.unfinished = std::move(left)};
    std::map<GroupId, Index> applied;
    for (const auto& node : nodes_) {
      if (node->state() != SimNode::State::kServing) return Apart{.node = node->number()};
      const auto replicas = node->host()->replicas();
      if (lacks_groups(replicas.size()) || is_opening_group(*node)) {
        return Apart{.node = node->number()};
      }
      const auto halted = std::ranges::find_if(replicas, &server::Replica::halted);
      if (halted != replicas.end()) return Apart{.node = node->number(), .halted = *halted};
      for (const server::Replica* replica : replicas) {
        if (!is_voter_set_current(*replica)) {
          return Apart{
              .node = node->number(), .group = replica->group(), .is_voter_set_current = false};
        }
        const Index own = replica->applied().index;
        const auto [other, first] = applied.try_emplace(replica->group(), own);
        if (first || other->second == own) continue;
        return Apart{.node = node->number(),
                     .group = replica->group(),
                     .applied = own,
                     .others = other->second};
      }
      if (const auto group = leaking(*node)) {
        return Apart{.node = node->number(), .group = group, .leaks = true};
      }
    }
    return std::nullopt;
  }

  // Surviving groups must keep serving; groups corrupted beyond the fault tolerance may stay
  // halted.
  void play_rest() {
    const MonotonicTime until = world_.now() + plan_.recovery_time_max;
    (void)steps(until, [this, until] { return world_.now() >= until; });
    if (world_.violation()) return;
    if (!steps(world_.now() + kDrainMax, [this] { return workload_->idle(); })) {
      return late("an append has neither a reply nor a deadline");
    }
    phase(4, "audit");
    workload_->finish();
    FinalCheck(world_, *workload_, all_nodes(), plan_.faults.corruption > Duration::zero())
        .check_remaining();
  }

  void audit() {
    phase(4, "audit");
    workload_->finish();
    for (const auto& node : nodes_) {
      if (node->state() != SimNode::State::kServing) return late("a node does not serve");
    }
    FinalCheck(world_, *workload_, all_nodes(), plan_.faults.corruption > Duration::zero(),
               tier_ ? &tier_->checker().repository() : nullptr)
        .check_all();
  }

  [[nodiscard]] std::vector<SimNode*> all_nodes() const {
    std::vector<SimNode*> all;
    all.reserve(nodes_.size());
    for (const auto& node : nodes_) all.push_back(node.get());
    return all;
  }

  const RunPlan& plan_;
  // The world is destroyed last, because the actors refer to it.
  World world_;
  BuggifyPlan buggify_plan_;
  SimNetwork network_;
  SafetyChecks checks_;
  // Nodes and clients hold callbacks into these two.
  std::unique_ptr<CompactionWorkload> compaction_;
  std::unique_ptr<TierWorkload> tier_;
  std::vector<std::unique_ptr<SimNode>> nodes_;
  std::unique_ptr<Workload> workload_;
  std::unique_ptr<SimNemesis> faults_;
  std::unique_ptr<ClockSkewNemesis> clocks_;
  std::unique_ptr<FitnessNemesis> verdicts_;
  std::unique_ptr<LeaderPromoter> promotions_;
  std::unique_ptr<AuthWorkload> auth_workload_;
  std::unique_ptr<ShardMoveWorkload> moves_;
  std::unique_ptr<UpgradeWorkload> upgrades_;
  std::unique_ptr<SimInternalClient> internal_client_;
  std::unique_ptr<BackupWorkload> backups_;
  bool load_stopped_ = false;
};

}  // namespace

RunReport run_plan(const RunPlan& plan, std::FILE* trace_output) {
  RunReport report{.seed = plan.seed};
  const auto then = [&](bool wanted, const CopyableFunction<void(World&)>& play) {
    if (wanted && report.verdict == Verdict::kClean) run_scenario(plan, play, trace_output, report);
  };
  if (plan.only_steady_faults) {
    then(true, play_steady_faults);
    return report;
  }
  if (!plan.only_lifecycle) {
    report = Run(plan, trace_output).execute();
    then(plan.rolls_back, [&](World& world) { DataDirectoryRollback(world, plan.node).play(); });
    then(plan.bootstraps, [&](World& world) { BootstrapScenario(world, plan.node).play(); });
    then(plan.steady_faults, play_steady_faults);
  }
  then(plan.lifecycle || plan.only_lifecycle, [&](World& world) {
    LifecycleScenario(world, {.tier = plan.tier, .gossips = plan.node.gossips}).play();
  });
  return report;
}

}  // namespace lignum::jepsen
