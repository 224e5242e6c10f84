// Tests API versions, topics and consumer groups over a socket to a running node.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "server/base/stream_validation.h"
#include "server/kafka/apis.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "tests/server/batches.h"
#include "tests/server/kafka/node_fixture.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/kafka/wire.h"

namespace lignum::server::kafka::node_test {
namespace {

using ::testing::HasSubstr;

TEST_F(KafkaNode, NewerClientReceivesSupportedVersions) {
  client->send(ApiVersions(), 99);
  const auto refusal = client->receive<ApiVersions>(0);
  EXPECT_EQ(refusal.error, Code::kUnsupportedVersion);
  EXPECT_EQ(refusal.keys.size(), apis().size());
  EXPECT_EQ(client->call(ApiVersions()).error, Code::kNone);
}

TEST_F(KafkaNode, UnknownRequestKeepsConnectionOpen) {
  const std::string refusal = encoded(std::int32_t{7}, 0) + encoded(Code::kUnsupportedVersion, 0);
  client->write(framed({.key = 999, .correlation = 7, .client = {}}, "anything"));
  EXPECT_EQ(client->next_frame(), refusal);
  client->write(framed({.key = kFetchKey, .version = 99, .correlation = 7, .client = {}}, ""));
  EXPECT_EQ(client->next_frame(), refusal);
  EXPECT_EQ(client->call(ApiVersions()).error, Code::kNone);
}

TEST_F(KafkaNode, MalformedRequestClosesOnlyItsConnection) {
  for (const std::string& bytes : {framed(header_of<Fetch>(), "short"), encoded(Blob{"x"}, 0),
                                   encoded(std::int32_t{-5}, 0), encoded(INT32_MAX, 0)}) {
    const auto hostile = connect();
    hostile->write(hostile->frame(ApiVersions()) + bytes);
    EXPECT_EQ(hostile->receive<ApiVersions>().error, Code::kNone);
    EXPECT_EQ(hostile->next_frame(), std::nullopt);
  }
  EXPECT_EQ(client->call(ApiVersions()).error, Code::kNone);
}

TEST_F(KafkaNode, PlaintextLoginFailsBeforeKeyIsSent) {
  EXPECT_EQ(client->call(SaslHandshake{.mechanism = "PLAIN"}).error,
            Code::kUnsupportedSaslMechanism);
  EXPECT_EQ(client->call(SaslAuthenticate()).error, Code::kIllegalSaslState);
}

TEST_F(KafkaNode, WithUsersRejectsUnauthenticatedClient) {
  ASSERT_TRUE(native->add_user(
      {.name = "ada", .rules = {{.permission = "admin", .names = {}}}, .keys = {}}));
  EXPECT_EQ(first_of(client->call(fetch_of({0}))).error, Code::kTopicAuthorizationFailed);
  EXPECT_EQ(client->call(join_of()).error, Code::kGroupAuthorizationFailed);
}

TEST_F(KafkaNode, MetadataAutoCreatesTopicOnlyIfAllowed) {
  Metadata request = metadata_of({"new", "no name", "-mine"});
  request.may_create = false;
  EXPECT_EQ(client->call(request).topics.at(0).error, Code::kUnknownTopicOrPartition);
  EXPECT_FALSE(native->describe_stream("new"));
  request.may_create = true;
  const Metadata::Response reply = client->call(request);
  ASSERT_EQ(reply.brokers.size(), 1U);
  EXPECT_EQ(reply.brokers[0].host, "127.0.0.1");
  EXPECT_EQ(reply.brokers[0].port, app->port());
  EXPECT_EQ(first_of(reply).leader, reply.brokers[0].node);
  EXPECT_EQ(reply.topics.at(0).partitions.size(),
            native->describe_stream("new").value().shards.size());
  EXPECT_EQ(reply.topics.at(1).error, Code::kInvalidTopic);
  EXPECT_EQ(reply.topics.at(2).error, Code::kInvalidTopic);
  EXPECT_EQ(client->call(Metadata()).topics.size(), 2U);
  request.topics->clear();
  EXPECT_EQ(client->call(request, 1).topics.size(), 0U);
  EXPECT_EQ(client->call(request, 0).topics.size(), 2U);
}

TEST_F(KafkaNode, RejectsInvalidTopics) {
  const auto create = [this](CreateTopics request) {
    return client->call(std::move(request)).topics.at(0);
  };
  EXPECT_EQ(create(creation_of(kTopic, 2)).error, Code::kTopicAlreadyExists);
  EXPECT_EQ(create(creation_of("b", 0)).error, Code::kInvalidPartitions);
  EXPECT_EQ(create(creation_of("b", -2)).error, Code::kInvalidPartitions);
  EXPECT_EQ(create(creation_of(std::string(kConsumersStream), 1)).error, Code::kInvalidTopic);
  for (const char* name : {"cleanup.policy", "retention.ms", "invented"}) {
    const auto refused = create(creation_of("b", 1, {{.name = name, .value = "shred"}}));
    EXPECT_EQ(refused.error, Code::kInvalidConfig);
    EXPECT_THAT(refused.message.value_or(""), HasSubstr(name));
  }
  CreateTopics check = creation_of("b", 1);
  check.validate_only = true;
  EXPECT_EQ(create(check).error, Code::kNone);
  EXPECT_EQ(native->list_streams().value().size(), 1U);
}

TEST_F(KafkaNode, CreatePartitionsOnlyAdds) {
  const auto grow = [this](const std::string& name, std::int32_t partitions, bool validate_only) {
    const CreatePartitions request{
        .topics = {{.name = name, .partitions = partitions, .placements = {}}},
        .validate_only = validate_only};
    return client->call(request).topics.at(0).error;
  };
  EXPECT_EQ(grow(kTopic, 5, true), Code::kNone);
  EXPECT_EQ(grow(kTopic, 3, false), Code::kNone);
  EXPECT_EQ(native->describe_stream(kTopic).value().shards.size(), 3U);
  for (const std::int32_t partitions : {-1, 2, 3, 1025}) {
    EXPECT_EQ(grow(kTopic, partitions, false), Code::kInvalidPartitions);
  }
  const auto compacted = creation_of("c", 1, {{.name = "cleanup.policy", .value = "compact"}});
  ASSERT_EQ(client->call(compacted).topics.at(0).error, Code::kNone);
  EXPECT_EQ(grow("c", 2, false), Code::kPolicyViolation);
}

TEST_F(KafkaNode, RetentionConfigsMapToStreamRetention) {
  const auto setting = [this](const std::string& name) {
    const DescribeConfigs request{
        .resources = {{.type = kTopicResource, .name = "b", .settings = std::vector{name}}}};
    return client->call(request).resources.at(0).settings.at(0);
  };
  const auto made = client->call(creation_of("b", 4,
                                             {{.name = "retention.ms", .value = "7200000"},
                                              {.name = "retention.bytes", .value = "100000000"},
                                              {.name = "segment.ms", .value = "1"}}));
  ASSERT_EQ(made.topics.at(0).error, Code::kNone);
  EXPECT_EQ(native->describe_stream("b").value().retention, std::chrono::hours(2));
  EXPECT_EQ(native->describe_stream("b").value().retention_bytes, 400'000'000U);

  IncrementalAlterConfigs change{
      .resources = {{.type = kTopicResource,
                     .name = "b",
                     .changes = {{.name = "retention.ms", .value = "3600000"}}}}};
  ASSERT_EQ(client->call(change).resources.at(0).error, Code::kNone);
  change.resources.at(0).changes.at(0).value.reset();
  EXPECT_EQ(client->call(change).resources.at(0).error, Code::kInvalidRequest);
  EXPECT_EQ(setting("retention.ms").value, "3600000");
  EXPECT_EQ(setting("retention.bytes").value, "100000000");

  const AlterConfigs replace{
      .resources = {{.type = kTopicResource,
                     .name = "b",
                     .settings = {{.name = "retention.ms", .value = "60000"}}}}};
  ASSERT_EQ(client->call(replace).resources.at(0).error, Code::kNone);
  EXPECT_EQ(setting("retention.ms").value, "60000");
  EXPECT_EQ(setting("retention.bytes").source, DescribeConfigs::Response::kDefault);
}

class KafkaConsumers : public KafkaNode {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(KafkaNode::SetUp());
    ASSERT_EQ(client->call(FindCoordinator{.group = kGroup}).port, app->port());
  }
  JoinGroup::Response join_alone() {
    JoinGroup::Response joined = client->call(join_of());
    EXPECT_EQ(client->call(sync_of(joined)).assignment.bytes, joined.member);
    return joined;
  }
  Code commit(std::int64_t offset, const JoinGroup::Response& joined = {}) {
    return first_of(client->call(commit_of(offset, joined))).error;
  }
  std::int64_t committed() { return first_of(client->call(committed_offset())).offset; }
};

TEST_F(KafkaConsumers, TwoMembersShareAGroup) {
  const auto old = join_alone();
  const auto other = connect();
  other->send(join_of());
  ASSERT_TRUE(eventually(
      [&] { return client->call(heartbeat_of(old)).error == Code::kRebalanceInProgress; }));
  EXPECT_EQ(commit(1, old), Code::kNone);
  const auto leader = client->call(join_of(old.member));
  const auto second = other->receive<JoinGroup>();
  ASSERT_EQ(leader.members.size(), 2U);
  other->send(sync_of(second));
  EXPECT_EQ(client->call(sync_of(leader)).assignment.bytes, leader.member);
  EXPECT_EQ(other->receive<SyncGroup>().assignment.bytes, second.member);
  EXPECT_EQ(commit(2, old), Code::kIllegalGeneration);
  EXPECT_EQ(commit(2), Code::kUnknownMemberId);
  EXPECT_EQ(committed(), 1);
  const auto described = client->call(DescribeGroups{.groups = {kGroup, "none"}}).groups;
  EXPECT_EQ(described.at(0).state, "Stable");
  EXPECT_EQ(described.at(0).members.size(), 2U);
  EXPECT_EQ(described.at(1).state, "Dead");
}

TEST_F(KafkaConsumers, GroupSurvivesRestartWithoutRebalance) {
  const auto joined = join_alone();
  ASSERT_EQ(commit(5, joined), Code::kNone);
  ASSERT_NO_FATAL_FAILURE(restart());
  Code beat = Code::kNone;
  ASSERT_TRUE(eventually(
      [&] { return (beat = client->call(heartbeat_of(joined)).error) != Code::kNotCoordinator; }));
  EXPECT_EQ(beat, Code::kNone);
  EXPECT_EQ(client->call(sync_of(joined)).assignment.bytes, joined.member);
  EXPECT_EQ(committed(), 5);
  EXPECT_EQ(first_of(client->call(OffsetFetch{.group = kGroup, .topics = {}})).text, "text");
  EXPECT_EQ(commit(6, joined), Code::kNone);
}

TEST_F(KafkaConsumers, EmptyInstanceIdIsTreatedAsNull) {
  JoinGroup join = join_of();
  join.instance = "";
  const auto joined = client->call(join);
  SyncGroup sync = sync_of(joined);
  sync.instance = "";
  EXPECT_EQ(client->call(sync).error, Code::kNone);
  const LeaveGroup leave{
      .group = kGroup, .member = {}, .members = {{.member = joined.member, .instance = ""}}};
  EXPECT_EQ(client->call(leave).members.at(0).error, Code::kNone);
}

TEST_F(KafkaConsumers, RecreatedTopicHasNoCommittedOffsets) {
  ASSERT_EQ(commit(5), Code::kNone);
  ASSERT_EQ(client->call(DeleteTopics{.topics = {kTopic}}).topics.at(0).error, Code::kNone);
  EXPECT_EQ(commit(6), Code::kUnknownTopicOrPartition);
  EXPECT_EQ(first_of(client->call(committed_offset())).error, Code::kNone);
  ASSERT_EQ(client->call(creation_of(kTopic, 2)).topics.at(0).error, Code::kNone);
  EXPECT_EQ(committed(), -1);
  EXPECT_TRUE(client->call(OffsetFetch{.group = kGroup, .topics = {}}).topics.empty());
}

TEST_F(KafkaConsumers, AddedPartitionBeginsAtItsStart) {
  const auto offset_of = [this](std::int32_t partition) {
    OffsetFetch request = committed_offset();
    request.topics->at(0).partitions = {partition};
    return first_of(client->call(request)).offset;
  };
  const CreatePartitions more{.topics = {{.name = kTopic, .partitions = 3, .placements = {}}}};
  ASSERT_EQ(client->call(more).topics.at(0).error, Code::kNone);
  EXPECT_EQ(offset_of(2), -1);
  ASSERT_EQ(commit(5), Code::kNone);
  EXPECT_EQ(offset_of(2), 0);
  // The other original partition has no offset.
  EXPECT_THAT((std::vector{offset_of(0), offset_of(1)}), ::testing::UnorderedElementsAre(5, -1));
  EXPECT_EQ(offset_of(3), -1);
}

TEST_F(KafkaConsumers, OnlyEmptyGroupCanBeDeleted) {
  const auto remove = [this] {
    return client->call(DeleteGroups{.groups = {kGroup}}).groups.at(0).error;
  };
  EXPECT_EQ(remove(), Code::kGroupIdNotFound);
  const auto joined = join_alone();
  ASSERT_EQ(commit(5, joined), Code::kNone);
  EXPECT_EQ(remove(), Code::kNonEmptyGroup);
  EXPECT_EQ(
      client->call(LeaveGroup{.group = kGroup, .member = joined.member, .members = {}}, 2).error,
      Code::kNone);
  EXPECT_EQ(client->call(ListGroups()).groups.at(0).name, kGroup);
  EXPECT_EQ(remove(), Code::kNone);
  EXPECT_EQ(committed(), -1);
  EXPECT_TRUE(client->call(ListGroups()).groups.empty());
}

TEST_F(KafkaConsumers, OffsetsTopicCannotBeWrittenOrDeleted) {
  const std::string name(kConsumersStream);
  Produce request = produce_of(testing::make_batch(1, std::nullopt));
  request.topics[0].name = name;
  EXPECT_EQ(first_of(client->call(request)).error, Code::kInvalidTopic);
  EXPECT_EQ(client->call(DeleteTopics{.topics = {name}}).topics.at(0).error, Code::kInvalidTopic);
  EXPECT_TRUE(client->call(Metadata()).topics.at(0).internal);
}

TEST_F(KafkaConsumers, GroupsResetWhenOffsetsStreamIsDeleted) {
  const auto old = join_alone();
  ASSERT_EQ(commit(5, old), Code::kNone);
  ASSERT_TRUE(native->delete_stream(kConsumersStream));
  EXPECT_EQ(commit(6, old), Code::kNotCoordinator);
  ASSERT_EQ(client->call(FindCoordinator{.group = kGroup}).error, Code::kNone);
  EXPECT_EQ(commit(6, old), Code::kUnknownMemberId);
  EXPECT_EQ(committed(), -1);
  EXPECT_EQ(commit(7, join_alone()), Code::kNone);
}

TEST_F(KafkaConsumers, TransactionsAreRefused) {
  EXPECT_EQ(client->call(FindCoordinator{.group = "t", .kind = 1}).error, Code::kInvalidRequest);
  EXPECT_EQ(client->call(InitProducerId{.transactional_id = "t"}).error, Code::kInvalidRequest);
}

TEST_F(KafkaNode, DescribeClusterAgreesWithMetadata) {
  const auto metadata = client->call(Metadata());
  const auto described = client->call(DescribeCluster{.wants_operations = true});
  EXPECT_EQ(described.cluster, metadata.cluster);
  EXPECT_EQ(described.controller, metadata.controller);
  ASSERT_EQ(described.brokers.size(), 1U);
  EXPECT_EQ(described.brokers[0].port, app->port());
  EXPECT_EQ(client->call(DescribeCluster{.endpoint_type = DescribeCluster::kControllers}).error,
            Code::kMismatchedEndpointType);
}

TEST_F(KafkaNode, AclRequestsFailAsWithoutAnAuthorizer) {
  EXPECT_EQ(client->call(DescribeAcls()).error, Code::kSecurityDisabled);
  const std::vector<Acl> two(2);
  EXPECT_EQ(client->call(CreateAcls{.acls = two}).outcomes.at(1).error, Code::kSecurityDisabled);
  EXPECT_EQ(client->call(DeleteAcls{.filters = two}).outcomes.at(1).error, Code::kSecurityDisabled);
}

TEST_F(KafkaNode, BrokerSettingsAreTheDefaultsOfTopics) {
  const auto value_of = [this](std::int8_t type, const std::string& setting) {
    const DescribeConfigs request{.resources = {{.type = type,
                                                 .name = type == kTopicResource ? kTopic : "1",
                                                 .settings = std::vector{setting}}}};
    return client->call(request).resources.at(0).settings.at(0).value;
  };
  EXPECT_EQ(value_of(kBrokerResource, "message.max.bytes"), "1048588");
  EXPECT_EQ(value_of(kBrokerResource, "min.insync.replicas"), "1");
  EXPECT_EQ(value_of(kBrokerResource, "default.replication.factor"), "1");
  EXPECT_EQ(value_of(kBrokerResource, "delete.topic.enable"), "true");
  EXPECT_EQ(value_of(kBrokerResource, "log.retention.ms"),
            value_of(kTopicResource, "retention.ms"));
}

TEST_F(KafkaNode, CreateTopicsReturnsWhatTheTopicHas) {
  CreateTopics request = creation_of("orders", 3, {{.name = "retention.bytes", .value = "5000"}});
  request.topics[0].replicas = 3;
  request.validate_only = true;
  const auto checked = client->call(request).topics.at(0);
  request.validate_only = false;
  const auto made = client->call(request).topics.at(0);
  EXPECT_EQ(checked.id, Uuid());
  EXPECT_EQ(made.id, client->call(metadata_of({"orders"})).topics.at(0).id);
  const auto texts = [](const auto& settings) {
    std::string text;
    for (const auto& each : settings) text += each.name + "=" + each.value.value_or("") + " ";
    return text;
  };
  const auto described = client->call(
      DescribeConfigs{.resources = {{.type = kTopicResource, .name = "orders", .settings = {}}}});
  for (const auto& topic : {checked, made}) {
    EXPECT_EQ(topic.partitions, 3);
    EXPECT_EQ(topic.replicas, 1);
    EXPECT_THAT(texts(topic.settings), HasSubstr(" retention.bytes=5000 "));
    EXPECT_EQ(texts(topic.settings), texts(described.resources.at(0).settings));
  }
}

TEST_F(KafkaNode, TopicThatIsListedTwiceIsNotDeleted) {
  const Uuid id = client->call(metadata_of({kTopic})).topics.at(0).id;
  const auto reply = client->call(DeleteTopics{.targets = {{.name = kTopic}, {.id = id}}}, 6);
  EXPECT_EQ(reply.topics.at(0).error, Code::kInvalidRequest);
  EXPECT_EQ(reply.topics.at(1).error, Code::kInvalidRequest);
  EXPECT_EQ(client->call(metadata_of({kTopic})).topics.at(0).id, id);
}

TEST_F(KafkaNode, ReplicationFactorMustBePositiveOrTheDefault) {
  const auto create_with = [this](std::int16_t replicas) {
    CreateTopics request = creation_of("factor" + std::to_string(replicas), 1);
    request.topics.at(0).replicas = replicas;
    return client->call(request).topics.at(0).error;
  };
  EXPECT_EQ(create_with(0), Code::kInvalidReplicationFactor);
  EXPECT_EQ(create_with(-2), Code::kInvalidReplicationFactor);
  EXPECT_EQ(create_with(-1), Code::kNone);
  EXPECT_EQ(create_with(3), Code::kNone);
}

TEST_F(KafkaNode, ReassignmentIsRefusedAndNoneIsListed) {
  const AlterPartitionReassignments request{
      .topics = in_topic<AlterPartitionReassignments::Partition>(
          {{.partition = 0, .replicas = std::vector{1, 2, 3}},
           {.partition = 1},
           {.partition = 2}})};
  const auto partitions = client->call(request).topics.at(0).partitions;
  EXPECT_EQ(partitions.at(0).error, Code::kInvalidReplicaAssignment);
  EXPECT_TRUE(partitions.at(0).message);
  EXPECT_EQ(partitions.at(1).error, Code::kNoReassignmentInProgress);
  EXPECT_EQ(partitions.at(2).error, Code::kUnknownTopicOrPartition);
  const auto listed = client->call(ListPartitionReassignments());
  EXPECT_EQ(listed.error, Code::kNone);
  EXPECT_TRUE(listed.topics.empty());
}

}  // namespace
}  // namespace lignum::server::kafka::node_test
