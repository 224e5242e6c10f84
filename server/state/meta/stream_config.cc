#include "server/state/meta/stream_config.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "server/base/stream_validation.h"
#include "storage/format/record_batch.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_settings_text.h"

namespace lignum::server {

namespace {

// Every reply that describes a stream carries its configuration, and must fit into a header.
constexpr std::size_t kConfigValueBytesMax = 512;
// Kafka's default: 1 MiB, and the offset and length in front of a batch.
constexpr std::int64_t kMessageBytesMax = 1'048'588;
constexpr std::string_view kLongMax = "9223372036854775807";

constexpr ConfigDef long_def(std::string_view name, std::optional<std::string_view> value,
                             std::int64_t min = 0) {
  return {.name = name, .type = ConfigType::kLong, .default_value = value, .min = min};
}

constexpr ConfigDef int_def(std::string_view name, std::string_view value, std::int64_t min,
                            std::int64_t max = INT32_MAX) {
  return {.name = name, .type = ConfigType::kInt, .default_value = value, .min = min, .max = max};
}

constexpr ConfigDef boolean_def(std::string_view name,
                                std::optional<std::string_view> value = "false") {
  return {
      .name = name, .type = ConfigType::kBoolean, .default_value = value, .choices = "true,false"};
}

constexpr ConfigDef replicas_def(std::string_view name) {
  return {.name = name, .type = ConfigType::kList, .default_value = ""};
}

// Names, types and bounds are those of Kafka 4.4, or of 3.x where those are wider. The defaults are
// Kafka's too, except where Lignum behaves differently.
constexpr std::array kConfigDefs = {
    ConfigDef{.name = kCleanupPolicy,
              .type = ConfigType::kList,
              .default_value = "delete",
              .choices = "compact,delete"},
    int_def("compression.gzip.level", "-1", -1, 9),
    int_def("compression.lz4.level", "9", 1, 17),
    ConfigDef{.name = "compression.type",
              .type = ConfigType::kString,
              .default_value = "producer",
              .choices = "producer,uncompressed,gzip,snappy,lz4,zstd"},
    int_def("compression.zstd.level", "3", -131'072, 22),
    long_def("delete.retention.ms", "86400000"),
    boolean_def("errors.deadletterqueue.group.enable"),
    long_def("file.delete.delay.ms", "60000"),
    long_def("flush.messages", kLongMax, 1),
    long_def("flush.ms", kLongMax),
    replicas_def("follower.replication.throttled.replicas"),
    int_def("index.interval.bytes", "4096", 0),
    replicas_def("leader.replication.throttled.replicas"),
    long_def("local.retention.bytes", "-2", -2),
    long_def(kLocalRetentionMs, "-2", -2),
    long_def("max.compaction.lag.ms", kLongMax, 1),
    ConfigDef{.name = "max.decompressed.message.bytes",
              .type = ConfigType::kInt,
              .default_value = "2147483639",
              .min = kDecompressedBytesMax,
              .max = 2'147'483'639,
              .restriction = "Lignum enforces only its own limit of 16 MiB for a batch"},
    ConfigDef{.name = kMaxMessageBytes,
              .type = ConfigType::kInt,
              .default_value = "1048588",
              .max = kMessageBytesMax,
              .restriction = "a record has at most 1 MiB"},
    boolean_def("message.downconversion.enable", std::nullopt),
    ConfigDef{.name = "message.format.version", .type = ConfigType::kString},
    long_def(kTimestampAfterMaxMs, kLongMax),
    long_def(kTimestampBeforeMaxMs, kLongMax),
    long_def(kTimestampDifferenceMaxMs, std::nullopt),
    ConfigDef{.name = "message.timestamp.type",
              .type = ConfigType::kString,
              .default_value = "CreateTime",
              .choices = "CreateTime",
              .restriction = "records keep the timestamp that their producer gave them"},
    ConfigDef{.name = "min.cleanable.dirty.ratio",
              .type = ConfigType::kDouble,
              .default_value = "0.5",
              .max = 1},
    long_def("min.compaction.lag.ms", "3600000"),
    int_def("min.insync.replicas", "1", 1),
    boolean_def("preallocate"),
    long_def("remote.copy.lag.bytes", "-1", -1),
    long_def("remote.copy.lag.ms", "0", -1),
    boolean_def("remote.log.copy.disable"),
    boolean_def("remote.log.delete.on.disable"),
    boolean_def(kRemoteStorageEnable),
    long_def(kRetentionBytes, "-1", -1),
    long_def(kRetentionMs, "-1", -1),
    int_def("segment.bytes", "1073741824", 14),
    int_def("segment.index.bytes", "10485760", 4),
    long_def("segment.jitter.ms", "0"),
    long_def("segment.ms", "604800000", 1),
    boolean_def("unclean.leader.election.enable"),
};
static_assert(std::ranges::is_sorted(kConfigDefs, {}, &ConfigDef::name));

std::string_view trim_spaces(std::string_view text) {
  while (text.starts_with(' ')) text.remove_prefix(1);
  while (text.ends_with(' ')) text.remove_suffix(1);
  return text;
}

bool is_printable_ascii(char each) { return each >= ' ' && each <= '~'; }

template <class Number>
std::optional<Number> parse_config_number(std::string_view text) {
  Number number = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
  return error == std::errc() && end == text.end() ? std::optional(number) : std::nullopt;
}

bool is_choice(const ConfigDef& def, std::string_view value) {
  return def.choices.empty() || std::ranges::count(split_config_list(def.choices), value) > 0;
}

std::optional<std::string> canonical_list(const ConfigDef& def, std::string_view text) {
  std::vector<std::string_view> items;
  for (const std::string_view item : split_config_list(text)) {
    if (item.empty() || !is_choice(def, item)) return std::nullopt;
    if (std::ranges::count(items, item) == 0) items.push_back(item);
  }
  if (items.empty() && !def.choices.empty()) return std::nullopt;
  return fmt::to_string(fmt::join(items, ","));
}

// Empty if `text` is not a valid value.
std::optional<std::string> canonical_value(const ConfigDef& def, std::string_view text) {
  std::string value(text);
  switch (def.type) {
    case ConfigType::kInt:
    case ConfigType::kLong: {
      const auto number = parse_config_number<std::int64_t>(text);
      if (!number || *number < def.min || *number > def.max) return std::nullopt;
      return std::to_string(*number);
    }
    case ConfigType::kDouble: {
      const auto number = parse_config_number<double>(text);
      const bool valid = number && *number >= static_cast<double>(def.min) &&
                         *number <= static_cast<double>(def.max);
      return valid ? std::optional(value) : std::nullopt;
    }
    case ConfigType::kList:
      return canonical_list(def, text);
    case ConfigType::kBoolean:
      value = ascii_lowercase(text);
      break;
    case ConfigType::kString:
      break;
  }
  return is_choice(def, value) ? std::optional(value) : std::nullopt;
}

// Completes "NAME must be ".
std::string expected_values(const ConfigDef& def) {
  const std::vector<std::string_view> choices = split_config_list(def.choices);
  if (def.type == ConfigType::kList) {
    return choices.empty() ? "a list without empty items"
                           : fmt::format("a list of {}", fmt::join(choices, " and "));
  }
  if (!choices.empty()) return fmt::to_string(fmt::join(choices, " or "));
  if (def.max == INT64_MAX) return fmt::format("an integer of at least {}", def.min);
  return fmt::format("{} from {} to {}",
                     def.type == ConfigType::kDouble ? "a number" : "an integer", def.min, def.max);
}

Result<std::string> check_config_value(const ConfigDef& def, std::string_view text) {
  if (text.size() > kConfigValueBytesMax || !std::ranges::all_of(text, is_printable_ascii)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{} must be at most {} printable ASCII characters", def.name,
                            kConfigValueBytesMax));
  }
  if (auto value = canonical_value(def, trim_spaces(text))) return *std::move(value);
  return fail(Errc::kInvalidArgument,
              fmt::format("{} must be {}, not '{}'{}{}", def.name, expected_values(def), text,
                          def.restriction.empty() ? "" : ": ", def.restriction));
}

Result<void> apply_config(const net::ConfigChanges& changes, net::StreamConfig& config) {
  for (const auto& [name, given] : changes) {
    TRY_ASSIGN(def, find_config_def(name));
    config.erase(name);
    if (!given) continue;
    TRY_ASSIGN(value, check_config_value(*def, *given));
    config.emplace(name, std::move(value));
  }
  return {};
}

void derive_retention(net::StreamRoute& stream) {
  if (is_compacted(stream)) {
    stream.retention_ms = -1;
    stream.retention_bytes = -1;
    stream.evict_after_ms = -1;
    return;
  }
  stream.retention_ms = config_number(stream, kRetentionMs).value_or(stream.retention_ms);
  if (const auto bytes_per_shard = config_number(stream, kRetentionBytes)) {
    const auto shards = static_cast<std::int64_t>(stream.shards.size());
    if (*bytes_per_shard < 0 ||
        __builtin_mul_overflow(*bytes_per_shard, shards, &stream.retention_bytes)) {
      stream.retention_bytes = -1;
    }
  }
}

void cancel_pending_limits(net::StreamRoute& stream, const net::StreamSettings& update) {
  // A growth that was under way also updates a deleted stream.
  if (!stream.pending || stream.is_deleted()) return;
  net::PendingDeletion& pending = *stream.pending;
  const net::PendingDeletion before = pending;
  if (update.retention_ms || update.config.contains(kRetentionMs)) pending.retention_ms.reset();
  if (update.retention_bytes || update.config.contains(kRetentionBytes))
    pending.retention_bytes.reset();
  if (pending != before) pending.records.reset();
  if (is_compacted(stream) || (!pending.retention_ms && !pending.retention_bytes))
    stream.pending.reset();
}

Result<void> set_eviction(net::StreamRoute& stream, std::int64_t after_ms) {
  if (after_ms < -1) {
    return fail(Errc::kInvalidArgument,
                fmt::format("evict_after_ms = {}; must be 0 or more, or -1 for never", after_ms));
  }
  if (after_ms >= 0 && (is_compacted(stream) || is_internal_stream(stream.name))) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' {}, so its records cannot be evicted", stream.name,
                            is_compacted(stream) ? "has cleanup.policy=compact" : "is internal"));
  }
  stream.evict_after_ms = after_ms;
  return {};
}

