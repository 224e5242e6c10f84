#include "server/alerts/delivery_planner.h"

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/alerts/rule_state.h"
#include "server/base/env.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

std::vector<Delivery> DeliveryPlanner::plan(const std::vector<Input>& inputs, const RuleSet& rules,
                                            const Now& now) {
  ++round_;
  samples_.expire(now.monotonic);
  Candidates candidates;
  for (const Input& input : inputs) add_candidates(input, rules, now, candidates);
  std::erase_if(routes_, [this](const auto& each) { return each.second.round != round_; });
  std::erase_if(queues_, [&rules](const auto& each) {
    return !each.second.is_busy && each.second.aside.empty() &&
           !rules.receivers.contains(each.first);
  });
  std::vector<Delivery> deliveries;
  for (const auto& [name, candidate] : candidates) {
    Queue& queue = queues_[name];
    if (queue.is_busy || queue.retry_at > now.monotonic) continue;
    const auto& state = candidate.input->state;
    queue.is_busy = true;
    queue.owner = state->rule().owner();
    queue.started_at = now.monotonic;
    // Leads are relative and never negative, so an idle owner cannot save up time.
    for (auto& [owner, lead] : queue.leads) lead -= candidate.rank.first;
    std::erase_if(queue.leads, [](const auto& each) { return each.second <= Duration::zero(); });
    const bool repeats = candidate.notification == nullptr;
    deliveries.push_back(
        {.receiver = rules.receivers.at(name),
         .notification = repeats ? current_alerts(*state, now.wall) : *candidate.notification,
         .state = repeats ? nullptr : state});
    deliveries.back().samples =
        samples_.lines_of(*state, deliveries.back().notification.rule(),
                          routes_.at({state->rule().name(), name}).retried_at);
  }
  return deliveries;
}

void DeliveryPlanner::add_candidates(const Input& input, const RuleSet& rules, const Now& now,
                                     Candidates& candidates) {
  const schema::AlertRuleState& state = *input.state;
  const auto offer_to = [&](const auto& names, const schema::AlertNotification* notification) {
    for (const std::string& name : names) {
      const auto receiver = rules.receivers.find(name);
      if (receiver == rules.receivers.end()) continue;
      offer({.rank = {}, .input = &input, .notification = notification}, *receiver->second, now,
            candidates);
    }
  };
  for (const schema::AlertNotification& notification : state.outbox()) {
    if (!input.is_current) break;
    offer_to(notification.receivers(), &notification);
  }
  if (state.failure_notified() ||
      std::ranges::any_of(state.series(), &schema::AlertSeries::notified)) {
    offer_to(state.rule().receivers(), nullptr);
  }
}

bool DeliveryPlanner::should_repeat(const Route& route, const Input& input,
                                    const schema::AlertReceiver& receiver, const Now& now) {
  if (receiver.kind() == schema::AlertReceiver::ALERTMANAGER) {
    return !route.delivered_at || now.monotonic >= *route.delivered_at + kRepeatAlertsEvery;
  }
  // The other kinds page someone with each request, and must get them in order.
  if (!input.is_current || now.wall < wall_time(input.state->rule().muted_until_us())) return false;
  // Slack is reminded only if its last request failed, and has expired from the outbox since.
  return (receiver.kind() == schema::AlertReceiver::WEBHOOK || route.backoff > Duration::zero()) &&
         now.monotonic >= route.delivered_at.value_or(route.created_at) + kRepeatWebhooksEvery;
}

void DeliveryPlanner::offer(Candidate candidate, const schema::AlertReceiver& receiver,
                            const Now& now, Candidates& candidates) {
  const schema::AlertRule& rule = candidate.input->state->rule();
  Route& route =
      routes_.try_emplace({rule.name(), receiver.name()}, Route{.created_at = now.monotonic})
          .first->second;
  // Only the oldest notification of a route may be sent.
  if (std::exchange(route.round, round_) == round_) return;
  if (route.retry_at > now.monotonic || (candidate.notification == nullptr &&
                                         !should_repeat(route, *candidate.input, receiver, now))) {
    route.due_since.reset();
    return;
  }
  const MonotonicTime due_since = route.due_since.value_or(now.monotonic);
  route.due_since = due_since;
  if (route.backoff > Duration::zero()) route.retried_at = due_since;
  // The receiver serves other rules meanwhile, so the waits of many rules overlap.
  if (samples_.must_wait(*candidate.input->state, candidate.notification,
                         {.due_since = due_since, .fresh_since = route.retried_at},
                         now.monotonic)) {
    return;
  }
  if (route.error.empty() && now.monotonic - due_since > kMinute) {
    route.error = receiver.name() +
                  ": a notification has waited for over a minute, because the "
                  "receiver is too slow for all its rules";
  }
  Queue& queue = queues_[receiver.name()];
  for (const auto& [name, owner] : queue.aside) {
    if (name == rule.name() || owner == rule.owner()) return;
  }
  candidate.rank = {queue.leads[rule.owner()], due_since};
  Candidate& best = candidates.try_emplace(receiver.name(), candidate).first->second;
  if (candidate.rank < best.rank) best = candidate;
}

