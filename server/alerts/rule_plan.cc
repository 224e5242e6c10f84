#include "server/alerts/rule_plan.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <fnmatch.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <memory>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/range_pushdown.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/base/stream_validation.h"
#include "storage/format/checksums.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/vector.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

using Comparison = logql::BinaryOperation::Operator;

constexpr Duration kWindowMax = 7 * kDay;
constexpr std::int64_t kIntervalsMax = kWindowMax / kMinute;
// Each step of lag may need an evaluation by event time.
constexpr std::int64_t kLagStepsMax = 300;
// Limit for the memory of the stages in one evaluation.
constexpr std::size_t kEvaluationBytesMax = std::size_t{128} << 20;

std::unexpected<Error> invalid_rule(std::string message) {
  return fail(Errc::kInvalidArgument, std::move(message));
}

std::unexpected<Error> plan_does_not_fit() {
  return fail(Errc::kOverloaded,
              "the compiled query does not fit into its owner's share of limits.memory; simplify "
              "or delete some of the owner's rules, or raise that setting");
}

std::string period_text(Duration duration) {
  return exact_period(std::chrono::ceil<std::chrono::milliseconds>(duration));
}

bool is_stream_pattern(std::string_view name) {
  return name.find_first_of("*?[") != std::string_view::npos;
}

bool matches_stream(const std::string& pattern, const std::string& name) {
  // After a star, the rest of the pattern is tried at each position of the name.
  return !is_internal_stream(name) && query::may_continue(pattern.size() * name.size()) &&
         ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0;
}

void finish_labels(Labels& labels) {
  std::erase_if(labels, [](const auto& label) { return label.second.empty(); });
  std::ranges::sort(labels);
}

// Returns the comparison with its operands exchanged.
Comparison mirrored(Comparison op) {
  if (op == Comparison::kLess) return Comparison::kGreater;
  if (op == Comparison::kGreater) return Comparison::kLess;
  if (op == Comparison::kLessOrEqual) return Comparison::kGreaterOrEqual;
  return op == Comparison::kGreaterOrEqual ? Comparison::kLessOrEqual : op;
}

class PipelineSummary final : public Summary {
 public:
  // The caller limits the memory, because an approximate state could not be encoded.
  explicit PipelineSummary(const query::Pipeline& pipeline,
                           CopyableFunction<Result<void>(std::size_t)> on_memory = nullptr)
      : executor_(pipeline, {.bytes_max = std::numeric_limits<std::size_t>::max(),
                             .on_memory = std::move(on_memory)}) {}

  Result<void> add(query::RowBlock& block, query::Selection rows) override {
    return executor_.add(block, rows, std::numeric_limits<std::size_t>::max());
  }
  Result<void> merge(std::string_view state) override {
    return executor_.add_counts({.state = std::string(state)});
  }
  [[nodiscard]] std::string encode() const override { return executor_.state().state; }
  [[nodiscard]] std::size_t bytes() const override { return executor_.bytes(); }
  query::PipelineExecutor& executor() { return executor_; }

 private:
  query::PipelineExecutor executor_;
};

// LogQL's ranges include their end, and intervals their start. The state of a single point does not
// depend on the point's time, so the states of different intervals can be merged.
logql::MetricSteps single_point(WallTime end) {
  return {.start = end - kMillisecond, .end = end - kMillisecond};
}

class RangeSummary final : public Summary {
 public:
  RangeSummary(const logql::RangeAggregation& aggregation, const logql::LokiQuery& lines,
               net::MemoryMeter& scratch)
      : sink_(aggregation, lines, std::nullopt, scratch) {}

  Result<void> add(query::RowBlock& block, query::Selection rows) override {
    Result<void> added = sink_.add(block, rows, std::numeric_limits<std::size_t>::max());
    if (added || added.error().code() != Errc::kInvalidArgument) return added;
    // The sink has added nothing, and does not know which line has the error.
    for (const query::Row row : rows) TRY(add_line(block, row));
    return {};
  }
  Result<void> merge(std::string_view state) override { return sink_.samples().merge_state(state); }
  [[nodiscard]] std::string encode() const override { return sink_.state().state; }
  [[nodiscard]] std::size_t bytes() const override { return sink_.bytes(); }

