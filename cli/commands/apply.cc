// `logctl apply` and `logctl export`: keep the configuration of a cluster in files
// (docs/guides/apply.md).

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cctype>
#include <cstddef>
#include <expected>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/apply/definitions.h"
#include "cli/apply/diff.h"
#include "cli/apply/kinds.h"
#include "cli/apply/plan.h"
#include "cli/apply/planner.h"
#include "cli/commands/alerts.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

constexpr const char* kApplyHelp = R"(
Checks all files, prints how the cluster differs from them, and makes those changes. A file has the
lists policies, ingest_rules, streams, users, roles, receivers, alerts, metrics and searches, or is
a rule file of Loki. 'logctl export' prints the current objects in this form:

  policies:
    - {name: 'k8s-shop*', retention: 30d}
  alerts:
    - {name: shop-5xx, owner: shop, streams: ['k8s-shop*'], query: 'status>=500', above: 10}

An omitted member returns to its default, except that a stream keeps its setting. Objects are
deleted only with --prune, and streams never. A change that can delete records, such as a shorter
retention, needs --allow-data-loss, and so does removing or narrowing a mask. All of these ask for
confirmation. After a failure, run the same command again to continue.

Examples:
  logctl apply -f lignum/ --dry-run
  echo shop > lignum/lignum-set                        # once: marks the top directory for --prune
  logctl apply -f lignum/ --set shop --prune --yes
  logctl apply -f lignum/ --set shop --prune --check   # exit status 6 if anything differs)";

constexpr const char* kExportHelp = R"(
Prints the objects that you may change, as YAML for 'logctl apply'. It contains no keys, no URLs of
receivers and no private searches that are outside a set.

Examples:
  logctl export > lignum/all.yaml
  logctl export --set shop)";

struct ApplyOptions {
  std::vector<std::string> paths;
  PlanOptions plan;
  // For rule files of Loki.
  std::optional<std::string> owner;
  std::vector<std::string> notify;
  bool dry_run = false;
  bool check = false;
  bool allow_data_loss = false;
  bool yes = false;
};

constexpr const char* kSetFile = "lignum-set";

// Returns the name of the set whose top directory this is, or an empty string.
Result<std::string> set_of_directory(const std::filesystem::path& directory) {
  const std::string file = (directory / kSetFile).string();
  TRY_ASSIGN(text, read_text_file(file));
  return text ? parse_set_name(file, *text) : std::string();
}

// One file of many, a subdirectory, or the directory of another set must not delete the rest of a
// set. A file with the set's name therefore marks its top directory.
Result<void> check_whole_set(const std::vector<std::string>& paths, const std::string& set) {
  bool has_top = false;
  for (const std::string& path : paths) {
    std::error_code ignored;
    if (!std::filesystem::is_directory(path, ignored)) continue;
    for (auto above = std::filesystem::canonical(path, ignored); above.has_relative_path();) {
      above = above.parent_path();
      if (set_of_directory(above) != set) continue;
      return fail(Errc::kInvalidArgument,
                  fmt::format("{} is only a part of the set, so --prune would delete the rest; "
                              "use -f {}",
                              path, above.string()));
    }
    TRY_ASSIGN(name, set_of_directory(path));
    if (!name.empty() && name != set) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("{} holds the set '{}', not '{}'; check -f and --set", path,
                              visible(name), visible(set)));
    }
    has_top = has_top || name == set;
  }
  if (has_top) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("--prune deletes what the files do not define, so -f must name the "
                          "directory that has all of them. Mark the set's top directory, and no "
                          "subdirectory, with a file '{}' that contains: {}",
                          kSetFile, visible(set)));
}

Result<std::vector<Definition>> definitions_to_apply(const ApplyOptions& options) {
  TRY_ASSIGN(definitions, load_definitions(options.paths));
  if (options.plan.prune) TRY(check_whole_set(options.paths, options.plan.set));
  if (options.plan.prune && definitions.empty()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("no *.yaml or *.yml file in {} defines anything, so --prune would "
                            "delete the whole set; check the path",
                            fmt::join(options.paths, ", ")));
  }
  if ((options.owner || !options.notify.empty()) &&
      std::ranges::none_of(definitions, &Definition::from_loki)) {
    return fail(
        Errc::kInvalidArgument,
        "--owner and --notify are only for rule files of Loki; use the members of those names");
  }
  for (Definition& definition : definitions) {
    if (!definition.from_loki) continue;
    if (options.owner) definition.members["owner"] = *options.owner;
    if (options.notify.empty()) continue;
    definition.members["notify"] = json::array(options.notify.begin(), options.notify.end());
  }
  return definitions;
}

// Prints all problems, so that one run of a CI job finds them all.
Result<Plan> valid_plan(Session& session, const std::vector<Definition>& definitions,
                        const PlanOptions& options) {
  TRY_ASSIGN(plan, make_plan(session, definitions, options));
  if (plan.problems.empty()) return plan;
  for (const Error& problem : plan.problems) session.terminal.error(visible(problem.message()));
  return fail(
      plan.problems.front().code(),
      fmt::format("found {}; nothing was changed", with_count(plan.problems.size(), "problem")));
}

