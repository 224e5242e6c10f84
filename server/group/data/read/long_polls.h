#pragma once

// The reads of a data group that wait for new records.
//
// A shard's watermark is its first uncommitted offset, and a parked read is a long poll that waits
// there.

#include <cstddef>
#include <list>
#include <optional>
#include <span>
#include <unordered_map>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/read/closed_time_proposer.h"
#include "server/group/data/read/compacted_log_reader.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"

namespace lignum::server {

// A read stays parked until its shard has new records, the requested closed time is reached, or its
// deadline passes. It is then repeated from the beginning, so this class decides only when a read
// is answered, and never which records it gets. If many readers follow a shard, the TailPacer
// delays their reads further.
//
// Owned by a ShardReader; called on its reactor.
class LongPolls {
 public:
  // Limit for the parked reads of one account. All accounts share twice as many places by the rule
  // of net::Budget. A read that gets no place is answered immediately.
  static constexpr std::size_t kParkedMax = 16384;
  // A reader that is behind by this many bytes, or by a full reply, has a backlog and is not paced.
  static constexpr std::size_t kBacklogBytes = std::size_t{256} << 10;
  // The minimum time between two scans for canceled long polls. The scans use the group's timer,
  // which fires at least once per second.
  static constexpr Duration kCancelScanSpacing = 200 * kMillisecond;

  // The references must outlive this object.
  struct Deps {
    Replica& replica;
    Env& env;
    const Router& router;
    ShardStore& store;
    ClosedTimeProposer& closed_time;
    TailPacer& pacer;
  };
  // `read` evaluates a read without pacing it.
  LongPolls(const Deps& deps, ShardRead read) : deps_(deps), read_(std::move(read)) {}

  // Evaluates a new read, now or when the pacer resumes it.
  void pace(const ReadRequest& request, Reply<ReadOutcome> reply);
  // Parks a read that has caught up with its shard, or replies without records if it cannot or need
  // not wait. Fails like ClosedTimeProposer::wait_refusal().
  void wait(const ReadRequest& request, const ShardBounds& bounds, Reply<ReadOutcome> reply);

  // Replies to the canceled reads that wait on `shards`.
  void wake_canceled(std::span<const ShardKey> shards);
  // Reports an applied entry. Wakes the reads that wait for its shard or its append time.
  void on_applied(const Entry& entry);
  // A shard was dropped, trimmed or sealed. Checks its parked reads again.
  void on_bounds_changed(ShardKey shard);
  // A snapshot has replaced the state. Checks all parked reads again.
  void on_restored();
  // Replies to parked reads that are canceled, past their deadline, or of a deleted stream. Returns
  // when to call on_timer() next, or nullopt if no read is parked.
  std::optional<MonotonicTime> on_timer(const Now& now);
  // Replies to all parked reads. Call it after ShardStore::stop().
  void stop();
  // The number of parked reads, without those that the pacer holds.
  [[nodiscard]] std::size_t size() const { return parked_count_; }

 private:
  struct ParkedRead {
    ReadRequest request;
    Reply<ReadOutcome> reply;
    // One unit of slots_.
    net::Grant slot;
    MonotonicTime arrival{};
  };

  [[nodiscard]] bool may_wait(const ReadRequest& request, MonotonicTime now) const;
  // True for a long poll that one small reply would bring up to the watermark.
  [[nodiscard]] bool is_live_tail(const ReadRequest& request, MonotonicTime now) const;
  // Passes a read to the pacer.
  void hold(ParkedRead read, MonotonicTime collect_until);
  void park(const ReadRequest& request, Reply<ReadOutcome> reply, net::Grant slot);
  // In ascending order, so that the order of replies does not depend on hashing.
  [[nodiscard]] std::vector<ShardKey> parked_shards() const;
  // Posts wake_ready(), unless it is posted already.
  void schedule_wake();
  void wake_ready();
  // Repeats the reads parked on `shard` that `selects` accepts, now or when the pacer resumes them.
  // Those that must still wait are parked again.
  void wake(ShardKey shard, const CopyableFunction<bool(const ReadRequest&)>& selects);
  // A deletion leaves no trace in the log. The readers learn of it with their next request.
  void end_waits_of_deleted_streams(MonotonicTime now);

  const Deps deps_;
  const ShardRead read_;
  net::Budget slots_ = net::Budget({.name = "parked read", .units = 2 * kParkedMax});
  std::unordered_map<ShardKey, std::list<ParkedRead>> parked_;
  std::size_t parked_count_ = 0;
  // Lower bounds for all parked reads. Recomputed when reached.
  MonotonicTime earliest_deadline_;
  std::optional<WallTime> lowest_close_;
  MonotonicTime next_cancel_scan_;
  // Shards that have changed since the last wake_ready().
  std::vector<ShardKey> ready_;
  bool closed_moved_ = false;
  bool wake_posted_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
