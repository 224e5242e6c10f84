// Tests searches that begin with scans, and counts that the nodes merge, on the model cluster.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/net/client/tail_fixture.h"

namespace lignum::net::tail_world::tail_scan_test {
namespace {

using TailScanTest = TailTest;
INSTANTIATE_TEST_SUITE_P(Widths, TailScanTest, ::testing::Values(Width::kWide),
                         [](const auto&) { return "Wide"; });

TailOptions merged_count(const std::vector<std::string>& streams = {"app", "web"}) {
  return {.streams = streams,
          .start = {.kind = TailStart::Kind::kEarliest},
          .count = CountBy(),
          .results_only = true};
}

std::size_t total_of(TailFixture& fixture, const TailOptions& options) {
  const std::size_t returned = fixture.read_all(options).size();
  return returned + fixture.counted;
}

TEST_P(TailScanTest, CountNeedsOneRequestPerGroupAndThousandShards) {
  TailFixture fixture(1);
  const StreamId wide = fixture.world.cluster.create("wide", 3000, 2);
  for (std::uint32_t shard = 0; shard < 3000; shard += 3) fixture.append(wide, shard, "x");
  int requests = 0;
  fixture.world.swallows = [&](const wire::Request& request) {
    if (request.has_bulk() || request.has_read() || request.has_offsets()) ++requests;
    return false;
  };
  EXPECT_TRUE(fixture.read_all(merged_count({"wide"})).empty());
  EXPECT_EQ(fixture.counted, 1000U);
  EXPECT_EQ(requests, 4);

  // Without room for the states, the second half of each group is located and read separately.
  TailOptions small = merged_count({"wide"});
  small.buffer_bytes_max = 1;
  requests = 0;
  EXPECT_EQ(total_of(fixture, small), 1000U);
  EXPECT_EQ(requests, 6);
}

TEST_P(TailScanTest, FindsEveryRecordOnceDespiteFaults) {
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    SCOPED_TRACE(seed);
    TailFixture fixture(seed, {.lose_connection = 50, .refuse = 100, .repeat_reply = 50});
    auto& world = fixture.world;
    fixture.fill(40, seed);
    if (seed % 3 == 0) world.cluster.downgrade(world.cluster.shard(fixture.app, 2).group);
    world.at(world.now() + world.draw_duration(60 * kMillisecond), [&] {
      world.cluster.move(fixture.app, 0, world.cluster.shard(fixture.app, 1).group);
    });
    TailOptions options = merged_count();
    if (seed % 2 == 0) options.buffer_bytes_max = 1;
    EXPECT_EQ(total_of(fixture, options), fixture.expected().size());
    EXPECT_GT(fixture.counted, 0U);
    options.count.reset();
    options.query = "*";
    EXPECT_EQ(fixture.read_all(options), fixture.expected());
  }
}

TEST_P(TailScanTest, ReportsUnreadableAndTrimmedRecords) {
  TailFixture fixture(1);
  for (std::uint32_t i = 0; i < 9; ++i) fixture.append(fixture.app, i % 3, "x");
  for (const char* const value : {"trimmed", "kept"}) fixture.append(fixture.web, 0, value);
  fixture.world.cluster.trim(fixture.web, 0, Offset(1));
  // The scan meets the first gap, and a later read the second.
  for (const std::uint32_t shard : {0U, 1U}) {
    fixture.world.cluster.shard(fixture.app, shard).corrupt_from = Offset(shard);
    fixture.world.cluster.shard(fixture.app, shard).corrupt_to = Offset(shard + 1);
  }
  std::set<std::string> trimmed;
  TailOptions options = merged_count();
  options.start = {.kind = TailStart::Kind::kTime, .time = kStart};
  options.skip_gaps = true;
  options.on_trimmed = [&](std::string_view stream, WallTime, bool) { trimmed.emplace(stream); };
  EXPECT_EQ(total_of(fixture, options), 8U);
  EXPECT_EQ(fixture.gaps.size(), 2U);
  EXPECT_EQ(trimmed, std::set<std::string>{"web"});
}

TEST_P(TailScanTest, DeletedStreamIsSkippedOnlyOnRequest) {
  for (const bool skips : {false, true}) {
    TailFixture fixture(1);
    fixture.fill(20, 1);
    int scans = 0;
    fixture.world.swallows = [&](const wire::Request& request) {
      if (request.bulk().has_scan() && ++scans == 1) fixture.world.cluster.remove("web");
      return false;
    };
    TailOptions options = merged_count();
    options.skip_deleted = skips;
    fixture.open(options);
    fixture.read();
    EXPECT_EQ(fixture.error && fixture.error->code() == Errc::kNotFound, !skips);
    EXPECT_EQ(fixture.counted, skips ? fixture.expected(~0U, {{fixture.app, 3}}).size() : 0U);
  }
}

TEST_P(TailScanTest, ShardWithTimestampsFarAheadStartsEarlier) {
  TailFixture fixture(1);
  for (const WallTime time : {kStart, kStart + kHour}) {
    fixture.world.cluster.set_wall(time);
    for (const std::uint32_t shard : {0U, 1U}) fixture.append(fixture.app, shard, "x");
  }
  fixture.world.cluster.shard(fixture.app, 1).event_time_lead = kHour;
  TailOptions options = merged_count();
  options.start = {.kind = TailStart::Kind::kTime, .time = kStart + kHour, .by_event_time = true};
  EXPECT_EQ(total_of(fixture, options), 3U);
}

TEST_P(TailScanTest, HaltedGroupsAreCounted) {
  TailFixture fixture(1);
  fixture.fill(20, 1);
  fixture.halted = true;
  EXPECT_EQ(total_of(fixture, merged_count()), fixture.expected().size());
}

TEST_P(TailScanTest, SilentGroupsFailAfterOneTimeout) {
  TailFixture fixture(1);
  fixture.world.swallows = [](const wire::Request& request) { return request.has_bulk(); };
  fixture.open(merged_count());
  fixture.read(SIZE_MAX, fixture.request_timeout + 5 * kSecond);
  EXPECT_TRUE(fixture.error && fixture.error->code() == Errc::kTimeout);
}

}  // namespace
}  // namespace lignum::net::tail_world::tail_scan_test
