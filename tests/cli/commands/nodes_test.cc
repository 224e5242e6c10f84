// Tests the `logctl nodes` commands.

#include <gtest/gtest.h>

#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::nodes_test {

namespace {

TEST_F(CommandTest, LogLevelReportsPreviousLevel) {
  EXPECT_EQ(logctl({"nodes", "log-level", "debug"}).err, "log level is debug (was info)\n");
  EXPECT_EQ(client_.log_level, "debug");
}

TEST_F(CommandTest, NodeRemovalNeedsConfirmationAndHasNoDryRun) {
  const Run unconfirmed = logctl({"nodes", "rm", "2"});
  ASSERT_FALSE(unconfirmed.outcome);
  EXPECT_TRUE(unconfirmed.outcome.error().message().contains("add --yes"));
  EXPECT_FALSE(logctl({"nodes", "rm", "2", "--yes", "--dry-run"}).outcome);
  EXPECT_TRUE(logctl({"nodes", "rm", "2", "--yes"}).err.contains("node 2 is removed"));
}

}  // namespace

}  // namespace lignum::cli::nodes_test
