// The stage behind `stats`, `top` and `uniq`: groups rows, and aggregates their fields.

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/distinct_sketch.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/statistic_format.h"
#include "storage/text/time_buckets.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::query {

namespace {

// A field that is aggregated, and what its functions need.
struct AggregatedField {
  std::string name;
  // Its numbers are milliseconds since 1970.
  bool is_time = false;
  Aggregator::Measure measure = {};
  // The values that were ignored because they are not numbers.
  std::uint64_t non_numbers = 0;
};

std::vector<AggregatedField> aggregated_fields(const StatsSpec& spec) {
  using enum Aggregate::Function;
  std::vector<AggregatedField> fields;
  for (const Aggregate& aggregate : spec.aggregates) {
    if (!aggregate.field) continue;
    auto field = std::ranges::find(fields, *aggregate.field, &AggregatedField::name);
    if (field == fields.end()) field = fields.insert(field, {.name = *aggregate.field});
    field->is_time = aggregate.of_time;
    if (aggregate.function == kCountUniq) {
      field->measure.distinct = true;
    } else if (aggregate.function != kCount) {
      field->measure.numbers = true;
    }
    if (aggregate.function == kSum || aggregate.function == kAvg) field->measure.sum = true;
    if (aggregate.function == kPercentile) field->measure.histogram = true;
  }
  return fields;
}

Aggregator make_aggregator(const StatsSpec& spec, const std::vector<AggregatedField>& fields) {
  std::vector<Aggregator::Measure> measures;
  std::ranges::transform(fields, std::back_inserter(measures), &AggregatedField::measure);
  return Aggregator(spec.by.size(), measures, sizeof(Aggregator::Group));
}

// Converts the cells of a table's time column to milliseconds since 1970.
Result<NumberVector> times_in_cells(RowBlock& block, Selection rows, std::string_view column) {
  TRY_ASSIGN(cells, block.text(column, rows));
  TRY_ASSIGN(times, block.times(rows));
  TRY_ASSIGN(kinds, block.arena().allocate<NumberVector::Kind>(rows.size()));
  TRY_ASSIGN(values, block.arena().allocate<double>(rows.size()));
  const auto millis = [](WallTime time) { return static_cast<double>(to_millis(time)); };
  const auto number_from = [&](std::string_view cell, TimeMs event_time) -> std::optional<double> {
    if (column == kTimeName) return millis(clamped_time(event_time));
    // A time cell is a number if RFC 3339 cannot express it.
    if (const std::optional<double> number = number_in(cell)) return number;
    const auto time = parse_calendar_time(cell);
    return time ? std::optional(millis(*time)) : std::nullopt;
  };
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const std::optional<std::string_view> cell = cells[i];
    if (!cell) continue;
    const std::optional<double> number = number_from(*cell, times[i]);
    kinds[i] = number ? NumberVector::Kind::kNumber : NumberVector::Kind::kText;
    values[i] = number.value_or(0);
  }
  return NumberVector{.kinds = kinds, .values = values};
}

// The tag of a group is the start of its interval in microseconds.
class StatsStage final : public Collector {
 public:
  StatsStage(const StageSpec& stage, const PipelineOptions& options)
      : stage_(stage),
        spec_(std::get<StatsSpec>(stage.operation)),
        bytes_max_(options.bytes_max),
        resolution_(options.resolution),
        buckets_(spec_.interval.value_or(Duration::zero()), options.zone),
        fields_(aggregated_fields(spec_)),
        reader_(names_to_read(), stage.input),
        groups_(make_aggregator(spec_, fields_)),
        builder_(stage.output) {}

  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override {
    if (rows.empty()) return {};
    TRY_ASSIGN(weights, block.weights(rows));
    TRY_ASSIGN(keys, read_keys(block, rows));
    std::vector<Aggregator::Values> values;
    std::vector<std::uint64_t> non_numbers;
    for (std::size_t i = 0; i < fields_.size(); ++i) {
      TRY_ASSIGN(read, read_values(block, rows, i));
      TRY_ASSIGN(ignored, count_non_numbers(block, rows, i, read.numbers));
      values.push_back(read);
      non_numbers.push_back(ignored);
    }
    TRY(groups_.add(block.arena(), {.keys = keys, .values = values, .weights = weights},
                    bytes_max));
    for (std::size_t i = 0; i < fields_.size(); ++i) fields_[i].non_numbers += non_numbers[i];
    return enforce_budget();
  }

