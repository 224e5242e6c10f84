#include "server/alerts/notification_format.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/process/outbound_http.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

namespace json = boost::json;

using LabelMap = std::map<std::string, std::string>;

// A series as receivers see it.
struct Alert {
  LabelMap labels;
  LabelMap annotations;
  WallTime starts{};
  std::optional<WallTime> ends;
};

std::string value_label(double value) { return fmt::format("{:.12g}", value); }

// The templates were validated when the rule was stored.
void expand_into(const LabelList& templates, const Labels& labels, double value, LabelMap& out) {
  for (const schema::AlertLabel& label : templates) {
    out[label.name()] = expand_template(label.value(), labels, value).value_or(label.value());
  }
}

Alert alert_of(const schema::AlertRule& rule, const schema::AlertSeries& series) {
  const Labels own = decode_labels(series.labels());
  Alert alert{.labels = {own.begin(), own.end()},
              .annotations = {},
              .starts = wall_time(series.firing_us()),
              .ends = series.resolved_us() == 0 ? std::nullopt
                                                : std::optional(wall_time(series.resolved_us()))};
  alert.labels["alertname"] = rule.name();
  expand_into(rule.labels(), own, series.value(), alert.labels);
  if (series.error().empty()) {
    alert.annotations["value"] = value_label(series.value());
    expand_into(rule.annotations(), own, series.value(), alert.annotations);
    // `logctl alerts import` keeps a local path there, which does not concern the receivers.
    alert.annotations.erase("lignum_source");
  } else {
    alert.labels["alertname"] = "LignumRuleFailing";
    alert.annotations["summary"] = rule.name().empty()
                                       ? "No rule can be evaluated"
                                       : fmt::format("Rule {} cannot be evaluated", rule.name());
    alert.annotations["description"] = series.error();
  }
  // No rule can produce, and thereby resolve, the alerts of another.
  alert.labels[std::string(kRuleLabel)] =
      alert.labels["alertname"] == rule.name() ? "" : rule.name();
  std::erase_if(alert.labels, [](const auto& label) { return label.second.empty(); });
  return alert;
}

json::object json_of(const LabelMap& labels) {
  json::object out;
  for (const auto& [name, value] : labels) out[name] = value;
  return out;
}

json::object json_of(const Alert& alert, std::string_view ends, const std::string& link) {
  json::object out = {
      {"labels", json_of(alert.labels)},
      {"annotations", json_of(alert.annotations)},
      {"startsAt", rfc3339(alert.starts, Zone::kUtc)},
      {"endsAt", alert.ends ? rfc3339(*alert.ends, Zone::kUtc) : std::string(ends)}};
  if (!link.empty()) out["generatorURL"] = link;
  return out;
}

std::string alertmanager_body(const std::vector<Alert>& alerts, const std::string& link,
                              WallTime now) {
  // An alert survives three missed repetitions.
  constexpr Duration kValidFor = 4 * kRepeatAlertsEvery;
  json::array out;
  for (const Alert& alert : alerts) {
    out.push_back(
        json_of(alert, rfc3339(std::max(now, alert.starts) + kValidFor, Zone::kUtc), link));
  }
  return json::serialize(out);
}

// FNV-1a, as in Prometheus.
std::string fingerprint_of(const LabelMap& labels) {
  std::uint64_t hash = 0xCBF29CE484222325ULL;
  for (const auto& [name, value] : labels) {
    for (const char c : fmt::format("{}\xFF{}\xFF", name, value)) {
      hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001B3ULL;
    }
  }
  return fmt::format("{:016x}", hash);
}

LabelMap common_to(const std::vector<Alert>& alerts, LabelMap Alert::* member) {
  LabelMap common = alerts.front().*member;
  for (const Alert& alert : alerts) {
    std::erase_if(common, [&](const auto& label) {
      const auto found = (alert.*member).find(label.first);
      return found == (alert.*member).end() || found->second != label.second;
    });
  }
  return common;
}

bool any_fires(const std::vector<Alert>& alerts) {
  return std::ranges::any_of(alerts, [](const Alert& alert) { return !alert.ends; });
}

json::object webhook_body(const std::vector<Alert>& alerts, const std::string& link) {
  json::array list;
  for (const Alert& alert : alerts) {
    json::object out = json_of(alert, "0001-01-01T00:00:00Z", link);
    out["generatorURL"] = link;
    out["status"] = alert.ends ? "resolved" : "firing";
    out["fingerprint"] = fingerprint_of(alert.labels);
    list.push_back(std::move(out));
  }
  const LabelMap common = common_to(alerts, &Alert::labels);
  LabelMap group = common;
  std::erase_if(group, [](const auto& label) { return label.first != "alertname"; });
  return {{"version", "4"},
          {"truncatedAlerts", 0},
          {"status", any_fires(alerts) ? "firing" : "resolved"},
          {"groupLabels", json_of(group)},
          {"commonLabels", json_of(common)},
          {"commonAnnotations", json_of(common_to(alerts, &Alert::annotations))},
          {"alerts", std::move(list)}};
}

// Log text must not become a link or a mention.
std::string slack_escaped(std::string_view text) {
  constexpr std::size_t kLineBytesMax = 1000;
  std::string out;
  for (const char c : text.substr(0, utf8_boundary(text, kLineBytesMax))) {
    out += c == '&' ? "&amp;" : c == '<' ? "&lt;" : c == '>' ? "&gt;" : std::string(1, c);
  }
  return out;
}

