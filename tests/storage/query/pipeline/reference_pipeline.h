#pragma once

// Defines the results of pipelines, one whole row at a time and without limits on memory. Tests
// compare the executor with it.

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>
#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/json_record.h"
#include "storage/parse/line_format.h"
#include "storage/parse/line_parser.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/vector.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/edit_stages.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/math_expression.h"
#include "storage/query/pipeline/message_pattern.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/query/statistic_format.h"
#include "storage/query/unicode.h"
#include "storage/text/measure.h"
#include "storage/text/units.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query {

class ReferencePipeline {
 public:
  // The records must match the pipeline's filter. The time zone is UTC. The report has no warnings.
  static PipelineResult run(const Pipeline& pipeline, std::vector<ReadRecord> records) {
    ReferencePipeline reference;
    reference.rows_ = std::move(records);
    for (const StageSpec& stage : pipeline.stages()) {
      reference.stage_ = &stage;
      std::visit([&](const auto& spec) { reference.apply(spec); }, stage.operation);
    }
    PipelineResult result{.report = reference.report_};
    for (const ReadRecord& row : reference.rows_)
      result.rows.push_back(row_text(pipeline.columns(), row));
    return result;
  }

 private:
  using Value = std::optional<std::string>;
  using Values = std::vector<Value>;
  using Rows = std::vector<ReadRecord>;

  std::string_view keep(std::string_view text) { return texts_.emplace_back(text); }

  [[nodiscard]] Value value(std::string_view name, const ReadRecord& row) const {
    if (!stage_->input.empty()) return Value(cell_of(name, row));
    if (name == kTimeName) return time_cell(row.event_time);
    if (name == kStreamName) return Value(row.stream);
    if (name == kLevelName)
      return row.level ? Value(level_name(*row.level)) : Value(cell_of(name, row));
    return value_of(name, row);
  }

  void need(const std::string& name) {
    if (rows_.empty() || !stage_->input.empty() || name == kLevelName) return;
    if (std::ranges::none_of(rows_,
                             [&](const ReadRecord& row) { return value(name, row).has_value(); })) {
      report_.missing_fields.push_back(name);
    }
  }

  ReadRecord table_row(const Values& cells, ReadRecord row) {
    std::vector<FieldView>& fields = fields_.emplace_back();
    for (std::size_t i = 0; i < cells.size(); ++i) {
      if (const Value& cell = cells[i])
        fields.push_back({.name = stage_->output[i].name, .value = keep(*cell)});
    }
    row.key.reset();
    row.value = {};
    row.fields = fields;
    row.level = cell_of(kLevelName, row).and_then(level_from_name);
    return row;
  }

  std::vector<FieldView> parse(const ParseSpec::Format& format, std::string_view text) {
    std::vector<FieldView> found;
    const auto add = [&](std::string_view name, std::string_view content) {
      found.push_back({.name = keep(name), .value = keep(content)});
      return false;
    };
    if (const auto* pattern = std::get_if<CapturePattern>(&format)) {
      if (const auto match = pattern->search(text); match.complete) found = match.captures;
    } else if (const auto* regexp = std::get_if<ParseSpec::Regexp>(&format)) {
      text = with_valid_utf8(text, texts_.emplace_back());
      std::array<re2::StringPiece, Pipeline::kColumnsMax + 1> groups;
      if (!(*regexp)->Match({text.data(), text.size()}, 0, text.size(), re2::RE2::UNANCHORED,
                            groups.data(), groups.size()))
        return {};
      for (const auto& [number, name] : (*regexp)->CapturingGroupNames()) {
        const re2::StringPiece group = groups.at(static_cast<std::size_t>(number));
        if (group.data() != nullptr) add(name, {group.data(), group.size()});
      }
    } else if (std::holds_alternative<ParseSpec::Logfmt>(format)) {
      any_logfmt_pair(text, [&](const LogfmtPair& pair) { return add(pair.name, pair.value); });
    } else if (std::holds_alternative<ParseSpec::KnownFormat>(format)) {
      if (const auto line = storage::parse_line_format(text)) line->any_field(add);
    } else if (text.contains('{')) {
      each_json_scalar(text.substr(text.find('{')), add);
    }
    return found;
  }

