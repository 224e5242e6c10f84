#include "storage/log/space_ledger.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "storage/io/file.h"

namespace lignum::storage {

std::size_t SpaceOptions::segment_bytes(std::uint64_t capacity) const {
  constexpr std::uint64_t kSegmentsMin = 32;
  constexpr std::uint64_t kMiB = std::uint64_t{1} << 20;
  if (capacity == 0) return segment_bytes_max;
  const std::size_t share = capacity / kSegmentsMin / kMiB * kMiB;
  return std::min(segment_bytes_max, std::max(share, kSmallSegmentBytes));
}

std::uint64_t SpaceLedger::reserved_bytes() const {
  const MutexLock lock(mutex_);
  return reserved_;
}

std::size_t SpaceLedger::jobs_max(const SpaceOptions& options, std::uint64_t free_bytes) const {
  const MutexLock lock(mutex_);
  const std::uint64_t room = free_bytes - std::min(free_bytes, unwritten_ + options.free_bytes_min);
  // Several jobs get at most half of the room. That leaves the work space free, and at least as
  // much again for the appends that arrive while they run.
  return std::max<std::uint64_t>(1, room / 2 / options.work_space(capacity_));
}

void SpaceLedger::set_credit(std::uint64_t bytes) {
  credit_ = static_cast<std::int64_t>(std::min<std::uint64_t>(bytes, INT64_MAX / 2));
  pacing_ = true;
}

void SpaceLedger::on_compressed(std::uint64_t plain_bytes) {
  if (pacing_) credit_ += static_cast<std::int64_t>(plain_bytes / 2);
}

void SpaceLedger::on_appended(std::uint64_t bytes) {
  if (pacing_) credit_ -= static_cast<std::int64_t>(bytes);
}

Reservation::Reservation(std::shared_ptr<SpaceLedger> ledger, const SpaceOptions& options,
                         SpaceUse use)
    : ledger_(std::move(ledger)), options_(options), use_(use) {}

std::uint64_t Reservation::kept_free() const {
  const std::uint64_t promised = ledger_->unwritten_;
  if (use_ == SpaceUse::kRewrite) return promised + options_.free_bytes_min / 2;
  if (use_ == SpaceUse::kTrims) return promised + options_.free_bytes_min;
  // What a job has taken of the work space will return to it. If appends had to leave that part
  // free a second time, every rewrite on a nearly full disk would interrupt them.
  const std::uint64_t work_space = options_.work_space(ledger_->capacity());
  const std::uint64_t unused = work_space - std::min(work_space, ledger_->rewriting_);
  if (use_ == SpaceUse::kReplicated) return promised + unused + options_.free_bytes_min / 2;
  return promised + unused + options_.free_bytes_min * (use_ == SpaceUse::kDeferrable ? 2 : 1);
}

void Reservation::set(std::uint64_t written, std::uint64_t unwritten) {
  const std::uint64_t before = written_ + unwritten_;
  const std::uint64_t after = written + unwritten;
  ledger_->reserved_ = ledger_->reserved_ - before + after;
  ledger_->unwritten_ = ledger_->unwritten_ - unwritten_ + unwritten;
  if (use_ == SpaceUse::kRewrite) ledger_->rewriting_ = ledger_->rewriting_ - before + after;
  written_ = written;
  unwritten_ = unwritten;
}

Result<void> Reservation::ensure(const Directory& directory, std::uint64_t bytes) {
  if (bytes <= unwritten_) return {};
  const std::uint64_t more = bytes - unwritten_;
  TRY_ASSIGN(free, directory.free_bytes());
  const MutexLock lock(ledger_->mutex_);
  if (free < more + kept_free()) {
    return fail(Errc::kNoSpace, fmt::format("{}: not enough disk space: {} bytes are free, {} are "
                                            "needed and {} must stay free",
                                            directory.path(), free, more, kept_free()));
  }
  set(written_, bytes);
  return {};
}

Result<std::uint64_t> Reservation::available(const Directory& directory) const {
  TRY_ASSIGN(free, directory.free_bytes());
  const MutexLock lock(ledger_->mutex_);
  return free - std::min(free, kept_free());
}

void Reservation::on_written(std::uint64_t bytes) {
  const MutexLock lock(ledger_->mutex_);
  set(written_ + bytes, unwritten_ - std::min(unwritten_, bytes));
}

void Reservation::settle(std::uint64_t bytes) {
  const MutexLock lock(ledger_->mutex_);
  set(bytes, 0);
}

}  // namespace lignum::storage
