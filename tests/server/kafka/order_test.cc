// Tests that a node stores a connection's batches in order while it is busy, opens a shard or moves
// one. It must not reject any, because a non-idempotent producer would retry it out of order.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "net/wire/server_session.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/group/data/data_group.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "tests/server/batches.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/kafka/wire.h"
#include "tests/server/sim_node.h"

namespace lignum::server::kafka::order_test {
namespace {

class KafkaOrder : public ::testing::Test {
 protected:
  static constexpr std::size_t kMemoryBytes = std::size_t{256} << 20;

  void SetUp() override {
    node.emplace(cell);
    ASSERT_TRUE(node->start());
    net::ServerSession::Options options;
    options.budgets.memory = net::Budget({.name = "memory", .units = kMemoryBytes});
    broker.emplace(*node, [this](Duration duration) { node->world.advance(duration); }, options);
    client = connect();
    ASSERT_EQ(client->call(creation_of(kTopic, 1)).topics.at(0).error, Code::kNone);
  }
  std::unique_ptr<MemoryClient> connect() { return std::make_unique<MemoryClient>(*broker); }
  // Returns a request with one record of about `bytes`.
  static Produce record_of(std::size_t bytes) {
    return produce_of(testing::make_batch(1, std::nullopt, std::string(bytes, 'x')));
  }
  void expect_stored_in_order(std::int64_t batches) {
    for (std::int64_t offset = 0; offset < batches; ++offset) {
      const auto stored = first_of(client->receive<Produce>());
      ASSERT_EQ(stored.error, Code::kNone) << offset;
      ASSERT_EQ(stored.base_offset, offset);
    }
  }
  std::int64_t end() {
    node->world.advance(kSecond);
    return first_of(connect()->call(offset_at(ListOffsets::kLatest))).offset;
  }
  std::uint64_t queued() {
    std::uint64_t appends = 0;
    for (const GroupId group : {GroupId(1), GroupId(2)}) {
      EXPECT_TRUE(node->host().router().on_group(
          group, [&appends](DataGroup& data) { appends += data.pending_counts().appends_queued; }));
    }
    node->world.run();
    return appends;
  }
  // Queues the node's internal requests, and their replies, in `steps`.
  void delay_inner_requests() {
    node->host().router().set_internal_client([this](net::Call call, Duration /*limit*/) {
      steps.emplace_back([this, call = std::move(call)] {
        dispatch(
            broker->context,
            {.request = call.request, .payload = call.payload, .caller = Caller::node()},
            [this, done = call.done](const ServiceReply& answer) {
              steps.emplace_back([done, response = answer.response] {
                done({.error = net::failure_of(response), .response = response, .payload = {}});
              });
            });
      });
    });
  }

