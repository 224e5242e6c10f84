// Tests the merged tail over ClientCore, against the model cluster, in virtual time.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_reader.h"
#include "net/client/tail/tail_resolver.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "tests/net/client/tail_fixture.h"
#include "tests/net/client_simulation.h"
#include "tests/support/stress.h"

namespace lignum::net::tail_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

using tail_world::batch_of;
using tail_world::kStart;
using tail_world::offsets_of;
using tail_world::reads;
using tail_world::TailFixture;
using tail_world::TailTest;
using tail_world::Width;

INSTANTIATE_TEST_SUITE_P(Widths, TailTest, ::testing::Values(Width::kNarrow, Width::kWide),
                         [](const auto& width) {
                           return width.param == Width::kNarrow ? "Narrow" : "Wide";
                         });

TailOptions from(TailStart::Kind kind) {
  TailOptions options;
  options.streams = {"app", "web"};
  options.start.kind = kind;
  return options;
}

TailOptions following(TailStart::Kind kind) {
  TailOptions options = from(kind);
  options.follow = true;
  return options;
}

TailOptions last(std::uint64_t count) {
  TailOptions options = from(TailStart::Kind::kLast);
  options.start.count = count;
  return options;
}

template <class T>
std::vector<T> tail_of(const std::vector<T>& all, std::size_t count) {
  return {all.end() - static_cast<std::ptrdiff_t>(std::min(count, all.size())), all.end()};
}

int seeds() { return full_stress() ? 3000 : 60; }

SimFaults bad_network(int seed) {
  return {.lose_connection = seed % 2 == 0 ? 30 : 0,
          .refuse = seed % 3 == 0 ? 50 : 0,
          .repeat_reply = 30,
          .refuse_connect = 100,
          .delay_max = seed % 5 == 0 ? 200 * kMillisecond : 3 * kMillisecond};
}

TEST_P(TailTest, MergeOrderIsIndependentOfTiming) {
  for (int seed = 1; seed <= seeds(); ++seed) {
    SCOPED_TRACE(seed);
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    world.fill(120, 99);
    TailOptions options = from(TailStart::Kind::kEarliest);
    options.buffer_bytes_max = seed % 4 == 0 ? 1 : 1 << 20;
    EXPECT_EQ(world.read_all(options), world.expected());
    ASSERT_FALSE(HasFailure());
  }
}

TEST_P(TailTest, FollowsLiveAppendsInMergeOrder) {
  for (int seed = 1; seed <= seeds(); ++seed) {
    SCOPED_TRACE(seed);
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    world.fill(30, static_cast<std::uint64_t>(seed));
    auto random = std::make_shared<std::mt19937_64>(static_cast<std::uint64_t>(seed));
    for (int i = 0; i < 80; ++i) {
      world.world.at(monotonic_time(1 + static_cast<std::int64_t>((*random)() % 2'000'000)),
                     [&world, i, random] { world.append_random(100 + i, *random); });
    }
    world.open(following(TailStart::Kind::kEarliest));
    world.read(SIZE_MAX, 20 * kSecond);
    EXPECT_EQ(world.lines, world.expected());
    EXPECT_FALSE(world.error) << world.error->describe();
    ASSERT_FALSE(HasFailure());
  }
}

TEST_P(TailTest, CursorResumesWhereTailStopped) {
  for (int seed = 1; seed <= seeds() / 3; ++seed) {
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    world.fill(60, 5);
    std::vector<std::string> seen;
    std::string cursor;
    for (std::size_t chunk_size = 1; seen.size() < world.expected().size(); chunk_size += 3) {
      TailOptions options =
          from(cursor.empty() ? TailStart::Kind::kEarliest : TailStart::Kind::kCursor);
      options.start.cursor = cursor;
      world.open(options);
      world.read(chunk_size);
      ASSERT_FALSE(world.error) << world.error->describe();
      ASSERT_FALSE(world.lines.empty());
      seen.insert(seen.end(), world.lines.begin(), world.lines.end());
      cursor = world.tail->cursor();
    }
    EXPECT_EQ(seen, world.expected());
  }
}

