// Tests shard moves on real nodes through logctl.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <string>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"

namespace lignum::cluster::shard_move_test {
namespace {

using testing::ContainsRegex;
using testing::HasSubstr;

std::string lines_of(int from, int count) {
  std::string text;
  for (int i = from; i < from + count; ++i) text += fmt::format("line {}\n", i);
  return text;
}

// Moves the shard through groups 1, 2, 3 and 1, and appends 100 lines in each.
void wander(const Node& node) {
  ASSERT_EQ(node.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
  for (int i = 0; i < 4; ++i) {
    const RunResult moved =
        node.logctl({"shards", "move", "app/0", "--to", std::to_string(1 + i % 3)});
    ASSERT_EQ(moved.exit_code, 0) << moved.err << node.errors();
    if (i > 0)
      EXPECT_THAT(moved.err, HasSubstr(fmt::format("from offset {}. Appends paused", 100 * i)));
    ASSERT_EQ(node.logctl({"append", "app"}, lines_of(100 * i, 100)).exit_code, 0);
  }
}

void expect_intact(const Node& node, int from) {
  EXPECT_EQ(node.logctl({"read", "app", "-o", "cat"}).out, lines_of(from, 400 - from));
  EXPECT_EQ(node.logctl({"tail", "app", "-n", "150", "-o", "cat"}).out, lines_of(250, 150));
  EXPECT_EQ(node.logctl({"count", "app"}).out, fmt::format("{}\n", 400 - from));
  EXPECT_EQ(node.logctl({"read", "app", "-g", "line 177", "-o", "cat"}).out, "line 177\n");
  EXPECT_THAT(node.logctl({"streams", "ls"}).out,
              ContainsRegex(fmt::format("app +1 +{} ", 400 - from)));
}

TEST(MovedShard, AppearsAsOneShardAcrossRestartAndRestore) {
  const TemporaryDirectory home;
  const std::filesystem::path backups = home.path() / "backups";
  std::filesystem::create_directory(backups);
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_NO_FATAL_FAILURE(wander(node));
  EXPECT_THAT(node.logctl({"shards", "ls"}).out, ContainsRegex("app/0 +1 +1 .*/s .*1,2,3"));
  EXPECT_THAT(node.logctl({"balance"}).out, HasSubstr("app/0 moved from group 3 to 1: by hand"));
  EXPECT_THAT(node.errors(), HasSubstr("app/0 moved from group 3 to 1: by hand"));
  EXPECT_THAT(node.logctl({"shards", "ls", "app/0"}).out, HasSubstr("app/0"));
  EXPECT_THAT(node.logctl({"shards", "ls", "app/1"}).err, HasSubstr("has no shard 1"));
  EXPECT_THAT(node.logctl({"verify", "--cluster"}).err, HasSubstr("1 shard, 400 records"));
  EXPECT_EQ(node.logctl({"balance", "off", "--dry-run"}).exit_code, 2);
  EXPECT_THAT(node.logctl({"balance", "off"}).out, HasSubstr("is off"));
  expect_intact(node, 0);
  ASSERT_EQ(node.logctl({"streams", "trim", "app/0", "--before", "150", "--yes"}).exit_code, 0);
  node.kill();
  EXPECT_EQ(node.logctl({"verify", node.data().string()}).exit_code, 0);
  ASSERT_TRUE(node.start()) << node.errors();
  expect_intact(node, 150);
  EXPECT_THAT(node.logctl({"balance"}).out, HasSubstr("is off"));

  ASSERT_EQ(node.logctl({"backups", "create", backups}).exit_code, 0);
  const RunResult restored =
      run({.command = {"logd", "restore", backups, "--data", home.path() / "new"}});
  ASSERT_EQ(restored.exit_code, 0) << restored.err;
  Node again({.data = home.path() / "new"});
  ASSERT_TRUE(again.start()) << again.errors();
  expect_intact(again, 150);
  ASSERT_EQ(again.logctl({"shards", "move", "app/0", "--to", "2"}).exit_code, 0);
  ASSERT_EQ(again.logctl({"append", "app"}, "more\n").exit_code, 0);
  EXPECT_EQ(again.logctl({"read", "app/0", "--from", "399", "-o", "cat"}).out, "line 399\nmore\n");
}

TEST(MovedShard, IsVerifiedWhenSectionsExceedOneReply) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_EQ(node.logctl({"streams", "create", "app", "--shards", "1024"}).exit_code, 0);
  for (const char* group : {"1", "2", "3"}) {
    ASSERT_EQ(node.logctl({"append", "app", "--key", "k"}, lines_of(0, 10)).exit_code, 0);
    const std::string shard = node.logctl({"tail", "app", "-n", "1", "--format", "app/%p"}).out;
    ASSERT_EQ(node.logctl({"shards", "move", shard, "--to", group}).exit_code, 0) << shard;
  }
  EXPECT_THAT(node.logctl({"verify", "--cluster"}).err, HasSubstr("1,024 shards, 30 records"));
}

}  // namespace
}  // namespace lignum::cluster::shard_move_test
