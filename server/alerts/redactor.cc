#include "server/alerts/redactor.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "server/alerts/recent_events.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/state/meta/rule_table.h"
#include "storage/query/json_normalization.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

// True if `value` ends with a beginning of `text`, apart from up to `ending_bytes` other bytes.
bool ends_within(std::string_view value, std::string_view text, std::size_t ending_bytes) {
  // A shorter beginning could be there by chance.
  constexpr std::size_t kBeginningBytesMin = 8;
  const std::size_t end = value.size() - std::min(value.size(), ending_bytes);
  const std::string_view beginning = text.substr(0, kBeginningBytesMin);
  for (std::size_t at = value.find(beginning); at != std::string_view::npos;
       at = value.find(beginning, at + 1)) {
    if (text.starts_with(value.substr(at, end - std::min(at, end)))) return true;
  }
  return false;
}

// True if `value` may have been cut, and the cut has left the beginning of `text`.
bool is_cut_within(std::string_view value, std::string_view text) {
  // A cut may split a character or move to its boundary, and may be followed by a hash.
  constexpr std::size_t kEndingBytesMax = 24;
  // LogQL quotes 100 bytes of a value in __error_details__, and release 1.0 stored that as an
  // error.
  const std::size_t quote_end = value.rfind("...\" is not ");
  if (quote_end != std::string_view::npos &&
      ends_within(value.substr(0, quote_end), text, kEndingBytesMax)) {
    return true;
  }
  return value.size() + kEndingBytesMax >= kLabelValueBytesMax &&
         ends_within(value, text, kEndingBytesMax);
}

// Undoes what visible() does to color codes.
std::string with_escape_characters(std::string value) {
  constexpr std::string_view kShown = "\\x1b";
  for (std::size_t at = value.find(kShown); at != std::string::npos; at = value.find(kShown, at)) {
    value.replace(at, kShown.size(), "\x1b");
  }
  return value;
}

// Returns `text` as it appears within the name of a label, or unchanged if too little would remain.
std::string within_label_name(const std::string& text) {
  const std::string name = query::label_name("_" + text).substr(1);
  const auto kept = std::ranges::count_if(name, [](char c) { return c != '_'; });
  return std::cmp_less(kept, Redactor::kTextBytesMin) ? text : name;
}

// Returns false if a series with a placeholder can be removed at once. An alert stays until the
// next evaluation resolves it, so that receivers learn of its end.
bool prepare_end(const schema::AlertQuery& query, schema::AlertSeries& series) {
  constexpr std::int64_t kLongAgoUs = 1;
  if (watches_sources(query)) {
    // No record has the placeholder, so it would otherwise count as a silent source for days.
    series.set_pending_us(kLongAgoUs);
    series.clear_kept_us();
    return series.firing_us() != 0;
  }
  if (query.keep_firing_for_ms() != 0) series.set_kept_us(kLongAgoUs);
  return !query.metric();
}

// `message` is a state or a notification.
void collect_placeholders(const auto& message, std::set<std::string>& taken) {
  for (const schema::AlertSeries& series : message.series()) {
    for (const schema::AlertLabel& label : series.labels()) {
      if (label.name().contains("erased_")) taken.insert(label.name());
      if (label.value().starts_with("[erased ")) taken.insert(query::label_name(label.value()));
    }
  }
}

}  // namespace

Redactor::Redactor(std::string text, const RuleSet& rules)
    : text_(std::move(text)), visible_(visible(text_)), in_name_(within_label_name(text_)) {
  for (const auto& [name, rule] : rules.rules) {
    schema::AlertRule copy = *rule;
    if (redact_rule(copy) > 0) defining_rules_.insert(name);
  }
}

bool Redactor::is_in(std::string_view value) const {
  return value.contains(visible_) || query::contains_in_any_form(value, text_) ||
         (value.contains('\\') &&
          query::contains_in_any_form(with_escape_characters(std::string(value)), text_)) ||
         is_cut_within(value, visible_);
}

std::string Redactor::placeholder_for(const std::string& value) {
  std::string& placeholder = placeholders_[value];
  while (placeholder.empty() || taken_.contains(query::label_name(placeholder))) {
    placeholder = fmt::format("[erased {}]", ++last_number_);
  }
  return placeholder;
}

int Redactor::redact_value(std::string& value) {
  if (!is_in(value)) return 0;
  value = placeholder_for(value);
  return 1;
}

int Redactor::redact_labels(LabelList& labels) {
  int replaced = 0;
  for (schema::AlertLabel& label : labels) {
    // A pair of logfmt is one text in its record, and a history shows a label the same way.
    if (is_in(label.value()) ||
        (text_.contains('=') && is_in(label.name() + "=" + label.value()))) {
      label.set_value(placeholder_for(label.value()));
      ++replaced;
    }
    // The parsers of LogQL take the names of labels from records too.
    if (!label.name().contains(in_name_)) continue;
    label.set_name(query::label_name(placeholder_for(label.name())));
    ++replaced;
  }
  return replaced;
}

int Redactor::redact_rule(schema::AlertRule& rule) {
  if (defining_rules_.contains(rule.name())) return 0;
  int replaced = redact_value(*rule.mutable_query()->mutable_text());
  replaced += redact_labels(*rule.mutable_labels());
  return replaced + redact_labels(*rule.mutable_annotations());
}

int Redactor::redact_series(schema::AlertRuleState& state) {
  int replaced = 0;
  auto& all = *state.mutable_series();
  for (auto at = all.begin(); at != all.end();) {
    const int values = redact_labels(*at->mutable_labels());
    replaced += values;
    at = values > 0 && !prepare_end(state.rule().query(), *at) ? all.erase(at) : at + 1;
  }
  if (replaced == 0 || state.rule().query().metric()) return replaced;
  std::map<Labels, schema::AlertSeries> sorted;
  for (schema::AlertSeries& series : all) sorted[decode_labels(series.labels())].Swap(&series);
  all.Clear();
  for (auto& [labels, series] : sorted) all.Add()->Swap(&series);
  return replaced;
}

bool Redactor::redact(schema::AlertLogEntry& entry) {
  schema::AlertRuleState& state = *entry.mutable_state();
  placeholders_.clear();
  last_number_ = 0;
  taken_.clear();
  collect_placeholders(state, taken_);
  for (const schema::AlertNotification& each : state.outbox()) collect_placeholders(each, taken_);
  int replaced = redact_series(state);
  replaced += redact_rule(*state.mutable_rule());
  replaced += redact_value(*state.mutable_error());
  for (schema::AlertNotification& notification : *state.mutable_outbox()) {
    replaced += redact_rule(*notification.mutable_rule());
    for (schema::AlertSeries& series : *notification.mutable_series()) {
      replaced += redact_labels(*series.mutable_labels());
      replaced += redact_value(*series.mutable_error());
    }
  }
  const auto redact_event = [this](schema::AlertEvent& event) {
    const int labels = redact_labels(*event.mutable_labels());
    return labels + redact_value(*event.mutable_message());
  };
  for (schema::AlertEvent& event : *entry.mutable_events()) replaced += redact_event(event);
  // The history loses the events that contain the text, and so does its copy in the state.
  schema::AlertRecentEvents recent = recent_events_of(state);
  auto& events = *recent.mutable_events();
  for (auto at = events.begin(); at != events.end();) {
    const int values = redact_event(*at);
    replaced += values;
    at = values > 0 ? events.erase(at) : at + 1;
  }
  state.set_recent_events(recent.SerializeAsString());
  return replaced > 0;
}

}  // namespace lignum::server::alerts
