#include "server/group/host/group_host.h"

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/group/group.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/feature_level_gate.h"
#include "server/group/host/fitness_monitor.h"
#include "server/group/host/group_files.h"
#include "server/group/host/host_context.h"
#include "server/group/host/hosted_group.h"
#include "server/group/host/replica_reconciler.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

namespace {

// Calls `done` once it has itself been called `count` times, from any reactors.
class Countdown {
 public:
  Countdown(std::size_t count, Task done) : left_(count), done_(std::move(done)) {}
  void operator()() {
    if (left_.fetch_sub(1) == 1) done_();
  }

 private:
  std::atomic<std::size_t> left_;
  Task done_;
};

bool detect_joined_peers(storage::Directory& root) {
  const auto file = root.open(storage::kAddressesFileName, storage::OpenMode::kRead);
  // The file is only a hint.
  if (!file) return false;
  return (*file)->size().value_or(0) > 0;
}

}  // namespace

GroupHost::GroupHost(GroupHostDeps deps)
    : shared_(std::move(deps)), local_(std::make_unique<LocalReplicas>(shared_)) {}

GroupHost::~GroupHost() = default;

Result<BootReport> GroupHost::open() {
  const GroupHostDeps& deps = shared_.host;
  TRY_ASSIGN(directory,
             open_data_directory(deps.root, deps.bootstrap, deps.make_log, deps.max_feature_level));
  shared_.directory = std::move(directory);
  TRY_ASSIGN(groups, deps.root.open_directory(kGroupsDirectoryName));
  shared_.groups = std::move(groups);
  TRY_ASSIGN(snapshot_files, deps.root.open_directory(kSnapshotFilesDirectoryName));
  shared_.snapshot_files = std::move(snapshot_files);
  // A killed process may have created these directories without syncing the root.
  TRY(deps.root.sync());
  TRY(local_->clean_up());
  shared_.has_joined_peers = detect_joined_peers(deps.root);
  const storage::NodeIdentity& identity = shared_.directory.identity;
  shared_.metadata.set_alone(identity.members.empty());
  shared_.metadata.set_feature_level(identity.feature_level);
  shared_.metadata.set_max_feature_level(deps.max_feature_level);
  // The state store is shared. Corruption found by one group drops it for all, and the groups that
  // were already restored from it rewrite their state.
  std::vector<OpenedGroup> opened(shared_.directory.replicas.size());
  std::vector<Task> openings;
  for (const storage::LocalReplica& replica : shared_.directory.replicas) {
    hosted_groups_.push_back(std::make_unique<HostedGroup>(replica, shared_));
    openings.emplace_back([&group = *hosted_groups_.back(), &found = opened[openings.size()]] {
      found = group.open_files();
    });
  }
  deps.run_all(std::move(openings));
  bool store_corrupt = false;
  for (std::size_t i = 0; i < opened.size(); ++i) {
    TRY(hosted_groups_[i]->check_opened(opened[i]));
    store_corrupt = store_corrupt || opened[i].store_corrupt;
  }
  if (store_corrupt) {
    deps.boot_env.report(Severity::kWarn,
                         "the state store is corrupt; rebuilding it from snapshot files and logs");
    TRY(deps.reset_store());
  }
  BootReport report{.made = shared_.directory.made,
                    .groups = static_cast<std::uint32_t>(hosted_groups_.size())};
  auto table = std::make_shared<Router::HostedGroups>();
  for (std::size_t i = 0; i < hosted_groups_.size(); ++i) {
    HostedGroup& hosted_group = *hosted_groups_[i];
    OpenedGroup& found = opened[i];
    if (store_corrupt && found.checkpoints) found.checkpoints->store_was_replaced();
    if (found.error) ++report.halted;
    if (found.unread()) report.unread.push_back(hosted_group.id());
    if (found.log) report.log_bytes += found.log->usage().bytes;
    TRY(hosted_group.install(std::move(found)));
    if (hosted_group.wants_repair()) ++report.repairing;
    if (hosted_group.id() != kMetaGroup) table->emplace(hosted_group.id(), &hosted_group);
  }
  shared_.router.set_meta(hosted_groups_.front().get());
  // Other nodes may have joined since the cluster was created. The metadata shows them only once it
  // is applied.
  Group* const meta = hosted_groups_.front()->group();
  if (meta == nullptr || !meta->replica().alone()) shared_.metadata.set_alone(false);
  shared_.router.set_hosted_groups(std::move(table));
  watch_metadata();
  fitness_ = std::make_unique<FitnessMonitor>(shared_);
  return report;
}

