// Tests groups of three voters on simulated nodes: leadership, acknowledgments and replica
// contents.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/replica/leadership.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::cluster_test {
namespace {

using testing::append_request;
using testing::ClusterTest;
using testing::code_of;
using testing::create_request;
using testing::kData;
using testing::kElection;
using testing::make_batch;
using testing::Pending;
using testing::read_request;

TEST_F(ClusterTest, OneLeaderIsElectedInEveryGroup) {
  ASSERT_TRUE(cluster.start_all());
  ASSERT_TRUE(elect());
  for (const GroupId group : {kMetaGroup, kData}) {
    int leaders = 0;
    for (std::size_t i = 0; i < 3; ++i) {
      leaders += cluster.status_of(i, group).role == raft::Role::kLeader ? 1 : 0;
    }
    EXPECT_EQ(leaders, 1);
  }
}

// As when many groups, or nodes, start at one moment.
TEST_F(ClusterTest, NodesWithSameSeedStillElectLeader) {
  cluster.seed_alike();
  ASSERT_TRUE(cluster.start_all());
  cluster.advance(4 * kElection);
  EXPECT_TRUE(cluster.leader(kMetaGroup).has_value());
  EXPECT_TRUE(cluster.leader(kData).has_value());
}

TEST_F(ClusterTest, IgnoresMessagesFromAnotherCluster) {
  cluster.on_deliver([](net::PeerMessage& message) {
    message.incarnation = GroupIncarnation(message.incarnation.value() + 1);
    return true;
  });
  ASSERT_TRUE(cluster.start_all());
  cluster.advance(20 * kElection);
  EXPECT_GT(cluster.delivered(), 0U);
  EXPECT_FALSE(cluster.leader(kData).has_value());
  cluster.on_deliver(nullptr);
  EXPECT_TRUE(elect());
}

TEST_F(ClusterTest, ReplicasHoldIdenticalRecords) {
  serve();
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(append(3));
  expect_same_bytes();
}

TEST_F(ClusterTest, CommitIndexIsPiggybackedOrSentPromptly) {
  ASSERT_TRUE(serve_and_settle());
  std::size_t without_entries = 0;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const auto* const entries = testing::raft_body<raft::AppendEntries>(message);
    if (message.group == kData && entries && entries->entries.empty()) ++without_entries;
    return true;
  });
  constexpr std::size_t kAppends = 20;
  for (std::size_t i = 0; i < kAppends; ++i) {
    const Pending pending = send_append(*cluster.leader(kData));
    cluster.advance(Duration(500));
    ASSERT_TRUE(pending->has_value());
  }
  EXPECT_LT(without_entries, kAppends);
  // Much less than the time to the next heartbeat.
  cluster.advance(5 * kMillisecond);
  EXPECT_TRUE(agree_on(kData));
  cluster.on_deliver(nullptr);
}

TEST_F(ClusterTest, WipedNodeDoesNotActAsItsFormerReplica) {
  serve();
  const std::size_t wiped = (*cluster.leader(kData) + 1) % 3;
  const ReplicaId was = cluster.cell(wiped).self;
  cluster.kill(wiped);
  cluster.cell(wiped).disk = std::make_shared<jepsen::SimDisk>();
  cluster.cell(wiped).store = std::make_shared<storage::MemoryStateStore>();
  cluster.cell(wiped).self.incarnation = NodeIncarnation(200);
  std::size_t asked = 0;
  std::size_t said = 0;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    asked += message.to() == was ? 1 : 0;
    said += message.from().node == was.node ? 1 : 0;
    return true;
  });
  ASSERT_TRUE(cluster.start(wiped));
  ASSERT_TRUE(append(1));
  // There is no leader now, so candidates request the wiped node's vote.
  cluster.kill(*cluster.leader(kData));
  cluster.advance(10 * kSecond);
  EXPECT_FALSE(cluster.leader(kData));
  EXPECT_GT(asked, 0U);
  EXPECT_EQ(said, 0U);
}

TEST_F(ClusterTest, FollowerRedirectsToLeader) {
  serve();
  const std::size_t leader = *cluster.leader(kData);
  const std::size_t follower = (leader + 1) % 3;
  const auto answer =
      cluster.call(follower, append_request(stream, 0), make_batch(1, std::nullopt));
  EXPECT_EQ(code_of(answer), Errc::kNotLeader);
  EXPECT_EQ(answer->response.failure().leader(), "sim:" + std::to_string(leader + 1));
}

