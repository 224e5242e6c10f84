// Tests the Kafka codec against bytes written by an independent one (recorder/main.go). A round
// trip alone would miss a field that is wrong in both directions.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <fstream>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "server/kafka/apis.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "tests/server/kafka/wire.h"

namespace lignum::server::kafka::codec_test {
namespace {

// These return the value that the recorder assigns to the field with this name.
std::int64_t i64(std::string_view name) {
  std::uint64_t hash = 0xCBF29CE484222325ULL;
  for (const char each : name) hash = (hash ^ static_cast<unsigned char>(each)) * 0x100000001B3ULL;
  return static_cast<std::int64_t>(hash);
}
std::int32_t i32(std::string_view name) { return static_cast<std::int32_t>(i64(name)); }
std::int16_t i16(std::string_view name) { return static_cast<std::int16_t>(i64(name)); }
std::int8_t i8(std::string_view name) { return static_cast<std::int8_t>(i64(name)); }
// "TopicID", padded with zeros.
constexpr Uuid kRecordedTopicId{.high = 0x546F'7069'6349'4400};
Code error_code() { return Code{i16("ErrorCode")}; }
std::int32_t throttle() { return i32("ThrottleMillis"); }

template <class Partition>
std::vector<TopicOf<Partition>> topic_with(Partition partition) {
  return {{.name = "Topic", .partitions = {partition}}};
}

// Recorded bytes by API key, version, and "request" or "response".
using Recorded = std::map<std::tuple<int, int, std::string>, std::string>;

const Recorded& recorded() {
  static const Recorded kAll = [] {
    Recorded read;
    std::ifstream file(LIGNUM_RECORDED_MESSAGES);
    int key = 0;
    int version = 0;
    for (std::string kind, hex; file >> key >> version >> kind >> hex;) {
      std::string& bytes = read[{key, version, kind}];
      for (std::size_t at = 1; at < hex.size(); at += 2) {
        bytes.push_back(static_cast<char>(std::stoi(hex.substr(at, 2), nullptr, 16)));
      }
    }
    return read;
  }();
  return kAll;
}

template <class Message>
void expect_bytes(const Message& message, const std::string& bytes, std::int16_t version) {
  EXPECT_EQ(encoded(message, version), bytes);
  const std::optional<Message> read = decoded<Message>(bytes, version);
  ASSERT_TRUE(read);
  EXPECT_EQ(encoded(*read, version), bytes);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(decoded<Message>(bytes.substr(0, size), version)) << "cut to " << size;
  }
}

template <class Request>
void expect_recorded(const Request& request, const typename Request::Response& response) {
  const Api& api = *find_api(header_of<Request>().key);
  for (std::int16_t version = api.lowest; version <= api.highest; ++version) {
    SCOPED_TRACE(fmt::format("{} {}", api.name, version));
    expect_bytes(response, recorded().at({api.key, version, "response"}), version);
    // The body of this request is never parsed.
    if (api.key == kApiVersionsKey) continue;
    expect_bytes(request, recorded().at({api.key, version, "request"}), version);
  }
}

TEST(KafkaCodec, EveryAdvertisedVersionIsRecorded) {
  std::size_t messages = 0;
  std::size_t kinds = 0;
  each_kind([&]<class Each>(Each /*kind*/) {
    const Api& api = apis()[kinds++];
    EXPECT_EQ(api.key, Each::kKey);
    EXPECT_EQ(api.highest, Each::kHighest) << api.name;
    messages += 2 * static_cast<std::size_t>(api.highest - api.lowest + 1);
  });
  EXPECT_EQ(kinds, apis().size());
  EXPECT_EQ(messages, recorded().size());
}

TEST(KafkaCodec, Produce) {
  expect_recorded<Produce>(
      {.transactional_id = "TransactionID",
       .acks = i16("Acks"),
       .timeout_ms = i32("TimeoutMillis"),
       .topics = topic_with<Produce::Partition>(
           {.partition = i32("Partition"), .records = {{payload_of("Rec"), payload_of("ords")}}})},
      {.topics = topic_with<Produce::Response::Partition>(
           {.partition = i32("Partition"),
            .error = error_code(),
            .base_offset = i64("BaseOffset"),
            .append_time_ms = i64("LogAppendTime"),
            .start_offset = i64("LogStartOffset"),
            .record_errors = {{.position = i32("RelativeOffset"), .message = "ErrorMessage"}},
            .message = "ErrorMessage"}),
       .throttle_ms = throttle()});
  expect_recorded<InitProducerId>({.transactional_id = "TransactionalID",
                                   .transaction_timeout_ms = i32("TransactionTimeoutMillis"),
                                   .producer = i64("ProducerID"),
                                   .epoch = i16("ProducerEpoch")},
                                  {.throttle_ms = throttle(),
                                   .error = error_code(),
                                   .producer = i64("ProducerID"),
                                   .epoch = i16("ProducerEpoch")});
}

TEST(KafkaCodec, Fetch) {
  expect_recorded<Fetch>(
      {.replica = i32("ReplicaID"),
       .wait_ms = i32("MaxWaitMillis"),
       .bytes_min = i32("MinBytes"),
       .bytes_max = i32("MaxBytes"),
       .isolation = i8("IsolationLevel"),
       .session = i32("SessionID"),
       .session_epoch = i32("SessionEpoch"),
       .topics = topic_with<Fetch::Partition>({.partition = i32("Partition"),
                                               .leader_epoch = i32("CurrentLeaderEpoch"),
                                               .offset = i64("FetchOffset"),
                                               .last_fetched_epoch = i32("LastFetchedEpoch"),
                                               .start_offset = i64("LogStartOffset"),
                                               .bytes_max = i32("PartitionMaxBytes")}),
       .forgotten = topic_with(i32("Partitions")),
       .rack = "Rack"},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .session = i32("SessionID"),
       .topics = topic_with<Fetch::Response::Partition>(
           {.partition = i32("Partition"),
            .error = error_code(),
            .watermark = i64("HighWatermark"),
            .stable_offset = i64("LastStableOffset"),
            .start_offset = i64("LogStartOffset"),
            .aborted = {{.producer = i64("ProducerID"), .first_offset = i64("FirstOffset")}},
            .preferred_replica = i32("PreferredReadReplica"),
            .records = {{payload_of("RecordBatches")}}})});
}

TEST(KafkaCodec, ListOffsetsAndDeleteRecords) {
  expect_recorded<ListOffsets>(
      {.replica = i32("ReplicaID"),
       .isolation = i8("IsolationLevel"),
       .topics = topic_with<ListOffsets::Partition>({.partition = i32("Partition"),
                                                     .leader_epoch = i32("CurrentLeaderEpoch"),
                                                     .time_ms = i64("Timestamp")})},
      {.throttle_ms = throttle(),
       .topics =
           topic_with<ListOffsets::Response::Partition>({.partition = i32("Partition"),
                                                         .error = error_code(),
                                                         .time_ms = i64("Timestamp"),
                                                         .offset = i64("Offset"),
                                                         .leader_epoch = i32("LeaderEpoch")})});
  expect_recorded<DeleteRecords>({.topics = topic_with<DeleteRecords::Partition>(
                                      {.partition = i32("Partition"), .offset = i64("Offset")}),
                                  .timeout_ms = i32("TimeoutMillis")},
                                 {.throttle_ms = throttle(),
                                  .topics = topic_with<DeleteRecords::Response::Partition>(
                                      {.partition = i32("Partition"),
                                       .start_offset = i64("LowWatermark"),
                                       .error = error_code()})});
}

TEST(KafkaCodec, Metadata) {
  const Metadata::Response::Partition partition{.error = error_code(),
                                                .partition = i32("Partition"),
                                                .leader = i32("Leader"),
                                                .leader_epoch = i32("LeaderEpoch"),
                                                .replicas = {i32("Replicas")},
                                                .in_sync = {i32("ISR")},
                                                .offline = {i32("OfflineReplicas")}};
  expect_recorded<Metadata>(
      {.topics = std::vector<Metadata::Topic>{{.name = "Topic", .id = kRecordedTopicId}},
       .may_create = false,
       .wants_cluster_operations = true,
       .wants_topic_operations = false},
      {.throttle_ms = throttle(),
       .brokers = {{.node = i32("NodeID"), .host = "Host", .port = i32("Port"), .rack = "Rack"}},
       .cluster = "ClusterID",
       .controller = i32("ControllerID"),
       .topics = {{.error = error_code(),
                   .name = "Topic",
                   .id = kRecordedTopicId,
                   .internal = true,
                   .partitions = {partition},
                   .operations = i32("AuthorizedOperations")}},
       .operations = i32("AuthorizedOperations")});
}

TEST(KafkaCodec, ApiVersionsAndSasl) {
  expect_recorded<ApiVersions>(
      {},
      {.error = error_code(),
       .keys = {{.key = i16("ApiKey"), .lowest = i16("MinVersion"), .highest = i16("MaxVersion")}},
       .throttle_ms = throttle()});
  expect_recorded<SaslHandshake>({.mechanism = "Mechanism"},
                                 {.error = error_code(), .mechanisms = {"SupportedMechanisms"}});
  expect_recorded<SaslAuthenticate>({.token = {"SASLAuthBytes"}},
                                    {.error = error_code(),
                                     .message = "ErrorMessage",
                                     .token = {"SASLAuthBytes"},
                                     .lifetime_ms = i64("SessionLifetimeMillis")});
}

TEST(KafkaCodec, FindCoordinatorJoinGroupAndSyncGroup) {
  expect_recorded<FindCoordinator>({.group = "CoordinatorKey", .kind = i8("CoordinatorType")},
                                   {.throttle_ms = throttle(),
                                    .error = error_code(),
                                    .message = "ErrorMessage",
                                    .node = i32("NodeID"),
                                    .host = "Host",
                                    .port = i32("Port")});
  expect_recorded<JoinGroup>(
      {.group = "Group",
       .session_ms = i32("SessionTimeoutMillis"),
       .rebalance_ms = i32("RebalanceTimeoutMillis"),
       .member = "MemberID",
       .instance = "InstanceID",
       .protocol_type = "ProtocolType",
       .protocols = {{.name = "Name", .data = {"Metadata"}}}},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .generation = i32("Generation"),
       .protocol_type = "ProtocolType",
       .protocol = "Protocol",
       .leader = "LeaderID",
       .member = "MemberID",
       .members = {
           {.member = "MemberID", .instance = "InstanceID", .data = {"ProtocolMetadata"}}}});
  expect_recorded<SyncGroup>(
      {.group = "Group",
       .generation = i32("Generation"),
       .member = "MemberID",
       .instance = "InstanceID",
       .protocol_type = "ProtocolType",
       .protocol = "Protocol",
       .assignments = {{.member = "MemberID", .assignment = {"MemberAssignment"}}}},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .protocol_type = "ProtocolType",
       .protocol = "Protocol",
       .assignment = {"MemberAssignment"}});
}