  [[nodiscard]] std::optional<CountedRows> counted_rows(TimeMs earliest,
                                                        TimeMs latest) const override {
    if (!stage_.input.empty() || interval_of(earliest) != interval_of(latest)) return std::nullopt;
    CountedRows counted;
    for (const std::string& name : reader_.names()) {
      if (name == kLevelName) {
        counted.level = true;
      } else if (name != kStreamName) {
        if (name == kTimeName || (counted.field && counted.field != name)) return std::nullopt;
        counted.field = name;
      }
    }
    return counted;
  }

  void write_state(StateWriter& out) const override {
    reader_.write_state(out);
    for (const AggregatedField& field : fields_) out.count(field.non_numbers);
    groups_.write_state(out);
  }

  Result<void> merge_state(StateReader& in) override {
    reader_.merge_state(in);
    for (AggregatedField& field : fields_) field.non_numbers += in.count();
    TRY(groups_.merge_state(
        in, [this](std::int64_t tag) { return interval_of(to_millis(wall_time(tag))); }));
    return enforce_budget();
  }

  void finish() override {
    // As in SQL, an aggregation without groups always has a row.
    if (spec_.by.empty() && !spec_.interval) groups_.add({}, 0);
    result_.resize(groups_.size());
    std::iota(result_.begin(), result_.end(), 0U);
    // A heap orders only as many rows as `top` or a `limit` takes.
    std::ranges::make_heap(result_, Follows{groups_});
  }

  std::optional<ReadRecord> next() override {
    if (result_.empty()) return std::nullopt;
    std::ranges::pop_heap(result_, Follows{groups_});
    const Group group = result_.back();
    result_.pop_back();
    return build_row(group);
  }

  void release() override {
    result_ = std::vector<Group>();
    groups_.clear();
  }

  [[nodiscard]] std::size_t bytes() const override { return groups_.bytes(); }

  void add_to_report(PipelineReport& report) const override {
    std::ranges::move(reader_.missing(), std::back_inserter(report.missing_fields));
    if (groups_.error_max() > 0) {
      report.warnings.push_back(fmt::format(
          "approximate: the groups of '{0}' exceed {1}; counts may be too low by up to {2}, and "
          "groups with a count of at most {2} may be missing",
          stage_.name, human_bytes(bytes_max_), grouped(groups_.error_max())));
    }
    if (has_estimate_) {
      report.warnings.push_back(fmt::format(
          "approximate: the distinct values exceed {}; count_uniq is an estimate with a standard "
          "error of {}%",
          human_bytes(bytes_max_), DistinctSketch::kStandardErrorPercent));
    }
    if (has_overflow_) {
      // Not "approximate", which an alert rule would accept.
      report.warnings.emplace_back(
          "overflow: a sum exceeds 1e308, so its group has no sum or average; exclude such values "
          "in the query");
    }
    if (has_rounded_) {
      report.warnings.emplace_back(
          "approximate: numbers and sums with more than 15 digits are rounded");
    }
    for (const AggregatedField& field : fields_) {
      if (field.non_numbers == 0) continue;
      report.hints.push_back(fmt::format("ignored the values of '{}' that are not numbers ({})",
                                         visible(field.name), grouped(field.non_numbers)));
    }
  }

 private:
  using Group = Aggregator::Group;

  // Groups are listed by time, then by descending count, and then by their cells.
  struct Follows {
    const Aggregator& groups;

