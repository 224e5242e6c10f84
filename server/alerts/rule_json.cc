#include "server/alerts/rule_json.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <google/protobuf/repeated_ptr_field.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/backtest.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/notification_format.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/sample_lines.h"
#include "server/process/outbound_http.h"
#include "server/state/meta/rule_table.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

namespace json = boost::json;

using Query = schema::AlertQuery;
using TextList = google::protobuf::RepeatedPtrField<std::string>;

// ---------------------------------------------------------------- reading

constexpr std::array<std::string_view, 3> kConditionMembers = {"above", "below", "absent"};
constexpr std::array<std::string_view, 11> kAlertOnlyMembers = {
    "logql",  "window",      "above",   "below",           "absent",      "for",
    "labels", "annotations", "samples", "keep_firing_for", "forget_after"};
constexpr std::array<std::string_view, 6> kDurationMembers = {
    "window", "for", "every", "max_delay", "keep_firing_for", "forget_after"};

std::unexpected<Error> expected_json(std::string_view what) {
  return fail(Errc::kInvalidArgument, fmt::format("expected {}", what));
}

Result<json::object> parse_document(std::string_view document) {
  if (document.size() > kRuleJsonBytesMax) {
    return fail(Errc::kTooLarge, fmt::format("the JSON of a rule or a receiver is limited to {}",
                                             human_bytes(kRuleJsonBytesMax)));
  }
  boost::system::error_code error;
  json::value parsed = json::parse({document.data(), document.size()}, error);
  if (!error && parsed.is_object()) return std::move(parsed.get_object());
  return fail(Errc::kInvalidArgument, "the body must be a JSON object; see docs/alerts.md");
}

// Null is an empty text.
Result<std::string> text_in(const json::value& value) {
  if (value.is_null()) return std::string();
  if (!value.is_string()) return expected_json("a string");
  return std::string(value.get_string().data(), value.get_string().size());
}

Result<void> read_texts(const json::value& value, TextList& out) {
  out.Clear();
  if (value.is_null()) return {};
  if (!value.is_array()) return expected_json("an array of names");
  for (const json::value& element : value.get_array()) {
    TRY_ASSIGN(text, text_in(element));
    if (std::ranges::count(out, text) == 0) out.Add(std::move(text));
  }
  return {};
}

// The range of a LogQL query, such as [5m], would make it pass for a pattern. This is not checked
// by RulePlan, so that a stored rule keeps running on its other patterns.
Result<void> read_rule_streams(const json::value& value, Query& query) {
  TRY(read_texts(value, *query.mutable_streams()));
  const auto is_allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           std::string_view("._-*?[]!^:\\").contains(c);
  };
  for (const std::string& name : query.streams()) {
    if (std::ranges::all_of(name, is_allowed)) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("expected names or patterns of streams, such as shop-*{}",
                            query.metric() ? "" : "; pass a LogQL query with --logql"));
  }
  return {};
}

// Null is 0, and "forever" is -1.
Result<std::int64_t> milliseconds_in(const json::value& value, std::string_view member) {
  if (value.is_null()) return 0;
  if (!value.is_string()) return expected_json("a duration, such as \"5m\"");
  TRY_ASSIGN(text, text_in(value));
  if (member == "max_delay" && text == "forever") return -1;
  TRY_ASSIGN(duration, parse_duration(text));
  const Duration least = member.ends_with("for") ? Duration::zero() : kSecond;
  if (duration >= least && duration <= 365 * kDay) return to_millis(duration);
  return fail(Errc::kInvalidArgument, fmt::format("must be from {}s to 365d", least / kSecond));
}

Result<void> read_templates(const json::value& value, bool may_read_value, LabelList& out) {
  Labels labels;
  if (!value.is_null() && !value.is_object()) return expected_json("an object of strings");
  for (const auto& member : value.is_null() ? json::object() : value.get_object()) {
    const std::string name(member.key());
    if (query::label_name(name) != name || name == kRuleLabel) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is reserved, or has other characters than letters, digits and "
                              "'_'",
                              visible(name)));
    }
    TRY_ASSIGN(text, text_in(member.value()));
    labels.emplace_back(name, std::move(text));
  }
  std::ranges::sort(labels);
  encode_labels(labels, out);
  return AlertTemplates::check(out, may_read_value);
}

Result<void> read_samples(const json::value& value, schema::AlertRule& rule) {
  boost::system::error_code error;
  rule.set_samples(value.is_null() ? 0 : value.to_number<std::uint32_t>(error));
  if (!error && rule.samples() <= kSampleLinesMax) return {};
  return expected_json(fmt::format("a number of lines from 0 to {}", kSampleLinesMax));
}

