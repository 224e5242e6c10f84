// How accounts share the threads of a pool.

#include "server/alerts/fair_pool.h"

#include <gtest/gtest.h>

#include <chrono>
#include <future>
#include <string>

namespace lignum::server::alerts {
namespace {

TEST(FairPoolTest, BlockedJobsOfSeveralAccountsDoNotHoldUpAnother) {
  std::promise<void> release;
  std::promise<void> ran;
  const std::shared_future<void> released = release.get_future().share();
  const std::future<void> has_run = ran.get_future();
  FairPool pool({.threads_max = 16, .running_max = 2, .recent_max = 4});
  for (const char* account : {"a", "a", "b", "b", "c", "c"}) {
    EXPECT_TRUE(pool.submit(account, [released] { released.wait(); }));
  }
  EXPECT_TRUE(pool.submit("d", [&ran] { ran.set_value(); }));
  EXPECT_EQ(has_run.wait_for(std::chrono::minutes(1)), std::future_status::ready);
  release.set_value();
}

TEST(FairPoolTest, AccountThatWasIdleDoesNotOvertakeWaitingOnes) {
  std::promise<void> release;
  std::string order;
  FairPool pool({.threads_max = 1});
  EXPECT_TRUE(pool.submit("a", [released = release.get_future()] { released.wait(); }));
  for (const char* account : {"z", "b", "c"}) {
    EXPECT_TRUE(pool.submit(account, [&order, account] { order += account; }));
  }
  release.set_value();
  pool.stop();
  EXPECT_EQ(order, "zbc");
}

}  // namespace
}  // namespace lignum::server::alerts
