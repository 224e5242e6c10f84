// Tests `logctl erase` against a fake client.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli::erase_test {
namespace {

class EraseCommandTest : public testing::Test {
 protected:
  EraseCommandTest() {
    client_.make("app");
    for (int i = 0; i < 24; ++i) {
      EXPECT_TRUE(client_.append_wait("app", {.value = to_bytes(i % 2 == 0 ? "fine" : "secret")}));
    }
  }

  [[nodiscard]] std::vector<std::string> erasures() const {
    std::vector<std::string> calls = client_.calls;
    std::erase_if(calls, [](const std::string& call) { return !call.starts_with("erase"); });
    return calls;
  }

  void add(const std::string& stream, const std::string& value,
           const std::vector<Field>& fields = {}) {
    if (!client_.streams.contains(stream)) client_.make(stream);
    EXPECT_TRUE(client_.append_wait(stream, {.value = to_bytes(value), .fields = fields}));
  }

  // Appends a part to the stream "long". `mark` is its ID, its ordinal, and '$' if it is the last.
  void add_part(const std::string& mark, const std::string& value) {
    add("long", value,
        {{.name = "partial_id", .value = mark.substr(0, 1)},
         {.name = "partial_ordinal", .value = mark.substr(1, 1)},
         {.name = "partial_last", .value = mark.ends_with('$') ? "true" : "false"}});
  }

  [[nodiscard]] std::string erased_offsets() const {
    std::string offsets;
    for (const std::string& call : erasures()) offsets += call.substr(call.rfind(' '));
    return offsets;
  }

  FakeClient client_;
};

TEST_F(EraseCommandTest, FailsAfterThePreviewWithoutYesOrTerminal) {
  const CommandResult result = run_logctl(client_, {"erase", "app", "--query", "secret"});
  ASSERT_FALSE(result.outcome);
  EXPECT_EQ(result.outcome.error().code(), Errc::kInvalidArgument);
  EXPECT_THAT(result.outcome.error().message(), testing::HasSubstr("erases 12 records of app"));
  EXPECT_EQ(std::ranges::count(result.out, '\n'), 10);
  EXPECT_THAT(erasures(), testing::IsEmpty());
}

TEST_F(EraseCommandTest, DryRunOnlyShowsTheCountAndTenRecordsEvenWithYes) {
  const CommandResult result =
      run_logctl(client_, {"erase", "app", "--query", "secret", "--dry-run", "--yes"});
  ASSERT_TRUE(result.outcome) << result.outcome.error().message();
  EXPECT_EQ(std::ranges::count(result.out, '\n'), 10);
  EXPECT_THAT(result.err, testing::HasSubstr("erases 12 records of app (not done: --dry-run)"));
  EXPECT_THAT(erasures(), testing::IsEmpty());
}

TEST_F(EraseCommandTest, ErasesTheMatchesAndSaysWhereCopiesRemain) {
  const CommandResult result = run_logctl(client_, {"erase", "app", "--query", "secret", "--yes"});
  ASSERT_TRUE(result.outcome) << result.outcome.error().message();
  EXPECT_EQ(result.out, "");
  EXPECT_THAT(result.err, testing::HasSubstr("erased 12 records"));
  EXPECT_THAT(result.err, testing::HasSubstr("in earlier backups"));
  ASSERT_EQ(erasures().size(), 12U);
  EXPECT_EQ(erasures().front(), "erase app/0 1");
  EXPECT_EQ(erasures().back(), "erase app/0 23");
}

TEST_F(EraseCommandTest, TimeRangeLimitsEveryAlternativeOfTheQuery) {
  client_.make("timed");
  for (const int time_ms : {999'999, 1'000'000, 2'000'000}) {
    for (const char* const value : {"one", "two", "other"}) {
      ASSERT_TRUE(client_.append_wait("timed", {.time = time_ms, .value = to_bytes(value)}));
    }
  }
  const CommandResult result = run_logctl(
      client_,
      {"erase", "timed", "--query", "one OR two", "--since", "@1000", "--until", "@2000", "--yes"});
  ASSERT_TRUE(result.outcome) << result.outcome.error().message();
  EXPECT_EQ(erased_offsets(), " 3 4");
}

TEST_F(EraseCommandTest, RefusesAMissingOrEmptyFilter) {
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "--yes"}).outcome);
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "-S", "@0", "--query", "", "--yes"}).outcome);
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "-g", "", "--yes"}).outcome);
  EXPECT_THAT(erasures(), testing::IsEmpty());
}

