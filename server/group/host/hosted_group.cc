#include "server/group/host/hosted_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <expected>
#include <functional>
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
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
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
#include "server/state/meta/cluster_map.h"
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

GroupSeat::GroupSeat(storage::LocalReplica replica, SharedParts& shared)
    : id_(replica.group),
      shared_(shared),
      ports_(shared.host.make_ports(replica.group)),
      files_(replica, shared, *ports_),
      members_(std::move(replica.first_members)) {}

GroupSeat::~GroupSeat() = default;

// ---------------------------------------------------------------- boot

Result<OpenedGroup> GroupSeat::open() {
  OpenedGroup opened = files_.open();
  report(opened);
  if (!opened.error) return opened;
  // Nothing is wrong with the group.
  if (opened.error->code() == Errc::kTooManyFiles) return std::unexpected(*opened.error);
  if (const auto lost = files_.sync_error()) return std::unexpected(*lost);
  if (opened.checkpoints) note_members(opened.checkpoints->members());
  shared_.host.boot_ports.report(
      Severity::kError,
      fmt::format("group {} is halted: {}", id_.value(), opened.error->message()));
  return opened;
}

void GroupSeat::report(const OpenedGroup& opened) {
  for (const auto& [severity, text] : opened.remarks) {
    shared_.host.boot_ports.report(severity, fmt::format("group {}: {}", id_.value(), text));
  }
}

Result<void> GroupSeat::seat(OpenedGroup opened) {
  if (!opened.error) {
    take_seat(opened);
    return {};
  }
  damage_ = opened.error->message();
  repair_wanted_ = repair_for(opened);
  if (id_ != kMetaGroup) return {};
  if (!repair_wanted_) {
    return fail(opened.unread() ? Errc::kIo : Errc::kCorrupt,
                fmt::format("the catalogue (group 0) {}, so nothing can be found: {}",
                            opened.unread() ? "cannot be read" : "is damaged", damage_));
  }
  shared_.disk.set_catalogue_away(true);
  return {};
}

// ---------------------------------------------------------------- the group

void GroupSeat::take_seat(OpenedGroup& opened) {
  Group* const before = group_;
  groups_.push_back(make_group(opened));
  group_ = groups_.back().get();
  if (before != nullptr) before->replica().retire();
}

std::unique_ptr<Group> GroupSeat::make_group(OpenedGroup& opened) {
  ReplicaParts parts = replica_parts(opened);
  if (id_ != kMetaGroup) {
    return std::make_unique<DataGroup>(std::move(parts), opened.applied, std::move(opened.shards),
                                       *ports_, shared_.sizes, shared_.router, hooks());
  }
  const OpenDirectory& node = shared_.directory;
  std::vector<GroupId> data_groups;
  for (const storage::LocalReplica& replica : node.replicas) {
    if (replica.group != kMetaGroup) data_groups.push_back(replica.group);
  }
  return std::make_unique<MetaGroup>(
      MetaGroup::Parts{.replica = std::move(parts),
                       .applied = opened.applied,
                       .state = std::move(opened.meta),
                       .identity = node.identity,
                       .data_groups = std::move(data_groups),
                       .defaults = shared_.host.defaults,
                       .replace_after_us = shared_.host.replace_after_us,
                       .cluster_key = shared_.host.cluster_key,
                       .sizes = shared_.sizes,
                       .damaged = [this] { on_damaged(); },
                       .catalogue_changed = [this] { shared_.catalogue_changed(); }},
      *ports_, shared_.router);
}

ReplicaParts GroupSeat::replica_parts(OpenedGroup& opened) {
  const GroupHostParts& host = shared_.host;
  storage::HardStateFile* const hard_state = shared_.directory.hard_state.get();
  raft::Options tuning = host.raft;
  // Another one for every replica in this seat: a reply to the one before must not match.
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
          .tick_us = host.tick_us,
          .snapshot_piece_bytes = host.snapshot_piece_bytes,
          .pace = shared_.pace,
          .disk = shared_.disk,
          .highest_stamp = shared_.highest_stamp,
          .clock_proof_us = host.clock_proof_us,
          .mended = repaired_,
          .scrub = host.scrub};
}

