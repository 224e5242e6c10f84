// `logctl policies` and `logctl searches`. Flags become the JSON documents of
// docs/reference/http-api.md, which the node validates.

#include "cli/commands/documents.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/filter_flags.h"
#include "cli/commands/json_command.h"
#include "cli/commands/read.h"
#include "cli/commands/read_pipeline.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/documents.h"
#include "net/client/client.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

constexpr const char* kPoliciesHelp = R"(
A policy supplies the settings that the creator of a stream leaves open. Each setting comes from
the longest pattern that has it. Existing streams stay as they are; see 'logctl streams set'.

Examples:
  logctl policies add 'k8s-*' --retention 14d --shards 1
  logctl policies add 'k8s-shop*' --retention 30d
  logctl policies ls)";

constexpr const char* kSearchesHelp = R"(
A search is visible to every user who may read all its streams, unless it is private. It always
runs with the permissions of the user who opens it.

Examples:
  logctl searches add slow 'shop-*' 'took>500ms' --since 1h --fields pod,took
  logctl searches ls
  logctl read --search slow)";

struct DocumentFlag {
  std::string_view flag;
  std::string_view member;
  bool is_list;
  std::string_view help;
};

// NOLINTBEGIN(modernize-use-designated-initializers): tables
constexpr std::array<DocumentFlag, 8> kSavedSearchFlags = {{
    {"--streams", "streams", true, "Names and patterns of streams, separated by commas"},
    {"--query", "query", false, "A query, which may have stages"},
    {"-S,--since", "since", false, "The start of its time range, such as 1h"},
    {"-U,--until", "until", false, "The end of its time range"},
    {"--fields", "columns", true, "The fields to show, separated by commas"},
    {"--by", "by", false, "The field by which the web UI groups its chart"},
    {"--description", "description", false, "What the search is for"},
    {"--viewers", "viewers", true, "Further users and roles that may view it"},
}};

std::vector<DocumentFlag> document_flags(DocumentKind kind) {
  if (kind == DocumentKind::kSearch) return {kSavedSearchFlags.begin(), kSavedSearchFlags.end()};
  std::vector<DocumentFlag> flags = {{"-s,--shards", "shard_count", false, "Number of shards"}};
  for (const net::StreamSettingDef& def : net::kStreamSettings)
    flags.push_back(
        {def.flag, def.name, false, def.policy_help.empty() ? def.help : def.policy_help});
  return flags;
}
// NOLINTEND(modernize-use-designated-initializers)

struct DocumentFamily {
  DocumentKind kind;
  std::string_view name;
  std::string_view noun;
  const char* argument;
  const char* argument_help;
};

constexpr DocumentFamily kPolicyFamily = {.kind = DocumentKind::kPolicy,
                                          .name = "policies",
                                          .noun = "policy",
                                          .argument = "PATTERN",
                                          .argument_help = "A stream, or a prefix followed by '*'"};
constexpr DocumentFamily kSearchFamily = {.kind = DocumentKind::kSearch,
                                          .name = "searches",
                                          .noun = "search",
                                          .argument = "NAME",
                                          .argument_help = "The name, or OWNER/NAME"};

struct DocumentOptions {
  const DocumentFamily* family = nullptr;
  std::string id;
  // The members that the flags set. Null removes a member.
  json::object changes;
  ListFormat format = ListFormat::kTable;
  bool confirmed = false;
};

// The owner of a search may be omitted if that is unambiguous. Any user can share a search with any
// name, so those that the caller may change take precedence.
Result<json::object> find_document(Client& client, DocumentKind kind, const std::string& id) {
  Result<json::object> exact = get_document(client, kind, id);
  if (exact || exact.error().code() != Errc::kNotFound || kind != DocumentKind::kSearch)
    return exact;
  TRY_ASSIGN(searches, list_documents(client, kind));
  std::vector<std::string> ids;
  std::vector<std::string> of_others;
  for (const json::value& search : searches) {
    if (cell_in(search, "name") != id) continue;
    const bool is_own = member_in(search, "editable") == json::value(true);
    (is_own ? ids : of_others).push_back(cell_in(search, "id"));
  }
  if (ids.empty()) ids = std::move(of_others);
  if (ids.empty()) return exact;
  if (ids.size() == 1) return get_document(client, kind, ids.front());
  return fail(
      Errc::kInvalidArgument,
      fmt::format("several searches are called '{}'; name one of {}", id, fmt::join(ids, ", ")));
}

std::string policies_table(const json::array& policies) {
  std::vector<std::string> header = {"PATTERN", "SHARDS"};
  for (const auto& def : net::kStreamSettingsByLevel) header.emplace_back(def.column);
  header.emplace_back("SET");
  Table table(std::move(header));
  for (const json::value& policy : policies) {
    std::vector<std::string> row = {cell_in(policy, "name"), cell_in(policy, "shard_count")};
    for (const net::StreamSettingDef& def : net::kStreamSettingsByLevel) {
      const json::value* const value = policy.get_object().if_contains(def.json_name);
      row.push_back(value == nullptr || def.is_keyword
                        ? cell_in(policy, def.json_name)
                        : def.print(value->is_int64() ? value->get_int64() : def.null_value));
    }
    row.push_back(cell_in(policy, "set"));
    table.add(std::move(row));
  }
  return table.text();
}

