#include "server/service/balancer.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/proto/commands.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/meta/meta_group.h"
#include "server/group/meta/replica_allocator.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/node_fitness.h"
#include "server/service/dispatch.h"
#include "server/service/load_measurement.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/move_table.h"
#include "server/state/meta/placement.h"
#include "server/state/meta/shard_balance.h"
#include "storage/format/feature_level.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

constexpr Duration kPropose = 10 * kSecond;
// Chosen so that planned and completed moves fit into one reply.
constexpr std::size_t kStepsShownMax = 300;

void propose_move(MetaGroup& meta, const net::StreamRoute& stream, ShardNumber shard, GroupId to,
                  const std::string& reason, const Now& now) {
  // If it fails, the next tick decides again.
  meta.change_moves(encode_plan_move(stream, shard, to, reason), now.monotonic + kPropose,
                    [](const std::expected<Done, Refusal>& /*outcome*/) {});
}

void accept_disk_limit(const ClusterLoad& load, const Router& router, MetaGroup& meta) {
  const auto limit = load.disk_limit_to_accept(router.metadata().accepted_disk_limit());
  if (!limit || router.metadata().feature_level() < kAcceptedLimitLevel) return;
  schema::MetaCommand command;
  command.set_accept_disk_limit(*limit);
  // If it fails, the next measurement decides again.
  meta.execute(payload_of(command), router.now().monotonic + kPropose,
               [](const std::expected<Done, Refusal>& /*outcome*/) {});
}

double fill_of(const wire::NodeLoad& node) {
  if (node.disk_bytes() == 0) return 0;
  return static_cast<double>(node.disk_used_bytes()) / static_cast<double>(node.disk_bytes());
}

DiskUsage disks_of(const ClusterLoad& load, bool relieve_full_disks) {
  DiskUsage disks{.nodes = {},
                  .group_bytes = {},
                  .relieve_full_disks = relieve_full_disks,
                  .complete = load.missing.empty()};
  for (const wire::NodeLoad& node : load.nodes) {
    std::uint64_t other = node.disk_used_bytes();
    for (const wire::ReplicaLoad& replica : node.replicas()) {
      std::uint64_t& largest = disks.group_bytes[GroupId(replica.group())];
      largest = std::max(largest, replica.disk_bytes());
      other -= std::min(other, replica.disk_bytes());
    }
    const NodeId id(node.node());
    disks.nodes[id] = {.node = id, .disk_bytes = node.disk_bytes(), .other_bytes = other};
  }
  return disks;
}

bool may_move(const net::RoutingTable& table, ShardKey shard, WallTime now) {
  const net::StreamRoute* const stream = table.find(shard);
  if (stream == nullptr) return false;
  const std::vector<net::Section> sections = stream->sections(shard.shard);
  if (!check_move(*stream, shard.shard, sections.back().group, table.groups())) return false;
  return sections.back().number == 0 ||
         now - sections.back().listed >=
             Balancer::kCooldown * (std::int64_t{1} << (sections.size() - 1));
}

std::string rate_text(double load) { return human_bytes(static_cast<std::uint64_t>(load)) + "/s"; }

std::string span_text(int measurements) {
  return human_duration(
      std::chrono::milliseconds(to_millis(measurements * Balancer::kMeasureInterval)));
}

void add_disk_warnings(const ClusterLoad& load, bool on, wire::BalanceState& state) {
  for (const wire::NodeLoad& node : load.nodes) {
    const double fill = fill_of(node);
    if (fill <= Balancer::kDiskFillMax) continue;
    state.add_warnings(fmt::format(
        "the disk of node {} is {:.0f} % full: its groups take no shards{}", node.node(),
        100 * fill,
        on && fill > kDiskHigh ? ", and its replicas move to other nodes that have free space"
                               : ""));
  }
}

}  // namespace

void Balancer::on_tick(const ServiceContext& context) {
  context.router.on_meta([this, &context](MetaGroup& meta) { tick(context, meta); });
}

void Balancer::tick(const ServiceContext& context, MetaGroup& meta) {
  meta.allocator().expect_disks();
  const Term term = meta.replica().admitting() ? meta.replica().core().term() : Term();
  if (term != state_.term) {
    state_ = {.term = term};
    const MutexLock lock(mutex_);
    advice_.clear();
  }
  const Now now = context.router.now();
  const auto table = context.router.table();
  const std::size_t before = std::exchange(groups_, table->groups().size());
  if (before != 0 && before < groups_) spread_until_ = now.monotonic + kSpreadPeriod;
  // Until the new groups are ready, a quiet shard could only use up its move on an old one.
  const bool spreads = now.monotonic < spread_until_ &&
                       std::ranges::all_of(group_weights(*table), &GroupWeight::may_give);
  load_min_ = spreads ? 0 : kLoadMin;
  if (term == Term()) return;
  if (now.monotonic >= state_.next_measure) {
    // Ticks may come a little early.
    state_.next_measure = now.monotonic + kMeasureInterval - kMeasureInterval / 20;
    measure_cluster(context, {}, {}, [this, &context, term](ClusterLoad load) {
      context.router.on_meta([this, &context, term, load = std::move(load)](MetaGroup& leader) {
        if (term == state_.term) note(load, context, leader);
      });
    });
  }
  if (now.monotonic < state_.next_move) return;
  state_.next_move = state_.next_measure;
  const bool planned = expire_plans(*table, now, meta);
  if (!meta.moves().balance_on() || !blockers().empty()) return;
  const auto& done = meta.moves().moves();
  if (planned ||
      (!done.empty() && std::chrono::abs(now.wall - done.back().time) < kPause * 3 / 4)) {
    state_.next_move = now.monotonic;
    return;
  }
  const std::vector<BalanceStep> steps = plan(*table, now.wall, 1);
  state_.in_progress = !steps.empty();
  if (steps.empty()) return;
  const BalanceStep& step = steps.front();
  propose_move(meta, *table->find(step.shard), step.shard.shard, step.to, step.reason, now);
  state_.next_move = now.monotonic + kPause * 3 / 4;
}

