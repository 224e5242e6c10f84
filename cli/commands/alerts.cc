// `logctl alerts`, `logctl metrics` and `logctl receivers`. Flags become the JSON documents of
// docs/alerts.md, which the node validates.

#include "cli/commands/alerts.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <filesystem>
#include <iostream>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/apply/kinds.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/alerts_call.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "cli/input/loki_rules.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/client/tail/missing_field_hints.h"
#include "net/client/tail/stream_selector.h"
#include "net/proto/alerts.pb.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

using Alerts = wire::AlertsRequest;

constexpr const char* kAlertsHelp = R"(
The cluster evaluates each rule every minute, and notifies receivers ('logctl receivers').

Examples:
  logctl alerts add errors 'shop-*' 'level:error | stats count() by service' \
      --window 5m --above 10 --for 2m --samples 3 --notify oncall
  logctl alerts test errors -S 7d     # when would it have fired?
  logctl alerts ls
  logctl alerts describe errors
  logctl alerts mute errors 2h)";

constexpr const char* kAlertsAddHelp = R"(
Without stages, the value is the number of matching records. With 'stats', each row of the result
fires on its own. Windows use the time at which records were appended.

Examples:
  logctl alerts add panics app panic --samples 3 --notify oncall
  logctl alerts add slow web '| stats p99(ms) by path' --above 500 --for 10m --notify oncall
  logctl alerts add no-backup cron '"backup finished"' --window 26h --absent --notify oncall
  logctl alerts add silent syslog '| stats count() by host' --window 15m --absent --forget-after 7d
  logctl alerts add errors --logql 'sum(rate({app="shop"} |= "error" [5m])) > 1')";

constexpr const char* kAlertsSetHelp = R"(
An empty value resets a setting. --notify, --label and --annotation replace the whole list.

Example:
  logctl alerts set errors --above 20 --for 5m)";

constexpr const char* kAlertsTestHelp = R"(
Sends nothing. Flags replace the settings of the rule for this test.

Examples:
  logctl alerts test errors -S 7d --above 20
  logctl alerts test --streams web --query 'status>=500' --above 100)";

constexpr const char* kAlertsImportHelp = R"(
Adds one rule for each alerting rule of the file, or updates the rule that was imported from the
same file and group before. If a rule is not supported, or its name belongs to a rule from
elsewhere, nothing is imported unless you pass --partial.

Example:
  logctl alerts import rules.yml --notify oncall)";

constexpr const char* kLogMetricsHelp = R"(
A metric is an exact counter, which every node serves to Prometheus at /metrics/logs.

Examples:
  logctl metrics add requests web '| stats count() by status'
  logctl metrics add sent_bytes web '| stats sum(bytes) by host')";

constexpr const char* kReceiversHelp = R"(
Only administrators change receivers. A URL is never shown again; '-' reads it from standard input.
Nodes connect to private and local addresses only if their setting outbound.allow lists them.

Examples:
  logctl receivers add oncall --alertmanager http://10.0.0.9:9093
  logctl receivers add chat --slack - < slack-url.txt
  logctl receivers test oncall)";

constexpr const char* kRestrictHelp = R"(
Administrators are always allowed. 'logctl receivers ls' shows them all restrictions.

Examples:
  logctl alerts restrict --to sre,ada
  logctl receivers restrict oncall --to sre
  logctl receivers restrict oncall --everyone)";

// ---------------------------------------------------------------- requests

struct AlertsOptions {
  Alerts request;
  ListFormat format = ListFormat::kTable;
  // For a change: its object, and a past participle.
  Change change = {};
  // For a deletion without --yes.
  bool needs_confirmation = false;
  // For an import.
  std::string file = {};
  bool partial = false;
  bool replace = false;
  bool dry_run = false;
};

Result<json::object> document_of(const Alerts& request) {
  if (!is_utf8(request.json())) return fail(Errc::kInvalidArgument, "the arguments must be UTF-8");
  return json::parse(request.json()).as_object();
}

// ---------------------------------------------------------------- output

std::string time_in(const json::value& object, std::string_view name, Zone zone) {
  std::string text = cell_in(object, name);
  const Result<WallTime> time = parse_calendar_time(text);
  if (!time) return text;
  const std::string shown = short_time(*time, zone);
  return shown.substr(0, shown.rfind('.'));
}

std::string rule_condition(const json::value& rule) {
  if (!member_in(rule, "logql").is_null()) return "LogQL";
  const std::string window = " in " + cell_in(rule, "window");
  if (!member_in(rule, "absent").is_null()) return "absent" + window;
  const bool is_below = !member_in(rule, "below").is_null();
  return (is_below ? "< " + cell_in(rule, "below") : "> " + cell_in(rule, "above")) + window;
}

std::string rule_state_text(const json::value& rule) {
  const json::value& status = member_in(rule, "status");
  std::string state = cell_in(status, "state");
  const std::string series = cell_in(status, state, "1");
  if (series != "1") state += " (" + series + ")";
  return member_in(status, "muted_until").is_null() ? state : state + ", muted";
}

