#pragma once

// Per-shard prefetching for a tail, which is a reader that merges several shards in append time
// order. The append time of a record is the time at which the leader accepted it. The closed time
// of a Raft group is the append time of its last applied entry; all later records of the group have
// later append times. A *wide* tail has so many shards that it reads them with *bulk reads*, each
// of which covers many shards of one group. Records are *fetched* from a node, and later *returned*
// to the application.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_read_ahead.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// A request that the owner of the tail must send. The owner passes the reply to on_reply() with the
// same `token`.
struct TailRequest {
  std::uint64_t token;
  wire::Request request;
  // If set, the request goes to the leader of this shard's group; otherwise to any node.
  std::optional<ShardKey> shard;
  Retry retry = Retry::kNever;
  MonotonicTime deadline;
  // With `shard`: its group as far as the tail knows, in case the owner has not seen a lookup.
  GroupId group = {};
};

// A stream of a tail, with the group of each of its shards. The name is one of
// TailOptions::streams.
struct TailStream {
  StreamId id;
  std::string_view name;
  std::vector<GroupId> groups = {};
};

// Estimates the memory that decoded counts need in addition to the size of their encoding.
[[nodiscard]] std::size_t decoding_overhead(const Counts& counts);

// One shard of a tail. It prefetches batches within its share of memory, and tracks the append time
// up to which it has fetched everything.
//
// Owned by TailReader, which merges the shards; does no I/O. At most two reads are in flight. The
// *poll* fetches batches, and waits at the shard's committed end while following. The *close* asks
// the group to advance its closed time, because records of other shards are waiting for it. In a
// wide tail, TailGroups sends both for many shards at once. A search that does not follow may have
// further reads in flight (tail_read_ahead.h).
//
//     returned | current and queued batches | fetched up to here | not fetched
//              position()                                fetch_  : appended later than bound()
class TailShard {
 public:
  struct Settings {
    // This shard's share of the tail's memory. One batch is always fetched, however large.
    std::size_t buffer_bytes = std::size_t{1} << 20;
    // The wanted log levels, one bit each. The nodes skip batches without any of them.
    std::uint32_t level_mask = 0xFFFFFFFFU;
    // A query (docs/query.md). The nodes skip batches without a match.
    std::string query = {};
    // If set, the nodes count the records and send the counts (see take_counts()).
    std::optional<CountBy> count = {};
    // If set, only records appended at or after this time are counted. Only used with `count`.
    std::optional<WallTime> since = {};
    // Wait for new records at the end of the shard.
    bool follow = false;
    // Read only records appended before this time.
    std::optional<WallTime> until;
    Backoff::Options backoff;
    // As in ReadRequest.
    bool with_stats = false;
    std::string filter_stages = {};
    std::vector<std::string> position_names = {};

    // Sets the parts of a read that all shards of the tail share. A count ends before `end`.
    void describe_read(wire::ReadRequest& request, std::optional<Offset> end = {}) const;
  };

  // A fetched record batch, still encoded. `base` is the offset of its first record.
  struct Batch {
    Payload bytes;
    Offset base;
    std::uint32_t record_count = 0;
    WallTime append_time{};
    std::uint32_t level_mask = 0;
  };

  // The effect of a reply on the whole tail.
  enum class Effect : std::uint8_t {
    kNone,
    kStreamMayBeGone,  // the node replied kNotFound: look up the stream's name again
    kFailed,           // error() ends the tail
  };

  // The stream has grown to `count` shards. All records of the added ones have later append times
  // than `after`.
  struct Added {
    std::uint32_t count = 0;
    WallTime after{};
  };

  // How long a node may hold a read while it waits for new records (long polling).
  static constexpr std::uint32_t kPollWaitMs = 10'000;
  // The time allowed for a read in addition to its long-poll wait.
  static constexpr Duration kReadTimeout = 10 * kSecond;
  // The retry delay for a node whose clock is behind.
  static constexpr Duration kSkewPause = 200 * kMillisecond;
  static constexpr std::uint32_t kReadBytesMax = 4U << 20;
  static constexpr std::uint32_t kReadBytesMin = 64U << 10;

