// Tests `logctl read` with LogQL queries, and how they are told from native queries.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli::read_logql_test {
namespace {

using testing::HasSubstr;

class ReadLogqlTest : public testing::Test {
 protected:
  static constexpr const char* kAllLines = R"({app="shop"})";
  static constexpr const char* kLineCount = R"(sum by (stream) (count_over_time({}[30000d])))";

  ReadLogqlTest() {
    add("web", "path=/cart status=502");
    add("web", "path=/pay status=200");
    add("jobs", "path=/mail status=503");
  }

  void add(const std::string& stream, std::string_view line) {
    if (!client_.streams.contains(stream)) client_.make(stream);
    Record record{.value = to_bytes(line), .fields = {{.name = "app", .value = "shop"}}};
    EXPECT_TRUE(client_.append_wait(stream, std::move(record)));
  }

  // Returns the output, or else the error.
  std::string print(const std::vector<std::string>& arguments) {
    const CommandResult result = run_logctl(client_, arguments, wall_time(2'000'000'000'000'000));
    return result.outcome ? result.out : result.outcome.error().message();
  }

  FakeClient client_;
};

TEST_F(ReadLogqlTest, LogQueryPrintsTheLinesThatItsStagesProduce) {
  const std::string query = R"({app="shop"} | logfmt | status >= 500 | line_format "{{.path}}")";
  EXPECT_EQ(print({"read", query, "-o", "cat"}), "/cart\n/mail\n");
  EXPECT_EQ(print({"read", query, "-o", "cat", "-r", "-n", "1"}), "/mail\n");
  EXPECT_EQ(print({"read", query, "-n", "0"}), "");
  const std::string json = print({"read", query, "-o", "json", "-n", "1"});
  EXPECT_THAT(json, HasSubstr(R"("status":"502")"));
  EXPECT_THAT(json, testing::Not(HasSubstr("detected_level")));
}

TEST_F(ReadLogqlTest, MetricQueryPrintsATable) {
  EXPECT_EQ(print({"read", kLineCount, "-o", "cat"}), "jobs\t1\nweb\t2\n");
  EXPECT_EQ(print({"read", "vector(1)", "-o", "cat"}), "1\n");
  EXPECT_EQ(print({"read", "sum(count_over_time({}[30000d])) / 0", "-o", "json"}),
            "{\"_value\":null}\n");
}

TEST_F(ReadLogqlTest, UnreadableStreamIsLeftOut) {
  client_.streams.at("jobs").description.unreadable = true;
  EXPECT_EQ(print({"read", kLineCount, "-o", "cat"}), "web\t2\n");
}

TEST_F(ReadLogqlTest, SelectorThatNamesNoReadableStreamIsAnError) {
  client_.streams.at("jobs").description.unreadable = true;
  EXPECT_THAT(print({"read", R"({stream="jobs"})"}), HasSubstr("or you may not read it"));
  EXPECT_THAT(print({"read", R"(rate({stream="wbe"}[1m]))"}), HasSubstr(R"(| stream="wbe")"));
}

TEST_F(ReadLogqlTest, UnreadableRecordsFailTheQueryWithoutSkipGaps) {
  client_.gaps.push_back(
      {.stream = "web", .from = Offset(7), .to = Offset(9), .reason = Errc::kCorrupt});
  EXPECT_THAT(print({"read", kLineCount}), HasSubstr("--skip-gaps"));
  EXPECT_EQ(print({"read", kLineCount, "--skip-gaps", "-o", "cat"}), "jobs\t1\nweb\t2\n");
}

// The native language finds the pair in the line, whereas LogQL needs a parser for that.
TEST_F(ReadLogqlTest, StreamNameDecidesTheLanguage) {
  const std::string both = R"({status="502"})";
  EXPECT_EQ(print({"read", "web", both, "-o", "cat"}), "path=/cart status=502\n");
  EXPECT_EQ(print({"read", both}), "");
  for (const char* const native : {"status=502", "path=/{id}", R"({"id":7})"}) {
    EXPECT_THAT(print({"read", native}), HasSubstr("name a stream")) << native;
  }
  EXPECT_THAT(print({"read", R"({app="shop"} |= oops)"}), HasSubstr("LogQL, character"));
}

TEST_F(ReadLogqlTest, OtherCommandsSayWhereLogqlRuns) {
  const std::string query = R"({app="shop"} |= "cart")";
  const auto advice = HasSubstr("only argument of 'logctl read'");
  EXPECT_THAT(print({"read", "web", query}), advice);
  for (const char* const command : {"tail", "count", "erase"}) {
    EXPECT_THAT(print({command, query}), advice) << command;
    EXPECT_THAT(print({command, "web", query}), advice) << command;
  }
}

TEST_F(ReadLogqlTest, FlagThatDoesNotApplyIsRefused) {
  EXPECT_EQ(print({"read", kAllLines, "--group", "g"}),
            "--group does not apply to a LogQL log query");
  EXPECT_THAT(print({"read", kAllLines, "-g", "cart"}), HasSubstr("does not apply"));
  EXPECT_THAT(print({"read", kAllLines, "--step", "1m"}), HasSubstr("does not apply"));
  EXPECT_THAT(print({"read", kAllLines, "--from", "end"}), HasSubstr("does not apply"));
  EXPECT_THAT(print({"read", kLineCount, "-n", "1"}), HasSubstr("a LogQL metric query"));
  EXPECT_THAT(print({"read", kLineCount, "--step", "1m"}), HasSubstr("add --since"));
  EXPECT_THAT(print({"read", "web", "--step", "1m"}), HasSubstr("only to a LogQL metric query"));
}

}  // namespace
}  // namespace lignum::cli::read_logql_test