DataGroupHooks GroupSeat::hooks() {
  Router& router = shared_.router;
  return {.leads = [&router] { router.on_meta([](MetaGroup& meta) { meta.reconcile_soon(); }); },
          .damaged = [this] { on_damaged(); },
          .catalogue = {.wanted = [&router,
                                   id = id_] { return wanted_members(router.table().get(), id); },
                        .when_current = [this](Task task) { when_current(std::move(task)); },
                        .stalled =
                            [&router, id = id_](NodeId node) {
                              router.on_meta(
                                  [id, node](MetaGroup& meta) { meta.note_stalled(id, node); });
                            }},
          .understood =
              [&router](std::uint32_t version) {
                const auto table = router.table();
                return check_understood(table ? table->nodes() : std::span<const net::NodeRoute>(),
                                        version);
              },
          .name_of =
              [&router](StreamId stream) {
                const auto table = router.table();
                const net::StreamRoute* const route = table ? table->find(stream) : nullptr;
                return route == nullptr ? fmt::format("stream {}", stream.value()) : route->name;
              },
          .is_deleted =
              [&router](StreamId stream) {
                const auto table = router.table();
                return table && table->is_deleted(stream);
              },
          .consumer_limits = shared_.host.consumer_limits};
}

void GroupSeat::when_current(Task task) const {
  constexpr std::int64_t kPatienceUs = 5'000'000;
  Ports& ports = *ports_;
  shared_.router.on_meta([&ports, task = std::move(task)](MetaGroup& meta) mutable {
    meta.when_current(ports.now().monotonic_us + kPatienceUs,
                      [&ports, task = std::move(task)](const Result<void>& current) mutable {
                        if (current) ports.post(std::move(task));
                      });
  });
}

void GroupSeat::start(Task settled) {
  ports_->post([this, settled = std::move(settled)]() mutable {
    if (group() != nullptr) return group()->start(std::move(settled));
    settled_ = std::move(settled);
  });
}

void GroupSeat::stop(Task stopped) {
  ports_->post([this, stopped = std::move(stopped)]() mutable {
    stopping_ = true;
    if (repairer_) return repairer_->stop(std::move(stopped));
    if (repairing_) {
      stopped_ = std::move(stopped);
    } else if (group() != nullptr && !given_up_) {
      group()->stop(std::move(stopped));
    } else {
      ports_->post(std::move(stopped));
    }
  });
}

