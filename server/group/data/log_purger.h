#pragma once

// Makes erased and deleted records leave this node's disk (docs/design/0039-erasing.md).
//
// To purge a segment is to rewrite it without those records. The log's cleaner does that only for a
// sealed segment that the older of the group's two snapshot files covers (invariant D2). A snapshot
// file is a copy of the group's state at one index, so each new one needs a new entry in the log. A
// group's closed time is the append time of its last applied entry.

#include <optional>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// Tells the log what to purge, and takes the steps that the cleaner waits for: it seals the active
// segment and writes snapshot files. Every replica does this for itself.
//
// Erased records are purged at once. Deleted ones are purged at most once per interval, because
// retention deletes some all the time. Nothing is stored, so both are also purged after a start.
//
// Owned by a DataGroup; called on its reactor (event-loop thread).
class LogPurger {
 public:
  // The minimum time between two steps, and before a step that has failed is repeated.
  static constexpr Duration kStep = 900 * kMillisecond;
  static constexpr Duration kRetry = 30 * kSecond;

  // The references must outlive the purger.
  struct Deps {
    Replica& replica;
    Env& env;
    const Router& router;
    const ShardState& state;
    // The longest time from a deletion to the start of its purge. Nullopt: deleted records are not
    // purged, and stay until less than half of their segment is live.
    std::optional<Duration> interval;
  };
  explicit LogPurger(const Deps& deps) : deps_(deps) {}

  // Call at startup, and after a snapshot has replaced state and log.
  void on_restored();
  // Call after a command for this shard was applied.
  void on_command(ShardKey key);
  // Call after Log::set_shard_start().
  void on_deleted();
  // Call once the log knows the start offsets of all shards.
  void on_starts_known();
  // Call at least once a second.
  void on_tick(const Now& now);
  // Takes a step toward a new snapshot file. Also used for eviction.
  void write_snapshot_file(const Now& now);
  // No step is taken afterwards.
  void stop() { stopped_ = true; }

 private:
  void wake();
  // Has the leader commit an entry without content.
  void request_entry();

  const Deps deps_;
  // False if the log had nothing to purge at the last step, and nothing was requested since.
  bool has_work_ = false;
  bool starts_known_ = false;
  bool stopped_ = false;
  // When the deleted records are purged next; nullopt if none was deleted since the last time.
  std::optional<MonotonicTime> deletions_due_;
  MonotonicTime next_step_;
  MonotonicTime next_clean_;
};

}  // namespace lignum::server
