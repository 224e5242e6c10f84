#include "server/replica/repair/log_repairer.h"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/replica/repair/repair_source.h"
#include "storage/format/log_position.h"
#include "storage/log/log_repair.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

using RepairStatus = net::RepairReply::RepairStatus;

namespace {

// Returns the index up to which the items of `reply` are committed in the history of `recovery`.
Index committed_items(const net::RepairReply& reply, std::uint64_t recovery) {
  if (reply.recovery < recovery) return {};
  // Doubting a member of version 1.0 would make every rebuild from it fail.
  return reply.committed.value_or(Index(UINT64_MAX));
}

bool is_entry_after(const storage::RetainedItem& item, Index index) {
  return !item.skip_to && item.entry.header.index > index;
}

}  // namespace

LogRepairer::LogRepairer(Deps deps)
    : deps_(std::move(deps)),
      fetch_(
          {.group = deps_.group,
           .incarnation = deps_.incarnation,
           .self = deps_.self,
           .recovery = deps_.recovery,
           .env = deps_.env,
           .directory = deps_.snapshot_files,
           .run =
               [this](Work work, CopyableFunction<void(const Result<void>&)> then) {
                 run(std::move(work), std::move(then));
               },
           .done =
               [this](const std::optional<storage::LogPosition>& position) { fetched(position); },
           .failed = [this](const Error& error) { fail_with(error); }}) {
  std::erase(deps_.peers, deps_.self);
  // Start from the clock, so that replies to an earlier repairer's requests cannot match.
  number_ = static_cast<std::uint64_t>(to_micros(deps_.env.now().wall));
  first_number_ = number_ + 1;
}

void LogRepairer::start(std::uint32_t after_ticks) {
  deps_.env.on_wake(lifetime_.guard([this] { on_timer(); }));
  deps_.env.wake_at(deps_.env.now().monotonic + deps_.tick);
  if (after_ticks == 0) return begin();
  backing_off_ = true;
  ticks_left_ = after_ticks;
}

void LogRepairer::run(Work work, CopyableFunction<void(const Result<void>&)> then, Pool pool) {
  busy_ = true;
  ticks_left_.reset();
  deps_.env.run(pool, std::move(work),
                lifetime_.guard([this, then = std::move(then)](const Result<void>& outcome) {
                  busy_ = false;
                  if (stopped_) return deps_.env.post(std::exchange(stopped_, nullptr));
                  if (!finished_) then(outcome);
                }));
}

void LogRepairer::wait_for_preallocation() {
  // The pool runs its work in order, so an empty task is a barrier.
  run([]() -> Result<void> { return {}; },
      [this](const Result<void>& outcome) {
        if (!outcome) return fail_with(outcome.error());
        preallocation_done_ = true;
        begin();
      },
      Pool::kPrepare);
}

void LogRepairer::begin() {
  if (!preallocation_done_) return wait_for_preallocation();
  const std::shared_ptr<WorkState> before =
      std::exchange(work_state_, std::make_shared<WorkState>());
  missing_.reset();
  state_missing_ = false;
  rebuilding_ = false;
  goal_.reset();
  unverified_.reset();
  run(
      [this, work_state = work_state_, before]() -> Result<void> {
        if (before->repair) before->repair->discard();
        TRY_ASSIGN(repair, deps_.begin());
        work_state->repair = std::move(repair);
        return advance(*work_state, deps_);
      },
      [this](const Result<void>& outcome) { on_work_done(outcome); });
}

Result<void> LogRepairer::advance(WorkState& work_state, const Deps& deps) {
  TRY_ASSIGN(missing, work_state.repair->advance());
  work_state.missing = missing;
  const auto state = work_state.state;
  if (!state || work_state.repair->is_rebuilding()) return {};
  // From here on the log has holes up to this state, which no other state can fill.
  work_state.state.reset();
  const LogId id = state->id;
  TRY_ASSIGN(directory, deps.snapshot_files());
  TRY_ASSIGN(named,
             storage::settle_staged_snapshot_file(*directory, deps.incarnation, [id](Index index) {
               return index == id.index ? std::optional(id) : std::nullopt;
             }));
  if (named) return {};
  return fail(Errc::kCorrupt, "the snapshot file from which the log was rebuilt is missing");
}