std::string rules_table(const json::array& rules, bool metric, Zone zone) {
  Table table({"NAME", "STATE", metric ? "SERIES" : "CONDITION", "STREAMS", "NOTIFY", "OWNER",
               "LATE", "EVALUATED"});
  for (const json::value& rule : rules) {
    const json::value& status = member_in(rule, "status");
    table.add({cell_in(rule, "name"), rule_state_text(rule),
               metric ? std::to_string(array_in(status, "series").size()) : rule_condition(rule),
               cell_in(rule, "streams"), cell_in(rule, "notify"), cell_in(rule, "owner"),
               cell_in(status, "late_records"), time_in(status, "last_evaluation", zone)});
  }
  return table.text();
}

std::string rule_details(const json::value& rule, bool metric, Zone zone) {
  const json::value& status = member_in(rule, "status");
  Table settings({"name", cell_in(rule, "name")});
  settings.add({"state", rule_state_text(rule)});
  if (!metric) settings.add({"condition", rule_condition(rule)});
  const auto add = [&settings](std::string_view name, const std::string& text) {
    if (text != "-") settings.add({std::string(name), text});
  };
  for (const char* name :
       {"streams", "query", "logql", "for", "keep_firing_for", "forget_after", "samples", "every",
        "max_delay", "expire", "notify", "labels", "annotations", "owner", "viewers"}) {
    add(name, cell_in(rule, name));
  }
  for (const char* name : {"last_evaluation", "muted_until"})
    add(name, time_in(status, name, zone));
  for (const char* name : {"late_records", "error", "delivery_error"})
    add(name, cell_in(status, name));
  if (array_in(status, "series").empty()) return settings.text();
  Table series(metric ? std::vector<std::string>{"VALUE", "LABELS"}
                      : std::vector<std::string>{"STATE", "SINCE", "VALUE", "LABELS"});
  for (const json::value& each : array_in(status, "series")) {
    std::vector<std::string> row = {cell_in(each, "value"), cell_in(each, "labels")};
    if (!metric) row.insert(row.begin(), {cell_in(each, "state"), time_in(each, "since", zone)});
    series.add(std::move(row));
  }
  return settings.text() + "\n" + series.text();
}

// ---------------------------------------------------------------- commands

Outcome run_rules_list(Session& session, const AlertsOptions& options) {
  const Alerts& request = options.request;
  TRY_ASSIGN(rules, list_rules(session, request.metric()));
  Terminal& terminal = session.terminal;
  if (options.format == ListFormat::kJson) {
    print_json_lines(terminal, rules);
    return ExitCode::kOk;
  }
  const char* const kind = request.metric() ? "metrics" : "alerts";
  if (rules.empty()) terminal.status(fmt::format("no {0}; add one with 'logctl {0} add'", kind));
  if (!rules.empty()) terminal.data(rules_table(rules, request.metric(), session.global.zone));
  terminal.flush();
  for (const json::value& rule : rules) {
    for (const std::string_view name : {"error", "delivery_error"}) {
      const std::string error = cell_in(member_in(rule, "status"), name, "");
      if (error.empty()) continue;
      terminal.status(fmt::format("{}: {}{}", cell_in(rule, "name"),
                                  name == "error" ? "" : "cannot notify ", error));
    }
  }
  return ExitCode::kOk;
}

Outcome run_rule_describe(Session& session, const AlertsOptions& options) {
  TRY_ASSIGN(rule, call_alerts(session, options.request));
  session.terminal.data(options.format == ListFormat::kJson
                            ? json::serialize(rule) + "\n"
                            : rule_details(rule, options.request.metric(), session.global.zone));
  // A mere viewer may lack the permission to read the records.
  if (options.format != ListFormat::kJson && member_in(rule, "editable") == json::value(true)) {
    print_field_hint(session, rule);
  }
  return ExitCode::kOk;
}

Outcome run_rule_history(Session& session, const AlertsOptions& options) {
  TRY_ASSIGN(reply, call_alerts(session, options.request));
  json::array events = array_in(reply, "events");
  std::ranges::reverse(events);
  if (options.format == ListFormat::kJson) {
    print_json_lines(session.terminal, events);
    return ExitCode::kOk;
  }
  Table table({"TIME", "EVENT", "VALUE", "DETAILS"});
  for (const json::value& event : events) {
    table.add({time_in(event, "time", session.global.zone), cell_in(event, "event"),
               cell_in(event, "value"), cell_in(event, "message", cell_in(event, "labels"))});
  }
  session.terminal.data(table.text());
  return ExitCode::kOk;
}

// Describes the values of the chart, which help to choose a threshold.
std::string backtest_range_text(const json::value& result) {
  std::vector<double> values;
  for (const json::value& series : array_in(result, "series")) {
    for (const json::value& point : array_in(series, "points")) {
      values.push_back(point.at(1).to_number<double>());
    }
  }
  if (values.empty()) return "; it had no values, so check its query";
  const auto [least, most] = std::ranges::minmax(values);
  return fmt::format("; it had values from {:.6g} to {:.6g}", least, most);
}

