#include "server/alerts/rule_state.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/state/meta/rule_table.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

using Event = schema::AlertEvent;
using SeriesByLabels = std::map<Labels, schema::AlertSeries>;

std::string printable(std::string_view message) {
  constexpr std::size_t kMessageBytesMax = 512;
  return visible(message.substr(0, utf8_boundary(message, kMessageBytesMax)));
}

std::string error_text(const Error& error) {
  return error.message().empty() ? error.describe() : printable(error.message());
}

Labels overflow_labels() { return {{"overflow", "true"}}; }

std::size_t label_bytes(const Labels& labels) {
  constexpr std::size_t kFramingBytes = 10;
  std::size_t bytes = 0;
  for (const auto& [name, value] : labels) bytes += name.size() + value.size() + kFramingBytes;
  return bytes;
}

SeriesByLabels take_series(schema::AlertRuleState& state) {
  SeriesByLabels all;
  for (schema::AlertSeries& series : *state.mutable_series()) {
    all[decode_labels(series.labels())].Swap(&series);
  }
  state.clear_series();
  return all;
}

bool can_add(double total, double value) { return value >= 0 && std::isfinite(total + value); }

bool is_expired(const schema::AlertSeries& total, const schema::AlertRule& rule, WallTime time) {
  return rule.expire_ms() > 0 && !total.labels().empty() &&
         time - wall_time(total.updated_us()) >= rule.expire_ms() * kMillisecond;
}

// The series of a metric, while the values of one interval are added.
class Totals {
 public:
  // Takes the series of `state` that have not expired.
  Totals(schema::AlertRuleState& state, const Samples& values, const CountTimes& times)
      : times_(times) {
    // A series that only pauses for an interval or two keeps its place.
    const Duration idle_min = 3 * interval_of(state.rule().query());
    for (auto& [labels, total] : take_series(state)) {
      if (total.updated_us() == 0) total.set_updated_us(to_micros(times.now));
      const auto value = values.find(labels);
      const bool grows = value != values.end() && value->second > 0;
      if (!grows && is_expired(total, state.rule(), times.evaluation)) continue;
      const WallTime updated = wall_time(total.updated_us());
      const auto added = series_.emplace(labels, std::move(total)).first;
      if (labels == overflow_) continue;
      bytes_ += label_bytes(labels);
      if (value == values.end() && times.evaluation - updated >= idle_min)
        idle_.emplace(updated, added);
    }
  }

  // Returns the series for the overflow if there is no room.
  schema::AlertSeries& find_or_add(const Labels& labels, std::string& doubt) {
    const bool fits = labels == overflow_ || series_.contains(labels) || reserve(labels, doubt);
    const auto [total, is_new] = series_.try_emplace(fits ? labels : overflow_);
    if (is_new) {
      encode_labels(total->first, *total->second.mutable_labels());
      total->second.set_updated_us(to_micros(times_.now));
    }
    return total->second;
  }

  void move_to(schema::AlertRuleState& state) {
    for (auto& [labels, total] : series_) state.add_series()->Swap(&total);
  }

 private:
  bool reserve(const Labels& labels, std::string& doubt) {
    while (series_.size() - series_.count(overflow_) >= kSeriesMax ||
           bytes_ + label_bytes(labels) > kSeriesLabelBytesMax) {
      if (idle_.empty()) {
        doubt =
            "the metric has too many series, and adds new ones to overflow=\"true\"; group by "
            "fewer fields";
        return false;
      }
      const auto oldest = idle_.extract(idle_.begin());
      if (times_.evaluation - oldest.key() < kScrapeIntervalMax) {
        doubt =
            "the metric has too many series, and has dropped idle ones that may not have been "
            "scraped yet; group by fewer fields, or set --expires";
      }
      bytes_ -= label_bytes(oldest.mapped()->first);
      series_.erase(oldest.mapped());
    }
    bytes_ += label_bytes(labels);
    return true;
  }

  const CountTimes times_;
  const Labels overflow_ = overflow_labels();
  SeriesByLabels series_;
  std::size_t bytes_ = 0;
  // The series that may be dropped, by the time at which they have last grown.
  std::multimap<WallTime, SeriesByLabels::iterator> idle_;
};

