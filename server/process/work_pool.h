#pragma once

// Thread pools for blocking work, and serial queues on top of them.
//
// They keep disk I/O and long computations off the reactors, the event loop threads that run the
// Raft groups.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::server {

struct WorkPoolOptions {
  std::size_t threads = 1;
  // Maximum number of queued items. Further ones are refused.
  std::size_t queue_max = 4096;
  // Added to the nice value of each thread.
  int nice = 0;
  // The name of a single thread. Several are called NAME-0, NAME-1 and so on.
  const char* name = "worker";
};

// Adds `nice` to the nice value of the calling thread. Does nothing if the system forbids it.
void lower_thread_priority(int nice);

// The nice value of per-request threads, of which callers can keep dozens busy. It leaves a full
// core to the threads that Raft and all requests share.
inline constexpr int kRequestThreadNice = 5;

// A pool of threads that run work items. The items of one account start in submission order, and
// the accounts take turns, so a long queue delays only its own account.
//
// Implements the pools of server/base/env.h. Owned by App, which stops a pool after the reactors
// that submit to it. Thread-safe.
class WorkPool {
 public:
  using Item = std::move_only_function<void()>;

  // Throws std::system_error if a thread cannot be created; no thread is left running then.
  explicit WorkPool(const WorkPoolOptions& options);
  // Runs everything that was submitted, then joins the threads.
  ~WorkPool();
  WorkPool(const WorkPool&) = delete;
  WorkPool& operator=(const WorkPool&) = delete;

  // Returns false and leaves `item` unchanged if the queue is full, or if `account` already has as
  // many items in it as there are free places. The node's own work has the empty account, and may
  // take every place.
  [[nodiscard]] bool submit(Item& item, const std::string& account = {}) EXCLUDES(mutex_);

 private:
  [[nodiscard]] Item take_next() REQUIRES(mutex_);
  void run_thread() EXCLUDES(mutex_);
  void stop() EXCLUDES(mutex_);

  const std::size_t queue_max_;
  Mutex mutex_;
  ConditionVariable changed_;
  // By account. No queue is empty.
  std::map<std::string, std::deque<Item>> queues_ GUARDED_BY(mutex_);
  // The account whose item started last. The accounts take turns in the order of their names.
  std::string last_account_ GUARDED_BY(mutex_);
  std::size_t queued_ GUARDED_BY(mutex_) = 0;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

// Runs the work of one owner in order, one item at a time, on any free thread of the pool. The next
// item starts without involving the owner. Thread-safe. The pool must outlive the queue; submitted
// work runs even if the queue is destroyed.
class SerialQueue {
 public:
  // The queue yields its thread to other queues after this many items.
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