  void assign(const std::vector<FieldView>& found, ReadRecord& row) {
    std::vector<FieldView>& fields = fields_.emplace_back(row.fields.begin(), row.fields.end());
    std::erase_if(fields, [&](const FieldView& old) {
      return std::ranges::count(found, old.name, &FieldView::name) > 0;
    });
    const bool is_record = stage_->input.empty();
    bool wants_message = is_record;
    const bool has_long_name = std::ranges::count(found, "message", &FieldView::name) > 0;
    for (const FieldView& field : found) {
      if (field.name == "key") row.key.reset();
      const auto level = level_from_name(field.value);
      if (field.name == kLevelName && (level || !is_record)) row.level = level;
      if (field.name == (has_long_name ? "message" : "msg") &&
          std::exchange(wants_message, false)) {
        row.value = std::as_bytes(std::span(field.value));
      } else if (field.name != kLevelName || !is_record || !level) {
        fields.push_back(field);
      }
    }
    row.fields = fields;
  }

  void apply(const ParseSpec& spec) {
    need(spec.source);
    std::uint64_t parsed = 0;
    bool has_found = false;
    for (ReadRecord& row : rows_) {
      const Value text = value(spec.source, row);
      if (!text) continue;
      std::vector<FieldView> found = parse(spec.format, keep(storage::without_colors(*text)));
      ++parsed;
      has_found = has_found || !found.empty();
      if (stage_->name == "parse") {
        std::erase_if(found, [&](const FieldView& field) {
          return names_message(field.name) || cell_of(field.name, row);
        });
      }
      assign(found, row);
    }
    if (parsed == 0 || has_found) return;
    report_.hints.push_back(
        fmt::format("'{}' found nothing in any of {} rows", stage_->name, grouped(parsed)));
  }

  static bool passes(const std::optional<Query>& condition, const ReadRecord& row) {
    return !condition || condition->matches(row);
  }

  void need_fields_of(const std::optional<Query>& condition) {
    if (std::ranges::any_of(rows_, [&](const ReadRecord& row) { return passes(condition, row); }))
      return;
    for (const std::string& name : queried_names(condition)) need(name);
  }

  void apply(const WhereSpec& spec) {
    need_fields_of(spec.query);
    std::erase_if(rows_, [&](const ReadRecord& row) { return !spec.query.matches(row); });
  }

  void remove(std::string_view name, ReadRecord& row) {
    std::vector<FieldView>& fields = fields_.emplace_back(row.fields.begin(), row.fields.end());
    std::erase_if(fields, [&](const FieldView& field) { return field.name == name; });
    row.fields = fields;
    if (name == kLineName) row.value = {};
    if (is_msg(name))
      row.value = std::as_bytes(std::span(keep(storage::with_message(message_of(row), ""))));
    if (name == "key") row.key.reset();
    if (name == kLevelName) row.level.reset();
  }

  // Returns the fields that give the target this value, or nothing if it is not valid there.
  std::optional<std::vector<FieldView>> assignment(std::string_view target, Value text,
                                                   ReadRecord& row) {
    const bool is_record = stage_->input.empty();
    if (text && (target == kTimeName || (target == kLevelName && is_record))) {
      text = attribute_text(target, *text, row.event_time);
      if (!text) ++unparsed_;
    }
    if (!text) return std::nullopt;
    if (target == kTimeName) row.event_time = to_millis(parse_calendar_time(*text).value());
    if (target == kTimeName && is_record) return std::vector<FieldView>();
    return std::vector<FieldView>{{.name = target, .value = keep(*text)}};
  }

  void edit(std::vector<FieldView> fields, ReadRecord& row) {
    if (!fields.empty() && is_msg(fields[0].name))
      fields[0].value = keep(storage::with_message(message_of(row), fields[0].value));
    assign(fields, row);
  }

