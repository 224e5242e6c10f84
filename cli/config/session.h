#pragma once

// The connected client and the process state that a running logctl command uses. run_with_client()
// creates the Session and passes it to the command.

#include <atomic>
#include <chrono>

#include "cli/config/global_flags.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum::cli {

// The context of a running command. `interrupted` becomes true on SIGINT or SIGTERM.
struct Session {
  Client& client;
  Terminal& terminal;
  const GlobalOptions& global;
  const std::atomic<bool>& interrupted;
};

// The result of a command: its exit code, or an error for the caller to print.
using Outcome = Result<ExitCode>;

// The deadline of appends that wait until an outage ends.
inline constexpr std::chrono::hours kForever{24 * 36500};

}  // namespace lignum::cli
