#include "server/alerts/backtest.h"

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <map>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/rule_window.h"
#include "server/alerts/scan.h"

namespace lignum::server::alerts {

namespace {

// Collects the results of the evaluations, in order.
class BacktestRecorder {
 public:
  BacktestRecorder(const RulePlan& plan, Backtest result, net::Grant memory)
      : plan_(plan), result_(std::move(result)), memory_(std::move(memory)) {
    *entry_.mutable_state()->mutable_rule()->mutable_query() = plan.query();
  }

  // Makes the test begin after `time`, unless it has begun already.
  bool skip(WallTime time) {
    if (time != result_.from || time == result_.to) return false;
    result_.from += plan_.every();
    return true;
  }

  Result<void> add(WallTime time, const Evaluation& evaluated, std::uint64_t late) {
    result_.late += late;
    entry_.clear_events();
    const Result<void> advanced =
        evaluated.error ? std::unexpected(*evaluated.error)
                        : advance_series(time, evaluated.active, Report::kLater, entry_);
    if (!advanced) {
      ++result_.failed;
      result_.error = advanced.error();
    }
    if (evaluated.error) return {};
    take_events(time);
    for (const auto& [labels, value] : evaluated.values) {
      const auto firing = firing_.find(labels);
      const bool fires = firing != firing_.end();
      if (fires) firing->second.peak = extreme(firing->second.peak, value);
      if (std::isfinite(value)) TRY(add_point(labels, time, value, fires));
    }
    return watches_sources(plan_.query()) ? add_silent_points(time) : Result<void>();
  }

  Backtest finish() {
    for (auto& [labels, firing] : firing_) add_firing(std::move(firing));
    std::ranges::sort(result_.firing, {}, [](const Backtest::Firing& each) {
      return std::tie(each.from, each.labels);
    });
    std::vector<std::pair<std::pair<bool, double>, Backtest::Series*>> ranked;
    for (auto& [labels, series] : series_) {
      double rank = -std::numeric_limits<double>::infinity();
      for (const auto& [time, value] : series.points) {
        rank = std::max(rank, plan_.alerts_below() ? -value : value);
      }
      ranked.emplace_back(std::pair(series.has_fired, rank), &series);
    }
    std::ranges::sort(ranked, [](const auto& left, const auto& right) {
      return std::tie(right.first, left.second->labels) <
             std::tie(left.first, right.second->labels);
    });
    const std::size_t shown = std::min(ranked.size(), Backtest::kSeriesShownMax);
    for (std::size_t i = 0; i < shown; ++i) result_.series.push_back(std::move(*ranked[i].second));
    result_.series_omitted = ranked.size() - shown;
    return std::move(result_);
  }

 private:
  [[nodiscard]] double extreme(double left, double right) const {
    return plan_.alerts_below() ? std::fmin(left, right) : std::fmax(left, right);
  }

  Result<void> add_silent_points(WallTime time) {
    for (const schema::AlertSeries& series : entry_.state().series()) {
      if (series.value() != 0) continue;
      TRY(add_point(decode_labels(series.labels()), time, 0, series.firing_us() != 0));
    }
    return {};
  }

  void take_events(WallTime time) {
    for (const schema::AlertEvent& event : entry_.events()) {
      const Labels labels = decode_labels(event.labels());
      if (event.kind() == schema::AlertEvent::FIRING) {
        firing_[labels] = {.labels = labels, .from = time, .peak = event.value()};
      } else if (event.kind() == schema::AlertEvent::RESOLVED) {
        Backtest::Firing firing = std::move(firing_.extract(labels).mapped());
        firing.to = time;
        add_firing(std::move(firing));
      }
    }
  }

