#include "server/alerts/evaluator.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/rule_window.h"
#include "server/alerts/state_log.h"
#include "server/state/meta/rule_table.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

// Keeps one rule that catches up from delaying the others.
constexpr int kEvaluationsPerStepMax = 60;
constexpr Duration kScanRetryMax = 10 * kSecond;

// How long an error may last before the receivers learn of it.
Duration grace_for(const schema::AlertQuery& query) {
  constexpr std::int64_t kEvaluations = 5;
  const Duration every = query.every_ms() == 0 ? kMinute : query.every_ms() * kMillisecond;
  return std::clamp(kEvaluations * every, 15 * kSecond, 5 * kMinute);
}

// True if the alerts of `before` continue under `after`.
bool continues_alerts(const schema::AlertRule& before, const schema::AlertRule& after) {
  return before.started_us() == after.started_us() && before.paused() == after.paused() &&
         decode_labels(before.labels()) == decode_labels(after.labels());
}

// True if the change from `before` to the state of `entry` must survive a change of leader.
bool needs_entry(const schema::AlertRuleState& before, const schema::AlertLogEntry& entry) {
  const auto notified = [](const schema::AlertRuleState& state) {
    return std::ranges::count_if(state.series(), &schema::AlertSeries::notified);
  };
  const schema::AlertRuleState& after = entry.state();
  return !entry.events().empty() || notified(before) != notified(after) ||
         before.failure_notified() != after.failure_notified() || before.late() != after.late();
}

}  // namespace

Evaluator::Evaluator(Deps deps) : deps_(std::move(deps)), log_(deps_.store, deps_.cluster) {}

Evaluator::Outputs Evaluator::step(Inputs inputs) {
  now_ = inputs.now;
  Result<void> stored;
  if (!log_.is_loaded()) {
    reconciled_ = nullptr;
    stored = log_.load(now_.monotonic);
  }
  const std::shared_ptr<const RuleSet> rules = deps_.store.rules();
  for (ScanResult& result : inputs.scans) take_scan(std::move(result));
  for (const DeliveryResult& result : inputs.deliveries) take_delivery(result);
  Outputs outputs;
  if (log_.is_loaded()) {
    if (std::exchange(reconciled_, rules) != rules) reconcile(*rules);
    next_evaluation_ = WallTime::max();
    for (auto& [name, runner] : runners_) run(runner, outputs);
    for (const auto& [name, state] : *log_.committed()) {
      if (!has_expired(*state, *rules, now_.wall) || !log_.states().contains(name)) continue;
      schema::AlertLogEntry entry = log_.edit(name);
      expire_outbox(*rules, now_.wall, entry);
      log_.stage(std::move(entry));
    }
    stored = log_.commit(now_.monotonic);
  }
  note_store(stored, *rules);
  // Only what has been committed is sent.
  std::vector<DeliveryPlanner::Input> senders = {{.state = &outage_.state()}};
  for (const auto& [name, state] : *log_.committed()) {
    senders.push_back({.state = state.get(), .is_current = log_.is_loaded()});
  }
  outputs.deliveries = planner_.plan(senders, *rules, now_);
  outputs.again = outputs.again && log_.is_loaded();
  return outputs;
}

EvaluatorStatus Evaluator::status() const {
  return {.states = log_.is_loaded() ? log_.committed() : nullptr,
          .store_error = outage_.state().error(),
          .delivery_errors = planner_.errors(),
          .next_evaluation = next_evaluation_};
}

void Evaluator::take_scan(ScanResult result) {
  const Scan& scan = result.scan;
  const auto found = runners_.find(scan.rule);
  if (found == runners_.end() || found->second.plan != scan.plan) return;
  Runner& runner = found->second;
  runner.scanning = false;
  // Another leader may have advanced the rule meanwhile.
  if (!runner.window || runner.window->end() != scan.after) return;
  const Result<void> added = result.buckets
                                 ? runner.window->extend(scan.last, *std::move(result.buckets))
                                 : std::unexpected(result.buckets.error());
  if (added) {
    runner.error.reset();
    runner.scan_intervals = std::min(2 * runner.scan_intervals, kScanIntervalsMax);
    return;
  }
  runner.error = added.error();
  runner.scan_intervals = std::max<std::int64_t>(1, runner.scan_intervals / 4);
  runner.retry_at = now_.monotonic + std::min(scan.plan->every(), kScanRetryMax);
}

void Evaluator::take_delivery(const DeliveryResult& result) {
  planner_.on_result(result, now_.monotonic);
  if (result.rule.empty()) return note_delivery(result, now_.wall, outage_);
  if (result.number == 0 || !log_.is_loaded()) return;
  schema::AlertLogEntry entry = log_.edit(result.rule);
  note_delivery(result, now_.wall, entry);
  if (!entry.events().empty()) log_.stage(std::move(entry));
}

