#include "server/group/host/hosted_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/group.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/group/host/host_context.h"
#include "server/group/membership_reconciler.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/replica/repair/log_repairer.h"
#include "server/replica/replica.h"
#include "storage/log/log_repair.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

namespace {

// True for the messages by which a leader replicates its log to a member.
bool is_replication(const net::PeerMessage& message) {
  const auto* const of_core = std::get_if<raft::Message>(&message.body);
  if (of_core == nullptr) return std::holds_alternative<net::SnapshotOffer>(message.body);
  return std::holds_alternative<raft::AppendEntries>(of_core->body) ||
         std::holds_alternative<raft::Heartbeat>(of_core->body);
}

}  // namespace

HostedGroup::HostedGroup(storage::LocalReplica replica, HostContext& shared)
    : id_(replica.group),
      shared_(shared),
      env_(shared.host.make_env(replica.group)),
      files_(replica, shared, *env_),
      members_(std::move(replica.first_members)) {}

HostedGroup::~HostedGroup() = default;

// ---------------------------------------------------------------- startup

Result<void> HostedGroup::check_opened(const OpenedGroup& opened) {
  report(opened);
  if (!opened.error) return {};
  // This is a resource limit of the process, not a fault of the group.
  if (opened.error->code() == Errc::kTooManyFiles) return std::unexpected(*opened.error);
  if (const auto lost = files_.sync_error()) return std::unexpected(*lost);
  if (opened.checkpoints) note_membership(opened.checkpoints->membership());
  shared_.host.boot_env.report(Severity::kError, fmt::format("group {} is halted: {}", id_.value(),
                                                             opened.error->message()));
  return {};
}

void HostedGroup::report(const OpenedGroup& opened) {
  for (const auto& [severity, text] : opened.warnings) {
    shared_.host.boot_env.report(severity, fmt::format("group {}: {}", id_.value(), text));
  }
}

Result<void> HostedGroup::install(OpenedGroup opened) {
  if (!opened.error) {
    install_group(opened);
    return {};
  }
  corruption_ = opened.error->message();
  repair_wanted_ = repair_for(opened);
  if (id_ != kMetaGroup) return {};
  if (!repair_wanted_) {
    return fail(opened.unread() ? Errc::kIo : Errc::kCorrupt,
                fmt::format("the metadata group (group 0) {}, so this node cannot serve: {}",
                            opened.unread() ? "cannot be read" : "is corrupt", corruption_));
  }
  return {};
}

// ---------------------------------------------------------------- the group

void HostedGroup::install_group(OpenedGroup& opened) {
  Group* const before = group_;
  groups_.push_back(make_group(opened));
  group_ = groups_.back().get();
  if (before != nullptr) before->replica().retire();
}

std::unique_ptr<Group> HostedGroup::make_group(OpenedGroup& opened) {
  ReplicaDeps deps = replica_deps(opened);
  if (id_ != kMetaGroup) {
    return std::make_unique<DataGroup>(std::move(deps), opened.applied, std::move(opened.shards),
                                       *env_, shared_.sizes, shared_.disk_limit, shared_.router,
                                       shared_.resources, hooks());
  }
  const OpenDirectory& node = shared_.directory;
  std::vector<GroupId> data_groups;
  for (const storage::LocalReplica& replica : node.replicas) {
    if (replica.group != kMetaGroup) data_groups.push_back(replica.group);
  }
  return std::make_unique<MetaGroup>(
      MetaGroup::Deps{.replica = std::move(deps),
                      .applied = opened.applied,
                      .state = std::move(opened.meta),
                      .identity = node.identity,
                      .data_groups = std::move(data_groups),
                      .founders = shared_.host.bootstrap.founders,
                      .defaults = shared_.host.defaults,
                      .replace_after = shared_.host.replace_after,
                      .cluster_key = shared_.host.cluster_key,
                      .sizes = shared_.sizes,
                      .metadata = shared_.metadata,
                      .on_corruption = [this] { on_corrupt(); },
                      .metadata_changed = [this] { shared_.metadata_changed(); }},
      *env_, shared_.router);
}

