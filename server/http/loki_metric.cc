#include "server/http/loki_metric.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <map>
#include <numeric>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/query/counting.h"
#include "net/query/matching.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/logql_stages.h"
#include "server/http/formats/loki_labels.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/loki_range.h"
#include "server/http/read_records.h"

namespace lignum::server::http {

namespace {

// Computes the numbers that a metric query asks for. Each point is about the lines in the range
// before it.
//
// Lines are counted by their difference between neighbouring points, so the cost of one does not
// depend on the range. The numbers of `unwrap` are added to each point that has them.
class LokiSamples {
 public:
  static constexpr std::size_t kPointsMax = 11'000;
  // In all series together.
  static constexpr std::size_t kCellsMax = 4'000'000;

  // Points at `start`, `start + step` and so on, up to `end`. `query` and its `metric` outlive this
  // object.
  LokiSamples(const LokiQuery& query, const LokiMetric& metric, TimeUs start, TimeUs end,
              TimeUs step);

  // Lines that do not match are ignored, and so are those without the number that is asked for.
  // kTooLarge if there are too many series.
  [[nodiscard]] Result<void> add(const ReadRecord& record);
  // Adds `lines` lines with these labels. Only if lines are counted, not bytes or numbers.
  [[nodiscard]] Result<void> add(TimeUs time, const LokiLabels& labels, std::uint64_t lines);
  // Points without lines are left out, as in Loki.
  [[nodiscard]] std::vector<LokiSeries> series() const;

 private:
  // The numbers of one point.
  struct Numbers {
    std::uint64_t count = 0;
    double sum = 0;
    double least = 0;
    double most = 0;
    double last = 0;
    TimeUs last_at = 0;
  };
  struct Series {
    std::vector<Field> labels;
    // What each point has more than the one before it: lines, and bytes.
    std::vector<std::int64_t> lines;
    std::vector<std::int64_t> bytes;
    std::vector<Numbers> numbers;
  };

  // The points [first, last) that have a line of this time.
  struct Points {
    std::int64_t first = 0;
    std::int64_t last = 0;
  };
  [[nodiscard]] Points points_with(TimeUs time) const;
  [[nodiscard]] std::vector<Field> labels_of(const LokiLabels& labels) const;
  [[nodiscard]] Result<Series*> find(const LokiLabels& labels);
  [[nodiscard]] std::vector<LokiPoint> points_of(const Series& series) const;

  const LokiQuery& query_;
  const LokiMetric& metric_;
  const TimeUs start_;
  const TimeUs step_;
  const std::int64_t points_;
  // No field is needed.
  const bool level_only_;
  std::map<std::string, Series> by_labels_;
};

// Puts series together, point by point, or selects some of them.
[[nodiscard]] std::vector<LokiSeries> aggregate(const std::vector<LokiSeries>& series,
                                                const LokiAggregation& aggregation);

using Function = LokiMetric::Function;

// Rounds up; both may be negative.
std::int64_t steps_until(TimeUs distance, TimeUs step) {
  return distance <= 0 ? 0 : (distance + step - 1) / step;
}

// Of labels with a name and a value. Empty ones are left out.
template <class Labels>
std::vector<Field> grouped(const Labels& labels, const LokiGrouping& by) {
  std::vector<Field> out;
  for (const auto& label : labels) {
    const bool named = std::ranges::find(by.labels, label.name) != by.labels.end();
    if (named != by.without && !label.value.empty()) {
      out.push_back({.name = label.name, .value = label.value});
    }
  }
  return out;
}

std::string key_of(const std::vector<Field>& labels) {
  std::string key;
  for (const Field& label : labels) key += label.name + '\0' + label.value + '\0';
  return key;
}

bool needs_only_the_level(const LokiQuery& query, const LokiMetric& metric) {
  const auto known = [](std::string_view label) {
    return label == "stream" || label == "level" || label == "detected_level";
  };
  const bool few =
      !metric.by || (!metric.by->without && std::ranges::all_of(metric.by->labels, known));
  return few && query.stages.empty() && metric.unwrap.empty();
}

LokiSamples::LokiSamples(const LokiQuery& query, const LokiMetric& metric, TimeUs start, TimeUs end,
                         TimeUs step)
    : query_(query),
      metric_(metric),
      start_(start),
      step_(step),
      points_((end - start) / step + 1),
      level_only_(needs_only_the_level(query, metric)) {}

std::vector<Field> LokiSamples::labels_of(const LokiLabels& labels) const {
  if (metric_.by) return grouped(labels.all(), *metric_.by);
  std::vector<Field> out;
  for (const LokiLabel& label : labels.all()) {
    if (label.origin == LokiLabel::Origin::kRecord || label.value.empty()) continue;
    if (label.name != metric_.unwrap) out.push_back({.name = label.name, .value = label.value});
  }
  return out;
}

Result<LokiSamples::Series*> LokiSamples::find(const LokiLabels& labels) {
  std::vector<Field> own = labels_of(labels);
  const auto [at, fresh] = by_labels_.try_emplace(key_of(own));
  Series& series = at->second;
  if (!fresh) return &series;
  const auto points = static_cast<std::size_t>(points_);
  if (by_labels_.size() * points > kCellsMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the query has more than {} series; group them by fewer labels, as in "
                            "sum by (level) (...), or use a longer step",
                            by_labels_.size() - 1));
  }
  series.labels = std::move(own);
  if (!metric_.unwrap.empty()) {
    series.numbers.resize(points);
    return &series;
  }
  series.lines.resize(points + 1);
  series.bytes.resize(points + 1);
  return &series;
}

