#include "server/settings/command_line.h"

#include <fmt/format.h>
#include <toml++/toml.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdio>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "server/settings/options.h"
#include "storage/format/feature_level.h"
#include "storage/text/spelling.h"

namespace lignum::server {

namespace {

constexpr std::string_view kFooter = R"(
Settings are read from four sources, each overriding the previous one: defaults, the --config file
(or LOGD_CONFIG), LOGD_* environment variables, flags.

Signals: SIGTERM and SIGINT shut down gracefully within five seconds; a second signal exits
immediately. SIGHUP reloads log.level and cluster.snapshot_rate.

Exit status:
  0  success
  1  any other error
  2  invalid flag or setting
  5  address in use, or out of disk space, file descriptors or memory; a restart may succeed
  7  the data directory is in use, corrupt, unreadable or was removed)";

struct Flags {
  // Keyed by setting name. The CLI::App owns the options and their parsed values.
  std::map<std::string, const CLI::Option*, std::less<>> settings;
  std::string config;
  // Also owned by the CLI::App.
  const CLI::Option* config_option = nullptr;
  bool print_config = false;
  bool version = false;
  RecoverRequest recover;
  RestoreRequest restore;
};

void declare(CLI::App& app, Flags& flags) {
  flags.config_option =
      app.add_option("--config", flags.config, "configuration file (TOML)")->type_name("FILE");
  for (const SettingInfo& info : setting_infos()) {
    // Must be const: CLI11 treats a writable second argument as the result variable.
    const std::string help = fmt::format("{} [{}]", info.help, info.variable);
    CLI::Option* const option = info.is_switch
                                    ? app.add_flag(info.flag, help)
                                    : app.add_option(info.flag, help)->type_name("VALUE");
    flags.settings[std::string(info.name)] = option;
  }
}

std::string flag_of(std::string_view name) {
  for (const SettingInfo& info : setting_infos()) {
    if (info.name == name) return info.flag;
  }
  return std::string(name);
}

CLI::App* declare_recovery(CLI::App& app, RecoverRequest& request) {
  CLI::App* const recover =
      app.add_subcommand("recover-group",
                         "recover groups that permanently lost their quorum; the node must be "
                         "stopped (docs/operating/lost-quorum.md)");
  recover
      ->add_option("--survivors", request.survivors,
                   "reports written by 'logd recover-group' on each surviving node; if omitted, "
                   "print this node's report")
      ->type_name("FILE");
  recover->add_option("--group", request.group, "recover only this group (default: all groups)")
      ->type_name("N");
  recover->add_flag("--dry-run", request.dry_run,
                    "print the recovery plan without changing anything");
  recover->fallthrough();
  return recover;
}

CLI::App* declare_restore(CLI::App& app, RestoreRequest& request) {
  CLI::App* const restore = app.add_subcommand(
      "restore",
      "create the data directory of a new cluster from a backup (docs/operating/backup.md)");
  restore->add_option("URL", request.url, "backup location: a directory or s3://BUCKET/PATH")
      ->required();
  restore
      ->add_option("--at", request.at,
                   "restore the latest backup taken at or before TIME (default: the latest)")
      ->type_name("TIME")
      // An empty value usually comes from an unset shell variable.
      ->check([](const std::string& time) { return time.empty() ? "must not be empty" : ""; });
  restore
      ->add_option("--cluster", request.cluster,
                   "cluster to restore, if URL holds backups of several clusters")
      ->type_name("ID");
  restore
      ->add_option("--cluster-key", request.cluster_key,
                   "require a backup signed with this key (the last part of a connection string)")
      ->type_name("KEY")
      ->check([](const std::string& key) { return key.empty() ? "must not be empty" : ""; });
  restore->add_flag("--allow-incomplete", request.allow_incomplete,
                    "allow a backup with missing records");
  restore->add_flag("--old-cluster-is-gone", request.old_cluster_is_gone,
                    "replace the old cluster, reusing its token from --token-file");
  // A cluster that lacks records must not stop the nodes that still have them.
  restore
      ->add_option("--stream", request.streams,
                   "restore only the records of these streams, all onto the disk; repeatable")
      ->type_name("PATTERN")
      ->allow_extra_args(false)
      ->excludes("--old-cluster-is-gone");
  // --stream recovers deleted streams, and a flag that is left over from a test would drop most of
  // their records.
  restore
      ->add_flag("--skip-offloaded", request.skip_offloaded,
                 "for a test: leave out the offloaded records, and write nothing to the store")
      ->excludes("--old-cluster-is-gone")
      ->excludes("--stream");
  restore->add_flag(
      "--dry-run", request.dry_run,
      "print the selected backup and the disk space it needs, without changing anything");
  restore->footer(
      "--data sets the new data directory, --token-file its token, and --backup-key-file the keys\n"
      "of an encrypted backup: see logd --help. Offloaded records are copied to --backup-url, or\n"
      "else to a new directory in URL.");
  restore->fallthrough();
  return restore;
}

// CLI11's own message names the flag but suggests nothing.
std::unexpected<Error> refuse(const CommandInput& input, const CLI::ParseError& error) {
  std::vector<std::string> known = {
      "--config",    "--print-config",  "--version",          "--help",
      "--survivors", "--group",         "--dry-run",          "--at",
      "--cluster",   "--cluster-key",   "--allow-incomplete", "--old-cluster-is-gone",
      "--stream",    "--skip-offloaded"};
  for (const SettingInfo& info : setting_infos()) known.push_back(info.flag);
  for (const std::string& argument : input.arguments) {
    const std::string flag = argument.substr(0, argument.find('='));
    if (!flag.starts_with("-") || std::ranges::find(known, flag) != known.end()) continue;
    const auto near = closest_match(flag, known);
    return fail(
        Errc::kInvalidArgument,
        fmt::format("unknown flag '{}'{}", flag,
                    near ? fmt::format("; did you mean '{}'?", *near) : "; see logd --help"));
  }
  return fail(Errc::kInvalidArgument, fmt::format("{}; see logd --help", error.what()));
}

Result<Settings> gather(const CommandInput& input, const Flags& flags) {
  Settings settings;
  if (flags.config_option->count() > 0 && flags.config.empty()) {
    return fail(Errc::kInvalidArgument, "--config requires a file name");
  }
  std::string file = flags.config;
  for (const auto& [variable, value] : input.environment) {
    if (variable == "LOGD_CONFIG" && file.empty()) file = value;
  }
  if (!file.empty()) {
    TRY_ASSIGN(text, input.read_file(file));
    TRY(apply_toml(settings, text, file));
  }
  TRY(apply_environment(settings, input.environment));
  for (const auto& [name, option] : flags.settings) {
    // A switch without a value yields "true".
    if (!option->empty()) {
      TRY(apply_setting(settings, name, option->results().back(), flag_of(name)));
    }
  }
  TRY(validate(settings));
  return settings;
}

std::unexpected<Error> unknown_name(const std::string& source, std::string_view what,
                                    std::string_view name, const std::vector<std::string>& known) {
  const auto near = closest_match(name, known);
  return fail(Errc::kInvalidArgument, fmt::format("{}: unknown {} '{}'{}", source, what, name,
                                                  near ? fmt::format("; did you mean '{}'?", *near)
                                                       : "; see logd --help for the valid names"));
}

// Converts a TOML value to the text that the setting takes as a flag or variable.
std::optional<std::string> text_of(const toml::node& node) {
  if (const auto* text = node.as_string()) return text->get();
  if (const auto* number = node.as_integer()) return fmt::format("{}", number->get());
  if (const auto* flag = node.as_boolean()) return flag->get() ? "true" : "false";
  return std::nullopt;
}

Result<void> apply_table(Settings& settings, const toml::table& table, const std::string& prefix,
                         const std::string& file) {
  std::vector<std::string> known;
  for (const SettingInfo& info : setting_infos()) known.emplace_back(info.name);
  for (const auto& [key, node] : table) {
    const std::string name = prefix + std::string(key.str());
    const std::string where = fmt::format("{}:{}", file, key.source().begin.line);
    const bool known_table = std::ranges::any_of(
        known, [&name](const std::string& each) { return each.starts_with(name + "."); });
    if (known_table && node.is_table()) {
      TRY(apply_table(settings, *node.as_table(), name + ".", file));
      continue;
    }
    if (std::ranges::find(known, name) == known.end()) {
      return unknown_name(where, "setting", name, known);
    }
    const auto text = text_of(node);
    if (!text) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("{}: {} must be a single string, integer or boolean", where, name));
    }
    TRY(apply_setting(settings, name, *text, where));
  }
  return {};
}