  // `token_base` is index() + 1. It becomes the upper 32 bits of every request token, so that the
  // owner can route each reply to its shard. `settings` must outlive this object.
  TailShard(const Settings& settings, ShardKey key, std::string stream, std::uint32_t token_base,
            std::uint64_t seed);

  // Reads from `from` up to `end` (exclusive), or indefinitely without `end`. Drops everything
  // fetched so far, and ignores replies to earlier requests.
  void begin(const TailPosition& from, const std::optional<TailPosition>& end);

  // Makes shard 0 report it if its stream has more than `known` shards (invariant F5).
  void watch_for_growth(std::uint32_t known) { known_shards_ = known; }
  // Returns the shards that a reply has announced since the last call. The owner must add them to
  // the merge before its next step.
  [[nodiscard]] std::optional<Added> take_added() { return std::exchange(added_, std::nullopt); }
  // Like begin(), for such a shard. It may not be open yet, so its first errors are no stall.
  void begin_added(WallTime after);
  // Ignores the replies to the reads in flight, so that the shard can be read in another way.
  void forget_reads() {
    poll_.reset();
    close_.reset();
  }

  // Lets a search read ahead from `splits` on. `shards` that do so share the reads in flight, and
  // `bytes_max` further bytes of memory. Call it after begin() with an end.
  void read_ahead(std::span<const TailPosition> splits, std::size_t shards, std::size_t bytes_max);
  [[nodiscard]] bool reads_ahead() const { return ahead_ != nullptr; }
  // Continues with what was read ahead, as far as there is memory. Call it before turn().
  [[nodiscard]] Effect take_read_ahead();