Outcome run_backtest(Session& session, const AlertsOptions& options) {
  TRY_ASSIGN(result, call_alerts(session, options.request));
  Terminal& terminal = session.terminal;
  const Zone zone = session.global.zone;
  const json::array& firing = array_in(result, "firing");
  if (options.format == ListFormat::kJson) {
    terminal.data(json::serialize(result) + "\n");
  } else if (!firing.empty()) {
    Table table({"FROM", "TO", "PEAK", "LABELS"});
    for (const json::value& each : firing) {
      table.add({time_in(each, "from", zone), time_in(each, "to", zone), cell_in(each, "peak"),
                 cell_in(each, "labels")});
    }
    terminal.data(table.text());
  }
  terminal.flush();
  const std::string omitted = cell_in(result, "firing_omitted", "0");
  terminal.status(fmt::format(
      "from {} to {}, the rule would have fired {} {}{}{}", time_in(result, "from", zone),
      time_in(result, "to", zone), firing.size(), firing.size() == 1 ? "time" : "times",
      omitted == "0" ? "" : " (and " + omitted + " earlier)", backtest_range_text(result)));
  if (const std::string late = cell_in(result, "late_records", "0"); late != "0") {
    terminal.status(
        fmt::format("records that arrived too late to count: {}; see --max-delay", late));
  }
  if (member_in(result, "error").is_null()) return ExitCode::kOk;
  terminal.error(fmt::format("{} evaluations failed; the last error: {}",
                             cell_in(result, "failed_evaluations"), cell_in(result, "error")));
  return ExitCode::kFailed;
}

Result<json::array> receivers_as_json(Session& session) {
  Alerts request;
  request.set_action(Alerts::LIST_RECEIVERS);
  TRY_ASSIGN(reply, call_alerts(session, request));
  return array_in(reply, "receivers");
}

Outcome run_receivers_list(Session& session, const AlertsOptions& options) {
  TRY_ASSIGN(reply, call_alerts(session, options.request));
  const json::array& receivers = array_in(reply, "receivers");
  const auto is_open = [](const json::value& each) { return member_in(each, "allow").is_null(); };
  std::vector<std::string> header = {"NAME", "KIND", "ALLOWED"};
  if (std::ranges::all_of(receivers, is_open)) header.pop_back();
  Table table(header);
  for (const json::value& each : receivers) {
    std::vector<std::string> row = {
        cell_in(each, "name"), cell_in(each, "kind"),
        cell_in(each, "allow", is_open(each) ? "(everyone)" : "(administrators)")};
    row.resize(header.size());
    table.add(std::move(row));
  }
  if (options.format == ListFormat::kJson) {
    print_json_lines(session.terminal, receivers);
  } else if (receivers.empty()) {
    session.terminal.status("no receivers; add one with 'logctl receivers add'");
  } else {
    session.terminal.data(table.text());
  }
  if (!member_in(reply, "rule_owners").is_null()) {
    session.terminal.flush();
    session.terminal.status("storing rules is restricted to " +
                            cell_in(reply, "rule_owners", "administrators"));
  }
  return ExitCode::kOk;
}

// The next step after a change.
std::string advice_after(const Alerts& request, const json::value& rule) {
  if (request.action() == Alerts::ADD_RECEIVER || request.action() == Alerts::SET_RECEIVER) {
    return fmt::format("; try it with 'logctl receivers test {}'", request.name());
  }
  if (request.action() != Alerts::CREATE) return {};
  if (request.metric()) {
    return fmt::format("; it is served as lignum_log_{}_total at /metrics/logs", request.name());
  }
  if (array_in(rule, "notify").empty()) return "; it has no receivers until you set --notify";
  return fmt::format("; 'logctl alerts test {}' shows when it would have fired", request.name());
}

// A new owner does not inherit the receivers, which must not go unnoticed until an incident.
void warn_if_silent(Session& session, const json::object& sent, const json::value& rule) {
  if (!sent.contains("owner") || sent.contains("notify") || !array_in(rule, "notify").empty())
    return;
  session.terminal.error(fmt::format(
      "warning: '{}' has no receivers; a new owner keeps only those that --notify names",
      cell_in(rule, "name")));
}

