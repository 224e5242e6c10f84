#include "net/logql/logql.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstddef>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/logql/filter.h"
#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/log_query.h"
#include "net/logql/metric_expr.h"
#include "net/logql/planner.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"
#include "storage/text/measure.h"

namespace lignum::logql {

namespace {

using Function = RangeAggregation::Function;
using Kind = VectorAggregation::Kind;
using Operator = BinaryOperation::Operator;

constexpr std::array<std::pair<std::string_view, Function>, 15> kFunctions = {
    {{"count_over_time", Function::kCount},
     {"absent_over_time", Function::kAbsent},
     {"rate", Function::kRate},
     {"bytes_over_time", Function::kBytes},
     {"bytes_rate", Function::kBytesRate},
     {"sum_over_time", Function::kSum},
     {"avg_over_time", Function::kAverage},
     {"min_over_time", Function::kMin},
     {"max_over_time", Function::kMax},
     {"first_over_time", Function::kFirst},
     {"last_over_time", Function::kLast},
     {"stdvar_over_time", Function::kVariance},
     {"stddev_over_time", Function::kDeviation},
     {"quantile_over_time", Function::kQuantile},
     {"rate_counter", Function::kRateCounter}}};
constexpr std::array<std::pair<std::string_view, Kind>, 12> kAggregations = {
    {{"sum", Kind::kSum},
     {"min", Kind::kMin},
     {"max", Kind::kMax},
     {"avg", Kind::kAverage},
     {"count", Kind::kCount},
     {"stdvar", Kind::kVariance},
     {"stddev", Kind::kDeviation},
     {"topk", Kind::kTop},
     {"approx_topk", Kind::kTop},
     {"bottomk", Kind::kBottom},
     {"sort", Kind::kSort},
     {"sort_desc", Kind::kSortDescending}}};

struct OperatorSyntax {
  std::string_view symbol;
  Operator op;
  // A higher one binds more tightly.
  int precedence;
};
// Longer symbols first.
constexpr std::array<OperatorSyntax, 15> kOperators = {
    {{.symbol = "or", .op = Operator::kOr, .precedence = 1},
     {.symbol = "and", .op = Operator::kAnd, .precedence = 2},
     {.symbol = "unless", .op = Operator::kUnless, .precedence = 2},
     {.symbol = "==", .op = Operator::kEqual, .precedence = 3},
     {.symbol = "!=", .op = Operator::kNotEqual, .precedence = 3},
     {.symbol = ">=", .op = Operator::kGreaterOrEqual, .precedence = 3},
     {.symbol = ">", .op = Operator::kGreater, .precedence = 3},
     {.symbol = "<=", .op = Operator::kLessOrEqual, .precedence = 3},
     {.symbol = "<", .op = Operator::kLess, .precedence = 3},
     {.symbol = "+", .op = Operator::kAdd, .precedence = 4},
     {.symbol = "-", .op = Operator::kSubtract, .precedence = 4},
     {.symbol = "*", .op = Operator::kMultiply, .precedence = 5},
     {.symbol = "/", .op = Operator::kDivide, .precedence = 5},
     {.symbol = "%", .op = Operator::kModulo, .precedence = 5},
     {.symbol = "^", .op = Operator::kPower, .precedence = 6}}};

MetricExpression with_operand(MetricExpression expression, MetricExpression operand) {
  expression.operands.push_back(std::move(operand));
  return expression;
}

// Precedence climbing over the grammar of metric queries. LogQueryParser reads the log queries in
// them.
class Parser {
 public:
  // `in` outlives the parser.
  explicit Parser(LogqlLexer& in) : in_(in) {}

  Result<LokiQuery> run() {
    LogqlLexer ahead(in_);
    while (ahead.take("(")) {
    }
    TRY_ASSIGN(query, ahead.sees("{") ? read_log_query() : read_metric_query());
    TRY(refuse_offset());
    if (!in_.at_end()) return in_.refuse("this part of LogQL is not supported here");
    return query;
  }

 private:
  // Both bound the recursion, here and during evaluation.
  static constexpr std::size_t kOperandsMax = 256;
  static constexpr std::size_t kDepthMax = 64;

