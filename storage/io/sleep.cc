#include "storage/io/sleep.h"

#include <sys/poll.h>

#include <algorithm>
#include <atomic>
#include <chrono>

#include "raft/base/time.h"

namespace lignum {

void interruptible_sleep(std::chrono::milliseconds duration) {
  ::poll(nullptr, 0, static_cast<int>(duration.count()));
}

void sleep_unless_stopped(const std::atomic<bool>& stop, Duration duration) {
  using namespace std::chrono;
  constexpr milliseconds kStep{100};
  const auto end = steady_clock::now() + duration;
  for (auto now = steady_clock::now(); now < end && !stop; now = steady_clock::now()) {
    interruptible_sleep(std::min(kStep, ceil<milliseconds>(end - now)));
  }
}

}  // namespace lignum