TEST_F(EraseCommandTest, RefusesWhatAnUnsetVariableLeavesOfAFilter) {
  const std::vector<std::string> filters = {"--query= ",
                                            "--query=\t\r\n",
                                            "--query=\u3000",
                                            "--query=\u2028",
                                            "--query=\"\"",
                                            "--query=\" \"",
                                            "--query=*",
                                            "--query=secret OR *",
                                            "--query=~\"\"",
                                            "--query=msg:~''",
                                            "--query=msg=*",
                                            "--query=user=",
                                            "--query=user:",
                                            "--query=secret OR /cart?id=",
                                            "--text= ",
                                            "--text=\u00A0",
                                            "--grep= ",
                                            "--grep=secret|",
                                            "--grep=.*",
                                            "--grep=\\b\\b",
                                            "--grep=\\b(secret|)\\b",
                                            "--grep=\\s+",
                                            "--grep=^  ",
                                            "msg=~",
                                            "user=",
                                            "user= ",
                                            "user!=",
                                            " *",
                                            " -debug"};
  for (const std::string& filter : filters) {
    const CommandResult result = run_logctl(client_, {"erase", "app", "-S", "@0", filter, "--yes"});
    ASSERT_FALSE(result.outcome) << filter;
    EXPECT_EQ(result.outcome.error().code(), Errc::kInvalidArgument) << filter;
  }
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "msg:*", "--query= ", "--yes"}).outcome);
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "msg:*", "--exclude= ", "--yes"}).outcome);
  EXPECT_THAT(erasures(), testing::IsEmpty());
}

TEST_F(EraseCommandTest, AcceptsFiltersThatRequireSomeText) {
  for (const char* const filter :
       {"--grep=secret|a b", "--grep=\\bsecret\\b", "--query=sec*", "msg=secret", "msg:* -fine"}) {
    const CommandResult result = run_logctl(client_, {"erase", "app", filter, "--dry-run"});
    EXPECT_THAT(result.err, testing::HasSubstr("erases 12 records")) << filter;
  }
  EXPECT_TRUE(run_logctl(client_, {"erase", "app", "-S", "@0", "--dry-run"}).outcome);
  EXPECT_TRUE(run_logctl(client_, {"erase", "app", "--query='user='", "--dry-run"}).outcome);
  EXPECT_TRUE(run_logctl(client_, {"erase", "app", "msg:*", "-v", "fine", "--dry-run"}).outcome);
}

TEST_F(EraseCommandTest, ReportsAnUnknownOutcome) {
  client_.erase_error = [](std::string_view, Offset) {
    return Error(Errc::kUnknownOutcome, "no reply");
  };
  const CommandResult result = run_logctl(client_, {"erase", "app", "--query", "secret", "--yes"});
  ASSERT_FALSE(result.outcome);
  EXPECT_EQ(result.outcome.error().code(), Errc::kUnknownOutcome);
  EXPECT_THAT(result.outcome.error().message(), testing::HasSubstr("safe to repeat"));
  EXPECT_THAT(result.err, testing::HasSubstr("may or may not be erased"));
}

TEST_F(EraseCommandTest, FindsATextAcrossPartsInAnyOrder) {
  const std::string dots(1000, '.');
  add_part("a1", dots + "hu\\u00");
  add_part("b1", dots + "hun");
  add_part("a3$", "r2" + dots);
  add_part("a2", "6ete");
  add_part("b2$", "gry" + dots + "ter2");
  // The ID is used again.
  add_part("a1", "fine");
  add_part("a2$", "too");
  add_part("c1", dots + "hunter2" + dots);
  add_part("c2$", "rest");
  const CommandResult result = run_logctl(client_, {"erase", "long", "--text=hunter2", "--yes"});
  EXPECT_EQ(erased_offsets(), " 0 2 3 7 8");
  EXPECT_THAT(result.err, testing::Not(testing::HasSubstr("missing")));
}

TEST_F(EraseCommandTest, QueryErasesAllPartsOfAMatchAndWarnsOfMissingOnes) {
  add_part("a1", "address");
  add_part("b1", "bob");
  add_part("a2$", "of ann");
  add_part("c2$", "ann");
  const CommandResult result = run_logctl(client_, {"erase", "long", "--query=ann", "--yes"});
  EXPECT_EQ(erased_offsets(), " 0 2 3");
  EXPECT_THAT(result.err, testing::HasSubstr("parts are missing from 1 of"));
}

TEST_F(EraseCommandTest, KeepsASplitRecordIfAnyPartHasAnExcludedTerm) {
  add_part("a1", "keep");
  add_part("a2$", "ann");
  add_part("b1", "drop");
  add_part("b2$", "ann");
  EXPECT_TRUE(run_logctl(client_, {"erase", "long", "--query=ann -keep", "--yes"}).outcome);
  EXPECT_EQ(erased_offsets(), " 2 3");
}

