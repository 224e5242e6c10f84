// Tests recovery of groups that permanently lost a majority of voters, including crashes during
// recovery and the return of lost nodes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/output.h"
#include "raft/quorum_loss_recovery.h"
#include "server/group/host/offline_quorum_recovery.h"
#include "server/group/host/quorum_recovery_report.h"
#include "server/replica/replica.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/group/lost_quorum_fixture.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::lost_quorum_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

// The third node misses all messages of one group while shard 0 moves, and is the only survivor.
class ForgottenMove : public ::testing::Test {
 protected:
  void play(bool old_group_forgets, bool metadata_forgets) {
    SimCluster& cluster = trial.cluster;
    for (std::size_t i = 0; i < 3; ++i) cluster.cell(i).groups = 2;
    ASSERT_TRUE(cluster.start_all());
    trial.stream = cluster.make_stream(create_request("app"), GroupId(2)).value_or(0);
    greet(cluster);
    const ShardKey key{.stream = StreamId(trial.stream), .shard = ShardNumber(0)};
    const GroupId from = cluster.node(0).host().router().table()->group_of(key).value_or(kData);
    const GroupId to(3 - from.value());
    clients.emplace(cluster);
    ASSERT_EQ(append(from, 3).append().base_offset(), 0U);
    advance(1);
    cluster.on_deliver(
        [=, forgets = old_group_forgets ? from : to](const net::PeerMessage& message) {
          const bool hidden =
              message.group == forgets || (metadata_forgets && message.group == kMetaGroup);
          return !hidden || (message.to().node != NodeId(3) && message.from().node != NodeId(3));
        });
    advance(5);
    ASSERT_EQ(append(from, 2).append().base_offset(), 3U);
    ASSERT_TRUE(call(kMetaGroup, move_request("app", 0, to)).shards().move().moved());
    ASSERT_EQ(append(to, 4).append().base_offset(), 5U);
    advance(1);
    trial.kill_all();
    ASSERT_TRUE(trial.recover_on(2, trial.facts_of({2})));
    ASSERT_TRUE(cluster.start(2));
    clients.emplace(cluster);
  }
  void advance(int seconds) {
    if (clients) clients->advance(seconds * kSecond);
  }
  wire::Response call(GroupId leader_of, wire::Request request, std::vector<std::byte> batch = {}) {
    if (!clients) return {};
    return clients
        ->call(trial.cluster.leader(leader_of).value_or(2), std::move(request), std::move(batch))
        .response;
  }
  wire::Response append(GroupId group, std::uint32_t records) {
    return call(group, append_request(trial.stream, 0), make_batch(records, std::nullopt));
  }
  wire::Response read(std::uint64_t from) {
    return call(kData, read_request(trial.stream, 0, from));
  }

  LostQuorum trial{3};
  std::optional<InternalClients> clients;
};

TEST_F(ForgottenMove, GroupThatLostItsSealRejectsAppends) {
  ASSERT_NO_FATAL_FAILURE(play(true, true));
  // The metadata group has not yet rediscovered the new section.
  EXPECT_THAT(append(kData, 1).failure().message(), HasSubstr("was recovered"));
  advance(15);
  EXPECT_EQ(append(kData, 1).append().base_offset(), 9U);
  EXPECT_EQ(read(0).read().next_offset(), 3U);
  EXPECT_THAT(read(3).failure().message(), HasSubstr("offsets 3 to 4 were lost"));
  EXPECT_EQ(read(3).failure().readable_offset(), 5U);
  EXPECT_EQ(read(5).read().next_offset(), 10U);
}

TEST_F(ForgottenMove, ATimeAmongLostRecordsFindsTheStartOfTheGap) {
  ASSERT_NO_FATAL_FAILURE(play(true, false));
  advance(15);
  const auto offset_at = [this](WallTime time) {
    wire::Request request = offsets_request(trial.stream);
    request.mutable_offsets()->set_at_us(to_micros(time));
    return call(kData, request).offsets().offset();
  };
  const WallTime before_gap = wall_time(read(0).read().batches(0).append_time_us());
  const WallTime after_gap = wall_time(read(5).read().batches(0).append_time_us());
  EXPECT_EQ(offset_at(before_gap), 0U);
  EXPECT_EQ(offset_at(before_gap + Duration(1)), 3U);
  EXPECT_THAT(read(3).failure().message(), HasSubstr("offsets 3 to 4 were lost"));
  EXPECT_EQ(offset_at(after_gap), 5U);
}

