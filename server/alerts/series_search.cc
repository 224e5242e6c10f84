#include "server/alerts/series_search.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>

#include <algorithm>
#include <cstddef>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"
#include "net/logql/stages.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

// Returns the condition that `field` has the value for which a label has the text `label`.
std::string label_condition(const std::string& field, std::string_view label) {
  if (field == "level") return label.empty() ? "-level:*" : fmt::format("level:{}", label);
  const std::string name = query::quoted(field);
  if (label.empty()) return fmt::format(R"((-{0}:* OR {0}=""))", name);
  // label_value() escapes some bytes and cuts long values, possibly three bytes early.
  std::string_view known = label.substr(0, label.find("\\x"));
  if (label.size() > kLabelValueBytesMax)
    known = known.substr(0, utf8_boundary(known, kLabelValueBytesMax - 3));
  const bool is_whole = known.size() == label.size();
  // After '=', a star is a wildcard even in quotes.
  if (!known.contains('*'))
    return name + "=" + query::quoted(std::string(known) + (is_whole ? "" : "*"));
  return name + "=~" +
         query::quoted("(?-im)^" + re2::RE2::QuoteMeta(std::string(known)) + (is_whole ? "$" : ""));
}

// Without the AND, two conditions on one field would mean either.
std::string conjunction(std::string_view filter, const std::vector<std::string>& conditions) {
  if (conditions.empty()) return std::string(filter);
  const std::string joined = fmt::to_string(fmt::join(conditions, " AND "));
  return filter.empty() ? joined : fmt::format("({}) AND {}", filter, joined);
}

// Adds the conditions that select the records which have caused the value of a series.
void add_causes(const RulePlan& plan, const query::StageSpec& collector,
                std::vector<std::string>& conditions) {
  using Function = query::Aggregate::Function;
  const auto& aggregates = std::get<query::StatsSpec>(collector.operation).aggregates;
  // In a ratio such as `count() if (status>=500)` to `count()`, the first are the cause.
  for (const query::Aggregate& aggregate : aggregates) {
    if (!aggregate.condition) continue;
    conditions.push_back("(" + aggregate.condition->text() + ")");
    break;
  }
  if (aggregates.size() != 1) return;
  const query::Aggregate& only = aggregates.front();
  if (!only.operand || only.operand->is_time) return;
  // Most records are harmless when p99(ms) is above 500. A later stage may rescale the value.
  const bool has_outliers = !plan.alerts_below() && plan.query().threshold() >= 0 &&
                            &collector == &plan.pipeline()->stages().back() &&
                            (only.function == Function::kMax || only.function == Function::kAvg ||
                             only.function == Function::kPercentile);
  const std::string name = query::quoted(only.operand->field);
  if (!has_outliers) return conditions.push_back(name + ":*");
  const MeasureUnit unit = only.operand->unit;
  conditions.push_back(fmt::format("{}>{}{}", name, plan.query().threshold(),
                                   unit == MeasureUnit::kSeconds ? "s"
                                   : unit == MeasureUnit::kBytes ? "B"
                                                                 : ""));
}

// Returns the name that a column had before `stages`, or nothing if they may have changed its
// cells.
std::optional<std::string> name_before(std::span<const query::StageSpec> stages, std::string name) {
  for (const query::StageSpec& stage : std::views::reverse(stages)) {
    const auto* const set = std::get_if<query::SetSpec>(&stage.operation);
    if (std::holds_alternative<query::MaskSpec>(stage.operation) ||
        (set != nullptr && set->target == name)) {
      return std::nullopt;
    }
    const auto* const rename = std::get_if<query::RenameSpec>(&stage.operation);
    if (rename != nullptr && rename->target == name) name = rename->source;
  }
  return name;
}

SeriesSearch pipeline_search(const RulePlan& plan, const Labels& labels) {
  const auto stages = plan.pipeline()->stages();
  const auto collector = std::ranges::find_if(stages, &query::StageSpec::collects);
  const auto& stats = std::get<query::StatsSpec>(collector->operation);
  SeriesSearch search{.streams = {plan.query().streams().begin(), plan.query().streams().end()}};
  std::vector<std::string> conditions;
  Labels named;
  std::size_t explained = 0;
  for (const query::Column& column : plan.pipeline()->columns()) {
    if (column.type == query::Column::Type::kNumber) continue;
    add_label(column.name, "", named);
    const auto field = name_before({collector + 1, stages.end()}, column.name);
    if (!field || std::ranges::count(collector->output, *field, &query::Column::name) == 0)
      continue;
    const auto label = std::ranges::find(labels, named.back().first, &Labels::value_type::first);
    const std::string value = label == labels.end() ? "" : label->second;
    if (!value.empty()) ++explained;
    if (std::ranges::count(stats.by, *field) == 0) continue;
    if (*field == "_stream") {
      search.stream = value;
    } else {
      conditions.push_back(label_condition(*field, value));
    }
  }
  add_causes(plan, *collector, conditions);
  // A later stage may have changed a field of `by`, or derived a label from it.
  search.is_exact = explained == labels.size();
  const std::string_view head =
      strip(std::string_view(plan.query().text()).substr(0, collector->position));
  search.query = collector == stages.begin() || conditions.empty()
                     ? conjunction(head, conditions)
                     : fmt::format("{} | where {}", head, conjunction("", conditions));
  return search;
}