bool Balancer::expire_plans(const net::RoutingTable& table, const Now& now, MetaGroup& meta) {
  bool planned = false;
  for (const net::StreamRoute* const stream : table.streams()) {
    for (const auto& [shard, moved] : stream->moved) {
      if (!moved.plan) continue;
      planned = true;
      if (std::chrono::abs(now.wall - moved.plan->since) < kPlanTimeout) continue;
      propose_move(meta, *stream, shard, moved.sections.back().group, {}, now);
    }
  }
  return planned;
}

void Balancer::note(ClusterLoad load, const ServiceContext& context, MetaGroup& meta) {
  meta.allocator().set_disks(disks_of(load, meta.moves().balance_on() && load.missing.empty()));
  accept_disk_limit(load, context.router, meta);
  // An unfit leader throttles its groups, which would then look idle and receive more shards. This
  // comes after the disks are reported, because replicas must still leave a full one.
  for (const auto& [group, leader] : load.leaders()) {
    if (context.router.fitness().rank_of(leader) == kRankFit) continue;
    load.missing.push_back(fmt::format("node {} is unhealthy or cordoned, but still leads group {}",
                                       leader.value(), group.value()));
    break;
  }
  if (load.missing.empty()) average(load);
  state_.last = std::move(load);
  state_.next_move = {};
  const bool busy =
      std::ranges::any_of(group_weights(*context.router.table()),
                          [](const GroupWeight& group) { return group.load >= kLoadMin; });
  std::vector<NodeProblem> advice;
  for (const auto& problem :
       {state_.growth.on_load(context, state_.last, busy, meta), find_overloaded_shard(context)}) {
    if (problem) advice.push_back(*problem);
  }
  const MutexLock lock(mutex_);
  advice_ = std::move(advice);
}

std::optional<NodeProblem> Balancer::find_overloaded_shard(const ServiceContext& context) const {
  const auto busiest =
      std::ranges::max_element(state_.shards, {}, [](const auto& each) { return each.second; });
  if (busiest == state_.shards.end() || state_.measurements < kMeasurementsMin) return std::nullopt;
  const double load = busiest->second / state_.weight;
  const auto table = context.router.table();
  const net::StreamRoute* const stream = table->find(busiest->first.stream);
  if (stream == nullptr || load <= context.info.growth_policy().shard_load_max) return std::nullopt;
  // Only administrators see the detail, which names a stream.
  return NodeProblem{
      .code = "too_few_shards",
      .text = fmt::format("one shard takes {}", rate_text(load)),
      .detail = fmt::format("{} has {} shards", stream->name, stream->shards.size())};
}

std::vector<NodeProblem> Balancer::advice() const {
  const MutexLock lock(mutex_);
  return advice_;
}

void Balancer::average(const ClusterLoad& load) {
  const double retained = std::exp2(-to_seconds(kMeasureInterval) / to_seconds(kHalfLife));
  for (auto& [shard, sum] : state_.shards) sum *= retained;
  for (auto& [group, sum] : state_.others) sum *= retained;
  state_.weight = state_.weight * retained + 1;
  // Drop shards that average less than one byte per second.
  std::erase_if(state_.shards, [this](const auto& each) { return each.second < state_.weight; });
  for (const auto& [shard, rate] : load.shards()) state_.shards[shard] += load_of(rate);
  for (const wire::NodeLoad& node : load.nodes) {
    for (const wire::ReplicaLoad& replica : node.replicas()) {
      state_.others[GroupId(replica.group())] += load_of(replica.others());
    }
  }
  state_.measurements = std::min(state_.measurements + 1, kMeasurementsMin);
}

std::vector<std::string> Balancer::blockers() const {
  std::vector<std::string> found = state_.last.missing;
  if (!found.empty()) return found;
  if (state_.measurements < kMeasurementsMin) {
    found.push_back(fmt::format("it has measured the load for {} of {}",
                                span_text(state_.measurements), span_text(kMeasurementsMin)));
  }
  return found;
}

