#pragma once

// Blocking sleeps that end early on a signal or a stop flag, for the polling loops of logctl and
// the client library.

#include <atomic>
#include <chrono>

#include "raft/base/time.h"

namespace lignum {

// Blocks for `duration`, or until a signal arrives.
void interruptible_sleep(std::chrono::milliseconds duration);
// Blocks for `duration`, or until `stop` is true. Polls `stop` every 100 ms.
void sleep_unless_stopped(const std::atomic<bool>& stop, Duration duration);

}  // namespace lignum
