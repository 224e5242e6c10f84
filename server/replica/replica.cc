#include "server/replica/replica.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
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
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/base/halted.h"
#include "server/base/pending_counts.h"
#include "server/base/state_machine.h"
#include "server/base/waiters.h"
#include "server/replica/catch_up.h"
#include "server/replica/clocks.h"
#include "server/replica/disk_space_guard.h"
#include "server/replica/disk_watchdog.h"
#include "server/replica/housekeeper.h"
#include "server/replica/leadership.h"
#include "server/replica/log_writer.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/checksums.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log.h"

namespace lignum::server {

// ---------------------------------------------------------------- inputs

void Replica::receive(net::PeerMessage received) {
  if (quiet() || !damage_.empty() || received.incarnation != incarnation_) return;
  hear_time(received);
  if (auto* const message = std::get_if<raft::Message>(&received.body)) {
    room_.receive(std::move(*message));
  } else if (const auto* const entries = std::get_if<net::RepairRequest>(&received.body)) {
    answers_.on_request(*entries);
  } else if (const auto* const image = std::get_if<net::RepairImageRequest>(&received.body)) {
    answers_.on_request(*image);
  } else if (const auto* const leave = std::get_if<net::LeaveRequest>(&received.body)) {
    answer_leave(*leave);
  } else if (auto* const pull = std::get_if<net::SnapshotPull>(&received.body)) {
    sender_.on_pull(std::move(*pull));
  } else {
    receiver_.receive(std::move(received), core_.term(), core_.commit());
  }
}

void Replica::step(raft::Message message) {
  // Of its own leadership, before it may end.
  drain();
  core_.step(std::move(message));
  drain();
  note_left_behind();
  schedule_pump();
}

Result<LogId> Replica::propose(Entry entry) { return propose_at_least(0, std::move(entry)); }

Result<LogId> Replica::propose_at_least(TimeUs time, Entry entry) {
  if (!admitting()) return std::unexpected(refusal());
  const Now now = ports_.now();
  if (const auto step = clock_.observe(now)) leadership_.on_clock_step(*step);
  // Every later stamp is above one that was given, though no entry took it.
  if (core_.transferring()) return fail(Errc::kNotLeader, "the leader hands its group over");
  // Inside of drain(), a change of members may still wait for its stamp (rule F1).
  for (; stamped_ < core_.last().index; stamped_ = stamped_.next()) {
    early_stamps_.push_back(clock_.stamp(now));
  }
  entry.header.append_time = clock_.stamp_at_least(now, time);
  const TimeUs stamp = entry.header.append_time;
  const std::size_t bytes = entry.payload.size() + kLogEntryWeight;
  auto id = core_.propose(std::move(entry));
  if (id) {
    last_proposed_ = stamp;
    stamped_ = id->index;
    room_.on_proposed(bytes);
    schedule_pump();
  }
  return id;
}

TimeUs Replica::last_stamp() const {
  const bool in_flight = core_.last().index > applied_.id.index;
  return in_flight ? std::max(last_proposed_, applied_.append_time) : applied_.append_time;
}

Result<void> Replica::wait_for(LogId id, std::int64_t deadline_monotonic_us,
                               Waiters::Callback callback) {
  if (waiters_.full()) return fail(Errc::kOverloaded, "too many appends wait in this group");
  waiters_.add(id, deadline_monotonic_us, std::move(callback));
  wake_by(deadline_monotonic_us);
  return {};
}

void Replica::confirm_read(std::int64_t deadline_monotonic_us, ReadWaiters::Callback callback) {
  if (stopping_ || !damage_.empty()) return callback(std::unexpected(refusal()));
  if (reads_.full() || buggify(Buggify::kServerReadsFull)) {
    return callback(fail(Errc::kOverloaded, "too many reads wait; retry"));
  }
  const auto id = core_.read_index();
  if (!id) return callback(std::unexpected(id.error()));
  reads_.add(*id, deadline_monotonic_us, std::move(callback));
  wake_by(deadline_monotonic_us);
  schedule_pump();
}

void Replica::on_snapshot_ready(const net::SnapshotOffer& offer) {
  step({.from = offer.from,
        .to = core_.self(),
        .recovery = offer.recovery,
        .body = raft::InstallSnapshot{
            .term = offer.term, .session = offer.session, .snapshot = offer.snapshot}});
}

// ---------------------------------------------------------------- the order of durability

void Replica::schedule_pump() {
  if (pump_posted_) return;
  pump_posted_ = true;
  ports_.post([this, alive = lifetime_.flag()] {
    if (!*alive) return;
    pump_posted_ = false;
    pump();
  });
}

void Replica::pump() {
  drain();
  // Before applying, so that the disk works while the lane hashes and answers.
  if (!buggify(Buggify::kServerLateLaunch)) writer_.launch();
  apply_committed();
  writer_.launch();
  count_time();
  continue_hand_over();
  advance_stop();
}

void Replica::drain() {
  // What is supplied from memory comes back here; the loop below takes it up.
  if (draining_) return;
  draining_ = true;
  while (core_.has_output()) {
    core_.take_output(output_);
    // A halted replica makes no promises any more.
    if (damage_.empty()) execute(output_);
  }
  room_.on_staged();
  draining_ = false;
}

// The order of durability: raft/output.h.
void Replica::execute(raft::Output& output) {
  if (output.divergence) {
    return halt(
        fmt::format("entry {} is committed here, and the leader of term {} has another one "
                    "there: the logs of this group have diverged",
                    output.divergence->value(), core_.term().value()));
  }
  if (output.role_change) on_role_change(*output.role_change);
  if (output.persist) stage(std::move(*output.persist));
  if (!damage_.empty()) return;
  for (const raft::Fetch& fetch : output.fetch) catch_up_.fetch(fetch);
  for (const raft::SendSnapshot& each : output.send_snapshot) {
    if (buggify(Buggify::kServerFreshImage)) upkeep_.checkpoint();
    sender_.want(each);
  }
  for (raft::Message& message : output.send_now) send_or_keep(std::move(message));
  for (const raft::ReadReady& read : output.reads) reads_.answer(read, applied_.id.index);
}

void Replica::stage(raft::PersistOp operation) {
  if (operation.restore) {
    receiver_.accept(operation.restore->id);
    upkeep_.hold();
  }
  for (Entry& entry : operation.append) {
    // The core knows no clock: its own no-op, for one, comes without a stamp.
    TimeUs& stamp = entry.header.append_time;
    const bool own = led_ == entry.header.term;
    if (own && stamp == 0 && !early_stamps_.empty()) {
      stamp = early_stamps_.front();
      early_stamps_.erase(early_stamps_.begin());
    }
    if (own && stamp == 0) stamp = clock_.stamp(ports_.now());
    if (own) stamped_ = std::max(stamped_, entry.header.index);
    if (own && entry.header.kind == EntryKind::kMembership) {
      entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
      entry.header.payload_crc = crc32c(entry.payload.bytes());
    }
    // Whoever leads next stamps above everything that was here (rule F1).
    clock_.inherit(stamp);
  }
  writer_.stage(std::move(operation), led_);
}

void Replica::send(raft::Message message) {
  net::PeerMessage sent{.group = group_, .incarnation = incarnation_, .body = std::move(message)};
  tell_time(sent);
  ports_.send(std::move(sent));
}

void Replica::send_or_keep(raft::Message message) {
  const auto* const append = std::get_if<raft::AppendEntries>(&message.body);
  // Every node waits for the commits of the catalogue.
  if (append == nullptr || group_ == kMetaGroup) return send(std::move(message));
  const auto kept = std::ranges::find(news_, message.to, &raft::Message::to);
  if (!append->entries.empty()) {
    if (kept != news_.end()) news_.erase(kept);
    send(std::move(message));
  } else if (kept != news_.end()) {
    *kept = std::move(message);
  } else {
    if (news_.empty()) news_at_ = ports_.now().monotonic_us + kNewsDelayUs;
    news_.push_back(std::move(message));
    wake_by(news_at_);
  }
}

std::optional<std::int64_t> Replica::send_news(const Now& now) {
  if (quiet() || !damage_.empty()) news_.clear();
  if (news_.empty()) return std::nullopt;
  if (now.monotonic_us < news_at_) return news_at_;
  for (raft::Message& message : std::exchange(news_, {})) send(std::move(message));
  return std::nullopt;
}

void Replica::tell_time(net::PeerMessage& message) const {
  message.highest_stamp = highest_stamp_.get();
  const Now now = ports_.now();
  const bool leads = core_.role() == raft::Role::kLeader;
  if (leads && confirmed_clock_.unbroken()) message.confirmed_us = confirmed_clock_.at(now);
  message.wall_ahead_us = confirmed_clock_.wall_ahead(now);
}

void Replica::hear_time(const net::PeerMessage& message) {
  highest_stamp_.raise(message.highest_stamp);
  const auto* const sent = std::get_if<raft::Message>(&message.body);
  if (sent == nullptr) return;
  const Now now = ports_.now();
  confirmed_clock_.hear(sent->from, message.wall_ahead_us, now);
  const Term term = raft::term_of(*sent);
  const bool of_leader = std::holds_alternative<raft::AppendEntries>(sent->body) ||
                         std::holds_alternative<raft::Heartbeat>(sent->body);
  if (of_leader && term >= core_.term()) confirmed_clock_.follow(term, message.confirmed_us, now);
}

void Replica::supply(const raft::Fetch& fetch, Result<std::vector<Entry>> entries) {
  if (!damage_.empty()) return;
  // From memory it comes while draining.
  const bool read = !draining_;
  if (read) leadership_.on_disk_answer(DiskWait::kRead);
  if (entries) {
    core_.supply(fetch, std::move(*entries));
  } else if (entries.error().code() == Errc::kTrimmed) {
    core_.supply_failed(fetch);
  } else {
    return halt_unreadable(entries.error());
  }
  drain();
}

void Replica::on_staged(const Entry& entry, const Hash128& chain) { recent_.append(entry, chain); }

void Replica::on_truncated(Index last_kept) { recent_.truncate_after(last_kept); }

void Replica::on_persisted(raft::PersistOp operation) {
  if (!damage_.empty()) return;
  for (raft::Message& message : operation.send_after_persist) send(std::move(message));
  core_.on_persisted(operation.token);
  core_.reuse(std::move(operation));
  drain();
}

void Replica::on_flushed() {
  leadership_.on_disk_answer(DiskWait::kFlush);
  catch_up_.retry();
  pump();
}

void Replica::on_role_change(const raft::RoleChange& change) {
  owner_.on_leader(change.leader);
  leadership_.on_role_change(change);
  const bool leads = change.role == raft::Role::kLeader;
  if (leads && led_ == change.term) return;
  if (admitting_) {
    admitting_ = false;
    owner_.on_leadership_lost();
  }
  sender_.clear();
  confirmed_clock_.forget_others();
  if (!leads) return;
  led_ = change.term;
  stamped_ = Index();
  early_stamps_.clear();
  clock_.forget_seen();
}

// ---------------------------------------------------------------- applying

void Replica::apply_committed() {
  // What follows a snapshot is applied to its state.
  if (receiver_.installing()) return;
  const Index target = std::min(core_.commit(), core_.durable());
  while (applied_.id.index < target && damage_.empty()) {
    const Index next = applied_.id.index.next();
    const RecentEntries::Item* const found = recent_.find(next);
    if (found == nullptr) {
      const Index until =
          recent_.empty() ? target : std::min(target, Index(recent_.first().value() - 1));
      if (!replay(until)) return;
      continue;
    }
    const RecentEntries::Item item = *found;
    if (!apply_one(item.entry, item.chain)) return;
  }
  const bool none = alone() || buggify(Buggify::kServerRecentForgotten);
  recent_.release(applied_.id.index, none ? 0 : kRecentBytes);
  const auto own_no_op = core_.leadership_start();
  const bool opened =
      own_no_op && applied_.id.index >= *own_no_op;
  if (!admitting_ && opened && damage_.empty()) {
    admitting_ = true;
    owner_.on_admitting();
  }
  upkeep_.checkpoint_if_due();
}

bool Replica::apply_one(const Entry& entry, const Hash128& chain) {
  const Result<void> outcome = machine_.apply(entry);
  if (!outcome) {
    halt(fmt::format("entry {} contradicts the state: {}", entry.header.index.value(),
                     outcome.error().message()));
    return false;
  }
  applied_ = {.id = entry.header.id(), .append_time = entry.header.append_time, .chain = chain};
  upkeep_.applied(entry.payload.size() + kLogEntryWeight);
  owner_.on_applied(entry);
  waiters_.applied(applied_.id);
  reads_.applied(applied_.id.index);
  return true;
}

bool Replica::replay(Index to) {
  while (applied_.id.index < to) {
    auto plan = log_->read(applied_.id.index.next(), to, kReplayBytes);
    auto entries = plan->run();
    if (!entries && is_shortage(entries.error())) {
      apply_waits_ = true;
      wake_by(ports_.now().monotonic_us + tick_us_);
      return false;
    }
    if (!entries) {
      halt_unreadable(entries.error());
      return false;
    }
    CHECK(!entries->empty());
    for (const Entry& entry : *entries) {
      CHECK(entry.header.index == applied_.id.index.next());
      if (!apply_one(entry, storage::chain_after(entry.header))) return false;
    }
  }
  return true;
}

void Replica::on_restored() {
  // Also of a replica that has halted: what its writer held comes behind the snapshot.
  recent_.clear();
  // What was applied is older than the log by now: stop() makes no checkpoint of it for as long as
  // something is being installed.
  if (!damage_.empty()) return;
  const auto installed = receiver_.finish(machine_);
  if (!installed) {
    return halt(fmt::format("the state that came with a snapshot cannot be read: {}",
                            installed.error().message()));
  }
  applied_ = *installed;
  clock_.inherit(applied_.append_time);
  upkeep_.restored();
  ports_.report(Severity::kInfo, fmt::format("group {}: the snapshot up to entry {} is installed",
                                             group_.value(), applied_.id.index.value()));
  // First: whoever has waited looks at what the owner makes of the new state.
  owner_.on_restored();
  waiters_.passed(applied_.id.index);
  reads_.applied(applied_.id.index);
  upkeep_.checkpoint();
}

namespace {

// More than any encoded membership takes.
constexpr std::size_t kMembershipBytes = std::size_t{8} << 10;
constexpr std::int64_t kLeavePatienceUs = 5'000'000;

}  // namespace

// ---------------------------------------------------------------- start

Replica::Replica(ReplicaParts parts, AppliedMark applied, StateMachine& machine, Ports& ports,
                 ReplicaOwner& owner)
    : group_(parts.group),
      incarnation_(parts.boot.group),
      tick_us_(parts.tick_us),
      ports_(ports),
      owner_(owner),
      machine_(machine, parts.boot.configs.front()),
      log_(std::move(parts.log)),
      core_(parts.raft, std::move(parts.boot)),
      highest_stamp_(parts.highest_stamp),
      clock_(std::max(log_->last_append_time(), applied.append_time), highest_stamp_),
      confirmed_clock_(parts.clock_proof_us, ports_.now()),
      applied_(applied),
      writer_({.group = group_,
               .log = *log_,
               .ports = ports_,
               .save_hard_state = std::move(parts.save_hard_state)},
              *this),
      catch_up_(ports_, *log_, recent_,
                [this](const raft::Fetch& fetch, Result<std::vector<Entry>> entries) {
                  supply(fetch, std::move(entries));
                }),
      upkeep_({.group = group_,
               .ports = ports_,
               .log = *log_,
               .machine = machine_,
               .applied = applied_,
               .checkpoints = std::move(parts.checkpoints),
               .pinned = [this] { return sender_.pinned(); },
               .ended = [this] { on_upkeep_ended(); }}),
      room_({.group = group_, .ports = ports_, .log = *log_, .upkeep = upkeep_}, *this),
      leadership_({.group = group_,
                   .tick_us = tick_us_,
                   .ports = ports_,
                   .core = core_,
                   .disk = parts.disk},
                  *this),
      sender_({.group = group_,
               .incarnation = incarnation_,
               .ports = ports_,
               .log = *log_,
               .checkpoints = upkeep_.checkpoints(),
               .piece_bytes = parts.snapshot_piece_bytes,
               .pace = parts.pace,
               .need_image = [this] { upkeep_.make_image(); },
               .failed =
                   [this](const raft::SendSnapshot& request) {
                     core_.on_snapshot_sent(request, std::nullopt);
                   },
               .damaged = [this](const Error& error) { halt_unreadable(error); }}),
      receiver_({.group = group_,
                 .incarnation = incarnation_,
                 .ports = ports_,
                 .log = *log_,
                 .checkpoints = upkeep_.checkpoints(),
                 .ready = [this](const net::SnapshotOffer& offer) { on_snapshot_ready(offer); }}),
      answers_({.group = group_,
                .incarnation = incarnation_,
                .ports = ports_,
                .log = *log_,
                .images = upkeep_.checkpoints().images(),
                .core = core_,
                .piece_bytes = parts.snapshot_piece_bytes,
                .confirm =
                    [this](ReadWaiters::Callback callback) {
                      confirm_read(ports_.now().monotonic_us + kRepairConfirmUs,
                                   std::move(callback));
                    },
                .damaged = [this](const Error& error) { halt_unreadable(error); },
                .need_image =
                    [this](Index least) {
                      const bool serves = !quiet() && damage_.empty();
                      if (serves && applied_.id.index >= least) upkeep_.make_image();
                    }}),
      scrubber_({.ports = ports_,
                 .log = *log_,
                 .pace = parts.scrub,
                 .damaged = [this](const Error& error) { halt_unreadable(error); }}),
      mended_(parts.mended) {
  CHECK(applied_.id.index <= log_->last().index);
  log_->on_preparation([this] {
    if (!log_->prepare_error() || !names_lost()) room_.on_preparation();
  });
  ports_.on_wake([this, alive = lifetime_.flag()] {
    if (*alive) on_timer();
  });
}

void Replica::start() {
  started_ = true;
  note_left_behind();
  if (alone()) core_.tick();
  pump();
}

// ---------------------------------------------------------------- time

void Replica::wake_by(std::int64_t monotonic_us) {
  if (armed_for_ && *armed_for_ <= monotonic_us) return;
  armed_for_ = monotonic_us;
  ports_.wake_at(monotonic_us);
}

void Replica::count_time() {
  if (tick_at_ || !ticks()) return;
  tick_at_ = next_tick(ports_.now().monotonic_us);
  wake_by(*tick_at_);
}

void Replica::on_timer() {
  const Now now = ports_.now();
  armed_for_.reset();
  if (names_lost()) return;
  waiters_.expire(now.monotonic_us);
  reads_.expire(now.monotonic_us);
  if (tick_at_ && *tick_at_ <= now.monotonic_us) tick(now.monotonic_us);
  room_.receive_waiting();
  if (std::exchange(apply_waits_, false)) schedule_pump();
  const auto writer_wants = writer_.on_timer(now);
  if (upkeep_.behind(EntryUse::kTakesSpace) && !stopping_) wake_by(upkeep_.urge());
  const auto preparation_wants =
      stopping_ || halted() ? std::nullopt : room_.retry_preparation(now);
  const auto news_wants = send_news(now);
  const auto owner_wants = owner_.on_timer(now);
  const auto successor_wants = leadership_.on_timer(now);
  for (const auto& deadline :
       {waiters_.earliest_deadline(), reads_.earliest_deadline(), tick_at_, writer_wants,
        preparation_wants, news_wants, owner_wants, successor_wants}) {
    if (deadline) wake_by(*deadline);
  }
  if (room_.waiting()) wake_by(now.monotonic_us + LogRoom::kIncomingPollUs);
}

std::int64_t Replica::next_tick(std::int64_t now) const {
  // Nodes on one machine have the same clock. They would campaign at the same moment.
  const std::int64_t phase = core_.self().node.value() * tick_us_ / 3 % tick_us_;
  return ((now - phase) / tick_us_ + 1) * tick_us_ + phase;
}

void Replica::tick(std::int64_t now) {
  tick_at_.reset();
  if (!ticks()) return;
  // One, however late the timer was: time in which this process stood still is nobody's fault.
  tick_at_ = next_tick(now);
  drain();
  leadership_.watch_disk();
  // Whoever was being sent something is no member any more.
  if (leads_alone()) return sender_.clear();
  core_.tick();
  sender_.tick(core_);
  receiver_.tick(core_.commit());
  catch_up_.retry();
  drain();
  answers_.tick();
  scrubber_.tick(now);
  schedule_pump();
}

Leadership::DiskWork Replica::disk_work() const {
  return {.flush = writer_.flushing() && !writer_.restoring(),
          .entries = catch_up_.reading(),
          .snapshot = sender_.reading(),
          .snapshot_reads = sender_.reads_done(),
          .room = room_.missed(),
          .restore = receiver_.installing() || receiver_.receiving()};
}

// ---------------------------------------------------------------- members

Result<LogId> Replica::change_membership(std::span<const raft::MemberChange> changes) {
  if (!admitting()) return std::unexpected(refusal());
  if (room(kMembershipBytes, EntryUse::kGivesSpaceBack) != storage::Room::kReady) {
    return fail(Errc::kUnavailable, "the log has no room for a change of members; retry");
  }
  auto id = core_.change_membership(changes);
  if (id) {
    drain();
    schedule_pump();
  }
  return id;
}

Result<void> Replica::transfer_leadership(ReplicaId to) {
  if (!admitting()) return std::unexpected(refusal());
  TRY(core_.transfer_leadership(to));
  schedule_pump();
  return {};
}

std::optional<NodeId> Replica::other_leader() const {
  const auto leader = core_.leader();
  if (!leader || *leader == core_.self()) return std::nullopt;
  return leader->node;
}

void Replica::answer_leave(const net::LeaveRequest& request) {
  const auto answer = [this, request](const Result<void>& current) {
    const raft::Membership& committed = machine_.config().membership;
    if (!current || committed.joint() || committed.contains(request.from)) return;
    if (core_.membership().contains(request.from)) return;
    ports_.send({.group = group_,
                 .incarnation = incarnation_,
                 .body = net::LeaveReply{
                     .from = core_.self(), .to = request.from, .nonce = request.nonce}});
  };
  if (admitting()) confirm_read(ports_.now().monotonic_us + kLeavePatienceUs, answer);
}

void Replica::unreachable(NodeId node) {
  if (quiet() || !damage_.empty()) return;
  for (const ReplicaId& member : core_.membership().members()) {
    if (member.node == node) core_.on_unreachable(member);
  }
  schedule_pump();
}

void Replica::gone(NodeId node) {
  if (!quiet() && damage_.empty()) leadership_.on_gone(node);
}

// ---------------------------------------------------------------- trouble

namespace {

// The nodes that an election needs. Empty unless the group has several voters.
std::string quorum_text(const raft::Membership& members) {
  if (members.voters.size() < 2) return {};
  std::vector<std::uint32_t> nodes;
  nodes.reserve(members.voters.size());
  for (const ReplicaId& voter : members.voters) nodes.push_back(voter.node.value());
  return fmt::format("; an election needs {} of the nodes {}", nodes.size() / 2 + 1,
                     fmt::join(nodes, ", "));
}

}  // namespace

Error Replica::refusal() const {
  if (!damage_.empty()) {
    return halted_error({.node = core_.self().node,
                         .group = group_,
                         .damage = damage_,
                         .alone = alone(),
                         .readable = true});
  }
  if (stopping_) return {Errc::kShuttingDown, "the node is shutting down"};
  if (core_.left_behind()) return {Errc::kNotLeader, left_behind_text()};
  const auto leader = core_.leader();
  if (!leader) {
    return {Errc::kNotLeader, fmt::format("group {} has no leader yet{}", group_.value(),
                                          quorum_text(core_.membership()))};
  }
  if (*leader != core_.self()) {
    return {Errc::kNotLeader,
            fmt::format("node {} leads group {}", leader->node.value(), group_.value())};
  }
  return {Errc::kNotLeader,
          fmt::format("this node leads group {} and is not ready yet", group_.value())};
}

std::string Replica::left_behind_text() const {
  if (!core_.knows_recovery()) {
    return fmt::format(
        "group {}: this replica's part of recovery {} from a lost quorum is done, and it has heard "
        "of "
        "nobody whose log has that recovery: it takes no part until it does; the recovery may have "
        "been broken off: docs/operating/lost-quorum.md",
        group_.value(), core_.recovery());
  }
  return fmt::format(
      "group {} was recovered from a lost quorum (recovery {}) and the log of this "
      "replica is from before that: it takes no part until the group's leader "
      "brings it up; where it is no member any more it has to be wiped: "
      "docs/operating/lost-quorum.md",
      group_.value(), core_.recovery());
}

void Replica::note_left_behind() {
  // (A replica that is new to the group has nothing to be left behind with.)
  std::optional<bool> now;
  if (core_.left_behind() && !core_.membership().voters.empty()) now = core_.knows_recovery();
  const auto told = std::exchange(told_left_behind_, now);
  if (now && now != told) ports_.report(Severity::kWarn, left_behind_text());
}

ReplicaStatus Replica::status() const {
  const auto stall = upkeep_.stall();
  const auto& trouble = stall ? stall : log_->prepare_error();
  return {.role = core_.role(),
          .term = core_.term(),
          .leader = core_.leader(),
          .members = core_.membership(),
          .commit = core_.commit(),
          .applied = applied_.id.index,
          .durable = core_.durable(),
          .log_first = log_->first_index(),
          .log_last = log_->last().index,
          .received = receiver_.received(),
          .usage = log_->usage(),
          .damage = damage_,
          .trouble = core_.left_behind()   ? left_behind_text()
                     : trouble             ? trouble->describe()
                     : leadership_.stuck() ? leadership_.stuck_text()
                                           : std::string()};
}

bool Replica::names_lost() {
  auto error = log_->sync_error();
  if (!error) error = upkeep_.checkpoints().images().sync_error();
  if (!error) return false;
  ports_.disk_failed(fmt::format("group {}: {}", group_.value(), error->describe()));
  if (damage_.empty()) on_disk_failed();
  return true;
}

void Replica::on_divergence(std::string what) { halt(std::move(what)); }

void Replica::on_disk_failed() { halt("a write or sync of live data failed"); }

void Replica::halt_unreadable(const Error& error) {
  if (!damage_.empty()) return;
  log_damaged_ = true;
  halt(error.message());
}

void Replica::on_unreadable(const Error& error) {
  if (names_lost()) return;
  halt_unreadable(error);
  // It may have halted before, and waited for the writer.
  advance_stop();
}

void Replica::halt(std::string why) {
  if (!damage_.empty()) return;
  damage_ = std::move(why);
  ports_.report(Severity::kError, fmt::format("group {} halts: {}", group_.value(), damage_));
  core_.on_damaged(applied_.id.index.next());
  leadership_.forget_disk();
  room_.drop_waiting();
  sender_.clear();
  receiver_.stop();
  // What was applied is sound where only the log is not: the checkpoint of stop() spares the repair
  // what lies below it.
  if (log_damaged_ && !alone()) {
    upkeep_.stop();
  } else {
    upkeep_.halt();
  }
  if (std::exchange(admitting_, false)) owner_.on_leadership_lost();
  waiters_.fail_all();
  reads_.fail_all(refusal());
  owner_.on_halted();
  continue_hand_over();
  advance_stop();
}

// ---------------------------------------------------------------- the end

void Replica::stop(Task done) {
  CHECK(!stopping_);
  stopping_ = true;
  stopped_ = std::move(done);
  if (damage_.empty()) leadership_.begin_hand_over();
  if (!leadership_.handing_over()) return go_quiet();
  continue_hand_over();
  pump();
}

// The group is given away when another leader is known, and what was asked for here is decided.
void Replica::continue_hand_over() {
  if (!leadership_.handing_over()) return;
  const bool given = other_leader().has_value() && waiters_.empty();
  if (given || !damage_.empty()) leadership_.end_hand_over();
  leadership_.continue_hand_over();
  if (!leadership_.handing_over()) go_quiet();
}

void Replica::go_quiet() {
  room_.drop_waiting();
  sender_.clear();
  receiver_.stop();
  upkeep_.stop();
  pump();
}

void Replica::on_upkeep_ended() {
  if (upkeep_.behind(EntryUse::kTakesSpace)) leadership_.on_disk_answer(DiskWait::kRoom);
  const Index before_first(log_->first_index().value() - 1);
  if (before_first > core_.base().index && damage_.empty()) {
    if (const auto base = log_->id_at(before_first)) core_.on_compacted(*base);
  }
  if (!names_lost()) writer_.retry();
  advance_stop();
}

void Replica::advance_stop() {
  if (!quiet() || !stopped_ || writer_.flushing() || upkeep_.busy() || pump_posted_) return;
  const bool sound = damage_.empty();
  // It waited for the upkeep that was out.
  if (sound && receiver_.installing()) return;
  const bool state_sound = sound || (log_damaged_ && !alone() && !receiver_.installing());
  if (state_sound && !upkeep_.failed() &&
      applied_.id.index > upkeep_.checkpoints().durable_checkpoint()) {
    upkeep_.checkpoint();
    return;
  }
  if (sound && writer_.write_marker()) return;
  waiters_.fail_all();
  reads_.fail_all(refusal());
  // The owner may now close, repair or delete the files, so no further checkpoint may start.
  upkeep_.halt();
  ports_.post(std::exchange(stopped_, nullptr));
}

void Replica::retire() {
  CHECK(!upkeep_.busy());
  log_.reset();
  machine_.reset();
}

OpenWork Replica::open_work() const {
  const raft::CoreLoad load = core_.load();
  return {.entries_awaited = waiters_.size(),
          .reads_unconfirmed = reads_.size() + load.reads,
          .incoming_bytes = room_.incoming_bytes(),
          .uncommitted_bytes = load.uncommitted_bytes + room_.unstaged_bytes(),
          .unanswered_bytes = load.inflight_bytes};
}

}  // namespace lignum::server