// Returns the value that a request gives a topic setting, in lower case; empty if there is none.
std::string requested_config(const net::StreamSettings& settings, std::string_view name) {
  const auto found = settings.config.find(name);
  return found == settings.config.end() ? "" : ascii_lowercase(found->second.value_or(""));
}

// `stream` already has the topic settings of the update.
Result<void> set_tiering(net::StreamRoute& stream, const net::StreamSettings& update) {
  const std::string enable = requested_config(update, kRemoteStorageEnable);
  if (update.local_retention_ms == kTierOff) {
    stream.local_retention_ms.reset();
    return {};
  }
  if (!is_tiered(stream) && !update.local_retention_ms && !enable.contains("true")) return {};
  std::optional<std::int64_t> age_ms = stream.local_retention_ms;
  if (update.local_retention_ms && requested_config(update, kLocalRetentionMs).empty()) {
    TRY(check_retention("local_retention_ms", *update.local_retention_ms));
    age_ms = update.local_retention_ms;
  } else if (!is_tiered(stream) || update.config.contains(kLocalRetentionMs)) {
    // Kafka's -2 keeps the records on the disks for their whole retention, as -1 does.
    age_ms = std::max<std::int64_t>(config_number(stream, kLocalRetentionMs).value_or(-1), -1);
  }
  // A request to keep the records on the disks must not make the stream tiered for good.
  if (!is_tiered(stream) && age_ms == -1 && !enable.contains("true")) return {};
  if (is_compacted(stream) || is_internal_stream(stream.name)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' cannot both have a local retention and be {}", stream.name,
                            is_compacted(stream) ? "compacted" : "internal"));
  }
  if (enable.contains("false")) {
    return fail(Errc::kInvalidArgument,
                fmt::format("remote.storage.enable of '{}' cannot be false, because it has a local "
                            "retention; set local.retention.ms=-1 to stop offloading",
                            stream.name));
  }
  stream.local_retention_ms = age_ms;
  stream.config.erase(std::string(kRemoteStorageEnable));
  stream.config.erase(std::string(kLocalRetentionMs));
  return {};
}

