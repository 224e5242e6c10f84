#include "net/logql/metric_evaluation.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <expected>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/template.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/query/match_cancellation.h"

namespace lignum::logql {

namespace {

using Many = BinaryOperation::Many;
using Operator = BinaryOperation::Operator;
// Interned in the arena.
using Labels = const SeriesLabels*;

// ---------------------------------------------------------------- labels

std::string label_value(const SeriesLabels& labels, std::string_view name) {
  const auto found = std::ranges::find(labels, name, &SeriesLabels::value_type::first);
  return found == labels.end() ? "" : found->second;
}

// An empty value removes the label.
void set_label(const std::string& name, std::string value, SeriesLabels& labels) {
  std::erase_if(labels, [&](const auto& label) { return label.first == name; });
  if (!value.empty()) labels.emplace_back(name, std::move(value));
  std::ranges::sort(labels);
}

std::unexpected<Error> refuse_series(const SeriesLabels& labels, std::string_view what) {
  constexpr std::size_t kShownBytesMax = 256;
  std::string text;
  for (const auto& [name, value] : labels) {
    text +=
        fmt::format("{}{}=\"{}\"", text.empty() ? "" : ", ", name, value.substr(0, kShownBytesMax));
  }
  return fail(Errc::kInvalidArgument, fmt::format("several series match {{{}}} {}", text, what));
}

// A function from label sets to label sets that runs once for each, not once for each point.
class LabelMapping {
 public:
  using Function = CopyableFunction<Result<SeriesLabels>(SeriesLabels)>;

  LabelMapping(MetricArena& arena, Function function)
      : arena_(arena), function_(std::move(function)) {}
  // Keeps the labels of a grouping, which outlives this object.
  LabelMapping(MetricArena& arena, const LokiGrouping& grouping)
      : LabelMapping(arena, [&grouping](SeriesLabels labels) {
          std::erase_if(labels, [&](const auto& label) { return !grouping.keeps(label.first); });
          return labels;
        }) {}

  Result<Labels> of(Labels labels) {
    // Aggregations and joins call this for each sample, so it is where they can be interrupted.
    TRY(MetricArena::pace(1));
    if (const auto known = known_.find(labels); known != known_.end()) return known->second;
    TRY_ASSIGN(mapped, function_(*labels));
    TRY(MetricArena::pace(labels->size()));
    TRY_ASSIGN(interned, arena_.intern(std::move(mapped)));
    known_.emplace(labels, interned);
    return interned;
  }

