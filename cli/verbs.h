#pragma once

// The verbs of logctl that need a connected client.

#include <atomic>
#include <chrono>

#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "raft/base/error.h"

namespace lignum::cli {

// What a verb needs. `interrupted` becomes true at SIGINT or SIGTERM.
struct Session {
  Client& client;
  Terminal& terminal;
  const GlobalOptions& global;
  const std::atomic<bool>& interrupted;
};

using Outcome = Result<ExitCode>;

// The deadline of appends that wait until an outage ends.
inline constexpr std::chrono::hours kForever{24 * 36500};

// Sets the options of the client that run_follow() needs.
void configure_follow(const FollowOptions& follow, ClientOptions& options);

[[nodiscard]] Outcome run_append(Session& session, const AppendOptions& options);
[[nodiscard]] Outcome run_follow(Session& session, const FollowOptions& options);
[[nodiscard]] Outcome run_read(Session& session, const ReadOptions& options);
[[nodiscard]] Outcome run_count(Session& session, const CountOptions& options);
[[nodiscard]] Outcome run_streams_create(Session& session, const StreamsCreateOptions& options);
[[nodiscard]] Outcome run_streams_list(Session& session, const StreamsListOptions& options);
[[nodiscard]] Outcome run_streams_describe(Session& session, const StreamsDescribeOptions& options);
[[nodiscard]] Outcome run_streams_set(Session& session, const StreamsSetOptions& options);
[[nodiscard]] Outcome run_streams_trim(Session& session, const StreamsTrimOptions& options);
[[nodiscard]] Outcome run_streams_delete(Session& session, const StreamsDeleteOptions& options);
[[nodiscard]] Outcome run_consumers_list(Session& session, const ConsumersListOptions& options);
[[nodiscard]] Outcome run_consumers_describe(Session& session,
                                             const ConsumersDescribeOptions& options);
[[nodiscard]] Outcome run_consumers_seek(Session& session, const ConsumersSeekOptions& options);
[[nodiscard]] Outcome run_consumers_delete(Session& session, const ConsumersDeleteOptions& options);
[[nodiscard]] Outcome run_shards_list(Session& session, const ShardsListOptions& options);
[[nodiscard]] Outcome run_shards_move(Session& session, const ShardsMoveOptions& options);
[[nodiscard]] Outcome run_balance(Session& session, const BalanceOptions& options);
[[nodiscard]] Outcome run_stat(Session& session, const StatOptions& options);
[[nodiscard]] Outcome run_cluster_status(Session& session, const ClusterStatusOptions& options);
[[nodiscard]] Outcome run_cluster_watch(Session& session, const ClusterWatchOptions& options);
[[nodiscard]] Outcome run_cluster_verify(Session& session, const ClusterVerifyOptions& options);
[[nodiscard]] Outcome run_node_change(Session& session, const NodeChangeOptions& options);
[[nodiscard]] Outcome run_groups_add(Session& session, const GroupsAddOptions& options);
[[nodiscard]] Outcome run_users_add(Session& session, const UsersAddOptions& options);
[[nodiscard]] Outcome run_users_set(Session& session, const UsersSetOptions& options);
[[nodiscard]] Outcome run_users_list(Session& session, const UsersListOptions& options);
[[nodiscard]] Outcome run_users_remove(Session& session, const UsersRemoveOptions& options);
[[nodiscard]] Outcome run_key_add(Session& session, const KeyAddOptions& options);
[[nodiscard]] Outcome run_key_remove(Session& session, const KeyRemoveOptions& options);
[[nodiscard]] Outcome run_whoami(Session& session, const WhoamiOptions& options);
[[nodiscard]] Outcome run_log_level(Session& session, const LogLevelOptions& options);

}  // namespace lignum::cli
