#pragma once

// Types of the admin API (client.h) that describe nodes, shards, users and consumer groups. A
// stream and its shards correspond to a Kafka topic and its partitions.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"

namespace lignum {

// The status of one node's replica of a group.
struct NodeGroupStat {
  GroupId group;
  // The Raft role, or "halted" if the replica has stopped, for example on corruption.
  std::string role;
  Term term;
  // Raft indexes of the last committed, the last applied and the last flushed entry, and of the
  // first and the last entry of the log.
  Index commit, applied, durable, first, last;
  // The last entry received of an incoming snapshot. 0 if no transfer is in progress.
  Index received;
  // Uncompressed size of the whole log, and of those entries whose records have not been deleted.
  std::uint64_t log_bytes = 0, live_bytes = 0;
  // Size of the log on disk, and how much of that is search indexes.
  std::uint64_t disk_bytes = 0, search_index_bytes = 0;
  // The number of segment files in the log, and the number of shards that the group stores.
  std::uint32_t segments = 0, shards = 0;
  // Segment files that are waiting for their search index or for compression.
  std::uint32_t waiting_segments = 0;
  // Segment files that may still hold erased records, or deleted ones whose purge is due.
  std::uint32_t unpurged_segments = 0;
  // Node IDs of the voting and non-voting members.
  std::vector<NodeId> voters, learners;
  // Why the replica has halted. Empty if it has not.
  std::string corruption;
  // Why the group's log cannot grow now. Empty if it can.
  std::string error;
};

// The state of the backup location as last observed by a node.
struct NodeBackupStat {
  // The backup location (the setting backup.url), and the interval between backups.
  std::string to;
  std::chrono::milliseconds every{0};
  // True if a complete backup exists. `age` is the time since the newest one began or, if there is
  // none, since the node began waiting for one.
  bool exists = false;
  std::chrono::milliseconds age{0};
  // What the newest backup is missing, the last backup error on this node, and the progress of the
  // node's running backup. Each may be empty.
  std::string missing, error, progress;
};

// The state of a node's disk limit (the setting limits.disk).
struct NodeDiskLimitStat {
  // The limit, and the bytes that count toward it.
  std::uint64_t limit_bytes = 0, used_bytes = 0;
  // Why eviction cannot bring the node below the limit. Empty if it can.
  std::string warning;
};

// Where the disk space of a node's data groups is, in bytes (docs/operating/disk-limit.md).
struct NodeDiskAccounts {
  // Records in their final form, records that wait for compression, deleted records, and the files
  // of work in progress.
  std::uint64_t live_bytes = 0, backlog_bytes = 0, reclaimable_bytes = 0, temporary_bytes = 0;
};

// Estimates of the memory that grows with a node's retained data (docs/reference/limits.md).
struct NodeRetainedMemory {
  // Segments, the state of producers and content IDs, and the part of limits.memory for both.
  std::uint64_t segment_bytes = 0, producer_bytes = 0, limit_bytes = 0;
};

// The certificate chain that a node presents to HTTPS and Kafka clients.
struct NodeCertificateStat {
  // Time until the first certificate in the chain expires. Negative after expiry.
  std::chrono::milliseconds remaining{0};
  // False if the chain has expired or is not valid yet.
  bool valid = false;
  // A problem that needs operator action. Empty if there is none.
  std::string error;
};

// A limited resource, such as memory, that the callers of a node share; see
// docs/reference/limits.md.
struct NodePoolStat {
  // How much of the resource one caller holds.
  struct Account {
    // A user or an IP address. Empty unless the account belongs to the client that requested the
    // status, or that client may list users.
    std::string name;
    // What the resource is held for: "read", "write" or "connections".
    std::string use;
    std::uint64_t used = 0;
  };

