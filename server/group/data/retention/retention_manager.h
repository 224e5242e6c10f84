#pragma once

// Retention in a data group: finds records that exceed the age or size limit, and has the Trimmer
// delete them.
//
// Ages are measured in confirmed time: the age of the group according to monotonic clocks, which a
// wrong wall clock cannot advance. A record's append time, in contrast, is the wall clock time at
// which the leader accepted it. A replica accepts proposals ("admits") once it leads and has
// applied the no-op entry of its term.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/router.h"
#include "server/group/size_retention_state.h"
#include "server/group/trim_cause.h"
#include "server/replica/replica.h"
#include "server/state/shard/retention.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

// Tracks the age of a data group's records by pairing append times with confirmed times in the Raft
// log (server/state/shard/record_age_tracker.h).
//
// Owned by the group's RetentionManager; called on its reactor on every replica, but only the
// leader proposes. After new records the leader writes a note, a log entry with the current
// confirmed time: at most once a minute, or more often if the retention time is less than an hour.
// An idle group writes nothing.
class AgeTracker {
 public:
  static constexpr Duration kNoteIntervalMax = 60 * kSecond;
  static constexpr Duration kNoteIntervalMin = kSecond;

  // `propose` proposes a command. It returns false if the replica cannot propose now.
  AgeTracker(Replica& replica, const ShardState& state, CopyableFunction<bool(Payload)> propose);

  // Call this when the replica begins to accept proposals as leader, before its first batch.
  void on_admitting(const Now& now);
  // Call this about once a second. `shortest_ms` is the shortest retention time of all shards.
  void on_tick(const Now& now, std::int64_t shortest_ms);
  // Returns the highest append time of the records that are at least `age_ms` old in confirmed
  // time, or nullopt if it is unknown.
  [[nodiscard]] std::optional<WallTime> appended_before(std::int64_t age_ms, const Now& now) const;
  // Returns the time since the group last published to its tier, which is never negative.
  [[nodiscard]] Duration publication_age(const Now& now) const;

 private:
  // If the count of confirmed time was interrupted since the last record, proposes an entry that
  // says so.
  void note_gap(const Now& now);
  void note_age(const Now& now, std::int64_t shortest_ms);
  void compare_with_wall(const Now& now);

  Replica& replica_;
  const ShardState& state_;
  CopyableFunction<bool(Payload)> propose_;
  // The append time of the last entry when this replica began to lead.
  WallTime led_from_;
};

// Returns how far a shard of `state` can offload the records that were appended up to `until`, or
// nullopt if not at all.
[[nodiscard]] storage::Lookup<std::optional<OffloadPoint>> find_offload(
    const ShardView& shard, WallTime until, const ShardState& state, storage::FooterSet& footers);

// Enforces retention in a data group.
//
// Owned by a data group; called on its reactor. Once a second it checks some of the group's shards
// and proposes trims by age or size (the policy is in server/state/shard/retention.h). AgeTracker
// provides the age of records. LogMaintenance frees the disk space. Published records of a
// tiered stream are offloaded in the same way, once they exceed its local retention.
class RetentionManager {
 public:
  static constexpr Duration kTick = kSecond;
  // Number of shards checked in one tick. The next tick continues after them.
  static constexpr std::size_t kShardsPerTickMax = 1024;

  // `propose` proposes a command, and returns false if that is currently impossible. `is_oldest`
  // returns true if no older section of the shard has records; only then is this group's section
  // trimmed. `sizes` tracks the total size of streams whose shards are in several groups.
  // `router` provides the minimum ages for eviction, which AgeTracker must resolve, too.
  // `when_current` runs a task once the routing table is known to be current, or never.
  RetentionManager(Replica& replica, Env& env, const ShardState& state, const Router& router,
                   SizeRetentionState& sizes, const CopyableFunction<bool(Payload)>& propose,
                   CopyableFunction<bool(ShardKey)> is_oldest,
                   CopyableFunction<void(Task)> when_current, Trimmer& trimmer, ShardStore& store);

  // Call this when the replica begins to accept proposals as leader, before its first batch.
  void on_admitting(const Now& now) { ages_.on_admitting(now); }

  [[nodiscard]] const AgeTracker& ages() const { return ages_; }

  // Does the checks that are due. Returns the time at which to call on_timer() again.
  MonotonicTime on_timer(const Now& now);

 private:
  static constexpr std::int64_t kForever = std::numeric_limits<std::int64_t>::max();
  // A trim that the shard's own copy of the settings calls for.
  struct DueTrim {
    ShardKey key;
    Offset start;
    TrimCause::Kind kind = TrimCause::Kind::kAge;
    // The setting that was exceeded, in milliseconds or bytes.
    std::int64_t limit = 0;
    std::optional<WallTime> last_trimmed = std::nullopt;
  };
  struct DueOffload {
    ShardKey key;
    OffloadPoint point;
    std::int64_t local_retention_ms = 0;
  };
  struct Due {
    std::vector<DueTrim> trims;
    std::vector<DueOffload> offloads;
    [[nodiscard]] bool empty() const { return trims.empty() && offloads.empty(); }
  };

  void check_shards();
  void find_trims(std::vector<ShardKey> keys);
  [[nodiscard]] storage::Lookup<std::optional<DueTrim>> check_shard(const ShardView& view,
                                                                    storage::FooterSet& footers);
  [[nodiscard]] storage::Lookup<std::optional<DueOffload>> check_offload(
      const ShardView& shard, storage::FooterSet& footers) const;
  // Returns -1 if the stream does not offload records.
  [[nodiscard]] std::int64_t local_retention_ms(StreamId stream) const;
  // Proposes what the routing table, which must be current, also allows.
  void trim_confirmed(const Due& due);
  void offload_confirmed(const std::vector<DueOffload>& due);
  // Leader only: reports the shard's size if its stream has a limit. Returns the first offset to
  // keep.
  [[nodiscard]] storage::Lookup<Offset> size_limit_start(const ShardView& shard, const Now& now,
                                                         storage::FooterSet& footers);

  Replica& replica_;
  Env& env_;
  const ShardState& state_;
  const Router& router_;
  SizeRetentionState& sizes_;
  CopyableFunction<bool(ShardKey)> is_oldest_;
  CopyableFunction<void(Task)> when_current_;
  Trimmer& trimmer_;
  ShardStore& store_;
  AgeTracker ages_;
  MonotonicTime next_tick_;
  // True while find_trims() waits for a footer.
  bool checking_ = false;
  // The last shard that was checked.
  std::optional<ShardKey> last_checked_;
  // The shortest retention time or minimum age: of all shards, and of those checked so far in this
  // pass.
  std::int64_t shortest_ms_ = 0;
  std::int64_t shortest_so_far_ms_ = kForever;
  // The last trim that was proposed, and the ticks with due trims since the last confirmation.
  LogId last_trim_;
  std::int64_t unconfirmed_ticks_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
