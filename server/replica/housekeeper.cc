#include "server/replica/housekeeper.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::server {

Upkeep::Upkeep(Parts parts)
    : group_(parts.group),
      ports_(parts.ports),
      log_(parts.log),
      machine_(parts.machine),
      applied_(parts.applied),
      checkpoints_(std::move(parts.checkpoints)),
      pinned_(std::move(parts.pinned)),
      ended_(std::move(parts.ended)) {}

void Upkeep::applied(std::size_t bytes) {
  bytes_since_checkpoint_ += bytes;
  bytes_unsaved_ += bytes;
}

void Upkeep::checkpoint_if_due() {
  if (bytes_since_checkpoint_ >= kCheckpointLogBytes || buggify(Buggify::kServerCheckpointNow)) {
    begin_routine();
  }
}

bool Upkeep::behind(EntryUse use) const {
  const std::size_t more = use == EntryUse::kTakesSpace ? 0 : kCheckpointLogBytes;
  return bytes_unsaved_ >= kCheckpointBacklogMax + more;
}

std::int64_t Upkeep::urge() {
  const std::int64_t now = ports_.now().monotonic_us;
  if (now >= next_try_ && !checkpoints_->busy()) {
    next_try_ = now + kCheckpointRetryUs;
    begin_routine();
  }
  return next_try_ > now ? next_try_ : now + kCheckpointRetryUs;
}

std::optional<Error> Upkeep::stall() const {
  if (!behind(EntryUse::kTakesSpace) || !error_) return std::nullopt;
  return Error(
      is_shortage(*error_) ? error_->code() : Errc::kUnavailable,
      fmt::format("group {}: {} MiB of log wait for a checkpoint, which cannot be written: "
                  "{}",
                  group_.value(), bytes_unsaved_ >> 20U, error_->message()));
}

void Upkeep::checkpoint() {
  if (!imaged()) begin(Checkpoints::Image::kNeeded);
}

bool Upkeep::imaged() const {
  return std::min(checkpoints_->durable_checkpoint(), checkpoints_->newest_image()) >=
         applied_.id.index;
}

void Upkeep::begin_routine() {
  if (checkpoints_->busy() || checkpoints_->durable_checkpoint() >= applied_.id.index) return;
  const bool useful = checkpoints_without_image_ + 1 >= kCheckpointsPerImageMax ||
                      log_.usage().wasteful_segments > 0;
  begin(useful ? Checkpoints::Image::kNeeded : Checkpoints::Image::kNotNeeded);
}

void Upkeep::make_image() {
  const std::int64_t now = ports_.now().monotonic_us;
  if (now < next_try_ || applied_.id.index == Index()) return;
  next_try_ = now + kCheckpointRetryUs;
  begin(Checkpoints::Image::kNeeded);
}

void Upkeep::restored() {
  held_ = false;
  bytes_since_checkpoint_ = 0;
  bytes_unsaved_ = 0;
  bytes_being_saved_ = 0;
  error_.reset();
  checkpoints_->restored(applied_.id.index);
}

void Upkeep::begin(Checkpoints::Image image) {
  if (checkpoints_->busy() || halted_ || held_) return;
  bytes_since_checkpoint_ = 0;
  bytes_being_saved_ = bytes_unsaved_;
  checkpoints_without_image_ =
      image == Checkpoints::Image::kNeeded ? 0 : checkpoints_without_image_ + 1;
  checkpoints_->begin(
      applied_, machine_, image, [this, alive = lifetime_.flag()](const Result<void>& outcome) {
        if (!*alive) return;
        error_.reset();
        if (outcome) {
          bytes_unsaved_ -= bytes_being_saved_;
        } else {
          ports_.report(Severity::kWarn, fmt::format("group {}: no checkpoint: {}", group_.value(),
                                                     outcome.error().describe()));
          error_ = outcome.error();
        }
        clean();
        ended_();
      });
}

void Upkeep::clean() {
  if (clean_job_ != nullptr || stopping_ || halted_ || held_) return;
  const Index image = checkpoints_->durable_image();
  clean_job_ = log_.take_clean(std::min(image, pinned_().value_or(image)));
  if (clean_job_ == nullptr) return;
  ports_.run(
      Pool::kBackground, [job = clean_job_.get()] { return job->run(); },
      [this, alive = lifetime_.flag()](const Result<void>& outcome) {
        if (!*alive) return;
        log_.complete_clean(std::move(clean_job_), outcome.has_value());
        if (!outcome) {
          ports_.report(Severity::kWarn, fmt::format("group {}: cleaning failed: {}",
                                                     group_.value(), outcome.error().describe()));
        } else {
          // What was freed may be the room that copies of other segments wanted.
          clean();
        }
        ended_();
      });
}

}  // namespace lignum::server