  std::string name;
  // True if `size` and `used` are bytes.
  bool in_bytes = false;
  // The capacity of the resource, and the amount in use.
  std::uint64_t size = 0, used = 0;
  // `waiting` counts the requests that wait for the resource now. `waits` and `refusals` count the
  // requests that had to wait, and that were refused, since the node started.
  std::uint64_t waiting = 0, waits = 0, refusals = 0;
  // The callers that hold the most: at most five, largest first.
  std::vector<Account> largest{};
};

// A fault that a node observes. Another node may be its cause.
struct NodeProblem {
  // One of the codes in docs/operating/troubleshooting.md.
  std::string code;
  // Only `detail` names users, streams, rules or receivers, and only administrators receive it.
  std::string text{}, detail{};
  std::optional<std::chrono::milliseconds> duration{};
  // The nodes to which this one has no working link.
  std::vector<NodeId> peers{};
};

// The status of one node, as Client::stat() returns it.
struct NodeStat {
  std::string cluster_id;  // hexadecimal
  NodeId node;
  std::string version;
  std::chrono::milliseconds uptime{0};
  std::string data_directory;
  std::uint64_t disk_free_bytes = 0;
  bool disk_full = false;
  // The resident memory of the process, and the CPU time that it has used.
  std::uint64_t resident_bytes = 0;
  Duration cpu{};
  // How far the node's wall clock is ahead of the other nodes' clocks (negative if behind). Unset
  // if there is no measurement.
  std::optional<Duration> clock_ahead;
  std::uint32_t connections = 0;
  // Connections from unauthenticated clients.
  std::uint32_t connections_without_login = 0;
  // True if the node serves unauthenticated clients.
  bool insecure = false;
  // Totals since the node started.
  std::uint64_t appended_records = 0, appended_bytes = 0;
  std::vector<NodeGroupStat> groups;
  // Unset if backup.url is not set on the node.
  std::optional<NodeBackupStat> backup{};
  // Unset while the node has no certificate.
  std::optional<NodeCertificateStat> certificate{};
  std::vector<NodePoolStat> pools{};
  // Unset if the node has no disk limit.
  std::optional<NodeDiskLimitStat> disk_limit{};
  // Nullopt if the node runs version 1.0.0.
  std::optional<NodeDiskAccounts> disk_accounts{};
  std::optional<NodeRetainedMemory> retained_memory{};
  // The records that the node has evicted as a leader since it started.
  std::uint64_t evicted_records = 0;
  // The level that is in effect on the node, and the highest one that its version supports.
  FeatureLevel feature_level = kFirstFeatureLevel, max_feature_level = kFirstFeatureLevel;
  // Empty if the node runs version 1.0.0.
  std::vector<NodeProblem> problems{};
  // 0 if the node does not serve HTTP, or runs version 1.0.0.
  std::uint32_t http_port = 0;
};

// A node of the cluster, as the cluster metadata records it.
struct ClusterMember {
  NodeId node;
  // host:port. Empty until the node has reported it.
  std::string address;
  // The node's failure domain. Empty if not configured.
  std::string zone;
  // True if the node's replicas are being moved to other nodes.
  bool draining = false;
  // True if an operator has asked that the node lead no group.
  bool cordoned = false;
};

// The move of a replica from one node to another.
struct ReplicaMove {
  GroupId group;
  NodeId from;
  NodeId to;
};

// The placement and the append rate of one shard.
struct ShardLoad {
  std::string stream;
  ShardNumber shard;
  // The group that accepts the shard's appends, and that group's leader, if any.
  GroupId group;
  std::optional<NodeId> leader{};
  // The groups that hold the shard's older records, oldest first.
  std::vector<GroupId> older_groups{};
  // The target of a pending move of the shard, if there is one.
  std::optional<GroupId> planned_group{};
  // Per-second averages over the last ten seconds.
  std::uint64_t bytes = 0;
  double records = 0, batches = 0;
};

// The shards with the highest append rates in the cluster.
struct ShardLoads {
  // Busiest first.
  std::vector<ShardLoad> shards;
  // True if less busy shards also had appends but were omitted.
  bool more = false;
  // One message for each node that did not respond. The appends on those nodes are not included.
  std::vector<std::string> missing{};
};

// The result of Client::move_shard(). A move redirects new appends to the target group; the shard's
// existing records stay where they are.
struct ShardMoved {
  // False if the shard was already in the target group.
  bool moved = false;
  // True if a pending move to another group was canceled.
  bool withdrawn = false;
  // The shard's first offset in the target group.
  Offset first{};
  // How long the shard accepted no appends during the move.
  Duration paused{};
};

// The status of the balancer, which moves shards between groups to even out the append load
// (docs/operating/rebalancing.md).
struct Balance {
  struct Move {
    std::string stream;
    ShardNumber shard;
    GroupId from, to;
    std::string reason;
    WallTime time{};  // set only for completed moves
  };
  struct Group {
    // The Raft group whose placement and load the following fields describe.
    GroupId id;
    // The group's leader and the nodes of its replicas, as of the last measurement, up to ten
    // seconds ago. Unresponsive nodes are omitted.
    std::optional<NodeId> leader;
    std::vector<NodeId> nodes;
    // The group's append load in bytes per second, as computed by the balancer.
    std::uint64_t load = 0;
  };
  // True if the balancer is enabled.
  bool on = false;
  // Messages that describe what the balancer is doing or waiting for.
  std::vector<std::string> warnings;
  // `done` has the recent moves, oldest first. `next` has the moves planned for the current load.
  std::vector<Move> done, next;
  // True if the balancer is enabled and not blocked, so it is carrying out `next`.
  bool acts = false;
  std::vector<Group> groups{};
};

// Grants `permission` (read, write, manage or group) on the streams that match `names` or, for
// `group`, on the matching consumer groups. `names` is a single name, or a prefix followed by "*".
// The `admin` permission allows everything and takes no names. `impersonate` takes none either.
struct AccessRule {
  std::string permission;
  std::string names;
  friend bool operator==(const AccessRule&, const AccessRule&) = default;
};

// An account with which clients log in, with its permissions and quotas.
struct User {
  std::string name;
  std::vector<AccessRule> rules;
  // Quotas in bytes per second on each node. 0 means unlimited.
  std::uint64_t write_rate = 0, read_rate = 0;
  // CPU time for searches on each node, in percent of one core. 0: no limit.
  std::uint32_t search_cpu = 0;
  // Maximum total shards in the streams that the user has created. Defaults to 10,000.
  std::optional<std::uint32_t> max_shards = {};
  // Describes one of the secret keys with which the user authenticates.
  struct Key {
    std::uint32_t number = 0;
    WallTime created{};
    WallTime used{};  // last use, to the hour; WallTime(): never
    std::optional<WallTime> expires{};
    // Identifies the key to a caller that has it. Empty if the node runs version 1.0.
    std::string fingerprint{};
  };
  // Set only by list_users().
  std::vector<Key> keys;
  // Describes a user of single sign-on, whose rules and quotas are those of its roles.
  struct External {
    // The name of a provider or a proxy.
    std::string provider;
    std::string subject;
    std::string display_name;
    std::vector<std::string> roles;
    WallTime last_login{};
  };
  // Set only by list_users().
  std::optional<External> external{};
  // Only of a role (access_admin.h): its conditions, each as PROVIDER:CLAIM=VALUE.
  std::vector<std::string> matches{};
};

// A newly created secret key with which a user authenticates. It cannot be retrieved again.
struct NewKey {
  std::string key;
  // The cluster's public key, as used in connection strings. Empty if the cluster has none yet.
  std::string cluster_key;
  std::optional<WallTime> expires{};
};

// A Kafka consumer group with its members and offsets (docs/reference/kafka.md). The strings come
// from clients and may contain arbitrary bytes.
struct ConsumerGroup {
  std::string name;
  // One of "empty" (no members), "joining" (members are joining for a rebalance), "assigning"
  // (members await their shards), "reconciling" (shards are moving, with KIP-848) and "stable".
  std::string state;
  // The assignment strategy, such as "range".
  std::string protocol;
  // Time of the last commit or rebalance; WallTime() before the first one.
  WallTime active{};
  struct Member {
    std::string id;
    // The member's group.instance.id (may be empty) and client.id.
    std::string instance, client;
    std::string host;
  };
  std::vector<Member> members{};
  struct Shard {
    std::string stream;
    StreamId stream_id;
    ShardNumber number;
    // The next offset to read. Unset if nothing was committed, in which case the lag is unknown.
    std::optional<Offset> committed{};
    // The id of the member that reads the shard. May be empty.
    std::string member{};
    // If set, the reason why the following fields are unknown.
    std::optional<Error> unavailable{};
    // The shard has the records [start, next).
    Offset start{}, next{};
    // The number of retained records not yet consumed, and the age of the oldest one.
    std::uint64_t lag_records = 0;
    Duration lag{};
  };
  // All shards of the streams that the group consumes, ordered by stream and number.
  std::vector<Shard> shards{};
};

// The consumer groups that could be listed.
struct ConsumerList {
  std::vector<ConsumerGroup> groups{};
  // Set if the list is partial. Consumer groups are stored in internal shards, and the error names
  // the ones that did not respond.
  std::optional<Error> missing{};
};

// Selects the offsets that Client::seek_consumers() resets: those of the consumer group `name` in
// `stream`.
struct ConsumerSeek {
  std::string name;
  std::string stream;
  // If unset, all shards of the stream are selected.
  std::optional<ShardNumber> shard{};
  // Compute the offsets without committing them.
  bool dry_run = false;
};

// The offset to which Client::seek_consumers() sets a consumer group in one shard.
struct ConsumerOffset {
  ShardNumber shard;
  Offset offset;
};

}  // namespace lignum
