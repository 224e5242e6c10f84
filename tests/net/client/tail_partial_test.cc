// Tests reads of which one group is unavailable, on the model cluster.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/proto/client.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/net/client/tail_fixture.h"

namespace lignum::net::tail_world::tail_partial_test {
namespace {

// The stream "six" has two shards in each of three groups. Those of the last group are silent.
class TailPartialTest : public TailTest {
 protected:
  TailPartialTest() {
    fixture_.request_timeout = 10 * kSecond;
    auto& cluster = fixture_.world.cluster;
    const StreamId six = cluster.create("six", 6, 3);
    for (std::uint32_t shard = 0; shard < 6; ++shard) {
      cluster.set_wall(kStart + shard * kSecond);
      fixture_.append(six, shard, std::to_string(shard));
    }
    fixture_.world.swallows = [this,
                               dead = cluster.shard(six, 2).group](const wire::Request& request) {
      if (only_reads_fail_ && !reads(request)) return false;
      if (request.has_bulk()) return request.bulk().group() == dead.value();
      return request.read().shard() % 3 == 2 || request.offsets().shard() % 3 == 2;
    };
  }

  static TailOptions options_with(const MissingShards::Options& missing) {
    return {.streams = {"six"},
            .start = {.kind = TailStart::Kind::kEarliest},
            .results_only = true,
            .missing_shards = std::make_shared<MissingShards>(missing)};
  }

  TailFixture fixture_{1};
  bool only_reads_fail_ = false;
  const std::vector<std::string> live_ = {"0", "1", "3", "4"};
  const std::vector<std::string> dead_ = {"six/2", "six/5"};
};
INSTANTIATE_TEST_SUITE_P(Widths, TailPartialTest, ::testing::Values(Width::kNarrow, Width::kWide),
                         [](const auto& each) { return each.index == 0 ? "Narrow" : "Wide"; });

TEST_P(TailPartialTest, TailsOfOneReadWaitOnceAndNameTheMissingShards) {
  TailOptions options = options_with({.allowed = true});
  const MonotonicTime began = fixture_.world.now();
  options.count = CountBy();
  const auto returned = fixture_.read_all(options).size();
  EXPECT_EQ(returned + fixture_.counted, 4U);
  options.count.reset();
  EXPECT_EQ(fixture_.read_all(options), live_);
  options.start = {.kind = TailStart::Kind::kLast, .count = 3};
  EXPECT_THAT(fixture_.read_all(options), ::testing::ElementsAre("1", "3", "4"));
  EXPECT_LT(fixture_.world.now() - began, 10 * kSecond);
  EXPECT_EQ(options.missing_shards->names(), dead_);
}

TEST_P(TailPartialTest, GroupThatFailsDuringTheReadCostsOneTimeout) {
  only_reads_fail_ = true;
  for (const auto kind : {TailStart::Kind::kEarliest, TailStart::Kind::kLast}) {
    TailOptions options = options_with({.allowed = true});
    options.start = {.kind = kind, .count = 10};
    const MonotonicTime began = fixture_.world.now();
    EXPECT_EQ(fixture_.read_all(options), live_);
    EXPECT_LT(fixture_.world.now() - began, 15 * kSecond);
    EXPECT_EQ(options.missing_shards->names(), dead_);
  }
}

TEST_P(TailPartialTest, UnlessAllowedTheErrorNamesTheShardsAndTheOption) {
  for (const char* const query : {"", "*"}) {
    TailOptions options = options_with({.option = "--partial"});
    options.query = query;
    fixture_.open(options);
    fixture_.read();
    const std::string message = fixture_.error ? fixture_.error->message() : "";
    EXPECT_THAT(message, ::testing::StartsWith("shards six/2, six/5 are unavailable: "));
    EXPECT_THAT(message, ::testing::EndsWith("use --partial"));
  }
}

TEST_P(TailPartialTest, FollowingTailIsNeverPartial) {
  TailOptions options = options_with({.allowed = true});
  options.follow = true;
  fixture_.open(options);
  fixture_.read();
  EXPECT_TRUE(fixture_.error);
}

TEST(MissingShardsTest, LongListIsAbbreviatedButCounted) {
  MissingShards missing({});
  EXPECT_FALSE(missing.warning());
  for (std::uint32_t i = 0; i < 3000; ++i)
    missing.add({.stream = StreamId(1), .shard = ShardNumber(i / 2)}, "app");
  EXPECT_EQ(missing.names().size(), MissingShards::kNamesMax);
  EXPECT_THAT(missing.text(), ::testing::EndsWith("app/19 and 1480 more are unavailable"));
}

}  // namespace
}  // namespace lignum::net::tail_world::tail_partial_test