std::string slack_line(const Alert& alert) {
  std::string line =
      fmt::format("[{}] {}", alert.ends ? "RESOLVED" : "FIRING",
                  alert.labels.contains("alertname") ? alert.labels.at("alertname") : "");
  for (const auto& [name, value] : alert.labels) {
    if (name != "alertname") line += fmt::format(" {}={}", name, value);
  }
  const LabelMap& notes = alert.annotations;
  if (notes.contains("summary")) line += ": " + notes.at("summary");
  if (!alert.ends && !notes.contains("summary")) line += ": value " + notes.at("value");
  if (!alert.ends && notes.contains("description")) line += ". " + notes.at("description");
  return slack_escaped(line) + "\n";
}

std::string slack_body(const std::vector<Alert>& alerts, const std::string& link) {
  constexpr std::size_t kLinesMax = 20;
  std::string text;
  for (std::size_t i = 0; i < std::min(alerts.size(), kLinesMax); ++i)
    text += slack_line(alerts[i]);
  if (alerts.size() > kLinesMax) text += fmt::format("and {} more\n", alerts.size() - kLinesMax);
  if (!link.empty()) text += fmt::format("<{}|Open in Lignum>", slack_escaped(link));
  return json::serialize(json::object{
      {"text", std::string(strip(text))}, {"unfurl_links", false}, {"unfurl_media", false}});
}

Result<std::string> expand_action(std::string_view action, const Labels& labels,
                                  std::optional<double> value) {
  if (action == "$value" || action == ".Value") {
    if (value) return value_label(*value);
    return fail(Errc::kInvalidArgument,
                "a label cannot contain $value, because each new value would be a new alert");
  }
  for (const std::string_view prefix : {"$labels.", ".Labels."}) {
    const std::string_view name = action.substr(std::min(prefix.size(), action.size()));
    if (!action.starts_with(prefix) || query::label_name(name) != name) continue;
    const auto label = std::ranges::find(labels, name, &Labels::value_type::first);
    return label == labels.end() ? std::string() : label->second;
  }
  return fail(Errc::kInvalidArgument,
              fmt::format("'{{{{ {} }}}}' is not supported; use {{{{ $labels.NAME }}}} or "
                          "{{{{ $value }}}}",
                          action));
}

}  // namespace

Result<std::string> expand_template(std::string_view text, const Labels& labels,
                                    std::optional<double> value) {
  std::string out;
  for (std::size_t open = text.find("{{"); open != std::string_view::npos; open = text.find("{{")) {
    const std::size_t close = text.find("}}", open);
    if (close == std::string_view::npos) return fail(Errc::kInvalidArgument, "'{{' lacks its '}}'");
    TRY_ASSIGN(expanded,
               expand_action(strip(text.substr(open + 2, close - open - 2)), labels, value));
    out.append(text.substr(0, open)).append(expanded);
    text.remove_prefix(close + 2);
  }
  return out.append(text);
}

OutboundRequest notification_request(const Delivery& delivery, std::string_view public_url,
                                     WallTime now) {
  constexpr std::string_view kAlertsPath = "/api/v2/alerts";
  const schema::AlertNotification& notification = delivery.notification;
  const schema::AlertRule& rule = notification.rule();
  std::vector<Alert> alerts;
  for (const schema::AlertSeries& series : notification.series()) {
    alerts.push_back(alert_of(rule, series));
  }
  const std::string base(strip_right(public_url, "/"));
  // The rule of a receiver's test is not stored.
  const std::string view = rule.created_us() == 0 ? "/#/alerts" : "/#/alerts/" + rule.name();
  const std::string link = base.empty() ? "" : base + view;
  const std::string id =
      fmt::format("{}-{}-{}", rule.name(), notification.time_us(), notification.number());
  OutboundRequest request{.url = delivery.receiver->url(),
                          .headers = {"Content-Type: application/json", "Idempotency-Key: " + id}};
  if (delivery.receiver->kind() == schema::AlertReceiver::ALERTMANAGER) {
    request.url = strip_right(delivery.receiver->url(), "/");
    if (!request.url.ends_with(kAlertsPath)) request.url += kAlertsPath;
    request.body = alertmanager_body(alerts, link, now);
  } else if (delivery.receiver->kind() == schema::AlertReceiver::SLACK) {
    request.body = slack_body(alerts, link);
  } else {
    json::object body = webhook_body(alerts, link);
    body["id"] = id;
    body["groupKey"] = rule.name();
    body["receiver"] = delivery.receiver->name();
    body["externalURL"] = base;
    request.body = json::serialize(body);
  }
  return request;
}

Result<void> check_delivery_status(int status) {
  if (status / 100 == 2) return {};
  // These concern one notification. Others, such as 401 and 404, end when the receiver is fixed.
  const bool is_final = status == 400 || status == 413 || status == 422;
  return fail(is_final ? Errc::kInvalidArgument : Errc::kUnavailable,
              fmt::format("the response has HTTP status {}{}", status,
                          status / 100 == 3 ? "; redirects are not followed" : ""));
}

}  // namespace lignum::server::alerts
