#include "cli/agent/input_supervisor.h"

#include <fmt/format.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <memory>
#include <utility>
#include <vector>

#include "cli/agent/agent.h"
#include "cli/agent/follow_options.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/namespace_supervisor.h"
#include "cli/agent/pod_catalog.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"
#include "storage/text/stream_template.h"

namespace lignum::cli {

namespace {

constexpr Duration kInputRestartDelay = 10 * kSecond;

// Runs an input until it ends, `stop` is true, or it fails in a way that a restart cannot repair.
ExitCode run_with_restarts(const GlobalOptions& global, const FollowOptions& input,
                           const std::atomic<bool>& stop) {
  // A Terminal is not thread-safe.
  Terminal terminal(ColorChoice::kNever);
  if (global.quiet) terminal.set_quiet();
  const auto attempt = [&]() -> Outcome {
    TRY_ASSIGN(client, connect_appender(global, input));
    Session session{.client = *client, .terminal = terminal, .global = global, .interrupted = stop};
    return run_input(session, input);
  };
  while (!stop) {
    const Outcome outcome = attempt();
    if (outcome) return *outcome;
    const Error& error = outcome.error();
    terminal.error(fmt::format("input '{}': {}", input.name, error.message()));
    input.monitor->count_error();
    input.monitor->report({input.name, input.stream}, {.problem = error.message()});
    if (input.once || stop || error.code() == Errc::kUnauthenticated)
      return exit_code(error.code());
    sleep_unless_stopped(stop, kInputRestartDelay);
    input.monitor->remove({input.name, input.stream});
  }
  return ExitCode::kOk;
}

}  // namespace

Outcome run_input(Session& session, const FollowOptions& input) {
  FollowOptions options = input;
  if (!input.kubernetes_node.empty()) {
    TRY_ASSIGN(path, state_path_of(input));
    // This creates the directory, and fails if another agent uses it.
    TRY(StateFile::open(path));
    TRY_ASSIGN(pods, PodCatalog::start(input, path + ".pods", session.global.quiet));
    options.describe =
        std::bind_front(&PodCatalog::describe, std::shared_ptr<PodCatalog>(std::move(pods)));
  }
  return is_stream_template(input.stream) ? run_follow_by_namespace(session, options)
                                          : run_follow(session, options);
}

ExitCode supervise_inputs(const GlobalOptions& global, const std::vector<FollowOptions>& inputs,
                          const std::atomic<bool>& interrupted) {
  constexpr std::chrono::milliseconds kPollEvery{100};
  std::atomic<bool> stop{false};
  std::vector<std::future<ExitCode>> running;
  running.reserve(inputs.size());
  for (const FollowOptions& input : inputs) {
    running.push_back(std::async(std::launch::async, [&global, &input, &stop] {
      set_thread_name("input");
      const ExitCode code = run_with_restarts(global, input, stop);
      // Without --once, an input ends by itself only if the credentials are rejected. All inputs
      // share them, and only a new process reads them again.
      if (!input.once) stop = true;
      return code;
    }));
  }
  ExitCode result = ExitCode::kOk;
  for (std::future<ExitCode>& input : running) {
    while (input.wait_for(kPollEvery) != std::future_status::ready) {
      if (interrupted) stop = true;
    }
    const ExitCode code = input.get();
    if (result == ExitCode::kOk) result = code;
  }
  return result;
}

}  // namespace lignum::cli
