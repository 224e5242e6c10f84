#pragma once

// Detects stalls of the threads that all users share: the reactors and the alert evaluator.
//
// Such a thread works in turns, for example one task of an event loop, and everything else on the
// thread waits for the current turn. A stall is a turn that uses too much CPU time. The watch reads
// the thread's CPU clock, as Seastar's stall detector does, so a loaded or paused machine causes no
// false alarm. For the same reason, it does not notice a turn that blocks.

#include <pthread.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"

namespace lignum::net {

struct StallWatchOptions {
  // A turn that has used this much CPU time is a stall. The watch samples at half this interval,
  // and measures a turn from its first sample, so it can miss a turn of up to twice this length.
  Duration threshold = 100 * kMillisecond;
  // For tests: a thread whose turn has used this much gets SIGABRT, so that a debugger or a core
  // dump shows its stack. A value below `threshold` has the effect of `threshold`.
  std::optional<Duration> abort_after{};
  // Called on the thread of the watch, with its lock held.
  CopyableFunction<void(const std::string&)> warn;
};

// Owns one thread. Thread-safe.
class StallWatch {
 public:
  // Registers the calling thread until it destroys this object.
  class WatchedThread {
   public:
    // `watch` must outlive this object. If it is null, the thread is not watched.
    WatchedThread(StallWatch* watch, std::string name);
    ~WatchedThread();
    WatchedThread(const WatchedThread&) = delete;
    WatchedThread& operator=(const WatchedThread&) = delete;

    // Only the watched thread calls this, so the increment needs no locked instruction.
    void end_turn() {
      turns_.store(turns_.load(std::memory_order_relaxed) + 1, std::memory_order_release);
    }

   private:
    friend class StallWatch;
    StallWatch* const watch_;
    std::atomic<std::uint64_t> turns_ = 0;
  };

  // Throws std::system_error if the thread cannot be created.
  explicit StallWatch(StallWatchOptions options);
  ~StallWatch();
  StallWatch(const StallWatch&) = delete;
  StallWatch& operator=(const StallWatch&) = delete;

  // The number of turns that have stalled, including those without a warning.
  [[nodiscard]] std::uint64_t stalls() const { return stalls_; }

 private:
  struct ThreadState {
    const WatchedThread* thread = nullptr;
    pthread_t handle{};
    std::string name;
    // The turn of the last sample, and the CPU clock at the first sample of that turn.
    std::optional<std::uint64_t> turn{};
    Duration turn_start{};
    bool counted = false;
    // The CPU time in the last warning, and when that was logged.
    Duration warned{};
    std::chrono::steady_clock::time_point warned_at{};
  };

  void run() EXCLUDES(mutex_);
  void sample(ThreadState& state) REQUIRES(mutex_);

  const StallWatchOptions options_;
  std::atomic<std::uint64_t> stalls_ = 0;
  // Held during a sample, so that the sampled thread cannot end.
  Mutex mutex_;
  ConditionVariable stop_requested_;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<ThreadState> threads_ GUARDED_BY(mutex_);
  // Last, because it uses the other members as soon as it exists.
  std::thread sampler_;
};

}  // namespace lignum::net
