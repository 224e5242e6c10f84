// Tests fetches of offloaded records while the store is slow or fails.

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/wire/call.h"
#include "net/wire/server_session.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/kafka/protocol/codec.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "tests/server/batches.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/manual_tier.h"
#include "tests/server/sim_node.h"

namespace lignum::server::kafka::tier_test {
namespace {

// The partition has four records, of which three are offloaded. A bundle holds two.
class KafkaTier : public ::testing::Test {
 protected:
  void SetUp() override {
    node = std::make_unique<testing::SimNode>(cell);
    ASSERT_TRUE(node->start());
    broker = std::make_unique<MemoryBroker>(
        *node, [this](Duration duration) { node->world.advance(duration); },
        net::ServerSession::Options());
    client = std::make_unique<MemoryClient>(*broker);
    wire::Request request;
    request.mutable_create_stream()->set_name(kTopic);
    request.mutable_create_stream()->set_shards(1);
    request.mutable_create_stream()->mutable_settings()->set_local_retention_ms(to_millis(kHour));
    ASSERT_FALSE(node->call(request).value_or(ServiceReply()).response.has_failure());
    for (int i = 0; i < 4; ++i) client->call(produce_of(testing::make_batch(1, std::nullopt)));
    tier = std::make_unique<testing::ManualTier>(*node,
                                                 node->host().router().table()->find(kTopic)->id);
    offload();
  }
  virtual void offload() { tier->offload(3); }
  void move_shard() {
    node->host().router().set_internal_client([this](net::Call call, Duration limit) {
      call.request.set_deadline_ms(static_cast<std::uint32_t>(to_millis(limit) + 1));
      dispatch(broker->context,
               {.request = call.request,
                .payload = call.payload,

                .caller = Caller::node()},
               [done = std::move(call.done)](const ServiceReply& reply) {
                 done({.error = net::failure_of(reply.response),
                       .response = reply.response,
                       .payload = {}});
               });
    });
    const GroupId target(3 - group().value());
    wire::Request request;
    request.mutable_shards()->mutable_move()->set_stream(kTopic);
    request.mutable_shards()->mutable_move()->set_group(target.value());
    node->send(request);
    node->world.advance(5 * kSecond);
    ASSERT_EQ(group(), target);
  }
  MonotonicTime now() { return node->host().router().now().monotonic; }
  GroupId group() { return node->host().router().table()->find(kTopic)->shards.at(0); }

  testing::Cell cell = cell_in_memory();
  std::unique_ptr<testing::SimNode> node;
  std::unique_ptr<MemoryBroker> broker;
  std::unique_ptr<MemoryClient> client;
  std::unique_ptr<testing::ManualTier> tier;
};

TEST_F(KafkaTier, FetchIsEmptyWhileTheStoreIsSlow) {
  node->world.slow(Pool::kStore, kMinute);
  const MonotonicTime before = now();
  const auto slow = first_of(client->call(fetch_of({0})));
  EXPECT_EQ(slow.error, Code::kNone);
  EXPECT_EQ(slow.watermark, 4);
  EXPECT_TRUE(slow.records.buffers.empty());
  EXPECT_LT(now(), before + kSecond);
  node->world.slow(Pool::kStore, Duration::zero());
  EXPECT_FALSE(first_of(client->call(fetch_of({0}))).records.buffers.empty());
}

TEST_F(KafkaTier, FailureIsRetriableAndDelaysTheNextFetch) {
  tier->store->erase(testing::ManualTier::path_of(tier->bundles[1].object()));
  const MonotonicTime before = now();
  for (int i = 0; i < 11; ++i) {
    EXPECT_EQ(first_of(client->call(fetch_of({2}))).error, Code::kNotLeaderOrFollower);
  }
  EXPECT_GE(now(), before + kSecond);
}

TEST_F(KafkaTier, OlderSectionDelaysAFetchOnlyBriefly) {
  move_shard();
  node->world.slow(Pool::kStore, kMinute);
  const MonotonicTime before = now();
  EXPECT_EQ(first_of(client->call(fetch_of({0}))).error, Code::kNotLeaderOrFollower);
  EXPECT_LT(now(), before + 2 * kSecond);
  node->world.slow(Pool::kStore, Duration::zero());
  EXPECT_FALSE(first_of(client->call(fetch_of({0}))).records.buffers.empty());
}

// All four records are offloaded, and their loss is accepted.
class KafkaTierLoss : public KafkaTier {
 protected:
  void offload() override {
    for (auto& bundle : tier->bundles) {
      bundle.clear_object();
      bundle.clear_sidecar();
      bundle.mutable_shards(0)->set_lost(2);
    }
    tier->offload(4);
  }
  void expect_only_the_next_record() {
    const auto empty = first_of(client->call(fetch_of({1})));
    EXPECT_EQ(empty.error, Code::kNone);
    EXPECT_TRUE(empty.records.buffers.empty());
    client->call(produce_of(testing::make_batch(1, std::nullopt)));
    const auto next = first_of(client->call(fetch_of({1})));
    EXPECT_EQ(next.error, Code::kNone);
    EXPECT_EQ(next.records.buffers.size(), 1U);
  }
};

TEST_F(KafkaTierLoss, FetchSkipsIt) { expect_only_the_next_record(); }

TEST_F(KafkaTierLoss, FetchSkipsItInAnOlderSection) {
  move_shard();
  expect_only_the_next_record();
}

}  // namespace
}  // namespace lignum::server::kafka::tier_test
