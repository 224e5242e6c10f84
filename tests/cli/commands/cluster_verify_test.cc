// Tests `logctl verify --cluster` against in-memory nodes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "cli/commands/cluster_verify.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli::cluster_verify_test {
namespace {

using testing::HasSubstr;

class ReplicaCheckTest : public testing::Test {
 protected:
  ReplicaCheckTest() {
    for (FakeClient& node : nodes_) {
      node.make("app", 2);
      set_head(node, 0, 5, "a");
      set_head(node, 1, 7, "b");
    }
  }

  static StreamDescription::Shard& shard(FakeClient& node, std::size_t number) {
    return node.streams.find("app")->second.description.shards.at(number);
  }
  static void set_head(FakeClient& node, std::size_t number, std::uint64_t next,
                       std::string chain) {
    shard(node, number).next = Offset(next);
    shard(node, number).chain = std::move(chain);
  }

  ReplicaCheck check() {
    return check_replicas(
        {.nodes = {{NodeId(1), &nodes_[0]}, {NodeId(2), &nodes_[1]}, {NodeId(3), &nodes_[2]}},
         .streams = {nodes_[0].streams.find("app")->second.description},
         .timeout = std::chrono::milliseconds(20),
         .interrupted = interrupted_});
  }

  std::array<FakeClient, 3> nodes_;
  std::atomic<bool> interrupted_{false};
};

TEST_F(ReplicaCheckTest, CountsTheRecordsOfEqualReplicas) {
  const ReplicaCheck result = check();
  ASSERT_EQ(result.shards.size(), 2U);
  EXPECT_EQ(result.shards[0].records, 5U);
  EXPECT_EQ(result.shards[1].records, 7U);
  EXPECT_TRUE(result.lost.empty());
}

TEST_F(ReplicaCheckTest, FindsTheShardThatDiffers) {
  set_head(nodes_[2], 1, 7, "x");
  const ReplicaCheck result = check();
  ASSERT_EQ(result.shards.size(), 2U);
  EXPECT_TRUE(result.shards[0].records);
  EXPECT_FALSE(result.shards[1].records);
  EXPECT_TRUE(result.shards[1].difference);
}

TEST_F(ReplicaCheckTest, ReportsShardsThatCouldNotBeCompared) {
  set_head(nodes_[1], 0, 3, "c");
  shard(nodes_[2], 1).unavailable = Error(Errc::kHalted, "group 4 is halted");
  const ReplicaCheck result = check();
  ASSERT_EQ(result.shards.size(), 2U);
  for (const ShardVerdict& verdict : result.shards) {
    EXPECT_FALSE(verdict.records);
    EXPECT_FALSE(verdict.difference);
  }
  EXPECT_THAT(result.shards[0].reports, HasSubstr("node 2: at offset 3"));
  EXPECT_THAT(result.shards[1].reports, HasSubstr("node 3: group 4 is halted"));
}

// A move hands over the hash chain value, so the newest section matches even if an older one
// differs.
TEST_F(ReplicaCheckTest, ComparesEverySectionOfAMovedShard) {
  for (FakeClient& node : nodes_) {
    StreamDescription::Shard newest = shard(node, 1);
    newest.number = ShardNumber(10'001);
    newest.start = Offset(7);
    newest.next = Offset(9);
    node.streams.find("app")->second.description.shards.push_back(newest);
  }
  ASSERT_EQ(check().shards.size(), 2U);
  EXPECT_EQ(check().shards[1].records, 9U);
  set_head(nodes_[2], 1, 7, "x");
  EXPECT_FALSE(check().shards[1].records);
  EXPECT_TRUE(check().shards[1].difference);
  shard(nodes_[2], 1).unavailable = Error(Errc::kHalted, "group 4 is halted");
  EXPECT_FALSE(check().shards[1].records);
  EXPECT_THAT(check().shards[1].reports, HasSubstr("node 3: group 4 is halted"));
}

TEST_F(ReplicaCheckTest, SkipsDeletedStream) {
  const StreamDescription old = nodes_[0].streams.find("app")->second.description;
  for (FakeClient& node : nodes_) node.streams.clear();
  const ReplicaCheck result = check_replicas({.nodes = {{NodeId(1), &nodes_[0]}},
                                              .streams = {old},
                                              .timeout = std::chrono::milliseconds(20),
                                              .interrupted = interrupted_});
  EXPECT_TRUE(result.shards.empty());
}

}  // namespace
}  // namespace lignum::cli::cluster_verify_test