// Each hint reads records, so this skips the rules that keep their query and streams.
void print_rule_hints(Session& session, const Plan& plan) {
  for (const PlanStep& step : plan.steps) {
    const std::string_view list = step.kind->list;
    if (session.interrupted || !step.after || (list != "alerts" && list != "metrics")) continue;
    const json::value before = step.before.value_or(json::object());
    const json::value after = *step.after;
    if (member_in(before, "query") != member_in(after, "query") ||
        member_in(before, "streams") != member_in(after, "streams")) {
      print_field_hint(session, after, "hint: " + step.title());
    }
  }
}

Outcome execute_plan(Session& session, const Plan& plan) {
  std::vector<std::string> done;
  for (const PlanStep& step : plan.steps) {
    if (!changes_anything(step)) continue;
    const Result<void> applied =
        session.interrupted ? fail(Errc::kCancelled, "interrupted") : apply_step(session, step);
    if (applied) {
      done.push_back(step.title());
      continue;
    }
    const Error& error = applied.error();
    for (const std::string& title : done) session.terminal.notice("done: " + title);
    session.terminal.error(fmt::format(
        "{}{}{}: {}", step.definition == nullptr ? "" : step.definition->position() + ": ",
        step.title(), error.outcome_unknown() ? " may or may not be changed" : "",
        error.message()));
    return fail(error.code(),
                fmt::format("stopped after {} of {} changes; the same command continues from there",
                            done.size(), std::ranges::count_if(plan.steps, changes_anything)));
  }
  // The hints come last because they can take seconds, in which a plan could become stale.
  print_rule_hints(session, plan);
  session.terminal.status(plan_summary(plan, true));
  return ExitCode::kOk;
}

bool deletes_something(const PlanStep& step) { return !step.after || step.revokes_keys; }

// Returns the differences that must not change during a confirmation. The notes on a stream follow
// from its settings, but contain a due time and a record count, which differ in every plan.
std::string confirmed_diff(Plan plan) {
  for (PlanStep& step : plan.steps) {
    if (std::string_view(step.kind->list) != "streams") continue;
    step.remark.clear();
    step.data_loss.clear();
  }
  return diff_text(plan, false);
}

Outcome run_apply(Session& session, const ApplyOptions& options,
                  const std::vector<Definition>& definitions) {
  Terminal& terminal = session.terminal;
  terminal.require_reader();
  TRY_ASSIGN(plan, valid_plan(session, definitions, options.plan));
  const std::string diff = diff_text(plan, terminal.color());
  terminal.data(diff);
  terminal.flush();
  for (const std::string& note : plan.notes) terminal.status("note: " + note);
  if (diff.empty()) {
    terminal.status(definitions.empty() ? "no changes: the files define nothing"
                                        : fmt::format("no changes: {} up to date",
                                                      with_count(plan.steps.size(), "object")));
    return ExitCode::kOk;
  }
  const auto losses = static_cast<std::size_t>(std::ranges::count_if(
      plan.steps, [](const PlanStep& step) { return !step.data_loss.empty(); }));
  std::string summary = plan_summary(plan, false);
  const std::string risk = fmt::format("{} marked '!' can delete records or store secrets",
                                       with_count(losses, "change"));
  if (losses > 0) summary += "; " + risk;
  if (options.dry_run || options.check) {
    print_rule_hints(session, plan);
    terminal.status(
        fmt::format("{} (not done: {})", summary, options.check ? "--check" : "--dry-run"));
    return options.check ? ExitCode::kConflict : ExitCode::kOk;
  }
  if (losses > 0 && !options.allow_data_loss) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("nothing was changed, because {}; if that is intended, add --allow-data-loss{}",
                    risk, options.yes ? "" : " --yes"));
  }
  const bool deletes = std::ranges::any_of(plan.steps, deletes_something);
  if ((losses > 0 || deletes) && !options.yes) {
    TRY(confirm(terminal, summary, "yes"));
    // The question may have been open for hours, and the answer covers only what was shown.
    TRY_ASSIGN(current, valid_plan(session, definitions, options.plan));
    if (confirmed_diff(current) != confirmed_diff(plan)) {
      return fail(Errc::kConflict,
                  "the cluster has changed meanwhile, so nothing was done; run the command again");
    }
  }
  return execute_plan(session, plan);
}

