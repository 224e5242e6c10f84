// Tests the `logctl streams` commands: create, list, describe, set, trim and delete.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::streams_test {

namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

TEST_F(CommandTest, StreamsAreCreatedAndListed) {
  const std::vector<std::string> create = {"streams", "create", "app", "-s", "2"};
  EXPECT_EQ(logctl(create).err, "stream app: 2 shards, kept 7d\n");
  EXPECT_EQ(exit_code(logctl(create).outcome.error().code()), ExitCode::kConflict);
  EXPECT_THAT(logctl({"streams", "ls", "-o", "json"}).out,
              HasSubstr("\"name\":\"app\",\"id\":1,\"shard_count\":2,\"retention_ms\":604800000"));
  EXPECT_THAT(logctl({"streams", "ls", "-o", "json"}).out,
              HasSubstr(R"("records":0,"bytes":0,"appended_records":0)"));
  EXPECT_THAT(logctl({"streams", "ls"}).out, HasSubstr("app     2       0        0 B   7d"));
  EXPECT_THAT(logctl({"streams", "describe", "app"}).out, HasSubstr("SHARD  GROUP"));
  EXPECT_THAT(logctl({"streams", "describe", "app", "-o", "json"}).out,
              HasSubstr("\"start_offset\":0,\"end_offset\":0"));
  EXPECT_THAT(logctl({"streams", "describe", "app/0"}).outcome.error().message(),
              HasSubstr("name the stream without its shard: app"));
}

TEST_F(CommandTest, DeleteAndTrimRequireConfirmation) {
  client_.make("app");
  append("0\n1\n2\n3\n");
  client_.calls.clear();
  // The standard input of a test is not a terminal.
  const Run unasked = logctl({"streams", "delete", "app"});
  ASSERT_FALSE(unasked.outcome);
  EXPECT_THAT(unasked.outcome.error().message(), HasSubstr("--yes"));
  EXPECT_EQ(logctl({"streams", "delete", "app", "--yes", "--dry-run"}).outcome, ExitCode::kOk);
  auto& shard = client_.streams.at("app").description.shards.front();
  shard.unavailable = Error(Errc::kHalted, "the group is halted");
  const Run blind = logctl({"streams", "delete", "app", "--dry-run"});
  EXPECT_THAT(blind.err, HasSubstr("number is unknown, because shard 0 cannot be reached"));
  shard.unavailable.reset();
  EXPECT_FALSE(logctl({"streams", "trim", "app/0", "--before", "3"}).outcome);
  EXPECT_FALSE(logctl({"streams", "trim", "app", "--before", "3", "--yes"}).outcome);
  EXPECT_THAT(client_.calls, IsEmpty());
  EXPECT_TRUE(logctl({"streams", "trim", "app/0", "--before", "3", "--yes"}).outcome);
  EXPECT_TRUE(logctl({"streams", "delete", "app", "--yes"}).outcome);
  EXPECT_THAT(client_.calls, ElementsAre("trim app/0 3", "delete app"));
  EXPECT_EQ(logctl({"streams", "delete", "app", "--yes"}).outcome.error().code(), Errc::kNotFound);
}

TEST_F(CommandTest, TrimReportsRecordsToBeDeleted) {
  client_.make("app");
  append("0\n1\n2\n3\n4\n");
  client_.calls.clear();
  const auto dry = [&](std::uint64_t before) {
    return logctl({"streams", "trim", "app/0", "--before", std::to_string(before), "--dry-run"})
        .err;
  };
  EXPECT_EQ(dry(1),
            "Trimming app/0 deletes 1 record (offset 0) permanently (not done: --dry-run)\n");
  EXPECT_EQ(
      dry(4),
      "Trimming app/0 deletes 4 records (offsets 0 to 3) permanently (not done: --dry-run)\n");
  EXPECT_EQ(dry(5),
            "Trimming app/0 deletes all its 5 records (offsets 0 to 4) permanently (not done: "
            "--dry-run)\n");
  const Run unasked = logctl({"streams", "trim", "app/0", "--before", "3"});
  ASSERT_FALSE(unasked.outcome);
  EXPECT_THAT(unasked.outcome.error().message(), HasSubstr("3 records (offsets 0 to 2)"));
  EXPECT_THAT(client_.calls, IsEmpty());
}