Outcome run_alerts_change(Session& session, const AlertsOptions& options) {
  Alerts request = options.request;
  if (options.needs_confirmation) {
    TRY(confirm(session.terminal, "This permanently deletes " + options.change.what,
                request.name()));
  }
  TRY_ASSIGN(document, document_of(request));
  if (cell_in(document, "url", "") == "-") {
    std::string url;
    std::getline(std::cin, url);
    document["url"] = std::string(strip(url));
    request.set_json(json::serialize(document));
  }
  const Result<json::value> reply = call_alerts(session, request);
  if (!reply && net::operation_of(request).changes) return explain(reply.error(), options.change);
  TRY(reply);
  session.terminal.status(fmt::format("{} {}{}", options.change.done, options.change.what,
                                      advice_after(request, *reply)));
  if (request.action() == Alerts::SET_RECEIVER || request.action() == Alerts::RESTRICT_RECEIVER) {
    note_if_managed(session, "receivers", request.name());
  } else if (request.action() == Alerts::CHANGE && !document.contains("mute") &&
             !document.contains("paused")) {
    note_if_managed(session, request.metric() ? "metrics" : "alerts", request.name());
  }
  if (request.action() == Alerts::CHANGE) warn_if_silent(session, document, *reply);
  if (document.contains("query") || document.contains("streams")) print_field_hint(session, *reply);
  if (const std::string warning = cell_in(*reply, "warning", ""); !warning.empty()) {
    session.terminal.error("warning: notifications will fail, because " + warning);
  }
  if (const std::string rules = cell_in(*reply, "excluded_rules", ""); !rules.empty()) {
    session.terminal.error(
        fmt::format("warning: these rules {}: {}",
                    request.action() == Alerts::RESTRICT_RECEIVER
                        ? "can no longer notify it"
                        : "keep running, but their owners can only mute, pause or delete them",
                    rules));
  }
  return ExitCode::kOk;
}

// The annotation that names the file and the group from which a rule was imported. Loki identifies
// a rule by them, so the same name in another file or group is another rule.
constexpr const char* kSourceAnnotation = "lignum_source";

// Returns nothing for a pipe, whose name does not identify its contents.
std::optional<std::string> import_source(const std::string& file, const LokiRule& rule) {
  std::error_code error;
  // The files of two teams often differ only in their directories.
  std::filesystem::path path = std::filesystem::absolute(file, error).lexically_normal();
  // Other symbolic links are kept, because deployments change their targets: Kubernetes does so for
  // each update of a ConfigMap. But a name such as /dev/stdin is the same for all files.
  if (path.string().starts_with("/dev/") || path.string().starts_with("/proc/")) {
    path = std::filesystem::canonical(path, error);
  }
  if (error || !std::filesystem::is_regular_file(path, error)) return std::nullopt;
  std::string source = visible(fmt::format("{}, group '{}'", path.string(), rule.group));
  // An annotation is a template.
  std::ranges::replace(source, '{', '(');
  return source;
}

// True if importing `settings` would change none of the settings of the stored rule.
bool keeps_settings(const json::value& stored, json::object settings) {
  settings.emplace("for", "0s");
  settings.emplace("keep_firing_for", nullptr);
  settings.emplace("every", nullptr);
  settings.emplace("max_delay", nullptr);
  return std::ranges::all_of(settings, [&stored](const auto& setting) {
    const std::string name(setting.key());
    const json::value& value = member_in(stored, name);
    if (value == setting.value()) return true;
    if (!name.ends_with("for") && name != "every") return false;
    // The node returns 60s as 1m.
    const Result<Duration> before = parse_duration(json_cell(value));
    const Result<Duration> after = parse_duration(json_cell(setting.value()));
    return before && after && *before == *after;
  });
}

// Fails with kAlreadyExists unless `stored` is an earlier version of the imported rule.
Result<void> check_same_rule(const json::value& stored, const json::object& settings,
                             const std::optional<std::string>& source) {
  const json::value& origin = member_in(member_in(stored, "annotations"), kSourceAnnotation);
  // Release 1.0.0 did not record the source. Its rules are recognized as long as they are
  // unchanged.
  if (origin.is_string() ? std::string(origin.get_string()) == source
                         : keeps_settings(stored, settings)) {
    return {};
  }
  return fail(Errc::kAlreadyExists,
              fmt::format("a rule with this name {}; rename one of them, or pass --replace to "
                          "overwrite it",
                          origin.is_string() ? "was imported from " + json_cell(origin)
                                             : "exists, and is not known to be from this file"));
}

// Returns the request that imports the rule, if it is valid and replaces no other rule.
Result<Alerts> checked_import(Session& session, const LokiRule& rule,
                              const AlertsOptions& options) {
  TRY_ASSIGN(settings, Result<json::object>(rule.settings));
  TRY_ASSIGN(flags, document_of(options.request));
  for (const auto& flag : flags) settings[flag.key()] = flag.value();
  const std::optional<std::string> source = import_source(options.file, rule);
  if (source) settings["annotations"].as_object()[kSourceAnnotation] = *source;
  TRY(check_loki_rule(session, rule.name, settings));
  Alerts request;
  request.set_action(Alerts::GET);
  request.set_name(rule.name);
  const Result<json::value> stored = call_alerts(session, request);
  if (!stored && stored.error().code() != Errc::kNotFound) return std::unexpected(stored.error());
  // Unlike REPLACE, CREATE fails if another import takes the name in the meantime.
  request.set_action(stored ? Alerts::REPLACE : Alerts::CREATE);
  request.set_json(json::serialize(settings));
  settings["annotations"].as_object().erase(kSourceAnnotation);
  if (stored && !options.replace) TRY(check_same_rule(*stored, settings, source));
  return request;
}

