#include "cli/commands/erase_alerts.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "cli/commands/command.h"
#include "cli/commands/read.h"
#include "cli/config/alerts_call.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/proto/alerts.pb.h"
#include "raft/base/error.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr std::string_view kAlertsStreamName = "__alerts";

constexpr const char* kRemainingAlertCopies = R"(copies remain:
  - on each node's disk until it has rewritten the affected segments, and in earlier backups
  - in labels that have only a part of the text, or a transformed one; check 'logctl alerts history'
    and /metrics/logs, and repeat the command with the value that they show
  - at the receivers that were notified, and in the Prometheus that scrapes /metrics/logs
  - in the metadata log, if the definition of a rule has ever contained the text
rules copy the text again from any record that still contains it)";

// The sum of the replies to one erasure.
struct AlertMatches {
  [[nodiscard]] std::string describe() const {
    return fmt::format("{} record{} of {}{}", grouped(records), records == 1 ? "" : "s",
                       kAlertsStreamName,
                       rules.empty() ? "" : fmt::format(" (rules: {})", fmt::join(rules, ", ")));
  }

  std::uint64_t records = 0;
  std::set<std::string> rules;
  std::set<std::string> definitions;
};

std::uint64_t count_or_zero(const boost::json::value& value) {
  return value.is_int64() ? static_cast<std::uint64_t>(value.get_int64()) : 0;
}

void collect_rule_names(const boost::json::value& list, std::set<std::string>& names) {
  if (!list.is_array()) return;
  for (const boost::json::value& name : list.get_array()) {
    if (name.is_string()) names.insert(visible(name.get_string()));
  }
}

Result<AlertMatches> request_erasure(Session& session, const std::string& text, bool dry_run) {
  wire::AlertsRequest request;
  request.set_action(wire::AlertsRequest::ERASE);
  wire::AlertsErasure& erasure = *request.mutable_erasure();
  erasure.set_text(text);
  erasure.set_dry_run(dry_run);
  AlertMatches matches;
  while (!session.interrupted.load()) {
    TRY_ASSIGN(document, call_alerts(session, request));
    boost::json::object& reply = document.get_object();
    matches.records += count_or_zero(reply["records"]);
    collect_rule_names(reply["rules"], matches.rules);
    collect_rule_names(reply["definitions"], matches.definitions);
    erasure.set_from(count_or_zero(reply["from"]));
    erasure.set_to(count_or_zero(reply["to"]));
    if (erasure.to() == 0) return matches;
  }
  return fail(Errc::kCancelled, "interrupted");
}

std::string definitions_text(const AlertMatches& matches) {
  return fmt::format(
      "the text remains in the query, labels or annotations of these rules: {}; change or delete "
      "them, and repeat the command",
      fmt::join(matches.definitions, ", "));
}

Outcome run_erase_alerts(Session& session, const EraseAlertsOptions& options) {
  const std::string text = options.text.value_or("");
  if (options.dry_run || !options.yes) {
    // The command continues even without a match, because the window of a rule may have the text.
    TRY_ASSIGN(found, request_erasure(session, text, true));
    if (!found.definitions.empty()) session.terminal.status(definitions_text(found));
    const std::string what =
        "This removes the text from all alerts and metrics, and permanently erases " +
        found.describe();
    if (options.dry_run) {
      session.terminal.status(what + " (not done: --dry-run)");
      return ExitCode::kOk;
    }
    TRY(confirm(session.terminal, what, kAlertsStreamName));
  }
  const Result<AlertMatches> erased = request_erasure(session, text, false);
  if (!erased) return explain(erased.error(), {.what = "the text", .done = "erased completely"});
  session.terminal.status(fmt::format("erased {}\n{}", erased->describe(), kRemainingAlertCopies));
  if (!erased->definitions.empty()) return fail(Errc::kConflict, definitions_text(*erased));
  return ExitCode::kOk;
}

}  // namespace

bool selects_alerts(const ReadOptions& records) {
  return std::ranges::any_of(records.streams, [](std::string_view name) {
    return name.substr(0, name.find('/')) == kAlertsStreamName;
  });
}

Result<Action> prepare_erase_alerts(const ReadArguments& arguments, const ReadOptions& records,
                                    EraseAlertsOptions options) {
  if (!options.text || records.streams.size() > 1 || !records.query.empty() || arguments.since ||
      arguments.until) {
    return fail(Errc::kInvalidArgument,
                "__alerts is erased by --text alone, without other streams, filters or times; "
                "erase the records first, then run 'logctl erase __alerts --text TEXT'");
  }
  return with_client(run_erase_alerts, std::move(options));
}

}  // namespace lignum::cli
