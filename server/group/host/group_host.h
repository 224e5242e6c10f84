#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "server/base/env.h"
#include "server/base/pending_counts.h"
#include "server/group/host/host_context.h"  // IWYU pragma: export
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

class HostedGroup;
class LocalReplicas;
class ReplicaReconciler;

// The results of open(), for the ready line.
struct BootReport {
  bool made = false;
  std::uint32_t groups = 0;
  std::uint32_t halted = 0;
  // How many of the halted groups are being repaired.
  std::uint32_t repairing = 0;
  std::uint64_t log_bytes = 0;
  // Halted groups that are not known to be damaged. Something they need could not be read.
  std::vector<GroupId> unread;
};

// All groups of a node. Opens, starts and stops them, and passes messages to them.
//
// Owned by App (or by a test), which provides the data directory, the state store, and ports for
// each group. Knows neither sockets nor threads. Each group has a seat (hosted_group.h), which
// holds everything that belongs to it; the host holds only what the groups share. open() runs on
// the booting thread before any lane runs. start() and stop() are called there, too, and post to
// the lanes.
//
// A group whose log cannot be opened is reported and left out; the others serve. If the group has
// other members, its log is repaired from them, and the group takes its seat later. Nothing is
// served before the meta group is open.
class GroupHost {
 public:
  explicit GroupHost(GroupHostDeps deps);
  ~GroupHost();
  GroupHost(const GroupHost&) = delete;
  GroupHost& operator=(const GroupHost&) = delete;

  // kCorrupt, kIo ... if the whole node cannot serve (identity, hard state, meta group).
  Result<BootReport> open();
  // Starts every group. If this node is alone, `serving` is posted to the meta group's lane when
  // every group that is not halted accepts appends and the meta group has reconciled once. With
  // other members, `serving` is posted as soon as every group was started.
  void start(Task serving);
  // Stops every group. Then calls `stopped`, on some lane.
  void stop(Task stopped);

  // Passes a message of another node to its group's lane. Drops it if the group is not on this
  // node. From any thread, between start and stop.
  void receive(net::PeerMessage message);
  // The connection to `node` was lost. From any thread.
  void unreachable(NodeId node);
  // The process of `node` has ended. From any thread.
  void gone(NodeId node);

  [[nodiscard]] Router& router() { return shared_.router; }
  // The replicas that are open, the meta group's first. For observers such as the simulator, where
  // all groups share one lane. Call on that lane.
  [[nodiscard]] std::vector<Replica*> replicas();
  // The open work of the same groups. Call on the same lane.
  [[nodiscard]] std::map<GroupId, PendingCounts> pending_counts() const;
  [[nodiscard]] const storage::NodeIdentity& identity() const { return shared_.directory.identity; }
  // Replaces the hard state of a group that will not be started any more (offline_node.h). Call
  // between open() and start().
  Result<void> store_hard_state(GroupId group, const raft::HardState& state);

 private:
  // The seats in use, the meta group's first. Empty until open() has succeeded. From any thread.
  [[nodiscard]] std::vector<HostedGroup*> hosted_groups() const;

  HostContext shared_;
  // The seats created at boot. The router has the table of the seats in use. A seat removed from
  // that table must stay here, because other threads may still use it.
  std::vector<std::unique_ptr<HostedGroup>> hosted_groups_;
  std::unique_ptr<LocalReplicas> local_;
  // Holds the seats created later.
  std::unique_ptr<ReplicaReconciler> reconciler_;
};

}  // namespace lignum::server
