#pragma once

// The history of a test run: everything that its clients and replicas observed, which is the input
// of the linearizability checker. A tail is a reader that follows a shard, a trim deletes the
// oldest records of a shard, and the append time of a record is when the leader accepted it.
//
// A harness (the simulator, or a test with real processes) fills a History during the run and adds
// the final log of every replica at the end. check_history() (linearizability_checker.h) then
// decides whether all of it is consistent with one log per shard. history_text.h writes a history
// to a file and reads it back.
//
//   History history;
//   ShardHistory& shard = history.shard({StreamId(1), ShardNumber(0)});
//   shard.add(Append{.value = Value(3, 7), .outcome = Outcome::kOk, .invoked = 100,
//                    .returned = 180, .offset = Offset(0)});       // an append that was acked
//   shard.add(Read{.client = 9, .from = Offset(0), .end = Offset(1), .invoked = 190,
//                  .returned = 220}, values);                      // a linearizable read
//   shard.add_log({.replica = 1, .start = Offset(0)}, values);     // each replica's final log
//
// All moments come from one clock, read before a request is sent and after its reply has arrived.
// Items may be added in any order, except for the events of one tail, the watermarks of one replica
// and the chunks of one replica's log. A History uses no threads or I/O, and needs 40 to 64 bytes
// per operation.

#include <compare>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// A reading of the clock of the run. The checks only compare moments, so the unit does not matter.
using Moment = std::int64_t;
// For operations that had not returned when the run ended.
inline constexpr Moment kNever = std::numeric_limits<Moment>::max();
// For events before the run, such as a trim that was allowed from the start.
inline constexpr Moment kAlways = std::numeric_limits<Moment>::min();

// Limit for client numbers. They are small because the checks use them as array indexes.
inline constexpr std::uint32_t kHistoryClientsMax = std::uint32_t{1} << 22;
// Operations and offsets of one shard are counted in 32 bits.
inline constexpr std::size_t kHistoryItemsMax = std::size_t{1} << 31;
inline constexpr std::uint32_t kAppendRecordsMax = std::uint32_t{1} << 20;

// Identifies a record by the client that appended it and that client's sequence number. The harness
// writes the value into the record and extracts it on reads. Unique within a run.
//
// A client is one producer instance. The workload takes a new client number whenever it creates a
// new producer, and after an unknown outcome without an idempotent producer.
class Value {
 public:
  static constexpr unsigned kSequenceBits = 42;
  static constexpr std::uint64_t kSequenceMax = (std::uint64_t{1} << kSequenceBits) - 1;

  // client < kHistoryClientsMax, sequence <= kSequenceMax (CHECKed).
  constexpr Value(std::uint32_t client, std::uint64_t sequence)
      : bits_(std::uint64_t{client} << kSequenceBits | sequence) {
    CHECK(client < kHistoryClientsMax && sequence <= kSequenceMax);
  }
  // Stands for a record whose bytes no longer decode to a value. Reading one is always a violation.
  static constexpr Value unreadable() { return Value(kHistoryClientsMax - 1, kSequenceMax); }

  [[nodiscard]] constexpr std::uint32_t client() const {
    return static_cast<std::uint32_t>(bits_ >> kSequenceBits);
  }
  [[nodiscard]] constexpr std::uint64_t sequence() const { return bits_ & kSequenceMax; }
  // Returns the value of the same client whose sequence number is `n` higher.
  [[nodiscard]] constexpr Value plus(std::uint64_t n) const {
    return Value(client(), sequence() + n);
  }
  friend constexpr auto operator<=>(Value, Value) = default;

 private:
  std::uint64_t bits_;
};

// How an append ended, as its client saw it.
enum class Outcome : std::uint8_t {
  kOk,        // acknowledged; `offset` is the offset of the first record
  kFailed,    // definitely rejected: its records must never be in the log
  kMismatch,  // conditional append, refused because the next offset was different
  kUnknown,   // anything else, also no reply: it may have happened, at most once
};

// The ordering guarantee that the producer of an append was given.
enum class Promise : std::uint8_t {
  kNone,
  // For an idempotent producer: the appends of one client take effect in the order of their
  // sequence numbers, even if they were in flight together.
  kInOrder,
};

