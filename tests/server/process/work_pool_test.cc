// Tests worker pools and serial queues.

#include "server/process/work_pool.h"

#include <gtest/gtest.h>
#include <sys/resource.h>
#include <unistd.h>
#include <chrono>
#include <cstddef>
#include <cstdint>

#include <atomic>
#include <barrier>
#include <fstream>
#include <latch>
#include <set>
#include <string>
#include <system_error>
#include <thread>
#include <vector>

#include "net/rpc/event_loop_pool.h"
#include "raft/base/function.h"
#include "tests/support/stress.h"

namespace lignum::server::work_pool_test {
namespace {

void submit(WorkPool& pool, WorkPool::Item item, const std::string& account = {}) {
  ASSERT_TRUE(pool.submit(item, account));
}
void submit(SerialQueue& line, WorkPool::Item item) { ASSERT_TRUE(line.submit(item)); }

TEST(WorkPool, StopDrainsQueueAndRefusesFurtherWork) {
  std::atomic<int> ran = 0;
  WorkPool pool({.threads = 3});
  for (int i = 0; i < 100; ++i) submit(pool, [&ran] { ++ran; });
  pool.stop();
  EXPECT_EQ(ran, 100);
  WorkPool::Item late = [] {};
  EXPECT_FALSE(pool.submit(late));
}

TEST(WorkPool, WakesOneThreadForEachItem) {
  constexpr int kThreads = 4;
  std::barrier all_running(kThreads + 1);
  WorkPool pool({.threads = kThreads});
  for (int round = 0; round < 200; ++round) {
    for (int i = 0; i < kThreads; ++i) submit(pool, [&] { all_running.arrive_and_wait(); });
    // A lost wake-up blocks here.
    all_running.arrive_and_wait();
  }
}

TEST(WorkPool, StartsThreadsOnDemand) {
  constexpr int kThreads = 4;
  std::barrier all_running(kThreads + 1);
  WorkPool pool({.threads = SIZE_MAX, .on_demand = true});
  for (int i = 0; i < kThreads; ++i) submit(pool, [&] { all_running.arrive_and_wait(); });
  all_running.arrive_and_wait();
}

TEST(SerialQueue, KeepsItsThreadIfNoOtherWorkWaits) {
  std::set<std::thread::id> threads;
  std::latch submitted(1);
  {
    WorkPool pool({.threads = 4});
    SerialQueue line(pool);
    submit(line, [&] { submitted.wait(); });
    for (int i = 0; i < 1000; ++i)
      submit(line, [&] { threads.insert(std::this_thread::get_id()); });
    submitted.count_down();
  }
  EXPECT_EQ(threads.size(), 1U);
}

TEST(WorkPool, RejectsWorkWhenQueueIsFull) {
  std::latch free(1);
  std::latch busy(1);
  WorkPool pool({.threads = 1, .queue_max = 2});
  submit(pool, [&] {
    busy.count_down();
    free.wait();
  });
  busy.wait();
  submit(pool, [] {});
  submit(pool, [] {});
  WorkPool::Item third = [] {};
  EXPECT_FALSE(pool.submit(third));
  EXPECT_TRUE(third) << "it is still the caller's";
  free.count_down();
}

TEST(WorkPool, AccountsShareTheQueueAndTakeTurns) {
  std::latch free(1);
  std::latch busy(1);
  std::string order;
  {
    WorkPool pool({.threads = 1, .queue_max = 8});
    submit(pool, [&] {
      busy.count_down();
      free.wait();
    });
    busy.wait();
    for (const std::string account : {"a", "b", ""}) {
      WorkPool::Item item;
      while (!item) {
        item = [&order, account] { order += account.empty() ? "-" : account; };
        if (pool.submit(item, account)) item = nullptr;
      }
    }
    free.count_down();
  }
  EXPECT_EQ(order, "ab-ab-aa");
}

TEST(WorkPool, AccountThatWasIdleDoesNotOvertakeWaitingOnes) {
  std::latch free(1);
  std::string order;
  WorkPool pool({.threads = 1});
  submit(pool, [&] { free.wait(); }, "a");
  for (const char* account : {"z", "b", "c"})
    submit(pool, [&, account] { order += account; }, account);
  free.count_down();
  pool.stop();
  EXPECT_EQ(order, "zbc");
}

TEST(WorkPool, LimitsTheRunningAndQueuedItemsOfAnAccount) {
  std::latch free(1);
  std::latch busy(1);
  std::string order;  // Deliberately unguarded, so TSan detects overlaps.
  WorkPool pool({.threads = 4, .account_running_max = 1, .account_queue_max = 2});
  submit(
      pool,
      [&] {
        busy.count_down();
        free.wait();
        order += '1';
      },
      "a");
  busy.wait();
  for (const char name : {'2', '3'}) submit(pool, [&, name] { order += name; }, "a");
  WorkPool::Item fourth = [] {};
  EXPECT_FALSE(pool.submit(fourth, "a"));
  submit(pool, [&] { free.count_down(); }, "b");
  pool.stop();
  EXPECT_EQ(order, "123");
}

TEST(WorkPool, BlockedItemsDelayAnotherAccountOnlyWhileTheyAreRecent) {
  std::latch free(1);
  const auto start = std::chrono::steady_clock::now();
  WorkPool pool({.threads = 16, .on_demand = true, .account_running_max = 2, .recent_max = 4});
  for (const char* account : {"a", "a", "b", "b", "c", "c", "d", "d"}) {
    submit(pool, [&] { free.wait(); }, account);
  }
  submit(pool, [&] { free.count_down(); }, "e");
  free.wait();
  EXPECT_GE(std::chrono::steady_clock::now() - start, WorkPool::kRecentFor);
}

// Limits the address space, during its lifetime, to the stacks of a few more threads.
class FewThreads {
 public:
  FewThreads() {
    rlim_t pages = 0;
    std::ifstream("/proc/self/statm") >> pages;
    EXPECT_EQ(::getrlimit(RLIMIT_AS, &before_), 0);
    rlimit few = before_;
    few.rlim_cur = pages * static_cast<rlim_t>(::sysconf(_SC_PAGESIZE)) + (rlim_t{64} << 20U);
    EXPECT_EQ(::setrlimit(RLIMIT_AS, &few), 0);
  }
  ~FewThreads() { ::setrlimit(RLIMIT_AS, &before_); }
  FewThreads(const FewThreads&) = delete;
  FewThreads& operator=(const FewThreads&) = delete;

