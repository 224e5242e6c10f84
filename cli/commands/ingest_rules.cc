// `logctl ingest-rules`: manages the rules that drop or edit records before they are stored, and
// tries them on stored records (docs/guides/ingest-rules.md).

#include "net/ingest/ingest_rules.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <ratio>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/apply/definitions.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "net/client/admin/documents.h"
#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/tail/read_plan.h"
#include "net/client/tail/stream_selector.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_fields.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr const char* kIngestRulesHelp = R"help(
A rule selects new records by a filter, and drops them or passes them through pipeline stages. The
rules of a stream run in the order of their names. They apply to 'logctl follow', syslog and the
HTTP inputs, but not to 'logctl append', Kafka clients or the C++ library.

Examples:
  logctl ingest-rules add 10-secrets '*' '| mask "password=(\S+)"'
  logctl ingest-rules test 'web*' --query path=/healthz --drop
  logctl ingest-rules add 20-probes 'web*' path=/healthz --drop
  logctl ingest-rules test -f lignum/ -S 1h
  logctl ingest-rules ls)help";

struct IngestRuleChange {
  ingest::IngestRule rule;
  bool replace = false;
  bool yes = false;
};

struct IngestRuleTest {
  // The rules come from the files, or else from the query, or else from the cluster.
  std::vector<std::string> files;
  std::optional<std::string> query;
  bool drop = false;
  std::vector<std::string> streams;
  WallTime since;
  std::uint64_t records_max = 0;
};

Change ingest_rule_change_of(const std::string& name, std::string done) {
  return {.what = fmt::format("ingest rule '{}'", name),
          .done = std::move(done),
          .advice = "check with 'logctl ingest-rules ls'"};
}

Outcome run_ingest_rule_add(Session& session, const IngestRuleChange& options) {
  const ingest::IngestRule& rule = options.rule;
  boost::json::object document;
  document["name"] = rule.name;
  document["streams"] = boost::json::array(rule.streams.begin(), rule.streams.end());
  document["query"] = rule.query;
  document["drop"] = rule.drop;
  if (rule.drop && !options.yes) {
    TRY(confirm(session.terminal,
                fmt::format("New records of {} that match this filter will not be stored",
                            fmt::join(rule.streams, ", ")),
                rule.name));
  }
  const auto saved = put_document(session.client, DocumentKind::kIngestRule, rule.name, document,
                                  options.replace ? PutMode::kReplace : PutMode::kCreate);
  if (!saved) return explain(saved.error(), ingest_rule_change_of(rule.name, "saved"));
  session.terminal.status(
      fmt::format("ingest rule {} is saved; agents fetch it within 30 s", rule.name));
  return ExitCode::kOk;
}

// Empty streams or an empty query in `options` keep those of the stored rule.
Outcome run_ingest_rule_set(Session& session, const IngestRuleChange& options) {
  TRY_ASSIGN(document, get_document(session.client, DocumentKind::kIngestRule, options.rule.name));
  TRY_ASSIGN(rule, ingest::ingest_rule_from_json(document));
  if (!options.rule.streams.empty()) rule.streams = options.rule.streams;
  if (!options.rule.query.empty()) rule.query = options.rule.query;
  return run_ingest_rule_add(session, {.rule = rule, .replace = true, .yes = options.yes});
}

Outcome run_ingest_rule_remove(Session& session, const std::string& name) {
  const auto removed = remove_document(session.client, DocumentKind::kIngestRule, name);
  if (!removed) return explain(removed.error(), ingest_rule_change_of(name, "removed"));
  session.terminal.status(fmt::format("ingest rule {} is removed", name));
  return ExitCode::kOk;
}

Outcome run_ingest_rule_list(Session& session, const ListFormat& format) {
  TRY_ASSIGN(documents, list_documents(session.client, DocumentKind::kIngestRule));
  if (format == ListFormat::kJson) {
    print_json_lines(session.terminal, documents);
    return ExitCode::kOk;
  }
  if (documents.empty()) {
    session.terminal.status("no ingest rules yet; see 'logctl ingest-rules --help'");
    return ExitCode::kOk;
  }
  Table table({"RULE", "STREAMS", "ACTION", "QUERY"});
  for (const auto& document : documents) {
    TRY_ASSIGN(rule, ingest::ingest_rule_from_json(document));
    table.add({rule.name, fmt::to_string(fmt::join(rule.streams, ",")), rule.drop ? "drop" : "edit",
               visible(rule.query)});
  }
  session.terminal.data(table.text());
  return ExitCode::kOk;
}

