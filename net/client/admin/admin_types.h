#pragma once

// What the client library (client.h) tells about nodes, shards, users and consumer groups.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

struct NodeGroupStat {
  GroupId group;
  std::string role;
  Term term;
  Index commit, applied, durable, first, last;
  // The last entry that has arrived of a snapshot. 0 if none is on its way.
  Index received;
  // The size of the log, and of the entries that are still needed, as if nothing were packed.
  std::uint64_t log_bytes = 0, live_bytes = 0;
  // What the log takes on the disk, and the finders' part of that.
  std::uint64_t disk_bytes = 0, search_index_bytes = 0;
  std::uint32_t segments = 0, shards = 0;
  // Segments that still have to get a finder, or to be packed.
  std::uint32_t waiting_segments = 0;
  // Node ids of the members that vote, and of those that only receive the log.
  std::vector<NodeId> voters, learners;
  std::string corruption;
  // Why the group's log cannot grow now. Empty if it can.
  std::string error;
};

// What a node has last seen in the place of its backups.
struct NodeBackupStat {
  std::string to;
  std::chrono::milliseconds every{0};
  // There is a complete backup. `age` counts from its start; without one, from when the node began
  // to wait for it.
  bool exists = false;
  std::chrono::milliseconds age{0};
  // What the newest backup lacks, what went wrong last on this node, and how far the backup is that
  // the node is making. Each may be empty.
  std::string missing, error, progress;
};

// The certificate chain that a node presents to HTTPS and Kafka clients.
struct NodeCertificateStat {
  // Until its first certificate expires; negative: since then.
  std::chrono::milliseconds remaining{0};
  // False if it has expired or is not valid yet.
  bool valid = false;
  // What the operator has to do. Empty: nothing.
  std::string error;
};

// A resource that the callers of a node share; see docs/limits.md.
struct NodePoolStat {
  struct Account {
    // A user or an IP address. Empty unless it is the caller, or the caller may list users.
    std::string name;
    // "read", "write" or "connections".
    std::string use;
    std::uint64_t used = 0;
  };

  std::string name;
  // True if `size` and `used` are bytes.
  bool in_bytes = false;
  std::uint64_t size = 0, used = 0;
  // Requests that wait now; and totals since the node started.
  std::uint64_t waiting = 0, waits = 0, refusals = 0;
  // At most five, largest first.
  std::vector<Account> largest{};
};

struct NodeStat {
  std::string cluster_id;  // hexadecimal
  NodeId node;
  std::string version;
  std::chrono::milliseconds uptime{0};
  std::string data_directory;
  std::uint64_t disk_free_bytes = 0;
  bool disk_full = false;
  std::uint64_t resident_bytes = 0;
  std::chrono::microseconds cpu{0};
  // How far its wall clock is ahead of those of the other nodes; negative: behind. Empty if it
  // knows none.
  std::optional<std::chrono::microseconds> clock_ahead;
  std::uint32_t connections = 0;
  // Those of clients without a login.
  std::uint32_t connections_without_login = 0;
  // It serves everybody.
  bool insecure = false;
  std::uint64_t appended_records = 0, appended_bytes = 0;
  std::vector<NodeGroupStat> groups;
  // Empty if the node has no setting backup.to.
  std::optional<NodeBackupStat> backup{};
  // Empty while the node has none.
  std::optional<NodeCertificateStat> certificate{};
  std::vector<NodePoolStat> pools{};
};

struct ClusterMember {
  NodeId node;
  // host:port. Empty until the node has reported it.
  std::string address;
  // What fails together with it. Empty: nothing was set.
  std::string zone;
  // Its replicas are moved to other nodes.
  bool draining = false;
};

// A replica that goes from one node to another.
struct ReplicaMove {
  GroupId group;
  NodeId from;
  NodeId to;
};

struct ShardLoad {
  std::string stream;
  ShardNumber shard;
  // The group that takes its appends, and the node that leads that one, if any does.
  GroupId group;
  std::optional<NodeId> leader{};
  // Where its older records are, the oldest first.
  std::vector<GroupId> older_groups{};
  std::optional<GroupId> planned_group{};
  // In each of the last ten seconds, on average.
  std::uint64_t bytes = 0;
  double records = 0, batches = 0;
};