 private:
  Result<void> add_line(query::RowBlock& block, query::Row row) {
    Result<void> added = sink_.add(block, {&row, 1}, std::numeric_limits<std::size_t>::max());
    if (added || !added.error().message().starts_with("pipeline error ")) return added;
    TRY_ASSIGN(record, block.record(row));
    // The details quote the line, and a rule's error is stored and sent to its receivers.
    const std::string& message = added.error().message();
    return fail(added.error().code(),
                fmt::format("{} in the line at offset {} of {}/{}; add | __error__=\"\" at the end "
                            "of the pipeline to skip such lines",
                            message.substr(0, message.find(" in a line")), record.offset.value(),
                            record.stream, record.shard.value()));
  }

  logql::RangeSink sink_;
};

Result<std::vector<std::string>> select_named(const schema::AlertQuery& query,
                                              std::span<const std::string> readable,
                                              std::string_view reader) {
  std::vector<std::string> streams;
  std::vector<std::string> patterns;
  for (const std::string& name : query.streams()) {
    if (is_stream_pattern(name)) {
      patterns.push_back(name);
    } else if (std::ranges::binary_search(readable, name)) {
      streams.push_back(name);
    } else {
      return fail(Errc::kNotFound,
                  fmt::format("stream '{}' does not exist, or {} may not read it", name, reader));
    }
  }
  // A name is copied once, however many patterns match it.
  for (const std::string& name : readable) {
    const auto matches = [&name](const std::string& each) { return matches_stream(each, name); };
    if (std::ranges::any_of(patterns, matches)) streams.push_back(name);
  }
  if (streams.empty()) {
    return fail(Errc::kNotFound, fmt::format("no stream that {} may read matches '{}'", reader,
                                             fmt::join(query.streams(), ",")));
  }
  std::ranges::sort(streams);
  streams.erase(std::ranges::unique(streams).begin(), streams.end());
  return streams;
}

Result<RulePlan::Source> resolve_lines(logql::LokiQuery lines,
                                       std::span<const std::string> readable,
                                       std::string_view reader) {
  TRY(lines.check_streams(readable, reader));
  lines.fall_back_to_fields(readable);
  std::vector<std::string> streams;
  for (const std::string& name : readable) {
    const auto matches = [&name](const std::string& each) { return matches_stream(each, name); };
    const bool is_named =
        lines.streams.empty() ? matches("*") : std::ranges::any_of(lines.streams, matches);
    if (is_named && lines.selects(name)) streams.push_back(name);
  }
  if (streams.empty()) {
    return fail(Errc::kNotFound,
                fmt::format("no stream that {} may read matches the selector", reader));
  }
  TRY_ASSIGN(filter, query::Query::parse(lines.query));
  return RulePlan::Source{
      .streams = std::move(streams), .filter = std::move(filter), .lines = std::move(lines)};
}

// The result of first() or last() is a label beside a count, and otherwise the value of the series.
query::Columns series_columns(const query::Pipeline& pipeline) {
  using query::Column;
  query::Columns columns = pipeline.columns();
  if (std::ranges::count(columns, Column::Type::kNumber, &Column::type) > 0) return columns;
  for (Column& column : columns) {
    if (column.may_be_number) column.type = Column::Type::kNumber;
  }
  return columns;
}

struct RowSample {
  Labels labels;
  std::optional<double> value;
  // The cell of the value is text.
  bool is_text = false;
};

// The number in a row of the pipeline is the value of a series, and its other cells are the labels.
RowSample sample_of(const ReadRecord& row, const query::Columns& columns) {
  RowSample sample;
  for (const query::Column& column : columns) {
    const std::string_view cell = query::cell_of(column.name, row).value_or("");
    if (column.type == query::Column::Type::kNumber) {
      sample.value = query::number_in(cell);
      sample.is_text = !sample.value && !cell.empty();
    } else {
      add_label(column.name, cell, sample.labels);
    }
  }
  finish_labels(sample.labels);
  return sample;
}

Result<RulePlan::Source> resolve_named(const schema::AlertQuery& query, const query::Query& filter,
                                       std::span<const std::string> readable,
                                       std::string_view reader) {
  TRY_ASSIGN(streams, select_named(query, readable, reader));
  return RulePlan::Source{.streams = std::move(streams), .filter = filter};
}

}  // namespace

std::string label_value(std::string_view value) {
  std::string text = visible(value.substr(0, utf8_boundary(value, kLabelValueBytesMax)));
  if (value.size() > kLabelValueBytesMax) {
    text += fmt::format("~{:08x}", crc32c(std::as_bytes(std::span(value))));
  }
  return text;
}