void DeliveryPlanner::on_result(const DeliveryResult& result, MonotonicTime now) {
  Queue& queue = queues_[result.receiver];
  const auto aside = queue.aside.extract(result.rule);
  if (!aside) queue.is_busy = false;
  if (result.steps_aside) {
    queue.aside[result.rule] = queue.owner;
    return;
  }
  queue.leads[aside ? aside.mapped() : queue.owner] +=
      std::max<Duration>(result.held.value_or(now - queue.started_at), kMillisecond);
  // If only this rule backed off, the others would keep the receiver at its rate limit.
  const bool is_overloaded = result.error && result.error->code() == Errc::kOverloaded;
  queue.backoff =
      is_overloaded ? std::clamp(2 * queue.backoff, kSecond, 30 * kSecond) : Duration::zero();
  queue.retry_at = now + queue.backoff;

  Route& route =
      routes_.try_emplace({result.rule, result.receiver}, Route{.created_at = now}).first->second;
  route.due_since.reset();
  if (result.error) {
    route.backoff = std::clamp(2 * route.backoff, kSecond, kMinute);
    route.retry_at = now + route.backoff;
    route.error = result.receiver + ": " + result.error->message();
    return;
  }
  route.backoff = Duration::zero();
  route.error.clear();
  route.delivered_at = now;
}

std::map<std::string, std::string, std::less<>> DeliveryPlanner::errors() const {
  std::map<std::string, std::string, std::less<>> errors;
  for (const auto& [key, route] : routes_) {
    if (!route.error.empty()) errors.emplace(key.first, route.error);
  }
  return errors;
}

std::vector<Delivery> OutageAlert::on_step(const Step& step, const RuleSet& rules, const Now& now) {
  const MutexLock lock(mutex_);
  waited_ = Duration::zero();
  is_loaded_ = step.is_loaded;
  if (step.error) {
    const schema::AlertRuleState& state = entry_.state();
    const bool has_lasted =
        !state.error().empty() && now.wall - wall_time(state.failing_us()) >= step.grace;
    note(*step.error, has_lasted ? Report::kNow : Report::kLater, rules, now.wall);
  } else {
    // `now` is from the start of the step, so after a stall it precedes the start of the alert.
    note_recovery(std::max(now.wall, noted_at_), entry_);
  }
  return plan(rules, now);
}

std::vector<Delivery> OutageAlert::on_tick(const RuleSet& rules, const Now& now) {
  // After a longer gap, the whole process was suspended, or the node did not lead.
  constexpr Duration kTickMax = 2 * kSecond;
  const MutexLock lock(mutex_);
  waited_ += std::min<Duration>(now.monotonic - ticked_at_, kTickMax);
  ticked_at_ = now.monotonic;
  if (waited_ >= (is_loaded_ ? kMinute : 5 * kMinute)) {
    note(Error(Errc::kTimeout, kEvaluatorStalled), Report::kNow, rules, now.wall);
  }
  return plan(rules, now);
}

void OutageAlert::on_result(const DeliveryResult& result, const Now& now) {
  const MutexLock lock(mutex_);
  planner_.on_result(result, now.monotonic);
  note_delivery(result, now.wall, entry_);
}

std::string OutageAlert::error() const {
  const MutexLock lock(mutex_);
  return entry_.state().error();
}

std::map<std::string, std::string, std::less<>> OutageAlert::delivery_errors() const {
  const MutexLock lock(mutex_);
  return planner_.errors();
}

void OutageAlert::note(const Error& error, Report report, const RuleSet& rules, WallTime now) {
  std::set<std::string> names;
  for (const auto& [name, rule] : rules.rules) {
    if (!rule->paused()) names.insert(rule->receivers().begin(), rule->receivers().end());
  }
  entry_.mutable_state()->mutable_rule()->mutable_receivers()->Assign(names.begin(), names.end());
  note_failure(error, now, report, entry_);
  noted_at_ = now;
}

std::vector<Delivery> OutageAlert::plan(const RuleSet& rules, const Now& now) {
  expire_outbox(rules, now.wall, entry_);
  entry_.clear_events();
  const DeliveryPlanner::Input input{.state =
                                         std::make_shared<schema::AlertRuleState>(entry_.state())};
  return planner_.plan({input}, rules, now);
}

}  // namespace lignum::server::alerts