  Result<LokiQuery> read_log_query() {
    LogRange found;
    TRY(LogQueryParser(in_, found).read());
    if (found.range == Duration::zero() && found.unwrap.empty()) return std::move(found.lines);
    return in_.refuse("a range and 'unwrap' belong to a function, as in count_over_time(...)");
  }

  Result<LokiQuery> read_metric_query() {
    TRY_ASSIGN(expression, read_expression(0));
    plan_metric(expression);
    LokiQuery query;
    query.required_streams = std::move(required_streams_);
    query.metric = std::make_shared<const MetricExpression>(std::move(expression));
    return query;
  }

  // Rejects `offset` where it is not allowed.
  Result<void> refuse_offset() {
    if (!LogqlLexer(in_).take_word("offset")) return {};
    return in_.refuse(
        "'offset' must directly follow the range, as in count_over_time({stream=\"app\"}[5m] "
        "offset 1h)");
  }

  Result<void> expect(std::string_view symbol) {
    if (in_.take(symbol)) return {};
    TRY(refuse_offset());
    return in_.refuse(fmt::format("expected '{}'", symbol));
  }

  // Stops before an operator whose precedence is not above `bound`.
  Result<MetricExpression> read_expression(int bound) {
    if (++depth_ > kDepthMax || ++operands_ > kOperandsMax) {
      return in_.refuse(fmt::format("a query has at most {} operands, nested at most {} deep",
                                    kOperandsMax, kDepthMax));
    }
    const std::string_view text = in_.rest();
    TRY_ASSIGN(left, read_operand());
    if (auto* const aggregation = std::get_if<RangeAggregation>(&left.node)) {
      aggregation->text = text.substr(0, text.size() - in_.rest().size());
    }
    while (const OperatorSyntax* const syntax = take_operator(bound)) {
      TRY_ASSIGN(both, read_operation(*syntax, std::move(left)));
      left = std::move(both);
    }
    --depth_;
    return left;
  }

  const OperatorSyntax* take_operator(int bound) {
    for (const OperatorSyntax& syntax : kOperators) {
      if (syntax.precedence <= bound) continue;
      const bool is_word = syntax.op <= Operator::kUnless;
      if (is_word ? in_.take_word(syntax.symbol) : in_.take(syntax.symbol)) return &syntax;
    }
    return nullptr;
  }

  // What follows a binary operator.
  Result<MetricExpression> read_operation(const OperatorSyntax& syntax, MetricExpression left) {
    TRY_ASSIGN(operation, read_modifiers(syntax.op));
    // Only ^ is right-associative.
    TRY_ASSIGN(right, read_expression(syntax.precedence - (syntax.op == Operator::kPower ? 1 : 0)));
    const auto left_number = left.scalar();
    const auto right_number = right.scalar();
    if (operation.is_set_operation() && (left_number || right_number)) {
      return in_.refuse(
          fmt::format("'{}' needs series on both sides; write vector(0) for 0", syntax.symbol));
    }
    if (left_number && right_number) {
      return MetricExpression{
          .node = MetricConstant{.value = operation.apply(*left_number, *right_number)}};
    }
    return with_operand(with_operand({.node = std::move(operation)}, std::move(left)),
                        std::move(right));
  }

  // bool on (a) group_left (b)
  Result<BinaryOperation> read_modifiers(Operator op) {
    BinaryOperation operation{.op = op, .returns_bool = in_.take_word("bool")};
    const bool on = in_.take_word("on");
    if (!on && !in_.take_word("ignoring")) return operation;
    TRY_ASSIGN(labels, read_labels());
    operation.matching = {.labels = std::move(labels), .without = !on};
    const bool left = in_.take_word("group_left");
    if (!left && !in_.take_word("group_right")) return operation;
    operation.many = left ? BinaryOperation::Many::kLeft : BinaryOperation::Many::kRight;
    if (!in_.sees("(")) return operation;
    TRY_ASSIGN(included, read_labels());
    operation.included = std::move(included);
    return operation;
  }

