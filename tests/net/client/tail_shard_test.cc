// Tests TailShard and the text format of cursors.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_read_ahead.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net::tail_shard_test {
namespace {

using ::testing::HasSubstr;

// Returns the reply to a read from offset 0, with `count` one-record batches and the closed time
// `closed_us`.
CallResult batches(std::uint32_t count, std::int64_t closed_us) {
  CallResult result;
  wire::ReadReply& reply = *result.response.mutable_read();
  for (std::uint32_t i = 0; i < count; ++i) {
    wire::BatchInfo& info = *reply.add_batches();
    info.set_base_offset(i);
    info.set_record_count(1);
    info.set_append_time_us(closed_us - count + 1 + i);
    info.set_bytes(1);
  }
  reply.set_next_offset(count);
  reply.set_watermark(count);
  reply.set_closed_time_us(closed_us);
  result.payload = Payload(std::vector<std::byte>(count));
  return result;
}

constexpr ShardKey kShard{.stream = StreamId(1), .shard = ShardNumber(0)};

TEST(TailShardTest, CorruptionAfterUntilIsNotAGap) {
  TailShard::Settings settings;
  settings.follow = true;
  settings.until = wall_time(20);
  for (const std::uint32_t count : {0U, 1U}) {
    SCOPED_TRACE(count);
    TailShard shard(settings, kShard, "app", 1, 1);
    shard.begin({.offset = Offset(0)}, std::nullopt);
    std::vector<TailRequest> requests;
    shard.turn(monotonic_time(1), requests);
    shard.request_close(wall_time(19), monotonic_time(1), requests);
    ASSERT_EQ(requests.size(), 2U);
    // One read finishes the shard while the other is in flight.
    EXPECT_EQ(shard.on_reply(requests[1].token, batches(count, 30), monotonic_time(2)),
              TailShard::Effect::kNone);
    ASSERT_TRUE(shard.finished());
    if (shard.head() != nullptr) {
      shard.finish();
    }
    CallResult corrupt;
    corrupt.error = Error(Errc::kCorrupt, "damaged");
    corrupt.response.mutable_failure()->set_readable_offset(7);
    EXPECT_EQ(shard.on_reply(requests[0].token, corrupt, monotonic_time(3)),
              TailShard::Effect::kNone);
    EXPECT_FALSE(shard.gap());
    EXPECT_EQ(shard.resume_from().offset, Offset(0));
  }
}

TEST(TailShardTest, RetriesLaggingNodeAfterBackoff) {
  const TailShard::Settings settings{};
  TailShard shard(settings, kShard, "app", 1, 1);
  shard.begin({.offset = Offset(0)}, TailPosition{.offset = Offset(5)});
  std::vector<TailRequest> requests;
  shard.turn(monotonic_time(1), requests);
  ASSERT_EQ(requests.size(), 1U);
  EXPECT_EQ(shard.on_reply(requests[0].token, batches(0, 1), monotonic_time(2)),
            TailShard::Effect::kNone);
  shard.turn(monotonic_time(2), requests);
  EXPECT_EQ(requests.size(), 1U);
  const MonotonicTime again = shard.next_wakeup();
  ASSERT_LT(again, MonotonicTime(kSecond));
  shard.turn(again, requests);
  EXPECT_EQ(requests.size(), 2U);
}

TEST(TailShardTest, PositionAtEndHasTimeOfPrecedingRecord) {
  const TailShard::Settings settings{};
  const TailPosition end{.offset = Offset(2), .after = wall_time(18)};
  TailShard shard(settings, kShard, "app", 1, 1);
  shard.begin({.offset = Offset(0)}, end);
  std::vector<TailRequest> requests;
  shard.turn(monotonic_time(1), requests);
  ASSERT_EQ(requests.size(), 1U);
  // Appended at 17, 18, 19 and 20; the last two after the end was requested.
  EXPECT_EQ(shard.on_reply(requests[0].token, batches(4, 20), monotonic_time(2)),
            TailShard::Effect::kNone);
  for (const int after : {17, 18, 18, 18}) {
    shard.pass(shard.take());
    EXPECT_EQ(shard.tail_position().after, wall_time(after));
  }
  EXPECT_EQ(shard.tail_position(), end);
}

TEST(TailGroupsTest, RangesCoverAllIdsAndKeepTheLargestGaps) {
  using ::testing::ElementsAre;
  EXPECT_THAT(covering_ranges({9, 1, 2, 50, 5}, 9), ElementsAre(1, 3, 5, 6, 9, 10, 50, 51));
  EXPECT_THAT(covering_ranges({9, 1, 2, 50, 5}, 2), ElementsAre(1, 10, 50, 51));
  EXPECT_THAT(covering_ranges({9, 1, 2, 50, 5}, 1), ElementsAre(1, 51));
}

TEST(TailCursorTest, TimeCursorRoundTripsAndRejectsMalformedText) {
  const TimeCursor cursor{.time = wall_time(17),
                          .groups = {{GroupId(2), wall_time(19)}},
                          .positions = {{kShard, {.offset = Offset(4), .after = wall_time(18)}}}};
  EXPECT_EQ(format_time_cursor(cursor), "t1:17,2=19/v2:1:0=4@18");
  EXPECT_EQ(*parse_time_cursor("t1:17,2=19/v2:1:0=4@18"), cursor);
  EXPECT_EQ(*parse_time_cursor("t1:0"), TimeCursor());
  for (const char* const bad : {"t1:", "t1:x", "t1:-1", "t1:9223372036854775807", "t1:1,", "t1:1,2",
                                "t1:1,2=3,2=4", "t1:1/", "t1:1/t1:1", "t1:1/v2:7"}) {
    EXPECT_FALSE(parse_time_cursor(bad)) << bad;
  }
}

TEST(TailCursorTest, OffsetCursorRoundTripsAndRejectsMalformedText) {
  const TailPositions positions = {
      {{.stream = StreamId(7), .shard = ShardNumber(0)},
       {.offset = Offset(12), .after = wall_time(1700)}},
      {{.stream = StreamId(7), .shard = ShardNumber(1)}, {.offset = Offset(0)}},
      {{.stream = StreamId(9), .shard = ShardNumber(3)}, {.offset = Offset(UINT64_MAX)}}};
  const std::string text = format_cursor(positions);
  EXPECT_EQ(text, "v2:7:0=12@1700,1=0;9:3=18446744073709551615");
  EXPECT_EQ(*parse_cursor(text), positions);
  // The error gives the zero-based byte position.
  EXPECT_THAT(parse_cursor("v2:7:0=12,1=x").error().message(), HasSubstr("byte 10: '1=x'"));
  EXPECT_THAT(parse_cursor("v2:7:0=12;9").error().message(), HasSubstr("byte 10: '9'"));
  for (const char* const bad :
       {"v2:", "v2:7", "v2:7:", "v2:7:0", "v2:7:0=", "v2:7:0=x", "v2::0=1", "v2:7:0=1,0=2",
        "v2:7:0=1,", "v2:7:0=1;", "v2:7:0=1 ", "v1:7:0=1", "v2:7:-1=1", "v2:7:0=1@", "v2:7:0=1@x",
        "v2:7:0@1=1", "v2:7:0=1@1@1"}) {
    EXPECT_FALSE(parse_cursor(bad)) << bad;
  }
}

TEST(TailCursorTest, UnknownPrefixMayComeFromNewerVersion) {
  for (const char* const newer : {"v3:7:0=1", "t2:17", "x1:"}) {
    const auto parsed = parse_cursor(newer);
    ASSERT_FALSE(parsed) << newer;
    EXPECT_EQ(parsed.error().code(), Errc::kUnsupported) << newer;
    EXPECT_THAT(parsed.error().message(), HasSubstr("may come from a newer version")) << newer;
  }
}

CallResult reply_up_to(std::uint64_t next, std::size_t bytes) {
  CallResult result;
  result.response.mutable_read()->set_next_offset(next);
  result.payload = Payload(std::vector<std::byte>(bytes));
  return result;
}

class ReadAhead : public testing::Test {
 protected:
  static constexpr TailPosition kFirst{.offset = Offset(10), .after = WallTime(kSecond)};
  static constexpr std::array<TailPosition, 2> kSplits = {kFirst, {.offset = Offset(20)}};