 private:
  rlimit before_{};
};

TEST(Threads, CreationFailureThrowsWithoutAborting) {
  if (kSanitized) GTEST_SKIP() << "sanitizers need more address space than there is";
  const FewThreads few;
  EXPECT_THROW(const WorkPool pool({.threads = 100}), std::system_error);
  EXPECT_THROW(const net::EventLoopPool reactors({.count = 100}), std::system_error);
}

TEST(WorkPool, QueuesOrRefusesItemWhoseThreadCannotBeCreated) {
  if (kSanitized) GTEST_SKIP() << "sanitizers need more address space than there is";
  for (const bool refuse : {false, true}) {
    std::latch free(1);
    const FewThreads few;
    WorkPool pool({.threads = 100, .on_demand = true, .refuse_without_thread = refuse});
    int accepted = 0;
    for (int i = 0; i < 100; ++i) {
      WorkPool::Item item = [&] { free.wait(); };
      if (pool.submit(item)) ++accepted;
    }
    EXPECT_EQ(accepted < 100, refuse);
    free.count_down();
  }
}

TEST(SerialQueue, KeepsItsOrderAndNeverOverlaps) {
  std::atomic<int> inside = 0;
  std::atomic<int> overlaps = 0;
  std::vector<int> order;  // Deliberately unguarded, so TSan detects overlaps.
  {
    WorkPool pool({.threads = 4});
    SerialQueue line(pool);
    for (int i = 0; i < 1000; ++i) {
      submit(line, [&, i] {
        if (inside.fetch_add(1) != 0) ++overlaps;
        order.push_back(i);
        inside.fetch_sub(1);
      });
    }
  }
  EXPECT_EQ(overlaps, 0);
  ASSERT_EQ(order.size(), 1000U);
  for (int i = 0; i < 1000; ++i) EXPECT_EQ(order.at(static_cast<std::size_t>(i)), i);
}

TEST(SerialQueue, QueuesTakeTurnsItemByItemWhileOnlyOneMayRun) {
  std::string order;
  std::latch submitted(1);
  {
    WorkPool pool({.threads = 4, .running_max = [] { return std::size_t{1}; }});
    SerialQueue first(pool);
    SerialQueue second(pool);
    submit(pool, [&] { submitted.wait(); });
    for (int i = 0; i < 3; ++i) submit(first, [&] { order += 'a'; });
    for (int i = 0; i < 3; ++i) submit(second, [&] { order += 'b'; });
    submitted.count_down();
  }
  EXPECT_EQ(order, "ababab");
}

TEST(WorkPool, UsesMoreThreadsOnceItsLimitRises) {
  std::atomic<std::size_t> running_max = 1;
  std::atomic<int> ran = 0;
  std::latch released(1);
  WorkPool pool({.threads = 4, .running_max = [&] { return running_max.load(); }});
  submit(pool, [&] { released.wait(); });
  submit(pool, [&] { ++ran; });
  const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(100);
  while (std::chrono::steady_clock::now() < end) std::this_thread::yield();
  EXPECT_EQ(ran, 0);
  running_max = 2;
  submit(pool, [&] { ++ran; });
  while (ran < 2) std::this_thread::yield();
  released.count_down();
}

TEST(SerialQueue, BusyQueueDoesNotStarveOthers) {
  constexpr int kChunks = 100;
  std::atomic<int> ran = 0;
  std::atomic<int> ran_before_other = -1;
  std::latch submitted(1);
  {
    WorkPool pool({.threads = 1});
    SerialQueue busy(pool);
    SerialQueue other(pool);
    CopyableFunction<void()> task = [&] {
      submitted.wait();
      if (++ran < kChunks) submit(busy, task);
    };
    submit(busy, task);
    submit(other, [&] { ran_before_other = ran.load(); });
    submitted.count_down();
    // Keep the pool alive while the busy queue still submits work.
    while (ran < kChunks) std::this_thread::yield();
  }
  EXPECT_LE(ran_before_other, SerialQueue::kItemsPerTurn);
  EXPECT_GE(ran_before_other, 0);
}

}  // namespace
}  // namespace lignum::server::work_pool_test
