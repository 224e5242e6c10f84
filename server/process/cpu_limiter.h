#pragma once

// Keeps searches and compression from delaying appends (docs/design/0055-append-latency.md).
//
// While the node has appends, the limited threads do two things at their yield points. They offer
// their core every 100 us, because Linux often lets a woken thread wait for the next timer tick,
// whatever the priority of the running one. They also sleep as needed to stay within the limit of a
// CpuController, because an exhausted CPU quota stops every thread of a container or a virtual
// machine.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/yield_point.h"
#include "server/process/latencies.h"
#include "server/process/work_pool.h"

namespace lignum::server {

// Divides a rate of CPU time among threads: a token bucket, kept as the time at which all charges
// are paid off. Thread-safe.
class CpuBucket {
 public:
  // The threads may be this far ahead of the rate, which avoids very short sleeps, and may catch up
  // by as much.
  static constexpr Duration kTolerance = 2 * kMillisecond;
  // Debt beyond this is dropped, so that a sleeping job soon notices a cancellation or a new limit.
  static constexpr Duration kSleepMax = 50 * kMillisecond;

  // Charges `cpu_time` at a rate of `cores`, and returns how long the caller must sleep.
  [[nodiscard]] Duration charge(Duration cpu_time, double cores, MonotonicTime now);

 private:
  std::atomic<MonotonicTime> paid_at_{MonotonicTime()};
};

// One thread's claim to an equal part of a CpuBucket's rate. The bucket alone lets the threads take
// turns, so one whose yield points are far apart, as with an expensive pattern, would get nearly
// all of the rate.
class CpuShare {
 public:
  // `common` must outlive this.
  explicit CpuShare(CpuBucket& common) : common_(common) {}

  // Like CpuBucket::charge(), but a thread that stays within `cores / threads` does not sleep.
  [[nodiscard]] Duration charge(Duration cpu_time, double cores, int threads, MonotonicTime now);

 private:
  CpuBucket& common_;
  CpuBucket own_;
};

// Stops one thread's yields while they starve it. A reactor returns a yielded core within
// microseconds, but a busy process or a long match keeps it for a whole time slice. Not
// thread-safe.
class YieldGate {
 public:
  static constexpr Duration kPause = 500 * kMillisecond;

  [[nodiscard]] bool is_open(MonotonicTime now) const { return now >= opens_at_; }
  // Records a yield that followed `used` of CPU time, took `waited`, and ended at `now`.
  void on_yielded(Duration used, Duration waited, MonotonicTime now);

 private:
  MonotonicTime opens_at_;
  // Sums since the last decision.
  Duration used_{};
  Duration waited_{};
};

// Owned by App. A thread that outlives it is no longer limited. Thread-safe.
class CpuLimiter {
 public:
  enum class Kind : std::uint8_t {
    kSearch,
    // Can be deferred during a burst of appends, but runs freely while appends wait for it.
    kMaintenance,
    // Never sleeps: for reads and incoming snapshots, which replication may wait for, and for
    // backups, which have their own rate limit.
    kYieldOnly,
  };

  struct Appends {
    // A number that changes with each flush of a log.
    std::int64_t flushes = 0;
    // See CpuSample::paced.
    bool paced = false;
  };

  // `appends` is called on a thread that this starts. Throws std::system_error if that thread
  // cannot be created.
  CpuLimiter(std::size_t cores, CopyableFunction<Appends()> appends, CpuLimiterStats& stats);
  ~CpuLimiter();
  CpuLimiter(const CpuLimiter&) = delete;
  CpuLimiter& operator=(const CpuLimiter&) = delete;

  // Returns a factory whose handlers limit their threads.
  [[nodiscard]] YieldHandlerFactory handler_for(Kind kind);

 private:
  struct Shared;
  class LimitedThread;

  void run() EXCLUDES(mutex_);
  // Sleeps until `end`, and returns the delay that it has measured meanwhile.
  [[nodiscard]] Duration probe_until(MonotonicTime end, Duration interval) REQUIRES(mutex_);

  const std::size_t cores_;
  const CopyableFunction<Appends()> appends_;
  CpuLimiterStats& stats_;
  const std::shared_ptr<Shared> shared_;

  Mutex mutex_;
  ConditionVariable stop_requested_;
  bool stopping_ GUARDED_BY(mutex_) = false;
  // Declared last, so that the thread is joined before the other members are destroyed.
  WorkPool thread_{{.name = "cpu-limiter"}};
};

}  // namespace lignum::server