// Different names and different values must stay different, or two incidents would be one series.
void add_label(std::string_view name, std::string_view value, Labels& labels) {
  std::string valid = query::label_name(name);
  while (std::ranges::count(labels, valid, &Labels::value_type::first) > 0) valid += '_';
  labels.emplace_back(std::move(valid), label_value(value));
}

net::Grant limited_grant(std::size_t bytes) {
  return *net::Budget({.name = "rule", .units = bytes, .bytes = true, .setting = {}})
              .try_acquire({}, 0);
}

void keep_latest(std::optional<Omission>& known, std::optional<Omission> other) {
  if (other && (!known || known->last <= other->last)) known = std::move(other);
}

std::size_t sample_bytes(const Labels& labels) {
  constexpr std::size_t kNodeBytes = 96;
  std::size_t bytes = kNodeBytes;
  for (const auto& label : labels) bytes += sizeof label + label.first.size() + label.second.size();
  return bytes;
}

RulePlan::RulePlan(schema::AlertQuery query, net::Grant memory)
    : query_(std::move(query)),
      memory_(std::move(memory)),
      grant_(limited_grant(kParsedBytesMax)) {}

Result<std::shared_ptr<const RulePlan>> RulePlan::compile(schema::AlertQuery query,
                                                          net::Grant memory) {
  std::shared_ptr<RulePlan> plan(new RulePlan(std::move(query), std::move(memory)));
  TRY(plan->query_.logql() ? plan->parse_logql() : plan->parse_pipeline());
  TRY(plan->choose_intervals());
  TRY(plan->check_sources());
  TRY(plan->choose_delay());
  return plan;
}

Result<void> RulePlan::parse_pipeline() {
  if (query_.streams().empty()) return invalid_rule("a rule needs streams, or a LogQL query");
  for (const std::string& name : query_.streams()) {
    if (!is_stream_pattern(name)) TRY(check_stream_name(name));
    // A rule matches only names, so with this pattern it would never fire.
    if (name == "*:logs") return invalid_rule("streams: a rule cannot use '*:logs'; use '*'");
  }
  const std::size_t bound = query::Pipeline::memory_bound(query_.text());
  if (bound > kParsedBytesMax) {
    return invalid_rule(fmt::format(
        "query: compiling it may need {} of memory, but a rule may use {}; use fewer regular "
        "expressions, Unicode classes or long repetitions",
        human_bytes(bound), human_bytes(kParsedBytesMax)));
  }
  // The bound depends on the text, which may be empty. This covers the fixed parts of a plan.
  constexpr std::size_t kEmptyPlanBytes = std::size_t{4} << 10;
  if (!memory_.grow(kEmptyPlanBytes + bound)) return plan_does_not_fit();
  auto parsed = query::Pipeline::parse(query_.text());
  const bool is_absent = query_.condition() == schema::AlertQuery::ABSENT;
  if (parsed && parsed->collects() && is_absent && !watches_sources(query_)) {
    return invalid_rule(
        "query: a rule for an absence must not aggregate; remove that stage, or add --forget-after "
        "7d to fire for each series that falls silent");
  }
  if (parsed && !parsed->collects()) {
    // Only one copy is charged, so the first is freed before the second is compiled.
    parsed = query::Pipeline::parse("");
    parsed = query::Pipeline::parse(query_.text() + " | stats count()");
    only_counts_ = !query_.metric();
  }
  if (!parsed) return invalid_rule("query: " + parsed.error().message());
  pipeline_ = std::make_unique<const query::Pipeline>(*std::move(parsed));
  selectors_.emplace_back();
  is_absence_ = query_.condition() != schema::AlertQuery::ABOVE;
  comparison_ = {.op = is_absence_ ? Comparison::kLess : Comparison::kGreater};
  threshold_ = is_absent ? 1 : query_.threshold();
  return check_pipeline();
}