    bool operator()(Group later, Group earlier) const {
      std::strong_ordering order = groups.key(earlier).tag <=> groups.key(later).tag;
      if (std::is_eq(order)) order = groups.count(later) <=> groups.count(earlier);
      StateReader left(groups.key(earlier).cells);
      StateReader right(groups.key(later).cells);
      while (std::is_eq(order) && !left.at_end()) order = left.text() <=> right.text();
      return std::is_lt(order);
    }
  };

  [[nodiscard]] std::vector<std::string> names_to_read() const {
    std::vector<std::string> names = spec_.by;
    std::ranges::transform(fields_, std::back_inserter(names), &AggregatedField::name);
    return names;
  }

  [[nodiscard]] std::int64_t interval_of(TimeMs time) const {
    if (!spec_.interval) return 0;
    return to_micros(resolution_ > Duration::zero()
                         ? interval_start(time, {.interval = resolution_, .field = {}})
                         : buckets_.start_of(clamped_time(time)));
  }

  Result<KeyTable::Rows> read_keys(RowBlock& block, Selection rows) {
    TRY_ASSIGN(cells, block.arena().allocate<Vector>(spec_.by.size()));
    for (std::size_t i = 0; i < cells.size(); ++i) {
      TRY_ASSIGN(cell, reader_.text(block, i, rows));
      cells[i] = cell;
    }
    TRY_ASSIGN(tags, spec_.interval ? read_intervals(block, rows) : skip_missing(block, cells));
    return KeyTable::Rows{.count = rows.size(), .tags = tags, .cells = cells};
  }

  Result<std::span<std::int64_t>> read_intervals(RowBlock& block, Selection rows) const {
    if (resolution_ > Duration::zero()) {
      return interval_tags({.interval = resolution_, .field = {}}, block, rows);
    }
    TRY_ASSIGN(times, block.times(rows));
    TRY_ASSIGN(tags, block.arena().allocate<std::int64_t>(rows.size()));
    std::ranges::transform(times, tags.begin(), [this](TimeMs time) { return interval_of(time); });
    return tags;
  }

  // Returns the tags that implement StatsSpec::skips_missing, if any are needed.
  Result<std::span<std::int64_t>> skip_missing(RowBlock& block,
                                               std::span<const Vector> cells) const {
    if (!spec_.skips_missing || std::ranges::count(cells.front().codes, Vector::kAbsent) == 0)
      return {};
    TRY_ASSIGN(tags, block.arena().allocate<std::int64_t>(cells.front().codes.size()));
    for (std::size_t i = 0; i < tags.size(); ++i) {
      const auto is_absent = [i](const Vector& cell) { return cell.codes[i] == Vector::kAbsent; };
      if (std::ranges::all_of(cells, is_absent)) tags[i] = KeyTable::kSkip;
    }
    return tags;
  }

  Result<Aggregator::Values> read_values(RowBlock& block, Selection rows, std::size_t index) {
    const AggregatedField& field = fields_[index];
    const bool needs_text = field.measure.distinct || !field.measure.numbers;
    TRY_ASSIGN(text, needs_text ? reader_.text(block, spec_.by.size() + index, rows) : Vector());
    if (!field.measure.numbers) return Aggregator::Values{.text = text};
    const bool is_time_column = !stage_.input.empty() && (field.is_time || field.name == kTimeName);
    TRY_ASSIGN(numbers, is_time_column ? times_in_cells(block, rows, field.name)
                                       : reader_.numbers(block, spec_.by.size() + index, rows));
    return Aggregator::Values{.text = text, .numbers = numbers};
  }

  Result<std::uint64_t> count_non_numbers(RowBlock& block, Selection rows, std::size_t index,
                                          const NumberVector& numbers) {
    if (std::ranges::count(numbers.kinds, NumberVector::Kind::kText) == 0) return 0;
    std::vector<Row> others;
    for (std::size_t i = 0; i < numbers.kinds.size(); ++i) {
      if (numbers.kinds[i] == NumberVector::Kind::kText) others.push_back(rows[i]);
    }
    TRY_ASSIGN(texts, reader_.text(block, spec_.by.size() + index, others));
    TRY_ASSIGN(weights, block.weights(others));
    std::uint64_t count = 0;
    for (std::size_t i = 0; i < others.size(); ++i) {
      // Access logs and JSON write these for a missing value, so they indicate no wrong format.
      const std::string_view text = texts[i].value_or("");
      if (!text.empty() && text != "-" && text != "null") count += weights.empty() ? 1 : weights[i];
    }
    return count;
  }

