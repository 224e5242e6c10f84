// Tests the order in which AppendQueue serves appends, and its accounting.

#include "server/group/data/append_queue.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"

namespace lignum::server::append_queue_test {
namespace {

constexpr ShardKey kOpening{.stream = StreamId(1), .shard = ShardNumber(1)};

class AppendQueueTest : public ::testing::Test {
 protected:
  // The first letter of `name` is the account, and its length is the size of the batch.
  void push(const std::string& name, AppendRequest request = {}) {
    const std::vector<std::byte> batch(name.size());
    request.batch = Payload::copy_of(batch);
    request.account = name.substr(0, 1);
    if (request.deadline == MonotonicTime()) request.deadline = MonotonicTime::max();
    queue.push({.request = std::move(request),
                .reply = [this, name](const auto& /*outcome*/) { replied_ += name + " "; }},
               now);
  }
  std::string names_of(std::vector<AppendQueue::Append> appends) {
    for (AppendQueue::Append& append : appends) append.reply(AppendOutcome{});
    return std::exchange(replied_, {});
  }
  std::string drain() {
    std::vector<AppendQueue::Append> appends;
    while (queue.front() != nullptr) appends.push_back(queue.pop());
    return names_of(std::move(appends));
  }

  AppendQueue queue;
  MonotonicTime now = MonotonicTime() + kHour;

 private:
  std::string replied_;
};

TEST_F(AppendQueueTest, AccountsShareByBytesAndKeepTheirOrder) {
  for (const char* name : {"a1__", "a2__", "b1", "b2", "b3", "b4"}) push(name);
  EXPECT_EQ(queue.bytes(), 16U);
  EXPECT_EQ(drain(), "a1__ b1 b2 a2__ b3 b4 ");
  EXPECT_EQ(queue.bytes(), 0U);
  EXPECT_EQ(queue.next_timer(), std::nullopt);
}

TEST_F(AppendQueueTest, HeldAppendBlocksNoOtherShardAndKeepsItsPlace) {
  push("a1", {.shard = kOpening});
  push("a2");
  queue.hold_front();
  queue.release([](ShardKey /*shard*/) { return true; });
  EXPECT_TRUE(queue.holds(kOpening));
  EXPECT_EQ(drain(), "a2 ");
  push("a3", {.shard = kOpening});
  EXPECT_EQ(queue.size(), 2U);
  queue.release([](ShardKey /*shard*/) { return false; });
  EXPECT_EQ(drain(), "a1 a3 ");
}

TEST_F(AppendQueueTest, DelayedAppendThatIsDuePrecedesALaterOne) {
  push("a1", {.not_before = now + kMillisecond});
  EXPECT_TRUE(queue.sweep(now).empty());
  EXPECT_EQ(queue.next_timer(), now + kMillisecond);
  EXPECT_EQ(drain(), "");
  now += kMillisecond;
  push("a2");
  EXPECT_EQ(drain(), "a1 a2 ");
}

TEST_F(AppendQueueTest, SweepRemovesLateAndAbandonedAppendsAndClearTheRest) {
  push("a1", {.shard = kOpening, .deadline = now});
  queue.hold_front();
  push("a2", {.abandoned = std::make_shared<std::atomic<bool>>(true)});
  push("a3", {.shard = kOpening});
  push("b1", {.not_before = now + kHour});
  EXPECT_EQ(names_of(queue.sweep(now)), "a1 a2 ");
  EXPECT_FALSE(queue.holds(kOpening));
  EXPECT_EQ(queue.bytes(), 4U);
  queue.hold_front();
  EXPECT_EQ(names_of(queue.clear()), "a3 b1 ");
  EXPECT_TRUE(queue.empty());
  EXPECT_EQ(queue.bytes(), 0U);
}

}  // namespace
}  // namespace lignum::server::append_queue_test