std::string searches_table(const json::array& searches) {
  Table table({"NAME", "PRIVATE", "STREAMS", "SINCE", "QUERY"});
  for (const json::value& search : searches) {
    table.add({cell_in(search, "id"), cell_in(search, "private", "no"), cell_in(search, "streams"),
               cell_in(search, "since"), cell_in(search, "query")});
  }
  return table.text();
}

Outcome run_documents_list(Session& session, const DocumentOptions& options) {
  const DocumentFamily& family = *options.family;
  TRY_ASSIGN(documents, list_documents(session.client, family.kind));
  if (options.format == ListFormat::kJson) {
    print_json_lines(session.terminal, documents);
  } else if (documents.empty()) {
    session.terminal.status(fmt::format("no {0}; add one with 'logctl {0} add'", family.name));
  } else {
    session.terminal.data(family.kind == DocumentKind::kPolicy ? policies_table(documents)
                                                               : searches_table(documents));
  }
  return ExitCode::kOk;
}

Outcome run_document_describe(Session& session, const DocumentOptions& options) {
  TRY_ASSIGN(document, find_document(session.client, options.family->kind, options.id));
  print_members(session.terminal, document, options.format);
  return ExitCode::kOk;
}

Change document_change(const DocumentFamily& family, const std::string& id, const char* done) {
  return {.what = fmt::format("{} '{}'", family.noun, id),
          .done = done,
          .advice = fmt::format("see 'logctl {} ls'", family.name)};
}

void report_document(Terminal& terminal, const DocumentFamily& family, const json::value& document,
                     const char* done) {
  terminal.status(fmt::format(
      "{} {} '{}'{}", done, family.noun, cell_in(document, "id"),
      family.kind == DocumentKind::kPolicy ? "; existing streams keep their settings" : ""));
  if (member_in(document, "set").is_null()) return;
  terminal.status(fmt::format("it is managed by the set '{}', so 'logctl apply' will undo this",
                              cell_in(document, "set")));
}

Outcome store_document(Session& session, const DocumentOptions& options, json::object document,
                       PutMode mode) {
  const std::string id = cell_in(document, "id", options.id);
  for (const auto& [member, value] : options.changes) {
    // The node accepts these as text, and returns them in milliseconds.
    for (const net::StreamSettingDef& def : net::kStreamSettings) {
      if (member == def.name) document.erase(def.json_name);
    }
    document.erase(member);
    if (!value.is_null()) document[member] = value;
  }
  const DocumentFamily& family = *options.family;
  const char* const done = mode == PutMode::kCreate ? "added" : "changed";
  const auto stored = put_document(session.client, family.kind, id, document, mode);
  if (!stored) return explain(stored.error(), document_change(family, id, done));
  report_document(session.terminal, family, *stored, done);
  return ExitCode::kOk;
}

Outcome run_document_add(Session& session, const DocumentOptions& options) {
  return store_document(session, options, {}, PutMode::kCreate);
}

Outcome run_document_set(Session& session, const DocumentOptions& options) {
  TRY_ASSIGN(document, find_document(session.client, options.family->kind, options.id));
  return store_document(session, options, std::move(document), PutMode::kReplace);
}

Outcome run_document_remove(Session& session, const DocumentOptions& options) {
  const DocumentFamily& family = *options.family;
  TRY_ASSIGN(document, find_document(session.client, family.kind, options.id));
  const std::string id = cell_in(document, "id");
  const Change change = document_change(family, id, "deleted");
  if (!options.confirmed)
    TRY(confirm(session.terminal, "This permanently deletes " + change.what, id));
  const Result<void> removed = remove_document(session.client, family.kind, id);
  if (!removed) return explain(removed.error(), change);
  report_document(session.terminal, family, document, "deleted");
  return ExitCode::kOk;
}

// "10:00" would mean another time tomorrow, and for a colleague in another zone. A time is stored
// as written only if it moves with the clock, like "1h".
std::string portable_time(const std::string& text, WallTime now) {
  const Result<WallTime> time = parse_time(text, now);
  const Result<WallTime> later = parse_time(text, now + kSecond);
  const bool is_daily = text == "today" || text == "yesterday";
  return time && later && *time == *later && !is_daily ? rfc3339(*time, Zone::kUtc) : text;
}