// One append as the application called it: a batch of records that is stored atomically. An
// idempotent producer's retries count as one append, from the first send to the final reply.
struct Append {
  Value value{0, 0};  // of the first record; record i has value.plus(i)
  std::uint32_t count = 1;
  Outcome outcome = Outcome::kUnknown;
  Promise promise = Promise::kNone;
  // When the client called the operation, and when the call returned; likewise in Read and Trimmed.
  Moment invoked = 0;
  Moment returned = kNever;  // meaningless for kUnknown: the append may take effect later
  // kOk: offset of the first record. kMismatch: the next offset that the server named, if it did.
  std::optional<Offset> offset{};
  // For a conditional append: the expected next offset of the shard.
  std::optional<Offset> expected{};
};

// A read that returned consecutive records starting at `from`.
struct Read {
  std::uint32_t client = 0;
  Offset from;
  // For a linearizable read, the log end (watermark) that it reported, even if a limit truncated
  // the records. It must have been the end at some point between call and reply. If unset (a
  // follower read), the records only have to be in the log at the time of the reply.
  std::optional<Offset> end{};
  Moment invoked = 0;
  Moment returned = 0;
};

// A read that failed because its offset is below the first retained one.
struct Trimmed {
  std::uint32_t client = 0;
  Offset from;
  Offset first_kept;
  Moment invoked = 0;
  Moment returned = 0;
};

// A label models a property that readers filter by, such as the log level. Each record has one
// label, which is one of 32 bits; a filter is a mask of them. A record has kNoLabel unless a Label
// assigns another.
inline constexpr std::uint32_t kAllLabels = std::numeric_limits<std::uint32_t>::max();
inline constexpr std::uint32_t kNoLabel = 1;

// Assigns a label to the record `value`.
struct Label {
  Value value{0, 0};
  std::uint32_t label = kNoLabel;
};

// The filter of a reader. The reader "wants" the records that satisfy all of these conditions.
struct Wanted {
  // The mask of the accepted labels.
  std::uint32_t labels = kAllLabels;
  // Append times: at or after `since`, and before `until`.
  WallTime since = WallTime::min();
  WallTime until = WallTime::max();
  // Only records whose append was called later than this.
  Moment called_after = kAlways;
  friend bool operator==(const Wanted&, const Wanted&) = default;
};

// What a tail did. `from` and `to` are fields of Tail, and "wants" refers to Tail::wanted. A tail
// first reports kStart or kBegin. In each other event, `from` must be the offset that the tail has
// reached.
enum class TailEvent : std::uint8_t {
  kStart,    // the application moves the tail to `from`
  kRecords,  // the tail delivers records from `from` on
  kGap,      // the tail reports that the records from `from` to before `to` are trimmed
  kBegin,    // the tail chose to begin at `to`: it wants no retained record before that
  kPass,     // the tail skips to `to`, because it wants no record in [from, to)
  kEnd,      // the tail ends at `from`, and wants no record in [from, to)
};

// One event of a tail, in the order in which the application saw them.
struct Tail {
  std::uint32_t client = 0;  // identifies the tail
  TailEvent event = TailEvent::kRecords;
  Offset from;
  Offset to;  // only for kGap, kBegin, kPass and kEnd
  Moment at = 0;
  Wanted wanted{};
};

// A reply stated that each of the `count` records from offset `from` on has the append time `time`.
struct AppendTimes {
  std::uint32_t who = 0;  // client or tail, for the report
  Offset from;
  std::uint32_t count = 1;
  WallTime time;
};

// A search for the first record appended at or after `time`, and its reply.
struct Search {
  std::uint32_t client = 0;
  WallTime time;
  // The records that were searched: [start, end).
  Offset start;
  Offset end;
  std::optional<Offset> found{};  // nullopt if all searched records are older than `time`
  // False if `found` may be lower than the correct offset, because a part of the log could not be
  // read.
  bool exact = true;
};

// Permission to delete records: from the moment `at` on, retention or an explicit trim allowed the
// shard to begin at `start`.
struct Trim {
  Offset start;
  Moment at = kAlways;
};