TEST_F(ClusterTest, NothingIsAckedBeforeAMajorityHasFlushed) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t leader = *cluster.leader(kData);
  for (std::size_t i = 0; i < 3; ++i) cluster.node(i).world.hold_flushes(i != leader);
  const Pending pending = send_append(leader);
  cluster.advance(200 * kMillisecond);
  EXPECT_FALSE(pending->has_value());
  cluster.node((leader + 1) % 3).world.hold_flushes(false);
  cluster.advance(200 * kMillisecond);
  ASSERT_TRUE(pending->has_value());
  EXPECT_TRUE((*pending)->response.has_append());
}

TEST_F(ClusterTest, CommitDoesNotWaitForLeaderFlush) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t leader = *cluster.leader(kData);
  cluster.node(leader).world.hold_flushes(true);
  const Pending pending = send_append(leader);
  cluster.advance(200 * kMillisecond);
  // The two followers commit the entry, but the leader applies only locally durable entries.
  EXPECT_FALSE(pending->has_value());
  EXPECT_GT(cluster.status_of(leader, kData).commit, cluster.status_of(leader, kData).durable);
  cluster.node(leader).world.hold_flushes(false);
  cluster.advance(200 * kMillisecond);
  EXPECT_TRUE(pending->has_value() && (*pending)->response.has_append());
}

// A tail that read from a follower can be ahead of the leader's own disk.
TEST_F(ClusterTest, LeaderWithSlowDiskDoesNotRejectCommittedOffset) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t leader = *cluster.leader(kData);
  cluster.node(leader).world.hold_flushes(true);
  const Pending pending = send_append(leader);
  cluster.advance(200 * kMillisecond);
  const auto ahead = cluster.call((leader + 1) % 3, read_request(stream, 0, 0));
  ASSERT_TRUE(ahead && ahead->response.has_read()) << message_of(ahead);
  const std::uint64_t end = ahead->response.read().watermark();
  const auto shows = [&](const Pending& read) { return (*read)->response.has_read(); };
  const Pending there = cluster.node(leader).send(read_request(stream, 0, end), {});
  const Pending above = cluster.node(leader).send(read_request(stream, 0, end + 1), {});
  cluster.advance(100 * kMillisecond);
  EXPECT_FALSE(there->has_value() || above->has_value());
  cluster.node(leader).world.hold_flushes(false);
  cluster.advance(200 * kMillisecond);
  ASSERT_TRUE(there->has_value() && above->has_value());
  EXPECT_TRUE(shows(there)) << message_of(*there);
  EXPECT_EQ(code_of(*above), Errc::kOffsetOutOfRange);
}

TEST_F(ClusterTest, GroupSurvivesLeaderFailure) {
  serve();
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(append(2));
  const std::size_t first = *cluster.leader(kData);
  cluster.kill(first);
  ASSERT_TRUE(append(2));
  EXPECT_NE(*cluster.leader(kData), first);
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(append(2));
  expect_same_bytes();
  ASSERT_TRUE(cluster.start(first));
  expect_same_bytes();
}

TEST_F(ClusterTest, FullRestartLosesNothing) {
  serve();
  for (int i = 0; i < 10; ++i) ASSERT_TRUE(append(2));
  ASSERT_TRUE(settle());
  const auto before = bytes_of(0);
  for (std::size_t i = 0; i < 3; ++i) {
    if (i == 1) {
      cluster.kill(i);
    } else {
      ASSERT_TRUE(cluster.stop(i));
    }
  }
  ASSERT_TRUE(cluster.start_all());
  ASSERT_TRUE(elect());
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < 3; ++i) EXPECT_EQ(bytes_of(i), before);
  ASSERT_TRUE(append(1));
  expect_same_bytes();
}

TEST_F(ClusterTest, LaggingFollowerCatchesUpFromDisk) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t late = (*cluster.leader(kData) + 1) % 3;
  cluster.kill(late);
  // More than the replicas keep in memory.
  const std::size_t batch = 64 << 10;
  for (std::size_t sent = 0; sent < 2 * Replica::kRecentBytes; sent += batch) {
    ASSERT_TRUE(append(batch / 32));
  }
  ASSERT_TRUE(cluster.start(late));
  expect_same_bytes();
}

