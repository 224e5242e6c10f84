#pragma once

// The `jepsen live` command.

#include <functional>
#include <string>

// NOLINTNEXTLINE(readability-identifier-naming): of the library
namespace CLI {
class App;
}

namespace lignum::jepsen::live {

// Adds the `live` command to `app`. Call the returned function after parsing; it runs the command
// and returns the exit code.
[[nodiscard]] std::function<int()> add_live_command(CLI::App& app, const std::string& command);

}  // namespace lignum::jepsen::live
