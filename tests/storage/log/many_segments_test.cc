// Tests that routine operations do not visit all segments of a log, and the lookups and totals that
// make this possible (docs/design/0059-many-segments.md).

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segmented_log.h"
#include "storage/log/staged_log.h"  // IWYU pragma: keep
#include "tests/storage/log_fixture.h"

namespace lignum::storage::many_segments_test {
namespace {

using testing::ElementsAre;

constexpr std::size_t kBatchBytes = 1000;

// A log in which each sealed segment has two batches of each of three shards.
class LongLog {
 public:
  explicit LongLog(std::size_t segments) {
    CHECK(fixture.create().has_value());
    CHECK(fixture.open().has_value());
    for (std::size_t i = 0; i < segments; ++i) add_segment();
  }

  void add_segment() {
    for (std::uint32_t i = 0; i < 2 * LogFixture::kShards; ++i)
      CHECK(fixture.append_to(shard_key(i % LogFixture::kShards), kBatchBytes));
    CHECK(fixture.flush().has_value());
    log().request_roll();
    CHECK(log().stage_sync_marker());
    CHECK(fixture.flush().has_value());
    ends.push_back(fixture.model.next);
  }

  // Trims the first `shards` shards to the end of a segment.
  void trim_through(std::size_t segment, std::uint32_t shards = LogFixture::kShards) {
    for (std::uint32_t i = 0; i < shards; ++i) {
      const Offset start = fixture.model.starts[shard_key(i)] = end(segment, i);
      log().set_shard_start(shard_key(i), start, log().last().index);
    }
  }

  [[nodiscard]] Offset end(std::size_t segment, std::uint32_t shard = 0) const {
    return ends.at(segment).at(shard_key(shard));
  }
  [[nodiscard]] SegmentedLog& log() { return fixture.log(); }

