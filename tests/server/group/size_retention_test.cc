// Tests size-based retention, whose limit covers a stream with shards in several groups.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/host/group_files.h"
#include "server/group/size_retention_state.h"
#include "server/state/meta/stream_size_retention.h"
#include "server/state/shard/retention.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"

namespace lignum::server::size_retention_test {
namespace {

struct Batch {
  WallTime time;
  std::uint64_t bytes = 0;
};

constexpr StreamId kStream{7};

// One stream whose shards are led by several nodes. Each batch holds three records.
class Model {
 public:
  explicit Model(std::vector<std::vector<Batch>> shards, std::size_t nodes = 3)
      : shards_(std::move(shards)), starts_(shards_.size()), nodes_(nodes) {
    for (std::size_t i = 0; i < shards_.size(); ++i) leaders_.push_back(i % nodes);
  }

  // A second passes. One message in `lost` is lost; 0: none.
  void tick(std::uint64_t limit, std::uint64_t lost = 0) {
    now_ += kSecond;
    for (std::size_t i = 0; i < shards_.size(); ++i) retain(i, limit);
    for (std::size_t node = 0; node < nodes_.size(); ++node) {
      const auto news = nodes_.at(node).take_updates(now_);
      if (!lose(lost)) limits_.observe(id_of(node), news, now_);
    }
    const auto orders = limits_.decide([&](StreamId) { return std::optional(limit); }, now_);
    for (const auto& [node, streams] : orders) {
      if (!lose(lost)) nodes_.at(node.node.value()).apply_decisions(streams, now_);
    }
  }
  void settle(std::uint64_t limit) {
    for (int i = 0; i < 60; ++i) tick(limit);
  }
  // Another node leads the shard; the one before reports it for another second.
  void move(std::size_t shard, std::size_t node) { leaders_.at(shard) = node; }
  // Simulates a change of the metadata leader.
  void forget() {
    limits_.clear();
    for (SizeRetentionState& node : nodes_) node.resend_all();
  }
  void append(std::size_t shard, Batch batch) { shards_.at(shard).push_back(batch); }

  [[nodiscard]] std::uint64_t bytes(std::size_t number) const {
    std::uint64_t bytes = 0;
    for (std::size_t i = starts_.at(number); i < shards_.at(number).size(); ++i) {
      bytes += shards_.at(number).at(i).bytes;
    }
    return bytes;
  }
  [[nodiscard]] std::uint64_t bytes() const {
    std::uint64_t sum = 0;
    for (std::size_t i = 0; i < shards_.size(); ++i) sum += bytes(i);
    return sum;
  }
  [[nodiscard]] std::size_t shards() const { return shards_.size(); }
  [[nodiscard]] std::size_t nodes() const { return nodes_.size(); }
  [[nodiscard]] bool deleted_any() const {
    return std::ranges::any_of(starts_, [](std::size_t start) { return start > 0; });
  }

 private:
  static ReplicaId id_of(std::size_t node) {
    return {.node = NodeId(static_cast<std::uint32_t>(node)), .incarnation = NodeIncarnation(1)};
  }
  bool lose(std::uint64_t lost) { return lost > 0 && random_.chance(1, lost); }

  // What the leader of a group does each second for a shard
  // (server/group/data/retention/retention_manager.cc).
  void retain(std::size_t number, std::uint64_t limit) {
    const ShardKey key{.stream = kStream, .shard = ShardNumber(std::uint32_t(number))};
    for (std::size_t node = 0; node < nodes_.size(); ++node) {
      if (node != leaders_.at(number)) nodes_.at(node).forget(key);
    }
    SizeRetentionState& sizes = nodes_.at(leaders_.at(number));
    const std::vector<Batch>& batches = shards_.at(number);
    std::size_t& start = starts_.at(number);
    const WallTime cut = sizes.cut(key, limit);
    while (start < batches.size() && batches.at(start).time <= cut) ++start;
    const SizeView view{.start = Offset(start * 3),
                        .next = Offset(batches.size() * 3),
                        .bytes_below = [&](Offset offset) -> std::optional<std::uint64_t> {
                          std::uint64_t bytes = 0;
                          for (std::size_t i = start; (i + 1) * 3 <= offset.value(); ++i) {
                            bytes += batches.at(i).bytes;
                          }
                          return bytes;
                        },
                        .time_at = [&](Offset offset) -> std::optional<WallTime> {
                          return batches.at(offset.value() / 3).time;
                        }};
    sizes.report({.key = key, .cut = cut, .size = measure_shard(sizes.retained(key, limit), view)},
                 limit, now_);
  }