  void report_unparsed() {
    if (unparsed_ == 0) return;
    report_.hints.push_back(
        fmt::format("'{}' ignored the values that are not a level or a time ({})", stage_->name,
                    std::exchange(unparsed_, 0)));
  }

  void apply(const SetSpec& spec) {
    need_fields_of(spec.condition);
    for (ReadRecord& row : rows_) {
      if (!passes(spec.condition, row)) continue;
      if (const auto fields = assignment(spec.target, spec.value, row)) edit(*fields, row);
    }
  }

  void apply(const RenameSpec& spec) {
    const std::string& from = spec.source;
    const std::string& to = spec.target;
    need(from);
    for (ReadRecord& row : rows_) {
      auto fields = assignment(to, value(from, row), row);
      if (fields && to != kTimeName && to != kLevelName) move_stored(from, row, *fields);
      if (!stage_->input.empty()) remove(to, row);
      if (fields || !stage_->input.empty()) remove(from, row);
      if (fields) edit(*fields, row);
    }
    report_unparsed();
  }

  // Adds the stored fields of a name to `fields`, which has its first value under the new name.
  static void move_stored(std::string_view from, const ReadRecord& row,
                          std::vector<FieldView>& fields) {
    const FieldView first = fields[0];
    for (const FieldView& field : row.fields) {
      if (field.name == from) fields.push_back({.name = first.name, .value = field.value});
    }
    if (fields.size() > 1 && fields[1].value == first.value) fields.erase(fields.begin());
  }

  [[nodiscard]] std::optional<double> number(const Operand& operand, const ReadRecord& row) const {
    const Value text = value(operand.field, row);
    if (!text) return std::nullopt;
    if (operand.is_time) return static_cast<double>(to_millis(parse_calendar_time(*text).value()));
    return operand.unit == MeasureUnit::kNone ? number_in(*text) : measure(*text, operand.unit);
  }

  void report_ignored(const Operand& operand, const std::optional<Query>& condition) {
    IgnoredValues ignored;
    for (const ReadRecord& row : rows_) {
      if (passes(condition, row) && !number(operand, row))
        ignored.add(value(operand.field, row).value_or(""), 1);
    }
    if (const auto hint = ignored.hint(operand)) report_.add_hint(*hint);
  }

  [[nodiscard]] Value calculate(const MathSpec& spec, const ReadRecord& row) const {
    static constexpr NumberVector::Kind kKind = NumberVector::Kind::kNumber;
    std::deque<double> numbers;
    std::vector<NumberVector> operands;
    for (const Operand& operand : spec.operands) {
      const std::optional<double> read = number(operand, row);
      if (!read) return std::nullopt;
      operands.push_back({.kinds = {&kKind, 1}, .values = {&numbers.emplace_back(*read), 1}});
    }
    return evaluate_math(spec, operands, 0).transform(printed_result).transform(statistic_json);
  }

  void apply(const MathSpec& spec) {
    const std::size_t missing = report_.missing_fields.size();
    for (const Operand& operand : spec.operands) need(operand.field);
    Rows changed = rows_;
    std::size_t undefined = 0;
    for (ReadRecord& row : changed) {
      const Value result = calculate(spec, row);
      if (!result) ++undefined;
      if (!stage_->input.empty()) remove(spec.target, row);
      if (const auto fields = assignment(spec.target, result, row)) edit(*fields, row);
    }
    report_unparsed();
    if (undefined > 0 && report_.missing_fields.size() == missing) {
      for (const Operand& operand : spec.operands) report_ignored(operand, std::nullopt);
      report_.hints.push_back(
          fmt::format("'math' has no result for the rows that lack a number or divide by zero ({})",
                      undefined));
    }
    rows_ = std::move(changed);
  }

  // The pattern must match no name, key, number or time.
  void apply(const MaskSpec& spec) {
    for (ReadRecord& row : rows_) {
      std::vector<FieldView>& fields = fields_.emplace_back(row.fields.begin(), row.fields.end());
      for (FieldView& field : fields) field.value = keep(spec.mask->json(field.value));
      row.fields = fields;
      row.value = std::as_bytes(std::span(keep(spec.mask->json(message_of(row)))));
    }
  }