json::object changes_given(const CLI::App& command, const DocumentFamily& family, WallTime now) {
  json::object changes;
  for (const DocumentFlag& flag : document_flags(family.kind)) {
    const std::string names(flag.flag);
    const std::vector<std::string> values = values_given(command, names.substr(names.find("--")));
    if (values.empty()) continue;
    json::value& value = changes[flag.member];
    if (values.back().empty()) continue;
    if (flag.is_list) {
      value = names_in(values);
    } else {
      const bool is_time = names.ends_with("--since") || names.ends_with("--until");
      value = is_time ? portable_time(values.back(), now) : values.back();
    }
  }
  if (const auto owner = value_given(command, "--owner")) changes["owner"] = *owner;
  if (value_given(command, "--private")) changes["private"] = true;
  if (value_given(command, "--shared")) changes["private"] = false;
  return changes;
}

CLI::App& add_document_command(CLI::App& parent, const DocumentFamily& family, const char* name,
                               const char* action) {
  CLI::App& command = *parent.add_subcommand(name, fmt::format("{} a {}", action, family.noun));
  add_text_flag(command, family.argument, family.argument_help)->required();
  return command;
}

CLI::App& declare_documents(CLI::App& app, const DocumentFamily& family, const char* help) {
  CLI::App& parent = *app.add_subcommand(std::string(family.name), help);
  parent.require_subcommand(1);
  CLI::App& add = add_document_command(parent, family, "add", "Add");
  CLI::App& set = add_document_command(parent, family, "set", "Change");
  set.footer("\nAn empty value removes a setting.");
  for (const DocumentFlag& flag : document_flags(family.kind)) {
    std::string names(flag.flag);
    add_text_flag(set, names, std::string(flag.help));
    if (names == "--streams") names += ",STREAMS";
    if (names == "--query") names += ",QUERY";
    add_text_flag(add, names, std::string(flag.help));
  }
  add_list_format(*parent.add_subcommand("ls", fmt::format("List the {}", family.name)));
  add_list_format(add_document_command(parent, family, "describe", "Show"));
  add_document_command(parent, family, "rm", "Delete")
      .add_flag("-y,--yes")
      ->description("Do not ask for confirmation");
  return parent;
}

class DocumentsCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    declare_documents(app, kPolicyFamily, "Manage the default settings of new streams")
        .footer(kPoliciesHelp);
    CLI::App& searches = declare_documents(app, kSearchFamily, "Save and share searches");
    searches.footer(kSearchesHelp);
    CLI::App& add = *searches.get_subcommand("add");
    CLI::App& set = *searches.get_subcommand("set");
    add_text_flag(add, "--owner", "The user or role that may change it");
    for (CLI::App* command : {&add, &set}) {
      command->add_flag("--private")->description("Show it only to its owner and its viewers");
    }
    set.add_flag("--shared")
        ->description("Show it also to the readers of its streams")
        ->excludes("--private");
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override {
    const DocumentFamily& family =
        parsed.get_name() == kPolicyFamily.name ? kPolicyFamily : kSearchFamily;
    const CLI::App& command = *parsed.get_subcommands().front();
    const std::string& name = command.get_name();
    TRY_ASSIGN(format, parse_list_format(value_given(command, "--output").value_or("table")));
    const DocumentOptions options{.family = &family,
                                  .id = value_given(command, family.argument).value_or(""),
                                  .changes = changes_given(command, family, now),
                                  .format = format,
                                  .confirmed = value_given(command, "--yes").has_value()};
    if (name == "ls") return with_client(run_documents_list, options);
    if (name == "describe") return with_client(run_document_describe, options);
    if (name == "rm") return with_client(run_document_remove, options);
    if (options.changes.empty()) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("no settings were given; see 'logctl {} {} --help'", family.name, name));
    }
    return with_client(name == "add" ? run_document_add : run_document_set, options);
  }
};

}  // namespace

Result<ReadArguments> with_saved_search(Client& client, ReadArguments arguments) {
  TRY_ASSIGN(found, find_document(client, DocumentKind::kSearch, arguments.search.value_or("")));
  const json::value search = std::move(found);
  const auto text_of = [&search](std::string_view member) -> std::optional<std::string> {
    const auto* const text = member_in(search, member).if_string();
    return text == nullptr ? std::nullopt : std::optional(std::string(*text));
  };
  if (std::ranges::all_of(arguments.positionals, is_filter)) {
    for (const json::value& stream : array_in(search, "streams"))
      arguments.options.streams.push_back(json_cell(stream));
  }
  arguments.filters.query = text_of("query");
  arguments.filters.is_query_saved = true;
  // The range is replaced as a whole, because half of each could be empty.
  if (!arguments.since && !arguments.until && !arguments.from && !arguments.to &&
      !arguments.follow) {
    arguments.since = text_of("since");
    arguments.until = text_of("until");
  }
  // A table has its own columns.
  FilterFlags filters = arguments.filters;
  filters.matches = arguments.positionals;
  TRY_ASSIGN(pipeline, take_pipeline(filters));
  const bool has_records = !pipeline || pipeline->columns().empty();
  if (has_records && !arguments.fields && !array_in(search, "columns").empty())
    arguments.fields = cell_in(search, "columns");
  return arguments;
}

std::unique_ptr<Command> make_documents_command() { return std::make_unique<DocumentsCommand>(); }

}  // namespace lignum::cli
