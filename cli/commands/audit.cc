// `logctl audit`: reads the audit log, and verifies its hash chain.

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/read.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/admin_client.h"
#include "net/client/admin/audit_chain.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/io/sleep.h"

namespace lignum::cli {

namespace {

constexpr const char* kAuditStreamName = "__audit";
// How long to wait for committed events to reach the stream.
constexpr std::chrono::seconds kAuditCatchUp{5};
constexpr std::chrono::milliseconds kAuditPoll{20};

constexpr const char* kAuditHelp = R"help(
The audit log records changes, logins, queries and refusals once the cluster has a user. Reading it
needs an administrator, or the permission --read __audit (docs/operating/audit.md).
Fields: kind (change, login, query, refusal or system), action, name, user, from, protocol, client,
outcome (done, started, failed or refused) and detail.

Examples:
  logctl audit -S 1d kind=change             # who changed what
  logctl audit 'action="delete stream"' user=ada -o json
  logctl audit -f outcome=refused
  logctl audit -S 7d '| stats count() by user, action'
  logctl audit verify)help";

constexpr const char* kAuditVerifyHelp = R"(
Checks that each event has the SHA-256 of its predecessor, and prints the head: the offset and hash
of the newest event. Save the head outside the cluster and pass it to a later run, which then also
detects a chain that was rewritten. The exit status is 7 if an event was changed, inserted or
removed.

Examples:
  logctl audit verify
  logctl audit verify --head "$SAVED")";

// Returns the state of the audit log once the events committed so far are readable, or after
// kAuditCatchUp with a warning.
Result<wire::AuditReply> await_audit_events(Session& session) {
  auto* const client = dynamic_cast<net::AdminClient*>(&session.client);
  if (client == nullptr) return fail(Errc::kUnsupported, "this client cannot read the audit log");
  const auto deadline = std::chrono::steady_clock::now() + kAuditCatchUp;
  std::optional<std::uint64_t> wanted;
  while (!session.interrupted.load()) {
    wire::Request request;
    request.mutable_audit();
    TRY_ASSIGN(response, client->call(std::move(request)));
    const wire::AuditReply& state = response.audit();
    if (state.last_event() == 0 && !state.enabled()) {
      return fail(Errc::kNotFound,
                  "the cluster has no audit log; it starts with the first user, or with "
                  "audit.mode = on, once all nodes support it");
    }
    if (!wanted) wanted = state.last_event();
    if (state.copied_event() >= *wanted) return state;
    if (std::chrono::steady_clock::now() >= deadline) {
      session.terminal.error(
          fmt::format("warning: the newest {} events are not readable yet; run 'logctl cluster "
                      "status' to find the cause",
                      state.pending()));
      return state;
    }
    interruptible_sleep(kAuditPoll);
  }
  return fail(Errc::kCancelled, "interrupted");
}

Outcome run_audit(Session& session, const ReadOptions& options) {
  const auto state = await_audit_events(session);
  if (!state) {
    // The stream may be readable although the metadata group is down.
    if (exit_code(state.error().code()) != ExitCode::kUnavailable) {
      return std::unexpected(state.error());
    }
    session.terminal.error("warning: the newest events may be missing: " + state.error().message());
  } else if (!state->enabled()) {
    session.terminal.error("warning: new events are not recorded (audit.mode)");
  } else if (state->last_event() == 0) {
    session.terminal.status("the audit log has no events yet");
    return ExitCode::kOk;
  }
  return run_read(session, options);
}

// Runs `logctl audit verify`.
class AuditCheck {
 public:
  explicit AuditCheck(Session& session) : session_(session) {}

  Outcome run(const std::optional<AuditLink>& saved) {
    TRY_ASSIGN(state, await_audit_events(session_));
    std::vector<AuditVerifier::Anchor> anchors;
    if (saved) anchors.push_back({.link = *saved, .source = "the saved head"});
    if (!state.head_hash().empty()) {
      anchors.push_back({.link = {.offset = state.head_offset(), .hash = state.head_hash()},
                         .source = "the head in the cluster metadata",
                         .may_expire = true});
    }
    const auto stream = session_.client.describe_stream(kAuditStreamName);
    if (!stream && stream.error().code() != Errc::kNotFound) return std::unexpected(stream.error());
    if (stream && stream->shards.at(0).unavailable) {
      return std::unexpected(stream->shards.at(0).unavailable.value_or(Error(Errc::kInternal, {})));
    }
    const std::uint64_t start = stream ? stream->shards.at(0).start.value() : 0;
    AuditVerifier verifier(start, std::move(anchors));
    if (stream) TRY(read_all(start, verifier));
    report(verifier.finish());
    if (problems_ > 0) return fail(Errc::kCorrupt, "the audit log is not intact");
    print_summary(start, verifier.head());
    return ExitCode::kOk;
  }

