#pragma once

// The topic configuration of a stream (Lignum's name for a topic; a shard is a partition): Kafka's
// topic-level settings, their validation, and their effect on the stream's retention
// (docs/design/0021-kafka.md).
//
// A stream stores only the settings that were set explicitly (net::StreamRoute::config). All
// functions are pure. The metadata state machine calls apply_stream_command(), and all its replicas
// must reach the same result, so accepting a new setting or value needs a new feature level.

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/routing/routing_table.h"
#include "raft/base/error.h"

namespace lignum::server {

// The settings that have an effect, besides those of compaction_config.h. All others are only
// stored and returned.
inline constexpr std::string_view kCleanupPolicy = "cleanup.policy";
inline constexpr std::string_view kRetentionMs = "retention.ms";
// Per partition, whereas net::StreamRoute::retention_bytes is for the whole stream.
inline constexpr std::string_view kRetentionBytes = "retention.bytes";
inline constexpr std::string_view kMaxMessageBytes = "max.message.bytes";
inline constexpr std::string_view kTimestampAfterMaxMs = "message.timestamp.after.max.ms";
inline constexpr std::string_view kTimestampBeforeMaxMs = "message.timestamp.before.max.ms";
// Before KIP-937, one limit for both directions.
inline constexpr std::string_view kTimestampDifferenceMaxMs = "message.timestamp.difference.max.ms";
// These two (KIP-405) set net::StreamRoute::local_retention_ms. A tiered stream stores neither.
inline constexpr std::string_view kRemoteStorageEnable = "remote.storage.enable";
inline constexpr std::string_view kLocalRetentionMs = "local.retention.ms";

// With the numbers of Kafka's DescribeConfigs response.
enum class ConfigType : std::uint8_t {
  kBoolean = 1,
  kString = 2,
  kInt = 3,
  kLong = 5,
  kDouble = 6,
  kList = 7,
};

// The definition of one setting.
struct ConfigDef {
  std::string_view name;
  ConfigType type = ConfigType::kLong;
  // Empty optional: Kafka 4 has dropped the setting, so it is reported only where it was set.
  std::optional<std::string_view> default_value{};
  // Inclusive bounds of a number.
  std::int64_t min = 0;
  std::int64_t max = INT64_MAX;
  // The allowed values or list items, separated by commas. Empty: any.
  std::string_view choices{};
  // Why Lignum accepts fewer values than Kafka. Empty if it accepts the same.
  std::string_view restriction{};
};

// All settings, sorted by name.
[[nodiscard]] std::span<const ConfigDef> config_defs();
// kInvalidArgument if there is no such setting. The result is never null.
[[nodiscard]] Result<const ConfigDef*> find_config_def(std::string_view name);

// Splits a value of type kList at commas, and trims the items. They point into `list`.
[[nodiscard]] std::vector<std::string_view> split_config_list(std::string_view list);

// False if these settings cannot make a stream tiered.
[[nodiscard]] bool requests_tiering(const net::StreamSettings& settings);
// True if a new stream with these settings gets the local retention of a policy or of the node.
[[nodiscard]] bool takes_default_tiering(const net::StreamSettings& settings);
// Returns the settings with which a stream is created: `settings`, completed by `defaults`.
// `for_logs` is true if a log input creates it. This is the form that the command stores.
[[nodiscard]] net::StreamSettings with_defaults(net::StreamSettings settings,
                                                const net::StreamDefaults& defaults, bool for_logs);

// Returns `stream` after the update, with the values in Kafka's canonical form. A compacted stream
// never has a retention, whatever its topic settings say, and is never evicted. The number of
// shards is ignored here (stream_growth.h). Setting a limit cancels the pending value of that
// limit.
//
// kInvalidArgument, naming the setting, if a name or value is invalid, if a compacted stream would
// stop being compacted or is given only a retention, if a stream with a shard that has moved to
// another Raft group would become compacted, or if a compacted or internal stream is made
// evictable or tiered. A tiered stream cannot stop being tiered.
[[nodiscard]] Result<net::StreamRoute> update_stream(net::StreamRoute stream,
                                                     const net::StreamSettings& update);
// The same for the state machine, in which only `local_retention_ms` makes a stream tiered. Version
// 1.0 commits a command with remote.storage.enable=true before it rejects it, so every replica must
// keep rejecting that command.
[[nodiscard]] Result<net::StreamRoute> apply_stream_command(const net::StreamRoute& stream,
                                                            const net::StreamSettings& command);

// Adds the limits of `added` to those that are pending for `stream`, and begins the wait again. If
// that merely repeats what was pending `before` the command, the old wait continues.
void add_pending_limits(net::StreamRoute& stream, net::PendingDeletion added,
                        const std::optional<net::PendingDeletion>& before);

// Fails with kInvalidArgument if `update` asks for a retention that has no effect, because
// `updated`, its result, is compacted. The leader checks this before it proposes the update. The
// state machine must keep accepting it, as version 1.0.0 does.
[[nodiscard]] Result<void> check_retention_applies(const net::StreamRoute& updated,
                                                   const net::StreamSettings& update);

// Fails with kAlreadyExists if the stream's settings differ from those that `wanted` gives, which
// must be in canonical form. The message lists each difference.
[[nodiscard]] Result<void> check_same_settings(const net::StreamRoute& stream,
                                               const net::StreamSettings& wanted);

// True if the two differ in a setting that decides which records are deleted.
[[nodiscard]] bool affects_deletion(const net::StreamRoute& before, const net::StreamRoute& after);

// A requested setting in the syntax that users write, such as "retention", "1h" and "7d".
struct SettingText {
  std::string_view name;
  std::string value;
  std::string old_value;
};
// Describes what `settings` gives, except for topic settings. If `old` is null, so that there are
// no old values, they are empty.
[[nodiscard]] std::vector<SettingText> describe_settings(const net::StreamSettings& settings,
                                                         const net::StreamRoute* old);

// True if the cleanup policy is "compact" alone. Only compaction deletes its records.
[[nodiscard]] bool is_compacted(const net::StreamRoute& stream);
// True if the backup location may have the only copy of the stream's old records.
[[nodiscard]] inline bool is_tiered(const net::StreamRoute& stream) {
  return stream.local_retention_ms.has_value();
}
// True if the cleanup policy includes "compact", so that every record must have a key.
[[nodiscard]] bool requires_keys(const net::StreamRoute& stream);
// The value of an integer setting. Empty unless it was set explicitly.
[[nodiscard]] std::optional<std::int64_t> config_number(const net::StreamRoute& stream,
                                                        std::string_view name);

}  // namespace lignum::server
