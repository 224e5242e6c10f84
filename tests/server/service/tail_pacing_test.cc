// Tests when a simulated node answers the long polls of many readers (TailPacer).

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <expected>
#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/data/read/read_limits.h"
#include "server/group/data/read/shard_change_notifier.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/requests.h"
#include "tests/server/batches.h"
#include "tests/server/manual_env.h"
#include "tests/server/memory_log.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::tail_pacing_test {
namespace {

class TailPacingTest : public testing::NodeTest {
 protected:
  static constexpr std::size_t kCrowd = 30;
  static constexpr std::size_t kUnpaced = TailPacer::kUnpacedPollsMax;
  static constexpr std::size_t kSlice = TailPacer::kSlicePollsMax;
  static constexpr Duration kSliceLength = static_cast<int>(kSlice) * TailPacer::kPollSpacing;

  // What the readers that share it have received.
  struct Received {
    std::size_t replies = 0;
    std::size_t batches = 0;
    std::size_t resets = 0;
    // The longest time from the append of a batch to its reply.
    Duration delay{};
  };

  void SetUp() override {
    cell.groups = 1;
    start();
    shard = {.stream = StreamId(create("app")), .shard = ShardNumber(0)};
    ASSERT_TRUE(
        node->host().router().on_group(GroupId(1), [this](DataGroup& data) { group = &data; }));
    node->world.advance(kSecond);
  }

  [[nodiscard]] ReadRequest poll() const {
    return {.shard = shard,
            .bytes_max = kReadBytesMax,
            .deadline = node->world.now.monotonic + 60 * kSecond};
  }

  // Starts readers that poll again as soon as they have received records.
  void follow(std::size_t readers, const ReadRequest& request, Received& received) {
    for (std::size_t i = 0; i < readers; ++i) {
      group->read(request, std::bind_front(&TailPacingTest::on_read, this, request, &received));
    }
  }

  void on_read(ReadRequest request, Received* received,
               const std::expected<ReadOutcome, Refusal>& outcome) {
    ASSERT_TRUE(outcome);
    ++received->replies;
    if (outcome->batches.empty()) return;
    received->batches += outcome->batches.size();
    received->delay = std::max(received->delay,
                               node->world.now.wall - outcome->batches.front().header.append_time);
    request.from = outcome->next;
    follow(1, request, *received);
  }

  // Starts kCrowd watches, which are not repeated.
  void watch(WallTime since) {
    for (std::size_t i = 0; i < kCrowd; ++i) {
      group->changes().watch({.since = since,
                              .wanted = [](StreamId /*stream*/) { return true; },
                              .deadline = poll().deadline},
                             [this](const std::expected<WatchOutcome, Refusal>& outcome) {
                               ++crowd.replies;
                               if (!outcome || outcome->reset) ++crowd.resets;
                             });
    }
  }

  void append_batches(int count, Duration pause = {}) {
    for (int i = 0; i < count; ++i) {
      append(shard.stream.value(), 0, 1);
      node->world.advance(pause);
    }
  }