std::string_view cleanup_policy(const net::StreamRoute& stream) {
  const auto found = stream.config.find(kCleanupPolicy);
  return found == stream.config.end() ? std::string_view() : found->second;
}

}  // namespace

bool requests_tiering(const net::StreamSettings& settings) {
  if (requested_config(settings, kRemoteStorageEnable).contains("true")) return true;
  // In set_tiering(), the topic setting overrides "forever".
  return settings.local_retention_ms && (*settings.local_retention_ms >= 0 ||
                                         !requested_config(settings, kLocalRetentionMs).empty());
}

bool takes_default_tiering(const net::StreamSettings& settings) {
  return !settings.local_retention_ms &&
         !requested_config(settings, kCleanupPolicy).contains("compact") &&
         !requested_config(settings, kRemoteStorageEnable).contains("false");
}

net::StreamSettings with_defaults(net::StreamSettings settings, const net::StreamDefaults& defaults,
                                  bool for_logs) {
  if (!settings.shards) settings.shards = defaults.shards;
  if (!settings.retention_ms) settings.retention_ms = defaults.retention_ms;
  if (!settings.retention_bytes) settings.retention_bytes = defaults.retention_bytes;
  if (!settings.evict_after_ms && for_logs && settings.config.empty()) {
    settings.evict_after_ms = defaults.logs_evict_after_ms;
  }
  if (takes_default_tiering(settings)) settings.local_retention_ms = defaults.local_retention_ms;
  // The command says "never" by omitting the field.
  if (settings.evict_after_ms.value_or(-1) < 0) settings.evict_after_ms.reset();
  // Beside remote.storage.enable, "forever" is the leader's approval (apply_stream_command()).
  if (settings.local_retention_ms < 0 &&
      !requested_config(settings, kRemoteStorageEnable).contains("true")) {
    settings.local_retention_ms.reset();
  }
  return settings;
}