 private:
  MetricArena& arena_;
  const Function function_;
  std::unordered_map<Labels, Labels> known_;
};

Result<SeriesLabels> replaced(const LabelReplacement& rule, SeriesLabels labels,
                              net::MemoryMeter& memory) {
  const std::string source = label_value(labels, rule.source);
  const re2::RE2& pattern = *rule.pattern;
  std::vector<re2::StringPiece> groups(static_cast<std::size_t>(pattern.NumberOfCapturingGroups()) +
                                       1);
  if (!query::may_capture(pattern, source.size()) ||
      !pattern.Match(source, 0, source.size(), re2::RE2::ANCHOR_BOTH, groups.data(),
                     static_cast<int>(groups.size()))) {
    return labels;
  }
  std::string value;
  const auto reserve = [&memory](std::size_t bytes) { return memory.scratch(3 * bytes); };
  TRY(expand_groups(rule.replacement, pattern, groups, reserve, value));
  set_label(rule.destination, std::move(value), labels);
  return labels;
}

// ---------------------------------------------------------------- aggregations

double aggregated(VectorAggregation::Kind kind, const MetricVector& members) {
  NumberSummary all;
  for (const MetricSample& member : members) all.merge(NumberSummary::of(member.value));
  if (kind == VectorAggregation::Kind::kCount) return all.count;
  if (kind == VectorAggregation::Kind::kMin) return all.least;
  if (kind == VectorAggregation::Kind::kMax) return all.most;
  if (kind == VectorAggregation::Kind::kAverage) return all.sum / all.count;
  if (kind == VectorAggregation::Kind::kVariance) return all.squares / all.count;
  if (kind == VectorAggregation::Kind::kDeviation) return std::sqrt(all.squares / all.count);
  return all.sum;
}

// Orders the members of a group and drops those beyond k. NaN comes last in both directions, and
// the labels decide ties.
void select_series(const VectorAggregation& aggregation, MetricVector& members) {
  const bool descending = aggregation.kind == VectorAggregation::Kind::kTop ||
                          aggregation.kind == VectorAggregation::Kind::kSortDescending;
  const auto rank = [descending](const MetricSample& sample) {
    const bool is_nan = std::isnan(sample.value);
    const double value = descending ? -sample.value : sample.value;
    return std::tuple<bool, double, const SeriesLabels&>(is_nan, is_nan ? 0 : value,
                                                         *sample.labels);
  };
  if (aggregation.kind >= VectorAggregation::Kind::kSort ||
      members.size() <= aggregation.series_max) {
    std::ranges::sort(members, {}, rank);
    return;
  }
  const auto last = members.begin() + static_cast<std::ptrdiff_t>(aggregation.series_max);
  std::ranges::partial_sort(members, last, {}, rank);
  members.erase(last, members.end());
}

Result<MetricVector> aggregate(const VectorAggregation& aggregation, const MetricVector& vector,
                               LabelMapping& grouping) {
  std::unordered_map<Labels, std::size_t> positions;
  std::vector<std::pair<Labels, MetricVector>> groups;
  const bool is_one_group = !aggregation.by.without && aggregation.by.labels.empty();
  for (const MetricSample& sample : vector) {
    TRY_ASSIGN(group, grouping.of((is_one_group ? vector.front() : sample).labels));
    const auto [position, is_new] = positions.try_emplace(group, groups.size());
    if (is_new) groups.emplace_back(group, MetricVector());
    groups[position->second].second.push_back(sample);
  }
  MetricVector result;
  for (auto& [group, members] : groups) {
    if (aggregation.kind < VectorAggregation::Kind::kTop) {
      result.push_back({.labels = group, .value = aggregated(aggregation.kind, members)});
      continue;
    }
    select_series(aggregation, members);
    result.insert(result.end(), members.begin(), members.end());
  }
  return result;
}

// ---------------------------------------------------------------- binary operators

struct Operands {
  double left = 0;
  double right = 0;
  // What a comparison without `bool` yields if it holds.
  double compared = 0;
};

// Returns nothing if a comparison drops the series.
std::optional<double> combined(const BinaryOperation& operation, const Operands& operands) {
  const double value = operation.apply(operands.left, operands.right);
  if (!operation.is_comparison() || operation.returns_bool) return value;
  return value == 0 ? std::nullopt : std::optional(operands.compared);
}

// Applies one operator to two vectors, point by point, with the vector matching of Prometheus:
// https://prometheus.io/docs/prometheus/latest/querying/operators/#vector-matching
class VectorJoin {
 public:
  // `operation` and `arena` must outlive this object.
  VectorJoin(const BinaryOperation& operation, MetricArena& arena)
      : operation_(operation), arena_(arena), signatures_(arena, operation.matching) {}

  Result<MetricVector> run(const MetricVector& left, const MetricVector& right) {
    if (operation_.op == Operator::kOr) {
      TRY_ASSIGN(added, filter(right, left));
      added.insert(added.begin(), left.begin(), left.end());
      return added;
    }
    if (operation_.is_set_operation()) return filter(left, right);
    return operation_.many == Many::kRight ? join(right, left) : join(left, right);
  }

 private:
  // The samples of `source` that have a match in `other` for `and`; else those that have none.
  Result<MetricVector> filter(const MetricVector& source, const MetricVector& other) {
    std::unordered_set<Labels> present;
    for (const MetricSample& sample : other) {
      TRY_ASSIGN(signature, signatures_.of(sample.labels));
      present.insert(signature);
    }
    MetricVector result;
    for (const MetricSample& sample : source) {
      TRY_ASSIGN(signature, signatures_.of(sample.labels));
      if (present.contains(signature) == (operation_.op == Operator::kAnd))
        result.push_back(sample);
    }
    return result;
  }