TEST_F(ForgottenMove, GroupThatLostItsSectionReopensIt) {
  ASSERT_NO_FATAL_FAILURE(play(false, false));
  advance(15);
  EXPECT_EQ(append(kData, 1).append().base_offset(), 5U);
  EXPECT_EQ(read(0).read().next_offset(), 5U);
}

TEST(LostQuorum, UndoneDeletionClosesOnlyTheShardsThatWereDropped) {
  LostQuorum trial(3);
  SimCluster& cluster = trial.cluster;
  for (std::size_t i = 0; i < 3; ++i) cluster.cell(i).groups = 2;
  ASSERT_TRUE(cluster.start_all());
  const std::uint64_t stream =
      cluster.make_stream(create_request("app", 2), GroupId(2)).value_or(0);
  cluster.advance(kSecond);
  const auto dropping = cluster.node(0).host().router().table()->group_of(
      {.stream = StreamId(stream), .shard = ShardNumber(0)});
  // The survivor learns only that shard 0 was dropped. No records in its log tell of that shard.
  cluster.on_deliver([](const net::PeerMessage& message) {
    return message.from().node != NodeId(3) && message.to().node != NodeId(3);
  });
  cluster.advance(5 * kSecond);
  const wire::Request remove = delete_now_request("app");
  ASSERT_TRUE(cluster.call(cluster.leader(kMetaGroup).value_or(0), remove));
  cluster.advance(2 * kSecond);
  cluster.on_deliver(
      [dropping](const net::PeerMessage& message) { return message.group == dropping; });
  cluster.advance(5 * kSecond);
  trial.kill_all();
  ASSERT_TRUE(trial.recover_on(2, trial.facts_of({2})));
  ASSERT_TRUE(cluster.start(2));
  InternalClients clients(cluster);
  clients.advance(15 * kSecond);
  const auto append = [&](std::uint32_t shard) {
    return clients.call(2, append_request(stream, shard), make_batch(1, std::nullopt)).response;
  };
  EXPECT_THAT(append(0).failure().message(), HasSubstr("delete it again"));
  EXPECT_TRUE(append(1).has_append());
  EXPECT_EQ(clients.call(2, read_request(stream, 1, 0)).response.read().next_offset(), 1U);
  EXPECT_TRUE(clients.call(2, remove).response.has_delete_stream());
}

TEST_F(ReopenedShard, IsRefusedOnlyByTheReplicaThatHasItsOldRecords) {
  wire::Request read = read_request(trial.stream, 0, 0);
  read.mutable_read()->set_bytes_max(1);
  EXPECT_EQ(call(kPurged, read).read().next_offset(), 5);
  expect_refused(call(kUnpurged, read));
  cluster.kill(kUnpurged);
  ASSERT_TRUE(cluster.start(kUnpurged));
  cluster.advance(5 * kSecond);
  expect_refused(call(kUnpurged, read));
  EXPECT_TRUE(append_to_other());
  EXPECT_TRUE(call(kUnpurged, read_request(other, 0, 0)).has_read());
}

TEST_F(ReopenedShard, GetsNoAppendsFromALeaderThatHasItsOldRecords) {
  ASSERT_NO_FATAL_FAILURE(let_unpurged_lead());
  EXPECT_FALSE(trial.append(1));
  EXPECT_TRUE(append_to_other());
  EXPECT_TRUE(remove());
}

TEST_F(ReopenedShard, IsNotBackedUpWithItsOldRecords) {
  EXPECT_TRUE(back_up(kPurged).has_read_group());
  expect_refused(back_up(kUnpurged));
  ASSERT_TRUE(remove());
  cluster.advance(5 * kSecond);
  EXPECT_TRUE(back_up(kUnpurged).has_read_group());
}

