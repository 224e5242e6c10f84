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
#include "server/alerts/recent_events.h"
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

std::size_t shared_event_bytes(const schema::AlertRuleState& state) {
  return std::max(state.recent_events().size(), kRecentEventBytes) - kRecentEventBytes;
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
  event_bytes_[account->first] += shared_event_bytes(state);
  total_event_bytes_ += shared_event_bytes(state);
}

void StateBudget::remove(const schema::AlertRuleState& state) {
  net::Grant& grant = held_.at(state.rule().owner());
  const std::size_t bytes = memory_of_state(state);
  grant.shrink(bytes);
  total_ -= bytes;
  event_bytes_.at(state.rule().owner()) -= shared_event_bytes(state);
  total_event_bytes_ -= shared_event_bytes(state);
  if (grant.units() > 0) return;
  held_.erase(state.rule().owner());
  event_bytes_.erase(state.rule().owner());
}

bool StateBudget::has_space_for_events(const std::string& owner) const {
  // The part is small, because series matter more, and every checkpoint repeats the events.
  const std::size_t limit = std::min(options_.bytes_max, kBytesMax) / 16;
  const auto account = event_bytes_.find(owner);
  const std::size_t held = account == event_bytes_.end() ? 0 : account->second;
  return held + total_event_bytes_ + kRecentEventBytesMax <= limit && !is_full(owner);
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
