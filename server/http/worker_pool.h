#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <thread>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::server::http {

// Threads that serve one request each, and may block while they do. They are started when they are
// needed and then wait for more.
//
// Owned by HttpServer. Any thread may submit.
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