// Has one line for each member, permission and label, so that a commit shows what it changes.
std::string exported_object(const PlanStep& object) {
  // The owner of a search is a member of its own.
  const std::string name = object.name.substr(object.name.find('/') + 1);
  std::string text = fmt::format("  - name: {}\n", yaml_text(json::value(name)));
  for (const auto& [key, value] : object.before.value_or(json::object())) {
    text += fmt::format("    {}:", std::string(key));
    if (value.is_object()) {
      for (const auto& [inner, each] : value.get_object()) {
        text += fmt::format("\n      {}: {}", yaml_text(json::value(inner)), yaml_text(each));
      }
    } else if (key == "permissions") {
      for (const json::value& each : value.as_array()) text += "\n      - " + yaml_text(each);
    } else {
      text += " " + yaml_text(value);
    }
    text += '\n';
  }
  if (std::string_view(object.kind->list) != "receivers") return text;
  std::string variable;
  for (const char each : name) {
    const auto c = static_cast<unsigned char>(each);
    variable += std::isalnum(c) != 0 ? static_cast<char>(std::toupper(c)) : '_';
  }
  return text + fmt::format("    # url_env: {}_URL\n", variable);
}

Result<bool> is_exported(Session& session, const Plan& plan, const std::string& set,
                         PlanStep& object) {
  const auto marker = plan.stored.sets.find(object.marker());
  if (marker != plan.stored.sets.end()) return set.empty() || marker->second == set;
  // An administrator sees everybody's private searches, which do not belong in a repository.
  if (!set.empty() || object.request.contains("private")) return false;
  if (plan.stored.is_admin) return true;
  const Result<void> allowed = object.kind->check(session, plan, object);
  if (!allowed && (allowed.error().may_retry() || allowed.error().code() == Errc::kUnsupported ||
                   session.interrupted)) {
    return std::unexpected(allowed.error());
  }
  return allowed.has_value();
}

Outcome run_export(Session& session, const std::string& set) {
  TRY_ASSIGN(stored, fetch_inventory(session));
  const Plan plan{.stored = std::move(stored)};
  // Nothing is printed before everything is known, because --prune would trust half a file.
  std::vector<std::string> lists;
  for (const ObjectKind& kind : object_kinds()) {
    std::string text;
    for (const auto& [name, members] : plan.stored.objects.at(kind.list)) {
      PlanStep object{.kind = &kind, .name = name, .before = members, .request = members};
      TRY_ASSIGN(wanted, is_exported(session, plan, set, object));
      if (wanted) text += exported_object(object);
    }
    if (!text.empty()) lists.push_back(fmt::format("{}:\n{}", kind.list, text));
  }
  if (lists.empty() && !set.empty()) {
    return fail(Errc::kNotFound,
                fmt::format("the set '{}' has no objects that you may change", set));
  }
  if (lists.empty()) session.terminal.status("there are no objects that you may change");
  session.terminal.data(fmt::to_string(fmt::join(lists, "\n")));
  return ExitCode::kOk;
}

class ApplyCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App& apply = *app.add_subcommand("apply", "Make the configuration match YAML files");
    apply.footer(kApplyHelp);
    apply
        .add_option("-f,--file", options_.paths,
                    "A file, a directory, or - for standard input; repeatable")
        ->required()
        ->take_all();
    apply.add_flag("--dry-run", options_.dry_run, "Only check the files and print the differences");
    apply.add_flag("--check", options_.check, "Like --dry-run, but exit with 6 if there are any");
    apply.add_option("--set", options_.plan.set, "Record that the objects belong to this set");
    apply.add_flag("--prune", options_.plan.prune,
                   "Delete the set's objects that are no longer defined");
    apply.add_flag("--adopt", options_.plan.adopt,
                   "Take over objects that differ or belong to another set");
    apply.add_flag("--existing", options_.plan.existing,
                   "Apply the limits of policies to existing streams too");
    apply.add_flag("--allow-data-loss", options_.allow_data_loss,
                   "Allow changes that can delete records or remove a mask");
    apply.add_flag("-y,--yes", options_.yes, "Do not ask for confirmation");
    apply.add_option("--owner", options_.owner, "The owner of the alerts in rule files of Loki");
    apply.add_option("--notify", options_.notify, "Their receivers, separated by commas")
        ->delimiter(',')
        ->take_all();
    CLI::App& print = *app.add_subcommand("export", "Print the configuration as YAML for apply");
    print.footer(kExportHelp);
    print.add_option("--set", options_.plan.set, "Only the objects of this set");
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    const PlanOptions& plan = options_.plan;
    if (plan.set.empty() && parsed.count("--set") > 0) {
      return fail(Errc::kInvalidArgument, "--set: the name is empty");
    }
    if (parsed.get_name() == "export") return with_client(run_export, plan.set);
    if (plan.set.empty() && (plan.prune || plan.adopt)) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("{} needs --set NAME, which records the objects that these files manage",
                      plan.prune ? "--prune" : "--adopt"));
    }
    return [options = options_](Runtime& runtime) -> Outcome {
      TRY_ASSIGN(definitions, definitions_to_apply(options));
      return run_with_client(
          runtime, [&](Session& session) { return run_apply(session, options, definitions); });
    };
  }

 private:
  ApplyOptions options_;
};

}  // namespace

std::unique_ptr<Command> make_apply_command() { return std::make_unique<ApplyCommand>(); }

}  // namespace lignum::cli
