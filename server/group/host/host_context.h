#pragma once

// The dependencies of the group host, which runs all Raft groups of a node (group_host.h), and the
// objects that its groups share. A hosted group is the host's container for one group.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/snapshot_messages.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/options.h"
#include "server/base/env.h"
#include "server/consumers/coordinator.h"
#include "server/group/disk_limit.h"
#include "server/group/host/data_directory.h"
#include "server/group/meta/meta_group.h"
#include "server/group/metadata_cache.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/group/size_retention_state.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/disk_watchdog.h"
#include "server/replica/repair/log_scrubber.h"
#include "server/replica/snapshot/snapshot_sender.h"
#include "server/state/shard/producer_table.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"
#include "storage/log/log.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_repair.h"
#include "storage/log/space_ledger.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// An opened log and the warnings from its recovery, one line each.
struct OpenedLog {
  std::unique_ptr<storage::Log> log;
  std::vector<std::string> warnings;
};

// Identifies the log to open: its group, that group's incarnation, and the incarnation of this
// node's data directory.
struct OpenLogRequest {
  GroupId group;
  GroupIncarnation incarnation;
  NodeIncarnation node;
  // How far the log is known to have been flushed. A log that ends earlier is corrupt.
  storage::LogEvidence evidence;
  // For the log's background work. Must outlive the log.
  Env& env;
  // The ledger of the node.
  std::shared_ptr<storage::SpaceLedger> ledger = std::make_shared<storage::SpaceLedger>();
  // As in storage::SegmentedLogOptions.
  CopyableFunction<FeatureLevel()> feature_level = [] { return kFirstFeatureLevel; };
};
// Opens a log. `directory` must outlive it.
using OpenLog = CopyableFunction<Result<OpenedLog>(storage::Directory& directory,
                                                   const OpenLogRequest& request)>;

// Examines a corrupt log and returns the object that repairs it. May run on any thread.
using BeginRepair = CopyableFunction<Result<std::unique_ptr<storage::LogRepair>>(
    storage::Directory& directory, const OpenLogRequest& request)>;

// Everything that the group host needs from its creator: storage, factories and settings.
struct GroupHostDeps {
  // The data directory, and what to create it with if it is new.
  storage::Directory& root;
  BootstrapOptions bootstrap;
  // Creates the empty log of a new group.
  MakeLog make_log;
  OpenLog open_log;
  // The LevelDB database with the groups' checkpoints, which are saved copies of their applied
  // state. `reset_store` deletes the database and creates an empty one.
  storage::StateStore& store;
  CopyableFunction<Result<void>()> reset_store;
  // Creates the Env (clocks, threads and network) of a group.
  CopyableFunction<std::unique_ptr<Env>(GroupId)> make_env;
  // The Env through which the host prints messages for the operator while the groups are being
  // opened, and later raises the node's feature level.
  Env& boot_env;
  // The default settings of new streams.
  net::StreamDefaults defaults;
  // The public key that is derived from this node's token (the cluster's shared secret). If empty,
  // this node records no key in the cluster metadata.
  std::string cluster_key{};
  // The number of idempotent producers whose sequence numbers a shard remembers. Must be the same
  // on all nodes of a cluster and must never change.
  std::size_t producer_sessions_max = ProducerTable::kSessionsMax;
  // Memory limits for Kafka-style consumer groups.
  ConsumerLimits consumer_limits{};
  // The longest time until deleted records are removed from a segment that is mostly live
  // (server/group/data/retention/log_maintenance.h). Nullopt: they stay there.
  std::optional<Duration> purge_interval{};
  // The Raft options of every group. The host mixes the node and group IDs into the random seed
  // `raft.seed`. Use a new seed at every start of the node.
  raft::Options raft;
  // The duration of a Raft tick, the unit of the election and heartbeat timeouts in `raft`.
  Duration tick = 50 * kMillisecond;
  // The duration of a tick, the unit of timeouts, during the repair of a corrupt log.
  Duration repair_tick = 50 * kMillisecond;
  // How long a wall clock must run without a jump before retention trusts it to tell how long the
  // group was down (ConfirmedClock). Only tests change it.
  Duration clock_stability_period = ConfirmedClock::kProof;
  // The replicas of a node that has been unresponsive for this long are replaced on other nodes.
  Duration replace_after = 10 * kMinute;
  // Size of the chunks in which a snapshot is sent; at most the default.
  std::size_t snapshot_chunk_bytes = net::kSnapshotChunkBytes;
  // Combined rate limit for all snapshots that this node sends. 0 means no limit.
  std::uint64_t snapshot_bytes_per_second = TransferRateLimiter::kBytesPerSecond;
  // If null, a replica whose log is corrupt is not repaired and stays halted (out of service).
  BeginRepair begin_repair{};
  // How fast logs are read in the background to detect corruption. Applies only to groups that have
  // other members.
  ScrubRate scrub;
  // Runs the tasks that open the groups at startup, in any order and on any threads, and returns
  // when all have ended. With several threads, `store` must allow concurrent scans.
  CopyableFunction<void(std::vector<Task>)> run_all = [](std::vector<Task> tasks) {
    for (Task& task : tasks) task();
  };
  // The highest feature level that this node supports. Only tests change it.
  FeatureLevel max_feature_level = kMaxFeatureLevel;
  // Called on the reactor of `boot_env` if the cluster has a higher one. The node must then exit.
  CopyableFunction<void(const Error&)> on_unsupported_level = [](const Error& /*why*/) {};
};

// The objects that all groups of a node share. Owned by the group host; outlives the hosted groups.
struct HostContext {
  explicit HostContext(GroupHostDeps given)
      : host(std::move(given)),
        pace(host.snapshot_bytes_per_second),
        disk(host.raft.election_ticks) {}
  [[nodiscard]] ReplicaId self() const {
    return {.node = directory.identity.node, .incarnation = directory.identity.incarnation};
  }

  GroupHostDeps host;
  // Limits the rate at which this node sends snapshots.
  TransferRateLimiter pace;
  // Detects a disk that has stopped responding.
  DiskWatchdog disk;
  // The highest append time (a leader's timestamp of an entry) that this node has seen.
  MaxAppendTime max_append_time;
  // The opened data directory, with this node's identity. Filled in when the host opens.
  OpenDirectory directory;
  // True if other nodes have joined this one, or it has joined them. It lets a group try a repair
  // from other nodes even if its corrupt log no longer lists the members.
  bool has_joined_peers = false;
  // The parent directories of the logs (`groups`) and of the snapshot files. Each group has a
  // subdirectory in both.
  std::unique_ptr<storage::Directory> groups;
  std::unique_ptr<storage::Directory> snapshot_files;
  MetadataCache metadata;
  NodeResources resources;
  // Passes requests to the groups on this node.
  Router router{metadata};
  // Shard sizes, for size-based retention.
  SizeRetentionState sizes;
  // The disk usage of the data groups, and its limit.
  DiskLimit disk_limit;
  // Called on the metadata group's reactor after it has published new metadata.
  CopyableFunction<void()> metadata_changed = [] {};
  // Called on the reactor of a group after this node's replica has been removed from that group's
  // membership.
  CopyableFunction<void()> removed = [] {};
};

}  // namespace lignum::server
