#include "server/replica/housekeeper.h"

#include <algorithm>
#include <cstddef>
#include <memory>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

Housekeeper::Housekeeper(Deps deps)
    : group_(deps.group),
      env_(deps.env),
      log_(deps.log),
      machine_(deps.machine),
      applied_(deps.applied),
      checkpoints_(std::move(deps.checkpoints)),
      pinned_(std::move(deps.pinned)),
      ended_(std::move(deps.ended)),
      feature_level_(std::move(deps.feature_level)) {}

void Housekeeper::applied(std::size_t bytes) {
  bytes_since_checkpoint_ += bytes;
  bytes_unsaved_ += bytes;
}

void Housekeeper::checkpoint_if_due() {
  if (bytes_since_checkpoint_ >= kCheckpointLogBytes || buggify(Buggify::kServerCheckpointNow)) {
    begin_routine();
  }
}

bool Housekeeper::backlogged(EntryUse use) const {
  const std::size_t more = use == EntryUse::kTakesSpace ? 0 : kCheckpointLogBytes;
  return bytes_unsaved_ >= kCheckpointBacklogMax + more;
}

MonotonicTime Housekeeper::force_checkpoint() {
  const MonotonicTime now = env_.now().monotonic;
  if (now >= next_try_ && !checkpoints_->busy()) {
    next_try_ = now + kCheckpointRetry;
    begin_routine();
  }
  return next_try_ > now ? next_try_ : now + kCheckpointRetry;
}

std::optional<Error> Housekeeper::stall() const {
  if (!backlogged(EntryUse::kTakesSpace) || !error_) return std::nullopt;
  return Error(
      is_shortage(*error_) ? error_->code() : Errc::kUnavailable,
      fmt::format("group {}: cannot write a checkpoint, and {} MiB of log are waiting for one: {}",
                  group_.value(), bytes_unsaved_ >> 20U, error_->message()));
}

void Housekeeper::checkpoint() {
  if (!snapshot_file_current()) begin(Checkpoints::SnapshotFile::kNeeded);
}

bool Housekeeper::snapshot_file_current() const {
  return std::min(checkpoints_->durable_checkpoint(), checkpoints_->newest_snapshot_file()) >=
         applied_.id.index;
}

void Housekeeper::begin_routine() {
  if (checkpoints_->busy() || checkpoints_->durable_checkpoint() >= applied_.id.index) return;
  const bool useful = checkpoints_without_snapshot_file_ + 1 >= kCheckpointsPerSnapshotFileMax ||
                      (log_.usage().wasteful_segments > 0 &&
                       env_.now().monotonic >= checkpoints_->snapshot_file_pause_end());
  begin(useful ? Checkpoints::SnapshotFile::kNeeded : Checkpoints::SnapshotFile::kNotNeeded);
}

void Housekeeper::make_snapshot_file() {
  const MonotonicTime now = env_.now().monotonic;
  if (now < next_try_ || applied_.id.index == Index()) return;
  next_try_ = now + kCheckpointRetry;
  begin(Checkpoints::SnapshotFile::kNeeded);
}

void Housekeeper::restored() {
  held_ = false;
  awaited_snapshot_ = Index();
  bytes_since_checkpoint_ = 0;
  bytes_unsaved_ = 0;
  bytes_being_saved_ = 0;
  error_.reset();
  checkpoints_->restored(applied_.id.index);
}

void Housekeeper::begin(Checkpoints::SnapshotFile snapshot_file) {
  if (checkpoints_->busy() || halted_ || held_) return;
  bytes_since_checkpoint_ = 0;
  bytes_being_saved_ = bytes_unsaved_;
  checkpoints_without_snapshot_file_ = snapshot_file == Checkpoints::SnapshotFile::kNeeded
                                           ? 0
                                           : checkpoints_without_snapshot_file_ + 1;
  checkpoints_->begin(
      applied_, machine_, snapshot_file, lifetime_.guard([this](const Result<void>& outcome) {
        error_.reset();
        if (outcome) {
          bytes_unsaved_ -= bytes_being_saved_;
        } else {
          env_.report(Severity::kWarn, fmt::format("group {}: checkpoint failed: {}",
                                                   group_.value(), outcome.error().describe()));
          error_ = outcome.error();
        }
        clean();
        ended_();
      }));
}

void Housekeeper::make_room(Index snapshot) {
  awaited_snapshot_ = snapshot;
  checkpoint();
  clean();
}

void Housekeeper::free_command_segments(bool is_stuck) {
  const MonotonicTime now = env_.now().monotonic;
  // Each refused request comes here.
  if ((is_stuck || error_) && now < next_try_) return;
  next_try_ = now + kCheckpointRetry;
  if (!is_stuck) return checkpoint();
  make_room(std::max(awaited_snapshot_, applied_.id.index.next()));
}

void Housekeeper::clean() {
  if (clean_job_ != nullptr || stopping_ || halted_ || held_) return;
  const Index snapshot_file = applied_.id.index < awaited_snapshot_
                                  ? checkpoints_->newest_snapshot_file()
                                  : checkpoints_->durable_snapshot_file();
  // If evictions freed nothing during a long transfer, the leader's disk would fill. But
  // version 1.0 takes it for corruption if a snapshot lacks records that were trimmed only after
  // it.
  const std::optional<Index> pinned = pinned_();
  const bool pins_trims = pinned && feature_level_() < kColumnSnapshotsLevel;
  log_.pin_above(pinned);
  clean_job_ = log_.take_clean(pins_trims ? std::min(snapshot_file, *pinned) : snapshot_file);
  if (clean_job_ == nullptr) return;
  env_.run(
      Pool::kBackground, [job = clean_job_.get()] { return job->run(); },
      lifetime_.guard([this](const Result<void>& outcome) {
        log_.complete_clean(std::move(clean_job_), outcome.has_value());
        if (!outcome) {
          env_.report(Severity::kWarn, fmt::format("group {}: cleaning failed: {}", group_.value(),
                                                   outcome.error().describe()));
        } else {
          // A job installs one copy, or deletes segments, so there may be more to do.
          clean();
        }
        ended_();
      }));
}

std::optional<MonotonicTime> Housekeeper::retry_removals(MonotonicTime now) {
  if (stopping_ || halted_) return std::nullopt;
  if (next_removal_ && now < *next_removal_) return next_removal_;
  const std::optional<Error> error = log_.retry_removals();
  if (error && !next_removal_) {
    env_.report(Severity::kWarn,
                fmt::format("group {}: an old segment cannot be removed; retrying every second: {}",
                            group_.value(), error->describe()));
  }
  next_removal_ = error ? std::optional(now + kRemovalRetry) : std::nullopt;
  return next_removal_;
}

}  // namespace lignum::server