  std::vector<std::vector<Batch>> shards_;
  std::vector<std::size_t> starts_;
  std::vector<SizeRetentionState> nodes_;
  std::vector<std::size_t> leaders_;
  StreamSizeRetention limits_;
  Random random_{3, "lost"};
  MonotonicTime now_{kSecond};
};

std::vector<Batch> run_of(std::int64_t first_us, std::size_t count, std::int64_t step_us = 1) {
  std::vector<Batch> batches;
  for (std::size_t i = 0; i < count; ++i) {
    batches.push_back(
        {.time = wall_time(first_us + static_cast<std::int64_t>(i) * step_us), .bytes = 10});
  }
  return batches;
}

TEST(StreamSize, OneShardMayUseEntireLimit) {
  Model model({{}, run_of(1, 50), {}, {}});
  model.settle(500);
  EXPECT_EQ(model.bytes(1), 500U);
  model.settle(200);
  EXPECT_EQ(model.bytes(1), 200U);
}

TEST(StreamSize, EvenlySpreadRecordsStayEvenlySpread) {
  Model model({run_of(1, 100, 4), run_of(2, 100, 4), run_of(3, 100, 4), run_of(4, 100, 4)});
  model.settle(400);
  EXPECT_EQ(model.bytes(), 400U);
  for (std::size_t i = 0; i < 4; ++i) EXPECT_NEAR(double(model.bytes(i)), 100, 30) << i;
}

// As when a producer without keys was started again, and got another shard.
TEST(StreamSize, DeletesOldestRecordsAcrossShardsFirst) {
  Model model({run_of(1, 60), run_of(1000, 80)});
  model.settle(1000);
  EXPECT_EQ(model.bytes(0), 200U);
  EXPECT_EQ(model.bytes(1), 800U);
}

// Messages are lost, shard and metadata leaders change, and records arrive.
TEST(StreamSize, DeletesNoMoreThanNecessary) {
  Random random(5, "sizes");
  for (int round = 0; round < 60; ++round) {
    SCOPED_TRACE(round);
    const std::uint64_t largest = random.chance(1, 4) ? 10'000 : 150;
    Model model(std::vector<std::vector<Batch>>(1 + random.below(6)), 1 + random.below(5));
    const std::size_t shards = model.shards();
    std::int64_t time_us = 1;
    const auto append = [&] {
      const std::uint64_t most = random.chance(1, 9) ? largest : 100;
      model.append(random.below(shards),
                   {.time = wall_time(time_us++), .bytes = 61 + random.below(most - 60)});
    };
    for (std::uint64_t i = random.below(200); i > 0; --i) append();
    const std::uint64_t limit = random.below(model.bytes() + 100);
    for (int second = 0; second < 60; ++second) {
      for (std::uint64_t i = random.below(4); i > 0; --i) append();
      if (random.chance(1, 9)) model.move(random.below(shards), random.below(model.nodes()));
      if (random.chance(1, 15)) model.forget();
      model.tick(limit, 4);
      ASSERT_TRUE(!model.deleted_any() || model.bytes() + largest > limit);
    }
    model.settle(limit);
    EXPECT_LE(model.bytes(), limit);
    EXPECT_TRUE(!model.deleted_any() || model.bytes() + largest > limit);
  }
}

constexpr ReplicaId kOne{.node = NodeId(1), .incarnation = NodeIncarnation(1)};

net::SizeReport::Shard shard_of(std::uint32_t number, std::uint64_t bytes, net::SizeBucket oldest) {
  return {.key = {.stream = kStream, .shard = ShardNumber(number)},
          .size = {.bytes = bytes, .oldest = {oldest}}};
}

// The records of a shard whose leader stopped reporting do not count.
TEST(StreamSize, UnreportedShardDoesNotCountTowardLimit) {
  StreamSizeRetention limits;
  const auto limit = [](StreamId) { return std::optional<std::uint64_t>(100); };
  const net::SizeBucket all{.last = wall_time(5), .bytes = 90, .one_batch = true};
  limits.observe(kOne, std::vector{shard_of(0, 90, all), shard_of(1, 90, all)}, MonotonicTime());
  EXPECT_EQ(limits.decide(limit, MonotonicTime()).size(), 1U);
  limits.observe(kOne, std::vector{shard_of(1, 90, all)},
                 MonotonicTime(StreamSizeRetention::kSilent));
  EXPECT_TRUE(
      limits.decide(limit, MonotonicTime(StreamSizeRetention::kSilent) + Duration(1)).empty());
}

// Shard 0 may have deleted its records already, though its report is late. If older ones of shard 1
// took their place, both would be gone.
TEST(StreamSize, DecisionIsKeptUntilApplied) {
  StreamSizeRetention limits;
  const auto cuts = [&] {
    const auto limit = [](StreamId) { return std::optional<std::uint64_t>(100); };
    const StreamSizeRetention::Decisions orders = limits.decide(limit, MonotonicTime());
    return orders.empty() ? std::vector<net::ShardCut>() : orders.at(kOne).at(0).cuts;
  };
  limits.observe(kOne,
                 std::vector{shard_of(0, 75, {.last = wall_time(50), .bytes = 40}),
                             shard_of(1, 75, {.last = wall_time(90), .bytes = 60})},
                 MonotonicTime());
  const std::vector<net::ShardCut> first{{.shard = ShardNumber(0), .up_to = wall_time(50)}};
  EXPECT_EQ(cuts(), first);
  limits.observe(kOne, std::vector{shard_of(1, 75, {.last = wall_time(30), .bytes = 45})},
                 MonotonicTime());
  EXPECT_EQ(cuts(), first);
  net::SizeReport::Shard done = shard_of(0, 35, {.last = wall_time(60), .bytes = 5});
  done.cut = wall_time(50);
  limits.observe(kOne, std::vector{done}, MonotonicTime());
  EXPECT_TRUE(cuts().empty());
}

// The newer section counts its records as deleted, but may delete them only after the older ones.
TEST(StreamSize, TrimsOlderSectionThatReportsLate) {
  StreamSizeRetention limits;
  const auto limit = [](StreamId) { return std::optional<std::uint64_t>(100); };
  net::SizeReport::Shard newer = shard_of(10'000, 80, {.last = wall_time(90), .bytes = 80});
  newer.cut = wall_time(50);
  net::SizeReport::Shard older = shard_of(0, 5, {.last = wall_time(10), .bytes = 5});
  limits.observe(kOne,
                 std::vector{newer, older, shard_of(1, 5, {.last = wall_time(10), .bytes = 5})},
                 MonotonicTime());
  const std::vector<net::ShardCut> wanted{{.shard = ShardNumber(0), .up_to = wall_time(50)}};
  EXPECT_EQ(limits.decide(limit, MonotonicTime()).at(kOne).at(0).cuts, wanted);
  older.cut = wall_time(50);
  older.size = {};
  limits.observe(kOne, std::vector{older}, MonotonicTime());
  EXPECT_TRUE(limits.decide(limit, MonotonicTime()).empty());
}

TEST(StreamSize, UnknownLogSizeDeletesNothing) {
  const SizeView view{.start = Offset(0),
                      .next = Offset(9),
                      .bytes_below = [](Offset) { return std::nullopt; },
                      .time_at = [](Offset) { return wall_time(1); }};
  EXPECT_TRUE(measure_shard(0, view).oldest.empty());
}

TEST(StreamSize, NodeRetainsUpToLimitInOneShard) {
  constexpr std::int64_t kLimit = 200'000;
  const SegmentStoreOptions options{.segment_bytes_min = std::size_t{64} << 10,
                                    .segment_bytes_max = std::size_t{64} << 10};
  testing::Cell cell;
  cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
  testing::SimNode node(cell);
  ASSERT_TRUE(node.start()) << node.error;
  wire::Request create = testing::create_request("app", 4);
  create.mutable_create_stream()->set_retention_bytes(kLimit);
  const auto stream = node.call(create)->response.create_stream().stream().id();
  for (int i = 0; i < 64; ++i) {
    const auto pending = node.send(testing::append_request(stream, 2),
                                   testing::make_batch(1, {}, std::string(8000, 'x')));
    node.world.advance(20 * kMillisecond);
    ASSERT_TRUE(*pending && (*pending)->response.has_append());
  }
  node.world.advance(10 * kSecond);
  const auto answer = node.call(testing::describe_request("app"));
  const auto bytes =
      static_cast<std::int64_t>(answer->response.describe_stream().shards(2).bytes());
  EXPECT_LE(bytes, kLimit);
  EXPECT_GT(bytes, kLimit - 9000);
}

TEST(StreamSize, LimitPerShardWaitsForPlannedShards) {
  testing::Cell cell;
  cell.logs = {.make = make_segmented_log({}), .open = open_segmented_log({})};
  testing::SimNode node(cell);
  ASSERT_TRUE(node.start()) << node.error;
  wire::Request request = testing::create_request("app", 1);
  const std::uint64_t stream = node.call(request)->response.create_stream().stream().id();
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(node.call(testing::append_request(stream, 0),
                          testing::make_batch(1, {}, std::string(1000, 'x'))));
  }
  request.mutable_change_stream()->set_name("app");
  request.mutable_change_stream()->set_shards(8);
  auto& limit = *request.mutable_change_stream()->add_config();
  limit.set_name("retention.bytes");
  limit.set_value("5000");
  // The node has no internal client, so the growth never ends.
  const auto pending = node.send(request);
  node.world.advance(30 * kSecond);
  ASSERT_EQ(node.host().router().table()->find("app")->retention_bytes, 5000);
  EXPECT_TRUE(node.call(testing::read_request(stream, 0, 0))->response.has_read());
}

}  // namespace
}  // namespace lignum::server::size_retention_test
