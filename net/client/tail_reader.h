#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/call.h"
#include "net/client/client.h"
#include "net/client/tail_cursor.h"
#include "net/client/tail_merge.h"
#include "net/client/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/moment.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::net {

// A tail without sockets. It finds the start position in each shard, reads all shards at the same
// time, and returns their records in one order (tail_merge.h).
//
// Owned by a Tail (client.h) and called under its lock; does no input or output. Missing records
// are always reported, as a Gap or an error. Memory: the shards share buffer_bytes_max, but each
// may always hold one batch. A start at the last N records also needs one position for each
// requested record.
//
//     kResolving --names--> kLocating --bounds--> kReading
//                              |   ^                 ^
//                              v   | window too small|
//                           kScanning ---------------+      (kLast only)
class TailReader {
 public:
  static constexpr std::size_t kShardsMax = 4096;
  static constexpr std::uint64_t kLastMax = 1'000'000;
  // Limit for the bytes of names in one request. A single name may be longer.
  static constexpr std::size_t kNamesBytesMax = std::size_t{64} << 10;

  struct Options {
    TailOptions tail;
    // Time limit of requests. A tail that does not follow, or that has not found its start position
    // yet, also fails with kTimeout if nothing arrives for this long.
    Moment request_timeout = 10 * kSecond;
    Backoff::Options backoff;
    std::uint64_t seed = 0;
  };

  explicit TailReader(Options options);

  // Events. Call turn() after every event, and whenever wants_turn() is true.
  void on_reply(std::uint64_t token, const CallResult& result, Moment now);
  void turn(Moment now);
  [[nodiscard]] Moment next_wakeup() const { return next_wakeup_; }
  [[nodiscard]] std::vector<TailRequest> take_requests() { return std::exchange(requests_, {}); }

  // True if next() has freed memory, or has no more batches.
  [[nodiscard]] bool wants_turn() const { return wants_turn_; }
  // True if the start positions of all shards are known, or the tail has failed.
  [[nodiscard]] bool settled() const { return phase_ == Phase::kReading || error_; }
  [[nodiscard]] const std::optional<Error>& error() const { return error_; }

  // Returns the next record, gap or the end; nothing if none has arrived yet. Views are valid until
  // the next call. After an error every call returns it.
  [[nodiscard]] Result<std::optional<Tail::Item>> next();

  [[nodiscard]] std::string cursor() const;
  // The problem that holds the tail up, if there is one.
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
  void send_resolve(Moment now);
  // Requests the next names, as many as fit into one request.
  void send_names(Moment now);
  void on_own_reply(std::uint64_t token, const CallResult& result, Moment now);
  void on_resolve(const CallResult& result, Moment now);
  void on_all_resolved(Moment now);
  [[nodiscard]] Result<void> add_shards(const wire::StreamInfo& stream);
  // kNotFound if a stream was deleted, or replaced by one with the same name.
  [[nodiscard]] Result<void> check_alive() const;
  void locate(std::optional<TimeUs> at, Moment now);
  void ask_offsets(std::size_t shard, Moment now);
  // True if the shard's leader must confirm that the end is current.
  [[nodiscard]] bool confirms_end(std::size_t shard) const;
  void on_offsets(std::size_t shard, const CallResult& result, Moment now);
  void on_all_located(Moment now);
  void follow_up(Moment now);
  // If the merge waits for a shard without batches: requests the closed time of that shard.
  void ask_for_closing(Moment now);
  // Fails the tail if it must reach an end and nothing has arrived for too long.
  void watch_silence(Moment now);
  [[nodiscard]] Result<TailPlace> start_of(std::size_t shard) const;
  // kNotFound if the cursor names a shard that this tail does not read.
  [[nodiscard]] Result<void> check_cursor() const;
  void begin_reading(const std::vector<TailPlace>& starts, const std::vector<TailBounds>& ends);
  // For kLast: searches the next window.
  void search_last(Moment now);
  void scan(Moment now);
  [[nodiscard]] Result<void> count_batch(TailShard& shard);

  // Opens the first batch of the shard. Skips it if no record in it can match.
  [[nodiscard]] Result<void> open(TailShard& shard);
  // Returns nothing after fail(), and at the end of the batch, which it then removes.
  [[nodiscard]] std::optional<Tail::Item> take_record(Current& current);
  // Null if no shard has a count of records from its node (TailOptions::count).
  [[nodiscard]] TailShard* counted_shard() const;
  // Returns nothing, and calls fail(), unless gaps may be skipped.
  [[nodiscard]] std::optional<Tail::Item> take_gap(TailShard& shard);
  // Returns the next matching record of the batch; null at its end.
  [[nodiscard]] Result<const RecordView*> next_record(Current& current);
  [[nodiscard]] ReadRecord show(const Current& current, const RecordView& record);

  Options options_;
  TailShard::Settings settings_;
  Phase phase_ = Phase::kStart;
  bool resolving_ = false;
  // While names are looked up: the streams of the first names_done_ names.
  std::map<std::string, wire::StreamInfo, std::less<>> resolved_;
  std::size_t names_done_ = 0;
  std::size_t names_asked_ = 0;
  std::optional<Moment> resolve_at_;
  Backoff backoff_;
  std::vector<std::unique_ptr<TailShard>> shards_;
  // The last OffsetsReply of each shard.
  std::vector<TailBounds> bounds_;
  std::size_t located_ = 0;
  std::uint32_t locate_round_ = 0;
  std::optional<TimeUs> locate_time_;
  // True if the leaders have confirmed the ends. Then a position above the end is an error, and a
  // tail may end there.
  bool ends_confirmed_ = false;
  // Shards of halted groups without another leader. Nobody can confirm their ends, and they get no
  // more records.
  std::set<std::size_t> halted_;
  std::optional<TailPositions> cursor_;
  std::optional<LastSearch> last_;
  std::optional<Current> current_;
  std::vector<FieldView> fields_;
  // Since when the merge waits for a shard from which nothing arrives.
  std::optional<Moment> silent_since_;
  // Records wait until this time is closed.
  std::optional<TimeUs> close_target_;
  std::vector<TailRequest> requests_;
  bool wants_turn_ = false;
  Moment next_wakeup_ = kMomentMax;
  std::optional<Error> error_;
};

}  // namespace lignum::net
