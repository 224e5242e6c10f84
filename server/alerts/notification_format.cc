#include "server/alerts/notification_format.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <optional>
#include <span>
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
#include "storage/query/loki_field_names.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

namespace json = boost::json;

using LabelMap = std::map<std::string, std::string>;

constexpr std::string_view kFailureAlertName = "LignumRuleFailing";

// A series as receivers see it.
struct Alert {
  LabelMap labels;
  LabelMap annotations;
  WallTime starts{};
  std::optional<WallTime> ends;
};

std::string value_label(double value) { return fmt::format("{:.15g}", value); }

// FNV-1a, as in Prometheus.
std::string fingerprint_of(const auto& labels) {
  std::uint64_t hash = 0xCBF29CE484222325ULL;
  for (const auto& [name, value] : labels) {
    for (const char c : fmt::format("{}\xFF{}\xFF", name, value)) {
      hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001B3ULL;
    }
  }
  return fmt::format("{:016x}", hash);
}

// A text that exceeds kTemplateGrowthMax is cut, and ends with `cut_mark`.
void expand_into(const LabelList& templates, const Labels& labels, double value,
                 std::string_view cut_mark, LabelMap& out) {
  std::size_t left = kTemplateGrowthMax;
  for (const schema::AlertLabel& label : templates) {
    left += label.value().size();
    // The templates were validated when the rule was stored.
    std::string text = expand_template(label.value(), labels, value, left).value_or(label.value());
    if (text.size() > left) text.erase(utf8_boundary(text, left)).append(cut_mark);
    left -= std::min(left, text.size());
    out[label.name()] = std::move(text);
  }
}

// The rules of a receiver's test and of an outage are not stored.
bool is_stored(const schema::AlertRule& rule) { return rule.created_us() != 0; }

LabelMap final_labels(const schema::AlertRule& rule, const schema::AlertSeries& series) {
  const Labels own = decode_labels(series.labels());
  LabelMap labels(own.begin(), own.end());
  labels["alertname"] = rule.name();
  // Two series must not become one alert because their difference was cut off.
  expand_into(rule.labels(), own, series.value(), "..." + fingerprint_of(own), labels);
  if (!series.error().empty()) labels["alertname"] = kFailureAlertName;
  // No rule can produce, and thereby resolve, the alerts of another, or those of the cluster.
  const bool is_reserved = rule.name() == kFailureAlertName || rule.name() == kTestAlertName;
  const bool is_unique = labels["alertname"] == rule.name() && !(is_reserved && is_stored(rule));
  labels[std::string(kRuleLabel)] = is_unique ? "" : rule.name();
  std::erase_if(labels, [](const auto& label) { return label.second.empty(); });
  return labels;
}

Alert alert_of(const schema::AlertRule& rule, const schema::AlertSeries& series) {
  Alert alert{.labels = final_labels(rule, series),
              .annotations = {},
              .starts = wall_time(series.firing_us()),
              .ends = series.resolved_us() == 0 ? std::nullopt
                                                : std::optional(wall_time(series.resolved_us()))};
  if (series.error().empty()) {
    alert.annotations["value"] = value_label(series.value());
    expand_into(rule.annotations(), decode_labels(series.labels()), series.value(), "...",
                alert.annotations);
    // `logctl alerts import` keeps a local path there, which does not concern the receivers.
    alert.annotations.erase("lignum_source");
  } else {
    alert.annotations["summary"] = rule.name().empty()
                                       ? "No rule can be evaluated"
                                       : fmt::format("Rule {} cannot be evaluated", rule.name());
    alert.annotations["description"] = series.error();
  }
  return alert;
}

// An alert that has not been expanded yet.
struct GroupMember {
  const schema::AlertSeries* series = nullptr;
  bool has_changed = false;

  [[nodiscard]] bool fires() const { return series->resolved_us() == 0; }
  [[nodiscard]] bool is_failure() const { return !series->error().empty(); }
};
using GroupMembers = std::span<const GroupMember>;

// Returns the alerts of the rule, those that have changed first. Its labels can overwrite what
// distinguishes two series. Receivers take those for one alert, which fires while either does.
std::vector<GroupMember> distinct_alerts(const schema::AlertNotification& notification,
                                         const std::vector<schema::AlertSeries>& unchanged) {
  std::vector<GroupMember> members;
  std::map<std::string, std::size_t> positions;
  const auto add = [&](GroupMember member) {
    const auto [known, is_new] = positions.try_emplace(
        fingerprint_of(final_labels(notification.rule(), *member.series)), members.size());
    if (is_new) members.push_back(member);
    if (!members[known->second].fires()) members[known->second] = member;
  };
  for (const schema::AlertSeries& series : notification.series()) {
    add({.series = &series, .has_changed = true});
  }
  for (const schema::AlertSeries& series : unchanged) add({.series = &series});
  std::vector<GroupMember> ordered;
  std::ranges::copy_if(members, std::back_inserter(ordered), &GroupMember::has_changed);
  std::ranges::remove_copy_if(members, std::back_inserter(ordered), &GroupMember::has_changed);
  return ordered;
}