TEST_F(ReopenedShard, IsNotSearchedWithItsOldRecords) {
  wire::Request request;
  wire::BulkRequest& bulk = *request.mutable_bulk();
  bulk.set_group(kData.value());
  bulk.set_bytes_max(1 << 20);
  bulk.mutable_read()->set_bytes_max(1 << 20);
  bulk.mutable_read()->set_query("record");
  for (const std::uint64_t stream : {trial.stream, other}) bulk.add_shards()->set_stream(stream);
  const auto outcomes = [&](std::size_t node) {
    const wire::Response response = call(node, request);
    std::vector<wire::BulkResult::OutcomeCase> found;
    for (const auto& result : response.bulk().results()) found.push_back(result.outcome_case());
    return found;
  };
  EXPECT_THAT(outcomes(kPurged), ElementsAre(wire::BulkResult::kRead, wire::BulkResult::kRead));
  EXPECT_THAT(outcomes(kUnpurged),
              ElementsAre(wire::BulkResult::OUTCOME_NOT_SET, wire::BulkResult::kRead));
  // The client asks for a declined shard separately.
  wire::Request alone = read_request(trial.stream, 0, 0);
  alone.mutable_read()->set_query("record");
  expect_refused(call(kUnpurged, alone));
}

TEST_F(ReopenedShard, IsNotDescribedAsHealthy) {
  const wire::Request request = describe_request("app");
  EXPECT_THAT(call(kPurged, request).SerializeAsString(), Not(HasSubstr("delete it again")));
  ASSERT_NO_FATAL_FAILURE(let_unpurged_lead());
  EXPECT_THAT(call(kUnpurged, request).SerializeAsString(), HasSubstr("delete it again"));
}

TEST_F(ReopenedShard, IsNotTrimmedByAge) {
  ASSERT_NO_FATAL_FAILURE(let_unpurged_lead());
  wire::ChangeStreamRequest settings;
  settings.set_retention_ms(1000);
  ASSERT_TRUE(change("app", settings) && change("other", settings));
  cluster.advance(2 * kMinute);
  EXPECT_GT(start_of(other, 0), 0U);
  EXPECT_EQ(start_of(trial.stream, 0), 0U);
}

// Its size includes deleted records, for which the stream's other shards must not lose theirs.
TEST_F(ReopenedShard, DoesNotCountTowardTheSizeLimit) {
  for (const std::uint64_t stream : {trial.stream, other}) {
    ASSERT_TRUE(append_to(stream, 1, make_batch(1, std::nullopt)));
    for (int i = 0; i < 10; ++i) ASSERT_TRUE(append_to(stream, 0, make_batch(100, std::nullopt)));
  }
  ASSERT_NO_FATAL_FAILURE(let_unpurged_lead());
  wire::ChangeStreamRequest settings;
  settings.set_retention_bytes(4096);
  ASSERT_TRUE(change("app", settings) && change("other", settings));
  cluster.advance(2 * kMinute);
  EXPECT_EQ(start_of(other, 1), 1U);
  EXPECT_EQ(start_of(trial.stream, 1), 0U);
  EXPECT_EQ(start_of(trial.stream, 0), 0U);
}

// Until the first append, the log cannot tell that the shard was opened again.
class ReopenedEmptyShard : public ReopenedShard {
 protected:
  bool append_new_records() override { return true; }
};

TEST_F(ReopenedEmptyShard, IsBackedUpWithoutItsOldRecords) {
  ASSERT_TRUE(call(kUnpurged, read_request(trial.stream, 0, 0)).has_read());
  const int batches_of_other = call(kUnpurged, read_request(other, 0, 0)).read().batches_size();
  ASSERT_GT(batches_of_other, 0);
  EXPECT_EQ(back_up(kUnpurged).read_group().batches_size(), batches_of_other);
}

