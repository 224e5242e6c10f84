// The stage behind `stats`, `top` and `uniq`: groups rows, and aggregates their fields.

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/pipeline/distinct_counter.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/frequent_items.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"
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
  bool needs_numbers = false;
  bool needs_histogram = false;
  bool needs_distinct = false;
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
      field->needs_distinct = true;
    } else if (aggregate.function != kCount) {
      field->needs_numbers = true;
    }
    if (aggregate.function == kPercentile) field->needs_histogram = true;
  }
  return fields;
}

// The values of one aggregated field in one group.
struct FieldSummary {
  std::uint64_t values = 0;
  Numbers numbers;
  DistinctCounter distinct;

  void write_state(StateWriter& out) const {
    CHECK(distinct.is_exact());
    out.count(values);
    out.count(numbers.count);
    for (const double number : {numbers.sum, numbers.least, numbers.most}) out.real(number);
    out.count(numbers.rounded.size());
    for (const auto& [number, times] : numbers.rounded) {
      out.real(number);
      out.count(times);
    }
    out.count(distinct.count());
    for (std::size_t i = 0, end = distinct.count(); i < end; ++i) out.text(distinct.value(i));
  }

  void merge_state(StateReader& in) {
    values += in.count();
    Numbers more{.count = in.count(),
                 .sum = in.real(),
                 .least = in.real(),
                 .most = in.real(),
                 .rounded = {}};
    in.require(more.least <= more.most);
    for (std::size_t left = in.length(); left > 0; --left) {
      const double number = in.real();
      const std::uint64_t times = in.count();
      in.require(!std::isnan(number));
      if (!std::isnan(number)) more.rounded[number] = times;
    }
    add_numbers(numbers, more);
    for (std::size_t left = in.length(); left > 0; --left) distinct.add(in.text().value_or(""));
  }
};

// The key of a group is the start of its interval and its cells, encoded as in a state. Returns
// true if the group with the first key and count is listed before the other one.
bool precedes(std::string_view left_key, std::uint64_t left_count, std::string_view right_key,
              std::uint64_t right_count) {
  StateReader left(left_key);
  StateReader right(right_key);
  std::strong_ordering order = left.integer() <=> right.integer();
  if (std::is_eq(order)) order = right_count <=> left_count;
  while (std::is_eq(order) && !left.at_end()) order = left.text() <=> right.text();
  return std::is_lt(order);
}

struct GroupSummary {
  // One for each aggregated field.
  std::vector<FieldSummary> fields;

  [[nodiscard]] std::size_t bytes() const {
    std::size_t bytes = 0;
    for (const FieldSummary& field : fields) {
      bytes += sizeof field + field.distinct.bytes() +
               field.numbers.rounded.size() * (kTreeNodeBytes + 2 * sizeof(double));
    }
    return bytes;
  }

  void merge(GroupSummary& other) {
    for (std::size_t i = 0; i < fields.size(); ++i) {
      fields[i].values += other.fields[i].values;
      add_numbers(fields[i].numbers, other.fields[i].numbers);
      fields[i].distinct.merge(other.fields[i].distinct);
    }
  }
};

class StatsStage final : public Collector {
 public:
  StatsStage(const StageSpec& stage, const PipelineOptions& options)
      : stage_(stage),
        spec_(std::get<StatsSpec>(stage.operation)),
        bytes_max_(options.bytes_max),
        resolution_{.interval = options.resolution, .field = {}},
        buckets_(spec_.interval.value_or(Duration::zero()), options.zone),
        fields_(aggregated_fields(spec_)),
        reader_(names_to_read(), stage.input),
        builder_(stage.output) {}

  Result<void> add(const ReadRecord& row) override {
    const Cells cells = reader_.read(row);
    TRY(add_projected(row, reader_.view(cells)));
    return {};
  }

  FieldReader* projection() override { return &reader_; }

  Result<bool> add_projected(const ReadRecord& attributes, CellViews cells) override {
    add_rows(attributes, cells, 1);
    TRY(enforce_budget());
    return true;
  }

  [[nodiscard]] bool accepts_repeats() const override {
    return !spec_.interval && std::ranges::count(names_to_read(), kTimeName) == 0;
  }

  Result<void> add_repeats(const ReadRecord& attributes, CellViews cells,
                           std::uint64_t times) override {
    add_rows(attributes, cells, times);
    return enforce_budget();
  }

  Result<void> merge(Collector& other) override {
    auto& same = dynamic_cast<StatsStage&>(other);
    groups_.merge(same.groups_);
    reader_.merge(same.reader_);
    for (std::size_t i = 0; i < fields_.size(); ++i) {
      fields_[i].non_numbers += same.fields_[i].non_numbers;
    }
    return enforce_budget();
  }

