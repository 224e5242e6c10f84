#pragma once

// A complete Lignum node running inside the deterministic cluster simulator. A run
// (jepsen/sim/run.h) creates the nodes, the fault injectors crash and restart them, and the
// checkers inspect them.
//
// The host of a node (server::GroupHost) runs the node's replicas of all Raft groups. The state
// store is the key-value store (LevelDB in production) in which replicas checkpoint their state. A
// member is a node as Raft identifies it: a node ID plus an incarnation, which distinguishes a
// recreated data directory or replica from its predecessor.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_env.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/options.h"
#include "server/backup/backup_tier_store.h"
#include "server/base/env.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/repair/log_scrubber.h"
#include "server/replica/snapshot/snapshot_sender.h"
#include "server/service/dispatch.h"
#include "server/state/shard/producer_table.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"
#include "storage/node/state_store.h"

namespace lignum::jepsen {

class SimServer;

// The ID of a cluster whose first nodes are NodePlan::members.
inline constexpr storage::ClusterId kSimulatedCluster{.bytes = {std::byte{7}}};

// The name of a user, and also its key.
inline constexpr const char* kSimulatedUser = "client";

// The settings of a node. The limits are small, so that much happens in a short run.
struct NodePlan {
  // The number of Raft groups that store records, in addition to the metadata group.
  std::uint32_t data_groups = 2;
  // If not 0, the cluster adds groups by itself until each node has about this many replicas.
  std::uint32_t replicas_wanted = 0;
  // The default number of shards of a new stream.
  std::uint32_t shards = 2;
  server::SegmentStoreOptions segments;
  // The speed of the disk.
  DiskLatency pace;
  // The setting compression_threads.
  std::uint32_t idle_threads = 1;
  SimDiskOptions disk{.capacity_bytes = std::uint64_t{1} << 30, .keeps_calls = false};
  // The setting limits.disk in bytes; 0 for none.
  std::uint64_t disk_limit = 0;
  // Number of nodes that the cluster starts with. Each one is a voter of every group. Further nodes
  // must join the running cluster.
  std::uint32_t members = 1;
  raft::Options raft;
  // Node number N waits N times this many extra ticks before it campaigns.
  raft::Ticks priority_step = 0;
  // The length of one Raft tick.
  Duration tick = 50 * kMillisecond;
  std::size_t snapshot_chunk_bytes = net::kSnapshotChunkBytes;
  std::uint64_t snapshot_bytes_per_second = server::TransferRateLimiter::kBytesPerSecond;
  // The speed of the background scan that looks for corruption in the logs.
  server::ScrubRate scrub;
  // See server::GroupHostDeps.
  std::optional<Duration> purge_interval{};
  // The replicas of a node that has been unresponsive for this long are rebuilt on other nodes.
  Duration replace_after = 10 * kMinute;
  // How long the offset between a node's wall clock and its group's monotonic time must be stable
  // before retention trusts that wall clock (server::ConfirmedClock).
  Duration clock_stability_period = server::ConfirmedClock::kProof;
  // Limit on the producers whose state a shard remembers.
  std::size_t producer_sessions_max = server::ProducerTable::kSessionsMax;
  // Maximum number of unanswered requests on one connection.
  std::size_t outstanding_max = 4096;
  // The size of the memory pool.
  std::size_t memory_bytes = std::size_t{256} << 20;
  // Whether the node also accepts Kafka clients.
  bool serves_kafka = false;
  // The session timeout of consumers that use the protocol of KIP-848.
  Duration consumer_session_timeout = 2 * kSecond;
  // The level at which the cluster is created.
  FeatureLevel feature_level = kMaxFeatureLevel;
  // The node judges its fitness, gossips it and renews its lease every second, as logd does.
  // Otherwise it regards all nodes as fit.
  bool gossips = false;
  // The setting access.max_staleness. If set, all native clients are logged in as kSimulatedUser,
  // whom the scenario must add.
  std::optional<Duration> max_staleness{};
};

class SimNode;

// Observes the nodes. Except for on_send(), the methods are never called while a call into the
// node's GroupHost is in progress.
class NodeObserver {
 public:
  virtual ~NodeObserver() = default;
  // An event has run on the node, so the node's state may have changed.
  virtual void on_settled(SimNode& /*node*/) {}
  // The node sends a message. Called from inside the node's GroupHost, so the observer must not
  // change anything.
  virtual void on_send(SimNode& /*node*/, const net::PeerMessage& /*message*/) {}
  // The node went down by itself, because its disk died or failed. Not called after calls such as
  // kill().
  virtual void on_down(SimNode& /*node*/) {}
  // The node refused to start and is down, or some of its groups refused and stay closed.
  virtual void on_refused(SimNode& node, const std::string& why) = 0;
  // The node starts and must first repair `groups` of its logs from other nodes.
  virtual void on_repairing(SimNode& /*node*/, std::size_t /*groups*/) {}
  // The node starts without a node ID, and waits until SimNode::join() gives it one.
  virtual void on_joining(SimNode& /*node*/) {}
};

// A node in a simulated world: the real host, groups, logs and services, on a simulated disk,
// clock, network and thread pools.
//
//      start            serving                     power cut, kill, disk_failed, stop
//   kDown --> kBooting ---------> kServing --------------------------------------------> kDown
//                 \------------------------------------------------------------------------^
//
// Owned by a Run. Each process that runs on the node is called a life. When a life ends, its
// timers, tasks and disk work are dropped. The disk remains as the crash left it, and so does the
// state store, whose writes are immediately durable, like synced LevelDB writes. While a node is
// paused, its events wait until it resumes.
//
// A node that loses its disk becomes a new member, because it has forgotten its votes and
// acknowledgements.
class SimNode final : public StreamHandler {
 public:
  // The size of the disk reserve. It is small, so that it is used up now and then.
  static constexpr std::uint64_t kReserveBytes = std::uint64_t{256} << 10;