ReplicaDeps HostedGroup::replica_deps(OpenedGroup& opened) {
  const GroupHostDeps& host = shared_.host;
  storage::HardStateFile* const hard_state = shared_.directory.hard_state.get();
  raft::Options tuning = host.raft;
  // Each successive replica gets a new seed, so that a reply to its predecessor cannot match.
  tuning.seed = Random(tuning.seed, fmt::format("{}/{}/{}", self().incarnation.value(), id_.value(),
                                                groups_.size() + 1))
                    .next();
  return {.group = id_,
          .boot = std::move(opened.boot),
          .log = std::move(opened.log),
          .save_hard_state =
              [hard_state, group = id_](const raft::HardState& state) {
                return hard_state->store(group, state);
              },
          .checkpoints = std::move(opened.checkpoints),
          .raft = tuning,
          .tick = host.tick,
          .snapshot_chunk_bytes = host.snapshot_chunk_bytes,
          .pace = shared_.pace,
          .disk = shared_.disk,
          .fitness = shared_.router.fitness(),
          .max_append_time = shared_.max_append_time,
          .clock_stability_period = host.clock_stability_period,
          .repaired = repaired_,
          .scrub = host.scrub,
          .feature_level = [&shared = shared_] { return shared.metadata.feature_level(); }};
}

DataGroupHooks HostedGroup::hooks() {
  Router& router = shared_.router;
  return {.leads = [&router] { router.on_meta([](MetaGroup& meta) { meta.reconcile_soon(); }); },
          .on_corruption = [this] { on_corrupt(); },
          .metadata = {.wanted = [&router,
                                  id = id_] { return desired_members(router.table().get(), id); },
                       .when_current = [this](Task task) { when_current(std::move(task)); },
                       .stalled =
                           [&router, id = id_](NodeId node) {
                             router.on_meta(
                                 [id, node](MetaGroup& meta) { meta.note_stalled(id, node); });
                           }},
          .name_of =
              [&router](StreamId stream) {
                const auto table = router.table();
                const net::StreamRoute* const route = table ? table->find(stream) : nullptr;
                return route == nullptr ? fmt::format("stream {}", stream.value()) : route->name;
              },
          .is_purged =
              [&router](StreamId stream) {
                const auto table = router.table();
                return table && table->is_purged(stream);
              },
          .consumer_limits = shared_.host.consumer_limits,
          .purge_interval = shared_.host.purge_interval};
}

void HostedGroup::when_current(Task task) const {
  static constexpr Duration kTimeout = 5 * kSecond;
  Env& env = *env_;
  shared_.router.on_meta([&env, task = std::move(task)](MetaGroup& meta) mutable {
    meta.when_current(env.now().monotonic + kTimeout,
                      [&env, task = std::move(task)](const Result<void>& current) mutable {
                        if (current) env.post(std::move(task));
                      });
  });
}

void HostedGroup::start(Task settled) {
  env_->post([this, settled = std::move(settled)]() mutable {
    if (group() != nullptr) return group()->start(std::move(settled));
    settled_ = std::move(settled);
  });
}

void HostedGroup::stop(Task stopped) {
  env_->post([this, stopped = std::move(stopped)]() mutable {
    stopping_ = true;
    if (repairer_) return repairer_->stop(std::move(stopped));
    if (repairing_) {
      stopped_ = std::move(stopped);
    } else if (group() != nullptr && !abandoned_) {
      group()->stop(std::move(stopped));
    } else {
      env_->post(std::move(stopped));
    }
  });
}

void HostedGroup::receive(net::PeerMessage message) {
  env_->post([this, message = std::move(message)]() mutable {
    // The sender of a LeaveRequest knows the other nodes, but not the ids of their replicas.
    const bool leaves = std::holds_alternative<net::LeaveRequest>(message.body);
    if (removed_ || (!leaves && message.to() != self())) return;
    if (const auto* const reply = std::get_if<net::LeaveReply>(&message.body)) {
      return on_leave_reply(*reply);
    }
    if (is_replication(message)) leave_nonce_.reset();
    if (repairer_) return repairer_->receive(std::move(message));
    if (group() != nullptr) group()->receive(std::move(message));
  });
}

void HostedGroup::on_leave_reply(const net::LeaveReply& reply) {
  if (reply.nonce != leave_nonce_) return;
  removed_ = true;
  shared_.removed();
}

void HostedGroup::unreachable(NodeId node) {
  if (group() == nullptr) return;
  env_->post([this, node] { group()->unreachable(node); });
}

void HostedGroup::gone(NodeId node) {
  if (group() == nullptr) return;
  env_->post([this, node] { group()->gone(node); });
}

