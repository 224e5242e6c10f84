#include "server/process/node_clock.h"

#include <chrono>

#include "raft/base/time.h"
#include "server/base/env.h"

namespace lignum::server {

namespace {

Duration wall_offset(const Now& now) {
  return now.wall.time_since_epoch() - now.monotonic.time_since_epoch();
}

}  // namespace

Now read_clocks() {
  return {.wall = std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now()),
          .monotonic = MonotonicTime(std::chrono::duration_cast<Duration>(
              std::chrono::steady_clock::now().time_since_epoch()))};
}

Now NodeClock::adjusted(Now raw) const {
  Duration offset = replacement_;
  if (offset == kNone) {
    offset = trusted_;
    if (offset == kNone || wall_offset(raw) - offset <= kStepMax) return raw;
  }
  return {.wall = WallTime(raw.monotonic.time_since_epoch() + offset), .monotonic = raw.monotonic};
}

void NodeClock::on_check(const ClockCheck& check) {
  const Duration offset = wall_offset(check.at);
  switch (check.verdict) {
    case ClockCheck::Verdict::kAlone:
      trusted_ = kNone;
      break;
    case ClockCheck::Verdict::kUnknown:
      // Without other evidence, the clock is trusted as it was at the start.
      if (trusted_.load() == kNone) trusted_ = offset;
      break;
    case ClockCheck::Verdict::kCorrect:
      trusted_ = offset;
      break;
    case ClockCheck::Verdict::kWrong:
      trusted_ = offset - check.ahead;
      break;
  }
  replacement_ = check.verdict == ClockCheck::Verdict::kWrong ? trusted_.load() : kNone;
}

}  // namespace lignum::server