// Here kUnpurged has old records only in the shard's compacted log.
class ReopenedCompactedShard : public ReopenedShard {
 protected:
  ReopenedCompactedShard() { cluster.cell(kUnpurged).purge_interval = kSecond; }
  void before_deletion() override {
    wire::ChangeStreamRequest settings;
    net::encode_config(
        net::ConfigChanges{{"cleanup.policy", "compact"}, {"max.compaction.lag.ms", "30000"}},
        *settings.mutable_config());
    ASSERT_TRUE(change("app", settings) && append_keyed("old"));
    // These records keep the cleaner from freeing the segment that has the compacted log.
    for (int i = 0; i < 60; ++i) {
      ASSERT_TRUE(append_to(other, 0, make_batch(10, std::nullopt)));
      cluster.advance(kSecond);
    }
    ASSERT_EQ(call(kUnpurged, read_request(trial.stream, 0, 0)).read().compacted_below(), 4);
    cluster.kill(kUnpurged);
    cluster.cell(kUnpurged).purge_interval.reset();
    ASSERT_TRUE(cluster.start(kUnpurged));
    cluster.advance(5 * kSecond);
  }
  bool append_new_records() override { return append_keyed("new"); }
  bool append_keyed(const std::string& key) {
    const Bytes bytes = std::as_bytes(std::span(key));
    return append_to(trial.stream, 0, make_keyed_batch(bytes, bytes));
  }
};

TEST_F(ReopenedCompactedShard, IsRefusedOnceItIsCompactedAgain) {
  const wire::Request read = read_request(trial.stream, 0, 0);
  EXPECT_EQ(call(kUnpurged, read).read().next_offset(), 1);
  cluster.advance(kMinute);
  EXPECT_EQ(call(kPurged, read).read().compacted_below(), 1);
  expect_refused(call(kUnpurged, read));
  expect_refused(back_up(kUnpurged));
}

TEST(LostQuorum, RecoversWithOneOfThreeReplicas) {
  LostQuorum trial(3);
  SimCluster& cluster = trial.cluster;
  trial.serve();
  ASSERT_TRUE(trial.same_applied());
  const auto before = trial.bytes_of(0);
  trial.kill_all();

  // Alone it can do nothing.
  ASSERT_TRUE(cluster.start(0));
  cluster.advance(20 * kSecond);
  EXPECT_FALSE(cluster.leader(kData));
  cluster.kill(0);

  const SurvivorsByGroup facts = trial.facts_of({0});
  ASSERT_EQ(facts.size(), 2U);
  const auto done = trial.recover_on(0, facts);
  ASSERT_TRUE(done) << done.error().message();
  EXPECT_TRUE(*done);
  const auto again = trial.recover_on(0, facts);
  ASSERT_TRUE(again) << again.error().message();
  EXPECT_FALSE(*again) << "it is done once";

  ASSERT_TRUE(cluster.start(0));
  ASSERT_TRUE(trial.append(5));
  const auto after = trial.bytes_of(0);
  ASSERT_GT(after.size(), before.size());
  EXPECT_TRUE(std::equal(before.begin(), before.end(), after.begin())) << "nothing is lost";

  // The lost nodes return, and form a majority of their old configuration.
  ASSERT_TRUE(cluster.start(1));
  ASSERT_TRUE(cluster.start(2));
  cluster.advance(30 * kSecond);
  for (const std::size_t old : {1U, 2U}) {
    const ReplicaStatus status = cluster.status_of(old, kData);
    EXPECT_EQ(status.role, raft::Role::kFollower);
    EXPECT_THAT(status.error, HasSubstr("lost quorum"));
    const auto refused =
        cluster.call(old, append_request(trial.stream, 0), make_batch(1, std::nullopt));
    EXPECT_TRUE(refused && refused->response.has_failure());
  }
  EXPECT_EQ(cluster.leader(kData), 0U);
  ASSERT_TRUE(trial.append(1));
  // They remember the recovery across a restart.
  for (const std::size_t old : {1U, 2U}) cluster.kill(old);
  cluster.cut_off(0);
  ASSERT_TRUE(cluster.start(1));
  ASSERT_TRUE(cluster.start(2));
  cluster.advance(30 * kSecond);
  for (const std::size_t old : {1U, 2U}) {
    EXPECT_EQ(cluster.status_of(old, kData).role, raft::Role::kFollower);
  }
}

