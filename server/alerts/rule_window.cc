#include "server/alerts/rule_window.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

// A block is no larger than its intervals, so each state is charged twice.
std::size_t charge_for(const std::string& state) {
  constexpr std::size_t kMapNodeBytes = 80;
  return kMapNodeBytes + 2 * state.size();
}

}  // namespace

RuleWindow::RuleWindow(std::shared_ptr<const RulePlan> plan, std::int64_t first, net::Grant memory)
    : plan_(std::move(plan)),
      begin_(first - plan_->history()),
      end_(begin_),
      memory_(std::move(memory)) {}

bool RuleWindow::leads_to(std::int64_t evaluation) const {
  const std::int64_t needed = evaluation - plan_->history();
  return begin_ <= needed && needed <= end_;
}

Result<void> RuleWindow::extend(std::int64_t until, Buckets buckets) {
  CHECK(until > end_);
  std::size_t bytes = 0;
  for (const Bucket& bucket : buckets.summaries) {
    CHECK(bucket.interval > end_ && bucket.interval <= until);
    bytes += charge_for(bucket.state);
  }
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
  late_.merge(buckets.late);
  errors_.merge(buckets.errors);
  end_ = until;
  return {};
}

void RuleWindow::trim_for(std::int64_t evaluation) {
  CHECK(leads_to(evaluation));
  begin_ = evaluation - plan_->history();
  const auto trim = [this](auto& map) { map.erase(map.begin(), map.upper_bound(begin_)); };
  for (auto& [key, timeline] : timelines_) {
    for (const auto& [interval, state] : timeline.intervals) {
      if (interval > begin_) break;
      memory_.shrink(charge_for(state));
    }
    trim(timeline.intervals);
    trim(timeline.blocks);
  }
  std::erase_if(timelines_, [](const auto& each) { return each.second.intervals.empty(); });
  trim(late_);
  trim(errors_);
}

std::uint64_t RuleWindow::late_in(std::int64_t interval) const {
  const auto found = late_.find(interval);
  return found == late_.end() ? 0 : found->second;
}

Result<Evaluation> RuleWindow::evaluate(std::int64_t evaluation) {
  CHECK(leads_to(evaluation) && evaluation <= end_);
  const auto error = errors_.upper_bound(evaluation - plan_->reach());
  if (error != errors_.end() && error->first <= evaluation) return std::unexpected(error->second);
  TRY_ASSIGN(by_append_time, values(evaluation, std::nullopt));
  Evaluation result{.values = std::move(by_append_time), .active = {}};
  if (plan_->query().metric()) return result;
  Samples unconfirmed;
  for (const auto& sample : result.values) {
    if (plan_->holds(sample.second)) unconfirmed.insert(sample);
  }
  const std::int64_t lag = largest_lag(evaluation);
  if (lag == 0) result.active.swap(unconfirmed);
  // A backlog crowds records into one window. They count only if they would also have met the
  // condition had they been on time.
  for (std::int64_t shift = 0; shift <= lag && !unconfirmed.empty(); ++shift) {
    TRY_ASSIGN(by_event_time, values(evaluation, shift));
    for (const auto& [labels, value] : by_event_time) {
      if (plan_->holds(value)) result.active.insert(unconfirmed.extract(labels));
    }
  }
  return result;
}

std::int64_t RuleWindow::largest_lag(std::int64_t evaluation) const {
  std::int64_t largest = 0;
  for (const auto& [key, timeline] : timelines_) {
    const auto first = timeline.intervals.upper_bound(evaluation - plan_->reach());
    if (first != timeline.intervals.end() && first->first <= evaluation) {
      largest = std::max(largest, key.second);
    }
  }
  return largest;
}

Result<Samples> RuleWindow::values(std::int64_t evaluation, std::optional<std::int64_t> shift) {
  const auto read = [&](std::size_t selector, RulePlan::StateVisitor visitor) -> Result<void> {
    const RulePlan::Selector& window = plan_->selectors()[selector];
    for (auto& [key, timeline] : timelines_) {
      if (key.first != selector) continue;
      const std::int64_t last =
          evaluation - window.offset + (shift ? (key.second - *shift) * plan_->lag_step() : 0);
      TRY(visit(selector, timeline,
                {.after = last - window.range, .last = std::min(last, evaluation)}, visitor));
    }
    return {};
  };
  return plan_->values(evaluation, read);
}

Result<void> RuleWindow::visit(std::size_t selector, Timeline& timeline, Span span,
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
      const std::unique_ptr<Summary> block = plan_->summary(selector, last, nullptr);
      for (; at != after_block; ++at) TRY(block->merge(at->second));
      timeline.blocks.emplace(first, block->encode());
    }
    TRY(visitor(timeline.blocks.at(first)));
    at = after_block;
  }
  return {};
}

}  // namespace lignum::server::alerts