  ShardKey shard;
  DataGroup* group = nullptr;
  Received crowd;
  Received other;
};

TEST_F(TailPacingTest, FewReadersGetEveryBatchImmediately) {
  follow(kUnpaced, poll(), other);
  append_batches(50, Duration(100));
  EXPECT_EQ(other.replies, 50 * kUnpaced);
  EXPECT_EQ(other.delay, Duration::zero());
}

TEST_F(TailPacingTest, ManyReadersOfBusyShardCollectForLimitedTime) {
  follow(kCrowd, poll(), crowd);
  append_batches(100, Duration(500));
  // The readers have started together, and are spread out by now.
  crowd.replies = 0;
  crowd.delay = {};
  append_batches(200, Duration(500));
  EXPECT_LE(crowd.replies, 12 * kCrowd);
  node->world.advance(kSecond);
  EXPECT_EQ(crowd.batches, 300 * kCrowd);
  EXPECT_LE(crowd.delay, TailPacer::kCollectTime);
}

TEST_F(TailPacingTest, ReplyRateIsBoundedForAnyNumberOfReaders) {
  follow(1000, poll(), crowd);
  append_batches(100, kSliceLength);
  EXPECT_LE(crowd.replies, kUnpaced + 100 * kSlice);
  node->world.advance(kSecond);
  EXPECT_EQ(crowd.batches, 100U * 1000);
}

TEST_F(TailPacingTest, ReadersOfQuietShardAreSpreadButDoNotCollect) {
  follow(kCrowd, poll(), crowd);
  node->world.advance(kSecond);
  append_batches(1);
  EXPECT_EQ(crowd.replies, kUnpaced + kSlice);
  node->world.advance(static_cast<int>(kSlice) * TailPacer::kQuietPollSpacing);
  EXPECT_EQ(crowd.replies, kUnpaced + 2 * kSlice);
}

TEST_F(TailPacingTest, ReadersOfClosedTimeAreSpreadButDoNotCollect) {
  ReadRequest request = poll();
  request.close = node->world.now.wall;
  follow(kCrowd, request, crowd);
  node->world.advance({});
  EXPECT_EQ(crowd.replies, kUnpaced + kSlice);
}

TEST_F(TailPacingTest, ReadersThatNeverParkArePaced) {
  append_batches(1);
  follow(kCrowd, poll(), crowd);
  EXPECT_EQ(crowd.replies, kUnpaced);
  EXPECT_EQ(group->pending_counts().reads_parked, kCrowd);
}

TEST_F(TailPacingTest, CrowdDoesNotDelayReaderOfAnotherShard) {
  follow(kCrowd, poll(), crowd);
  append_batches(1);
  shard.stream = StreamId(create("replies"));
  follow(1, poll(), other);
  append_batches(10);
  EXPECT_EQ(other.replies, 10U);
}

TEST_F(TailPacingTest, BacklogAndReadsWithoutWaitAreNotPaced) {
  follow(kCrowd, poll(), crowd);
  append_batches(10);
  ReadRequest request = poll();
  request.bytes_max = 1;
  follow(1, request, other);
  EXPECT_EQ(other.batches, 10U);
  request = poll();
  request.deadline = {};
  follow(1, request, other);
  EXPECT_EQ(other.batches, 20U);
}

TEST_F(TailPacingTest, PollForWatermarkPlansNoReadFromDisk) {
  append_batches(1);
  testing::MemoryLog& log = *logs.at(GroupId(1));
  log.cached = false;
  log.shard_reads = 0;
  ReadRequest request = poll();
  request.bounds_only = true;
  follow(kCrowd, request, crowd);
  EXPECT_EQ(crowd.replies, kCrowd);
  EXPECT_EQ(log.shard_reads, 0U);
}

TEST_F(TailPacingTest, AccountsTakeTurns) {
  ReadRequest request = poll();
  request.account = "eve";
  follow(1000, request, crowd);
  request.account = "zoe";
  follow(1, request, other);
  append_batches(1, TailPacer::kCollectTime);
  EXPECT_EQ(other.batches, 1U);
}

TEST_F(TailPacingTest, HeldReadReturnsItsRecordsAtItsDeadline) {
  follow(1000, poll(), crowd);
  ReadRequest request = poll();
  request.deadline = node->world.now.monotonic + kMillisecond;
  follow(1, request, other);
  append_batches(1, kMillisecond);
  EXPECT_EQ(other.batches, 1U);
}

// A Kafka fetch does this once one of its partitions has records.
TEST_F(TailPacingTest, CancelEndsOnlyTheCanceledRead) {
  follow(kCrowd, poll(), crowd);
  const auto canceled = std::make_shared<std::atomic<bool>>(false);
  ReadRequest request = poll();
  request.bounds_only = true;
  request.canceled = canceled;
  follow(1, request, other);
  append_batches(1);
  EXPECT_EQ(other.replies, 0U);
  *canceled = true;
  group->wake_reads(std::span(&shard, 1));
  EXPECT_EQ(other.replies, 1U);
  EXPECT_EQ(crowd.replies, kUnpaced);
}

TEST_F(TailPacingTest, HeldReadDoesNotReturnRecordsThatWereTrimmedMeanwhile) {
  append_batches(1);
  follow(kUnpaced, poll(), crowd);
  group->read(poll(), [this](const std::expected<ReadOutcome, Refusal>& outcome) {
    ++other.replies;
    ASSERT_FALSE(outcome);
    EXPECT_EQ(outcome.error().error.code(), Errc::kTrimmed);
  });
  ASSERT_TRUE(node->call(testing::trim_request(shard.stream.value(), 0, 1)));
  node->world.advance(TailPacer::kCollectTime);
  EXPECT_EQ(other.replies, 1U);
}

TEST_F(TailPacingTest, StopAnswersHeldPolls) {
  watch(group->changes().position());
  follow(kCrowd, poll(), other);
  append_batches(1);
  group->stop([] {});
  EXPECT_EQ(crowd.replies, kCrowd);
  EXPECT_EQ(other.batches, kCrowd);
}

TEST_F(TailPacingTest, WatchesArePaced) {
  const WallTime since = group->changes().position();
  watch(since);
  append_batches(1);
  watch(since);
  EXPECT_EQ(crowd.replies, kUnpaced);
  node->world.advance(kSecond);
  EXPECT_EQ(crowd.replies, 2 * kCrowd);
}

TEST_F(TailPacingTest, HeldWatchesAreResumedBeforeJournalDropsTheirPosition) {
  watch(group->changes().position());
  for (std::size_t i = 1; i <= ShardChangeNotifier::kEntriesMax; ++i) {
    node->send(testing::append_request(shard.stream.value(), 0), testing::make_batch(1, {}));
    if (i % 256 == 0) node->world.run();
  }
  EXPECT_EQ(crowd.replies, kCrowd);
  EXPECT_EQ(crowd.resets, 0U);
}

TEST(TailWakeTest, RunsAfterTasksThatTheCurrentTaskPostsLater) {
  testing::ManualWorld world;
  const auto env = world.make_env();
  const Lifetime lifetime;
  std::vector<int> order;
  post_after_acknowledgments(*env, lifetime, [&order] { order.push_back(2); });
  env->post([&order] { order.push_back(1); });
  world.run();
  EXPECT_EQ(order, (std::vector{1, 2}));
}

}  // namespace
}  // namespace lignum::server::tail_pacing_test