Result<void> read_condition(std::string_view member, const json::value& value, Query& query) {
  const Query::Condition condition = member == "above"   ? Query::ABOVE
                                     : member == "below" ? Query::BELOW
                                                         : Query::ABSENT;
  if (value.is_null() || value == json::value(false)) {
    if (query.condition() != condition) return {};
    query.clear_condition();
    query.clear_threshold();
    return {};
  }
  if (condition == Query::ABSENT ? !value.is_bool() : !value.is_number()) {
    return expected_json(condition == Query::ABSENT ? "true or false" : "a number");
  }
  query.set_condition(condition);
  query.set_threshold(value.is_number() ? value.to_number<double>() : 0);
  return std::isfinite(query.threshold()) ? Result<void>() : expected_json("a finite number");
}

Result<void> read_duration(std::string_view member, const json::value& value, Query& query) {
  TRY_ASSIGN(milliseconds, milliseconds_in(value, member));
  if (member == "window") query.set_window_ms(milliseconds);
  if (member == "for") query.set_for_ms(milliseconds);
  if (member == "keep_firing_for") query.set_keep_firing_for_ms(milliseconds);
  if (member == "forget_after") query.set_forget_after_ms(milliseconds);
  if (member == "every") query.set_every_ms(milliseconds);
  if (member == "max_delay") query.set_max_delay_ms(milliseconds);
  return {};
}

Result<void> read_expiry(const json::value& value, schema::AlertRule& rule) {
  if (!rule.query().metric()) return fail(Errc::kInvalidArgument, "an alert has no such setting");
  TRY_ASSIGN(milliseconds, milliseconds_in(value, "expire"));
  rule.set_expire_ms(milliseconds);
  return {};
}

Result<void> read_text_member(std::string_view member, const json::value& value,
                              schema::AlertRule& rule) {
  if (member != "query" && member != "logql" && member != "owner" && member != "name") {
    return fail(Errc::kInvalidArgument, "a rule has no such member; see docs/alerts.md");
  }
  TRY_ASSIGN(text, text_in(value));
  if (member == "name" && !rule.name().empty() && text != rule.name()) {
    return fail(Errc::kInvalidArgument, "a rule cannot be renamed; add another one");
  }
  if (member == "owner") rule.set_owner(text);
  if (member == (rule.query().logql() ? "logql" : "query")) rule.mutable_query()->set_text(text);
  return {};
}

Result<void> read_member(std::string_view member, const json::value& value, WallTime now,
                         schema::AlertRule& rule) {
  Query& query = *rule.mutable_query();
  if (member == "streams") return read_rule_streams(value, query);
  if (member == "notify") return read_texts(value, *rule.mutable_receivers());
  if (member == "viewers") return read_texts(value, *rule.mutable_viewers());
  if (member == "labels") return read_templates(value, false, *rule.mutable_labels());
  if (member == "annotations") return read_templates(value, true, *rule.mutable_annotations());
  if (std::ranges::count(kConditionMembers, member) > 0)
    return read_condition(member, value, query);
  if (std::ranges::count(kDurationMembers, member) > 0) return read_duration(member, value, query);
  if (member == "samples") return read_samples(value, rule);
  if (member == "expire") return read_expiry(value, rule);
  if (member == "mute") {
    TRY_ASSIGN(milliseconds, milliseconds_in(value, member));
    rule.set_muted_until_us(milliseconds == 0 ? 0 : to_micros(now + milliseconds * kMillisecond));
    return {};
  }
  if (member == "paused") {
    rule.set_paused(value == json::value(true));
    return value.is_bool() || value.is_null() ? Result<void>() : expected_json("true or false");
  }
  if (member == "status" || member == "editable") return {};
  return read_text_member(member, value, rule);
}

// Checks which members the document combines, and switches the query language if it asks for that.
Result<void> choose_language(const json::object& document, Query& query) {
  const auto has = [&document](std::string_view member) {
    const json::value* const value = document.if_contains({member.data(), member.size()});
    return value != nullptr && !value->is_null() && *value != json::value(false);
  };
  if (const auto* const member = std::ranges::find_if(kAlertOnlyMembers, has);
      query.metric() && member != kAlertOnlyMembers.end()) {
    return fail(Errc::kInvalidArgument, fmt::format("{}: a metric has no such setting", *member));
  }
  const auto conditions = std::ranges::count_if(kConditionMembers, has);
  if (conditions > 1)
    return fail(Errc::kInvalidArgument, "use only one of above, below and absent");
  const bool logql = has("logql") || (query.logql() && !has("streams"));
  if (logql && (conditions > 0 || has("streams") || has("query") || has("window"))) {
    return fail(Errc::kInvalidArgument,
                "a LogQL rule has its streams, window and condition in its query, and takes no "
                "others");
  }
  if (logql == query.logql()) return {};
  query.set_logql(logql);
  query.clear_text();
  query.clear_streams();
  query.clear_window_ms();
  query.clear_condition();
  query.clear_threshold();
  return {};
}