// A survivor keeps its term until it hears from the seed, so the term does not exclude the old
// leader. On a full disk, a transfer would free the records that only the lost nodes have trimmed.
TEST(LostQuorum, SurvivorIgnoresSnapshotOfferFromBeforeTheRecovery) {
  LostQuorum trial(5);
  SimCluster& cluster = trial.cluster;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  ASSERT_TRUE(trial.same_applied());
  trial.kill_all();
  const SurvivorsByGroup facts = trial.facts_of({0, 1});
  const auto plan = raft::plan_recovery(facts.at(kData));
  ASSERT_TRUE(plan) << plan.error().message();
  const std::size_t other = plan->seed == cluster.cell(0).self ? 1 : 0;
  ASSERT_TRUE(trial.recover_on(other, facts));
  ASSERT_TRUE(cluster.start(other));

  Replica& replica = *cluster.replica(other, kData);
  const auto begins_transfer = [&](std::uint64_t recovery) {
    net::SnapshotOffer offer;
    offer.from = cluster.cell(4).self;
    offer.to = cluster.cell(other).self;
    offer.term = replica.core().term();
    offer.session = 1;
    offer.recovery = recovery;
    offer.snapshot.id = offer.last.id = {.term = offer.term, .index = Index(1000)};
    replica.receive({.group = kData, .incarnation = replica.incarnation(), .body = offer});
    return replica.awaits_snapshot();
  };
  EXPECT_FALSE(begins_transfer(0));
  EXPECT_TRUE(begins_transfer(1));
}

TEST(LostQuorum, RecoversWithTwoOfFiveReplicasUsingLongerLog) {
  LostQuorum trial(5);
  SimCluster& cluster = trial.cluster;
  trial.serve();
  const std::size_t seed = *cluster.leader(kData);
  const std::size_t other = (seed + 1) % 5;
  ASSERT_TRUE(trial.same_applied());
  cluster.cut_off(other);
  ASSERT_TRUE(trial.append(7));
  const auto before = trial.bytes_of(seed);
  trial.kill_all();
  cluster.heal();

  const SurvivorsByGroup facts = trial.facts_of({seed, other});
  const auto plan = raft::plan_recovery(facts.at(kData));
  ASSERT_TRUE(plan) << plan.error().message();
  EXPECT_EQ(plan->seed, cluster.cell(seed).self);
  EXPECT_TRUE(plan->may_lose_acknowledged);
  for (const std::size_t i : {seed, other}) {
    const auto done = trial.recover_on(i, facts);
    ASSERT_TRUE(done) << done.error().message();
  }
  // One of two is no majority of the new voters either.
  ASSERT_TRUE(cluster.start(seed));
  cluster.advance(20 * kSecond);
  EXPECT_FALSE(cluster.leader(kData));
  ASSERT_TRUE(cluster.start(other));
  ASSERT_TRUE(trial.append(2));
  ASSERT_TRUE(trial.same_applied());
  const auto after = trial.bytes_of(seed);
  EXPECT_TRUE(std::equal(before.begin(), before.end(), after.begin()));
  EXPECT_EQ(after, trial.bytes_of(other));

  for (std::size_t old = 0; old < 5; ++old) {
    if (!cluster.up(old)) ASSERT_TRUE(cluster.start(old));
  }
  cluster.advance(30 * kSecond);
  for (std::size_t old = 0; old < 5; ++old) {
    if (old == seed || old == other) continue;
    EXPECT_NE(cluster.status_of(old, kData).role, raft::Role::kLeader);
    EXPECT_THAT(cluster.status_of(old, kData).error, HasSubstr("lost quorum"));
  }
  ASSERT_TRUE(trial.append(1));
  EXPECT_EQ(trial.bytes_of(seed), trial.bytes_of(other));
}

// A survivor that recorded the recovery number must not support lost nodes that return before the
// seed.
TEST(LostQuorum, SurvivorDoesNotJoinStaleMajority) {
  LostQuorum trial(5);
  SimCluster& cluster = trial.cluster;
  trial.serve();
  ASSERT_TRUE(trial.same_applied());
  trial.kill_all();
  const SurvivorsByGroup facts = trial.facts_of({0, 1});
  const std::size_t seed = raft::plan_recovery(facts.at(kData))->seed.node.value() - 1;
  const std::size_t other = 1 - seed;
  ASSERT_TRUE(trial.recover_on(seed, facts));
  ASSERT_TRUE(trial.recover_on(other, facts));
  // Two of the lost and the survivor would be three of five.
  for (const std::size_t i : {other, std::size_t{2}, std::size_t{3}}) ASSERT_TRUE(cluster.start(i));
  cluster.advance(30 * kSecond);
  EXPECT_FALSE(cluster.leader(kData));
  ASSERT_TRUE(cluster.start(seed));
  ASSERT_TRUE(trial.append(1));
  EXPECT_TRUE(cluster.leader(kData) == seed || cluster.leader(kData) == other);
}

