// Kafka clients create, change and delete topics, which are streams.

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/client/call.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/meta_group.h"
#include "server/kafka/exchange.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/meta/stream_settings.h"
#include "server/service/call.h"

namespace lignum::server::kafka {

namespace {

// Topics that one request may create, change or delete.
constexpr std::size_t kChangesMax = 1000;

struct FixedSetting {
  std::string_view name;
  std::string_view value;
  // Why no other value is accepted. Empty: any is, because no client can notice a difference.
  std::string_view why{};
};

// What Lignum does for every stream, in Kafka's words.
constexpr std::array<FixedSetting, 5> kFixedSettings = {{
    {.name = "cleanup.policy", .value = "delete", .why = "Lignum does not compact topics"},
    {.name = "compression.type", .value = "producer"},
    {.name = "max.message.bytes", .value = "1048588", .why = "a record has at most 1 MiB"},
    {.name = "message.timestamp.type",
     .value = "CreateTime",
     .why = "records keep the time that their producer gave them"},
    {.name = "unclean.leader.election.enable", .value = "false"},
}};

// These are about files and replicas, which Lignum handles in its own way.
constexpr std::array<std::string_view, 7> kIgnoredSettings = {"segment.",
                                                              "flush.",
                                                              "index.",
                                                              "min.insync.replicas",
                                                              "preallocate",
                                                              "file.delete.delay.ms",
                                                              "message.format.version"};

Checked<std::int64_t> parse_limit(const Setting& setting, std::int64_t by_default) {
  if (!setting.value) return by_default;
  const std::string& text = *setting.value;
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error == std::errc() && end == text.data() + text.size() && number >= -1) return number;
  return trouble(Code::kInvalidConfig,
                 fmt::format("{} must be a number from 0 on, or -1 for no limit", setting.name));
}

Checked<void> check_fixed(const Setting& setting) {
  const auto* const fixed = std::ranges::find(kFixedSettings, setting.name, &FixedSetting::name);
  if (fixed == kFixedSettings.end()) {
    const auto covers = [&](std::string_view start) { return setting.name.starts_with(start); };
    if (std::ranges::any_of(kIgnoredSettings, covers)) return {};
    return trouble(
        Code::kInvalidConfig,
        fmt::format("Lignum has no setting '{}'; a topic has retention.ms and retention.bytes",
                    cut_text(setting.name, kStreamNameBytesMax)));
  }
  if (fixed->why.empty() || !setting.value || *setting.value == fixed->value) return {};
  return trouble(Code::kInvalidConfig,
                 fmt::format("{} must be {}: {}", fixed->name, fixed->value, fixed->why));
}

// Sets the retention in a request to create or change a stream that has `shards`.
template <class Wish>
Checked<void> apply_settings(const std::vector<Setting>& settings, std::size_t shards,
                             const MetaDefaults& defaults, Wish& wish) {
  for (const Setting& setting : settings) {
    if (setting.name == "retention.ms") {
      TRY_ASSIGN(limit, parse_limit(setting, defaults.retention_ms));
      wish.set_retention_ms(limit);
    } else if (setting.name == "retention.bytes") {
      TRY_ASSIGN(limit, parse_limit(setting, defaults.retention_bytes));
      // Kafka's limit is for each partition, Lignum's for the whole stream.
      const bool each = setting.value && limit > 0;
      if (each && __builtin_mul_overflow(limit, static_cast<std::int64_t>(shards), &limit))
        limit = -1;
      wish.set_retention_bytes(limit);
    } else {
      TRY(check_fixed(setting));
    }
  }
  return {};
}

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
  TRY(apply_settings(topic.settings, shards, defaults, wish));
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

Checked<void> alter(Exchange& exchange, const Checked<std::vector<Setting>>& settings,
                    bool only_check, Altered::Resource& answer) {
  if (answer.type != kTopicResource) {
    return trouble(Code::kInvalidRequest,
                   "only topics can be changed here; the settings of a node are those of logd");
  }
  TRY_ASSIGN(stream, exchange.find_stream(answer.name));
  if (!settings) return std::unexpected(settings.error());
  net::Call call;
  wire::ChangeStreamRequest& wish = *call.request.mutable_change_stream();
  wish.set_name(answer.name);
  TRY(apply_settings(*settings, stream->shards.size(), exchange.broker().defaults, wish));
  if (!only_check && (wish.has_retention_ms() || wish.has_retention_bytes())) {
    change_catalogue(exchange, std::move(call), "change stream", answer);
  }
  return {};
}

Checked<std::vector<Setting>> settings_in(const AlterConfigs::Resource& resource) {
  std::vector<Setting> settings = {{.name = "retention.ms", .value = std::nullopt},
                                   {.name = "retention.bytes", .value = std::nullopt}};
  settings.insert(settings.end(), resource.settings.begin(), resource.settings.end());
  return settings;
}

Checked<std::vector<Setting>> settings_in(const IncrementalAlterConfigs::Resource& resource) {
  std::vector<Setting> settings;
  for (const IncrementalAlterConfigs::Change& change : resource.changes) {
    const bool sets = change.operation == IncrementalAlterConfigs::kSet;
    if (!sets && change.operation != IncrementalAlterConfigs::kDelete) {
      return trouble(Code::kInvalidConfig, "no setting of Lignum is a list; set or delete it");
    }
    settings.push_back({.name = change.name, .value = sets ? change.value : std::nullopt});
  }
  return settings;
}

template <class Request>
void alter_all(Job<Request>& job) {
  job.response.resources.resize(job.request.resources.size());
  for (std::size_t i = 0; i < job.request.resources.size(); ++i) {
    const auto& resource = job.request.resources[i];
    Altered::Resource& answer = job.response.resources[i];
    answer = {.type = resource.type, .name = resource.name};
    const auto begun = i < kChangesMax
                           ? alter(job, settings_in(resource), job.request.only_check, answer)
                           : too_many();
    if (!begun) set_trouble(answer, begun.error());
  }
  confirm_afterwards(job);
}

Checked<std::vector<DescribeConfigs::Response::Entry>> settings_of(
    const Exchange& exchange, const DescribeConfigs::Resource& resource) {
  using Response = DescribeConfigs::Response;
  std::vector<Response::Entry> entries;
  const auto add = [&](std::string_view name, std::string value, bool is_default, bool read_only) {
    const auto& wanted = resource.settings;
    if (wanted && !wanted->empty() && std::ranges::count(*wanted, name) == 0) return;
    entries.push_back({.name = std::string(name),
                       .value = std::move(value),
                       .read_only = read_only,
                       .is_default = is_default,
                       .source = is_default ? Response::kDefault : Response::kOfTopic});
  };
  const MetaDefaults& defaults = exchange.broker().defaults;
  if (resource.type == kBrokerResource) {
    TRY(exchange.check({.right = Right::kLogin}));
    add("auto.create.topics.enable", "true", true, true);
    add("num.partitions", std::to_string(defaults.shards), true, true);
    add("log.retention.ms", std::to_string(defaults.retention_ms), true, true);
    return entries;
  }
  if (resource.type != kTopicResource) {
    return trouble(Code::kInvalidRequest, "only topics and brokers have settings");
  }
  TRY_ASSIGN(stream, exchange.find_stream(resource.name));
  const std::int64_t bytes = stream->retention_bytes;
  const auto shards = static_cast<std::int64_t>(stream->shards.size());
  add("retention.ms", std::to_string(stream->retention_ms),
      stream->retention_ms == defaults.retention_ms, false);
  add("retention.bytes", std::to_string(bytes < 0 ? bytes : bytes / shards),
      bytes == defaults.retention_bytes, false);
  for (const FixedSetting& fixed : kFixedSettings)
    add(fixed.name, std::string(fixed.value), true, true);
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
      answer.error = code_of(error->code());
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
  for (const DescribeConfigs::Resource& resource : job.request.resources) {
    DescribeConfigs::Response::Resource answer{.type = resource.type, .name = resource.name};
    // Each one takes a thousand bytes of memory.
    auto settings = job.response.resources.size() < kStreamsMax
                        ? settings_of(job, resource)
                        : trouble(Code::kPolicyViolation, "too many in one request");
    if (settings) {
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
