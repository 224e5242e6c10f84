#pragma once

// Completion in the shell: the scripts, and the words that fit a command line.

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11 is called so
class App;
}

namespace lignum::cli {

// Finds completions for the last word of a command line.

// Returns names of verbs and flags, and the values of those that accept only certain values.
[[nodiscard]] std::vector<std::string> completions_at_end(
    const CLI::App& app, const std::vector<std::string>& arguments);
// What the last word may be the name of.
enum class NameKind : std::uint8_t { kNone, kStream, kUser, kContext, kConsumers };
[[nodiscard]] NameKind name_at_end(const CLI::App& app, const std::vector<std::string>& arguments);

// Returns the script for bash, zsh or fish; kInvalidArgument for another shell. The script calls
// the hidden verb `logctl __complete -- words...`.
[[nodiscard]] Result<std::string> completion_script(std::string_view shell);

}  // namespace lignum::cli
