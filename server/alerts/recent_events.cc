#include "server/alerts/recent_events.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/parse_proto.h"
#include "net/proto/rules.pb.h"

namespace lignum::server::alerts {

namespace {

// Events have labels from the streams of their time, and must not reach users who could not view
// the rule then.
bool has_same_audience(const schema::AlertRule& a, const schema::AlertRule& b) {
  return a.created_us() == b.created_us() && a.owner() == b.owner() &&
         std::ranges::equal(a.query().streams(), b.query().streams()) &&
         std::ranges::equal(a.viewers(), b.viewers());
}

}  // namespace

schema::AlertRecentEvents recent_events_of(const schema::AlertRuleState& state) {
  schema::AlertRecentEvents recent;
  if (!parse_proto(recent, state.recent_events())) recent.Clear();
  return recent;
}

void remember_events(const schema::AlertRuleState* before, bool may_grow,
                     schema::AlertLogEntry& entry) {
  schema::AlertRuleState& state = *entry.mutable_state();
  if (before != nullptr && !has_same_audience(before->rule(), state.rule())) {
    state.clear_recent_events();
  } else if (before != nullptr && state.recent_events().empty()) {
    // The entry is replayed, and is not part of a checkpoint.
    state.set_recent_events(before->recent_events());
  }
  if (entry.events().empty()) return;
  schema::AlertRecentEvents recent = recent_events_of(state);
  recent.mutable_events()->MergeFrom(entry.events());
  // Without rounding up, each replacement would leave a little less space for the next.
  const std::size_t rounded =
      (state.recent_events().size() / kRecentEventBytes + 1) * kRecentEventBytes;
  const std::size_t allowed = may_grow ? kRecentEventBytesMax : rounded;
  constexpr std::size_t kOmittedFieldBytes = 11;
  int first = recent.events_size();
  const int oldest = std::max(0, first - static_cast<int>(kHistoryEventsMax));
  for (std::size_t bytes = kOmittedFieldBytes; first > oldest; --first) {
    constexpr std::size_t kTagAndLengthBytes = 4;
    bytes += kTagAndLengthBytes + recent.events(first - 1).ByteSizeLong();
    if (bytes >= allowed) break;
  }
  recent.mutable_events()->DeleteSubrange(0, first);
  recent.set_omitted(recent.omitted() + static_cast<std::uint64_t>(first));
  state.set_recent_events(recent.SerializeAsString());
}

void complete_history(const schema::AlertRuleState& state, std::size_t limit,
                      std::vector<schema::AlertEvent>& events) {
  const schema::AlertRecentEvents recent = recent_events_of(state);
  const auto kept = static_cast<std::size_t>(recent.events_size());
  // Both lists are ends of the same sequence, so the longer one contains the other.
  if (events.size() < std::min(kept, limit)) {
    events.assign(recent.events().rbegin(), recent.events().rend());
    events.resize(std::min(kept, limit));
  }
  const std::size_t total = kept + recent.omitted();
  if (events.size() >= std::min(total, limit)) return;
  schema::AlertEvent gap;
  gap.set_kind(schema::AlertEvent::GAP);
  gap.set_time_us(events.empty() ? state.evaluated_us() : events.back().time_us());
  gap.set_message(
      fmt::format("{} earlier events are no longer stored in __alerts", total - events.size()));
  events.push_back(gap);
}

}  // namespace lignum::server::alerts
