#include "server/alerts/rule_window.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <string>
#include <utility>

#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/search/interval_sink.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

constexpr std::size_t kMapNodeBytes = 80;

// A block is no larger than its intervals, so each state is charged twice.
std::size_t charge_for(const std::string& state) { return kMapNodeBytes + 2 * state.size(); }

}  // namespace

RuleWindow::RuleWindow(const RuleSchedule& schedule, std::int64_t first, net::Grant memory)
    : history_(schedule.history),
      begin_(first - history_),
      end_(begin_),
      memory_(std::move(memory)) {}

bool RuleWindow::leads_to(std::int64_t evaluation) const {
  const std::int64_t needed = evaluation - history_;
  return begin_ <= needed && needed <= end_;
}

Result<void> RuleWindow::extend(std::int64_t until, Buckets buckets) {
  CHECK(until > end_);
  std::size_t bytes = kMapNodeBytes * buckets.late.size();
  for (const auto& [interval, error] : buckets.errors) bytes += charge_for(error.message());
  for (const Bucket& bucket : buckets.summaries) {
    CHECK(bucket.interval > end_ && bucket.interval <= until);
    bytes += charge_for(bucket.state);
  }
  Buckets::Streams busy;
  for (const auto& [name, interval] : buckets.streams) {
    if (interval >= until - 1) busy.emplace(name, interval);
  }
  // A stream that was deleted during this read looks idle, and only the next scan misses it.
  for (const auto& [name, interval] : busy_streams_) {
    if (interval == end_) busy.emplace(name, interval);
  }
  for (const auto& [name, interval] : busy) bytes += kMapNodeBytes + name.size();
  if (memory_.units() + bytes > kBytesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("the aggregates of the window exceed {}; group by fewer fields, or "
                            "evaluate the rule less often",
                            human_bytes(kBytesMax)));
  }
  TRY(memory_.grow(bytes));
  for (Bucket& bucket : buckets.summaries) {
    timelines_[{bucket.selector, bucket.lag}].intervals.emplace(bucket.interval,
                                                                std::move(bucket.state));
  }
  for (const auto& [name, interval] : busy_streams_) memory_.shrink(kMapNodeBytes + name.size());
  busy_streams_ = std::move(busy);
  late_.merge(buckets.late);
  errors_.merge(buckets.errors);
  keep_latest(lost_, std::move(buckets.lost));
  late_unknown_ = std::max(late_unknown_, buckets.late_unknown);
  end_ = until;
  return {};
}

void RuleWindow::trim_for(std::int64_t evaluation) {
  CHECK(leads_to(evaluation));
  begin_ = evaluation - history_;
  const auto trim = [this](auto& map) { map.erase(map.begin(), map.upper_bound(begin_)); };
  for (auto& [key, timeline] : timelines_) {
    for (const auto& [interval, state] : timeline.intervals) {
      if (interval > begin_) break;
      memory_.shrink(charge_for(state));
    }
    trim(timeline.intervals);
    trim(timeline.blocks);
  }
  // NOLINTNEXTLINE(misc-include-cleaner): this overload is in <map>, but the check wants <vector>.
  std::erase_if(timelines_, [](const auto& each) { return each.second.intervals.empty(); });
  for (; !late_.empty() && late_.begin()->first <= begin_; late_.erase(late_.begin())) {
    memory_.shrink(kMapNodeBytes);
  }
  for (; !errors_.empty() && errors_.begin()->first <= begin_; errors_.erase(errors_.begin())) {
    memory_.shrink(charge_for(errors_.begin()->second.message()));
  }
}

std::uint64_t RuleWindow::late_in(std::int64_t interval) const {
  const auto found = late_.find(interval);
  return found == late_.end() ? 0 : found->second;
}

bool RuleWindow::has_lost(const RulePlan& plan, std::int64_t evaluation) const {
  return lost_ && lost_->last > evaluation - plan.reach();
}

Result<Evaluation> RuleWindow::evaluate(const RulePlan& plan, std::int64_t evaluation,
                                        net::Grant& memory, const Check& check) {
  CHECK(leads_to(evaluation) && evaluation <= end_);
  // The guard would not call it in a series of small evaluations.
  TRY(check());
  query::MatchGuard guard([&check] { return check(); });
  bool lacks_numbers = false;
  Result<Evaluation> result = compute(
      {.plan = plan, .evaluation = evaluation, .memory = memory, .lacks_numbers = lacks_numbers});
  if (const Result<void>& status = guard.status(); !status) {
    // A regular expression that is too expensive for these records will remain so.
    if (status.error().code() == Errc::kInvalidArgument) return Evaluation{.error = status.error()};
    return std::unexpected(status.error());
  }
  if (result || result.error().code() == Errc::kOverloaded) return result;
  return Evaluation{.error = result.error()};
}