TEST_F(ClusterTest, UncommittedTailIsTruncated) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off(old);
  std::vector<Pending> lost;
  for (int i = 0; i < 5; ++i) {
    lost.push_back(send_append(old, 4));
  }
  cluster.node(old).world.run();
  EXPECT_GT(cluster.status_of(old, kData).durable, cluster.status_of(old, kData).commit);
  ASSERT_TRUE(cluster.wait([&] {
    const auto leader = cluster.leader(kData);
    return leader && *leader != old;
  }));
  for (std::size_t i = 0; i < lost.size(); ++i) ASSERT_TRUE(append(1));
  cluster.heal();
  expect_same_bytes();
  // The entries were overwritten, so the appends definitely failed.
  for (const Pending& pending : lost) {
    ASSERT_TRUE(pending->has_value());
    EXPECT_EQ(code_of(*pending), Errc::kNotLeader);
  }
}

// The others may have deleted the key, and then compacted its tombstone away.
TEST_F(ClusterTest, PartitionedFollowerServesNoCompactedShard) {
  serve();
  wire::Request create = create_request("table");
  net::encode_config(net::ConfigChanges{{"cleanup.policy", "compact"}},
                     *create.mutable_create_stream()->mutable_config());
  const std::uint64_t table = cluster.make_stream(create, kData).value_or(0);
  ASSERT_TRUE(settle());
  const Bytes key = std::as_bytes(std::span("key"));
  const std::size_t leader = *cluster.leader(kData);
  cluster.call(leader, append_request(table, 0), testing::make_keyed_batch(key, key));
  ASSERT_TRUE(settle());
  const std::size_t follower = (leader + 1) % 3;
  const auto batches = [&](std::uint64_t of) {
    return cluster.call(follower, read_request(of, 0, 0))->response.read().batches_size();
  };
  EXPECT_EQ(batches(table), 1);
  cluster.cut_off(follower);
  cluster.advance(2 * kSecond);
  EXPECT_EQ(batches(table), 0);
  EXPECT_EQ(batches(stream), 1);
}

// The next backup begins after the cutoff, so no backup would contain such a record.
TEST_F(ClusterTest, NothingIsAppendedBeforeTheCutoffOfABackupRead) {
  serve();
  const std::size_t leader = *cluster.leader(kData);
  const std::int64_t cutoff = to_micros(cluster.node(leader).world.now.wall + 400 * kMillisecond);
  wire::Request request;
  request.mutable_read_group()->set_group(kData.value());
  request.mutable_read_group()->mutable_batches()->set_until_us(cutoff);
  ASSERT_EQ(message_of(cluster.call(leader, request)), "");
  const auto next = cluster.call(leader, append_request(stream, 0), make_batch(1, std::nullopt));
  EXPECT_GT(next->response.append().append_time_us(), cutoff);
}

TEST_F(ClusterTest, PartitionedLeaderFailsRequestForProducerId) {
  serve();
  const std::size_t leader = *cluster.leader(kMetaGroup);
  cluster.cut_off(leader);
  EXPECT_NE(code_of(cluster.call(leader, testing::init_producer_request())), Errc{});
  EXPECT_EQ(cluster.node(leader).host().pending_counts().at(kMetaGroup).producers_waiting, 0U);
}

TEST_F(ClusterTest, DeletingAStreamReleasesItsParkedReads) {
  serve();
  testing::SimNode& node = cluster.node(*cluster.leader(kData));
  wire::Request read = read_request(stream, 0, 1);
  read.mutable_read()->set_wait_ms(20'000);
  const auto delete_while_parked = [&](bool now) {
    const Pending waiting = node.send(read);
    cluster.run();
    ASSERT_EQ(node.host().pending_counts().at(kData).reads_parked, 1U);
    wire::Request remove;
    remove.mutable_delete_stream()->set_name("app");
    remove.mutable_delete_stream()->set_now(now);
    ASSERT_EQ(message_of(cluster.call(*cluster.leader(kMetaGroup), remove)), "");
    cluster.advance(2 * kSecond);
    EXPECT_TRUE(waiting->has_value());
    EXPECT_EQ(node.host().pending_counts().at(kData).reads_parked, 0U);
  };
  delete_while_parked(/*now=*/false);
  wire::Request undo;
  undo.mutable_undo_stream()->set_name("app");
  ASSERT_EQ(message_of(cluster.call(*cluster.leader(kMetaGroup), undo)), "");
  cluster.advance(kSecond);
  // Only a purge drops the shard.
  delete_while_parked(/*now=*/true);
}

TEST_F(ClusterTest, PartitionedLeaderRejectsLinearizableRead) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  wire::Request request = read_request(stream, 0, 0);
  request.mutable_read()->set_linearizable(true);
  for (std::size_t i = 0; i < 3; ++i) {
    const auto answer = cluster.call(i, request);
    EXPECT_TRUE(answer && answer->response.has_read()) << message_of(answer);
  }
  cluster.cut_off(old);
  request.set_deadline_ms(400);
  const auto refused = cluster.call(old, request);
  EXPECT_THAT(code_of(refused), ::testing::AnyOf(Errc::kTimeout, Errc::kNotLeader));
}

