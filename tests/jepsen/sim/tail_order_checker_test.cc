// Tests the checker for which records a tail may deliver, and in which order.

#include "jepsen/sim/checker/tail_order_checker.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/workload.h"
#include "net/client/client.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::jepsen::tail_order_checker_test {
namespace {

constexpr ShardKey kFirstShard{.stream = StreamId(1), .shard = ShardNumber(0)};
constexpr ShardKey kSecondShard{.stream = StreamId(1), .shard = ShardNumber(1)};

class TailOrderCheckerTest : public ::testing::Test {
 protected:
  TailOrderCheckerTest() : network(world, 1), workload(world, network, 0, {}) {}

  [[nodiscard]] static ReaderPositions both() {
    ReaderPositions positions;
    positions.shards[kFirstShard];
    positions.shards[kSecondShard];
    return positions;
  }
  // Delivers a record with level `shown` that was appended with level `appended`.
  void show(TailOrderChecker& witness, ShardKey shard, std::uint64_t offset, std::int64_t micros,
            Level appended = Level::kInfo, Level shown = Level::kInfo) {
    const Value value(1, next_++);
    const std::vector<std::byte> bytes = record_bytes(value, 20);
    workload.registry().note(value, {.value = bytes, .level = appended});
    witness.take({.stream = "app",
                  .stream_id = shard.stream,
                  .shard = shard.shard,
                  .offset = Offset(offset),
                  .append_time = wall_time(micros),
                  .value = bytes,
                  .level = shown});
  }
  [[nodiscard]] std::string violation() const {
    return world.violation() ? world.violation()->what : std::string();
  }

  World world{1, nullptr};
  SimNetwork network;
  Workload workload;
  std::uint64_t next_ = 0;
};

TEST_F(TailOrderCheckerTest, OrdersByTimeThenShardThenOffset) {
  TailOrderChecker witness(workload, both(), {});
  show(witness, kSecondShard, 0, 10);
  show(witness, kFirstShard, 0, 20);
  show(witness, kFirstShard, 1, 20);
  show(witness, kSecondShard, 1, 20);
  EXPECT_EQ(violation(), "");
  show(witness, kFirstShard, 2, 20);
  EXPECT_TRUE(violation().contains("is out of order: 2 of shard 1/0")) << violation();
}

TEST_F(TailOrderCheckerTest, ChecksOrderAcrossCursor) {
  TailOrderChecker before(workload, both(), {});
  show(before, kFirstShard, 0, 20);
  TailOrderChecker after(workload, before.positions(), {});
  EXPECT_EQ(violation(), "");
  show(after, kSecondShard, 0, 10);
  EXPECT_TRUE(violation().contains("is out of order")) << violation();
}

TEST_F(TailOrderCheckerTest, DetectsChangedLevel) {
  TailOrderChecker witness(workload, both(), {});
  show(witness, kFirstShard, 0, 10, Level::kInfo, Level::kWarn);
  EXPECT_TRUE(violation().contains("another key, level or field")) << violation();
}

TEST_F(TailOrderCheckerTest, DetectsRecordOfUnrequestedShard) {
  ReaderPositions positions;
  positions.shards[kFirstShard];
  TailOrderChecker witness(workload, positions, {});
  show(witness, kSecondShard, 0, 10);
  EXPECT_TRUE(violation().contains("which it does not read")) << violation();
}

TEST_F(TailOrderCheckerTest, DetectsMoreLastRecordsThanRequested) {
  TailOrderChecker witness(workload, both(), {});
  show(witness, kFirstShard, 0, 10);
  show(witness, kFirstShard, 1, 20);
  witness.end_last(1, {{kFirstShard, Offset(2)}});
  EXPECT_TRUE(violation().contains("was to show the last 1 records, and showed 2")) << violation();
}

// Two of the last three records were trimmed after the tail had found its start position.
TEST_F(TailOrderCheckerTest, TrimmedRecordsCountAmongTheLast) {
  workload.add({.name = "app", .id = kFirstShard.stream, .shards = 2});
  TailOrderChecker witness(workload, both(), {});
  witness.take(
      Gap{.stream = "app", .shard = kFirstShard.shard, .from = Offset(4), .to = Offset(6)});
  show(witness, kSecondShard, 7, 50);
  witness.end_last(3, {{kFirstShard, Offset(6)}, {kSecondShard, Offset(8)}});
  EXPECT_EQ(violation(), "");
  const Tail& before = workload.history().shard(kSecondShard).tails().back();
  EXPECT_EQ(before.event, TailEvent::kBegin);
  EXPECT_EQ(before.to, Offset(7));
  // Older records may exist.
  EXPECT_EQ(before.wanted.since, wall_time(51));
}

}  // namespace
}  // namespace lignum::jepsen::tail_order_checker_test