Result<Evaluation> RuleWindow::compute(const Work& work) {
  const RulePlan& plan = work.plan;
  const auto error = errors_.upper_bound(work.evaluation - plan.reach());
  if (error != errors_.end() && error->first <= work.evaluation) {
    return Evaluation{.error = error->second};
  }
  TRY_ASSIGN(by_append_time, values(work, std::nullopt, 0));
  Evaluation result{.values = std::move(by_append_time)};
  if (work.lacks_numbers) {
    result.doubt =
        "none of the values that the rule aggregates is a number; check the format of the field";
  }
  // A series for which the condition holds is copied once.
  std::size_t held = 0;
  for (const auto& [labels, value] : result.values) {
    held += (!plan.query().metric() && plan.holds(value) ? 2 : 1) * sample_bytes(labels);
  }
  TRY(work.memory.grow(held - std::min(held, work.memory.units())));
  if (!plan.query().metric()) TRY(find_active(work, held, result));
  if (plan.is_settled(result.active)) return result;
  if (lost_ && has_lost(plan, work.evaluation)) {
    result.doubt = lost_->reason;
    result.lacks_records = true;
    return result;
  }
  if (late_records_matter(work, held, result.values)) {
    result.doubt =
        "the rule ignores records that arrived too late and may change its result; check "
        "the clock and the time zone of their source, or raise --max-delay";
  }
  return result;
}

bool RuleWindow::late_records_matter(Work work, std::size_t held, const Samples& on_time) {
  const RulePlan& plan = work.plan;
  const auto late = late_.upper_bound(work.evaluation - plan.reach());
  if (late == late_.end() || late->first > work.evaluation) return false;
  if (late_unknown_ >= late->first) return true;
  work.counts_late = true;
  const Result<Samples> all = values(work, std::nullopt, held);
  if (!all) return true;
  if (plan.query().metric()) return *all != on_time;
  const auto holding =
      std::views::filter([&plan](const auto& each) { return plan.holds(each.second); }) |
      std::views::keys;
  return !std::ranges::equal(*all | holding, on_time | holding);
}

Result<void> RuleWindow::find_active(const Work& work, std::size_t held, Evaluation& result) {
  const RulePlan& plan = work.plan;
  Samples unconfirmed;
  for (const auto& sample : result.values) {
    if (plan.holds(sample.second)) unconfirmed.insert(sample);
  }
  const std::int64_t lag = largest_lag(work);
  if (lag == 0) result.active.swap(unconfirmed);
  // A backlog crowds records into one window. They count only if they would also have met the
  // condition had they been on time.
  for (std::int64_t shift = 0; shift <= lag && !unconfirmed.empty(); ++shift) {
    TRY_ASSIGN(by_event_time, values(work, shift, held));
    for (const auto& [labels, value] : by_event_time) {
      if (plan.holds(value)) result.active.insert(unconfirmed.extract(labels));
    }
  }
  return {};
}

std::int64_t RuleWindow::largest_lag(const Work& work) const {
  const std::int64_t evaluation = work.evaluation;
  std::int64_t largest = 0;
  for (const auto& [key, timeline] : timelines_) {
    const auto first = timeline.intervals.upper_bound(evaluation - work.plan.reach());
    if (first != timeline.intervals.end() && first->first <= evaluation) {
      largest = std::max(largest, key.second);
    }
  }
  return largest;
}

Result<Samples> RuleWindow::values(const Work& work, std::optional<std::int64_t> shift,
                                   std::size_t held) {
  const RulePlan& plan = work.plan;
  const std::int64_t evaluation = work.evaluation;
  // A new meter uses the bytes again that the previous one has added to the grant.
  net::MemoryMeter memory(work.memory, {.used = held});
  const auto read = [&](std::size_t selector, RulePlan::StateVisitor visitor) -> Result<void> {
    const RulePlan::Selector& window = plan.selectors()[selector];
    for (auto& [key, timeline] : timelines_) {
      if (key.first != selector || (key.second == Intervals::kTooLate && !work.counts_late))
        continue;
      const std::int64_t last =
          evaluation - window.offset + (shift ? (key.second - *shift) * plan.lag_step() : 0);
      TRY(visit(plan, selector, timeline,
                {.after = last - window.range, .last = std::min(last, evaluation)}, memory,
                visitor));
    }
    return {};
  };
  Result<Samples> samples = plan.values(evaluation, read, memory, work.lacks_numbers);
  // A stage that cannot return a refusal skips its allocation instead.
  TRY(memory.check());
  return samples;
}

Result<void> RuleWindow::visit(const RulePlan& plan, std::size_t selector, Timeline& timeline,
                               Span span, net::MemoryMeter& memory,
                               RulePlan::StateVisitor visitor) {
  const auto end = timeline.intervals.end();
  for (auto at = timeline.intervals.upper_bound(span.after); at != end && at->first <= span.last;) {
    const std::int64_t first = at->first - at->first % kBlockIntervals;
    const std::int64_t last = first + kBlockIntervals - 1;
    if (first <= span.after || last > span.last) {
      TRY(visitor((at++)->second));
      continue;
    }
    const auto after_block = timeline.intervals.upper_bound(last);
    if (!timeline.blocks.contains(first)) {
      const std::unique_ptr<Summary> block = plan.summary(selector, nullptr, memory);
      net::MemoryCharge charge(memory);
      for (; at != after_block; ++at) {
        TRY(block->merge(at->second));
        TRY(charge.set(block->bytes()));
      }
      // Later evaluations reuse the block, so the result of an interrupted merge must not be kept.
      if (!query::may_continue(0)) return fail(Errc::kCancelled, "the evaluation was canceled");
      timeline.blocks.emplace(first, block->encode());
    }
    TRY(visitor(timeline.blocks.at(first)));
    at = after_block;
  }
  return {};
}

}  // namespace lignum::server::alerts