// One node of five is recovered, then the lost disks return. No log contains the recovery, so that
// node must not spread it, and the others form a majority.
TEST(LostQuorum, AbortedRecoveryDoesNotBlockOtherNodes) {
  LostQuorum trial(5);
  SimCluster& cluster = trial.cluster;
  trial.serve();
  ASSERT_TRUE(trial.same_applied());
  trial.kill_all();
  const SurvivorsByGroup facts = trial.facts_of({0, 1});
  const std::size_t seed = raft::plan_recovery(facts.at(kData))->seed.node.value() - 1;
  const std::size_t other = 1 - seed;
  ASSERT_TRUE(trial.recover_on(other, facts));
  ASSERT_TRUE(cluster.start_all());
  ASSERT_TRUE(trial.append(2));
  cluster.advance(30 * kSecond);
  ASSERT_TRUE(trial.append(2));
  for (std::size_t i = 0; i < 5; ++i) {
    const ReplicaStatus status = cluster.status_of(i, kData);
    if (i != other) {
      EXPECT_EQ(status.error, "") << "node " << i + 1;
      continue;
    }
    EXPECT_EQ(status.role, raft::Role::kFollower);
    EXPECT_THAT(status.error, HasSubstr("may have been interrupted"));
    EXPECT_THAT(status.error, Not(HasSubstr("wipe")));
  }
}

TEST(LostQuorum, RejectsStaleSurvivorReport) {
  LostQuorum trial(3);
  trial.serve();
  ASSERT_TRUE(trial.same_applied());
  const std::size_t follower = (*trial.cluster.leader(kData) + 1) % 3;
  trial.cluster.kill(follower);
  const SurvivorsByGroup facts = trial.facts_of({follower});
  ASSERT_TRUE(trial.cluster.start(follower));
  ASSERT_TRUE(trial.append(4));
  ASSERT_TRUE(trial.same_applied());
  trial.cluster.kill(follower);
  const auto done = trial.recover_on(follower, facts);
  ASSERT_FALSE(done);
  EXPECT_EQ(done.error().code(), Errc::kInvalidArgument);
  EXPECT_THAT(done.error().message(), HasSubstr("changed since"));
}

// Four of seven nodes are lost and return as a stale group. A survivor that lost the end of its log
// queries them. Trusting their reply would lose entries that it acknowledged.
TEST(LostQuorum, CorruptSurvivorIgnoresStaleLeader) {
  LostQuorum trial(7);
  SimCluster& cluster = trial.cluster;
  trial.serve();
  ASSERT_TRUE(trial.same_applied());
  trial.kill_all();
  const SurvivorsByGroup facts = trial.facts_of({0, 1, 2});
  for (std::size_t i = 0; i < 3; ++i) ASSERT_TRUE(trial.recover_on(i, facts));
  for (std::size_t i = 0; i < 3; ++i) ASSERT_TRUE(cluster.start(i));
  ASSERT_TRUE(trial.append(2));
  ASSERT_TRUE(trial.same_applied());
  const std::size_t leads = *cluster.leader(kData);
  const std::size_t victim = (leads + 1) % 3;
  const std::size_t behind = (leads + 2) % 3;
  cluster.cut_off(behind);
  ASSERT_TRUE(trial.append(5));
  const auto acknowledged = trial.bytes_of(leads);
  trial.kill_all();
  cluster.heal();
  trial.lose_active_segment(victim);
  for (std::size_t i = 3; i < 7; ++i) ASSERT_TRUE(cluster.start(i));
  ASSERT_TRUE(cluster.wait([&] { return cluster.leader(kData).has_value(); }));
  ASSERT_TRUE(cluster.start(victim));
  cluster.advance(10 * kSecond);
  ASSERT_TRUE(cluster.start(behind));
  cluster.advance(30 * kSecond);
  // The corrupt replica is repaired from the one that has all entries.
  ASSERT_TRUE(cluster.start(leads));
  cluster.advance(30 * kSecond);
  ASSERT_TRUE(trial.append(1));
  const auto after = trial.bytes_of(*cluster.leader(kData));
  ASSERT_GT(after.size(), acknowledged.size());
  EXPECT_TRUE(std::equal(acknowledged.begin(), acknowledged.end(), after.begin()));
}