void GroupHost::watch_metadata() {
  const GroupHostDeps& deps = shared_.host;
  reconciler_ = std::make_unique<ReplicaReconciler>(shared_, *local_);
  level_gate_ = std::make_unique<FeatureLevelGate>(
      FeatureLevelGate::Deps{.root = deps.root,
                             .env = deps.boot_env,
                             .metadata = shared_.metadata,
                             .unsupported = deps.on_unsupported_level});
  shared_.metadata_changed = [this] {
    level_gate_->admit(shared_.router.table()->feature_level());
    reconciler_->reconcile();
  };
  shared_.removed = [this] { reconciler_->on_removed(); };
}

std::vector<HostedGroup*> GroupHost::hosted_groups() const {
  std::vector<HostedGroup*> all;
  if (HostedGroup* const meta = shared_.router.hosted_group(kMetaGroup)) all.push_back(meta);
  for (const auto& [group, hosted_group] : *shared_.router.hosted_groups())
    all.push_back(hosted_group);
  return all;
}

std::vector<Replica*> GroupHost::replicas() {
  std::vector<Replica*> all;
  for (const HostedGroup* const hosted_group : hosted_groups()) {
    if (Group* const group = hosted_group->group()) all.push_back(&group->replica());
  }
  return all;
}

std::map<GroupId, PendingRequestCounts> GroupHost::pending_counts() const {
  std::map<GroupId, PendingRequestCounts> all;
  for (const HostedGroup* const hosted_group : hosted_groups()) {
    if (const Group* const group = hosted_group->group())
      all.emplace(hosted_group->id(), group->pending_counts());
  }
  return all;
}

Result<void> GroupHost::store_hard_state(GroupId group, const raft::HardState& state) {
  return shared_.directory.hard_state->store(group, state);
}

void GroupHost::start(Task serving) {
  HostedGroup* const meta = shared_.router.hosted_group(kMetaGroup);
  std::vector<HostedGroup*> installed;
  for (HostedGroup* const hosted_group : hosted_groups()) {
    if (hosted_group != meta && hosted_group->group() != nullptr) installed.push_back(hosted_group);
  }
  // From here on each reactor may install a group that it has repaired.
  for (HostedGroup* const hosted_group : hosted_groups()) hosted_group->start_repair();
  // The metadata group reconciles, so it starts when the data groups have settled.
  const auto settled = std::make_shared<Countdown>(
      installed.size() + 1,
      [meta, serving = std::move(serving)]() mutable { meta->start(std::move(serving)); });
  for (HostedGroup* const hosted_group : installed)
    hosted_group->start([settled] { (*settled)(); });
  (*settled)();
}

void GroupHost::receive(net::PeerMessage message) {
  if (message.to().node != shared_.self().node) return;
  if (!level_gate_->admit(message.feature_level)) return;
  if (auto* const report = std::get_if<net::FitnessReport>(&message.body))
    return fitness_->on_report(std::move(*report));
  // Drop messages for groups that are not on this node.
  if (HostedGroup* const hosted_group = shared_.router.hosted_group(message.group))
    hosted_group->receive(std::move(message));
}

void GroupHost::unreachable(NodeId node) {
  for (HostedGroup* const hosted_group : hosted_groups()) hosted_group->unreachable(node);
}

void GroupHost::gone(NodeId node) {
  for (HostedGroup* const hosted_group : hosted_groups()) hosted_group->gone(node);
  fitness_->on_gone(node);
}

void GroupHost::timed_out(NodeId node) { fitness_->on_timeout(node); }

void GroupHost::greeted(NodeId node) { fitness_->on_greeting(node); }

void GroupHost::on_tick() { fitness_->on_tick(hosted_groups()); }

void GroupHost::stop(Task stopped) {
  reconciler_->stop([this, stopped = std::move(stopped)]() mutable {
    const std::vector<HostedGroup*> groups = hosted_groups();
    const auto last = std::make_shared<Countdown>(groups.size(), std::move(stopped));
    for (HostedGroup* const hosted_group : groups) hosted_group->stop([last] { (*last)(); });
  });
}

}  // namespace lignum::server
