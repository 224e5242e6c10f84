#pragma once

// Eviction in a data group: deletes the oldest records of the streams that allow it, when the node
// of any member is above its disk limit (docs/design/0016-disk-space.md).
//
// The horizon is the append time up to which records are to be evicted. The cleaner frees trimmed
// records once two snapshot files include the trim.

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>

#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/retention/log_maintenance.h"
#include "server/group/data/retention/retention_manager.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/disk_limit.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_accounting.h"

namespace lignum::server {

// On a node with a disk limit, every replica reports its log to the node's DiskLimit, sends the
// horizon that it gets back to the leader, and hurries the cleaner.
//
// The leader, whether or not its own node has a limit, trims the shards. It alone enforces the
// eviction policies: it confirms that its cluster metadata is current, skips the streams that are
// never evicted, and keeps the records that are below their stream's minimum age in confirmed time.
// It never trims a tiered stream, but offloads its published records early. That loses nothing, so
// a replica first forecasts only offloading. Once that can free no more, or has stalled, it counts
// on the records of deleted streams, whatever their policy, and only then on those of the others.
//
// Owned by a DataGroup; called on its reactor.
class Evictor {
 public:
  static constexpr Duration kTick = 100 * kMillisecond;
  // The pause before a horizon is sent again.
  static constexpr Duration kRepeat = kSecond;
  // The pause after a forecast for each unit of its cost. Forecasts then take about 1% of a core.
  static constexpr Duration kPausePerCost = Duration(50);
  // The cost of the part of a forecast that one task computes, which takes a few milliseconds.
  static constexpr std::uint64_t kCostPerTask = 20'000;
  // The leader gives up on a horizon after this time, because it may no longer be needed.
  static constexpr Duration kPassMax = 30 * kSecond;
  // A replica that has asked for an offload in vain for this long asks for evictions, too.
  static constexpr Duration kOffloadPatience = 30 * kSecond;
  static constexpr std::size_t kShardsPerTickMax = 1024;

  // The references must outlive the evictor.
  struct Deps {
    Replica& replica;
    Env& env;
    const Router& router;
    const ShardState& state;
    DiskLimit& limit;
    const AgeTracker& ages;
    LogMaintenance& maintenance;
    Trimmer& trimmer;
    ShardStore& store;
    // True if no older section of the shard has records.
    CopyableFunction<bool(ShardKey)> is_oldest;
    // Runs the task on this reactor once the routing table is known to be current, or never.
    CopyableFunction<void(Task)> when_current;
  };
  explicit Evictor(Deps deps);

  // Call before the log takes entries.
  void start();
  // No step is taken afterwards.
  void stop() { stopped_ = true; }
  // Returns when to call it again, or nullopt if there is neither a limit nor a horizon to act on.
  // `starts_known` is true once the log knows of all past trims.
  [[nodiscard]] std::optional<MonotonicTime> on_timer(const Now& now, bool starts_known);
  // Handles the horizon of a member. Ignored unless this replica leads.
  void receive(const net::EvictionRequest& request);

 private:
  // One pass of the leader over the shards of the group.
  struct Pass {
    // The node that is above its limit.
    NodeId requester{};
    // See the members of EvictionRequest.
    WallTime horizon{};
    Epoch epoch{};
    WallTime offload_horizon{};
    WallTime deleted_horizon{};
    std::uint64_t disk_limit = 0;
    MonotonicTime deadline{};
    // The shard with which the pass continues.
    ShardKey next{};
    // When to ask again whether the routing table is current.
    MonotonicTime confirm_at{};
    // The footers that were loaded for the shard `next`.
    storage::FooterSet footers{};

    // Lets the pass only offload if `disk_limit` is far below the `accepted` one.
    void check_limit(std::uint64_t accepted);
  };

  // An early offload that this replica is asking for.
  struct WantedOffload {
    WallTime horizon{};
    // Since when nothing has been offloaded, and the leader's term and offload_progress() then.
    MonotonicTime since{};
    Term term{};
    std::uint64_t progress = 0;
    // True once the forecasts no longer count on it.
    bool has_stalled = false;
  };
  // What a forecast counts on to free space.
  struct Means {
    Remedy remedy = Remedy::kEviction;
    // If false, the forecast counts on no offload.
    bool offloading_works = true;
  };

