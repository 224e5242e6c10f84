#include "server/alerts/notification_format.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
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
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/sample_lines.h"
#include "server/alerts/series_search.h"
#include "storage/query/condition.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

namespace {

namespace json = boost::json;

constexpr std::string_view kFailureAlertName = "LignumRuleFailing";

// A series as receivers see it.
struct Alert {
  LabelMap labels;
  LabelMap annotations;
  WallTime starts{};
  std::optional<WallTime> ends;
  // Empty if the web UI has no known address.
  std::string link;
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

// The rules of a receiver's test and of an outage are not stored.
bool is_stored(const schema::AlertRule& rule) { return rule.created_us() != 0; }

// Turns the series of one rule into alerts.
struct AlertBuilder {
  const schema::AlertRule& rule;
  const CompiledRule& compiled;
  const SampleLines& samples;
  // The address of the web UI without a final slash, or empty.
  std::string base;
  // The same, unless that is the address of one node. Labels must not change with the leader.
  std::string_view base_in_labels;

  [[nodiscard]] LabelMap final_labels(const schema::AlertSeries& series) const;
  [[nodiscard]] std::string link_of(const schema::AlertSeries& series) const;
  [[nodiscard]] Alert alert_of(const schema::AlertSeries& series) const;
};

// The link contains the search itself, so it works for a reader who may not view the rule, and
// after the rule was changed or deleted.
std::string AlertBuilder::link_of(const schema::AlertSeries& series) const {
  // Slack refuses longer URLs in the buttons that Alertmanager makes of them.
  constexpr std::size_t kLinkBytesMax = 3000;
  if (base.empty()) return {};
  const auto search =
      compiled.plan && series.error().empty()
          ? search_of(*compiled.plan, decode_labels(series.labels()), wall_time(series.firing_us()))
          : std::nullopt;
  if (search) {
    std::string link = fmt::format(
        "{}/#streams={}&q={}&since={}&until={}&alert={}", base,
        percent_encode(search->stream.value_or(fmt::to_string(fmt::join(search->streams, ",")))),
        percent_encode(search->query), rfc3339(search->since, Zone::kUtc),
        rfc3339(search->until, Zone::kUtc), rule.name());
    if (link.size() <= kLinkBytesMax) return link;
  }
  return base + "/#/alerts" + (is_stored(rule) ? "/" + rule.name() : "");
}

LabelMap AlertBuilder::final_labels(const schema::AlertSeries& series) const {
  const Labels own = decode_labels(series.labels());
  LabelMap labels(own.begin(), own.end());
  labels["alertname"] = rule.name();
  // Two series must not become one alert because their difference was cut off.
  compiled.labels.expand({.labels = own, .external_url = base_in_labels},
                         "..." + fingerprint_of(own), labels);
  if (!series.error().empty()) labels["alertname"] = kFailureAlertName;
  // No rule can produce, and thereby resolve, the alerts of another, or those of the cluster.
  const bool is_reserved = rule.name() == kFailureAlertName || rule.name() == kTestAlertName;
  const bool is_unique = labels["alertname"] == rule.name() && !(is_reserved && is_stored(rule));
  labels[std::string(kRuleLabel)] = is_unique ? "" : rule.name();
  std::erase_if(labels, [](const auto& label) { return label.second.empty(); });
  return labels;
}

Alert AlertBuilder::alert_of(const schema::AlertSeries& series) const {
  Alert alert{.labels = final_labels(series),
              .annotations = {},
              .starts = wall_time(series.firing_us()),
              .ends = series.resolved_us() == 0 ? std::nullopt
                                                : std::optional(wall_time(series.resolved_us())),
              .link = link_of(series)};
  if (series.error().empty()) {
    alert.annotations["value"] = value_label(series.value());
    const Labels own = decode_labels(series.labels());
    compiled.annotations.expand({.labels = own, .value = series.value(), .external_url = base},
                                "...", alert.annotations);
    const auto lines = samples.find({series.firing_us(), own});
    if (!alert.ends && lines != samples.end() && !lines->second.empty()) {
      alert.annotations["samples"] = lines->second;
    }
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
std::vector<GroupMember> distinct_alerts(const AlertBuilder& builder,
                                         const schema::AlertNotification& notification,
                                         const std::vector<schema::AlertSeries>& unchanged) {
  std::vector<GroupMember> members;
  std::map<std::string, std::size_t> positions;
  const auto add = [&](GroupMember member) {
    const auto [known, is_new] =
        positions.try_emplace(fingerprint_of(builder.final_labels(*member.series)), members.size());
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
LabelMap group_labels_of(const AlertBuilder& builder, const GroupMember& member) {
  const schema::AlertRule& rule = builder.rule;
  const bool name_varies =
      !member.is_failure() && std::ranges::any_of(rule.labels(), [](const auto& label) {
        return label.name() == "alertname" && label.value().contains("{{");
      });
  if (name_varies) return {{std::string(kRuleLabel), rule.name()}};
  LabelMap labels = builder.final_labels(*member.series);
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

json::object json_of(const Alert& alert, std::string_view ends) {
  json::object out = {
      {"labels", json_of(alert.labels)},
      {"annotations", json_of(alert.annotations)},
      {"startsAt", rfc3339(alert.starts, Zone::kUtc)},
      {"endsAt", alert.ends ? rfc3339(*alert.ends, Zone::kUtc) : std::string(ends)}};
  if (!alert.link.empty()) out["generatorURL"] = alert.link;
  return out;
}

// Log text must not become a link or a mention.
std::string slack_escaped(std::string_view text) {
  std::string out;
  for (const char c : text) {
    out += c == '&' ? "&amp;" : c == '<' ? "&lt;" : c == '>' ? "&gt;" : std::string(1, c);
  }
  return out;
}

std::string slack_line(const Alert& alert) {
  constexpr std::size_t kLineBytesMax = 1000;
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
  line.resize(utf8_boundary(line, kLineBytesMax));
  const bool has_samples = !alert.ends && notes.contains("samples");
  std::string samples = has_samples ? notes.at("samples") : "";
  // Slack has no escape for a backtick, with which log text could end the code block.
  std::ranges::replace(samples, '`', '\'');
  line = slack_escaped(line);
  if (!alert.link.empty()) line += fmt::format(" <{}|Open in Lignum>", slack_escaped(alert.link));
  return line + (has_samples ? "\n```" + slack_escaped(samples) + "```\n" : "\n");
}

std::unexpected<Error> cannot_build(const std::string& reason) {
  return fail(Errc::kUnavailable, "cannot build the notification: " + reason);
}

// Sends one delivery. Only one alert is expanded at a time, and only one request is in memory.
class NotificationSender {
 public:
  NotificationSender(const Delivery& delivery, const CompiledRule& compiled, SendOptions options)
      : delivery_(delivery),
        rule_(delivery.notification.rule()),
        options_(std::move(options)),
        builder_{.rule = rule_,
                 .compiled = compiled,
                 .samples = delivery.samples,
                 .base = std::string(options_.public_url.empty()
                                         ? options_.node_url
                                         : strip_right(options_.public_url, "/")),
                 .base_in_labels = strip_right(options_.public_url, "/")} {}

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
    std::vector<GroupMember> members = distinct_alerts(builder_, notification, unchanged);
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
    return grown ? grown : cannot_build(grown.error().message());
  }

  // Moves alerts from `members` into a JSON array at the end of `body`, until the request is full.
  Result<void> take_alerts(GroupMembers& members, const auto& to_json, std::string& body) {
    for (char separator = '['; !members.empty() && body.size() < kNotificationRequestBytes;
         separator = ',', members = members.subspan(1)) {
      const std::string text = json::serialize(to_json(builder_.alert_of(*members.front().series)));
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
      return json_of(alert, rfc3339(ends, Zone::kUtc));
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
        json::object out = json_of(alert, "0001-01-01T00:00:00Z");
        out["generatorURL"] = alert.link;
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
          {"groupLabels", json_of(group_labels_of(builder_, group.front()))},
          {"commonLabels", json_of(common.labels)},
          {"commonAnnotations", json_of(common.annotations)},
          {"externalURL", builder_.base}};
      // Without its opening brace, the summary continues the object.
      body.append(",").append(json::serialize(summary), 1);
      TRY(post(delivery_.receiver->url(), std::move(body)));
    }
    return {};
  }

  Result<void> send_to_slack(GroupMembers changed) {
    constexpr std::size_t kLinesMax = 20;
    // Slack cuts a message after 40,000 characters.
    constexpr std::size_t kTextBytesMax = 39'000;
    if (changed.empty()) return {};
    std::string text;
    for (std::size_t lines = 0; lines < kLinesMax && !changed.empty(); ++lines) {
      const std::string line = slack_line(builder_.alert_of(*changed.front().series));
      if (lines > 0 && text.size() + line.size() > kTextBytesMax) break;
      text += line;
      changed = changed.subspan(1);
    }
    if (!changed.empty()) text += fmt::format("and {} more", changed.size());
    TRY(charge(text.size()));
    const json::object message = {
        {"text", std::string(strip(text))}, {"unfurl_links", false}, {"unfurl_media", false}};
    return post(delivery_.receiver->url(), json::serialize(message));
  }

  const Delivery& delivery_;
  const schema::AlertRule& rule_;
  SendOptions options_;
  AlertBuilder builder_;
  std::size_t series_bytes_ = 0;
  int requests_ = 0;
  // The error of the last request that the receiver has rejected.
  Result<void> rejection_;
};

}  // namespace

bool may_have_patterns(const schema::AlertRule& rule) {
  return rule.query().logql() ||
         query::Pipeline::memory_bound(rule.query().text()) >= query::kPatternBytesMax ||
         !AlertTemplates::are_basic(rule.labels()) ||
         !AlertTemplates::are_basic(rule.annotations());
}

Result<CompiledRule> compile_rule(const schema::AlertRule& rule, CompileOptions options) {
  // A pattern is charged before it is compiled, so the limited grant admits none.
  CompiledRule compiled{.memory = options.has_cpu_quota ? std::move(options.template_memory)
                                                        : limited_grant(query::kPatternBytesMax)};
  net::MemoryMeter memory(compiled.memory, {});
  auto labels = AlertTemplates::parse(rule.labels(), memory);
  auto annotations = AlertTemplates::parse(rule.annotations(), memory);
  if (!labels || !annotations) {
    return cannot_build(options.has_cpu_quota ? memory.check().error().message()
                                              : "its templates have regular expressions, and the "
                                                "rule's owner has used up its --search-cpu");
  }
  compiled.labels = *std::move(labels);
  compiled.annotations = *std::move(annotations);
  if (options.has_cpu_quota && is_stored(rule)) {
    compiled.plan =
        RulePlan::compile(rule.query(), std::move(options.plan_memory)).value_or(nullptr);
  }
  return compiled;
}

Result<void> send_notification(const Delivery& delivery, const CompiledRule& compiled,
                               SendOptions options) {
  return NotificationSender(delivery, compiled, std::move(options)).send();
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