// The TimeoutNow message to the last voter is lost, as on a broken connection.
TEST_F(ClusterTest, GroupShrunkToOneVoterStaysAvailable) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t heir = (*cluster.leader(kData) + 1) % 3;
  int lost = 0;
  cluster.on_deliver([&lost](const net::PeerMessage& message) {
    const bool tells =
        message.group == kData && testing::raft_body<raft::TimeoutNow>(message) != nullptr;
    lost += tells ? 1 : 0;
    return !tells;
  });
  ASSERT_TRUE(leave_to(heir));
  EXPECT_TRUE(cluster.wait([&] { return cluster.leader(kData) == heir; }));
  EXPECT_GT(lost, 0);
  EXPECT_TRUE(append(1));
}

// The last voter has the single-voter configuration and a later append that the previous leader
// acknowledged, but does not know that either is committed.
TEST_F(ClusterTest, LastVoterDefersLinearizableReadUntilElected) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  const std::size_t heir = (old + 1) % 3;
  const auto before = bytes_of(heir);
  const Index joint = leading_replica().core().last().index.next();
  const Index append = joint + 2;
  bool held = true;
  bool has_it = false;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const auto* const sent = std::get_if<raft::Message>(&message.body);
    if (sent == nullptr || message.group != kData) return true;
    const auto* const reply = std::get_if<raft::AppendEntriesReply>(&sent->body);
    has_it = has_it ||
             (sent->from == cluster.cell(heir).self && reply != nullptr && reply->match >= append);
    if (sent->to != cluster.cell(heir).self) return true;
    const auto* const entries = std::get_if<raft::AppendEntries>(&sent->body);
    const bool early = held && entries != nullptr && !entries->entries.empty() &&
                       entries->entries.back().header.index > joint;
    return !has_it && !early;
  });
  ASSERT_TRUE(leave_to(heir));
  ASSERT_TRUE(cluster.wait([&] { return leading_replica().core().last().index > joint; }));
  const Pending appended = send_append(old, 9);
  cluster.node(old).world.run();
  held = false;
  ASSERT_TRUE(cluster.wait([&] { return appended->has_value(); }));
  ASSERT_TRUE((*appended)->response.has_append()) << message_of(*appended);
  wire::Request request = read_request(stream, 0, 0);
  request.mutable_read()->set_linearizable(true);
  std::optional<ServiceReply> answer;
  ASSERT_TRUE(cluster.wait([&] {
    answer = cluster.call(heir, request);
    return answer && answer->response.has_read();
  }));
  EXPECT_GT(testing::payload_bytes(*answer).size(), before.size());
}

TEST_F(ClusterTest, EveryNodeHasTheRoutingTable) {
  serve();
  ASSERT_TRUE(cluster.call(*cluster.leader(kMetaGroup), create_request("other")));
  cluster.advance(kSecond);
  for (std::size_t i = 0; i < 3; ++i) {
    wire::Request request;
    request.mutable_routing();
    const auto routing = cluster.call(i, request);
    ASSERT_TRUE(routing);
    EXPECT_EQ(routing->response.routing().groups(0).leader(),
              "sim:" + std::to_string(*cluster.leader(kData) + 1));
    wire::Request resolve;
    resolve.mutable_resolve()->add_names("other");
    EXPECT_EQ(cluster.call(i, resolve)->response.resolve().streams_size(), 1);
  }
}

