// Tests the timer and the pool jobs of the production Env.

#include "server/process/asio_env.h"

#include <gtest/gtest.h>

#include <boost/asio/io_context.hpp>
#include <chrono>
#include <memory>
#include <string>
#include <thread>

#include "net/rpc/fair_cpu_scheduler.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/process/logging.h"
#include "server/process/node_clock.h"
#include "server/process/work_pool.h"

namespace lignum::server {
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

}  // namespace
}  // namespace lignum::server
