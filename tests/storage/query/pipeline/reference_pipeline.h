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
#include "storage/parse/line_parser.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/logfmt.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/message_pattern.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/query/statistic_format.h"
#include "storage/query/unicode.h"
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
    for (const FieldView& field : found) {
      if (field.name == "key") row.key.reset();
      if (field.name == kLevelName) row.level = level_from_name(field.value);
      if ((field.name == "msg" || field.name == "message") && std::exchange(wants_message, false)) {
        row.value = std::as_bytes(std::span(field.value));
      } else if (field.name != kLevelName || !is_record || !row.level) {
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
      const std::vector<FieldView> found = parse(spec.format, keep(storage::without_colors(*text)));
      assign(found, row);
      ++parsed;
      has_found = has_found || !found.empty();
    }
    if (parsed == 0 || has_found) return;
    report_.hints.push_back(
        fmt::format("'{}' found nothing in any of {} rows", stage_->name, grouped(parsed)));
  }

  void apply(const WhereSpec& spec) {
    const auto fails = [&](const ReadRecord& row) { return !spec.query.matches(row); };
    if (std::ranges::all_of(rows_, fails)) {
      for (const QueriedField& field : spec.query.queried_fields()) need(field.name);
    }
    std::erase_if(rows_, fails);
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
      if (drops("msg") || drops("message")) row.value = {};
      if (drops("key")) row.key.reset();
      if (drops(kLevelName)) row.level.reset();
    }
  }

  void apply(const LimitSpec& spec) {
    rows_.resize(std::min<std::size_t>(rows_.size(), spec.rows));
  }

  // Numbers come before texts, and those before missing values.
  [[nodiscard]] std::tuple<int, double, std::string> sort_key(const std::string& name,
                                                              const ReadRecord& row) const {
    const Value text = value(name, row);
    if (!text) return {2, 0, ""};
    if (const auto level = level_from_name(*text); level && name == kLevelName)
      return {0, static_cast<int>(*level), ""};
    if (const auto number = number_in(*text)) return {0, *number, ""};
    return {1, 0, *text};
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

  [[nodiscard]] Value aggregate(const Aggregate& call, const Rows& members) const {
    using enum Aggregate::Function;
    if (!call.field) return std::to_string(members.size());
    std::vector<std::string> texts;
    Numbers numbers;
    for (const ReadRecord& row : members) {
      const Value text = value(*call.field, row);
      if (!text) continue;
      texts.push_back(*text);
      if (const auto number = number_in(*text)) add_number(numbers, *number, 1);
    }
    if (call.function == kCount) return std::to_string(texts.size());
    if (call.function == kCountUniq)
      return std::to_string(std::set<std::string>(texts.begin(), texts.end()).size());
    if (call.of_time && !texts.empty())
      return call.function == kMin ? std::ranges::min(texts) : std::ranges::max(texts);
    if (numbers.count == 0) return std::nullopt;
    if (call.function == kPercentile) return statistic_json(percentile(numbers, call.percent));
    if (call.function == kSum) return statistic_json(printed_sum(numbers));
    if (call.function == kAvg) return statistic_json(printed_average(numbers));
    return statistic_json(call.function == kMin ? numbers.least : numbers.most);
  }

  void report_on(const StatsSpec& spec) {
    for (const std::string& name : spec.by) need(name);
    std::set<std::string> names;
    for (const Aggregate& call : spec.aggregates) {
      if (!call.field || !names.insert(*call.field).second) continue;
      const std::string& name = *call.field;
      need(name);
      const bool needs_numbers = std::ranges::any_of(spec.aggregates, [&](const Aggregate& each) {
        return each.field == name && each.function > Aggregate::Function::kCountUniq &&
               !each.of_time;
      });
      const auto ignored = std::ranges::count_if(rows_, [&](const ReadRecord& row) {
        const std::string text = value(name, row).value_or("");
        return !number_in(text) && !text.empty() && text != "-" && text != "null";
      });
      if (!needs_numbers || ignored == 0) continue;
      report_.hints.push_back(fmt::format("ignored the values of '{}' that are not numbers ({})",
                                          name, grouped(static_cast<std::uint64_t>(ignored))));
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

  // The column `query` is left out.
  void apply(const PatternsSpec& spec) {
    need(spec.source);
    std::map<std::string, std::multiset<TimeMs>> templates;
    for (const ReadRecord& row : rows_) {
      if (const Value text = value(spec.source, row))
        templates[message_template(storage::without_colors(*text))].insert(row.event_time);
    }
    std::multimap<std::size_t, std::string> by_size;
    for (const auto& [mask, times] : templates) by_size.emplace(~times.size(), mask);
    PatternClusterer clusterer;
    std::map<std::size_t, std::multiset<TimeMs>> patterns;
    for (const auto& [size, mask] : by_size) patterns[clusterer.add(mask)].merge(templates[mask]);
    Table table;
    for (const auto& [number, times] : patterns) {
      table.emplace(std::pair(0, ~times.size()),
                    Values{std::to_string(times.size()), time_cell(*times.begin()),
                           time_cell(*times.rbegin()), clusterer.text(number)});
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
  // The rows point into these.
  std::deque<std::string> texts_;
  std::deque<std::vector<FieldView>> fields_;
};

}  // namespace lignum::query