  // Gives the log its policy. Returns true if the node is above its limit.
  bool report_usage(const DiskLimit::Usage& usage, MonotonicTime now);
  void watch_limit(const Now& now, bool starts_known);
  void begin_forecast(const Now& now, bool lags, Means means);
  void continue_forecast();
  // Returns what to try when offloading is of no use.
  [[nodiscard]] Remedy remedy_after_offloading(bool lags) const;
  // Abandons a forecast in progress, and makes the next one due at once.
  void reset_forecast();
  // Returns a number that changes whenever this replica applies an offload.
  [[nodiscard]] std::uint64_t offload_progress() const;
  // Ends the wait for an offload if the leader has changed, or if a stalled one has succeeded.
  void review_wanted_offload();
  // Brings `wanted_offload_` up to date, and returns true if it has outlasted kOffloadPatience.
  // `oldest` is the horizon of the first step that offloading could take.
  [[nodiscard]] bool has_offloading_stalled(WallTime oldest, MonotonicTime now);
  // Sends the leader the horizons that the node has for this group, if any.
  void request_space(MonotonicTime now);
  // Returns the append time up to which the stream's records may be evicted; nullopt for never.
  [[nodiscard]] std::optional<WallTime> evictable_until(const net::RoutingTable& table,
                                                        StreamId stream, const Now& now) const;
  // True if the shard is offloaded instead of trimmed.
  [[nodiscard]] bool uses_tier(const net::RoutingTable& table, ShardKey key) const;
  // Like evictable_until(), for such a shard. A replica that `lags` has missed publications.
  [[nodiscard]] std::optional<WallTime> offloadable_until(const net::RoutingTable& table,
                                                          ShardKey key, bool lags) const;
  // Brings `table_` and `loosened_at_` up to date. Followers do so too, because they may lead next.
  void note_loosened_policies();
  // True if the stream's policy may allow more than it did in the routing table `epoch`.
  [[nodiscard]] bool is_loosened_since(StreamId stream, Epoch epoch) const;
  void continue_pass(MonotonicTime now);
  // True for a follower that has not recently been found to have applied all that is committed.
  [[nodiscard]] bool may_lag(MonotonicTime now);
  [[nodiscard]] bool counts_despite_lag(MonotonicTime now, bool starts_known) const;
  // Trims the next shards of the pass. The routing table must be current.
  void trim_shards();
  void load_footer(storage::FooterSet footers);
  // These three return false if a command could not be proposed.
  [[nodiscard]] storage::Lookup<bool> free_shard(const ShardView& shard, const Pass& pass,
                                                 const Now& now, storage::FooterSet& footers);
  [[nodiscard]] storage::Lookup<bool> trim_shard(const ShardView& view, WallTime until,
                                                 NodeId requester, storage::FooterSet& footers);
  [[nodiscard]] storage::Lookup<bool> offload_shard(const ShardView& shard, WallTime horizon,
                                                    storage::FooterSet& footers);
  void trim_older_sections(ShardKey key, const Shard& shard) const;

  const Deps deps_;
  bool stopped_ = false;
  MonotonicTime next_tick_;
  MonotonicTime next_forecast_;
  // The forecast in progress, if any, and the values that it gives to the members of the last.
  storage::ForecastSteps forecast_steps_;
  Epoch next_forecast_epoch_;
  Means next_means_;
  // SpaceForecast::snapshot_file of the last forecast; 0 if the cleaner has nothing to free.
  Index snapshot_file_needed_;
  // The routing table of the last forecast; 0 at feature level 1.
  Epoch forecast_epoch_;
  std::optional<WantedOffload> wanted_offload_;
  // The last routing table that this replica has seen; may be null.
  std::shared_ptr<const net::RoutingTable> table_;
  // The last table in which each stream's eviction policy may have become looser.
  std::map<StreamId, Epoch> loosened_at_;
  // The last horizons that this replica has requested, indexed by Remedy, and when.
  std::array<WallTime, 3> requested_{};
  MonotonicTime requested_at_;
  std::optional<Pass> pass_;
  bool loading_footer_ = false;
  // For may_lag(): when the group last had a leader, until when the last ReadIndex is valid, and
  // whether another is in flight.
  MonotonicTime leader_seen_at_;
  MonotonicTime current_until_;
  bool confirming_ = false;
  // Since when the replica has both lagged and had a full disk.
  MonotonicTime full_since_;
  // The last trim that this replica has proposed.
  LogId last_trim_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
