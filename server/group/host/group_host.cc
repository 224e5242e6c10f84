#include "server/group/host/group_host.h"

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "server/base/env.h"
#include "server/base/pending_counts.h"
#include "server/group/group.h"
#include "server/group/host/data_directory.h"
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

// Calls `done` when it was called `count` times itself, from whatever lanes.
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

bool has_met_others(storage::Directory& root) {
  const auto file = root.open(storage::kAddressesFileName, storage::OpenMode::kRead);
  // The file is only a hint.
  if (!file) return false;
  return (*file)->size().value_or(0) > 0;
}

}  // namespace

GroupHost::GroupHost(GroupHostParts parts)
    : shared_(std::move(parts)), local_(std::make_unique<LocalReplicas>(shared_)) {}

GroupHost::~GroupHost() = default;

Result<BootReport> GroupHost::open() {
  const GroupHostParts& parts = shared_.host;
  TRY_ASSIGN(directory, open_data_directory(parts.root, parts.bootstrap, parts.make_log));
  shared_.directory = std::move(directory);
  TRY_ASSIGN(groups, parts.root.open_directory(kGroupsDirectoryName));
  shared_.groups = std::move(groups);
  TRY_ASSIGN(images, parts.root.open_directory(kImagesDirectoryName));
  shared_.images = std::move(images);
  // A process that was killed may have made them, and not synced that.
  TRY(parts.root.sync());
  TRY(local_->clean_up());
  shared_.met_others = has_met_others(parts.root);
  const storage::NodeIdentity& identity = shared_.directory.identity;
  shared_.router.set_node(identity.node, identity.members.empty());
  // The state store is shared: damage found by one group drops it for all, and those restored
  // from it before write themselves anew.
  std::vector<OpenedGroup> opened;
  bool store_damaged = false;
  for (const storage::LocalReplica& replica : shared_.directory.replicas) {
    seats_.push_back(std::make_unique<GroupSeat>(replica, shared_));
    TRY_ASSIGN(found, seats_.back()->open());
    store_damaged = store_damaged || found.store_damaged;
    opened.push_back(std::move(found));
  }
  if (store_damaged) {
    parts.boot_ports.report(Severity::kWarn,
                            "the state store is damaged; dropped and rebuilt from image and log");
    TRY(parts.reset_store());
  }
  BootReport report{.made = shared_.directory.made,
                    .groups = static_cast<std::uint32_t>(seats_.size())};
  auto table = std::make_shared<Router::Seats>();
  for (std::size_t i = 0; i < seats_.size(); ++i) {
    GroupSeat& seat = *seats_[i];
    OpenedGroup& found = opened[i];
    if (store_damaged && found.checkpoints) found.checkpoints->store_was_replaced();
    if (found.error) ++report.halted;
    if (found.unread()) report.unread.push_back(seat.id());
    if (found.log) report.log_bytes += found.log->usage().bytes;
    TRY(seat.seat(std::move(found)));
    if (seat.wants_repair()) ++report.mending;
    if (seat.id() != kMetaGroup) table->emplace(seat.id(), &seat);
  }
  shared_.router.set_meta(seats_.front().get());
  // Others may have joined since the cluster began. The catalogue shows them only when it is
  // applied.
  Group* const meta = seats_.front()->group();
  if (meta == nullptr || !meta->replica().alone()) shared_.router.set_node(identity.node, false);
  shared_.router.set_seats(std::move(table));
  keeper_ = std::make_unique<SeatKeeper>(shared_, *local_);
  shared_.catalogue_changed = [this] { keeper_->look(); };
  shared_.removed = [this] { keeper_->on_removed(); };
  return report;
}

std::vector<GroupSeat*> GroupHost::seats() const {
  std::vector<GroupSeat*> all;
  if (GroupSeat* const meta = shared_.router.seat(kMetaGroup)) all.push_back(meta);
  for (const auto& [group, seat] : *shared_.router.seats()) all.push_back(seat);
  return all;
}

std::vector<Replica*> GroupHost::replicas() {
  std::vector<Replica*> all;
  for (const GroupSeat* const seat : seats()) {
    if (Group* const group = seat->group()) all.push_back(&group->replica());
  }
  return all;
}

std::map<GroupId, OpenWork> GroupHost::open_work() const {
  std::map<GroupId, OpenWork> all;
  for (const GroupSeat* const seat : seats()) {
    if (const Group* const group = seat->group()) all.emplace(seat->id(), group->open_work());
  }
  return all;
}

Result<void> GroupHost::store_hard_state(GroupId group, const raft::HardState& state) {
  return shared_.directory.hard_state->store(group, state);
}

void GroupHost::start(Task serving) {
  GroupSeat* const meta = shared_.router.seat(kMetaGroup);
  std::vector<GroupSeat*> seated;
  for (GroupSeat* const seat : seats()) {
    if (seat != meta && seat->group() != nullptr) seated.push_back(seat);
  }
  // From here on each lane may seat what it has repaired.
  for (GroupSeat* const seat : seats()) seat->start_repair();
  // The meta group reconciles, so it starts when the data groups have settled.
  const auto settled = std::make_shared<Countdown>(
      seated.size() + 1,
      [meta, serving = std::move(serving)]() mutable { meta->start(std::move(serving)); });
  for (GroupSeat* const seat : seated) seat->start([settled] { (*settled)(); });
  (*settled)();
}

void GroupHost::receive(net::PeerMessage message) {
  if (message.to().node != shared_.self().node) return;
  // A group that is unknown here hears nothing.
  if (GroupSeat* const seat = shared_.router.seat(message.group)) seat->receive(std::move(message));
}

void GroupHost::unreachable(NodeId node) {
  for (GroupSeat* const seat : seats()) seat->unreachable(node);
}

void GroupHost::gone(NodeId node) {
  for (GroupSeat* const seat : seats()) seat->gone(node);
}

void GroupHost::stop(Task stopped) {
  keeper_->stop([this, stopped = std::move(stopped)]() mutable {
    const std::vector<GroupSeat*> all = seats();
    const auto last = std::make_shared<Countdown>(all.size(), std::move(stopped));
    for (GroupSeat* const seat : all) seat->stop([last] { (*last)(); });
  });
}

}  // namespace lignum::server
