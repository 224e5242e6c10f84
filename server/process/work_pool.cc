#include "server/process/work_pool.h"

#include <semaphore.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/mutex.h"
#include "storage/io/thread_name.h"

namespace lignum::server {

void lower_thread_priority(int nice) {
  // On Linux each thread has its own nice value.
  [[maybe_unused]] const int ignored = ::nice(nice);
}

// A thread and the semaphore on which it sleeps. A hand-off takes one system call on each side. A
// condition variable of glibc needs a third to release its mutex, and std::binary_semaphore calls
// sched_yield() several times before it sleeps.
class WorkPool::Worker {
 public:
  Worker() { CHECK(::sem_init(&semaphore_, 0, 0) == 0); }
  ~Worker() { ::sem_destroy(&semaphore_); }
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  void start(Item body) { thread_ = std::thread(std::move(body)); }
  void join() {
    if (thread_.joinable()) thread_.join();
  }
  void wake() { ::sem_post(&semaphore_); }
  void wait() {
    while (::sem_wait(&semaphore_) != 0) CHECK(errno == EINTR);
  }

 private:
  sem_t semaphore_{};
  std::thread thread_;
};

void WorkPool::Wake::operator()(Worker* worker) const { worker->wake(); }

void WorkPool::ItemQueue::push(Item item) {
  if (unused_.empty()) unused_.emplace_back();
  items_.splice(items_.end(), unused_, unused_.begin());
  items_.back() = std::move(item);
}

WorkPool::Item WorkPool::ItemQueue::pop() {
  unused_.splice(unused_.begin(), items_, items_.begin());
  return std::exchange(unused_.front(), nullptr);
}

WorkPool::WorkPool(const WorkPoolOptions& options) : options_(options) {
  idle_.reserve(options.threads);
  workers_.reserve(options.threads);
  try {
    const MutexLock lock(mutex_);
    while (!options.on_demand && workers_.size() < options.threads) add_worker();
  } catch (...) {
    // Destroying a joinable thread would terminate the process.
    stop();
    throw;
  }
}

void WorkPool::add_worker() {
  std::string name = options_.name;
  if (options_.threads > 1) name += "-" + std::to_string(workers_.size());
  auto worker = std::make_unique<Worker>();
  worker->start([this, &self = *worker, name] {
    set_thread_name(name);
    if (options_.nice != 0) lower_thread_priority(options_.nice);
    const auto handler = options_.yield_handler ? options_.yield_handler() : nullptr;
    run_thread(self);
  });
  workers_.push_back(std::move(worker));
}

WorkPool::~WorkPool() { stop(); }

void WorkPool::stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  for (const auto& worker : workers_) worker->wake();
  for (const auto& worker : workers_) worker->join();
}

bool WorkPool::submit(Item& item, const std::string& account) {
  PendingWake wake;
  return enqueue(item, account, wake);
}

bool WorkPool::enqueue(Item& item, const std::string& account, PendingWake& wake) {
  const MutexLock lock(mutex_);
  const auto own = queues_.find(account);
  const std::size_t held = account.empty() || own == queues_.end() ? 0 : own->second.size();
  if (queued_ + held >= options_.queue_max) return false;
  if (idle_.empty() && workers_.size() < options_.threads && !stopping_) {
    try {
      add_worker();
    } catch (const std::system_error&) {
      if (workers_.empty()) return false;
    }
  }
  if (own == queues_.end()) {
    add_queue(account, std::move(item));
  } else {
    own->second.push(std::move(item));
  }
  ++queued_;
  if (!idle_.empty()) {
    wake.reset(idle_.back());
    idle_.pop_back();
  }
  return true;
}

void WorkPool::add_queue(const std::string& account, Item first) {
  // The queue is filled outside the map, so that a failed allocation leaves no empty queue there.
  if (!unused_queue_) unused_queue_ = queues_.extract(queues_.try_emplace(account).first);
  unused_queue_.key() = account;
  unused_queue_.mapped().push(std::move(first));
  queues_.insert(std::exchange(unused_queue_, {}));
}

bool WorkPool::ends_turn(int items) {
  // The limit may have fallen meanwhile, and only run_thread() checks it.
  if (options_.running_max) return items > 0;
  if (items < SerialQueue::kItemsPerTurn) return false;
  // If no other work waits, yielding would only move the queue to a colder thread.
  const MutexLock lock(mutex_);
  return queued_ != 0;
}

WorkPool::Item WorkPool::take_next() {
  auto next = queues_.upper_bound(last_account_);
  if (next == queues_.end()) next = queues_.begin();
  last_account_ = next->first;
  Item item = next->second.pop();
  if (next->second.empty()) unused_queue_ = queues_.extract(next);
  --queued_;
  return item;
}

void WorkPool::run_thread(Worker& worker) {
  bool ran = false;
  while (true) {
    const std::size_t running_max = options_.running_max ? options_.running_max() : SIZE_MAX;
    Item item;
    {
      const MutexLock lock(mutex_);
      if (ran) --running_;
      // At the limit, the queued items are left to the running threads, also during a stop.
      ran = queued_ != 0 && running_ < running_max;
      if (ran) {
        ++running_;
        item = take_next();
      } else if (stopping_) {
        return;
      } else {
        idle_.push_back(&worker);
      }
    }
    if (item) {
      item();
    } else {
      worker.wait();
    }
  }
}

SerialQueue::SerialQueue(WorkPool& pool) : state_(std::make_shared<State>(pool)) {}

bool SerialQueue::submit(WorkPool::Item& item) {
  WorkPool::PendingWake wake;
  const MutexLock lock(state_->mutex);
  if (!state_->running) {
    if (!start(state_, wake)) return false;
    state_->running = true;
  }
  state_->waiting.push(std::move(item));
  return true;
}

bool SerialQueue::start(const std::shared_ptr<State>& state, WorkPool::PendingWake& wake) {
  WorkPool::Item run = [state] { run_waiting(state); };
  return state->pool.enqueue(run, {}, wake);
}

void SerialQueue::run_waiting(const std::shared_ptr<State>& state) {
  for (int items = 0;; ++items) {
    WorkPool::Item item;
    {
      WorkPool::PendingWake wake;
      const MutexLock lock(state->mutex);
      if (state->waiting.empty()) {
        state->running = false;
        return;
      }
      // Requeue at the end of the pool's queue, so that a busy SerialQueue does not monopolize a
      // thread.
      if (state->pool.ends_turn(items) && start(state, wake)) return;
      item = state->waiting.pop();
    }
    item();
  }
}

}  // namespace lignum::server
