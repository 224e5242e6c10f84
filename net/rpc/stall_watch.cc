#include "net/rpc/stall_watch.h"

#include <fmt/format.h>
#include <pthread.h>

#include <chrono>
#include <csignal>
#include <cstdint>
#include <ctime>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "storage/io/thread_name.h"

namespace lignum::net {

namespace {

// NOLINTBEGIN(misc-include-cleaner): POSIX declares these in <pthread.h> and <time.h>
std::optional<Duration> read_cpu_clock(pthread_t thread) {
  clockid_t clock{};
  timespec time{};
  if (pthread_getcpuclockid(thread, &clock) != 0 || ::clock_gettime(clock, &time) != 0) {
    return std::nullopt;
  }
  return time.tv_sec * kSecond + Duration(time.tv_nsec / 1000);
}
// NOLINTEND(misc-include-cleaner)

}  // namespace

StallWatch::WatchedThread::WatchedThread(StallWatch* watch, std::string name) : watch_(watch) {
  if (watch_ == nullptr) return;
  const MutexLock lock(watch_->mutex_);
  watch_->threads_.push_back({.thread = this, .handle = pthread_self(), .name = std::move(name)});
}

StallWatch::WatchedThread::~WatchedThread() {
  if (watch_ == nullptr) return;
  const MutexLock lock(watch_->mutex_);
  std::erase_if(watch_->threads_, [this](const ThreadState& each) { return each.thread == this; });
}

StallWatch::StallWatch(StallWatchOptions options)
    : options_(std::move(options)), sampler_([this] { run(); }) {}

StallWatch::~StallWatch() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    stop_requested_.notify_one();
  }
  sampler_.join();
}

void StallWatch::run() {
  set_thread_name("stall-watch");
  const MutexLock lock(mutex_);
  while (!stopping_) {
    for (ThreadState& state : threads_) sample(state);
    stop_requested_.wait_until(mutex_, std::chrono::steady_clock::now() + options_.threshold / 2);
  }
}

void StallWatch::sample(ThreadState& state) {
  // This thread can be descheduled between any two reads. Only if the count is the same before and
  // after does the value of the clock belong to that turn.
  const std::uint64_t turn = state.thread->turns_;
  const std::optional<Duration> cpu_time = read_cpu_clock(state.handle);
  if (!cpu_time || turn != state.thread->turns_) return;
  if (std::exchange(state.turn, turn) != turn) {
    state.turn_start = *cpu_time;
    state.counted = false;
  }
  const Duration used = *cpu_time - state.turn_start;
  if (used < options_.threshold) return;
  if (!std::exchange(state.counted, true)) ++stalls_;

  // The warning does not wait for the end of the turn, which may never come. Within a minute, only
  // twice the time is logged again, so the log shows the longest stall but cannot be flooded.
  const bool aborts = options_.abort_after && used >= *options_.abort_after;
  const auto now = std::chrono::steady_clock::now();
  if (!aborts && used < 2 * state.warned && now < state.warned_at + kMinute) return;
  state.warned = used;
  state.warned_at = now;
  options_.warn(fmt::format("{} stalled: one task has used {} ms of CPU time so far; {}",
                            state.name, used / kMillisecond,
                            aborts ? "aborting" : "see docs/reference/limits.md"));
  // NOLINTNEXTLINE(misc-include-cleaner): POSIX declares it in <signal.h>
  if (aborts) pthread_kill(state.handle, SIGABRT);
}

}  // namespace lignum::net
