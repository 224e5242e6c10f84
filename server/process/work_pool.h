#pragma once

// Thread pools for blocking work, and serial queues on top of them.
//
// They keep disk I/O and long computations off the reactors.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/yield_point.h"

namespace lignum::server {

// Installs a YieldHandler on the calling thread.
using YieldHandlerFactory = CopyableFunction<std::unique_ptr<YieldHandler>()>;

struct WorkPoolOptions {
  std::size_t threads = 1;
  // Maximum number of queued items. Further ones are refused.
  std::size_t queue_max = 4096;
  // Added to the nice value of each thread.
  int nice = 0;
  // The name of the threads; a string literal.
  const char* name = "worker";
  // If true, and there are several threads, they are called NAME-0, NAME-1 and so on.
  bool numbered = true;
  // If set, each thread calls it once, and keeps the result until it ends.
  YieldHandlerFactory yield_handler{};
  // If true, a thread is started only when an item finds none idle. If the system refuses that
  // thread, the item waits for one of the others.
  bool on_demand = false;
  // If true, such an item is refused instead. Set it if the running items may never end.
  bool refuse_without_thread = false;
  // If set, returns how many items may run at once, at least 1. The threads call it without a lock
  // before they take an item, so it may do I/O. If the number rises, the pool uses one more thread
  // with each submitted item.
  CopyableFunction<std::size_t()> running_max{};
  // How many items of one account may run at once, and how many may be queued.
  std::size_t account_running_max = SIZE_MAX;
  std::size_t account_queue_max = SIZE_MAX;
  // No item starts while this many run that began less than WorkPool::kRecentFor ago. That limits
  // the concurrency of short items, but does not let long ones block the pool.
  std::optional<std::size_t> recent_max{};
};

// Adds `nice` to the nice value of the calling thread. Does nothing if the system forbids it.
void lower_thread_priority(int nice);

// The nice value of per-request threads, of which callers can keep dozens busy. It leaves a full
// core to the threads that Raft and all requests share.
inline constexpr int kRequestThreadNice = 5;

// A pool of threads that run work items. Each item belongs to an account, such as a user or a
// receiver of notifications. The items of one account start in submission order, and the account
// that has waited longest starts the next one, so a long queue delays only its own account.
//
// An account is ready exactly if it has a queued item and runs fewer than account_running_max. With
// a limit of 2, a free thread starts b1 here, and then c1, b2 and c2:
//
//     account   running   queued   waits since turn
//     a         a1 a2     a3       5                  not ready until a1 or a2 ends
//     b                   b1 b2    6                  ready
//     c                   c1 c2    7                  ready
//
// Implements the pools of server/base/env.h, which App stops after the reactors that submit to
// them. Thread-safe.
class WorkPool {
 public:
  // An exception that leaves an item terminates the process.
  using Item = MoveOnlyFunction<void()>;

  static constexpr std::chrono::milliseconds kRecentFor{250};

  // Throws std::system_error if a thread cannot be created; no thread is left running then.
  explicit WorkPool(const WorkPoolOptions& options);
  // Calls stop().
  ~WorkPool();
  WorkPool(const WorkPool&) = delete;
  WorkPool& operator=(const WorkPool&) = delete;

  // Returns false and leaves `item` unchanged once stop() has begun, if no thread can be started
  // for it, if the queue is full, or if `account` already has account_queue_max items in it or as
  // many as there are free places. The node's own work has the empty account, to which the last
  // rule does not apply.
  [[nodiscard]] bool submit(Item& item, const std::string& account = {}) EXCLUDES(mutex_);
  // Runs everything that was submitted, within the usual limits, then joins the threads. The owner
  // may call it again, but not from two threads at once, nor from an item.
  void stop() EXCLUDES(mutex_);

 private:
  friend class SerialQueue;
  class Worker;
  using Clock = std::chrono::steady_clock;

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

  struct Account {
    ItemQueue queue;
    std::size_t running = 0;
    // The value of turns_ when its last item started, or when its queue ceased to be empty.
    std::uint64_t waits_since = 0;
  };
  using Accounts = std::map<std::string, Account>;

  // A running item.
  struct Turn {
    Item item;
    Accounts::iterator account;
    Clock::time_point recent_until;
  };

  // Wakes a worker when it is destroyed. Declare it before any lock: the worker may preempt the
  // caller, and would then block on that lock, which costs two more context switches.
  struct Wake {
    void operator()(Worker* worker) const;
  };
  using PendingWake = std::unique_ptr<Worker, Wake>;

  // Like submit(), but leaves the wake-up to `wake`. It also accepts items during a stop, in which
  // a SerialQueue still takes turns.
  [[nodiscard]] bool enqueue(Item& item, const std::string& name, PendingWake& wake)
      REQUIRES(mutex_);
  // Starts a thread for one more item, if that is necessary and allowed. Returns false if the item
  // must be refused.
  [[nodiscard]] bool provide_thread() REQUIRES(mutex_);
  // Throws std::system_error if the thread cannot be created.
  void add_worker() REQUIRES(mutex_);
  void wake_idle_worker(PendingWake& wake) REQUIRES(mutex_);
  [[nodiscard]] Accounts::iterator add_account(const std::string& name, Item first)
      REQUIRES(mutex_);
  // `account` must not be in ready_.
  void add_if_ready(Accounts::iterator account) REQUIRES(mutex_);
  [[nodiscard]] static bool waits_shorter(Accounts::iterator left, Accounts::iterator right);
  // True if a SerialQueue that has run `items` in a row must return its thread.
  [[nodiscard]] bool must_yield(int items) EXCLUDES(mutex_);
  // If recent_max forbids another item now, returns when it no longer does.
  [[nodiscard]] std::optional<Clock::time_point> delayed_until() const REQUIRES(mutex_);
  // Starts the next item of the ready account that has waited longest.
  [[nodiscard]] Turn begin_turn(PendingWake& wake) REQUIRES(mutex_);
  void end_turn(const Turn& turn) REQUIRES(mutex_);
  void run_thread(Worker& worker) EXCLUDES(mutex_);

  const WorkPoolOptions options_;
  Mutex mutex_;
  // The accounts that have queued or running items.
  Accounts accounts_ GUARDED_BY(mutex_);
  // The account that was removed last, if its memory has not been reused yet.
  Accounts::node_type unused_account_ GUARDED_BY(mutex_);
  // The ready accounts, as a heap whose top has waited longest.
  std::vector<Accounts::iterator> ready_ GUARDED_BY(mutex_);
  std::uint64_t turns_ GUARDED_BY(mutex_) = 0;
  std::size_t queued_ GUARDED_BY(mutex_) = 0;
  std::size_t running_ GUARDED_BY(mutex_) = 0;
  // The queued and running items, counting at most account_running_max of each account.
  std::size_t threads_wanted_ GUARDED_BY(mutex_) = 0;
  // With recent_max, when each running item ceases to be recent, in ascending order.
  std::vector<Clock::time_point> recent_until_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  // The sleeping workers. The last one is woken first, because its stack and its malloc cache are
  // the most likely to be in a CPU cache.
  std::vector<Worker*> idle_ GUARDED_BY(mutex_);
  // Grows under the mutex, until stopping_ is set.
  std::vector<std::unique_ptr<Worker>> workers_;
};

// Runs the work of one owner in order, one item at a time, on any free thread of the pool. The next
// item starts without involving the owner. Thread-safe. The pool must outlive the queue, and must
// not be stopped before the last submit(); submitted work runs even if the queue is destroyed.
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