// ---------------------------------------------------------------- writing

// Boost would write 42 as 4.2E1.
json::value number_json(double value) {
  constexpr double kExactMax = 9e15;
  if (!std::isfinite(value)) return nullptr;
  const bool is_whole = std::abs(value) < kExactMax && value == std::floor(value);
  return is_whole ? json::value(static_cast<std::int64_t>(value)) : json::value(value);
}

json::value text_or_null(const std::string& text) {
  return text.empty() ? json::value() : json::value(json::string(text));
}

json::value time_json(std::int64_t micros) {
  return text_or_null(micros == 0 ? "" : rfc3339(wall_time(micros), Zone::kUtc));
}

json::value duration_json(std::int64_t milliseconds) {
  if (milliseconds <= 0) return text_or_null(milliseconds == 0 ? "" : "forever");
  return text_or_null(exact_period(std::chrono::milliseconds(milliseconds)));
}

json::object labels_json(const Labels& labels) {
  json::object out;
  for (const auto& [name, value] : labels) out[name] = value;
  return out;
}

json::array texts_json(const TextList& texts) {
  json::array out;
  for (const std::string& text : texts) out.emplace_back(text);
  return out;
}

std::string_view series_state(const schema::AlertSeries& series) {
  return series.firing_us() != 0 ? "firing" : series.pending_us() != 0 ? "pending" : "ok";
}

json::array series_json(const schema::AlertRuleState& state, std::size_t series_max) {
  std::vector<const schema::AlertSeries*> shown;
  for (const std::string_view wanted : {"firing", "pending", "ok"}) {
    for (const schema::AlertSeries& series : state.series()) {
      if (series_state(series) == wanted) shown.push_back(&series);
    }
  }
  shown.resize(std::min(shown.size(), series_max));
  json::array all;
  for (const schema::AlertSeries* const series : shown) {
    json::object out = {{"labels", labels_json(decode_labels(series->labels()))},
                        {"value", number_json(series->value())}};
    if (!state.rule().query().metric()) {
      out["state"] = std::string(series_state(*series));
      out["since"] =
          time_json(series->firing_us() != 0 ? series->firing_us() : series->pending_us());
    }
    all.push_back(std::move(out));
  }
  return all;
}

json::object status_json(const schema::AlertRule& rule, const EvaluatorStatus& status,
                         std::size_t series_max, WallTime now) {
  const schema::AlertRuleState& state = state_of(rule, status);
  const auto count = [&state](auto predicate) {
    return std::ranges::count_if(state.series(), predicate);
  };
  const auto firing = count([](const auto& each) { return each.firing_us() != 0; });
  const auto pending = count([](const auto& each) { return each.pending_us() != 0; }) - firing;
  const std::string& error = status.store_error.empty() ? state.error() : status.store_error;
  const char* name = firing > 0 ? "firing" : pending > 0 ? "pending" : "ok";
  // The last evaluation may be from before a pause.
  const WallTime next = wall_time(state.evaluated_us()) + interval_of(rule.query());
  if (state.evaluated_us() == 0 || next <= wall_time(rule.started_us())) name = "unknown";
  if (!error.empty()) name = "failing";
  if (rule.paused()) name = "paused";
  const auto delivery = status.delivery_errors.find(rule.name());
  return {{"state", name},
          {"last_evaluation", time_json(state.evaluated_us())},
          {"muted_until",
           time_json(wall_time(rule.muted_until_us()) > now ? rule.muted_until_us() : 0)},
          {"error", text_or_null(rule.paused() ? "" : error)},
          {"delivery_error",
           text_or_null(delivery == status.delivery_errors.end() ? "" : delivery->second)},
          {"late_records", state.late()},
          {"firing_count", firing},
          {"pending_count", pending},
          {"series", series_json(state, series_max)}};
}

