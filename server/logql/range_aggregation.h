#pragma once

// Computes one range aggregation of LogQL (Grafana Loki's query language), such as rate(...[5m]),
// from lines in any order.
//
// The nodes summarize their lines (range_pushdown.h), the query's handler (loki/metric_query.h)
// merges these summaries, and evaluation.h combines the results. A point is one of the times at
// which the query is evaluated; a series is the sequence of values for one set of labels. The range
// of a point is the time window that ends at it
// ([5m] above). A sample is the number that one log line contributes.

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <tuple>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/logql/labels.h"
#include "server/logql/metric_expr.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/state_codec.h"

namespace lignum::server::logql {

// The times at which a metric query is evaluated: start, start + step, and so on up to and
// including end. start <= end and step > 0.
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
  // `samples` visits towards MetricLimits::visits_max.
  [[nodiscard]] Result<void> charge_memory(std::size_t bytes);
  [[nodiscard]] Result<void> charge_visits(std::size_t samples);
  [[nodiscard]] net::MemoryMeter& memory() const { return *limits_.memory; }
  // The total of charge_memory().
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  const MetricLimits limits_;
  std::set<SeriesLabels> labels_;
  std::size_t bytes_ = 0;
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
  // `aggregation` and `arena` outlive this object.
  RangeSamples(const RangeAggregation& aggregation, const MetricSteps& steps, MetricArena& arena);

  // Runs the pipeline stages of the log query `lines` (such as `| json`) on one record, and adds
  // the resulting sample. The record must already match LokiQuery::query, the part of the query
  // that the storage nodes evaluate. Fails with kInvalidArgument if the line ends up with an
  // __error__ label that the query does not handle, or if a limit is exceeded.
  [[nodiscard]] Result<void> add(const LokiQuery& lines, const ReadRecord& record) {
    return add(lines, record, arena_.memory());
  }
  // The same, but charges the line's temporary memory to `scratch`.
  [[nodiscard]] Result<void> add(const LokiQuery& lines, const ReadRecord& record,
                                 net::MemoryMeter& scratch);
  // Adds `lines` lines that have this timestamp and these labels, without their text. Only for
  // functions that count lines.
  [[nodiscard]] Result<void> add(WallTime time, const LokiLabels& labels, std::uint64_t lines);
  // Encodes the samples, as docs/wire_protocol.md describes. The result is smaller than their
  // charge.
  void write_state(query::StateWriter& out) const;
  // Adds the encoded samples of the same aggregation and steps, whose lines are from the shard that
  // `origin` names. Fails with kProtocol if they are malformed, or if a limit is exceeded.
  [[nodiscard]] Result<void> merge_state(query::StateReader& in, const Counts& origin);
  // Computes all points. A series has no value at a point whose range has none of its lines. Call
  // it once.
  [[nodiscard]] Result<MetricMatrix> finish();

 private:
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
  struct Slice {
    // Its lines belong to the points [begin, end).
    std::size_t begin = 0;
    std::size_t end = 0;
    NumberSummary summary = {};
    // All numbers, for quantile_over_time.
    std::vector<double> values = {};
    // All numbers for rate_counter, and the chosen one for first_over_time and last_over_time.
    std::vector<TimedNumber> numbers = {};
  };
  // Keyed by Slice::begin + Slice::end, which grows with time.
  using Series = std::map<std::size_t, Slice>;

  [[nodiscard]] Slice slice_at(WallTime time) const;
  [[nodiscard]] SeriesLabels labels_of(const LokiLabels& labels) const;
  [[nodiscard]] Result<void> check_error(const LokiLabels& labels) const;
  [[nodiscard]] Result<void> insert(const LokiLabels& labels, Slice slice);
  [[nodiscard]] Result<void> insert(Series& series, Slice slice);
  [[nodiscard]] Result<Slice> read_slice(query::StateReader& in, const Counts& origin) const;
  [[nodiscard]] Result<void> add_points(const SeriesLabels* labels, Series series,
                                        MetricMatrix& matrix);
  [[nodiscard]] double value_of(std::span<const Slice> window) const;
  [[nodiscard]] double increase_of(std::span<const TimedNumber> window, std::size_t point) const;

  const RangeAggregation& aggregation_;
  const MetricSteps steps_;
  MetricArena& arena_;
  // The range in seconds for the rates, else 1.
  const double divisor_;
  const bool needs_fields_;
  std::map<const SeriesLabels*, Series> series_;
};

}  // namespace lignum::server::logql