  // Frees a quarter of the budget, so that the cost is amortized.
  Result<void> enforce_budget() {
    if (groups_.bytes() > bytes_max_) groups_.shrink_to(bytes_max_ / 4 * 3);
    if (groups_.bytes() <= bytes_max_) return {};
    return fail(Errc::kTooLarge,
                fmt::format("one group of '{}' exceeds {}; use fewer functions or shorter fields",
                            stage_.name, human_bytes(bytes_max_)));
  }

  ReadRecord build_row(Group group) {
    StateReader key(groups_.key(group).cells);
    const TimeMs time = to_millis(wall_time(groups_.key(group).tag));
    std::vector<Numbers> numbers(fields_.size());
    for (std::size_t i = 0; i < numbers.size(); ++i) numbers[i] = groups_.numbers(group, i);
    Cells cells;
    if (spec_.interval) cells.emplace_back(time_cell(time));
    while (!key.at_end()) cells.emplace_back(key.text());
    for (const Aggregate& aggregate : spec_.aggregates) {
      if (!aggregate.field) {
        cells.emplace_back(std::to_string(groups_.count(group)));
        continue;
      }
      const auto field = std::ranges::find(fields_, *aggregate.field, &AggregatedField::name);
      const auto index = static_cast<std::size_t>(field - fields_.begin());
      cells.push_back(result_of(aggregate, group, index, numbers[index]));
    }
    return builder_.build(std::move(cells), time);
  }

  std::optional<std::string> result_of(const Aggregate& aggregate, Group group, std::size_t field,
                                       const Numbers& numbers) {
    using enum Aggregate::Function;
    const Aggregate::Function function = aggregate.function;
    if (function == kCount) return std::to_string(groups_.values(group, field));
    if (function == kCountUniq) {
      const Aggregator::Distinct distinct = groups_.distinct(group, field);
      has_estimate_ = has_estimate_ || distinct.is_estimate;
      return std::to_string(distinct.count);
    }
    if (numbers.count == 0) return std::nullopt;
    if (function == kPercentile) return statistic_json(percentile(numbers, aggregate.percent));
    if (function == kMin || function == kMax) {
      const double extreme = function == kMin ? numbers.least : numbers.most;
      if (aggregate.of_time)
        return time_cell(static_cast<TimeMs>(std::clamp(extreme, -kWholeMax, kWholeMax)));
      has_rounded_ = has_rounded_ || !is_exact(extreme);
      return statistic_json(extreme);
    }
    if (!std::isfinite(numbers.sum)) {
      has_overflow_ = true;
      return std::nullopt;
    }
    has_rounded_ = has_rounded_ || is_rounded(numbers);
    return statistic_json(function == kSum ? printed_sum(numbers) : printed_average(numbers));
  }

  const StageSpec& stage_;
  const StatsSpec& spec_;
  const std::size_t bytes_max_;
  const Duration resolution_;
  const TimeBuckets buckets_;
  std::vector<AggregatedField> fields_;
  // Reads the fields of `by`, then those of fields_.
  FieldReader reader_;
  Aggregator groups_;

  TableRowBuilder builder_;
  std::vector<Group> result_;
  // These describe the rows that were returned.
  bool has_estimate_ = false;
  bool has_rounded_ = false;
  bool has_overflow_ = false;
};

}  // namespace

std::unique_ptr<Collector> make_stats_stage(const StageSpec& spec, const PipelineOptions& options) {
  return std::make_unique<StatsStage>(spec, options);
}

}  // namespace lignum::query
