#pragma once

// Gives this node the replicas that the catalogue wants here, while it runs.
//
// A new replica begins with an empty log and waits for the group's leader to take it in
// (membership_reconciler.h). A replica that is not wanted any more stays until its group has
// removed it; then its files are deleted. One replica comes or goes at a time.
//
// Owned by the group host. Lives on the lane of the meta group.

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/host/host_context.h"
#include "server/group/host/hosted_group.h"
#include "storage/io/file.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

// Makes and deletes the files of replicas while the node runs.
//
// A replica consists of a log, images of its state, its part of the state store, and its term and
// vote. The list of replicas (storage/node/replica_list.h) decides which of them count: a replica
// is listed after its files are made, and taken from the list before they are deleted. What a crash
// leaves behind is deleted at the next start.
//
// Owned by the group host. Called by one thread at a time: the booting one, then the background
// pool.

class LocalReplicas {
 public:
  // `shared` outlives the object.
  explicit LocalReplicas(HostContext& shared) : shared_(shared) {}

  // Deletes files of replicas that are not listed. At boot, before any group is opened.
  Result<void> clean_up();
  // Makes the files of a new replica and lists it. All errors leave the list as it was.
  Result<void> add(const storage::LocalReplica& replica);
  // The replica was stopped, and its files are closed.
  Result<void> remove(GroupId group);
  // There was a replica of the group here, which may have voted, or there is one. From any thread.
  [[nodiscard]] bool had(GroupId group) const;

 private:
  [[nodiscard]] bool listed(GroupId group) const;
  Result<void> remove_from_list(GroupId group);
  Result<void> delete_files(GroupId group);
  static Result<void> empty_directory(storage::Directory& parent, const std::string& name);

  HostContext& shared_;
  std::vector<storage::LocalReplica> replicas_;
};

class ReplicaReconciler {
 public:
  // How often it looks again while something is to be done.
  static constexpr std::int64_t kTickUs = 1'000'000;
  // The same, if only such replicas are different that the group may keep.
  static constexpr std::int64_t kSlowTickUs = 30'000'000;
  // How soon it asks again after it could not find out whether its catalogue is the newest. Not a
  // divisor of kTickUs: nodes that ask at the same moments may refuse each other every time.
  static constexpr std::int64_t kRecheckUs = 300'000;
  // From the stop of a replica to the deletion of its files.
  static constexpr std::int64_t kGraceUs = 200'000;

  // `local` knows the replicas that are there. Both outlive the keeper. On the booting thread.
  ReplicaReconciler(HostContext& shared, LocalReplicas& local);

  // The catalogue may have changed.
  void reconcile();
  // A group has removed its replica here (HostedGroup::removed()). From any thread.
  void on_removed();
  // Finishes what is under way, then calls `stopped` on the lane. From any thread.
  void stop(Task stopped);

 private:
  // How the replicas here differ from those that the catalogue wants.
  struct Difference {
    std::vector<HostedGroup*> unwanted;
    // Another replica of one of these groups is wanted here. The group may keep the old one, which
    // is as good (membership_reconciler.h): then the difference stays.
    std::vector<HostedGroup*> replaced;
    std::vector<storage::LocalReplica> missing;
    [[nodiscard]] bool empty() const {
      return unwanted.empty() && replaced.empty() && missing.empty();
    }
  };
  [[nodiscard]] Difference difference() const;
  // Begins the next change. The catalogue must be the newest one.
  void step();
  void make(const storage::LocalReplica& replica);
  void install_new(std::shared_ptr<OpenedGroup> opened);
  void stop_replica(HostedGroup* hosted_group);
  void delete_files(HostedGroup* hosted_group);
  // The change under way has ended.
  void done(const Result<void>& outcome, const std::string& what);
  // Changes the table of the seats in use.
  void publish(GroupId group, HostedGroup* hosted_group);

  HostContext& shared_;
  LocalReplicas& local_;
  const std::unique_ptr<Env> env_;
  // Every seat that was made here; other threads may still use one that is not in use any more.
  std::vector<std::unique_ptr<HostedGroup>> hosted_groups_;
  bool busy_ = false;
  // A seat that was stopped, and when its files are deleted.
  HostedGroup* stopped_replica_ = nullptr;
  std::int64_t delete_at_ = 0;
  std::string reported_;
  Task stopped_;
  bool stopping_ = false;
};

}  // namespace lignum::server
