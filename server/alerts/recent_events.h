#pragma once

// Keeps the newest events of each rule in its state. All owners share the retention of __alerts, so
// one who writes much displaces the records of the others. Every checkpoint stores the states
// again, and so this part of a history cannot be displaced.

#include <cstddef>
#include <vector>

#include "net/proto/alert_log.pb.h"

namespace lignum::server::alerts {

// No request returns more events, so a rule that keeps this many has nothing to lose.
inline constexpr std::size_t kHistoryEventsMax = 1000;
// With the largest series and outbox (rule_state.h), a state still fits into a record.
inline constexpr std::size_t kRecentEventBytesMax = std::size_t{256} << 10;
// What each rule may keep regardless of its owner's share: about 150 events with one short label.
inline constexpr std::size_t kRecentEventBytes = std::size_t{8} << 10;

[[nodiscard]] schema::AlertRecentEvents recent_events_of(const schema::AlertRuleState& state);

// Adds the events of `entry` to its state. `before` is the state that it replaces, or null. Unless
// `may_grow` is set, new events beyond kRecentEventBytes take the place of the oldest.
void remember_events(const schema::AlertRuleState* before, bool may_grow,
                     schema::AlertLogEntry& entry);

// `events` are the newest events of a rule that __alerts retains, at most `limit`, newest first.
// Adds those that only `state` still has, and a last event that says so if older ones are lost.
void complete_history(const schema::AlertRuleState& state, std::size_t limit,
                      std::vector<schema::AlertEvent>& events);

}  // namespace lignum::server::alerts