std::vector<GroupWeight> Balancer::group_weights(const net::RoutingTable& table) const {
  std::set<GroupId> ready;
  std::set<GroupId> cramped;
  for (const wire::NodeLoad& node : state_.last.nodes) {
    for (const wire::ReplicaLoad& replica : node.replicas()) {
      if (replica.leads() && !replica.copying()) ready.emplace(replica.group());
      if (fill_of(node) > kDiskFillMax) cramped.emplace(replica.group());
    }
  }
  std::map<GroupId, double> sums = state_.others;
  for (const auto& [shard, sum] : state_.shards) {
    if (const auto group = table.group_of(shard)) sums[*group] += sum;
  }
  std::vector<GroupWeight> groups;
  groups.reserve(table.groups().size());
  for (const GroupId group : table.groups()) {
    groups.push_back({.group = group,
                      .load = sums[group] / std::max(1.0, state_.weight),
                      .may_give = ready.contains(group),
                      .may_take = ready.contains(group) && !cramped.contains(group)});
  }
  return groups;
}

std::vector<BalanceStep> Balancer::plan(const net::RoutingTable& table, WallTime now,
                                        std::size_t steps_max) const {
  std::vector<ShardWeight> movable;
  for (const auto& [shard, sum] : state_.shards) {
    const auto group = table.group_of(shard);
    if (!group || !may_move(table, shard, now)) continue;
    movable.push_back({.shard = shard, .group = *group, .load = sum / state_.weight});
  }
  return plan_balance(group_weights(table), movable, state_.in_progress, steps_max, load_min_);
}

std::string Balancer::why_no_move(const net::RoutingTable& table) const {
  const std::vector<GroupWeight> groups = group_weights(table);
  if (groups.size() < 2) return "there is only one group; 'logctl groups add' adds more";
  double sum = 0;
  for (const GroupWeight& group : groups) sum += group.load;
  const auto [idlest, busiest] = std::ranges::minmax(groups, {}, &GroupWeight::load);
  if (busiest.load < load_min_ || sum == 0) {
    return fmt::format(
        "nothing needs to move: the busiest group takes {}, and rebalancing starts at {}",
        rate_text(busiest.load), rate_text(kLoadMin));
  }
  const double mean = sum / static_cast<double>(groups.size());
  const std::string spread = fmt::format(
      "group {} takes {:.1f} times the average load, and group {} {:.1f} times",
      busiest.group.value(), busiest.load / mean, idlest.group.value(), idlest.load / mean);
  if (is_even(groups)) return "nothing needs to move: " + spread;
  const auto waits = std::ranges::find(groups, false, &GroupWeight::may_give);
  if (waits != groups.end()) {
    return fmt::format("{}; but group {} has no leader yet, or a replica of it is being copied",
                       spread, waits->group.value());
  }
  return spread + "; but no move would help: the busy shards are too large, or have moved recently";
}

wire::BalanceState Balancer::describe(const ServiceContext& context, const MetaGroup& meta) const {
  const auto table = context.router.table();
  wire::BalanceState state;
  state.set_on(meta.moves().balance_on());
  const std::vector<std::string> waits = blockers();
  state.set_acts(state.on() && waits.empty());
  for (const std::string& why : waits) state.add_warnings("no shard moves yet: " + why);
  const std::map<GroupId, NodeId> leaders = state_.last.leaders();
  for (const GroupWeight& group : group_weights(*table)) {
    wire::GroupLoad& out = *state.add_groups();
    out.set_group(group.group.value());
    out.set_load(static_cast<std::uint64_t>(group.load));
    if (leaders.contains(group.group)) out.set_leader(leaders.at(group.group).value());
    for (const wire::NodeLoad& node : state_.last.nodes) {
      const auto& replicas = node.replicas();
      if (std::ranges::find(replicas, out.group(), &wire::ReplicaLoad::group) != replicas.end()) {
        out.add_nodes(node.node());
      }
    }
  }
  for (const MoveTable::Move& move : meta.moves().moves()) {
    wire::BalanceMove& out = *state.add_done();
    out.set_stream(move.stream);
    out.set_shard(move.shard.value());
    out.set_from(move.from.value());
    out.set_to(move.to.value());
    out.set_reason(move.reason);
    out.set_time_us(to_micros(move.time));
  }
  for (const BalanceStep& step : plan(*table, context.router.now().wall, kStepsShownMax)) {
    wire::BalanceMove& out = *state.add_next();
    out.set_stream(table->find(step.shard)->name);
    out.set_shard(step.shard.shard.value());
    out.set_from(step.from.value());
    out.set_to(step.to.value());
    out.set_reason(step.reason);
  }
  if (std::cmp_greater_equal(state.next_size(), kStepsShownMax)) {
    state.add_warnings(fmt::format("only the next {} moves are listed", kStepsShownMax));
  }
  if (state.next().empty() && waits.empty()) state.add_warnings(why_no_move(*table));
  add_disk_warnings(state_.last, state.on(), state);
  return state;
}

}  // namespace lignum::server