void LogRepairer::work(MoveOnlyFunction<Result<void>(storage::LogRepair&)> step) {
  run(
      [this, work_state = work_state_, step = std::move(step)]() mutable -> Result<void> {
        TRY(step(*work_state->repair));
        return advance(*work_state, deps_);
      },
      [this](const Result<void>& outcome) { on_work_done(outcome); });
}

void LogRepairer::on_work_done(const Result<void>& outcome) {
  if (work_state_->repair) {
    corruption_map_ = work_state_->repair->corruption_map();
    committed_ = work_state_->repair->committed();
    repaired_ = repaired_ || !corruption_map_->intact();
  }
  if (!outcome && work_state_->repair && work_state_->repair->disk_failed()) {
    return disk_failed(outcome.error());
  }
  if (!outcome) return fail_with(outcome.error());
  missing_ = work_state_->missing;
  if (!missing_ && deps_.state_from && !rebuilding_) return fetch_state();
  if (!missing_) return finish();
  const bool reached = !missing_->end && goal_ && missing_->after.id.index >= *goal_;
  if (reached) return end_here();
  refusals_ = 0;
  denied_ = false;
  idle_rounds_ = 0;
  rounds_until_rescan_ = rescan_interval_rounds_;
  send_request();
}

void LogRepairer::end_here() {
  work([](storage::LogRepair& repair) -> Result<void> {
    repair.end_here();
    return {};
  });
}

void LogRepairer::disk_failed(const Error& error) {
  finished_ = true;
  deps_.env.disk_failed(fmt::format("group {}: {}", deps_.group.value(), error.describe()));
}

void LogRepairer::fail_with(const Error& error) {
  if (const auto lost = deps_.sync_error()) return disk_failed(*lost);
  const MonotonicTime now = deps_.env.now().monotonic;
  if (error.code() != Errc::kOverloaded && (!warned_at_ || now >= *warned_at_ + kReportInterval)) {
    warned_at_ = now;
    deps_.env.report(Severity::kWarn, fmt::format("group {}: restarting the log repair: {}",
                                                  deps_.group.value(), error.describe()));
  }
  missing_.reset();
  state_missing_ = false;
  ++peer_;
  backing_off_ = true;
  ticks_left_ = error.code() == Errc::kNoSpace ? kNoSpaceTicks : kRoundTicks;
}

void LogRepairer::send_request() {
  backing_off_ = false;
  if (deps_.peers.empty() || !missing_) {
    ticks_left_ = kRoundTicks;
    return;
  }
  peer_ %= deps_.peers.size();
  net::RepairRequest request{.from = deps_.self,
                             .to = deps_.peers[peer_],
                             .number = ++number_,
                             .after = missing_->after,
                             .last = std::nullopt};
  if (missing_->end) request.last = missing_->end->index;
  ticks_left_ = kReplyTimeoutTicks;
  deps_.env.send({.group = deps_.group, .incarnation = deps_.incarnation, .body = request});
}

void LogRepairer::try_next_peer() {
  ++peer_;
  if (++refusals_ < deps_.peers.size()) return send_request();
  // A member that did not reply may still have the entries.
  const bool denied = std::exchange(denied_, false);
  if (!denied || !missing_ || !missing_->end || deps_.peers.empty()) return back_off();
  // Do not discard a partially rebuilt log because of a few unsuccessful rounds.
  if (work_state_->repair->is_rebuilding() && ++idle_rounds_ < kRebuildRounds) return back_off();
  ticks_left_.reset();
  fetch_.begin(deps_.peers, missing_->end->index);
}

void LogRepairer::back_off() {
  report_missing();
  refusals_ = 0;
  backing_off_ = true;
  ticks_left_ = kRoundTicks;
  rescan_if_due();
}

void LogRepairer::rescan_if_due() {
  if (!missing_ || !corruption_map_->refused() || --rounds_until_rescan_ > 0) return;
  rescan_interval_rounds_ = std::min(2 * rescan_interval_rounds_, kRescanRoundsMax);
  rounds_until_rescan_ = rescan_interval_rounds_;
  missing_.reset();
}

void LogRepairer::fetch_state() {
  state_missing_ = true;
  if (deps_.peers.empty()) return back_off();
  ticks_left_.reset();
  // A state that ends immediately before the log is sufficient.
  fetch_.begin(deps_.peers, Index(state_from() - 1));
}

