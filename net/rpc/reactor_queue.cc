#include "net/rpc/reactor_queue.h"

#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <chrono>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::net {

ReactorQueue& ReactorQueue::of(boost::asio::io_context& reactor) {
  return boost::asio::use_service<ReactorQueue>(reactor);
}

void ReactorQueue::post(Task task) {
  {
    const MutexLock lock(mutex_);
    if (shut_down_) return;
    queued_.push_back(std::move(task));
    if (std::exchange(scheduled_, true)) return;
    // Other callers now rely on this one, so the loop must not run out of work before schedule().
    reactor_.get_executor().on_work_started();
  }
  // The reactor often preempts the thread that wakes it, and would then block on a held lock.
  schedule();
}

// If this failed with scheduled_ set, no task would ever run again, so the process ends instead.
// NOLINTNEXTLINE(bugprone-exception-escape): only for want of memory.
void ReactorQueue::schedule() noexcept {
  boost::asio::post(reactor_, [this] { run(); });
}

bool ReactorQueue::begin_round() {
  const MutexLock lock(mutex_);
  round_.swap(queued_);
  scheduled_ = !round_.empty();
  return scheduled_;
}

void ReactorQueue::run() {
  const auto end = std::chrono::steady_clock::now() + kChainTimeMax;
  for (int rounds = 0; !round_.empty() || begin_round(); ++rounds) {
    // A round is never cut short, or the sockets could add tasks faster than they are run.
    if (rounds == kRoundsMax || (rounds > 0 && std::chrono::steady_clock::now() >= end)) {
      return schedule();
    }
    for (Task& task : round_) {
      if (reactor_.stopped()) return;
      // The task's captures, such as memory grants, are released before the next task runs.
      std::exchange(task, nullptr)();
      if (watched_ != nullptr) watched_->end_turn();
    }
    round_.clear();
  }
  reactor_.get_executor().on_work_finished();
}

void ReactorQueue::shutdown() {
  // Tasks may own sockets and timers, so they must be destroyed before Asio's other services.
  // Destroying a task can post another one, so `dropped` outlives the lock.
  round_.clear();
  std::vector<Task> dropped;
  const MutexLock lock(mutex_);
  shut_down_ = true;
  dropped.swap(queued_);
}

}  // namespace lignum::net