// `conflicts` is the number of refused rules whose name is taken.
std::unexpected<Error> refuse_import(std::size_t rules, std::size_t refused,
                                     std::size_t conflicts) {
  const char* reason = "are not supported, or have the name of another rule";
  if (conflicts == 0) reason = "are not supported";
  if (conflicts == refused) reason = "have the name of another rule";
  return fail(conflicts == refused ? Errc::kAlreadyExists : Errc::kInvalidArgument,
              fmt::format("nothing was imported, because {} of {} rules {}; --partial imports the "
                          "others",
                          refused, rules, reason));
}

Outcome run_alerts_import(Session& session, const AlertsOptions& options) {
  TRY_ASSIGN(text, read_text_file(options.file, std::size_t{8} << 20));
  if (!text) return fail(Errc::kNotFound, fmt::format("{} does not exist", options.file));
  TRY_ASSIGN(rules, flag_value(options.file, parse_loki_rules(*text)));
  TRY_ASSIGN(flags, document_of(options.request));
  std::vector<Alerts> requests;
  std::size_t conflicts = 0;
  for (const LokiRule& rule : rules) {
    Result<Alerts> request = checked_import(session, rule, options);
    if (request) {
      requests.push_back(*std::move(request));
      continue;
    }
    if (request.error().may_retry() || session.interrupted) return std::unexpected(request.error());
    if (request.error().code() == Errc::kAlreadyExists) ++conflicts;
    session.terminal.error(fmt::format("{}:{}: {}: {}", options.file, rule.line, rule.name,
                                       request.error().message()));
  }
  if (requests.size() < rules.size() && !options.partial) {
    return refuse_import(rules.size(), rules.size() - requests.size(), conflicts);
  }
  for (const Alerts& request : options.dry_run ? std::vector<Alerts>() : requests) {
    const Result<json::value> reply = call_alerts(session, request);
    if (!reply)
      return explain(reply.error(), {.what = "alert '" + request.name() + "'", .done = "imported"});
    if (request.action() == Alerts::REPLACE) warn_if_silent(session, flags, *reply);
  }
  session.terminal.status(fmt::format("{} {} of {} rules",
                                      options.dry_run ? "would import" : "imported",
                                      requests.size(), rules.size()));
  return ExitCode::kOk;
}

// ---------------------------------------------------------------- flags

// A flag, and the member of the JSON document that it sets.
struct RuleFlag {
  enum class Type : std::uint8_t { kText, kNames, kNumber, kPairs };
  const char* flag;
  const char* member;
  Type type;
  bool is_for_metrics;
  const char* help;
};

// NOLINTBEGIN(modernize-use-designated-initializers): a table
constexpr std::array<RuleFlag, 18> kRuleFlags = {{
    {"--streams", "streams", RuleFlag::Type::kNames, true,
     "Names and patterns of streams, separated by commas"},
    {"--query", "query", RuleFlag::Type::kText, true, "A query, which may end with '| stats ...'"},
    {"--logql", "logql", RuleFlag::Type::kText, false,
     "A LogQL metric query, instead of streams, query, window and condition"},
    {"--window", "window", RuleFlag::Type::kText, false, "How far back each evaluation looks [5m]"},
    {"--above", "above", RuleFlag::Type::kNumber, false, "Fire if the value is greater [0]"},
    {"--below", "below", RuleFlag::Type::kNumber, false, "Fire if the value is less"},
    {"--for", "for", RuleFlag::Type::kText, false, "Fire only after this long [0s]"},
    {"--keep-firing-for", "keep_firing_for", RuleFlag::Type::kText, false,
     "Resolve only once the condition has not held for this long [0s]"},
    {"--forget-after", "forget_after", RuleFlag::Type::kText, false,
     "With --absent and 'stats count() by': fire for each series that falls silent, for this long"},
    {"--samples", "samples", RuleFlag::Type::kNumber, false,
     "Send this many matching lines with each alert, up to 10 [0]"},
    {"--every", "every", RuleFlag::Type::kText, true, "The time between evaluations [1m]"},
    {"--max-delay", "max_delay", RuleFlag::Type::kText, true,
     "Ignore records that arrive later than this after their event time, or 'forever'"},
    {"--expires", "expire", RuleFlag::Type::kText, true,
     "Drop a series that has been idle for this long [only if its place is needed]"},
    {"--notify", "notify", RuleFlag::Type::kNames, true, "Receivers, separated by commas"},
    {"--label", "labels", RuleFlag::Type::kPairs, false,
     "Add NAME=VALUE to each alert; repeatable"},
    {"--annotation", "annotations", RuleFlag::Type::kPairs, false,
     "Send NAME=TEXT with each alert, such as summary='{{ $value }} errors'; repeatable"},
    {"--owner", "owner", RuleFlag::Type::kText, true, "The user or role whose permissions apply"},
    {"--viewers", "viewers", RuleFlag::Type::kNames, true,
     "Users and roles that may view it, besides the readers of all its streams"},
}};
// NOLINTEND(modernize-use-designated-initializers)