  void write_state(StateWriter& out) const override {
    CHECK(groups_.error_max() == 0);
    reader_.write_state(out);
    for (const AggregatedField& field : fields_) out.count(field.non_numbers);
    out.count(groups_.items().size());
    for (const Groups::Item& group : groups_.items()) {
      out.encoded(group.key);
      out.count(group.count);
      for (const FieldSummary& field : group.value.fields) field.write_state(out);
    }
  }

  Result<void> merge_state(StateReader& in, const Counts& /*origin*/) override {
    reader_.merge_state(in);
    for (AggregatedField& field : fields_) field.non_numbers += in.count();
    std::vector<std::optional<std::string_view>> by(spec_.by.size());
    for (std::size_t left = in.length(); left > 0; --left) {
      const TimeMs time = in.integer();
      for (std::optional<std::string_view>& cell : by) cell = in.text();
      groups_.add(key_of(time, by), in.count(), [&](GroupSummary& group) {
        group.fields.resize(fields_.size());
        for (FieldSummary& field : group.fields) field.merge_state(in);
      });
      TRY(in.check());
      TRY(enforce_budget());
    }
    return {};
  }

  Result<void> add_counts(const Counts& counts) override {
    if (!fields_.empty() || spec_.by.size() > 2) return Collector::add_counts(counts);
    for (const auto& [group, records] : counts.records) {
      const std::array<std::optional<std::string_view>, 2> values = {group.value,
                                                                     group.second_value};
      const CellViews by = CellViews(values).first(spec_.by.size());
      reader_.note(by);
      if (is_skipped(by)) continue;
      groups_.add(key_of(to_millis(group.time), by), records, [](GroupSummary& /*group*/) {});
      TRY(enforce_budget());
    }
    return {};
  }

  void finish() override {
    result_bytes_ = groups_.bytes();
    result_ = groups_.take_all();
    // As in SQL, an aggregation without groups always has a row.
    needs_empty_row_ = result_.empty() && spec_.by.empty() && !spec_.interval;
    // A heap orders only as many rows as `top` or a `limit` takes.
    std::ranges::make_heap(result_, follows);
  }

  std::optional<ReadRecord> next() override {
    if (std::exchange(needs_empty_row_, false)) {
      return build_row({.key = std::string(key_of(0, {})),
                        .value = {.fields = std::vector<FieldSummary>(fields_.size())}});
    }
    if (result_.empty()) return std::nullopt;
    std::ranges::pop_heap(result_, follows);
    const Groups::Item group = std::move(result_.back());
    result_.pop_back();
    return build_row(group);
  }

  void release() override {
    result_ = Groups::Items();
    result_bytes_ = 0;
  }

