#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <thread>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::server {

struct WorkPoolOptions {
  std::size_t threads = 1;
  // Limit for the waiting pieces. Further ones are refused.
  std::size_t queue_max = 4096;
  // The threads get only the processor time that nobody else wants (SCHED_IDLE).
  bool idle = false;
  // See lower_thread_priority().
  int nice = 0;
};

// Adds `nice` to the nice value of the calling thread. Does nothing if the system forbids it.
void lower_thread_priority(int nice);

// The nice value of the threads that work for one request, of which callers can keep dozens busy.
// The threads that all requests and Raft share then still get a whole core.
inline constexpr int kRequestThreadNice = 5;

// A pool of threads that run pieces of work in the order of submission.
//
// The pools behind server/base/env.h. Owned by App, which stops a pool after the lanes that
// submit to it. Any thread may submit.
class WorkPool {
 public:
  using Item = std::move_only_function<void()>;

  // Throws std::system_error if a thread cannot be created; no thread is left running then.
  explicit WorkPool(const WorkPoolOptions& options);
  // Runs everything that was submitted, then joins the threads.
  ~WorkPool();
  WorkPool(const WorkPool&) = delete;
  WorkPool& operator=(const WorkPool&) = delete;

  // Returns false and leaves `item` unchanged if the queue is full.
  [[nodiscard]] bool submit(Item& item) EXCLUDES(mutex_);

 private:
  void run_thread() EXCLUDES(mutex_);
  void stop() EXCLUDES(mutex_);

  const std::size_t queue_max_;
  Mutex mutex_;
  ConditionVariable changed_;
  std::deque<Item> queue_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

// Runs the work of one owner in order, one piece at a time, on any free thread of the pool. The
// next waiting piece starts without involving the owner. Any thread may submit. The pool must
// outlive the line; submitted work runs even if the line is destroyed.
class SerialQueue {
 public:
  // After this many pieces other lines get their turn.
  static constexpr int kItemsPerTurn = 4;

  explicit SerialQueue(WorkPool& pool);

  // Returns false and leaves `item` unchanged if the pool's queue is full.
  [[nodiscard]] bool submit(WorkPool::Item& item);

 private:
  struct State {
    explicit State(WorkPool& threads) : pool(threads) {}

    WorkPool& pool;
    Mutex mutex;
    std::deque<WorkPool::Item> waiting GUARDED_BY(mutex);
    bool running GUARDED_BY(mutex) = false;
  };
  static bool start(const std::shared_ptr<State>& state);
  static void run_waiting(const std::shared_ptr<State>& state);

  std::shared_ptr<State> state_;
};

}  // namespace lignum::server