constexpr std::array<const char*, 3> kReceiverKinds = {"alertmanager", "webhook", "slack"};

Result<json::value> rule_flag_value(const RuleFlag& flag, const std::vector<std::string>& values) {
  if (values.back().empty()) return json::value();
  if (flag.type == RuleFlag::Type::kText) return json::value(json::string(values.back()));
  if (flag.type == RuleFlag::Type::kNumber) {
    if (const std::optional<double> number = query::number_in(values.back()))
      return json::value(*number);
    return fail(Errc::kInvalidArgument, fmt::format("'{}' is not a number", values.back()));
  }
  if (flag.type == RuleFlag::Type::kNames) return json::value(names_in(values));
  json::object pairs;
  for (const std::string& value : values) {
    const std::size_t equals = value.find('=');
    if (equals == std::string::npos) return fail(Errc::kInvalidArgument, "expected NAME=VALUE");
    pairs[value.substr(0, equals)] = value.substr(equals + 1);
  }
  return json::value(std::move(pairs));
}

Result<json::object> rule_document(const CLI::App& command) {
  json::object document;
  for (const RuleFlag& flag : kRuleFlags) {
    const std::vector<std::string> values = values_given(command, flag.flag);
    if (values.empty()) continue;
    TRY_ASSIGN(value, flag_value(flag.flag, rule_flag_value(flag, values)));
    document[flag.member] = std::move(value);
  }
  if (value_given(command, "--absent")) document["absent"] = true;
  for (const char* const kind : kReceiverKinds) {
    const std::optional<std::string> url = value_given(command, std::string("--") + kind);
    if (!url) continue;
    if (document.contains("url"))
      return fail(Errc::kInvalidArgument, "a receiver has only one URL");
    document = {{"kind", kind}, {"url", *url}};
  }
  return document;
}

CLI::App& add_named(CLI::App& parent, const std::string& name, const std::string& help) {
  CLI::App& command = *parent.add_subcommand(name, help);
  add_text_flag(command, "NAME", "The name")->required();
  return command;
}

void add_removal(CLI::App& parent, const std::string& help) {
  add_named(parent, "rm", help).add_flag("-y,--yes")->description("Do not ask for confirmation");
}

void add_restriction_flags(CLI::App& command) {
  add_text_flag(*command.footer(kRestrictHelp), "--to",
                "Allow these users and roles, separated by commas");
  command.add_flag("--admins")->description("Allow only administrators");
  command.add_flag("--everyone")->description("Allow every user again");
}

void add_rule_flags(CLI::App& command) {
  const bool metric = command.get_parent()->get_name() == "metrics";
  for (const RuleFlag& flag : kRuleFlags) {
    if (metric && !flag.is_for_metrics) continue;
    std::string names = flag.flag;
    if (!metric && names == "--expires") continue;
    if (command.get_name() == "add" && names == "--streams") names += ",STREAMS";
    if (command.get_name() == "add" && names == "--query") names += ",QUERY";
    add_text_flag(command, names, flag.help);
    if (names == "--below") command.add_flag("--absent")->description("Fire if no record matches");
  }
}

// Declares what alerts and metrics have in common.
CLI::App& declare_rules(CLI::App& app, const std::string& kind, const std::string& help) {
  CLI::App& family = *app.add_subcommand(kind + "s", help);
  family.require_subcommand(1);
  add_rule_flags(add_named(family, "add", "Add " + (kind == "alert" ? "an alert" : "a " + kind)));
  add_rule_flags(*add_named(family, "set", "Change the settings of the " + kind)
                      .footer(kind == "alert" ? kAlertsSetHelp : ""));
  add_list_format(*family.add_subcommand("ls", "List the " + kind + "s with their states"));
  add_list_format(add_named(family, "describe", "Show the " + kind + " with its series"));
  add_removal(family, "Delete the " + kind);
  return family;
}

