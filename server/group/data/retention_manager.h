#pragma once

// Retention in a data group: which records are too old or too many, the trims that delete them, and
// what the operator is told.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <map>
#include <optional>
#include <string>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/stream_sizes.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// Notes in the log how old a data group's records are (server/state/shard/append_ages.h).
//
// Owned by the group's Retainer; called on its lane on every replica, but only a leader proposes.
// After new records it notes the confirmed time: at most once a minute, or more often if records
// are kept for less than an hour. An idle group writes nothing.
class AgeTracker {
 public:
  static constexpr std::int64_t kNoteIntervalMaxUs = 60'000'000;
  static constexpr std::int64_t kNoteIntervalMinUs = 1'000'000;

  // `propose` proposes a command. It returns false if that is not possible now.
  AgeTracker(Replica& replica, const ShardState& state, std::function<bool(Payload)> propose);

  // This replica begins to admit. Call this before it accepts a batch.
  void on_admitting(const Now& now);
  // Call this about once a second. `shortest_ms` is the shortest retention time of all shards.
  void on_tick(const Now& now, std::int64_t shortest_ms);
  // Returns the highest stamp of the records that are at least this old. Empty if unknown.
  [[nodiscard]] std::optional<TimeUs> appended_before(std::int64_t age_ms, const Now& now) const;

 private:
  // If confirmed time was not counted since the last record, notes this gap in the log.
  void note_gap(const Now& now);
  void note_age(const Now& now, std::int64_t shortest_ms);
  void compare_with_wall(const Now& now);

  Replica& replica_;
  const ShardState& state_;
  std::function<bool(Payload)> propose_;
  // The stamp of the last entry when this replica began to lead.
  TimeUs led_from_ = 0;
};

enum class RetentionReason : std::uint8_t { kAge, kSize };

struct RetentionTrim {
  ShardKey shard;
  Offset from;
  Offset to;  // the first one kept
  RetentionReason reason = RetentionReason::kAge;
};

// Reports in the node's log what retention deletes: which offsets, and why.
//
// Owned by a data group, called on its lane. The first deletion is reported at once, and the line
// says that it may not be the last one. After that there are at most kShardsMax + 1 lines an hour,
// with all that was deleted since, because retention deletes a little all the time.
class RetentionLog {
 public:
  static constexpr std::size_t kShardsMax = 8;
  static constexpr std::int64_t kIntervalUs = 3'600'000'000;

  // `name_of` returns the name of a stream.
  RetentionLog(GroupId group, Env& env, std::function<std::string(StreamId)> name_of);

  void on_trim(const RetentionTrim& cut);
  // Call this after the deletions of a tick.
  void on_tick(const Now& now);
  // Reports everything that was not reported yet.
  void flush();

 private:
  const GroupId group_;
  Env& env_;
  const std::function<std::string(StreamId)> stream_name_;
  std::map<ShardKey, RetentionTrim> unreported_;
  // Number of records deleted from shards that did not fit into unreported_.
  std::uint64_t more_records_ = 0;
  std::int64_t next_us_ = 0;
  // Something in unreported_ has waited for next_us_.
  bool waited_ = false;
};

// Deletes the old records of a data group (retention) and gives their disk space back.
//
// Owned by a data group, called on its lane. Once a second it checks some of the group's shards and
// proposes trims by age or size (server/state/shard/retention.h decides). The age of records is
// known from notes of confirmed time (retention_manager.h). Trimmed segments can be deleted only
// below the older of two images (rule D2). So after a trim it asks for checkpoints until the log
// has given back what it can, at most once every kCleanIntervalUs.
class RetentionManager {
 public:
  static constexpr std::int64_t kTickUs = 1'000'000;
  static constexpr std::int64_t kCleanIntervalUs = 5'000'000;
  // Number of shards checked in one tick. The next tick continues after them.
  static constexpr std::size_t kShardsPerTickMax = 1024;

  // `propose` proposes a command. It returns false if that is not possible now. `is_oldest`
  // tells whether no older section of a shard has records: only then is a section trimmed.
  RetentionManager(Replica& replica, const ShardState& state, StreamSizes& sizes,
                   const std::function<bool(Payload)>& propose,
                   std::function<bool(ShardKey)> is_oldest, RetentionLog& retention_log);

  // This replica begins to admit. Call this before it accepts a batch.
  void on_admitting(const Now& now) { ages_.on_admitting(now); }

  [[nodiscard]] const AgeTracker& ages() const { return ages_; }

  // A trim or drop was applied, so there may be space to give back.
  void space_freed() { rounds_left_ = kRounds; }
  // Returns when it must be called next, in monotonic microseconds.
  std::int64_t on_timer(const Now& now);

 private:
  // After this many new images, the older of two is above a trim.
  static constexpr int kRounds = 2;
  static constexpr std::int64_t kForever = std::numeric_limits<std::int64_t>::max();
  void check_shards(const Now& now);
  void check_shard(ShardKey key, const Shard& shard, const Now& now);
  // Leader only: reports the shard's size if its stream has a limit. Returns the first offset to
  // keep.
  Offset size_limit_start(ShardKey key, const Shard& shard, const Now& now);
  void reclaim_space(const Now& now);

  Replica& replica_;
  const ShardState& state_;
  StreamSizes& sizes_;
  std::function<bool(Payload)> propose_;
  std::function<bool(ShardKey)> is_oldest_;
  RetentionLog& retention_log_;
  AgeTracker ages_;
  std::int64_t next_tick_ = 0;
  std::int64_t next_clean_ = 0;
  // The last shard that was checked.
  std::optional<ShardKey> last_checked_;
  // The shortest retention time: of all shards, and of those checked so far in this pass.
  std::int64_t shortest_ms_ = 0;
  std::int64_t shortest_so_far_ms_ = kForever;
  int rounds_left_ = 0;
};

}  // namespace lignum::server
