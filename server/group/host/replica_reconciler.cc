#include "server/group/host/replica_reconciler.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "server/base/env.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/group/host/host_context.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/io/file.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

bool LocalReplicas::listed(GroupId group) const {
  return std::ranges::find(replicas_, group, &storage::LocalReplica::group) != replicas_.end();
}

Result<void> LocalReplicas::clean_up() {
  replicas_ = shared_.directory.replicas;
  TRY_ASSIGN(names, shared_.groups->list());
  for (const std::string& name : names) {
    const auto group = group_of_directory(name);
    // A replica is listed before it can vote or acknowledge, and until its group has removed it. No
    // group can therefore depend on the contents of an unlisted directory.
    if (!group || listed(*group)) continue;
    // On a full disk, deletion is deferred to a later start or to the group's next replica.
    const auto deleted = delete_files(*group);
    if (!deleted && deleted.error().code() != Errc::kNoSpace) return deleted;
  }
  // A crash in add() can leave the new replica out of the list's copy. If the list were damaged
  // later, the loop above would delete that replica's votes and records. A full disk defers this
  // to a later start, because only a running node can free space.
  const auto repaired = storage::repair_replica_list(shared_.host.root);
  if (!repaired && repaired.error().code() != Errc::kNoSpace) return repaired;
  return {};
}

Result<void> LocalReplicas::add(const storage::LocalReplica& replica) {
  // A node has no list until its replicas first change. This call writes one, so that the next
  // start recognizes a half-created directory as unlisted. An earlier attempt or replica may also
  // have left files, which the new replica must not inherit.
  TRY(remove_from_list(replica.group));
  TRY(delete_files(replica.group));
  // A vote that cannot be stored stops the process, whereas a full disk here only causes a retry.
  TRY(shared_.directory.hard_state->make_space(replica.group));
  const storage::NodeIdentity& identity = shared_.directory.identity;
  TRY_ASSIGN(directory, shared_.groups->open_directory(group_directory_name(replica.group)));
  TRY(shared_.host.make_log(*directory,
                            {.group = replica.group,
                             .incarnation = group_incarnation(identity.cluster, replica.group),
                             .node = identity.incarnation}));
  // The log must be durable before it is listed, because a listed replica without a log counts as
  // one that has lost its data.
  TRY(shared_.groups->sync());
  std::vector<storage::LocalReplica> new_list = replicas_;
  new_list.push_back(replica);
  std::ranges::sort(new_list, {}, &storage::LocalReplica::group);
  TRY(storage::store_replica_list(shared_.host.root, new_list));
  replicas_ = std::move(new_list);
  return {};
}

Result<void> LocalReplicas::remove_from_list(GroupId group) {
  std::vector<storage::LocalReplica> new_list = replicas_;
  std::erase_if(new_list, [group](const auto& replica) { return replica.group == group; });
  TRY(storage::store_replica_list(shared_.host.root, new_list));
  replicas_ = std::move(new_list);
  return {};
}

Result<void> LocalReplicas::remove(GroupId group) {
  // The list changes first. In the other order, a crash could leave a listed replica that has
  // forgotten its vote or a part of its log.
  TRY(remove_from_list(group));
  // An empty hard state remains as evidence that there was a replica. Without it, difference()
  // would create an initial member again, with the same identity but none of its entries.
  if (!had(group)) TRY(shared_.directory.hard_state->store(group, raft::HardState{}));
  return delete_files(group);
}

bool LocalReplicas::had(GroupId group) const {
  const auto hard_state = shared_.directory.hard_state->load(group);
  // An unreadable hard state may contain a vote, so it counts as one.
  return !hard_state || hard_state->state;
}

// Deletes the large files first, because on a full disk the store has no space until then. The log
// directory goes last, because it marks the deletion as incomplete.
Result<void> LocalReplicas::delete_files(GroupId group) {
  CHECK(!listed(group));
  const std::string name = group_directory_name(group);
  if (had(group)) TRY(shared_.directory.hard_state->store(group, raft::HardState{}));
  for (storage::Directory* const parent : {shared_.snapshot_files.get(), shared_.groups.get()}) {
    TRY(empty_directory(*parent, name));
  }
  TRY(shared_.host.store.drop(Checkpoints::prefix_of(group)));
  for (storage::Directory* const parent : {shared_.snapshot_files.get(), shared_.groups.get()}) {
    TRY_ASSIGN(exists, parent->exists(name));
    if (!exists) continue;
    TRY(parent->remove(name));
    TRY(parent->sync());
  }
  return {};
}