std::vector<SettingText> describe_settings(const net::StreamSettings& settings,
                                           const net::StreamRoute* old) {
  std::vector<SettingText> texts;
  if (settings.shards) {
    texts.push_back({.name = "shards",
                     .value = std::to_string(*settings.shards),
                     .old_value = old == nullptr ? "" : std::to_string(old->shards.size())});
  }
  for (const net::StreamSettingDef& def : net::kStreamSettingsByLevel) {
    const std::optional<std::int64_t> value = settings.*def.member;
    if (!value) continue;
    texts.push_back({.name = def.name,
                     .value = def.print(*value),
                     .old_value = old == nullptr ? "" : def.print(def.current(*old))});
  }
  return texts;
}

Result<void> check_same_settings(const net::StreamRoute& stream,
                                 const net::StreamSettings& wanted) {
  // The texts are exact, so two valid values differ if and only if their texts do.
  std::vector<SettingText> texts = describe_settings(wanted, &stream);
  for (const auto& [name, value] : wanted.config) {
    if (name == kLocalRetentionMs && stream.local_retention_ms) {
      // A default may have made the stream tiered, and it then does not store this setting.
      texts.push_back({.name = name,
                       .value = value == "-2" ? "-1" : value.value_or("-1"),
                       .old_value = std::to_string(*stream.local_retention_ms)});
      continue;
    }
    const auto found = stream.config.find(name);
    texts.push_back({.name = name,
                     .value = value.value_or("the default"),
                     .old_value = found == stream.config.end() ? "the default" : found->second});
  }
  std::vector<std::string> differ;
  for (const auto& [name, value, old_value] : texts) {
    if (value != old_value)
      differ.push_back(fmt::format("{} = {}, not {}", name, old_value, value));
  }
  if (differ.empty()) return {};
  return fail(Errc::kAlreadyExists,
              fmt::format("stream '{}' exists with {}", stream.name, fmt::join(differ, ", ")));
}

bool affects_deletion(const net::StreamRoute& before, const net::StreamRoute& after) {
  return std::ranges::any_of(net::kStreamSettings, [&](const net::StreamSettingDef& def) {
    return def.effect != net::SettingEffect::kNone && def.current(before) != def.current(after);
  });
}

std::span<const ConfigDef> config_defs() { return kConfigDefs; }

Result<const ConfigDef*> find_config_def(std::string_view name) {
  const auto* const found = std::ranges::find(kConfigDefs, name, &ConfigDef::name);
  if (found != kConfigDefs.end()) return found;
  std::string shown(name.substr(0, kStreamNameBytesMax));
  std::ranges::replace_if(shown, [](char each) { return !is_printable_ascii(each); }, '?');
  return fail(
      Errc::kInvalidArgument,
      fmt::format("unknown topic setting '{}'; describe a topic to list the settings", shown));
}

std::vector<std::string_view> split_config_list(std::string_view list) {
  std::vector<std::string_view> items;
  if (trim_spaces(list).empty()) return items;
  for (std::size_t start = 0; start <= list.size();) {
    const std::size_t end = std::min(list.find(',', start), list.size());
    items.push_back(trim_spaces(list.substr(start, end - start)));
    start = end + 1;
  }
  return items;
}