  testing::Cell cell = cell_in_memory();
  std::deque<Task> steps;
  std::optional<testing::SimNode> node;
  std::optional<MemoryBroker> broker;
  std::unique_ptr<MemoryClient> client;
};

TEST_F(KafkaOrder, BatchesWaitWhileTooMuchIsUncommitted) {
  node->world.hold_flushes(true);
  // The small batches would fit where a large one does not.
  for (int i = 0; i < 60; ++i) client->send(record_of(i % 2 == 0 ? 1'000'000 : 10));
  EXPECT_GT(queued(), 20U);
  node->world.hold_flushes(false);
  expect_stored_in_order(60);
}

TEST_F(KafkaOrder, OffsetCommitsOvertakeQueuedBatches) {
  ASSERT_EQ(client->call(FindCoordinator{.group = kGroup}).error, Code::kNone);
  node->world.hold_flushes(true);
  for (int i = 0; i < 20; ++i) client->send(record_of(1'000'000));
  // With 16 names, some consumer groups share a Raft group with the partition.
  std::vector<std::unique_ptr<MemoryClient>> members;
  for (int i = 0; i < 16; ++i) {
    OffsetCommit commit = commit_of(5);
    commit.group = std::to_string(i);
    members.emplace_back(connect())->send(commit);
  }
  node->world.hold_flushes(false);
  for (const auto& member : members) {
    EXPECT_EQ(first_of(member->receive<OffsetCommit>()).error, Code::kNone);
  }
}

TEST_F(KafkaOrder, MemoryPressurePausesProducersWithoutDropping) {
  node->world.hold_flushes(true);
  std::vector<std::unique_ptr<MemoryClient>> producers;
  for (int i = 0; i < 8; ++i) {
    producers.push_back(connect());
    for (int batch = 0; batch < 12; ++batch) producers.back()->send(record_of(1'000'000));
  }
  EXPECT_LE(broker->held(), kMemoryBytes / 2);
  node->world.hold_flushes(false);
  // The producers share an account, so each must make progress to unblock the others.
  for (int round = 0; round < 12; ++round) {
    for (const auto& producer : producers) producer->run();
  }
  for (const auto& producer : producers) {
    std::int64_t last = -1;
    for (int batch = 0; batch < 12; ++batch) {
      const auto stored = first_of(producer->receive<Produce>());
      ASSERT_EQ(stored.error, Code::kNone);
      ASSERT_GT(stored.base_offset, std::exchange(last, stored.base_offset));
    }
  }
}

TEST_F(KafkaOrder, QueuedBatchesOfClosedConnectionsAreStoredButLimited) {
  node->world.hold_flushes(true);
  Produce unacknowledged = record_of(1'000'000);
  unacknowledged.acks = 0;
  for (int i = 0; i < 2; ++i) {
    const auto producer = connect();
    for (int batch = 0; batch < 20; ++batch) producer->send(unacknowledged);
  }
  node->world.advance(200 * kMillisecond);
  const std::uint64_t before = queued();
  EXPECT_GT(broker->held(), before * 3'000'000);
  client->send(produce_of(testing::make_batch(8, std::nullopt, std::string(1'000'000, 'x'))));
  EXPECT_EQ(queued(), before);
  node->world.hold_flushes(false);
  EXPECT_EQ(first_of(client->receive<Produce>()).base_offset, 40);
  EXPECT_EQ(broker->held(), 0U);
}

TEST_F(KafkaOrder, AnotherAccountDoesNotWaitForTheWholeQueue) {
  node->world.hold_flushes(true);
  for (int i = 0; i < 30; ++i) client->send(record_of(1'000'000));
  MemoryClient other(*broker, "other:1");
  other.send(record_of(10));
  node->world.hold_flushes(false);
  EXPECT_LT(first_of(other.receive<Produce>()).base_offset, 20);
  std::int64_t last = -1;
  for (int i = 0; i < 30; ++i) {
    const std::int64_t offset = first_of(client->receive<Produce>()).base_offset;
    ASSERT_GT(offset, std::exchange(last, offset));
  }
}

TEST_F(KafkaOrder, SlowSenderDoesNotDelayAnotherAccount) {
  MemoryClient slow(*broker, "other:1");
  slow.write(encoded(std::int32_t{100} << 20, 0) + std::string(1000, '\0'));
  EXPECT_GT(broker->held(), kMemoryBytes / 2);
  EXPECT_EQ(first_of(client->call(record_of(1'000'000))).error, Code::kNone);
}

TEST_F(KafkaOrder, QueuedBatchTimesOutAndIsNotStored) {
  node->world.hold_flushes(true);
  for (int i = 0; i < 14; ++i) client->send(record_of(1'000'000));
  const auto hasty = connect();
  Produce request = record_of(10);
  request.timeout_ms = 1000;
  EXPECT_EQ(first_of(hasty->call(request)).error, Code::kNotEnoughReplicas);
  node->world.hold_flushes(false);
  expect_stored_in_order(14);
  EXPECT_EQ(end(), 14);
}

TEST_F(KafkaOrder, MovedShardKeepsTheOrderAtEveryStep) {
  delay_inner_requests();
  const auto table = node->host().router().table();
  const GroupId target(3 - table->find(kTopic)->shards.at(0).value());
  wire::Request request;
  wire::MoveShardRequest& move = *request.mutable_shards()->mutable_move();
  move.set_stream(kTopic);
  move.set_group(target.value());
  node->send(request);
  std::int64_t batches = 0;
  for (; batches < 40; batches += 2) {
    node->world.hold_flushes(true);
    if (!steps.empty()) {
      Task step = std::move(steps.front());
      steps.pop_front();
      step();
    }
    node->world.run();
    client->send(record_of(10));
    node->world.hold_flushes(false);
    node->world.run();
    client->send(record_of(10));
    node->world.advance(100 * kMillisecond);
  }
  ASSERT_EQ(node->host().router().table()->find(kTopic)->shards.at(0), target);
  expect_stored_in_order(batches);
}

}  // namespace
}  // namespace lignum::server::kafka::order_test
