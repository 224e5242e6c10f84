#pragma once

// The read path of a data group: reads, long polls and searches of its shards.
//
// A shard's watermark is its first uncommitted offset, and a parked read is a long poll that waits
// there. A group's closed time is the append time (the leader's timestamp) of its last applied
// entry; all later entries have later times. A closed-time entry has no records and only advances
// that time. A shard's bounds are its first retained offset and its watermark; a trim deletes its
// oldest records. A search is a read with a filter (ReadRequest::search).

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <unordered_map>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/shard_history.h"
#include "server/group/data/tail_pacer.h"
#include "server/group/data/tier_reader.h"
#include "server/group/footer_loader.h"
#include "server/group/node_resources.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_cache.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

// Returns the range of offsets that `shard` holds.
[[nodiscard]] ShardBounds bounds_of(const Shard& shard);

// Divides the offsets `range` of a shard for concurrent searches. Splits only between
// segments, so that no two searches examine the same search index.
[[nodiscard]] std::vector<SearchSplit> search_splits(const storage::LogReader& log, ShardKey shard,
                                                     const OffsetRange& range);

// A reader that merges shards by time can ask to wait until the closed time reaches a given value
// (ReadRequest::close). Returns the latest value that it may request: the clock plus
// ShardReader::kSkewMax, or the highest append time that this node has seen, whichever is later.
[[nodiscard]] WallTime closed_time_request_max(const Replica& replica, const Now& now);

// Serves reads of a group's shards.
//
// Owned by a data group; called on its reactor. Serves only applied entries (invariant C3), from
// memory or, on a thread pool, from disk. A read at the watermark is parked until its shard has new
// records, the requested closed time is reached, or its deadline passes. If a reader needs a later
// closed time, the leader commits a closed-time entry. Such entries are committed only on demand,
// at most kClosedTimeEntriesPerSecond per second (invariant F2). If many readers follow a shard, a
// TailPacer delays their long polls.
class ShardReader {
 public:
  // Limit for the parked reads of one account. All accounts share twice as many places by the rule
  // of net::Budget. A read that gets no place is answered immediately.
  static constexpr std::size_t kParkedMax = 16384;
  // Limit for the bytes of the batches in one reply.
  static constexpr std::size_t kReadBytesMax = std::size_t{4} << 20;
  // Limit for the batches in one reply. Each takes 30 to 50 bytes of the message's header, which is
  // limited (net::MessageLimits::header_bytes_max).
  static constexpr std::size_t kReadBatchesMax = 4096;
  // A reader that is behind by this many bytes, or by a full reply, has a backlog and is not paced.
  static constexpr std::size_t kBacklogBytes = std::size_t{256} << 10;
  static constexpr std::int64_t kClosedTimeEntriesPerSecond = 20;
  // Number of closed-time entries that may be proposed without a pause.
  static constexpr std::int64_t kClosedTimeEntryBurst = 10;
  // How far a requested closed time may be ahead of this node's clock.
  static constexpr Duration kSkewMax = 500 * kMillisecond;
  // The minimum time between two scans for canceled long polls. The scans use the group's timer,
  // which fires at least once per second.
  static constexpr Duration kCancelScanSpacing = 200 * kMillisecond;
  // A replica returns records of a compacted stream only if it was up to date this recently.
  // Otherwise it might return values whose tombstones the other replicas have already removed.
  static constexpr Duration kCompactedStalenessMax = kSecond;

  // Returns the bounds of a shard after the applied entries, or nullopt if this group does not
  // serve the shard.
  using BoundsOf = std::function<std::optional<ShardBounds>(ShardKey)>;

  // `is_compacted` tells whether the cluster metadata calls a stream compacted.
  ShardReader(Replica& replica, Env& env, const ShardState& state, const Router& router,
              const NodeResources& resources, BoundsOf bounds_of,
              std::function<bool(StreamId)> is_compacted);

