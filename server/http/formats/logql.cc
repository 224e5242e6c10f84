#include "server/http/formats/logql.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/query/query.h"
#include "raft/base/error.h"
#include "server/http/formats/logql_lines.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/logql_stages.h"

namespace lignum::server::http {

namespace {

using Function = LokiMetric::Function;
using Kind = LokiAggregation::Kind;

constexpr std::array<std::pair<std::string_view, Function>, 9> kFunctions = {
    {{"count_over_time", Function::kCount},
     {"rate", Function::kRate},
     {"bytes_over_time", Function::kBytes},
     {"bytes_rate", Function::kBytesRate},
     {"sum_over_time", Function::kSum},
     {"avg_over_time", Function::kAverage},
     {"min_over_time", Function::kMin},
     {"max_over_time", Function::kMax},
     {"last_over_time", Function::kLast}}};
constexpr std::array<std::pair<std::string_view, Kind>, 7> kAggregations = {
    {{"sum", Kind::kSum},
     {"min", Kind::kMin},
     {"max", Kind::kMax},
     {"avg", Kind::kAverage},
     {"count", Kind::kCount},
     {"topk", Kind::kTop},
     {"bottomk", Kind::kBottom}}};

// Between two results, or a result and a number.
constexpr std::array<std::string_view, 13> kOperators = {
    "+", "-", "*", "/", "%", "^", "==", "!=", ">", "<", "and", "or", "unless"};

// The sum over a group of lines is the sum over its parts.
bool is_additive(Function function) { return function <= Function::kSum; }
bool needs_numbers(Function function) { return function >= Function::kSum; }

class Parser {
 public:
  explicit Parser(std::string_view text) : in_(text) {}

  Result<LokiQuery> run() {
    if (in_.sees("vector")) {
      TRY(read_constant());
    } else if (in_.sees("{")) {
      LogqlLines lines(in_);
      TRY(lines.read(found_));
      if (lines.range() || !lines.unwrap().empty()) {
        return in_.refuse("a range and 'unwrap' belong to a function, as in count_over_time(...)");
      }
    } else {
      TRY(read_metric(0));
      found_.metric = std::move(metric_);
    }
    if (!in_.at_end()) return in_.refuse("this part of LogQL is not supported here");
    if (const auto query = query::Query::parse(found_.query); !query) {
      return fail(Errc::kInvalidArgument,
                  "the LogQL has too many conditions, or one that a query cannot have: " +
                      query.error().message());
    }
    return std::move(found_);
  }

 private:
  static constexpr std::size_t kAggregationsMax = 8;

  // vector(1)+vector(1)
  Result<void> read_constant() {
    double sum = 0;
    do {
      if (!in_.take_word("vector") || !in_.take("(")) return in_.refuse("vector(1) comes here");
      const auto value = measure(in_.take_number(), LogqlUnit::kNone);
      if (!value || !in_.take(")")) return in_.refuse("a number comes here");
      sum += *value;
    } while (in_.take("+"));
    found_.constant = sum;
    return {};
  }

  // sum by (level) (...), topk(3, ...), or a function; also in parentheses.
  Result<void> read_metric(std::size_t depth) {
    if (depth > kAggregationsMax) return in_.refuse("too many aggregations or parentheses");
    // As in 100 * rate(...).
    const bool is_number = !in_.take_number().empty();
    if (!is_number) TRY(read_one(depth));
    const bool is_combined = std::ranges::any_of(
        kOperators, [this](std::string_view symbol) { return in_.sees(symbol); });
    if (!is_number && !is_combined) return {};
    return in_.refuse(
        "results cannot be combined or compared, as in a / b or a > 5; send a query for each, and "
        "let an expression in Grafana do the rest");
  }

  Result<void> read_one(std::size_t depth) {
    if (in_.take("(")) {
      TRY(read_metric(depth + 1));
      return in_.take(")") ? Result<void>() : in_.refuse("a ')' comes here");
    }
    for (const auto& [name, kind] : kAggregations) {
      if (in_.take_word(name)) return read_aggregation(kind, depth);
    }
    return read_function();
  }

