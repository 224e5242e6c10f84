// Tests `logctl erase` against a fake client.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "tests/cli/commands/command_fixture.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli {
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
  client_.erase_error = Error(Errc::kUnknownOutcome, "no reply");
  const CommandResult result = run_logctl(client_, {"erase", "app", "--query", "secret", "--yes"});
  ASSERT_FALSE(result.outcome);
  EXPECT_THAT(result.outcome.error().message(), testing::HasSubstr("may or may not be erased"));
}

}  // namespace
}  // namespace lignum::cli