void Evaluator::reconcile(const RuleSet& rules) {
  const RuleStates before = log_.states();
  for (const auto& [name, state] : before) {
    if (state->removed() || rules.rules.contains(name)) continue;
    schema::AlertLogEntry entry = log_.edit(name);
    retire(now_.wall, entry);
    entry.mutable_state()->set_removed(true);
    // Bounds the deleted rules that wait for an unreachable receiver.
    if (before.size() > 2 * kRulesMax) entry.mutable_state()->clear_outbox();
    log_.stage(std::move(entry));
  }
  std::erase_if(runners_, [&rules](const auto& each) {
    const auto rule = rules.rules.find(each.first);
    return rule == rules.rules.end() || rule->second->paused();
  });
  for (const auto& [name, rule] : rules.rules) {
    update_state(*rule);
    if (!rule->paused()) update_runner(rule);
  }
}

void Evaluator::update_state(const schema::AlertRule& rule) {
  const auto known = log_.states().find(rule.name());
  if (known != log_.states().end()) {
    const schema::AlertRule& before = known->second->rule();
    if (before.changed_us() == rule.changed_us()) return;
    if (!continues_alerts(before, rule)) {
      // A separate entry, so that these events remain those of the previous rule and its owner.
      schema::AlertLogEntry entry = log_.edit(rule.name());
      retire(now_.wall, entry);
      log_.stage(std::move(entry));
    }
  }
  schema::AlertLogEntry entry = log_.edit(rule.name());
  adopt_rule(rule, now_.wall, entry);
  log_.stage(std::move(entry));
}

void Evaluator::update_runner(const std::shared_ptr<const schema::AlertRule>& rule) {
  const auto known = runners_.find(rule->name());
  if (known != runners_.end()) {
    const std::shared_ptr<const schema::AlertRule> before = std::exchange(known->second.rule, rule);
    if (before == rule ||
        (before->owner() == rule->owner() &&
         before->query().SerializeAsString() == rule->query().SerializeAsString())) {
      return;
    }
    runners_.erase(known);
  }
  runners_.emplace(rule->name(), Runner{.rule = rule, .plan = RulePlan::compile(rule->query())});
}

std::int64_t Evaluator::expected_evaluation(const Runner& runner) const {
  const RulePlan& plan = **runner.plan;
  const schema::AlertRuleState& state = *log_.states().at(runner.rule->name());
  // A new alert is evaluated at once. A new metric counts from the current interval on.
  const std::int64_t first =
      plan.due_at(wall_time(runner.rule->started_us())) + (plan.query().metric() ? 1 : 0);
  return std::max(first, plan.due_at(wall_time(state.evaluated_us())) + 1);
}

void Evaluator::run(Runner& runner, Outputs& outputs) {
  const schema::AlertRule& rule = *runner.rule;
  if (!runner.plan) return record_failure(rule, runner.plan.error(), Duration::zero());
  const RulePlan& plan = **runner.plan;
  const std::int64_t due = plan.due_at(now_.wall);
  const Duration catch_up = plan.query().metric() ? kMetricCatchUpMax : kAlertCatchUpMax;
  std::int64_t next = std::max(expected_evaluation(runner), due - catch_up / plan.every());
  if (const Duration ahead = plan.time_of(next - 1) - now_.wall; ahead > kMinute) {
    return record_failure(
        rule,
        Error(Errc::kSkew, fmt::format("the metadata leader's clock is {} behind the rule's last "
                                       "evaluation; check the clocks of the nodes",
                                       clock_difference(ahead))),
        grace_for(plan.query()));
  }
  if (!runner.window || !runner.window->leads_to(next)) {
    runner.window.emplace(*runner.plan, next, deps_.memory_of(rule.owner()));
  }
  for (int done = 0; next <= runner.window->end(); ++done, ++next) {
    if (done == kEvaluationsPerStepMax || log_.is_full()) break;
    evaluate(runner, next);
  }
  runner.window->trim_for(next);
  // A failing rule is reported to its own receivers, and must not look like a stalled evaluator.
  if (!runner.error) next_evaluation_ = std::min(next_evaluation_, plan.time_of(next));
  if (next <= runner.window->end()) {
    outputs.again = true;
  } else if (next <= due) {
    if (runner.error) record_failure(rule, *runner.error, grace_for(plan.query()));
    start_scan(runner, due, outputs);
  }
}

