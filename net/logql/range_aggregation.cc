#include "net/logql/range_aggregation.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/container_hash/hash.hpp>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/logql/block_stages.h"
#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_fields.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/text/secret_hash.h"

namespace lignum::logql {

namespace {

using Function = RangeAggregation::Function;

// What a node of a map or set and its allocation take beside the value.
constexpr std::size_t kNodeBytes = 48;

bool is_rate(Function function) {
  return function == Function::kRate || function == Function::kBytesRate ||
         function == Function::kRateCounter;
}

bool chooses_one(Function function) {
  return function == Function::kFirst || function == Function::kLast;
}

bool is_ordered(Function function) {
  return chooses_one(function) || function == Function::kRateCounter;
}

bool measures_bytes(Function function) {
  return function == Function::kBytes || function == Function::kBytesRate;
}

WallTime line_time(TimeMs time) {
  // Far outside of all ranges, and of overflow.
  constexpr TimeMs kTimeMax = TimeMs{1} << 51;
  return WallTime(std::clamp(time, -kTimeMax, kTimeMax) * kMillisecond);
}

// Returns the fields that the series of an aggregation without stages depend on, if the names of
// its labels tell and are few. Each of them costs a vector, even if no record has the field.
std::optional<std::vector<std::string>> grouped_fields(const RangeAggregation& aggregation) {
  constexpr std::size_t kLabelsMax = 8;
  if (!aggregation.by || aggregation.by->without || aggregation.by->labels.size() > kLabelsMax)
    return std::nullopt;
  std::vector<std::string> fields;
  for (const std::string& label : aggregation.by->labels) {
    if (is_level_label(label)) continue;
    auto field = label == "stream" ? std::string(kPushedStreamField) : field_of_label(label);
    if (!field || measures_bytes(aggregation.function)) return std::nullopt;
    if (std::ranges::count(fields, *field) == 0) fields.push_back(*std::move(field));
  }
  return fields;
}

BlockStages::Output output_of(const RangeAggregation& aggregation, const LokiQuery& lines) {
  LokiGrouping by = aggregation.by.value_or(LokiGrouping{.labels = {}, .without = true});
  if (by.without) {
    by.labels.push_back(aggregation.source.unwrap);
    by.labels.emplace_back(kPositionField);
  }
  return {.labels = std::move(by.labels),
          .without = by.without,
          .measures_bytes = measures_bytes(aggregation.function),
          .fields = lines.stages.empty() ? grouped_fields(aggregation) : std::nullopt};
}

// Decodes a key of RangeSamples::series_, which may be from another node.
Result<SeriesLabels> decode_series(std::string_view key) {
  SeriesLabels labels;
  for (query::StateReader in(key); !in.at_end();) {
    const std::string_view name = in.text().value_or("");
    labels.emplace_back(name, in.text().value_or(""));
    TRY(in.check());
  }
  labels.shrink_to_fit();
  return labels;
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

std::size_t MetricArena::Hash::operator()(const SeriesLabels& labels) const {
  std::size_t hash = 0;
  for (const auto& [name, value] : labels) {
    boost::hash_combine(hash, SecretHash()(name));
    boost::hash_combine(hash, SecretHash()(value));
  }
  return hash;
}

Result<const SeriesLabels*> MetricArena::intern(SeriesLabels labels) {
  const auto [known, is_new] = labels_.insert(std::move(labels));
  if (!is_new) return &*known;
  // The nodes of the maps that refer to it are included.
  std::size_t bytes = 4 * kNodeBytes + known->capacity() * sizeof(SeriesLabels::value_type);
  for (const auto& [name, value] : *known) bytes += name.size() + value.size();
  TRY(charge_memory(bytes));
  return &*known;
}

Result<void> MetricArena::charge_memory(std::size_t bytes, std::size_t series) {
  const auto added = memory().add(bytes);
  if (added) return {};
  return fail(added.error().code(),
              fmt::format("{}. The query has {} series so far; group by fewer labels, as in sum by "
                          "(level) (...), or use a longer step or a shorter time range",
                          added.error().message(), labels_.size() + series));
}

Result<void> MetricArena::pace(std::size_t samples) {
  // A sample takes about as long as this many bytes of a search.
  constexpr std::size_t kSampleWork = 8;
  if (!query::may_continue(samples * kSampleWork)) {
    return fail(Errc::kTimeout,
                "the query was stopped, or took longer than limits.query_timeout; use a longer "
                "step or a shorter range");
  }
  return {};
}

Result<void> MetricArena::charge_visits(std::size_t samples) {
  TRY(pace(samples));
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

RangeSamples::RangeSamples(const RangeAggregation& aggregation,
                           const std::optional<MetricSteps>& steps, MetricArena& arena)
    : aggregation_(aggregation),
      steps_(steps.value_or(MetricSteps())),
      arena_(arena),
      divisor_(is_rate(aggregation.function) ? to_seconds(aggregation.source.range) : 1),
      by_append_time_(!steps),
      fields_(grouped_fields(aggregation)) {}

RangeSamples::Points RangeSamples::points_at(TimeMs time) const {
  if (by_append_time_) return {.begin = 0, .end = 1};
  // The first point that is not before `moment`.
  const auto point_from = [this](WallTime moment) {
    const Duration distance = moment + aggregation_.source.offset - steps_.start;
    const std::int64_t point =
        distance <= Duration::zero() ? 0 : (distance - Duration(1)) / steps_.step + 1;
    return std::min(static_cast<std::size_t>(point), steps_.points());
  };
  return {.begin = point_from(line_time(time)),
          .end = point_from(line_time(time) + aggregation_.source.range)};
}

std::pair<WallTime, WallTime> RangeSamples::times_of(Points points) const {
  WallTime begin = WallTime::min();
  WallTime end = WallTime::max();
  if (by_append_time_) return {begin, end};
  const auto narrow = [&](std::size_t point, Duration shift) {
    if (point > 0) begin = std::max(begin, steps_.time_of(point - 1) - shift + Duration(1));
    if (point < steps_.points()) end = std::min(end, steps_.time_of(point) - shift + Duration(1));
  };
  narrow(points.begin, aggregation_.source.offset);
  narrow(points.end, aggregation_.source.offset + aggregation_.source.range);
  return {begin, end};
}

std::uint32_t RangeSamples::series_of(std::span<const FieldView> labels) {
  const auto& by = aggregation_.by;
  retained_.clear();
  for (const FieldView& label : labels) {
    if (label.value.empty() || (by && !by->keeps(label.name))) continue;
    // These differ in most lines, so they distinguish series only if `by` names them.
    const bool varies = label.name == aggregation_.source.unwrap || label.name == kPositionField;
    if (!varies || (by && !by->without)) retained_.push_back(&label);
  }
  std::ranges::sort(retained_, {}, &FieldView::name);
  encoded_.clear();
  for (const FieldView* const label : retained_) {
    encoded_.text(label->name);
    encoded_.text(label->value);
  }
  return series_.insert({.cells = encoded_.result()});
}

Result<void> RangeSamples::check_error(std::span<const FieldView> labels) const {
  const auto get = [labels](std::string_view name) {
    const auto found = std::ranges::find(labels, name, &FieldView::name);
    return found == labels.end() ? std::string_view() : found->value;
  };
  const std::string_view error = get(kErrorLabel);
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
                          error, get("stream"), get(kErrorDetailsLabel)));
}

std::size_t RangeSamples::bytes() const {
  const std::size_t chosen = chooses_one(aggregation_.function) ? 2 * sizeof(TimedNumber) : 0;
  return series_.bytes() + slice_keys_.bytes() +
         (series_.size() + slice_keys_.size()) * (sizeof(Slice) + chosen) + lines_ * line_bytes();
}

std::size_t RangeSamples::line_bytes() const {
  // A vector's capacity is up to twice its size.
  if (aggregation_.function == Function::kQuantile) return 2 * sizeof(double);
  return aggregation_.function == Function::kRateCounter ? 2 * sizeof(TimedNumber) : 0;
}

Result<void> RangeSamples::charge() {
  // The buffer of the labels grows by doubling.
  const std::size_t before = std::exchange(charged_, bytes() + series_.bytes());
  if (charged_ == before) return {};
  return arena_.charge_memory(charged_ - before, series_.size());
}

std::int64_t RangeSamples::slice_key(std::uint32_t series, Points points) {
  Slice& first = first_slices_[series];
  if (first.end == 0) first = {points, series};
  return first == points ? query::KeyTable::kSkip : points.key(series);
}

RangeSamples::Slice& RangeSamples::slice_at(std::uint32_t series, Points points,
                                            std::uint32_t number) {
  if (number == query::KeyTable::kNone) return first_slices_[series];
  return number < slices_.size() ? slices_[number] : slices_.emplace_back(Slice{points, series});
}

RangeSamples::Slice& RangeSamples::slice_of(std::uint32_t series, Points points) {
  first_slices_.resize(series_.size());
  return slice_at(series, points, slice_keys_.insert({.tag = slice_key(series, points)}));
}

void RangeSamples::add_number(Slice& slice, double number) const {
  if (aggregation_.function == Function::kQuantile) slice.values.push_back(number);
  if (aggregation_.function > Function::kAverage && aggregation_.function < Function::kQuantile) {
    slice.summary.merge(NumberSummary::of(number));
    return;
  }
  // The other functions need no extremes and no variance, which takes three divisions.
  slice.summary.sum = slice.summary.count == 0 ? number : slice.summary.sum + number;
  ++slice.summary.count;
}

void RangeSamples::add_timed(Slice& slice, const TimedNumber& number) const {
  const Function function = aggregation_.function;
  if (!chooses_one(function) || slice.numbers.empty()) {
    slice.numbers.push_back(number);
  } else if ((number.order() < slice.numbers.front().order()) == (function == Function::kFirst)) {
    slice.numbers.front() = number;
  }
}

RangeSamples::TimedNumber RangeSamples::timed(TimeMs event_time, std::uint32_t nanos,
                                              const query::RowPosition& position,
                                              double value) const {
  return {.time = line_time(by_append_time_ ? to_millis(position.append_time) : event_time),
          .nanos = nanos,
          .shard = position.shard,
          .append_time = position.append_time,
          .stream = position.stream_id,
          .offset = position.offset,
          .value = value};
}

Result<void> RangeSamples::add(const LokiQuery& lines, const ReadRecord& record) {
  const Points points = points_at(record.event_time);
  if (points.begin == points.end) return {};
  const bool has_stages = !lines.stages.empty();
  ReadRecord wanted = record;
  std::vector<FieldView> fields;
  std::vector<std::optional<std::string>> values;
  if (fields_ && !has_stages) {
    values = query::values_of(*fields_, record);
    for (std::size_t i = 0; i < values.size(); ++i) {
      const auto label = std::string_view((*fields_)[i]).substr(query::kLabelPrefix.size());
      if (const auto& value = values[i]) fields.push_back({.name = label, .value = *value});
    }
    wanted.fields = fields;
  }
  LokiRow row{.line = {reinterpret_cast<const char*>(record.value.data()), record.value.size()},
              .labels = LokiLabels(wanted, arena_.memory()),
              .number = 1};
  const bool matches = lines.run_stages(row);
  TRY(arena_.memory().check());
  if (!matches) return {};
  const std::span<const FieldView> labels = row.labels.list(fields);
  if (has_stages) TRY(check_error(labels));
  if (measures_bytes(aggregation_.function)) row.number = static_cast<double>(row.line.size());
  Slice& slice = slice_of(series_of(labels), points);
  ++lines_;
  TRY(charge());
  add_number(slice, row.number);
  if (!is_ordered(aggregation_.function)) return {};
  const query::RowPosition position{.append_time = record.append_time,
                                    .stream_id = record.stream_id,
                                    .shard = record.shard,
                                    .offset = record.offset};
  add_timed(slice, timed(record.event_time, record.event_nanos.value_or(0), position, row.number));
  return {};
}

std::string RangeSamples::state() const {
  if (first_slices_.empty()) return {};
  query::StateWriter out;
  out.count(series_.size());
  for (std::size_t i = 0; i < series_.size(); ++i) out.text(series_[i].cells);
  out.count(first_slices_.size() + slices_.size());
  const auto write = [&out](const Slice& slice) {
    out.count(slice.series);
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
      out.count(number.shard.value());
      out.integer(to_micros(number.append_time));
      out.count(number.stream.value());
      out.count(number.offset.value());
      out.real(number.value);
    }
  };
  std::ranges::for_each(first_slices_, write);
  std::ranges::for_each(slices_, write);
  return std::string(out.result());
}

Result<void> RangeSamples::merge_slice(query::StateReader& in,
                                       std::span<const std::uint32_t> series) {
  const Function function = aggregation_.function;
  const std::uint64_t index = in.count();
  in.require(index < series.size());
  const Points points{.begin = in.count(), .end = in.count()};
  const NumberSummary summary{.count = in.real(),
                              .sum = in.real(),
                              .least = in.real(),
                              .most = in.real(),
                              .squares = in.real()};
  const std::size_t values = in.length();
  in.require(points.begin < points.end && points.end <= steps_.points() && summary.count >= 1);
  in.require(static_cast<double>(values) == (function == Function::kQuantile ? summary.count : 0));
  TRY(in.check());
  Slice& slice = slice_of(series[index], points);
  slice.summary.merge(summary);
  lines_ += values;
  TRY(charge());
  for (std::size_t i = 0; i < values; ++i) slice.values.push_back(in.real());
  const std::size_t numbers = in.length();
  const double chosen = chooses_one(function) ? 1 : 0;
  in.require(static_cast<double>(numbers) ==
             (function == Function::kRateCounter ? summary.count : chosen));
  lines_ += numbers;
  TRY(charge());
  for (std::size_t i = 0; i < numbers && in.check(); ++i) {
    add_timed(slice, {.time = wall_time(in.integer()),
                      .nanos = static_cast<std::uint32_t>(in.count()),
                      .shard = ShardNumber(static_cast<std::uint32_t>(in.count())),
                      .append_time = wall_time(in.integer()),
                      .stream = StreamId(in.count()),
                      .offset = Offset(in.count()),
                      .value = in.real()});
  }
  return in.check();
}

Result<void> RangeSamples::merge_state(std::string_view state) {
  if (state.empty()) return {};
  query::StateReader in(state);
  std::vector<std::uint32_t> series(in.length());
  for (std::uint32_t& number : series) {
    number = series_.insert({.cells = in.text().value_or("")});
    TRY(charge());
  }
  for (std::size_t left = in.length(); left > 0; --left) TRY(merge_slice(in, series));
  in.require(in.at_end());
  return in.check();
}

Result<void> each_series(std::string_view state, FunctionRef<void(SeriesLabels)> visit) {
  if (state.empty()) return {};
  query::StateReader in(state);
  for (std::size_t left = in.length(); left > 0 && in.check(); --left) {
    TRY_ASSIGN(labels, decode_series(in.text().value_or("")));
    TRY(MetricArena::pace(labels.size() + 1));
    visit(std::move(labels));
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

// Slides a window over the slices of one series, whose numbers are given in time order.
Result<void> RangeSamples::add_points(const SeriesLabels* labels, std::span<Slice* const> series,
                                      MetricMatrix& matrix) {
  const Function function = aggregation_.function;
  std::vector<Slice> slices;
  // The numbers of all slices, which move here.
  std::vector<double> values;
  std::vector<TimedNumber> numbers;
  // Before each slice, and after the last one. Sums of lines and bytes are exact.
  std::vector<NumberSummary> before(series.size() + 1);
  slices.reserve(series.size());
  for (Slice* const stored : series) {
    Slice& slice = *stored;
    std::ranges::copy(std::exchange(slice.values, {}), std::back_inserter(values));
    if (function == Function::kRateCounter) {
      std::ranges::sort(slice.numbers, {}, &TimedNumber::order);
      std::ranges::copy(std::exchange(slice.numbers, {}), std::back_inserter(numbers));
    }
    const NumberSummary& earlier = before[slices.size()];
    before[slices.size() + 1] = {.count = earlier.count + slice.summary.count,
                                 .sum = earlier.sum + slice.summary.sum};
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
  std::vector<Slice*> slices;
  for (Slice& slice : first_slices_) {
    // A malformed state can list a series without slices.
    if (slice.end > 0) slices.push_back(&slice);
  }
  for (Slice& slice : slices_) slices.push_back(&slice);
  if (!slices_.empty())
    std::ranges::sort(slices, {}, [](const Slice* slice) { return slice->key(slice->series); });
  std::vector<std::pair<const SeriesLabels*, std::span<Slice* const>>> order;
  for (auto begin = slices.begin(); begin != slices.end();) {
    const std::uint32_t series = (*begin)->series;
    const auto end = std::find_if(begin, slices.end(),
                                  [series](const Slice* slice) { return slice->series != series; });
    TRY_ASSIGN(decoded, decode_series(series_[series].cells));
    TRY_ASSIGN(labels, arena_.intern(std::move(decoded)));
    order.emplace_back(labels, std::span(std::exchange(begin, end), end));
  }
  // The arena has the labels now. This frees the second copy, whose charge the result can use.
  arena_.memory().remove(2 * std::exchange(series_, {}).bytes());
  // In the order of their labels, because the last digit of a sum depends on the order.
  std::ranges::sort(order,
                    [](const auto& left, const auto& right) { return *left.first < *right.first; });
  TRY(arena_.charge_memory(steps_.points() * (sizeof(MetricVector) + kNodeBytes)));
  MetricMatrix matrix(steps_.points());
  for (const auto& [labels, series] : order) TRY(add_points(labels, series, matrix));
  if (aggregation_.function != Function::kAbsent) return matrix;
  TRY_ASSIGN(labels, arena_.intern(aggregation_.source.selector_labels));
  for (MetricVector& vector : matrix) {
    vector = vector.empty() ? MetricVector{{.labels = labels, .value = 1}} : MetricVector();
  }
  return matrix;
}

// Everything about the rows of a block, which is collected before any sample is added.
struct RangeSink::Batch {
  // Indexed by row.
  std::vector<BlockStages::Line> lines;
  // Those of every row, if `points` is empty.
  RangeSamples::Points common_points;
  // The rows that are in the range of a point, and later only those that pass the stages. The other
  // members are parallel to it, or empty.
  std::vector<query::Row> rows;
  std::vector<RangeSamples::Points> points;
  std::span<const std::uint32_t> slices;
  std::span<const std::uint64_t> weights;
  std::vector<RangeSamples::TimedNumber> numbers;

  [[nodiscard]] RangeSamples::Points points_of(std::size_t position) const {
    return points.empty() ? common_points : points[position];
  }
};

RangeSink::RangeSink(const RangeAggregation& aggregation, const LokiQuery& lines,
                     const std::optional<MetricSteps>& steps, net::MemoryMeter& scratch)
    : samples_(aggregation, steps, arena_),
      has_stages_(!lines.stages.empty()),
      stages_(lines.stages, output_of(aggregation, lines), scratch) {}

Result<RangeSink::Batch> RangeSink::select(query::RowBlock& block, query::Selection rows) const {
  Batch batch;
  if (const auto bounds = block.time_bounds()) {
    const RangeSamples::Points first = samples_.points_at(bounds->first);
    if (first == samples_.points_at(bounds->second)) {
      batch.common_points = first;
      if (first.begin != first.end) batch.rows.assign(rows.begin(), rows.end());
      return batch;
    }
  }
  TRY_ASSIGN(times, block.times(rows));
  batch.rows.resize(rows.size());
  batch.points.resize(rows.size());
  // Neighbors are usually in the same slice, and finding a slice requires divisions.
  RangeSamples::Points points;
  std::pair<WallTime, WallTime> slice;
  std::size_t kept = 0;
  for (std::size_t i = 0; i < rows.size(); ++i) {
    if (const WallTime time = line_time(times[i]); time < slice.first || time >= slice.second) {
      points = samples_.points_at(times[i]);
      slice = samples_.times_of(points);
    }
    // An error in such a line must not fail the query, so the stages do not see it.
    if (points.begin == points.end) continue;
    batch.rows[kept] = rows[i];
    batch.points[kept++] = points;
  }
  batch.rows.resize(kept);
  return batch;
}

Result<void> RangeSink::read_details(query::RowBlock& block, Batch& batch) const {
  TRY_ASSIGN(weights, block.weights(batch.rows));
  batch.weights = weights;
  if (!is_ordered(samples_.aggregation_.function)) return {};
  TRY_ASSIGN(times, block.times(batch.rows));
  TRY_ASSIGN(nanos, block.nanos(batch.rows));
  TRY_ASSIGN(positions, block.positions(batch.rows));
  batch.numbers.reserve(batch.rows.size());
  for (std::size_t i = 0; i < batch.rows.size(); ++i) {
    batch.numbers.push_back(
        samples_.timed(times[i], nanos[i], positions[i], batch.lines[batch.rows[i]].number));
  }
  return {};
}

// Inserts the keys of the series and slices, which add() can undo.
Result<RangeSink::Batch> RangeSink::prepare(query::RowBlock& block, query::Selection rows,
                                            std::size_t bytes_max) {
  constexpr std::size_t kBatchBytesPerRow = 96;
  const auto admit = [&, before = bytes()](std::size_t more) -> Result<void> {
    if (bytes() + more > bytes_max)
      return fail(Errc::kTooLarge, "the series do not fit into a reply");
    return block.arena().reserve(rows.size() * kBatchBytesPerRow + bytes() - before + more);
  };
  const auto visit = [&](std::span<const FieldView> labels) -> Result<std::uint32_t> {
    if (has_stages_) TRY(samples_.check_error(labels));
    TRY(admit(0));
    return samples_.series_of(labels);
  };
  TRY(admit(0));
  TRY_ASSIGN(batch, select(block, rows));
  if (batch.rows.empty()) return batch;
  TRY_ASSIGN(lines, stages_.run(block, batch.rows, visit));
  batch.lines = std::move(lines);
  samples_.first_slices_.resize(samples_.series_.size());
  std::vector<std::int64_t> keys;
  keys.reserve(batch.rows.size());
  for (std::size_t i = 0; i < batch.rows.size(); ++i) {
    const std::uint32_t series = batch.lines[batch.rows[i]].series;
    if (series == BlockStages::Line::kRejected) continue;
    batch.rows[keys.size()] = batch.rows[i];
    if (!batch.points.empty()) batch.points[keys.size()] = batch.points[i];
    keys.push_back(samples_.slice_key(series, batch.points_of(i)));
  }
  batch.rows.resize(keys.size());
  if (keys.empty()) return batch;
  TRY(read_details(block, batch));
  TRY_ASSIGN(slices, samples_.slice_keys_.insert(block.arena(),
                                                 {.count = keys.size(), .tags = keys}, admit));
  batch.slices = slices;
  TRY(admit(keys.size() * samples_.line_bytes()));
  TRY(query::check_work(0));
  return batch;
}

void RangeSink::commit(const Batch& batch) {
  for (std::size_t i = 0; i < batch.rows.size(); ++i) {
    const BlockStages::Line& line = batch.lines[batch.rows[i]];
    RangeSamples::Slice& slice =
        samples_.slice_at(line.series, batch.points_of(i), batch.slices[i]);
    // There are weights only if lines are counted, and that count is the sum of the numbers.
    samples_.add_number(
        slice, batch.weights.empty() ? line.number : static_cast<double>(batch.weights[i]));
    if (!batch.numbers.empty()) samples_.add_timed(slice, batch.numbers[i]);
    ++samples_.lines_;
  }
}

Result<void> RangeSink::add(query::RowBlock& block, query::Selection rows, std::size_t bytes_max) {
  if (rows.empty()) return {};
  const std::size_t series = samples_.series_.size();
  const Result<Batch> batch = prepare(block, rows, bytes_max);
  if (!batch) {
    samples_.series_.truncate(series);
    samples_.first_slices_.resize(series);
    samples_.slice_keys_.truncate(samples_.slices_.size());
    return std::unexpected(batch.error());
  }
  commit(*batch);
  return {};
}

std::optional<query::CountedRows> RangeSink::counted_rows(TimeMs earliest, TimeMs latest) const {
  auto fields = samples_.fields_;
  const auto& by = samples_.aggregation_.by;
  if (!by) return std::nullopt;
  const bool reads_level = std::ranges::any_of(by->labels, is_level_label);
  // Counts are stored by level or by one field, and most records lack this one.
  const bool omits_stream =
      fields && (fields->size() > 1 || reads_level) && std::erase(*fields, kPushedStreamField) > 0;
  if (has_stages_ || !fields || fields->size() > 1 ||
      measures_bytes(samples_.aggregation_.function) ||
      samples_.points_at(earliest) != samples_.points_at(latest)) {
    return std::nullopt;
  }
  return query::CountedRows{
      .level = reads_level,
      .field = fields->empty() ? std::nullopt : std::optional(fields->front()),
      .unless_field = omits_stream ? "stream" : ""};
}

Counts RangeSink::state() const {
  Counts counts;
  counts.state = samples_.state();
  return counts;
}

}  // namespace lignum::logql
