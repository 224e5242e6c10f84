#include "server/alerts/evaluator.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/redactor.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/rule_window.h"
#include "server/alerts/sample_lines.h"
#include "server/alerts/scan.h"
#include "server/alerts/state_log.h"
#include "server/alerts/stream_coverage.h"
#include "server/base/env.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/rule_table.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

constexpr Duration kScanRetryMax = 10 * kSecond;
// The owner's other work may free memory meanwhile, so an evaluation is not given up at once.
constexpr int kOverloadedScansMax = 5;
// The evaluations of an owner wait as soon as it is above its write rate. Deliveries wait only at a
// larger debt, so that they can report that, and changes of rules are refused last, so that the
// owner can remove the cause.
constexpr Duration kDeliveryDebtMax = 20 * kSecond;
constexpr Duration kChangeDebtMax = kMinute;

// How long an error may last before the receivers learn of it.
Duration grace_for(const schema::AlertQuery& query) {
  constexpr std::int64_t kEvaluations = 5;
  return std::clamp(kEvaluations * interval_of(query), 15 * kSecond, 5 * kMinute);
}

// True if the alerts of `before` continue under `after`.
bool continues_alerts(const schema::AlertRule& before, const schema::AlertRule& after) {
  // The sources of another query would all seem to have fallen silent.
  const schema::AlertQuery& was = before.query();
  const schema::AlertQuery& is = after.query();
  const bool reads_other =
      was.text() != is.text() || !std::ranges::equal(was.streams(), is.streams());
  if (watches_sources(was) != watches_sources(is) || (watches_sources(is) && reads_other))
    return false;
  return before.started_us() == after.started_us() && before.paused() == after.paused() &&
         decode_labels(before.labels()) == decode_labels(after.labels());
}

// True if the permission to read the streams of `after` may not suffice for those of `before`.
bool narrows_streams(const schema::AlertQuery& before, const schema::AlertQuery& after) {
  // LogQL can select any stream.
  const auto remains = [&after](std::string_view old) {
    return (after.logql() && pattern_covers("*", old)) ||
           std::ranges::any_of(after.streams(), [old](std::string_view pattern) {
             return pattern == old || pattern_covers(pattern, old);
           });
  };
  return before.logql() ? !remains("*") : !std::ranges::all_of(before.streams(), remains);
}

void note_gap(std::string_view message, WallTime time, schema::AlertLogEntry& entry) {
  add_event(schema::AlertEvent::GAP, time, message, entry);
  // Whether the condition of a pending series has held meanwhile is unknown.
  for (schema::AlertSeries& series : *entry.mutable_state()->mutable_series()) {
    if (series.pending_us() != 0 && series.firing_us() == 0) series.set_pending_us(to_micros(time));
  }
}

// Keeps a state from growing. Its series still count, fire and resolve, and so does the only series
// of a rule without labels.
void drop_new_series(const schema::AlertRuleState& state, EvaluationResult& result) {
  if (!result.series) return;
  Samples known;
  known.insert(result.series->extract(Labels()));
  for (const schema::AlertSeries& series : state.series()) {
    known.insert(result.series->extract(decode_labels(series.labels())));
  }
  if (!result.series->empty()) {
    result.doubt =
        "new series are ignored, because the owner's rules have used up their share of the memory "
        "for series; group by fewer fields, or delete rules";
  }
  result.series = std::move(known);
}

// True if the change from `before` to the state of `entry` must survive a change of leader.
bool needs_entry(const schema::AlertRuleState& before, const schema::AlertLogEntry& entry) {
  const auto notified = [](const schema::AlertRuleState& state) {
    return std::ranges::count_if(state.series(), &schema::AlertSeries::notified);
  };
  const schema::AlertRuleState& after = entry.state();
  // A new source has no event, and neither has a series that is kept firing.
  const auto kept = &schema::AlertSeries::kept_us;
  if (!std::ranges::equal(before.series(), after.series(), {}, kept, kept)) return true;
  return !entry.events().empty() || notified(before) != notified(after) ||
         before.failure_notified() != after.failure_notified() || before.late() != after.late();
}

}  // namespace

