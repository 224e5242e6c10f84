#pragma once

// The syntax tree of a LogQL metric query. read_logql() builds it and metric_evaluation.h computes
// it. https://grafana.com/docs/loki/latest/query/metric_queries/

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/logql/logql.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace re2 {
class RE2;
}

namespace lignum::logql {

// The labels of a series: names and values, sorted by name. No value is empty.
using SeriesLabels = std::vector<std::pair<std::string, std::string>>;

// The value that a line's __error__ label gets if `unwrap` cannot convert a label to a number.
inline constexpr std::string_view kUnwrapError = "SampleExtractionErr";

// A selection of labels: the clause `by (a, b)` or `without (a, b)` of an aggregation, or `on (a,
// b)` or `ignoring (a, b)` of a binary operation.
struct LokiGrouping {
  std::vector<std::string> labels;
  // If true, all labels except `labels` are used.
  bool without = false;

  // True if the selection includes `label`.
  [[nodiscard]] bool keeps(std::string_view label) const;
};

// A log query with its time range, the argument of a range aggregation:
// {app="shop"} | logfmt | unwrap took [5m] offset 1h
struct LogRange {
  // The selector and the pipeline, which choose the lines.
  LokiQuery lines;
  // A point at time t covers the lines with timestamps in (t - offset - range, t - offset]. The
  // range is 0 if the text has none; the offset may be negative.
  Duration range{};
  Duration offset{};
  // The name of the label whose value the pipeline converts into the line's number
  // (LokiRow::number). It is the empty string if the query has no `unwrap`.
  std::string unwrap;
  // The labels that the selector fixes to one value, such as app="shop". They become the labels of
  // the result of absent_over_time.
  SeriesLabels selector_labels;
  // Whether the pipeline has a label filter, and whether it has one on __error__.
  bool filters_labels = false;
  bool filters_errors = false;
};

// A function over the lines of a time range, such as rate({app="shop"}[5m]).
struct RangeAggregation {
  // kSum and all later functions require `unwrap`.
  enum class Function : std::uint8_t {
    kCount,      // count_over_time
    kAbsent,     // absent_over_time
    kRate,       // rate: lines per second, or with `unwrap` the sum of the numbers per second
    kBytes,      // bytes_over_time
    kBytesRate,  // bytes_rate
    kSum,        // sum_over_time, and so on
    kAverage,
    kMin,
    kMax,
    kFirst,
    kLast,
    kVariance,
    kDeviation,
    kQuantile,
    kRateCounter,  // rate_counter
  };
  Function function = Function::kCount;
  LogRange source;
  // The first argument of quantile_over_time.
  double quantile = 0;
  // The function's own grouping, or the one that plan_metric() has moved here. If nullopt, there
  // is one series for each set of labels.
  std::optional<LokiGrouping> by;
  // The labels for which plan_metric() has appended stages (derived_labels.h).
  std::vector<std::string> derived_labels = {};
  // A query that consists of only this aggregation, as it was written.
  std::string text = {};
};

// A number, or vector(number).
struct MetricConstant {
  double value = 0;
  // True for vector(number), which is one series without labels instead of a scalar.
  bool is_vector = false;
};

// An aggregation across series, such as sum by (app) (...) or topk(5, ...).
struct VectorAggregation {
  enum class Kind : std::uint8_t {
    kSum,
    kMin,
    kMax,
    kAverage,
    kCount,
    kVariance,
    kDeviation,
    // These four select and order series, which keep their labels.
    kTop,
    kBottom,
    kSort,
    kSortDescending,
  };
  Kind kind = Kind::kSum;
  LokiGrouping by;
  // The k of kTop and kBottom.
  std::size_t series_max = 0;
};

// An arithmetic, comparison or set operator between two expressions.
struct BinaryOperation {
  enum class Operator : std::uint8_t {
    kOr,
    kAnd,
    kUnless,
    kEqual,
    kNotEqual,
    kGreater,
    kGreaterOrEqual,
    kLess,
    kLessOrEqual,
    kAdd,
    kSubtract,
    kMultiply,
    kDivide,
    kModulo,
    kPower,
  };
  // The operand of which several series may match one series of the other operand: kLeft for
  // group_left, kRight for group_right, and kNeither for one-to-one matching.
  enum class Many : std::uint8_t { kNeither, kLeft, kRight };

  Operator op = Operator::kAdd;
  // True with the `bool` modifier, with which a comparison yields 0 or 1 instead of dropping
  // series.
  bool returns_bool = false;
  // The labels in which two series must agree.
  LokiGrouping matching = {.labels = {}, .without = true};
  Many many = Many::kNeither;
  // The labels listed in group_left (a, b) or group_right (a, b). They are copied into the result
  // from the operand that `many` does not name.
  std::vector<std::string> included = {};

  [[nodiscard]] bool is_set_operation() const { return op <= Operator::kUnless; }
  [[nodiscard]] bool is_comparison() const {
    return !is_set_operation() && op <= Operator::kLessOrEqual;
  }
  // Applies `op`, which must not be a set operation. A comparison yields 0 or 1, and a division by
  // 0 yields NaN, as in Loki.
  [[nodiscard]] double apply(double left, double right) const;
};

// label_replace(..., destination, replacement, source, pattern)
struct LabelReplacement {
  std::string destination;
  std::string replacement;
  std::string source;
  std::shared_ptr<const re2::RE2> pattern;
};

// One node of the tree.
struct MetricExpression {
  std::variant<MetricConstant, RangeAggregation, VectorAggregation, BinaryOperation,
               LabelReplacement>
      node;
  // The children of the node. A BinaryOperation has two, of which at most one is a scalar. A
  // VectorAggregation or LabelReplacement has one, which is never a scalar. Other nodes have none.
  std::vector<MetricExpression> operands = {};

  // Returns the value if the expression is only a number, and nullopt otherwise.
  [[nodiscard]] std::optional<double> scalar() const {
    const auto* const constant = std::get_if<MetricConstant>(&node);
    if (constant == nullptr || constant->is_vector) return std::nullopt;
    return constant->value;
  }
};

}  // namespace lignum::logql
