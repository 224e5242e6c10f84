#pragma once

// The hidden command `logctl __complete`, which the shell completion scripts call.

#include <string>
#include <vector>

#include "cli/commands/command.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// Returns an action that prints the completions of the last of `arguments`, one per line. `app` has
// all commands declared. Names of streams, users and consumer groups are fetched from the cluster.
[[nodiscard]] Action print_completions(const CLI::App& app,
                                       const std::vector<std::string>& arguments);

}  // namespace lignum::cli
