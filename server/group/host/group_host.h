#pragma once

// The group host: the object that owns and runs this node's replicas of all Raft groups.
//
// Data groups store records, and the metadata group stores the cluster metadata. A halted group has
// stopped on this node, for example on corruption, while the node keeps running.

#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/group/disk_limit.h"
#include "server/group/host/host_context.h"  // IWYU pragma: export
#include "server/group/metadata_cache.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

class FeatureLevelGate;
class FitnessMonitor;
class HostedGroup;
class LocalReplicas;
class ReplicaReconciler;

// The results of open(), for the log line that announces that the node is ready.
struct BootReport {
  // True if the data directory was created by this start.
  bool made = false;
  std::uint32_t groups = 0;
  std::uint32_t halted = 0;
  // How many of the halted groups are being repaired.
  std::uint32_t repairing = 0;
  std::uint64_t log_bytes = 0;
  // Halted groups that are not known to be corrupt. Something they need could not be read.
  std::vector<GroupId> unread;
};

// Opens, starts and stops the groups of a node, and dispatches peer messages to them.
//
// Owned by App (or by a test), which provides the data directory, the state store (LevelDB), and an
// Env (clocks, threads and network) for each group. The host uses neither sockets nor threads
// directly. Each group has a HostedGroup (hosted_group.h) that owns its resources; the host owns
// only what the groups share. open() runs on the startup thread before any reactor runs. start()
// and stop() are also called there, and post to the reactors.
//
// A group whose log cannot be opened is reported and skipped, and the others serve. If the group
// has other members, its log is repaired from them and the group starts later. Nothing is served
// before the metadata group is open.
class GroupHost {
 public:
  explicit GroupHost(GroupHostDeps deps);
  ~GroupHost();
  GroupHost(const GroupHost&) = delete;
  GroupHost& operator=(const GroupHost&) = delete;

  // Fails (kCorrupt, kIo and others) if the node as a whole cannot serve because of its identity,
  // its hard state or the metadata group.
  Result<BootReport> open();
  // Starts every group. If this node is alone, `serving` is posted to the metadata group's reactor
  // when every group that is not halted accepts appends and the metadata group has once matched the
  // data groups' shards to the cluster metadata. With other members, `serving` is posted as soon as
  // every group was started.
  void start(Task serving);
  // Stops every group. Then calls `stopped`, on some reactor.
  void stop(Task stopped);

  // Passes a message of another node to its group's reactor. Drops it if the group is not on this
  // node, or while the node has a lower feature level than the sender. May be called from any
  // thread, between start and stop.
  void receive(net::PeerMessage message);
  // The connection to `node` was lost. May be called from any thread.
  void unreachable(NodeId node);
  // The process of `node` has ended. May be called from any thread.
  void gone(NodeId node);
  // A connection to `node` has timed out. May be called from any thread.
  void timed_out(NodeId node);
  // `node` has sent a NodeGossip. May be called from any thread.
  void greeted(NodeId node);
  // Has group 0 confirm the metadata, renews the verdict on this node's fitness, and reports it to
  // the peers. Called once a second after start(), from any thread.
  void on_tick();

  [[nodiscard]] Router& router() { return shared_.router; }
  [[nodiscard]] MetadataCache& metadata() { return shared_.metadata; }
  [[nodiscard]] NodeResources& resources() { return shared_.resources; }
  // The node has no disk limit until one is set here.
  [[nodiscard]] DiskLimit& disk_limit() { return shared_.disk_limit; }
  // Changes GroupHostDeps::snapshot_bytes_per_second. May be called from any thread.
  void set_snapshot_rate(std::uint64_t rate) { shared_.pace.set_rate(rate); }
  // The replicas that are open, the metadata group's first. For observers such as the simulator,
  // where all groups share one reactor. Call on that reactor.
  [[nodiscard]] std::vector<Replica*> replicas();
  // The requests in progress in each open group. Call on the same reactor.
  [[nodiscard]] std::map<GroupId, PendingRequestCounts> pending_counts() const;
  [[nodiscard]] const storage::NodeIdentity& identity() const { return shared_.directory.identity; }
  // Replaces the hard state of a group that will not be started any more
  // (offline_quorum_recovery.h). Call between open() and start().
  Result<void> store_hard_state(GroupId group, const raft::HardState& state);

 private:
  // Creates the objects that follow changes of the cluster metadata.
  void watch_metadata();
  // The active hosted groups, the metadata group first. Empty until open() has succeeded. May be
  // called from any thread.
  [[nodiscard]] std::vector<HostedGroup*> hosted_groups() const;

  HostContext shared_;
  // The hosted groups created at startup. The router has the table of the active ones. A hosted
  // group that is removed from that table must stay here, because other threads may still use it.
  std::vector<std::unique_ptr<HostedGroup>> hosted_groups_;
  std::unique_ptr<LocalReplicas> local_;
  // Holds the hosted groups created later.
  std::unique_ptr<ReplicaReconciler> reconciler_;
  std::unique_ptr<FeatureLevelGate> level_gate_;
  std::unique_ptr<FitnessMonitor> fitness_;
};

}  // namespace lignum::server
