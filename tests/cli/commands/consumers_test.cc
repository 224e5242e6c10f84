// Tests the `logctl consumers` commands: listing, lag, offset resets and deletion.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/command_line.h"
#include "cli/config/completion.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/utf8.h"
#include "tests/cli/commands/command_fixture.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli::consumers_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

class Consumers : public testing::Test {
 protected:
  using Run = CommandResult;

  Consumers() {
    client_.make("app", 2);
    client_.consumers["billing"] = {
        .name = "billing", .state = "empty", .shards = {behind(0, 7), behind(1, 90)}};
  }

  // Returns a shard that ends at offset 100, receives one record per second and lags by `records`.
  static ConsumerGroup::Shard behind(std::uint32_t number, std::uint64_t records) {
    return {.stream = "app",
            .number = ShardNumber(number),
            .committed = Offset(100 - records),
            .next = Offset(100),
            .lag_records = records,
            .lag = static_cast<std::int64_t>(records) * kSecond};
  }
  // Runs `logctl consumers ARGUMENTS`.
  Run run(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), "consumers");
    return run_logctl(client_, arguments, WallTime(10 * kHour));
  }
  std::string refusal(std::vector<std::string> arguments) {
    const Run refused = run(std::move(arguments));
    return refused.outcome ? "was accepted" : refused.outcome.error().message();
  }
  ConsumerGroup& billing() { return client_.consumers.at("billing"); }

  FakeClient client_;
};

TEST_F(Consumers, ListShowsTotalLagAndMaximumLagTime) {
  EXPECT_EQ(run({"ls"}).out,
            "CONSUMER GROUP  STATE  MEMBERS  LAG  LAG TIME  STREAMS\n"
            "billing         empty  0        97   1m30s     app\n");
  EXPECT_EQ(run({"ls", "-o", "json"}).out,
            R"({"name":"billing","state":"empty","member_count":0,"streams":["app"],)"
            R"("lag_records":97,"lag_ms":90000})"
            "\n");
}

TEST_F(Consumers, LagIsOmittedWithoutCommittedOffset) {
  billing().shards = {behind(0, 0), behind(1, 0)};
  billing().shards[1].committed = std::nullopt;
  EXPECT_THAT(run({"describe", "billing"}).out,
              HasSubstr("app     0      100        100  0    0s        -\n"
                        "app     1      -          100  -    -         -\n"));
  EXPECT_THAT(run({"ls"}).out, HasSubstr(" 0+   0s+ "));
  EXPECT_THAT(run({"ls", "-o", "json"}).out, HasSubstr(R"("lag_partial":true)"));
  billing().shards[0].committed = std::nullopt;
  EXPECT_THAT(run({"ls"}).out, HasSubstr(" -    - "));
  EXPECT_THAT(run({"describe", "billing", "-o", "json"}).out, Not(HasSubstr("lag_")));
}

TEST_F(Consumers, LagIsUnknownIfShardIsUnavailable) {
  billing().shards[1].unavailable = Error(Errc::kTimeout, "no leader");
  const Run listed = run({"ls"});
  EXPECT_EQ(listed.outcome, ExitCode::kUnavailable);
  EXPECT_THAT(listed.out, HasSubstr(" ?    ? "));
  EXPECT_THAT(listed.err, HasSubstr("the lag in app/1 is unknown: no leader"));
  EXPECT_THAT(run({"ls", "-o", "json"}).out, Not(HasSubstr("lag_")));
  const Run described = run({"describe", "billing"});
  EXPECT_EQ(described.outcome, ExitCode::kUnavailable);
  EXPECT_THAT(described.out, HasSubstr("app     1      10         ?    ?    ? "));
}

TEST_F(Consumers, DescribeReportsRecordsTrimmedBeforeConsumption) {
  billing().shards[1].start = Offset(15);
  EXPECT_THAT(run({"describe", "billing"}).err, HasSubstr("app/1: 5 records"));
}

