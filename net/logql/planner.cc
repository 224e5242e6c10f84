#include "net/logql/planner.h"

#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/logql/derived_labels.h"
#include "net/logql/labels.h"
#include "net/logql/metric_expr.h"
#include "storage/format/record_fields.h"

namespace lignum::logql {

namespace {

using Function = RangeAggregation::Function;
using Kind = VectorAggregation::Kind;

// True if `outer` over the series of `inner` equals `inner` over the lines of each group.
bool can_merge(const VectorAggregation& outer, const RangeAggregation& inner) {
  if (inner.by) return false;
  if (outer.kind == Kind::kSum)
    return inner.function <= Function::kSum && inner.function != Function::kAbsent;
  const bool is_same_extreme = (outer.kind == Kind::kMax && inner.function == Function::kMax) ||
                               (outer.kind == Kind::kMin && inner.function == Function::kMin);
  // A range aggregation treats these labels differently if its own `by` names them. For a sum that
  // is intended, because Loki merges sums too.
  const LokiGrouping& by = outer.by;
  return is_same_extreme && (by.without || !(by.keeps(inner.source.unwrap) ||
                                             by.keeps(kPositionField) || by.keeps(kErrorLabel)));
}

// After `| json`, nearly every line has labels of its own, and would become a series.
void push_down_groupings(MetricExpression& expression) {
  for (MetricExpression& operand : expression.operands) push_down_groupings(operand);
  auto* const outer = std::get_if<VectorAggregation>(&expression.node);
  if (outer == nullptr) return;
  auto* const inner = std::get_if<RangeAggregation>(&expression.operands.front().node);
  if (inner == nullptr || !can_merge(*outer, *inner)) return;
  inner->by = std::move(outer->by);
  expression = MetricExpression{.node = std::move(*inner)};
}

// `outer` are the derived labels that the enclosing expressions read.
void derive_grouped_labels(MetricExpression& expression, std::vector<std::string> outer) {
  if (auto* const range = std::get_if<RangeAggregation>(&expression.node)) {
    if (range->by) add_derived_labels(*range->by, outer);
    derive_labels(outer, range->source.lines.stages);
    range->derived_labels = outer;
  } else if (const auto* const across = std::get_if<VectorAggregation>(&expression.node)) {
    add_derived_labels(across->by, outer);
  } else if (const auto* const binary = std::get_if<BinaryOperation>(&expression.node)) {
    add_derived_labels(binary->matching, outer);
  } else if (const auto* const replacement = std::get_if<LabelReplacement>(&expression.node)) {
    add_derived_labels({.labels = {replacement->source}}, outer);
  }
  for (MetricExpression& operand : expression.operands) derive_grouped_labels(operand, outer);
}

}  // namespace

void plan_metric(MetricExpression& expression) {
  push_down_groupings(expression);
  derive_grouped_labels(expression, {});
}

}  // namespace lignum::logql