TEST(KafkaCodec, HeartbeatAndLeaveGroup) {
  expect_recorded<Heartbeat>({.group = "Group",
                              .generation = i32("Generation"),
                              .member = "MemberID",
                              .instance = "InstanceID"},
                             {.throttle_ms = throttle(), .error = error_code()});
  expect_recorded<LeaveGroup>(
      {.group = "Group",
       .member = "MemberID",
       .members = {{.member = "MemberID", .instance = "InstanceID"}}},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .members = {{.member = "MemberID", .instance = "InstanceID", .error = error_code()}}});
}

TEST(KafkaCodec, OffsetCommitAndOffsetFetch) {
  expect_recorded<OffsetCommit>(
      {.group = "Group",
       .generation = i32("Generation"),
       .member = "MemberID",
       .instance = "InstanceID",
       .retention_ms = i64("RetentionTimeMillis"),
       .topics = topic_with<OffsetCommit::Partition>({.partition = i32("Partition"),
                                                      .offset = i64("Offset"),
                                                      .leader_epoch = i32("LeaderEpoch"),
                                                      .time_ms = i64("Timestamp"),
                                                      .text = "Metadata"})},
      {.throttle_ms = throttle(),
       .topics = topic_with<OffsetCommit::Response::Partition>(
           {.partition = i32("Partition"), .error = error_code()})});
  const auto fetched =
      topic_with<OffsetFetch::Response::Partition>({.partition = i32("Partition"),
                                                    .offset = i64("Offset"),
                                                    .leader_epoch = i32("LeaderEpoch"),
                                                    .text = "Metadata",
                                                    .error = error_code()});
  expect_recorded<OffsetFetch>(
      {.group = "Group",
       .topics = topic_with(i32("Partitions")),
       .groups = {{.name = "Group",
                   .member = "MemberID",
                   .epoch = i32("MemberEpoch"),
                   .topics = topic_with(i32("Partitions"))}},
       .require_stable = true},
      {.throttle_ms = throttle(),
       .topics = fetched,
       .error = error_code(),
       .groups = {{.name = "Group", .topics = fetched, .error = error_code()}}});
}

