#pragma once

// The k-way merge of a tail, which is a reader that returns several shards as one sequence, and the
// search for the last N records of that sequence. Both are parts of TailReader.
//
// The closed time of a Raft group is the append time of its last applied entry; all later records
// of the group have later append times. A shard's *bound* is the append time up to which all its
// batches have been fetched. A *quiet* shard has caught up and is not polled on its own, but
// together with the other shards of its group (tail_group_reads.h). A *finished* shard will fetch
// no more batches.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "net/client/tail/tail_shard.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// The next action in merging the batches of several shards in the order (append time, stream,
// shard).
//
// All records of a batch have the same append time, so whole batches are merged. A batch is
// returned only when no shard without a batch can still get an earlier one. The closed times of the
// groups provide that guarantee, so the order depends only on the logs, not on the order of the
// replies.
struct MergeStep {
  enum class Kind : std::uint8_t {
    kBatch,    // return the first batch of `shard`
    kGap,      // `shard` has a gap before its next batch
    kBlocked,  // wait for a batch, or for the bounds of the shards to reach `target`
    kDone,     // every shard is finished and empty
  };
  Kind kind = Kind::kDone;
  TailShard* shard = nullptr;
  // For kBlocked: the latest append time of a waiting batch, or nullopt if no batch waits.
  std::optional<WallTime> target;
};

// Decides from which shard a tail returns its next batch. It keeps the shards sorted by the append
// time of their first batch or by their bound, so a batch costs O(log n) for n shards.
//
// Owned by TailReader. Quiet shards without batches are not tracked. The caller passes their common
// bound as `quiet_bound` (TailGroups::quiet_bound()), or nullopt if there are none.
class TailMerge {
 public:
  // `shards` must outlive the merge.
  explicit TailMerge(TailShards& shards) : shards_(shards) {}

  // Starts tracking all shards. Call after TailShard::begin() of each shard. The merge ends before
  // the append time `until`.
  void begin(std::optional<WallTime> until);
  // Starts tracking a shard that was added after begin().
  void add(TailShard& shard);
  // Call after every change of a shard. Also finishes the shard if its first batch was appended at
  // or after `until`.
  void update(TailShard& shard);

  // Returns what the reader must do next. Does not change any shard.
  [[nodiscard]] MergeStep next_step(std::optional<WallTime> quiet_bound) const;
  // Returns the append time up to which every batch has been taken from the shards.
  [[nodiscard]] WallTime frontier(std::optional<WallTime> quiet_bound) const;
  // Returns the shard that holds up the merge: of the tracked, unfinished shards without batches,
  // the one with the lowest bound. Returns null if there is none.
  [[nodiscard]] const TailShard* awaited() const;
  // True if no batch can be returned until `shard` advances.
  [[nodiscard]] bool waits_for(const TailShard& shard) const;
  // A tail may ask the nodes for record counts instead of records. counted() returns a shard whose
  // counts have arrived and were not yet taken, or null; counted_shards() is the number of such
  // shards.
  [[nodiscard]] TailShard* counted() const;
  [[nodiscard]] std::size_t counted_shards() const { return counted_.size(); }
  // The shards that are blocked by an error, each as its TailShard::index().
  [[nodiscard]] const std::set<std::uint32_t>& stalled() const { return stalled_; }
  // The number of shards that have batches, or are neither finished nor quiet.
  [[nodiscard]] std::size_t open_shards() const { return heads_.size() + waiting_.size(); }
  // The memory of the batches and counts that all shards have fetched but not yet returned.
  [[nodiscard]] std::size_t buffered_bytes() const { return buffered_bytes_; }

 private:
  // Which sorted set contains a shard, and under which time.
  struct Slot {
    enum class In : std::uint8_t { kNeither, kHeads, kWaiting };
    In in = In::kNeither;
    WallTime time{};
    std::size_t bytes = 0;
  };

  TailShards& shards_;
  std::optional<WallTime> until_;
  std::vector<Slot> slots_;
  // Shards with batches, as (append time of the first one, key, index).
  std::set<std::tuple<WallTime, ShardKey, std::uint32_t>> heads_;
  // Shards without batches that may get some, as (bound, index).
  std::set<std::pair<WallTime, std::uint32_t>> waiting_;
  std::set<std::uint32_t> gaps_;
  std::set<std::uint32_t> counted_;
  std::set<std::uint32_t> stalled_;
  // The latest append time of all batches that were queued.
  std::optional<WallTime> latest_;
  std::size_t buffered_bytes_ = 0;
};

// A node's reply to a request for the offsets of one shard. `start` is the first retained offset,
// and `watermark` the first uncommitted one.
struct TailBounds {
  Offset start;
  Offset watermark;
  // First offset at or after the requested time. The watermark if all records are older.
  Offset at;
  // The closed time of the shard's group.
  WallTime closed{};
  // Append time of the record before the watermark.
  std::optional<WallTime> last_append = std::nullopt;
  // Append time of the record at `at`, if it is known.
  std::optional<WallTime> at_time = std::nullopt;
  // The maximum amount by which a record's event time (the producer's timestamp) has exceeded its
  // append time.
  Duration event_time_lead{};
  // Only for shard 0 of a stream that has grown: the stream's number of shards.
  std::uint32_t stream_shards = 0;
};

