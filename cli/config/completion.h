#pragma once

// Shell completion for logctl: the scripts that `logctl completion` prints, and the candidates for
// the last argument of a command line.

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// Returns the matching command names, flag names, and values of enumerated flags.
[[nodiscard]] std::vector<std::string> completions_at_end(
    const CLI::App& app, const std::vector<std::string>& arguments);
// The kind of object that the last argument names: a stream, a user, a context (a named cluster in
// the configuration file) or a consumer group.
enum class NameKind : std::uint8_t { kNone, kStream, kUser, kContext, kConsumers };
// Returns the kind of name that the last argument must be. The caller looks up the candidates.
[[nodiscard]] NameKind name_at_end(const CLI::App& app, const std::vector<std::string>& arguments);

// Returns the script for bash, zsh or fish; kInvalidArgument for another shell. The script calls
// the hidden command `logctl __complete -- arguments...`.
[[nodiscard]] Result<std::string> completion_script(std::string_view shell);

}  // namespace lignum::cli