TEST(KafkaCodec, ConsumerGroupHeartbeatAndDescribe) {
  const std::vector<ConsumerGroupHeartbeat::Topic> topics = {
      {.id = kRecordedTopicId, .partitions = {i32("Partitions")}}};
  expect_recorded<ConsumerGroupHeartbeat>(
      {.group = "Group",
       .member = "MemberID",
       .epoch = i32("MemberEpoch"),
       .instance = "InstanceID",
       .rack = "RackID",
       .rebalance_ms = i32("RebalanceTimeoutMillis"),
       .topics = std::vector<std::string>{"SubscribedTopicNames"},
       .pattern = "SubscribedTopicRegex",
       .assignor = "ServerAssignor",
       .owned = topics},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .message = "ErrorMessage",
       .member = "MemberID",
       .epoch = i32("MemberEpoch"),
       .interval_ms = i32("HeartbeatIntervalMillis"),
       .assignment = ConsumerGroupHeartbeat::Response::Assignment{.topics = topics}});
  const ConsumerGroupDescribe::Response::Assignment assignment{
      .topics = {{.id = kRecordedTopicId, .name = "Topic", .partitions = {i32("Partitions")}}}};
  const ConsumerGroupDescribe::Response::Member member{.member = "MemberID",
                                                       .instance = "InstanceID",
                                                       .rack = "RackID",
                                                       .epoch = i32("MemberEpoch"),
                                                       .client = "ClientID",
                                                       .host = "ClientHost",
                                                       .topics = {"SubscribedTopics"},
                                                       .pattern = "SubscribedTopicRegex",
                                                       .assignment = assignment,
                                                       .target = assignment,
                                                       .type = i8("MemberType")};
  expect_recorded<ConsumerGroupDescribe>({.groups = {"Groups"}, .wants_operations = true},
                                         {.throttle_ms = throttle(),
                                          .groups = {{.error = error_code(),
                                                      .message = "ErrorMessage",
                                                      .name = "Group",
                                                      .state = "State",
                                                      .epoch = i32("Epoch"),
                                                      .assignment_epoch = i32("AssignmentEpoch"),
                                                      .assignor = "AssignorName",
                                                      .members = {member},
                                                      .operations = i32("AuthorizedOperations")}}});
}

