// Tests compacted streams on a simulated node: what they refuse, and when they are compacted.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "server/group/meta/meta_group.h"
#include "server/service/call.h"
#include "tests/server/batches.h"
#include "tests/server/dense_batch.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::compactor_test {
namespace {

class CompactorTest : public ::testing::Test {
 protected:
  explicit CompactorTest(std::size_t nodes = 1) : cluster(nodes) {}
  void SetUp() override {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).groups = 2;
    ASSERT_TRUE(cluster.start_all());
    stream = cluster.make_stream(create_request("table", 1), GroupId(2)).value_or(0);
    ASSERT_NE(stream, 0U);
    greet(cluster);
    clients = std::make_unique<InternalClients>(cluster);
  }
  ServiceReply ask(wire::Request request, std::vector<std::byte> payload = {}) {
    return clients->call(0, std::move(request), std::move(payload));
  }
  static wire::Request compact_request(net::ConfigChanges config = {}) {
    config.emplace("cleanup.policy", "compact");
    wire::Request request = change_request("table");
    net::encode_config(config, *request.mutable_change_stream()->mutable_config());
    return request;
  }
  void pause(std::uint32_t holder, std::uint32_t ms) {
    wire::Request request;
    wire::ReadGroupRequest& read = *request.mutable_read_group();
    read.set_group(cluster.node(0).host().router().table()->find("table")->shards.at(0).value());
    read.set_pause_holder(holder);
    read.set_pause_compaction_ms(ms);
    ASSERT_EQ(code_of(ask(request)), Errc{});
  }
  // Updates one key every second, and returns the number of compactions so far.
  std::uint64_t update_for(int seconds) {
    const Bytes key = std::as_bytes(std::span("key"));
    for (int i = 0; i < seconds; ++i) {
      EXPECT_EQ(code_of(ask(append_request(stream, 0), make_keyed_batch(key, key))), Errc{});
      clients->advance(kSecond);
    }
    return cluster.node(0).host().resources().compactions.totals().completed;
  }

  SimCluster cluster;
  std::unique_ptr<InternalClients> clients;
  std::uint64_t stream = 0;
};

TEST_F(CompactorTest, RefusesABatchThatFitsOnlyCompressed) {
  ASSERT_EQ(code_of(ask(compact_request())), Errc{});
  const ServiceReply reply = ask(append_request(stream, 0), make_dense_batch());
  EXPECT_EQ(code_of(reply), Errc::kTooLarge);
  EXPECT_THAT(reply.response.failure().message(), ::testing::HasSubstr("before compression"));
}

TEST_F(CompactorTest, AgeCausesOneCompactionPerMaximumLag) {
  ASSERT_EQ(code_of(ask(compact_request(
                {{"min.compaction.lag.ms", "30000"}, {"max.compaction.lag.ms", "30000"}}))),
            Errc{});
  EXPECT_EQ(update_for(85), 2U);
}

TEST_F(CompactorTest, CompactionTakesAllDirtyRecordsIfOnlyAShortMaximumLagIsSet) {
  ASSERT_EQ(code_of(ask(compact_request({{"max.compaction.lag.ms", "30000"}}))), Errc{});
  EXPECT_EQ(update_for(50), 1U);
  EXPECT_GE(ask(read_request(stream, 0, 0)).response.read().compacted_below(), 29U);
}

