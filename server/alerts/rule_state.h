#pragma once

// The state machine of one rule: its series, its failure, and its outbox of notifications.
//
// Each function changes the state in a log entry (net/proto/alert_log.proto), and adds the events
// for the history to the same entry. A change and its notification are therefore stored together,
// or not at all.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// With these limits, an entry fits into a record.
inline constexpr std::size_t kSeriesMax = 1000;
inline constexpr std::size_t kSeriesLabelBytesMax = std::size_t{96} << 10;
inline constexpr std::size_t kOutboxBytesMax = std::size_t{384} << 10;
inline constexpr std::size_t kOutboxNotificationsMax = 100;
inline constexpr Duration kNotificationAgeMax = kDay;

using LabelList = google::protobuf::RepeatedPtrField<schema::AlertLabel>;
[[nodiscard]] Labels decode_labels(const LabelList& list);
void encode_labels(const Labels& labels, LabelList& list);

void add_event(schema::AlertEvent::Kind kind, WallTime time, std::string_view message,
               schema::AlertLogEntry& entry);

// Whether series that fire, or a failure, are reported now. If not, they are reported by a later
// call, provided that they still hold. The end of a reported alert is always reported.
enum class Report : std::uint8_t { kNow, kLater };

// Fails with kTooLarge if the series exceed the limits above.
[[nodiscard]] Result<void> check_series(const Samples& active);
// Advances the series to the evaluation at `time`, at which the condition holds for `active` (but
// see watches_sources()). Fails like check_series(), and changes nothing then. It also fails if new
// series do not fit beside those that the rule keeps or remembers, but has advanced all others
// then.
[[nodiscard]] Result<void> advance_series(WallTime time, const Samples& active, Report report,
                                          schema::AlertLogEntry& entry);
// Returns what to pass to advance_series() if records are missing from `active`. No alert ends for
// a lack of records then, and none begins for that reason.
[[nodiscard]] Samples keep_firing(Samples active, bool is_absence,
                                  const schema::AlertRuleState& state);

// The time between the evaluations of a metric, and at least that of an alert.
[[nodiscard]] Duration interval_of(const schema::AlertQuery& query);
// Prometheus is assumed to see what a metric shows for this long.
inline constexpr Duration kScrapeIntervalMax = 5 * kMinute;
// A total is idle from the `now` at which it has grown until a later `evaluation`. A metric that
// catches up therefore drops no series before it could be scraped.
struct CountTimes {
  WallTime evaluation;
  WallTime now;
};
// Adds the values of one interval to the totals of a metric, and drops idle series that have
// expired or whose place is needed. Sets `doubt` if a scraper may not get the exact sums.
void add_to_totals(const Samples& values, const CountTimes& times, schema::AlertLogEntry& entry,
                   std::string& doubt);
// False if add_to_totals() has nothing to do.
[[nodiscard]] bool changes_totals(const Samples& values, WallTime evaluation,
                                  const schema::AlertRuleState& state);
// Like add_to_totals(). Returns `values` with the series that got no total of their own merged into
// one, so that the result is within the limits above.
[[nodiscard]] Samples merge_overflow(Samples values, const CountTimes& times,
                                     schema::AlertLogEntry& entry, std::string& doubt);
// Ends the series and the failure, because the rule stops or its alerts get other labels.
void retire(WallTime now, schema::AlertLogEntry& entry);
// Replaces the rule of the state. The current alerts fire at the receivers that it gains, and are
// resolved at those that it loses.
void adopt_rule(const schema::AlertRule& rule, WallTime now, schema::AlertLogEntry& entry);

// Records that evaluations fail, and that they succeed again.
void note_failure(const Error& error, WallTime now, Report report, schema::AlertLogEntry& entry);
void note_recovery(WallTime now, schema::AlertLogEntry& entry);
// True if note_failure() would not change the state.
[[nodiscard]] bool has_failure(const schema::AlertRuleState& state, const Error& error,
                               WallTime now, Report report);

// Returns the alerts that were reported and have not ended, as a notification with the number 0.
[[nodiscard]] schema::AlertNotification current_alerts(const schema::AlertRuleState& state,
                                                       WallTime now);
// Returns the alerts that fired for `receiver` when notification `number` of the outbox was
// created, except those in that notification.
[[nodiscard]] std::vector<schema::AlertSeries> unchanged_alerts(const schema::AlertRuleState& state,
                                                                std::uint64_t number,
                                                                const std::string& receiver);

// The outcome of sending one notification to one receiver.
struct DeliveryResult {
  std::string rule;
  std::string receiver;
  std::uint64_t number = 0;
  // kInvalidArgument if the receiver has rejected this notification, and kOverloaded if it asks
  // for fewer requests.
  std::optional<Error> error = std::nullopt;
  // How long it occupied the receiver, if that is not all the time since it was planned.
  std::optional<Duration> held = std::nullopt;
  // The delivery has to compile patterns, and leaves the receiver to other owners meanwhile. Such
  // a result has no number, and the final one follows.
  bool steps_aside = false;
};
void note_delivery(const DeliveryResult& result, WallTime now, schema::AlertLogEntry& entry);
void drop_outbox(std::string_view reason, WallTime now, schema::AlertLogEntry& entry);

// Drops the oldest notifications beyond this number and beyond kOutboxBytesMax.
void limit_outbox(std::size_t notifications_max, WallTime now, schema::AlertLogEntry& entry);

// True if the outbox has a notification that is too old, or one for a deleted receiver.
// expire_outbox() drops them.
[[nodiscard]] bool has_expired(const schema::AlertRuleState& state, const RuleSet& rules,
                               WallTime now);
void expire_outbox(const RuleSet& rules, WallTime now, schema::AlertLogEntry& entry);

}  // namespace lignum::server::alerts