TEST(KafkaCodec, ConsumerGroupAdminRequests) {
  expect_recorded<ListGroups>({.states = {"StatesFilter"}, .types = {"TypesFilter"}},
                              {.throttle_ms = throttle(),
                               .error = error_code(),
                               .groups = {{.name = "Group",
                                           .protocol_type = "ProtocolType",
                                           .state = "GroupState",
                                           .type = "GroupType"}}});
  expect_recorded<OffsetDelete>({.group = "Group", .topics = topic_with(i32("Partition"))},
                                {.error = error_code(),
                                 .throttle_ms = throttle(),
                                 .topics = topic_with<OffsetDelete::Response::Partition>(
                                     {.partition = i32("Partition"), .error = error_code()})});
  const DescribeGroups::Response::Member member{.member = "MemberID",
                                                .instance = "InstanceID",
                                                .client = "ClientID",
                                                .host = "ClientHost",
                                                .data = {"ProtocolMetadata"},
                                                .assignment = {"MemberAssignment"}};
  expect_recorded<DescribeGroups>({.groups = {"Groups"}, .wants_operations = true},
                                  {.throttle_ms = throttle(),
                                   .groups = {{.error = error_code(),
                                               .name = "Group",
                                               .state = "State",
                                               .protocol_type = "ProtocolType",
                                               .protocol = "Protocol",
                                               .members = {member},
                                               .operations = i32("AuthorizedOperations")}}});
  expect_recorded<DeleteGroups>(
      {.groups = {"Groups"}},
      {.throttle_ms = throttle(), .groups = {{.name = "Group", .error = error_code()}}});
}

