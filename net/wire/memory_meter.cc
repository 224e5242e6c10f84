#include "net/wire/memory_meter.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <expected>

#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::net {

MemoryMeter& MemoryMeter::unlimited() {
  static MemoryMeter meter;
  return meter;
}

Result<void> MemoryMeter::cover(std::size_t more) {
  const std::size_t needed = used_ + scratch_ + more;
  if (needed <= grant_->units()) return {};
  if (auto grown = grant_->grow(needed - grant_->units()); !grown) {
    // Connections always hold a part of the pool. Without a margin for them, a request that can
    // never fit would be told to retry.
    const std::size_t reachable = limit_ - limit_ / 8;
    if (grown.error().code() == Errc::kOverloaded && needed > reachable) {
      grown = fail(Errc::kTooLarge,
                   fmt::format("the request needs more than {} MiB, which is most of this node's "
                               "memory pool; make it smaller, or raise limits.memory",
                               reachable >> 20U));
    }
    if (!refusal_) refusal_ = {.error = grown.error(), .needed = needed};
    return grown;
  }
  // A small request takes small steps, so that thousands of them fit into the pool.
  static_cast<void>(grant_->grow_up_to(std::min(needed, kStepBytes)));
  return {};
}

Result<void> MemoryMeter::add(std::size_t bytes) {
  if (grant_ == nullptr) return {};
  const MutexLock lock(mutex_);
  TRY(cover(bytes));
  used_ += bytes;
  return {};
}

void MemoryMeter::remove(std::size_t bytes) {
  if (grant_ == nullptr) return;
  const MutexLock lock(mutex_);
  CHECK(bytes <= used_);
  used_ -= bytes;
}

Result<void> MemoryMeter::scratch(std::size_t bytes) {
  if (grant_ == nullptr) return {};
  const MutexLock lock(mutex_);
  if (bytes <= scratch_) return {};
  TRY(cover(bytes - scratch_));
  scratch_ = bytes;
  return {};
}

void MemoryMeter::trim() {
  if (grant_ == nullptr) return;
  const MutexLock lock(mutex_);
  scratch_ = 0;
  if (grant_->units() > used_) grant_->shrink(grant_->units() - used_);
}

std::size_t MemoryMeter::used() const {
  const MutexLock lock(mutex_);
  return used_;
}

Result<void> MemoryMeter::check() const {
  if (grant_ == nullptr) return {};
  const MutexLock lock(mutex_);
  if (refusal_) return std::unexpected(refusal_->error);
  return {};
}

std::size_t MemoryMeter::take_refusal() {
  const MutexLock lock(mutex_);
  const std::size_t needed = refusal_ ? refusal_->needed : 0;
  refusal_.reset();
  return needed;
}

void MemoryMeter::absorb(Grant other) {
  CHECK(grant_ != nullptr && other.ready());
  const MutexLock lock(mutex_);
  // `other` returns the same number when it is destroyed.
  grant_->overdraw(other.units());
}

Result<void> MemoryCharge::set(std::size_t bytes) {
  if (bytes > bytes_) TRY(meter_.add(bytes - bytes_));
  if (bytes < bytes_) meter_.remove(bytes_ - bytes);
  bytes_ = bytes;
  return {};
}

}  // namespace lignum::net