// Returns a hint for the most common syntax error, an unquoted string.
std::string_view quotes_hint(std::string_view text, std::size_t line_number) {
  for (std::size_t line = 1; line < line_number && text.contains('\n'); ++line) {
    text.remove_prefix(text.find('\n') + 1);
  }
  text = text.substr(0, text.find('\n'));
  const std::size_t equals = text.find('=');
  if (equals == std::string_view::npos) return "";
  const std::size_t value = text.find_first_not_of(" \t\r", equals + 1);
  constexpr std::string_view kNoPlainText = "\"'[{#";
  if (value == std::string_view::npos || kNoPlainText.contains(text[value])) return "";
  return "; strings must be quoted, as in listen = \"127.0.0.1:7400\"";
}

// toml++ throws in this configuration; no exception escapes this function.
Result<toml::table> parse_toml(std::string_view text, const std::string& file) {
  try {
    return toml::parse(text, file);
  } catch (const toml::parse_error& error) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}:{}: {}{}", file, error.source().begin.line, error.description(),
                            quotes_hint(text, error.source().begin.line)));
  }
}

}  // namespace

Result<void> apply_toml(Settings& settings, std::string_view text, const std::string& file) {
  TRY_ASSIGN(table, parse_toml(text, file));
  return apply_table(settings, table, "", file);
}