// A corrupt replica must not vouch for entries that a recovery may have discarded, although it has
// stored the number of that recovery.
TEST(LostQuorum, CorruptSourceNamesTheRecoveryOfItsLog) {
  for (const bool has_new_history : {false, true}) {
    LostQuorum trial(5);
    SimCluster& cluster = trial.cluster;
    trial.serve();
    ASSERT_TRUE(trial.same_applied());
    trial.kill_all();
    const SurvivorsByGroup facts = trial.facts_of({0, 1});
    for (std::size_t i = 0; i < 2; ++i) ASSERT_TRUE(trial.recover_on(i, facts));
    if (has_new_history) {
      for (std::size_t i = 0; i < 2; ++i) ASSERT_TRUE(cluster.start(i));
      ASSERT_TRUE(trial.append(2) && trial.same_applied());
      for (std::size_t i = 0; i < 2; ++i) ASSERT_TRUE(cluster.stop(i));
    }
    std::set<std::uint64_t> named;
    cluster.on_deliver([&](const net::PeerMessage& message) {
      const auto* const reply = std::get_if<net::RepairReply>(&message.body);
      if (reply != nullptr) named.insert(reply->recovery);
      return true;
    });
    for (std::size_t i = 0; i < 2; ++i) {
      trial.lose_active_segment(i);
      ASSERT_TRUE(cluster.start(i));
    }
    cluster.advance(10 * kSecond);
    EXPECT_THAT(named, ElementsAre(has_new_history ? 1U : 0U));
    trial.kill_all();
  }
}

// Cuts power at every disk-modifying call. The recovery is atomic, and a retry completes it.
TEST(LostQuorum, ACrashLeavesTheOldStateOrTheNewOne) {
  LostQuorum trial(3);
  trial.serve();
  ASSERT_TRUE(trial.same_applied());
  trial.kill_all();
  const SurvivorsByGroup facts = trial.facts_of({0});
  const Cell& cell = trial.cluster.cell(0);
  std::size_t old_states = 0;
  std::size_t new_states = 0;
  bool completed = false;
  for (std::uint64_t at = 1; !completed && !::testing::Test::HasFatalFailure(); ++at) {
    SCOPED_TRACE("crash at call " + std::to_string(at));
    ASSERT_LT(at, 400U);
    const auto disk = cell.disk->clone();
    auto store = *cell.store;
    disk->crash_at(at);
    completed = LostQuorum::recover(*disk, store, 0, facts).has_value();
    for (const std::uint64_t fate : {1U, 2U, 3U}) {
      const auto left = disk->crash(at * 10 + fate, {});
      {
        const Opened opened(*left, store);
        ASSERT_TRUE(opened.node) << opened.error;
        for (const GroupSurvivor& each : opened.node->survivors()) {
          const raft::Survivor& reported = facts.at(each.group).front();
          const bool old = each.survivor == reported;
          const bool recovered = each.survivor.membership.recovery == 1 &&
                                 each.survivor.hard_state.recovery == 1 &&
                                 each.survivor.membership.voters == std::vector{reported.self};
          EXPECT_TRUE(old || recovered) << print_survivor(each);
          old_states += old ? 1 : 0;
          new_states += recovered ? 1 : 0;
        }
      }
      const auto done = LostQuorum::recover(*left, store, 0, facts);
      ASSERT_TRUE(done) << done.error().message();
    }
  }
  EXPECT_GT(old_states, 10U);
  EXPECT_GT(new_states, 3U);
}

