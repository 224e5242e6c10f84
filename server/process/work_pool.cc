#include "server/process/work_pool.h"

#include <unistd.h>

#include <cstddef>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "raft/base/mutex.h"
#include "storage/io/thread_name.h"

namespace lignum::server {

void lower_thread_priority(int nice) {
  // On Linux each thread has its own nice value.
  [[maybe_unused]] const int ignored = ::nice(nice);
}

WorkPool::WorkPool(const WorkPoolOptions& options) : queue_max_(options.queue_max) {
  threads_.reserve(options.threads);
  try {
    for (std::size_t i = 0; i < options.threads; ++i) {
      std::string name = options.name;
      if (options.threads > 1) name += "-" + std::to_string(i);
      threads_.emplace_back([this, name, nice = options.nice] {
        set_thread_name(name);
        if (nice != 0) lower_thread_priority(nice);
        run_thread();
      });
    }
  } catch (...) {
    // Destroying a joinable thread would terminate the process.
    stop();
    throw;
  }
}

WorkPool::~WorkPool() { stop(); }

void WorkPool::stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  for (std::thread& thread : threads_) thread.join();
}

bool WorkPool::submit(Item& item, const std::string& account) {
  {
    const MutexLock lock(mutex_);
    const auto own = queues_.find(account);
    const std::size_t held = account.empty() || own == queues_.end() ? 0 : own->second.size();
    if (queued_ + held >= queue_max_) return false;
    queues_[account].push_back(std::move(item));
    ++queued_;
  }
  changed_.notify_one();
  return true;
}

WorkPool::Item WorkPool::take_next() {
  auto next = queues_.upper_bound(last_account_);
  if (next == queues_.end()) next = queues_.begin();
  last_account_ = next->first;
  Item item = std::move(next->second.front());
  next->second.pop_front();
  if (next->second.empty()) queues_.erase(next);
  --queued_;
  return item;
}

void WorkPool::run_thread() {
  while (true) {
    Item item;
    {
      const MutexLock lock(mutex_);
      while (queued_ == 0 && !stopping_) changed_.wait(mutex_);
      if (queued_ == 0) return;
      item = take_next();
    }
    item();
  }
}

SerialQueue::SerialQueue(WorkPool& pool) : state_(std::make_shared<State>(pool)) {}

bool SerialQueue::submit(WorkPool::Item& item) {
  const MutexLock lock(state_->mutex);
  if (!state_->running) {
    if (!start(state_)) return false;
    state_->running = true;
  }
  state_->waiting.push_back(std::move(item));
  return true;
}

bool SerialQueue::start(const std::shared_ptr<State>& state) {
  WorkPool::Item run = [state] { run_waiting(state); };
  return state->pool.submit(run);
}

void SerialQueue::run_waiting(const std::shared_ptr<State>& state) {
  for (int items = 0;; ++items) {
    // Requeue at the end of the pool's queue, so that a busy SerialQueue does not monopolize a
    // thread.
    if (items >= kItemsPerTurn && start(state)) return;
    WorkPool::Item item;
    {
      const MutexLock lock(state->mutex);
      if (state->waiting.empty()) {
        state->running = false;
        return;
      }
      item = std::move(state->waiting.front());
      state->waiting.pop_front();
    }
    item();
  }
}

}  // namespace lignum::server
