#include "storage/io/write_mode_selector.h"

#include <chrono>
#include <cstddef>
#include <utility>

#include "raft/base/mutex.h"

namespace lignum::storage {

namespace {

struct SharedSelector {
  Mutex mutex;
  WriteModeSelector selector GUARDED_BY(mutex);
};

SharedSelector& shared_selector() {
  static SharedSelector shared;
  return shared;
}

}  // namespace

WriteMode WriteModeSelector::write_mode() const {
  if (flushes_left_ > 0) return winner_;
  return cached_cost_ < 0 ? WriteMode::kCached : WriteMode::kDirect;
}

void WriteModeSelector::on_flushed(WriteMode taken, std::size_t bytes,
                                   std::chrono::nanoseconds took) {
  if (flushes_left_ > 0) {
    --flushes_left_;
    return;
  }
  // Groups flush concurrently, so this flush may have started under the other mode.
  if (taken != write_mode()) return;
  const double cost = static_cast<double>(took.count()) / static_cast<double>(bytes);
  if (taken == WriteMode::kCached) {
    cached_cost_ = cost;
    return;
  }
  if (std::exchange(cached_cost_, -1) < cost) ++cached_wins_;
  if (++pairs_ < kTrialPairs) return;
  winner_ =
      std::exchange(cached_wins_, 0) >= kCachedWinsMin ? WriteMode::kCached : WriteMode::kDirect;
  pairs_ = 0;
  flushes_left_ = kSettledFlushes;
}

WriteMode TimedWrites::mode_for(std::size_t bytes) {
  if (bytes < kLargeBytes) return WriteMode::kDirect;
  if (std::exchange(bytes_, bytes_ + bytes) != 0) return mode_;
  start_time_ = std::chrono::steady_clock::now();
  SharedSelector& shared = shared_selector();
  const MutexLock lock(shared.mutex);
  mode_ = shared.selector.write_mode();
  return mode_;
}

void TimedWrites::on_synced() {
  if (bytes_ == 0) return;
  const auto took = std::chrono::steady_clock::now() - start_time_;
  SharedSelector& shared = shared_selector();
  const MutexLock lock(shared.mutex);
  shared.selector.on_flushed(mode_, std::exchange(bytes_, 0), took);
}

}  // namespace lignum::storage
