#include "server/replica/disk_watchdog.h"

#include <algorithm>
#include <cstddef>

#include "raft/options.h"

namespace lignum::server {

DiskWatchdog::DiskWatchdog(raft::Ticks election_ticks) : election_ticks_(election_ticks) {
  for (Timeout& timeout : timeouts_) timeout.ticks = kLimitMin * election_ticks;
}

bool DiskWatchdog::too_long(const DiskWaits& waits) const {
  for (std::size_t i = 0; i < kDiskWaits; ++i) {
    if (waits.of(static_cast<DiskWait>(i)) >= timeouts_.at(i).ticks) return true;
  }
  return false;
}

void DiskWatchdog::on_completion(DiskWait what, raft::Ticks waited) {
  const raft::Ticks least = kLimitMin * election_ticks_;
  const raft::Ticks most = kLimitMax * election_ticks_;
  Timeout& timeout = timeouts_.at(static_cast<std::size_t>(what));
  // Clamp first, so that doubling cannot overflow.
  const raft::Ticks wanted_ticks = 2 * std::min(waited, most);
  if (wanted_ticks >= least) {
    timeout.ticks = std::max(timeout.ticks.load(), std::min(wanted_ticks, most));
    timeout.quick = 0;
  } else if (++timeout.quick >= kFastCompletions) {
    timeout.ticks = least;
    timeout.quick = 0;
  }
}

}  // namespace lignum::server