LokiSamples::Points LokiSamples::points_with(TimeUs time) const {
  const TimeUs range = std::chrono::microseconds(metric_.range).count();
  // A point at t has the lines with t - range < time <= t.
  return {.first = steps_until(time - start_, step_),
          .last = std::min(steps_until(time + range - start_, step_), points_)};
}

Result<void> LokiSamples::add(TimeUs time, const LokiLabels& labels, std::uint64_t lines) {
  const auto [first, last] = points_with(time);
  if (last <= first) return {};
  TRY_ASSIGN(series, find(labels));
  series->lines[static_cast<std::size_t>(first)] += static_cast<std::int64_t>(lines);
  series->lines[static_cast<std::size_t>(last)] -= static_cast<std::int64_t>(lines);
  return {};
}

Result<void> LokiSamples::add(const ReadRecord& record) {
  const TimeUs time = record.event_time * 1000;
  const auto [first, last] = points_with(time);
  if (last <= first) return {};
  ReadRecord wanted = record;
  if (level_only_) wanted.fields = {};
  LokiRow row{.line = {}, .labels = LokiLabels(wanted)};
  if (!query_.stages.empty()) {
    row.line.assign(reinterpret_cast<const char*>(record.value.data()), record.value.size());
    if (!query_.run_stages(row)) return {};
  }
  const std::size_t bytes = query_.stages.empty() ? record.value.size() : row.line.size();
  if (metric_.unwrap.empty()) {
    TRY_ASSIGN(series, find(row.labels));
    ++series->lines[static_cast<std::size_t>(first)];
    --series->lines[static_cast<std::size_t>(last)];
    series->bytes[static_cast<std::size_t>(first)] += static_cast<std::int64_t>(bytes);
    series->bytes[static_cast<std::size_t>(last)] -= static_cast<std::int64_t>(bytes);
    return {};
  }
  const auto number = measure(row.labels.get(metric_.unwrap), metric_.unit);
  if (!number) return {};
  TRY_ASSIGN(series, find(row.labels));
  for (std::int64_t point = first; point < last; ++point) {
    Numbers& numbers = series->numbers[static_cast<std::size_t>(point)];
    const bool fresh = numbers.count++ == 0;
    numbers.sum += *number;
    numbers.least = fresh ? *number : std::min(numbers.least, *number);
    numbers.most = fresh ? *number : std::max(numbers.most, *number);
    if (fresh || time >= numbers.last_at) {
      numbers.last = *number;
      numbers.last_at = time;
    }
  }
  return {};
}

std::vector<LokiPoint> LokiSamples::points_of(const Series& series) const {
  const double seconds = std::chrono::duration<double>(metric_.range).count();
  std::vector<LokiPoint> points;
  std::int64_t lines = 0;
  std::int64_t bytes = 0;
  for (std::int64_t point = 0; point < points_; ++point) {
    const auto at = static_cast<std::size_t>(point);
    Numbers numbers;
    if (metric_.unwrap.empty()) {
      lines += series.lines[at];
      bytes += series.bytes[at];
      const bool of_bytes =
          metric_.function == Function::kBytes || metric_.function == Function::kBytesRate;
      numbers.count = static_cast<std::uint64_t>(lines);
      numbers.sum = static_cast<double>(of_bytes ? bytes : lines);
    } else {
      numbers = series.numbers[at];
    }
    if (numbers.count == 0) continue;
    double value = numbers.sum;
    if (metric_.function == Function::kRate || metric_.function == Function::kBytesRate) {
      value /= seconds;
    } else if (metric_.function == Function::kAverage) {
      value /= static_cast<double>(numbers.count);
    } else if (metric_.function == Function::kMin) {
      value = numbers.least;
    } else if (metric_.function == Function::kMax) {
      value = numbers.most;
    } else if (metric_.function == Function::kLast) {
      value = numbers.last;
    }
    points.push_back({.time = (start_ + point * step_) / 1000, .value = value});
  }
  return points;
}

