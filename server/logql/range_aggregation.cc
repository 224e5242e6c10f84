#include "server/logql/range_aggregation.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <limits>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/logql/labels.h"
#include "server/logql/logql.h"
#include "server/logql/metric_expr.h"
#include "server/logql/stages.h"
#include "storage/format/record_fields.h"
#include "storage/query/count_types.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/state_codec.h"

namespace lignum::server::logql {

namespace {

using Function = RangeAggregation::Function;

// What a node of a std::map or std::set and its allocation take beside the value.
constexpr std::size_t kNodeBytes = 48;

bool is_rate(Function function) {
  return function == Function::kRate || function == Function::kBytesRate ||
         function == Function::kRateCounter;
}

bool chooses_one(Function function) {
  return function == Function::kFirst || function == Function::kLast;
}

bool needs_fields(const RangeAggregation& aggregation) {
  const auto is_field = [](std::string_view label) {
    return label != "stream" && !is_level_label(label);
  };
  return !aggregation.by || aggregation.by->without ||
         std::ranges::any_of(aggregation.by->labels, is_field);
}

// Interpolates linearly between the two nearest ranks, as Prometheus does. `window` is not empty.
double quantile_of(double quantile, std::span<const double> window) {
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  if (quantile < 0 || quantile > 1) return quantile < 0 ? -kInfinity : kInfinity;
  const auto below = [](double left, double right) {
    return std::isnan(left) ? !std::isnan(right) : left < right;
  };
  std::vector<double> values(window.begin(), window.end());
  const double rank = quantile * static_cast<double>(values.size() - 1);
  const auto lower = values.begin() + static_cast<std::ptrdiff_t>(rank);
  std::nth_element(values.begin(), lower, values.end(), below);
  const double weight = rank - std::floor(rank);
  if (weight == 0) return *lower;
  return *lower * (1 - weight) + *std::min_element(lower + 1, values.end(), below) * weight;
}

}  // namespace

Result<const SeriesLabels*> MetricArena::intern(SeriesLabels labels) {
  const auto [known, is_new] = labels_.insert(std::move(labels));
  if (!is_new) return &*known;
  // The nodes of the maps that refer to it are included.
  std::size_t bytes = 4 * kNodeBytes + known->capacity() * sizeof(SeriesLabels::value_type);
  for (const auto& [name, value] : *known) bytes += name.size() + value.size();
  TRY(charge_memory(bytes));
  return &*known;
}

Result<void> MetricArena::charge_memory(std::size_t bytes) {
  bytes_ += bytes;
  const auto added = memory().add(bytes);
  if (added) return {};
  return fail(added.error().code(),
              fmt::format("{}. The query has {} series so far; group by fewer labels, as in sum by "
                          "(level) (...), or use a longer step or a shorter time range",
                          added.error().message(), labels_.size()));
}

Result<void> MetricArena::charge_visits(std::size_t samples) {
  // A sample takes about as long as this many bytes of a search.
  constexpr std::size_t kSampleWork = 8;
  if (!query::may_continue(samples * kSampleWork)) {
    return fail(Errc::kTimeout,
                "the query was stopped, or took longer than limits.query_timeout; use a longer "
                "step or a shorter range");
  }
  visits_ += samples;
  if (visits_ <= limits_.visits_max) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("the ranges of all points have more than {} samples together; use a "
                          "longer step or a shorter range",
                          limits_.visits_max));
}

// The variance follows Chan, Golub and LeVeque, "Updating formulae and a pairwise algorithm for
// computing sample variances" (1979).
void NumberSummary::merge(const NumberSummary& other) {
  if (count == 0) {
    *this = other;
    return;
  }
  const double distance = other.sum / other.count - sum / count;
  squares += other.squares + distance * distance * count * other.count / (count + other.count);
  count += other.count;
  sum += other.sum;
  least = std::fmin(least, other.least);
  most = std::fmax(most, other.most);
}

RangeSamples::RangeSamples(const RangeAggregation& aggregation, const MetricSteps& steps,
                           MetricArena& arena)
    : aggregation_(aggregation),
      steps_(steps),
      arena_(arena),
      divisor_(is_rate(aggregation.function) ? to_seconds(aggregation.source.range) : 1),
      needs_fields_(needs_fields(aggregation)) {}

