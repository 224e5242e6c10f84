#pragma once

// std::mutex with the annotations of clang's thread-safety analysis, which libstdc++'s own lacks.
// docs/ARCHITECTURE.md gives the order in which locks may be nested.

#include <pthread.h>
#include <time.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <mutex>

#if defined(__clang__)
#define LIGNUM_THREAD_ANNOTATION(x) __attribute__((x))
#else
#define LIGNUM_THREAD_ANNOTATION(x)
#endif

#define GUARDED_BY(x) LIGNUM_THREAD_ANNOTATION(guarded_by(x))
#define REQUIRES(...) LIGNUM_THREAD_ANNOTATION(requires_capability(__VA_ARGS__))
#define EXCLUDES(...) LIGNUM_THREAD_ANNOTATION(locks_excluded(__VA_ARGS__))

namespace lignum {

class LIGNUM_THREAD_ANNOTATION(capability("mutex")) Mutex {
 public:
  void lock() LIGNUM_THREAD_ANNOTATION(acquire_capability()) { mutex_.lock(); }
  void unlock() LIGNUM_THREAD_ANNOTATION(release_capability()) { mutex_.unlock(); }

 private:
  friend class ConditionVariable;
  std::mutex mutex_;
};

class LIGNUM_THREAD_ANNOTATION(scoped_lockable) MutexLock {
 public:
  explicit MutexLock(Mutex& mutex) LIGNUM_THREAD_ANNOTATION(acquire_capability(mutex))
      : mutex_(mutex) {
    mutex_.lock();
  }
  ~MutexLock() LIGNUM_THREAD_ANNOTATION(release_capability()) { mutex_.unlock(); }
  MutexLock(const MutexLock&) = delete;
  MutexLock& operator=(const MutexLock&) = delete;

 private:
  Mutex& mutex_;
};

// Callers wait in an explicit loop rather than with a predicate, so that the analysis sees guarded
// members being read under their lock.
class ConditionVariable {
 public:
  void wait(Mutex& mutex) REQUIRES(mutex) {
    std::unique_lock<std::mutex> lock(mutex.mutex_, std::adopt_lock);
    condition_.wait(lock);
    lock.release();
  }
  // False if the deadline passed first.
  template <class Clock, class Unit>
  bool wait_until(Mutex& mutex, const std::chrono::time_point<Clock, Unit>& deadline)
      REQUIRES(mutex) {
    // A libstdc++ that was configured for a glibc before 2.30, like conda-forge's, waits by the
    // wall clock instead. Setting that back by an hour would prolong the wait by an hour.
    static_assert(Clock::is_steady);
    const Unit since_boot = std::max(deadline.time_since_epoch(), Unit::zero());
    const auto seconds = std::chrono::floor<std::chrono::seconds>(since_boot);
    const auto rest = std::chrono::floor<std::chrono::nanoseconds>(since_boot - seconds);
    const timespec until{.tv_sec = seconds.count(), .tv_nsec = rest.count()};
    return ::pthread_cond_clockwait(condition_.native_handle(), mutex.mutex_.native_handle(),
                                    CLOCK_MONOTONIC, &until) != ETIMEDOUT;
  }
  void notify_one() { condition_.notify_one(); }
  void notify_all() { condition_.notify_all(); }

 private:
  std::condition_variable condition_;
};

}  // namespace lignum