struct ShardLoads {
  // The busiest first.
  std::vector<ShardLoad> shards;
  // Other shards had appends, too, but fewer than the busiest ones of their groups.
  bool more = false;
  // One sentence for each node that has not answered. The appends that it took are missing.
  std::vector<std::string> missing{};
};

struct ShardMoved {
  // False: it was in that group already.
  bool moved = false;
  // A move to another group was planned, and is not any more.
  bool withdrawn = false;
  // The offset from which it continues in that group.
  Offset first{};
  std::chrono::microseconds paused{0};
};

// How the cluster spreads its load (docs/operating/rebalancing.md).
struct Balance {
  struct Move {
    std::string stream;
    ShardNumber shard;
    GroupId from, to;
    std::string reason;
    TimeUs time = 0;  // only if it is done
  };
  struct Group {
    GroupId id;
    // As of the last measurement, up to ten seconds ago. Silent nodes are missing.
    std::optional<NodeId> leader;
    std::vector<NodeId> nodes;
    // Bytes in each second, as the balance counts them.
    std::uint64_t load = 0;
  };
  bool on = false;
  // In sentences: what it does or waits for.
  std::vector<std::string> warnings;
  // The last moves, the oldest first, and those that it would make at the present load.
  std::vector<Move> done, next;
  // It makes them now: it is on, and waits for nothing.
  bool acts = false;
  std::vector<Group> groups{};
};

// Allows `right` (read, write, manage or group) on the streams, for `group` on the consumer groups,
// that `names` describes: one name, or the beginning of names and "*". The right `admin` allows
// everything and has no names.
struct AccessRule {
  std::string permission;
  std::string names;
  friend bool operator==(const AccessRule&, const AccessRule&) = default;
};

struct User {
  std::string name;
  std::vector<AccessRule> rules;
  // Bytes per second on each node. 0: no limit.
  std::uint64_t write_rate = 0, read_rate = 0;
  // CPU time for searches on each node, in percent of one core. 0: no limit.
  std::uint32_t search_cpu = 0;
  // Limit for the shards of the streams that the user has created. Empty: 10,000.
  std::optional<std::uint32_t> max_shards = {};
  struct Key {
    std::uint32_t number = 0;
    TimeUs created = 0;
    TimeUs used = 0;  // last use, to the hour; 0: never
  };
  // Set only by list_users().
  std::vector<Key> keys;
};

// A key that was just made. Nobody can be shown it again.
struct NewKey {
  std::string key;
  // The public key of the cluster, which login lines contain. Empty if the cluster has none yet.
  std::string cluster_key;
};

// Kafka clients that share the shards of streams, and how far they have read (docs/kafka.md). Its
// texts come from these clients and may contain any bytes.
struct ConsumerGroup {
  std::string name;
  // empty, joining, assigning or stable.
  std::string state;
  // How the members share the shards, such as "range".
  std::string protocol;
  // Time of the last commit or rebalance; 0 before the first one.
  TimeUs active = 0;
  struct Member {
    std::string id;
    // Its settings group.instance.id, which may be empty, and client.id.
    std::string instance, client;
    std::string host;
  };
  std::vector<Member> members{};
  struct Shard {
    std::string stream;
    StreamId stream_id;
    ShardNumber number;
    // The next offset to read. Empty if nothing was committed; the lag is unknown then.
    std::optional<Offset> committed{};
    // The id of the member that reads it. May be empty.
    std::string member{};
    // Why the rest is unknown.
    std::optional<Error> unavailable{};
    // The shard has the records [start, next).
    Offset start{}, next{};
    // The records that are kept and not read yet, and how long ago the oldest one was appended.
    std::uint64_t lag_records = 0;
    TimeUs lag_us = 0;
  };
  // All shards of the streams that it reads, by stream and number.
  std::vector<Shard> shards{};
};

// The consumer groups that could be listed.
struct ConsumerList {
  std::vector<ConsumerGroup> groups{};
  // Set if the list is partial: which of the shards that keep consumer groups did not answer.
  std::optional<Error> missing{};
};

// Which offsets of which consumer group to set.
struct ConsumerSeek {
  std::string name;
  std::string stream;
  // Empty: all shards.
  std::optional<ShardNumber> shard{};
  // Only return the offsets.
  bool dry_run = false;
};

struct ConsumerOffset {
  ShardNumber shard;
  Offset offset;
};

}  // namespace lignum