  enum class State : std::uint8_t { kDown, kBooting, kServing };
  // The identity of a node after it loses its disk. kAnotherMember keeps the node ID with a new
  // incarnation. With kAnotherNode the node gets a new node ID when it joins. kSameMember keeps the
  // old identity and is deliberately unsafe, for testing the checkers.
  enum class RejoinMode : std::uint8_t { kAnotherMember, kAnotherNode, kSameMember };

  // All references must outlive the node. `number` identifies the node in the simulation, and is
  // its address in the simulated network.
  SimNode(World& world, SimNetwork& network, HostNumber number, const NodePlan& plan,
          NodeObserver& watcher);
  ~SimNode() override;
  SimNode(const SimNode&) = delete;
  SimNode& operator=(const SimNode&) = delete;

  [[nodiscard]] HostNumber number() const { return number_; }
  // The node's current identity. Its initial replicas share this identity; a replica that is added
  // later has a higher incarnation.
  [[nodiscard]] ReplicaId self() const { return self_; }
  // True if the node has a node ID. Otherwise it must join the cluster first, and only the
  // incarnation in self() is valid.
  [[nodiscard]] bool has_identity() const { return bootstrap_.has_value(); }
  // True if the replica is, or was, on the present disk of this node.
  [[nodiscard]] bool has(const ReplicaId& replica) const { return belongs(replica, self_); }
  [[nodiscard]] const NodePlan& plan() const { return plan_; }
  [[nodiscard]] State state() const { return state_; }
  [[nodiscard]] bool paused() const { return paused_; }
  // Returns the node's GroupHost, or null while the node is down.
  [[nodiscard]] server::GroupHost* host();
  // Returns the context for calling request handlers directly, without the network. The node must
  // be serving.
  [[nodiscard]] const server::ServiceContext& services() const;
  [[nodiscard]] SimDisk& disk() { return *disk_; }
  [[nodiscard]] const SimDisk& disk() const { return *disk_; }
  // Returns the disk that this node has, or had, under the identity `member`. A lost disk is
  // returned as it was when it was lost. Returns null if the node never had that identity.
  [[nodiscard]] const SimDisk* disk_of(const ReplicaId& member) const;
  // Returns the newest entry of a group's log that a checkpoint or snapshot file proves to have
  // been flushed.
  [[nodiscard]] Index proven(GroupId group);
  // The number of times that the node has been started.
  [[nodiscard]] std::uint64_t lives() const { return boot_count_; }

