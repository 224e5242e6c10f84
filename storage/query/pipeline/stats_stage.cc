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
#include "storage/query/exec/arena.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/distinct_sketch.h"
#include "storage/query/exec/edge_values.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/query/statistic_format.h"
#include "storage/text/measure.h"
#include "storage/text/time_buckets.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

std::optional<Edge> edge_of(const Aggregate& aggregate) {
  if (aggregate.function == Aggregate::Function::kFirst) return Edge::kFirst;
  if (aggregate.function == Aggregate::Function::kLast) return Edge::kLast;
  return std::nullopt;
}

// A conditional count() reads no field. It stands in with a name that is never reported as missing.
Operand operand_of(const Aggregate& aggregate) {
  return aggregate.operand.value_or(Operand{.field = std::string(kStreamName)});
}

// The values that one or more functions aggregate, and what these functions need.
struct AggregatedField {
  // The first of the functions.
  const Aggregate* call = nullptr;
  Operand operand;
  // For the fields of the condition, if there is one.
  FieldReader condition_reader;
  Aggregator::Measure measure = {};
  IgnoredValues ignored = {};

  [[nodiscard]] bool serves(const Aggregate& other) const {
    if (call->condition || other.condition) return call == &other;
    return call->operand == other.operand && measure.edge == edge_of(other);
  }
};

// Returns the size of `fields` if none serves the function.
std::size_t index_of_field(const std::vector<AggregatedField>& fields, const Aggregate& aggregate) {
  const auto serves = [&](const AggregatedField& field) { return field.serves(aggregate); };
  return static_cast<std::size_t>(std::ranges::find_if(fields, serves) - fields.begin());
}

std::vector<AggregatedField> aggregated_fields(const StatsSpec& spec, const StageSpec& stage) {
  using enum Aggregate::Function;
  std::vector<AggregatedField> fields;
  for (const Aggregate& aggregate : spec.aggregates) {
    if (aggregate.counts_all_rows()) continue;
    const std::size_t index = index_of_field(fields, aggregate);
    if (index == fields.size()) {
      fields.push_back({.call = &aggregate,
                        .operand = operand_of(aggregate),
                        .condition_reader = FieldReader(queried_names(aggregate.condition), stage),
                        .measure = {.edge = edge_of(aggregate)}});
    }
    Aggregator::Measure& measure = fields[index].measure;
    if (aggregate.function == kCountUniq) {
      measure.distinct = true;
    } else if (aggregate.function != kCount && !measure.edge) {
      measure.numbers = true;
    }
    if (aggregate.function == kSum || aggregate.function == kAvg) measure.sum = true;
    if (aggregate.function == kPercentile) measure.histogram = true;
  }
  return fields;
}

Result<std::span<const RowOrder>> read_orders(RowBlock& block, Selection rows) {
  TRY_ASSIGN(times, block.times(rows));
  TRY_ASSIGN(nanos, block.nanos(rows));
  TRY_ASSIGN(positions, block.positions(rows));
  TRY_ASSIGN(orders, block.arena().allocate<RowOrder>(rows.size()));
  for (std::size_t i = 0; i < rows.size(); ++i)
    orders[i] = {.time = times[i], .nanos = nanos[i], .position = positions[i]};
  return orders;
}

// Makes the values absent in the `rows` that are not `chosen`.
Result<void> keep_chosen(Arena& arena, Selection rows, Selection chosen,
                         Aggregator::Values& values) {
  const std::vector<bool> is_chosen = row_flags(rows, chosen);
  TRY_ASSIGN(text, make_vector(arena, values.text.codes.size(), [&](std::size_t i) {
               return is_chosen[i] ? values.text[i] : std::nullopt;
             }));
  TRY_ASSIGN(kinds, arena.allocate<NumberVector::Kind>(values.numbers.kinds.size()));
  for (std::size_t i = 0; i < kinds.size(); ++i) {
    if (is_chosen[i]) kinds[i] = values.numbers.kinds[i];
  }
  values.text = text;
  values.numbers.kinds = kinds;
  return {};
}

