#pragma once

// The compiled query of an alert rule or a metric (docs/alerts.md), in either query language.
//
// Append time is divided into intervals of the rule's `every`. Interval i ends at i * every, which
// is also the time of evaluation i. A selector is one filter with its window: a pipeline has one,
// and LogQL one for each range aggregation. A summary aggregates the records of a selector, and
// summaries can be merged, so that each record is read once however long the window is.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "server/search/interval_sink.h"
#include "storage/format/feature_level.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"

namespace lignum::server::alerts {

// Longer values of labels are cut.
inline constexpr std::size_t kLabelValueBytesMax = 256;

// Sorted by name. Names follow the rules of Prometheus, and values are printable UTF-8.
using Labels = logql::SeriesLabels;
// The value of each series at one evaluation.
using Samples = std::map<Labels, double>;

// Returns the value of a field as a label has it. Different values stay different.
[[nodiscard]] std::string label_value(std::string_view value);
// Appends the label for a field, under a name that `labels` does not have yet.
void add_label(std::string_view name, std::string_view value, Labels& labels);

// True if the rule remembers its series, and fires for those without records. Its active series
// are then those that have records, and advance_series() finds the others.
[[nodiscard]] inline bool watches_sources(const schema::AlertQuery& query) {
  return query.forget_after_ms() != 0;
}

// Returns the only grant of a new pool, which may grow to seven eighths of `bytes`.
[[nodiscard]] net::Grant limited_grant(std::size_t bytes);

inline constexpr Duration kDefaultWindow = 5 * kMinute;

// Called regularly during the work for a rule, which ends with its error. It may block, to keep the
// rule's owner within its CPU quota.
using Check = CopyableFunction<Result<void>()>;

// When a rule is evaluated. Unlike its plan, this is small enough to keep for every rule.
struct RuleSchedule {
  Duration every = kMinute;
  // The number of intervals that an evaluation reaches back, including the windows by event time.
  std::int64_t history = 1;
  // True if a lack of records meets the condition.
  bool is_absence = false;

  [[nodiscard]] WallTime time_of(std::int64_t evaluation) const {
    return WallTime(evaluation * every);
  }
  // The newest evaluation that is due at `time`. A record of that time is in the next interval.
  [[nodiscard]] std::int64_t due_at(WallTime time) const { return time.time_since_epoch() / every; }
};

// Records that a rule has not counted, in some intervals up to `last`.
struct Omission {
  // For the rule's owner. It contains no text of records.
  std::string reason;
  std::int64_t last = 0;
};

// Replaces `known` unless that reaches further.
void keep_latest(std::optional<Omission>& known, std::optional<Omission> other);

// The estimated memory of one entry of Samples.
[[nodiscard]] std::size_t sample_bytes(const Labels& labels);

// Used by one thread. The plan that made it must outlive it.
class Summary {
 public:
  virtual ~Summary() = default;
  // The rows must match the selector's filter. After an error, some may have been added.
  [[nodiscard]] virtual Result<void> add(query::RowBlock& block, query::Selection rows) = 0;
  // Adds the result of another summary's encode().
  [[nodiscard]] virtual Result<void> merge(std::string_view state) = 0;
  [[nodiscard]] virtual std::string encode() const = 0;
  [[nodiscard]] virtual std::size_t bytes() const = 0;
};

// Immutable and thread-safe.
class RulePlan {
 public:
  // Evaluation i covers the intervals (i - offset - range, i - offset].
  struct Selector {
    std::int64_t range = 1;
    std::int64_t offset = 0;
    // Null for a pipeline.
    const logql::RangeAggregation* aggregation = nullptr;
  };
  // A selector, resolved against the streams that exist.
  struct Source {
    // Sorted, and not empty.
    std::vector<std::string> streams;
    query::Query filter;
    logql::LokiQuery lines = {};
  };
  using StateVisitor = FunctionRef<Result<void>(std::string_view state)>;
  // Passes the encoded summaries in the window of a selector to the visitor.
  using WindowReader = FunctionRef<Result<void>(std::size_t selector, StateVisitor)>;

  // `memory` is enlarged to cover the compilation, the plan, and the states that its regular
  // expressions cache while they run. Fails with kOverloaded if it cannot grow, and otherwise with
  // kInvalidArgument and a message for the author of the rule.
  [[nodiscard]] static Result<std::shared_ptr<const RulePlan>> compile(schema::AlertQuery query,
                                                                       net::Grant memory);
  RulePlan(const RulePlan&) = delete;
  RulePlan& operator=(const RulePlan&) = delete;

