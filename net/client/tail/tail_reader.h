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
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_scan.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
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
// The reader resolves the stream names to shards, locates the bounds (first and end offsets) of
// each shard, and then reads. To start at the last N records (TailStart::Kind::kLast), it first
// scans a window of recent records, and widens the window if it holds too few. A wide search with
// TailOptions::results_only lets the nodes locate and read the shards in one step (tail_scan.h).
//
//     kResolving --names--> kLocating --bounds--> kReading
//                              |   ^                 ^
//                              v   | window too small|
//                           kScanning ---------------+      (kLast only)
class TailReader {
 public:
  // Maximum number of shards in one tail: five times the shards of 50,000 streams with the default
  // settings.
  static constexpr std::size_t kShardsMax = 1'000'000;
  // Maximum N for a start at the last N records.
  static constexpr std::uint64_t kLastMax = 1'000'000;
  // Maximum number and total size of the stream names in one lookup request. A request with a
  // single name may exceed the size.
  static constexpr int kNamesMax = 256;
  static constexpr std::size_t kNamesBytesMax = std::size_t{64} << 10;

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

  // The times that a TimeCursor may have for a group.
  struct CursorRange {
    // The tail has started after this time.
    WallTime least{};
    // A tail that does not follow reads no later record.
    WallTime most{};
  };

