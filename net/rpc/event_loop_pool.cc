#include "net/rpc/event_loop_pool.h"

#include <fmt/format.h>

#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "net/rpc/reactor_queue.h"
#include "net/rpc/stall_watch.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "storage/io/thread_name.h"

namespace lignum::net {

namespace asio = boost::asio;

struct EventLoopPool::Reactor {
  // The argument tells Asio that only one thread runs the loop, which is faster.
  asio::io_context io{1};
  asio::executor_work_guard<asio::io_context::executor_type> work = asio::make_work_guard(io);
  ReactorQueue& tasks = ReactorQueue::of(io);
  std::thread thread;

  // Runs one task at a time, because Asio has no hook between the tasks of io.run().
  void run(const ReactorsOptions& options, const std::string& name) {
    StallWatch::WatchedThread watched(options.stall_watch, name);
    tasks.set_watched_thread(&watched);
    while (!io.stopped()) {
      if (options.spin > Duration::zero()) poll(options.spin, watched);
      io.run_one();
      watched.end_turn();
    }
    tasks.set_watched_thread(nullptr);
  }

  void poll(Duration spin, StallWatch::WatchedThread& watched) {
    auto dry_since = std::chrono::steady_clock::now();
    while (std::chrono::steady_clock::now() - dry_since < spin && !io.stopped()) {
      if (io.poll_one() > 0) dry_since = std::chrono::steady_clock::now();
      watched.end_turn();
    }
  }
};

EventLoopPool::EventLoopPool(const ReactorsOptions& options) {
  CHECK(options.count > 0);
  try {
    for (std::size_t i = 0; i < options.count; ++i) {
      Reactor& reactor = *reactors_.emplace_back(std::make_unique<Reactor>());
      // Asio opens a loop's epoll descriptor for its first timer or socket. If that were an
      // accepted connection, a lack of descriptors would throw in the accept loop instead of here.
      const asio::steady_timer opens_descriptors(reactor.io);
      const std::string name = fmt::format("{}-{}", options.name, i);
      reactor.thread = std::thread([&reactor, options, name] {
        set_thread_name(name);
        reactor.run(options, name);
      });
    }
  } catch (...) {
    // Destroying a running std::thread would end the process.
    stop();
    throw;
  }
}

EventLoopPool::~EventLoopPool() { stop(); }

std::size_t EventLoopPool::count() const { return reactors_.size(); }

void EventLoopPool::post(std::size_t reactor, Task task) {
  CHECK(reactor < reactors_.size());
  reactors_[reactor]->tasks.post(std::move(task));
}

void EventLoopPool::post_after(std::size_t reactor, Duration delay, Task task) {
  auto timer = std::make_unique<asio::steady_timer>(context(reactor), delay);
  asio::steady_timer& waiting = *timer;
  waiting.async_wait([timer = std::move(timer),
                      task = std::move(task)](const boost::system::error_code& error) mutable {
    if (!error) task();
  });
}

asio::io_context& EventLoopPool::context(std::size_t reactor) {
  CHECK(reactor < reactors_.size());
  return reactors_[reactor]->io;
}

std::vector<asio::io_context*> EventLoopPool::contexts() {
  std::vector<asio::io_context*> all;
  all.reserve(reactors_.size());
  for (const auto& reactor : reactors_) all.push_back(&reactor->io);
  return all;
}

void EventLoopPool::finish() {
  for (const auto& reactor : reactors_) reactor->work.reset();
  join();
}

void EventLoopPool::stop() {
  for (const auto& reactor : reactors_) reactor->io.stop();
  join();
}

void EventLoopPool::join() {
  for (const auto& reactor : reactors_) {
    if (reactor->thread.joinable()) reactor->thread.join();
  }
}

}  // namespace lignum::net
