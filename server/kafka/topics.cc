// Kafka's admin APIs for creating, changing and deleting topics, which map to streams.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"
#include "server/kafka/topic_config.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/stream_growth.h"
#include "storage/format/feature_level.h"

namespace lignum::server::kafka {

namespace {

// The leader of the metadata group repeats this check, but a mere validation does not reach it.
Checked<void> check_new_tiering(const Exchange& exchange, const net::ConfigChanges& changes) {
  const auto stream = update_stream({}, {.config = changes});
  const auto allowed = exchange.router().metadata().check_can_tier(exchange.broker().defaults);
  if (!stream || !is_tiered(*stream) || allowed) return {};
  return kafka_error(Code::kInvalidConfig, allowed.error().message());
}

// Topics that one request may create, change or delete.
constexpr std::size_t kChangesMax = 1000;

// Settings in one DescribeConfigs response: all of about 10,000 topics.
constexpr std::size_t kDescribedSettingsMax = 400'000;
// The memory of each.
constexpr std::size_t kSettingBytes = 256;

KafkaError kafka_error_of(const Error& error) {
  const auto with = [&error](Code code) {
    return KafkaError{.code = code, .message = error.message()};
  };
  if (error.may_retry() || error.outcome_unknown()) return with(Code::kRequestTimedOut);
  if (error.code() == Errc::kAlreadyExists) return with(Code::kTopicAlreadyExists);
  const Code code = code_of(error.code());
  return with(code == Code::kNotLeaderOrFollower ? Code::kPolicyViolation : code);
}

template <class TopicResponse>
void set_error(TopicResponse& response, const KafkaError& why) {
  response.error = why.code;
  response.message = why.message;
}

std::unexpected<KafkaError> too_many() {
  return kafka_error(
      Code::kPolicyViolation,
      fmt::format("one request may change at most {} topics; split the request", kChangesMax));
}

// Checks the request for a topic, and returns the stream that it would create, without an ID.
Checked<net::StreamRoute> planned_stream(const Exchange& exchange,
                                         const CreateTopics::Topic& topic) {
  const auto found = exchange.find_stream(topic.name);
  if (found)
    return kafka_error(Code::kTopicAlreadyExists,
                       fmt::format("topic '{}' already exists", topic.name));
  if (found.error().code != Code::kUnknownTopicOrPartition) return std::unexpected(found.error());
  if (const auto valid = check_new_stream_name(topic.name); !valid) {
    return kafka_error(Code::kInvalidTopic, valid.error().message());
  }
  if (!topic.placements.empty()) {
    return kafka_error(
        Code::kInvalidReplicaAssignment,
        "replica assignments are not supported; specify only the number of partitions");
  }
  // The cluster determines the replication, so only a factor that no broker accepts is an error.
  if (topic.replicas < 1 && topic.replicas != -1) {
    return kafka_error(Code::kInvalidReplicationFactor,
                       "the replication factor must be at least 1, or -1 for the default");
  }
  net::StreamSettings settings;
  if (topic.partitions != -1) settings.shards = static_cast<std::uint32_t>(topic.partitions);
  if (!check_shard_count(settings.shards.value_or(1))) {
    return kafka_error(Code::kInvalidPartitions,
                       fmt::format("a topic has 1 to {} partitions", kShardsPerStreamMax));
  }
  TRY_ASSIGN(changes, changes_in(topic.settings));
  TRY(check_new_tiering(exchange, changes));
  settings.config = std::move(changes);
  settings =
      with_defaults(with_policies(settings, *exchange.router().metadata().documents()->policies,
                                  topic.name, exchange.broker().defaults),
                    exchange.broker().defaults, false);
  auto stream = update_stream(
      {.id = {}, .name = topic.name, .shards = std::vector<GroupId>(settings.shards.value_or(1))},
      settings);
  if (!stream) return kafka_error(Code::kInvalidConfig, stream.error().message());
  return *std::move(stream);
}

// Returns the limits that `stream` gets if a request resets its retention.ms or retention.bytes.
net::StreamDefaults topic_defaults(const Exchange& exchange, const net::StreamRoute& stream,
                                   const net::ConfigChanges& changes) {
  const auto cleanup = changes.find(kCleanupPolicy);
  const bool holds_state =
      requires_keys(stream) ||
      (cleanup != changes.end() && cleanup->second.value_or("").contains("compact"));
  net::StreamSettings unset;
  if (holds_state) unset.config.emplace(kCleanupPolicy, "compact,delete");
  net::StreamDefaults defaults = exchange.broker().defaults;
  const net::StreamSettings policy = with_policies(
      unset, *exchange.router().metadata().documents()->policies, stream.name, defaults);
  defaults.retention_ms = policy.retention_ms.value_or(defaults.retention_ms);
  defaults.retention_bytes = policy.retention_bytes.value_or(defaults.retention_bytes);
  if (policy.local_retention_ms) defaults.local_retention_ms = policy.local_retention_ms;
  return defaults;
}

bool reports_settings(const Job<CreateTopics>& job) { return job.header().version >= 5; }

void describe_new_topic(const Job<CreateTopics>& job, const net::StreamRoute& stream,
                        CreateTopics::Response::Topic& response) {
  if (!reports_settings(job)) return;
  response.partitions = static_cast<std::int32_t>(stream.shards.size());
  response.replicas = replication_factor(job.table());
  for (auto& entry : describe_config(stream, job.broker().defaults)) {
    response.settings.push_back(
        {.name = std::move(entry.name), .value = std::move(entry.value), .source = entry.source});
  }
}

Checked<void> create_topic(Job<CreateTopics>& job, const CreateTopics::Topic& topic,
                           CreateTopics::Response::Topic& response) {
  TRY_ASSIGN(stream, planned_stream(job, topic));
  // Charged first, because a topic that was created must not be reported as refused.
  if (reports_settings(job)) TRY(job.charge_response(config_defs().size() * kSettingBytes));
  if (job.request.validate_only) {
    describe_new_topic(job, stream, response);
    return {};
  }
  wire::CreateStreamRequest params;
  params.set_name(topic.name);
  params.set_shards(static_cast<std::uint32_t>(stream.shards.size()));
  // `stream.config` lacks the settings for tiering.
  TRY_ASSIGN(config, changes_in(topic.settings));
  std::erase_if(config, [](const auto& each) { return !each.second; });
  net::encode_config(config, *params.mutable_config());
  auto on_reply = [&job, &response, stream = std::move(stream)](
                      const Result<wire::CreateStreamReply>& made) mutable {
    if (!made) return set_error(response, kafka_error_of(made.error()));
    if (made->existed()) {
      return set_error(response,
                       {.code = Code::kTopicAlreadyExists,
                        .message = fmt::format("topic '{}' already exists", response.name)});
    }
    response.id = topic_id_of(StreamId(made->stream().id()));
    // The metadata leader can have other defaults than this node.
    stream.local_retention_ms.reset();
    net::decode_current_settings(made->stream(), stream);
    describe_new_topic(job, stream, response);
  };
  create_stream(job, std::move(params), std::move(on_reply));
  return {};
}

// Sends a change of the topic `name` to the metadata leader, and logs it.
template <class TopicResponse>
void change_metadata(Exchange& exchange, net::Call call, std::string_view action, std::string name,
                     TopicResponse& response) {
  const bool by_id = call.request.delete_stream().id() != 0;
  exchange.call_cluster(
      std::move(call), Exchange::kCallTimeout,
      [&exchange, action, name = std::move(name), by_id,
       &response](const Result<wire::Response>& reply) {
        if (!reply) set_error(response, kafka_error_of(reply.error()));
        if (by_id && response.error == Code::kUnknownTopicOrPartition) {
          response.error = Code::kUnknownTopicId;
        }
        exchange.broker().note(
            exchange.link().caller,
            {.action = action, .name = name, .failure = reply ? "" : reply.error().message()});
      });
}

Checked<std::string> target_name(const Exchange& exchange, const DeleteTopics::Target& target) {
  if (target.id == Uuid()) return target.name;
  if (target.name.empty()) return exchange.topic_name(target.id);
  return kafka_error(Code::kInvalidRequest, "specify the name of a topic or its ID, not both");
}

// `mentions` says how often the request refers to each topic.
Checked<void> delete_topic(Exchange& exchange, const DeleteTopics::Target& target,
                           const std::map<std::string, int>& mentions,
                           DeleteTopics::Response::Topic& response) {
  TRY_ASSIGN(name, target_name(exchange, target));
  response.name = name;
  TRY_ASSIGN(stream, exchange.find_stream(name));
  response.id = topic_id_of(stream->id);
  // A producer could create the topic again between two deletions.
  if (const auto found = mentions.find(name); found != mentions.end() && found->second > 1) {
    return kafka_error(Code::kInvalidRequest,
                       "the request lists this topic more than once; remove the duplicates");
  }
  net::Call call;
  call.request.mutable_delete_stream()->set_name(name);
  if (target.id != Uuid()) {
    // The name may belong to a new topic by the time the deletion is applied.
    call.request.mutable_delete_stream()->set_id(stream->id.value());
    call.request.set_min_feature_level(kDeleteByIdLevel.value());
  }
  // A retry could delete a new stream with the same name.
  call.retry = net::Retry::kUnlessStarted;
  change_metadata(exchange, std::move(call), "delete stream", std::move(name), response);
  return {};
}

// So that the client's next request to this node sees the change.
void confirm_afterwards(Exchange& exchange) {
  exchange.then([&exchange] { exchange.confirm(); });
}

template <class Resource>
Checked<void> alter(Exchange& exchange, const Resource& resource, bool validate_only,
                    AlterConfigsResponse::Resource& response) {
  if (response.type != kTopicResource) {
    return kafka_error(
        Code::kInvalidRequest,
        "only topic settings can be altered; broker settings are configured in logd");
  }
  TRY_ASSIGN(stream, exchange.find_stream(response.name));
  TRY_ASSIGN(changes, changes_in(resource, *stream));
  if (!is_tiered(*stream)) TRY(check_new_tiering(exchange, changes));
  const RetentionReset reset{
      .of_topic = topic_defaults(exchange, *stream, changes),
      .of_node = exchange.broker().defaults,
      .is_explicit = std::is_same_v<Resource, IncrementalAlterConfigs::Resource>};
  TRY_ASSIGN(update, checked_update(*stream, std::move(changes), reset));
  if (validate_only || update.config.empty()) return {};
  net::Call call;
  wire::ChangeStreamRequest& params = *call.request.mutable_change_stream();
  params.set_name(response.name);
  net::encode_settings(update, params);
  change_metadata(exchange, std::move(call), "change stream", resource.name, response);
  return {};
}

template <class Request>
void alter_all(Job<Request>& job) {
  job.response.resources.resize(job.request.resources.size());
  for (std::size_t i = 0; i < job.request.resources.size(); ++i) {
    const auto& resource = job.request.resources[i];
    AlterConfigsResponse::Resource& response = job.response.resources[i];
    response = {.type = resource.type, .name = resource.name};
    const auto started =
        i < kChangesMax ? alter(job, resource, job.request.validate_only, response) : too_many();
    if (!started) set_error(response, started.error());
  }
  confirm_afterwards(job);
}

Checked<void> add_partitions(Job<CreatePartitions>& job, const CreatePartitions::Topic& topic,
                             CreatePartitions::Response::Topic& response) {
  TRY_ASSIGN(stream, job.find_stream(topic.name));
  if (std::cmp_less_equal(topic.partitions, stream->shards.size()) ||
      std::cmp_greater(topic.partitions, kShardsPerStreamMax)) {
    return kafka_error(
        Code::kInvalidPartitions,
        fmt::format(
            "topic '{}' already has {} partitions; the new number must be larger, and at most {}",
            topic.name, stream->shards.size(), kShardsPerStreamMax));
  }
  if (topic.placements) {
    return kafka_error(
        Code::kInvalidReplicaAssignment,
        "replica assignments are not supported; specify only the number of partitions");
  }
  const auto shards = static_cast<std::uint32_t>(topic.partitions);
  if (const auto valid = check_growth(*stream, shards); !valid) {
    return kafka_error(Code::kPolicyViolation, valid.error().message());
  }
  if (job.request.validate_only) return {};
  net::Call call;
  call.request.mutable_change_stream()->set_name(topic.name);
  call.request.mutable_change_stream()->set_shards(shards);
  change_metadata(job, std::move(call), "change stream", topic.name, response);
  return {};
}

using Entries = std::vector<DescribeConfigs::Response::Entry>;

Checked<Entries> settings_of(const Job<DescribeConfigs>& job,
                             const DescribeConfigs::Resource& resource) {
  Entries entries;
  if (resource.type == kBrokerResource) {
    TRY(job.check({.permission = Permission::kLogin}));
    entries = describe_broker_config(job.table(), job.broker().defaults);
  } else if (resource.type == kTopicResource) {
    TRY_ASSIGN(stream, job.find_stream(resource.name));
    entries = describe_config(*stream, job.broker().defaults);
  } else {
    return kafka_error(Code::kInvalidRequest, "only topics and brokers have settings");
  }
  if (const auto& wanted = resource.settings; wanted && !wanted->empty()) {
    std::erase_if(entries, [&wanted](const auto& entry) {
      return std::ranges::count(*wanted, entry.name) == 0;
    });
  }
  entries.shrink_to_fit();
  if (!job.request.wants_synonyms) return entries;
  for (auto& entry : entries) {
    entry.synonyms.push_back({.name = entry.name, .value = entry.value, .source = entry.source});
  }
  return entries;
}

void trim_before(Exchange& exchange, ShardKey shard, std::uint64_t offset,
                 DeleteRecords::Response::Partition& response) {
  wire::Request request;
  wire::TrimRequest& trim = *request.mutable_trim();
  trim.set_stream(shard.stream.value());
  trim.set_shard(shard.shard.value());
  trim.set_before_offset(offset);
  exchange.call_node(std::move(request), {}, [&response](const wire::Response& reply) {
    if (const auto error = net::failure_of(reply)) {
      // The topic is compacted.
      const bool forbidden = error->code() == Errc::kInvalidArgument;
      response.error = forbidden ? Code::kPolicyViolation : code_of(error->code());
    } else {
      response.start_offset = static_cast<std::int64_t>(reply.trim().start_offset());
    }
  });
}

// Tools such as MirrorMaker 2 continue without ACLs after this error, which a Kafka broker without
// an authorizer sends. They fail if the request is not advertised.
KafkaError acl_refusal(const Exchange& exchange) {
  const auto allowed = exchange.check({.permission = Permission::kLogin});
  if (!allowed) return allowed.error();
  return {.code = Code::kSecurityDisabled,
          .message = "Lignum has no Kafka ACLs; manage permissions with 'logctl users'"};
}

}  // namespace

void serve(Job<CreateTopics>& job) {
  job.response.topics.resize(job.request.topics.size());
  for (std::size_t i = 0; i < job.request.topics.size(); ++i) {
    const CreateTopics::Topic& topic = job.request.topics[i];
    CreateTopics::Response::Topic& response = job.response.topics[i];
    response.name = topic.name;
    const auto started = i < kChangesMax ? create_topic(job, topic, response) : too_many();
    if (!started) set_error(response, started.error());
  }
  confirm_afterwards(job);
}

void serve(Job<DeleteTopics>& job) {
  std::vector<DeleteTopics::Target>& targets = job.request.targets;
  for (std::string& name : job.request.topics) targets.push_back({.name = std::move(name)});
  std::map<std::string, int> mentions;
  for (std::size_t i = 0; i < std::min(targets.size(), kChangesMax); ++i) {
    if (const auto name = target_name(job, targets[i])) ++mentions[*name];
  }
  job.response.topics.resize(targets.size());
  for (std::size_t i = 0; i < targets.size(); ++i) {
    const DeleteTopics::Target& target = targets[i];
    DeleteTopics::Response::Topic& response = job.response.topics[i];
    response.id = target.id;
    if (target.id == Uuid() || !target.name.empty()) response.name = target.name;
    const auto started =
        i < kChangesMax ? delete_topic(job, target, mentions, response) : too_many();
    if (!started) set_error(response, started.error());
  }
  confirm_afterwards(job);
}

void serve(Job<CreatePartitions>& job) {
  job.response.topics.resize(job.request.topics.size());
  for (std::size_t i = 0; i < job.request.topics.size(); ++i) {
    CreatePartitions::Response::Topic& response = job.response.topics[i];
    response.name = job.request.topics[i].name;
    const auto started =
        i < kChangesMax ? add_partitions(job, job.request.topics[i], response) : too_many();
    if (!started) set_error(response, started.error());
  }
  confirm_afterwards(job);
}

// Lignum places replicas itself, but advertises both reassignment requests. A topic reports the
// cluster's replication factor, whichever one it was created with. Terraform's provider corrects
// that difference with a reassignment if it can, and otherwise by deleting and recreating the
// topic.
void serve(Job<AlterPartitionReassignments>& job) {
  each_partition(
      job, job.request.topics, job.response.topics,
      [](const AlterPartitionReassignments::Partition& requested,
         AlterPartitionReassignments::Response::Partition& response, ShardKey /*shard*/) {
        if (!requested.replicas) {
          response.error = Code::kNoReassignmentInProgress;
          return;
        }
        set_error(response,
                  {.code = Code::kInvalidReplicaAssignment,
                   .message = "reassignments are not supported, because Lignum places replicas "
                              "itself; specify the replication factor that the topic reports"});
      });
}

void serve(Job<ListPartitionReassignments>& job) {
  // The list is always empty, so it reveals nothing about the topics that the request names.
  if (const auto allowed = job.check({.permission = Permission::kLogin}); !allowed) {
    set_error(job.response, allowed.error());
  }
}

void serve(Job<DeleteRecords>& job) {
  struct Trim {
    ShardKey shard;
    std::int64_t offset = 0;
    DeleteRecords::Response::Partition* response = nullptr;
  };
  const auto trims = std::make_shared<std::vector<Trim>>();
  each_partition(
      job, job.request.topics, job.response.topics,
      [trims](const DeleteRecords::Partition& requested,
              DeleteRecords::Response::Partition& response, ShardKey shard) {
        trims->push_back({.shard = shard, .offset = requested.offset, .response = &response});
      });
  const auto start_trim = [&job, trims](std::size_t i) {
    const Trim& trim = (*trims)[i];
    if (trim.offset >= 0)
      return trim_before(job, trim.shard, static_cast<std::uint64_t>(trim.offset), *trim.response);
    if (trim.offset != -1) {
      trim.response->error = Code::kOffsetOutOfRange;
      return;
    }
    wire::Request request;
    request.mutable_offsets()->set_stream(trim.shard.stream.value());
    request.mutable_offsets()->set_shard(trim.shard.shard.value());
    request.mutable_offsets()->set_linearizable(true);
    job.call_node(std::move(request), {}, [&job, trim](const wire::Response& reply) {
      const auto error = net::failure_of(reply);
      if (!error) return trim_before(job, trim.shard, reply.offsets().watermark(), *trim.response);
      trim.response->error = code_of(error->code());
    });
  };
  job.then([&job, trims, start_trim] { job.for_each_index(trims->size(), start_trim); });
}

void serve(Job<DescribeConfigs>& job) {
  job.for_each_index(
      job.request.resources.size(), [&job, described = std::size_t{0}](std::size_t i) mutable {
        const DescribeConfigs::Resource& resource = job.request.resources[i];
        DescribeConfigs::Response::Resource response{.type = resource.type, .name = resource.name};
        auto settings =
            described < kDescribedSettingsMax
                ? settings_of(job, resource)
                : kafka_error(Code::kPolicyViolation,
                              "too many settings in one request; describe fewer topics at once");
        if (settings) {
          const std::size_t copies = job.request.wants_synonyms ? 2 : 1;
          const auto charged = job.charge_response(settings->size() * copies * kSettingBytes);
          if (!charged) settings = std::unexpected(charged.error());
        }
        if (settings) {
          described += settings->size();
          response.settings = *std::move(settings);
        } else {
          set_error(response, settings.error());
        }
        job.response.resources.push_back(std::move(response));
      });
}

void serve(Job<AlterConfigs>& job) { alter_all(job); }

void serve(Job<IncrementalAlterConfigs>& job) { alter_all(job); }

void serve(Job<DescribeAcls>& job) { set_error(job.response, acl_refusal(job)); }

void serve(Job<CreateAcls>& job) {
  const KafkaError why = acl_refusal(job);
  job.response.outcomes.assign(job.request.acls.size(),
                               {.error = why.code, .message = why.message});
}

void serve(Job<DeleteAcls>& job) {
  const KafkaError why = acl_refusal(job);
  job.response.outcomes.assign(job.request.filters.size(),
                               {.error = why.code, .message = why.message});
}

}  // namespace lignum::server::kafka
