#include "server/alerts/redaction.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/state/meta/rule_table.h"
#include "storage/query/json_normalization.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

// True if `value` is long enough to have been cut, and the cut has left the beginning of `text`.
bool is_cut_within(std::string_view value, std::string_view text) {
  // A cut is moved to the boundary of a character, and may be followed by a hash.
  constexpr std::size_t kEndingBytesMax = 24;
  // A shorter beginning could be there by chance.
  constexpr std::size_t kBeginningBytesMin = 8;
  if (value.size() + kEndingBytesMax < kLabelValueBytesMax) return false;
  const std::size_t end = value.size() - kEndingBytesMax;
  const std::string_view beginning = text.substr(0, kBeginningBytesMin);
  for (std::size_t at = value.find(beginning); at != std::string_view::npos;
       at = value.find(beginning, at + 1)) {
    if (text.starts_with(value.substr(at, end - std::min(at, end)))) return true;
  }
  return false;
}

}  // namespace

Redactor::Redactor(std::string text, const RuleSet& rules)
    : text_(std::move(text)), visible_(visible(text_)) {
  for (const auto& [name, rule] : rules.rules) {
    schema::AlertRule copy = *rule;
    if (redact_rule(copy) > 0) defining_rules_.insert(name);
  }
}

bool Redactor::is_in(std::string_view value) const {
  std::string buffer;
  return value.contains(text_) || value.contains(visible_) ||
         query::unescaped(value, buffer).contains(text_) || is_cut_within(value, visible_);
}

int Redactor::redact_value(std::string& value) {
  if (!is_in(value)) return 0;
  const std::size_t number = numbers_.try_emplace(value, numbers_.size() + 1).first->second;
  value = fmt::format("[erased {}]", number);
  return 1;
}

int Redactor::redact_labels(LabelList& labels) {
  int replaced = 0;
  for (schema::AlertLabel& label : labels) {
    replaced += redact_value(*label.mutable_value());
    // The parsers of LogQL take the names of labels from records too.
    if (redact_value(*label.mutable_name()) == 0) continue;
    label.set_name(query::label_name(label.name()));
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
    // An alert stays until the next evaluation resolves it, so that receivers learn of its end.
    at = values > 0 && state.rule().query().metric() ? all.erase(at) : at + 1;
  }
  if (replaced == 0 || state.rule().query().metric()) return replaced;
  std::map<Labels, schema::AlertSeries> sorted;
  for (schema::AlertSeries& series : all) sorted[decode_labels(series.labels())].Swap(&series);
  all.Clear();
  for (auto& [labels, series] : sorted) all.Add()->Swap(&series);
  return replaced;
}

bool Redactor::redact(schema::AlertLogEntry& entry) {
  numbers_.clear();
  schema::AlertRuleState& state = *entry.mutable_state();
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
  for (schema::AlertEvent& event : *entry.mutable_events()) {
    replaced += redact_labels(*event.mutable_labels());
    replaced += redact_value(*event.mutable_message());
  }
  return replaced > 0;
}

}  // namespace lignum::server::alerts
