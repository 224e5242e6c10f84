#pragma once

// The logic of a tail, as an I/O-free state machine that AsioClient or the simulator drives. A tail
// is a reader that merges the shards of one or more streams in the order (append time, stream,
// shard, offset), and may follow them as they grow.
//
// A record's append time is when its leader accepted it; its event time is the producer's
// timestamp. Each shard is stored by a Raft group. The closed time of a group is the append time of
// its last applied entry; all later records of the group have later append times. The merge waits
// for closed times to be sure that no earlier record can still arrive.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/start_positions.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_locator.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_resolver.h"
#include "net/client/tail/tail_scan.h"
#include "net/client/tail/tail_shard.h"
#include "net/client/tail/time_cursor_tracker.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::net {

class RoutingTable;

// Finds the start position in each shard, reads all shards concurrently, and returns their records
// in merged order (tail_merge.h).
//
// Owned by a Tail (client.h) and called under its lock. Requested records that no longer exist are
// always reported, as a Gap item or an error. The shards share TailOptions::buffer_bytes_max, but
// each shard may always hold one batch, and a search may read half as much ahead. Starting at the
// last N records also needs memory for one position per requested record.
//
// A narrow tail, one with few shards, sends requests per shard, which gives the lowest latency. A
// wide tail sends requests per group (tail_group_reads.h), and uses about 700 bytes per shard.
//
// Shard 0 of a stream announces the shards that are added to it (invariant F5). The reader adds
// them while it locates the bounds and, if it follows, while it reads.
//
// The reader resolves the stream names to shards (TailResolver), locates the bounds (first and end
// offsets) of each shard (TailLocator), chooses its start within them (StartPositions), and then
// reads. To start at the last N records (TailStart::Kind::kLast), it first scans a window of recent
// records, and widens the window if it holds too few. A wide search with TailOptions::results_only
// lets the nodes locate and read the shards in one step (tail_scan.h).
//
//     kResolving --names--> kLocating --bounds--> kReading
//                              |   ^                 ^
//                              v   | window too small|
//                           kScanning ---------------+      (kLast only)
class TailReader {
 public:
  // Maximum N for a start at the last N records.
  static constexpr std::uint64_t kLastMax = 1'000'000;

  struct Options {
    TailOptions tail;
    // Time limit of requests. A tail that does not follow, or that has not found its start position
    // yet, also fails with kTimeout if nothing arrives for this long.
    Duration request_timeout = 10 * kSecond;
    Backoff::Options backoff;
    // Seeds the random jitter of retry delays.
    std::uint64_t seed = 0;
    // A tail with more shards is wide.
    std::size_t narrow_shards_max = 64;
    // With more shards, short_cursor() holds append times (a TimeCursor) instead of offsets, which
    // take about 25 bytes per shard.
    std::size_t offset_cursor_shards_max = 256;
    // A node's own metadata, which must be current. If it has all the streams, the tail begins
    // without looking them up.
    std::shared_ptr<const RoutingTable> metadata = nullptr;
  };

  explicit TailReader(Options options);
  TailReader(const TailReader&) = delete;
  TailReader& operator=(const TailReader&) = delete;