Result<void> RulePlan::check_pipeline() const {
  using Function = query::Aggregate::Function;
  const auto stages = pipeline_->stages();
  const auto collector = std::ranges::find_if(stages, &query::StageSpec::collects);
  const auto* const stats = std::get_if<query::StatsSpec>(&collector->operation);
  if (stats == nullptr || !pipeline_->is_mergeable()) {
    return invalid_rule(
        "query: a rule aggregates with 'stats' or 'top', and cannot use 'limit', 'sort' or "
        "'patterns' before that");
  }
  const query::Columns columns = series_columns(*pipeline_);
  if (stats->interval || std::ranges::any_of(columns, &query::Column::is_time)) {
    return invalid_rule("query: a rule cannot group by time or return times; it has a window");
  }
  const auto numbers =
      std::ranges::count(columns, query::Column::Type::kNumber, &query::Column::type);
  if (numbers != 1) {
    return invalid_rule(fmt::format(
        "query: the result has {} columns of numbers, but a rule needs exactly one, as in '| stats "
        "count() by host'; 'fields' selects columns",
        numbers));
  }
  if (!query_.metric()) return {};
  const Function function = stats->aggregates.front().function;
  if (collector + 1 == stages.end() && (function == Function::kCount || function == Function::kSum))
    return {};
  return invalid_rule("query: a metric must end with 'stats count()' or 'stats sum(FIELD)'");
}

Result<void> RulePlan::check_sources() const {
  if (!watches_sources(query_)) return {};
  const auto counts_by = [](const query::StageSpec& stage) {
    const auto* const stats = std::get_if<query::StatsSpec>(&stage.operation);
    return stats != nullptr && !stats->by.empty() && stats->aggregates.size() == 1 &&
           stats->aggregates.front().function == query::Aggregate::Function::kCount;
  };
  // After a `top` or a `limit`, a source would seem silent whenever others have more records.
  if (!pipeline_ || query_.condition() != schema::AlertQuery::ABSENT ||
      !counts_by(pipeline_->stages().back())) {
    return invalid_rule(
        "forget_after: requires --absent and a query that ends like '| stats count() by host'");
  }
  if (query_.forget_after_ms() >= query_.for_ms() + to_millis(every_)) return {};
  return invalid_rule(
      "forget_after: must be at least --for plus --every, or a source would be forgotten before it "
      "fires");
}

Result<logql::LokiQuery> RulePlan::read_charged_logql() {
  // The parser charges one meter as it goes, which has to enforce both the limit of a rule and the
  // owner's share. So the owner reserves as much of the limit as it can, and the meter is made to
  // refuse the remainder. The only grant of a pool may take seven eighths of it.
  constexpr std::size_t kLimitBytes = kParsedBytesMax - kParsedBytesMax / 8;
  net::MemoryCharge unavailable(parsed_memory_);
  TRY(unavailable.set(kLimitBytes - memory_.grow_up_to(kLimitBytes)));
  auto parsed = logql::read_logql(query_.text(), parsed_memory_);
  if (const std::size_t needed = parsed_memory_.take_refusal(); needed > 0) {
    if (needed - unavailable.bytes() <= kLimitBytes) return plan_does_not_fit();
    return invalid_rule("logql: the query is too complex for a rule");
  }
  if (!parsed) return invalid_rule("logql: " + parsed.error().message());
  memory_.shrink(kLimitBytes - parsed_memory_.used());
  return parsed;
}

Result<void> RulePlan::parse_logql() {
  TRY_ASSIGN(parsed, read_charged_logql());
  if (!parsed.metric || parsed.metric->scalar() || query_.metric()) {
    return invalid_rule(
        R"(logql: a rule needs a metric query, such as sum(rate({app="shop"}[5m])) > 9)");
  }
  logql_ = parsed.metric;
  expression_ = logql_.get();
  const auto* const operation = std::get_if<logql::BinaryOperation>(&logql_->node);
  if (operation != nullptr && operation->is_comparison() && !operation->returns_bool) {
    if (const std::optional<double> number = logql_->operands.back().scalar()) {
      comparison_ = *operation;
      threshold_ = *number;
      expression_ = &logql_->operands.front();
    } else if (const std::optional<double> left = logql_->operands.front().scalar()) {
      comparison_ = {.op = mirrored(operation->op)};
      threshold_ = *left;
      expression_ = &logql_->operands.back();
    }
  }
  const auto* const whole = std::get_if<logql::RangeAggregation>(&logql_->node);
  only_counts_ = whole != nullptr && whole->function == logql::RangeAggregation::Function::kAbsent;
  is_absence_ =
      alerts_below() || (comparison_ && comparison_->op == Comparison::kEqual && holds(0));
  add_selectors(*expression_);
  return {};
}

void RulePlan::add_selectors(const logql::MetricExpression& expression) {
  if (const auto* const aggregation = std::get_if<logql::RangeAggregation>(&expression.node)) {
    selectors_.push_back({.aggregation = aggregation});
    if (aggregation->function == logql::RangeAggregation::Function::kAbsent) is_absence_ = true;
  }
  for (const logql::MetricExpression& operand : expression.operands) add_selectors(operand);
}

