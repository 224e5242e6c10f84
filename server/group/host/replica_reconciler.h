#pragma once

// Creates and deletes this node's replicas of Raft groups at run time, so that they match the
// cluster metadata.
//
// The group host owns all groups of the node, each in a HostedGroup.

#include <memory>
#include <string>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/host/host_context.h"
#include "server/group/host/hosted_group.h"
#include "storage/io/file.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

// Creates and deletes the files of replicas while the node runs.
//
// A replica consists of a log, snapshot files, its part of the state store (LevelDB), and its term
// and vote. The replica list (storage/node/replica_list.h) is authoritative: a replica is listed
// after its files are created, and removed from the list before they are deleted. Orphan files left
// by a crash are deleted at the next start.
//
// Owned by the group host. Called by one thread at a time: first the startup thread, then the
// background pool.
class LocalReplicas {
 public:
  // `shared` outlives the object.
  explicit LocalReplicas(HostContext& shared) : shared_(shared) {}

  // Deletes files of replicas that are not listed, and repairs the list. Called at startup, before
  // any group is opened.
  Result<void> clean_up();
  // Creates the files of a new replica and lists it. On error the list is unchanged.
  Result<void> add(const storage::LocalReplica& replica);
  // Deletes a replica. It must be stopped and its files closed.
  Result<void> remove(GroupId group);
  // True if this node has a replica of the group, or had one that may have voted. May be called
  // from any thread.
  [[nodiscard]] bool had(GroupId group) const;

 private:
  [[nodiscard]] bool listed(GroupId group) const;
  Result<void> remove_from_list(GroupId group);
  Result<void> delete_files(GroupId group);
  static Result<void> empty_directory(storage::Directory& parent, const std::string& name);

  HostContext& shared_;
  std::vector<storage::LocalReplica> replicas_;
};

// Adds and removes this node's replicas, one at a time.
//
// A new replica starts with an empty log and waits for the group's leader to add it
// (membership_reconciler.h). A replica that is no longer assigned to this node stays until its
// group has removed it; then its files are deleted.
//
// Owned by the group host; runs on the reactor of the metadata group.
class ReplicaReconciler {
 public:
  // Polling interval while changes are pending.
  static constexpr Duration kTick = kSecond;
  // Polling interval if the only differences are replicas that the group may keep.
  static constexpr Duration kSlowTick = 30 * kSecond;
  // Retry interval after a failure to confirm that the local metadata is current. It is not a
  // divisor of kTick, because nodes that send requests in lockstep may refuse each other every
  // time.
  static constexpr Duration kRecheck = 300 * kMillisecond;
  // Delay between stopping a replica and deleting its files.
  static constexpr Duration kGrace = 200 * kMillisecond;

  // `local` tracks the existing replicas. Both arguments must outlive this object. Called on the
  // startup thread.
  ReplicaReconciler(HostContext& shared, LocalReplicas& local);

  // Compares the local replicas with the cluster metadata. Call it when that may have changed.
  void reconcile();
  // A group has removed its replica here (HostedGroup::removed()). May be called from any thread.
  void on_removed();
  // Finishes the change in progress, then calls `stopped` on the reactor. May be called from any
  // thread.
  void stop(Task stopped);

 private:
  // How the replicas here differ from those that the cluster metadata specifies.
  struct Difference {
    std::vector<HostedGroup*> unwanted;
    // Groups for which a different replica is assigned to this node. The group may keep the old
    // one, which is equivalent (membership_reconciler.h); the difference then persists.
    std::vector<HostedGroup*> replaced;
    std::vector<storage::LocalReplica> missing;
    [[nodiscard]] bool empty() const {
      return unwanted.empty() && replaced.empty() && missing.empty();
    }
  };
  [[nodiscard]] Difference difference() const;
  // Starts the next change. The local metadata must be current.
  void step();
  void make(const storage::LocalReplica& replica);
  void install_new(std::shared_ptr<OpenedGroup> opened);
  void stop_replica(HostedGroup* hosted_group);
  void delete_files(HostedGroup* hosted_group);
  // The change in progress has ended.
  void done(const Result<void>& outcome, const std::string& what);
  // Updates the router's table of hosted groups.
  void publish(GroupId group, HostedGroup* hosted_group);

  HostContext& shared_;
  LocalReplicas& local_;
  const std::unique_ptr<Env> env_;
  // Every HostedGroup created here. Other threads may still use one that is no longer active.
  std::vector<std::unique_ptr<HostedGroup>> hosted_groups_;
  bool busy_ = false;
  // A hosted group that was stopped, and when its files are deleted.
  HostedGroup* stopped_replica_ = nullptr;
  MonotonicTime delete_at_;
  std::string reported_;
  Task stopped_;
  bool stopping_ = false;
};

}  // namespace lignum::server