void add_series_event(Event::Kind kind, WallTime time, const schema::AlertSeries& series,
                      schema::AlertLogEntry& entry) {
  add_event(kind, time, {}, entry);
  Event& event = *entry.mutable_events()->rbegin();
  *event.mutable_labels() = series.labels();
  event.set_value(series.value());
}

// Identifies an alert of a rule. Its failure has no labels, and neither may one of its series.
using AlertKey = std::pair<bool, Labels>;
AlertKey key_of(const schema::AlertSeries& alert) {
  return {alert.error().empty(), decode_labels(alert.labels())};
}

// `message` is a rule or a notification.
bool is_for(const auto& message, const std::string& receiver) {
  return std::ranges::count(message.receivers(), receiver) > 0;
}

void note_dropped(const schema::AlertNotification& notification, std::string_view reason,
                  WallTime now, schema::AlertLogEntry& entry) {
  add_event(Event::DROPPED, now,
            fmt::format("{}: {}", fmt::join(notification.receivers(), ","), reason), entry);
}

// Adds the changes of `dropped` to `next`, unless that has a newer one for the same alert. A lost
// resolution would leave an incident open forever.
void carry_over(const schema::AlertNotification& dropped, schema::AlertNotification& next) {
  const bool continues =
      dropped.rule().owner() == next.rule().owner() &&
      decode_labels(dropped.rule().labels()) == decode_labels(next.rule().labels()) &&
      std::ranges::all_of(dropped.receivers(),
                          [&next](const std::string& name) { return is_for(next, name); });
  if (!continues) return;
  std::set<AlertKey> newer;
  for (const schema::AlertSeries& series : next.series()) newer.insert(key_of(series));
  std::size_t bytes = next.ByteSizeLong();
  for (const schema::AlertSeries& series : dropped.series()) {
    if (newer.contains(key_of(series))) continue;
    bytes += series.ByteSizeLong();
    if (bytes <= kOutboxBytesMax / 2 || !series.error().empty()) *next.add_series() = series;
  }
}

// A rule's series and its failure are separate groups, so a notification about one does not make
// up for a rejected one about the other. Changes of the same group are left behind, because they
// could get `next` rejected too.
void carry_over_other_group(const schema::AlertNotification& rejected,
                            schema::AlertNotification& next) {
  std::set<bool> groups;
  for (const schema::AlertSeries& series : next.series()) groups.insert(series.error().empty());
  schema::AlertNotification other;
  *other.mutable_rule() = rejected.rule();
  for (const schema::AlertSeries& series : rejected.series()) {
    if (!groups.contains(series.error().empty())) *other.add_series() = series;
  }
  carry_over(other, next);
}

// Adds `notification` to the outbox, unless it has no series or no receivers.
void enqueue(schema::AlertNotification notification, WallTime now, schema::AlertLogEntry& entry) {
  if (notification.series().empty() || notification.receivers().empty()) return;
  schema::AlertRuleState& state = *entry.mutable_state();
  state.set_notifications(state.notifications() + 1);
  notification.set_number(state.notifications());
  state.mutable_outbox()->Add(std::move(notification));
  limit_outbox(kOutboxNotificationsMax, now, entry);
}

schema::AlertNotification empty_notification(const schema::AlertRuleState& state, WallTime time) {
  schema::AlertNotification notification;
  notification.set_time_us(to_micros(time));
  *notification.mutable_rule() = state.rule();
  *notification.mutable_receivers() = state.rule().receivers();
  return notification;
}

schema::AlertSeries failure_alert(const schema::AlertRuleState& state) {
  schema::AlertSeries alert;
  alert.set_error(state.error());
  alert.set_firing_us(state.failing_us());
  return alert;
}

void add_resolved(schema::AlertSeries series, WallTime time,
                  schema::AlertNotification& notification) {
  // The clocks of two leaders may differ, and Alertmanager refuses an end before the start.
  series.set_resolved_us(std::max(to_micros(time), series.firing_us()));
  *notification.add_series() = std::move(series);
}

void end_series(const SeriesByLabels& ended, WallTime time, schema::AlertNotification& notification,
                schema::AlertLogEntry& entry) {
  for (const auto& [labels, series] : ended) {
    if (series.pending_us() == 0) continue;
    add_series_event(series.firing_us() == 0 ? Event::CLEARED : Event::RESOLVED, time, series,
                     entry);
    if (series.notified()) add_resolved(series, time, notification);
  }
}