  Result<MetricExpression> read_operand() {
    if (in_.take("(")) {
      TRY_ASSIGN(inner, read_expression(0));
      TRY(expect(")"));
      return inner;
    }
    if (in_.take_word("vector")) return read_vector();
    if (in_.take_word("label_replace")) return read_label_replace();
    for (const auto& [name, kind] : kAggregations) {
      if (in_.take_word(name)) return read_aggregation(name, kind);
    }
    for (const auto& [name, function] : kFunctions) {
      if (in_.take_word(name)) return read_function(name, function);
    }
    if (const auto name = LogqlLexer(in_).take_name()) {
      return in_.refuse(fmt::format(
          "the function '{}' is not supported; docs/logql.md lists those that are", *name));
    }
    const auto number = take_number();
    if (number) return MetricExpression{.node = MetricConstant{.value = *number}};
    return in_.refuse(
        "expected a number or a function, such as count_over_time({stream=\"app\"}[5m])");
  }

  // The sign belongs to the number, so -2^2 is 4.
  std::optional<double> take_number() {
    LogqlLexer ahead(in_);
    const std::string_view sign = ahead.take_one({"-", "+"});
    const std::string_view digits = ahead.take_number();
    const auto number = measure(digits, MeasureUnit::kNone);
    if (!number) return std::nullopt;
    in_.take(sign);
    in_.take(digits);
    return sign == "-" ? -*number : *number;
  }

  Result<MetricExpression> read_vector() {
    TRY(expect("("));
    const auto number = take_number();
    if (!number) return in_.refuse("expected a number, as in vector(0)");
    TRY(expect(")"));
    return MetricExpression{.node = MetricConstant{.value = *number, .is_vector = true}};
  }

  Result<MetricExpression> read_series(std::string_view function) {
    TRY_ASSIGN(operand, read_expression(0));
    if (!operand.scalar()) return operand;
    return in_.refuse(fmt::format("{} needs series, not a number", function));
  }

  Result<MetricExpression> read_label_replace() {
    TRY(expect("("));
    TRY_ASSIGN(operand, read_series("label_replace"));
    std::array<std::string, 4> texts;
    for (std::string& text : texts) {
      auto next = in_.take(",") ? in_.take_string() : std::nullopt;
      if (!next) {
        return in_.refuse(R"(write label_replace(..., "label", "$1", "source label", "regex"))");
      }
      text = *std::move(next);
    }
    if (label_name(texts[0]) != texts[0]) {
      return in_.refuse(fmt::format("label_replace: '{}' is not the name of a label", texts[0]));
    }
    TRY_ASSIGN(pattern, compile_regex(in_, texts[3]));
    TRY(expect(")"));
    LabelReplacement replacement{.destination = texts[0],
                                 .replacement = texts[1],
                                 .source = texts[2],
                                 .pattern = std::move(pattern)};
    return with_operand({.node = std::move(replacement)}, std::move(operand));
  }

  // The "3," of topk(3, ...). 0 for the aggregations without one.
  Result<std::size_t> read_series_max(std::string_view name, Kind kind) {
    if (kind != Kind::kTop && kind != Kind::kBottom) return 0;
    const auto count = take_number();
    if (!count || *count < 1 || *count != std::floor(*count) || !in_.take(",")) {
      return in_.refuse(
          fmt::format("expected a positive integer as the first argument, as in {}(3, ...)", name));
    }
    // No result has so many series.
    return static_cast<std::size_t>(std::min(*count, 1e15));
  }

  Result<MetricExpression> read_aggregation(std::string_view name, Kind kind) {
    TRY_ASSIGN(before, read_grouping());
    TRY(expect("("));
    TRY_ASSIGN(series_max, read_series_max(name, kind));
    TRY_ASSIGN(operand, read_series(name));
    TRY(expect(")"));
    TRY_ASSIGN(by, before ? Result<std::optional<LokiGrouping>>(before) : read_grouping());
    if (by && kind >= Kind::kSort) return in_.refuse(fmt::format("{} takes no grouping", name));
    VectorAggregation aggregation{
        .kind = kind, .by = by.value_or(LokiGrouping{}), .series_max = series_max};
    return with_operand({.node = std::move(aggregation)}, std::move(operand));
  }

  Result<void> check_source(std::string_view name, const RangeAggregation& aggregation) {
    if (aggregation.source.range == Duration::zero())
      return in_.refuse("expected a range, such as [5m]");
    const Function function = aggregation.function;
    const bool unwraps = !aggregation.source.unwrap.empty();
    const bool either = function == Function::kRate || function == Function::kAbsent;
    if (either || unwraps == (function >= Function::kSum)) return {};
    return in_.refuse(fmt::format("{} {} '| unwrap LABEL'", name, unwraps ? "takes no" : "needs"));
  }

