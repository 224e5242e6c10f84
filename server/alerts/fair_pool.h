#pragma once

// A pool of threads that several accounts share, so that the slow jobs of one cannot block the
// others. An account is a user, or a receiver of notifications.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::server::alerts {

// Threads start when they are first needed. Thread-safe.
class FairPool {
 public:
  using Job = std::move_only_function<void()>;
  struct Options {
    std::size_t threads_max = 1;
    // Limits for one account.
    std::size_t running_max = 1;
    std::size_t queued_max = SIZE_MAX;
    // No job starts while this many run that began less than kRecentFor ago. That limits the
    // concurrency of short jobs, but does not let long ones block the pool.
    std::size_t recent_max = SIZE_MAX;
    // The name of the threads; a string literal.
    const char* name = "alert-worker";
  };
  static constexpr std::chrono::milliseconds kRecentFor{250};

  explicit FairPool(const Options& options) : options_(options) {}
  ~FairPool() { stop(); }
  FairPool(const FairPool&) = delete;
  FairPool& operator=(const FairPool&) = delete;

  // The jobs of an account start in order. Returns false, and drops the job, if the account's queue
  // is full or the pool was stopped.
  [[nodiscard]] bool submit(const std::string& account, Job job) EXCLUDES(mutex_);
  // Runs everything that was submitted, then joins the threads.
  void stop() EXCLUDES(mutex_);

 private:
  struct Account {
    std::deque<Job> queue;
    std::size_t running = 0;
    // The value of turns_ when its last job began, or when its first one was submitted.
    std::uint64_t served = 0;
  };
  using Accounts = std::map<std::string, Account>;

  void run_thread() EXCLUDES(mutex_);
  // Returns the account that has waited longest and may start a job, or the end.
  [[nodiscard]] Accounts::iterator next_account() REQUIRES(mutex_);

  const Options options_;
  Mutex mutex_;
  ConditionVariable changed_;
  Accounts accounts_ GUARDED_BY(mutex_);
  std::uint64_t turns_ GUARDED_BY(mutex_) = 0;
  // For each running job: when it ceases to be recent.
  std::multiset<std::chrono::steady_clock::time_point> recent_until_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::alerts