  // Adds the poll to `requests` if it is due and there is memory for its reply.
  void turn(MonotonicTime now, std::vector<TailRequest>& requests);
  // Adds the close to `requests`, which asks the group to advance its closed time to `target`.
  // Called when the merge waits for this shard. Adds nothing if a close is unnecessary, in flight
  // or not due.
  void request_close(WallTime target, MonotonicTime now, std::vector<TailRequest>& requests);
  // Handles the reply to a poll or a close. Ignores tokens of requests that are no longer awaited.
  [[nodiscard]] Effect on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now);
  // When turn() or request_close() should be called again; MonotonicTime::max() if no retry is
  // pending.
  [[nodiscard]] MonotonicTime next_wakeup() const { return wakeup_; }

  // True if the shard needs more batches, has buffer space for them, and has no poll in flight.
  [[nodiscard]] bool wants_read() const;
  // Set if the next poll must wait until this time.
  [[nodiscard]] std::optional<MonotonicTime> pause_end() const { return poll_at_; }
  // Sets the parts of a read that all shards of the tail share.
  void describe_read(wire::ReadRequest& request) const { settings_.describe_read(request, end_); }
  // Adds this shard to the bulk read with this token, which then counts as the shard's poll.
  // Precondition: wants_read().
  void begin_bulk_read(std::uint64_t token, MonotonicTime now, wire::BulkShard& request);
  // Ends the bulk read with this token. Returns false if that read is not the poll of this shard
  // any more; its result must then be ignored.
  [[nodiscard]] bool end_bulk_read(std::optional<std::uint64_t> token);
  // Handles this shard's part of the reply to a bulk read. Call it after end_bulk_read() has
  // returned true, unless the node declined to read this shard. `closed` is the closed time in the
  // reply.
  [[nodiscard]] Effect on_bulk_result(const wire::BulkResult& result, const Payload& payload,
                                      WallTime closed, MonotonicTime now);
  // Records that every unfetched batch has an append time after `time`.
  void raise_bound(WallTime time);
  // A quiet shard has caught up and is not polled. The merge uses the closed time of its group
  // instead of its bound() (TailGroups).
  [[nodiscard]] bool quiet() const { return quiet_; }
  void set_quiet(bool quiet) {
    quiet_ = quiet;
    poll_at_.reset();
  }
  // The Raft group that stores the shard's newest records, as far as the tail knows. If the shard
  // was moved, older records are in other groups.
  [[nodiscard]] GroupId group() const { return group_; }
  void set_group(GroupId group) { group_ = group; }
  // The index of this shard in TailShards.
  [[nodiscard]] std::uint32_t index() const { return index_; }
  // The bytes of memory that the queued batches and the counts use.
  [[nodiscard]] std::size_t queued_bytes() const {
    return queued_bytes_ + queue_.size() * kQueueNodeBytes + (counts_ ? counts_bytes_ : 0) +
           (ahead_ ? ahead_->bytes() : 0);
  }
  // Frees the batches and counts of a tail that has failed. They do not count as returned, so a
  // cursor resumes before them.
  void drop_batches();

  // Returns the first fetched batch, or null if no batch is fetched.
  [[nodiscard]] const Batch* head() const { return queue_.empty() ? nullptr : &queue_.front(); }
  // The append time of the last fetched batch. Precondition: head() is not null.
  [[nodiscard]] WallTime last_queued_time() const { return queue_.back().append_time; }
  // Removes and returns head(), which must not be null.
  [[nodiscard]] Batch take();
  // Called after everything before `offset` has been returned. The last of these records was
  // appended at `after`.
  void advance(Offset offset, WallTime after) { position_ = {.offset = offset, .after = after}; }
  // Called when no more records of `batch` will be returned. Moves position() past the batch, but
  // not beyond end().
  void pass(const Batch& batch);
  // A gap is a range of requested records that no longer exist, or that the node cannot read. It
  // follows the queued batches, so report it only when head() is null. No poll is sent until
  // clear_gap().
  [[nodiscard]] const std::optional<Gap>& gap() const { return gap_; }
  // The node's error for the gap.
  [[nodiscard]] const Error& gap_error() const {
    CHECK(gap_error_.has_value());
    return *gap_error_;
  }
  // Called after the gap has been reported. Moves position() past the gap and resumes fetching.
  void clear_gap();
  // True if a node has sent counts (Settings::count). No poll is sent until take_counts().
  [[nodiscard]] bool has_counts() const { return counts_ != nullptr; }
  [[nodiscard]] Counts take_counts();
  // True if nothing will be fetched after the queued batches.
  [[nodiscard]] bool finished() const { return finished_; }
  // Stops reading this shard and drops the queued batches.
  void finish();
  // All batches that are not fetched yet have later append times than this.
  [[nodiscard]] WallTime bound() const { return bound_; }
  // The first offset that is not fetched yet.
  [[nodiscard]] Offset fetched() const { return fetch_; }
  // The first offset that has not been returned yet.
  [[nodiscard]] Offset position() const { return position_.offset; }
  // position() together with the append time of the record before it.
  [[nodiscard]] const TailPosition& tail_position() const { return position_; }
  // The position to save in a cursor. Batches that the nodes filtered out count as returned.
  // Between take() and pass(), use tail_position() instead.
  [[nodiscard]] TailPosition resume_from() const;
  // The offset before which reading stops. Unset if the shard is read indefinitely.
  [[nodiscard]] std::optional<Offset> end() const { return end_; }

  [[nodiscard]] ShardKey key() const { return key_; }
  [[nodiscard]] const std::string& stream() const { return stream_; }
  // The error that ends the tail. Only valid after Effect::kFailed.
  [[nodiscard]] const Error& error() const {
    CHECK(error_.has_value());
    return *error_;
  }
  // The temporary error after which this shard is retrying its reads, if any.
  [[nodiscard]] const std::optional<Error>& stalled() const { return stalled_; }

 private:
  static constexpr std::size_t kQueueNodeBytes = sizeof(Batch) + 32;

  struct Read {
    std::uint64_t token;
    Offset from;
    MonotonicTime sent;
  };

  [[nodiscard]] TailPosition fetch_position() const {
    return {.offset = fetch_, .after = fetch_after_};
  }
  [[nodiscard]] TailRequest read(const TailPosition& from, MonotonicTime now,
                                 std::uint32_t wait_ms);
  void send_poll(MonotonicTime now, std::vector<TailRequest>& requests);
  // True if reads are sent ahead now.
  [[nodiscard]] bool is_ahead_active() const;
  [[nodiscard]] std::uint32_t read_bytes() const;
  [[nodiscard]] Effect on_read(const Read& read, const CallResult& result);
  [[nodiscard]] Effect take_reply(const wire::ReadReply& reply, const Payload& payload);
  void clear_stall();
  // Call this before the bound is raised by the reply that has `stream_shards`.
  void note_stream_shards(std::uint32_t stream_shards);
  [[nodiscard]] Effect on_error(const Error& error, const wire::Response& response,
                                MonotonicTime now, std::optional<MonotonicTime>& retry);
  // Handles a node's reply that it cannot return the records before `to`.
  void on_gap(Offset to, const Error& error);
  [[nodiscard]] Result<void> take_batches(const wire::ReadReply& reply, const Payload& payload);
  void check_end();
  // True if the reply may omit batches, which is right only with a filter or if they are counted.
  [[nodiscard]] bool skips_allowed() const {
    return settings_.level_mask != 0xFFFFFFFFU || !settings_.query.empty() || settings_.count;
  }
  [[nodiscard]] std::string position_text() const;

  const Settings& settings_;
  const ShardKey key_;
  const std::string stream_;
  const std::uint32_t index_;
  GroupId group_;
  std::uint64_t next_token_;
  Backoff backoff_;
  TailPosition position_;
  Offset fetch_;
  // Append time of the record before fetch_.
  std::optional<WallTime> fetch_after_;
  // Where reading started, or continued after a gap. Only there may a batch begin before the
  // requested offset.
  Offset entry_;
  std::optional<Offset> end_;
  std::optional<WallTime> end_after_;
  WallTime bound_ = WallTime::min();
  bool finished_ = false;
  bool quiet_ = false;
  // bound_ is just before the append time of the first unfetched batch.
  bool knows_next_time_ = false;
  // A list, because an empty deque takes 600 bytes, and most shards of a wide tail are empty.
  std::list<Batch> queue_;
  std::size_t queued_bytes_ = 0;
  std::optional<Gap> gap_;
  std::optional<Error> gap_error_;
  std::unique_ptr<Counts> counts_;
  std::size_t counts_bytes_ = 0;
  std::unique_ptr<TailReadAhead> ahead_;
  // The size limit of each read ahead.
  std::uint32_t ahead_read_bytes_ = 0;
  std::optional<Read> poll_;
  std::optional<Read> close_;
  std::optional<MonotonicTime> poll_at_;
  std::optional<MonotonicTime> close_at_;
  MonotonicTime wakeup_ = MonotonicTime::max();
  std::optional<Error> stalled_;
  // Consecutive replies reporting that the shard has moved.
  int redirects_ = 0;
  // True for an added shard until its first reply.
  bool opening_ = false;
  // 0 unless the shard watches for growth.
  std::uint32_t known_shards_ = 0;
  std::optional<Added> added_;
  std::optional<Error> error_;
};