Result<void> RulePlan::choose_intervals() {
  const Duration window =
      query_.window_ms() == 0 ? kDefaultWindow : query_.window_ms() * kMillisecond;
  // The range and the offset of each selector. The window of a metric is one interval.
  std::vector<Duration> spans;
  for (std::size_t i = 0; i < selectors_.size() && !query_.metric(); ++i) {
    const logql::RangeAggregation* const aggregation = selectors_[i].aggregation;
    spans.push_back(aggregation == nullptr ? window : aggregation->source.range);
    spans.push_back(aggregation == nullptr ? Duration::zero() : aggregation->source.offset);
  }
  for (const Duration span : spans) {
    if (span < Duration::zero() || span > kWindowMax || span % kSecond != Duration::zero()) {
      return invalid_rule("a window or an offset must be whole seconds, from 0 to 7d");
    }
    every_ = Duration(std::gcd(every_.count(), span.count()));
  }
  if (query_.every_ms() != 0) every_ = query_.every_ms() * kMillisecond;
  if (every_ < kSecond || every_ > kHour || every_ % kSecond != Duration::zero()) {
    return invalid_rule("every: must be whole seconds, from 1s to 1h");
  }
  for (std::size_t i = 0; i < spans.size(); ++i) {
    if (spans[i] % every_ != Duration::zero()) {
      return invalid_rule(fmt::format("every: {} must divide the window of {}", period_text(every_),
                                      period_text(spans[i])));
    }
    Selector& selector = selectors_[i / 2];
    (i % 2 == 0 ? selector.range : selector.offset) = spans[i] / every_;
    reach_ = std::max(reach_, selector.range + selector.offset);
  }
  if (reach_ <= kIntervalsMax) return {};
  return invalid_rule(fmt::format("every: a window of {} has more than {} intervals of {}",
                                  period_text(reach_ * every_), kIntervalsMax,
                                  period_text(every_)));
}

Result<void> RulePlan::choose_delay() {
  constexpr std::int64_t kStepsPerWindow = 8;
  const std::int64_t wanted_ms = query_.max_delay_ms();
  if (selectors_.empty() || wanted_ms < 0) return {};
  if (wanted_ms == 0 && (is_absence_ || query_.metric())) return {};
  const auto [narrowest, widest] = std::ranges::minmax(selectors_, {}, &Selector::range);
  lag_step_ = std::max<std::int64_t>(1, narrowest.range / kStepsPerWindow);
  const Duration limit = kLagStepsMax * lag_step_ * every_;
  const Duration usual = std::min(std::max(widest.range * every_, kDefaultWindow), limit);
  max_delay_ = wanted_ms == 0 ? usual : wanted_ms * kMillisecond;
  if (*max_delay_ <= limit) return {};
  return invalid_rule(
      fmt::format("max_delay: must be at most {} for this window, or forever", period_text(limit)));
}

RuleSchedule RulePlan::schedule() const {
  return {.every = every_,
          .history = reach_ + (max_delay_ && !query_.metric() ? *max_delay_ / every_ + 1 : 0),
          .is_absence = is_absence_};
}

bool RulePlan::holds(double value) const {
  if (watches_sources(query_)) return value > 0;
  return !comparison_ || comparison_->apply(value, threshold_) != 0;
}

std::optional<double> RulePlan::threshold() const {
  return comparison_ ? std::optional(threshold_) : std::nullopt;
}

bool RulePlan::alerts_below() const {
  return comparison_ &&
         (comparison_->op == Comparison::kLess || comparison_->op == Comparison::kLessOrEqual);
}

bool RulePlan::is_settled(const Samples& active) const {
  return only_counts_ && active.empty() == is_absence_;
}

Result<std::vector<RulePlan::Source>> RulePlan::resolve(std::span<const std::string> readable,
                                                        net::Grant& memory, const Check& check,
                                                        std::string_view reader) const {
  query::MatchGuard guard([&check] { return check(); });
  std::vector<Source> sources;
  for (const Selector& selector : selectors_) {
    Result<Source> source =
        pipeline_ ? resolve_named(query_, pipeline_->filter(), readable, reader)
                  : resolve_lines(selector.aggregation->source.lines, readable, reader);
    // This comes first, because no stream matches once the guard has failed.
    TRY(guard.status());
    if (!source) return std::unexpected(source.error());
    // The read that follows copies the names.
    std::size_t bytes = 0;
    for (const std::string& name : source->streams)
      bytes += 2 * (sizeof(std::string) + name.size());
    TRY(memory.grow(bytes));
    sources.push_back(*std::move(source));
  }
  return sources;
}

