// Tests that disk space is reclaimed after trims and deletions, also across restarts.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_files.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"

namespace lignum::server::space_reclamation_test {
namespace {

using testing::append_request;
using testing::create_request;
using testing::make_batch;
using testing::read_request;

constexpr std::size_t kSmallSegment = std::size_t{64} << 10;

class SpaceTest : public testing::SingleNodeTest {
 protected:
  SpaceTest() {
    const SegmentStoreOptions options{.segment_bytes_min = kSmallSegment,
                                      .segment_bytes_max = kSmallSegment};
    cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
    cell.groups = 1;
  }
  std::uint64_t create(const std::string& name, std::int64_t retention_bytes = -1) {
    wire::Request request = create_request(name, 1);
    if (retention_bytes > 0) request.mutable_create_stream()->set_retention_bytes(retention_bytes);
    return create_stream(request);
  }
  void fill(std::uint64_t stream) {
    for (int i = 0; i < 64; ++i) {
      const auto pending =
          node->send(append_request(stream, 0), make_batch(1, {}, std::string(8000, 'x')));
      node->world.advance(20 * kMillisecond);
      ASSERT_TRUE(*pending && (*pending)->response.has_append());
    }
  }
  void remove(const std::string& name) {
    EXPECT_TRUE(node->call(testing::delete_now_request(name))->response.has_delete_stream());
  }
};

TEST_F(SpaceTest, ReclaimsTrimmedRecords) {
  start();
  const auto stream = create("app");
  fill(stream);
  const auto full = log_bytes();
  EXPECT_GE(full, 8 * kSmallSegment);
  EXPECT_EQ(node->call(testing::trim_request(stream, 0, 60))->response.trim().start_offset(), 60U);
  node->world.advance(30 * kSecond);
  EXPECT_LE(log_bytes(), 3 * kSmallSegment);
  EXPECT_EQ(node->call(read_request(stream, 0, 60))->response.read().next_offset(), 64U);
}

TEST_F(SpaceTest, ReclaimsDeletedStreamAfterRestart) {
  start();
  const auto stream = create("app");
  fill(stream);
  remove("app");
  // The checkpoint holds the deletion, but the space is not reclaimed yet.
  restart();
  EXPECT_GE(log_bytes(), 8 * kSmallSegment);
  node->world.advance(30 * kSecond);
  EXPECT_LE(log_bytes(), 3 * kSmallSegment);
}

// The metadata lists streams whose shards were dropped, as after a lost quorum of group 0.
TEST_F(SpaceTest, FirstLevelReopensOnlyShardWithoutRecordsAndKeepsItsNewOnes) {
  cell.feature_level = kFirstFeatureLevel;
  start();
  const auto unpurged = create("unpurged");
  const auto stream = create("app");
  ASSERT_TRUE(
      node->call(append_request(unpurged, 0), make_batch(1, {}, "x"))->response.has_append());
  const ShardKey old{.stream = StreamId(unpurged), .shard = ShardNumber(0)};
  const ShardKey key{.stream = StreamId(stream), .shard = ShardNumber(0)};
  const auto on_group = [this](const auto& visit) {
    EXPECT_TRUE(node->host().router().on_group(GroupId(1), visit));
    node->world.run();
  };
  on_group([&](DataGroup& group) {
    net::RoutingTable without_streams;
    without_streams.set_next_stream(StreamId(stream + 1));
    group.reconcile({}, without_streams, MonotonicTime::max(), [](const auto& /*done*/) {});
  });
  on_group([&](DataGroup& group) {
    group.open_shards({{.key = old}, {.key = key}}, MonotonicTime::max(),
                      [](const auto& done) { EXPECT_TRUE(done); });
  });
  on_group([&](DataGroup& group) { EXPECT_FALSE(group.store().status(old).has_value()); });
  fill(stream);
  on_group([](const DataGroup& group) { EXPECT_GE(group.status().usage.live_bytes, 64U * 8000); });
}

// Dropping a shard may be what frees the space.
TEST_F(SpaceTest, DropsShardEvenIfOpeningOthersLacksSpace) {
  start();
  const auto stream = create("app");
  cell.disk->set_capacity(cell.disk->used_bytes());
  std::optional<Errc> refused;
  for (int i = 0; i < 200 && refused != Errc::kNoSpace; ++i) {
    const auto pending =
        node->send(append_request(stream, 0), make_batch(1, {}, std::string(8000, 'x')));
    node->world.advance(kSecond);
    refused = testing::code_of(*pending);
  }
  ASSERT_EQ(refused, Errc::kNoSpace);
  const ShardKey dropped{.stream = StreamId(stream), .shard = ShardNumber(0)};
  std::vector<ShardSettings> wanted;
  for (std::uint32_t i = 0; i < 1000; ++i) {
    wanted.push_back({.key = {.stream = StreamId(stream + 1), .shard = ShardNumber(i)}});
  }
  std::optional<Errc> outcome;
  const auto sent = node->host().router().on_group(GroupId(1), [&](DataGroup& group) {
    EXPECT_TRUE(group.store().status(dropped).has_value());
    net::RoutingTable without_streams;
    without_streams.set_next_stream(StreamId(stream + 1));
    group.reconcile(wanted, without_streams, MonotonicTime::max(), [&outcome](const auto& done) {
      outcome = done ? Errc{} : done.error().error.code();
    });
  });
  ASSERT_TRUE(sent);
  node->world.advance(kSecond);
  EXPECT_EQ(outcome, Errc::kNoSpace);
  const auto look = node->host().router().on_group(GroupId(1), [&](DataGroup& group) {
    EXPECT_FALSE(group.store().status(dropped).has_value());
  });
  ASSERT_TRUE(look);
  node->world.run();
}

TEST_F(SpaceTest, ReclaimsRecordsBeyondSizeLimit) {
  start();
  const auto stream = create("app", 100'000);
  fill(stream);
  node->world.advance(30 * kSecond);
  EXPECT_LE(log_bytes(), 5 * kSmallSegment);
  const auto read = node->call(read_request(stream, 0, 63));
  EXPECT_EQ(read->response.read().batches_size(), 1);
  EXPECT_GT(read->response.read().start_offset(), 40U);
}

}  // namespace
}  // namespace lignum::server::space_reclamation_test