// The shards of a tail, in the order in which they were added. References to them stay valid.
class TailShards {
 public:
  // The shards of a stream must be added with consecutive numbers.
  TailShard& add(const TailShard::Settings& settings, ShardKey key, std::string stream,
                 std::uint64_t seed);
  // Null if the tail does not read this shard.
  [[nodiscard]] TailShard* find(ShardKey key);
  [[nodiscard]] bool contains(StreamId stream) const { return streams_.contains(stream.value()); }
  // The number of shards of this stream, which must have some.
  [[nodiscard]] std::uint32_t count_of(StreamId stream) const {
    return streams_.at(stream.value()).count;
  }
  // In no particular order.
  [[nodiscard]] std::vector<std::uint64_t> stream_ids() const;

  [[nodiscard]] std::size_t size() const { return shards_.size(); }
  [[nodiscard]] TailShard& operator[](std::size_t index) { return shards_.at(index); }
  [[nodiscard]] const TailShard& operator[](std::size_t index) const { return shards_.at(index); }
  [[nodiscard]] auto begin() { return shards_.begin(); }
  [[nodiscard]] auto end() { return shards_.end(); }
  [[nodiscard]] auto begin() const { return shards_.begin(); }
  [[nodiscard]] auto end() const { return shards_.end(); }

 private:
  std::deque<TailShard> shards_;
  struct Stream {
    // The index of its first shard.
    std::size_t first = 0;
    std::uint32_t count = 0;
  };
  // By their ids.
  std::unordered_map<std::uint64_t, Stream> streams_;
  // The indexes of the shards that do not follow the first one of their stream without a gap.
  std::unordered_map<ShardKey, std::size_t> apart_;
};

}  // namespace lignum::net
