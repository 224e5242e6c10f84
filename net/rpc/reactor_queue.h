#pragma once

// The queue of the tasks that are posted to one reactor.
//
// A request passes through a chain of short tasks: from its connection to its group, to the
// replica's output, and on to other connections. With asio::post(), each link of that chain costs
// an allocation and a call of epoll_wait(). This queue runs the whole chain in one Asio handler.

#include <boost/asio/execution_context.hpp>
#include <boost/asio/io_context.hpp>
#include <vector>

#include "net/rpc/stall_watch.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"

namespace lignum::net {

// Runs tasks in rounds. A round consists of all tasks that are queued when it begins. The first
// round begins after the handlers of the sockets that are ready, so requests that arrive together
// still share a flush. Owned by the io_context, which only one thread may run, and which must not
// be restarted after a stop.
class ReactorQueue final : public boost::asio::execution_context::service {
 public:
  using Task = MoveOnlyFunction<void()>;

  // Sockets and timers are polled after this many rounds, or after the round that exceeds this
  // time. A long job can therefore yield to them by posting its next step.
  static constexpr int kRoundsMax = 4;
  static constexpr Duration kChainTimeMax{100};

  // NOLINTNEXTLINE(*-identifier-naming,*-non-const-global-variables): as Asio requires.
  static inline boost::asio::execution_context::id id;

  // Returns the queue of `reactor`, which is created at the first call. Thread-safe.
  [[nodiscard]] static ReactorQueue& of(boost::asio::io_context& reactor);
  // Only Asio calls this.
  explicit ReactorQueue(boost::asio::io_context& reactor) : service(reactor), reactor_(reactor) {}

  // Runs `task` on the reactor after all tasks that were posted here before it. There is no order
  // between these tasks and those of asio::post(). If the reactor is stopped first, the task is
  // destroyed without being run. May be called from any thread.
  void post(Task task) EXCLUDES(mutex_);

  // Reports each task to `thread` as one turn, or to no thread if it is null. Called on the
  // reactor.
  void set_watched_thread(StallWatch::WatchedThread* thread) { watched_ = thread; }

 private:
  void shutdown() override EXCLUDES(mutex_);
  void schedule() noexcept;
  void run() EXCLUDES(mutex_);
  // Moves the queued tasks to round_. Returns false if there are none.
  [[nodiscard]] bool begin_round() EXCLUDES(mutex_);

  boost::asio::io_context& reactor_;
  StallWatch::WatchedThread* watched_ = nullptr;
  // The tasks of the current round. Used only on the reactor.
  std::vector<Task> round_;
  Mutex mutex_;
  std::vector<Task> queued_ GUARDED_BY(mutex_);
  // True while run() is running or about to run, so that it will find a new task by itself.
  bool scheduled_ GUARDED_BY(mutex_) = false;
  bool shut_down_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::net
