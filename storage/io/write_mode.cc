#include "storage/io/write_mode.h"

#include <chrono>
#include <cstddef>
#include <utility>

#include "raft/base/mutex.h"

namespace lignum::storage {

namespace {

struct SharedTrial {
  Mutex mutex;
  WriteTrial trial GUARDED_BY(mutex);
};

SharedTrial& shared_trial() {
  static SharedTrial shared;
  return shared;
}

}  // namespace

WriteWay WriteTrial::way() const {
  if (flushes_left_ > 0) return winner_;
  return cached_cost_ < 0 ? WriteWay::kCached : WriteWay::kDirect;
}

void WriteTrial::on_flushed(WriteWay taken, std::size_t bytes, std::chrono::nanoseconds took) {
  if (flushes_left_ > 0) {
    --flushes_left_;
    return;
  }
  // Several groups flush at once, and this one began when the other way was next.
  if (taken != way()) return;
  const double cost = static_cast<double>(took.count()) / static_cast<double>(bytes);
  if (taken == WriteWay::kCached) {
    cached_cost_ = cost;
    return;
  }
  if (cost < std::exchange(cached_cost_, -1)) ++direct_wins_;
  if (++pairs_ < kTrialPairs) return;
  winner_ = 2 * std::exchange(direct_wins_, 0) > pairs_ ? WriteWay::kDirect : WriteWay::kCached;
  pairs_ = 0;
  flushes_left_ = kSettledFlushes;
}

WriteWay TimedWrites::way_for(std::size_t bytes) {
  if (bytes < kLargeBytes) return WriteWay::kDirect;
  if (std::exchange(bytes_, bytes_ + bytes) != 0) return way_;
  began_ = std::chrono::steady_clock::now();
  SharedTrial& shared = shared_trial();
  const MutexLock lock(shared.mutex);
  way_ = shared.trial.way();
  return way_;
}

void TimedWrites::on_synced() {
  if (bytes_ == 0) return;
  const auto took = std::chrono::steady_clock::now() - began_;
  SharedTrial& shared = shared_trial();
  const MutexLock lock(shared.mutex);
  shared.trial.on_flushed(way_, std::exchange(bytes_, 0), took);
}

}  // namespace lignum::storage