TEST_F(Consumers, EscapesControlCharactersAndInvalidUtf8) {
  const std::string odd = "a\x1b[2J\xff";
  ConsumerGroup& group = client_.consumers[odd];
  group = {.name = odd,
           .state = "stable",
           .protocol = odd,
           .members = {{.id = odd, .instance = odd, .client = odd, .host = odd}},
           .shards = {behind(0, 1)}};
  group.shards[0].member = odd;
  for (const Run& shown :
       {run({"ls"}), run({"ls", "-o", "json"}), run({"describe", odd}),
        run({"describe", odd, "-o", "json"}), run({"seek", odd, "app", "-n", "1", "--dry-run"})}) {
    const std::string all = shown.out + shown.err;
    EXPECT_THAT(all, HasSubstr("\\xff"));
    EXPECT_THAT(all, Not(HasSubstr("\x1b")));
    EXPECT_TRUE(is_utf8(all));
  }
}

TEST_F(Consumers, SeekAcceptsSamePositionsAsTail) {
  using Kind = TailStart::Kind;
  const auto target = [&](const std::string& flag, const std::string& value) {
    EXPECT_TRUE(run({"seek", "billing", "app", flag, value}).outcome);
    return client_.last_seek;
  };
  EXPECT_EQ(target("--from", "start").kind, Kind::kEarliest);
  EXPECT_EQ(target("--from", "end").kind, Kind::kLatest);
  EXPECT_EQ(target("--from", "2h").time, WallTime(8 * kHour));
  EXPECT_EQ(target("--since", "1h").time, WallTime(9 * kHour));
  EXPECT_EQ(target("-n", "5").count, 5U);
  EXPECT_THAT(refusal({"seek", "billing", "app"}), HasSubstr("one position"));
  EXPECT_THAT(refusal({"seek", "billing", "app", "-n", "1", "-S", "1h"}),
              HasSubstr("one position"));
  EXPECT_THAT(refusal({"seek", "billing", "app", "--from", "5"}), HasSubstr("STREAM/SHARD"));
  EXPECT_THAT(refusal({"describe", ""}), HasSubstr("must not be empty"));
}

TEST_F(Consumers, SeekShowsOldAndNewOffsets) {
  EXPECT_EQ(run({"seek", "billing", "app/1", "--from", "42", "--dry-run"}).out,
            "STREAM  SHARD  OLD  NEW\n"
            "app     1      10   42\n");
  EXPECT_EQ(run({"seek", "billing", "app/1", "--from", "42", "--dry-run", "-o", "json"}).out,
            "{\"stream\":\"app\",\"shard\":1,\"previous_offset\":10,\"offset\":42}\n");
  EXPECT_THAT(client_.calls, Not(testing::Contains("seek billing app")));
  const Run made = run({"seek", "audit", "app/1", "--from", "42", "-o", "json"});
  EXPECT_EQ(made.out, "{\"stream\":\"app\",\"shard\":1,\"offset\":42}\n");
  EXPECT_THAT(made.err, HasSubstr("is created"));
  EXPECT_THAT(client_.calls, testing::Contains("seek audit app"));
}

TEST_F(Consumers, SeekAndDeleteRequireEmptyGroup) {
  billing().members = {{.id = "one"}};
  EXPECT_THAT(refusal({"seek", "billing", "app", "--from", "end"}), HasSubstr("has 1 member;"));
  EXPECT_THAT(refusal({"delete", "billing", "--yes"}), HasSubstr("has 1 member;"));
  EXPECT_EQ(run({"delete", "billing", "--yes"}).outcome.error().code(), Errc::kConflict);
  billing().members.clear();
  EXPECT_THAT(run({"delete", "billing", "--dry-run"}).err, HasSubstr("offsets in 2 shards"));
  EXPECT_EQ(run({"delete", "billing", "--yes"}).outcome, ExitCode::kOk);
  EXPECT_THAT(client_.consumers, IsEmpty());
  EXPECT_THAT(refusal({"delete", "billing", "--yes"}), HasSubstr("does not exist"));
}

TEST_F(Consumers, CompletesSubcommandsAndNames) {
  EXPECT_THAT(complete_arguments({"consumers", "de"}), ElementsAre("describe"));
  EXPECT_EQ(name_that_follows({"consumers", "seek", ""}), NameKind::kConsumers);
  EXPECT_EQ(name_that_follows({"consumers", "seek", "billing", ""}), NameKind::kStream);
}

}  // namespace
}  // namespace lignum::cli::consumers_test
