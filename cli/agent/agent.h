#pragma once

// The log shipping agent behind `logctl follow`: it appends log files and the systemd journal to a
// stream as they grow. It stores its read positions in a state file, so that a restart continues
// where the last run stopped.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::cli {

// Adjusts `options` for the client that is passed to run_follow(): the client stops at the first
// failed append and, unless `follow.once` is set, waits for outages to end.
void configure_follow(const FollowOptions& follow, ClientOptions& options);

// Connects a client with those options.
[[nodiscard]] Result<std::unique_ptr<Client>> connect_appender(const GlobalOptions& global,
                                                               const FollowOptions& follow);

// Runs until it is interrupted or, with `options.once`, until it has read all input.
[[nodiscard]] Outcome run_follow(Session& session, const FollowOptions& options);

// What a supervisor (cli/agent/namespace_supervisor.h) assigns to one of its agents.
struct AgentShare {
  // Returns the paths to read, in place of the patterns. Called on the agent's thread.
  CopyableFunction<std::vector<std::string>()> list_files;
  // The maximum number of open log files.
  std::size_t open_max = 0;
  // When the supervisor first ran, in nanoseconds since 1970. --from-end skips only older files.
  std::int64_t first_run_ns = 0;
};

// Like run_follow(), but with its own client, so several can run on different threads. It runs
// until `stop` is true, or until its files are gone and their records are acknowledged. Unless
// `options.once` is set, it waits if the stream is missing or refuses appends.
[[nodiscard]] Outcome run_supervised_agent(const GlobalOptions& global,
                                           const FollowOptions& options, const AgentShare& share,
                                           const std::atomic<bool>& stop);

// Returns the path of the state file: `options.state_file`, or the default.
[[nodiscard]] Result<std::string> state_path_of(const FollowOptions& options);

// Raises the descriptor limit to its maximum. Returns the number of descriptors available for the
// log files of one input, after reserving some for connections and state files.
[[nodiscard]] std::size_t raise_descriptor_limit(const FollowOptions& options);

}  // namespace lignum::cli