 private:
  static constexpr std::uint64_t kProblemsShownMax = 20;
  static constexpr std::chrono::milliseconds kWait{200};

  Result<void> read_all(std::uint64_t start, AuditVerifier& verifier) {
    // From an offset, so that records that expire meanwhile are not mistaken for removed ones.
    TRY_ASSIGN(tail, session_.client.tail(
                         {.streams = {kAuditStreamName},
                          .shard = ShardNumber(0),
                          .start = {.kind = TailStart::Kind::kOffset, .offset = Offset(start)}}));
    while (!session_.interrupted.load()) {
      TRY_ASSIGN(item, tail->next(kWait));
      if (std::holds_alternative<Tail::End>(item)) return {};
      const auto* const record = std::get_if<ReadRecord>(&item);
      if (record == nullptr) continue;
      report(verifier.add(*record));
      if (audit_field(*record, "kind") == "system") ++gaps_;
    }
    return fail(Errc::kCancelled, "interrupted");
  }

  void report(const Result<void>& checked) {
    if (checked || ++problems_ > kProblemsShownMax) return;
    session_.terminal.error(checked.error().message());
  }

  void print_summary(std::uint64_t start, const std::optional<AuditLink>& head) {
    Terminal& terminal = session_.terminal;
    if (!head) return terminal.data("the audit log has no events\n");
    terminal.data(
        fmt::format("offsets {} to {} of the audit log are intact\n", start, head->offset));
    if (gaps_ > 0) {
      terminal.data(fmt::format("gaps: {}; see 'logctl audit kind=system'\n", gaps_));
    }
    terminal.data(fmt::format("head: {}\n", head->text()));
  }

  Session& session_;
  std::uint64_t problems_ = 0;
  // The events that report missing events.
  std::uint64_t gaps_ = 0;
};

Outcome run_audit_verify(Session& session, const std::optional<AuditLink>& saved) {
  return AuditCheck(session).run(saved);
}

class AuditCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App& command = *app.add_subcommand("audit", "Show who changed what, and verify that log");
    command.add_option("FILTER", events_.filters.matches,
                       "Only events that match: user=ada, a word, a query or a pipeline");
    command.add_option("-S,--since", events_.since, "Only events from this time on");
    command.add_option("-U,--until", events_.until, "Only events before this time");
    command.add_option("-n,--lines", events_.lines, "Only the last N events");
    command.add_flag("-r,--reverse", events_.options.reverse, "Show the newest events first");
    command.add_flag("-f,--follow", events_.follow, "Continue with new events as they arrive");
    command.add_option("-o,--output", events_.output,
                       "short, short-iso, verbose, json, json-pretty or logfmt [short]");
    command.add_option("--fields", events_.fields,
                       "Show only these fields: user,detail; or hide some: -from,-client");
    command.footer(kAuditHelp);
    command.require_subcommand(0, 1);
    CLI::App& verify = *command.add_subcommand("verify", "Check the hash chain of the audit log");
    verify.add_option("--head", head_, "Also check that the log has this head of an earlier run");
    verify.footer(kAuditVerifyHelp);
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override {
    if (parsed.got_subcommand("verify")) return prepare_verify(parsed);
    ReadArguments events = events_;
    events.positionals = {kAuditStreamName};
    events.is_tail = events.lines || events.follow;
    // The message repeats the first two, and the others matter only to `verify`.
    const bool piped = std::ranges::any_of(
        events.filters.matches, [](const std::string& text) { return text.contains('|'); });
    if (!events.fields && !piped && events.output.starts_with("short")) {
      events.fields = "-action,-name,-seq,-prev";
    }
    TRY_ASSIGN(options, resolve(std::move(events), now));
    return with_client(run_audit, std::move(options));
  }

 private:
  [[nodiscard]] Result<Action> prepare_verify(const CLI::App& parsed) const {
    if (!parsed.parse_order().empty()) {
      return fail(Errc::kInvalidArgument,
                  "'audit verify' checks the whole audit log, and takes only --head");
    }
    std::optional<AuditLink> saved;
    if (head_) {
      TRY_ASSIGN(link, flag_value("--head", AuditLink::parse(*head_)));
      saved = std::move(link);
    }
    return with_client(run_audit_verify, std::move(saved));
  }

  ReadArguments events_;
  std::optional<std::string> head_;
};

}  // namespace

std::unique_ptr<Command> make_audit_command() { return std::make_unique<AuditCommand>(); }

}  // namespace lignum::cli
