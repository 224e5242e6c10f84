#include "server/alerts/scan_queue.h"

#include <algorithm>
#include <iterator>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/mutex.h"
#include "server/alerts/scan.h"

namespace lignum::server::alerts {

std::vector<Scan> ScanQueue::take_startable(std::vector<Scan> requested) {
  std::vector<Scan> startable;
  const MutexLock lock(mutex_);
  std::ranges::move(requested, std::back_inserter(waiting_));
  for (Scan& scan : std::exchange(waiting_, {})) {
    if (scan.interest.expired()) continue;
    const auto reads = reads_.find(scan.rule->owner());
    const bool is_busy = reads != reads_.end() && reads->second >= kReadsPerOwnerMax;
    (is_busy ? waiting_ : startable).push_back(std::move(scan));
  }
  return startable;
}

void ScanQueue::begin_read(const std::string& owner) {
  const MutexLock lock(mutex_);
  ++reads_[owner];
}

void ScanQueue::end_read(const std::string& owner) {
  const MutexLock lock(mutex_);
  const auto reads = reads_.find(owner);
  CHECK(reads != reads_.end());
  if (--reads->second == 0) reads_.erase(reads);
}

bool ScanQueue::has_waiting() {
  const MutexLock lock(mutex_);
  return !waiting_.empty();
}

void ScanQueue::clear() {
  const MutexLock lock(mutex_);
  waiting_.clear();
}

}  // namespace lignum::server::alerts
