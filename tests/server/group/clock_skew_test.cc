// Tests reads after clock errors, on one node and in a cluster.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::clock_skew_test {
namespace {

using testing::append_request;
using testing::ClusterTest;
using testing::code_of;
using testing::create_request;
using testing::kYear;
using testing::make_batch;
using testing::NodeTest;
using testing::read_request;

// The request that a merging reader sends to a shard with no pending records.
wire::Request close_request(std::uint64_t stream, std::uint32_t shard, WallTime target) {
  wire::Request request = read_request(stream, shard, 0);
  request.mutable_read()->set_wait_ms(1'000);
  request.mutable_read()->set_close_us(to_micros(target));
  return request;
}

class NodeClock : public NodeTest {
 protected:
  // A stream with a shard in each of the two groups.
  void make_stream() {
    for (int i = 0; stream == 0; ++i) {
      const auto made = create("s" + std::to_string(i));
      if (group_of(made, 0) != group_of(made, 1)) stream = made;
    }
  }
  std::uint64_t stream = 0;
};

TEST_F(NodeClock, FutureAppendTimeCanBeClosedInEveryGroup) {
  start();
  make_stream();
  node->world.now.wall += kHour;
  ASSERT_TRUE(append(stream, 0, 1)->response.has_append());
  node->world.now.wall -= kHour;
  const auto late = append(stream, 0, 1);
  const WallTime append_time = wall_time(late->response.append().append_time_us());
  ASSERT_GT(append_time, node->world.now.wall + kHour / 2);
  const auto closed = node->call(close_request(stream, 1, append_time));
  ASSERT_TRUE(closed && closed->response.has_read()) << closed->response.failure().message();
  EXPECT_GE(wall_time(closed->response.read().closed_time_us()), append_time);
}

TEST_F(NodeClock, RestartRecoversMaxAppendTime) {
  start();
  make_stream();
  node->world.now.wall += kYear;
  const auto ahead = append(stream, 0, 1);
  restart_after_kill();
  const WallTime append_time = wall_time(ahead->response.append().append_time_us());
  ASSERT_GT(append_time, node->world.now.wall + kYear / 2);
  const auto closed = node->call(close_request(stream, 1, append_time));
  ASSERT_TRUE(closed && closed->response.has_read()) << closed->response.failure().message();
}

TEST_F(NodeClock, ReaderCannotCloseTimeFarBeyondMaxAppendTime) {
  start();
  make_stream();
  const WallTime latest = wall_time(append(stream, 0, 1)->response.append().append_time_us());
  for (const Duration ahead : {kHour, kYear}) {
    const auto refused = node->call(close_request(stream, 1, latest + ahead));
    EXPECT_EQ(code_of(refused), Errc::kSkew);
  }
  // Repeated requests for the maximum lead do not accumulate.
  for (int i = 0; i < 100; ++i) {
    node->send(close_request(stream, 1, node->world.now.wall + 500 * kMillisecond));
    node->world.advance(kMillisecond);
  }
  const WallTime appended_at = wall_time(append(stream, 1, 1)->response.append().append_time_us());
  EXPECT_LE(appended_at, node->world.now.wall + 501 * kMillisecond);
}

class ClusterClock : public ClusterTest {
 protected:
  ClusterClock() {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).groups = 2;
  }
};

// One node leads a group with a clock that is a year ahead; a reader merges it with a group that
// another node leads.
TEST_F(ClusterClock, RemoteGroupClosesAppendTimeSeenOnOtherNode) {
  const GroupId ahead(1);
  const GroupId other(2);
  ASSERT_TRUE(cluster.start_all());
  cluster.node(0).world.now.wall += kYear;
  ASSERT_TRUE(cluster.make_leader(ahead, 0) && cluster.make_leader(other, 1));
  // Until both groups have a shard.
  std::map<GroupId, std::uint32_t> shards;
  for (int i = 0; shards.size() < 2; ++i) {
    const auto made = cluster.make_stream(create_request("s" + std::to_string(i)), ahead);
    ASSERT_TRUE(made.has_value());
    stream = *made;
    shards.clear();
    const auto table = cluster.node(*cluster.leader(kMetaGroup)).host().router().table();
    for (std::uint32_t shard = 0; shard < 2; ++shard) {
      shards[*table->group_of({.stream = StreamId(stream), .shard = ShardNumber(shard)})] = shard;
    }
  }
  std::optional<WallTime> append_time;
  ASSERT_TRUE(cluster.wait([&] {
    const auto answer =
        cluster.call(0, append_request(stream, shards.at(ahead)), make_batch(1, std::nullopt));
    if (answer && answer->response.has_append())
      append_time = wall_time(answer->response.append().append_time_us());
    return append_time.has_value();
  }));
  ASSERT_GT(*append_time, cluster.node(1).world.now.wall + kYear / 2);
  ASSERT_EQ(cluster.leader(other), 1U);
  const auto closed = cluster.call(1, close_request(stream, shards.at(other), *append_time));
  ASSERT_TRUE(closed && closed->response.has_read()) << message_of(closed);
  EXPECT_GE(wall_time(closed->response.read().closed_time_us()), *append_time);
}

// A read callback runs while the replica drains its Raft core, so the change is staged only after
// the proposal. If the change got the later append time, every follower would halt.
TEST_F(ClusterTest, MembershipChangeGetsAppendTimeBeforeNextProposal) {
  ASSERT_NO_FATAL_FAILURE(serve());
  ASSERT_TRUE(settle());
  const std::size_t leader = *cluster.leader(testing::kData);
  Replica& replica = leading_replica();
  std::optional<Result<LogId>> proposed;
  replica.confirm_read(cluster.node(leader).world.now.monotonic + kHour, [&](const auto&) {
    const raft::MemberChange change{.replica = cluster.cell((leader + 1) % 3).self,
                                    .role = raft::MemberRole::kLearner};
    EXPECT_TRUE(replica.change_membership({&change, 1}));
    Entry mark;
    mark.header.kind = EntryKind::kNoOp;
    proposed = replica.propose(std::move(mark));
  });
  ASSERT_TRUE(cluster.wait([&] { return proposed.has_value(); }));
  ASSERT_TRUE(*proposed);
  ASSERT_TRUE(append(1));
  expect_same_bytes();
}

}  // namespace
}  // namespace lignum::server::clock_skew_test