TEST_P(TailTest, LastRecordsAreCountedAfterFiltering) {
  for (int seed = 1; seed <= seeds() / 3; ++seed) {
    SCOPED_TRACE(seed);
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    world.fill(100, static_cast<std::uint64_t>(seed));
    const std::uint32_t errors = level_range_mask(Level::kError, Level::kFatal);
    for (const std::uint64_t count : {0UL, 1UL, 7UL, 40UL, 100'000UL}) {
      EXPECT_EQ(world.read_all(last(count)), tail_of(world.expected(), count)) << count;
      TailOptions filtered = last(count);
      filtered.level_mask = errors;
      EXPECT_EQ(world.read_all(filtered), tail_of(world.expected(errors), count)) << count;
    }
    ASSERT_FALSE(HasFailure());
  }
}

TEST_P(TailTest, LevelFilterKeepsTheOrder) {
  TailFixture world(3);
  world.fill(100, 3);
  TailOptions options = from(TailStart::Kind::kEarliest);
  options.level_mask = level_bit(Level::kInfo) | level_bit(std::nullopt);
  EXPECT_EQ(world.read_all(options), world.expected(options.level_mask));
}

TEST_P(TailTest, TimeRangeBoundsMergedOrder) {
  TailFixture world(3);
  for (int i = 0; i < 10; ++i) {
    world.world.cluster.set_wall(kStart + i * kMillisecond);
    world.append(i % 2 == 0 ? world.app : world.web, static_cast<std::uint32_t>(i % 2),
                 std::to_string(i));
  }
  TailOptions options = from(TailStart::Kind::kTime);
  options.start.time = kStart + 3 * kMillisecond;
  options.until = kStart + 7 * kMillisecond;
  EXPECT_THAT(world.read_all(options), ElementsAre("3", "4", "5", "6"));
  // The cursor of a tail that ended at `until` resumes there.
  TailOptions rest = from(TailStart::Kind::kCursor);
  rest.start.cursor = world.tail->cursor();
  EXPECT_THAT(world.read_all(rest), ElementsAre("7", "8", "9"));
}

TEST_P(TailTest, TimestampFromTheFutureMovesOnlyTheStartOfItsOwnShard) {
  TailFixture world(3);
  world.append(world.app, 0, "outlier");
  world.world.cluster.shard(world.app, 0).event_time_lead = 1000 * kHour;
  world.append(world.app, 1, "old");
  world.append(world.web, 0, "old");
  world.world.cluster.set_wall(kStart + kHour);
  world.append(world.app, 1, "new");
  TailOptions options = from(TailStart::Kind::kTime);
  options.start.time = kStart + kHour + kSecond;
  options.start.by_event_time = true;
  EXPECT_THAT(world.read_all(options), ElementsAre("outlier", "new"));
}

TEST_P(TailTest, CursorOfLastBeforeUntilResumesInEveryShard) {
  TailFixture world(3);
  for (int i = 0; i < 10; ++i) {
    world.world.cluster.set_wall(kStart + i * kMillisecond);
    world.append(i % 2 == 0 ? world.app : world.web, static_cast<std::uint32_t>(i % 2),
                 std::to_string(i));
  }
  TailOptions options = last(1);
  options.until = kStart + 7 * kMillisecond;
  EXPECT_THAT(world.read_all(options), ElementsAre("6"));
  TailOptions rest = from(TailStart::Kind::kCursor);
  rest.start.cursor = world.tail->cursor();
  EXPECT_THAT(world.read_all(rest), ElementsAre("7", "8", "9"));
}

TEST_P(TailTest, ReadingLiveRecordsNeedsNoTurnWhilePollIsInFlight) {
  TailFixture world(3);
  const StreamId single = world.world.cluster.create("single", 1, 3);
  for (const char* value : {"a", "b", "c"}) world.append(single, 0, value);
  TailOptions options = following(TailStart::Kind::kEarliest);
  options.streams = {"single"};
  world.open(options);
  world.read(0);
  world.world.run([] { return false; }, world.world.now() + kSecond);
  for (int i = 0; i < 3; ++i) {
    EXPECT_FALSE(world.tail->is_blocked());
    EXPECT_TRUE(world.tail->next().value());
  }
  EXPECT_FALSE(world.tail->next().value());
  EXPECT_TRUE(world.tail->is_blocked());
  EXPECT_EQ(world.tail->wants_turn(), GetParam() == tail_world::Width::kWide);
}

TEST_P(TailTest, FollowUntilEndsOnIdleGroupsToo) {
  TailFixture world(3);
  world.append(world.app, 0, "a");
  TailOptions options = following(TailStart::Kind::kEarliest);
  options.until = kStart + 5 * kSecond;
  EXPECT_THAT(world.read_all(options), ElementsAre("a"));
}

TEST_P(TailTest, WithoutFollowEndsAtInitialWatermarks) {
  TailFixture world(3);
  world.append(world.app, 0, "a");
  world.open(from(TailStart::Kind::kEarliest));
  for (int i = 0; i < 1000; ++i) {
    world.world.at(monotonic_time(20'000 + i * 100),
                   [&world] { world.append(world.app, 1, "late"); });
  }
  world.read();
  EXPECT_TRUE(world.ended);
  EXPECT_THAT(world.lines, ElementsAre("a"));
}

// A new leader may not yet know that all acknowledged records are committed.
TEST_P(TailTest, EndOffsetsAreConfirmedByLeaders) {
  TailFixture world(3);
  world.append(world.app, 0, "a");
  int confirmed = 0;
  int unconfirmed = 0;
  world.world.swallows = [&](const wire::Request& request) {
    if (request.has_offsets() || request.bulk().has_offsets()) {
      (offsets_of(request).linearizable() ? confirmed : unconfirmed) +=
          std::max(1, request.bulk().shards_size());
    }
    return false;
  };
  TailOptions options = from(TailStart::Kind::kEarliest);
  EXPECT_THAT(world.read_all(options), ElementsAre("a"));
  EXPECT_EQ(confirmed, 5);
  EXPECT_EQ(unconfirmed, 0);
  // The readable records of a halted group are still delivered.
  world.halted = true;
  EXPECT_THAT(world.read_all(options), ElementsAre("a"));
  EXPECT_EQ(unconfirmed, 5);
  options.follow = true;
  world.open(options);
  world.read(1);
  EXPECT_THAT(world.lines, ElementsAre("a"));
  EXPECT_EQ(confirmed, 5);
  EXPECT_EQ(unconfirmed, 10);
}

TEST_P(TailTest, LatestDeliversOnlyNewRecords) {
  TailFixture world(3);
  world.append(world.app, 0, "old");
  world.open(following(TailStart::Kind::kLatest));
  world.world.at(MonotonicTime(kSecond), [&world] { world.append(world.app, 0, "new"); });
  world.read(1, 5 * kSecond);
  EXPECT_THAT(world.lines, ElementsAre("new"));
}

TEST_P(TailTest, RequestsClosedTimeFromIdleGroups) {
  TailFixture world(3);
  world.open(following(TailStart::Kind::kEarliest));
  world.world.at(MonotonicTime(kSecond), [&world] { world.append(world.app, 0, "only"); });
  const MonotonicTime start = world.world.now();
  world.read(1, 5 * kSecond);
  EXPECT_THAT(world.lines, ElementsAre("only"));
  EXPECT_LT(world.world.now() - start, 2 * kSecond);
}

TEST_P(TailTest, TrimmedOffsetsCauseErrorOrGap) {
  TailFixture world(3);
  for (int i = 0; i < 6; ++i) {
    world.append(world.app, 1, std::to_string(i));
  }
  TailOptions options = from(TailStart::Kind::kOffset);
  options.streams = {"app"};
  options.shard = ShardNumber(1);
  options.start.offset = Offset(2);
  world.world.cluster.trim(world.app, 1, Offset(4));
  world.open(options);
  world.read();
  ASSERT_TRUE(world.error);
  EXPECT_EQ(world.error->code(), Errc::kTrimmed);
  EXPECT_THAT(world.error->message(), HasSubstr("2 to 3"));
  options.skip_gaps = true;
  EXPECT_THAT(world.read_all(options), ElementsAre("4", "5"));
  ASSERT_EQ(world.gaps.size(), 1U);
  EXPECT_EQ(world.gaps.front().from, Offset(2));
  EXPECT_EQ(world.gaps.front().to, Offset(4));
}

TEST_P(TailTest, CorruptRecordsCauseErrorOrGap) {
  TailFixture world(3);
  for (int i = 0; i < 6; ++i) {
    world.append(world.app, 1, std::to_string(i));
  }
  world.world.cluster.shard(world.app, 1).corrupt_from = Offset(2);
  world.world.cluster.shard(world.app, 1).corrupt_to = Offset(4);
  TailOptions options = from(TailStart::Kind::kEarliest);
  world.open(options);
  world.read();
  ASSERT_TRUE(world.error);
  EXPECT_EQ(world.error->code(), Errc::kCorrupt);
  // The records before the corruption were delivered.
  EXPECT_THAT(world.lines, ElementsAre("0", "1"));
  EXPECT_THAT(world.error->message(), HasSubstr("app/1 at offset 2: file: byte 7"));
  EXPECT_THAT(world.error->message(), HasSubstr("offset 4 and later are readable"));
  options.skip_gaps = true;
  EXPECT_THAT(world.read_all(options), ElementsAre("0", "1", "4", "5"));
  ASSERT_EQ(world.gaps.size(), 1U);
  EXPECT_EQ(world.gaps.front().reason, Errc::kCorrupt);
  EXPECT_EQ(world.gaps.front().from, Offset(2));
  EXPECT_EQ(world.gaps.front().to, Offset(4));
}

TEST_P(TailTest, UnreadableRecordsAreReportedIfTheyMayBeAmongTheLast) {
  TailFixture world(3);
  for (int i = 0; i < 6; ++i) {
    world.append(world.app, i == 3 ? 2 : 1, std::to_string(i));
  }
  const auto gaps_in_last = [&world](std::uint64_t count) {
    TailOptions options = from(TailStart::Kind::kLast);
    options.start.count = count;
    options.skip_gaps = true;
    world.gaps.clear();
    world.read_all(options);
    return world.gaps.size();
  };
  world.world.cluster.shard(world.app, 1).corrupt_to = Offset(1);
  // The clock is frozen, so the only record of shard 2 is among the first of the merged order.
  EXPECT_EQ(gaps_in_last(4), 0U);
  EXPECT_EQ(gaps_in_last(6), 1U);
  // No readable record of this shard is among the last.
  world.world.cluster.shard(world.app, 2).corrupt_to = Offset(1);
  EXPECT_EQ(gaps_in_last(3), 1U);
}

TEST_P(TailTest, ShortfallIsReportedOnlyIfOneOfTheLastRecordsVanishes) {
  constexpr std::size_t kCount = 12;
  for (const bool follow : {false, true}) {
    for (std::size_t age = 0; age < 2 * kCount; ++age) {
      TailFixture world(age);
      world.fill(30, age);
      const std::vector<std::string> all = world.expected();
      const auto erased = to_bytes(all[all.size() - 1 - age]);
      std::size_t reports = 0;
      TailOptions options = last(kCount);
      options.follow = follow;
      options.filter = [&](const ReadRecord& record) {
        return !world.tail->settled() || !std::ranges::equal(record.value, erased);
      };
      options.on_shortfall = [&reports](WallTime) { ++reports; };
      world.open(options);
      world.read(SIZE_MAX, 10 * kSecond);
      EXPECT_EQ(reports, age < kCount ? 1U : 0U) << age;
      EXPECT_EQ(world.lines.size(), kCount - reports) << age;
    }
  }
}

TEST_P(TailTest, UnreportedHoleIsProtocolError) {
  TailFixture world(3);
  for (int i = 0; i < 6; ++i) {
    world.append(world.app, 1, std::to_string(i));
  }
  auto& batches = world.world.cluster.shard(world.app, 1).batches;
  batches.erase(batches.begin() + 2);
  world.open(from(TailStart::Kind::kEarliest));
  world.read();
  ASSERT_TRUE(world.error);
  EXPECT_EQ(world.error->code(), Errc::kProtocol);
  EXPECT_THAT(world.error->message(), HasSubstr("skipped the records"));
}

TEST_P(TailTest, DeletedStreamEndsTheTail) {
  TailFixture world(3);
  world.open(following(TailStart::Kind::kEarliest));
  world.world.at(MonotonicTime(kSecond), [&world] {
    world.world.cluster.remove("web");
    world.world.cluster_changed();
  });
  world.read(SIZE_MAX, 60 * kSecond);
  ASSERT_TRUE(world.error);
  EXPECT_EQ(world.error->code(), Errc::kNotFound);
  EXPECT_THAT(world.error->message(), HasSubstr("'web' was deleted"));
}

TEST_P(TailTest, SkipsADeletedStreamAtEveryStage) {
  for (int step = 0; step < 60; ++step) {
    SCOPED_TRACE(step);
    TailFixture world(static_cast<std::uint64_t>(step), bad_network(step));
    world.fill(40, 1);
    const std::vector<std::string> all = world.expected();
    const std::vector<std::string> kept = world.expected(0xFFFFFFFFU, {{world.app, 3}});
    TailOptions options = step % 2 == 0 ? from(TailStart::Kind::kEarliest) : last(1000);
    options.skip_deleted = true;
    world.world.at(monotonic_time(std::int64_t{step} * step * 50), [&world] {
      world.world.cluster.remove("web");
      world.world.cluster_changed();
    });
    std::vector<std::string> lines = world.read_all(options);
    EXPECT_THAT(lines, testing::IsSubsetOf(all));
    std::erase_if(lines,
                  [&](const std::string& line) { return std::ranges::count(kept, line) == 0; });
    EXPECT_EQ(lines, kept);
  }
}

TEST_P(TailTest, IsEmptyIfAllStreamsWereDeletedAndSkipped) {
  TailFixture world(3);
  for (TailOptions options : {from(TailStart::Kind::kEarliest), last(5)}) {
    options.streams = {"deleted"};
    options.skip_deleted = true;
    EXPECT_THAT(world.read_all(options), IsEmpty());
  }
}

// Appends batches that each fill a read, so that a tail with a small buffer needs many round trips.
void fill_large(TailFixture& world, int count) {
  for (int i = 0; i < count; ++i) {
    world.append(world.app, 0, std::string(40'000, 'x') + std::to_string(i));
  }
}

TailOptions thrifty(TailStart::Kind kind) {
  TailOptions options = from(kind);
  options.streams = {"app"};
  options.buffer_bytes_max = 1;
  return options;
}

TEST_P(TailTest, BoundedTailTimesOutOnSilentNode) {
  for (int seed = 1; seed <= seeds(); ++seed) {
    SCOPED_TRACE(seed);
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    world.request_timeout = 2 * kSecond;
    fill_large(world, 40);
    world.open(seed % 2 == 0 ? thrifty(TailStart::Kind::kEarliest) : last(1000));
    if (seed % 2 == 0) {
      world.read(3);
    }
    ASSERT_FALSE(world.error || world.ended);
    const MonotonicTime fell_silent = world.world.now();
    world.world.swallows = reads;
    world.read(SIZE_MAX, 100 * kSecond);
    ASSERT_TRUE(world.error);
    EXPECT_EQ(world.error->code(), Errc::kTimeout);
    EXPECT_THAT(world.error->message(), HasSubstr("timed out waiting for shard "));
    EXPECT_LT(world.world.now() - fell_silent, 6 * kSecond);
    ASSERT_FALSE(HasFailure());
  }
}

// The timeout measures inactivity: every reply resets it.
TEST_P(TailTest, BoundedTailContinuesWhileRepliesArrive) {
  TailFixture world(7, {.delay_max = 400 * kMillisecond});
  world.request_timeout = kSecond;
  fill_large(world, 60);
  const MonotonicTime begun = world.world.now();
  world.open(thrifty(TailStart::Kind::kEarliest));
  world.read();
  EXPECT_TRUE(world.ended) << (world.error ? world.error->describe() : "no end");
  EXPECT_EQ(world.lines.size(), 60U);
  EXPECT_GT(world.world.now() - begun, 5 * kSecond);
}

TEST_P(TailTest, FollowingTailNeverTimesOut) {
  TailFixture world(8);
  world.request_timeout = 2 * kSecond;
  world.append(world.app, 0, "one");
  world.open(following(TailStart::Kind::kEarliest));
  world.read(1);
  world.world.swallows = reads;
  world.world.run([] { return false; }, world.world.now() + 60 * kSecond);
  EXPECT_FALSE(world.error) << world.error->describe();
  world.world.swallows = [](const wire::Request&) { return false; };
  world.append(world.app, 0, "two");
  world.read(2);
  EXPECT_THAT(world.lines, ElementsAre("one", "two"));
}

// While the reader takes no records, the tail sends no requests. That time must not count toward
// the timeout.
TEST_P(TailTest, ReaderMayPauseLongerThanTimeout) {
  TailFixture world(9);
  world.request_timeout = 2 * kSecond;
  fill_large(world, 40);
  world.open(thrifty(TailStart::Kind::kEarliest));
  world.read(5);
  world.world.run([] { return false; }, world.world.now() + 60 * kSecond);
  world.read();
  EXPECT_TRUE(world.ended) << (world.error ? world.error->describe() : "no end");
  EXPECT_EQ(world.lines.size(), 40U);
}

// The names fit into neither one request nor one reply.
TEST_P(TailTest, ResolvesManyNamesInSeveralRequests) {
  TailFixture world(3);
  std::vector<std::string> names;
  std::vector<std::string> values;
  for (int i = 0; i < 700; ++i) {
    names.push_back(std::string(245, 'x') + std::to_string(100 + i));
    const StreamId stream = world.world.cluster.create(names.back(), 1, 3);
    values.push_back(std::to_string(i));
    world.world.cluster.set_wall(kStart + i * kMillisecond);
    world.append(stream, 0, values.back());
  }
  ASSERT_GT(names.size() * names.front().size(), 2 * TailResolver::kNamesBytesMax);
  TailOptions options = from(TailStart::Kind::kEarliest);
  options.streams = names;
  for (const int page : {1, 7, 100'000}) {
    world.world.cluster.set_page(page);
    EXPECT_EQ(world.read_all(options), values) << page << " streams per reply";
  }
  options.streams.push_back("nothing");
  world.open(options);
  world.read();
  ASSERT_TRUE(world.error);
  EXPECT_THAT(world.error->message(), HasSubstr("'nothing' does not exist"));

  options.streams.pop_back();
  options.follow = true;
  world.open(options);
  world.world.at(world.world.now() + kSecond, [&] {
    world.world.cluster.remove(names.back());
    world.world.cluster_changed();
  });
  world.read(SIZE_MAX, 60 * kSecond);
  ASSERT_TRUE(world.error);
  EXPECT_THAT(world.error->message(), HasSubstr(names.back() + "' was deleted"));
}

TEST_P(TailTest, RejectsInvalidOptions) {
  TailFixture world(3);
  const auto code = [&](const TailOptions& options) {
    world.open(options);
    world.read();
    return world.error ? world.error->code() : Errc::kInternal;
  };
  TailOptions options = from(TailStart::Kind::kEarliest);
  options.streams = {};
  EXPECT_EQ(code(options), Errc::kInvalidArgument);
  options.streams = {"nothing"};
  EXPECT_EQ(code(options), Errc::kNotFound);
  options.streams = {"app", "app"};
  EXPECT_EQ(code(options), Errc::kInvalidArgument);
  options.streams = {"app"};
  options.shard = ShardNumber(9);
  EXPECT_EQ(code(options), Errc::kNotFound);
  options.shard = ShardNumber(0);
  options.start.kind = TailStart::Kind::kOffset;
  options.start.offset = Offset(1);
  EXPECT_EQ(code(options), Errc::kOffsetOutOfRange);
  options.start.kind = TailStart::Kind::kCursor;
  options.start.cursor = "v2:77:0=0";
  EXPECT_EQ(code(options), Errc::kNotFound);
  options.start.cursor = "nonsense";
  EXPECT_EQ(code(options), Errc::kInvalidArgument);
  options.start.cursor = "v1:nonsense";
  EXPECT_EQ(code(options), Errc::kUnsupported);
  options.level_mask = 0;
  EXPECT_EQ(code(options), Errc::kInvalidArgument);
}

// ---- Many shards.

// Returns the error of a tail over "missing" and "app", if only "app" exists and has `shards`
// shards. The missing stream ends a tail within the limit before it allocates its shards.
Error error_with_shards(std::uint32_t shards, const std::optional<CountBy>& count) {
  TailReader::Options options;
  options.tail.streams = {"missing", "app"};
  options.tail.start.kind = TailStart::Kind::kEarliest;
  options.tail.count = count;
  TailReader tail(std::move(options));
  tail.turn(MonotonicTime(kSecond));
  CallResult result;
  wire::StreamInfo& stream = *result.response.mutable_resolve()->add_streams();
  stream.set_id(1);
  stream.set_name("app");
  for (std::uint32_t shard = 0; shard < shards; ++shard) stream.add_shards()->set_shard(shard);
  for (const TailRequest& request : tail.take_requests()) {
    tail.on_reply(request.token, result, MonotonicTime(kSecond));
  }
  const auto item = tail.next();
  return item ? Error(Errc::kInternal, "the tail has not failed") : item.error();
}

TEST(TailLimits, AReadOrCountOfMoreThanAMillionShardsIsRefused) {
  EXPECT_EQ(error_with_shards(1'000'000, std::nullopt).code(), Errc::kNotFound);
  for (const auto& count : {std::optional<CountBy>(), std::optional(CountBy())}) {
    const Error error = error_with_shards(1'000'001, count);
    EXPECT_EQ(error.code(), Errc::kTooLarge);
    EXPECT_THAT(error.message(), HasSubstr("at most 1000000 shards; use a narrower pattern"));
  }
}

// Adds `count` streams of two shards, and returns the names of all streams.
std::vector<std::string> add_streams(TailFixture& world, int count) {
  std::vector<std::string> names = {"app", "web"};
  for (int i = 0; i < count; ++i) {
    names.push_back("quiet-" + std::to_string(i));
    world.world.cluster.create(names.back(), 2, 3);
  }
  return names;
}

TEST_P(TailTest, IdleShardsOfWideTailCauseNoRequests) {
  if (GetParam() == Width::kNarrow) return;
  TailFixture world(3);
  TailOptions options = following(TailStart::Kind::kLatest);
  options.streams = add_streams(world, 2500);
  world.open(options);
  world.read(1, 2 * kSecond);
  int requests = 0;
  int shards = 0;
  world.world.swallows = [&](const wire::Request& request) {
    ++requests;
    shards += request.bulk().shards_size();
    return false;
  };
  world.append(world.app, 0, "only");
  world.read(2, kSecond);
  EXPECT_THAT(world.lines, ElementsAre("only"));
  // A fetch, a new poll, and a close for each other group.
  EXPECT_EQ(requests, 4);
  EXPECT_EQ(shards, 1);
}

TEST_P(TailTest, ShardMovesAndWatchResetsLoseNoRecords) {
  for (int seed = 1; seed <= seeds(); ++seed) {
    SCOPED_TRACE(seed);
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    std::mt19937_64 random(static_cast<std::uint64_t>(seed));
    for (int i = 0; i < 120; ++i) {
      world.world.at(monotonic_time(1 + static_cast<std::int64_t>(random() % 3'000'000)),
                     [&world, &random, i] {
                       if (i % 20 == 0) world.world.cluster.reset_watches();
                       if (i % 6 == 0) {
                         world.world.cluster.move(
                             world.app, static_cast<std::uint32_t>(random() % 3),
                             GroupId(static_cast<std::uint32_t>(1 + random() % 4)));
                       }
                       world.append_random(i, random);
                     });
    }
    TailOptions options = following(TailStart::Kind::kEarliest);
    options.buffer_bytes_max = seed % 4 == 0 ? 1 : 1 << 20;
    world.open(options);
    world.read(SIZE_MAX, 30 * kSecond);
    EXPECT_EQ(world.lines, world.expected());
    ASSERT_FALSE(world.error) << world.error->describe();
    ASSERT_FALSE(HasFailure());
  }
}

// The shards' records do not overlap in time, so the merge needs one shard at a time.
TEST_P(TailTest, AWideTailDoesNotHoldABatchOfEveryShard) {
  if (GetParam() == Width::kNarrow) return;
  TailFixture world(3);
  TailOptions options = from(TailStart::Kind::kEarliest);
  options.streams.clear();
  for (int i = 0; i < 200; ++i) {
    options.streams.push_back("large-" + std::to_string(i));
    world.world.cluster.set_wall(kStart + Duration(i));
    world.append(world.world.cluster.create(options.streams.back(), 1, 3), 0,
                 std::string(40'000, 'x') + std::to_string(i));
  }
  options.buffer_bytes_max = 200'000;
  int fetches = 0;
  world.world.swallows = [&](const wire::Request& request) {
    fetches += reads(request) ? 1 : 0;
    return false;
  };
  world.open(options);
  world.read(1);
  world.world.run([] { return false; }, world.world.now() + 5 * kSecond);
  // A fetch returns two batches.
  EXPECT_LE(fetches, 8);
  world.read();
  ASSERT_EQ(world.lines.size(), 200U);
  EXPECT_TRUE(world.lines.back().ends_with("x199"));
}

TEST_P(TailTest, LastRecordsSearchSkipsOlderShards) {
  TailFixture world(3);
  TailOptions options = last(3);
  options.streams = add_streams(world, 100);
  for (std::uint64_t i = 0; i < 100; ++i) {
    world.world.cluster.set_wall(WallTime(900 * kSecond) +
                                 static_cast<int>(i) * 100 * kMillisecond);
    world.append(StreamId(3 + i), 0, std::to_string(i));
  }
  int asked = 0;
  world.world.swallows = [&](const wire::Request& request) {
    if (offsets_of(request).has_at_us()) asked += std::max(1, request.bulk().shards_size());
    return false;
  };
  EXPECT_THAT(world.read_all(options), ElementsAre("97", "98", "99"));
  EXPECT_LE(asked, 6);
}

TEST_P(TailTest, ATimeCursorContinuesWhereTheTailStopped) {
  for (int seed = 1; seed <= seeds(); ++seed) {
    SCOPED_TRACE(seed);
    TailFixture world(static_cast<std::uint64_t>(seed), bad_network(seed));
    std::mt19937_64 random(static_cast<std::uint64_t>(seed));
    // With a frozen clock, the groups have equal append times.
    for (int i = 0; i < 30; ++i) world.append_random(i, random);
    std::vector<std::string> seen;
    TailOptions options = from(TailStart::Kind::kEarliest);
    options.follow = seed % 2 == 0;
    for (int round = 0; seen.size() < world.expected().size(); ++round) {
      world.open(options);
      world.read(1 + random() % 7);
      ASSERT_FALSE(world.error) << world.error->describe();
      ASSERT_FALSE(world.lines.empty());
      seen.insert(seen.end(), world.lines.begin(), world.lines.end());
      options.start = {.kind = TailStart::Kind::kCursor, .cursor = world.tail->short_cursor()};
      ASSERT_TRUE(is_time_cursor(options.start.cursor));
      if (round < 20) world.append_random(100 + round, random);
    }
    EXPECT_EQ(seen, world.expected());
    ASSERT_FALSE(HasFailure());
  }
}

// One group's clock is behind, so its next record is older than the last one of another group.
TEST_P(TailTest, TimeCursorAtEndMissesNoRecordOfLaggingGroup) {
  for (const TailStart& start : {TailStart{.kind = TailStart::Kind::kEarliest}, last(1).start,
                                 TailStart{.kind = TailStart::Kind::kLatest}}) {
    TailFixture world(3);
    world.append(world.app, 0, "old");
    TailOptions options = from(start.kind);
    options.start = start;
    world.read_all(options);
    options.start = {.kind = TailStart::Kind::kCursor, .cursor = world.tail->short_cursor()};
    world.world.cluster.set_wall(wall_time(5));
    world.append(world.app, 1, "behind");
    EXPECT_THAT(world.read_all(options), ElementsAre("behind")) << options.start.cursor;
  }
}

// A pattern tail notices a new stream up to a second late, and advances in the meantime.
TEST_P(TailTest, ATimeCursorReadsANewerStreamFromItsBeginning) {
  TailFixture world(3);
  const StreamId late = world.world.cluster.create("late", 2, 3);
  for (std::uint32_t i = 0; i < 4; ++i) world.append(late, i % 2, std::to_string(i));
  const std::vector<std::string> wanted = world.expected(0xFFFFFFFFU, {{late, 2}});
  world.world.cluster.set_wall(kStart + Duration(100));
  for (std::uint32_t i = 0; i < 3; ++i) world.append(world.app, i, "seen");
  TailOptions options = from(TailStart::Kind::kEarliest);
  world.read_all(options);
  options.streams.emplace_back("late");
  std::vector<std::string> seen;
  while (!world.lines.empty() && seen.size() < 10) {
    options.start = {.kind = TailStart::Kind::kCursor, .cursor = world.tail->short_cursor()};
    world.open(options);
    world.read(1);
    seen.insert(seen.end(), world.lines.begin(), world.lines.end());
  }
  EXPECT_EQ(seen, wanted);
}

TEST_P(TailTest, ATimeCursorReportsRecordsThatWereTrimmedAfterIt) {
  TailFixture world(3);
  world.append(world.app, 0, "seen");
  world.append(world.app, 1, "seen");
  TailOptions options = from(TailStart::Kind::kEarliest);
  options.skip_gaps = true;
  world.read_all(options);
  options.start = {.kind = TailStart::Kind::kCursor, .cursor = world.tail->short_cursor()};
  world.append(world.app, 0, "lost");
  world.append(world.app, 0, "kept");
  world.world.cluster.trim(world.app, 0, Offset(2));
  world.world.cluster.trim(world.app, 1, Offset(1));
  EXPECT_THAT(world.read_all(options), ElementsAre("kept"));
  ASSERT_EQ(world.gaps.size(), 1U);
  EXPECT_EQ(world.gaps.front().shard, ShardNumber(0));
  EXPECT_EQ(world.gaps.front().to, Offset(2));
}

// ---- The log is rolled back to an earlier copy while readers keep running.

// Drops the last batches of a shard.
void roll_back(TailFixture& world, StreamId stream, std::uint32_t number, std::size_t keep) {
  ModelCluster::Shard& shard = world.world.cluster.shard(stream, number);
  shard.batches.resize(keep);
  shard.next =
      shard.batches.empty() ? Offset(0) : shard.batches.back().base + shard.batches.back().count;
  world.world.cluster.reset_watches();
  world.world.cluster_changed();
}

// Appends batches of three records to one shard: "0.0", "0.1" ...
void fill_threes(TailFixture& world, const std::string& name, int count) {
  for (int i = 0; i < count; ++i) {
    const std::string text = name + std::to_string(i) + ".";
    world.world.cluster.append(
        world.app, 0,
        batch_of({{text + "0", std::nullopt}, {text + "1", Level::kError}, {text + "2", {}}}));
    world.world.cluster_changed();
  }
}

// A cursor, even one taken inside a batch, resumes in its own history and is refused in a diverged
// history of any length.
TEST_P(TailTest, CursorIsAlwaysRefusedAfterRollback) {
  for (std::size_t taken = 1; taken <= 12; ++taken) {
    for (const std::uint32_t mask : {0xFFFFFFFFU, level_bit(Level::kError)}) {
      TailFixture world(taken + 1);
      fill_threes(world, "a", 4);
      TailOptions options = from(TailStart::Kind::kEarliest);
      options.streams = {"app"};
      options.level_mask = mask;
      world.open(options);
      world.read(mask == 0xFFFFFFFFU ? taken : (taken + 2) / 3);
      options.start = {.kind = TailStart::Kind::kCursor, .cursor = world.tail->cursor()};
      SCOPED_TRACE(options.start.cursor);
      const Offset place = parse_cursor(options.start.cursor)->begin()->second.offset;
      world.read_all(options);

      // The first batch is the same in both histories.
      roll_back(world, world.app, 0, 1);
      for (int length = 1; length < 7; ++length) {
        world.open(options);
        world.read();
        if (place <= Offset(3)) {
          EXPECT_TRUE(world.ended) << length;
        } else {
          ASSERT_TRUE(world.error) << length;
          EXPECT_EQ(world.error->code(), Errc::kOtherHistory) << length;
        }
        fill_threes(world, "b", 1);
      }
    }
  }
}

// The tail requests the next offset, and must not accept records of the new history as its
// continuation.
TEST_P(TailTest, RunningTailFailsAfterRollback) {
  for (const int grown : {0, 1, 3, 8}) {
    SCOPED_TRACE(grown);
    TailFixture world(5);
    fill_threes(world, "a", 4);
    TailOptions options = following(TailStart::Kind::kEarliest);
    options.streams = {"app"};
    world.open(options);
    world.read(12);
    ASSERT_EQ(world.lines.size(), 12U);
    roll_back(world, world.app, 0, 1);
    fill_threes(world, "b", grown);
    world.read(SIZE_MAX, 60 * kSecond);
    ASSERT_TRUE(world.error);
    EXPECT_EQ(world.error->code(), Errc::kOtherHistory);
    EXPECT_EQ(world.lines.size(), 12U);
  }
}

// ---------------------------------------------------------------- reading ahead

// The model ignores the query, but suggests splits for it.
TailOptions search_options() {
  TailOptions options = from(TailStart::Kind::kEarliest);
  options.query = "any";
  // A count reads ahead from the start. The model returns records for it, too.
  options.count.emplace();
  return options;
}

TEST_P(TailTest, SearchThatReadsAheadReturnsEachRecordOnceAndInOrder) {
  for (int seed = 0; seed < seeds() && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    const auto number = static_cast<std::uint64_t>(seed);
    TailFixture world(number, {.lose_connection = seed % 2 * 20, .refuse = seed % 3 * 20});
    world.fill(200, number);
    TailOptions options = search_options();
    if (seed % 5 == 0) options.count.reset();
    options.buffer_bytes_max >>= static_cast<unsigned>(seed % 7);
    // A cursor must not pass the records that were only read ahead.
    world.open(options);
    world.read(1 + world.world.draw(300));
    std::vector<std::string> lines = world.lines;
    options.start = {.kind = TailStart::Kind::kCursor, .cursor = world.tail->cursor()};
    std::ranges::move(world.read_all(options), std::back_inserter(lines));
    EXPECT_EQ(lines, world.expected());
  }
}

TEST_P(TailTest, SearchReadsLaterRangesWhileOneIsUnanswered) {
  TailFixture world(1);
  for (int i = 0; i < 12; ++i) world.append(world.app, 0, std::to_string(i));
  std::set<std::uint64_t> requested;
  world.world.swallows = [&requested](const wire::Request& request) {
    requested.insert(request.read().from_offset());
    return request.read().from_offset() == 3;
  };
  world.open(search_options());
  world.read(SIZE_MAX, kSecond);
  if (GetParam() == Width::kNarrow) {
    EXPECT_THAT(requested, testing::IsSupersetOf({3, 6, 9}));
    EXPECT_EQ(world.lines.size(), 3U);
  }
}

TEST_P(TailTest, SearchReportsCorruptionInALaterRangeAfterTheRecordsBeforeIt) {
  TailFixture world(1);
  for (int i = 0; i < 12; ++i) world.append(world.app, 0, std::to_string(i));
  world.world.cluster.shard(world.app, 0).corrupt_from = Offset(6);
  world.world.cluster.shard(world.app, 0).corrupt_to = Offset(10);
  TailOptions options = search_options();
  world.open(options);
  world.read();
  EXPECT_EQ(world.error.value_or(Error(Errc::kInternal, "")).code(), Errc::kCorrupt);
  EXPECT_EQ(world.lines.size(), 6U);
  options.skip_gaps = true;
  EXPECT_EQ(world.read_all(options).size(), 8U);
  EXPECT_EQ(world.gaps.size(), 1U);
}

}  // namespace
}  // namespace lignum::net::tail_test
