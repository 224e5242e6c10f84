// Tests the `logctl nodes` commands.

#include <gtest/gtest.h>

#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli {

namespace {

TEST_F(CommandTest, LogLevelReportsPreviousLevel) {
  EXPECT_EQ(logctl({"nodes", "log-level", "debug"}).err, "log level is debug (was info)\n");
  EXPECT_EQ(client_.log_level, "debug");
}

}  // namespace

}  // namespace lignum::cli
