#pragma once

// The `jepsen live` command, which injects faults into a cluster of real logd processes and checks
// what the clients observed.

#include <string>

#include "raft/base/function.h"

// NOLINTNEXTLINE(readability-identifier-naming): of the library
namespace CLI {
class App;
}

namespace lignum::jepsen::live {

// Adds the `live` command to `app`. `command` is the full command line, which the report shows so
// that the run can be repeated. Call the returned function after parsing; it runs the command and
// returns the exit code.
[[nodiscard]] CopyableFunction<int()> add_live_command(CLI::App& app, const std::string& command);

}  // namespace lignum::jepsen::live
