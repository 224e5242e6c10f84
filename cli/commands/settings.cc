// `logctl settings`: lists and changes the settings that hold for the whole cluster.

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <memory>
#include <string>

#include "cli/apply/kinds.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/documents.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/cluster_settings.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

constexpr const char* kSettingsHelp = R"(
These settings are stored in the cluster, so all nodes agree on them. Only administrators may change
them. 'logd --help' lists the settings of a node.

Examples:
  logctl settings ls
  logctl settings set streams.undo_window 3d
  logctl settings reset streams.undo_window)";

struct SettingsOptions {
  std::string name;
  std::string value;
  ListFormat format = ListFormat::kTable;
};

Outcome run_settings_list(Session& session, const SettingsOptions& options) {
  TRY_ASSIGN(stored, list_documents(session.client, DocumentKind::kSetting));
  Table table({"SETTING", "VALUE", "DEFAULT", "MEANING"});
  json::array lines;
  for (const ClusterSetting& setting : cluster_settings()) {
    const std::string name(setting.name);
    const std::string fallback(setting.default_value);
    const auto* const found = std::ranges::find(
        stored, name, [](const json::value& each) { return cell_in(each, "name"); });
    const std::string value = found == stored.end() ? fallback : cell_in(*found, "value");
    table.add({name, value, fallback, std::string(setting.meaning)});
    lines.emplace_back(json::object{{"name", name}, {"value", value}, {"default", fallback}});
  }
  if (options.format == ListFormat::kJson) {
    print_json_lines(session.terminal, lines);
  } else {
    session.terminal.data(table.text());
  }
  return ExitCode::kOk;
}

Change setting_change(const std::string& name) {
  return {.what = fmt::format("setting '{}'", name),
          .done = "changed",
          .advice = "see 'logctl settings ls'"};
}

Outcome run_setting_set(Session& session, const SettingsOptions& options) {
  const auto stored = put_document(session.client, DocumentKind::kSetting, options.name,
                                   {{"value", options.value}}, PutMode::kReplace);
  if (!stored) return explain(stored.error(), setting_change(options.name));
  session.terminal.status(fmt::format("{} is now {}", options.name, options.value));
  note_if_managed(session, "settings", options.name);
  return ExitCode::kOk;
}

Outcome run_setting_reset(Session& session, const SettingsOptions& options) {
  const auto removed = remove_document(session.client, DocumentKind::kSetting, options.name);
  if (!removed && removed.error().code() != Errc::kNotFound)
    return explain(removed.error(), setting_change(options.name));
  session.terminal.status(fmt::format("{} has its default", options.name));
  return ExitCode::kOk;
}

class SettingsCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App& parent = *app.add_subcommand("settings", "List and change the cluster's settings");
    parent.require_subcommand(1)->footer(kSettingsHelp);
    add_list_format(*parent.add_subcommand("ls", "List the settings"));
    CLI::App& set = *parent.add_subcommand("set", "Change a setting");
    CLI::App& reset = *parent.add_subcommand("reset", "Give a setting its default");
    for (CLI::App* command : {&set, &reset})
      add_text_flag(*command, "NAME", "The setting")->required();
    add_text_flag(set, "VALUE", "Its new value")->required();
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    const CLI::App& command = *parsed.get_subcommands().front();
    TRY_ASSIGN(format, parse_list_format(value_given(command, "--output").value_or("table")));
    const SettingsOptions options{.name = value_given(command, "NAME").value_or(""),
                                  .value = value_given(command, "VALUE").value_or(""),
                                  .format = format};
    if (command.get_name() == "ls") return with_client(run_settings_list, options);
    return with_client(command.get_name() == "set" ? run_setting_set : run_setting_reset, options);
  }
};

}  // namespace

std::unique_ptr<Command> make_settings_command() { return std::make_unique<SettingsCommand>(); }

}  // namespace lignum::cli
