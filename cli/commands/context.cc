// `logctl contexts`: manages the named clusters in the configuration file.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/contexts.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

namespace {

constexpr const char* kContextHelp = R"(
A context is a named cluster: the addresses of its nodes and, if required, your credentials
('logctl login'). See 'logctl --help' for the order of precedence.
Contexts are stored in $XDG_CONFIG_HOME/logctl/config.toml (~/.config/logctl/config.toml).

Examples:
  logctl contexts add prod 10.0.0.1:7400,10.0.0.2:7400
  logctl contexts use prod
  logctl --context prod tail app)";

enum class ContextAction : std::uint8_t { kList, kUse, kAdd, kSet, kDescribe, kRemove };

struct ContextOptions {
  ContextAction action = ContextAction::kList;
  std::string name;  // kDescribe: empty means the current one
  std::string endpoints;
  ListFormat format = ListFormat::kTable;
};

namespace json = boost::json;

void list_contexts(Terminal& terminal, const Contexts& contexts, ListFormat format) {
  if (format == ListFormat::kJson) {
    for (const auto& [name, context] : contexts.by_name) {
      json::array endpoints;
      for (const std::string& endpoint : context.endpoints) {
        endpoints.emplace_back(json::string(endpoint.data(), endpoint.size()));
      }
      json::object line = {{"name", json::string(name.data(), name.size())},
                           {"current", name == contexts.current},
                           {"endpoints", std::move(endpoints)}};
      if (context.login) line["user"] = json::string(context.login->user);
      terminal.data(json::serialize(line) + "\n");
    }
    return;
  }
  if (contexts.by_name.empty()) {
    terminal.status("no contexts yet; create one with 'logctl contexts add NAME HOST:PORT'");
    return;
  }
  Table table({"", "NAME", "USER", "ENDPOINTS"});
  for (const auto& [name, context] : contexts.by_name) {
    table.add({name == contexts.current ? "*" : "", name, context.login ? context.login->user : "-",
               fmt::format("{}", fmt::join(context.endpoints, ","))});
  }
  terminal.data(table.text());
}

// Applies the change. Returns a message prefix that describes an addition, or an empty string.
Result<std::string> change_context(const ContextOptions& options, Contexts& contexts) {
  if (options.action != ContextAction::kAdd) TRY(find_context(contexts, options.name));
  if (options.action == ContextAction::kAdd || options.action == ContextAction::kSet) {
    TRY_ASSIGN(endpoints, parse_endpoints(options.endpoints));
    if (options.name.empty()) return fail(Errc::kInvalidArgument, "a context needs a name");
    const auto before = contexts.by_name.find(options.name);
    std::string done = fmt::format("context {} added; ", options.name);
    if (before != contexts.by_name.end()) {
      done = fmt::format("context {} replaced, it was {}; ", options.name,
                         fmt::join(before->second.endpoints, ","));
    }
    // Keeps the credentials, because the key cannot be retrieved again.
    contexts.by_name[options.name].endpoints = std::move(endpoints);
    if (!contexts.current) contexts.current = options.name;
    return done;
  }
  if (options.action == ContextAction::kUse) {
    contexts.current = options.name;
  } else {
    contexts.by_name.erase(options.name);
    if (contexts.current == options.name) contexts.current.reset();
  }
  return std::string();
}

Result<ExitCode> run_context(Runtime& runtime, const ContextOptions& options) {
  Terminal& terminal = runtime.terminal;
  const std::optional<std::string>& path = runtime.config_file;
  TRY_ASSIGN(contexts, load_contexts(path));
  if (options.action == ContextAction::kList) {
    list_contexts(terminal, contexts, options.format);
    if (contexts.current) warn_of_variables(runtime, *contexts.current);
    return ExitCode::kOk;
  }
  if (options.action == ContextAction::kDescribe) {
    const std::string name = options.name.empty() ? contexts.current.value_or("") : options.name;
    std::vector<std::string> endpoints = {std::string(kDefaultEndpoint)};
    if (!name.empty()) {
      TRY_ASSIGN(context, find_context(contexts, name));
      endpoints = std::move(context.endpoints);
    }
    for (const std::string& endpoint : endpoints) terminal.data(endpoint + "\n");
    return ExitCode::kOk;
  }
  TRY_ASSIGN(done, change_context(options, contexts));
  TRY(store_contexts(path, contexts));
  terminal.status(fmt::format("{}current context: {}", done, contexts.current.value_or("none")));
  if (contexts.current) warn_of_variables(runtime, *contexts.current);
  return ExitCode::kOk;
}

class ContextCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* context =
        app.add_subcommand("contexts", "Manage named clusters, to avoid passing --endpoints");
    context->require_subcommand(1);
    context->footer(kContextHelp);
    context->add_subcommand("ls", "List the contexts; * marks the current one")
        ->add_option("-o,--output", output_, "table or json [table]");
    context->add_subcommand("use", "Choose the current context")
        ->add_option("NAME", options_.name, "The context")
        ->required();
    CLI::App* add = context->add_subcommand("add", "Add or replace a context");
    add->add_option("NAME", options_.name, "The context; the first one becomes current")
        ->required();
    add->add_option("ENDPOINTS", options_.endpoints, "HOST:PORT,... of its nodes")->required();
    CLI::App* set = context->add_subcommand("set", "Change the endpoints of a context");
    set->add_option("NAME", options_.name, "The context")->required();
    set->add_option("ENDPOINTS", options_.endpoints, "HOST:PORT,... of its nodes")->required();
    context->add_subcommand("describe", "Show the endpoints of a context")
        ->add_option("NAME", options_.name, "The context [the current one]");
    context->add_subcommand("rm", "Remove a context")
        ->add_option("NAME", options_.name, "The context")
        ->required();
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    ContextOptions options = options_;
    const std::string& name = parsed.get_subcommands().front()->get_name();
    TRY_ASSIGN(format, parse_list_format(output_));
    options.format = format;
    if (name == "use") options.action = ContextAction::kUse;
    if (name == "add") options.action = ContextAction::kAdd;
    if (name == "set") options.action = ContextAction::kSet;
    if (name == "describe") options.action = ContextAction::kDescribe;
    if (name == "rm") options.action = ContextAction::kRemove;
    return [options](Runtime& runtime) { return run_context(runtime, options); };
  }

 private:
  ContextOptions options_;
  std::string output_ = "table";
};

}  // namespace

std::unique_ptr<Command> make_context_command() { return std::make_unique<ContextCommand>(); }

}  // namespace lignum::cli