void HostedGroup::send_leave_requests(std::span<const net::NodeRoute> nodes) {
  std::vector<ReplicaId> others;
  for (const net::NodeRoute& node : nodes) {
    if (node.replica.node != self().node && !node.address.empty()) others.push_back(node.replica);
  }
  env_->post([this, others = std::move(others)] {
    if (!leave_nonce_) {
      // The nonce differs from every earlier one, even across restarts.
      const Now now = env_->now();
      leave_nonce_ = static_cast<std::uint64_t>(to_micros(now.wall)) ^
                     std::rotl(static_cast<std::uint64_t>(to_micros(now.monotonic)), 32);
    }
    for (const ReplicaId& other : others) {
      env_->send({.group = id_,
                  .incarnation = files_.incarnation(),
                  .body = net::LeaveRequest{.from = self(), .to = other, .nonce = *leave_nonce_}});
    }
  });
}

void HostedGroup::release(Task done) {
  env_->post([this, done = std::move(done)]() mutable {
    const bool open = !std::exchange(released_, true);
    env_->on_wake([] {});
    if (open && group() != nullptr) {
      data()->forget_sizes();
      group()->replica().log_space().stop_preparing();
      group()->replica().retire();
    }
    done();
  });
}

// ---------------------------------------------------------------- repair

bool HostedGroup::may_repair() const {
  const auto other = [this](const ReplicaId& member) { return member != self(); };
  return shared_.host.begin_repair != nullptr &&
         (shared_.has_joined_peers || std::ranges::any_of(members_, other));
}

// Members that joined after the group was created may have the missing entries.
void HostedGroup::note_membership(const raft::Membership& membership) {
  if (membership.voters.empty()) return;
  members_ = membership.members();
  log_recovery_ = membership.recovery;
}

bool HostedGroup::finish_if_stopping() {
  if (!stopped_) return false;
  env_->post(std::exchange(stopped_, nullptr));
  return true;
}

void HostedGroup::on_corrupt() {
  if (repairing_) return;
  note_membership(group()->replica().core().membership());
  if (!may_repair()) return;
  // Post, to avoid re-entering the replica.
  env_->post([this] { retire_corrupt(); });
}

void HostedGroup::retire_corrupt() {
  if (repairing_ || stopping_) return;
  repairing_ = true;
  Replica& replica = group()->replica();
  // The replica does not acknowledge anything that is flushed after this point.
  flushed_ = replica.raft_log().durable();
  // stop() replies to all waiters and awaits running jobs, so the log is unused afterwards.
  group()->stop([this, &replica] {
    replica.log_space().stop_preparing();
    // A flush that was in progress may have truncated the log.
    flushed_ = std::min(flushed_, replica.raft_log().durable());
    if (finish_if_stopping()) return;
    repaired_ = false;
    repair({.after_ticks = pause_after_halt()});
  });
}

std::uint32_t HostedGroup::take_pause() {
  return std::exchange(pause_ticks_, std::min(2 * pause_ticks_, LogRepairer::kReopenTicksMax));
}

// On a full disk a replica may halt as soon as it is installed, and each repair reads the whole
// log.
std::uint32_t HostedGroup::pause_after_halt() {
  const Duration soon = LogRepairer::kReopenTicks * shared_.host.repair_tick;
  if (reinstalled_at_ && env_->now().monotonic < *reinstalled_at_ + soon) return take_pause();
  pause_ticks_ = LogRepairer::kReopenTicks;
  return 0;
}

// Returns 0 if the hard state is unreadable. Opening the group reports that error.
std::uint64_t HostedGroup::recovery() const {
  const auto loaded = shared_.directory.hard_state->load(id_);
  return loaded ? loaded->state.value_or(raft::HardState{}).recovery : 0;
}

std::optional<HostedGroup::Repair> HostedGroup::repair_for(const OpenedGroup& opened) {
  const bool others = may_repair();
  // Reopening needs no other member. A single-member metadata group waits for the next restart.
  const bool again = shared_.host.begin_repair != nullptr && id_ != kMetaGroup;
  if (opened.unread() && (others || again)) {
    if (!others || read_failures_ < kReadFailuresMax) {
      return Repair{.after_ticks = take_pause(), .reopen_only = true};
    }
    read_failures_ = 0;
    return Repair{};
  }
  if (!others || !opened.log_corrupt()) return std::nullopt;
  const bool repaired = std::exchange(repaired_, false);
  if (!opened.state_from) return Repair{};
  // If a fetched state did not fit this log, rebuild the log. Wait first, because another member
  // may have to be found.
  return Repair{.after_ticks = repaired ? LogRepairer::kReopenTicks : 0,
                .state_from = opened.state_from,
                .rebuild_log = repaired};
}