std::vector<LokiSeries> LokiSamples::series() const {
  std::vector<LokiSeries> all;
  for (const auto& [key, series] : by_labels_) {
    LokiSeries one{.labels = series.labels, .points = points_of(series)};
    if (!one.points.empty()) all.push_back(std::move(one));
  }
  for (const LokiAggregation& aggregation : metric_.aggregations) all = aggregate(all, aggregation);
  return all;
}

// ---------------------------------------------------------------- aggregations

using Kind = LokiAggregation::Kind;

// The best series of each point, with their own labels.
std::vector<LokiSeries> select(const std::vector<const LokiSeries*>& members,
                               const LokiAggregation& aggregation) {
  const bool top = aggregation.kind == Kind::kTop;
  std::map<TimeMs, std::vector<std::pair<double, std::size_t>>> by_time;
  std::vector<LokiSeries> chosen;
  for (const LokiSeries* const member : members) {
    for (const LokiPoint& point : member->points) {
      // The smallest are selected.
      by_time[point.time].emplace_back(top ? -point.value : point.value, chosen.size());
    }
    chosen.push_back({.labels = member->labels, .points = {}});
  }
  for (auto& [time, values] : by_time) {
    std::ranges::sort(values);
    values.resize(std::min(values.size(), aggregation.series_max));
    for (const auto& [value, i] : values) {
      chosen[i].points.push_back({.time = time, .value = top ? -value : value});
    }
  }
  std::erase_if(chosen, [](const LokiSeries& series) { return series.points.empty(); });
  return chosen;
}

// Of at least one value.
double combined(Kind kind, const std::vector<double>& values) {
  if (kind == Kind::kCount) return static_cast<double>(values.size());
  if (kind == Kind::kMin) return std::ranges::min(values);
  if (kind == Kind::kMax) return std::ranges::max(values);
  double sum = 0;
  for (const double value : values) sum += value;
  return kind == Kind::kAverage ? sum / static_cast<double>(values.size()) : sum;
}

std::vector<LokiSeries> aggregate(const std::vector<LokiSeries>& series,
                                  const LokiAggregation& aggregation) {
  std::map<std::string, std::vector<const LokiSeries*>> groups;
  for (const LokiSeries& one : series) {
    groups[key_of(grouped(one.labels, aggregation.by))].push_back(&one);
  }
  std::vector<LokiSeries> out;
  for (const auto& [key, members] : groups) {
    if (aggregation.kind == Kind::kTop || aggregation.kind == Kind::kBottom) {
      std::ranges::move(select(members, aggregation), std::back_inserter(out));
      continue;
    }
    std::map<TimeMs, std::vector<double>> by_time;
    for (const LokiSeries* const member : members) {
      for (const LokiPoint& point : member->points) by_time[point.time].push_back(point.value);
    }
    LokiSeries one{.labels = grouped(members.front()->labels, aggregation.by), .points = {}};
    for (const auto& [time, values] : by_time) {
      one.points.push_back({.time = time, .value = combined(aggregation.kind, values)});
    }
    out.push_back(std::move(one));
  }
  return out;
}

constexpr std::chrono::milliseconds kWait{250};

// Adds lines to the samples. The nodes count them if the metric allows; otherwise they are read.
class LokiSampler {
 public:
  // The references outlive it.
  LokiSampler(const Backend& backend, Exchange& exchange, const LokiMetric& metric,
              const LokiRange& lines, LokiSamples& samples, std::set<std::string>& warnings)
      : backend_(backend),
        exchange_(exchange),
        metric_(metric),
        lines_(lines),
        samples_(samples),
        warnings_(warnings) {}

  // `by`: intervals that no point cuts. Without them the lines are read.
  Result<void> add(LokiQuery query, const std::optional<CountBy>& by) {
    if (!by) return read(query);
    // Counts do not say which stream they are of.
    TRY_ASSIGN(streams, loki_streams(backend_.client, query));
    for (const std::string& stream : streams) {
      query.streams = {stream};
      TRY_ASSIGN(with_fields, add_fields(query, *by));
      TRY(with_fields ? count(query, *with_fields) : read(query));
    }
    return {};
  }

