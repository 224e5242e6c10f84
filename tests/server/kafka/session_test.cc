// Tests Kafka sessions on one node with a simulated clock: waiting fetches, permissions, quotas and
// expiry.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/wire/call.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "net/wire/server_session.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/coordinator.h"
#include "server/group/data/data_group.h"
#include "server/kafka/apis.h"
#include "server/kafka/kafka_session.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"
#include "server/kafka/topic_pattern.h"
#include "server/replica/node_fitness.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "tests/server/batches.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/kafka/wire.h"
#include "tests/server/sim_node.h"

namespace lignum::server::kafka::session_test {
namespace {

class KafkaSessions : public ::testing::Test {
 protected:
  void SetUp() override {
    cell.producer_sessions_max = 2;
    node.emplace(cell);
    ASSERT_TRUE(node->start());
    node->has_token = true;
    broker.emplace(*node, [this](Duration duration) { node->world.advance(duration); });
    client = connect();
    ASSERT_EQ(client->call(creation_of(kTopic, 2)).topics.at(0).error, Code::kNone);
    ASSERT_EQ(client->call(FindCoordinator{.group = kGroup}).error, Code::kNone);
  }
  std::unique_ptr<MemoryClient> connect() { return std::make_unique<MemoryClient>(*broker); }
  Code produce(std::uint32_t records, std::optional<ProducerInfo> producer_info = std::nullopt) {
    return first_of(client->call(produce_of(testing::make_batch(records, producer_info)))).error;
  }
  std::uint64_t parked() {
    std::uint64_t reads = 0;
    for (const GroupId group : {GroupId(1), GroupId(2)}) {
      EXPECT_TRUE(node->host().router().on_group(
          group, [&reads](DataGroup& data) { reads += data.pending_counts().reads_parked; }));
    }
    node->world.run();
    return reads;
  }
  // Sends a fetch that waits at the end of both empty partitions.
  std::unique_ptr<MemoryClient> wait_for(std::int32_t bytes, std::unique_ptr<MemoryClient> reader) {
    Fetch request = fetch_of({0, 0});
    request.wait_ms = 10'000;
    request.bytes_min = bytes;
    reader->send(request);
    EXPECT_EQ(parked(), 2U);
    return reader;
  }
  [[nodiscard]] MonotonicTime now() const { return node->world.now.monotonic; }
  // Advances the clock in jumps of an hour, which is faster than tick by tick.
  void pass_hours(int hours) {
    for (int i = 0; i < hours; ++i) {
      node->world.now.monotonic += kHour;
      node->world.now.wall += kHour;
      node->world.advance(kSecond);
    }
  }
  std::int64_t committed() { return first_of(client->call(committed_offset())).offset; }