  TailReadAhead ahead_{kSplits,
                       {.bytes_max = 10'000,
                        .reply_bytes = 100,
                        .window_first = 1,
                        .window_max = 1,
                        .end = Offset(30)}};
};

TEST_F(ReadAhead, ContinuesAPartialReplyBeforeTheNextSplit) {
  EXPECT_EQ(ahead_.start_read(Offset(0), 1, {}), kFirst);
  EXPECT_FALSE(ahead_.start_read(Offset(0), 2, {}));
  ahead_.on_reply(1, reply_up_to(15, 1), {});
  EXPECT_EQ(ahead_.start_read(Offset(0), 2, {}), TailPosition{.offset = Offset(15)});
  EXPECT_EQ(ahead_.stop_for(Offset(15)), Offset(20));
  EXPECT_TRUE(ahead_.take(kFirst).value_or(TailReadAhead::Read()).reply);
  EXPECT_EQ(ahead_.bytes(), 0U);
}

TEST_F(ReadAhead, DiscardsAReplyThatContinuesAnotherHistory) {
  ASSERT_TRUE(ahead_.start_read(Offset(0), 1, {}));
  ahead_.on_reply(1, reply_up_to(20, 1), {});
  EXPECT_FALSE(ahead_.take({.offset = kFirst.offset, .after = WallTime(2 * kSecond)}));
}

TEST_F(ReadAhead, PausesAfterASlowReplyUntilAFastOneArrives) {
  ASSERT_TRUE(ahead_.start_read(Offset(0), 1, {}));
  ahead_.on_reply(1, reply_up_to(20, 1), MonotonicTime(3 * kSecond));
  EXPECT_FALSE(ahead_.start_read(Offset(0), 2, {}));
  ahead_.adapt(reply_up_to(5, 1), kMillisecond);
  EXPECT_TRUE(ahead_.start_read(Offset(5), 2, {}));
}

TEST_F(ReadAhead, DiscardsAReplyThatExceedsItsMemory) {
  ASSERT_TRUE(ahead_.start_read(Offset(0), 1, {}));
  ahead_.on_reply(1, reply_up_to(20, 10'001), {});
  EXPECT_EQ(ahead_.bytes(), 0U);
  EXPECT_FALSE(ahead_.start_read(Offset(0), 2, {}));
  EXPECT_FALSE(ahead_.take(kFirst));
}

}  // namespace
}  // namespace lignum::net::tail_shard_test
