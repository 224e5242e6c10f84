#pragma once

#include <atomic>
#include <chrono>

namespace lignum {

// Blocks for this long, or until a signal arrives.
void interruptible_sleep(std::chrono::milliseconds duration);
// Blocks for this long, or until `stop` is true; it is read ten times a second.
void sleep_unless_stopped(const std::atomic<bool>& stop, std::chrono::microseconds duration);

}  // namespace lignum