  jepsen::SimDisk disk;
  LogFixture fixture{disk.root(), 1};
  // For each segment, the offsets at which its shards end.
  std::vector<std::map<ShardKey, Offset>> ends;
};

// Returns how often each routine operation accesses a segment.
std::map<std::string, std::uint64_t> count_visits(std::size_t segments) {
  LongLog world(segments);
  world.fixture.options.audit_totals = false;
  CHECK(world.fixture.open().has_value());
  SegmentedLog& log = world.log();
  const ShardKey shard = shard_key(0);
  const Offset end = world.end(segments - 1);
  const Index last = log.last().index;
  const Index middle(last.value() / 2);
  const WallTime middle_time = world.fixture.model.entries.at(middle).header.append_time;
  const std::array internal = {shard.stream};
  std::ignore = log.overhead_bytes(internal);
  FooterSet footers;

  std::map<std::string, std::uint64_t> visits;
  const auto count = [&visits](const std::string& name, const auto& operation) {
    const std::uint64_t before = segment_visits;
    static_cast<void>(operation());
    visits[name] = segment_visits - before;
  };
  count("usage", [&] { return log.usage(); });
  count("disk_bytes", [&] { return log.disk_bytes(); });
  count("overhead_bytes", [&] { return log.overhead_bytes(internal); });
  count("compressible_bytes", [&] { return log.compressible_bytes(last); });
  count("take_idle", [&] { return log.take_idle(last, kAfterBackoff); });
  count("take_clean", [&] { return log.take_clean(last); });
  count("shards", [&] { return log.shards(); });
  count("id_at", [&] { return log.id_at(middle); });
  count("read", [&] { return log.read(middle, last, 1); });
  count("read_shard", [&] { return log.read_shard(shard, {.below = end, .bytes_max = 1}); });
  count("read_retained", [&] { return log.read_retained(middle, last, 1); });
  count("read_for_snapshot", [&] { return log.read_for_snapshot(middle, last, 1, {}); });
  count("scrub", [&] { return log.scrub(middle, last, 1); });
  count("find_time", [&] { return log.find_time(shard, middle_time, footers); });
  count("find_time of no shard", [&] { return log.find_time(shard_key(9), WallTime(), footers); });
  count("append_time_at", [&] { return log.append_time_at(shard, Offset(1), footers); });
  count("index_at", [&] { return log.index_at(middle_time, footers); });
  count("shard_bytes_below", [&] { return log.estimate_bytes_below(shard, end); });
  count("middle_segment_end", [&] { return log.middle_segment_end(shard, {.to = end}); });
  count("split_shard", [&] { return log.split_shard(shard, {.to = end}, 0, 2); });
  count("search of recent records", [&] {
    const SearchedShard recent{.key = shard, .from = world.end(segments - 3), .below = end};
    return log.search_shards({&recent, 1}, {});
  });
  count("append to a new shard", [&] { return world.fixture.append_to(shard_key(9), 100); });
  count("roll", [&] { world.add_segment(); });
  count("deletion", [&] {
    world.trim_through(1);
    EXPECT_EQ(clean_log(log, log.last().index), true);
  });
  count("rewrite", [&] {
    world.trim_through(2, 2);
    EXPECT_EQ(clean_log(log, log.last().index), true);
  });
  count("purge", [&] {
    world.trim_through(3, 1);
    log.purge_dead();
    EXPECT_EQ(log.purge_backlog().segments, 1U);
  });
  count("erasure", [&] {
    log.set_erased(shard, OffsetSet({{.from = world.end(9), .to = world.end(10)}}));
    EXPECT_EQ(log.purge_backlog().segments, 2U);
  });
  return visits;
}

TEST(ManySegments, SixteenTimesTheSegmentsCostAtMostTwiceTheVisits) {
  const auto few = count_visits(32);
  for (const auto& [operation, visits] : count_visits(512))
    EXPECT_LE(visits, 2 * few.at(operation)) << operation;
  EXPECT_GT(few.at("read"), 0U);
}

TEST(ManySegments, ALargeDeletionTakesSeveralJobs) {
  LongLog world(600);
  world.trim_through(589);
  SegmentedLog& log = world.log();
  auto first = log.take_clean(log.last().index);
  ASSERT_TRUE(first != nullptr && first->run());
  log.complete_clean(std::move(first), true);
  EXPECT_GT(log.usage().wasteful_segments, 0U);
  EXPECT_EQ(clean_log(log, log.last().index), true);
  EXPECT_EQ(log.usage().segments, 11U);
  EXPECT_EQ(difference(log, world.fixture.model), "");
}

TEST(ManySegments, AForecastInStepsDescribesTheMomentOfItsBeginning) {
  LongLog world(12);
  world.trim_through(1);
  const auto evictable_until = [](ShardKey shard) {
    return shard == shard_key(0) ? std::nullopt : std::optional(WallTime::max());
  };
  const SpaceAccounts accounts = world.log().usage().accounts;
  const auto at_once = world.log().forecast(evictable_until)(UINT64_MAX);
  ASSERT_TRUE(at_once.has_value());
  ASSERT_EQ(at_once->steps.size(), 10U);

  ForecastSteps steps = world.log().forecast(evictable_until);
  const std::uint64_t visits_before = segment_visits;
  EXPECT_FALSE(steps(LogFixture::kShards).has_value());
  EXPECT_EQ(segment_visits, visits_before);
  world.trim_through(8);
  EXPECT_EQ(clean_log(world.log(), world.log().last().index), true);
  world.add_segment();
  for (int step = 2; step < 12; ++step) EXPECT_FALSE(steps(LogFixture::kShards).has_value());
  const auto in_steps = steps(LogFixture::kShards);
  ASSERT_TRUE(in_steps.has_value());
  EXPECT_EQ(in_steps->accounts, accounts);
  EXPECT_EQ(in_steps->protected_bytes, at_once->protected_bytes);
  EXPECT_EQ(in_steps->steps.size(), at_once->steps.size());
}

TEST(ManySegments, SplitsLieInsideTheRangeAndJoinSmallSegments) {
  LongLog world(9);
  const auto split = [&](OffsetRange range, std::uint64_t bytes_min, std::uint64_t count_max) {
    std::vector<Offset> offsets;
    for (const SegmentEnd& each :
         world.log().split_shard(shard_key(0), range, bytes_min, count_max))
      offsets.push_back(each.end);
    return offsets;
  };
  EXPECT_THAT(split({.from = world.end(0), .to = world.end(3)}, 0, 256),
              ElementsAre(world.end(1), world.end(2)));
  const OffsetRange all{.to = world.end(8).next()};
  const std::uint64_t part = world.log().estimate_bytes_below(shard_key(0), world.end(0));
  EXPECT_THAT(split(all, 4 * part, 256), ElementsAre(world.end(3), world.end(7)));
  EXPECT_THAT(split(all, 0, 2), ElementsAre(world.end(4)));
  EXPECT_EQ(world.log().middle_segment_end(shard_key(0), all), world.end(4));
  EXPECT_EQ(world.log().middle_segment_end(shard_key(0), {.to = world.end(0)}), std::nullopt);
}

TEST(ManySegments, SizesOfAShardSurviveDeletionsInItsMiddle) {
  LongLog world(4);
  // The fifth segment has only shard 0, and the next four have all shards again.
  ASSERT_TRUE(world.fixture.append_to(shard_key(0), kBatchBytes));
  world.log().request_roll();
  for (int i = 0; i < 4; ++i) world.add_segment();
  const std::uint64_t part = world.log().estimate_bytes_below(shard_key(1), world.end(0, 1));
  const std::uint64_t segments = world.log().usage().segments;
  world.trim_through(5, 1);
  // This keeps the segments from being merged.
  const auto stage = world.log().begin_stage({});
  EXPECT_EQ(clean_log(world.log(), world.log().last().index), true);
  EXPECT_EQ(world.log().usage().segments, segments - 1);
  EXPECT_EQ(world.log().estimate_bytes_below(shard_key(0), world.end(7)), 2 * part);
  EXPECT_EQ(world.log().estimate_bytes_below(shard_key(1), world.end(7, 1)), 8 * part);
  EXPECT_EQ(difference(world.log(), world.fixture.model), "");
}

}  // namespace
}  // namespace lignum::storage::many_segments_test
