#pragma once

// The thread pool that runs HTTP handlers.

#include <cstddef>
#include <deque>
#include <functional>
#include <thread>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::server::http {

// Each thread serves one request at a time and may block. Threads are started on demand and then
// reused.
//
// Owned by HttpServer. Any thread may submit tasks.
class WorkerPool {
 public:
  using Task = std::move_only_function<void()>;

  explicit WorkerPool(std::size_t threads_max) : threads_max_(threads_max) {}
  // Calls stop().
  ~WorkerPool();
  WorkerPool(const WorkerPool&) = delete;
  WorkerPool& operator=(const WorkerPool&) = delete;

  // The caller limits the number of tasks; one that finds all threads busy is queued. Returns false
  // and leaves `task` unchanged after stop(), or if the system has no more threads.
  [[nodiscard]] bool submit(Task& task) EXCLUDES(mutex_);
  // Waits until all submitted tasks have ended.
  void stop() EXCLUDES(mutex_);

 private:
  void run() EXCLUDES(mutex_);

  const std::size_t threads_max_;
  Mutex mutex_;
  ConditionVariable changed_;
  std::deque<Task> tasks_ GUARDED_BY(mutex_);
  std::size_t idle_ GUARDED_BY(mutex_) = 0;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::http