void add_alert_settings(const schema::AlertRule& rule, json::object& out) {
  const Query& query = rule.query();
  if (!query.logql()) {
    out["window"] =
        duration_json(query.window_ms() == 0 ? to_millis(kDefaultWindow) : query.window_ms());
    if (query.condition() == Query::ABSENT) {
      out["absent"] = true;
    } else {
      out[query.condition() == Query::ABOVE ? "above" : "below"] = number_json(query.threshold());
    }
  }
  out["for"] = query.for_ms() == 0 ? json::value("0s") : duration_json(query.for_ms());
  out["keep_firing_for"] = duration_json(query.keep_firing_for_ms());
  out["forget_after"] = duration_json(query.forget_after_ms());
  out["samples"] = rule.samples() == 0 ? json::value() : number_json(rule.samples());
  out["labels"] = labels_json(decode_labels(rule.labels()));
  out["annotations"] = labels_json(decode_labels(rule.annotations()));
}

}  // namespace

Result<ChangedRule> change_rule(schema::AlertRule rule, std::string_view document, WallTime now) {
  TRY_ASSIGN(members, parse_document(document));
  TRY(choose_language(members, *rule.mutable_query()));
  for (const auto& member : members) {
    const std::string name(member.key());
    const Result<void> read = read_member(name, member.value(), now, rule);
    if (!read) return fail(Errc::kInvalidArgument, visible(name) + ": " + read.error().message());
  }
  const json::value* const owner = members.if_contains("owner");
  return ChangedRule{.rule = std::move(rule), .names_owner = owner != nullptr && !owner->is_null()};
}

Result<schema::AlertReceiver> parse_receiver(const std::string& name, std::string_view document) {
  TRY_ASSIGN(members, parse_document(document));
  TRY_ASSIGN(kind, text_in(members["kind"]));
  TRY_ASSIGN(url, text_in(members["url"]));
  TRY(check_outbound_url(url));
  schema::AlertReceiver receiver;
  receiver.set_name(name);
  receiver.set_url(url);
  if (!members["allow"].is_null()) {
    TextList& names = *receiver.mutable_allowed()->mutable_names();
    TRY(read_texts(members["allow"], names));
    std::ranges::sort(names);
  }
  for (const auto each : {schema::AlertReceiver::ALERTMANAGER, schema::AlertReceiver::WEBHOOK,
                          schema::AlertReceiver::SLACK}) {
    receiver.set_kind(each);
    if (kind == ascii_lowercase(schema::AlertReceiver::Kind_Name(each))) return receiver;
  }
  return fail(Errc::kInvalidArgument, "kind: expected alertmanager, webhook or slack");
}

Result<schema::AlertRestriction> parse_restriction(const std::string& receiver,
                                                   std::string_view document) {
  TRY_ASSIGN(members, parse_document(document));
  // A misspelled member must not lift the restriction.
  if (members.size() != 1 || !members.contains("allow")) {
    return expected_json(R"({"allow":["NAME"]}, or {"allow":null} for every user)");
  }
  schema::AlertRestriction restriction;
  restriction.set_receiver(receiver);
  if (members["allow"].is_null()) return restriction;
  TextList& names = *restriction.mutable_allowed()->mutable_names();
  TRY(read_texts(members["allow"], names));
  std::ranges::sort(names);
  return restriction;
}

namespace {

json::object settings_json(const schema::AlertRule& rule) {
  const Query& query = rule.query();
  json::object out = {{"name", rule.name()}};
  if (!query.logql()) out["streams"] = texts_json(query.streams());
  out[query.logql() ? "logql" : "query"] = query.text();
  if (!query.metric()) add_alert_settings(rule, out);
  out["every"] = duration_json(query.every_ms());
  out["max_delay"] = duration_json(query.max_delay_ms());
  if (query.metric()) out["expire"] = duration_json(rule.expire_ms());
  out["notify"] = texts_json(rule.receivers());
  out["owner"] = text_or_null(rule.owner());
  out["viewers"] = texts_json(rule.viewers());
  out["paused"] = rule.paused();
  return out;
}

std::string setting_text(const json::value* value) {
  if (value == nullptr || value->is_null()) return "none";
  if (value->is_double()) return fmt::to_string(value->get_double());
  return value->is_string() ? std::string(value->get_string()) : json::serialize(*value);
}

json::object audited_settings(const schema::AlertRule& rule) {
  json::object settings = settings_json(rule);
  for (const std::string_view name : {"name", "query", "logql"}) settings.erase(name);
  settings["muted_until"] = text_or_null(
      rule.muted_until_us() == 0 ? "" : rfc3339(wall_time(rule.muted_until_us()), Zone::kUtc));
  return settings;
}

}  // namespace

const schema::AlertRuleState& state_of(const schema::AlertRule& rule,
                                       const EvaluatorStatus& status) {
  if (!status.states) return schema::AlertRuleState::default_instance();
  const auto found = status.states->find(rule.name());
  const bool is_current = found != status.states->end() &&
                          found->second->rule().started_us() == rule.started_us() &&
                          found->second->rule().owner() == rule.owner();
  return is_current ? *found->second : schema::AlertRuleState::default_instance();
}

