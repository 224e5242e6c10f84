#pragma once

// Parses the command line of logctl into the global options and an action, a function that runs the
// selected command. run_program() calls the parser and then the action.

#include <string>
#include <variant>
#include <vector>

#include "cli/commands/command.h"
#include "cli/config/completion.h"
#include "cli/config/global_flags.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

struct CommandLine {
  GlobalOptions global;
  Action action;
};

// Text to print before exiting, such as the output of --help or --version.
struct HelpText {
  std::string text;
};

// Parses the arguments after the program name. Relative times count from `now`. Flags override
// environment variables such as LOGCTL_TIMEOUT. kInvalidArgument names the invalid argument and the
// relevant help.
[[nodiscard]] Result<std::variant<CommandLine, HelpText>> parse_command_line(
    const std::vector<std::string>& arguments, WallTime now);

// Returns the shell completions of the last argument: command names, flag names, and the values of
// enumerated flags.
[[nodiscard]] std::vector<std::string> complete_arguments(
    const std::vector<std::string>& arguments);

// Returns the kind of object that the last argument names. The caller looks up the candidates.
[[nodiscard]] NameKind name_that_follows(const std::vector<std::string>& arguments);

}  // namespace lignum::cli