  // Reads batches from offset `request.from` on, and passes them to `reply`, now or later. For a
  // linearizable request, call read_when_confirmed() instead. `from` and `after` below are fields
  // of the request. The errors are:
  //   kOtherHistory      the record before `from` was not appended at `after`: the log was rolled
  //                      back since the reader's last read
  //   kTrimmed           `from` is below the shard's bounds, which are returned
  //   kOffsetOutOfRange  `from` is above the bounds, which are returned
  //   kSkew              the requested closed time is later than closed_time_request_max()
  //   kNotLeader         the section is sealed, and `from` belongs to the next one
  //   kUnavailable       this group does not serve the shard, or offloaded records cannot be read
  //   kHalted            a closed time was requested, but the group accepts no more entries
  //   kCorrupt, kIo      the first record cannot be read; the reader may continue at
  //                      Refusal::readable_from
  // If a later record fails its checksum, the reply ends before it. Corruption halts this replica
  // (it accepts no more entries), but its other records are still served. Erased records are
  // returned as placeholders, and searches do not see them (invariant E1). Compacted
  // batches may have gaps between and within them. A read of a
  // compacted stream may need `request.confirm_by`, and then also fails like read_when_confirmed().
  void read(const ReadRequest& request, Reply<ReadOutcome> reply);
  // Runs one job. After an error, the caller must discard whatever the job has counted. Fails like
  // SearchJob::run(), and with kShuttingDown or kUnavailable. Compacted records are searched only
  // if the request has a single part. A job searches either local or offloaded records, as its
  // first part requires, and postpones the other parts.
  void search(SearchRequest request, Reply<SearchOutcome> reply);
  // Waits until this replica has applied everything committed before the call, then reads.
  void read_when_confirmed(ReadRequest request, Reply<ReadOutcome> reply);

  // Returns why a reader cannot wait here for records, or for the closed time `close`: kNotLeader,
  // kHalted or kSkew. Returns nullopt if the reader can wait.
  [[nodiscard]] std::optional<Refusal> wait_refusal(std::optional<WallTime> close,
                                                    const Now& now) const;
  // Commits a closed-time entry that advances the closed time to `time`, as soon as the rate limit
  // allows.
  void request_closed_time(WallTime time);

  // Replies to the canceled reads that wait on `shards`.
  void wake_canceled(std::span<const ShardKey> shards);
  // Reports an applied entry. Wakes the reads that wait for its shard or its append time.
  void on_applied(const Entry& entry);
  // A shard was dropped, trimmed or sealed. Checks its parked reads again.
  void on_bounds_changed(ShardKey shard);
  // A snapshot has replaced the state. Checks all parked reads again.
  void on_restored();
  // Replies to parked reads that are canceled, past their deadline, or of a deleted stream. Returns
  // when to call on_timer() next, or nullopt if nothing is scheduled.
  std::optional<MonotonicTime> on_timer(const Now& now);
  // Replies to all parked reads and waiting searches.
  void stop();
  // The number of reads that are parked, held by the pacer, or waiting for the store.
  [[nodiscard]] std::size_t parked() const {
    return parked_count_ + pacer_.size() + tier_.waiting();
  }
  // Also paces the group's watches. on_timer() and stop() drive it.
  [[nodiscard]] TailPacer& pacer() { return pacer_; }
  [[nodiscard]] TierReader& tier() { return tier_; }
  [[nodiscard]] ShardHistory& history() { return history_; }
  [[nodiscard]] const ShardHistory& history() const { return history_; }

 private:
  struct ParkedRead {
    ReadRequest request;
    Reply<ReadOutcome> reply;
    // One unit of slots_.
    net::Grant slot;
    MonotonicTime arrival{};
  };

  struct PendingSearch;
  using SearchPtr = std::shared_ptr<PendingSearch>;

  // True for a long poll that one small reply would bring up to the watermark.
  [[nodiscard]] bool is_live_tail(const ReadRequest& request, MonotonicTime now) const;
  // Passes a read to the pacer.
  void hold(ParkedRead read, MonotonicTime collect_until);
  // Implements read() without pacing, with the footers that earlier attempts have loaded.
  void try_read(const ReadRequest& request, Reply<ReadOutcome> reply, storage::FooterSet footers);
  // Continues search() once the positions of the readers have been compared with the log.
  void admit_search(const SearchPtr& search);

