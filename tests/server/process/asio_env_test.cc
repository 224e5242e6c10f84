// Tests the timer and the pool jobs of the production Env.

#include "server/process/asio_env.h"

#include <gtest/gtest.h>

#include <array>
#include <boost/asio/io_context.hpp>
#include <chrono>
#include <cstddef>
#include <latch>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "net/rpc/fair_cpu_scheduler.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/process/logging.h"
#include "server/process/node_clock.h"
#include "server/process/work_pool.h"

namespace lignum::server::asio_env_test {
namespace {

class AsioEnvTest : public ::testing::Test {
 protected:
  boost::asio::io_context io_{1};
  NodeClock clock_;
  Logging logging_{LoggingOptions{}};
  WorkPool pool_{WorkPoolOptions{}};
  AsioEnv env_{io_, {.flush = &pool_, .read = &pool_}, clock_, logging_, {}};
};

TEST_F(AsioEnvTest, OnlyTheLastRequestOfATimerCallbackCounts) {
  int calls = 0;
  MonotonicTime due = env_.now().monotonic;
  env_.on_wake([&] {
    EXPECT_GE(env_.now().monotonic, due);
    if (++calls == 3) return;
    env_.wake_at(due + std::chrono::hours(1));
    env_.wake_at(due);
    due += kMillisecond;
    env_.wake_at(due);
  });
  env_.wake_at(due);
  io_.run();
  EXPECT_EQ(calls, 3);
}

TEST_F(AsioEnvTest, OthersOvertakeAUserWhoHasUsedUpItsSlice) {
  std::string order;
  for (const std::string account : {"eve", "eve", "ada", "__node", "__node"}) {
    env_.run_in_slice(account, [&order, account] {
      order += account.front();
      const auto spent = std::chrono::steady_clock::now() + net::FairCpuScheduler::kQuantum;
      while (std::chrono::steady_clock::now() <= spent) std::this_thread::yield();
    });
  }
  io_.run();
  EXPECT_EQ(order, "ea__e");
}

TEST_F(AsioEnvTest, CompletionsRunAndAreDestroyedOnTheReactor) {
  const std::thread::id reactor = std::this_thread::get_id();
  int failures = 0;
  for (int i = 0; i < 1000; ++i) {
    const std::shared_ptr<void> capture(
        nullptr, [reactor](void*) { EXPECT_EQ(std::this_thread::get_id(), reactor); });
    env_.run(
        Pool::kRead, []() -> Result<void> { return fail(Errc::kIo, "unreadable"); },
        [&failures, capture](const Result<void>& outcome) { failures += outcome ? 0 : 1; });
  }
  io_.run();
  EXPECT_EQ(failures, 1000);
}

// Four idle threads, with the queues of four groups.
class IdlePoolTest : public AsioEnvTest {
 protected:
  // The job appends `name` to finished_ once it is complete. If `blocks`, it waits for release().
  void submit(std::size_t group, char name, bool blocks = false) {
    envs_.push_back(std::make_unique<AsioEnv>(
        io_, Pools{.flush = &pool_, .idle = &queues_.at(group)}, clock_, logging_, nullptr));
    envs_.back()->run(
        Pool::kIdle,
        [this, blocks]() -> Result<void> {
          if (blocks) released_.wait();
          return {};
        },
        [this, name](const Result<void>& outcome) { finished_ += outcome ? name : '?'; });
  }
  // Returns the names of all finished jobs, once there are `count` or the time is up.
  std::string finished(std::size_t count,
                       std::chrono::milliseconds time = std::chrono::minutes(1)) {
    const auto deadline = std::chrono::steady_clock::now() + time;
    io_.restart();
    while (finished_.size() < count && io_.run_one_until(deadline) > 0) continue;
    return finished_;
  }
  void release() { released_.count_down(); }

  static constexpr std::chrono::milliseconds kBriefly{100};
  std::latch released_{1};
  std::string finished_;
  std::vector<std::unique_ptr<AsioEnv>> envs_;
  WorkPool idle_{{.threads = 4, .running_max = [] { return std::size_t{4}; }}};
  std::array<SerialQueue, 4> queues_{SerialQueue(idle_), SerialQueue(idle_), SerialQueue(idle_),
                                     SerialQueue(idle_)};
};

TEST_F(IdlePoolTest, ThreeGroupsFinishWhileOneIsBlocked) {
  submit(0, 'a', /*blocks=*/true);
  for (std::size_t group = 1; group < 4; ++group) submit(group, 'x');
  EXPECT_EQ(finished(3), "xxx");
  release();
  EXPECT_EQ(finished(4), "xxxa");
}

// Each job of this fixture has its own Env, as after a replica was removed and created again.
TEST_F(IdlePoolTest, JobWaitsForThatOfAnEarlierReplica) {
  submit(0, 'a', /*blocks=*/true);
  submit(0, 'b');
  EXPECT_EQ(finished(1, kBriefly), "");
  release();
  EXPECT_EQ(finished(2), "ab");
}

}  // namespace
}  // namespace lignum::server::asio_env_test
