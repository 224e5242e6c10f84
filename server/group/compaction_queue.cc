#include "server/group/compaction_queue.h"

#include <algorithm>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

bool CompactionQueue::try_acquire(GroupId group, MonotonicTime now) {
  const MutexLock lock(mutex_);
  std::erase_if(waiters_, [now](const Waiter& each) { return each.renewed + kLease < now; });
  const auto own_waiter = std::ranges::find(waiters_, group, &Waiter::group);
  if (own_waiter == waiters_.end()) {
    waiters_.push_back({.group = group, .renewed = now});
  } else {
    own_waiter->renewed = now;
  }
  return waiters_.front().group == group;
}

void CompactionQueue::release(GroupId group) {
  const MutexLock lock(mutex_);
  std::erase_if(waiters_, [group](const Waiter& each) { return each.group == group; });
}

}  // namespace lignum::server