void GroupSeat::receive(net::PeerMessage message) {
  ports_->post([this, message = std::move(message)]() mutable {
    // A replica that asks to leave knows the other nodes, not their replicas.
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

void GroupSeat::on_leave_reply(const net::LeaveReply& reply) {
  if (reply.nonce != leave_nonce_) return;
  removed_ = true;
  shared_.removed();
}

void GroupSeat::unreachable(NodeId node) {
  if (group() == nullptr) return;
  ports_->post([this, node] { group()->unreachable(node); });
}

void GroupSeat::gone(NodeId node) {
  if (group() == nullptr) return;
  ports_->post([this, node] { group()->gone(node); });
}

void GroupSeat::ask_to_leave(std::span<const net::NodeRoute> nodes) {
  std::vector<ReplicaId> others;
  for (const net::NodeRoute& node : nodes) {
    if (node.replica.node != self().node && !node.address.empty()) others.push_back(node.replica);
  }
  ports_->post([this, others = std::move(others)] {
    if (!leave_nonce_) {
      // Differs from every earlier one, also across restarts.
      const Now now = ports_->now();
      leave_nonce_ = static_cast<std::uint64_t>(now.wall_us) ^
                     std::rotl(static_cast<std::uint64_t>(now.monotonic_us), 32);
    }
    for (const ReplicaId& other : others) {
      ports_->send(
          {.group = id_,
           .incarnation = files_.incarnation(),
           .body = net::LeaveRequest{.from = self(), .to = other, .nonce = *leave_nonce_}});
    }
  });
}

void GroupSeat::release(Task done) {
  ports_->post([this, done = std::move(done)]() mutable {
    const bool open = !std::exchange(released_, true);
    ports_->on_wake([] {});
    if (open && group() != nullptr) {
      data()->forget_sizes();
      group()->replica().log().stop_preparing();
      group()->replica().retire();
    }
    done();
  });
}

// ---------------------------------------------------------------- repair

bool GroupSeat::may_repair() const {
  const auto other = [this](const ReplicaId& member) { return member != self(); };
  return shared_.host.begin_repair != nullptr &&
         (shared_.met_others || std::ranges::any_of(members_, other));
}

// Others may have joined since the first day, and have what is missing here.
void GroupSeat::note_members(std::vector<ReplicaId> members) {
  if (!members.empty()) members_ = std::move(members);
}

bool GroupSeat::stops() {
  if (!stopped_) return false;
  ports_->post(std::exchange(stopped_, nullptr));
  return true;
}

void GroupSeat::on_damaged() {
  if (id_ == kMetaGroup) shared_.disk.set_catalogue_away(true);
  if (repairing_) return;
  note_members(group()->replica().core().membership().members());
  if (!may_repair()) return;
  // Not from inside of the replica.
  ports_->post([this] { retire_damaged(); });
}

void GroupSeat::retire_damaged() {
  if (repairing_ || stopping_) return;
  repairing_ = true;
  Replica& replica = group()->replica();
  // What is flushed from here on it acknowledges no more.
  flushed_ = replica.log().durable();
  // It answers whoever waits, and lets what is out come back: nobody works on the log any more.
  group()->stop([this, &replica] {
    replica.log().stop_preparing();
    // What was on its way then may have cut the log.
    flushed_ = std::min(flushed_, replica.log().durable());
    if (stops()) return;
    repaired_ = false;
    repair({.after_ticks = pause_after_halt()});
  });
}

std::uint32_t GroupSeat::take_pause() {
  return std::exchange(pause_ticks_, std::min(2 * pause_ticks_, LogRepairer::kReopenTicksMax));
}

// On a full disk a replica may halt as soon as it sits: all of its log is read every time.
std::uint32_t GroupSeat::pause_after_halt() {
  const std::int64_t soon_us = LogRepairer::kReopenTicks * shared_.host.repair_tick_us;
  if (reseated_us_ && ports_->now().monotonic_us < *reseated_us_ + soon_us) return take_pause();
  pause_ticks_ = LogRepairer::kReopenTicks;
  return 0;
}

// What cannot be read refuses nobody here; the start of the group tells of it.
std::uint64_t GroupSeat::recovery() const {
  const auto loaded = shared_.directory.hard_state->load(id_);
  return loaded ? loaded->state.value_or(raft::HardState{}).recovery : 0;
}

std::optional<GroupSeat::Repair> GroupSeat::repair_for(const OpenedGroup& opened) {
  const bool others = may_repair();
  // Reading it again needs nobody else; a catalogue that is alone waits for the next start.
  const bool again = shared_.host.begin_repair != nullptr && id_ != kMetaGroup;
  if (opened.unread() && (others || again)) {
    if (!others || refusals_ < kRefusalsMax) {
      return Repair{.after_ticks = take_pause(), .reopen_only = true};
    }
    refusals_ = 0;
    return Repair{};
  }
  if (!others || !opened.log_damaged()) return std::nullopt;
  const bool repaired = std::exchange(repaired_, false);
  if (!opened.state_from) return Repair{};
  // Where another one's state was of no use to this log the log is made anew. Not at once: another
  // member may have to be found.
  return Repair{.after_ticks = repaired ? LogRepairer::kReopenTicks : 0,
                .state_from = opened.state_from,
                .make_anew = repaired};
}

void GroupSeat::start_repair() {
  if (!repair_wanted_) return;
  ports_->post([this] { repair(*std::exchange(repair_wanted_, std::nullopt)); });
}

void GroupSeat::repair(const Repair& how) {
  repairing_ = true;
  std::function<Result<std::unique_ptr<storage::LogRepair>>()> begin;
  if (!how.reopen_only) begin = [this] { return files_.begin_repair(flushed_); };
  repairer_ = std::make_unique<LogRepairer>(
      LogRepairer::Parts{.group = id_,
                         .incarnation = files_.incarnation(),
                         .self = self(),
                         .recovery = recovery(),
                         .state_from = how.state_from,
                         .make_anew = how.make_anew,
                         .peers = members_,
                         .ports = *ports_,
                         .begin = std::move(begin),
                         .images = [this] { return files_.image_directory(); },
                         .sync_error = [this] { return files_.sync_error(); },
                         .tick_us = shared_.host.repair_tick_us,
                         .piece_bytes = shared_.host.snapshot_piece_bytes,
                         .whole =
                             [this, looked = !how.reopen_only](bool repaired) {
                               looked_ = looked;
                               repaired_ = repaired_ || repaired;
                               // Not from inside of the repairer, which goes.
                               ports_->post([this] { on_repaired(); });
                             }});
  repairer_->start(how.after_ticks);
}

void GroupSeat::on_repaired() {
  repairer_.reset();
  // It was told to stop before, and said that it has.
  if (stopping_ && !stopped_) return;
  if (!stops()) reopen();
}

void GroupSeat::reopen() {
  auto opened = std::make_shared<OpenedGroup>();
  ports_->run(
      Pool::kBackground,
      [this, opened]() -> Result<void> {
        *opened = files_.open();
        return {};
      },
      [this, opened](const Result<void>& outcome) {
        if (stops()) return;
        // The pool is busy.
        if (!outcome) return repair({.after_ticks = LogRepairer::kRoundTicks, .reopen_only = true});
        on_reopened(std::move(*opened));
      });
}

void GroupSeat::on_reopened(OpenedGroup opened) {
  report(opened);
  repairing_ = false;
  if (opened.error) return on_still_damaged(opened, *opened.error);
  // The store was read before; what is wrong with it now concerns all groups and waits for a start.
  if (opened.store_damaged) opened.checkpoints->store_was_replaced();
  reseated_us_ = ports_->now().monotonic_us;
  refusals_ = 0;
  fruitless_ = 0;
  flushed_ = Index();
  ports_->report(Severity::kInfo,
                 fmt::format("group {}: its log is whole; the replica joins again", id_.value()));
  take_seat(opened);
  if (id_ == kMetaGroup) shared_.disk.set_catalogue_away(false);
  group()->start(settled_ ? std::exchange(settled_, nullptr) : Task([] {}));
}

void GroupSeat::on_still_damaged(const OpenedGroup& opened, const Error& why) {
  if (const auto lost = files_.sync_error()) {
    given_up_ = true;
    return ports_->disk_failed(fmt::format("group {}: {}", id_.value(), lost->describe()));
  }
  ports_->report(Severity::kError,
                 fmt::format("group {} is halted: {}", id_.value(), why.message()));
  if (opened.unread()) refusals_ = opened.log_refused() ? refusals_ + 1 : 0;
  // Where two looks at all of it found nothing to repair, another one finds nothing
  // either. One may have come before the damage.
  const bool found = repaired_ || opened.unread() || opened.state_from.has_value() || !looked_;
  fruitless_ = found ? 0 : fruitless_ + 1;
  const auto how = fruitless_ < 2 ? repair_for(opened) : std::nullopt;
  given_up_ = !how;
  if (how) repair(*how);
}

}  // namespace lignum::server