std::unique_ptr<Summary> RulePlan::summary(std::size_t selector, const logql::LokiQuery* lines,
                                           net::MemoryMeter& scratch) const {
  if (pipeline_) return std::make_unique<PipelineSummary>(*pipeline_);
  const logql::RangeAggregation& aggregation = *selectors_.at(selector).aggregation;
  return std::make_unique<RangeSummary>(
      aggregation, lines != nullptr ? *lines : aggregation.source.lines, scratch);
}

std::string RulePlan::pushed_stages(std::size_t selector, const logql::LokiQuery& lines) const {
  if (pipeline_) return pipeline_->stage_text();
  return logql::range_request(*selectors_.at(selector).aggregation, std::nullopt,
                              lines.named_streams)
      .stages;
}

Result<Samples> RulePlan::values(std::int64_t evaluation, WindowReader read,
                                 net::MemoryMeter& memory, bool& lacks_numbers) const {
  return pipeline_ ? pipeline_values(read, memory, lacks_numbers)
                   : logql_values(evaluation, read, memory);
}

Result<Samples> RulePlan::pipeline_values(WindowReader read, net::MemoryMeter& memory,
                                          bool& lacks_numbers) const {
  net::MemoryCharge charge(memory);
  PipelineSummary window(*pipeline_, [&charge](std::size_t bytes) -> Result<void> {
    if (bytes <= kEvaluationBytesMax) return charge.set(bytes);
    return fail(Errc::kTooLarge, "the window has too many series; group by fewer fields");
  });
  TRY(read(0, [&window](std::string_view state) { return window.merge(state); }));
  TRY(window.executor().finish());
  const query::Columns columns = series_columns(*pipeline_);
  Samples samples;
  bool has_rows = false;
  bool has_text = false;
  while (true) {
    TRY_ASSIGN(row, window.executor().next());
    if (!row) break;
    has_rows = true;
    auto [labels, value, is_text] = sample_of(*row, columns);
    has_text = has_text || is_text;
    if (!value) continue;
    TRY(memory.add(sample_bytes(labels)));
    // Rows can have the same labels, for example after 'fields' has dropped a column.
    const auto [sample, is_new] = samples.try_emplace(std::move(labels), *value);
    if (!is_new && query_.metric()) sample->second += *value;
    if (!is_new && !query_.metric() && !holds(sample->second)) sample->second = *value;
  }
  const query::PipelineReport report = window.executor().report();
  lacks_numbers = has_rows && samples.empty() &&
                  (has_text || std::ranges::any_of(report.hints, query::IgnoredValues::is_hint));
  for (const std::string& warning : report.warnings) {
    // Without a memory limit, only the last digits of large numbers are approximate.
    if (!warning.starts_with("approximate")) return fail(Errc::kTooLarge, warning);
  }
  return samples;
}

Result<Samples> RulePlan::logql_values(std::int64_t evaluation, WindowReader read,
                                       net::MemoryMeter& memory) const {
  const auto source = [&](const logql::RangeAggregation& aggregation,
                          logql::RangeSamples& samples) {
    const auto selector = std::ranges::find(selectors_, &aggregation, &Selector::aggregation);
    return read(static_cast<std::size_t>(selector - selectors_.begin()),
                [&samples](std::string_view state) { return samples.merge_state(state); });
  };
  TRY_ASSIGN(all, logql::evaluate_metric(*expression_, single_point(time_of(evaluation)), source,
                                         {.memory = &memory}));
  Samples samples;
  for (const logql::LokiSeries& series : all) {
    const double value = series.points.back().value;
    Labels labels;
    // These names are valid and distinct already, and too many for add_label() to compare.
    for (const Field& label : series.labels)
      labels.emplace_back(label.name, label_value(label.value));
    finish_labels(labels);
    if (comparison_ && std::isnan(value) && !holds(value)) continue;
    TRY(memory.add(sample_bytes(labels)));
    const auto [sample, is_new] = samples.try_emplace(std::move(labels), value);
    if (!is_new && !holds(sample->second)) sample->second = value;
  }
  return samples;
}

}  // namespace lignum::server::alerts