// The first uncommitted offset, `end`, as a replica reported it. Watermarks are added in the order
// of reporting, across restarts. After a disk wipe the replica has a new number.
struct Watermark {
  std::uint32_t replica = 0;
  Offset end;
  Moment at = 0;
};

// A value of the shard's hash chain, the running hash over all records before `end`, as a client or
// replica received or computed it for an acknowledgement, a read, a watermark or a final log.
struct Chain {
  std::uint32_t who = 0;  // client or replica, for the report
  Offset end;
  Hash128 hash;
};

// A part of one replica's log at the end of the run, after all faults were healed. `start` is the
// offset of its first record.
struct LogChunk {
  std::uint32_t replica = 0;
  Offset start;
};

// The history of one shard. The values of all records that were read are stored in one array. Each
// read, tail event or log chunk has a Slice of that array, which values() resolves.
class ShardHistory {
 public:
  // A range in the array of values.
  struct Slice {
    std::uint64_t first = 0;
    std::uint32_t count = 0;
  };
  struct ReadRecords : Read, Slice {};
  struct TailRecords : Tail, Slice {};
  struct LogRecords : LogChunk, Slice {};

  // Each add() CHECKs the k...Max limits at the top of this file, and that sequence numbers are
  // below Value::kSequenceMax - 1.
  void add(const Append& append);
  void add(const Read& read, std::span<const Value> values);
  void add(const Trimmed& trimmed);
  // `values` must be empty unless the event is kRecords.
  void add(const Tail& tail, std::span<const Value> values = {});
  void add(const Trim& trim);
  void add(const Watermark& watermark);
  void add(const Chain& chain);
  void add(const Label& label);
  void add(const AppendTimes& reported_times);
  void add(const Search& search);
  // A replica's log may be added in several chunks, in order and without holes; the first begins at
  // the first retained record. An empty log is one chunk without values.
  void add_log(const LogChunk& chunk, std::span<const Value> values);

  [[nodiscard]] const std::vector<Append>& appends() const { return appends_; }
  [[nodiscard]] const std::vector<ReadRecords>& reads() const { return reads_; }
  [[nodiscard]] const std::vector<Trimmed>& trimmed() const { return trimmed_; }
  [[nodiscard]] const std::vector<TailRecords>& tails() const { return tails_; }
  [[nodiscard]] const std::vector<Trim>& trims() const { return trims_; }
  [[nodiscard]] const std::vector<Watermark>& watermarks() const { return watermarks_; }
  [[nodiscard]] const std::vector<Chain>& chains() const { return chains_; }
  [[nodiscard]] const std::vector<LogRecords>& logs() const { return logs_; }
  [[nodiscard]] const std::vector<Label>& labels() const { return labels_; }
  [[nodiscard]] const std::vector<AppendTimes>& append_times() const { return append_times_; }
  [[nodiscard]] const std::vector<Search>& searches() const { return searches_; }
  [[nodiscard]] std::span<const Value> values(const Slice& slice) const;
  // Returns the number of client operations: appends, reads (also trimmed ones) and tail events.
  [[nodiscard]] std::uint64_t operations() const;

 private:
  Slice keep(std::span<const Value> values);

  std::vector<Append> appends_;
  std::vector<ReadRecords> reads_;
  std::vector<Trimmed> trimmed_;
  std::vector<TailRecords> tails_;
  std::vector<Trim> trims_;
  std::vector<Watermark> watermarks_;
  std::vector<Chain> chains_;
  std::vector<LogRecords> logs_;
  std::vector<Label> labels_;
  std::vector<AppendTimes> append_times_;
  std::vector<Search> searches_;
  std::vector<Value> values_;
};

// The shards of one run, in the order of their keys.
class History {
 public:
  // Returns the history of a shard, which is created empty on first use. The reference stays valid.
  ShardHistory& shard(const ShardKey& key) { return shards_[key]; }
  [[nodiscard]] const std::map<ShardKey, ShardHistory>& shards() const { return shards_; }

 private:
  std::map<ShardKey, ShardHistory> shards_;
};

}  // namespace lignum::jepsen