EvaluatorStatus EvaluatorStatus::after(Duration age) const {
  // Longer than the timeouts of the store, whose errors say more.
  constexpr Duration kStepMax = 30 * kSecond;
  EvaluatorStatus status = *this;
  if (states && store_error.empty() && age >= kStepMax) status.store_error = kEvaluatorStalled;
  return status;
}

Evaluator::Evaluator(Deps deps)
    : deps_(std::move(deps)), log_(deps_.store, deps_.cluster, deps_.budget) {}

Evaluator::Outputs Evaluator::step(Inputs inputs) {
  now_ = inputs.now;
  Result<void> stored;
  if (!log_.is_loaded()) {
    reconciled_ = nullptr;
    // A delay that the store has caused is reported for the cluster, and not again for each rule.
    for (auto& [name, runner] : runners_) runner.busy_since.reset();
    stored = log_.load(now_.monotonic);
  }
  const std::shared_ptr<const RuleSet> rules = deps_.store.rules();
  for (ScanResult& result : inputs.scans) take_scan(std::move(result));
  for (const DeliveryResult& result : inputs.deliveries) take_delivery(result);
  for (SampleRead& read : inputs.samples) planner_.samples().on_result(std::move(read));
  Outputs outputs;
  if (log_.is_loaded()) {
    if (std::exchange(reconciled_, rules) != rules) reconcile(*rules);
    apply_ready();
    next_evaluation_ = WallTime::max();
    for (auto& [name, runner] : runners_) run(runner, outputs);
    trim_outboxes(*rules);
    stored = log_.commit(now_.monotonic);
  }
  outputs.deliveries = note_store(stored, *rules);
  // Only what has been committed is sent.
  std::vector<DeliveryPlanner::Input> senders;
  for (const auto& [name, state] : *log_.committed()) {
    senders.push_back(
        {.state = state,
         .is_current = log_.is_loaded() && !is_throttled(state->rule(), kDeliveryDebtMax)});
  }
  std::ranges::move(planner_.plan(senders, *rules, now_), std::back_inserter(outputs.deliveries));
  outputs.samples = planner_.samples().take_work();
  outputs.again = outputs.again && log_.is_loaded();
  return outputs;
}

void Evaluator::trim_outboxes(const RuleSet& rules) {
  constexpr int kOutboxOfFullOwner = 2;
  for (const auto& [name, state] : *log_.committed()) {
    const bool lacks_room =
        state->outbox_size() > kOutboxOfFullOwner && log_.budget().is_full(state->rule().owner());
    if (!lacks_room && !has_expired(*state, rules, now_.wall)) continue;
    schema::AlertLogEntry entry = log_.edit(name);
    if (!entry.has_state()) continue;
    expire_outbox(rules, now_.wall, entry);
    if (lacks_room) limit_outbox(kOutboxOfFullOwner, now_.wall, entry);
    log_.stage(std::move(entry));
  }
}

bool Evaluator::is_throttled(const schema::AlertRule& rule, Duration debt_max) const {
  return log_.budget().write_debt(rule.owner(), now_.monotonic) > debt_max;
}

EvaluatorStatus Evaluator::status() const {
  std::set<std::string> indebted;
  for (const auto& [name, state] : *log_.committed()) {
    if (is_throttled(state->rule(), kChangeDebtMax)) indebted.insert(state->rule().owner());
  }
  auto delivery_errors = planner_.errors();
  delivery_errors.merge(deps_.outage->delivery_errors());
  return {.states = log_.is_loaded() ? log_.committed() : nullptr,
          .store_error = deps_.outage->error(),
          .delivery_errors = std::move(delivery_errors),
          .next_evaluation = next_evaluation_,
          .indebted_owners = std::move(indebted)};
}

