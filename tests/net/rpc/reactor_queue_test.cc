// Tests the order of a reactor's tasks, when they yield to sockets, and how they end.

#include "net/rpc/reactor_queue.h"

#include <gtest/gtest.h>

#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "net/rpc/event_loop_pool.h"
#include "raft/base/function.h"

namespace lignum::net::reactor_queue_test {
namespace {

TEST(ReactorQueue, ReadyHandlersRunBeforeTheTasksThatTheyPost) {
  boost::asio::io_context io(1);
  ReactorQueue& tasks = ReactorQueue::of(io);
  std::string order;
  for (int connection = 0; connection < 2; ++connection) {
    boost::asio::post(io, [&] {
      order += "read ";
      tasks.post([&] {
        order += "append ";
        tasks.post([&] { order += "flush "; });
      });
    });
  }
  io.run();
  EXPECT_EQ(order, "read read append append flush flush ");
}

TEST(ReactorQueue, LongChainYieldsToOtherHandlers) {
  boost::asio::io_context io(1);
  int steps = 0;
  CopyableFunction<void()> step;
  step = [&] {
    if (++steps < 100) ReactorQueue::of(io).post(step);
  };
  ReactorQueue::of(io).post(step);
  boost::asio::post(io, [&] { EXPECT_LE(steps, ReactorQueue::kRoundsMax); });
  io.run();
  EXPECT_EQ(steps, 100);
}

TEST(ReactorQueue, SlowStepYieldsBeforeTheNextOne) {
  boost::asio::io_context io(1);
  ReactorQueue& tasks = ReactorQueue::of(io);
  std::string order;
  tasks.post([&] {
    const auto end = std::chrono::steady_clock::now() + ReactorQueue::kChainTimeMax;
    while (std::chrono::steady_clock::now() < end) std::this_thread::yield();
    tasks.post([&] { order += "step "; });
  });
  boost::asio::post(io, [&] { order += "read "; });
  io.run();
  EXPECT_EQ(order, "read step ");
}

TEST(ReactorQueue, ConcurrentPostsAllRunInTheOrderOfTheirThread) {
  constexpr std::size_t kTasks = 20'000;
  EventLoopPool reactors({.count = 1});
  std::array<std::size_t, 4> counts{};
  std::vector<std::jthread> threads;
  threads.reserve(counts.size());
  for (std::size_t& count : counts) {
    threads.emplace_back([&] {
      for (std::size_t i = 0; i < kTasks; ++i) {
        reactors.post(0, [&count, i] { count += count == i ? 1 : 0; });
      }
    });
  }
  threads.clear();
  reactors.finish();
  for (const std::size_t count : counts) EXPECT_EQ(count, kTasks);
}

TEST(ReactorQueue, StopDestroysTheRestOfTheRoundWithoutRunningIt) {
  std::weak_ptr<void> witness;
  {
    boost::asio::io_context io(1);
    ReactorQueue& tasks = ReactorQueue::of(io);
    const auto timer = std::make_shared<boost::asio::steady_timer>(io);
    witness = timer;
    // A reply that is dropped posts a task, too.
    const std::shared_ptr<void> reply(nullptr, [&tasks, timer](void*) { tasks.post([timer] {}); });
    tasks.post([&] { io.stop(); });
    tasks.post([reply] { ADD_FAILURE(); });
    io.run();
    tasks.post([reply] { ADD_FAILURE(); });
  }
  EXPECT_TRUE(witness.expired());
}

}  // namespace
}  // namespace lignum::net::reactor_queue_test