std::string rule_json(const schema::AlertRule& rule, const EvaluatorStatus& status,
                      std::size_t series_max, WallTime now, bool editable) {
  json::object out = settings_json(rule);
  out["editable"] = editable;
  out["status"] = status_json(rule, status, series_max, now);
  return json::serialize(out);
}

std::string describe_rule_change(const schema::AlertRule& rule, const schema::AlertRule* before) {
  const json::object settings = audited_settings(rule);
  const json::object old = audited_settings(before != nullptr ? *before : schema::AlertRule());
  std::vector<std::string> changes;
  if (before != nullptr && before->query().text() != rule.query().text())
    changes.emplace_back("new query");
  for (const auto& setting : settings) {
    const std::string value = setting_text(&setting.value());
    const std::string was = setting_text(old.if_contains(setting.key()));
    if (value == was) continue;
    // Free text often repeats what the query searches for.
    if (setting.key() == "labels" || setting.key() == "annotations") {
      changes.push_back("new " + std::string(setting.key()));
      continue;
    }
    changes.push_back(fmt::format("{}={}{}", std::string(setting.key()), value,
                                  before != nullptr ? fmt::format(" (was {})", was) : ""));
  }
  // Long lists must not push other changes out of the event.
  std::ranges::sort(changes, {},
                    [](const std::string& change) { return std::pair(change.size(), change); });
  return fmt::to_string(fmt::join(changes, ", "));
}

std::string receivers_json(const RuleSet& rules, bool with_allow_lists) {
  json::array all;
  for (const auto& [name, receiver] : rules.receivers) {
    all.push_back(json::object{
        {"name", name},
        {"kind", ascii_lowercase(schema::AlertReceiver::Kind_Name(receiver->kind()))}});
    if (!with_allow_lists || !receiver->has_allowed()) continue;
    all.back().get_object()["allow"] = texts_json(receiver->allowed().names());
  }
  json::object out = {{"receivers", std::move(all)}};
  if (with_allow_lists && rules.owners) out["rule_owners"] = texts_json(rules.owners->names());
  return json::serialize(out);
}

std::string excluded_rules_json(std::span<const std::string> names) {
  return json::serialize(json::object{{"excluded_rules", json::array(names.begin(), names.end())}});
}

std::string warning_json(const std::string& warning) {
  return json::serialize(json::object{{"warning", warning}});
}

std::string history_json(std::span<const schema::AlertEvent> events) {
  using Event = schema::AlertEvent;
  json::array all;
  for (const Event& event : events) {
    json::object out = {{"time", time_json(event.time_us())},
                        {"event", ascii_lowercase(Event::Kind_Name(event.kind()))}};
    if (event.kind() <= Event::CLEARED) out["labels"] = labels_json(decode_labels(event.labels()));
    if (event.kind() <= Event::FIRING) out["value"] = number_json(event.value());
    if (!event.message().empty()) out["message"] = event.message();
    all.push_back(std::move(out));
  }
  return json::serialize(json::object{{"events", std::move(all)}});
}

std::string backtest_json(const Backtest& result, const RulePlan& plan) {
  json::array series;
  for (const Backtest::Series& each : result.series) {
    json::array points;
    for (const auto& [time, value] : each.points) {
      points.push_back(json::array{to_millis(time), number_json(value)});
    }
    series.push_back(
        json::object{{"labels", labels_json(each.labels)}, {"points", std::move(points)}});
  }
  json::array firing;
  for (const Backtest::Firing& each : result.firing) {
    firing.push_back(json::object{{"labels", labels_json(each.labels)},
                                  {"from", time_json(to_micros(each.from))},
                                  {"to", time_json(to_micros(each.to.value_or(WallTime())))},
                                  {"peak", number_json(each.peak)}});
  }
  return json::serialize(
      json::object{{"from", time_json(to_micros(result.from))},
                   {"to", time_json(to_micros(result.to))},
                   {"step_ms", to_millis(result.step)},
                   {"threshold", plan.threshold().transform(number_json).value_or(json::value())},
                   {"series", std::move(series)},
                   {"series_omitted", result.series_omitted},
                   {"firing", std::move(firing)},
                   {"firing_omitted", result.firing_omitted},
                   {"late_records", result.late},
                   {"failed_evaluations", result.failed},
                   {"error", text_or_null(result.error ? visible(result.error->message()) : "")}});
}

}  // namespace lignum::server::alerts