Result<void> Evaluator::erase(const std::string& text, const Now& now) {
  const auto unavailable =
      fail(Errc::kUnavailable, "the states of the rules cannot be stored in __alerts now; retry");
  if (!log_.is_loaded()) return unavailable;
  now_ = now;
  // A rule that was just deleted still has to end its alerts, which stores their labels again.
  const std::shared_ptr<const RuleSet> rules = deps_.store.rules();
  reconcile(*rules);
  // A window can contain the text although no series has fired with it yet.
  runners_.clear();
  planner_.samples().clear();
  reconciled_ = nullptr;
  Redactor redactor(text, *rules);
  const RuleStates before = log_.states();
  for (const auto& [name, state] : before) {
    schema::AlertLogEntry entry = log_.edit(name);
    if (!redactor.redact(entry)) continue;
    add_event(schema::AlertEvent::CHANGED, now_.wall, "a text was erased", entry);
    log_.stage(std::move(entry));
  }
  if (!log_.checkpoint(now_.monotonic)) return unavailable;
  return {};
}

void Evaluator::take_scan(ScanResult result) {
  const Scan& scan = result.scan;
  const auto found = runners_.find(scan.rule->name());
  if (found == runners_.end() || found->second.interest != scan.interest.lock()) return;
  Runner& runner = found->second;
  runner.scanning = false;
  if (result.streams_hash) runner.streams_hash = result.streams_hash;
  take_coverage(result, runner);
  runner.error = std::move(result.error);
  if (runner.error && runner.error->code() == Errc::kOverloaded) {
    runner.overloaded_scans = std::min(runner.overloaded_scans + 1, kOverloadedScansMax);
  } else if (!result.evaluations.empty() && result.evaluations.back().series) {
    // Only a success resets the count, because the windows after one that did not fit have mostly
    // the same records. With retries for each of them, the rule would fall ever further behind.
    runner.overloaded_scans = 0;
  }
  if (runner.error) {
    const Duration every = runner.schedule ? runner.schedule->every : kSecond;
    runner.scan_intervals = std::max<std::int64_t>(1, runner.scan_intervals / 4);
    runner.retry_at = now_.monotonic + std::min(every, kScanRetryMax);
    return;
  }
  if (scan.from != scan.until) {
    runner.scan_intervals = std::min(2 * runner.scan_intervals, kScanIntervalsMax);
  }
  runner.schedule = result.schedule;
  runner.ready = std::move(result.evaluations);
  runner.ready_memory = std::move(result.memory);
  runner.arrival = ++results_;
}

void Evaluator::take_coverage(const ScanResult& result, Runner& runner) {
  if (!result.coverage) return;
  // The summaries do not tell their streams apart, so all of them are read again.
  if (result.coverage->revoked() != result.scan.state->coverage().revoked()) runner.window.reset();
  // If the change is not stored now, the next scan finds it again.
  if (!log_.is_loaded()) return;
  const auto state = log_.states().find(runner.rule->name());
  if (state == log_.states().end() ||
      state->second->rule().changed_us() != result.scan.rule->changed_us() ||
      state->second->coverage().SerializeAsString() == result.coverage->SerializeAsString()) {
    return;
  }
  schema::AlertLogEntry entry = log_.edit(runner.rule->name());
  *entry.mutable_state()->mutable_coverage() = *result.coverage;
  log_.stage(std::move(entry));
}

void Evaluator::take_delivery(const DeliveryResult& result) {
  if (result.rule.empty()) return deps_.outage->on_result(result, now_);
  planner_.on_result(result, now_.monotonic);
  if (result.number == 0 || !log_.is_loaded()) return;
  schema::AlertLogEntry entry = log_.edit(result.rule);
  note_delivery(result, now_.wall, entry);
  if (!entry.events().empty()) log_.stage(std::move(entry));
}