  Result<void> read_aggregation(Kind kind, std::size_t depth) {
    TRY_ASSIGN(before, read_grouping());
    if (!in_.take("(")) return in_.refuse("a '(' comes here");
    LokiAggregation aggregation{.kind = kind, .by = {}};
    if (kind == Kind::kTop || kind == Kind::kBottom) {
      const auto count = measure(in_.take_number(), LogqlUnit::kNone);
      const bool valid = count && *count >= 1 && *count <= 1e6;
      if (!valid || !in_.take(",")) return in_.refuse("a number comes here, as in topk(3, ...)");
      aggregation.series_max = static_cast<std::size_t>(*count);
    }
    TRY(read_metric(depth + 1));
    if (!in_.take(")")) return in_.refuse("a ')' comes here");
    TRY_ASSIGN(after, read_grouping());
    aggregation.by = before ? *std::move(before) : std::move(after).value_or(LokiGrouping{});
    const bool innermost = metric_.aggregations.empty() && !metric_.by;
    if (innermost && kind == Kind::kSum && is_additive(metric_.function)) {
      metric_.by = std::move(aggregation.by);
      return {};
    }
    if (innermost) metric_.by = {.labels = {}, .without = true};
    metric_.aggregations.push_back(std::move(aggregation));
    return {};
  }

  Result<void> read_function() {
    const auto known = std::ranges::find_if(
        kFunctions, [&](const auto& each) { return in_.take_word(each.first); });
    if (known == kFunctions.end()) {
      std::string names;
      for (const auto& [name, function] : kFunctions) names += std::string(name) + ", ";
      for (const auto& [name, kind] : kAggregations) names += std::string(name) + ", ";
      names.resize(names.size() - 2);
      return in_.refuse(fmt::format(
          "lines are selected like {{stream=\"app\"}}; of the functions there are {}", names));
    }
    if (!in_.take("(")) return in_.refuse("a '(' comes here");
    LogqlLines lines(in_);
    TRY(lines.read(found_));
    const auto range = lines.range();
    if (!range) return in_.refuse("a range such as [5m] comes here");
    if (!in_.take(")")) return in_.refuse("a ')' comes here");
    const auto& [name, function] = *known;
    const bool unwraps = !lines.unwrap().empty();
    if (unwraps != needs_numbers(function) && !(unwraps && function == Function::kRate)) {
      return in_.refuse(
          fmt::format("{} {} '| unwrap LABEL'", name, unwraps ? "takes no" : "needs"));
    }
    metric_.function = function;
    metric_.range = *range;
    metric_.unwrap = lines.unwrap();
    metric_.unit = lines.unit();
    TRY_ASSIGN(by, read_grouping());
    metric_.by = std::move(by);
    return {};
  }

  // by (a, b) or without (a, b), if it is next.
  Result<std::optional<LokiGrouping>> read_grouping() {
    LokiGrouping grouping{.labels = {}, .without = in_.take_word("without")};
    if (!grouping.without && !in_.take_word("by")) return std::nullopt;
    if (!in_.take("(")) return in_.refuse("a '(' comes here");
    while (!in_.take(")")) {
      const auto label = in_.take_name();
      if (!label || !(in_.take(",") || in_.sees(")"))) return in_.refuse("a label comes here");
      grouping.labels.emplace_back(*label);
    }
    return grouping;
  }

  LogqlScanner in_;
  LokiQuery found_;
  LokiMetric metric_;
};

}  // namespace

bool LokiQuery::run_stages(LokiRow& row) const {
  return std::ranges::all_of(stages, [&row](const auto& stage) { return stage(row); });
}

Result<LokiQuery> read_logql(std::string_view text) {
  if (text.size() > query::Query::kBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("LogQL has at most {} bytes", query::Query::kBytesMax));
  }
  return Parser(text).run();
}

}  // namespace lignum::server::http
