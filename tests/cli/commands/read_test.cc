// Tests `logctl read` and `logctl tail`: ranges, filters, cursors and gaps.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>

#include "cli/commands/read.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "tests/cli/busy_tail.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::read_test {

namespace {

using testing::Contains;
using testing::HasSubstr;

TEST_F(CommandTest, ReadShowsEverythingInOrder) {
  client_.make("app");
  append("one\ntwo\nthree\n");
  ReadOptions options;
  options.start.kind = TailStart::Kind::kEarliest;
  EXPECT_EQ(read(options).out, "one\ntwo\nthree\n");
  options.count_max = 2;
  EXPECT_EQ(read(options).out, "one\ntwo\n");
  options.count_max = 0;
  EXPECT_EQ(read(options).out, "");
  options.count_max.reset();
  options.query = "~t -three";
  EXPECT_EQ(read(options).out, "two\n");
}

TEST_F(CommandTest, TailShowsLastMatchingRecords) {
  client_.make("app");
  append("a1\nb1\na2\nb2\na3\n");
  ReadOptions options;
  options.start = {.kind = TailStart::Kind::kLast, .count = 2};
  EXPECT_EQ(read(options).out, "b2\na3\n");
  options.query = "~a";
  EXPECT_EQ(read(options).out, "a2\na3\n");
}

TEST_F(CommandTest, FilteredTailOfBusyStreamShowsLastAndNewMatches) {
  // The tail idles in the middle of the existing records, but never after them.
  BusyClient busy({"a0", "a1", std::nullopt, "a2", "a3", "b"}, {"a4", "b", "a5", "a6", "a7"});
  asked_ = &busy;
  ReadOptions options;
  options.start = {.kind = TailStart::Kind::kTime, .time = wall_time(1)};
  options.last_max = 2;
  options.query = "~a";
  EXPECT_EQ(read(options).out, "a2\na3\n");
  options.follow = true;
  EXPECT_EQ(read(options).out, "a2\na3\na4\na5\na6\na7\n");
}

TEST_F(CommandTest, CursorStaysBeforeRecordThatEndedRead) {
  client_.make("app");
  append("0\n1\n2\n3\n4\n");
  ReadOptions options;
  options.streams = {"app/0"};
  // This is equivalent to resuming from a cursor that is already at the end of the range.
  options.start = {.kind = TailStart::Kind::kOffset, .offset = Offset(3)};
  options.to_offset = 3;
  options.cursor_file = directory_ + "/cursor";
  options.show_cursor = true;
  const Run done = read(options);
  EXPECT_EQ(done.out, "");
  EXPECT_THAT(done.err, HasSubstr("cursor: v2:1:0=3"));
  EXPECT_EQ(*load_cursor(*options.cursor_file), "v2:1:0=3");
}

// The client library filters out other levels, so its next record may be far beyond the end of the
// range.
TEST_F(CommandTest, CursorStopsAtRequestedEnd) {
  client_.make("app");
  append("0\n1\n2\n3\n");
  append("4\n", {.input = {.level = Level::kError}});
  ReadOptions options;
  options.streams = {"app/0"};
  options.start = {.kind = TailStart::Kind::kOffset, .offset = Offset(1)};
  options.to_offset = 3;
  options.query = "level:error";
  options.cursor_file = directory_ + "/cursor";
  EXPECT_EQ(read(options).out, "");
  EXPECT_EQ(*load_cursor(*options.cursor_file), "v2:1:0=3");
}

TEST_F(CommandTest, OffsetRangeBoundsReadAndCursor) {
  client_.make("app");
  append("0\n1\n2\n3\n4\n");
  ReadOptions options;
  options.streams = {"app/0"};
  options.start = {.kind = TailStart::Kind::kOffset, .offset = Offset(1)};
  options.to_offset = 3;
  options.cursor_file = directory_ + "/cursor";
  EXPECT_EQ(read(options).out, "1\n2\n");
  EXPECT_EQ(*load_cursor(*options.cursor_file), "v2:1:0=3");
}

TEST_F(CommandTest, ReadResumesFromCursorFile) {
  client_.make("app");
  append("one\n");
  ReadOptions options;
  options.start.kind = TailStart::Kind::kEarliest;
  options.cursor_file = directory_ + "/cursor";
  options.show_cursor = true;
  const Run first = read(options);
  EXPECT_EQ(first.out, "one\n");
  EXPECT_THAT(first.err, HasSubstr("cursor: v2:1:0=1"));
  read(options);
  EXPECT_THAT(client_.calls, Contains("cursor v2:1:0=1"));
}

TEST_F(CommandTest, UnusableCursorFileFailsBeforeAnyOutput) {
  client_.make("app");
  append("one\n");
  ReadOptions options;
  options.start.kind = TailStart::Kind::kEarliest;
  options.cursor_file = directory_ + "/nowhere/cursor";
  const Run nowhere = read(options);
  ASSERT_FALSE(nowhere.outcome);
  EXPECT_EQ(exit_code(nowhere.outcome.error().code()), ExitCode::kLocal);
  EXPECT_EQ(nowhere.out, "");
  EXPECT_THAT(nowhere.outcome.error().message(), HasSubstr(*options.cursor_file));
  options.cursor_file = file("v2:1:0=");
  const Run corrupt = read(options);
  ASSERT_FALSE(corrupt.outcome);
  EXPECT_EQ(exit_code(corrupt.outcome.error().code()), ExitCode::kLocal);
  EXPECT_EQ(corrupt.out, "");
}

TEST_F(CommandTest, PatternsSelectStreams) {
  client_.make("app-a");
  client_.make("app-b");
  client_.make("web");
  append("a\n", {.stream = "app-a"});
  append("w\n", {.stream = "web"});
  append("b\n", {.stream = "app-b"});
  ReadOptions options;
  options.streams = {"app-*"};
  options.start.kind = TailStart::Kind::kEarliest;
  EXPECT_EQ(read(options).out, "a\nb\n");
  options.streams = {"nothing-*"};
  EXPECT_EQ(read(options).outcome.error().code(), Errc::kNotFound);
  options.streams = {"missing"};
  EXPECT_THAT(read(options).outcome.error().message(), HasSubstr("streams, and --query WORD"));
}

TEST_F(CommandTest, GapsAndStallsAreReportedOnStandardError) {
  client_.make("app");
  append("x\n");
  client_.gaps = {{.stream = "app",
                   .shard = ShardNumber(0),
                   .from = Offset(0),
                   .to = Offset(10),
                   .reason = Errc::kTrimmed}};
  client_.stalled = Error(Errc::kSkew, "node 2 is behind");
  ReadOptions options;
  options.start.kind = TailStart::Kind::kEarliest;
  options.skip_gaps = true;
  const Run done = read(options);
  EXPECT_EQ(done.out, "x\n");
  EXPECT_THAT(done.err, HasSubstr("10 records of app/0 are gone (0 to 9): trimmed"));
  EXPECT_THAT(done.err, HasSubstr("node 2 is behind"));
}

TEST_F(CommandTest, InterruptedTailExitsWith130) {
  client_.make("app");
  interrupted_ = true;
  ReadOptions options;
  options.follow = true;
  EXPECT_EQ(read(options).outcome, ExitCode::kInterrupted);
}

}  // namespace

}  // namespace lignum::cli::read_test