RangeSamples::Slice RangeSamples::slice_at(WallTime time) const {
  // The first point that is not before `moment`.
  const auto point_from = [this](WallTime moment) {
    const Duration distance = moment + aggregation_.source.offset - steps_.start;
    const std::int64_t point =
        distance <= Duration::zero() ? 0 : (distance - Duration(1)) / steps_.step + 1;
    return std::min(static_cast<std::size_t>(point), steps_.points());
  };
  return {.begin = point_from(time), .end = point_from(time + aggregation_.source.range)};
}

SeriesLabels RangeSamples::labels_of(const LokiLabels& labels) const {
  const auto& by = aggregation_.by;
  SeriesLabels retained;
  for (const LokiLabel& label : labels.all()) {
    if (label.value.empty() || (by && !by->keeps(label.name))) continue;
    // These differ in most lines, so they distinguish series only if `by` names them.
    const bool varies = label.name == aggregation_.source.unwrap || label.name == kPositionField;
    if (!varies || (by && !by->without)) retained.emplace_back(label.name, label.value);
  }
  std::ranges::sort(retained);
  return retained;
}

Result<void> RangeSamples::check_error(const LokiLabels& labels) const {
  const std::string_view error = labels.get(kErrorLabel);
  if (error.empty()) return {};
  const auto& by = aggregation_.by;
  const LogRange& source = aggregation_.source;
  const bool lists_labels = by && !by->without;
  // A query may count the lines with errors. And Loki runs no parser whose labels are not used.
  const bool asked_for = source.filters_errors || (lists_labels && by->keeps(kErrorLabel));
  const bool unused = lists_labels && by->labels.empty() && !source.filters_labels &&
                      source.unwrap.empty() && error.ends_with("ParserErr");
  if ((asked_for && error != kUnwrapError) || unused) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("pipeline error {} in a line of stream '{}': {}; add | __error__=\"\" at "
                          "the end of the pipeline to skip such lines",
                          error, labels.get("stream"), labels.get(kErrorDetailsLabel)));
}

Result<void> RangeSamples::insert(const LokiLabels& labels, Slice slice) {
  TRY_ASSIGN(key, arena_.intern(labels_of(labels)));
  return insert(series_[key], std::move(slice));
}

Result<void> RangeSamples::insert(Series& series, Slice slice) {
  // A vector's capacity is up to twice its size.
  const std::size_t bytes =
      2 * (slice.values.size() * sizeof(double) + slice.numbers.size() * sizeof(TimedNumber));
  const auto [at, is_new] = series.try_emplace(slice.begin + slice.end);
  Slice& known = at->second;
  if (is_new) {
    known = std::move(slice);
    return arena_.charge_memory(kNodeBytes + sizeof(Slice) + bytes);
  }
  known.summary.merge(slice.summary);
  if (chooses_one(aggregation_.function)) {
    const bool is_earlier = slice.numbers.front().order() < known.numbers.front().order();
    if (is_earlier == (aggregation_.function == Function::kFirst)) known.numbers = slice.numbers;
    return {};
  }
  if (bytes > 0) TRY(arena_.charge_memory(bytes));
  known.values.insert(known.values.end(), slice.values.begin(), slice.values.end());
  known.numbers.insert(known.numbers.end(), slice.numbers.begin(), slice.numbers.end());
  return {};
}

Result<void> RangeSamples::add(WallTime time, const LokiLabels& labels, std::uint64_t lines) {
  Slice slice = slice_at(time);
  if (slice.begin == slice.end || lines == 0) return {};
  slice.summary.count = slice.summary.sum = static_cast<double>(lines);
  return insert(labels, std::move(slice));
}