void declare_alerts(CLI::App& app) {
  CLI::App& alerts =
      *declare_rules(app, "alert", "Add, test and list alerts on logs").footer(kAlertsHelp);
  alerts.get_subcommand("add")->footer(kAlertsAddHelp);
  CLI::App& test = *alerts.add_subcommand("test", "Show when a rule would have fired");
  add_text_flag(add_list_format(*test.footer(kAlertsTestHelp)), "NAME", "A saved rule");
  add_text_flag(test, "-S,--since", "The start of the test [7d]");
  add_text_flag(test, "-U,--until", "The end of the test [now]");
  add_rule_flags(test);
  add_text_flag(
      add_list_format(add_named(alerts, "history", "Show its state changes and deliveries")),
      "-n,--lines", "The number of events, up to 1000 [100]");
  add_text_flag(add_named(alerts, "mute", "Report no new alerts of a rule for some time"),
                "DURATION", "How long, such as 2h")
      ->required();
  add_named(alerts, "unmute", "Report its alerts again");
  add_named(alerts, "pause", "Stop evaluating a rule, and resolve its alerts");
  add_named(alerts, "resume", "Evaluate a paused rule again");
  add_restriction_flags(*alerts.add_subcommand("restrict", "Set who may store alerts and metrics"));
  CLI::App& import = *alerts.add_subcommand("import", "Import a rule file of Loki");
  add_text_flag(*import.footer(kAlertsImportHelp), "FILE", "The YAML file")->required();
  add_text_flag(import, "--notify", "Receivers, separated by commas");
  add_text_flag(import, "--samples", "Send this many matching lines with each alert, up to 10");
  add_text_flag(import, "--owner", "The user or role whose permissions apply");
  add_text_flag(import, "--viewers", "Users and roles that may view the rules");
  import.add_flag("--partial")->description("Import the other rules even if some are refused");
  import.add_flag("--replace")
      ->description("Overwrite rules of the same name that are not from this file and group");
  import.add_flag("--dry-run")->description("Only check the rules");
}

void declare_receivers(CLI::App& app) {
  CLI::App& receivers = *app.add_subcommand("receivers", "Manage the destinations of alerts");
  receivers.require_subcommand(1)->footer(kReceiversHelp);
  for (CLI::App* command : {&add_named(receivers, "add", "Add a receiver"),
                            &add_named(receivers, "set", "Change the URL of a receiver")}) {
    add_text_flag(*command, "--alertmanager", "The URL of an Alertmanager");
    add_text_flag(*command, "--webhook", "A URL that gets Alertmanager's webhook format");
    add_text_flag(*command, "--slack", "The URL of an incoming webhook of Slack");
  }
  add_list_format(*receivers.add_subcommand("ls", "List the receivers"));
  declare_describe(receivers, "RECEIVER", "Show a receiver, without its URL");
  add_named(receivers, "test", "Send a test alert, and show whether it was accepted");
  add_restriction_flags(add_named(receivers, "restrict", "Set whose rules may notify a receiver"));
  add_removal(receivers, "Delete a receiver");
}

// A subcommand that changes something.
struct AlertsChange {
  std::string_view command;
  Alerts::Action of_rule;
  Alerts::Action of_receiver;
  const char* done;
};

// NOLINTBEGIN(modernize-use-designated-initializers): a table
constexpr std::array<AlertsChange, 8> kAlertsChanges = {{
    {"add", Alerts::CREATE, Alerts::ADD_RECEIVER, "added"},
    {"set", Alerts::CHANGE, Alerts::SET_RECEIVER, "changed"},
    {"rm", Alerts::REMOVE, Alerts::REMOVE_RECEIVER, "deleted"},
    {"test", Alerts::BACKTEST, Alerts::TEST_RECEIVER, "sent the alert LignumTest to"},
    {"mute", Alerts::CHANGE, {}, "muted"},
    {"unmute", Alerts::CHANGE, {}, "unmuted"},
    {"pause", Alerts::CHANGE, {}, "paused"},
    {"resume", Alerts::CHANGE, {}, "resumed"},
}};
// NOLINTEND(modernize-use-designated-initializers)

Result<Action> prepare_backtest(const CLI::App& command, AlertsOptions options, WallTime now) {
  if (const auto since = value_given(command, "--since")) {
    TRY_ASSIGN(time, flag_value("--since", parse_time(*since, now)));
    options.request.set_since_us(to_micros(time));
  }
  if (const auto until = value_given(command, "--until")) {
    TRY_ASSIGN(time, flag_value("--until", parse_time(*until, now)));
    options.request.set_until_us(to_micros(time));
  }
  options.request.set_action(Alerts::BACKTEST);
  return Action([options = std::move(options)](Runtime& runtime) {
    // The node ends the test at limits.query_timeout.
    return run_with_client(
        runtime, [&](Session& session) { return run_backtest(session, options); },
        [](ClientOptions& client) { client.request_timeout = std::chrono::minutes(5); });
  });
}

Result<Action> prepare_alerts_change(const std::string& family, const CLI::App& command,
                                     AlertsOptions options) {
  const std::string& name = command.get_name();
  TRY_ASSIGN(document, rule_document(command));
  if (name == "mute") document["mute"] = value_given(command, "DURATION").value_or("");
  if (name == "unmute") document["mute"] = nullptr;
  if (name == "pause" || name == "resume") document["paused"] = name == "pause";
  const bool of_receiver = family == "receivers";
  if (document.empty() && (name == "add" || name == "set")) {
    return fail(
        Errc::kInvalidArgument,
        of_receiver ? "give the URL with --alertmanager, --webhook or --slack"
        : name == "add"
            ? fmt::format("name the streams, as in: logctl {} add NAME STREAMS QUERY", family)
            : fmt::format("nothing to change; see 'logctl {} set --help'", family));
  }
  const AlertsChange& change = *std::ranges::find(kAlertsChanges, name, &AlertsChange::command);
  options.request.set_action(of_receiver ? change.of_receiver : change.of_rule);
  options.request.set_json(json::serialize(document));
  options.change = {
      .what = fmt::format("{} '{}'", family.substr(0, family.size() - 1), options.request.name()),
      .done = change.done,
      .advice = fmt::format("see 'logctl {} ls'", family)};
  options.needs_confirmation = name == "rm" && !value_given(command, "--yes").has_value();
  return with_client(run_alerts_change, std::move(options));
}

