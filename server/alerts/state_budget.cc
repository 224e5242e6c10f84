#include "server/alerts/state_budget.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/time.h"
#include "server/access/rate_limits.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

namespace {

// What a decoded series or label takes in addition to its text.
constexpr std::size_t kDecodedObjectBytes = 128;

// `message` is a state or a notification.
std::size_t memory_of_series(const auto& message) {
  std::size_t bytes = 0;
  for (const schema::AlertSeries& series : message.series()) {
    bytes += series.ByteSizeLong() +
             kDecodedObjectBytes * static_cast<std::size_t>(1 + series.labels_size());
  }
  return bytes;
}

std::size_t memory_of_rule(const schema::AlertRule& rule) {
  const int objects = rule.labels_size() + rule.annotations_size() + rule.query().streams_size();
  return sizeof rule + rule.ByteSizeLong() +
         kDecodedObjectBytes * static_cast<std::size_t>(objects);
}

std::size_t memory_of_state(const schema::AlertRuleState& state) {
  std::size_t outbox = 0;
  for (const schema::AlertNotification& each : state.outbox()) {
    outbox += sizeof each + memory_of_rule(each.rule()) + memory_of_series(each);
  }
  const std::size_t series = memory_of_series(state);
  // An alert that was admitted must be able to fire, so room for its notification is reserved.
  const std::size_t reserved = state.rule().query().metric() ? 0 : series;
  return sizeof state + memory_of_rule(state.rule()) + state.coverage().ByteSizeLong() +
         state.recent_events().size() + series + std::max(outbox, reserved);
}

}  // namespace

StateBudget::StateBudget(Options options) : options_(std::move(options)) {}

void StateBudget::add(const schema::AlertRuleState& state) {
  const auto [account, is_new] = held_.try_emplace(state.rule().owner());
  if (is_new) account->second = options_.memory_of(account->first);
  const std::size_t bytes = memory_of_state(state);
  // A state cannot be refused, for example when it is loaded. is_full() bounds the total.
  account->second.overdraw(bytes);
  total_ += bytes;
}

void StateBudget::remove(const schema::AlertRuleState& state) {
  net::Grant& grant = held_.at(state.rule().owner());
  const std::size_t bytes = memory_of_state(state);
  grant.shrink(bytes);
  total_ -= bytes;
  if (grant.units() == 0) held_.erase(state.rule().owner());
}

bool StateBudget::is_full(const std::string& owner) const {
  const auto account = held_.find(owner);
  const std::size_t held = account == held_.end() ? 0 : account->second.units();
  const std::size_t limit = std::min(options_.bytes_max, kBytesMax);
  // Others can exceed their shares, for example after limits.memory was lowered. That must not
  // silence an owner who has only a few alerts.
  return held > limit / kRulesMax && held + total_ > limit;
}

std::uint64_t StateBudget::rate_of(const std::string& owner) const {
  // These rules were added with the token or without users, and neither has quotas.
  if (owner.empty()) return 0;
  const std::uint64_t quota = options_.write_rate(owner);
  return quota == 0 ? kWriteRateMax : std::clamp(quota, kWriteRateMin, kWriteRateMax);
}

void StateBudget::charge_write(const std::string& owner, std::size_t bytes, MonotonicTime now) {
  writes_.charge(owner, RateLimits::Flow::kWrite, rate_of(owner), bytes, now);
}

Duration StateBudget::write_debt(const std::string& owner, MonotonicTime now) const {
  return writes_.admit(owner, RateLimits::Flow::kWrite, rate_of(owner), 0, now);
}

}  // namespace lignum::server::alerts