// The transfer takes far less than an election timeout, and pending requests get replies.
TEST_F(ClusterTest, StoppingLeaderTransfersLeadership) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  std::vector<Pending> asked;
  for (int i = 0; i < 5; ++i) {
    asked.push_back(send_append(old, 4));
  }
  const auto stopped = cluster.node(old).begin_stop();
  constexpr int kMost = 100;
  int milliseconds = 0;
  for (; milliseconds < 5'000 && cluster.leader(kData) == old; ++milliseconds) {
    cluster.advance(kMillisecond);
  }
  EXPECT_LT(milliseconds, kMost);
  for (; milliseconds < 5'000 && !*stopped; ++milliseconds) cluster.advance(kMillisecond);
  EXPECT_TRUE(*stopped);
  EXPECT_LT(milliseconds, kMost);
  for (const Pending& pending : asked) {
    EXPECT_TRUE(pending->has_value() && (*pending)->response.has_append());
  }
  cluster.kill(old);
  ASSERT_TRUE(append(1));
  ASSERT_TRUE(cluster.start(old));
  expect_same_bytes();
}

// If the first transfer target does not respond, the leader tries the next.
TEST_F(ClusterTest, StoppingLeaderSkipsUnresponsiveTransferTarget) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off((old + 1) % 3);
  const auto stopped = cluster.node(old).begin_stop();
  ASSERT_TRUE(cluster.wait([&] { return *stopped; }));
  EXPECT_EQ(cluster.leader(kData), (old + 2) % 3);
}

// No transfer target is reachable, so the stop waits only briefly.
TEST_F(ClusterTest, IsolatedLeaderStopsWithoutTransfer) {
  serve();
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off(old);
  const auto stopped = cluster.node(old).begin_stop();
  cluster.advance(2 * Leadership::kHandOverTimeout);
  EXPECT_TRUE(*stopped);
}

// Invariant F1 of the contract: another node's clock may be correct.
TEST_F(ClusterTest, LeaderTransfersLeadershipAfterClockStep) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  // This also applies to a busy leader.
  const Pending busy = send_append(old);
  cluster.advance(Duration(1));
  const WallTime appended_at = leading_replica().last_append_time();
  cluster.node(old).world.now.wall += kHour;
  // The leader does not close time up to the new clock value either.
  Entry mark;
  mark.header.kind = EntryKind::kNoOp;
  EXPECT_FALSE(leading_replica().propose_at_least(appended_at + Duration(1), std::move(mark)));
  const auto refused = cluster.call(old, append_request(stream, 0), make_batch(1, std::nullopt));
  EXPECT_EQ(code_of(refused), Errc::kNotLeader) << message_of(refused);
  cluster.advance(kElection);
  ASSERT_NE(cluster.leader(kData), old);
  EXPECT_TRUE(busy->has_value() && (*busy)->response.has_append());
  ASSERT_TRUE(append(1));
  // No entry carries the stepped time.
  EXPECT_GT(leading_replica().last_append_time(), appended_at);
  EXPECT_LT(leading_replica().last_append_time(), appended_at + kMinute);
  expect_same_bytes();
}

// After a later ID block is allocated, shards that evicted IDs of that block would reject the rest
// of an earlier one. Here a leader learns of its block only after other leaders allocated theirs.
TEST_F(ClusterTest, ProducerIdsIncreaseAcrossLeaderChanges) {
  serve();
  const auto ask = [&](std::size_t node) -> std::int64_t {
    const auto answer = cluster.call(node, testing::init_producer_request());
    if (!answer || !answer->response.has_init_producer()) return 0;
    return answer->response.init_producer().producer_id();
  };
  const auto replace = [&](std::size_t leads) {
    return cluster.wait([&] {
      const auto next = cluster.leader(kMetaGroup);
      return next && *next != leads;
    });
  };
  ASSERT_TRUE(elect());
  const std::size_t first = *cluster.leader(kMetaGroup);
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    if (i != first) cluster.cut(i, first);
  }
  EXPECT_EQ(ask(first), 0);
  ASSERT_TRUE(replace(first));
  cluster.heal();
  std::int64_t last = 0;
  int again = 0;
  for (int round = 0; round < 12 && again < 2; ++round) {
    ASSERT_TRUE(elect());
    const std::size_t leads = *cluster.leader(kMetaGroup);
    again += leads == first ? 1 : 0;
    const std::int64_t id = ask(leads);
    EXPECT_GT(id, last);
    last = id;
    cluster.cut_off(leads);
    ASSERT_TRUE(replace(leads));
    cluster.heal();
  }
  EXPECT_EQ(again, 2);
}

}  // namespace
}  // namespace lignum::server::cluster_test
