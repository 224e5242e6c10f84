#include "server/group/host/offline_quorum_recovery.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/peer/peer_message.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/quorum_loss_recovery.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/group/host/hosted_group.h"
#include "server/group/host/quorum_recovery_report.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/format/offset_set.h"
#include "storage/log/log.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_space.h"
#include "storage/log/raft_log.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

// The Env of an offline node. Work runs in order on the calling thread, and messages are dropped.
class OfflineQuorumRecovery::InlineEnv final : public Env {
 public:
  InlineEnv(const Deps& deps, std::deque<Task>& tasks) : deps_(deps), tasks_(tasks) {}

  [[nodiscard]] Now now() const override { return deps_.now; }
  void post(Task task) override { tasks_.push_back(std::move(task)); }
  void run(Pool /*pool*/, Work work, WorkDone done) override {
    tasks_.emplace_back(
        [work = std::move(work), done = std::move(done)]() mutable { done(work()); });
  }
  void on_wake(CopyableFunction<void()> /*callback*/) override {}
  void wake_at(MonotonicTime /*monotonic*/) override {}
  void send(net::PeerMessage /*message*/) override {}
  void disk_failed(std::string text) override { deps_.report(Severity::kError, text); }
  void report(Severity severity, std::string text) override { deps_.report(severity, text); }

 private:
  const Deps& deps_;
  std::deque<Task>& tasks_;
};

namespace {

void run_all(std::deque<Task>& tasks) {
  while (!tasks.empty()) {
    Task task = std::move(tasks.front());
    tasks.pop_front();
    task();
  }
}

raft::Survivor survivor_of(const raft::Core& core, GroupIncarnation incarnation) {
  return {.self = core.self(),
          .group = incarnation,
          .hard_state = {.term = core.term(), .vote = core.vote(), .recovery = core.recovery()},
          .last = core.last(),
          .commit = core.commit(),
          .membership = core.membership()};
}

// Gives the empty `state` the contents that `group` has once its whole log is committed.
Result<void> replay_log(DataGroup& group, ShardState& state) {
  constexpr std::size_t kReadBytes = std::size_t{4} << 20;
  Result<void> copied;
  group.state().for_each([&](std::string_view key, std::string_view value) {
    if (copied) copied = state.restore(key, value);
  });
  TRY(copied);
  const storage::RaftLog& log = group.replica().raft_log();
  for (Index applied = group.replica().applied().index; applied < log.last().index;) {
    TRY_ASSIGN(entries, log.read(applied.next(), log.last().index, kReadBytes)->run());
    if (entries.empty()) return fail(Errc::kCorrupt, "entries after the checkpoint are missing");
    for (const Entry& entry : entries) TRY(state.apply(entry));
    applied = entries.back().header.index;
  }
  return {};
}

// Returns the parts of `range` for which `log` has no batch of `shard`.
Result<std::vector<OffsetRange>> holes_in(storage::LogReader& log, ShardKey shard,
                                          OffsetRange range) {
  std::vector<OffsetRange> holes;
  while (range.from < range.to) {
    // No batch matches an empty mask, so this reads only footers, up to the next hole.
    const auto plan =
        log.read_shard(shard, {.from = range.from, .below = range.to, .level_mask = 0});
    static_cast<void>(plan->run());
    const auto& error = plan->error();
    if (!error) break;
    if (!error->missing || !error->offsets) return std::unexpected(error->error);
    holes.push_back({.from = error->offsets->from, .to = error->offsets->to});
    range.from = holes.back().to;
  }
  return holes;
}

// The same for all records of `shard`, including those in its compacted log.
Result<std::vector<OffsetRange>> holes_of(storage::LogReader& log, ShardKey key,
                                          const Shard& shard) {
  std::vector<OffsetRange> holes;
  if (shard.compaction) {
    const CompactedRange& copy = shard.compaction->current;
    TRY_ASSIGN(stored,
               holes_in(log, net::compacted_log_of(key),
                        {.from = copy.stored_at, .to = copy.stored(shard.start, copy.below)}));
    for (const auto& [from, to] : stored) {
      holes.push_back({.from = shard.start + (from - copy.stored_at),
                       .to = shard.start + (to - copy.stored_at)});
    }
  }
  TRY_ASSIGN(dirty, holes_in(log, key, {.from = shard.layout().log_start(), .to = shard.next}));
  holes.insert(holes.end(), dirty.begin(), dirty.end());
  return holes;
}

}  // namespace

OfflineQuorumRecovery::OfflineQuorumRecovery(Deps deps)
    : deps_(std::move(deps)), boot_env_(std::make_unique<InlineEnv>(deps_, tasks_)) {
  host_ = std::make_unique<GroupHost>(
      GroupHostDeps{.root = deps_.root,
                    .bootstrap = {},
                    .make_log = make_segmented_log(deps_.segments),
                    .open_log = open_segmented_log(deps_.segments),
                    .store = deps_.store,
                    .reset_store = deps_.reset_store,
                    .make_env = [this](GroupId) -> std::unique_ptr<Env> {
                      return std::make_unique<InlineEnv>(deps_, tasks_);
                    },
                    .boot_env = *boot_env_,
                    .defaults = {}});
}