bool reads_records(const logql::MetricExpression& expression) {
  return std::holds_alternative<logql::RangeAggregation>(expression.node) ||
         std::ranges::any_of(expression.operands, reads_records);
}

// True for `a or b`, but not for `a or vector(0)`.
bool has_alternatives(const logql::MetricExpression& expression) {
  const auto* const operation = std::get_if<logql::BinaryOperation>(&expression.node);
  if (operation != nullptr && operation->op == logql::BinaryOperation::Operator::kOr &&
      std::ranges::all_of(expression.operands, reads_records)) {
    return true;
  }
  const auto first = std::ranges::find_if(expression.operands, reads_records);
  return first != expression.operands.end() && has_alternatives(*first);
}

// Adds the labels of the outermost `by` that the series lacks, because its lines lack them too.
Labels with_missing_labels(const logql::MetricExpression& expression, Labels labels) {
  const auto* const range = std::get_if<logql::RangeAggregation>(&expression.node);
  const auto* const vector = std::get_if<logql::VectorAggregation>(&expression.node);
  logql::LokiGrouping by;
  if (range != nullptr && range->by) by = *range->by;
  if (vector != nullptr) by = vector->by;
  for (const std::string& name : by.labels) {
    if (!by.without && std::ranges::count(labels, name, &Labels::value_type::first) == 0)
      labels.emplace_back(name, "");
  }
  return labels;
}

std::string level_label_condition(const std::string& value) {
  return label_condition("level", value == logql::kUnknownLevel ? "" : value);
}

// The search is a native query, so it has only the conditions that the native language can
// express without losing a record.
SeriesSearch logql_search(const RulePlan& plan, const Labels& labels) {
  const logql::LokiQuery& lines = plan.selectors().front().aggregation->source.lines;
  SeriesSearch search{.streams = lines.streams,
                      .query = lines.query,
                      .labels = with_missing_labels(*plan.expression(), labels)};
  if (std::ranges::any_of(search.streams, logql::is_container_output)) search.streams.clear();
  if (search.streams.empty()) search.streams = {"*"};
  const std::string& text = plan.query().text();
  if (text.contains("label_replace") || text.contains("label_format")) return search;
  const bool are_stored =
      plan.selectors().size() == 1 && std::ranges::all_of(lines.stages, &logql::LokiStage::filters);
  std::vector<std::string> conditions;
  for (const auto& [name, value] : search.labels) {
    const bool is_field = name == "stream" && logql::is_container_output(value);
    if (name == "stream" && !value.empty() && !is_field) search.stream = value;
    if (are_stored && logql::is_level_label(name))
      conditions.push_back(level_label_condition(value));
    const std::optional<std::string> field =
        logql::field_of_label(is_field ? "stream_extracted" : name);
    if (!field) continue;
    const std::string condition = label_condition(*field, value);
    conditions.push_back(are_stored ? condition : fmt::format("({} OR -{}:*)", condition, *field));
  }
  search.query = conjunction(lines.query, conditions);
  return search;
}

}  // namespace

std::optional<SeriesSearch> search_of(const RulePlan& plan, const Labels& labels, WallTime fired) {
  if (plan.selectors().empty() ||
      (plan.expression() != nullptr && has_alternatives(*plan.expression())))
    return std::nullopt;
  SeriesSearch search =
      plan.pipeline() != nullptr ? pipeline_search(plan, labels) : logql_search(plan, labels);
  const RulePlan::Selector& window = plan.selectors().front();
  search.until = fired - window.offset * plan.every();
  search.since = search.until - window.range * plan.every();
  // The window of an absence is empty. What helps is the records before the silence began.
  if (plan.schedule().is_absence) {
    search.since -= (window.range + 1) * plan.every() + plan.query().for_ms() * kMillisecond;
  }
  return search;
}

}  // namespace lignum::server::alerts
