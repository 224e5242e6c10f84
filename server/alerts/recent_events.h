#pragma once

// Keeps the newest events of each rule in its state. All owners share the retention of __alerts, so
// one who writes much displaces the records of the others. Every checkpoint stores the states
// again, and so this part of a history cannot be displaced.

#include <cstddef>
#include <vector>

#include "net/proto/alert_log.pb.h"

namespace lignum::server::alerts {

// For each rule. This is enough for about 150 events with one short label.
inline constexpr std::size_t kRecentEventBytes = std::size_t{8} << 10;

[[nodiscard]] schema::AlertRecentEvents recent_events_of(const schema::AlertRuleState& state);

// Adds the events of `entry` to its state. `before` is the state that it replaces, or null.
void remember_events(const schema::AlertRuleState* before, schema::AlertLogEntry& entry);

// `events` are the newest events of a rule that __alerts retains, at most `limit`, newest first.
// Adds those that only `state` still has, and a last event that says so if older ones are lost.
void complete_history(const schema::AlertRuleState& state, std::size_t limit,
                      std::vector<schema::AlertEvent>& events);

}  // namespace lignum::server::alerts