TEST(KafkaCodec, TopicAdminRequests) {
  expect_recorded<CreateTopics>(
      {.topics = {{.name = "Topic",
                   .partitions = i32("NumPartitions"),
                   .replicas = i16("ReplicationFactor"),
                   .placements = {{.partition = i32("Partition"), .nodes = {i32("Replicas")}}},
                   .settings = {{.name = "Name", .value = "Value"}}}},
       .timeout_ms = i32("TimeoutMillis"),
       .validate_only = true},
      {.throttle_ms = throttle(),
       .topics = {
           {.name = "Topic",
            .id = kRecordedTopicId,
            .error = error_code(),
            .message = "ErrorMessage",
            .partitions = i32("NumPartitions"),
            .replicas = i16("ReplicationFactor"),
            .settings = {
                {.name = "Name", .value = "Value", .read_only = true, .source = i8("Source")}}}}});
  expect_recorded<DeleteTopics>({.topics = {"TopicNames"},
                                 .targets = {{.name = "Topic", .id = kRecordedTopicId}},
                                 .timeout_ms = i32("TimeoutMillis")},
                                {.throttle_ms = throttle(),
                                 .topics = {{.name = "Topic",
                                             .id = kRecordedTopicId,
                                             .error = error_code(),
                                             .message = "ErrorMessage"}}});
  const CreatePartitions::Placement placement{.nodes = {i32("Replicas")}};
  expect_recorded<CreatePartitions>(
      {.topics = {{.name = "Topic",
                   .partitions = i32("Count"),
                   .placements = std::vector{placement}}},
       .timeout_ms = i32("TimeoutMillis"),
       .validate_only = true},
      {.throttle_ms = throttle(),
       .topics = {{.name = "Topic", .error = error_code(), .message = "ErrorMessage"}}});
}