Result<void> LocalReplicas::empty_directory(storage::Directory& parent, const std::string& name) {
  TRY_ASSIGN(exists, parent.exists(name));
  if (!exists) return {};
  TRY_ASSIGN(directory, parent.open_directory(name));
  TRY_ASSIGN(files, directory->list());
  for (const std::string& file : files) TRY(directory->remove(file));
  return {};
}

namespace {

storage::LocalReplica replica_for(const storage::NodeIdentity& identity, GroupId group,
                                  const net::GroupRoute& route, NodeIncarnation incarnation) {
  storage::LocalReplica replica = first_replica(identity, group);
  replica.incarnation = incarnation;
  if (!route.first_members.empty()) replica.first_members = route.first_members;
  return replica;
}

}  // namespace

ReplicaReconciler::ReplicaReconciler(HostContext& shared, LocalReplicas& local)
    : shared_(shared), local_(local), env_(shared.host.make_env(kMetaGroup)) {
  env_->on_wake([this] { reconcile(); });
}

void ReplicaReconciler::reconcile() {
  if (stopping_) return;
  if (stopped_replica_ != nullptr) {
    // Something else may have set the timer to an earlier time.
    if (env_->now().monotonic < delete_at_) return env_->wake_at(delete_at_);
    return delete_files(std::exchange(stopped_replica_, nullptr));
  }
  if (busy_) return;
  const Difference found = difference();
  if (found.empty()) return;
  const MonotonicTime now = env_->now().monotonic;
  const bool soon = !found.unwanted.empty() || !found.missing.empty();
  env_->wake_at(now + (soon ? kTick : kSlowTick));
  // Stale metadata may still list a replica that has since been deleted. Recreating it would bring
  // it back without its votes and records.
  shared_.router.when_current(now + kTick, [this](const Result<void>& current) {
    if (current) return step();
    env_->wake_at(env_->now().monotonic + kRecheck);
  });
}

ReplicaReconciler::Difference ReplicaReconciler::difference() const {
  const auto table = shared_.router.table();
  const ReplicaId self = shared_.self();
  // Metadata that does not list this node says nothing about its replicas.
  const auto is_self = [&](const net::NodeRoute& node) { return node.replica == self; };
  if (table == nullptr || std::ranges::none_of(table->nodes(), is_self)) return {};
  const auto local_groups = shared_.router.hosted_groups();
  Difference found;
  for (const auto& [group, route] : table->group_routes()) {
    if (group == kMetaGroup) continue;
    const auto assigned_replica = std::ranges::find(route.replicas, self.node, &ReplicaId::node);
    const bool is_assigned = assigned_replica != route.replicas.end();
    const auto hosted_group = local_groups->find(group);
    if (hosted_group != local_groups->end()) {
      const NodeIncarnation present = hosted_group->second->self().incarnation;
      if (!is_assigned) found.unwanted.push_back(hosted_group->second);
      if (is_assigned && assigned_replica->incarnation != present)
        found.replaced.push_back(hosted_group->second);
      continue;
    }
    // A group cannot start without a majority of its initial members. Each of them is therefore
    // created once, even if the metadata has since moved it.
    const auto first = std::ranges::find(route.first_members, self.node, &ReplicaId::node);
    const bool is_initial_member = first != route.first_members.end() && !local_.had(group);
    if (!is_initial_member && !is_assigned) continue;
    found.missing.push_back(
        replica_for(shared_.directory.identity, group, route,
                    is_initial_member ? first->incarnation : assigned_replica->incarnation));
  }
  return found;
}

void ReplicaReconciler::step() {
  if (stopping_ || busy_) return;
  const Difference found = difference();
  const auto table = shared_.router.table();
  for (const auto* const hosted_groups : {&found.unwanted, &found.replaced}) {
    for (HostedGroup* const hosted_group : *hosted_groups) {
      // The metadata only says where the replicas should be. Until the group has removed this one,
      // it may be part of the only majority that has an acknowledged record.
      if (hosted_group->removed()) return stop_replica(hosted_group);
      hosted_group->send_leave_requests(table->nodes());
    }
  }
  if (!found.missing.empty()) make(found.missing.front());
}

