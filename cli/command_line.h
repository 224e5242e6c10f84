#pragma once

// Parses the command line into the global options and an action.

#include <string>
#include <variant>
#include <vector>

#include "cli/commands/command.h"
#include "cli/config/completion.h"
#include "cli/config/global_flags.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

struct CommandLine {
  GlobalOptions global;
  Action action;
};

// The command line asks for this text: print it and end.
struct HelpText {
  std::string text;
};

// Parses the words after the program's name. Relative times count from `now`. Flags override
// variables such as LOGCTL_TIMEOUT. kInvalidArgument names the wrong word and the help to read.
[[nodiscard]] Result<std::variant<CommandLine, HelpText>> parse_command_line(
    const std::vector<std::string>& arguments, TimeUs now);

// Returns the completions of the last word, for shells: names of verbs and flags, and the values of
// those that accept only certain values.
[[nodiscard]] std::vector<std::string> complete_arguments(
    const std::vector<std::string>& arguments);

// Returns what the last word may be the name of. The caller knows such names.
[[nodiscard]] NameKind name_that_follows(const std::vector<std::string>& arguments);

}  // namespace lignum::cli
