#pragma once

// Automatic rebalancing: moves shards from busy data groups to idle ones
// (docs/operating/rebalancing.md).

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/service/group_growth.h"
#include "server/service/load_measurement.h"
#include "server/state/meta/shard_balance.h"

namespace lignum::server {

class MetaGroup;
struct ServiceContext;

// Balances the cluster's load while this node is the metadata leader.
//
// It measures all nodes every kMeasureInterval and keeps a moving average per shard. It plans one
// move at a time, using shard_balance.h, and reports disk usage to the ReplicaAllocator, which
// assigns the replicas of groups to nodes. GroupGrowth gets the same measurements. A new leader
// starts with none. Part of the ServiceContext; its state is confined to the metadata group's
// reactor.
class Balancer {
 public:
  // The interval between two measurements.
  static constexpr Duration kMeasureInterval = 10 * kSecond;
  // The half-life of the moving average.
  static constexpr Duration kHalfLife = 10 * kMinute;
  // Number of measurements in which all nodes replied that must precede the first move.
  static constexpr int kMeasurementsMin = 12;
  // Pause between the end of a move and the start of the next.
  static constexpr Duration kPause = 2 * kSecond;
  // A planned move that has not happened is withdrawn after this time.
  static constexpr Duration kPlanTimeout = kMinute;
  // A shard is not moved again for this long after a move, and twice as long for each older section
  // that it has.
  static constexpr Duration kCooldown = kHour;
  // A group receives no shards while any of its disks is fuller than this fraction.
  static constexpr double kDiskFillMax = 0.8;
  // For this long after groups were added, shards move however low the load is. Otherwise the
  // streams of a quiet cluster would never reach its new groups.
  static constexpr Duration kSpreadPeriod = kHour;

  // Call this once a second, from any thread. `context` owns this object.
  void on_tick(const ServiceContext& context);
  // Returns the balancer's status for operators, including the load of each group and what prevents
  // moves. Must be called on the reactor of `meta`, which must be the leader.
  [[nodiscard]] wire::BalanceState describe(const ServiceContext& context,
                                            const MetaGroup& meta) const;
  // Returns the warnings about too few groups or shards, if this node is the leader. Thread-safe.
  [[nodiscard]] std::vector<NodeProblem> advice() const EXCLUDES(mutex_);

 private:
  void tick(const ServiceContext& context, MetaGroup& meta);
  void note(ClusterLoad load, const ServiceContext& context, MetaGroup& meta) EXCLUDES(mutex_);
  [[nodiscard]] std::optional<NodeProblem> find_overloaded_shard(
      const ServiceContext& context) const;
  void average(const ClusterLoad& load);
  // Withdraws plans that are too old. Returns true if a move is planned.
  static bool expire_plans(const net::RoutingTable& table, const Now& now, MetaGroup& meta);
  // Returns the reasons, other than load, why no shard can move now.
  [[nodiscard]] std::vector<std::string> blockers() const;
  [[nodiscard]] std::vector<GroupWeight> group_weights(const net::RoutingTable& table) const;
  [[nodiscard]] std::vector<BalanceStep> plan(const net::RoutingTable& table, WallTime now,
                                              std::size_t steps_max) const;
  [[nodiscard]] std::string why_no_move(const net::RoutingTable& table) const;

  // State that is valid for one leadership term.
  struct LeaderState {
    Term term;
    MonotonicTime next_measure{};
    MonotonicTime next_move{};
    int measurements = 0;
    // Exponentially decaying sums of each shard's load, of each group's remaining load, and of the
    // constant 1 (the normalizing weight).
    std::map<ShardKey, double> shards{};
    std::map<GroupId, double> others{};
    double weight = 0;
    ClusterLoad last{};
    bool in_progress = false;
    GroupGrowth growth{};
  };
  LeaderState state_;
  // Every node watches the number of groups, so that a new leader continues to spread the shards.
  std::size_t groups_ = 0;
  MonotonicTime spread_until_;
  double load_min_ = kLoadMin;
  mutable Mutex mutex_;
  std::vector<NodeProblem> advice_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