void ReplicaReconciler::make(const storage::LocalReplica& replica) {
  // The callbacks take the last hosted group for this one, so changes must not overlap.
  CHECK(!busy_);
  busy_ = true;
  hosted_groups_.push_back(std::make_unique<HostedGroup>(replica, shared_));
  HostedGroup* const hosted_group = hosted_groups_.back().get();
  const auto opened = std::make_shared<OpenedGroup>();
  env_->run(
      Pool::kBackground,
      [this, hosted_group, opened, replica]() -> Result<void> {
        TRY(local_.add(replica));
        *opened = hosted_group->open_files();
        return hosted_group->check_opened(*opened);
      },
      [this, opened, replica](const Result<void>& outcome) {
        if (outcome && !stopping_) return install_new(opened);
        // The hosted group was never published, so it can be destroyed.
        hosted_groups_.pop_back();
        done(outcome, fmt::format("cannot create a replica of group {}", replica.group.value()));
      });
}

void ReplicaReconciler::install_new(std::shared_ptr<OpenedGroup> opened) {
  HostedGroup* const hosted_group = hosted_groups_.back().get();
  hosted_group->env().post([this, hosted_group, opened = std::move(opened)] {
    const Result<void> installed = hosted_group->install(std::move(*opened));
    env_->post([this, hosted_group, installed] {
      publish(hosted_group->id(), hosted_group);
      hosted_group->start_repair();
      hosted_group->start([] {});
      done(installed, "cannot start a new replica");
    });
  });
}

void ReplicaReconciler::stop_replica(HostedGroup* hosted_group) {
  CHECK(!busy_);
  busy_ = true;
  publish(hosted_group->id(), nullptr);
  hosted_group->stop([this, hosted_group] {
    env_->post([this, hosted_group] {
      if (stopped_) return done({}, {});
      // The grace period lets requests that already found the group reach it and be refused.
      stopped_replica_ = hosted_group;
      delete_at_ = env_->now().monotonic + kGrace;
      env_->wake_at(delete_at_);
    });
  });
}

void ReplicaReconciler::delete_files(HostedGroup* hosted_group) {
  // The files are closed first, so that the replica cannot write to a directory that is being
  // emptied.
  hosted_group->release([this, hosted_group] {
    env_->run(
        Pool::kBackground, [this, hosted_group] { return local_.remove(hosted_group->id()); },
        [this, hosted_group](const Result<void>& outcome) {
          if (!outcome) {
            // Retry before any other replica is created or deleted. The files are named after the
            // group, so a later retry could delete those of its next replica.
            stopped_replica_ = hosted_group;
            delete_at_ = env_->now().monotonic + kTick;
          }
          done(outcome,
               fmt::format("cannot delete the files of group {}", hosted_group->id().value()));
        });
  });
}

void ReplicaReconciler::done(const Result<void>& outcome, const std::string& what) {
  busy_ = stopped_replica_ != nullptr;
  if (!outcome) {
    const std::string text = fmt::format("{}: {}", what, outcome.error().describe());
    // Other groups share the affected files: the hard state file and the directories.
    if (outcome.error().code() == Errc::kIo) env_->disk_failed(text);
    if (std::exchange(reported_, text) != text) env_->report(Severity::kError, text);
  }
  if (stopped_) return std::exchange(stopped_, nullptr)();
  // Continue immediately after a success; back off after a failure.
  if (outcome) return reconcile();
  env_->wake_at(env_->now().monotonic + kTick);
}

void ReplicaReconciler::publish(GroupId group, HostedGroup* hosted_group) {
  auto table = std::make_shared<Router::HostedGroups>(*shared_.router.hosted_groups());
  if (hosted_group == nullptr) {
    table->erase(group);
  } else {
    table->emplace(group, hosted_group);
  }
  shared_.router.set_hosted_groups(std::move(table));
}

void ReplicaReconciler::on_removed() {
  env_->post([this] { reconcile(); });
}

void ReplicaReconciler::stop(Task stopped) {
  env_->post([this, stopped = std::move(stopped)]() mutable {
    stopping_ = true;
    // A stopped replica stays listed, and the next start finds that it is no longer wanted.
    if (!busy_ || stopped_replica_ != nullptr) return stopped();
    stopped_ = std::move(stopped);
  });
}

}  // namespace lignum::server
