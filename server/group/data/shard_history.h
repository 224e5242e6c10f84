#pragma once

// Translates between the offsets and the append times of a shard whose oldest records may be
// offloaded. The log alone would take its first local record for the shard's first one, and
// retention would then delete all the others. tests/tidy therefore forbids its lookups elsewhere.

#include <functional>
#include <map>
#include <optional>
#include <utility>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/tier_reader.h"
#include "server/group/requests.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

// Only find_offloaded() waits for the store, so an outage cannot hold up the retention of other
// shards. The other functions answer from the state and from the last lookup in the background.
//
// Owned by a ShardReader, and used on its reactor. A result is valid only if `footers` stays
// complete.
class ShardHistory {
 public:
  ShardHistory(std::function<const storage::LogReader&()> log, const Env& env,
               const ShardState& state, TierReader& tier)
      : log_(std::move(log)), env_(env), state_(state), tier_(tier) {}

  // As LogReader::find_time(). Among offloaded records the result may be too low, but never too
  // high. If the call is repeated, it catches up within 1% of the age of `time`, or an hour if that
  // is less.
  [[nodiscard]] std::optional<Offset> find_time(ShardKey key, WallTime time,
                                                storage::FooterSet& footers);
  // As LogReader::append_time_at(). Of the offloaded records, it knows the last one of each sublist
  // and of the shard, and usually those on both sides of find_time()'s result.
  [[nodiscard]] std::optional<WallTime> append_time_at(ShardKey key, Offset offset,
                                                       storage::FooterSet& footers) const;

  // True if the request's time or offset lies among the offloaded records.
  [[nodiscard]] static bool finds_offloaded(const Shard& shard, const OffsetsRequest& request);
  // Serves such a request. A lookup by time is exact, or fails as TierReader does. A lookup by
  // offset never fails: if the store does not supply the record's time promptly, a later time takes
  // its place, so that a consumer's lag is a lower bound.
  void find_offloaded(const Shard& shard, const OffsetsRequest& request,
                      Reply<TierReader::Position> reply) const;
  // Returns OffsetsOutcome::offset for a request that selects no offloaded or compacted record.
  [[nodiscard]] std::optional<Offset> find_local(const Shard& shard, const OffsetsRequest& request,
                                                 storage::FooterSet& footers) const;

  // True if this replica must not serve the shard, because its log has both deleted and new records
  // at the same offsets (docs/design/0010-ids-after-a-rollback.md).
  [[nodiscard]] bool is_ambiguous(ShardKey key) const;

  // Called when a shard has been dropped.
  void forget(ShardKey key) { lookups_.erase(key); }
  [[nodiscard]] const ShardState& state() const { return state_; }

 private:
  struct Lookup {
    // All retained records below `found` were appended before `at`.
    WallTime at{};
    TierReader::Position found{};
    // When the last attempt began, unless there was none.
    MonotonicTime started = MonotonicTime::min();
    bool succeeded = false;
  };
  // Repeats the lookup for `time` if its result could differ, and the last one is old enough.
  void refresh(ShardKey key, const Shard& shard, WallTime time);

  const std::function<const storage::LogReader&()> log_;
  const Env& env_;
  const ShardState& state_;
  TierReader& tier_;
  std::map<ShardKey, Lookup> lookups_;
};

}  // namespace lignum::server