  // From now on, the node keeps the cluster from adding groups by itself.
  void stop_growth() { grows_ = false; }

  // Records that snapshot files on the disk were corrupted.
  void note_snapshot_files_corrupted() { snapshot_files_corrupted_ = true; }
  [[nodiscard]] bool snapshot_files_corrupted() const { return snapshot_files_corrupted_; }
  // True if a data directory has been created on the node's disk.
  [[nodiscard]] bool has_data() const { return made_; }
  // Describes the pending work of one group, such as "group 1: 3 reads parked" (waiting for
  // records). Returns an empty string if there is none, or if the node is not serving.
  [[nodiscard]] std::string pending_counts();
  // Returns the state store, for work on the data directory while the node is down.
  [[nodiscard]] storage::StateStore& store() { return *store_; }

  // Sets the client that later lives use for requests to other nodes.
  void set_internal_client(server::Router::InternalClient client) {
    internal_client_ = std::move(client);
  }
  // Gives later lives a backup location, so that streams can be tiered.
  struct Tier {
    server::BackupTierStore::Connection connection;
    std::size_t cache_bytes = 0;
  };
  void set_tier(Tier tier) { tier_ = std::move(tier); }
  [[nodiscard]] World& world() { return world_; }
  // Replaces World::hosts for this node, in a world with several clusters. `hosts` must outlive it.
  using Hosts = std::map<NodeId, HostNumber>;
  void set_hosts(Hosts& hosts) { hosts_ = &hosts; }
  // Makes a node without an identity the first node of a new cluster, which waits for `founders`.
  void create_cluster(const storage::ClusterId& cluster, std::vector<std::string> founders);
  // Gives the node the identity that the cluster assigned to it when it was added.
  void join(const server::JoinOutcome& joined);
  // Actions on the node. start() is for a node that is down, power_cut() and wipe() for any node,
  // the others for a node that is not down.
  void start();
  // Cuts the power. `crash_model` decides which unsynced writes survive.
  void power_cut(const CrashModel& crash_model);
  // Makes later processes support feature levels up to `supported`. A node that cannot start or has
  // exited because of its version is upgraded automatically, as an operator would do.
  void install_version(FeatureLevel supported) { max_feature_level_ = supported; }
  [[nodiscard]] FeatureLevel installed_version() const { return max_feature_level_; }
  // Replaces the node's disk by an empty one.
  void wipe(RejoinMode rejoin_mode);
  // Ends the process as kill -9 does: unsynced writes stay in the page cache.
  void kill();
  // Starts an orderly shutdown. The node is down when it has completed.
  void stop();
  // Suspend and continue the process, like SIGSTOP and SIGCONT.
  void pause();
  void resume();
  // Changes limits.disk. The node must be down.
  void set_disk_limit(std::uint64_t bytes) { plan_.disk_limit = bytes; }
  // Changes the speed of the disk.
  void set_pace(const DiskLatency& pace);
  SimClock& clock() { return clock_; }
  // A copy of the node's data directory. The node must have been stopped.
  struct Copy {
    std::unique_ptr<SimDisk> disk;
    storage::MemoryStateStore store;
  };
  [[nodiscard]] Copy copy() const;
  // Replaces the data directory by `copy`. The node must be down.
  void put_back(const Copy& copy);
  // Deletes the state store, as if LevelDB were found corrupt at the next start.
  void lose_state_store() { *store_ = storage::MemoryStateStore(); }

