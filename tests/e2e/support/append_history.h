#pragma once

// Records the outcome of each append, and checks the records that a reader returns against it.
//
// Each record is identified by (writer, sequence), and its value is derived from that pair.
// AppendHistory records the outcomes. Audit consumes a stream in read order and reports violations
// of these invariants: an acknowledged record appears exactly once, at the acknowledged shard and
// offset; a failed record is absent; a record with an unknown outcome appears at most once; the
// records of one writer in one shard are in append order; offsets have no gaps.

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum::cluster {

struct RecordName {
  std::uint32_t writer = 0;
  std::uint64_t sequence = 0;
};

// Returns a value such as "3 1017 xyz...": 20 to 1500 bytes that depend only on `name`.
[[nodiscard]] std::string value_of(RecordName name);

// The outcomes of all appends. Thread-safe: shared by the writers' callbacks and the test thread.
class AppendHistory {
 public:
  // The outcome of one append.
  enum class State : std::uint8_t { kPending, kAcked, kFailed, kUnknown };
  struct Entry {
    State state = State::kPending;
    ShardNumber shard;
    Offset offset;
  };
  struct Totals {
    std::uint64_t pending = 0, acked = 0, failed = 0, unknown = 0;
  };

  explicit AppendHistory(std::uint32_t writers) : entries_(writers), pending_(writers) {}

  // Blocks until fewer than `pending_max` of the writer's appends are pending, then records the
  // start of its next one. Returns nullopt after close().
  std::optional<RecordName> begin(std::uint32_t writer, std::uint64_t pending_max) EXCLUDES(mutex_);
  // Prevents further appends from starting.
  void close() EXCLUDES(mutex_);
  void end(RecordName name, const Result<AppendAck>& outcome) EXCLUDES(mutex_);

  // Waits until `more` additional appends are acknowledged. Returns false on timeout.
  bool wait_for_acks(std::uint64_t more, std::chrono::milliseconds patience) EXCLUDES(mutex_);
  // Like wait_for_acks(), for each shard that has already acknowledged an append.
  bool wait_for_acks_on_all_shards(std::uint64_t more, std::chrono::milliseconds patience)
      EXCLUDES(mutex_);

  [[nodiscard]] Entry entry(RecordName name) const EXCLUDES(mutex_);
  [[nodiscard]] Totals totals() const EXCLUDES(mutex_);
  // Returns the first few append errors, for failure messages.
  [[nodiscard]] std::vector<std::string> errors() const EXCLUDES(mutex_);
  // Returns the names of all appends whose outcome is `state`.
  [[nodiscard]] std::vector<RecordName> names(State state) const EXCLUDES(mutex_);

 private:
  mutable Mutex mutex_;
  ConditionVariable changed_;
  std::vector<std::vector<Entry>> entries_ GUARDED_BY(mutex_);
  std::vector<std::uint64_t> pending_ GUARDED_BY(mutex_);
  bool closed_ GUARDED_BY(mutex_) = false;
  std::uint64_t acked_ GUARDED_BY(mutex_) = 0;
  std::map<ShardNumber, std::uint64_t> acked_by_shard_ GUARDED_BY(mutex_);
  std::vector<std::string> errors_ GUARDED_BY(mutex_);
};

// Checks the records of a stream against an AppendHistory. Not thread-safe.
class Audit {
 public:
  struct Counts {
    std::uint64_t read = 0, duplicated = 0, reordered = 0, lost = 0, wrong = 0;
    friend bool operator==(const Counts&, const Counts&) = default;
  };

  explicit Audit(const AppendHistory& append_history) : append_history_(append_history) {}

  // Checks the next record of the stream.
  void observe(const ReadRecord& record);
  // Observes the records of `stream` up to its current end. The first call reads from the
  // beginning, and each later one resumes. Fails if the tail fails, reports a gap or is stuck.
  Result<void> read_to_end(Client& client, const std::string& stream);
  // Counts acknowledged records that were never observed as lost. Call after the last record, when
  // no append is pending.
  void finish();

  [[nodiscard]] const Counts& counts() const { return counts_; }
  // Describes the first few violations.
  [[nodiscard]] const std::string& complaints() const { return complaints_; }

 private:
  void complain(std::uint64_t& count, const std::string& what);

  const AppendHistory& append_history_;
  Counts counts_;
  std::string complaints_;
  // Where the last read_to_end() ended.
  std::string cursor_;
  // The next expected offset of each shard.
  std::map<ShardNumber, Offset> next_offset_;
  // The last observed sequence, by writer and shard.
  std::map<std::pair<std::uint32_t, ShardNumber>, std::uint64_t> last_;
  // The observed sequences of each writer.
  std::map<std::uint32_t, std::vector<bool>> seen_;
};

}  // namespace lignum::cluster