Result<void> RangeSamples::add(const LokiQuery& lines, const ReadRecord& record,
                               net::MemoryMeter& scratch) {
  // Far outside of all ranges, and of overflow.
  constexpr TimeMs kTimeMax = TimeMs{1} << 51;
  const WallTime time(std::clamp(record.event_time, -kTimeMax, kTimeMax) * kMillisecond);
  Slice slice = slice_at(time);
  if (slice.begin == slice.end) return {};
  const bool has_stages = !lines.stages.empty();
  ReadRecord wanted = record;
  if (!needs_fields_ && !has_stages) wanted.fields = {};
  LokiRow row{.line = {}, .labels = LokiLabels(wanted, scratch), .number = 1};
  if (has_stages)
    row.line.assign(reinterpret_cast<const char*>(record.value.data()), record.value.size());
  const bool matches = lines.run_stages(row);
  TRY(scratch.check());
  if (!matches) return {};
  if (has_stages) TRY(check_error(row.labels));
  if (aggregation_.function == Function::kBytes || aggregation_.function == Function::kBytesRate) {
    row.number = static_cast<double>(has_stages ? row.line.size() : record.value.size());
  }
  slice.summary = NumberSummary::of(row.number);
  if (aggregation_.function == Function::kQuantile) slice.values = {row.number};
  if (aggregation_.function == Function::kRateCounter || chooses_one(aggregation_.function)) {
    slice.numbers.push_back({.time = time,
                             .nanos = record.event_nanos.value_or(0),
                             .shard = record.shard,
                             .append_time = record.append_time,
                             .stream = record.stream_id,
                             .offset = record.offset,
                             .value = row.number});
  }
  return insert(row.labels, std::move(slice));
}

void RangeSamples::write_state(query::StateWriter& out) const {
  out.count(series_.size());
  for (const auto& [labels, series] : series_) {
    out.count(labels->size());
    for (const auto& [name, value] : *labels) {
      out.text(name);
      out.text(value);
    }
    out.count(series.size());
    for (const auto& [order, slice] : series) {
      out.count(slice.begin);
      out.count(slice.end);
      const NumberSummary& all = slice.summary;
      for (const double number : {all.count, all.sum, all.least, all.most, all.squares})
        out.real(number);
      out.count(slice.values.size());
      for (const double value : slice.values) out.real(value);
      out.count(slice.numbers.size());
      for (const TimedNumber& number : slice.numbers) {
        out.integer(to_micros(number.time));
        out.count(number.nanos);
        out.integer(to_micros(number.append_time));
        out.count(number.offset.value());
        out.real(number.value);
      }
    }
  }
}

Result<RangeSamples::Slice> RangeSamples::read_slice(query::StateReader& in,
                                                     const Counts& origin) const {
  Slice slice{.begin = in.count(),
              .end = in.count(),
              .summary = {.count = in.real(),
                          .sum = in.real(),
                          .least = in.real(),
                          .most = in.real(),
                          .squares = in.real()}};
  slice.values.resize(in.length());
  for (double& value : slice.values) value = in.real();
  for (std::size_t left = in.length(); left > 0 && in.check(); --left) {
    slice.numbers.push_back({.time = wall_time(in.integer()),
                             .nanos = static_cast<std::uint32_t>(in.count()),
                             .shard = origin.shard,
                             .append_time = wall_time(in.integer()),
                             .stream = origin.stream_id,
                             .offset = Offset(in.count()),
                             .value = in.real()});
  }
  const Function function = aggregation_.function;
  const double lines = slice.summary.count;
  in.require(slice.begin < slice.end && slice.end <= steps_.points() && lines >= 1);
  in.require(function != Function::kQuantile || static_cast<double>(slice.values.size()) == lines);
  in.require(function != Function::kRateCounter ||
             static_cast<double>(slice.numbers.size()) == lines);
  in.require(!chooses_one(function) || slice.numbers.size() == 1);
  TRY(in.check());
  return slice;
}

Result<void> RangeSamples::merge_state(query::StateReader& in, const Counts& origin) {
  for (std::size_t left = in.length(); left > 0; --left) {
    SeriesLabels labels(in.length());
    for (auto& [name, value] : labels) {
      name = in.text().value_or("");
      value = in.text().value_or("");
    }
    TRY(in.check());
    TRY_ASSIGN(key, arena_.intern(std::move(labels)));
    for (std::size_t slices = in.length(); slices > 0; --slices) {
      TRY_ASSIGN(slice, read_slice(in, origin));
      TRY(insert(series_[key], std::move(slice)));
    }
  }
  return in.check();
}

double RangeSamples::value_of(std::span<const Slice> window) const {
  const Function function = aggregation_.function;
  if (function == Function::kFirst) return window.front().numbers.front().value;
  if (function == Function::kLast) return window.back().numbers.front().value;
  NumberSummary all;
  for (const Slice& slice : window) all.merge(slice.summary);
  if (function == Function::kAverage) return all.sum / all.count;
  if (function == Function::kMin) return all.least;
  if (function == Function::kMax) return all.most;
  if (function == Function::kVariance) return all.squares / all.count;
  if (function == Function::kDeviation) return std::sqrt(all.squares / all.count);
  return all.sum;
}

