#include "server/kafka/topic_config.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/coordinator.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/topic_messages.h"
#include "server/kafka/request_context.h"
#include "server/state/meta/stream_config.h"
#include "storage/format/record_batch_reader.h"

namespace lignum::server::kafka {

namespace {

using ConfigEntry = DescribeConfigs::Response::Entry;

// A topic setting, and the broker setting from which Kafka takes its default.
using BrokerSynonym = std::pair<std::string_view, std::string_view>;
constexpr auto kBrokerSynonyms = std::to_array<BrokerSynonym>({
    {"cleanup.policy", "log.cleanup.policy"},
    {"compression.gzip.level", "compression.gzip.level"},
    {"compression.lz4.level", "compression.lz4.level"},
    {"compression.type", "compression.type"},
    {"compression.zstd.level", "compression.zstd.level"},
    {"delete.retention.ms", "log.cleaner.delete.retention.ms"},
    {"file.delete.delay.ms", "log.segment.delete.delay.ms"},
    {"flush.messages", "log.flush.interval.messages"},
    {"flush.ms", "log.flush.interval.ms"},
    {"index.interval.bytes", "log.index.interval.bytes"},
    {"local.retention.bytes", "log.local.retention.bytes"},
    {"local.retention.ms", "log.local.retention.ms"},
    {"max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"},
    {"max.message.bytes", "message.max.bytes"},
    {"message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"},
    {"message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms"},
    {"message.timestamp.type", "log.message.timestamp.type"},
    {"min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio"},
    {"min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"},
    {"min.insync.replicas", "min.insync.replicas"},
    {"preallocate", "log.preallocate"},
    {"retention.bytes", "log.retention.bytes"},
    {"retention.ms", "log.retention.ms"},
    {"segment.bytes", "log.segment.bytes"},
    {"segment.index.bytes", "log.index.size.max.bytes"},
    {"segment.jitter.ms", "log.roll.jitter.ms"},
    {"segment.ms", "log.roll.ms"},
    {"unclean.leader.election.enable", "unclean.leader.election.enable"},
});

// The value of a list after an APPEND or a SUBTRACT (KIP-339).
Checked<std::string> edited_list(const IncrementalAlterConfigs::Change& change,
                                 const net::StreamRoute& stream) {
  const bool appends = change.operation == IncrementalAlterConfigs::kAppend;
  if (!appends && change.operation != IncrementalAlterConfigs::kSubtract) {
    return kafka_error(Code::kInvalidRequest, fmt::format("unknown operation {} on a topic setting",
                                                          static_cast<int>(change.operation)));
  }
  const auto def = find_config_def(change.name);
  if (!def) return kafka_error(Code::kInvalidConfig, def.error().message());
  if ((*def)->type != ConfigType::kList || !change.value) {
    return kafka_error(
        Code::kInvalidConfig,
        fmt::format("cannot append to or subtract from {}: that needs a list setting "
                    "and a value",
                    change.name));
  }
  const auto stored = stream.config.find(change.name);
  std::vector<std::string_view> items = split_config_list(
      stored == stream.config.end() ? (*def)->default_value.value_or("") : stored->second);
  for (const std::string_view item : split_config_list(*change.value)) {
    if (appends) {
      items.push_back(item);
    } else {
      std::erase(items, item);
    }
  }
  return fmt::to_string(fmt::join(items, ","));
}

// The value of a setting that no Kafka client has set. Empty if it is not reported.
std::optional<ConfigEntry> unset_entry(const ConfigDef& def, const net::StreamRoute& stream,
                                       const net::StreamDefaults& defaults) {
  if (!def.default_value) return std::nullopt;
  ConfigEntry entry{
      .name = std::string(def.name), .value = std::string(*def.default_value), .is_default = true};
  if (is_compacted(stream)) return entry;
  // logctl or a policy may have set the retention, or the node's default may have changed since.
  // Tools copy only overrides, so the copy of such a topic would otherwise keep fewer records.
  if (def.name == kRetentionMs) {
    entry.value = std::to_string(stream.retention_ms);
    entry.is_default = stream.retention_ms == defaults.retention_ms;
  } else if (def.name == kRetentionBytes) {
    const std::int64_t bytes = stream.retention_bytes;
    const auto shards = static_cast<std::int64_t>(stream.shards.size());
    // Rounded up: a tool that writes the value back must not shrink the limit, least of all to 0.
    entry.value = std::to_string(bytes <= 0 ? bytes : (bytes - 1) / shards + 1);
    entry.is_default = bytes == defaults.retention_bytes;
  } else if (def.name == kRemoteStorageEnable && is_tiered(stream)) {
    entry.value = "true";
    entry.is_default = defaults.local_retention_ms.has_value();
  } else if (def.name == kLocalRetentionMs && stream.local_retention_ms) {
    // Kafka refuses -1 with a limited retention. Its default of -2 has the same effect.
    if (*stream.local_retention_ms >= 0) entry.value = std::to_string(*stream.local_retention_ms);
    entry.is_default = stream.local_retention_ms == defaults.local_retention_ms.value_or(-1);
  }
  return entry;
}

struct TimestampLimit {
  std::string_view name;
  std::int64_t ms = INT64_MAX;
};

TimestampLimit timestamp_limit(const net::StreamRoute& stream, std::string_view name) {
  for (const std::string_view each : {name, kTimestampDifferenceMaxMs}) {
    const std::int64_t ms = config_number(stream, each).value_or(INT64_MAX);
    if (ms != INT64_MAX) return {.name = each, .ms = ms};
  }
  return {.name = name};
}

Checked<void> check_timestamps(const net::StreamRoute& stream, Bytes batch, TimeMs now) {
  const TimestampLimit before = timestamp_limit(stream, kTimestampBeforeMaxMs);
  const TimestampLimit after = timestamp_limit(stream, kTimestampAfterMaxMs);
  if (before.ms == INT64_MAX && after.ms == INT64_MAX) return {};
  auto reader = BatchReader::open(batch);
  if (!reader) return {};
  for (auto record = reader->next(); record && *record != nullptr; record = reader->next()) {
    const TimeMs timestamp = (*record)->timestamp;
    // A record without a timestamp gets the time of its arrival.
    if (timestamp == -1) continue;
    const bool too_old = timestamp < now - before.ms;
    if (!too_old && (timestamp <= now || timestamp - now <= after.ms)) continue;
    const TimestampLimit& limit = too_old ? before : after;
    return kafka_error(Code::kInvalidTimestamp,
                       fmt::format("a timestamp is too far in the {} ({} = {})",
                                   too_old ? "past" : "future", limit.name, limit.ms));
  }
  return {};
}

}  // namespace

Checked<net::ConfigChanges> changes_in(const std::vector<Setting>& settings) {
  net::ConfigChanges changes;
  for (const Setting& setting : settings) {
    const auto def = find_config_def(setting.name);
    if (!def) return kafka_error(Code::kInvalidConfig, def.error().message());
    if (!changes.emplace(setting.name, setting.value).second) {
      return kafka_error(Code::kInvalidRequest, fmt::format("{} is given twice", setting.name));
    }
  }
  return changes;
}

Checked<net::ConfigChanges> changes_in(const AlterConfigs::Resource& resource,
                                       const net::StreamRoute& stream) {
  TRY_ASSIGN(changes, changes_in(resource.settings));
  for (const ConfigDef& def : config_defs()) {
    // A compacted topic stays compacted, so a request need not repeat that.
    if (def.name != kCleanupPolicy || !is_compacted(stream))
      changes.emplace(def.name, std::nullopt);
  }
  return changes;
}

Checked<net::ConfigChanges> changes_in(const IncrementalAlterConfigs::Resource& resource,
                                       const net::StreamRoute& stream) {
  std::vector<Setting> settings;
  for (const IncrementalAlterConfigs::Change& change : resource.changes) {
    settings.push_back({.name = change.name, .value = std::nullopt});
    if (change.operation == IncrementalAlterConfigs::kSet) {
      // Kafka refuses this too. Taken for a reset, it could shorten the retention.
      if (!change.value) {
        return kafka_error(
            Code::kInvalidRequest,
            "a topic setting cannot be set to null; give a value, or use the operation DELETE");
      }
      settings.back().value = change.value;
    } else if (change.operation != IncrementalAlterConfigs::kDelete) {
      TRY_ASSIGN(list, edited_list(change, stream));
      settings.back().value = std::move(list);
    }
  }
  return changes_in(settings);
}

Checked<net::StreamSettings> checked_update(const net::StreamRoute& stream,
                                            net::ConfigChanges changes,
                                            const RetentionReset& reset) {
  net::StreamSettings update{.config = std::move(changes)};
  const auto limit_after = [&](std::string_view name, std::int64_t current, std::int64_t of_topic,
                               std::int64_t of_node) -> Checked<std::optional<std::int64_t>> {
    const auto found = update.config.find(name);
    if (found == update.config.end() || found->second) return std::nullopt;
    if (stream.config.contains(name)) return of_topic;
    if (!reset.is_explicit || is_compacted(stream) || current == of_node) return std::nullopt;
    // The limit is from logctl, a policy or an earlier default. Tools that reconcile topics delete
    // every override that they do not know, which must not delete records.
    if (of_topic < 0 || (current >= 0 && of_topic >= current)) return of_topic;
    return kafka_error(
        Code::kInvalidConfig,
        fmt::format("{} was not set as a topic setting, and its default would keep fewer records; "
                    "set the value that you want instead of deleting it",
                    name));
  };
  TRY_ASSIGN(ms, limit_after(kRetentionMs, stream.retention_ms, reset.of_topic.retention_ms,
                             reset.of_node.retention_ms));
  TRY_ASSIGN(bytes, limit_after(kRetentionBytes, stream.retention_bytes,
                                reset.of_topic.retention_bytes, reset.of_node.retention_bytes));
  update.retention_ms = ms;
  update.retention_bytes = bytes;
  // A tool that does not know the local retention must not stop offloading, or the disks fill.
  if (const auto local = update.config.find(kLocalRetentionMs);
      is_tiered(stream) && local != update.config.end() && !local->second) {
    update.local_retention_ms =
        reset.is_explicit ? reset.of_topic.local_retention_ms : stream.local_retention_ms;
  }
  const auto updated = update_stream(stream, update);
  if (!updated) return kafka_error(Code::kInvalidConfig, updated.error().message());
  return update;
}

std::vector<ConfigEntry> describe_config(const net::StreamRoute& stream,
                                         const net::StreamDefaults& defaults) {
  using Response = DescribeConfigs::Response;
  std::vector<ConfigEntry> entries;
  for (const ConfigDef& def : config_defs()) {
    const auto stored = stream.config.find(def.name);
    auto entry = stored == stream.config.end()
                     ? unset_entry(def, stream, defaults)
                     : ConfigEntry{.name = stored->first, .value = stored->second};
    if (!entry) continue;
    entry->source = entry->is_default ? Response::kDefault : Response::kOfTopic;
    entry->type = static_cast<std::int8_t>(def.type);
    entries.push_back(*std::move(entry));
  }
  return entries;
}

std::vector<ConfigEntry> describe_broker_config(const net::RoutingTable& table,
                                                const net::StreamDefaults& defaults) {
  std::vector<ConfigEntry> entries;
  const auto add = [&entries](std::string_view name, const auto& value, ConfigType type) {
    entries.push_back({.name = std::string(name),
                       .value = fmt::format("{}", value),
                       .read_only = true,
                       .is_default = true,
                       .source = DescribeConfigs::Response::kDefault,
                       .type = static_cast<std::int8_t>(type)});
  };
  const net::StreamRoute new_topic{.id = {},
                                   .name = {},
                                   .shards = std::vector<GroupId>(defaults.shards),
                                   .retention_ms = defaults.retention_ms,
                                   .retention_bytes = defaults.retention_bytes,
                                   .local_retention_ms = defaults.local_retention_ms};
  for (const auto& [topic_name, broker_name] : kBrokerSynonyms) {
    const ConfigDef& def = *find_config_def(topic_name).value();
    if (const auto entry = unset_entry(def, new_topic, defaults)) {
      add(broker_name, entry->value.value_or(""), def.type);
    }
  }
  const std::int16_t replicas = replication_factor(table);
  add("auto.create.topics.enable", true, ConfigType::kBoolean);
  add("default.replication.factor", replicas, ConfigType::kInt);
  add("delete.topic.enable", true, ConfigType::kBoolean);
  add("group.max.session.timeout.ms", ConsumerMembership::kSessionMaxMs, ConfigType::kInt);
  add("group.max.size", ConsumerMembership::kMembersMax, ConfigType::kInt);
  add("group.min.session.timeout.ms", ConsumerMembership::kSessionMinMs, ConfigType::kInt);
  add("num.partitions", defaults.shards, ConfigType::kInt);
  add("offsets.retention.minutes", Coordinator::kOffsetRetentionMs / to_millis(kMinute),
      ConfigType::kInt);
  add("offsets.topic.replication.factor", replicas, ConfigType::kInt);
  std::ranges::sort(entries, {}, &ConfigEntry::name);
  return entries;
}

std::int16_t replication_factor(const net::RoutingTable& table) {
  std::size_t replicas = 1;
  for (const auto& [group, route] : table.group_routes()) {
    if (group != kMetaGroup) replicas = std::max(replicas, route.replicas.size());
  }
  return static_cast<std::int16_t>(replicas);
}

Checked<void> check_topic_limits(const net::StreamRoute& stream, Bytes batch, TimeMs now) {
  if (stream.config.empty()) return {};
  const auto bytes_max = config_number(stream, kMaxMessageBytes);
  if (bytes_max && std::cmp_greater(batch.size(), *bytes_max)) {
    return kafka_error(Code::kMessageTooLarge,
                       fmt::format("it is too large ({} = {})", kMaxMessageBytes, *bytes_max));
  }
  return check_timestamps(stream, batch, now);
}

}  // namespace lignum::server::kafka