  // The following are used by SimEnv and SimServer, the node's simulated runtime and listener.
  // clocks() reads the node's wall and monotonic clocks.
  [[nodiscard]] server::Now clocks() const { return clock_.read(world_.now()); }
  // Returns the simulated time until the node's monotonic clock shows `monotonic`.
  [[nodiscard]] Duration delay_until(MonotonicTime monotonic) const {
    return clock_.delay_until(monotonic, world_.now());
  }
  // Runs `action` after `delay`, in this life and while the node is not paused.
  void later(Duration delay, EventQueue::Action action);
  [[nodiscard]] SimThreadPools& pools();
  void send(net::PeerMessage message);
  // Reports a fatal disk error, described by `text`. The process ends after the current event.
  void disk_failed(std::string text);
  // Writes a line of the server's log to the trace of the run.
  void report(server::Severity severity, const std::string& text);

  // Called by the network. A stream here is a client's TCP-like connection, not a topic.
  void on_stream_opened(StreamNumber stream) override;
  void on_stream_bytes(StreamNumber stream, std::vector<std::byte> bytes) override;
  void on_stream_closed(StreamNumber stream) override;
  // Receives one encoded message from another node.
  void on_message(std::vector<std::byte> bytes) override;

 private:
  struct Life;

  void boot();
  void start_pools(Life& life);
  void on_boot_failed(const Error& error);
  void serve();
  void tick();
  // Runs an action of this life now, or when the node resumes.
  void run(EventQueue::Action action);
  // Called after every event on the node. Ends the life if the node has died.
  void settle();
  // True if a disk error has stopped one of the node's replicas.
  [[nodiscard]] bool lost_a_group();
  void end_process(Death death);
  [[nodiscard]] server::GroupHostDeps deps(Life& life);
  // A replica that a node gets later has a higher incarnation than the node.
  [[nodiscard]] static bool belongs(const ReplicaId& replica, const ReplicaId& node) {
    return replica.node == node.node && replica.incarnation >= node.incarnation;
  }

  World& world_;
  Hosts* hosts_ = &world_.hosts;
  SimNetwork& network_;
  const HostNumber number_;
  NodePlan plan_;
  NodeObserver& watcher_;
  Random random_;
  ReplicaId self_;
  // The options with which the data directory is created.
  std::optional<server::BootstrapOptions> bootstrap_;
  std::unique_ptr<SimDisk> disk_;
  FeatureLevel max_feature_level_ = kMaxFeatureLevel;
  bool made_ = false;
  bool snapshot_files_corrupted_ = false;
  // The disks of its former members.
  std::map<ReplicaId, std::unique_ptr<SimDisk>> lost_;
  std::shared_ptr<storage::MemoryStateStore> store_;
  SimClock clock_;
  DiskLatency pace_;
  // For messages from other nodes, which arrive complete or not at all.
  net::MessageReader reader_{net::kPeerLimits};
  State state_ = State::kDown;
  bool paused_ = false;
  bool grows_ = true;
  std::deque<EventQueue::Action> deferred_;
  std::uint64_t boot_count_ = 0;
  server::Router::InternalClient internal_client_;
  std::optional<Tier> tier_;
  std::unique_ptr<Life> life_;
  std::optional<std::string> death_;
  bool stopped_ = false;
  // True while a life is being destroyed. What it schedules then never runs.
  bool ending_ = false;
};

// Returns the member identity of a node after it has lost `disks_lost` disks.
[[nodiscard]] ReplicaId replica_of(HostNumber node, std::size_t disks_lost = 0);

// Convert a host number to the node's host:port, and back. node_of_address() returns nullopt for an
// address that is not a node's.
[[nodiscard]] std::string node_address(HostNumber node);
[[nodiscard]] std::optional<HostNumber> node_of_address(const std::string& address);

// Whether the node has started and is not paused.
[[nodiscard]] inline bool is_responsive(const SimNode& node) {
  return node.state() == SimNode::State::kServing && !node.paused();
}

}  // namespace lignum::jepsen
