#include "server/process/work_pool.h"

#include <semaphore.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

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
  // May return before `deadline` without having been woken.
  void wait(std::optional<Clock::time_point> deadline) {
    if (!deadline) {
      while (::sem_wait(&semaphore_) != 0) CHECK(errno == EINTR);
      return;
    }
    const std::chrono::nanoseconds time = deadline->time_since_epoch();
    const auto seconds = std::chrono::floor<std::chrono::seconds>(time);
    // NOLINTBEGIN(misc-include-cleaner): POSIX declares these in <time.h>
    const timespec until{.tv_sec = seconds.count(), .tv_nsec = (time - seconds).count()};
    ::sem_clockwait(&semaphore_, CLOCK_MONOTONIC, &until);
    // NOLINTEND(misc-include-cleaner)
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
  CHECK(options.account_running_max > 0 && options.recent_max != 0U);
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
  // The threads cannot report a failed allocation, so their vectors grow here.
  workers_.reserve(workers_.size() + 1);
  idle_.reserve(workers_.size() + 1);
  recent_until_.reserve(workers_.size() + 1);
  std::string name = options_.name;
  if (options_.numbered && options_.threads > 1) name += "-" + std::to_string(workers_.size());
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
  const MutexLock lock(mutex_);
  return !stopping_ && enqueue(item, account, wake);
}

bool WorkPool::enqueue(Item& item, const std::string& name, PendingWake& wake) {
  auto account = accounts_.find(name);
  const bool is_new = account == accounts_.end();
  const std::size_t held = is_new ? 0 : account->second.queue.size();
  if (queued_ + (name.empty() ? 0 : held) >= options_.queue_max) return false;
  if (held >= options_.account_queue_max) return false;
  // An item beyond its account's limit needs no thread before an earlier item has freed one.
  const bool wants_thread = is_new || account->second.running + held < options_.account_running_max;
  if (wants_thread && !provide_thread()) return false;
  if (is_new) {
    account = add_account(name, std::move(item));
  } else {
    account->second.queue.push(std::move(item));
  }
  ++queued_;
  if (held == 0) {
    // If the account returned to the front, accounts that submit one item after another could
    // starve the rest.
    account->second.waits_since = ++turns_;
    add_if_ready(account);
  }
  if (wants_thread) {
    ++threads_wanted_;
    wake_idle_worker(wake);
  }
  return true;
}

bool WorkPool::provide_thread() {
  if (stopping_ || workers_.size() > threads_wanted_ || workers_.size() >= options_.threads) {
    return true;
  }
  try {
    add_worker();
    return true;
  } catch (const std::system_error&) {
    return !workers_.empty() && !options_.refuse_without_thread;
  }
}

void WorkPool::wake_idle_worker(PendingWake& wake) {
  if (idle_.empty()) return;
  wake.reset(idle_.back());
  idle_.pop_back();
}

WorkPool::Accounts::iterator WorkPool::add_account(const std::string& name, Item first) {
  // The queue is filled outside the map, so that a failed allocation leaves no empty account there.
  ready_.reserve(accounts_.size() + 1);
  if (!unused_account_) unused_account_ = accounts_.extract(accounts_.try_emplace(name).first);
  unused_account_.key() = name;
  unused_account_.mapped().queue.push(std::move(first));
  return accounts_.insert(std::exchange(unused_account_, {})).position;
}

void WorkPool::add_if_ready(Accounts::iterator account) {
  const Account& state = account->second;
  if (state.queue.empty() || state.running >= options_.account_running_max) return;
  ready_.push_back(account);
  std::ranges::push_heap(ready_, waits_shorter);
}

bool WorkPool::waits_shorter(Accounts::iterator left, Accounts::iterator right) {
  return left->second.waits_since > right->second.waits_since;
}

bool WorkPool::must_yield(int items) {
  // The limit may have fallen meanwhile, and only run_thread() checks it.
  if (options_.running_max) return items > 0;
  if (items < SerialQueue::kItemsPerTurn) return false;
  // If no other work waits, yielding would only move the queue to a colder thread.
  const MutexLock lock(mutex_);
  return queued_ != 0;
}

std::optional<WorkPool::Clock::time_point> WorkPool::delayed_until() const {
  if (!options_.recent_max || recent_until_.size() < *options_.recent_max) return std::nullopt;
  const Clock::time_point until = recent_until_[recent_until_.size() - *options_.recent_max];
  return until > Clock::now() ? std::optional(until) : std::nullopt;
}

WorkPool::Turn WorkPool::begin_turn(PendingWake& wake) {
  std::ranges::pop_heap(ready_, waits_shorter);
  const Accounts::iterator next = ready_.back();
  ready_.pop_back();
  Account& account = next->second;
  CHECK(!account.queue.empty() && account.running < options_.account_running_max);
  Turn turn{.item = account.queue.pop(), .account = next, .recent_until = {}};
  --queued_;
  ++running_;
  ++account.running;
  account.waits_since = ++turns_;
  add_if_ready(next);
  if (options_.recent_max) {
    turn.recent_until = recent_until_.emplace_back(Clock::now() + kRecentFor);
    // This may have been the only thread that waited for recent items to age.
    if (!ready_.empty()) wake_idle_worker(wake);
  }
  return turn;
}

void WorkPool::end_turn(const Turn& turn) {
  if (options_.recent_max) recent_until_.erase(std::ranges::find(recent_until_, turn.recent_until));
  Account& account = turn.account->second;
  const bool was_at_limit = account.running == options_.account_running_max;
  --running_;
  --account.running;
  if (was_at_limit) add_if_ready(turn.account);
  const std::size_t items = account.running + account.queue.size();
  if (items < options_.account_running_max) --threads_wanted_;
  if (items == 0) unused_account_ = accounts_.extract(turn.account);
}

void WorkPool::run_thread(Worker& worker) {
  std::optional<Turn> turn;
  while (true) {
    const std::size_t running_max = options_.running_max ? options_.running_max() : SIZE_MAX;
    std::optional<Clock::time_point> delay;
    {
      PendingWake wake;
      const MutexLock lock(mutex_);
      if (turn) end_turn(*turn);
      turn.reset();
      // A worker whose delay has ended was not woken, and is still listed.
      if (options_.recent_max) std::erase(idle_, &worker);
      // At a limit of running items, the queued ones are left to their threads, also during a stop.
      const bool has_work = !ready_.empty() && running_ < running_max;
      if (has_work) delay = delayed_until();
      if (has_work && !delay) {
        turn = begin_turn(wake);
      } else if (has_work || !stopping_) {
        idle_.push_back(&worker);
      } else {
        // Another thread may be delayed for an item that has run meanwhile.
        return wake_idle_worker(wake);
      }
    }
    if (turn) {
      // The item's captures are destroyed here, outside the lock.
      std::exchange(turn->item, nullptr)();
    } else {
      worker.wait(delay);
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
  WorkPool& pool = state->pool;
  const MutexLock lock(pool.mutex_);
  return pool.enqueue(run, {}, wake);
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
      if (state->pool.must_yield(items) && start(state, wake)) return;
      item = state->waiting.pop();
    }
    item();
  }
}

}  // namespace lignum::server