Result<void> apply_environment(Settings& settings,
                               std::span<const std::pair<std::string, std::string>> variables) {
  const std::vector<SettingInfo> infos = setting_infos();
  for (const auto& [variable, value] : variables) {
    if (!variable.starts_with("LOGD_") || variable == "LOGD_CONFIG") continue;
    const auto info = std::ranges::find(infos, variable, &SettingInfo::variable);
    if (info == infos.end()) {
      std::vector<std::string> known = {"LOGD_CONFIG"};
      for (const SettingInfo& each : infos) known.push_back(each.variable);
      return unknown_name("environment", "variable", variable, known);
    }
    TRY(apply_setting(settings, info->name, value, variable));
  }
  return {};
}

const char* server_version() { return LIGNUM_VERSION; }

std::string version_text() {
  return fmt::format("logd {} (feature level {}, protocol {})\n", server_version(),
                     kMaxFeatureLevel.value(), net::kProtocolVersion);
}

// CLI11 reports results by throwing; no exception escapes this function.
Result<Command> parse_command_line(const CommandInput& input) {
  Flags flags;
  CLI::App app("The server of Lignum, a durable distributed log.", "logd");
  app.footer(std::string(kFooter));
  app.set_help_flag("--help,-h", "print this help and exit");
  app.add_flag("--version", flags.version, "print the version and exit");
  app.add_flag("--print-config", flags.print_config,
               "print the effective settings and their sources, and exit");
  CLI::App* check = app.add_subcommand("check-config", "validate the configuration and exit");
  declare(app, flags);
  check->fallthrough();
  const CLI::App* const recover = declare_recovery(app, flags.recover);
  const CLI::App* const restore = declare_restore(app, flags.restore);
  std::vector<std::string> reversed(input.arguments.rbegin(), input.arguments.rend());
  try {
    app.parse(reversed);
  } catch (const CLI::CallForHelp&) {
    return Command{.action = Action::kPrint, .text = app.help(), .settings = {}, .recover = {}};
  } catch (const CLI::ParseError& error) {
    return refuse(input, error);
  }
  if (flags.version) {
    return Command{.action = Action::kPrint, .text = version_text(), .settings = {}, .recover = {}};
  }
  TRY_ASSIGN(settings, gather(input, flags));
  if (check->parsed()) {
    const std::size_t changed = count_changed(settings.options);
    return Command{
        .action = Action::kPrint,
        .text = fmt::format(
            "the configuration is valid ({} of {} settings differ{} from the defaults)\n", changed,
            setting_infos().size(), changed == 1 ? "s" : ""),
        .settings = std::move(settings),
        .recover = {}};
  }
  if (recover->parsed()) {
    return Command{.action = Action::kRecover,
                   .text = {},
                   .settings = std::move(settings),
                   .recover = std::move(flags.recover)};
  }
  if (restore->parsed()) {
    return Command{.action = Action::kRestore,
                   .text = {},
                   .settings = std::move(settings),
                   .recover = {},
                   .restore = std::move(flags.restore)};
  }
  if (flags.print_config) {
    std::string text = print_config(settings);
    return Command{.action = Action::kPrint,
                   .text = std::move(text),
                   .settings = std::move(settings),
                   .recover = {}};
  }
  return Command{
      .action = Action::kServe, .text = {}, .settings = std::move(settings), .recover = {}};
}

namespace {

struct Closer {
  void operator()(std::FILE* file) const { static_cast<void>(std::fclose(file)); }
};

}  // namespace

Result<std::string> read_config_file(const std::string& name) {
  return read_small_file(name, "configuration file");
}

Result<std::string> read_small_file(const std::string& name, std::string_view what) {
  const auto refuse = [&](std::string_view why) {
    return fail(Errc::kInvalidArgument,
                fmt::format("cannot read the {} '{}': {}", what, name, why));
  };
  const auto failed = [&](int number) { return refuse(std::generic_category().message(number)); };
  const std::unique_ptr<std::FILE, Closer> file(std::fopen(name.c_str(), "rbe"));
  if (!file) return failed(errno);
  std::string text(kConfigBytesMax + 1, '\0');
  errno = 0;
  text.resize(std::fread(text.data(), 1, text.size(), file.get()));
  if (std::ferror(file.get()) != 0) return failed(errno);
  if (text.size() > kConfigBytesMax) {
    return refuse(fmt::format("it is larger than {} bytes; check the file name", kConfigBytesMax));
  }
  return text;
}

}  // namespace lignum::server