// Finds the last N records of several shards in merged order. It searches backwards in time windows
// until one has N records that pass the filter or reaches the start of the logs.
//
// A window begins at the same append time in all shards, so if it has at least N records, its last
// N are the last N overall. Windows start at 16 ms and grow by a factor of four until one has
// enough records. If it has far too many, for example after a burst, bisection finds a shorter one.
// Growth and bisection only request offsets, which is cheap, and take at most about 50 rounds. Then
// the owner scans the window: it reads the records and applies the tail's filter. A scan reads
// little more than 4 N records, or one millisecond's worth. If too few pass the filter, the next
// window is sized by their share, or has four times as many if none passed, and at least eight per
// shard. The search stores the shard, offset and append time of at most N records.
//
// The owner, TailReader, sends the requests and forwards the replies.
class LastRecordsSearch {
 public:
  // `count` is N. `ends` has the offsets of each shard when the search starts; records from its
  // watermark on are ignored. Every `shard` argument below is a position in `ends`. No record may
  // have a later append time than `newest`.
  LastRecordsSearch(std::uint64_t count, std::vector<TailBounds> ends, WallTime newest);

  // Start of the window. The owner requests the offset at this time from every shard.
  [[nodiscard]] WallTime window_start() const { return newest_ - span_; }
  // False if the shard definitely has no record in the window, so that the request can be skipped.
  [[nodiscard]] bool may_be_in_window(std::size_t shard) const;
  enum class Verdict : std::uint8_t { kRequestAgain, kScan };
  // Receives the reply of each shard for the time window_start(). Returns kRequestAgain if the
  // window has too few or far too many records; the owner then repeats the requests with the new
  // window_start(). After kScan, the owner reads the window, calls on_record() for each match, and
  // then calls on_scanned().
  [[nodiscard]] Verdict on_window(std::span<const TailBounds> at);
  // After kScan, the owner reads the offsets [scan_start(), end()) of each shard.
  [[nodiscard]] Offset scan_start(std::size_t shard) const;
  [[nodiscard]] Offset end(std::size_t shard) const { return ends_.at(shard).watermark; }

  [[nodiscard]] const std::vector<TailBounds>& ends() const { return ends_; }
  // The memory that the search uses for the records that it remembers.
  [[nodiscard]] std::size_t memory_bytes() const { return ring_.size() * sizeof(RecordPosition); }

  // Receives a record that passes the filter, in the merged order.
  void on_record(std::size_t shard, Offset offset, WallTime append_time);
  // Receives the first offset of unreadable records, after the shard's earlier records. The
  // unreadable records may be among the last N, so the tail starts before them. The exception is
  // when a later record of the same shard shows that they precede all of the last N.
  void on_unreadable(std::size_t shard, Offset from) { unreadable_.emplace(shard, from); }
  // After on_scanned(): the append time of the first record found, or nullopt if there is none.
  [[nodiscard]] std::optional<WallTime> first_time() const;
  // Called after the scan. Returns for each shard the offset at which the tail must start. Returns
  // nullopt if too few records passed the filter; the owner then repeats the requests with the new
  // window_start().
  [[nodiscard]] std::optional<std::vector<Offset>> on_scanned();

  struct RecordPosition {
    std::size_t shard;
    Offset offset;
    WallTime append_time;
  };
  // After on_scanned(): the oldest record found that the tail has yet to return, or null.
  [[nodiscard]] const RecordPosition* expected() const {
    return ring_.empty() ? nullptr : &ring_.front();
  }
  void on_returned(std::size_t shard, Offset offset) {
    if (!ring_.empty() && ring_.front().shard == shard && ring_.front().offset == offset)
      ring_.pop_front();
  }
  void clear_expected() { ring_.clear(); }

 private:
  // The records in a window of time.
  struct Window {
    Duration span{};
    std::vector<Offset> starts;
    std::uint64_t records = 0;
    // True if the window reaches the start of all logs.
    bool everything = false;
  };

  [[nodiscard]] Window window(std::span<const TailBounds> at) const;
  [[nodiscard]] Verdict next_window();
  // The length of the window that follows one of too_short_.
  [[nodiscard]] Duration grown_span() const;

  std::uint64_t count_;
  std::vector<TailBounds> ends_;
  // The number of offsets in all shards.
  std::uint64_t records_ = 0;
  // The known times of the shards' last records, latest first.
  std::vector<WallTime> last_appends_;
  WallTime newest_;
  Duration span_;
  // Number of records that a window must have before it is scanned. Larger than `count_` after too
  // few records have passed the filter.
  std::uint64_t target_;
  // The longest window that had too few records, and the shortest one that had enough.
  Duration too_short_{};
  std::optional<Window> enough_;
  std::deque<RecordPosition> ring_;
  std::set<std::pair<std::size_t, Offset>> unreadable_;
};

}  // namespace lignum::net
