// Tests clients that wait for a newer metadata epoch.

#include <gtest/gtest.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/waiters.h"
#include "server/service/call.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::watch_test {
namespace {

using testing::code_of;

constexpr std::uint32_t kPatienceMs = 10'000;

class Watch : public testing::NodeTest {
 protected:
  testing::Pending watch(std::uint64_t above) {
    wire::Request request;
    request.set_deadline_ms(kPatienceMs);
    request.mutable_cluster()->set_above_epoch(above);
    auto answer = node->send(request);
    node->world.run();
    return answer;
  }
  std::uint64_t epoch() { return node->host().router().table()->epoch().value(); }
  static std::uint64_t epoch_of(const testing::Pending& answer) {
    return *answer ? (*answer)->response.cluster().epoch() : 0;
  }
};

TEST_F(Watch, OldEpochReturnsImmediately) {
  start();
  EXPECT_EQ(epoch_of(watch(epoch() - 1)), epoch());
}

TEST_F(Watch, ChangeWakesAllWaiters) {
  start();
  const std::uint64_t before = epoch();
  const auto one = watch(before);
  const auto two = watch(before);
  const auto later = watch(before + 1'000);
  EXPECT_FALSE(*one);
  create("app");
  EXPECT_GT(epoch_of(one), before);
  EXPECT_EQ((*one)->response.cluster().nodes_size(), 1);
  EXPECT_GT(epoch_of(two), before);
  EXPECT_FALSE(*later);
}

TEST_F(Watch, RepliesShortlyBeforeDeadlineWithoutChange) {
  start();
  const auto answer = watch(epoch());
  node->world.advance(kPatienceMs * Duration(900));
  EXPECT_FALSE(*answer);
  node->world.advance(kPatienceMs * Duration(99));
  EXPECT_EQ(epoch_of(answer), epoch());
}

TEST_F(Watch, LimitsNumberOfWaiters) {
  start();
  std::vector<testing::Pending> waiting;
  for (std::size_t i = 0; i < EpochWaiters::kEpochWaitersMax; ++i) {
    waiting.push_back(watch(epoch()));
  }
  EXPECT_FALSE(*waiting.back());
  EXPECT_EQ(code_of(*watch(epoch())), Errc::kOverloaded);
  create("app");
  EXPECT_TRUE(*waiting.back());
  EXPECT_FALSE(*watch(epoch()));
}

TEST_F(Watch, StopWakesAllWaiters) {
  start();
  const std::uint64_t before = epoch();
  const auto answer = watch(before);
  ASSERT_TRUE(node->stop());
  EXPECT_EQ(epoch_of(answer), before);
  EXPECT_EQ(epoch_of(watch(before)), before);
}

TEST(EpochWaiters, ClosedConnectionsReleaseSlots) {
  EpochWaiters waiters;
  const auto closed = std::make_shared<std::atomic<bool>>(false);
  std::size_t refused = 0;
  const auto add = [&] {
    waiters.add({.above = Epoch(1),
                 .deadline = monotonic_time(1),
                 .closed = closed,
                 .callback = [&](const Result<void>& waited) { refused += waited ? 0 : 1; }});
  };
  for (std::size_t i = 0; i <= EpochWaiters::kEpochWaitersMax; ++i) add();
  EXPECT_EQ(refused, 1U);
  *closed = true;
  add();
  EXPECT_EQ(refused, 1U);
}

}  // namespace
}  // namespace lignum::server::watch_test