TEST_F(EraseCommandTest, KeepsAnotherRecordWithTheSameIdAndEdges) {
  const std::string dots(1000, '.');
  add_part("a1", dots + "ann" + dots);
  add_part("a1", dots + "bob" + dots);
  add_part("a2$", "rest");
  for (const char* const filter : {"--text=ann", "--query=ann"}) {
    EXPECT_TRUE(run_logctl(client_, {"erase", "long", filter, "--yes"}).outcome);
  }
  EXPECT_EQ(erased_offsets(), " 0 0");
}

TEST_F(EraseCommandTest, FindsATextWithColorsOrInAnUndecodableMessage) {
  add("odd", "key=\x1b[1mab\x1b[0m");
  add("odd", "", {{.name = "undecodable", .value = "a2V5PWFi"}});
  add("odd", "key=cd");
  EXPECT_TRUE(run_logctl(client_, {"erase", "odd", "--text=key=ab", "--yes"}).outcome);
  EXPECT_EQ(erased_offsets(), " 0 1");
}

TEST_F(EraseCommandTest, ContinuesAfterStreamsThatCannotBeErasedAndNamesThem) {
  for (const char* const name : {"s-compact", "s-denied", "s-hidden", "s-z"}) add(name, "secret");
  client_.streams["s-compact"].description.config["cleanup.policy"] = "compact";
  client_.streams["s-hidden"].description.unreadable = true;
  client_.erase_error = [](std::string_view stream, Offset) {
    return stream == "s-denied" ? std::optional(Error(Errc::kPermissionDenied, "no"))
                                : std::nullopt;
  };
  EXPECT_THAT(run_logctl(client_, {"erase", "s-*", "--text=secret", "--dry-run"}).err,
              testing::HasSubstr("erases 2 records"));
  const CommandResult result = run_logctl(client_, {"erase", "s-*", "--text=secret", "--yes"});
  EXPECT_THAT(erasures(), testing::ElementsAre("erase s-z/0 0"));
  for (const char* const text : {"'s-compact' cannot be erased", "s-denied/0 is not erased",
                                 "'s-hidden' was not searched", "in earlier backups"}) {
    EXPECT_THAT(result.err, testing::HasSubstr(text));
  }
  ASSERT_FALSE(result.outcome);
  EXPECT_THAT(result.outcome.error().message(), testing::Not(testing::HasSubstr("repeat")));
}

TEST_F(EraseCommandTest, PatternForAllLogsSparesTopicsAndReportsUnreadableLogs) {
  for (const char* const name : {"hidden", "log", "topic"}) add(name, "hunter2");
  client_.streams["hidden"].description.unreadable = true;
  client_.streams["topic"].description.is_topic = true;
  const CommandResult result = run_logctl(client_, {"erase", "*:logs", "--text=hunter2", "--yes"});
  EXPECT_THAT(erasures(), testing::ElementsAre("erase log/0 0"));
  EXPECT_THAT(result.err, testing::HasSubstr("'hidden' was not searched"));
  EXPECT_FALSE(result.outcome);
}

TEST_F(EraseCommandTest, ErasesAroundABatchThatWouldNotFit) {
  client_.erase_error = [](std::string_view, Offset offset) {
    const Error error(Errc::kTooLarge, "cannot erase only some of the offsets 5 to 6");
    return offset == Offset(5) ? std::optional(error) : std::nullopt;
  };
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "--text=secret", "--yes"}).outcome);
  EXPECT_EQ(erased_offsets(), " 1 3 7 9 11 13 15 17 19 21 23");
}

TEST_F(EraseCommandTest, ErasesNothingIfANamedStreamDoesNotExist) {
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "secret", "-S", "@0", "--yes"}).outcome);
  EXPECT_THAT(erasures(), testing::IsEmpty());
}

TEST_F(EraseCommandTest, FailsAtTheEndIfItSkippedUnreadableRecords) {
  client_.gaps = {
      {.stream = "app", .from = Offset(30), .to = Offset(40), .reason = Errc::kCorrupt}};
  EXPECT_FALSE(run_logctl(client_, {"erase", "app", "--text=secret", "--skip-gaps", "-y"}).outcome);
  EXPECT_EQ(erasures().size(), 12U);
}

TEST_F(EraseCommandTest, WithoutAMatchExplainsWhereTheTextCanStillBe) {
  const CommandResult result = run_logctl(client_, {"erase", "app", "--text=a:\nb", "--yes"});
  for (const char* const text : {"line break", "value alone", "purge_interval", "erase __alerts"}) {
    EXPECT_THAT(result.err, testing::HasSubstr(text));
  }
}

}  // namespace
}  // namespace lignum::cli::erase_test