  Result<MetricExpression> read_function(std::string_view name, Function function) {
    RangeAggregation aggregation{.function = function};
    TRY(expect("("));
    if (function == Function::kQuantile) {
      const auto quantile = take_number();
      if (!quantile || !in_.take(",")) {
        return in_.refuse(
            "expected a number as the first argument, as in quantile_over_time(0.99, ...)");
      }
      aggregation.quantile = *quantile;
    }
    TRY(LogQueryParser(in_, aggregation.source).read());
    TRY(check_source(name, aggregation));
    for (const std::string& stream : aggregation.source.lines.required_streams)
      required_streams_.push_back(stream);
    TRY(expect(")"));
    TRY_ASSIGN(by, read_grouping());
    if (by && (function == Function::kAbsent || function == Function::kRateCounter)) {
      return in_.refuse(fmt::format("{} takes no grouping", name));
    }
    aggregation.by = function == Function::kAbsent ? LokiGrouping{} : std::move(by);
    return MetricExpression{.node = std::move(aggregation)};
  }

  // by (a, b) or without (a, b), if it is next.
  Result<std::optional<LokiGrouping>> read_grouping() {
    const bool without = in_.take_word("without");
    if (!without && !in_.take_word("by")) return std::nullopt;
    TRY_ASSIGN(labels, read_labels());
    return LokiGrouping{.labels = std::move(labels), .without = without};
  }

  // (a, b)
  Result<std::vector<std::string>> read_labels() {
    TRY(expect("("));
    std::vector<std::string> labels;
    while (!in_.take(")")) {
      auto label = in_.take_label();
      if (!label || !(in_.take(",") || in_.sees(")"))) return in_.refuse("expected a label");
      labels.push_back(*std::move(label));
    }
    return labels;
  }

  LogqlLexer& in_;
  std::size_t operands_ = 0;
  std::size_t depth_ = 0;
  // Those of the selectors that have been read so far.
  std::vector<std::string> required_streams_;
};

}  // namespace

bool LokiGrouping::keeps(std::string_view label) const {
  // This runs for each label of a line, and both lists can have thousands.
  constexpr std::size_t kUsualLabelsMax = 16;
  if (labels.size() > kUsualLabelsMax && !query::may_continue(labels.size())) return false;
  return (std::ranges::find(labels, label) == labels.end()) == without;
}

double BinaryOperation::apply(double left, double right) const {
  constexpr double kNan = std::numeric_limits<double>::quiet_NaN();
  switch (op) {
    case Operator::kEqual:
      return static_cast<double>(left == right);
    case Operator::kNotEqual:
      return static_cast<double>(left != right);
    case Operator::kGreater:
      return static_cast<double>(left > right);
    case Operator::kGreaterOrEqual:
      return static_cast<double>(left >= right);
    case Operator::kLess:
      return static_cast<double>(left < right);
    case Operator::kLessOrEqual:
      return static_cast<double>(left <= right);
    case Operator::kAdd:
      return left + right;
    case Operator::kSubtract:
      return left - right;
    case Operator::kMultiply:
      return left * right;
    case Operator::kDivide:
      return right == 0 ? kNan : left / right;
    case Operator::kModulo:
      return std::fmod(left, right);
    case Operator::kPower:
      return std::pow(left, right);
    case Operator::kOr:
    case Operator::kAnd:
    case Operator::kUnless:
      break;
  }
  return kNan;
}

Result<LokiQuery> read_logql(std::string_view text, net::MemoryMeter& memory) {
  if (text.size() > query::Query::kBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a LogQL query is limited to {} bytes", query::Query::kBytesMax));
  }
  // Two characters may become a node of a tree, which is copied once.
  constexpr std::size_t kBytesPerCharacter = 256;
  TRY(memory.add(kBytesPerCharacter * text.size()));
  LogqlLexer in(text, memory);
  auto query = Parser(in).run();
  TRY(memory.check());
  // It comes first, because it may be the cause of another error.
  TRY(in.check_escapes());
  if (query) query->text = text;
  return query;
}

}  // namespace lignum::logql