Result<Action> prepare_restriction(const std::string& family, const CLI::App& command,
                                   AlertsOptions options) {
  const auto is_given = [&](const char* flag) { return value_given(command, flag).has_value(); };
  if (std::ranges::count_if(std::array{"--to", "--admins", "--everyone"}, is_given) != 1) {
    return fail(Errc::kInvalidArgument, "give exactly one of --to NAMES, --admins and --everyone");
  }
  json::object document = {{"allow", nullptr}};
  if (!is_given("--everyone")) document["allow"] = names_in(values_given(command, "--to"));
  const bool of_receiver = family == "receivers";
  options.request.set_action(of_receiver ? Alerts::RESTRICT_RECEIVER : Alerts::RESTRICT_OWNERS);
  options.request.set_json(json::serialize(document));
  options.change = {
      .what = of_receiver ? fmt::format("the restriction of receiver '{}'", options.request.name())
                          : "the restriction on storing rules",
      .done = is_given("--everyone") ? "removed" : "set",
      .advice = "see 'logctl receivers ls'"};
  return with_client(run_alerts_change, std::move(options));
}

class AlertsCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    declare_alerts(app);
    declare_receivers(app);
    declare_rules(app, "metric", "Count logs for Prometheus").footer(kLogMetricsHelp);
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override {
    const std::string& family = parsed.get_name();
    const CLI::App& command = *parsed.get_subcommands().front();
    const std::string& name = command.get_name();
    TRY_ASSIGN(format, parse_list_format(value_given(command, "--output").value_or("table")));
    TRY_ASSIGN(document, rule_document(command));
    AlertsOptions options{.request = {}, .format = format};
    Alerts& request = options.request;
    request.set_metric(family == "metrics");
    request.set_name(value_given(command, "NAME").value_or(""));
    request.set_json(json::serialize(document));
    if (name == "ls" && family == "receivers") {
      request.set_action(Alerts::LIST_RECEIVERS);
      return with_client(run_receivers_list, options);
    }
    if (name == "ls") {
      request.set_action(Alerts::LIST);
      return with_client(run_rules_list, options);
    }
    if (name == "describe") {
      if (family == "receivers") return prepare_describe(command, receivers_as_json);
      request.set_action(Alerts::GET);
      return with_client(run_rule_describe, options);
    }
    if (name == "history") {
      TRY_ASSIGN(limit,
                 flag_value("-n", parse_whole_number(
                                      value_given(command, "--lines").value_or("100"), 1000)));
      request.set_action(Alerts::HISTORY);
      request.set_limit(static_cast<std::uint32_t>(limit));
      return with_client(run_rule_history, options);
    }
    if (name == "import") {
      options.file = value_given(command, "FILE").value_or("");
      options.partial = value_given(command, "--partial").has_value();
      options.replace = value_given(command, "--replace").has_value();
      options.dry_run = value_given(command, "--dry-run").has_value();
      return with_client(run_alerts_import, options);
    }
    if (name == "restrict") return prepare_restriction(family, command, options);
    if (name == "test" && family == "alerts") return prepare_backtest(command, options, now);
    return prepare_alerts_change(family, command, options);
  }
};

}  // namespace

// A rule on a misspelled field never fires. The cluster cannot treat that as a failure, because a
// field such as `exception` may appear only when the rule should fire.
void print_field_hint(Session& session, const json::value& rule, std::string_view label) {
  const json::value& text = member_in(rule, "query");
  if (!text.is_string()) return;
  const auto pipeline = query::Pipeline::parse(std::string(text.get_string()));
  if (!pipeline || pipeline->queried_fields().empty()) return;
  std::vector<std::string> names;
  for (const json::value& name : array_in(rule, "streams")) names.push_back(json_cell(name));
  // The state of the rule reports missing streams.
  const auto streams = selected_streams(session.client, names);
  if (!streams || streams->empty()) return;
  TailOptions where;
  for (const auto& [name, id] : *streams) where.streams.push_back(name);
  session.terminal.flush();
  const auto hint = search_hint(session.client, where, pipeline->queried_fields());
  if (hint) session.terminal.status(fmt::format("{}: {}", label, *hint));
}

std::unique_ptr<Command> make_alerts_command() { return std::make_unique<AlertsCommand>(); }

}  // namespace lignum::cli
