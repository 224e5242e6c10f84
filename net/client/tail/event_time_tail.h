#pragma once

// Reads streams in the order of event time, the timestamp that the producer gave each record. An
// ordinary Tail (the reader interface in client.h) orders records by append time, the time at which
// the leader accepted them. Used by `logctl read` and the HTTP and Loki APIs
// (docs/design/0026-loki-api.md).

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/owned_record.h"

namespace lignum {

// Returns the records that exist now, ordered by event time. Records with equal event times are
// ordered by (append time, stream, shard, offset). Used by one thread.
//
// The tail works through slices of event time, beginning at the end that is wanted first. The nodes
// count the records of a slice, mostly from their search index, and the counts divide it into
// shorter slices. One *pass* reads just enough of these, sorts their records and returns them. So
// the nodes send about as many records as the caller takes, however large the range is.
//
// A record that is appended while the tail runs may be missing. Each gap (a range of records that
// no longer exist) is returned once, when it is found, because the event times of its records are
// unknown.
class EventTimeTail final : public Tail {
 public:
  struct Order {
    bool newest_first = false;
    // The tail ends after this many records, and never keeps more than that in memory.
    std::optional<std::uint64_t> limit = std::nullopt;
    // Returns the position of a record within its millisecond, or nothing to leave the record out.
    // Called in next(), possibly more than once for a record. If this function is empty,
    // ReadRecord::event_nanos is used.
    CopyableFunction<std::optional<std::uint32_t>(const ReadRecord&)> nanos = {};
    // Limit for the records of one pass. A pass that exceeds it is repeated with a shorter slice.
    // At most a quarter of the limit of `memory` is used.
    std::size_t bytes_max = std::size_t{64} << 20;
    // Charged for the records of a pass. Must outlive the tail.
    net::MemoryMeter* memory = &net::MemoryMeter::unlimited();
    // For a caller that sorts: a pass returns its records as they arrive, and all of them, so the
    // tail ends only after the pass that reaches `limit`.
    bool unsorted = false;
  };

  // `options` select the records; the conditions on `_time` in their query bound the range. `now`
  // is the wall clock, and affects only the cost. kInvalidArgument if the options follow, count, or
  // start with kLast. The client outlives the tail.
  [[nodiscard]] static Result<std::unique_ptr<Tail>> open(Client& client, TailOptions options,
                                                          Order order, WallTime now);

  // kTooLarge if the wanted records of one millisecond need more than Order::bytes_max. Also
  // fails as MemoryMeter::add().
  Result<Item> next(std::chrono::milliseconds wait) override;
  // This tail cannot be resumed.
  [[nodiscard]] std::string cursor() const override { return {}; }
  void stop() override { stopped_ = true; }

 private:
  // The event times [begin, end), and how many records have them, if that is known.
  struct Slice {
    TimeMs begin = 0;
    TimeMs end = 0;
    std::optional<std::uint64_t> records = std::nullopt;
  };
  using Key = std::tuple<TimeMs, std::uint32_t, WallTime, StreamId, ShardNumber, Offset>;
  struct Entry {
    Key key;
    OwnedRecord record;
  };

  EventTimeTail(Client& client, TailOptions options, Order order);

  // Fills slices_ with slices that grow with their distance from the first records.
  void plan(const Slice& range, TimeMs now);
  [[nodiscard]] bool is_too_large(const Slice& slice) const;
  // Opens source_ for the next count or pass.
  [[nodiscard]] Result<void> open_source();
  // Consumes one item from source_, and returns it if it should be passed to the caller.
  [[nodiscard]] Result<std::optional<Item>> advance(std::chrono::milliseconds wait);
  void add_counts(const Counts& counts);
  void end_count();
  [[nodiscard]] Result<void> keep(const ReadRecord& record);
  void end_pass();
  [[nodiscard]] bool precedes(const Key& left, const Key& right) const {
    return order_.newest_first ? right < left : left < right;
  }

  Client& client_;
  const TailOptions options_;
  const Order order_;
  // How many records the caller may still take.
  std::uint64_t remaining_;
  // How many records the next pass aims at, and the limit for that number.
  std::uint64_t pass_records_;
  std::uint64_t pass_records_max_;
  // What is still to be read. The next slice is the last one.
  std::vector<Slice> slices_;
  // Counts or reads current_. Null while the records of a pass are returned.
  std::unique_ptr<Tail> source_;
  Slice current_;
  // Set while source_ counts.
  std::optional<CountBy> count_;
  std::vector<std::uint64_t> histogram_;
  // During a pass a heap whose top comes last; afterwards sorted, with the next record at the back.
  std::vector<Entry> entries_;
  std::size_t bytes_ = 0;
  net::MemoryCharge charge_{*order_.memory};
  std::set<std::tuple<StreamId, ShardNumber, Offset>> gaps_;
  std::optional<OwnedRecord> returned_;
  std::vector<FieldView> fields_;
  std::atomic<bool> stopped_ = false;
};

// Returns a query for the event times [begin, end), which may be before 1970.
[[nodiscard]] std::string event_range_text(TimeMs begin, TimeMs end);

// Adds a condition (docs/query.md) to the filter and the query of `options`. kInvalidArgument if
// the combined query is too large.
[[nodiscard]] Result<void> restrict_to(const std::string& condition, TailOptions& options);

}  // namespace lignum