  // Delivers the result of the request whose TailRequest::token (a request ID) is `token`.
  void on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now);
  // Runs the state machine once: does the work that is due and queues requests for take_requests().
  // Call it after every on_reply(), at next_wakeup(), and whenever wants_turn() is true.
  void turn(MonotonicTime now);
  // Until settled() is true, call this before each turn(). If the tail starts at the last N
  // records, this function applies the record filter of TailOptions to the candidates that have
  // arrived, so it can be slow. Replies may be delivered while the filter runs.
  void scan(MonotonicTime now);
  [[nodiscard]] MonotonicTime next_wakeup() const { return next_wakeup_; }
  // Returns the queued requests. The caller sends them and passes each result to on_reply().
  [[nodiscard]] std::vector<TailRequest> take_requests();

  // True if turn() should be called, because next() has freed memory or run out of batches.
  [[nodiscard]] bool wants_turn() const { return wants_turn_; }
  // True if the tail is reading, and next() has nothing to return until another reply arrives.
  [[nodiscard]] bool is_blocked() const;
  // True if the start positions of all shards are known, or the tail has failed.
  [[nodiscard]] bool settled() const { return phase_ == Phase::kReading || error_; }
  [[nodiscard]] const std::optional<Error>& error() const { return error_; }

  // Returns the next item, such as a record, a gap or the end of the tail; nullopt if none has
  // arrived yet. The bytes that an item points to are valid until the next call. Once the tail has
  // failed, every call returns the error.
  [[nodiscard]] Result<std::optional<Tail::Item>> next();

  // Returns the position after the last returned record, with one offset per shard.
  [[nodiscard]] std::string cursor() const;
  // Like cursor(), but replies without a match do not advance it. Until next() is called, it is
  // therefore the start position.
  [[nodiscard]] std::string consumed_cursor() const;
  // Like cursor(), but holds append times instead of offsets if the tail has more than
  // Options::offset_cursor_shards_max shards.
  [[nodiscard]] std::string short_cursor() const;
  // Returns the error of a request that is being retried and holds up the tail, if any. Unlike
  // error(), this does not end the tail.
  [[nodiscard]] std::optional<Error> stalled() const;
  // Makes next() return this error from now on.
  void fail(Error error);

 private:
  enum class Phase : std::uint8_t { kStart, kResolving, kLocating, kScanning, kReading };

  // The batch whose records are being returned.
  struct Current {
    TailShard* shard;
    TailShard::Batch batch;
    BatchReader reader;
  };

  [[nodiscard]] Result<void> check_options() const;
  // Calls TailOptions::on_memory. If that fails, so does the tail.
  [[nodiscard]] Result<void> report_memory();
  // Takes the streams from Options::metadata, or begins to look them up.
  void begin(MonotonicTime now);
  void on_resolve(const CallResult& result, MonotonicTime now);
  void on_all_resolved(MonotonicTime now);
  // Sends the first requests for the streams.
  void begin_streams(std::vector<TailStream> streams, MonotonicTime now);
  void add_shards(std::span<const TailStream> streams);
  // Adds shards to the stream of `first`, its shard 0, until it has `count`. They get the group of
  // `first`, until a lookup or a reply corrects that.
  [[nodiscard]] Result<void> extend_stream(const TailShard& first, std::uint32_t count);
  // Adds the shards that the replies to locate() have announced. Returns true if there are some.
  [[nodiscard]] Result<bool> add_announced_shards();
  // Starts to read the shards that a reply for `first` has announced.
  void follow_added_shards(const TailShard& first, const TailShard::Added& added,
                           MonotonicTime now);
  // Adapts the memory of each shard, and the kind of requests, to the number of shards.
  void fit_to_shard_count();
  void become_wide();
  // Finds the streams that were deleted, or replaced by one with the same name. Fails with
  // kNotFound if there is one, unless such streams are skipped.
  [[nodiscard]] Result<void> drop_deleted();
  // Takes the groups of the shards from the complete lookup.
  void regroup();
  // True if the tail begins with scans.
  [[nodiscard]] bool wants_scan() const;
  void begin_scan(std::vector<TailStream> streams, MonotonicTime now);
  void on_scan(std::uint64_t token, const CallResult& result, MonotonicTime now);
  // Passes what the scans have read to the shards, which have begun.
  void resume_scanned(MonotonicTime now);
  // Requests the bounds of the shards, and their offsets at the start of the tail or of the window.
  void locate(MonotonicTime now);
  void on_offsets(std::uint64_t token, const CallResult& result, MonotonicTime now);
  void on_all_located(MonotonicTime now);
  // Sends the reads of one shard of a narrow tail.
  void turn_shard(TailShard& shard, MonotonicTime now);
  // If the merge waits for a shard without batches: requests the closed time of that shard.
  void request_closed_time(MonotonicTime now);
  // Fails the tail if it must reach an end and nothing has arrived for too long.
  // A partial read instead continues without the shards that it waits for.
  void check_idle_timeout(MonotonicTime now);
  void begin_reading(const std::vector<TailPosition>& starts, const std::vector<TailBounds>& ends,
                     MonotonicTime now);
  // True if the tail is a search that may read ahead (tail_read_ahead.h).
  [[nodiscard]] bool wants_splits() const;
  void begin_read_ahead();
  // Indexes and schedules the shards, which have begun.
  void begin_merge(Phase phase);
  // Call after every change of a shard.
  void refresh(TailShard& shard);
  [[nodiscard]] MergeStep next_step() const;
  // Where a cursor continues in the shard.
  [[nodiscard]] TailPosition resume_position(const TailShard& shard) const;
  [[nodiscard]] std::string offset_cursor(bool passes_filtered) const;
  // For kLast: searches the next window.
  void search_last(MonotonicTime now);
  [[nodiscard]] Result<void> count_batch(TailShard& shard);
  // Calls TailOptions::on_shortfall if one of the last N records can no longer be returned.
  void report_shortfall();

  [[nodiscard]] bool has_counts() const;
  // True if the tail follows its shards with one long poll each.
  [[nodiscard]] bool long_polls() const {
    return phase_ == Phase::kReading && options_.tail.follow && !groups_;
  }
  // Called when next() is blocked by `step`. Asks for a turn if one is needed.
  void on_blocked(const MergeStep& step);
  // Requires has_counts(). Calls fail() if it fails.
  [[nodiscard]] Result<Tail::Item> take_counts();
  // Opens the first batch of the shard. Skips it if no record in it can match.
  [[nodiscard]] Result<void> open(TailShard& shard);
  // Decompresses the first batch of the shard, and leaves it there.
  [[nodiscard]] Result<BatchReader> open_reader(const TailShard& shard);
  // Returns nullopt after fail(), and at the end of the batch, which it then removes.
  [[nodiscard]] std::optional<Tail::Item> take_record(Current& current);
  // Returns nullopt, and calls fail(), unless gaps may be skipped.
  [[nodiscard]] std::optional<Tail::Item> take_gap(TailShard& shard);
  // Returns the next matching record of the batch; null at its end.
  [[nodiscard]] Result<const RecordView*> next_record(Current& current);
  [[nodiscard]] ReadRecord to_read_record(const Current& current, const RecordView& record);

  Options options_;
  // True if the caller has named a deleted stream.
  const bool reads_deleted_;
  TailShard::Settings settings_;
  Phase phase_ = Phase::kStart;
  TailShards shards_;
  TailResolver resolver_;
  StartPositions start_{options_.tail, shards_};
  TailLocator locator_{options_.tail, options_.request_timeout, shards_, start_};
  TailMerge merge_{shards_};
  // Only in a wide tail.
  std::optional<TailGroups> groups_;
  std::unique_ptr<TailScan> scan_;
  // For short_cursor(); unset if that returns offsets.
  std::optional<TimeCursorTracker> time_cursors_;
  std::optional<LastRecordsSearch> last_;
  std::optional<Current> current_;
  std::vector<FieldView> fields_;
  // The memory of the batch or the counts that next() has returned last.
  std::size_t returned_bytes_ = 0;
  // When the merge started waiting for a shard that has sent nothing since.
  std::optional<MonotonicTime> silent_since_;
  // Records wait until this time is closed.
  std::optional<WallTime> close_target_;
  std::vector<TailRequest> requests_;
  bool wants_turn_ = false;
  // The batches that next() has finished since the last turn.
  std::uint32_t finished_batches_ = 0;
  MonotonicTime next_wakeup_ = MonotonicTime::max();
  std::optional<Error> error_;
};

}  // namespace lignum::net
