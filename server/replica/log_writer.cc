#include "server/replica/log_writer.h"

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "storage/log/raft_log.h"

namespace lignum::server {

namespace {

constexpr Duration kSyncMarkerDelay = std::int64_t{storage::kSyncMarkerDelayMs} * kMillisecond;
// A group that is idle for this long releases its prepared segment.
constexpr Duration kIdle = 10 * kSecond;
// Retry interval for a flush that lacked disk space or file descriptors.
constexpr Duration kRetry = kSecond;

}  // namespace

LogWriter::LogWriter(Deps deps, Events& events)
    : group_(deps.group),
      log_(deps.log),
      space_(deps.space),
      env_(deps.env),
      save_hard_state_(std::move(deps.save_hard_state)),
      events_(events) {}

void LogWriter::stage(raft::PersistOp operation, std::optional<Term> own) {
  if (broken_) return;
  Held held{.operation = std::move(operation), .own = own};
  // No operation may overtake a held one. Its entries continue the log as it will be after the held
  // truncation or snapshot, and the core expects completions in order (invariant C2).
  if (held_.empty() && may_put(held.operation)) return put(std::move(held));
  held_.push_back(std::move(held));
}

bool LogWriter::may_put(const raft::PersistOp& operation) const {
  if (restoring()) return false;
  if (!operation.truncate_after && !operation.restore) return true;
  // Earlier writes must finish before the end of the log is replaced. A flush that completed
  // afterwards would mark indexes as durable that now belong to other entries.
  if (!flushes_.empty() || !staged_.empty()) return false;
  return !operation.restore || events_.may_restore();
}

void LogWriter::retry() {
  put_held();
  launch();
}

void LogWriter::put(Held held) {
  raft::PersistOp& operation = held.operation;
  if (operation.restore) return put_restore(std::move(held));
  if (operation.truncate_after) {
    const auto truncated = log_.truncate_after(*operation.truncate_after);
    if (!truncated) return cannot_truncate(truncated.error());
    events_.on_truncated(*operation.truncate_after);
  }
  for (Entry& entry : operation.append) {
    if (!put_entry(entry, held.own)) return;
  }
  operation.append.clear();
  staged_.push_back(std::move(operation));
}

// Corruption is repaired from the other members, and a resource shortage is retried by reopening
// the log. Any other disk error is fatal.
void LogWriter::cannot_truncate(const Error& error) {
  broken_ = true;
  if (error.code() == Errc::kCorrupt || is_shortage(error)) return events_.on_unreadable(error);
  env_.disk_failed(fmt::format("group {}: {}", group_.value(), error.describe()));
  events_.on_disk_failed();
}

void LogWriter::put_restore(Held held) {
  CHECK(flushes_.empty() && staged_.empty());
  auto restore = std::make_shared<Restore>(events_.begin_restore());
  const std::optional<raft::HardState> hard_state =
      std::exchange(held.operation.hard_state, std::nullopt);
  // flushed() stages the rest of the operation as an ordinary one. Its entries then follow the
  // snapshot, and its acknowledgment is sent only when both are durable.
  held.operation.restore.reset();
  storage::FlushJob* const job = restore->job.get();
  flushes_.push_back(
      {.job = std::move(restore->job), .operations = {}, .restored = std::move(held)});
  const auto install = [job, restore]() -> Result<void> {
    TRY(restore->before());
    TRY(job->run());
    return restore->after();
  };
  auto transient_error = std::make_shared<std::optional<Error>>();
  env_.run(
      Pool::kFlush,
      [this, hard_state, install, transient_error]() -> Result<void> {
        // The snapshot may end with an entry of the new term, so the term is stored first
        // (invariant B9).
        if (hard_state) TRY(save_hard_state_(*hard_state));
        auto outcome = install();
        if (outcome || !is_shortage(outcome.error())) return outcome;
        *transient_error = outcome.error();
        return {};
      },
      lifetime_.guard([this, transient_error](const Result<void>& outcome) {
        if (!*transient_error) return flushed(outcome);
        require_reopen(**transient_error, "cannot install a snapshot");
      }));
}

// As after a crash, the disk holds either the old log or the new one, so it must be reopened.
void LogWriter::require_reopen(const Error& error, std::string_view what) {
  broken_ = true;
  flushes_.clear();
  events_.on_unreadable(Error(error.code(), fmt::format("{}: {}", what, error.message())));
}

bool LogWriter::put_entry(Entry& entry, std::optional<Term> own) {
  EntryHeader& header = entry.header;
  if (own && header.term == *own) {
    header.previous_chain = log_.position().chain;
  } else if (header.previous_chain != log_.position().chain ||
             header.append_time <= log_.position().append_time) {
    // Raft compares only terms and indexes. The chain also detects logs that agree in those but
    // differ in content, which an acknowledgment of this entry would conceal.
    broken_ = true;
    events_.on_divergence(
        fmt::format("entry {} of term {} from the leader does not continue this log, which ends "
                    "with entry {} of term {}: the logs of this group have diverged",
                    header.index.value(), header.term.value(), log_.last().index.value(),
                    log_.last().term.value()));
    return false;
  } else {
    // No space was requested for this entry, but the next segment must still be prepared.
    (void)space_.space(entry.payload.size());
  }
  log_.append({&entry, 1});
  events_.on_staged(entry, log_.position().chain);
  return true;
}

void LogWriter::put_held() {
  while (!held_.empty() && !broken_ && may_put(held_.front().operation)) {
    Held next = std::move(held_.front());
    held_.pop_front();
    put(std::move(next));
  }
}

void LogWriter::launch() {
  if (broken_ || flushes_.size() == storage::RaftLog::kFlushesInFlightMax) return;
  if (waiting_ > 0 || (!flushes_.empty() && flushes_.front().truncates)) return;
  PendingFlush pending{.job = log_.take_flush(), .operations = {}};
  // While a flush runs, the log may withhold a job although it has unwritten bytes. The staged
  // operations must then wait, or they would be acknowledged without having been written. If no
  // flush runs, the lack of a job means that the log has nothing to write.
  if (pending.job == nullptr && (staged_.empty() || !flushes_.empty())) return;
  pending.operations = std::exchange(staged_, {});
  sync_marker_at_.reset();
  idle_at_.reset();
  for (const raft::PersistOp& operation : pending.operations) {
    // Only the last hard state needs to be stored. It has either the same vote as an earlier one or
    // a higher term, and a replica never votes in a term that it has left.
    if (operation.hard_state) pending.hard_state = operation.hard_state;
    if (operation.truncate_after) pending.truncates = true;
  }
  flushes_.push_back(std::move(pending));
  if (flushes_.back().job != nullptr || flushes_.back().hard_state) {
    flush(flushes_.back());
    return;
  }
  // These operations write nothing, so there is no flush to wait for. The completion is posted,
  // because it calls back into the replica, which is the caller here.
  env_.post(lifetime_.guard([this] { flushed({}); }));
}

void LogWriter::flush(const PendingFlush& pending) {
  const auto began = flush_time_ ? std::nullopt : std::optional(env_.now().monotonic);
  // The writer owns the job, and the worker uses it only until `done` is posted. A replica is
  // destroyed after its pools.
  auto shortage = std::make_shared<std::optional<Error>>();
  env_.run(
      Pool::kFlush,
      [this, hard_state = pending.hard_state, job = pending.job.get(), shortage,
       blocked = blocked_]() -> Result<void> {
        // This flush may have been queued before the previous one ran out of space. Running it
        // would leave a gap in the log, and its completion would be credited to the previous flush.
        if (*blocked) {
          *shortage = Error(Errc::kUnavailable, "an earlier flush is blocked");
          return {};
        }
        // Vote and term are durable before any entry of that term (invariant B9).
        if (hard_state) TRY(save_hard_state_(*hard_state));
        auto outcome = job == nullptr ? Result<void>{} : job->run();
        // An error that is returned from this pool ends the process, so a shortage is passed on
        // separately. The job remembers the step that failed, and resumes there.
        if (outcome || !is_shortage(outcome.error())) return outcome;
        *shortage = outcome.error();
        *blocked = true;
        return {};
      },
      lifetime_.guard([this, shortage, began](const Result<void>& outcome) {
        if (began) flush_time_ = env_.now().monotonic - *began;
        if (!*shortage) return flushed(outcome);
        wait_for_resources(**shortage);
      }));
}

void LogWriter::wait_for_resources(const Error& shortage) {
  if (++waiting_ == 1) {
    env_.report(Severity::kWarn,
                fmt::format("group {}: cannot flush the log; retrying every second: {}",
                            group_.value(), shortage.describe()));
  }
  retry_at_ = env_.now().monotonic + kRetry;
  events_.wake_by(*retry_at_);
}

void LogWriter::flush_again() {
  retry_at_.reset();
  // Another flush has not completed yet. It will set the timer again.
  if (waiting_ < flushes_.size()) return;
  waiting_ = 0;
  *blocked_ = false;
  for (const PendingFlush& pending : flushes_) flush(pending);
}

void LogWriter::flushed(const Result<void>& outcome) {
  if (!outcome) {
    // The state of the written bytes is unknown, so they cannot be acknowledged. A retry would
    // prove nothing: the kernel reports a failed write-back once, and the next sync succeeds
    // (invariant B8).
    broken_ = true;
    env_.disk_failed(fmt::format("group {}: {}", group_.value(), outcome.error().describe()));
    events_.on_disk_failed();
    return;
  }
  CHECK(!flushes_.empty());
  PendingFlush pending = std::move(flushes_.front());
  flushes_.pop_front();
  if (pending.job != nullptr) log_.complete_flush(std::move(pending.job));
  if (pending.restored) {
    events_.on_restored();
    put(std::move(*pending.restored));
  }
  for (raft::PersistOp& operation : pending.operations) {
    events_.on_persisted(std::move(operation));
  }
  put_held();
  events_.on_flushed();
  if (flushes_.empty() && !broken_) {
    const MonotonicTime now = env_.now().monotonic;
    // The marker is delayed because it costs a sync. In a busy log, the next entry arrives first
    // and records the flushed position just as well (invariant B4).
    sync_marker_at_ = buggify(Buggify::kServerMarkerNow) ? now : now + kSyncMarkerDelay;
    idle_at_ = now + kIdle;
    events_.wake_by(*sync_marker_at_);
  }
}

bool LogWriter::write_sync_marker() {
  const bool idle = flushes_.empty() && staged_.empty() && held_.empty();
  if (broken_ || !idle || !log_.stage_sync_marker()) return false;
  launch();
  return true;
}

std::optional<MonotonicTime> LogWriter::on_timer(const Now& now) {
  if (retry_at_ && *retry_at_ <= now.monotonic) flush_again();
  if (sync_marker_at_ && *sync_marker_at_ <= now.monotonic) {
    sync_marker_at_.reset();
    write_sync_marker();
  }
  if (idle_at_ && *idle_at_ <= now.monotonic) {
    idle_at_.reset();
    space_.release_spare();
  }
  std::optional<MonotonicTime> next;
  for (const auto& at : {sync_marker_at_, idle_at_, retry_at_}) {
    if (at) next = next ? std::min(*next, *at) : *at;
  }
  return next;
}

}  // namespace lignum::server
