#include "server/alerts/delivery_planner.h"

#include <algorithm>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/rule_state.h"
#include "server/base/env.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

std::vector<Delivery> DeliveryPlanner::plan(const std::vector<Input>& inputs, const RuleSet& rules,
                                            const Now& now) {
  ++round_;
  Candidates candidates;
  for (const Input& input : inputs) add_candidates(input, rules, candidates);
  std::erase_if(routes_, [this](const auto& each) { return each.second.round != round_; });
  std::vector<Delivery> deliveries;
  for (const auto& [name, candidate] : candidates) {
    const auto receiver = rules.receivers.find(name);
    if (candidate.due > now.monotonic || receiver == rules.receivers.end()) continue;
    if (!busy_.insert(name).second) continue;
    deliveries.push_back({.receiver = receiver->second,
                          .notification = candidate.notification == nullptr
                                              ? current_alerts(*candidate.state, now.wall)
                                              : *candidate.notification,
                          .state = candidate.notification == nullptr ? nullptr : candidate.state});
  }
  return deliveries;
}

void DeliveryPlanner::add_candidates(const Input& input, const RuleSet& rules,
                                     Candidates& candidates) {
  const schema::AlertRuleState& state = *input.state;
  const auto offer = [&](const std::string& receiver,
                         const schema::AlertNotification* notification) {
    Route& route = routes_[{state.rule().name(), receiver}];
    // Only the oldest notification of a route may be sent.
    if (route.round == round_) return;
    route.round = round_;
    const MonotonicTime due =
        notification == nullptr ? std::max(route.retry_at, route.repeat_at) : route.retry_at;
    const Candidate candidate{.due = due, .state = input.state, .notification = notification};
    Candidate& best = candidates.try_emplace(receiver, candidate).first->second;
    if (due < best.due) best = candidate;
  };
  for (const schema::AlertNotification& notification : state.outbox()) {
    if (!input.is_current) break;
    for (const std::string& receiver : notification.receivers()) offer(receiver, &notification);
  }
  if (!state.failure_notified() &&
      std::ranges::none_of(state.series(), &schema::AlertSeries::notified)) {
    return;
  }
  for (const std::string& name : state.rule().receivers()) {
    const auto receiver = rules.receivers.find(name);
    if (receiver == rules.receivers.end()) continue;
    if (receiver->second->kind() == schema::AlertReceiver::ALERTMANAGER) offer(name, nullptr);
  }
}

void DeliveryPlanner::on_result(const DeliveryResult& result, MonotonicTime now) {
  busy_.erase(result.receiver);
  Route& route = routes_[{result.rule, result.receiver}];
  if (result.error) {
    route.backoff = std::clamp(2 * route.backoff, kSecond, kMinute);
    route.retry_at = now + route.backoff;
    route.error = result.receiver + ": " + result.error->message();
    return;
  }
  route.backoff = Duration::zero();
  route.error.clear();
  if (result.number == 0) route.repeat_at = now + kRepeatAlertsEvery;
}

std::map<std::string, std::string, std::less<>> DeliveryPlanner::errors() const {
  std::map<std::string, std::string, std::less<>> errors;
  for (const auto& [key, route] : routes_) {
    if (!route.error.empty()) errors.emplace(key.first, route.error);
  }
  return errors;
}

}  // namespace lignum::server::alerts