  void apply(const KeepFieldsSpec& /*spec*/) {
    for (const Column& column : stage_->output) need(column.name);
    for (ReadRecord& row : rows_) {
      Values cells;
      for (const Column& column : stage_->output) cells.push_back(value(column.name, row));
      row = table_row(cells, row);
    }
  }

  void apply(const DropFieldsSpec& spec) {
    const auto drops = [&](std::string_view name) {
      return std::ranges::any_of(spec.names,
                                 [name](const Condition& each) { return each.holds(name); });
    };
    for (ReadRecord& row : rows_) {
      std::vector<FieldView>& fields = fields_.emplace_back(row.fields.begin(), row.fields.end());
      std::erase_if(fields, [&](const FieldView& field) { return drops(field.name); });
      row.fields = fields;
      if (drops("msg") || drops("message")) {
        const std::string_view line = drops(kLineName) ? "" : message_of(row);
        row.value = std::as_bytes(std::span(keep(storage::with_message(line, ""))));
      }
      if (drops("key")) row.key.reset();
      if (drops(kLevelName)) row.level.reset();
    }
  }

  void apply(const LimitSpec& spec) {
    rows_.resize(std::min<std::size_t>(rows_.size(), spec.rows));
  }

  // The order is numbers, durations, sizes, texts and missing values.
  [[nodiscard]] std::tuple<int, double, std::string> sort_key(const std::string& name,
                                                              const ReadRecord& row) const {
    const Value text = value(name, row);
    if (!text) return {4, 0, ""};
    if (const auto level = level_from_name(*text); level && name == kLevelName)
      return {0, static_cast<int>(*level), ""};
    if (const auto number = number_in(*text)) return {0, *number, ""};
    if (const auto quantity = quantity_in(*text))
      return {static_cast<int>(quantity->unit), quantity->value, ""};
    return {3, 0, *text};
  }

  // Unlike the executor, this does not order integers that round to the same double.
  void apply(const SortSpec& spec) {
    for (const SortSpec::Key& key : spec.keys) need(key.field);
    const auto position = [](const ReadRecord& row) {
      return std::tie(row.append_time, row.stream_id, row.shard, row.offset);
    };
    std::ranges::sort(rows_, [&](const ReadRecord& left, const ReadRecord& right) {
      for (const SortSpec::Key& key : spec.keys) {
        const auto a = sort_key(key.field, left);
        const auto b = sort_key(key.field, right);
        if (a != b) return key.descending && get<0>(a) == get<0>(b) ? b < a : a < b;
      }
      return position(left) < position(right);
    });
    apply(LimitSpec{.rows = spec.limit.value_or(SortSpec::kDefaultRows)});
  }

  [[nodiscard]] static Value aggregate_numbers(const Aggregate& call, const Numbers& numbers) {
    using enum Aggregate::Function;
    if (numbers.count == 0) return std::nullopt;
    if (call.function == kPercentile) return statistic_json(percentile(numbers, call.percent));
    if (call.function == kSum) return statistic_json(printed_sum(numbers));
    if (call.function == kAvg) return statistic_json(printed_average(numbers));
    return statistic_json(call.function == kMin ? numbers.least : numbers.most);
  }

  [[nodiscard]] Value aggregate(const Aggregate& call, Rows members) const {
    using enum Aggregate::Function;
    std::erase_if(members, [&](const ReadRecord& row) { return !passes(call.condition, row); });
    std::ranges::sort(members, {}, [](const ReadRecord& row) {
      return std::tie(row.event_time, row.append_time, row.stream_id, row.shard, row.offset);
    });
    if (!call.operand) return std::to_string(members.size());
    std::vector<std::string> texts;
    Numbers numbers;
    for (const ReadRecord& row : members) {
      const Value text = call.operand->unit == MeasureUnit::kNone
                             ? value(call.operand->field, row)
                             : number(*call.operand, row).transform(statistic_json);
      if (!text) continue;
      texts.push_back(*text);
      if (const auto number = number_in(*text)) add_number(numbers, *number, 1);
    }
    if (call.function == kCount) return std::to_string(texts.size());
    if (call.function == kCountUniq)
      return std::to_string(std::set<std::string>(texts.begin(), texts.end()).size());
    if (texts.empty()) return std::nullopt;
    if (call.function == kFirst) return texts.front();
    if (call.function == kLast) return texts.back();
    if (call.operand->is_time)
      return call.function == kMin ? std::ranges::min(texts) : std::ranges::max(texts);
    return aggregate_numbers(call, numbers);
  }

