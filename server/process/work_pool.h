#pragma once

// Thread pools for blocking work, and serial queues on top of them.
//
// They keep disk I/O and long computations off the reactors.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/yield_point.h"

namespace lignum::server {

// Installs a YieldHandler on the calling thread.
using YieldHandlerFactory = std::function<std::unique_ptr<YieldHandler>()>;

struct WorkPoolOptions {
  std::size_t threads = 1;
  // Maximum number of queued items. Further ones are refused.
  std::size_t queue_max = 4096;
  // Added to the nice value of each thread.
  int nice = 0;
  // The name of a single thread. Several are called NAME-0, NAME-1 and so on.
  const char* name = "worker";
  // If set, each thread calls it once, and keeps the result until it ends.
  YieldHandlerFactory yield_handler{};
  // If true, a thread is started only when an item finds none idle.
  bool on_demand = false;
  // If set, returns how many items may run at once, at least 1. The threads call it without a lock
  // before they take an item, so it may do I/O. If the number rises, the pool uses one more thread
  // with each submitted item.
  std::function<std::size_t()> running_max{};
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
  friend class SerialQueue;
  class Worker;

  // A FIFO queue that reuses its nodes, so that it only allocates when it reaches a new length.
  class ItemQueue {
   public:
    [[nodiscard]] std::size_t size() const { return items_.size(); }
    [[nodiscard]] bool empty() const { return items_.empty(); }
    void push(Item item);
    [[nodiscard]] Item pop();

   private:
    std::list<Item> items_;
    std::list<Item> unused_;
  };
  using Queues = std::map<std::string, ItemQueue>;

  // Wakes a worker when it is destroyed. Declare it before any lock: the worker may preempt the
  // caller, and would then block on that lock, which costs two more context switches.
  struct Wake {
    void operator()(Worker* worker) const;
  };
  using PendingWake = std::unique_ptr<Worker, Wake>;

  // Like submit(), but leaves the wake-up to `wake`.
  [[nodiscard]] bool enqueue(Item& item, const std::string& account, PendingWake& wake)
      EXCLUDES(mutex_);
  // Throws std::system_error if the thread cannot be created.
  void add_worker() REQUIRES(mutex_);
  void add_queue(const std::string& account, Item first) REQUIRES(mutex_);
  // True if a SerialQueue that has run `items` in a row must return its thread.
  [[nodiscard]] bool ends_turn(int items) EXCLUDES(mutex_);
  [[nodiscard]] Item take_next() REQUIRES(mutex_);
  void run_thread(Worker& worker) EXCLUDES(mutex_);
  void stop() EXCLUDES(mutex_);

  const WorkPoolOptions options_;
  Mutex mutex_;
  // By account. No queue is empty.
  Queues queues_ GUARDED_BY(mutex_);
  // The queue that became empty last, if it has not been reused yet.
  Queues::node_type unused_queue_ GUARDED_BY(mutex_);
  // The account whose item started last. The accounts take turns in the order of their names.
  std::string last_account_ GUARDED_BY(mutex_);
  std::size_t queued_ GUARDED_BY(mutex_) = 0;
  std::size_t running_ GUARDED_BY(mutex_) = 0;
  bool stopping_ GUARDED_BY(mutex_) = false;
  // The sleeping workers. The last one is woken first, because its stack and its malloc cache are
  // the most likely to be in a CPU cache.
  std::vector<Worker*> idle_ GUARDED_BY(mutex_);
  // Grows under the mutex, until stopping_ is set.
  std::vector<std::unique_ptr<Worker>> workers_;
};

// Runs the work of one owner in order, one item at a time, on any free thread of the pool. The next
// item starts without involving the owner. Thread-safe. The pool must outlive the queue; submitted
// work runs even if the queue is destroyed.
class SerialQueue {
 public:
  // The queue yields its thread to other queues after this many items, or after each one if the
  // pool has WorkPoolOptions::running_max.
  static constexpr int kItemsPerTurn = 4;

  explicit SerialQueue(WorkPool& pool);

  // Returns false and leaves `item` unchanged if the pool's queue is full.
  [[nodiscard]] bool submit(WorkPool::Item& item);

 private:
  struct State {
    explicit State(WorkPool& threads) : pool(threads) {}

    WorkPool& pool;
    Mutex mutex;
    WorkPool::ItemQueue waiting GUARDED_BY(mutex);
    bool running GUARDED_BY(mutex) = false;
  };
  static bool start(const std::shared_ptr<State>& state, WorkPool::PendingWake& wake);
  static void run_waiting(const std::shared_ptr<State>& state);

  std::shared_ptr<State> state_;
};

}  // namespace lignum::server
