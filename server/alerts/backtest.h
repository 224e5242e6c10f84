#pragma once

// Evaluates a rule on past records, with the code of the evaluator but without its side effects.
// rule_plan.h defines intervals and evaluations.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"

namespace lignum::server::alerts {

struct Backtest {
  static constexpr std::int64_t kEvaluationsMax = 50'000;
  static constexpr std::int64_t kPointsMax = 1000;
  static constexpr std::size_t kSeriesShownMax = 20;
  static constexpr std::size_t kFiringMax = 1000;
  // For the labels of `firing`, as sample_bytes() counts them.
  static constexpr std::size_t kFiringBytesMax = std::size_t{1} << 20;

  struct Series {
    Labels labels;
    // The most extreme value of the step that begins at each time.
    std::map<WallTime, double> points = {};
    bool has_fired = false;
  };
  struct Firing {
    Labels labels;
    WallTime from{};
    // Nothing if the series still fires at the last evaluation.
    std::optional<WallTime> to = std::nullopt;
    double peak = 0;
  };

  WallTime from{};
  WallTime to{};
  Duration step{};
  std::vector<Series> series = {};
  // A lower bound.
  std::size_t series_omitted = 0;
  // The newest intervals, ordered by their start.
  std::deque<Firing> firing = {};
  std::size_t firing_omitted = 0;
  std::uint64_t late = 0;
  // The evaluations that failed, and the last error.
  std::size_t failed = 0;
  std::optional<Error> error = std::nullopt;
};

struct BacktestOptions {
  std::shared_ptr<const RulePlan> plan;
  // The evaluations [first, last]; at least one, and at most Backtest::kEvaluationsMax.
  std::int64_t first = 0;
  std::int64_t last = 0;
  // Enlarged to cover the window, the chart, and the largest evaluation.
  net::Grant window_memory = {};
  net::Grant chart_memory = {};
  net::Grant evaluation_memory = {};
  Check check = [] { return Result<void>(); };
};

// `scan` returns the summaries of the intervals (after, last]. Fails with its errors, with those of
// the check, or if memory is refused.
[[nodiscard]] Result<Backtest> run_backtest(
    BacktestOptions options,
    FunctionRef<Result<Buckets>(std::int64_t after, std::int64_t last)> scan);

}  // namespace lignum::server::alerts
