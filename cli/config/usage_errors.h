#pragma once

// Explains the usage errors of logctl: when the command line cannot be parsed, these functions find
// the unknown command or flag and suggest a similar one.

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
class Option;
}  // namespace CLI

namespace lignum::cli {

// The innermost command that `arguments` name, and the index of the first argument after it. Flags
// and their values are skipped.
struct CommandPosition {
  const CLI::App* command = nullptr;
  std::size_t next = 0;
};
[[nodiscard]] CommandPosition find_command(const CLI::App& app,
                                           const std::vector<std::string>& arguments);

// Returns the flag `name` of a command or of its parents, or null.
[[nodiscard]] const CLI::Option* find_option(const CLI::App& command, const std::string& name);

[[nodiscard]] std::vector<std::string> command_names(const CLI::App& app);
// Returns the "--long" flags of a command and of its parents.
[[nodiscard]] std::vector<std::string> flag_names(const CLI::App& app);

// Returns kInvalidArgument with a message that names the first unknown command or flag and a
// similar known one. If all commands and flags are known, the error contains `message` instead.
[[nodiscard]] Error usage_error(const CLI::App& app, const std::vector<std::string>& arguments,
                                std::string_view message);

}  // namespace lignum::cli
