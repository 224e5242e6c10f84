#include "server/replica/replica.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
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
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/ports.h"
#include "server/base/state_machine.h"
#include "server/base/waiters.h"
#include "server/replica/catch_up.h"
#include "server/replica/clocks.h"
#include "server/replica/disk_watch.h"
#include "server/replica/log_writer.h"
#include "server/replica/upkeep.h"
#include "server/snapshot/checkpoints.h"
#include "storage/format/checksums.h"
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

}  // namespace lignum::server
