#include "server/replica/disk_watchdog.h"

#include <algorithm>
#include <cstddef>

#include "raft/options.h"

namespace lignum::server {

DiskWatch::DiskWatch(raft::Ticks election_ticks) : election_ticks_(election_ticks) {
  for (Patience& each : patience_) each.ticks = kPatienceMin * election_ticks;
}

bool DiskWatch::too_long(const DiskWaits& waits) const {
  for (std::size_t i = 0; i < kDiskWaits; ++i) {
    if (waits.of(static_cast<DiskWait>(i)) >= patience_.at(i).ticks) return true;
  }
  return false;
}

void DiskWatch::on_answer(DiskWait what, raft::Ticks waited) {
  const raft::Ticks least = kPatienceMin * election_ticks_;
  const raft::Ticks most = kPatienceMax * election_ticks_;
  Patience& patience = patience_.at(static_cast<std::size_t>(what));
  // No more than what counts, so that twice as much is a number.
  const raft::Ticks wanted = 2 * std::min(waited, most);
  if (wanted >= least) {
    patience.ticks = std::max(patience.ticks.load(), std::min(wanted, most));
    patience.quick = 0;
  } else if (++patience.quick >= kQuickAnswers) {
    patience.ticks = least;
    patience.quick = 0;
  }
}

}  // namespace lignum::server