void Evaluator::reconcile(const RuleSet& rules) {
  const RuleStates before = log_.states();
  // The owner of each deleted rule whose notifications wait for a receiver.
  std::multiset<std::string_view> waiting;
  for (const auto& [name, state] : before) {
    if (state->removed()) waiting.insert(state->rule().owner());
  }
  for (const auto& [name, state] : before) {
    if (state->removed() || rules.rules.contains(name)) continue;
    schema::AlertLogEntry entry = log_.edit(name);
    retire(now_.wall, entry);
    entry.mutable_state()->set_removed(true);
    // As in a net::Budget, an owner gets no more of these places than remain free.
    if (waiting.count(state->rule().owner()) + waiting.size() >= 2 * kRulesMax) {
      drop_outbox("too many deleted rules are waiting", now_.wall, entry);
    }
    if (!entry.state().outbox().empty()) waiting.insert(state->rule().owner());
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
  bool starts_over = false;
  if (known != log_.states().end()) {
    const schema::AlertRule& before = known->second->rule();
    if (before.changed_us() == rule.changed_us()) return;
    starts_over = resets_coverage(*known->second, rule);
    const bool has_results = !known->second->series().empty() || !known->second->error().empty();
    // Series have labels from all streams that the rule could read. They must not reach a new owner
    // and its viewers, or the users who may read only the streams that remain.
    const bool hides = before.owner() != rule.owner() ||
                       (has_results && narrows_streams(before.query(), rule.query()));
    if (hides || !continues_alerts(before, rule)) {
      // A separate entry, so that these events remain those of the previous rule and its owner.
      schema::AlertLogEntry entry = log_.edit(rule.name());
      retire(now_.wall, entry);
      if (hides && !rule.query().metric() && entry.state().evaluated_us() != 0) {
        // This repeats the last evaluation, or the rule would seem calm until the next one.
        entry.mutable_state()->set_evaluated_us(entry.state().evaluated_us() - 1);
      }
      log_.stage(std::move(entry));
    }
  }
  schema::AlertLogEntry entry = log_.edit(rule.name());
  const bool is_lost = log_.has_lost_states() && !entry.has_state();
  adopt_rule(rule, now_.wall, entry);
  if (is_lost) {
    add_event(schema::AlertEvent::GAP, now_.wall,
              "the retention of __alerts has deleted the rule's state, so it starts over", entry);
  }
  if (starts_over) {
    entry.mutable_state()->clear_coverage();
    runners_.erase(rule.name());
  }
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
  runners_.emplace(rule->name(), Runner{.rule = rule});
}

std::int64_t Evaluator::expected_evaluation(const Runner& runner) const {
  CHECK(runner.schedule.has_value());
  const RuleSchedule& schedule = *runner.schedule;
  const schema::AlertRule& rule = *runner.rule;
  const schema::AlertRuleState& state = *log_.states().at(rule.name());
  // A new alert is evaluated at once. A new metric counts from the current interval on.
  const std::int64_t first =
      schedule.due_at(wall_time(rule.started_us())) + (rule.query().metric() ? 1 : 0);
  return std::max(first, schedule.due_at(wall_time(state.evaluated_us())) + 1);
}

std::int64_t Evaluator::next_evaluation(const Runner& runner) const {
  CHECK(runner.schedule.has_value());
  const RuleSchedule& schedule = *runner.schedule;
  const Duration catch_up = runner.rule->query().metric() ? kMetricCatchUpMax : kAlertCatchUpMax;
  return std::max(expected_evaluation(runner),
                  schedule.due_at(now_.wall) - catch_up / schedule.every);
}

void Evaluator::check_progress(Runner& runner) {
  const WallTime next =
      runner.schedule ? runner.schedule->time_of(next_evaluation(runner)) : WallTime();
  if (next > now_.wall) return runner.busy_since.reset();
  if (!runner.busy_since) runner.busy_since = now_.monotonic;
  const Duration grace = grace_for(runner.rule->query());
  // After a change of leader or a jump of the clock, the rule gets that time to catch up.
  if (runner.error || now_.wall - next < grace || now_.monotonic - *runner.busy_since < grace)
    return;
  record_failure(*runner.rule,
                 Error(Errc::kTimeout,
                       "the rule's evaluations are overdue; narrow its streams or its query, "
                       "evaluate it less often, or raise the quotas of its owner"),
                 Duration::zero());
}

void Evaluator::run(Runner& runner, Outputs& outputs) {
  check_progress(runner);
  const schema::AlertRule& rule = *runner.rule;
  if (runner.schedule) {
    const WallTime next = runner.schedule->time_of(next_evaluation(runner));
    if (const Duration ahead = next - runner.schedule->every - now_.wall; ahead > kMinute) {
      record_failure(
          rule,
          Error(Errc::kSkew, fmt::format("the metadata leader's clock is {} behind the rule's last "
                                         "evaluation; check the clocks of the nodes",
                                         clock_difference(ahead))),
          grace_for(rule.query()));
      return;
    }
    // check_progress() reports it if this lasts.
    if (!runner.error && is_throttled(rule)) return;
    // A failing rule is reported to its own receivers, and must not look like a stalled evaluator.
    if (!runner.error) next_evaluation_ = std::min(next_evaluation_, next);
    if (!runner.ready.empty()) outputs.again = true;
    if (!runner.ready.empty() || next > now_.wall) return;
  } else if (runner.error && runner.error->code() == Errc::kInvalidArgument) {
    // The query cannot be compiled, for example because an earlier release had other limits.
    return record_failure(rule, *runner.error, Duration::zero());
  }
  if (runner.error) record_failure(rule, *runner.error, grace_for(rule.query()));
  if (!runner.scanning && now_.monotonic >= runner.retry_at) start_scan(runner, outputs);
}

void Evaluator::start_scan(Runner& runner, Outputs& outputs) const {
  runner.scanning = true;
  Scan& scan = outputs.scans.emplace_back(Scan{.rule = runner.rule, .interest = runner.interest});
  if (!runner.schedule) return;
  const RuleSchedule& schedule = *runner.schedule;
  scan.first = next_evaluation(runner);
  if (!runner.window || !runner.window->leads_to(scan.first)) {
    runner.window =
        std::make_shared<RuleWindow>(schedule, scan.first, deps_.memory_of(runner.rule->owner()));
  }
  scan.window = runner.window;
  scan.now = now_.wall;
  scan.is_last_try = runner.overloaded_scans == kOverloadedScansMax;
  scan.streams_hash = runner.streams_hash;
  scan.state = log_.states().at(runner.rule->name());
  const std::int64_t after = runner.window->end();
  // The window still has evaluations that the last scan did not reach.
  if (scan.first <= after) return;
  runner.due_at_scan = schedule.due_at(now_.wall);
  // Aligned, so that rules with different windows soon share their scans.
  const std::int64_t last = (after / runner.scan_intervals + 1) * runner.scan_intervals;
  scan.from = schedule.time_of(after);
  scan.until = schedule.time_of(std::min(last, runner.due_at_scan));
}

void Evaluator::apply_ready() {
  std::vector<Runner*> waiting;
  for (auto& [name, runner] : runners_) {
    if (!runner.ready.empty() && !is_throttled(*runner.rule)) waiting.push_back(&runner);
  }
  // In the order of their names, some rules could use up every step.
  std::ranges::sort(waiting, {}, &Runner::arrival);
  std::map<std::string_view, std::size_t> bytes_by_owner;
  for (Runner* const runner : waiting) {
    std::size_t& bytes = bytes_by_owner[runner->rule->owner()];
    while (!runner->ready.empty() && bytes < kOwnerBytesPerStepMax && !log_.is_full()) {
      bytes += apply_next(*runner);
    }
    if (runner->ready.empty()) runner->ready_memory = {};
  }
}

std::size_t Evaluator::apply_next(Runner& runner) {
  EvaluationResult result = std::move(runner.ready.front());
  runner.ready.pop_front();
  // The state may have moved since the scan began: forward if another leader has evaluated the
  // rule, and back if a commit has failed.
  if (result.evaluation < expected_evaluation(runner) ||
      result.evaluation > next_evaluation(runner)) {
    return 0;
  }
  std::size_t bytes = log_.states().at(runner.rule->name())->ByteSizeLong();
  if (result.series) {
    for (const auto& [labels, value] : *result.series) bytes += sample_bytes(labels);
  }
  if (log_.budget().is_full(runner.rule->owner())) {
    drop_new_series(*log_.states().at(runner.rule->name()), result);
  }
  apply(runner, result);
  return bytes;
}

void Evaluator::apply(Runner& runner, const EvaluationResult& result) {
  CHECK(runner.schedule.has_value());
  const RuleSchedule& schedule = *runner.schedule;
  const bool is_metric = runner.rule->query().metric();
  const std::int64_t evaluation = result.evaluation;
  const WallTime time = schedule.time_of(evaluation);
  const std::shared_ptr<const schema::AlertRuleState> before =
      log_.states().at(runner.rule->name());
  schema::AlertLogEntry entry = log_.edit(runner.rule->name());
  std::string doubt = result.doubt;
  if (const std::int64_t expected = expected_evaluation(runner); evaluation > expected) {
    doubt = fmt::format("skipped {} evaluations from {} on", evaluation - expected,
                        rfc3339(schedule.time_of(expected), Zone::kUtc));
    note_gap(doubt, time, entry);
  }
  schema::AlertRuleState& state = *entry.mutable_state();
  state.set_evaluated_us(to_micros(time));
  state.set_late(state.late() + result.late);
  const Report report = report_of(state, Duration::zero());
  // No records arrive while the cluster is down, so a past absence is not worth a notification.
  const bool is_past_absence = schedule.is_absence && evaluation < runner.due_at_scan;
  const Result<Samples>& series = result.series;
  const bool has_counted = series && is_metric && changes_totals(*series, time, state);
  if (has_counted) add_to_totals(*series, {.evaluation = time, .now = now_.wall}, entry, doubt);
  Result<void> applied = series ? Result<void>() : std::unexpected(series.error());
  if (series && !is_metric) {
    applied = advance_series(
        time, result.lacks_records ? keep_firing(*series, schedule.is_absence, state) : *series,
        is_past_absence ? Report::kLater : report, entry);
  }
  note_outcome(runner, applied ? doubt : applied.error().message(), entry);
  if (has_counted || needs_entry(*before, entry)) {
    log_.stage(std::move(entry));
  } else {
    log_.stage_progress(std::move(entry));
  }
}

void Evaluator::note_outcome(Runner& runner, const std::string& doubt,
                             schema::AlertLogEntry& entry) const {
  CHECK(runner.schedule.has_value());
  const schema::AlertRuleState& state = entry.state();
  if (!doubt.empty()) {
    if (runner.rule->query().metric()) runner.failing_until = now_.monotonic + kScrapeIntervalMax;
    // The records will not change, so neither a retry nor a grace period could help.
    return note_failure(Error(Errc::kUnavailable, doubt), now_.wall,
                        report_of(state, Duration::zero()), entry);
  }
  // A rule is not watching again until it has caught up.
  const Duration lag = now_.wall - wall_time(state.evaluated_us()) - runner.schedule->every;
  if (state.error().empty() || lag >= grace_for(runner.rule->query()) ||
      now_.monotonic < runner.failing_until)
    return;
  runner.busy_since.reset();
  note_recovery(now_.wall, entry);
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
  const Report report = report_of(*before, grace);
  // Every step comes here for every failing rule, and a copy of its state may have 500 KiB.
  if (has_failure(*before, error, now_.wall, report)) return;
  schema::AlertLogEntry entry = log_.edit(rule.name());
  note_failure(error, now_.wall, report, entry);
  const schema::AlertRuleState& after = entry.state();
  if (needs_entry(*before, entry)) {
    log_.stage(std::move(entry));
  } else if (after.error() != before->error() || after.failing_us() != before->failing_us()) {
    log_.stage_progress(std::move(entry));
  }
}

std::vector<Delivery> Evaluator::note_store(const Result<void>& outcome, const RuleSet& rules) {
  OutageAlert::Step step{.grace = Duration::max(), .is_loaded = log_.is_loaded()};
  // A mismatch means that the store works for another node.
  if (!outcome && outcome.error().code() != Errc::kOffsetMismatch) {
    for (const auto& [name, rule] : rules.rules) {
      if (!rule->paused()) step.grace = std::min(step.grace, grace_for(rule->query()));
    }
    step.error = Error(outcome.error().code(),
                       "no rule is evaluated, because the results cannot be stored in the stream "
                       "__alerts: " +
                           outcome.error().message());
  }
  return deps_.outage->on_step(step, rules, now_);
}

}  // namespace lignum::server::alerts
