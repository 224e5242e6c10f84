#include "server/http/formats/logql_lines.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/logql_filter.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/logql_stages.h"

namespace lignum::server::http {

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

// For (app|web-.*), which Grafana writes for several values. Empty if only the regular expression
// itself can tell.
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
                                  LokiQuery& query) {
  const bool is_pattern = comparison.ends_with('~');
  const bool excludes = comparison.starts_with('!');
  const std::string text = is_pattern
                               ? std::string(value)
                               : re2::RE2::QuoteMeta(re2::StringPiece(value.data(), value.size()));
  auto pattern = std::make_shared<const re2::RE2>(text, re2::RE2::Quiet);
  if (!pattern->ok()) {
    return fail(Errc::kInvalidArgument, "this is not a regular expression: " + pattern->error());
  }
  query.stream_conditions.push_back({.pattern = std::move(pattern), .excludes = excludes});
  if (excludes || !query.streams.empty()) return {};
  query.streams = is_pattern ? shell_patterns(value) : std::vector{std::string(value)};
  return {};
}

// A filter for lines that a stage has changed.
using LinePatterns = std::vector<std::shared_ptr<const re2::RE2>>;

Result<std::shared_ptr<const re2::RE2>> line_pattern(char kind, const std::string& text) {
  const std::string pattern = kind == '='   ? re2::RE2::QuoteMeta(text)
                              : kind == '>' ? "(?s)^(?:" + like_pattern(text) + ")$"
                                            : text;
  auto compiled = std::make_shared<const re2::RE2>(pattern, re2::RE2::Quiet);
  if (compiled->ok()) return compiled;
  return fail(Errc::kInvalidArgument, "this is not a regular expression: " + compiled->error());
}

}  // namespace

Result<void> LogqlLines::read(LokiQuery& query) {
  query_ = &query;
  TRY(read_selector());
  TRY(read_range());
  while (true) {
    const std::string_view filter = in_.take_one({"|=", "|~", "|>", "!=", "!~", "!>"});
    if (!filter.empty()) {
      TRY(read_line_filter(filter));
    } else if (in_.take("|")) {
      TRY(read_pipe());
    } else {
      break;
    }
  }
  TRY(read_range());
  query.query = fmt::format("{}", fmt::join(conditions_, " AND "));
  return {};
}

Result<void> LogqlLines::read_selector() {
  if (!in_.take("{")) return in_.refuse("a selector comes here, such as {stream=\"app\"}");
  while (!in_.take("}")) {
    TRY_ASSIGN(filter, read_comparison(in_));
    TRY(add(std::move(filter)));
    if (!in_.take(",") && !in_.sees("}")) return in_.refuse("a ',' or '}' comes here");
  }
  return {};
}

Result<void> LogqlLines::read_range() {
  if (!in_.take("[")) return {};
  constexpr double kCentury = 100 * 31536000.0;
  const auto seconds = measure(in_.take_number(), LogqlUnit::kSeconds);
  const bool valid = seconds && *seconds >= 1e-3 && *seconds <= kCentury;
  if (!valid || !in_.take("]")) return in_.refuse("a range is written like [5m]");
  range_ = std::chrono::milliseconds(static_cast<std::int64_t>(*seconds * 1e3));
  if (in_.take_word("offset"))
    return in_.refuse("'offset' is not supported; choose the time range");
  return {};
}

// |= "a" or "b"
Result<void> LogqlLines::read_line_filter(std::string_view filter) {
  std::vector<std::string> conditions;
  LinePatterns patterns;
  do {
    const auto text = in_.take_string();
    if (!text) return in_.refuse("a text in quotes comes here");
    auto pattern = line_pattern(filter.back(), *text);
    if (!pattern) return in_.refuse(pattern.error().message());
    patterns.push_back(*std::move(pattern));
    conditions.push_back(filter.back() == '='   ? line_has(*text)
                         : filter.back() == '>' ? line_is_like(*text)
                                                : line_matches(*text));
  } while (in_.take_word("or"));
  const bool excludes = filter.front() == '!';
  if (line_changed_) {
    query_->stages.emplace_back([patterns = std::move(patterns), excludes](const LokiRow& row) {
      return excludes != std::ranges::any_of(patterns, [&row](const auto& pattern) {
               return re2::RE2::PartialMatch(row.line, *pattern);
             });
    });
    return {};
  }
  const std::string condition = conditions.size() == 1
                                    ? conditions.front()
                                    : fmt::format("({})", fmt::join(conditions, " OR "));
  if (excludes) {
    conditions_.push_back(negated(condition));
  } else if (condition != kAlways) {
    conditions_.push_back(condition);
  }
  return {};
}

