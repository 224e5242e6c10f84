#pragma once

// Computes one range aggregation of LogQL (Grafana Loki's query language), such as rate(...[5m]),
// from lines in any order.
//
// The nodes summarize their lines (range_pushdown.h), the query's handler (metric_query.h)
// merges these summaries, and metric_evaluation.h combines the results. A point is one of the times
// at which the query is evaluated; a series is the sequence of values for one set of labels. The
// range of a point is the time window that ends at it
// ([5m] above). A sample is the number that one log line contributes.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <unordered_set>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/logql/block_stages.h"
#include "net/logql/metric_expr.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::logql {

// The times at which a metric query is evaluated: start, start + step, and so on up to and
// including end. start <= end and step > 0, and there are fewer than 2^31 points.
struct MetricSteps {
  WallTime start{};
  WallTime end{};
  Duration step{1};

  [[nodiscard]] std::size_t points() const {
    return static_cast<std::size_t>((end - start) / step) + 1;
  }
  [[nodiscard]] WallTime time_of(std::size_t point) const {
    return start + static_cast<std::int64_t>(point) * step;
  }
};

// A query that exceeds these limits is refused; results are never truncated.
struct MetricLimits {
  // The maximum number of points per series, as in Loki.
  std::size_t points_max = 11'000;
  // The request's memory budget. It is charged for the labels, samples and points of all parts of
  // the query, until the request ends.
  net::MemoryMeter* memory = &net::MemoryMeter::unlimited();
  // Limits CPU time. Reading one sample to compute one point is a visit, so a sample is visited
  // once for each point whose range includes it. Counts of lines and bytes need no visits.
  std::uint64_t visits_max = 2'000'000'000;
};

// The value of one series at one point. `labels` comes from MetricArena::intern(), so equal label
// sets can be compared by pointer.
struct MetricSample {
  const SeriesLabels* labels = nullptr;
  double value = 0;
};
// The series that have a value at one point.
using MetricVector = std::vector<MetricSample>;
// The result of a query: one vector for each point.
using MetricMatrix = std::vector<MetricVector>;

// Owns the label sets of one query, and enforces its limits. Used by one thread. Its methods fail
// with kInvalidArgument when a limit is exceeded, or with the error of MemoryMeter::add() when
// memory is short.
class MetricArena {
 public:
  explicit MetricArena(const MetricLimits& limits) : limits_(limits) {}

  // Returns the only copy of these labels, which lives as long as the arena.
  [[nodiscard]] Result<const SeriesLabels*> intern(SeriesLabels labels);
  // charge_memory() counts `bytes` towards MetricLimits::memory, and charge_visits() counts
  // `samples` visits towards MetricLimits::visits_max. An error message includes the
  // caller's `series` that are not interned yet.
  [[nodiscard]] Result<void> charge_memory(std::size_t bytes, std::size_t series = 0);
  [[nodiscard]] Result<void> charge_visits(std::size_t samples);
  // Reports work on `samples` to the thread's MatchGuard, and fails if the query must stop.
  [[nodiscard]] static Result<void> pace(std::size_t samples);
  [[nodiscard]] net::MemoryMeter& memory() const { return *limits_.memory; }

 private:
  struct Hash {
    std::size_t operator()(const SeriesLabels& labels) const;
  };

  const MetricLimits limits_;
  std::unordered_set<SeriesLabels, Hash> labels_;
  std::uint64_t visits_ = 0;
};

// The count, sum, extremes and variance of some numbers.
struct NumberSummary {
  double count = 0;
  double sum = 0;
  // The minimum and the maximum. They are NaN only if all numbers are NaN.
  double least = 0;
  double most = 0;
  // The sum of the squared distances from the mean.
  double squares = 0;

  [[nodiscard]] static NumberSummary of(double number) {
    return {.count = 1, .sum = number, .least = number, .most = number};
  }
  // Makes this the summary of both sets of numbers.
  void merge(const NumberSummary& other);
};

// The samples of one range aggregation. Used by one thread.
//
// The edges of all ranges cut time into slices, and the lines of a slice belong to the same points.
// So a series keeps one summary for each slice, and its size does not depend on the number of
// lines. Only quantile_over_time and rate_counter keep every number.
class RangeSamples {
 public:
  // Without `steps`, there is one point, all lines are in its range, and their timestamps are their
  // append times. Alerts use that, because they choose the lines themselves. `aggregation` and
  // `arena` outlive this object.
  RangeSamples(const RangeAggregation& aggregation, const std::optional<MetricSteps>& steps,
               MetricArena& arena);

  // Runs the pipeline stages of the log query `lines` (such as `| json`) on one record, and adds
  // the resulting sample. The record must already match LokiQuery::query, the part of the query
  // that the storage nodes evaluate. Fails with kInvalidArgument if the line ends up with an
  // __error__ label that the query does not handle, or if a limit is exceeded.
  [[nodiscard]] Result<void> add(const LokiQuery& lines, const ReadRecord& record);
  // Encodes the samples, as docs/internals/wire_protocol.md describes. The result is smaller than
  // bytes(), and empty if there are none.
  [[nodiscard]] std::string state() const;
  // Adds the state() of the same aggregation and steps. Fails with kProtocol if it is malformed, or
  // if a limit is exceeded.
  [[nodiscard]] Result<void> merge_state(std::string_view state);
  [[nodiscard]] std::size_t bytes() const;
  // Computes all points. A series has no value at a point whose range has none of its lines. Call
  // it once.
  [[nodiscard]] Result<MetricMatrix> finish();

 private:
  friend class RangeSink;