  [[nodiscard]] const schema::AlertQuery& query() const { return query_; }
  // Null for LogQL. Its first collecting stage is a StatsSpec.
  [[nodiscard]] const query::Pipeline* pipeline() const { return pipeline_.get(); }
  // The LogQL query without its threshold. Null for a pipeline.
  [[nodiscard]] const logql::MetricExpression* expression() const { return expression_; }
  [[nodiscard]] std::span<const Selector> selectors() const { return selectors_; }
  // The level from which every node can evaluate the rule.
  [[nodiscard]] FeatureLevel feature_level() const {
    return pipeline_ ? pipeline_->feature_level() : kFirstFeatureLevel;
  }
  // The bytes that the plan is charged for.
  [[nodiscard]] std::size_t bytes() const { return memory_.units(); }
  [[nodiscard]] RuleSchedule schedule() const;
  [[nodiscard]] Duration every() const { return every_; }
  [[nodiscard]] WallTime time_of(std::int64_t evaluation) const {
    return WallTime(evaluation * every_);
  }
  // The newest evaluation that is due at `time`. A record of that time is in the next interval.
  [[nodiscard]] std::int64_t due_at(WallTime time) const {
    return time.time_since_epoch() / every_;
  }
  // The number of intervals that the windows of an evaluation reach back.
  [[nodiscard]] std::int64_t reach() const { return reach_; }

  // Assigns an interval and a lag to each record.
  [[nodiscard]] Intervals intervals() const {
    return {.every = every_, .max_delay = max_delay_, .lag_step = query_.metric() ? 0 : lag_step_};
  }
  [[nodiscard]] std::int64_t lag_step() const { return lag_step_; }

  // True if the condition holds for a series with this value, or with watches_sources(), if the
  // series has records.
  [[nodiscard]] bool holds(double value) const;
  [[nodiscard]] std::optional<double> threshold() const;
  // True if small values meet the condition.
  [[nodiscard]] bool alerts_below() const;
  // True if further records could not change that the condition holds for exactly these series.
  [[nodiscard]] bool is_settled(const Samples& active) const;

  // Returns one source for each selector. `readable` has the sorted names of the streams that the
  // rule may read; patterns select no internal ones. Fails with kNotFound if a named stream is not
  // among them, or if none matches. `memory` is enlarged to cover the result. The thread must not
  // have a MatchGuard. In errors, `reader` names the user whose streams are in `readable`.
  [[nodiscard]] Result<std::vector<Source>> resolve(
      std::span<const std::string> readable, net::Grant& memory, const Check& check,
      std::string_view reader = "the rule's owner") const;
  // Returns an empty summary. `lines` may be null if it only merges. `scratch` is charged for the
  // labels of one LogQL line, which can be far larger than the line. Both must outlive the summary.
  [[nodiscard]] std::unique_ptr<Summary> summary(std::size_t selector,
                                                 const logql::LokiQuery* lines,
                                                 net::MemoryMeter& scratch) const;
  // Returns the CountBy::stages with which a node computes the encoding of that summary.
  [[nodiscard]] std::string pushed_stages(std::size_t selector,
                                          const logql::LokiQuery& lines) const;
  // Computes the series of one evaluation, whether or not the condition holds for them. The
  // result stays charged to `memory`. Sets `lacks_numbers` if there is no series because none of
  // the values to aggregate is a number.
  [[nodiscard]] Result<Samples> values(std::int64_t evaluation, WindowReader read,
                                       net::MemoryMeter& memory, bool& lacks_numbers) const;

 private:
  // Limit for the estimated memory of a parsed query.
  static constexpr std::size_t kParsedBytesMax = std::size_t{8} << 20;

  RulePlan(schema::AlertQuery query, net::Grant memory);
  [[nodiscard]] Result<void> parse_pipeline();
  [[nodiscard]] Result<void> check_pipeline() const;
  [[nodiscard]] Result<void> check_sources() const;
  [[nodiscard]] Result<logql::LokiQuery> read_charged_logql();
  [[nodiscard]] Result<void> parse_logql();
  void add_selectors(const logql::MetricExpression& expression);
  [[nodiscard]] Result<void> choose_intervals();
  [[nodiscard]] Result<void> choose_delay();
  [[nodiscard]] Result<Samples> pipeline_values(WindowReader read, net::MemoryMeter& memory,
                                                bool& lacks_numbers) const;
  [[nodiscard]] Result<Samples> logql_values(std::int64_t evaluation, WindowReader read,
                                             net::MemoryMeter& memory) const;

  const schema::AlertQuery query_;
  // In the account of the rule's owner.
  net::Grant memory_;
  // In a pool of its own, which limits one LogQL query.
  net::Grant grant_;
  net::MemoryMeter parsed_memory_{grant_, {}};
  // Null for LogQL.
  std::unique_ptr<const query::Pipeline> pipeline_;
  // For LogQL: the whole query, and its part before a final comparison with a number.
  std::shared_ptr<const logql::MetricExpression> logql_;
  const logql::MetricExpression* expression_ = nullptr;
  // Without one, the condition holds for every series.
  std::optional<logql::BinaryOperation> comparison_;
  double threshold_ = 0;
  bool is_absence_ = false;
  // The condition depends only on the number of matching records.
  bool only_counts_ = false;
  std::vector<Selector> selectors_;
  Duration every_ = kMinute;
  std::int64_t reach_ = 1;
  std::optional<Duration> max_delay_;
  std::int64_t lag_step_ = 1;
};

}  // namespace lignum::server::alerts