OfflineQuorumRecovery::~OfflineQuorumRecovery() = default;

Result<std::unique_ptr<OfflineQuorumRecovery>> OfflineQuorumRecovery::open(Deps deps) {
  // Without this check, opening the host would create a new node here.
  TRY_ASSIGN(exists, deps.root.exists(storage::kIdentityFileName));
  if (!exists) {
    return fail(Errc::kNotFound, fmt::format("{}: not a data directory (the file '{}' is missing)",
                                             deps.root.path(), storage::kIdentityFileName));
  }
  std::unique_ptr<OfflineQuorumRecovery> node(new OfflineQuorumRecovery(std::move(deps)));
  TRY_ASSIGN(report, node->host_->open());
  node->unread_ = std::move(report.unread);
  run_all(node->tasks_);
  return node;
}

std::vector<GroupSurvivor> OfflineQuorumRecovery::survivors() {
  std::vector<GroupSurvivor> all;
  const storage::ClusterId& cluster = host_->identity().cluster;
  for (const Replica* const replica : host_->replicas()) {
    const GroupId group = replica->group();
    all.push_back({.group = group,
                   .survivor = survivor_of(replica->core(), group_incarnation(cluster, group))});
  }
  return all;
}

Result<std::vector<std::string>> OfflineQuorumRecovery::missing_records(GroupId group) {
  std::vector<std::string> missing;
  if (group == kMetaGroup || find(group) == nullptr) return missing;
  DataGroup& data = *host_->router().hosted_group(group)->data();
  ShardState state;
  TRY(replay_log(data, state));
  const auto table = host_->router().table();
  for (const auto& [key, shard] : state.shards()) {
    // The metadata is that of its last checkpoint, so an unknown stream may be compacted too. The
    // other streams can lack only records that were deleted on purpose.
    const net::StreamRoute* const stream = table ? table->find(key.stream) : nullptr;
    const bool may_be_compacted = shard.compaction || stream == nullptr || is_compacted(*stream);
    if (!may_be_compacted || net::is_compacted_log(key)) continue;
    TRY_ASSIGN(holes, holes_of(data.replica().log(), key, shard));
    for (const auto& [from, to] : holes) {
      missing.push_back(fmt::format(
          "offsets {} to {} of {}/{}", from.value(), to.value() - 1,
          stream != nullptr ? stream->name : fmt::format("stream {}", key.stream.value()),
          net::shard_of(key).shard.value()));
    }
  }
  return missing;
}

Replica* OfflineQuorumRecovery::find(GroupId group) {
  const std::vector<Replica*> replicas = host_->replicas();
  const auto found = std::ranges::find(replicas, group, &Replica::group);
  return found == replicas.end() ? nullptr : *found;
}

Result<bool> OfflineQuorumRecovery::recover(const GroupSurvivor& reported,
                                            const raft::RecoveryPlan& plan) {
  Replica* const replica = find(reported.group);
  if (std::ranges::find(unread_, reported.group) != unread_.end()) {
    return fail(Errc::kIo,
                fmt::format("group {} is temporarily unreadable; retry", reported.group.value()));
  }
  if (replica == nullptr) {
    return fail(Errc::kNotFound,
                fmt::format("group {} cannot be opened on this node, so its replica cannot be a "
                            "survivor; remove this node's line from the report",
                            reported.group.value()));
  }
  const raft::Survivor now =
      survivor_of(replica->core(), group_incarnation(host_->identity().cluster, reported.group));
  switch (raft::recovery_step(plan, reported.survivor, now)) {
    case raft::RecoveryStep::kDone:
      return false;
    case raft::RecoveryStep::kChanged:
      return fail(Errc::kInvalidArgument,
                  fmt::format("group {}: the replica on node {} has changed since the report was "
                              "written; stop every survivor and write the report again",
                              reported.group.value(), node().value()));
    case raft::RecoveryStep::kTodo:
      break;
  }
  if (now.self == plan.seed) {
    TRY(append(replica->offline_log(), raft::recovery_entry(plan, now.group)));
  }
  TRY(host_->store_hard_state(reported.group, raft::recovered_hard_state(plan, now)));
  return true;
}

Result<void> OfflineQuorumRecovery::append(storage::Log& log, Entry entry) {
  const std::size_t bytes = entry.payload.size() + kLogEntryOverheadBytes;
  storage::SpaceStatus space = log.housekeeping_space(bytes);
  if (space == storage::SpaceStatus::kPreparing) {
    run_all(tasks_);
    space = log.housekeeping_space(bytes);
  }
  if (space != storage::SpaceStatus::kReady) {
    const auto& error = log.prepare_error();
    return error ? std::unexpected(*error)
                 : fail(Errc::kNoSpace,
                        "no disk space for the recovery entry; free some space and retry");
  }
  entry.header.append_time = std::max(deps_.now.wall, log.position().append_time + Duration(1));
  entry.header.previous_chain = log.position().chain;
  entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
  entry.header.payload_crc = crc32c(entry.payload.bytes());
  log.append(std::span(&entry, 1));
  auto job = log.take_flush();
  TRY(job->run());
  log.complete_flush(std::move(job));
  run_all(tasks_);
  return {};
}

}  // namespace lignum::server