// Applies one evaluation to a known series. Returns true if it is pending or firing afterwards.
bool stays_active(const schema::AlertQuery& query, bool holds, WallTime time,
                  schema::AlertSeries& series) {
  if (!holds) {
    if (series.firing_us() == 0 || query.keep_firing_for_ms() == 0) return false;
    if (series.kept_us() == 0) series.set_kept_us(to_micros(time));
    return time - wall_time(series.kept_us()) < query.keep_firing_for_ms() * kMillisecond;
  }
  // A source that has had records meanwhile begins a new silence.
  if (watches_sources(query) && series.kept_us() != 0) series.set_pending_us(to_micros(time));
  series.clear_kept_us();
  return !watches_sources(query) || series.pending_us() == 0 ||
         time - wall_time(series.pending_us()) < query.forget_after_ms() * kMillisecond;
}

// Updates the values of `all`, and removes and returns the series that end at this evaluation.
SeriesByLabels take_ended(const schema::AlertQuery& query, const Samples& active, WallTime time,
                          SeriesByLabels& all) {
  const bool of_sources = watches_sources(query);
  SeriesByLabels ended;
  for (auto at = all.begin(); at != all.end();) {
    const auto current = at++;
    auto& [labels, series] = *current;
    const auto sample = active.find(labels);
    const bool is_listed = sample != active.end();
    if (is_listed || of_sources) series.set_value(is_listed ? sample->second : 0);
    if (stays_active(query, is_listed != of_sources, time, series)) continue;
    if (is_listed) {
      // A source with records keeps its place.
      ended[labels] = series;
      series.clear_pending_us();
      series.clear_firing_us();
      series.clear_kept_us();
      series.clear_notified();
    } else {
      ended.insert(all.extract(current));
    }
  }
  return ended;
}

// Adds the series of `active` that `all` lacks, as far as they fit.
Result<void> add_new_series(const Samples& active, SeriesByLabels& all) {
  std::size_t bytes = 0;
  for (const auto& [labels, series] : all) bytes += label_bytes(labels);
  for (const auto& [labels, value] : active) {
    if (all.contains(labels)) continue;
    bytes += label_bytes(labels);
    if (all.size() >= kSeriesMax || bytes > kSeriesLabelBytesMax) {
      return fail(
          Errc::kTooLarge,
          fmt::format("new series are ignored, because a rule has at most {} with {} of labels; "
                      "group by fewer fields, or shorten --forget-after or --keep-firing-for",
                      kSeriesMax, human_bytes(kSeriesLabelBytesMax)));
    }
    encode_labels(labels, *all[labels].mutable_labels());
    all[labels].set_value(value);
  }
  return {};
}

// Resolves the current alerts at the receivers that `next` no longer notifies.
void resolve_at_lost_receivers(const schema::AlertRule& next, WallTime now,
                               schema::AlertLogEntry& entry) {
  schema::AlertNotification notification = current_alerts(entry.state(), now);
  for (const schema::AlertSeries& series : std::exchange(*notification.mutable_series(), {})) {
    add_resolved(series, now, notification);
  }
  for (const std::string& receiver : notification.rule().receivers()) {
    if (!is_for(next, receiver)) notification.add_receivers(receiver);
  }
  enqueue(std::move(notification), now, entry);
}

std::string describe_change(const schema::AlertRule& before, const schema::AlertRule& after) {
  if (before.created_us() != after.created_us()) return "created";
  if (before.paused() != after.paused()) return after.paused() ? "paused" : "resumed";
  if (before.muted_until_us() == after.muted_until_us()) return "changed";
  if (after.muted_until_us() == 0) return "unmuted";
  return "muted until " + rfc3339(wall_time(after.muted_until_us()), Zone::kUtc);
}

bool is_too_old(const schema::AlertNotification& notification, WallTime now) {
  return now - wall_time(notification.time_us()) > kNotificationAgeMax;
}

void erase_finished(schema::AlertRuleState& state) {
  auto& outbox = *state.mutable_outbox();
  for (auto at = outbox.begin(); at != outbox.end();) {
    at = at->receivers().empty() ? outbox.erase(at) : at + 1;
  }
}

}  // namespace

Labels decode_labels(const LabelList& list) {
  Labels labels;
  for (const schema::AlertLabel& label : list) labels.emplace_back(label.name(), label.value());
  return labels;
}