void LogRepairer::fetched(const std::optional<storage::LogPosition>& position) {
  if (!position) return back_off();
  std::string why;
  if (missing_ && missing_->end) {
    why = fmt::format("no other member still has log entries {} to {}",
                      missing_->after.id.index.value() + 1, missing_->end->index.value());
  } else if (missing_) {
    why =
        fmt::format("the leader no longer has log entry {}", missing_->after.id.index.value() + 1);
  } else {
    CHECK(state_missing_);
    why = fmt::format("the local state does not reach the log, which begins at entry {}",
                      state_from());
  }
  const bool here = state_missing_ && !deps_.rebuild_log;
  deps_.env.report(
      Severity::kWarn,
      fmt::format("group {}: {}; the replica {} another member's snapshot file at entry {}",
                  deps_.group.value(), why, here ? "takes" : "is rebuilt from",
                  position->id.index.value()));
  repaired_ = true;
  if (here) return finish();
  rebuilding_ = std::exchange(state_missing_, false);
  unverified_.reset();
  work_state_->state = *position;
  work([state = *position](storage::LogRepair& repair) { return repair.begin_rebuild(state); });
}

void LogRepairer::receive(net::PeerMessage message) {
  if (finished_ || stopped_ || message.incarnation != deps_.incarnation) return;
  const ReplicaId from = message.from();
  if (from != deps_.self && deps_.peers.size() < kPeersMax &&
      std::ranges::find(deps_.peers, from) == deps_.peers.end()) {
    deps_.peers.push_back(from);
  }
  if (const auto* const request = std::get_if<net::RepairRequest>(&message.body)) {
    on_request(*request);
  } else if (auto* const reply = std::get_if<net::RepairReply>(&message.body)) {
    on_reply(std::move(*reply));
  } else if (const auto* const chunk = std::get_if<net::RepairSnapshotFile>(&message.body)) {
    fetch_.receive(*chunk);
  }
}

void LogRepairer::on_reply(net::RepairReply reply) {
  const bool requested = reply.number >= first_number_ && reply.number <= number_;
  if (busy_ || !missing_ || !ticks_left_ || !requested || reply.after != missing_->after) return;
  // A leader from before a recovery does not know what the group has acknowledged since.
  if (!missing_->end && reply.recovery < deps_.recovery) {
    reply.status = RepairStatus::kNothing;
    reply.items.clear();
  }
  // A late reply to a bounded request does not tell where the log ends.
  if (!missing_->end && reply.status == RepairStatus::kItems && reply.end == Index()) return;
  drop_unverifiable(reply);
  // A useful reply is accepted even if it is late.
  const bool of_leader =
      reply.status == RepairStatus::kEnd || reply.status == RepairStatus::kCleaned;
  const bool of_use = of_leader ? !missing_->end : !reply.items.empty();
  if (!of_use && (backing_off_ || reply.number != number_)) return;
  if (reply.status == RepairStatus::kEnd && !missing_->end) return end_here();
  if (reply.status == RepairStatus::kCleaned && !missing_->end) {
    ticks_left_.reset();
    return fetch_.begin(deps_.peers, reply.end);
  }
  if (reply.status != RepairStatus::kItems || reply.items.empty()) {
    denied_ = true;
    return try_next_peer();
  }
  if (!missing_->end && !goal_) goal_ = reply.end;
  add(std::move(reply.items), committed_items(reply, deps_.recovery));
}

// The chain value at the end of a range verifies only the entries after the last hole. Those before
// it could be a deposed leader's, and would then appear as records that were never committed.
void LogRepairer::drop_unverifiable(net::RepairReply& reply) const {
  std::vector<storage::RetainedItem>& items = reply.items;
  const Index after = reply.after.id.index;
  // What was committed before a recovery from a lost quorum may have been discarded by it.
  if (reply.recovery < deps_.recovery) {
    const auto is_hole = [](const storage::RetainedItem& item) { return item.skip_to.has_value(); };
    items.erase(std::ranges::find_if(items, is_hole), items.end());
  }
  if (!items.empty() && items.front().skip_to && unverified_ == after) items.clear();
  // That refusal leads to a rebuild, which must not get stuck in the same way. It can wait for
  // committed entries, because the member whose state it has fetched knows them to be committed.
  const std::optional<storage::LogPosition>& state = work_state_->state;
  if (!state || after >= state->id.index) return;
  const Index committed = committed_items(reply, deps_.recovery);
  while (!items.empty() && is_entry_after(items.back(), committed)) items.pop_back();
}

