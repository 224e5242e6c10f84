#pragma once

// Runs the inputs of `logctl follow`: the one of its command line, or those of a configuration
// file.

#include <atomic>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"

namespace lignum::cli {

// Runs one input on the calling thread: one agent, or one for each namespace if its stream is a
// template.
[[nodiscard]] Outcome run_input(Session& session, const FollowOptions& input);

// Runs each input with its own thread and client, so that none can stall another, and prints their
// errors. `global.access` must be loaded. An input that fails is started again, unless it has
// `once`.
//
// Blocks until all inputs have ended, `interrupted` is true, or the cluster rejects the
// credentials. Returns the exit code of the first input that has ended with a failure.
[[nodiscard]] ExitCode supervise_inputs(const GlobalOptions& global,
                                        const std::vector<FollowOptions>& inputs,
                                        const std::atomic<bool>& interrupted);

}  // namespace lignum::cli
