// Tests the reactors: task order, timers, finish() and stop().

#include "net/rpc/event_loop_pool.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <thread>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::net::event_loop_pool_test {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

class ReactorsTest : public testing::TestWithParam<microseconds> {
 protected:
  EventLoopPool reactors_{ReactorsOptions{.count = 3, .spin = GetParam()}};
};

TEST_P(ReactorsTest, TasksRunInOrderOnTheirReactorThread) {
  std::vector<int> order;
  std::thread::id thread;
  reactors_.post(1, [&] { thread = std::this_thread::get_id(); });
  for (int i = 0; i < 1000; ++i) {
    reactors_.post(1, [&, i] {
      EXPECT_EQ(std::this_thread::get_id(), thread);
      order.push_back(i);
    });
  }
  reactors_.finish();
  ASSERT_EQ(order.size(), 1000U);
  for (int i = 0; i < 1000; ++i) EXPECT_EQ(order[static_cast<std::size_t>(i)], i);
}

TEST_P(ReactorsTest, EachReactorHasItsOwnThread) {
  // Each task waits for the others, which would deadlock on a single thread.
  std::atomic<int> met{0};
  for (std::size_t reactor = 0; reactor < reactors_.count(); ++reactor) {
    reactors_.post(reactor, [&] {
      met.fetch_add(1);
      while (met.load() < 3) std::this_thread::yield();
    });
  }
  reactors_.finish();
  EXPECT_EQ(met.load(), 3);
}

TEST_P(ReactorsTest, FinishWaitsForTimers) {
  const auto start = std::chrono::steady_clock::now();
  std::atomic<bool> ran{false};
  reactors_.post_after(0, milliseconds(30), [&] { reactors_.post(2, [&] { ran = true; }); });
  reactors_.finish();
  // Reactor 2 may have exited before the timer posted to it.
  EXPECT_GE(std::chrono::steady_clock::now() - start, milliseconds(30));
}

TEST_P(ReactorsTest, StopDestroysPendingTasksWithoutRunningThem) {
  const auto witness = std::make_shared<int>(0);
  std::atomic<bool> ran{false};
  {
    EventLoopPool reactors(ReactorsOptions{.count = 1, .spin = GetParam()});
    reactors.post_after(0, std::chrono::hours(1), [witness, &ran] { ran = true; });
    reactors.stop();
    reactors.post(0, [witness, &ran] { ran = true; });
    EXPECT_EQ(witness.use_count(), 3);
  }
  EXPECT_EQ(witness.use_count(), 1);
  EXPECT_FALSE(ran.load());
}

TEST_P(ReactorsTest, PostWakesIdleReactor) {
  for (int i = 0; i < 50; ++i) {
    Mutex mutex;
    ConditionVariable changed;
    bool done = false;
    reactors_.post(0, [&] {
      const MutexLock lock(mutex);
      done = true;
      changed.notify_all();
    });
    const MutexLock lock(mutex);
    while (!done) changed.wait(mutex);
  }
}

INSTANTIATE_TEST_SUITE_P(Spin, ReactorsTest, testing::Values(microseconds(0), microseconds(50)));

}  // namespace
}  // namespace lignum::net::event_loop_pool_test