  void report_on(const StatsSpec& spec) {
    for (const std::string& name : spec.by) need(name);
    for (const Aggregate& call : spec.aggregates) {
      need_fields_of(call.condition);
      if (!call.operand) continue;
      need(call.operand->field);
      const bool needs_numbers = call.function > Aggregate::Function::kCountUniq &&
                                 call.function < Aggregate::Function::kFirst;
      if (needs_numbers || call.operand->unit != MeasureUnit::kNone)
        report_ignored(*call.operand, call.condition);
    }
  }

  void apply(const StatsSpec& spec) {
    report_on(spec);
    std::map<std::pair<TimeMs, Values>, Rows> groups;
    if (spec.by.empty() && !spec.interval) groups.emplace();
    for (const ReadRecord& row : rows_) {
      Values key;
      for (const std::string& name : spec.by) {
        const auto whole = value(name, row);
        const auto element = grouped_element(name, whole.value_or(""));
        key.push_back(element ? element : whole);
      }
      if (spec.skips_missing && !spec.interval && key == Values(key.size())) continue;
      const TimeMs time =
          spec.interval ? to_millis(interval_start(row.event_time, {.interval = *spec.interval}))
                        : 0;
      groups[{time, key}].push_back(row);
    }
    Table table;
    for (const auto& [key, members] : groups) {
      Values cells = key.second;
      if (spec.interval) cells.insert(cells.begin(), time_cell(key.first));
      for (const Aggregate& call : spec.aggregates) cells.push_back(aggregate(call, members));
      table.emplace(std::pair(key.first, ~members.size()), cells);
    }
    replace_rows(table);
  }

  // The columns `query` and `trend` are left out.
  void apply(const PatternsSpec& spec) {
    need(spec.source);
    using Template = std::pair<std::string, std::optional<Level>>;
    std::map<Template, std::multiset<TimeMs>> templates;
    for (const ReadRecord& row : rows_) {
      if (const Value text = value(spec.source, row))
        templates[{line_template(storage::without_colors(*text)).encoded, row.level}].insert(
            row.event_time);
    }
    std::multimap<std::size_t, Template> by_size;
    for (const auto& [mask, times] : templates) by_size.emplace(~times.size(), mask);
    PatternClusterer clusterer;
    std::map<std::pair<std::size_t, std::optional<Level>>, std::multiset<TimeMs>> patterns;
    for (const auto& [size, mask] : by_size)
      patterns[{clusterer.add(mask.first, mask.second), mask.second}].merge(templates[mask]);
    Table table;
    for (const auto& [key, times] : patterns) {
      table.emplace(
          std::pair(0, ~times.size()),
          Values{std::to_string(times.size()), Value(key.second.transform(level_name)),
                 time_cell(*times.begin()), time_cell(*times.rbegin()), clusterer.text(key.first)});
    }
    replace_rows(table);
  }

  // Groups in the order of their time, and then the largest first.
  using Table = std::multimap<std::pair<TimeMs, std::size_t>, Values>;
  void replace_rows(const Table& table) {
    rows_.clear();
    for (const auto& [order, cells] : table) {
      rows_.push_back(
          table_row(cells, {.offset = Offset(rows_.size()), .event_time = order.first}));
    }
  }

  const StageSpec* stage_ = nullptr;
  Rows rows_;
  PipelineReport report_;
  std::size_t unparsed_ = 0;
  // The rows point into these.
  std::deque<std::string> texts_;
  std::deque<std::vector<FieldView>> fields_;
};

}  // namespace lignum::query