  struct TimedNumber {
    WallTime time{};
    // Lines of the same millisecond are ordered by nanoseconds, and then as in a tail.
    std::uint32_t nanos = 0;
    ShardNumber shard = {};
    WallTime append_time{};
    StreamId stream = {};
    Offset offset = {};
    double value = 0;

    [[nodiscard]] auto order() const {
      return std::tuple(time, nanos, append_time, stream, shard, offset);
    }
  };
  // The points [begin, end), to which a line belongs.
  struct Points {
    std::size_t begin = 0;
    std::size_t end = 0;

    // Returns the key in slice_keys_. Keys are ordered by series, and then by time.
    [[nodiscard]] std::int64_t key(std::uint32_t series) const {
      return static_cast<std::int64_t>((std::size_t{series} << 32U) + begin + end);
    }
    friend bool operator==(const Points&, const Points&) = default;
  };
  struct Slice : Points {
    std::uint32_t series = 0;
    NumberSummary summary = {};
    // All numbers, for quantile_over_time.
    std::vector<double> values = {};
    // All numbers for rate_counter, and the chosen one for first_over_time and last_over_time.
    std::vector<TimedNumber> numbers = {};
  };

  [[nodiscard]] Points points_at(TimeMs time) const;
  // Returns the first time that has these points, and the first one after them.
  [[nodiscard]] std::pair<WallTime, WallTime> times_of(Points points) const;
  // These two find or create their result.
  [[nodiscard]] std::uint32_t series_of(std::span<const FieldView> labels);
  [[nodiscard]] Slice& slice_of(std::uint32_t series, Points points);
  // The steps of slice_of() before and after slice_keys_.insert(). The key is kSkip for the first
  // slice of a series.
  [[nodiscard]] std::int64_t slice_key(std::uint32_t series, Points points);
  [[nodiscard]] Slice& slice_at(std::uint32_t series, Points points, std::uint32_t number);
  [[nodiscard]] Result<void> check_error(std::span<const FieldView> labels) const;
  // The memory that each line adds to its slice.
  [[nodiscard]] std::size_t line_bytes() const;
  // Charges the growth of bytes() to the arena.
  [[nodiscard]] Result<void> charge();
  // For functions that depend on the order of lines, the caller must call both.
  void add_number(Slice& slice, double number) const;
  void add_timed(Slice& slice, const TimedNumber& number) const;
  [[nodiscard]] TimedNumber timed(TimeMs event_time, std::uint32_t nanos,
                                  const query::RowPosition& position, double value) const;
  [[nodiscard]] Result<void> merge_slice(query::StateReader& in,
                                         std::span<const std::uint32_t> series);
  [[nodiscard]] Result<void> add_points(const SeriesLabels* labels, std::span<Slice* const> series,
                                        MetricMatrix& matrix);
  [[nodiscard]] double value_of(std::span<const Slice> window) const;
  [[nodiscard]] double increase_of(std::span<const TimedNumber> window, std::size_t point) const;

  const RangeAggregation& aggregation_;
  const MetricSteps steps_;
  MetricArena& arena_;
  // The range in seconds for the rates, else 1.
  const double divisor_;
  const bool by_append_time_;
  // BlockStages::Output::fields, if the query has no stages.
  const std::optional<std::vector<std::string>> fields_;
  // The encoded labels of each series. A slice refers to them by number, because they can be long.
  query::KeyTable series_;
  // Where series are many, most have one slice. So the first slice of each is found by the number
  // of the series, and only the others have a key.
  std::deque<Slice> first_slices_;
  query::KeyTable slice_keys_;
  std::deque<Slice> slices_;
  // The number of lines, if line_bytes() is not 0.
  std::size_t lines_ = 0;
  std::size_t charged_ = 0;
  // Buffers of series_of().
  std::vector<const FieldView*> retained_;
  query::StateWriter encoded_;
};

// Passes the labels of each series in a RangeSamples::state() to `visit`. Fails with kProtocol if
// they are malformed.
[[nodiscard]] Result<void> each_series(std::string_view state,
                                       FunctionRef<void(SeriesLabels)> visit);

// Computes the samples from blocks of rows. add() also fails like RangeSamples::add(), but only
// that method can tell which line has an error.
class RangeSink final : public query::Sink {
 public:
  // `lines` replaces the log query of `aggregation`, and `scratch` is charged for one line at a
  // time. These three must outlive the sink.
  RangeSink(const RangeAggregation& aggregation, const LokiQuery& lines,
            const std::optional<MetricSteps>& steps, net::MemoryMeter& scratch);

  Result<void> add(query::RowBlock& block, query::Selection rows, std::size_t bytes_max) override;
  [[nodiscard]] std::optional<query::CountedRows> counted_rows(TimeMs earliest,
                                                               TimeMs latest) const override;
  [[nodiscard]] std::size_t bytes() const override { return samples_.bytes(); }
  [[nodiscard]] Counts state() const override;

  [[nodiscard]] RangeSamples& samples() { return samples_; }

 private:
  struct Batch;

  [[nodiscard]] Result<Batch> select(query::RowBlock& block, query::Selection rows) const;
  [[nodiscard]] Result<void> read_details(query::RowBlock& block, Batch& batch) const;
  [[nodiscard]] Result<Batch> prepare(query::RowBlock& block, query::Selection rows,
                                      std::size_t bytes_max);
  void commit(const Batch& batch);

  // It has no memory limit, because the caller limits bytes().
  MetricArena arena_{MetricLimits()};
  RangeSamples samples_;
  const bool has_stages_;
  const BlockStages stages_;
};

}  // namespace lignum::logql