Result<ingest::IngestRule> ingest_rule_in(const Definition& definition) {
  TRY_ASSIGN(rule, ingest::ingest_rule_from_json(definition.members));
  TRY(flag_value("query", ingest::check_ingest_rule(rule.query, rule.drop)));
  rule.name = definition.name;
  return rule;
}

Result<std::vector<ingest::IngestRule>> rules_to_test(Client& client,
                                                      const IngestRuleTest& options) {
  std::vector<ingest::IngestRule> rules;
  if (options.query) {
    rules.push_back(
        {.name = "query", .streams = {"*"}, .query = *options.query, .drop = options.drop});
    return rules;
  }
  if (options.files.empty()) {
    TRY_ASSIGN(documents, list_documents(client, DocumentKind::kIngestRule));
    for (const auto& document : documents) {
      TRY_ASSIGN(rule, ingest::ingest_rule_from_json(document));
      rules.push_back(std::move(rule));
    }
    return rules;
  }
  TRY_ASSIGN(definitions, load_definitions(options.files));
  for (const Definition& definition : definitions) {
    if (definition.list != "ingest_rules") continue;
    auto rule = ingest_rule_in(definition);
    if (!rule) {
      const std::string& why = rule.error().message();
      return fail(Errc::kInvalidArgument, fmt::format("{}: {}", definition.position(why), why));
    }
    rules.push_back(*std::move(rule));
  }
  return rules;
}

// Runs rules on copies of stored records, and reports what they would have done.
class RuleTrial {
 public:
  RuleTrial(std::shared_ptr<const ingest::IngestRules> rules, Zone zone)
      : runner_(std::move(rules)),
        print_{.format = OutputFormat::kLogfmt, .zone = zone, .escaping = Escaping::kVisible},
        examples_by_rule_(runner_.counts().size()) {}

  [[nodiscard]] std::uint64_t records() const { return records_; }

  Result<void> add(const ReadRecord& stored) {
    Record record{.time = stored.event_time,
                  .value = {stored.value.begin(), stored.value.end()},
                  .level = stored.level,
                  .origin = std::string(stored.origin)};
    if (stored.key) record.key.emplace(stored.key->begin(), stored.key->end());
    for (const FieldView& field : stored.fields) {
      record.fields.push_back({.name = std::string(field.name), .value = std::string(field.value)});
    }
    runner_.select(stored.stream);
    const std::vector before(runner_.counts().begin(), runner_.counts().end());
    const auto started = std::chrono::steady_clock::now();
    // A stored position normally comes from an agent, whose rules do not see it.
    TRY_ASSIGN(outcome, runner_.apply(record, {.fixed_fields = {&kPositionField, 1}}));
    took_ += std::chrono::steady_clock::now() - started;
    ++records_;
    ++outcomes_[outcome];
    const std::vector<FieldView> fields = net::fields_of(record);
    ReadRecord result = stored;
    result.event_time = record.time.value_or(0);
    result.key = record.key.transform([](const auto& key) { return Bytes(key); });
    result.value = record.value;
    result.level = record.level;
    result.fields = fields;
    const bool is_dropped = outcome == RuleOutcome::kDropped;
    bool is_example = false;
    for (std::size_t i = 0; i < before.size(); ++i) {
      const ingest::RuleCounts& after = runner_.counts()[i];
      if (after == before[i]) continue;
      if (!is_dropped) note_leftovers(runner_.rules().all()[i], stored, result);
      // A rule that matches every record must not crowd out the examples of the others.
      is_example |= after.unchanged == before[i].unchanged &&
                    examples_by_rule_[i]++ < std::max<std::size_t>(kExamplesMax / before.size(), 1);
    }
    if (is_example && examples_.size() < kExamplesMax) {
      examples_.push_back(fmt::format("- {}\n{}\n\n", line_of(stored),
                                      is_dropped ? "  dropped" : "+ " + line_of(result)));
    }
    return {};
  }

