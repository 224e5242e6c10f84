#include "server/state/meta/shard_balance.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/types.h"

namespace lignum::server {

namespace {

// Multiples of the average load, except for `least`, which is one of the minimum load.
struct Limits {
  double high;
  double low;
  double least;
};
constexpr Limits kToBegin{.high = 1.5, .low = 0.5, .least = 1};
// Loads fall while they are spread.
constexpr Limits kToGoOn{.high = 1.2, .low = 0.8, .least = 0.25};
// Fractions of the source group's load. A smaller shard is not worth moving. The target group must
// stay below that load by the margin, or measurement noise would move the shard back.
constexpr double kShardLoadMin = 0.001;
constexpr double kMargin = 0.1;

using Shards = std::vector<ShardWeight>;

// The shard that evens the two groups out best; shards.end() if none is useful.
Shards::iterator best_of(Shards& shards, const GroupWeight& from, const GroupWeight& to) {
  const double gap = from.load - to.load;
  auto best = shards.end();
  for (auto each = shards.begin(); each != shards.end(); ++each) {
    if (each->load < kShardLoadMin * from.load || each->load > gap - kMargin * from.load) continue;
    if (best == shards.end() || std::abs(gap - 2 * each->load) < std::abs(gap - 2 * best->load)) {
      best = each;
    }
  }
  return best;
}

std::string reason_for(const GroupWeight& group, double average, bool beside_others) {
  return fmt::format("group {} takes {:.1f} times the average load{}", group.group.value(),
                     group.load / average, beside_others ? " of the groups that can share it" : "");
}

// Updates the arguments to reflect the move.
std::optional<BalanceStep> next_step(std::vector<GroupWeight>& groups,
                                     std::map<GroupId, Shards>& shards, const Limits& limits,
                                     double load_min) {
  std::ranges::sort(groups, {}, [](const GroupWeight& each) {
    return std::pair(-each.load, each.group.value());
  });
  const auto idlest = std::find_if(groups.rbegin(), groups.rend(),
                                   [](const GroupWeight& each) { return each.may_take; });
  if (idlest == groups.rend()) return std::nullopt;
  double sum = 0;
  for (const GroupWeight& group : groups) sum += group.load;
  // The groups before `busiest` are set aside.
  for (std::size_t i = 0; i < groups.size(); sum -= groups[i++].load) {
    GroupWeight& busiest = groups[i];
    const double average = sum / static_cast<double>(groups.size() - i);
    const bool high = busiest.load >= limits.high * average;
    if (busiest.load < limits.least * load_min || (!high && idlest->load >= limits.low * average))
      break;
    Shards& own = shards[busiest.group];
    const auto best = busiest.may_give ? best_of(own, busiest, *idlest) : own.end();
    if (best == own.end()) continue;
    BalanceStep step{.shard = best->shard,
                     .from = busiest.group,
                     .to = idlest->group,
                     .reason = reason_for(high ? busiest : *idlest, average, i > 0)};
    busiest.load -= best->load;
    idlest->load += best->load;
    own.erase(best);
    return step;
  }
  return std::nullopt;
}

}  // namespace

bool is_even(const std::vector<GroupWeight>& groups) {
  double sum = 0;
  for (const GroupWeight& group : groups) sum += group.load;
  const double average = sum / static_cast<double>(groups.size());
  return std::ranges::all_of(groups, [average](const GroupWeight& group) {
    return group.load < kToBegin.high * average && group.load >= kToBegin.low * average;
  });
}

std::vector<BalanceStep> plan_balance(std::vector<GroupWeight> groups,
                                      const std::vector<ShardWeight>& movable, bool in_progress,
                                      std::size_t steps_max, double load_min) {
  std::map<GroupId, Shards> shards;
  for (const ShardWeight& shard : movable) shards[shard.group].push_back(shard);
  std::vector<BalanceStep> steps;
  while (steps.size() < steps_max) {
    auto step =
        next_step(groups, shards, in_progress || !steps.empty() ? kToGoOn : kToBegin, load_min);
    if (!step) break;
    steps.push_back(*std::move(step));
  }
  return steps;
}

}  // namespace lignum::server