// What follows a '|'.
Result<void> LogqlLines::read_pipe() {
  if (in_.take_word("unwrap")) return read_unwrap();
  // Grafana adds this to the query of its chart. Without a parser there is no such label, and
  // without a stage the nodes can count.
  if (LogqlScanner ahead(in_); query_->stages.empty() && ahead.take_word("drop") &&
                               ahead.take_word("__error__") && ahead.take("[")) {
    in_.take_word("drop");
    in_.take_word("__error__");
    return {};
  }
  TRY_ASSIGN(stage, read_stage(in_));
  if (!stage.run) {
    TRY_ASSIGN(filter, read_label_filter(in_));
    return add(std::move(filter));
  }
  labels_changed_ = true;
  line_changed_ = line_changed_ || stage.changes_line;
  query_->stages.push_back(std::move(stage.run));
  return {};
}

// status, duration(took), bytes(size)
Result<void> LogqlLines::read_unwrap() {
  if (!unwrap_.empty()) return in_.refuse("there is one 'unwrap' already");
  auto name = in_.take_name();
  if (name && in_.take("(")) {
    if (*name == "bytes") {
      unit_ = LogqlUnit::kBytes;
    } else if (*name == "duration" || *name == "duration_seconds") {
      unit_ = LogqlUnit::kSeconds;
    } else {
      return in_.refuse("only duration(), duration_seconds() and bytes() are known here");
    }
    name = in_.take_name();
    if (!in_.take(")")) name = std::nullopt;
  }
  if (!name) return in_.refuse("a label comes here, as in '| unwrap took'");
  unwrap_ = *name;
  return {};
}

Result<void> LogqlLines::add(LabelFilter filter) {
  // The streams are known before anything is read.
  if (!labels_changed_ && filter.label == "stream" && filter.kind != LabelFilter::Kind::kNumber) {
    return add_stream_condition(filter.comparison, filter.text, *query_);
  }
  auto condition = labels_changed_ || filter.asks_for("stream") ? std::nullopt : query_of(filter);
  if (condition) {
    if (*condition != kAlways) conditions_.push_back(*std::move(condition));
    return {};
  }
  query_->stages.emplace_back(
      [filter = std::move(filter)](const LokiRow& row) { return matches(filter, row.labels); });
  return {};
}

bool StreamCondition::names(std::string_view stream) const {
  return re2::RE2::FullMatch(re2::StringPiece(stream.data(), stream.size()), *pattern);
}

bool LokiQuery::selects(std::string_view stream) const {
  return std::ranges::all_of(stream_conditions, [stream](const StreamCondition& condition) {
    return condition.names(stream) != condition.excludes;
  });
}

void LokiQuery::look_into_fields(std::span<const std::string> existing) {
  std::erase_if(stream_conditions, [&](const StreamCondition& condition) {
    // Every record has a stream, so {stream!=""} is true.
    const bool names_one =
        condition.names("") ||
        std::ranges::any_of(existing, [&](const auto& name) { return condition.names(name); });
    if (names_one) return false;
    if (!condition.excludes) streams.clear();
    // The name still counts: the stream may be created while its records are followed.
    stages.insert(stages.begin(), [condition](const LokiRow& row) {
      const bool found = condition.names(row.labels.get("stream")) ||
                         condition.names(row.labels.get("stream_extracted"));
      return found != condition.excludes;
    });
    return true;
  });
}

}  // namespace lignum::server::http
