#pragma once

// Parses the command line of logd, the server program, together with the environment and the
// configuration file.
//
//     logd [flags]                      serve
//     logd check-config [--config F]    validate the configuration and report the result
//     logd --print-config [flags]       print the effective settings and their sources
//     logd recover-group [flags]        recover a group that lost its majority (recover_command.h)
//     logd restore URL [flags]          create a data directory from a backup (backup/)
//     logd --version, logd --help

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/settings/options.h"

namespace lignum::server {

// The action that the command line selects.
enum class Action : std::uint8_t {
  kServe,
  kPrint,  // write `text` to stdout and exit with 0
  kRecover,
  kRestore,
};

// The arguments of `logd recover-group`.
struct RecoverRequest {
  // Files with the reports of the surviving nodes. If empty, this node's report is printed.
  std::vector<std::string> survivors;
  // Recover only this group.
  std::optional<std::uint32_t> group;
  bool dry_run = false;
};

// The arguments of `logd restore`.
struct RestoreRequest {
  // The backup location.
  std::string url;
  // Cluster id as 32 hexadecimal digits. May be empty if `url` holds only one cluster.
  std::string cluster{};
  // Selects the latest backup at or before this time. If empty, the latest backup.
  std::string at{};
  // The public key that must have signed the backup. May be empty.
  std::string cluster_key{};
  // Allows a backup that has missing records.
  bool allow_incomplete = false;
  // The restored cluster replaces the old one and reuses its token (shared secret) from
  // --token-file.
  bool old_cluster_is_gone = false;
  bool dry_run = false;
  // Names or shell patterns. If there are any, only these streams get their records.
  std::vector<std::string> streams{};
  bool skip_offloaded = false;
};

// The parsed command line. `recover` and `restore` apply only to the action of the same name.
struct Command {
  Action action = Action::kServe;
  // The output of Action::kPrint, such as the help text.
  std::string text;
  Settings settings;
  RecoverRequest recover;
  RestoreRequest restore{};
};

// The inputs of parse_command_line().
struct CommandInput {
  // Excludes the program name.
  std::vector<std::string> arguments;
  std::vector<std::pair<std::string, std::string>> environment;
  // Returns the text of a file, or fails with kNotFound or kIo.
  CopyableFunction<Result<std::string>(const std::string&)> read_file;
};

// Fails with kInvalidArgument and a message for the user; logd then exits with code 2.
[[nodiscard]] Result<Command> parse_command_line(const CommandInput& input);

// Applies the contents of a configuration file. `file` is its name in error messages.
Result<void> apply_toml(Settings& settings, std::string_view text, const std::string& file);
// Applies the variables that begin with LOGD_ and ignores all others. LOGD_CONFIG is not a setting.
Result<void> apply_environment(Settings& settings,
                               std::span<const std::pair<std::string, std::string>> variables);
// Returns one line such as "logd 1.0.0 ...".
[[nodiscard]] std::string version_text();
// Returns the version alone, such as "1.0.0".
[[nodiscard]] const char* server_version();

// Maximum size of a configuration file.
inline constexpr std::size_t kConfigBytesMax = std::size_t{1} << 20;

// Returns the text of a configuration file. Fails with kInvalidArgument, which names the file, if
// it is missing, a directory, unreadable or too large.
[[nodiscard]] Result<std::string> read_config_file(const std::string& name);
// Like read_config_file(), for any small file. `what` describes it in error messages.
[[nodiscard]] Result<std::string> read_small_file(const std::string& name, std::string_view what);

}  // namespace lignum::server
