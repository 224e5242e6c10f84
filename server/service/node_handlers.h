#pragma once

// The handlers of the client requests that concern a node as a whole: reporting its status and
// setting its log level. dispatch() calls them.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/group/disk_limit.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "server/service/group_growth.h"

namespace lignum::server {

struct ServiceContext;

// The evaluation of alert rules on this node, for the metrics.
struct AlertingStatus {
  // The alert rules and metrics that are not paused.
  std::size_t rules = 0;
  // The following three are known only on the node that evaluates them.
  bool evaluates = false;
  std::size_t failing = 0;
  // How long the most delayed evaluation has been due.
  Duration lag{};
  // Requests to receivers since the process started.
  std::uint64_t deliveries = 0;
  std::uint64_t failed_deliveries = 0;
};

// Information about the process. Filled in by App, the server's top-level object; the functions are
// called on reactors. The token is the cluster's shared secret, from which the cluster's keys are
// derived.
struct NodeInfo {
  std::string cluster_id;  // 16 bytes
  std::uint32_t node_id = 0;
  std::string version;
  std::string data_directory;
  // The wall-clock time at which the process started. Constant, even if the clock is set.
  WallTime start_time{};
  CopyableFunction<std::uint64_t()> uptime_ms;
  CopyableFunction<std::uint64_t()> disk_free_bytes;
  // Used bytes of the data disk, and the sum of used and available bytes, as in `df`. 0: unknown.
  CopyableFunction<std::pair<std::uint64_t, std::uint64_t>()> disk_use = [] {
    return std::pair<std::uint64_t, std::uint64_t>();
  };
  CopyableFunction<std::uint64_t()> resident_bytes;
  // The part of limits.memory for the summaries of segments and the state of producers. 0: unknown.
  std::uint64_t retained_bytes_max = 0;
  CopyableFunction<Duration()> cpu_time;
  // The count of net::StallWatch.
  CopyableFunction<std::uint64_t()> stalls = [] { return std::uint64_t{0}; };
  CopyableFunction<std::uint32_t()> connections;
  // The number of unauthenticated connections.
  CopyableFunction<std::uint32_t()> connections_without_login = [] { return 0U; };
  // 0 while the node does not serve HTTP.
  CopyableFunction<std::uint16_t()> http_port = [] { return std::uint16_t{0}; };
  // True if the node runs with --insecure, which allows access without encryption or
  // authentication.
  bool insecure = false;
  // How far the wall clock is ahead of those of the other nodes; empty if none is known.
  CopyableFunction<std::optional<Duration>()> clock_ahead = [] { return std::nullopt; };
  // Changes the level of the node's own diagnostic log, given the name of a level.
  CopyableFunction<Result<std::string>(std::string_view)> set_log_level;
  // Generates a user key: "lgn_" and 32 random bytes as 43 characters (base64url).
  CopyableFunction<std::string()> make_user_key = nullptr;
  // The cluster's public key, for connection strings. Empty while the node has no token.
  CopyableFunction<std::string()> cluster_key = [] { return std::string(); };
  // Signs the digest of a backup file with the cluster's key (Ed25519, 64 bytes). Returns an empty
  // string while the node has no token.
  CopyableFunction<std::string(std::string_view digest)> sign_backup = [](std::string_view) {
    return std::string();
  };
  CopyableFunction<AlertingStatus()> alerting = [] { return AlertingStatus(); };
  // Empty if the node makes no backups.
  CopyableFunction<std::optional<wire::BackupStatus>()> backup = [] { return std::nullopt; };
  // Both are empty while the node has no certificate.
  CopyableFunction<std::optional<wire::CertificateStatus>()> certificate = [] {
    return std::nullopt;
  };
  CopyableFunction<std::optional<WallTime>()> certificate_expiration = [] { return std::nullopt; };
  // Outlives the handlers. May be null.
  const DiskLimit* disk_limit = nullptr;
  CopyableFunction<GrowthPolicy()> growth_policy = [] { return GrowthPolicy(); };
  // The problems of alerting, and the refused clients, with all details. At most one for each code.
  CopyableFunction<std::vector<NodeProblem>()> problems = [] { return std::vector<NodeProblem>(); };
};

// True if the status may show the caller the names of users, streams, rules and receivers. Status
// requests are served from an outdated table of users, but this needs a current one. Thread-safe.
[[nodiscard]] bool may_see_details(const ServiceContext& context, const Caller& caller);
// What the other callers get instead of BackupStatus.missing and BackupStatus.error.
inline constexpr const char* kHiddenBackupGap = "only administrators see what is missing";
inline constexpr const char* kHiddenBackupError =
    "the last backup had an error or a warning, which only administrators see";

// Fills in the status of one group. Its corruption and error messages together take at most
// `corruption_bytes_max`; longer ones are visibly truncated.
void encode_group(const ReplicaStatus& status, std::size_t corruption_bytes_max,
                  wire::GroupStatus& group);

// Adds a problem for each ceiling that the node nears, according to the figures in `reply`.
void check_ceilings(wire::StatReply& reply);

// Collects the status of every group, including halted ones, and of the shared resource pools
// (net::Budgets).
void serve_stat(const ServiceContext& context, const Call& call, Respond respond);
void serve_set_log_level(const NodeInfo& info, const Call& call, Respond respond);

}  // namespace lignum::server