  // Replies to a read that has caught up with its shard, or parks it until something changes.
  void read_at_watermark(const ReadRequest& request, const ShardBounds& bounds,
                         Reply<ReadOutcome> reply);
  // Returns false if the record before `from` is not the one that the reader knows. An offloaded
  // record may pass unseen, so it also needs compare_offloaded().
  [[nodiscard]] bool continues(const ReadRequest& request, const ShardBounds& bounds,
                               storage::FooterSet& footers) const;
  // Looks up the record before `from` in the tier, and repeats the read if it is the right one.
  void compare_offloaded(const ReadRequest& request, const ShardBounds& bounds,
                         Reply<ReadOutcome> reply);
  void park(const ReadRequest& request, Reply<ReadOutcome> reply, net::Grant slot);
  void fetch(const ReadRequest& request, const ShardBounds& bounds, Reply<ReadOutcome> reply);
  // Reads on Pool::kRead: from `bundle`, or from the log if that is null. `plan` is an unused plan
  // for `options`, or null.
  void fetch_cold(const ReadRequest& request, const ShardBounds& bounds,
                  storage::ShardReadOptions options, std::unique_ptr<storage::ReadPlan> plan,
                  TierObjectPtr bundle, Reply<ReadOutcome> reply);
  // Reads from the one bundle that has `request.from`. Downloads it if `object` is null.
  void fetch_offloaded(const ReadRequest& request, const TierReader::Bundle& bundle,
                       TierObjectPtr object, Reply<ReadOutcome> reply);
  void fetch_compacted(const ReadRequest& request, const ShardBounds& bounds,
                       Reply<ReadOutcome> reply);
  // True if the replica must confirm that it is up to date before it returns records.
  [[nodiscard]] bool may_be_too_stale(const ReadRequest& request, const ShardBounds& bounds) const;
  void fetch_matches(ReadRequest request, Reply<ReadOutcome> reply);
  [[nodiscard]] storage::SearchPlan plan_search(PendingSearch& search);
  // Starts the downloads that a job has asked for. Returns true if it runs again after the first.
  [[nodiscard]] bool download_for(const SearchPtr& search);
  [[nodiscard]] Result<SearchOutcome> finish_search(
      const PendingSearch& search, std::vector<storage::SearchResult> results) const;
  // The job with this key in queued_searches_ has got its slot.
  void resume_search(std::uint64_t ticket);
  // The result of a plain read.
  struct Fetched {
    Result<std::vector<Entry>> entries;
    std::optional<storage::ReadError> error;
    // Compacted records only: the last batch that was examined.
    std::optional<storage::SearchResult::Last> last;
    // Bytes of memory that were reserved for the request before the read.
    std::size_t reserved = 0;
  };
  // Runs the plan and checks for missing entries. May be called on any thread.
  [[nodiscard]] static Fetched run(storage::ReadPlan& plan, const ReadRequest& request,
                                   Offset below);
  // Replaces erased records by placeholders. If that fails, the result ends before their batch. May
  // be called on any thread.
  static void hide_erased(const OffsetSet& erased, Fetched& fetched);
  // `planned` are the bounds with which the read was planned.
  void finish(const ReadRequest& request, const ShardBounds& planned, Fetched fetched,
              Reply<ReadOutcome> reply);
  // Grows the request's grant (its memory reservation) to cover the fetched batches, of which
  // `fetched.reserved` bytes are already covered. Drops trailing batches if
  // necessary. Fails with kOverloaded if none is left.
  [[nodiscard]] static Result<void> charge(const ReadRequest& request, Fetched& fetched);
  // If an entry is missing in the result, removes the entries after the gap.
  static void check_for_holes(const ReadRequest& request, Offset below, Fetched& fetched);
  // In ascending order, so that the order of replies does not depend on hashing.
  [[nodiscard]] std::vector<ShardKey> parked_shards() const;
  // Posts wake_ready(), unless it is posted already.
  void schedule_wake();
  void wake_ready();
  // Repeats the reads parked on `shard` that `selects` accepts, now or when the pacer resumes them.
  // Those that must still wait are parked again.
  void wake(ShardKey shard, const std::function<bool(const ReadRequest&)>& selects);
  void try_advance_closed_time(const Now& now);

  // A deletion leaves no trace in the log. The readers learn of it with their next request.
  void end_waits_of_deleted_streams(MonotonicTime now);

  Replica& replica_;
  Env& env_;
  const Router& router_;
  BoundsOf bounds_of_;
  std::function<bool(StreamId)> is_compacted_;
  // The applied state has everything that was committed before this time.
  MonotonicTime current_at_ = MonotonicTime::min();
  net::Budget slots_ = net::Budget({.name = "parked read", .units = 2 * kParkedMax});
  std::unordered_map<ShardKey, std::list<ParkedRead>> parked_;
  std::size_t parked_count_ = 0;
  // Jobs that wait for the search pool. The limits of the connections bound their number.
  std::map<std::uint64_t, SearchPtr> queued_searches_;
  std::uint64_t next_search_ticket_ = 0;
  // Lower bounds for all parked reads. Recomputed when reached.
  MonotonicTime earliest_deadline_;
  std::optional<WallTime> lowest_close_;
  MonotonicTime next_cancel_scan_;
  // Shards that have changed since the last wake_ready().
  std::vector<ShardKey> ready_;
  bool closed_moved_ = false;
  bool wake_posted_ = false;
  bool stopping_ = false;
  std::optional<WallTime> requested_closed_time_;
  MonotonicTime next_close_at_;
  // Rate limiter state: the time until which the closed-time entries so far use up
  // kClosedTimeEntriesPerSecond.
  MonotonicTime close_budget_until_;
  TailPacer pacer_{env_, [this](MonotonicTime time) { replica_.wake_by(time); }};
  FooterLoader footer_loader_{replica_, env_};
  TierReader tier_;
  ShardHistory history_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