// The increase of a counter, as in Prometheus: a smaller value is a reset, and the increase is
// extended to each edge of the range, or by half a typical gap if that edge is far away.
double RangeSamples::increase_of(std::span<const TimedNumber> window, std::size_t point) const {
  const TimedNumber& first = window.front();
  const TimedNumber& last = window.back();
  const double covered = to_seconds(last.time - first.time);
  if (covered == 0) return 0;
  double increase = last.value - first.value;
  for (std::size_t i = 1; i < window.size(); ++i) {
    if (window[i].value < window[i - 1].value) increase += window[i - 1].value;
  }
  const double gap = covered / static_cast<double>(window.size() - 1);
  const auto extension = [gap](Duration distance) {
    return to_seconds(distance) < 1.1 * gap ? to_seconds(distance) : gap / 2;
  };
  const WallTime end = steps_.time_of(point) - aggregation_.source.offset;
  double before = extension(first.time - (end - aggregation_.source.range));
  // A counter was never below 0.
  if (increase > 0 && first.value >= 0) before = std::min(before, covered * first.value / increase);
  return increase * (before + covered + extension(end - last.time)) / covered;
}

// Slides a window over the slices of one series.
Result<void> RangeSamples::add_points(const SeriesLabels* labels, Series series,
                                      MetricMatrix& matrix) {
  const Function function = aggregation_.function;
  std::vector<Slice> slices;
  // The numbers of all slices, which move here.
  std::vector<double> values;
  std::vector<TimedNumber> numbers;
  // Before each slice, and after the last one. Sums of lines and bytes are exact.
  std::vector<NumberSummary> before(1);
  for (auto& [order, slice] : series) {
    std::ranges::copy(std::exchange(slice.values, {}), std::back_inserter(values));
    if (function == Function::kRateCounter) {
      std::ranges::sort(slice.numbers, {}, &TimedNumber::order);
      std::ranges::copy(std::exchange(slice.numbers, {}), std::back_inserter(numbers));
    }
    before.push_back({.count = before.back().count + slice.summary.count,
                      .sum = before.back().sum + slice.summary.sum});
    slices.push_back(std::move(slice));
  }
  std::size_t begin = 0;
  std::size_t end = 0;
  for (std::size_t point = 0;; ++point) {
    while (begin < slices.size() && slices[begin].end <= point) ++begin;
    if (begin == slices.size()) return {};
    point = std::max(point, slices[begin].begin);
    while (end < slices.size() && slices[end].begin <= point) ++end;
    double value = before[end].sum - before[begin].sum;
    if (function >= Function::kQuantile) {
      const auto first = static_cast<std::size_t>(before[begin].count);
      const std::size_t count = static_cast<std::size_t>(before[end].count) - first;
      TRY(arena_.charge_visits(count));
      value = function == Function::kQuantile
                  ? quantile_of(aggregation_.quantile, std::span(values).subspan(first, count))
                  : increase_of(std::span(numbers).subspan(first, count), point);
    } else if (!aggregation_.source.unwrap.empty()) {
      TRY(arena_.charge_visits(end - begin));
      value = value_of(std::span(slices).subspan(begin, end - begin));
    }
    // Once here and once in the result.
    TRY(arena_.charge_memory(2 * sizeof(MetricSample)));
    matrix[point].push_back({.labels = labels, .value = value / divisor_});
  }
}

Result<MetricMatrix> RangeSamples::finish() {
  // In the order of their labels, because the last digit of a sum depends on the order.
  std::vector<const SeriesLabels*> order;
  order.reserve(series_.size());
  for (const auto& [labels, series] : series_) order.push_back(labels);
  std::ranges::sort(order, [](const auto* left, const auto* right) { return *left < *right; });
  TRY(arena_.charge_memory(steps_.points() * (sizeof(MetricVector) + kNodeBytes)));
  MetricMatrix matrix(steps_.points());
  for (const SeriesLabels* const labels : order) {
    TRY(add_points(labels, std::move(series_[labels]), matrix));
  }
  if (aggregation_.function != Function::kAbsent) return matrix;
  TRY_ASSIGN(labels, arena_.intern(aggregation_.source.selector_labels));
  for (MetricVector& vector : matrix) {
    vector = vector.empty() ? MetricVector{{.labels = labels, .value = 1}} : MetricVector();
  }
  return matrix;
}

}  // namespace lignum::server::logql