void encode_labels(const Labels& labels, LabelList& list) {
  list.Clear();
  for (const auto& [name, value] : labels) {
    schema::AlertLabel& label = *list.Add();
    label.set_name(name);
    label.set_value(value);
  }
}

void add_event(Event::Kind kind, WallTime time, std::string_view message,
               schema::AlertLogEntry& entry) {
  Event& event = *entry.add_events();
  event.set_kind(kind);
  event.set_time_us(to_micros(time));
  event.set_message(printable(message));
}

Result<void> check_series(const Samples& active) {
  std::size_t bytes = 0;
  for (const auto& [labels, value] : active) bytes += label_bytes(labels);
  if (active.size() <= kSeriesMax && bytes <= kSeriesLabelBytesMax) return {};
  return fail(Errc::kTooLarge,
              fmt::format("the condition holds for {} series with {} of labels, but a rule has "
                          "at most {} with {}; group by fewer fields",
                          active.size(), human_bytes(bytes), kSeriesMax,
                          human_bytes(kSeriesLabelBytesMax)));
}

Result<void> advance_series(WallTime time, const Samples& active, Report report,
                            schema::AlertLogEntry& entry) {
  schema::AlertRuleState& state = *entry.mutable_state();
  if (active.empty() && state.series().empty()) return {};
  TRY(check_series(active));
  const schema::AlertQuery& query = state.rule().query();
  const Duration pending_for = query.for_ms() * kMillisecond;
  schema::AlertNotification notification = empty_notification(state, time);
  SeriesByLabels all = take_series(state);
  // The known series advance even if the new ones do not fit, or they would never make room.
  const SeriesByLabels ended = take_ended(query, active, time, all);
  Result<void> added = add_new_series(active, all);
  for (auto& [labels, taken] : all) {
    schema::AlertSeries& series = *state.add_series();
    series.Swap(&taken);
    const bool begins = series.pending_us() == 0;
    if (begins && watches_sources(query) && active.contains(labels)) continue;
    if (begins) series.set_pending_us(to_micros(time));
    if (series.firing_us() == 0 && time - wall_time(series.pending_us()) >= pending_for) {
      series.set_firing_us(to_micros(time));
      add_series_event(Event::FIRING, time, series, entry);
    } else if (begins) {
      add_series_event(Event::PENDING, time, series, entry);
    }
    if (series.firing_us() == 0 || series.notified() || report == Report::kLater) continue;
    series.set_notified(true);
    *notification.add_series() = series;
  }
  end_series(ended, time, notification, entry);
  enqueue(std::move(notification), time, entry);
  return added;
}

Samples keep_firing(Samples active, bool is_absence, const schema::AlertRuleState& state) {
  const bool of_sources = watches_sources(state.rule().query());
  if (is_absence && !of_sources) active.clear();
  for (const schema::AlertSeries& series : state.series()) {
    // A source that does not fire yet may have written the missing records.
    if ((series.firing_us() != 0) == of_sources) continue;
    active.try_emplace(decode_labels(series.labels()), series.value());
  }
  return active;
}

Duration interval_of(const schema::AlertQuery& query) {
  return query.every_ms() == 0 ? kMinute : query.every_ms() * kMillisecond;
}

void add_to_totals(const Samples& values, const CountTimes& times, schema::AlertLogEntry& entry,
                   std::string& doubt) {
  Totals totals(*entry.mutable_state(), values, times);
  for (const auto& [labels, value] : values) {
    schema::AlertSeries& total = totals.find_or_add(labels, doubt);
    if (!can_add(total.value(), value)) {
      doubt =
          "the sum of an interval was negative or too large, and was ignored because a counter "
          "only grows; exclude such values in the query";
    } else if (value > 0) {
      total.set_value(total.value() + value);
      total.set_updated_us(to_micros(times.now));
    }
  }
  totals.move_to(*entry.mutable_state());
}

bool changes_totals(const Samples& values, WallTime evaluation,
                    const schema::AlertRuleState& state) {
  const auto counts = [&](const auto& each) { return each.second != 0 || state.series().empty(); };
  const auto expires = [&](const auto& each) { return is_expired(each, state.rule(), evaluation); };
  return std::ranges::any_of(values, counts) || std::ranges::any_of(state.series(), expires);
}

