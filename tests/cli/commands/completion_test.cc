// Tests the hidden `logctl __complete` command that shell completion scripts call.

#include <gtest/gtest.h>

#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::completion_test {

namespace {

TEST_F(CommandTest, CompleteListsCommandsAndStreamNames) {
  client_.make("app");
  client_.make("web");
  EXPECT_EQ(logctl({"__complete", "--", "streams", "de"}).out, "describe\n");
  EXPECT_EQ(logctl({"__complete", "--", "tail", "a"}).out, "app\n");
}

}  // namespace

}  // namespace lignum::cli::completion_test