  testing::Cell cell = cell_in_memory();
  std::optional<testing::SimNode> node;
  std::optional<MemoryBroker> broker;
  std::unique_ptr<MemoryClient> client;
};

TEST_F(KafkaSessions, FirstRecordCompletesFetchAndReleasesReads) {
  const auto reader = wait_for(1, connect());
  const MonotonicTime before = now();
  ASSERT_EQ(produce(1), Code::kNone);
  EXPECT_EQ(first_of(reader->receive<Fetch>()).records.buffers.size(), 1U);
  EXPECT_EQ(now(), before);
  EXPECT_EQ(parked(), 0U);
}

TEST_F(KafkaSessions, ClosedConnectionReleasesReadsAndMemory) {
  wait_for(1, connect()).reset();
  EXPECT_EQ(parked(), 0U);
  EXPECT_EQ(broker->held(), 0U);
}

TEST_F(KafkaSessions, ShutdownCompletesWaitingFetch) {
  const auto reader = wait_for(1, connect());
  const MonotonicTime before = now();
  reader->drain();
  EXPECT_EQ(first_of(reader->receive<Fetch>()).error, Code::kNone);
  EXPECT_EQ(now(), before);
  EXPECT_TRUE(reader->ended());
}

TEST_F(KafkaSessions, TopicDeletionCompletesWaitingFetch) {
  const auto reader = wait_for(1, connect());
  const MonotonicTime before = now();
  ASSERT_EQ(client->call(DeleteTopics{.topics = {kTopic}}).topics.at(0).error, Code::kNone);
  EXPECT_TRUE(first_of(reader->receive<Fetch>()).records.buffers.empty());
  EXPECT_LT(now(), before + 5 * kSecond);
}

TEST_F(KafkaSessions, FetchWaitsForMinBytes) {
  const std::size_t size = testing::make_batch(1, std::nullopt).size();
  const auto two = wait_for(static_cast<std::int32_t>(2 * size), connect());
  const MonotonicTime before = now();
  ASSERT_EQ(produce(1), Code::kNone);
  EXPECT_EQ(two->take(), "");
  ASSERT_EQ(produce(1), Code::kNone);
  EXPECT_EQ(joined(first_of(two->receive<Fetch>()).records.buffers).size(), 2 * size);
  EXPECT_EQ(now(), before);

  Fetch more = fetch_of({0});
  more.wait_ms = 1000;
  more.bytes_min = 100'000;
  EXPECT_EQ(joined(first_of(two->call(more)).records.buffers).size(), 2 * size);
  EXPECT_GE(now(), before + 900 * kMillisecond);
  EXPECT_LE(now(), before + 1100 * kMillisecond);
}

TEST_F(KafkaSessions, StalledClientHoldsLittleMemoryAndIsDropped) {
  ASSERT_EQ(produce(5000), Code::kNone);
  const auto slow = connect();
  for (int i = 0; i < 500; ++i) slow->send(fetch_of({0}));
  EXPECT_LT(broker->held(), std::size_t{1} << 20);
  slow->tick();
  node->world.advance(broker->shared->options.stall_deadline + kSecond);
  slow->tick();
  EXPECT_TRUE(slow->ended());
}

TEST_F(KafkaSessions, ListOfAllPartitionsIsChargedToTheMemoryPool) {
  for (int i = 0; i < 24; ++i) {
    ASSERT_EQ(client->call(creation_of("wide" + std::to_string(i), 256)).topics.at(0).error,
              Code::kNone);
  }
  net::ServerSession::Options options;
  options.budgets.memory = net::Budget({.name = "memory", .units = 700'000, .setting = {}});
  MemoryBroker small(*node, broker->pass_time, options);
  const auto expect_closed = [&small](const auto& request) {
    MemoryClient lister(small);
    EXPECT_EQ(lister.call(metadata_of({"wide0"})).topics.at(0).partitions.size(), 256U);
    lister.send(request);
    EXPECT_FALSE(lister.next_frame());
  };
  expect_closed(Metadata());
  expect_closed(DescribeLogDirs());
  EXPECT_GT(client->call(Metadata()).topics.size(), 24U);
}

TEST_F(KafkaSessions, ProduceVersions8And9StoreRecordsWithoutAcks) {
  Produce request = produce_of(testing::make_batch(1, std::nullopt));
  request.acks = 0;
  client->send(request, 8);
  client->send(request, 9);
  EXPECT_EQ(first_of(client->call(offset_at(ListOffsets::kLatest))).offset, 2);
}

TEST_F(KafkaSessions, LongListOfPartitionsTakesSeveralTurns) {
  OffsetCommit request = commit_of(4);
  auto& partitions = request.topics.at(0).partitions;
  partitions.resize(Exchange::kItemsPerTurn);
  request.topics.push_back(commit_of(5).topics.at(0));
  const auto consumer = connect();
  // In version 2, the request fits into the first buffer of the session.
  const std::string frame = consumer->frame(request, 2);
  KafkaSession& session = consumer->session();
  const auto space = session.prepare();
  ASSERT_GE(space.size(), frame.size());
  session.commit(frame.copy(reinterpret_cast<char*>(space.data()), frame.size()));
  EXPECT_FALSE(session.advance());
  node->world.run();
  EXPECT_EQ(committed(), -1);

  EXPECT_EQ(consumer->receive<OffsetCommit>(2).topics.at(1).partitions.at(0).error, Code::kNone);
  EXPECT_EQ(committed(), 5);
}

TEST_F(KafkaSessions, ProduceResponseSaysWhyABatchWasRefused) {
  std::vector<std::byte> batch = testing::make_batch(1, std::nullopt);
  batch.back() ^= std::byte{1};
  const auto refused = first_of(client->call(produce_of(std::move(batch))));
  EXPECT_EQ(refused.error, Code::kCorruptMessage);
  EXPECT_NE(refused.message.value_or(""), "");
}

TEST_F(KafkaSessions, RefusedProduceWithoutAcksClosesTheConnection) {
  Produce request = produce_of(testing::make_batch(1, std::nullopt));
  request.acks = 0;
  for (const int version : {-1, 2, find_api(kProduceKey)->highest + 1}) {
    const auto producer = connect();
    producer->send(request, static_cast<std::int16_t>(version));
    EXPECT_TRUE(producer->ended()) << "version " << version;
  }
  EXPECT_EQ(first_of(client->call(offset_at(ListOffsets::kLatest))).offset, 0);
}

Uuid topic_id(MemoryClient& client) { return client.call(metadata_of({kTopic})).topics.at(0).id; }

DeleteTopics::Response::Topic delete_by_id(MemoryClient& client, Uuid id) {
  return client.call(DeleteTopics{.targets = {{.id = id}}}, 6).topics.at(0);
}

TEST_F(KafkaSessions, DeletionByIdSparesATopicThatIsRecreatedMeanwhile) {
  const auto slow = connect();
  net::Call delayed;
  const auto forward =
      std::exchange(broker->broker.call_cluster,
                    [&delayed](net::Call call, Duration) { delayed = std::move(call); });
  const Uuid old_id = topic_id(*client);
  slow->send(DeleteTopics{.targets = {{.id = old_id}}}, 6);
  ASSERT_TRUE(delayed.request.has_delete_stream());
  broker->broker.call_cluster = forward;
  ASSERT_EQ(delete_by_id(*client, old_id).error, Code::kNone);
  const Uuid new_id = client->call(creation_of(kTopic, 2)).topics.at(0).id;
  forward(std::move(delayed), kSecond);
  EXPECT_EQ(slow->receive<DeleteTopics>(6).topics.at(0).error, Code::kUnknownTopicId);
  EXPECT_EQ(topic_id(*client), new_id);
}

class KafkaAtFirstLevel : public KafkaSessions {
 protected:
  KafkaAtFirstLevel() { cell.feature_level = kFirstFeatureLevel; }
};

TEST_F(KafkaAtFirstLevel, TopicsAreDeletedOnlyByName) {
  const auto refused = delete_by_id(*client, topic_id(*client));
  EXPECT_EQ(refused.error, Code::kPolicyViolation);
  EXPECT_TRUE(refused.message.value_or("").contains("logctl cluster finalize"));
  EXPECT_EQ(client->call(DeleteTopics{.targets = {{.name = kTopic}}}, 6).topics.at(0).error,
            Code::kNone);
}

TEST_F(KafkaSessions, EvictedProducerContinuesWithNextEpoch) {
  std::vector<ProducerInfo> producers;
  for (int i = 0; i < 3; ++i) {
    producers.push_back({.id = ProducerId(client->call(InitProducerId()).producer)});
    ASSERT_EQ(produce(1, producers.back()), Code::kNone);
  }
  EXPECT_EQ(produce(1, producers[0]), Code::kUnknownProducerId);
  producers[0].epoch = 1;
  EXPECT_EQ(produce(1, producers[0]), Code::kNone);
}

TEST_F(KafkaSessions, RejoiningMembersCannotExceedMemoryLimit) {
  constexpr std::size_t kLarge = ConsumerMembership::kBytesMax - 4096;
  // More members than fit into the two data groups.
  std::vector<JoinGroup> joins(4 * ConsumerLimits().member_bytes / kLarge + 2, join_of());
  for (std::size_t i = 0; i < joins.size(); ++i) {
    joins[i].group = std::to_string(i);
    joins[i].member = client->call(joins[i]).member;
  }
  for (JoinGroup& join : joins) {
    join.protocols[0].data.bytes.resize(kLarge);
    if (client->call(std::move(join)).error == Code::kGroupMaxSizeReached) return;
  }
  ADD_FAILURE() << "all were accepted";
}

TEST_F(KafkaSessions, OffsetsExpireAfterSevenIdleDays) {
  const auto audited = std::make_shared<std::vector<std::string>>();
  node->host().resources().audit = [audited](const auto& deletion) {
    audited->push_back(deletion.action);
  };
  ASSERT_EQ(first_of(client->call(commit_of(4))).error, Code::kNone);
  pass_hours(3 * 24);
  ASSERT_EQ(first_of(client->call(commit_of(5))).error, Code::kNone);
  pass_hours(7 * 24 - 1);
  EXPECT_EQ(committed(), 5);
  pass_hours(3);
  EXPECT_EQ(committed(), -1);
  EXPECT_THAT(node->world.reports,
              ::testing::Contains(::testing::HasSubstr("expired: no member and no commit for 7d")));
  EXPECT_THAT(*audited, ::testing::ElementsAre("expire consumer group"));
}

TEST_F(KafkaSessions, GroupWithoutMembersOutlivesItsLastTopicUntilItExpires) {
  ASSERT_EQ(first_of(client->call(commit_of(4))).error, Code::kNone);
  ASSERT_EQ(client->call(DeleteTopics{.topics = {kTopic}}).topics.at(0).error, Code::kNone);
  ASSERT_EQ(client->call(creation_of(kTopic, 2)).topics.at(0).error, Code::kNone);
  pass_hours(2);
  EXPECT_EQ(committed(), -1);
  EXPECT_EQ(client->call(ListGroups{}).groups.size(), 1U);
  pass_hours(7 * 24);
  EXPECT_EQ(client->call(ListGroups{}).groups.size(), 0U);
}

TEST_F(KafkaSessions, RetentionMsDeletesARecordInTheHourAfterItsLimit) {
  const IncrementalAlterConfigs two_days{
      .resources = {{.type = kTopicResource,
                     .name = kTopic,
                     .changes = {{.name = "retention.ms", .value = "172800000"}}}}};
  ASSERT_EQ(client->call(two_days).resources.at(0).error, Code::kNone);
  ASSERT_EQ(produce(1), Code::kNone);
  node->world.advance(120 * kSecond);
  pass_hours(47);
  EXPECT_EQ(first_of(client->call(offset_at(ListOffsets::kEarliest))).offset, 0);
  pass_hours(2);
  EXPECT_EQ(first_of(client->call(offset_at(ListOffsets::kEarliest))).offset, 1);
}

TEST_F(KafkaSessions, WallClockJumpExpiresNoOffsets) {
  ASSERT_EQ(first_of(client->call(commit_of(5))).error, Code::kNone);
  pass_hours(1);
  node->world.now.wall += 3650 * kDay;
  pass_hours(3 * 24);
  EXPECT_EQ(committed(), 5);
}

TEST_F(KafkaSessions, GroupWithMemberKeepsItsOffsets) {
  JoinGroup join = join_of();
  join.session_ms = 3'600'000;
  const auto member = client->call(join);
  ASSERT_EQ(client->call(sync_of(member)).error, Code::kNone);
  ASSERT_EQ(first_of(client->call(commit_of(5, member))).error, Code::kNone);
  for (int i = 0; i < 9 * 48; ++i) {
    node->world.now.monotonic += kHour / 2;
    node->world.now.wall += kHour / 2;
    node->world.advance(100 * kMillisecond);
    ASSERT_EQ(client->call(heartbeat_of(member)).error, Code::kNone);
  }
  // The seven days start when the member's session expires.
  pass_hours(6 * 24);
  EXPECT_EQ(committed(), 5);
}

class KafkaGroups : public KafkaSessions {
 protected:
  // Returns the only member of a stable group. It is assigned partition 0 of each topic.
  JoinGroup::Response subscribe(const std::vector<std::string>& topics,
                                const std::string& type = "consumer") {
    JoinGroup join = join_of();
    join.protocol_type = type;
    join.protocols.at(0).data = {encoded(ConsumerSubscription{.topics = topics}, 0)};
    const auto member = client->call(join);
    ConsumerAssignment assignment;
    for (const std::string& name : topics)
      assignment.topics.push_back({.name = name, .partitions = {0}});
    SyncGroup sync = sync_of(member);
    sync.assignments.at(0).assignment = {encoded(assignment, 0)};
    EXPECT_EQ(client->call(sync).error, Code::kNone);
    return member;
  }
  void leave(const JoinGroup::Response& member) {
    const LeaveGroup request{.group = kGroup, .member = member.member, .members = {}};
    EXPECT_EQ(client->call(request, 2).error, Code::kNone);
  }
  // Returns "state/protocol type", on which DescribeGroups and ListGroups must agree.
  std::string state() {
    const auto described = client->call(DescribeGroups{.groups = {kGroup}}).groups.at(0);
    const auto listed = client->call(ListGroups()).groups;
    const std::string text = described.state + "/" + described.protocol_type;
    EXPECT_EQ(text, listed.empty() ? "Dead/" : listed[0].state + "/" + listed[0].protocol_type);
    return text;
  }
  OffsetDelete::Response delete_offsets(std::vector<std::int32_t> partitions) {
    return client->call(OffsetDelete{.group = kGroup, .topics = in_topic(std::move(partitions))});
  }
  // Returns the shards that `logctl consumers` shows, with their offsets.
  std::string native_shards() {
    wire::Request request;
    request.mutable_consumers()->set_name(kGroup);
    request.mutable_consumers()->mutable_list();
    wire::ConsumerGroups page;
    EXPECT_TRUE(page.ParseFromString(joined(node->call(request).value().payload)));
    std::string text;
    for (const wire::ConsumedShard& shard : page.groups().at(0).shards()) {
      text += shard.stream_name() + "/" + std::to_string(shard.shard()) + "=" +
              (shard.has_committed() ? std::to_string(shard.committed()) : "-") + " ";
    }
    return text;
  }
};

TEST_F(KafkaGroups, GroupWithoutOffsetsIsEmptyForTenMinutes) {
  EXPECT_EQ(state(), "Dead/");
  const auto member = subscribe({kTopic}, "connect");
  EXPECT_EQ(state(), "Stable/connect");
  leave(member);
  node->world.advance(9 * kMinute);
  EXPECT_EQ(state(), "Empty/connect");
  node->world.advance(4 * kMinute);
  EXPECT_EQ(state(), "Dead/");
}

TEST_F(KafkaGroups, GroupCanBeDeletedBeforeLastLeaveIsStored) {
  const auto member = client->call(join_of());
  EXPECT_EQ(state(), "CompletingRebalance/consumer");
  node->world.hold_flushes(true);
  leave(member);
  client->send(DeleteGroups{.groups = {kGroup}});
  node->world.hold_flushes(false);
  EXPECT_EQ(client->receive<DeleteGroups>().groups.at(0).error, Code::kNone);
  EXPECT_EQ(state(), "Dead/");
}

TEST_F(KafkaGroups, ListFiltersByStateAndType) {
  ASSERT_EQ(first_of(client->call(commit_of(5))).error, Code::kNone);
  EXPECT_EQ(state(), "Empty/");
  EXPECT_EQ(client->call(ListGroups{.states = {"Stable", "EMPTY"}}).groups.size(), 1U);
  EXPECT_EQ(client->call(ListGroups{.states = {"Stable"}}).groups.size(), 0U);
  EXPECT_EQ(client->call(ListGroups{.types = {"Classic"}}).groups.size(), 1U);
  EXPECT_EQ(client->call(ListGroups{.types = {"consumer"}}).groups.size(), 0U);
}

TEST_F(KafkaGroups, LeaderEpochOfACommitIsReturned) {
  OffsetCommit commit = commit_of(5);
  commit.topics.at(0).partitions.at(0).leader_epoch = 2;
  ASSERT_EQ(first_of(client->call(commit)).error, Code::kNone);
  EXPECT_EQ(first_of(client->call(committed_offset())).leader_epoch, 2);
  EXPECT_EQ(first_of(client->call(OffsetFetch{.group = kGroup, .topics = {}})).leader_epoch, 2);
  ASSERT_EQ(first_of(client->call(commit_of(6))).error, Code::kNone);
  EXPECT_EQ(first_of(client->call(committed_offset())).leader_epoch, -1);
}

TEST_F(KafkaGroups, OffsetDeleteSparesSubscribedTopics) {
  EXPECT_EQ(delete_offsets({0}).error, Code::kGroupIdNotFound);
  auto member = subscribe({kTopic});
  ASSERT_EQ(first_of(client->call(commit_of(5, member))).error, Code::kNone);
  EXPECT_EQ(first_of(delete_offsets({0})).error, Code::kGroupSubscribedToTopic);
  leave(member);
  member = subscribe({"other"}, "connect");
  EXPECT_EQ(delete_offsets({0}).error, Code::kNonEmptyGroup);
  leave(member);
  subscribe({"other"});
  EXPECT_EQ(first_of(delete_offsets({1})).error, Code::kNone);
  EXPECT_EQ(first_of(delete_offsets({2})).error, Code::kUnknownTopicOrPartition);
  EXPECT_EQ(committed(), 5);
  EXPECT_EQ(first_of(delete_offsets({0})).error, Code::kNone);
  EXPECT_EQ(committed(), -1);
}

TEST_F(KafkaGroups, ShardsWithoutACommitStayListedAfterTheLastMember) {
  ASSERT_EQ(client->call(creation_of("unread", 1)).topics.at(0).error, Code::kNone);
  const auto member = subscribe({kTopic, "unread"});
  ASSERT_EQ(first_of(client->call(commit_of(5, member))).error, Code::kNone);
  leave(member);
  EXPECT_EQ(native_shards(), "app/0=5 /1=- unread/0=- ");
  EXPECT_EQ(first_of(delete_offsets({0})).error, Code::kNone);
  EXPECT_EQ(native_shards(), "unread/0=- ");
}

TEST_F(KafkaGroups, OffsetFetchServesSeveralGroups) {
  ASSERT_EQ(first_of(client->call(commit_of(5))).error, Code::kNone);
  const auto one = in_topic<std::int32_t>({0});
  const auto groups = client
                          ->call(OffsetFetch{.groups = {{.name = kGroup},
                                                        {.name = "other", .topics = one},
                                                        {.name = ""}}},
                                 9)
                          .groups;
  EXPECT_EQ(first_of(groups.at(0)).offset, 5);
  EXPECT_EQ(first_of(groups.at(1)).offset, -1);
  EXPECT_EQ(groups.at(2).error, Code::kInvalidGroupId);
}

TEST_F(KafkaGroups, TopicIdFindsTheTopicUntilItIsDeleted) {
  const Metadata by_id{.topics = std::vector<Metadata::Topic>{
                           {.id = client->call(metadata_of({kTopic})).topics.at(0).id}}};
  EXPECT_EQ(client->call(by_id).topics.at(0).name, kTopic);
  ASSERT_EQ(client->call(DeleteTopics{.topics = {kTopic}}).topics.at(0).error, Code::kNone);
  ASSERT_EQ(client->call(creation_of(kTopic, 2)).topics.at(0).error, Code::kNone);
  EXPECT_EQ(client->call(by_id).topics.at(0).error, Code::kUnknownTopicId);
}

TEST_F(KafkaGroups, ConsumerProtocolMemberCommitsAndIsDescribed) {
  const auto joined = client->call(consumer_join_of("a"));
  const auto topic = joined.assignment.value().topics.at(0);
  EXPECT_EQ(topic.id, client->call(metadata_of({kTopic})).topics.at(0).id);
  OffsetCommit commit = commit_of(5);
  EXPECT_EQ(first_of(client->call(commit)).error, Code::kUnknownMemberId);
  commit.member = "a";
  commit.generation = joined.epoch + 1;
  EXPECT_EQ(first_of(client->call(commit)).error, Code::kStaleMemberEpoch);
  commit.generation = joined.epoch;
  EXPECT_EQ(first_of(client->call(commit)).error, Code::kNone);
  EXPECT_EQ(state(), "Stable/consumer");
  EXPECT_EQ(native_shards(), "app/0=5 /1=- ");
  EXPECT_EQ(client->call(ListGroups{.types = {"consumer"}}).groups.size(), 1U);
  const ConsumerGroupDescribe describe{.groups = {kGroup}};
  EXPECT_EQ(first_of(client->call(describe).groups.at(0).members.at(0).assignment), 0);
  const auto classic = client->call(DescribeGroups{.groups = {kGroup}}).groups.at(0).members.at(0);
  EXPECT_EQ(classic.assignment.bytes,
            encoded(ConsumerAssignment{.topics = in_topic(topic.partitions)}, 0) + encoded(-1, 0));
  EXPECT_EQ(first_of(delete_offsets({0})).error, Code::kGroupSubscribedToTopic);
  EXPECT_EQ(client->call(DeleteGroups{.groups = {kGroup}}).groups.at(0).error,
            Code::kNonEmptyGroup);
  node->world.advance(46 * kSecond);
  EXPECT_EQ(client->call(describe).groups.at(0).state, "Empty");
  EXPECT_EQ(client->call(heartbeat_after(joined)).error, Code::kUnknownMemberId);
  EXPECT_GT(client->call(consumer_join_of("a")).epoch, joined.epoch);
}

TEST_F(KafkaGroups, MembersOfTheOtherProtocolWaitUntilTheGroupIsEmpty) {
  const auto classic = subscribe({kTopic});
  EXPECT_EQ(client->call(consumer_join_of("a")).error, Code::kCoordinatorLoadInProgress);
  EXPECT_EQ(client->call(ConsumerGroupDescribe{.groups = {kGroup}}).groups.at(0).error,
            Code::kGroupIdNotFound);
  leave(classic);
  node->world.advance(kSecond);
  ASSERT_EQ(client->call(consumer_join_of("a")).error, Code::kNone);
  EXPECT_EQ(client->call(join_of()).error, Code::kCoordinatorLoadInProgress);
  EXPECT_EQ(client->call(heartbeat_of(classic)).error, Code::kUnknownMemberId);
  const ConsumerGroupHeartbeat leaving{
      .group = kGroup, .member = "a", .epoch = ConsumerGroupHeartbeat::kLeave};
  ASSERT_EQ(client->call(leaving).error, Code::kNone);
  node->world.advance(kSecond);
  subscribe({kTopic});
}

TEST_F(KafkaGroups, LeaveGroupRemovesOneMemberPerTurn) {
  for (const char* const id : {"a", "b"}) {
    ASSERT_EQ(client->call(consumer_join_of(id)).error, Code::kNone);
  }
  const auto admin = connect();
  const std::string frame =
      admin->frame(LeaveGroup{.group = kGroup,
                              .member = {},
                              .members = {{.member = "a"}, {.member = "x"}, {.member = "b"}}});
  // The session gets a single turn, so it cannot yet see the coordinator's first reply.
  KafkaSession& session = admin->session();
  session.commit(frame.copy(reinterpret_cast<char*>(session.prepare().data()), frame.size()));
  EXPECT_FALSE(session.advance());
  node->world.run();
  EXPECT_EQ(client->call(ConsumerGroupDescribe{.groups = {kGroup}}).groups.at(0).members.size(),
            1U);

  const auto left = admin->receive<LeaveGroup>().members;
  EXPECT_EQ(left.at(0).error, Code::kNone);
  EXPECT_EQ(left.at(1).error, Code::kUnknownMemberId);
  EXPECT_EQ(left.at(2).error, Code::kNone);
  EXPECT_EQ(state(), "Empty/consumer");
}

TEST_F(KafkaGroups, LongListOfGroupsTakesSeveralTurns) {
  ASSERT_EQ(first_of(client->call(commit_of(5))).error, Code::kNone);
  DeleteGroups request;
  for (std::size_t i = 0; i < Exchange::kItemsPerTurn; ++i)
    request.groups.push_back(std::to_string(i));
  request.groups.emplace_back(kGroup);
  const auto admin = connect();
  const std::string frame = admin->frame(request);
  KafkaSession& session = admin->session();
  const auto space = session.prepare();
  ASSERT_GE(space.size(), frame.size());
  session.commit(frame.copy(reinterpret_cast<char*>(space.data()), frame.size()));
  // The first turn only checks permissions, and the second does not reach the last group.
  for (int turn = 0; turn < 2; ++turn) {
    EXPECT_FALSE(session.advance());
    node->world.run();
  }
  EXPECT_EQ(state(), "Empty/");

  EXPECT_EQ(admin->receive<DeleteGroups>().groups.back().error, Code::kNone);
  EXPECT_EQ(state(), "Dead/");
}

TEST_F(KafkaGroups, InvalidHeartbeatsAreRejected) {
  ConsumerGroupHeartbeat request = consumer_join_of("");
  EXPECT_EQ(client->call(request).error, Code::kInvalidRequest);
  request.member = "a";
  request.topics.reset();
  EXPECT_EQ(client->call(request).error, Code::kInvalidRequest);
  for (const char* const pattern : {"(", "(.a){1000}"}) {
    request.pattern = pattern;
    EXPECT_EQ(client->call(request).error, Code::kInvalidRegularExpression);
  }
  request.pattern = "a.*";
  request.topics.emplace(10'001, "t");
  EXPECT_EQ(client->call(request).error, Code::kInvalidRequest);
  request.topics.reset();
  request.assignor = "sticky";
  EXPECT_EQ(client->call(request).error, Code::kUnsupportedAssignor);
  EXPECT_EQ(state(), "Dead/");
}

TEST_F(KafkaGroups, ConsumerProtocolMembersCannotExceedMemoryLimit) {
  ConsumerGroupHeartbeat request = consumer_join_of("a");
  for (int i = 0; i < 100; ++i)
    request.topics->push_back(std::to_string(i) + std::string(30'000, 'x'));
  // More than fits into the two data groups.
  for (int i = 0; i < 24; ++i) {
    request.group = std::to_string(i);
    const Code code = client->call(request).error;
    if (code == Code::kGroupMaxSizeReached) return;
    ASSERT_EQ(code, Code::kNone);
  }
  ADD_FAILURE() << "all were accepted";
}

class KafkaPermissions : public KafkaSessions {
 protected:
  using Rules = std::vector<std::pair<std::string, std::string>>;
  // The error code for a valid request of each type, by API key.
  using Errors = std::map<std::int16_t, Code>;

  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(KafkaSessions::SetUp());
    ASSERT_EQ(first_of(client->call(commit_of(5))).error, Code::kNone);
    client = log_in("ada", {{"admin", ""}});
  }
  static std::string token_of(const std::string& user, const std::string& key) {
    return '\0' + user + '\0' + key;
  }
  std::string add_user(const std::string& name, const Rules& rules, std::uint64_t write_rate = 0) {
    wire::Request request;
    wire::User& user = *request.mutable_users()->mutable_add();
    user.set_name(name);
    user.set_write_rate(write_rate);
    for (const auto& [right, names] : rules) {
      wire::Rule& rule = *user.add_rules();
      rule.set_permission(right);
      rule.set_names(names);
    }
    return token_of(name, node->call(request).value().response.users().key());
  }
  std::unique_ptr<MemoryClient> log_in(const std::string& name, const Rules& rules,
                                       std::uint64_t write_rate = 0) {
    auto user = connect();
    EXPECT_EQ(user->call(SaslHandshake{.mechanism = "PLAIN"}).error, Code::kNone);
    EXPECT_EQ(user->call(SaslAuthenticate{.token = {add_user(name, rules, write_rate)}}).error,
              Code::kNone);
    return user;
  }

  static Errors try_everything(MemoryClient& user) {
    Errors errors;
    const auto ask = [&]<class Request>(Request request, auto error_in) {
      errors[header_of<Request>().key] = error_in(user.call(std::move(request)));
    };
    const auto whole = [](const auto& reply) { return reply.error; };
    const auto partition = [](const auto& reply) { return first_of(reply).error; };
    const auto topic = [](const auto& reply) { return reply.topics.at(0).error; };
    const auto resource = [](const auto& reply) { return reply.resources.at(0).error; };
    const auto group = [](const auto& reply) { return reply.groups.at(0).error; };
    ask(produce_of(testing::make_batch(1, std::nullopt)), partition);
    ask(fetch_of({0}), partition);
    ask(offset_at(ListOffsets::kLatest), partition);
    ask(metadata_of({kTopic}), topic);
    ask(commit_of(6), partition);
    ask(committed_offset(), [](const auto& reply) {
      return reply.topics.empty() ? reply.error : first_of(reply).error;
    });
    ask(FindCoordinator{.group = kGroup}, whole);
    ask(join_of("invented"), whole);
    ask(heartbeat_of({}), whole);
    ask(LeaveGroup{.group = kGroup, .member = {}, .members = {}}, whole);
    ask(sync_of({}), whole);
    ask(DescribeGroups{.groups = {kGroup}}, group);
    ask(ConsumerGroupHeartbeat{.group = kGroup, .member = "invented", .epoch = 1}, whole);
    ask(ConsumerGroupDescribe{.groups = {kGroup}}, group);
    ask(ListGroups(), whole);
    ask(creation_of("app2", 1), topic);
    ask(DeleteRecords{.topics = in_topic<DeleteRecords::Partition>({{.offset = 0}})}, partition);
    ask(InitProducerId(), whole);
    const auto outcome = [](const auto& reply) { return reply.outcomes.at(0).error; };
    ask(DescribeAcls(), whole);
    ask(CreateAcls{.acls = {Acl()}}, outcome);
    ask(DeleteAcls{.filters = {Acl()}}, outcome);
    ask(DescribeConfigs{.resources = {{.type = kTopicResource, .name = kTopic, .settings = {}}}},
        resource);
    ask(AlterConfigs{.resources = {{.type = kTopicResource, .name = kTopic, .settings = {}}}},
        resource);
    ask(
        IncrementalAlterConfigs{
            .resources = {{.type = kTopicResource, .name = kTopic, .changes = {}}}},
        resource);
    ask(CreatePartitions{.topics = {{.name = kTopic, .partitions = 3, .placements = {}}},
                         .validate_only = true},
        topic);
    ask(OffsetDelete{.group = kGroup, .topics = in_topic<std::int32_t>({0})}, whole);
    ask(AlterPartitionReassignments{.topics = in_topic<AlterPartitionReassignments::Partition>(
                                        {{.partition = 0}})},
        partition);
    ask(ListPartitionReassignments(), whole);
    ask(DescribeLogDirs(), [](const auto& reply) { return reply.directories.at(0).error; });
    ask(DeleteGroups{.groups = {kGroup}}, group);
    ask(DeleteTopics{.topics = {kTopic}}, topic);
    return errors;
  }
  // Returns the names of the requests that are authorized. A new request type fails here until it
  // is added to try_everything().
  static std::string allowed(MemoryClient& user) {
    const Errors errors = try_everything(user);
    std::string names;
    for (const Api& api : apis()) {
      const bool needs_no_login = api.key == header_of<SaslHandshake>().key ||
                                  api.key == header_of<DescribeCluster>().key ||
                                  api.key == kApiVersionsKey || api.key == kSaslAuthenticateKey;
      if (needs_no_login) continue;
      const Code code = errors.at(api.key);
      if (code >= Code::kTopicAuthorizationFailed && code <= Code::kClusterAuthorizationFailed)
        continue;
      names += (names.empty() ? "" : " ") + std::string(api.name);
    }
    return names;
  }
};

TEST_F(KafkaPermissions, EveryRequestRejectsUnauthenticatedClient) {
  const auto unauthenticated = connect();
  EXPECT_EQ(allowed(*unauthenticated), "");
  for (const auto& topic : unauthenticated->call(Metadata()).topics) EXPECT_NE(topic.name, kTopic);
  EXPECT_EQ(committed(), 5);
  EXPECT_EQ(first_of(client->call(offset_at(ListOffsets::kLatest))).offset, 0);
  unauthenticated->write(encoded(static_cast<std::int32_t>(net::kUnauthenticatedBytesMax + 1), 0));
  EXPECT_TRUE(unauthenticated->ended());
}

// The simulated broker has ID 0, so the cluster's only member counts as another node.
TEST_F(KafkaPermissions, DescribeClusterListsOtherNodesOnlyAfterLoginAndIfAlive) {
  EXPECT_EQ(connect()->call(DescribeCluster()).brokers.size(), 1U);
  const auto eve = log_in("eve", {{"read", "web*"}});
  EXPECT_EQ(eve->call(DescribeCluster()).brokers.size(), 2U);
  broker->context.router.fitness().inject(FitnessView{.peers = {{NodeId(1), {.silent = true}}}});
  EXPECT_EQ(eve->call(DescribeCluster()).brokers.size(), 1U);
  EXPECT_TRUE(eve->call(DescribeCluster{.wants_fenced = true}).brokers.at(1).fenced);
}

TEST_F(KafkaPermissions, IsolatedNodeListsEveryBrokerAndDisconnects) {
  broker->context.router.fitness().inject(
      FitnessView{.own = {.reasons = {{.cause = net::Unfit::kCutOff}}},
                  .peers = {{NodeId(1), {.silent = true}}}});
  const auto eve = log_in("eve", {{"read", "web*"}});
  EXPECT_FALSE(eve->ended());
  const auto metadata = eve->call(Metadata());
  EXPECT_EQ(metadata.brokers.size(), 2U);
  EXPECT_EQ(metadata.controller, 1);
  EXPECT_TRUE(eve->ended());
  static_cast<void>(client->call(FindCoordinator{.group = kGroup}));
  EXPECT_TRUE(client->ended());
  EXPECT_EQ(connect()->call(Metadata()).brokers.size(), 1U);
}

TEST_F(KafkaPermissions, StoppingNodeOmitsItselfButKeepsServing) {
  broker->context.router.fitness().inject(FitnessView());
  broker->context.router.fitness().set_stopping();
  EXPECT_EQ(client->call(Metadata()).brokers.at(0).node, 1);
  EXPECT_FALSE(client->ended());
}

TEST_F(KafkaPermissions, PermissionsOnOtherNamesRevealNothing) {
  const auto eve =
      log_in("eve", {{"read", "web*"}, {"write", "web*"}, {"manage", "web*"}, {"group", "web*"}});
  EXPECT_EQ(allowed(*eve),
            "ListGroups InitProducerId DescribeAcls CreateAcls DeleteAcls DescribeLogDirs "
            "ListPartitionReassignments");
  EXPECT_TRUE(eve->call(ListGroups()).groups.empty());
  EXPECT_TRUE(eve->call(Metadata()).topics.empty());
  EXPECT_EQ(eve->call(metadata_of({"missing"})).topics.at(0).error,
            Code::kTopicAuthorizationFailed);
  const auto member = log_in("member", {{"group", kGroup}});
  EXPECT_TRUE(member->call(OffsetFetch{.group = kGroup, .topics = {}}).topics.empty());
}

TEST_F(KafkaPermissions, DeletionByIdNeedsManageAndRevealsNoName) {
  const Uuid id = topic_id(*client);
  const auto hidden = delete_by_id(*log_in("eve", {{"manage", "web*"}}), id);
  EXPECT_EQ(hidden.error, Code::kUnknownTopicId);
  EXPECT_EQ(hidden.name, std::nullopt);
  EXPECT_EQ(delete_by_id(*log_in("r", {{"read", "app*"}}), id).error,
            Code::kTopicAuthorizationFailed);
  EXPECT_EQ(delete_by_id(*log_in("m", {{"manage", "app*"}}), id).error, Code::kNone);
}

TEST_F(KafkaPermissions, ClientsWithoutLoginCannotSilenceWarningsAboutOthers) {
  std::string last;
  broker->broker.warn = [&last](const std::string& text) { last = text; };
  for (int i = 0; i < 100; ++i) {
    MemoryClient(*broker, "10.0.0." + std::to_string(i) + ":1")
        .write(framed({.key = 999, .client = {}}, ""));
  }
  client->call(InitProducerId{.transactional_id = "t"});
  EXPECT_TRUE(last.contains("no transactions")) << last;
}

TEST_F(KafkaPermissions, EachPermissionAllowsItsRequests) {
  EXPECT_EQ(allowed(*log_in("w", {{"write", "app*"}})),
            "Produce Metadata ListGroups InitProducerId DescribeAcls CreateAcls DeleteAcls "
            "DescribeConfigs DescribeLogDirs ListPartitionReassignments");
  EXPECT_EQ(allowed(*log_in("r", {{"read", "app*"}})),
            "Fetch ListOffsets Metadata ListGroups InitProducerId DescribeAcls CreateAcls "
            "DeleteAcls DescribeConfigs DescribeLogDirs ListPartitionReassignments");
  EXPECT_EQ(allowed(*log_in("g", {{"group", kGroup}})),
            "FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups ListGroups "
            "InitProducerId DescribeAcls CreateAcls DeleteAcls DescribeLogDirs DeleteGroups "
            "ListPartitionReassignments OffsetDelete ConsumerGroupHeartbeat ConsumerGroupDescribe");
  EXPECT_EQ(
      allowed(*log_in("m", {{"manage", "app*"}})),
      "Metadata ListGroups CreateTopics DeleteTopics DeleteRecords InitProducerId DescribeAcls "
      "CreateAcls DeleteAcls DescribeConfigs AlterConfigs DescribeLogDirs CreatePartitions "
      "IncrementalAlterConfigs AlterPartitionReassignments ListPartitionReassignments");
}

TEST_F(KafkaPermissions, OffsetDeleteRequiresTopicReadPermission) {
  const OffsetDelete request{.group = kGroup, .topics = in_topic<std::int32_t>({0})};
  EXPECT_EQ(first_of(log_in("g", {{"group", kGroup}})->call(request)).error,
            Code::kTopicAuthorizationFailed);
  EXPECT_EQ(committed(), 5);
}

TEST_F(KafkaPermissions, SubscriptionSelectsOnlyReadableTopics) {
  const auto ben = log_in("ben", {{"group", kGroup}, {"read", "web*"}, {"write", "*"}});
  ConsumerGroupHeartbeat request = consumer_join_of("a");
  EXPECT_EQ(ben->call(request).error, Code::kTopicAuthorizationFailed);
  request.topics.reset();
  request.pattern = "app|web";
  auto reply = ben->call(request);
  EXPECT_TRUE(reply.assignment.value().topics.empty());
  for (const char* const name : {"web", "web2"}) {
    ASSERT_EQ(client->call(creation_of(name, 1)).topics.at(0).error, Code::kNone);
  }
  reply = ben->call(heartbeat_after(reply));
  ASSERT_EQ(reply.assignment.value().topics.size(), 1U);
  const Metadata by_id{
      .topics = std::vector<Metadata::Topic>{{.id = reply.assignment.value().topics[0].id}}};
  EXPECT_EQ(ben->call(by_id).topics.at(0).name, "web");

  const auto eve = log_in("eve", {{"group", kGroup}});
  EXPECT_EQ(eve->call(by_id).topics.at(0).error, Code::kUnknownTopicId);
  EXPECT_EQ(eve->call(by_id).topics.at(0).name, "");
  const auto member =
      eve->call(ConsumerGroupDescribe{.groups = {kGroup}}).groups.at(0).members.at(0);
  EXPECT_TRUE(member.assignment.topics.empty() && member.target.topics.empty());

  wire::Request grant;
  wire::User& user = *grant.mutable_users()->mutable_set();
  user.set_name("ben");
  for (const char* const permission : {"group", "read"}) {
    wire::Rule& rule = *user.add_rules();
    rule.set_permission(permission);
    rule.set_names("*");
  }
  ASSERT_TRUE(node->call(grant).value().response.has_users());
  EXPECT_EQ(ben->call(heartbeat_after(reply)).assignment.value().topics.size(), 2U);
}

class KafkaPatterns : public KafkaPermissions {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(KafkaPermissions::SetUp());
    ben = log_in("ben", {{"group", "*"}, {"read", "*"}});
  }
  static ConsumerGroupHeartbeat pattern_join_of(std::string member) {
    ConsumerGroupHeartbeat request = consumer_join_of(std::move(member));
    request.topics.reset();
    request.pattern = "app.*";
    return request;
  }
  void create(const std::string& topic) {
    EXPECT_EQ(client->call(creation_of(topic, 1)).topics.at(0).error, Code::kNone);
  }
  [[nodiscard]] net::Budget::Usage slots() const {
    return broker->context.budgets.searches.usage(1);
  }

  std::unique_ptr<MemoryClient> ben;
};

TEST_F(KafkaPatterns, PatternIsMatchedInTheSearchPoolOnlyAfterAChange) {
  node->world.slow(Pool::kSearch, kSecond);
  ben->send(pattern_join_of("a"));
  EXPECT_EQ(ben->take(), "");
  EXPECT_EQ(slots().largest.at(0).account.name, "ben");
  EXPECT_EQ(produce(1), Code::kNone);
  auto reply = ben->receive<ConsumerGroupHeartbeat>();
  EXPECT_EQ(reply.assignment.value().topics.size(), 1U);

  const MonotonicTime before = now();
  reply = ben->call(heartbeat_after(reply));
  EXPECT_EQ(now(), before);

  create("app2");
  ben->send(heartbeat_after(reply));
  EXPECT_EQ(slots().held, 1U);
  EXPECT_EQ(ben->receive<ConsumerGroupHeartbeat>().assignment.value().topics.size(), 2U);
  EXPECT_EQ(slots().held, 0U);
}

TEST_F(KafkaPatterns, UserAboveSearchCpuKeepsItsMembersButCannotAddOne) {
  wire::Request quota;
  wire::User& user = *quota.mutable_users()->mutable_set();
  user.set_name("ben");
  user.set_search_cpu(10);
  user.add_rules()->set_permission("admin");
  ASSERT_TRUE(node->call(quota).value().response.has_users());
  broker->cpu_step = kSecond;
  auto reply = ben->call(pattern_join_of("a"));
  ASSERT_EQ(reply.error, Code::kNone);

  EXPECT_EQ(ben->call(pattern_join_of("b")).error, Code::kCoordinatorLoadInProgress);
  create("app2");
  reply = ben->call(heartbeat_after(reply));
  EXPECT_EQ(reply.assignment.value().topics.size(), 1U);
  node->world.advance(30 * kSecond);
  EXPECT_EQ(ben->call(heartbeat_after(reply)).assignment.value().topics.size(), 2U);
}

TEST_F(KafkaPatterns, PatternAboveTheCpuLimitIsRejected) {
  broker->cpu_step = 2 * kTopicPatternCpuMax;
  EXPECT_EQ(ben->call(pattern_join_of("a")).error, Code::kInvalidRegularExpression);
  EXPECT_EQ(ben->call(consumer_join_of("a")).error, Code::kNone);
}

TEST_F(KafkaPatterns, MatchWaitsForASlotUntilTheConnectionCloses) {
  const net::Budget& searches = broker->context.budgets.searches;
  auto all = searches.try_acquire({.name = "ben"}, searches.largest_grant());
  ASSERT_TRUE(all);
  auto gone = log_in("eve", {{"group", "*"}});
  auto rest = searches.try_acquire({.name = "eve"}, 0).value();
  rest.overdraw(searches.options().units - searches.largest_grant());
  gone->send(pattern_join_of("b"));
  ben->send(pattern_join_of("a"));
  EXPECT_EQ(slots().waiting, 2U);
  gone.reset();
  EXPECT_EQ(slots().waiting, 1U);
  all = net::Grant();
  EXPECT_EQ(ben->receive<ConsumerGroupHeartbeat>().assignment.value().topics.size(), 1U);
}

TEST_F(KafkaPermissions, OnlyWriterAutoCreatesTopic) {
  const Metadata request = metadata_of({"new"});
  EXPECT_EQ(log_in("r", {{"read", "*"}})->call(request).topics.at(0).error,
            Code::kUnknownTopicOrPartition);
  EXPECT_EQ(log_in("w", {{"write", "*"}})->call(request).topics.at(0).error, Code::kNone);
}

TEST_F(KafkaPermissions, WrongKeyClosesConnection) {
  const std::string right = add_user("ben", {{"read", "*"}});
  for (const std::string& token :
       {token_of("ben", "wrong"), token_of("ben", ""), "ada" + right, std::string("ben")}) {
    const auto user = connect();
    ASSERT_EQ(user->call(SaslHandshake{.mechanism = "PLAIN"}).error, Code::kNone);
    user->write(user->frame(SaslAuthenticate{.token = {token}}));
    user->send(fetch_of({0}));
    EXPECT_EQ(user->receive<SaslAuthenticate>().error, Code::kSaslAuthenticationFailed);
    EXPECT_EQ(user->next_frame(), std::nullopt);
  }
}

TEST_F(KafkaPermissions, OldClientsSendTheirTokenWithoutAHeader) {
  const auto user = connect();
  ASSERT_EQ(user->call(SaslHandshake{.mechanism = "PLAIN"}, 0).error, Code::kNone);
  user->write(encoded(Blob{add_user("ben", {{"read", "*"}})}, 0));
  EXPECT_EQ(user->next_frame(), "");
  EXPECT_EQ(first_of(user->call(fetch_of({0}))).error, Code::kNone);
}

TEST_F(KafkaPermissions, UserRemovedDuringFetchGetsNoRecords) {
  const auto reader = wait_for(1, log_in("ben", {{"read", "*"}}));
  wire::Request removal;
  removal.mutable_users()->set_remove("ben");
  ASSERT_TRUE(node->call(removal).value().response.has_users());
  ASSERT_EQ(produce(1), Code::kNone);
  const auto fetched = first_of(reader->receive<Fetch>());
  EXPECT_EQ(fetched.error, Code::kTopicAuthorizationFailed);
  EXPECT_TRUE(fetched.records.buffers.empty());
}

TEST_F(KafkaPermissions, UserOverQuotaIsThrottledNotRejected) {
  const std::size_t size = testing::make_batch(5000, std::nullopt).size();
  client = log_in("ben", {{"write", "*"}}, size);
  const MonotonicTime before = now();
  for (int i = 0; i < 20; ++i) ASSERT_EQ(produce(5000), Code::kNone);
  EXPECT_GT(now(), before + 8 * kSecond);
  EXPECT_LT(now(), before + 21 * kSecond);
}

}  // namespace
}  // namespace lignum::server::kafka::session_test
