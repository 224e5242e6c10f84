#pragma once

// The threads that run the node. Each reactor is one thread with one event loop.
//
// Owned by App (the top-level object of a node), which creates it first and destroys it after
// everything that runs on a reactor. A replica or a connection stays on one reactor for its
// lifetime, so it needs no lock. The loops communicate by posting values. A reactor runs its tasks
// sequentially; tasks posted by the same thread run in that order. A task must not block. If a task
// throws, the process terminates.
//
// Only the two context() methods expose Asio, for the files that open sockets.

#include <cstddef>
#include <memory>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"

namespace boost::asio {
class io_context;  // NOLINT(readability-identifier-naming): Asio's
}

namespace lignum::net {

class StallWatch;

struct ReactorsOptions {
  // At least one. Usually the number of cores.
  std::size_t count = 1;
  // How long an idle reactor polls before it sleeps; zero: not at all. Waking up costs 40-80 us at
  // the next message, and polling uses that much CPU time after each burst.
  Duration spin{};
  // Sees each task as one turn. May be null; otherwise it must outlive the threads.
  StallWatch* stall_watch = nullptr;
  // The threads are called NAME-0, NAME-1 and so on.
  const char* name = "reactor";
};

class EventLoopPool {
 public:
  using Task = MoveOnlyFunction<void()>;

  // Starts the threads. Throws std::system_error if a thread or the files it needs cannot be
  // created; no thread is left running then.
  explicit EventLoopPool(const ReactorsOptions& options);
  // Calls stop().
  ~EventLoopPool();
  EventLoopPool(const EventLoopPool&) = delete;
  EventLoopPool& operator=(const EventLoopPool&) = delete;

  [[nodiscard]] std::size_t count() const;

  // Runs `task` on the reactor after the tasks that are already queued. May be called from any
  // thread. After the reactors have stopped, tasks are not run; they are destroyed with this
  // object.
  void post(std::size_t reactor, Task task);
  // Like post(), but not before `delay` has passed.
  void post_after(std::size_t reactor, Duration delay, Task task);

  // The event loop of a reactor. Lives as long as this object.
  [[nodiscard]] boost::asio::io_context& context(std::size_t reactor);
  [[nodiscard]] std::vector<boost::asio::io_context*> contexts();

  // Waits until no task, timer or socket operation is left on any reactor, and joins the threads.
  // The caller must first stop everything that keeps a reactor busy. Must not be called on a
  // reactor. Idempotent.
  void finish();
  // Ends the threads after their current tasks. Queued tasks are destroyed with this object without
  // being run. Must not be called on a reactor. May be called again.
  void stop();

 private:
  struct Reactor;
  void join();

  std::vector<std::unique_ptr<Reactor>> reactors_;
};

}  // namespace lignum::net
