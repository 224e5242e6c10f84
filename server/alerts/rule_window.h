#pragma once

// The summaries that the evaluations of one rule need, and the evaluation itself. Both the
// evaluator and the back-test use it. rule_plan.h defines intervals, selectors and summaries.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"

namespace lignum::server::alerts {

struct Evaluation {
  Samples values = {};
  // The series for which the condition holds. Empty for a metric.
  Samples active = {};
  // Set instead of the series if the rule cannot be evaluated on these records, however often that
  // is tried.
  std::optional<Error> error = std::nullopt;
  // Why the series may be wrong, although they could be computed. Empty if they are right.
  std::string doubt = {};
  // The doubt is about records that are gone, so a low value proves nothing.
  bool lacks_records = false;
};

// Holds the intervals (begin, end]. Used by one thread at a time.
class RuleWindow {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{32} << 20;

  // Returns an empty window that ends where the history of evaluation `first` begins. `memory` is
  // enlarged to cover the summaries.
  RuleWindow(const RuleSchedule& schedule, std::int64_t first, net::Grant memory);

  [[nodiscard]] std::int64_t end() const { return end_; }
  // True if `evaluation` is possible once the window has been extended up to it.
  [[nodiscard]] bool leads_to(std::int64_t evaluation) const;
  // Adds the intervals (end(), until]. Changes nothing if that exceeds kBytesMax, or the grant
  // cannot grow.
  [[nodiscard]] Result<void> extend(std::int64_t until, Buckets buckets);
  // Frees what `evaluation` and later ones do not need.
  void trim_for(std::int64_t evaluation);

  // `evaluation` must be at most end(), and `plan` must have the query of the summaries. `memory`
  // is enlarged to cover the work and its result. Fails with the error of `check`, or if `memory`
  // cannot grow now. The thread must not have a MatchGuard.
  [[nodiscard]] Result<Evaluation> evaluate(const RulePlan& plan, std::int64_t evaluation,
                                            net::Grant& memory, const Check& check);
  // The number of records of an interval that were too late.
  [[nodiscard]] std::uint64_t late_in(std::int64_t interval) const;
  // True if records in the windows of an evaluation could not be read.
  [[nodiscard]] bool has_lost(const RulePlan& plan, std::int64_t evaluation) const;
  // The streams with matching records in the last two intervals, or just before the last read.
  [[nodiscard]] const Buckets::Streams& busy_streams() const { return busy_streams_; }

 private:
  // Long windows merge this many intervals once, and reuse the result.
  static constexpr std::int64_t kBlockIntervals = 32;

  // The summaries of one selector and lag.
  struct Timeline {
    std::multimap<std::int64_t, std::string> intervals;
    // By the first interval, a multiple of kBlockIntervals.
    std::map<std::int64_t, std::string> blocks;
  };
  struct Span {
    std::int64_t after = 0;
    std::int64_t last = 0;
  };
  // The arguments of evaluate().
  struct Work {
    const RulePlan& plan;
    std::int64_t evaluation = 0;
    net::Grant& memory;
    // As in RulePlan::values().
    bool& lacks_numbers;
    bool counts_late = false;
  };

  [[nodiscard]] Result<Evaluation> compute(const Work& work);
  // Adds the series that meet the condition to `result`, which takes `held` bytes of the grant.
  [[nodiscard]] Result<void> find_active(const Work& work, std::size_t held, Evaluation& result);
  // True if counting the records that were too late might change the outcome.
  [[nodiscard]] bool late_records_matter(Work work, std::size_t held, const Samples& on_time);
  // Computes the series by append time, or else by event time for the window that ends `shift`
  // steps of lag earlier. Both see only the records that were appended before the evaluation.
  // `held` bytes of the grant are in use for earlier results.
  [[nodiscard]] Result<Samples> values(const Work& work, std::optional<std::int64_t> shift,
                                       std::size_t held);
  [[nodiscard]] static Result<void> visit(const RulePlan& plan, std::size_t selector,
                                          Timeline& timeline, Span span, net::MemoryMeter& memory,
                                          RulePlan::StateVisitor visitor);
  // Returns the largest lag of the records in the windows of an evaluation.
  [[nodiscard]] std::int64_t largest_lag(const Work& work) const;

  std::int64_t history_;
  std::int64_t begin_;
  std::int64_t end_;
  net::Grant memory_;
  // By selector and lag.
  std::map<std::pair<std::size_t, std::int64_t>, Timeline> timelines_;
  std::map<std::int64_t, std::uint64_t> late_;
  std::map<std::int64_t, Error> errors_;
  // As in Buckets. The oldest records are deleted first, and a window is extended only after its
  // evaluations, so the end of the latest loss describes all of them.
  std::optional<Omission> lost_;
  std::int64_t late_unknown_ = 0;
  Buckets::Streams busy_streams_;
};

}  // namespace lignum::server::alerts
