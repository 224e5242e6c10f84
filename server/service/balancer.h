#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/service/loads.h"
#include "server/state/meta/shard_balance.h"

namespace lignum::server {

class MetaGroup;
struct ServiceContext;

// Spreads the load of the cluster while this node leads group 0 (docs/operating/rebalancing.md).
//
// It measures all nodes every kMeasureUs and keeps an average for each shard. Then it plans one
// move at a time, as shard_balance.h decides, and tells the Placer about the disks. A new leader
// measures anew. Part of the ServiceContext. Its state belongs to the meta group's lane.
class Balancer {
 public:
  static constexpr std::int64_t kMeasureUs = 10'000'000;
  static constexpr std::int64_t kHalfLifeUs = 600'000'000;
  // So many measurements, without a silent node, come before the first move.
  static constexpr int kMeasurementsMin = 12;
  // Between the end of a move and the next one.
  static constexpr std::int64_t kPauseUs = 2'000'000;
  // A planned move that has not happened is withdrawn after this time.
  static constexpr std::int64_t kPlanUs = 60'000'000;
  // A shard stays this long after a move, and twice as long for each older section that it has.
  static constexpr std::int64_t kCooldownUs = 3'600'000'000;
  // A group takes no shard while a disk of it is fuller than this.
  static constexpr double kDiskFillMax = 0.8;

  // Call this once a second, from any thread. `context` owns this object.
  void on_tick(const ServiceContext& context);
  // On the lane of `meta`, which leads.
  [[nodiscard]] wire::BalanceState describe(const ServiceContext& context,
                                            const MetaGroup& meta) const;

 private:
  void tick(const ServiceContext& context, MetaGroup& meta);
  void note(const ClusterLoad& load, MetaGroup& meta);
  void average(const ClusterLoad& load);
  // Withdraws plans that are too old. Returns true if a move is planned.
  static bool expire_plans(const net::RoutingTable& table, const Now& now, MetaGroup& meta);
  // Why nothing moves now, whatever the load. Empty if there is no such reason.
  [[nodiscard]] std::vector<std::string> blockers(const net::RoutingTable& table) const;
  [[nodiscard]] std::vector<GroupWeight> group_weights(const net::RoutingTable& table) const;
  [[nodiscard]] std::vector<BalanceStep> plan(const net::RoutingTable& table, TimeUs now,
                                              std::size_t steps_max) const;
  [[nodiscard]] std::string why_no_move(const net::RoutingTable& table) const;

  // All of it is of this leadership.
  struct LeaderState {
    Term term;
    std::int64_t next_measure = 0;
    std::int64_t next_move = 0;
    int measurements = 0;
    // Decaying sums of the loads of shards, of what each group has besides, and of the number 1.
    std::map<ShardKey, double> shards{};
    std::map<GroupId, double> others{};
    double weight = 0;
    ClusterLoad last{};
    bool in_progress = false;
  };
  LeaderState state_;
};

}  // namespace lignum::server