TEST_F(CompactorTest, CompactionWaitsUntilEveryPauseHasEndedOrExpired) {
  ASSERT_EQ(code_of(ask(compact_request({{"max.compaction.lag.ms", "30000"}}))), Errc{});
  pause(1, 300'000);
  pause(2, 60'000);
  pause(1, 0);
  update_for(55);
  EXPECT_EQ(ask(read_request(stream, 0, 0)).response.read().compacted_below(), 0U);
  update_for(10);
  EXPECT_GT(ask(read_request(stream, 0, 0)).response.read().compacted_below(), 0U);
}

TEST_F(CompactorTest, ErasureIsRefusedWhereverKeysAreRequired) {
  update_for(1);
  for (const char* policy : {"compact,delete", "delete,compact", "compact"}) {
    ASSERT_EQ(code_of(ask(compact_request({{"cleanup.policy", policy}}))), Errc{});
    EXPECT_EQ(code_of(ask(erase_request(stream, 0, 1))), Errc::kInvalidArgument) << policy;
  }
}

TEST_F(CompactorTest, ReportsWhatEachCompactionDeletes) {
  ASSERT_EQ(code_of(ask(compact_request({{"max.compaction.lag.ms", "30000"}}))), Errc{});
  // The second compaction also deletes the record that the first one kept.
  for (const char* report :
       {"table/0 deletes 4 of the 5 records below offset 5: cleanup.policy",
        "table/0 deletes 5 of the 6 records below offset 10: cleanup.policy"}) {
    update_for(5);
    clients->advance(40 * kSecond);
    EXPECT_THAT(cluster.node(0).world.reports,
                ::testing::Contains(::testing::HasSubstr(report)).Times(1));
  }
}

TEST_F(CompactorTest, StreamCannotBecomeCompactedWhileAWithdrawnMoveCompletes) {
  const GroupId first = cluster.node(0).host().router().table()->find("table")->shards.at(0);
  // The metadata group does not learn of the new section.
  clients->loses = [](const wire::Request& request) { return request.group() == 0; };
  ASSERT_EQ(code_of(ask(move_request("table", 0, GroupId(3 - first.value())))),
            Errc::kUnknownOutcome);
  ASSERT_TRUE(ask(move_request("table", 0, first)).response.shards().move().withdrawn());
  EXPECT_THAT(ask(compact_request()).response.failure().message(),
              ::testing::HasSubstr("shard 0 is moving"));
}

TEST_F(CompactorTest, MovedShardOfACompactedStreamKeepsItsRecordsAndIsReported) {
  auto& router = cluster.node(0).host().router();
  const GroupId first = router.table()->find("table")->shards.at(0);
  update_for(2);
  clients->loses = [](const wire::Request& request) { return request.group() == 0; };
  ASSERT_EQ(code_of(ask(move_request("table", 0, GroupId(3 - first.value())))),
            Errc::kUnknownOutcome);
  ASSERT_TRUE(ask(move_request("table", 0, first)).response.shards().move().withdrawn());
  // This is a change whose check for seals ended before the move began.
  router.on_meta([deadline = router.now().monotonic + kSecond](MetaGroup& meta) {
    meta.change_stream(
        "table", {.config = {{"cleanup.policy", "compact"}, {"max.compaction.lag.ms", "30000"}}},
        deadline, [](const auto& changed) { EXPECT_TRUE(changed.has_value()); });
  });
  clients->advance(kSecond);
  clients->loses = [](const wire::Request&) { return false; };
  clients->advance(5 * kSecond);

  EXPECT_EQ(update_for(70), 0U);
  EXPECT_GE(ask(read_request(stream, 0, 0)).response.read().batches_size(), 2);
  // The report is repeated only once a minute.
  const std::uint64_t failed = cluster.node(0).host().resources().compactions.totals().failed;
  EXPECT_TRUE(failed == 1 || failed == 2) << failed;
  EXPECT_THAT(cluster.node(0).world.reports,
              ::testing::Contains(::testing::HasSubstr("table/0: the shard has moved")));
}

class ReplicatedCompactorTest : public CompactorTest {
 protected:
  ReplicatedCompactorTest() : CompactorTest(3) {}
};

TEST_F(ReplicatedCompactorTest, StreamCannotBecomeCompactedWhileASealIsUncommitted) {
  // The preferred leaders lead by then, and stay.
  clients->advance(40 * kSecond);
  const std::size_t meta = cluster.leader(kMetaGroup).value_or(0);
  const GroupId first = cluster.node(meta).host().router().table()->find("table")->shards.at(0);
  bool sealing = false;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const auto* const append = raft_body<raft::AppendEntries>(message);
    if (message.group != first || append == nullptr || append->entries.empty()) return true;
    sealing = sealing || append->entries.back().header.kind == EntryKind::kCommand;
    return !sealing;
  });
  static_cast<void>(cluster.node(meta).send(move_request("table", 0, GroupId(3 - first.value()))));
  for (int i = 0; i < 500 && !sealing; ++i) clients->advance(10 * kMillisecond);
  EXPECT_TRUE(
      clients->call(meta, move_request("table", 0, first)).response.shards().move().withdrawn());
  const Pending change = cluster.node(meta).send(compact_request());
  clients->advance(100 * kMillisecond);
  cluster.on_deliver(nullptr);
  clients->advance(5 * kSecond);
  EXPECT_THAT(change->value_or(ServiceReply()).response.failure().message(),
              ::testing::HasSubstr("shard 0 is moving"));
}

TEST_F(CompactorTest, RetentionIsRefusedAlsoTogetherWithTopicSettings) {
  wire::Request change = compact_request();
  change.mutable_change_stream()->set_retention_ms(1000);
  EXPECT_EQ(code_of(ask(change)), Errc::kInvalidArgument);
  ASSERT_EQ(code_of(ask(compact_request())), Errc{});
  EXPECT_EQ(code_of(ask(change)), Errc::kInvalidArgument);

  wire::Request create = create_request("other");
  *create.mutable_create_stream()->mutable_config() = change.change_stream().config();
  create.mutable_create_stream()->set_retention_bytes(1 << 30);
  EXPECT_EQ(code_of(ask(create)), Errc::kInvalidArgument);

  // The Kafka front end resets a setting in this way.
  change.mutable_change_stream()->add_config()->set_name("retention.ms");
  EXPECT_EQ(code_of(ask(change)), Errc{});
}

}  // namespace
}  // namespace lignum::server::testing::compactor_test