  void add_firing(Backtest::Firing firing) {
    firing_bytes_ += sample_bytes(firing.labels);
    result_.firing.push_back(std::move(firing));
    while (result_.firing.size() > Backtest::kFiringMax ||
           firing_bytes_ > Backtest::kFiringBytesMax) {
      firing_bytes_ -= sample_bytes(result_.firing.front().labels);
      result_.firing.pop_front();
      ++result_.firing_omitted;
    }
  }

  Result<void> add_point(const Labels& labels, WallTime time, double value, bool fires) {
    constexpr std::size_t kPointBytes = 64;
    constexpr std::size_t kLabelBytes = 512;
    // Series that fire are tracked even after the others have used up their share.
    constexpr std::size_t kTrackedMax = 250;
    auto series = series_.find(labels);
    if (series == series_.end()) {
      if (series_.size() >= (fires ? 2 : 1) * kTrackedMax) return {};
      TRY(memory_.grow(kLabelBytes * labels.size()));
      series = series_.emplace(labels, Backtest::Series{.labels = labels}).first;
    }
    series->second.has_fired = series->second.has_fired || fires;
    const WallTime step = time - (time - result_.from) % result_.step;
    const auto [point, is_new] = series->second.points.try_emplace(step, value);
    point->second = extreme(point->second, value);
    return is_new ? memory_.grow(kPointBytes) : Result<void>();
  }

  const RulePlan& plan_;
  Backtest result_;
  std::size_t firing_bytes_ = 0;
  net::Grant memory_;
  schema::AlertLogEntry entry_;
  std::map<Labels, Backtest::Firing> firing_;
  std::map<Labels, Backtest::Series> series_;
};

// Reads up to `intervals` more intervals, or reduces that number if they do not fit. The evaluator
// reads one at a time, so a rule that works there may not have room for more.
Result<void> extend_window(RuleWindow& window, std::int64_t end, std::int64_t& intervals,
                           FunctionRef<Result<Buckets>(std::int64_t, std::int64_t)> scan) {
  intervals = std::min(intervals, end - window.end());
  const std::int64_t last = window.end() + intervals;
  Result<Buckets> buckets = scan(window.end(), last);
  Result<void> extended =
      buckets ? window.extend(last, *std::move(buckets)) : std::unexpected(buckets.error());
  if (extended || intervals == 1) return extended;
  const Errc code = extended.error().code();
  if (code != Errc::kTooLarge && code != Errc::kOverloaded) return extended;
  intervals /= 2;
  return {};
}

}  // namespace

Result<Backtest> run_backtest(
    BacktestOptions options,
    FunctionRef<Result<Buckets>(std::int64_t after, std::int64_t last)> scan) {
  const RulePlan& plan = *options.plan;
  const std::int64_t evaluations = options.last - options.first + 1;
  CHECK(evaluations >= 1 && evaluations <= Backtest::kEvaluationsMax);
  BacktestRecorder recorder(plan,
                            {.from = plan.time_of(options.first),
                             .to = plan.time_of(options.last),
                             .step = ((evaluations - 1) / Backtest::kPointsMax + 1) * plan.every()},
                            std::move(options.chart_memory));
  RuleWindow window(plan.schedule(), options.first, std::move(options.window_memory));
  std::int64_t intervals = kScanIntervalsMax;
  for (std::int64_t evaluation = options.first; evaluation <= options.last; ++evaluation) {
    while (window.end() < evaluation) {
      window.trim_for(evaluation);
      TRY(extend_window(window, options.last, intervals, scan));
    }
    // The default week is longer than the retention of many streams.
    if (window.has_lost(plan, evaluation) && recorder.skip(plan.time_of(evaluation))) continue;
    TRY_ASSIGN(evaluated,
               window.evaluate(plan, evaluation, options.evaluation_memory, options.check));
    if (evaluated.lacks_records) evaluated.error = Error(Errc::kNotFound, evaluated.doubt);
    TRY(recorder.add(plan.time_of(evaluation), evaluated, window.late_in(evaluation)));
  }
  return recorder.finish();
}

}  // namespace lignum::server::alerts