  Result<std::unordered_map<Labels, MetricSample>> index(const MetricVector& ones) {
    std::unordered_map<Labels, MetricSample> by_signature;
    for (const MetricSample& sample : ones) {
      TRY_ASSIGN(signature, signatures_.of(sample.labels));
      if (by_signature.emplace(signature, sample).second) continue;
      return refuse_series(*signature,
                           fmt::format("on the {} side of an operator; aggregate that side, or "
                                       "match on more labels",
                                       operation_.many == Many::kRight ? "left" : "right"));
    }
    return by_signature;
  }

  Result<MetricVector> join(const MetricVector& many, const MetricVector& ones) {
    TRY_ASSIGN(by_signature, index(ones));
    const bool swapped = operation_.many == Many::kRight;
    std::set<std::pair<Labels, Labels>> matched;
    MetricVector result;
    for (const MetricSample& sample : many) {
      TRY_ASSIGN(signature, signatures_.of(sample.labels));
      const auto found = by_signature.find(signature);
      if (found == by_signature.end()) continue;
      const MetricSample& one = found->second;
      TRY_ASSIGN(labels, result_labels(sample.labels, one.labels));
      if (!matched.emplace(signature, labels).second) {
        return refuse_series(*labels,
                             "in a binary operation; a many-to-one match needs group_left or "
                             "group_right, and labels that keep its results apart");
      }
      const double left = swapped ? one.value : sample.value;
      const double right = swapped ? sample.value : one.value;
      const auto value = combined(operation_, {.left = left, .right = right, .compared = left});
      if (value) result.push_back({.labels = labels, .value = *value});
    }
    return result;
  }

  Result<Labels> result_labels(Labels many, Labels one) {
    if (operation_.many == Many::kNeither) return signatures_.of(many);
    if (operation_.included.empty()) return many;
    if (const auto known = joined_.find({many, one}); known != joined_.end()) return known->second;
    SeriesLabels labels = *many;
    for (const std::string& name : operation_.included) {
      TRY(MetricArena::pace(labels.size() + one->size()));
      set_label(name, label_value(*one, name), labels);
    }
    TRY_ASSIGN(interned, arena_.intern(std::move(labels)));
    joined_.emplace(std::pair(many, one), interned);
    return interned;
  }

  const BinaryOperation& operation_;
  MetricArena& arena_;
  LabelMapping signatures_;
  std::map<std::pair<Labels, Labels>, Labels> joined_;
};

// ---------------------------------------------------------------- the tree

// Computes each node for all points at once, so that each log query is read once.
class Evaluator {
 public:
  // `source` outlives the evaluator.
  Evaluator(const MetricSteps& steps, const SampleSource& source, const MetricLimits& limits)
      : steps_(steps), source_(source), arena_(limits) {}

  // The labels in the result live as long as the evaluator.
  Result<MetricMatrix> run(const MetricExpression& expression) {
    return std::visit([&](const auto& node) { return evaluate(node, expression); },
                      expression.node);
  }

  [[nodiscard]] bool has_sorted() const { return has_sorted_; }

 private:
  Result<MetricMatrix> evaluate(const MetricConstant& constant, const MetricExpression& /*self*/) {
    TRY_ASSIGN(labels, arena_.intern({}));
    TRY(arena_.charge_memory(steps_.points() * (sizeof(MetricVector) + 4 * sizeof(MetricSample))));
    return MetricMatrix(steps_.points(), {{.labels = labels, .value = constant.value}});
  }

  Result<MetricMatrix> evaluate(const RangeAggregation& aggregation,
                                const MetricExpression& /*self*/) {
    RangeSamples samples(aggregation, steps_, arena_);
    TRY(source_(aggregation, samples));
    return samples.finish();
  }

  Result<MetricMatrix> evaluate(const VectorAggregation& aggregation,
                                const MetricExpression& self) {
    TRY_ASSIGN(matrix, run(self.operands.front()));
    has_sorted_ = has_sorted_ || aggregation.kind >= VectorAggregation::Kind::kSort;
    LabelMapping grouping(arena_, aggregation.by);
    for (MetricVector& vector : matrix) {
      TRY_ASSIGN(groups, aggregate(aggregation, vector, grouping));
      vector = std::move(groups);
    }
    return matrix;
  }

