#include "server/http/worker_pool.h"

#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"
#include "server/process/work_pool.h"
#include "storage/io/thread_name.h"

namespace lignum::server::http {

WorkerPool::~WorkerPool() { stop(); }

bool WorkerPool::submit(Task& task) {
  const MutexLock lock(mutex_);
  if (stopping_) return false;
  if (idle_ <= tasks_.size() && threads_.size() < threads_max_) {
    try {
      threads_.emplace_back([this] {
        set_thread_name("http-worker");
        lower_thread_priority(kRequestThreadNice);
        run();
      });
    } catch (const std::system_error&) {
      // The system has no more threads.
      return false;
    }
  }
  tasks_.push_back(std::move(task));
  changed_.notify_one();
  return true;
}

void WorkerPool::run() {
  while (true) {
    Task task;
    {
      const MutexLock lock(mutex_);
      ++idle_;
      while (tasks_.empty() && !stopping_) changed_.wait(mutex_);
      --idle_;
      if (tasks_.empty()) return;
      task = std::move(tasks_.front());
      tasks_.pop_front();
    }
    task();
  }
}

void WorkerPool::stop() {
  std::vector<std::thread> threads;
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
    threads = std::exchange(threads_, {});
  }
  for (std::thread& thread : threads) thread.join();
}

}  // namespace lignum::server::http