TEST(KafkaCodec, ConfigRequests) {
  const DescribeConfigs::Response::Entry entry{
      .name = "Name",
      .value = "Value",
      .read_only = true,
      .is_default = true,
      .source = i8("Source"),
      .sensitive = false,
      .synonyms = {{.name = "Name", .value = "Value", .source = i8("Source")}},
      .type = i8("ConfigType"),
      .documentation = "Documentation"};
  const std::int8_t type = i8("ResourceType");
  expect_recorded<DescribeConfigs>(
      {.resources = {{.type = type,
                      .name = "ResourceName",
                      .settings = std::vector<std::string>{"ConfigNames"}}},
       .wants_synonyms = true,
       .wants_documentation = false},
      {.throttle_ms = throttle(),
       .resources = {{.error = error_code(),
                      .message = "ErrorMessage",
                      .type = type,
                      .name = "ResourceName",
                      .settings = {entry}}}});
  const AlterConfigsResponse altered{.throttle_ms = throttle(),
                                     .resources = {{.error = error_code(),
                                                    .message = "ErrorMessage",
                                                    .type = type,
                                                    .name = "ResourceName"}}};
  expect_recorded<AlterConfigs>({.resources = {{.type = type,
                                                .name = "ResourceName",
                                                .settings = {{.name = "Name", .value = "Value"}}}},
                                 .validate_only = true},
                                {altered});
  expect_recorded<IncrementalAlterConfigs>(
      {.resources = {{.type = type,
                      .name = "ResourceName",
                      .changes = {{.name = "Name", .operation = i8("Op"), .value = "Value"}}}},
       .validate_only = true},
      {altered});
}

TEST(KafkaCodec, DescribeCluster) {
  expect_recorded<DescribeCluster>(
      {.wants_operations = true, .endpoint_type = i8("EndpointType"), .wants_fenced = true},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .message = "ErrorMessage",
       .endpoint_type = i8("EndpointType"),
       .cluster = "ClusterID",
       .controller = i32("ControllerID"),
       .brokers = {{.node = i32("NodeID"),
                    .host = "Host",
                    .port = i32("Port"),
                    .rack = "Rack",
                    .fenced = true}},
       .operations = i32("ClusterAuthorizedOperations")});
}

TEST(KafkaCodec, AclRequests) {
  const Acl acl{.resource_type = i8("ResourceType"),
                .resource = "ResourceName",
                .pattern_type = i8("ResourcePatternType"),
                .principal = "Principal",
                .host = "Host",
                .operation = i8("Operation"),
                .permission = i8("PermissionType")};
  expect_recorded<DescribeAcls>(
      {acl}, {.throttle_ms = throttle(), .error = error_code(), .message = "ErrorMessage"});
  expect_recorded<CreateAcls>({.acls = {acl}},
                              {.throttle_ms = throttle(),
                               .outcomes = {{.error = error_code(), .message = "ErrorMessage"}}});
  expect_recorded<DeleteAcls>({.filters = {acl}},
                              {.throttle_ms = throttle(),
                               .outcomes = {{.error = error_code(), .message = "ErrorMessage"}}});
}

TEST(KafkaCodec, DescribeLogDirs) {
  expect_recorded<DescribeLogDirs>(
      {.topics = topic_with(i32("Partitions"))},
      {.throttle_ms = throttle(),
       .directories = {{.error = error_code(),
                        .path = "Dir",
                        .topics = topic_with<DescribeLogDirs::Response::Partition>(
                            {.partition = i32("Partition"),
                             .bytes = i64("Size"),
                             .offset_lag = i64("OffsetLag"),
                             .is_future = true})}}});
}

TEST(KafkaCodec, PartitionReassignments) {
  expect_recorded<AlterPartitionReassignments>(
      {.timeout_ms = i32("TimeoutMillis"),
       .topics = topic_with<AlterPartitionReassignments::Partition>(
           {.partition = i32("Partition"), .replicas = std::vector{i32("Replicas")}})},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .message = "ErrorMessage",
       .topics = topic_with<AlterPartitionReassignments::Response::Partition>(
           {.partition = i32("Partition"), .error = error_code(), .message = "ErrorMessage"})});
  expect_recorded<ListPartitionReassignments>(
      {.timeout_ms = i32("TimeoutMillis"), .topics = topic_with(i32("Partitions"))},
      {.throttle_ms = throttle(),
       .error = error_code(),
       .message = "ErrorMessage",
       .topics = topic_with<ListPartitionReassignments::Response::Partition>(
           {.partition = i32("Partition"),
            .replicas = {i32("Replicas")},
            .adding = {i32("AddingReplicas")},
            .removing = {i32("RemovingReplicas")}})});
}

