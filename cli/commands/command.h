#pragma once

// The interface between the command line parser and the commands of logctl.
//
// Each file in this directory declares the flags and help text of one command or command family,
// validates the flags, and runs the command. command_list.h lists the commands. The manual page,
// docs/man/logctl.1.scd, repeats the help texts: change both.

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// The process resources available to an action. Tests replace `connect` to supply a fake client.
struct Runtime {
  Terminal& terminal;
  // The options that all commands share. `global.access`, the endpoints and credentials, is empty
  // until load_access() has succeeded.
  GlobalOptions global;
  // The path of logctl's configuration file, which stores named clusters (contexts).
  std::optional<std::string> config_file;
  // Becomes true on SIGINT or SIGTERM.
  const std::atomic<bool>& interrupted;
  // An action that reads a pipe sets this flag. The first signal is then ignored, so that the
  // action can store all input until the writer, which also receives Ctrl-C, closes the pipe.
  std::atomic<bool>& outlasts_writer;
  CopyableFunction<Result<std::shared_ptr<Client>>(ClientOptions)> connect = &Client::connect;
};

// A command whose arguments have been validated. Calling it runs the command, and returns the exit
// code or an error.
using Action = CopyableFunction<Outcome(Runtime&)>;

// One or more top-level commands. An object parses a single command line.
class Command {
 public:
  Command() = default;
  virtual ~Command() = default;
  Command(const Command&) = delete;
  Command& operator=(const Command&) = delete;

  // Adds the commands and their flags to `app`, which keeps references to this object.
  virtual void declare(CLI::App& app) = 0;

  // Validates the flags after `parsed`, a top-level command that declare() added, was selected.
  // Relative times count from `now`. kInvalidArgument names the invalid flag. The action outlives
  // this object, so it must not refer to it.
  [[nodiscard]] virtual Result<Action> prepare(const CLI::App& parsed, WallTime now) const = 0;
};

// Sets `runtime.global.access` from the flags, the environment and the configuration file.
[[nodiscard]] Result<void> load_access(Runtime& runtime);

// Warns if an environment variable overrides the current context, whose name is `context`.
void warn_of_variables(Runtime& runtime, const std::string& context);

// Connects to the cluster and calls `run`. `configure`, if set, adjusts the client options first.
[[nodiscard]] Outcome run_with_client(
    Runtime& runtime, const CopyableFunction<Outcome(Session&)>& run,
    const CopyableFunction<void(ClientOptions&)>& configure = nullptr);

// Returns an action that connects to the cluster and calls `run` with `options`.
template <class Options>
[[nodiscard]] Action with_client(Outcome (*run)(Session&, const Options&), Options options) {
  return [run, options = std::move(options)](Runtime& runtime) {
    return run_with_client(runtime, [&](Session& session) { return run(session, options); });
  };
}

}  // namespace lignum::cli