void Evaluator::start_scan(Runner& runner, std::int64_t due, Outputs& outputs) const {
  if (runner.scanning || now_.monotonic < runner.retry_at) return;
  CHECK(runner.window.has_value());
  runner.scanning = true;
  runner.due_at_scan = due;
  const std::int64_t after = runner.window->end();
  // Aligned, so that rules with different windows soon share their scans.
  const std::int64_t last = (after / runner.scan_intervals + 1) * runner.scan_intervals;
  outputs.scans.push_back({.rule = runner.rule->name(),
                           .owner = runner.rule->owner(),
                           .plan = *runner.plan,
                           .after = after,
                           .last = std::min(last, due)});
}

void Evaluator::evaluate(Runner& runner, std::int64_t evaluation) {
  CHECK(runner.window.has_value());
  const RulePlan& plan = **runner.plan;
  const WallTime time = plan.time_of(evaluation);
  const std::shared_ptr<const schema::AlertRuleState> before =
      log_.states().at(runner.rule->name());
  schema::AlertLogEntry entry = log_.edit(runner.rule->name());
  if (const std::int64_t expected = expected_evaluation(runner); evaluation > expected) {
    add_event(schema::AlertEvent::GAP, time,
              fmt::format("skipped {} evaluations from {} on", evaluation - expected,
                          rfc3339(plan.time_of(expected), Zone::kUtc)),
              entry);
  }
  schema::AlertRuleState& state = *entry.mutable_state();
  state.set_evaluated_us(to_micros(time));
  state.set_late(state.late() + runner.window->late_in(evaluation));
  const Report report = report_of(state, Duration::zero());
  // No records arrive while the cluster is down, so a past absence is not worth a notification.
  const bool is_past_absence = plan.is_absence() && evaluation < runner.due_at_scan;
  const Result<Evaluation> result = runner.window->evaluate(evaluation);
  const bool has_counted = result && plan.query().metric() &&
                           std::ranges::any_of(result->values, [&](const auto& sample) {
                             return sample.second != 0 || before->series().empty();
                           });
  if (has_counted) add_to_totals(result->values, entry);
  Result<void> applied = result ? Result<void>() : std::unexpected(result.error());
  if (result && !plan.query().metric()) {
    applied =
        advance_series(time, result->active, is_past_absence ? Report::kLater : report, entry);
  }
  if (applied) {
    note_recovery(now_.wall, entry);
  } else {
    // The records will not change, so neither a retry nor a grace period could help.
    note_failure(applied.error(), now_.wall, report, entry);
  }
  if (has_counted || needs_entry(*before, entry)) {
    log_.stage(std::move(entry));
  } else {
    log_.stage_progress(std::move(entry));
  }
}

Report Evaluator::report_of(const schema::AlertRuleState& state, Duration grace) const {
  const bool is_muted = now_.wall < wall_time(state.rule().muted_until_us());
  const bool has_lasted =
      grace == Duration::zero() ||
      (!state.error().empty() && now_.wall - wall_time(state.failing_us()) >= grace);
  return has_lasted && !is_muted ? Report::kNow : Report::kLater;
}

void Evaluator::record_failure(const schema::AlertRule& rule, const Error& error, Duration grace) {
  const std::shared_ptr<const schema::AlertRuleState> before = log_.states().at(rule.name());
  schema::AlertLogEntry entry = log_.edit(rule.name());
  note_failure(error, now_.wall, report_of(*before, grace), entry);
  const schema::AlertRuleState& after = entry.state();
  if (needs_entry(*before, entry)) {
    log_.stage(std::move(entry));
  } else if (after.error() != before->error() || after.failing_us() != before->failing_us()) {
    log_.stage_progress(std::move(entry));
  }
}

void Evaluator::note_store(const Result<void>& outcome, const RuleSet& rules) {
  outage_.clear_events();
  expire_outbox(rules, now_.wall, outage_);
  // A mismatch means that the store works for another node.
  if (outcome || outcome.error().code() == Errc::kOffsetMismatch) {
    return note_recovery(now_.wall, outage_);
  }
  Duration grace = Duration::max();
  std::set<std::string> receivers;
  for (const auto& [name, rule] : rules.rules) {
    if (rule->paused()) continue;
    grace = std::min(grace, grace_for(rule->query()));
    receivers.insert(rule->receivers().begin(), rule->receivers().end());
  }
  outage_.mutable_state()->mutable_rule()->mutable_receivers()->Assign(receivers.begin(),
                                                                       receivers.end());
  const Error error(outcome.error().code(),
                    "no rule is evaluated, because the results cannot be stored in the stream "
                    "__alerts: " +
                        outcome.error().message());
  note_failure(error, now_.wall, report_of(outage_.state(), grace), outage_);
}

}  // namespace lignum::server::alerts