 private:
  Result<void> visit(const LokiQuery& query, const std::optional<CountBy>& by,
                     const std::function<Result<void>(const Tail::Item&)>& take) {
    TRY_ASSIGN(tail, open_loki_tail(backend_.client, query, lines_, {.count = by}));
    while (tail != nullptr && exchange_.is_open()) {
      TRY_ASSIGN(item, tail->next(kWait));
      if (std::holds_alternative<Tail::End>(item)) break;
      if (auto text = unreadable_text(item)) warnings_.insert(*std::move(text));
      TRY(take(item));
    }
    return {};
  }

  Result<void> read(const LokiQuery& query) {
    return visit(query, std::nullopt, [this](const Tail::Item& item) {
      const auto* const record = std::get_if<ReadRecord>(&item);
      return record == nullptr ? Result<void>() : samples_.add(*record);
    });
  }

  // Adds the fields that the labels of the metric stand for. Returns nothing if counts cannot tell
  // the series apart.
  Result<std::optional<CountBy>> add_fields(const LokiQuery& query, CountBy by) {
    if (needs_only_the_level(query, metric_) || !metric_.by) return by;
    const CountBy names_only{.field = std::string(kNoField)};
    std::set<std::string, std::less<>> names;
    TRY(visit(query, names_only, [&](const Tail::Item& item) {
      names.merge(query::counts_in(names_only, item).other_fields);
      return Result<void>();
    }));
    if (names.size() >= query::kOtherFieldsMax) return std::nullopt;
    for (const std::string& name : names) {
      const auto stands_for_it = [&](const std::string& label) {
        return label == label_name(name) || label == label_name(name) + "_extracted";
      };
      if (std::ranges::none_of(metric_.by->labels, stands_for_it)) continue;
      if (!by.second_field.empty() || !query::is_listed(name) || name == "key") return std::nullopt;
      (by.field.empty() ? by.field : by.second_field) = name;
    }
    return by;
  }

  Result<void> count(const LokiQuery& query, const CountBy& by) {
    return visit(query, by, [&](const Tail::Item& item) -> Result<void> {
      for (const auto& [group, lines] : query::counts_in(by, item).records) {
        std::vector<FieldView> fields;
        if (group.value) fields.push_back({.name = by.field, .value = *group.value});
        if (group.second_value) {
          fields.push_back({.name = by.second_field, .value = *group.second_value});
        }
        const ReadRecord any{
            .stream = query.streams.front(), .level = group.level, .fields = fields};
        TRY(samples_.add(group.time, LokiLabels(any), lines));
      }
      return {};
    });
  }

  const Backend& backend_;
  Exchange& exchange_;
  const LokiMetric& metric_;
  const LokiRange lines_;
  LokiSamples& samples_;
  std::set<std::string>& warnings_;
};

// Returns the intervals in which the nodes can count for points that are `step` apart. Returns
// nothing if the metric needs the lines themselves.
std::optional<CountBy> intervals_for(const LokiQuery& query, const LokiMetric& metric,
                                     const LokiRange& points, TimeUs step) {
  constexpr TimeUs kIntervalsMax = 50'000;
  const bool of_lines = metric.function == Function::kCount || metric.function == Function::kRate;
  if (!of_lines || !query.stages.empty() || !metric.unwrap.empty() ||
      (metric.by && metric.by->without)) {
    return std::nullopt;
  }
  const TimeUs range = std::chrono::microseconds(metric.range).count();
  const TimeUs interval = points.start == points.end ? range : std::gcd(range, step);
  if (interval <= 0 || (points.end - points.start + range) / interval > kIntervalsMax) {
    return std::nullopt;
  }
  // A point is the last moment of an interval.
  return CountBy{.interval = interval, .level = true, .origin = points.start + 1};
}

}  // namespace

Result<std::vector<LokiSeries>> loki_metric(const Backend& backend, Exchange& exchange,
                                            const LokiQuery& query, const LokiRange& range,
                                            TimeUs step, std::set<std::string>& warnings) {
  CHECK(query.metric.has_value());
  const LokiMetric& metric = *query.metric;
  if ((range.end - range.start) / step >= static_cast<TimeUs>(LokiSamples::kPointsMax)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("more than {} points; use a longer step", LokiSamples::kPointsMax));
  }
  const TimeUs before = std::chrono::microseconds(metric.range).count();
  const LokiRange lines{.start = range.start - before, .end = range.end + 1};
  LokiSamples samples(query, metric, range.start, range.end, step);
  TRY(LokiSampler(backend, exchange, metric, lines, samples, warnings)
          .add(query, intervals_for(query, metric, range, step)));
  return samples.series();
}

}  // namespace lignum::server::http