void HostedGroup::start_repair() {
  if (!repair_wanted_) return;
  env_->post([this] { repair(*std::exchange(repair_wanted_, std::nullopt)); });
}

void HostedGroup::repair(const Repair& how) {
  repairing_ = true;
  CopyableFunction<Result<std::unique_ptr<storage::LogRepair>>()> begin;
  if (!how.reopen_only) begin = [this] { return files_.begin_repair(flushed_); };
  repairer_ = std::make_unique<LogRepairer>(
      LogRepairer::Deps{.group = id_,
                        .incarnation = files_.incarnation(),
                        .self = self(),
                        .recovery = recovery(),
                        .log_recovery = log_recovery_,
                        .state_from = how.state_from,
                        .rebuild_log = how.rebuild_log,
                        .peers = members_,
                        .env = *env_,
                        .begin = std::move(begin),
                        .snapshot_files = [this] { return files_.snapshot_file_directory(); },
                        .sync_error = [this] { return files_.sync_error(); },
                        .tick = shared_.host.repair_tick,
                        .chunk_bytes = shared_.host.snapshot_chunk_bytes,
                        .on_complete =
                            [this, scanned = !how.reopen_only](bool repaired) {
                              scanned_ = scanned;
                              repaired_ = repaired_ || repaired;
                              // Post, because on_repaired() destroys the repairer.
                              env_->post([this] { on_repaired(); });
                            }});
  repairer_->start(how.after_ticks);
}

void HostedGroup::on_repaired() {
  repairer_.reset();
  // A stop was requested earlier and has already been reported as complete.
  if (stopping_ && !stopped_) return;
  if (!finish_if_stopping()) reopen();
}

void HostedGroup::reopen() {
  auto opened = std::make_shared<OpenedGroup>();
  env_->run(
      Pool::kBackground,
      [this, opened]() -> Result<void> {
        *opened = files_.open();
        return {};
      },
      [this, opened](const Result<void>& outcome) {
        if (finish_if_stopping()) return;
        // The pool is busy.
        if (!outcome) return repair({.after_ticks = LogRepairer::kRoundTicks, .reopen_only = true});
        on_reopened(std::move(*opened));
      });
}

void HostedGroup::on_reopened(OpenedGroup opened) {
  report(opened);
  repairing_ = false;
  if (opened.error) return on_still_corrupt(opened, *opened.error);
  // The store was readable at startup. New corruption affects all groups and is handled at the next
  // restart.
  if (opened.store_corrupt) opened.checkpoints->store_was_replaced();
  reinstalled_at_ = env_->now().monotonic;
  read_failures_ = 0;
  clean_scans_ = 0;
  flushed_ = Index();
  env_->report(Severity::kInfo,
               fmt::format("group {}: the log is intact; the replica is rejoining", id_.value()));
  install_group(opened);
  group()->start(settled_ ? std::exchange(settled_, nullptr) : Task([] {}));
}

void HostedGroup::on_still_corrupt(const OpenedGroup& opened, const Error& why) {
  if (const auto lost = files_.sync_error()) {
    abandoned_ = true;
    return env_->disk_failed(fmt::format("group {}: {}", id_.value(), lost->describe()));
  }
  env_->report(Severity::kError, fmt::format("group {} is halted: {}", id_.value(), why.message()));
  if (opened.unread()) read_failures_ = opened.log_read_failed() ? read_failures_ + 1 : 0;
  // Give up after two full scans that found nothing to repair. One is not enough, because it may
  // have preceded the corruption.
  const bool found = repaired_ || opened.unread() || opened.state_from.has_value() || !scanned_;
  clean_scans_ = found ? 0 : clean_scans_ + 1;
  const auto repair_kind = clean_scans_ < 2 ? repair_for(opened) : std::nullopt;
  abandoned_ = !repair_kind;
  if (repair_kind) repair(*repair_kind);
}

}  // namespace lignum::server