Aggregator make_aggregator(const StatsSpec& spec, const std::vector<AggregatedField>& fields) {
  std::vector<Aggregator::Measure> measures;
  std::ranges::transform(fields, std::back_inserter(measures), &AggregatedField::measure);
  return Aggregator(spec.by.size(), measures, sizeof(Aggregator::Group));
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
        fields_(aggregated_fields(spec_, stage)),
        reader_(names_to_read(), stage),
        groups_(make_aggregator(spec_, fields_)),
        builder_(stage.output) {}

  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override {
    if (rows.empty()) return {};
    TRY_ASSIGN(weights, block.weights(rows));
    TRY_ASSIGN(keys, read_keys(block, rows));
    std::vector<Aggregator::Values> values;
    std::vector<IgnoredValues> ignored;
    for (std::size_t i = 0; i < fields_.size(); ++i) {
      TRY_ASSIGN(read, read_values(block, rows, i));
      TRY_ASSIGN(others,
                 IgnoredValues::find(reader_, block, spec_.by.size() + i, rows, read.numbers));
      values.push_back(read);
      ignored.push_back(others);
    }
    TRY(groups_.add(block.arena(), {.keys = keys, .values = values, .weights = weights},
                    bytes_max));
    for (std::size_t i = 0; i < fields_.size(); ++i) fields_[i].ignored.merge(ignored[i]);
    return enforce_budget();
  }

  [[nodiscard]] std::optional<CountedRows> counted_rows(TimeMs earliest,
                                                        TimeMs latest) const override {
    if (!stage_.input.empty() || interval_of(earliest) != interval_of(latest)) return std::nullopt;
    for (const AggregatedField& field : fields_) {
      if (field.call->condition || field.measure.edge) return std::nullopt;
    }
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
    for (const AggregatedField& field : fields_) {
      field.condition_reader.write_state(out);
      field.ignored.write_state(out);
    }
    groups_.write_state(out);
  }

  Result<void> merge_state(StateReader& in) override {
    reader_.merge_state(in);
    for (AggregatedField& field : fields_) {
      field.condition_reader.merge_state(in);
      field.ignored.merge_state(in);
    }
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
      std::ranges::move(field.condition_reader.missing(),
                        std::back_inserter(report.missing_fields));
      if (auto hint = field.ignored.hint(field.operand)) report.add_hint(*std::move(hint));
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
    for (const AggregatedField& field : fields_) names.push_back(field.operand.field);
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
      TRY_ASSIGN(keys, group_keys(block.arena(), spec_.by[i], cell));
      cells[i] = keys;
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
    AggregatedField& field = fields_[index];
    Aggregator::Values values;
    if (field.measure.numbers || field.operand.unit != MeasureUnit::kNone) {
      TRY_ASSIGN(numbers, reader_.numbers(block, spec_.by.size() + index, rows, field.operand));
      values.numbers = numbers;
    }
    if (field.measure.distinct || !field.measure.numbers) {
      TRY_ASSIGN(text, read_text(block, rows, index, values.numbers));
      values.text = text;
    }
    if (field.measure.edge) {
      TRY_ASSIGN(orders, read_orders(block, rows));
      values.orders = orders;
    }
    const std::optional<Query>& condition = field.call->condition;
    if (!condition) return values;
    TRY_ASSIGN(chosen, field.condition_reader.filter(block, *condition, rows));
    TRY(keep_chosen(block.arena(), rows, chosen, values));
    return values;
  }

  // The text of duration(f) and bytes(f) is that of their `numbers`.
  Result<Vector> read_text(RowBlock& block, Selection rows, std::size_t index,
                           const NumberVector& numbers) {
    const std::optional<Operand>& operand = fields_[index].call->operand;
    if (operand && operand->unit == MeasureUnit::kNone)
      return reader_.text(block, spec_.by.size() + index, rows);
    return make_vector(block.arena(), rows.size(), [&](std::size_t i) -> Result<RowText> {
      if (!operand) return RowText("");
      if (numbers.kinds[i] != NumberVector::Kind::kNumber) return std::nullopt;
      return block.arena().copy(statistic_json(numbers.values[i]));
    });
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
      if (aggregate.counts_all_rows()) {
        cells.emplace_back(std::to_string(groups_.count(group)));
        continue;
      }
      const std::size_t index = index_of_field(fields_, aggregate);
      cells.push_back(result_of(aggregate, group, index, numbers[index]));
    }
    return builder_.build(std::move(cells), time);
  }

  std::optional<std::string> result_of(const Aggregate& aggregate, Group group, std::size_t field,
                                       const Numbers& numbers) {
    using enum Aggregate::Function;
    const Aggregate::Function function = aggregate.function;
    if (function == kCount) return std::to_string(groups_.values(group, field));
    if (edge_of(aggregate)) return std::optional<std::string>(groups_.edge(group, field));
    if (function == kCountUniq) {
      const Aggregator::Distinct distinct = groups_.distinct(group, field);
      has_estimate_ = has_estimate_ || distinct.is_estimate;
      return std::to_string(distinct.count);
    }
    if (numbers.count == 0) return std::nullopt;
    if (function == kPercentile) return statistic_json(percentile(numbers, aggregate.percent));
    if (function == kMin || function == kMax) {
      const double extreme = function == kMin ? numbers.least : numbers.most;
      if (fields_[field].operand.is_time)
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
