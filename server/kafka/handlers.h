#pragma once

// One handler for each Kafka API. Each fills in `job.response`, either immediately or through
// operations that it starts on the job (request_context.h). docs/design/0021-kafka.md explains the
// unusual replies.
//
// A Job holds one decoded request and its response. The comments below name the file that defines
// each handler.

#include <string>

#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"

namespace lignum::server::kafka {

// apis.cc
void serve(Job<ApiVersions>& job);

// login.cc
void serve(Job<SaslHandshake>& job);
void serve(Job<SaslAuthenticate>& job);

// metadata.cc
void serve(Job<Metadata>& job);
void serve(Job<DescribeCluster>& job);
void serve(Job<FindCoordinator>& job);
// Creates a stream and logs the change. Calls `then` once its shards accept records; otherwise a
// producer with acks=0 would lose its first records.
void create_stream(Exchange& exchange, wire::CreateStreamRequest params,
                   MoveOnlyFunction<void(Result<wire::CreateStreamReply>)> then);

// produce.cc
void serve(Job<InitProducerId>& job);
void serve(Job<Produce>& job);

// fetch.cc
void serve(Job<Fetch>& job);

// list_offsets.cc
void serve(Job<ListOffsets>& job);

// topics.cc
void serve(Job<CreateTopics>& job);
void serve(Job<DeleteTopics>& job);
void serve(Job<CreatePartitions>& job);
void serve(Job<AlterPartitionReassignments>& job);
void serve(Job<ListPartitionReassignments>& job);
void serve(Job<DeleteRecords>& job);
void serve(Job<DescribeConfigs>& job);
void serve(Job<AlterConfigs>& job);
void serve(Job<IncrementalAlterConfigs>& job);
void serve(Job<DescribeAcls>& job);
void serve(Job<CreateAcls>& job);
void serve(Job<DeleteAcls>& job);

// log_dirs.cc
void serve(Job<DescribeLogDirs>& job);

// consumer_protocol.cc
void serve(Job<ConsumerGroupHeartbeat>& job);
void serve(Job<ConsumerGroupDescribe>& job);
// Sets the subscription and assignment of a member in the consumer protocol, in their classic
// encoding, for tools that know only DescribeGroups.
void describe_as_classic(const Exchange& exchange, const schema::ConsumerMember& member,
                         DescribeGroups::Response::Member& response);

// consumers.cc
void serve(Job<JoinGroup>& job);
void serve(Job<SyncGroup>& job);
void serve(Job<Heartbeat>& job);
void serve(Job<LeaveGroup>& job);
void serve(Job<OffsetCommit>& job);
void serve(Job<OffsetFetch>& job);
void serve(Job<OffsetDelete>& job);
void serve(Job<ListGroups>& job);
void serve(Job<DescribeGroups>& job);
void serve(Job<DeleteGroups>& job);
// Checks that the name is valid and that the client may use this consumer group.
[[nodiscard]] Checked<void> check_consumer_group(const Exchange& exchange, const std::string& name);

}  // namespace lignum::server::kafka