TEST(KafkaCodec, NullIsNotEmpty) {
  const std::string null(4, '\xFF');
  const std::string empty(4, '\0');
  EXPECT_EQ(encoded(Metadata{.topics = std::nullopt}, 1), null);
  EXPECT_FALSE(decoded<Metadata>(null, 1).value().topics);
  EXPECT_TRUE(decoded<Metadata>(empty, 1).value().topics.value().empty());
  const std::string no_assignment = encoded(ConsumerGroupHeartbeat::Response(), 1);
  EXPECT_TRUE(no_assignment.ends_with(std::string{'\xFF', '\0'}));
  EXPECT_FALSE(decoded<ConsumerGroupHeartbeat::Response>(no_assignment, 1).value().assignment);
  EXPECT_EQ(decoded<InitProducerId>("\xFF\xFF" + empty, 1).value().transactional_id, std::nullopt);
  EXPECT_EQ(decoded<InitProducerId>(std::string(6, '\0'), 1).value().transactional_id, "");
}

TEST(KafkaCodec, FlexibleVersionsSkipTagsAndHaveVarintLengths) {
  // The header has tag 7 with two bytes, and the body tag 9 with one.
  const std::string header = "\x01\x07\x02xy";
  const std::string tags = "\x01\x09\x01z";
  const std::string state(200, 's');
  const std::string states = "\x02\xC9\x01" + state;
  EXPECT_EQ(decoded<ListGroups>(header + states + tags, 4).value().states, std::vector{state});
  EXPECT_EQ(encoded(ListGroups{.states = {state}}, 4), '\0' + states + '\0');
  EXPECT_FALSE(decoded<ListGroups>(header + "\xFF\xFF\xFF\xFF\x0F" + tags, 4));
  EXPECT_FALSE(decoded<ListGroups>(header + "\x81\x80\x80\x80\x80" + '\0' + tags, 4));
  EXPECT_FALSE(decoded<ListGroups>("\xFF\xFF\xFF\xFF\x07", 3));
}

TEST(KafkaCodec, FlexibleVersionsLimitStringsAndTags) {
  const auto with_state = [](const std::string& length, std::size_t bytes) {
    return decoded<ListGroups>(std::string{'\0', '\2'} + length + std::string(bytes, 's') + '\0',
                               4);
  };
  EXPECT_TRUE(with_state("\x80\x80\x02", 32'767));
  EXPECT_FALSE(with_state("\x81\x80\x02", 32'768));
  const auto with_tags = [](const std::string& count, std::size_t tags) {
    return decoded<ListGroups>(count + std::string(2 * tags, '\0') + '\0', 3);
  };
  EXPECT_TRUE(with_tags("\xC0\x9A\x0C", Reader::kElementsMax));
  EXPECT_FALSE(with_tags("\xC1\x9A\x0C", Reader::kElementsMax + 1));
}

TEST(KafkaCodec, LengthsAreLimited) {
  EXPECT_FALSE(decoded<Metadata>("\xFF\xFF\xFF\xFE", 1));
  EXPECT_FALSE(decoded<Metadata>("\x7F\xFF\xFF\xFF", 1));
  EXPECT_FALSE(decoded<SaslHandshake>("\xFF\xFE", 1));
  EXPECT_FALSE(decoded<SaslAuthenticate>("\x7F\xFF\xFF\xFF", 1));
  // The element limit applies to all arrays together.
  OffsetFetch request{.group = "g", .topics = topic_with(0)};
  request.topics->front().partitions.resize(Reader::kElementsMax - 1);
  EXPECT_TRUE(decoded<OffsetFetch>(encoded(request, 1), 1));
  request.topics->push_back({.name = "another"});
  EXPECT_FALSE(decoded<OffsetFetch>(encoded(request, 1), 1));
}

}  // namespace
}  // namespace lignum::server::kafka::codec_test
