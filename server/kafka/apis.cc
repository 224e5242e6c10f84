#include "server/kafka/apis.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

#include "raft/base/payload.h"
#include "server/access/access_table.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"

namespace lignum::server::kafka {

namespace {

template <class Request>
std::shared_ptr<Exchange> decode(std::shared_ptr<ConnectionState> link, RequestHeader header,
                                 Permission permission, Payload body) {
  Reader reader(std::move(body), header.version);
  auto job = std::make_shared<Job<Request>>(std::move(link), std::move(header), permission);
  reader(job->request);
  job->elements = reader.elements();
  return reader.ok() ? std::move(job) : nullptr;
}

template <class Request>
constexpr Api api(std::int16_t key, std::string_view name, std::int16_t lowest,
                  std::int16_t highest, Permission permission, std::string_view action) {
  return {.key = key,
          .name = name,
          .lowest = lowest,
          .highest = highest,
          .permission = permission,
          .action = action,
          .decode = decode<Request>};
}

// Each range includes the version of Kafka 2.8, which Sarama sends by default if it does not
// negotiate versions. KIP-848 requires higher ones of some requests.
// librdkafka does not compress unless Produce and FindCoordinator begin at 0, and does not log in
// unless SaslHandshake does.
constexpr std::array kApis = {
    api<Produce>(kProduceKey, "Produce", 0, 9, Permission::kWrite, "append"),
    api<Fetch>(kFetchKey, "Fetch", 4, 12, Permission::kRead, "read"),
    api<ListOffsets>(2, "ListOffsets", 1, 6, Permission::kRead, "read"),
    api<Metadata>(3, "Metadata", 0, 12, Permission::kAnyPermission, "list streams"),
    api<OffsetCommit>(8, "OffsetCommit", 1, 9, Permission::kRead, "commit offsets"),
    api<OffsetFetch>(9, "OffsetFetch", 1, 9, Permission::kAnyPermission, "list consumer groups"),
    api<FindCoordinator>(10, "FindCoordinator", 0, 3, Permission::kLogin, "connect"),
    api<JoinGroup>(11, "JoinGroup", 0, 7, Permission::kLogin, "read"),
    api<Heartbeat>(12, "Heartbeat", 0, 4, Permission::kLogin, "read"),
    api<LeaveGroup>(13, "LeaveGroup", 0, 4, Permission::kLogin, "read"),
    api<SyncGroup>(14, "SyncGroup", 0, 5, Permission::kLogin, "read"),
    api<DescribeGroups>(15, "DescribeGroups", 0, 5, Permission::kLogin, "list consumer groups"),
    api<ListGroups>(16, "ListGroups", 0, 5, Permission::kLogin, "list consumer groups"),
    api<SaslHandshake>(17, "SaslHandshake", 0, 1, Permission::kNothing, "login"),
    api<ApiVersions>(kApiVersionsKey, "ApiVersions", 0, 3, Permission::kNothing, "connect"),
    api<CreateTopics>(19, "CreateTopics", 0, 7, Permission::kManage, "create stream"),
    api<DeleteTopics>(20, "DeleteTopics", 0, 6, Permission::kManage, "delete stream"),
    api<DeleteRecords>(21, "DeleteRecords", 0, 2, Permission::kManage, "trim shard"),
    api<InitProducerId>(22, "InitProducerId", 0, 5, Permission::kLogin, "connect"),
    api<DescribeAcls>(29, "DescribeAcls", 0, 3, Permission::kLogin, "connect"),
    api<CreateAcls>(30, "CreateAcls", 0, 3, Permission::kLogin, "connect"),
    api<DeleteAcls>(31, "DeleteAcls", 0, 3, Permission::kLogin, "connect"),
    api<DescribeConfigs>(32, "DescribeConfigs", 0, 4, Permission::kAnyPermission,
                         "describe stream"),
    api<AlterConfigs>(33, "AlterConfigs", 0, 2, Permission::kManage, "change stream"),
    api<DescribeLogDirs>(35, "DescribeLogDirs", 0, 2, Permission::kAnyPermission, "list shards"),
    api<SaslAuthenticate>(kSaslAuthenticateKey, "SaslAuthenticate", 0, 2, Permission::kNothing,
                          "login"),
    api<CreatePartitions>(37, "CreatePartitions", 0, 3, Permission::kManage, "change stream"),
    api<DeleteGroups>(42, "DeleteGroups", 0, 2, Permission::kLogin, "delete consumer group"),
    api<IncrementalAlterConfigs>(44, "IncrementalAlterConfigs", 0, 1, Permission::kManage,
                                 "change stream"),
    api<AlterPartitionReassignments>(45, "AlterPartitionReassignments", 0, 0, Permission::kManage,
                                     "change stream"),
    api<ListPartitionReassignments>(46, "ListPartitionReassignments", 0, 0, Permission::kLogin,
                                    "list shards"),
    api<OffsetDelete>(47, "OffsetDelete", 0, 0, Permission::kRead, "delete offsets"),
    api<DescribeCluster>(60, "DescribeCluster", 0, 2, Permission::kLogin, "connect"),
    api<ConsumerGroupHeartbeat>(68, "ConsumerGroupHeartbeat", 1, 1, Permission::kRead, "read"),
    api<ConsumerGroupDescribe>(69, "ConsumerGroupDescribe", 0, 1, Permission::kLogin,
                               "list consumer groups"),
};

}  // namespace

std::span<const Api> apis() { return kApis; }

const Api* find_api(std::int16_t key) {
  const auto* const found = std::ranges::find(kApis, key, &Api::key);
  return found == kApis.end() ? nullptr : found;
}

void serve(Job<ApiVersions>& job) {
  for (const Api& each : kApis) {
    job.response.keys.push_back({.key = each.key, .lowest = each.lowest, .highest = each.highest});
  }
  if (job.header().version >= 0 && job.header().version <= find_api(kApiVersionsKey)->highest)
    return;
  // New clients begin with a version that is too high. They understand a refusal in version 0.
  job.response.error = Code::kUnsupportedVersion;
  Writer writer(0);
  writer(job.header().correlation);
  writer(job.response);
  job.reply_with(writer.frame());
}

}  // namespace lignum::server::kafka