  [[nodiscard]] std::size_t bytes() const override { return groups_.bytes() + result_bytes_; }
  [[nodiscard]] std::size_t values_read() const override { return reader_.size(); }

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
          human_bytes(bytes_max_), DistinctCounter::kStandardErrorPercent));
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
  using Groups = FrequentItems<GroupSummary>;

  static bool follows(const Groups::Item& later, const Groups::Item& earlier) {
    return precedes(earlier.key, earlier.count, later.key, later.count);
  }

  [[nodiscard]] std::vector<std::string> names_to_read() const {
    std::vector<std::string> names = spec_.by;
    std::ranges::transform(fields_, std::back_inserter(names), &AggregatedField::name);
    return names;
  }

  // Clamps the time to the range that time zones support.
  static WallTime clamped(TimeMs time) {
    CountBy by;
    by.interval = kMillisecond;
    return interval_start(time, by);
  }

  [[nodiscard]] TimeMs interval_of(TimeMs time) const {
    if (!spec_.interval) return 0;
    if (resolution_.interval > Duration::zero())
      return to_millis(interval_start(time, resolution_));
    return to_millis(buckets_.start_of(clamped(time)));
  }

  // The result is valid until the next call.
  [[nodiscard]] std::string_view key_of(TimeMs time, CellViews by) {
    key_.clear();
    key_.integer(interval_of(time));
    for (const std::optional<std::string_view>& cell : by) key_.text(cell);
    return key_.result();
  }

  [[nodiscard]] bool is_skipped(CellViews by) const {
    return spec_.skips_missing && !spec_.interval &&
           std::ranges::none_of(by, [](const auto& cell) { return cell.has_value(); });
  }

  static std::optional<double> number_from(std::string_view value, const ReadRecord& row,
                                           const AggregatedField& field) {
    if (field.name == kTimeName) return static_cast<double>(to_millis(clamped(row.event_time)));
    // A time cell is a number if RFC 3339 cannot express it.
    const std::optional<double> number = number_in(value);
    if (number || !field.is_time) return number;
    const auto time = parse_calendar_time(value);
    return time ? std::optional(static_cast<double>(to_millis(*time))) : std::nullopt;
  }

  static void add_value(std::string_view value, const ReadRecord& row, std::uint64_t times,
                        AggregatedField& field, FieldSummary& summary) {
    summary.values += times;
    if (field.needs_distinct) summary.distinct.add(value);
    if (!field.needs_numbers) return;
    const std::optional<double> number = number_from(value, row, field);
    if (!number) {
      // Access logs and JSON write these for a missing value, so they indicate no wrong format.
      if (!value.empty() && value != "-" && value != "null") field.non_numbers += times;
    } else if (field.needs_histogram) {
      add_number(summary.numbers, *number, times);
    } else {
      add_numbers(summary.numbers, {.count = times,
                                    .sum = times == 1 ? *number : decimal_add(0, *number, times),
                                    .least = *number,
                                    .most = *number,
                                    .rounded = {}});
    }
  }

  void add_rows(const ReadRecord& attributes, CellViews cells, std::uint64_t times) {
    const CellViews by = cells.first(spec_.by.size());
    if (is_skipped(by)) return;
    groups_.add(key_of(attributes.event_time, by), times, [&](GroupSummary& group) {
      group.fields.resize(fields_.size());
      for (std::size_t i = 0; i < fields_.size(); ++i) {
        const std::optional<std::string_view>& value = cells[by.size() + i];
        if (value) add_value(*value, attributes, times, fields_[i], group.fields[i]);
      }
    });
  }

  // Frees a quarter of the budget, so that the cost is amortized. An estimated count_uniq() is a
  // smaller loss than a missing group, so the largest sets are given up first.
  Result<void> enforce_budget() {
    if (groups_.bytes() <= bytes_max_) return {};
    const std::size_t target = bytes_max_ / 4 * 3;
    const bool has_sets = std::ranges::any_of(fields_, &AggregatedField::needs_distinct);
    for (std::size_t size = DistinctCounter::kSketchBytes << 10;
         has_sets && size >= DistinctCounter::kSketchBytes && groups_.bytes() > target; size /= 4) {
      groups_.update_all([size](GroupSummary& group) {
        for (FieldSummary& field : group.fields) {
          if (field.distinct.bytes() > size) field.distinct.convert_to_sketch();
        }
      });
    }
    groups_.shrink_to(target);
    if (groups_.bytes() <= bytes_max_) return {};
    return fail(Errc::kTooLarge,
                fmt::format("one group of '{}' exceeds {}; use fewer functions or shorter fields",
                            stage_.name, human_bytes(bytes_max_)));
  }

  ReadRecord build_row(const Groups::Item& group) {
    StateReader key(group.key);
    const TimeMs time = key.integer();
    Cells cells;
    if (spec_.interval) cells.emplace_back(time_cell(time));
    while (!key.at_end()) cells.emplace_back(key.text());
    for (const Aggregate& aggregate : spec_.aggregates) {
      if (!aggregate.field) {
        cells.emplace_back(std::to_string(group.count));
        continue;
      }
      const auto field = std::ranges::find(fields_, *aggregate.field, &AggregatedField::name);
      const auto index = static_cast<std::size_t>(field - fields_.begin());
      cells.push_back(result_of(aggregate, group.value.fields.at(index)));
    }
    return builder_.build(std::move(cells), time);
  }

  std::optional<std::string> result_of(const Aggregate& aggregate, const FieldSummary& summary) {
    using enum Aggregate::Function;
    const Aggregate::Function function = aggregate.function;
    if (function == kCount) return std::to_string(summary.values);
    if (function == kCountUniq) {
      has_estimate_ = has_estimate_ || !summary.distinct.is_exact();
      return std::to_string(summary.distinct.count());
    }
    const Numbers& numbers = summary.numbers;
    if (numbers.count == 0) return std::nullopt;
    if (function == kPercentile) return statistic_json(percentile(numbers, aggregate.percent));
    if (function == kMin || function == kMax) {
      const double extreme = function == kMin ? numbers.least : numbers.most;
      if (aggregate.of_time)
        return time_cell(static_cast<TimeMs>(std::clamp(extreme, -kWholeMax, kWholeMax)));
      has_rounded_ = has_rounded_ || !is_exact(extreme);
      return statistic_json(extreme);
    }
    has_rounded_ = has_rounded_ || is_rounded(numbers);
    if (!std::isfinite(numbers.sum)) return std::nullopt;
    return statistic_json(function == kSum ? printed_sum(numbers) : printed_average(numbers));
  }

  const StageSpec& stage_;
  const StatsSpec& spec_;
  const std::size_t bytes_max_;
  const CountBy resolution_;
  const TimeBuckets buckets_;
  std::vector<AggregatedField> fields_;
  // Reads the fields of `by`, then those of fields_.
  FieldReader reader_;
  StateWriter key_;
  Groups groups_;

  TableRowBuilder builder_;
  Groups::Items result_;
  std::size_t result_bytes_ = 0;
  bool needs_empty_row_ = false;
  // These describe the rows that were returned.
  bool has_estimate_ = false;
  bool has_rounded_ = false;
};

}  // namespace

std::unique_ptr<Collector> make_stats_stage(const StageSpec& spec, const PipelineOptions& options) {
  return std::make_unique<StatsStage>(spec, options);
}

}  // namespace lignum::query
