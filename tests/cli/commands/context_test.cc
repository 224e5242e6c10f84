// Tests the `logctl contexts` commands.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "cli/config/contexts.h"
#include "cli/config/text_file.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::context_test {

namespace {

using testing::ElementsAre;
using testing::HasSubstr;

TEST_F(CommandTest, ContextsPersistInConfigFile) {
  const std::string path = directory_ + "/logctl/config.toml";
  const auto context = [&](std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), "contexts");
    return run_logctl(client_, arguments, WallTime(), path);
  };
  EXPECT_EQ(context({"use", "prod"}).outcome.error().code(), Errc::kNotFound);
  ASSERT_TRUE(context({"add", "prod", "p:1,q:2"}).outcome);
  ASSERT_TRUE(context({"add", "test", "t:1"}).outcome);
  EXPECT_EQ(load_contexts(path)->current, "prod");
  EXPECT_EQ(context({"describe"}).out, "p:1\nq:2\n");
  EXPECT_THAT(context({"ls"}).out, HasSubstr("p:1,q:2"));
  ASSERT_TRUE(context({"use", "test"}).outcome);
  EXPECT_EQ(load_contexts(path)->current, "test");
  ASSERT_TRUE(context({"rm", "test"}).outcome);
  EXPECT_EQ(load_contexts(path)->current, std::nullopt);
  EXPECT_THAT(load_contexts(path)->by_name.at("prod").endpoints, ElementsAre("p:1", "q:2"));
  EXPECT_FALSE(context({"add", "bad", "nowhere"}).outcome);
  EXPECT_TRUE(is_readable_by_others(path));
  ASSERT_TRUE(replace_text_file(path, "x = 1"));
  EXPECT_THAT(load_contexts(path).error().message(), HasSubstr(path));
}

}  // namespace

}  // namespace lignum::cli::context_test
