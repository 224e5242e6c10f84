// Tests that accounts share a reactor's time fairly, however many connections they have.

#include "net/rpc/fair_cpu_scheduler.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <string>
#include <utility>

#include "net/wire/session_resources.h"
#include "raft/base/time.h"

namespace lignum::net::fair_cpu_scheduler_test {
namespace {

class TurnSchedulerTest : public testing::Test {
 public:
  // A connection that always has work. Each turn takes `cost`, and is recorded in `turns`.
  void add_busy(const std::string& account, Duration cost) {
    scheduler.wait(account, [this, account, cost] {
      turns += account;
      scheduler.charge(account, cost);
      add_busy(account, cost);
    });
  }
  void run_rounds(int count) {
    for (; count > 0 && !posted.empty(); --count) {
      FairCpuScheduler::Task round = std::move(posted.front());
      posted.pop_front();
      round();
    }
  }

  std::string turns;
  std::deque<FairCpuScheduler::Task> posted;
  FairCpuScheduler scheduler{
      [this](FairCpuScheduler::Task task) { posted.push_back(std::move(task)); }};
};

TEST_F(TurnSchedulerTest, ManyExpensiveConnectionsGetNoMoreTimeThanOneCheapOne) {
  for (int i = 0; i < 1000; ++i) add_busy("a", 4 * FairCpuScheduler::kQuantum);
  add_busy("b", FairCpuScheduler::kQuantum);
  run_rounds(100);
  EXPECT_EQ(std::ranges::count(turns, 'a'), 25);
  EXPECT_EQ(std::ranges::count(turns, 'b'), 100);
  EXPECT_FALSE(scheduler.may_run("a"));
  EXPECT_TRUE(scheduler.may_run("c"));
}

TEST_F(TurnSchedulerTest, InternalClientsGetTheTimeOfEightUsers) {
  const Identity internal{.kind = Identity::Kind::kInternal, .name = "node"};
  add_busy(std::string(internal.reactor_account()), 8 * FairCpuScheduler::kQuantum);
  add_busy("b", 8 * FairCpuScheduler::kQuantum);
  run_rounds(80);
  EXPECT_EQ(std::ranges::count(turns, '('), 80);
  EXPECT_EQ(std::ranges::count(turns, 'b'), 10);
}

TEST_F(TurnSchedulerTest, AccountWaitsOnlyAfterFullQuantum) {
  scheduler.charge("a", FairCpuScheduler::kQuantum - Duration(1));
  EXPECT_TRUE(scheduler.may_run("a"));
  EXPECT_TRUE(posted.empty());
  scheduler.charge("a", Duration(1));
  EXPECT_FALSE(scheduler.may_run("a"));
  run_rounds(1);
  EXPECT_TRUE(scheduler.may_run("a"));
  EXPECT_TRUE(posted.empty());
}

TEST_F(TurnSchedulerTest, TheDebtOfAPreemptedTurnIsLimited) {
  scheduler.charge("a", 60 * kSecond);
  run_rounds(FairCpuScheduler::kDebtMax / FairCpuScheduler::kQuantum);
  EXPECT_TRUE(scheduler.may_run("a"));
}

}  // namespace
}  // namespace lignum::net::fair_cpu_scheduler_test