// Otherwise one extra digit would delete everything.
TEST_F(CommandTest, TrimBeyondEndIsRejected) {
  client_.make("app");
  append("0\n1\n2\n3\n4\n");
  client_.calls.clear();
  for (const std::string flag : {"--yes", "--dry-run"}) {
    const Run above = logctl({"streams", "trim", "app/0", "--before", "6", flag});
    ASSERT_FALSE(above.outcome);
    EXPECT_EQ(exit_code(above.outcome.error().code()), ExitCode::kConflict);
    EXPECT_EQ(above.outcome.error().message(),
              "--before: offset 6 is past the end of app/0, 5; nothing was deleted. --before 5 "
              "deletes everything");
  }
  EXPECT_THAT(client_.calls, IsEmpty());
  EXPECT_EQ(logctl({"streams", "trim", "app/0", "--before", "5", "--yes"}).outcome, ExitCode::kOk);
  EXPECT_THAT(client_.calls, ElementsAre("trim app/0 5"));
}

TEST_F(CommandTest, TrimBelowStartDoesNothing) {
  auto& stream = client_.make("app");
  stream.description.shards[0].start = Offset(9);
  stream.description.shards[0].next = Offset(12);
  for (const std::uint64_t before : {0U, 9U}) {
    const Run below =
        logctl({"streams", "trim", "app/0", "--before", std::to_string(before), "--yes"});
    EXPECT_EQ(below.outcome, ExitCode::kOk);
    EXPECT_EQ(below.err, "nothing to trim: app/0 begins at offset 9\n");
  }
  EXPECT_THAT(client_.calls, IsEmpty());
}

TEST_F(CommandTest, TrimOfMissingShardNamesStream) {
  client_.make("app", 2);
  const Run missing = logctl({"streams", "trim", "app/7", "--before", "1", "--yes"});
  ASSERT_FALSE(missing.outcome);
  EXPECT_EQ(missing.outcome.error().code(), Errc::kNotFound);
  EXPECT_THAT(missing.outcome.error().message(), HasSubstr("stream app has no shard 7"));
  client_.streams.at("app").description.shards[1].unavailable = Error(Errc::kUnavailable, "gone");
  EXPECT_EQ(logctl({"streams", "trim", "app/1", "--before", "1", "--yes"}).outcome.error(),
            Error(Errc::kUnavailable, "gone"));
}

TEST_F(CommandTest, TrimParsesOffsetAsDecimal) {
  client_.make("app", 2).description.shards[1].next = Offset(12);
  for (const std::string text : {"7", "010", "08"}) {
    EXPECT_TRUE(logctl({"streams", "trim", "app/1", "--before", text, "--yes"}).outcome) << text;
  }
  EXPECT_THAT(client_.calls, ElementsAre("trim app/1 7", "trim app/1 10", "trim app/1 8"));
  const Run largest = logctl({"streams", "trim", "app/1", "--before", "18446744073709551615"});
  ASSERT_FALSE(largest.outcome);
  EXPECT_THAT(largest.outcome.error().message(), HasSubstr("offset 18446744073709551615 is past"));
}

// The server decides which shard counts are valid, so 0 is passed on.
TEST_F(CommandTest, CreateParsesShardCountAsDecimal) {
  for (const auto& [text, number] : {std::pair("010", 10U), std::pair("08", 8U)}) {
    client_.streams.clear();
    EXPECT_TRUE(logctl({"streams", "create", "app", "-s", text}).outcome) << text;
    EXPECT_EQ(client_.last_create.shards, number);
  }
}

TEST_F(CommandTest, CreateSendsRetentionSettings) {
  ASSERT_TRUE(
      logctl({"streams", "create", "app", "--retention", "forever", "--retention-bytes", "1GiB"})
          .outcome);
  EXPECT_EQ(client_.last_create.retention, std::chrono::milliseconds(-1));
  EXPECT_EQ(client_.last_create.retention_bytes, std::int64_t{1} << 30);
  ASSERT_TRUE(logctl({"streams", "create", "web", "--retention-bytes", "unlimited"}).outcome);
  EXPECT_EQ(client_.last_create.retention_bytes, -1);
}

TEST_F(CommandTest, SetSendsSizeLimitInBytes) {
  const StreamDescription& stream = client_.make("app").description;
  for (const auto& [text, bytes] :
       {std::pair("50B", 50U), std::pair("0.5KiB", 512U), std::pair("1048576", 1048576U)}) {
    EXPECT_TRUE(logctl({"streams", "set", "app", "--retention-bytes", text}).outcome) << text;
    EXPECT_EQ(stream.retention_bytes, bytes);
  }
}

}  // namespace

}  // namespace lignum::cli::streams_test