Samples merge_overflow(Samples values, const CountTimes& times, schema::AlertLogEntry& entry,
                       std::string& doubt) {
  if (values.empty()) return values;
  add_to_totals(values, times, entry, doubt);
  Samples merged;
  for (const schema::AlertSeries& total : entry.state().series()) {
    merged.insert(values.extract(decode_labels(total.labels())));
  }
  if (values.empty()) return merged;
  double& overflow = merged[overflow_labels()];
  for (const auto& [labels, value] : values) {
    if (can_add(overflow, value)) overflow += value;
  }
  return merged;
}

void retire(WallTime now, schema::AlertLogEntry& entry) {
  schema::AlertRuleState& state = *entry.mutable_state();
  schema::AlertNotification notification = empty_notification(state, now);
  const SeriesByLabels ended = take_series(state);
  if (!state.rule().query().metric()) end_series(ended, now, notification, entry);
  if (state.failure_notified()) add_resolved(failure_alert(state), now, notification);
  enqueue(std::move(notification), now, entry);
  state.clear_error();
  state.clear_failure_notified();
  state.clear_late();
}

void adopt_rule(const schema::AlertRule& rule, WallTime now, schema::AlertLogEntry& entry) {
  resolve_at_lost_receivers(rule, now, entry);
  schema::AlertRuleState& state = *entry.mutable_state();
  const schema::AlertRule before = std::exchange(*state.mutable_rule(), rule);
  add_event(Event::CHANGED, wall_time(rule.changed_us()), describe_change(before, rule), entry);
  state.clear_removed();
  if (before.created_us() != rule.created_us()) state.clear_evaluated_us();
  schema::AlertNotification notification = current_alerts(state, now);
  for (const std::string& receiver : rule.receivers()) {
    if (!is_for(before, receiver)) notification.add_receivers(receiver);
  }
  enqueue(std::move(notification), now, entry);
}

void note_failure(const Error& error, WallTime now, Report report, schema::AlertLogEntry& entry) {
  schema::AlertRuleState& state = *entry.mutable_state();
  if (state.error().empty()) {
    state.set_failing_us(to_micros(now));
    add_event(Event::FAILING, now, error.message(), entry);
  }
  // After the clock was set back, the failure would otherwise not be reported for as long.
  state.set_failing_us(std::min(state.failing_us(), to_micros(now)));
  state.set_error(error_text(error));
  if (state.failure_notified() || report == Report::kLater) return;
  state.set_failure_notified(true);
  schema::AlertNotification notification = empty_notification(state, now);
  *notification.add_series() = failure_alert(state);
  enqueue(std::move(notification), now, entry);
}

bool has_failure(const schema::AlertRuleState& state, const Error& error, WallTime now,
                 Report report) {
  return state.error() == error_text(error) && state.failing_us() <= to_micros(now) &&
         (state.failure_notified() || report == Report::kLater);
}

void note_recovery(WallTime now, schema::AlertLogEntry& entry) {
  schema::AlertRuleState& state = *entry.mutable_state();
  if (state.error().empty()) return;
  add_event(Event::RECOVERED, now, {}, entry);
  schema::AlertNotification notification = empty_notification(state, now);
  if (state.failure_notified()) add_resolved(failure_alert(state), now, notification);
  enqueue(std::move(notification), now, entry);
  state.clear_error();
  state.clear_failure_notified();
}

schema::AlertNotification current_alerts(const schema::AlertRuleState& state, WallTime now) {
  schema::AlertNotification notification = empty_notification(state, now);
  notification.clear_receivers();
  for (const schema::AlertSeries& series : state.series()) {
    if (series.notified()) *notification.add_series() = series;
  }
  if (state.failure_notified()) *notification.add_series() = failure_alert(state);
  return notification;
}

