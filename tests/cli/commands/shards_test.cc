// Tests the output of `logctl balance`.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::shards_test {

namespace {

using testing::HasSubstr;

TEST_F(CommandTest, BalanceWarnsAboutPartialPlanInEveryFormat) {
  const std::string warning = "only the next 300 moves are listed";
  client_.balance_state.warnings = {warning};
  client_.balance_state.next.resize(300);
  for (const std::string format : {"table", "json"}) {
    EXPECT_THAT(logctl({"balance", "-o", format}).out, HasSubstr(warning));
    EXPECT_THAT(logctl({"balance", "-o", format, "--dry-run"}).out, HasSubstr(warning));
  }
  EXPECT_THAT(logctl({"balance"}).out, HasSubstr("and 290 more"));
}

}  // namespace

}  // namespace lignum::cli::shards_test