Result<net::StreamRoute> update_stream(net::StreamRoute stream, const net::StreamSettings& update) {
  const bool was_compacted = is_compacted(stream);
  if (update.retention_ms) {
    TRY(check_retention("retention_ms", *update.retention_ms));
    stream.retention_ms = *update.retention_ms;
    stream.config.erase(std::string(kRetentionMs));
  }
  if (update.retention_bytes) {
    TRY(check_retention("retention_bytes", *update.retention_bytes));
    stream.retention_bytes = *update.retention_bytes;
    stream.config.erase(std::string(kRetentionBytes));
  }
  const bool limited = stream.retention_ms >= 0 || stream.retention_bytes >= 0;
  if (was_compacted && limited && update.config.empty()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream '{}' has cleanup.policy=compact, so it cannot have a retention",
                            stream.name));
  }
  TRY(apply_config(update.config, stream.config));
  if (was_compacted && !is_compacted(stream)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("cleanup.policy of '{}' is compact and cannot change; create a new "
                            "topic with the other policy",
                            stream.name));
  }
  if (!was_compacted && is_compacted(stream) && !stream.moved.empty()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("cleanup.policy of '{}' cannot become compact, because a partition has "
                            "moved to another group; create a new topic",
                            stream.name));
  }
  // A key's older values would stay in its former shard, and outlive its tombstone.
  if (!was_compacted && is_compacted(stream) &&
      !(stream.growths.empty() && stream.planned_shards.empty())) {
    return fail(Errc::kInvalidArgument,
                fmt::format("cleanup.policy of '{}' cannot become compact, because shards were "
                            "added to it; create a new stream",
                            stream.name));
  }
  if (update.evict_after_ms) TRY(set_eviction(stream, *update.evict_after_ms));
  if (update.divert_pushes) stream.divert_pushes = *update.divert_pushes != 0;
  TRY(set_tiering(stream, update));
  derive_retention(stream);
  cancel_pending_limits(stream, update);
  return stream;
}

void add_pending_limits(net::StreamRoute& stream, net::PendingDeletion added,
                        const std::optional<net::PendingDeletion>& before) {
  if (is_compacted(stream)) return;
  const net::PendingDeletion other = stream.pending.value_or(net::PendingDeletion());
  const net::PendingDeletion measured = added;
  if (!added.retention_ms) added.retention_ms = other.retention_ms;
  if (!added.retention_bytes) added.retention_bytes = other.retention_bytes;
  // The estimate was for only one of the limits.
  if (added != measured) added.records.reset();
  const bool repeats = before && before->retention_ms == added.retention_ms &&
                       before->retention_bytes == added.retention_bytes;
  stream.pending = repeats ? before : added;
}

Result<net::StreamRoute> apply_stream_command(const net::StreamRoute& stream,
                                              const net::StreamSettings& command) {
  TRY_ASSIGN(updated, update_stream(stream, command));
  if (is_tiered(stream) || !is_tiered(updated) || command.local_retention_ms) return updated;
  return fail(Errc::kUnavailable, "the leader has not approved remote.storage.enable; retry");
}

Result<void> check_retention_applies(const net::StreamRoute& updated,
                                     const net::StreamSettings& update) {
  const auto requests = [&update](std::optional<std::int64_t> limit, std::string_view setting) {
    // When a Kafka client resets a topic setting, the limit is merely the node's default.
    const auto change = update.config.find(setting);
    return limit.value_or(-1) >= 0 && (change == update.config.end() || change->second.has_value());
  };
  const bool limited = requests(update.retention_ms, kRetentionMs) ||
                       requests(update.retention_bytes, kRetentionBytes);
  if (!limited || !is_compacted(updated)) return {};
  return fail(
      Errc::kInvalidArgument,
      fmt::format("stream '{}' cannot have a retention with cleanup.policy=compact", updated.name));
}

bool is_compacted(const net::StreamRoute& stream) { return cleanup_policy(stream) == "compact"; }

bool requires_keys(const net::StreamRoute& stream) {
  return cleanup_policy(stream).contains("compact");
}

std::optional<std::int64_t> config_number(const net::StreamRoute& stream, std::string_view name) {
  const auto found = stream.config.find(name);
  if (found == stream.config.end()) return std::nullopt;
  return parse_config_number<std::int64_t>(found->second);
}

}  // namespace lignum::server