// The key of a rule's series is its name, as in version 1.0. No name contains a slash.
std::string group_key_of(const schema::AlertRule& rule, bool is_failure) {
  if (is_failure) return fmt::format("{}/failing", rule.name());
  return is_stored(rule) ? rule.name() : "/test";
}

// Returns the labels that `member` has because of its group, which are the same in every request.
LabelMap group_labels_of(const schema::AlertRule& rule, const GroupMember& member) {
  const bool name_varies =
      !member.is_failure() && std::ranges::any_of(rule.labels(), [](const auto& label) {
        return label.name() == "alertname" && label.value().contains("{{");
      });
  if (name_varies) return {{std::string(kRuleLabel), rule.name()}};
  LabelMap labels = final_labels(rule, *member.series);
  std::erase_if(labels, [](const auto& label) { return label.first != "alertname"; });
  return labels;
}

void keep_common(const LabelMap& labels, LabelMap& common) {
  std::erase_if(common, [&labels](const auto& label) {
    const auto found = labels.find(label.first);
    return found == labels.end() || found->second != label.second;
  });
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

// Sends one delivery. Only one alert is expanded at a time, and only one request is in memory.
class NotificationSender {
 public:
  NotificationSender(const Delivery& delivery, SendOptions options)
      : delivery_(delivery),
        rule_(delivery.notification.rule()),
        options_(std::move(options)),
        base_(strip_right(options_.public_url, "/")) {
    if (!base_.empty()) link_ = base_ + "/#/alerts" + (is_stored(rule_) ? "/" + rule_.name() : "");
  }

  Result<void> send() {
    // Decoded, a short label takes about ten times its encoded size.
    constexpr std::size_t kDecodedPerEncodedByte = 10;
    const schema::AlertNotification& notification = delivery_.notification;
    std::vector<schema::AlertSeries> unchanged;
    if (delivery_.state) {
      unchanged =
          unchanged_alerts(*delivery_.state, notification.number(), delivery_.receiver->name());
    }
    series_bytes_ = kDecodedPerEncodedByte * notification.ByteSizeLong();
    for (const auto& series : unchanged)
      series_bytes_ += kDecodedPerEncodedByte * series.ByteSizeLong();
    TRY(charge(0));
    std::vector<GroupMember> members = distinct_alerts(notification, unchanged);
    if (delivery_.receiver->kind() == schema::AlertReceiver::ALERTMANAGER) {
      TRY(send_to_alertmanager(members));
    } else if (delivery_.receiver->kind() == schema::AlertReceiver::SLACK) {
      std::erase_if(members, [](const GroupMember& member) { return !member.has_changed; });
      TRY(send_to_slack(members));
    } else {
      std::vector<GroupMember> failure;
      std::ranges::copy_if(members, std::back_inserter(failure), &GroupMember::is_failure);
      std::erase_if(members, [](const GroupMember& member) { return member.is_failure(); });
      TRY(send_to_webhook(members));
      TRY(send_to_webhook(failure));
    }
    return rejection_;
  }

 private:
  // Makes the grant cover the series and a request of `request_bytes`.
  Result<void> charge(std::size_t request_bytes) {
    // A small notification, which may report just this lack of memory, is never refused.
    constexpr std::size_t kAlwaysGranted = std::size_t{128} << 10;
    // A string doubles its capacity, and has both buffers for a moment.
    const std::size_t wanted = series_bytes_ + 3 * request_bytes;
    const std::size_t more = wanted - std::min(wanted, options_.memory.units());
    if (more == 0 || wanted <= kAlwaysGranted) {
      options_.memory.overdraw(more);
      return {};
    }
    const Result<void> grown = options_.memory.grow(more);
    if (grown) return {};
    return fail(Errc::kUnavailable, "cannot build the notification: " + grown.error().message());
  }

  // Moves alerts from `members` into a JSON array at the end of `body`, until the request is full.
  Result<void> take_alerts(GroupMembers& members, const auto& to_json, std::string& body) {
    for (char separator = '['; !members.empty() && body.size() < kNotificationRequestBytes;
         separator = ',', members = members.subspan(1)) {
      const std::string text = json::serialize(to_json(alert_of(rule_, *members.front().series)));
      TRY(charge(body.size() + text.size()));
      body.append(1, separator).append(text);
    }
    body += ']';
    return {};
  }

  // The ID of the next request.
  [[nodiscard]] std::string id() const {
    return fmt::format("{}-{}-{}{}", rule_.name(), delivery_.notification.time_us(),
                       delivery_.notification.number(),
                       requests_ == 0 ? "" : fmt::format(".{}", requests_));
  }

  Result<void> post(std::string url, std::string body) {
    Result<void> sent =
        options_.send({.url = std::move(url),
                       .headers = {"Content-Type: application/json", "Idempotency-Key: " + id()},
                       .body = std::move(body)});
    ++requests_;
    if (sent || sent.error().code() != Errc::kInvalidArgument) return sent;
    // The receiver works, and may accept the other alerts.
    rejection_ = std::move(sent);
    return {};
  }

  // Includes the unchanged alerts. A rule whose outbox is never empty gets no repetitions, so they
  // would expire otherwise.
  Result<void> send_to_alertmanager(GroupMembers members) {
    constexpr std::string_view kAlertsPath = "/api/v2/alerts";
    std::string url(strip_right(delivery_.receiver->url(), "/"));
    if (!url.ends_with(kAlertsPath)) url += kAlertsPath;
    const auto to_json = [this](const Alert& alert) {
      // An alert survives three missed repetitions.
      const WallTime ends = std::max(options_.now, alert.starts) + 4 * kRepeatAlertsEvery;
      return json_of(alert, rfc3339(ends, Zone::kUtc), link_);
    };
    while (!members.empty()) {
      std::string body;
      TRY(take_alerts(members, to_json, body));
      TRY(post(url, std::move(body)));
    }
    return {};
  }

  // Alertmanager truncates a large group. So does this, but it continues until each change is sent.
  Result<void> send_to_webhook(const GroupMembers group) {
    for (GroupMembers left = group; !left.empty() && left.front().has_changed;) {
      Alert common;
      std::size_t listed = 0;
      const auto to_json = [&](const Alert& alert) {
        if (listed++ == 0) common = alert;
        keep_common(alert.labels, common.labels);
        keep_common(alert.annotations, common.annotations);
        json::object out = json_of(alert, "0001-01-01T00:00:00Z", link_);
        out["generatorURL"] = link_;
        out["status"] = alert.ends ? "resolved" : "firing";
        out["fingerprint"] = fingerprint_of(alert.labels);
        return out;
      };
      std::string body = R"({"alerts":)";
      TRY(take_alerts(left, to_json, body));
      const json::object summary = {
          {"version", "4"},
          {"id", id()},
          {"receiver", delivery_.receiver->name()},
          {"status", std::ranges::any_of(group, &GroupMember::fires) ? "firing" : "resolved"},
          {"truncatedAlerts", group.size() - listed},
          {"groupKey", group_key_of(rule_, group.front().is_failure())},
          {"groupLabels", json_of(group_labels_of(rule_, group.front()))},
          {"commonLabels", json_of(common.labels)},
          {"commonAnnotations", json_of(common.annotations)},
          {"externalURL", base_}};
      // Without its opening brace, the summary continues the object.
      body.append(",").append(json::serialize(summary), 1);
      TRY(post(delivery_.receiver->url(), std::move(body)));
    }
    return {};
  }

  Result<void> send_to_slack(GroupMembers changed) {
    constexpr std::size_t kLinesMax = 20;
    if (changed.empty()) return {};
    std::string text;
    for (const GroupMember& member : changed.first(std::min(changed.size(), kLinesMax))) {
      text += slack_line(alert_of(rule_, *member.series));
    }
    if (changed.size() > kLinesMax)
      text += fmt::format("and {} more\n", changed.size() - kLinesMax);
    if (!link_.empty()) text += fmt::format("<{}|Open in Lignum>", slack_escaped(link_));
    TRY(charge(text.size()));
    const json::object message = {
        {"text", std::string(strip(text))}, {"unfurl_links", false}, {"unfurl_media", false}};
    return post(delivery_.receiver->url(), json::serialize(message));
  }

  const Delivery& delivery_;
  const schema::AlertRule& rule_;
  SendOptions options_;
  const std::string base_;
  std::string link_;
  std::size_t series_bytes_ = 0;
  int requests_ = 0;
  // The error of the last request that the receiver has rejected.
  Result<void> rejection_;
};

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
                                    std::optional<double> value, std::size_t bytes_max) {
  std::string out;
  for (std::size_t open = text.find("{{"); open != std::string_view::npos; open = text.find("{{")) {
    const std::size_t close = text.find("}}", open);
    if (close == std::string_view::npos) return fail(Errc::kInvalidArgument, "'{{' lacks its '}}'");
    TRY_ASSIGN(expanded,
               expand_action(strip(text.substr(open + 2, close - open - 2)), labels, value));
    out.append(text.substr(0, open)).append(expanded);
    if (out.size() > bytes_max) return out;
    text.remove_prefix(close + 2);
  }
  return out.append(text);
}

Result<void> send_notification(const Delivery& delivery, SendOptions options) {
  return NotificationSender(delivery, std::move(options)).send();
}

Result<void> check_delivery_status(int status) {
  if (status / 100 == 2) return {};
  // These concern one notification. Others, such as 401 and 404, end when the receiver is fixed.
  const bool is_final = status == 400 || status == 413 || status == 422;
  const Errc otherwise = status == 429 ? Errc::kOverloaded : Errc::kUnavailable;
  return fail(is_final ? Errc::kInvalidArgument : otherwise,
              fmt::format("the response has HTTP status {}{}", status,
                          status / 100 == 3 ? "; redirects are not followed" : ""));
}

}  // namespace lignum::server::alerts