TEST(LostQuorum, DoesNotCreateDataDirectory) {
  jepsen::SimDisk disk;
  storage::MemoryStateStore store;
  const Opened opened(disk, store);
  EXPECT_FALSE(opened.node);
  EXPECT_THAT(opened.error, HasSubstr("not a data directory"));
  EXPECT_EQ(disk.operations(), 0U);
}

TEST(LostQuorum, ReportsLostKeysAndKeepsServing) {
  LostQuorum trial(3);
  SimCluster& cluster = trial.cluster;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(trial.append(1000));
  wire::Request request = change_request("app");
  auto& policy = *request.mutable_change_stream()->add_config();
  policy.set_name("cleanup.policy");
  policy.set_value("compact");
  const auto other = cluster.make_stream(create_request("other"), kData);
  ASSERT_TRUE(other);
  greet(cluster);
  InternalClients clients(cluster);
  clients.call(*cluster.leader(kMetaGroup), request);
  const std::uint64_t compacted = std::exchange(trial.stream, *other);
  // This is how a follower makes room for a snapshot with a compaction that it has missed.
  for (Replica* const replica : cluster.node(2).host().replicas()) {
    const ShardKey key{.stream = StreamId(compacted), .shard = ShardNumber(0)};
    if (replica->group() == kData)
      replica->log_cleaning().set_future_starts({{key, Offset(20'003)}}, Index(1'000'000));
    for (int i = 0; i < 2; ++i) {
      ASSERT_TRUE(trial.append(1));
      replica->checkpoint();
      cluster.advance(kSecond);
    }
  }
  ASSERT_TRUE(trial.append(1));
  trial.kill_all();
  const auto missing_on = [&](std::size_t i) {
    return Opened(*cluster.cell(i).disk, *cluster.cell(i).store)
        .node->missing_records(kData)
        .value();
  };
  EXPECT_TRUE(missing_on(0).empty());
  EXPECT_THAT(missing_on(2),
              ::testing::ElementsAre(::testing::MatchesRegex("offsets 0 to [0-9]+ of app/0")));

  ASSERT_TRUE(trial.recover_on(2, trial.facts_of({2})));
  ASSERT_TRUE(cluster.start(2));
  cluster.advance(15 * kSecond);
  EXPECT_EQ(code_of(cluster.call(2, read_request(compacted, 0, 0))), Errc::kCorrupt);
  EXPECT_TRUE(trial.append(1));
}

TEST(RecoveryReportTest, RemarksReachThePlanOfTheirGroup) {
  const std::string report = print_remark(kData, "one") + print_remark(GroupId(11), "other");
  EXPECT_TRUE(parse_survivors(report, "report"));
  EXPECT_EQ(remarks_in(report, kData), "  one\n");
}

TEST(RecoveryReportTest, RejectsModifiedLine) {
  const raft::Survivor survivor{
      .self = {.node = NodeId(3), .incarnation = NodeIncarnation(0xABC)},
      .group = GroupIncarnation(0xDEF),
      .hard_state = {.term = Term(4),
                     .vote = ReplicaId{.node = NodeId(1), .incarnation = NodeIncarnation(2)},
                     .recovery = 5},
      .last = {.term = Term(3), .index = Index(77)},
      .commit = Index(70),
      .membership = {.voters = {{.node = NodeId(3), .incarnation = NodeIncarnation(0xABC)}}}};
  const GroupSurvivor each{.group = GroupId(2), .survivor = survivor};
  const std::string line = print_survivor(each);
  const auto read = parse_survivors("# node 3\r\n\n" + line + "\r\n", "f");
  ASSERT_TRUE(read) << read.error().message();
  ASSERT_EQ(read->size(), 1U);
  EXPECT_EQ(read->front(), each);
  for (std::size_t i = 0; i < line.size(); ++i) {
    std::string changed = line;
    changed[i] = changed[i] == '7' ? '8' : '7';
    const auto refused = parse_survivors("\n" + changed, "f");
    ASSERT_FALSE(refused) << changed;
    EXPECT_THAT(refused.error().message(), HasSubstr("f:2:"));
    EXPECT_FALSE(parse_survivors(line.substr(0, i == 0 ? 1 : i), "f"));
  }
}

}  // namespace
}  // namespace lignum::server::testing::lost_quorum_test