std::vector<schema::AlertSeries> unchanged_alerts(const schema::AlertRuleState& state,
                                                  std::uint64_t number,
                                                  const std::string& receiver) {
  const schema::AlertNotification current = current_alerts(state, {});
  std::map<AlertKey, const schema::AlertSeries*> firing;
  if (is_for(state.rule(), receiver)) {
    for (const schema::AlertSeries& series : current.series()) firing[key_of(series)] = &series;
  }
  // The outbox stores only changes, so undo them, newest first.
  const auto& outbox = state.outbox();
  for (auto at = outbox.rbegin(); at != outbox.rend() && at->number() >= number; ++at) {
    if (!is_for(*at, receiver)) continue;
    for (const schema::AlertSeries& series : at->series()) {
      if (series.resolved_us() != 0 && at->number() > number) {
        firing[key_of(series)] = &series;
      } else {
        firing.erase(key_of(series));
      }
    }
  }
  std::vector<schema::AlertSeries> alerts;
  alerts.reserve(firing.size());
  for (const auto& [key, series] : firing) alerts.emplace_back(*series).clear_resolved_us();
  return alerts;
}

void note_delivery(const DeliveryResult& result, WallTime now, schema::AlertLogEntry& entry) {
  auto& outbox = *entry.mutable_state()->mutable_outbox();
  const auto notification =
      std::ranges::find(outbox, result.number, &schema::AlertNotification::number);
  if (notification == outbox.end()) return;
  auto& waiting = *notification->mutable_receivers();
  const auto receiver = std::ranges::find(waiting, result.receiver);
  if (receiver == waiting.end()) return;
  const std::string message =
      result.receiver + (result.error ? ": " + result.error->message() : std::string());
  // A notification that is rejected again must not block the next one, but nothing would make up
  // for the last.
  const bool is_retry = std::ranges::count(notification->failed(), result.receiver) > 0;
  const auto next = std::find_if(notification + 1, outbox.end(),
                                 [&](const auto& each) { return is_for(each, result.receiver); });
  if (!result.error ||
      (result.error->code() == Errc::kInvalidArgument && is_retry && next != outbox.end())) {
    if (result.error) carry_over_other_group(*notification, *next);
    add_event(result.error ? Event::DROPPED : Event::DELIVERED, now, message, entry);
    waiting.erase(receiver);
    erase_finished(*entry.mutable_state());
    if (result.error) limit_outbox(kOutboxNotificationsMax, now, entry);
  } else if (!is_retry) {
    add_event(Event::DELIVERY_FAILED, now, message, entry);
    notification->add_failed(result.receiver);
  }
}

void drop_outbox(std::string_view reason, WallTime now, schema::AlertLogEntry& entry) {
  for (const auto& notification : entry.state().outbox())
    note_dropped(notification, reason, now, entry);
  entry.mutable_state()->clear_outbox();
}

void limit_outbox(std::size_t notifications_max, WallTime now, schema::AlertLogEntry& entry) {
  auto& outbox = *entry.mutable_state()->mutable_outbox();
  std::size_t bytes = 0;
  for (const schema::AlertNotification& each : outbox) bytes += each.ByteSizeLong();
  while (outbox.size() > 1 &&
         (bytes > kOutboxBytesMax || std::cmp_greater(outbox.size(), notifications_max))) {
    bytes -= outbox[0].ByteSizeLong() + outbox[1].ByteSizeLong();
    carry_over(outbox[0], outbox[1]);
    bytes += outbox[1].ByteSizeLong();
    note_dropped(*outbox.begin(), "too many notifications are waiting", now, entry);
    outbox.erase(outbox.begin());
  }
}

bool has_expired(const schema::AlertRuleState& state, const RuleSet& rules, WallTime now) {
  return std::ranges::any_of(state.outbox(), [&](const schema::AlertNotification& notification) {
    return is_too_old(notification, now) ||
           std::ranges::any_of(notification.receivers(), [&rules](const std::string& receiver) {
             return !rules.receivers.contains(receiver);
           });
  });
}

void expire_outbox(const RuleSet& rules, WallTime now, schema::AlertLogEntry& entry) {
  for (schema::AlertNotification& notification : *entry.mutable_state()->mutable_outbox()) {
    auto& waiting = *notification.mutable_receivers();
    if (is_too_old(notification, now)) {
      note_dropped(notification, "not delivered within 24h", now, entry);
      waiting.Clear();
    }
    for (auto at = waiting.begin(); at != waiting.end();) {
      const bool exists = rules.receivers.contains(*at);
      if (!exists) add_event(Event::DROPPED, now, *at + ": the receiver was deleted", entry);
      at = exists ? at + 1 : waiting.erase(at);
    }
  }
  erase_finished(*entry.mutable_state());
}

}  // namespace lignum::server::alerts
