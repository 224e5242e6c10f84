#include "server/replica/replica.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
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

#include "net/peer/fitness_report.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/base/halted_error.h"
#include "server/base/pending_request_counts.h"
#include "server/base/state_machine.h"
#include "server/base/waiters.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/catch_up_reader.h"
#include "server/replica/disk_space_guard.h"
#include "server/replica/disk_watchdog.h"
#include "server/replica/housekeeper.h"
#include "server/replica/leadership.h"
#include "server/replica/log_writer.h"
#include "server/replica/node_fitness.h"  // IWYU pragma: keep
#include "server/replica/snapshot/checkpoints.h"
#include "server/replica/snapshot/snapshot_receiver.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"
#include "storage/io/reactor_reads.h"
#include "storage/log/log_space.h"

namespace lignum::server {

// ---------------------------------------------------------------- inputs

void Replica::receive(net::PeerMessage received) {
  // An earlier group with the same ID has unrelated terms and indexes, which the core cannot tell
  // from this group's.
  if (quiet() || !corruption_.empty() || received.incarnation != incarnation_) return;
  observe_time(received);
  if (auto* const message = std::get_if<raft::Message>(&received.body)) {
    follower_space_.observe(message->from, received.space_left);
    space_guard_.receive(std::move(*message));
  } else if (const auto* const entries = std::get_if<net::RepairRequest>(&received.body)) {
    repair_source_.on_request(*entries);
  } else if (const auto* const snapshot_file =
                 std::get_if<net::RepairSnapshotFileRequest>(&received.body)) {
    repair_source_.on_request(*snapshot_file);
  } else if (const auto* const leave = std::get_if<net::LeaveRequest>(&received.body)) {
    on_leave_request(*leave);
  } else if (auto* const pull = std::get_if<net::SnapshotPull>(&received.body)) {
    sender_.on_pull(std::move(*pull));
  } else {
    // A leader from before a quorum recovery may have trims that the recovered group lacks. The
    // core would reject its snapshot, but only after make_room() has freed those records.
    const auto* const offer = std::get_if<net::SnapshotOffer>(&received.body);
    if (offer != nullptr && offer->recovery < core_.recovery()) return;
    receiver_.receive(std::move(received), core_.term(), core_.commit());
  }
}

void Replica::step(raft::Message message) {
  // Execute the outputs of the current leadership first, because this message may end it.
  drain();
  core_.step(std::move(message));
  drain();
  note_left_behind();
  schedule_pump();
}

storage::SpaceStatus Replica::space(std::size_t bytes, EntryUse use) {
  follower_refusal_.reset();
  if (use == EntryUse::kTakesSpace && space_guard_.is_claimed())
    return storage::SpaceStatus::kNoSpace;
  const storage::SpaceStatus own_space = space_guard_.space(bytes, use);
  if (own_space != storage::SpaceStatus::kReady || use == EntryUse::kFreesSpace) return own_space;
  follower_refusal_ = follower_space_.refusal(bytes + kLogEntryOverheadBytes);
  if (follower_refusal_) return storage::SpaceStatus::kNoSpace;
  const bool waits = follower_space_.awaits_probe(bytes + kLogEntryOverheadBytes);
  return waits ? storage::SpaceStatus::kPreparing : own_space;
}

Result<LogId> Replica::propose(Entry entry) {
  return propose_at_least(WallTime(), std::move(entry));
}

Result<LogId> Replica::propose_at_least(WallTime time, Entry entry) {
  if (!admitting()) return std::unexpected(refusal());
  const Now now = env_.now();
  if (const auto step = clock_.observe(now)) leadership_.on_clock_step(*step);
  // Refuse before assigning an append time. Even an unused one would raise all later ones.
  if (core_.transferring()) return fail(Errc::kNotLeader, "a leadership transfer is in progress");
  // Inside drain(), a membership change may still lack its append time (invariant F1).
  for (; timestamped_ < core_.last().index; timestamped_ = timestamped_.next()) {
    early_append_times_.push_back(clock_.timestamp(now));
  }
  entry.header.append_time = clock_.next_at_least(now, time);
  const WallTime timestamp = entry.header.append_time;
  const std::size_t bytes = entry.payload.size() + kLogEntryOverheadBytes;
  auto id = core_.propose(std::move(entry));
  if (id) {
    last_proposed_ = timestamp;
    timestamped_ = id->index;
    space_guard_.on_proposed(bytes);
    schedule_pump();
  }
  return id;
}

WallTime Replica::last_append_time() const {
  const bool in_flight = core_.last().index > applied_.id.index;
  return in_flight ? std::max(last_proposed_, applied_.append_time) : applied_.append_time;
}

Result<void> Replica::wait_for(LogId id, MonotonicTime deadline, Waiters::Callback callback) {
  if (waiters_.full()) return fail(Errc::kOverloaded, "too many pending appends in this group");
  waiters_.add(id, deadline, std::move(callback));
  wake_by(deadline);
  return {};
}

void Replica::confirm_read(MonotonicTime deadline, ReadWaiters::Callback callback) {
  if (stopping_ || !corruption_.empty()) return callback(std::unexpected(refusal()));
  if (reads_.full() || buggify(Buggify::kServerReadsFull)) {
    return callback(fail(Errc::kOverloaded, "too many pending reads; retry"));
  }
  reads_.add(deadline, std::move(callback));
  if (reads_.needs_request()) {
    const auto id = core_.read_index();
    reads_.on_requested(id);
    if (!id) return;
  }
  wake_by(deadline);
  schedule_pump();
}

void Replica::on_snapshot_ready(const net::SnapshotOffer& offer) {
  step({.from = offer.from,
        .to = core_.self(),
        .recovery = offer.recovery,
        .body = raft::InstallSnapshot{
            .term = offer.term, .session = offer.session, .snapshot = offer.snapshot}});
}

// The trims in this state are committed. This replica cannot be elected without them, and applies
// them before it serves as leader, so only a stale read can ask for the records again.
void Replica::make_room(const StatePairs& pairs, const net::SnapshotOffer& offer, LogId shared) {
  // After a restart, the entries since the last checkpoint are not known to be committed, so they
  // can be neither compressed nor freed. The leader has found `shared` within its snapshot, and
  // could have sent this message. It ignores the reply, because no request has session 0.
  step({.from = offer.from,
        .to = core_.self(),
        .recovery = offer.recovery,
        .body = raft::AppendEntries{
            .term = offer.term, .session = 0, .previous = shared, .commit = shared.index}});
  const Index at = offer.last.id.index;
  // A compaction's copy is committed too, but without its originals this replica would be a worse
  // survivor of a lost quorum. They go only if the alternative is that it never catches up.
  const bool last_resort = receiver_.keeps_lacking_space();
  const auto starts = owner_.starts_in(pairs, last_resort);
  // The installation reports a state that cannot be decoded.
  if (!starts || at <= applied_.id.index) return;
  env_.report(
      last_resort ? Severity::kWarn : Severity::kInfo,
      fmt::format("group {}: the disk has no room for the snapshot; first freeing the "
                  "records that were {} up to entry {}",
                  group_.value(), last_resort ? "deleted or compacted" : "deleted", at.value()));
  log_->set_future_starts(*starts, at);
  future_starts_time_.reset();
  if (last_resort && commit_sample_ && at >= commit_sample_->index)
    future_starts_time_ = commit_sample_->at;
  housekeeper_.make_room(at);
}

// ---------------------------------------------------------------- the order of durability

// The pump is posted rather than run, so that the proposals and messages that the reactor handles
// before it share one flush.
void Replica::schedule_pump() {
  if (pump_posted_) return;
  pump_posted_ = true;
  env_.post(lifetime_.guard([this] {
    pump_posted_ = false;
    pump();
  }));
}

void Replica::pump() {
  drain();
  // Launch before applying, so that the disk works while the reactor hashes and replies.
  if (!buggify(Buggify::kServerLateLaunch)) writer_.launch();
  apply_committed();
  // The callbacks of applied entries may have staged further operations.
  writer_.launch();
  count_time();
  continue_hand_over();
  advance_stop();
}

void Replica::drain() {
  // Entries supplied from memory re-enter here. The loop below handles their output.
  if (draining_) return;
  draining_ = true;
  while (core_.has_output()) {
    core_.take_output(output_);
    // A halted replica must not vote or acknowledge.
    if (corruption_.empty()) execute(output_);
  }
  space_guard_.on_staged();
  draining_ = false;
}

// Follows the order that raft/output.h prescribes. The role change comes first, because stage()
// needs led_ to recognize a new leader's no-op. Staging precedes the fetches, which may ask for the
// entries of this same output.
void Replica::execute(raft::Output& output) {
  if (output.divergence) {
    return halt(
        fmt::format("entry {} is committed here, but the leader of term {} has a different entry "
                    "at that index: the logs of this group have diverged",
                    output.divergence->value(), core_.term().value()));
  }
  if (output.role_change) on_role_change(*output.role_change);
  if (output.persist) stage(std::move(*output.persist));
  // Staging halts the replica if an entry does not continue the hash chain.
  if (!corruption_.empty()) return;
  for (const raft::Fetch& fetch : output.fetch) {
    if (follower_space_.is_stuck(fetch.to) || sender_.takes_over(fetch)) {
      core_.on_fetch_failed(fetch);
    } else {
      catch_up_.fetch(fetch);
    }
  }
  for (const raft::SendSnapshot& request : output.send_snapshot) {
    if (buggify(Buggify::kServerFreshSnapshotFile)) housekeeper_.checkpoint();
    // A full follower needs the latest trims.
    sender_.want(request, follower_space_.is_full(request.to) ? applied_.id.index : Index());
  }
  for (raft::Message& message : output.send_now) send_or_defer(std::move(message));
  for (const raft::ReadState& read : output.reads) {
    if (read.index) note_read_index(*read.index);
    reads_.on_read_ready(read, applied_.id.index);
  }
  // The loop in drain() sends this request.
  if (reads_.needs_request()) reads_.on_requested(core_.read_index());
}

void Replica::note_read_index(Index index) {
  // The sample is compared with a snapshot that is offered later. In a busy group, the very latest
  // index would always be newer than that.
  constexpr Duration kSampleInterval = 10 * kSecond;
  const MonotonicTime now = env_.now().monotonic;
  read_index_time_ = now;
  if (!receiver_.receiving() && (!commit_sample_ || now >= commit_sample_->at + kSampleInterval))
    commit_sample_ = {.index = index, .at = now};
}

void Replica::stage(raft::PersistOp operation) {
  if (operation.restore) {
    receiver_.accept(operation.restore->id);
    housekeeper_.hold();
  }
  for (Entry& entry : operation.append) {
    // The core has no clock, so its own entries, such as its no-op, have no append time yet.
    WallTime& timestamp = entry.header.append_time;
    const bool own = led_ == entry.header.term;
    if (own && timestamp == WallTime() && !early_append_times_.empty()) {
      timestamp = early_append_times_.front();
      early_append_times_.erase(early_append_times_.begin());
    }
    if (own && timestamp == WallTime()) timestamp = clock_.timestamp(env_.now());
    if (own) timestamped_ = std::max(timestamped_, entry.header.index);
    if (own && entry.header.kind == EntryKind::kMembership) {
      entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
      entry.header.payload_crc = crc32c(entry.payload.bytes());
    }
    // If this replica leads later, its append times must exceed all that it has seen (invariant
    // F1).
    clock_.advance_to(timestamp);
  }
  writer_.stage(std::move(operation), led_);
}

void Replica::send(raft::Message message) {
  net::PeerMessage sent{.group = group_, .incarnation = incarnation_, .body = std::move(message)};
  attach_time(sent);
  sent.space_left = space_guard_.space_left();
  env_.send(std::move(sent));
}

// An AppendEntries without entries is held back briefly, because the next one with entries carries
// the commit index too. That is safe, since Raft tolerates delayed and lost messages.
void Replica::send_or_defer(raft::Message message) {
  const auto* const append = std::get_if<raft::AppendEntries>(&message.body);
  // Metadata commits are never deferred, because every node waits for them.
  if (append == nullptr || group_ == kMetaGroup) return send(std::move(message));
  const auto deferred = std::ranges::find(commit_updates_, message.to, &raft::Message::to);
  if (!append->entries.empty()) {
    if (deferred != commit_updates_.end()) commit_updates_.erase(deferred);
    send(std::move(message));
  } else if (deferred != commit_updates_.end()) {
    *deferred = std::move(message);
  } else {
    if (commit_updates_.empty()) commit_updates_at_ = env_.now().monotonic + kCommitUpdateDelay;
    commit_updates_.push_back(std::move(message));
    wake_by(commit_updates_at_);
  }
}

std::optional<MonotonicTime> Replica::send_commit_updates(const Now& now) {
  if (quiet() || !corruption_.empty()) commit_updates_.clear();
  if (commit_updates_.empty()) return std::nullopt;
  if (now.monotonic < commit_updates_at_) return commit_updates_at_;
  for (raft::Message& message : std::exchange(commit_updates_, {})) send(std::move(message));
  return std::nullopt;
}

void Replica::attach_time(net::PeerMessage& message) const {
  message.max_append_time = max_append_time_.get();
  const Now now = env_.now();
  const bool leads = core_.role() == raft::Role::kLeader;
  if (leads && confirmed_clock_.unbroken()) message.confirmed = confirmed_clock_.at(now);
  message.wall_ahead = confirmed_clock_.wall_ahead(now);
}

void Replica::observe_time(const net::PeerMessage& message) {
  max_append_time_.raise(message.max_append_time);
  const auto* const sent = std::get_if<raft::Message>(&message.body);
  if (sent == nullptr) return;
  const Now now = env_.now();
  confirmed_clock_.observe(sent->from, message.wall_ahead, now);
  const Term term = raft::term_of(*sent);
  const bool of_leader = std::holds_alternative<raft::AppendEntries>(sent->body) ||
                         std::holds_alternative<raft::Heartbeat>(sent->body);
  if (of_leader && term >= core_.term()) confirmed_clock_.follow(term, message.confirmed, now);
}

void Replica::supply(const raft::Fetch& fetch, Result<std::vector<Entry>> entries) {
  if (!corruption_.empty()) return;
  // Entries from memory are supplied during drain(); all others were read from disk.
  const bool read = !draining_;
  if (read) leadership_.on_disk_completion(DiskWait::kRead);
  if (entries) {
    core_.supply(fetch, std::move(*entries));
  } else if (entries.error().code() == Errc::kTrimmed) {
    // The cleaner has removed these entries. That is no corruption: the follower needs a snapshot.
    core_.on_fetch_failed(fetch);
  } else {
    return halt_unreadable(entries.error());
  }
  drain();
}

void Replica::on_staged(const Entry& entry, const Hash128& chain) { recent_.append(entry, chain); }

void Replica::on_truncated(Index last_kept) { recent_.truncate_after(last_kept); }

void Replica::on_persisted(raft::PersistOp operation) {
  // The replica may have halted during the flush, and can then no longer vouch for its log.
  if (!corruption_.empty()) return;
  for (raft::Message& message : operation.send_after_persist) send(std::move(message));
  core_.on_persisted(operation.token);
  core_.reuse(std::move(operation));
  drain();
}

void Replica::on_flushed() {
  leadership_.on_disk_completion(DiskWait::kFlush);
  catch_up_.retry();
  pump();
}

void Replica::on_role_change(const raft::RoleChange& change) {
  owner_.on_leader(change.leader);
  leadership_.on_role_change(change);
  const bool leads = change.role == raft::Role::kLeader;
  // A leader of a new term must also discard its admission state, because another leader may have
  // replaced the entries that were in flight (invariant A2).
  if (leads && led_ == change.term) return;
  if (admitting_) {
    admitting_ = false;
    owner_.on_leadership_lost();
  }
  sender_.clear();
  confirmed_clock_.forget_others();
  follower_space_.clear();
  if (!leads) return;
  led_ = change.term;
  timestamped_ = Index();
  early_append_times_.clear();
  clock_.reset_step_detection();
}

// ---------------------------------------------------------------- applying

void Replica::apply_committed() {
  // Entries after a snapshot must be applied to the snapshot's state.
  if (receiver_.installing()) return;
  // The followers can commit an entry before the local flush completes. If it were applied then, a
  // checkpoint could get ahead of the log, which a restart takes for lost entries (invariant C3).
  const Index target = std::min(core_.commit(), core_.durable());
  while (applied_.id.index < target && corruption_.empty()) {
    const Index next = applied_.id.index.next();
    const RecentEntries::Item* const found = recent_.find(next);
    if (found == nullptr) {
      const Index until =
          recent_.empty() ? target : std::min(target, Index(recent_.first().value() - 1));
      if (!replay(until)) return;
      continue;
    }
    // The item is copied, because the callbacks of apply_one() may stage entries and change
    // recent_.
    const RecentEntries::Item item = *found;
    if (!apply_one(item.entry, item.chain)) return;
  }
  const bool keep_none = alone() || buggify(Buggify::kServerRecentForgotten);
  recent_.release(applied_.id.index, keep_none ? 0 : kRecentBytes);
  // Until its no-op is applied, a new leader's state may lack batches of earlier terms. It would
  // assign their offsets again, and would not recognize their retries (invariant A2).
  const auto own_no_op = core_.leadership_start();
  const bool no_op_applied = own_no_op && applied_.id.index >= *own_no_op;
  if (!admitting_ && no_op_applied && corruption_.empty()) {
    admitting_ = true;
    owner_.on_admitting();
  }
  housekeeper_.checkpoint_if_due();
}

bool Replica::apply_one(const Entry& entry, const Hash128& chain) {
  const Result<void> outcome = machine_.apply(entry);
  if (!outcome) {
    // Skipping the entry would let this replica's state differ silently from the others' (invariant
    // A1).
    halt(fmt::format("entry {} contradicts the state: {}", entry.header.index.value(),
                     outcome.error().message()));
    return false;
  }
  applied_ = {.id = entry.header.id(), .append_time = entry.header.append_time, .chain = chain};
  housekeeper_.applied(entry.payload.size() + kLogEntryOverheadBytes);
  owner_.on_applied(entry);
  waiters_.applied(applied_.id);
  reads_.applied(applied_.id.index);
  return true;
}

bool Replica::replay(Index to) {
  while (applied_.id.index < to) {
    auto plan = log_->read(applied_.id.index.next(), to, kReplayBytes);
    auto entries = [&plan] {
      const auto scope = storage::ReadScope::exception(storage::ReactorRead::kReplay);
      return plan->run();
    }();
    // A shortage says nothing about the log, so the read is retried instead of starting a repair.
    if (!entries && is_shortage(entries.error())) {
      apply_waits_ = true;
      wake_by(env_.now().monotonic + tick_);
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
  // Clear even if halted, because the operations held by the writer follow the snapshot.
  recent_.clear();
  // The applied state is now older than the log. stop() does not checkpoint it while an
  // installation is pending.
  if (!corruption_.empty()) return;
  const auto installed = receiver_.finish(machine_);
  if (!installed) {
    return halt(fmt::format("cannot read the state of a received snapshot: {}",
                            installed.error().message()));
  }
  applied_ = *installed;
  clock_.advance_to(applied_.append_time);
  housekeeper_.restored();
  env_.report(Severity::kInfo, fmt::format("group {}: the snapshot up to entry {} is installed",
                                           group_.value(), applied_.id.index.value()));
  // Notify the owner first, because the waiters read what it derives from the new state.
  owner_.on_restored();
  // The snapshot does not show whether it contains a waiter's entry or another leader's at the same
  // index, so those outcomes are unknown (invariant A4).
  waiters_.skipped_to(applied_.id.index);
  reads_.applied(applied_.id.index);
  housekeeper_.checkpoint();
}

namespace {

// An upper bound for the size of an encoded membership.
constexpr std::size_t kMembershipBytes = std::size_t{8} << 10;
constexpr Duration kLeavePatience = 5 * kSecond;

}  // namespace

// ---------------------------------------------------------------- start

Replica::Replica(ReplicaDeps deps, AppliedPosition applied, StateMachine& machine, Env& env,
                 ReplicaOwner& owner)
    : group_(deps.group),
      incarnation_(deps.boot.group),
      tick_(deps.tick),
      env_(env),
      owner_(owner),
      machine_(machine, deps.boot.configs.front()),
      log_(std::move(deps.log)),
      core_(deps.raft, std::move(deps.boot)),
      max_append_time_(deps.max_append_time),
      clock_(std::max(log_->position().append_time, applied.append_time), max_append_time_),
      confirmed_clock_(deps.clock_stability_period, env_.now()),
      applied_(applied),
      writer_({.group = group_,
               .log = *log_,
               .space = *log_,
               .env = env_,
               .save_hard_state = std::move(deps.save_hard_state)},
              *this),
      catch_up_(env_, *log_, recent_, std::bind_front(&Replica::supply, this)),
      housekeeper_({.group = group_,
                    .env = env_,
                    .log = *log_,
                    .machine = machine_,
                    .applied = applied_,
                    .checkpoints = std::move(deps.checkpoints),
                    .pinned = [this] { return sender_.pinned(); },
                    .ended = [this] { on_housekeeping_ended(); },
                    .feature_level = deps.feature_level}),
      space_guard_({.group = group_, .env = env_, .log = *log_, .housekeeper = housekeeper_},
                   *this),
      follower_space_(group_, env_, core_, deps.raft.election_ticks),
      leadership_({.group = group_,
                   .tick = tick_,
                   .options = deps.raft,
                   .env = env_,
                   .core = core_,
                   .disk = deps.disk,
                   .fitness = deps.fitness},
                  *this),
      sender_({.group = group_,
               .incarnation = incarnation_,
               .env = env_,
               .log = *log_,
               .checkpoints = housekeeper_.checkpoints(),
               .chunk_bytes = deps.snapshot_chunk_bytes,
               .pace = deps.pace,
               .need_snapshot_file = [this] { housekeeper_.make_snapshot_file(); },
               .failed =
                   [this](const raft::SendSnapshot& request) {
                     core_.on_snapshot_sent(request, std::nullopt);
                   },
               .on_corruption = [this](const Error& error) { halt_unreadable(error); },
               .feature_level = deps.feature_level}),
      receiver_({.group = group_,
                 .incarnation = incarnation_,
                 .env = env_,
                 .log = *log_,
                 .reader = *log_,
                 .checkpoints = housekeeper_.checkpoints(),
                 .ready = [this](const net::SnapshotOffer& offer) { on_snapshot_ready(offer); },
                 .feature_level = deps.feature_level,
                 .make_room = std::bind_front(&Replica::make_room, this)}),
      repair_source_({.group = group_,
                      .incarnation = incarnation_,
                      .env = env_,
                      .log = *log_,
                      .snapshot_files = housekeeper_.checkpoints().snapshot_files(),
                      .core = core_,
                      .applied = [this] { return applied_.id.index; },
                      .chunk_bytes = deps.snapshot_chunk_bytes,
                      .confirm =
                          [this](ReadWaiters::Callback callback) {
                            confirm_read(env_.now().monotonic + kRepairConfirm,
                                         std::move(callback));
                          },
                      .on_corruption = [this](const Error& error) { halt_unreadable(error); },
                      .need_snapshot_file =
                          [this](Index least) {
                            const bool serves = !quiet() && corruption_.empty();
                            if (serves && applied_.id.index >= least)
                              housekeeper_.make_snapshot_file();
                          }}),
      scrubber_(
          {.env = env_,
           .log = *log_,
           .directory = housekeeper_.checkpoints().snapshot_files(),
           .pace = deps.scrub,
           .may_save = [level = deps.feature_level] { return level() >= kRestartCachesLevel; },
           .on_corruption = [this](const Error& error) { halt_unreadable(error); }}),
      repaired_(deps.repaired) {
  CHECK(applied_.id.index <= log_->last().index);
  log_->on_preparation([this] {
    if (!log_->prepare_error() || !directory_sync_failed()) space_guard_.on_preparation();
  });
  env_.on_wake(lifetime_.guard([this] { on_timer(); }));
}

void Replica::start() {
  started_ = true;
  note_left_behind();
  if (alone()) core_.tick();
  pump();
}

// ---------------------------------------------------------------- time

void Replica::wake_by(MonotonicTime monotonic) {
  if (armed_for_ && *armed_for_ <= monotonic) return;
  armed_for_ = monotonic;
  env_.wake_at(monotonic);
}

void Replica::count_time() {
  if (tick_at_ || !ticks()) return;
  tick_at_ = next_tick(env_.now().monotonic);
  wake_by(*tick_at_);
}

void Replica::on_timer() {
  const Now now = env_.now();
  armed_for_.reset();
  if (directory_sync_failed()) return;
  waiters_.expire(now.monotonic);
  reads_.expire(now.monotonic);
  if (tick_at_ && *tick_at_ <= now.monotonic) tick(now.monotonic);
  space_guard_.receive_waiting();
  if (std::exchange(apply_waits_, false)) schedule_pump();
  const auto writer_wake_at = writer_.on_timer(now);
  if (housekeeper_.backlogged(EntryUse::kTakesSpace) && !stopping_)
    wake_by(housekeeper_.force_checkpoint());
  const auto preparation_wake_at =
      stopping_ || halted() ? std::nullopt : space_guard_.retry_preparation(now);
  const auto removal_wake_at = housekeeper_.retry_removals(now.monotonic);
  const auto commit_updates_wake_at = send_commit_updates(now);
  const auto owner_wake_at = owner_.on_timer(now);
  const auto leadership_wake_at = leadership_.on_timer(now);
  for (const auto& deadline : {waiters_.earliest_deadline(), reads_.earliest_deadline(), tick_at_,
                               writer_wake_at, preparation_wake_at, removal_wake_at,
                               commit_updates_wake_at, owner_wake_at, leadership_wake_at}) {
    if (deadline) wake_by(*deadline);
  }
  if (space_guard_.waiting()) wake_by(now.monotonic + space_guard_.poll_interval());
}

MonotonicTime Replica::next_tick(MonotonicTime now) const {
  // Offset the ticks by node. Otherwise nodes on one machine would campaign at the same moment.
  const Duration phase = core_.self().node.value() * tick_ / 3 % tick_;
  return MonotonicTime(((now.time_since_epoch() - phase) / tick_ + 1) * tick_ + phase);
}

void Replica::tick(MonotonicTime now) {
  tick_delay_ = now - tick_at_.value_or(now);
  tick_at_.reset();
  if (!ticks()) return;
  // Count one tick, however late the timer was. A pause of this process must not be blamed on
  // peers.
  tick_at_ = next_tick(now);
  drain();
  // This may resume campaigning, which watch_disk() suspends again if the disk is stuck.
  follower_space_.tick(space_guard_.space_left().has_value());
  leadership_.watch_disk();
  // Any snapshot recipient is no longer a member.
  if (leads_alone()) return sender_.clear();
  core_.tick();
  leadership_.watch_fitness();
  if (leadership_.abandons_proposals()) waiters_.fail_all();
  refer_waiting_reads();
  sender_.tick(core_);
  receiver_.tick(core_.commit());
  catch_up_.retry();
  drain();
  repair_source_.tick();
  scrubber_.tick(now);
  schedule_pump();
}

// A read waits for its entries to be applied, and those wait for the disk. redirect_read() refers
// the reads of records that arrive while the leader is fitter, and this refers the earlier ones. It
// does not repeat that, because a client that wants this very replica will ask again.
void Replica::refer_waiting_reads() {
  const auto leader = other_leader();
  const bool fitter = group_ != kMetaGroup && leader && fitness().ranks_below(*leader);
  const bool newly_fitter = !std::exchange(has_fitter_leader_, fitter) && fitter;
  if (reads_.size() == 0 || !leader) return;
  if (fitness().view()->own.has(net::Unfit::kDiskStuck))
    reads_.fail_all(Error(Errc::kNotLeader, "this node's disk does not respond; ask the leader"));
  if (newly_fitter) reads_.fail_all(Error(Errc::kNotLeader, "this node may lag; ask the leader"));
}

Leadership::DiskWork Replica::disk_work() const {
  return {.flush = writer_.flushing() && !writer_.restoring(),
          .entries = catch_up_.reading(),
          .snapshot = sender_.reading(),
          .snapshot_reads = sender_.reads_done(),
          .space = space_guard_.missed()};
}

// ---------------------------------------------------------------- members

Result<LogId> Replica::change_membership(std::span<const raft::MemberChange> changes) {
  if (!admitting()) return std::unexpected(refusal());
  if (space(kMembershipBytes, EntryUse::kFreesSpace) != storage::SpaceStatus::kReady) {
    return fail(Errc::kUnavailable, "the log has no space for a membership change; retry");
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

// The reply lets the sender delete its replica, so no quorum may still depend on it. A deposed
// leader might not know that the sender has been added again, hence the ReadIndex. An uncommitted
// configuration is already in effect, so it is checked too.
void Replica::on_leave_request(const net::LeaveRequest& request) {
  const auto on_read_ready = [this, request](const Result<void>& current) {
    const raft::Membership& committed = machine_.config().membership;
    if (!current || committed.joint() || committed.contains(request.from)) return;
    if (core_.membership().contains(request.from)) return;
    env_.send({.group = group_,
               .incarnation = incarnation_,
               .body = net::LeaveReply{
                   .from = core_.self(), .to = request.from, .nonce = request.nonce}});
  };
  if (admitting()) confirm_read(env_.now().monotonic + kLeavePatience, on_read_ready);
}

void Replica::unreachable(NodeId node) {
  if (quiet() || !corruption_.empty()) return;
  for (const ReplicaId& member : core_.membership().members()) {
    if (member.node == node) core_.on_unreachable(member);
  }
  schedule_pump();
}

void Replica::gone(NodeId node) {
  if (!quiet() && corruption_.empty()) leadership_.on_gone(node);
}

// ---------------------------------------------------------------- errors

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
  if (!corruption_.empty()) {
    return halted_error({.node = core_.self().node,
                         .group = group_,
                         .corruption = corruption_,
                         .alone = alone(),
                         .readable = true});
  }
  if (stopping_) return {Errc::kShuttingDown, "the node is shutting down"};
  if (core_.missed_recovery()) return {Errc::kNotLeader, left_behind_text()};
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
          fmt::format("this node leads group {} but is not ready yet", group_.value())};
}

std::string Replica::left_behind_text() const {
  if (!core_.knows_recovery()) {
    return fmt::format(
        "group {}: this replica has completed its step of recovery {} from a lost quorum, but is "
        "inactive until it hears from a replica whose log contains that recovery. The recovery may "
        "have been interrupted; see docs/operating/lost-quorum.md",
        group_.value(), core_.recovery());
  }
  return fmt::format(
      "group {} was recovered from a lost quorum (recovery {}), and this replica is inactive until "
      "the leader updates its older log. If it is no longer a member, wipe it; see "
      "docs/operating/lost-quorum.md",
      group_.value(), core_.recovery());
}

void Replica::note_left_behind() {
  // A replica that is new to the group has no outdated log to report.
  std::optional<bool> now;
  if (core_.missed_recovery() && !core_.membership().voters.empty()) now = core_.knows_recovery();
  const auto last_reported = std::exchange(reported_left_behind_, now);
  if (now && now != last_reported) env_.report(Severity::kWarn, left_behind_text());
}

ReplicaStatus Replica::status() const {
  const auto stall = housekeeper_.stall();
  const auto& error = stall ? stall : log_->prepare_error();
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
          .corruption = corruption_,
          .error = core_.missed_recovery() ? left_behind_text()
                   : error                 ? error->describe()
                   : leadership_.stuck()   ? leadership_.stuck_text()
                                           : std::string()};
}

// A failed directory sync is fatal even if only a background job saw it. The kernel reports the
// failure once, and it may have affected the name of a segment with new entries.
bool Replica::directory_sync_failed() {
  auto error = log_->sync_error();
  if (!error) error = housekeeper_.checkpoints().snapshot_files().sync_error();
  if (!error) return false;
  env_.disk_failed(fmt::format("group {}: {}", group_.value(), error->describe()));
  if (corruption_.empty()) on_disk_failed();
  return true;
}

void Replica::on_divergence(std::string what) { halt(std::move(what)); }

void Replica::on_disk_failed() { halt("a write or sync of live data failed"); }

void Replica::halt_unreadable(const Error& error) {
  if (!corruption_.empty()) return;
  log_corrupt_ = true;
  halt(error.message());
}

void Replica::on_unreadable(const Error& error) {
  if (directory_sync_failed()) return;
  halt_unreadable(error);
  // The replica may have halted earlier and been waiting for the writer.
  advance_stop();
}

void Replica::halt(std::string why) {
  if (!corruption_.empty()) return;
  corruption_ = std::move(why);
  env_.report(Severity::kError, fmt::format("group {} halted: {}", group_.value(), corruption_));
  core_.on_corrupt(applied_.id.index.next());
  leadership_.forget_disk();
  space_guard_.drop_waiting();
  sender_.clear();
  receiver_.stop();
  // If only the log is corrupt, the applied state is intact. The checkpoint written by stop() then
  // saves the repair from fetching the entries below it.
  if (log_corrupt_ && !alone()) {
    housekeeper_.stop();
  } else {
    housekeeper_.halt();
  }
  if (std::exchange(admitting_, false)) owner_.on_leadership_lost();
  // The other replicas may still commit these entries, so their outcome is unknown (invariant A4).
  waiters_.fail_all();
  reads_.fail_all(refusal());
  owner_.on_halted();
  continue_hand_over();
  advance_stop();
}

// ---------------------------------------------------------------- shutdown

void Replica::stop(Task done) {
  CHECK(!stopping_);
  stopping_ = true;
  stopped_ = std::move(done);
  if (corruption_.empty()) leadership_.begin_hand_over();
  if (!leadership_.handing_over()) return go_quiet();
  continue_hand_over();
  pump();
}

// The transfer is complete when another leader is known and all local proposals are decided.
void Replica::continue_hand_over() {
  if (!leadership_.handing_over()) return;
  const bool transferred = other_leader().has_value() && waiters_.empty();
  if (transferred || !corruption_.empty()) leadership_.end_hand_over();
  leadership_.continue_hand_over();
  if (!leadership_.handing_over()) go_quiet();
}

void Replica::go_quiet() {
  space_guard_.drop_waiting();
  sender_.clear();
  receiver_.stop();
  housekeeper_.stop();
  pump();
}

void Replica::on_housekeeping_ended() {
  if (housekeeper_.backlogged(EntryUse::kTakesSpace))
    leadership_.on_disk_completion(DiskWait::kDiskSpace);
  const Index before_first(log_->first_index().value() - 1);
  if (before_first > core_.base().index && corruption_.empty()) {
    if (const auto base = log_->id_at(before_first)) core_.on_compacted(*base);
  }
  if (!directory_sync_failed()) writer_.retry();
  owner_.on_cleaned();
  advance_stop();
}

void Replica::advance_stop() {
  if (!quiet() || !stopped_ || writer_.flushing() || housekeeper_.busy() || pump_posted_) return;
  const bool intact = corruption_.empty();
  // The installation was waiting for housekeeping, and must finish first.
  if (intact && receiver_.installing()) return;
  const bool state_intact = intact || (log_corrupt_ && !alone() && !receiver_.installing());
  if (state_intact && !housekeeper_.failed() &&
      applied_.id.index > housekeeper_.checkpoints().durable_checkpoint()) {
    housekeeper_.checkpoint();
    return;
  }
  // Without the marker, the next start would take corruption of the last entries for a torn write,
  // unless a checkpoint covers them (invariant B4).
  if (intact && writer_.write_sync_marker()) return;
  waiters_.fail_all();
  reads_.fail_all(refusal());
  // The owner may now close, repair or delete the files, so no further checkpoint may start.
  housekeeper_.halt();
  env_.post(std::exchange(stopped_, nullptr));
}

void Replica::retire() {
  CHECK(!housekeeper_.busy());
  log_.reset();
  machine_.reset();
}

PendingRequestCounts Replica::pending_counts() const {
  const raft::CoreLoad load = core_.load();
  return {.entries_awaited = waiters_.size(),
          .reads_unconfirmed = reads_.size() + load.reads,
          .incoming_bytes = space_guard_.incoming_bytes(),
          .uncommitted_bytes = load.uncommitted_bytes + space_guard_.unstaged_bytes(),
          .unanswered_bytes = load.inflight_bytes};
}

}  // namespace lignum::server
