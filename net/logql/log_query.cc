#include "net/logql/log_query.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/derived_labels.h"
#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"
#include "net/logql/parser_stages.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/record_fields.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"
#include "storage/text/measure.h"
#include "storage/text/utf8.h"

namespace lignum::logql {

namespace {

// A pattern for fnmatch(3) that matches at least the names that the regular expression matches.
// Nothing for expressions with more than literal text and dots.
std::optional<std::string> shell_pattern(std::string_view expression) {
  std::string pattern;
  while (!expression.empty()) {
    const char c = expression.front();
    const bool repeats = expression.starts_with(".*") || expression.starts_with(".+");
    const bool escaped =
        c == '\\' && expression.size() > 1 && std::string_view(".-_").contains(expression[1]);
    if (escaped) {
      pattern += expression[1];
    } else if (c == '.') {
      pattern += repeats ? '*' : '?';
    } else if (std::string_view("\\*+?()[]{}|^$").contains(c)) {
      return std::nullopt;
    } else {
      pattern += c;
    }
    expression.remove_prefix(escaped || repeats ? 2 : 1);
  }
  return pattern;
}

// Converts (app|web-.*), which Grafana generates for multiple values. Empty if the expression
// cannot be converted.
std::vector<std::string> shell_patterns(std::string_view expression) {
  if (expression.starts_with('(') && expression.ends_with(')')) {
    expression = expression.substr(1, expression.size() - 2);
  }
  std::vector<std::string> patterns;
  while (true) {
    const std::size_t end = std::min(expression.find('|'), expression.size());
    auto pattern = shell_pattern(expression.substr(0, end));
    if (!pattern) return {};
    patterns.push_back(*std::move(pattern));
    if (end == expression.size()) return patterns;
    expression.remove_prefix(end + 1);
  }
}

// Adds a condition for the label `stream`. `comparison` is one of = != =~ !~. kInvalidArgument if
// `value` should be a regular expression and is not one.
Result<void> add_stream_condition(std::string_view comparison, std::string_view value,
                                  LokiQuery& query, net::MemoryMeter& memory) {
  const bool is_pattern = comparison.ends_with('~');
  const bool excludes = comparison.starts_with('!');
  const std::string text = is_pattern
                               ? std::string(value)
                               : re2::RE2::QuoteMeta(re2::StringPiece(value.data(), value.size()));
  TRY_ASSIGN(pattern, compile_regex(text, memory));
  const std::vector<std::string> names =
      is_pattern ? shell_patterns(value) : std::vector{std::string(value)};
  if (!excludes && query.streams.empty()) query.streams = names;
  const bool lists_output = names.size() > 1 && std::ranges::any_of(names, is_container_output);
  query.stream_conditions.push_back(
      {.pattern = std::move(pattern), .excludes = excludes, .lists_output = lists_output});
  return {};
}

// [5m] or `offset 5m`, without the syntax around the duration.
std::optional<Duration> take_duration(LogqlLexer& in) {
  constexpr double kCentury = 100 * 31536000.0;
  const auto seconds = duration_literal(in.take_number());
  if (!seconds || std::abs(*seconds) > kCentury) return std::nullopt;
  return Duration(std::llround(*seconds * 1e6));
}

}  // namespace

Result<void> LogQueryParser::read() {
  std::size_t open = 0;
  while (in_.take("(")) ++open;
  TRY(read_selector());
  while (true) {
    const std::string_view filter = in_.take_one({"|=", "|~", "|>", "!=", "!~", "!>"});
    if (!filter.empty()) {
      TRY(read_line_filter(filter));
    } else if (in_.take("|")) {
      TRY(read_pipe());
    } else if (found_.range == Duration::zero() && in_.take("[")) {
      TRY(read_range());
    } else if (open > 0 && in_.take(")")) {
      --open;
    } else {
      break;
    }
  }
  if (open > 0) return in_.refuse("expected ')'");
  found_.lines.query = fmt::format("{}", fmt::join(conditions_, " AND "));
  // Also for the tail, which parses it again.
  TRY(in_.memory().add(query::Query::memory_bound(found_.lines.query)));
  const auto query = query::Query::parse(found_.lines.query);
  if (query && !hint_.empty()) {
    // The hint must not make the query exceed a limit.
    std::string hinted = conditions_.empty() ? hint_ : found_.lines.query + " AND " + hint_;
    TRY(in_.memory().add(query::Query::memory_bound(hint_)));
    if (query::Query::parse(hinted)) found_.lines.query = std::move(hinted);
  }
  // A tail refuses level filters that contradict each other; in Loki they select nothing.
  if (query && query->levels() == 0) found_.lines.query = kNoRecord;
  if (query) return {};
  return fail(
      Errc::kInvalidArgument,
      "the LogQL query has too many conditions, or an unsupported one: " + query.error().message());
}

Result<void> LogQueryParser::read_selector() {
  if (!in_.take("{")) return in_.refuse("expected a selector, such as {stream=\"app\"}");
  std::map<std::string, std::string> equal;
  while (!in_.take("}")) {
    TRY_ASSIGN(filter, read_matcher(in_));
    const auto [label, is_new] = equal.try_emplace(filter.label, filter.text);
    if (!is_new || filter.kind != LabelFilter::Kind::kText || filter.excludes()) {
      label->second.clear();
    }
    // As in Loki, an empty value means that the label is missing.
    if (filter.label == "stream" && filter.kind == LabelFilter::Kind::kText && !filter.excludes() &&
        !filter.text.empty() && !is_container_output(filter.text)) {
      found_.lines.required_streams.push_back(filter.text);
    }
    TRY(add(std::move(filter)));
    if (!in_.take(",") && !in_.sees("}")) return in_.refuse("expected ',' or '}'");
  }
  for (const auto& [name, value] : equal) {
    if (!value.empty()) found_.selector_labels.emplace_back(name, value);
  }
  return {};
}

// What follows a '['.
Result<void> LogQueryParser::read_range() {
  const auto range = take_duration(in_);
  if (!range || *range < kMillisecond || !in_.take("]")) {
    return in_.refuse("expected a range from 1ms to 100y, such as [5m]");
  }
  found_.range = *range;
  if (!in_.take_word("offset")) return {};
  const auto offset = take_duration(in_);
  if (!offset) return in_.refuse("expected a duration of at most 100y, as in 'offset 1h'");
  found_.offset = *offset;
  return {};
}

Result<void> LogQueryParser::read_line_filter(std::string_view symbol) {
  if (!found_.unwrap.empty()) return in_.refuse("only label filters may follow 'unwrap'");
  TRY_ASSIGN(filter, LineFilter::read(in_, symbol));
  if (!line_changed_ && push_down(filter.pushdown())) return {};
  const auto run = [filter = std::move(filter)](const LokiRow& row) {
    return filter.passes(row.line);
  };
  found_.lines.stages.push_back({.run = run, .kind = LokiStage::Kind::kFilter, .reads_line = true});
  return {};
}

// What follows a '|'.
Result<void> LogQueryParser::read_pipe() {
  if (in_.take_word("unwrap")) return read_unwrap();
  TRY_ASSIGN(stage, read_stage(in_));
  if (!stage.run) {
    TRY_ASSIGN(filter, read_label_filter(in_));
    found_.filters_errors = found_.filters_errors || filter.asks_for(kErrorLabel);
    found_.filters_labels = found_.filters_labels || labels_changed_ || !filter.pushdown().exact;
    return add(std::move(filter));
  }
  if (!found_.unwrap.empty()) return in_.refuse("only label filters may follow 'unwrap'");
  // Grafana adds this to the query of its chart, and without a stage the nodes can count.
  if (stage.only_drops_errors && found_.lines.stages.empty()) return {};
  labels_changed_ = true;
  line_changed_ = line_changed_ || stage.changes_line;
  derive_labels(stage.labels, found_.lines.stages);
  found_.lines.stages.push_back(std::move(stage));
  return {};
}

// status, duration(took), bytes(size)
Result<void> LogQueryParser::read_unwrap() {
  if (!found_.unwrap.empty()) return in_.refuse("only one 'unwrap' is allowed");
  auto name = in_.take_label();
  MeasureUnit unit = MeasureUnit::kNone;
  if (name && in_.take("(")) {
    if (*name != "bytes" && *name != "duration" && *name != "duration_seconds") {
      return in_.refuse("only duration(), duration_seconds() and bytes() are supported here");
    }
    unit = *name == "bytes" ? MeasureUnit::kBytes : MeasureUnit::kSeconds;
    name = in_.take_label();
    if (!in_.take(")")) name = std::nullopt;
  }
  if (!name) return in_.refuse("expected a label, as in '| unwrap took'");
  found_.unwrap = *name;
  derive_labels({&found_.unwrap, 1}, found_.lines.stages);
  const auto run = [unwrap = *name, unit](LokiRow& row) {
    const LokiLabel* const label = row.labels.find(unwrap);
    if (label == nullptr || label->value.empty()) return false;
    const auto number = measure(label->value, unit);
    row.number = number.value_or(0);
    if (!number) row.labels.set_error(kUnwrapError, not_measurable(*label, unit));
    return true;
  };
  const auto decide = [unit](std::span<const std::string_view> values, double& number) {
    const auto found = measure(values.front(), unit);
    number = found.value_or(0);
    return found ? std::optional(true) : std::nullopt;
  };
  found_.lines.stages.push_back({.run = run,
                                 .kind = LokiStage::Kind::kUnwrap,
                                 .labels = {*name},
                                 .reads_number = unit == MeasureUnit::kNone,
                                 .decide = decide});
  return {};
}

Result<void> LogQueryParser::add(LabelFilter filter) {
  // The streams are known before anything is read.
  if (!labels_changed_ && filter.label == "stream" && filter.is_matcher()) {
    return add_stream_condition(filter.comparison, filter.text, found_.lines, in_.memory());
  }
  std::vector<std::string> needed;
  rewrite_derived_labels(filter, needed);
  const bool needs_stage = derive_labels(needed, found_.lines.stages);
  found_.filters_labels = found_.filters_labels || needs_stage;
  if (!labels_changed_ && !needs_stage && push_down(filter.pushdown())) return {};
  if (labels_changed_) add_hint(filter);
  // Only a stage can set an error.
  if (LokiLabels none;
      is_error_label(filter.label) && found_.lines.stages.empty() && filter.passes(none)) {
    return {};
  }
  const auto shared = std::make_shared<const LabelFilter>(std::move(filter));
  LokiStage& stage = found_.lines.stages.emplace_back();
  stage.kind = LokiStage::Kind::kFilter;
  stage.run = [shared](LokiRow& row) { return shared->passes(row.labels); };
  stage.decide = [shared](std::span<const std::string_view> values, double& number) {
    return values.empty() ? shared->passes_number(number) : shared->decide(values);
  };
  stage.reads_number =
      shared->kind == LabelFilter::Kind::kNumber && shared->unit == MeasureUnit::kNone;
  shared->add_labels(stage.labels);
  return {};
}

void LogQueryParser::add_hint(const LabelFilter& filter) {
  // Each ID is a search of all text in the blocks that may have it.
  constexpr std::size_t kLabelsMax = 8;
  const auto keeps_values = [](const LokiStage& stage) {
    return stage.filters() ||
           ((stage.kind == LokiStage::Kind::kJson || stage.kind == LokiStage::Kind::kLogfmt) &&
            std::ranges::count(stage.members, kPositionField) == 0);
  };
  std::vector<std::string> labels;
  filter.add_labels(labels);
  if (hint_.empty() && labels.size() <= kLabelsMax &&
      std::ranges::all_of(found_.lines.stages, keeps_values))
    hint_ = filter.pushdown_before_parser().condition;
}

bool LogQueryParser::push_down(Pushdown pushdown) {
  if (!pushdown.condition.empty()) conditions_.push_back(std::move(pushdown.condition));
  return pushdown.exact;
}

bool StreamCondition::names(std::string_view stream) const {
  return query::regex_matches(*pattern, stream, query::RegexScope::kWholeText);
}

bool LokiQuery::selects(std::string_view stream) const {
  return std::ranges::all_of(stream_conditions, [stream](const StreamCondition& condition) {
    return condition.names(stream) != condition.excludes;
  });
}

Result<void> LokiQuery::check_streams(std::span<const std::string> readable,
                                      std::string_view reader) const {
  for (const std::string& name : required_streams) {
    if (std::ranges::binary_search(readable, name)) continue;
    return fail(Errc::kNotFound,
                fmt::format("stream '{}' does not exist, or {} may not read it; {}", visible(name),
                            reader, stream_label_advice(name)));
  }
  return {};
}

std::string stream_label_advice(std::string_view name) {
  return fmt::format(R"(to match a pushed label instead, write | stream="{}" after the selector)",
                     visible(name));
}

void LokiQuery::fall_back_to_fields(std::span<const std::string> existing) {
  std::erase_if(stream_conditions, [&](const StreamCondition& condition) {
    // Every record has a stream, so {stream!=""} is true.
    if (condition.names("")) return false;
    const auto named =
        std::ranges::find_if(existing, [&](const auto& name) { return condition.names(name); });
    if (named != existing.end() && !condition.lists_output) {
      named_streams.push_back(*named);
      return false;
    }
    if (!condition.excludes) streams.clear();
    // The name still counts: the stream may be created while its records are followed.
    const auto run = [condition](const LokiRow& row) {
      const bool found =
          condition.names(row.labels.stream_name()) || condition.names(row.labels.get("stream"));
      return found != condition.excludes;
    };
    stages.insert(stages.begin(),
                  {.run = run, .kind = LokiStage::Kind::kFilter, .labels = {"stream"}});
    return true;
  });
}

}  // namespace lignum::logql