  void report(Terminal& terminal) {
    const auto share = [this](std::uint64_t records) {
      return fmt::format("{} ({:.1f}%)", grouped(records),
                         100.0 * static_cast<double>(records) / static_cast<double>(records_));
    };
    for (const std::string& example : examples_) terminal.data(example);
    Table table({"RULE", "CHANGED", "DROPPED", "FAILED"});
    for (std::size_t i = 0; i < runner_.counts().size(); ++i) {
      const ingest::RuleCounts& counts = runner_.counts()[i];
      table.add({runner_.rules().all()[i].definition.name, share(counts.changed),
                 share(counts.dropped), share(counts.failed)});
    }
    table.add({"(together)", share(outcomes_[RuleOutcome::kChanged]),
               share(outcomes_[RuleOutcome::kDropped]), share(outcomes_[RuleOutcome::kFailed])});
    terminal.data(fmt::format("{}\n{} records tested, {:.1f} µs per record\n", table.text(),
                              grouped(records_), took_.count() / static_cast<double>(records_)));
    terminal.flush();
    for (const auto& [rule, field] : leftovers_) {
      terminal.error(fmt::format(
          "warning: rule {} removes the field '{}', but its value remains in the message or in "
          "another field; use 'mask' to hide it",
          rule, visible(field)));
    }
  }

 private:
  using RuleOutcome = ingest::RuleRunner::Outcome;
  static constexpr std::size_t kExamplesMax = 10;

  // `fields -NAME` cannot recognize a copy of the value that lacks the name.
  void note_leftovers(const ingest::IngestRules::Rule& rule, const ReadRecord& stored,
                      const ReadRecord& result) {
    if (rule.removed.empty()) return;
    // A shorter value occurs in many messages by chance.
    constexpr std::size_t kLeftoverBytesMin = 4;
    const std::string_view message = as_text(result.value);
    for (const FieldView& field : stored.fields) {
      if (rule.removes(field.name) && field.value.size() >= kLeftoverBytesMin &&
          message.contains(field.value)) {
        leftovers_.emplace(rule.definition.name, field.name);
      }
    }
  }

  [[nodiscard]] std::string line_of(const ReadRecord& record) const {
    constexpr std::size_t kShownBytesMax = 1000;
    std::string line = print_record(record, print_);
    line.pop_back();
    if (line.size() <= kShownBytesMax) return line;
    return line.substr(0, utf8_boundary(line, kShownBytesMax)) + "...";
  }

  ingest::RuleRunner runner_;
  const PrintOptions print_;
  std::uint64_t records_ = 0;
  std::map<RuleOutcome, std::uint64_t> outcomes_;
  std::chrono::duration<double, std::micro> took_{};
  std::vector<std::string> examples_;
  std::vector<std::size_t> examples_by_rule_;
  // For each rule, the first field that it did not remove completely.
  std::map<std::string, std::string> leftovers_;
};

Outcome run_ingest_rule_test(Session& session, const IngestRuleTest& options) {
  TRY_ASSIGN(definitions, rules_to_test(session.client, options));
  if (definitions.empty()) {
    return fail(Errc::kNotFound,
                "there are no ingest rules to test; specify some with -f or --query");
  }
  TRY_ASSIGN(rules, ingest::IngestRules::compile(std::move(definitions)));
  TRY_ASSIGN(streams, selected_streams(session.client, options.streams));
  ReadPlan plan{.count_max = options.records_max, .reverse = true, .skip_gaps = true};
  for (const auto& [name, id] : streams) {
    if (rules->any_applies_to(name)) plan.streams.push_back(name);
  }
  if (plan.streams.empty()) return fail(Errc::kNotFound, "the rules apply to none of the streams");
  plan.start_at(options.since, TimeOf::kAppend);
  TRY_ASSIGN(source, find_streams(session.client, plan));
  TRY_ASSIGN(tail, open_records(session.client, plan, std::move(source)));
  RuleTrial trial(rules, session.global.zone);
  while (trial.records() < options.records_max) {
    if (session.interrupted.load()) return ExitCode::kInterrupted;
    TRY_ASSIGN(item, tail->next(std::chrono::milliseconds(200)));
    if (std::holds_alternative<Tail::End>(item)) break;
    if (const auto* record = std::get_if<ReadRecord>(&item)) TRY(trial.add(*record));
  }
  if (trial.records() == 0) {
    session.terminal.notice("no records were appended in this time; choose a longer one with -S");
    return ExitCode::kOk;
  }
  trial.report(session.terminal);
  if (trial.records() == options.records_max) {
    session.terminal.status("only the newest records were tested; -n raises the limit");
  }
  return ExitCode::kOk;
}

class IngestRulesCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* rules =
        app.add_subcommand("ingest-rules", "Mask, parse or drop records as they arrive");
    rules->require_subcommand(1);
    rules->footer(kIngestRulesHelp);
    CLI::App* add = rules->add_subcommand("add", "Add a rule");
    add->add_option("RULE", change_.rule.name, "A name, such as 10-secrets")->required();
    add->add_option("STREAMS", streams_, "Names or prefixes, separated by commas: 'web,k8s-*'")
        ->required();
    add->add_option("QUERY", change_.rule.query, "A filter, stages, or both")->required();
    add->add_flag("--drop", change_.rule.drop, "Discard the records that match the filter");
    add->add_flag("--replace", change_.replace, "Replace the rule if it exists");
    add->add_flag("-y,--yes", change_.yes, "Do not ask for confirmation of --drop");
    CLI::App* set = rules->add_subcommand("set", "Change the streams or the query of a rule");
    set->add_option("RULE", change_.rule.name, "The rule")->required();
    set->add_option("--streams", streams_, "Names or prefixes, separated by commas");
    set->add_option("--query", change_.rule.query, "A filter, stages, or both");
    set->add_flag("-y,--yes", change_.yes, "Do not ask for confirmation if the rule drops records");
    rules->add_subcommand("ls", "List the rules")
        ->add_option("-o,--output", output_, "table or json [table]");
    declare_describe(*rules, "RULE", "Show a rule");
    rules->add_subcommand("rm", "Remove a rule")
        ->add_option("RULE", change_.rule.name, "The rule")
        ->required();
    CLI::App* test = rules->add_subcommand("test", "Show what rules would do to stored records");
    test->add_option("STREAM", test_.streams, "Streams or patterns [all that have a rule]");
    auto* files = test->add_option("-f,--file", test_.files,
                                   "A file or directory for 'apply' [the cluster's rules]")
                      ->allow_extra_args(false);
    auto* query =
        test->add_option("--query", test_.query, "Test one rule with this query")->excludes(files);
    test->add_flag("--drop", test_.drop, "That rule discards the records that match")->needs(query);
    test->add_option("-S,--since", since_, "Test the records appended since this time [1h]");
    test->add_option("-n,--lines", lines_, "Test at most this many, newest first [100000]");
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override {
    const std::string command = parsed.get_subcommands().front()->get_name();
    if (command == "ls") {
      TRY_ASSIGN(format, parse_list_format(output_));
      return with_client(run_ingest_rule_list, format);
    }
    if (command == "rm") return with_client(run_ingest_rule_remove, change_.rule.name);
    if (command == "describe") {
      return prepare_describe(*parsed.get_subcommands().front(), [](Session& session) {
        return list_documents(session.client, DocumentKind::kIngestRule);
      });
    }
    if (command == "set" && streams_.empty() && change_.rule.query.empty()) {
      return fail(Errc::kInvalidArgument, "nothing to change; give --streams or --query");
    }
    if (command == "add" || command == "set") {
      IngestRuleChange options = change_;
      for (const auto stream : std::views::split(streams_, ',')) {
        options.rule.streams.emplace_back(stream.begin(), stream.end());
      }
      if (command == "set") return with_client(run_ingest_rule_set, std::move(options));
      TRY(ingest::check_ingest_rule(options.rule.query, options.rule.drop));
      return with_client(run_ingest_rule_add, std::move(options));
    }
    IngestRuleTest options = test_;
    if (options.streams.empty()) options.streams = {"*"};
    TRY_ASSIGN(since, flag_value("--since", parse_time(since_, now)));
    TRY_ASSIGN(lines, flag_value("--lines", parse_whole_number(lines_)));
    if (lines == 0) return fail(Errc::kInvalidArgument, "--lines must be at least 1");
    options.since = since;
    options.records_max = lines;
    return with_client(run_ingest_rule_test, std::move(options));
  }

 private:
  IngestRuleChange change_;
  IngestRuleTest test_;
  std::string streams_;
  std::string since_ = "1h";
  std::string lines_ = "100000";
  std::string output_ = "table";
};

}  // namespace

std::unique_ptr<Command> make_ingest_rules_command() {
  return std::make_unique<IngestRulesCommand>();
}

}  // namespace lignum::cli