void LogRepairer::add(std::vector<storage::RetainedItem> items, Index committed) {
  std::optional<Index> unverified;
  if (is_entry_after(items.back(), committed)) unverified = items.back().entry.header.index;
  // The end of the range has a known chain value.
  if (missing_ && missing_->end && unverified >= missing_->end->index) unverified.reset();
  auto added = std::make_shared<storage::LogRepair::Added>();
  run(
      [this, work_state = work_state_, added, items = std::move(items)]() -> Result<void> {
        TRY_ASSIGN(outcome, work_state->repair->add(items));
        *added = outcome;
        if (outcome != storage::LogRepair::Added::kTaken) return {};
        return advance(*work_state, deps_);
      },
      [this, added, unverified](const Result<void>& outcome) {
        if (outcome && *added == storage::LogRepair::Added::kTaken) unverified_ = unverified;
        if (!outcome || *added == storage::LogRepair::Added::kTaken) return on_work_done(outcome);
        // The next member may still have the entries.
        denied_ = true;
        try_next_peer();
      });
}

void LogRepairer::on_request(const net::RepairRequest& request) {
  if (serving_) return;
  auto reply = std::make_shared<net::RepairReply>(net::RepairReply{.from = deps_.self,
                                                                   .to = request.from,
                                                                   .number = request.number,
                                                                   .recovery = deps_.log_recovery,
                                                                   .status = RepairStatus::kNothing,
                                                                   .after = request.after});
  // Do not reply before the log has been scanned, because kNothing would count as a denial.
  if (!corruption_map_) return;
  reply->committed = committed_;
  if (!request.last) return send(std::move(*reply));
  serving_ = true;
  deps_.env.run(
      Pool::kRead,
      [reply, corruption_map = corruption_map_, to = *request.last,
       most = deps_.chunk_bytes]() -> Result<void> {
        TRY_ASSIGN(items, corruption_map->read_retained(reply->after.id.index, to, most));
        reply->items = std::move(items);
        return {};
      },
      lifetime_.guard([this, reply](const Result<void>& outcome) {
        serving_ = false;
        if (!outcome) return;
        finish_repair_reply(*reply);
        if (!finished_) send(std::move(*reply));
      }));
}

void LogRepairer::send(net::RepairReply reply) {
  deps_.env.send(
      {.group = deps_.group, .incarnation = deps_.incarnation, .body = std::move(reply)});
}

void LogRepairer::on_timer() {
  if (finished_ || stopped_) return;
  deps_.env.wake_at(deps_.env.now().monotonic + deps_.tick);
  fetch_.tick();
  if (busy_ || !ticks_left_ || --*ticks_left_ > 0) return;
  if (!deps_.begin) return finish();
  if (state_missing_) return fetch_state();
  if (!missing_) return begin();
  if (backing_off_) return send_request();
  try_next_peer();
}

void LogRepairer::report_missing() {
  const MonotonicTime now = deps_.env.now().monotonic;
  if ((!missing_ && !state_missing_) || (reported_at_ && now < *reported_at_ + kReportInterval))
    return;
  reported_at_ = now;
  deps_.env.report(Severity::kError, fmt::format("group {} stays halted: {}; retrying",
                                                 deps_.group.value(), describe_missing()));
}

std::string LogRepairer::describe_missing() const {
  if (deps_.peers.empty()) return "no other member is known yet";
  if (!missing_) {
    return fmt::format(
        "the local state does not reach the log, which begins at entry {}, and no other member has "
        "supplied a snapshot file",
        state_from());
  }
  const std::uint64_t first = missing_->after.id.index.value() + 1;
  if (missing_->end) {
    return fmt::format("no other member has log entries {} to {}", first,
                       missing_->end->index.value());
  }
  return fmt::format(
      "the extent of the log from entry {} on is unknown, and no leader is responding", first);
}

void LogRepairer::finish() {
  finished_ = true;
  deps_.env.post(lifetime_.guard([this] { deps_.on_complete(repaired_); }));
}

void LogRepairer::stop(Task done) {
  CHECK(!stopped_);
  if (!busy_) {
    finished_ = true;
    return deps_.env.post(std::move(done));
  }
  stopped_ = std::move(done);
}

}  // namespace lignum::server