  [[nodiscard]] Result<void> check_options() const;
  // Calls TailOptions::on_memory. If that fails, so does the tail.
  [[nodiscard]] Result<void> report_memory();
  [[nodiscard]] Result<void> parse_start();
  void send_resolve(MonotonicTime now);
  // Requests the next names, as many as fit into one request.
  void send_names(MonotonicTime now);
  void on_own_reply(std::uint64_t token, const CallResult& result, MonotonicTime now);
  void on_resolve(const CallResult& result, MonotonicTime now);
  void on_all_resolved(MonotonicTime now);
  [[nodiscard]] Result<std::vector<TailStream>> resolved_streams() const;
  // Takes the streams from Options::metadata. Returns none if they must be looked up.
  [[nodiscard]] std::vector<TailStream> known_streams();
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
  // Fills cursor_times_ for the shards that are not in it yet.
  void extend_cursor_times();
  // Finds the streams that were deleted, or replaced by one with the same name. Fails with
  // kNotFound if there is one, unless such streams are skipped.
  [[nodiscard]] Result<void> drop_deleted();
  // Takes the groups of the shards from resolved_.
  void regroup();
  void resolve_soon(MonotonicTime now);
  // True if the tail begins with scans.
  [[nodiscard]] bool wants_scan() const;
  void begin_scan(std::vector<TailStream> streams, MonotonicTime now);
  void on_scan(std::uint64_t token, const CallResult& result, MonotonicTime now);
  // Passes what the scans have read to the shards, which have begun.
  void resume_scanned(MonotonicTime now);
  [[nodiscard]] bool is_scanned(std::size_t shard) const {
    return scan_ && scan_->covers(shards_[shard].key());
  }
  // Requests the bounds of the shards, and their offsets at the start of the tail or of the window.
  void locate(MonotonicTime now);
  // The append time of the first record that the tail wants of a shard, if it starts by time.
  [[nodiscard]] std::optional<WallTime> start_time(const TailShard& shard) const;
  // Sends one request for the shards: a bulk request, or else an ordinary one for a single shard.
  enum class RequestMode : std::uint8_t { kBulk, kSingle };
  void request_offsets(std::vector<std::uint32_t> shards, RequestMode request_mode,
                       MonotonicTime now);
  // True if the shard's leader must confirm that the end is current.
  [[nodiscard]] bool confirms_end(std::size_t shard) const;
  void on_offsets(std::uint64_t token, const CallResult& result, MonotonicTime now);
  // Leaves out the shards whose offsets are unavailable, or else fails the tail and names them.
  void on_unavailable(const std::vector<std::uint32_t>& shards, const Error& cause,
                      MonotonicTime now);
  // True if TailOptions::missing_shards allows leave_out().
  [[nodiscard]] bool is_partial() const;
  void leave_out(TailShard& shard);
  // Fails the tail for a lack of shards, and suggests a partial read if the caller offers one.
  void fail_unavailable(Errc code, std::string why);
  void take_offsets(std::size_t shard, const wire::OffsetsReply& reply);
  // Moves a start by event time back, so that it includes records whose timestamp was `lead` ahead
  // of their append time. True if it moved.
  bool allow_event_lead(Duration lead);
  // Applies the leads in bounds_. True if the start of any shard may have moved.
  bool allow_reported_leads();
  void on_all_located(MonotonicTime now);
  void follow_up(MonotonicTime now);
  // Sends the reads of one shard of a narrow tail.
  void turn_shard(TailShard& shard, MonotonicTime now);
  // If the merge waits for a shard without batches: requests the closed time of that shard.
  void request_closed_time(MonotonicTime now);
  // Fails the tail if it must reach an end and nothing has arrived for too long.
  // A partial read instead continues without the shards that it waits for.
  void check_idle_timeout(MonotonicTime now);
  [[nodiscard]] Result<TailPosition> start_of(std::size_t shard) const;
  // Fails with kNotFound if the cursor names a shard that this tail does not read.
  [[nodiscard]] Result<void> check_cursor();
  void begin_reading(const std::vector<TailPosition>& starts, const std::vector<TailBounds>& ends,
                     MonotonicTime now);
  // True if the tail is a search that may read ahead (tail_read_ahead.h).
  [[nodiscard]] bool wants_splits() const;
  void begin_read_ahead();
  // Indexes and schedules the shards, which have begun.
  void begin_merge(Phase phase);
  void prepare_time_cursors(const std::vector<TailBounds>& ends);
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
  bool reads_deleted_ = false;
  // Set if the tail starts by event time. The start in options_ is then an append time before it.
  std::optional<WallTime> event_since_;
  // The shards whose timestamps have been unusually far ahead. Only these begin at that start.
  std::set<std::size_t> leading_;
  TailShard::Settings settings_;
  Phase phase_ = Phase::kStart;
  bool resolving_ = false;
  // True if the lookup must be linearizable, because the last one has lacked shards.
  bool confirms_names_ = false;
  // True if shards were added in kLocating, and locate() must be repeated after the lookup.
  bool locates_again_ = false;
  // While names are looked up: the streams of the first names_done_ names.
  std::map<std::string, wire::StreamInfo, std::less<>> resolved_;
  std::size_t resolved_shards_ = 0;
  std::size_t names_done_ = 0;
  std::size_t names_requested_ = 0;
  std::optional<MonotonicTime> resolve_at_;
  Backoff backoff_;
  TailShards shards_;
  TailMerge merge_{shards_};
  // Only in a wide tail.
  std::optional<TailGroups> groups_;
  std::unique_ptr<TailScan> scan_;
  // The last OffsetsReply of each shard.
  std::vector<TailBounds> bounds_;
  // Its splits, by the index of the shard, if it has some.
  std::map<std::size_t, std::vector<TailPosition>> splits_;
  // The offsets requests in flight, by token.
  struct Locating {
    std::vector<std::uint32_t> shards;
    RequestMode request_mode = RequestMode::kSingle;
  };
  std::map<std::uint64_t, Locating> locating_;
  std::uint32_t next_token_ = 0;
  // True if the leaders have confirmed the ends. Then a position above the end is an error, and a
  // tail may end there.
  bool ends_confirmed_ = false;
  // Shards of halted groups without another leader. Their ends cannot be confirmed, and they
  // receive no more records.
  std::set<std::size_t> halted_;
  // Shards that are not read: those of deleted streams, and those that a partial read leaves out.
  std::set<std::size_t> skipped_;
  // A shard whose offsets were not found, while the names are looked up again to learn why.
  std::optional<std::pair<std::size_t, Error>> missing_;
  // The start cursor. With a TimeCursor, cursor_ has its positions.
  std::optional<TailPositions> cursor_;
  std::optional<TimeCursor> time_cursor_;
  // The time of time_cursor_ for each shard, by the group that the shard had at the start.
  std::vector<WallTime> cursor_times_;
  // For short_cursor(); empty if that returns offsets.
  std::map<GroupId, CursorRange> cursor_ranges_;
  // Before the merge has reached this time, no TimeCursor describes a start at offsets.
  WallTime time_cursor_from_ = WallTime::min();
  // The shards that may have returned records beyond the frontier of the merge: index and time.
  std::map<std::uint32_t, WallTime> ahead_;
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
