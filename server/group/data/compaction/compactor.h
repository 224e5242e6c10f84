#pragma once

// Compacts the shards of a data group (docs/design/0046-compaction.md).
//
// The dirty records of a shard are those that are not compacted yet. A replica is admitting once it
// leads and accepts proposals.

#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_reader.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/retention/retention_manager.h"
#include "server/group/node_resources.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"

namespace lignum {
struct CompactedChunk;
}  // namespace lignum

namespace lignum::server {

struct CompactionConfig;

// Decides which shards are due, and runs their compactions while this replica leads:
//
//     scan the dirty records -> BeginCompaction -> append chunks -> EndCompaction
//
// Everything that a compaction has done is in the Raft log. After an error or a change of leader,
// the next attempt scans the same range again and continues after the last chunk.
//
// Owned by a data group; called on its reactor. Records are decoded on the read pool, one step at a
// time.
class Compactor {
 public:
  // Number of shards checked each second. The next second continues after them.
  static constexpr std::size_t kShardsPerTickMax = 1024;
  // One step reads the size of this many chunks, normally 1 MiB and 256 KiB. Appends may wait for
  // what a step of the copy writes.
  static constexpr std::size_t kScanStepChunks = 16;
  static constexpr std::size_t kCopyStepChunks = 4;
  static constexpr Duration kPauseMax = 5 * kMinute;
  static constexpr std::size_t kPauseHoldersMax = 64;

  struct Deps {
    Replica& replica;
    Env& env;
    const Router& router;
    NodeResources& resources;
    const ShardState& state;
    ShardStore& store;
    ShardReader& reader;
    const AgeTracker& ages;
    CopyableFunction<Result<LogId>(Payload, EntryUse)> propose;
    CopyableFunction<void(AppendRequest, Reply<AppendOutcome>)> append;
    // Compares the group's shards with the cluster metadata.
    CopyableFunction<void()> reconcile;
  };

  explicit Compactor(Deps deps);

  // Call this at least once a second. Returns when to call it again, if that is sooner.
  std::optional<MonotonicTime> on_timer(const Now& now);
  // Abandons the current attempt, because the replica no longer leads or is stopping.
  void end();
  // No compaction ends for this long, at most kPauseMax, so that a backup finds the records that it
  // has yet to copy. Replaces the previous pause of `holder`. Beyond kPauseHoldersMax, the pause
  // that would end first is dropped.
  void pause(std::uint32_t holder, Duration duration);

  // The size of the dirty records of all compacted shards, as of their last check. 0 unless this
  // replica leads.
  [[nodiscard]] std::uint64_t dirty_bytes() const { return dirty_bytes_; }

 private:
  struct Attempt;
  using AttemptPtr = std::shared_ptr<Attempt>;

  void check_shards();
  [[nodiscard]] storage::Lookup<void> check_shard(const net::RoutingTable& table,
                                                  const ShardView& view,
                                                  storage::FooterSet& footers);
  // Returns the end of the range to compact, or nullopt if no compaction is due.
  [[nodiscard]] storage::Lookup<std::optional<Offset>> due_range(const ShardView& view,
                                                                 const CompactionConfig& config,
                                                                 const Now& now,
                                                                 storage::FooterSet& footers) const;
  // Returns the first dirty offset that is younger than `age_ms`.
  [[nodiscard]] storage::Lookup<Offset> first_younger(const ShardView& view, std::int64_t age_ms,
                                                      const Now& now,
                                                      storage::FooterSet& footers) const;
  // Returns the offset below which the shard's tombstones may be removed.
  [[nodiscard]] Offset expired_tombstones(const Shard& shard, const CompactionConfig& config,
                                          const Now& now) const;
  // Returns null if the shard is no longer due.
  [[nodiscard]] storage::Lookup<AttemptPtr> plan(ShardKey key, const Now& now,
                                                 storage::FooterSet& footers) const;
  // Proposes EndCompaction for the shards of copied_.
  void end_compactions();
  void end_compactions_unless_paused(MonotonicTime now);
  // Begins with the next shard that is due, if it is this group's turn. Returns when to call
  // on_timer() again.
  [[nodiscard]] std::optional<MonotonicTime> start_attempt(const Now& now,
                                                           storage::FooterSet footers);
  void start_when_loaded(storage::FooterSet footers);

  // Takes the next step of attempt_.
  void step();
  void process(const std::vector<Entry>& batches);
  void propose_begin();
  void begin_copy();
  void append(std::vector<CompactedChunk> chunks);
  // Repeats the step after a pause if the error is transient. Otherwise calls abandon().
  void retry(const Error& error);
  void abandon(const Error& error);
  // Returns a callback that does nothing once the current attempt is over.
  template <class Callback>
  [[nodiscard]] auto while_current(Callback callback);

  const Deps deps_;
  MonotonicTime next_tick_;
  // The last shard that was checked, and the last one for which an attempt began.
  std::optional<ShardKey> last_checked_;
  ShardKey last_started_;
  std::uint64_t dirty_bytes_ = 0;
  std::uint64_t dirty_bytes_so_far_ = 0;
  // The shards that need an attempt, and those whose copy is complete.
  std::set<ShardKey> due_;
  std::set<ShardKey> copied_;
  // The shards whose last compaction stopped at the limit on keys. The next one continues its work,
  // so it does not wait for the maximum lag.
  std::set<ShardKey> shortened_;
  AttemptPtr attempt_;
  // When attempt_ repeats its step.
  std::optional<MonotonicTime> retry_at_;
  // After an error, no attempt begins before this time. The delay doubles with each error.
  MonotonicTime next_attempt_;
  Duration backoff_{};
  // When the pause of each holder expires.
  std::map<std::uint32_t, MonotonicTime> paused_until_;
  // True while check_shards() and start_attempt(), respectively, wait for a footer.
  bool checking_ = false;
  bool planning_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
