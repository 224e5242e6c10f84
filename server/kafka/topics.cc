// Kafka clients create, change and delete topics, which are streams.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/call.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/stream_settings.h"
#include "server/group/meta/meta_group.h"
#include "server/kafka/exchange.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/topic_config.h"
#include "server/state/meta/stream_config.h"

namespace lignum::server::kafka {

namespace {

// Topics that one request may create, change or delete.
constexpr std::size_t kChangesMax = 1000;

// Settings in one DescribeConfigs response: all of about 10,000 topics.
constexpr std::size_t kDescribedSettingsMax = 400'000;
// The memory of each, which is charged beyond the first few topics.
constexpr std::size_t kSettingBytes = 256;
constexpr std::size_t kPrepaidSettings = 1000;

Trouble trouble_of(const Error& error) {
  const auto with = [&error](Code code) {
    return Trouble{.code = code, .message = error.message()};
  };
  if (error.may_retry() || error.outcome_unknown()) return with(Code::kRequestTimedOut);
  if (error.code() == Errc::kAlreadyExists) return with(Code::kTopicAlreadyExists);
  const Code code = code_of(error.code());
  return with(code == Code::kNotLeaderOrFollower ? Code::kPolicyViolation : code);
}

template <class Answer>
void set_trouble(Answer& answer, const Trouble& why) {
  answer.error = why.code;
  if constexpr (requires { answer.message; }) answer.message = why.message;
}

std::unexpected<Trouble> too_many() {
  return trouble(Code::kPolicyViolation,
                 fmt::format("one request may change {} topics; send several", kChangesMax));
}

Checked<wire::CreateStreamRequest> wish_for(const Exchange& exchange,
                                            const CreateTopics::Topic& topic) {
  const auto found = exchange.find_stream(topic.name);
  if (found)
    return trouble(Code::kTopicAlreadyExists, fmt::format("topic '{}' already exists", topic.name));
  if (found.error().code != Code::kUnknownTopicOrPartition) return std::unexpected(found.error());
  if (const auto valid = check_new_stream_name(topic.name); !valid) {
    return trouble(Code::kInvalidTopic, valid.error().message());
  }
  if (!topic.placements.empty()) {
    return trouble(Code::kInvalidReplicaAssignment,
                   "Lignum places the replicas itself; give only the number of partitions");
  }
  const MetaDefaults& defaults = exchange.broker().defaults;
  const auto shards =
      topic.partitions == -1 ? defaults.shards : static_cast<std::uint32_t>(topic.partitions);
  if (!check_shard_count(shards)) {
    return trouble(Code::kInvalidPartitions,
                   fmt::format("a topic has 1 to {} partitions", kShardsPerStreamMax));
  }
  wire::CreateStreamRequest wish;
  wish.set_name(topic.name);
  wish.set_shards(shards);
  TRY_ASSIGN(changes, changes_in(topic.settings));
  TRY(checked_update({.id = {}, .name = topic.name, .shards = std::vector<GroupId>(shards)},
                     changes, defaults));
  encode_config(changes, *wish.mutable_config());
  return wish;
}

// Sends a change to the leader of group 0, and logs it.
template <class Answer>
void change_catalogue(Exchange& exchange, net::Call call, std::string_view action, Answer& answer) {
  exchange.ask_cluster(std::move(call), Exchange::kAskWithin,
                       [&exchange, action, &answer](const Result<wire::Response>& reply) {
                         if (!reply) set_trouble(answer, trouble_of(reply.error()));
                         exchange.broker().note(exchange.link().caller,
                                                {.action = action,
                                                 .name = answer.name,
                                                 .failure = reply ? "" : reply.error().message()});
                       });
}

// So that the client's next request to this node sees the change.
void confirm_afterwards(Exchange& exchange) {
  exchange.then([&exchange] { exchange.confirm(); });
}

template <class Resource>
Checked<void> alter(Exchange& exchange, const Resource& resource, bool only_check,
                    Altered::Resource& answer) {
  if (answer.type != kTopicResource) {
    return trouble(Code::kInvalidRequest,
                   "only topics can be changed here; the settings of a node are those of logd");
  }
  TRY_ASSIGN(stream, exchange.find_stream(answer.name));
  TRY_ASSIGN(changes, changes_in(resource, *stream));
  TRY_ASSIGN(update, checked_update(*stream, std::move(changes), exchange.broker().defaults));
  if (only_check || update.config.empty()) return {};
  net::Call call;
  wire::ChangeStreamRequest& wish = *call.request.mutable_change_stream();
  wish.set_name(answer.name);
  if (update.retention_ms) wish.set_retention_ms(*update.retention_ms);
  if (update.retention_bytes) wish.set_retention_bytes(*update.retention_bytes);
  encode_config(update.config, *wish.mutable_config());
  change_catalogue(exchange, std::move(call), "change stream", answer);
  return {};
}

template <class Request>
void alter_all(Job<Request>& job) {
  job.response.resources.resize(job.request.resources.size());
  for (std::size_t i = 0; i < job.request.resources.size(); ++i) {
    const auto& resource = job.request.resources[i];
    Altered::Resource& answer = job.response.resources[i];
    answer = {.type = resource.type, .name = resource.name};
    const auto begun =
        i < kChangesMax ? alter(job, resource, job.request.only_check, answer) : too_many();
    if (!begun) set_trouble(answer, begun.error());
  }
  confirm_afterwards(job);
}

using Entries = std::vector<DescribeConfigs::Response::Entry>;

Entries broker_settings(const MetaDefaults& defaults) {
  Entries entries;
  const auto add = [&entries](std::string name, std::string value, ConfigType type) {
    entries.push_back({.name = std::move(name),
                       .value = std::move(value),
                       .read_only = true,
                       .is_default = true,
                       .source = DescribeConfigs::Response::kDefault,
                       .type = static_cast<std::int8_t>(type)});
  };
  add("auto.create.topics.enable", "true", ConfigType::kBoolean);
  add("num.partitions", std::to_string(defaults.shards), ConfigType::kInt);
  add("log.retention.ms", std::to_string(defaults.retention_ms), ConfigType::kLong);
  return entries;
}

Checked<Entries> settings_of(const Job<DescribeConfigs>& job,
                             const DescribeConfigs::Resource& resource) {
  Entries entries;
  if (resource.type == kBrokerResource) {
    TRY(job.check({.right = Right::kLogin}));
    entries = broker_settings(job.broker().defaults);
  } else if (resource.type == kTopicResource) {
    TRY_ASSIGN(stream, job.find_stream(resource.name));
    entries = describe_config(*stream, job.broker().defaults);
  } else {
    return trouble(Code::kInvalidRequest, "only topics and brokers have settings");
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
                 DeleteRecords::Response::Partition& answer) {
  wire::Request request;
  wire::TrimRequest& trim = *request.mutable_trim();
  trim.set_stream(shard.stream.value());
  trim.set_shard(shard.shard.value());
  trim.set_before_offset(offset);
  exchange.ask_node(std::move(request), {}, [&answer](const wire::Response& reply) {
    if (const auto error = net::failure_of(reply)) {
      // The topic is compacted.
      const bool forbidden = error->code() == Errc::kInvalidArgument;
      answer.error = forbidden ? Code::kPolicyViolation : code_of(error->code());
    } else {
      answer.start_offset = static_cast<std::int64_t>(reply.trim().start_offset());
    }
  });
}

}  // namespace

void serve(Job<CreateTopics>& job) {
  job.response.topics.resize(job.request.topics.size());
  for (std::size_t i = 0; i < job.request.topics.size(); ++i) {
    const CreateTopics::Topic& topic = job.request.topics[i];
    CreateTopics::Response::Topic& answer = job.response.topics[i];
    answer.name = topic.name;
    auto wish = i < kChangesMax ? wish_for(job, topic) : too_many();
    if (!wish) set_trouble(answer, wish.error());
    if (!wish || job.request.only_check) continue;
    create_stream(job, *std::move(wish), [&answer](const Result<wire::CreateStreamReply>& made) {
      if (!made) return set_trouble(answer, trouble_of(made.error()));
      if (!made->existed()) return;
      set_trouble(answer, {.code = Code::kTopicAlreadyExists,
                           .message = fmt::format("topic '{}' already exists", answer.name)});
    });
  }
  confirm_afterwards(job);
}

void serve(Job<DeleteTopics>& job) {
  job.response.topics.resize(job.request.topics.size());
  for (std::size_t i = 0; i < job.request.topics.size(); ++i) {
    DeleteTopics::Response::Topic& answer = job.response.topics[i];
    answer.name = job.request.topics[i];
    const auto stream = i < kChangesMax ? job.find_stream(answer.name) : too_many();
    if (!stream) {
      set_trouble(answer, stream.error());
      continue;
    }
    net::Call call;
    call.request.mutable_delete_stream()->set_name(answer.name);
    // A repetition could delete a new stream with the same name.
    call.retry = net::Retry::kUnlessStarted;
    change_catalogue(job, std::move(call), "delete stream", answer);
  }
  confirm_afterwards(job);
}

void serve(Job<CreatePartitions>& job) {
  for (const CreatePartitions::Topic& topic : job.request.topics) {
    const auto stream = job.find_stream(topic.name);
    job.response.topics.push_back({.name = topic.name});
    set_trouble(job.response.topics.back(),
                !stream ? stream.error()
                        : Trouble{.code = Code::kInvalidPartitions,
                                  .message = "the number of partitions cannot change in Lignum; "
                                             "create a new topic"});
  }
}

void serve(Job<DeleteRecords>& job) {
  each_partition(
      job, job.request.topics, job.response.topics,
      [&job](const DeleteRecords::Partition& asked, DeleteRecords::Response::Partition& answer,
             ShardKey shard) {
        if (asked.offset >= 0)
          return trim_before(job, shard, static_cast<std::uint64_t>(asked.offset), answer);
        if (asked.offset != -1) {
          answer.error = Code::kOffsetOutOfRange;
          return;
        }
        wire::Request request;
        request.mutable_offsets()->set_stream(shard.stream.value());
        request.mutable_offsets()->set_shard(shard.shard.value());
        request.mutable_offsets()->set_linearizable(true);
        job.ask_node(std::move(request), {}, [&job, shard, &answer](const wire::Response& reply) {
          const auto error = net::failure_of(reply);
          if (!error) return trim_before(job, shard, reply.offsets().watermark(), answer);
          answer.error = code_of(error->code());
        });
      });
}

void serve(Job<DescribeConfigs>& job) {
  std::size_t described = 0;
  for (const DescribeConfigs::Resource& resource : job.request.resources) {
    DescribeConfigs::Response::Resource answer{.type = resource.type, .name = resource.name};
    auto settings =
        described < kDescribedSettingsMax
            ? settings_of(job, resource)
            : trouble(Code::kPolicyViolation,
                      "too many settings in one request; describe fewer topics at once");
    if (settings && described >= kPrepaidSettings) {
      const std::size_t copies = job.request.wants_synonyms ? 2 : 1;
      const auto grown = job.memory.grow(settings->size() * copies * kSettingBytes);
      if (!grown) settings = trouble(Code::kPolicyViolation, grown.error().message());
    }
    if (settings) {
      described += settings->size();
      answer.settings = *std::move(settings);
    } else {
      set_trouble(answer, settings.error());
    }
    job.response.resources.push_back(std::move(answer));
  }
}

void serve(Job<AlterConfigs>& job) { alter_all(job); }

void serve(Job<IncrementalAlterConfigs>& job) { alter_all(job); }

}  // namespace lignum::server::kafka