  Result<MetricMatrix> evaluate(const LabelReplacement& rule, const MetricExpression& self) {
    TRY_ASSIGN(matrix, run(self.operands.front()));
    LabelMapping mapping(arena_, [&](SeriesLabels labels) {
      return replaced(rule, std::move(labels), arena_.memory());
    });
    for (MetricVector& vector : matrix) {
      for (MetricSample& sample : vector) {
        TRY_ASSIGN(labels, mapping.of(sample.labels));
        sample.labels = labels;
      }
    }
    return matrix;
  }

  Result<MetricMatrix> evaluate(const BinaryOperation& operation, const MetricExpression& self) {
    if (self.operands.front().scalar() || self.operands.back().scalar()) {
      return evaluate_with_scalar(operation, self);
    }
    TRY_ASSIGN(left, run(self.operands.front()));
    TRY_ASSIGN(right, run(self.operands.back()));
    VectorJoin join(operation, arena_);
    for (std::size_t point = 0; point < left.size(); ++point) {
      TRY_ASSIGN(joined, join.run(left[point], right[point]));
      left[point] = std::move(joined);
    }
    return left;
  }

  Result<MetricMatrix> evaluate_with_scalar(const BinaryOperation& operation,
                                            const MetricExpression& self) {
    const auto left = self.operands.front().scalar();
    const auto right = self.operands.back().scalar();
    TRY_ASSIGN(matrix, run(left ? self.operands.back() : self.operands.front()));
    for (MetricVector& vector : matrix) {
      TRY(MetricArena::pace(vector.size()));
      MetricVector retained;
      for (const MetricSample& sample : vector) {
        const auto value = combined(operation, {.left = left.value_or(sample.value),
                                                .right = right.value_or(sample.value),
                                                .compared = sample.value});
        if (value) retained.push_back({.labels = sample.labels, .value = *value});
      }
      vector = std::move(retained);
    }
    return matrix;
  }

  const MetricSteps steps_;
  const SampleSource& source_;
  MetricArena arena_;
  bool has_sorted_ = false;
};

}  // namespace

Result<std::vector<LokiSeries>> evaluate_metric(const MetricExpression& expression,
                                                const MetricSteps& steps,
                                                const SampleSource& source,
                                                const MetricLimits& limits) {
  if (steps.points() > limits.points_max) {
    return fail(Errc::kInvalidArgument,
                fmt::format("more than {} points; use a longer step", limits.points_max));
  }
  Evaluator evaluator(steps, source, limits);
  TRY_ASSIGN(matrix, evaluator.run(expression));
  struct Found {
    std::vector<LokiPoint> points;
    std::optional<std::size_t> last_point;
  };
  std::unordered_map<Labels, Found> found;
  std::vector<Labels> order;
  for (std::size_t point = 0; point < matrix.size(); ++point) {
    for (const MetricSample& sample : matrix[point]) {
      Found& series = found[sample.labels];
      if (!series.last_point) order.push_back(sample.labels);
      if (std::exchange(series.last_point, point) == point) {
        return refuse_series(*sample.labels, "in the result; aggregate them, as in sum(...)");
      }
      series.points.push_back({.time = to_millis(steps.time_of(point)), .value = sample.value});
    }
  }
  const auto precedes = [](Labels left, Labels right) { return *left < *right; };
  if ((matrix.size() > 1 || !evaluator.has_sorted()) && !std::ranges::is_sorted(order, precedes)) {
    std::ranges::sort(order, precedes);
  }
  std::vector<LokiSeries> all;
  for (const Labels labels : order) {
    LokiSeries& series = all.emplace_back();
    std::size_t bytes = 2 * sizeof series;
    for (const auto& [name, value] : *labels) {
      series.labels.push_back({.name = name, .value = value});
      bytes += 2 * sizeof(Field) + name.size() + value.size();
    }
    series.points = std::move(found[labels].points);
    TRY(limits.memory->add(bytes));
  }
  return all;
}

}  // namespace lignum::logql
