#pragma once

// A stream in the routing table, the settings that a request can give it, and the conversions of
// both to and from protobuf. The conversions are templates, because the messages of the client
// protocol and of the metadata log use the same field names. docs/HACKING.md explains how to add a
// setting.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Kafka's topic settings by name (server/state/meta/stream_config.h).
using StreamConfig = std::map<std::string, std::string, std::less<>>;

// One increase of a stream's number of shards (docs/design/0047-adding-shards.md).
struct Growth {
  // The first added shard, which is also the number of shards before.
  ShardNumber first_shard;
  // The records of the added shards have later append times than this.
  WallTime after{};
  // Lower producer ids were allocated before the shards were added.
  ProducerId first_producer;
  friend bool operator==(const Growth&, const Growth&) = default;
};

// A deletion that waits, so that it can be undone (docs/design/0063-undo.md): that of a whole
// stream, or that of the records beyond a lower limit.
struct PendingDeletion {
  // When it takes effect by the clock of the node that accepted it, and the length of the wait.
  WallTime due{};
  std::int64_t wait_ms = 0;
  // The lower limits. A deleted stream has neither.
  std::optional<std::int64_t> retention_ms{};
  std::optional<std::int64_t> retention_bytes{};
  // When the limits were set, they would have deleted about `records` of `all_records`. Unset if
  // that is unknown.
  std::optional<std::uint64_t> records{};
  std::uint64_t all_records = 0;
  friend bool operator==(const PendingDeletion&, const PendingDeletion&) = default;
};

// Until it is purged, a deleted stream is called NAME~ID. No other name contains '~'.
[[nodiscard]] std::string deleted_name(std::string_view name, StreamId id);
// Returns the ID in such a name; 0 for any other text.
[[nodiscard]] StreamId id_in_deleted_name(std::string_view name);
// Returns the NAME of such a name, and any other text unchanged. The result points into `name`.
[[nodiscard]] std::string_view original_name(std::string_view name);
[[nodiscard]] inline bool is_deleted_name(std::string_view name) {
  return original_name(name).size() < name.size();
}

// One stream: its settings and the placement of its shards.
struct StreamRoute {
  StreamId id;
  // Changes only when the stream is deleted, or when that is undone.
  std::string name;
  // For each shard, indexed by shard number, the group that currently takes its appends.
  std::vector<GroupId> shards;
  std::int64_t retention_ms = -1;     // -1: forever
  std::int64_t retention_bytes = -1;  // -1: unlimited
  WallTime created{};
  // The move history, only for shards that have moved to another group, or have a planned move.
  std::map<ShardNumber, MovedShard> moved{};
  // The oldest first. Empty if the stream has the shards with which it was created.
  std::vector<Growth> growths{};
  // The groups of the shards that will follow `shards` once shard 0 has announced them.
  std::vector<GroupId> planned_shards{};
  // Only the settings that were set explicitly.
  StreamConfig config{};
  // The user who created the stream; its shards count against that user's --max-shards limit. Empty
  // if no user created it.
  std::string creator{};
  // The age from which a node that is above its disk limit may have records deleted. -1: never.
  std::int64_t evict_after_ms = -1;
  // True if a Kafka client has created the stream at feature level 2 or above.
  bool from_kafka = false;
  // Set if the stream is tiered, which it then remains: the age at which its records leave the
  // disks and are read from the backup location. -1: never.
  std::optional<std::int64_t> local_retention_ms{};
  // True if pushes may avoid a dead shard, at the risk of a duplicate, and small ones are routed by
  // their labels (docs/design/0015-content-ids.md).
  bool divert_pushes = false;
  std::optional<PendingDeletion> pending{};
  // Clients take the highest ID among the streams of one name for the current one. An undone
  // deletion therefore uses up a new ID, which stands in for `id` in that comparison. Otherwise 0.
  StreamId returned_as{};

  // True if the stream is deleted, but not purged yet. `pending` is then set.
  [[nodiscard]] bool is_deleted() const { return is_deleted_name(name); }
  // Return all sections of `shard` (oldest first), its newest section and its oldest one. A section
  // is the contiguous offset range of a shard that one group stores; each move starts a new one, so
  // a shard that has never moved has only section 0. `shard` must exist.
  [[nodiscard]] std::vector<Section> sections(ShardNumber shard) const;
  [[nodiscard]] Section newest(ShardNumber shard) const;
  [[nodiscard]] Section oldest(ShardNumber shard) const;
  // Returns the planned move of `shard`, or null. Valid as long as this object.
  [[nodiscard]] const PlannedMove* plan(ShardNumber shard) const;
  // Returns the growth that has added `shard`, or null. Valid as long as this object.
  [[nodiscard]] const Growth* growth_of(ShardNumber shard) const;
  // The number of shards that the stream had when the id `producer` was allocated.
  [[nodiscard]] std::uint32_t shards_for(ProducerId producer) const;
  // The number of shards, including the planned ones.
  [[nodiscard]] std::size_t target_shards() const { return shards.size() + planned_shards.size(); }
  friend bool operator==(const StreamRoute&, const StreamRoute&) = default;
};

// Default settings for new streams. A retention of -1 means no limit.
struct StreamDefaults {
  std::uint32_t shards = 4;
  std::int64_t retention_ms = -1;
  std::int64_t retention_bytes = -1;
  // The eviction policy of streams that log inputs create. -1 means never.
  std::int64_t logs_evict_after_ms = -1;
  // Applies from kTieringLevel on, to the streams that can be tiered.
  std::optional<std::int64_t> local_retention_ms{};
  // Without a backup.url, no stream can become tiered.
  bool has_backup_url = false;
};

// New values by name. An empty optional resets the setting to its default.
using ConfigChanges = std::map<std::string, std::optional<std::string>, std::less<>>;

// Converts from and to a repeated protobuf field of messages with a name and an optional value.
template <class Entries>
[[nodiscard]] ConfigChanges decode_config(const Entries& entries) {
  ConfigChanges changes;
  for (const auto& entry : entries) {
    changes[entry.name()] = entry.has_value() ? std::optional(entry.value()) : std::nullopt;
  }
  return changes;
}
template <class Config, class Entries>
void encode_config(const Config& config, Entries& entries) {
  for (const auto& [name, given] : config) {
    auto& entry = *entries.Add();
    entry.set_name(name);
    if (const std::optional<std::string> value = given) entry.set_value(*value);
  }
}

// The settings that a request or a command gives a stream, with the values of StreamRoute. An
// absent setting takes its default in a new stream, and stays unchanged in an existing one. The
// front ends parse into this struct, and stream_setting_table.h describes its members.
struct StreamSettings {
  std::optional<std::uint32_t> shards{};
  // Each of these two replaces the corresponding topic setting, unless `config` sets it.
  std::optional<std::int64_t> retention_ms{};
  std::optional<std::int64_t> retention_bytes{};
  ConfigChanges config{};
  std::optional<std::int64_t> evict_after_ms{};
  std::optional<std::int64_t> local_retention_ms{};
  std::optional<std::int64_t> divert_pushes{};  // 1 or 0
  friend bool operator==(const StreamSettings&, const StreamSettings&) = default;
};

// Convert from and to a request or a command that creates or changes a stream. settings_of() also
// accepts a message that describes a stream, and ignores its list of shards.
[[nodiscard]] StreamSettings settings_of(const auto& message) {
  StreamSettings settings{.retention_ms = message.retention_ms(),
                          .retention_bytes = message.retention_bytes(),
                          .config = decode_config(message.config())};
  if constexpr (requires { settings.shards = message.shards(); })
    settings.shards = message.shards();
  // The command that creates a stream always has these three.
  if constexpr (requires { message.has_shards(); }) {
    if (!message.has_shards()) settings.shards.reset();
    if (!message.has_retention_ms()) settings.retention_ms.reset();
    if (!message.has_retention_bytes()) settings.retention_bytes.reset();
  }
  if (message.has_evict_after_ms()) settings.evict_after_ms = message.evict_after_ms();
  const auto& added = message.settings();
  if (added.has_local_retention_ms()) settings.local_retention_ms = added.local_retention_ms();
  if (added.has_divert_pushes()) settings.divert_pushes = added.divert_pushes() ? 1 : 0;
  return settings;
}
void encode_settings(const StreamSettings& settings, auto& message) {
  if (settings.shards) message.set_shards(*settings.shards);
  if (settings.retention_ms) message.set_retention_ms(*settings.retention_ms);
  if (settings.retention_bytes) message.set_retention_bytes(*settings.retention_bytes);
  if (settings.evict_after_ms) message.set_evict_after_ms(*settings.evict_after_ms);
  // Even an empty `settings` message would change the bytes of feature level 1.
  if (settings.local_retention_ms)
    message.mutable_settings()->set_local_retention_ms(*settings.local_retention_ms);
  if (settings.divert_pushes)
    message.mutable_settings()->set_divert_pushes(*settings.divert_pushes != 0);
  encode_config(settings.config, *message.mutable_config());
}

// Convert from and to the message PendingDeletion.
[[nodiscard]] PendingDeletion decode_pending(const auto& message) {
  PendingDeletion pending{.due = wall_time(message.due_us()),
                          .wait_ms = message.wait_ms(),
                          .all_records = message.all_records()};
  if (message.has_retention_ms()) pending.retention_ms = message.retention_ms();
  if (message.has_retention_bytes()) pending.retention_bytes = message.retention_bytes();
  if (message.has_records()) pending.records = message.records();
  return pending;
}
void encode_pending(const PendingDeletion& pending, auto& message) {
  message.set_due_us(to_micros(pending.due));
  message.set_wait_ms(pending.wait_ms);
  message.set_all_records(pending.all_records);
  if (pending.retention_ms) message.set_retention_ms(*pending.retention_ms);
  if (pending.retention_bytes) message.set_retention_bytes(*pending.retention_bytes);
  if (pending.records) message.set_records(*pending.records);
}

// Convert the settings of an existing stream, without its shards, from and to a message that
// describes or stores it.
void decode_current_settings(const auto& message, StreamRoute& stream) {
  stream.retention_ms = message.retention_ms();
  stream.retention_bytes = message.retention_bytes();
  if (message.has_evict_after_ms()) stream.evict_after_ms = message.evict_after_ms();
  const auto& added = message.settings();
  if (added.has_local_retention_ms()) stream.local_retention_ms = added.local_retention_ms();
  stream.divert_pushes = added.divert_pushes();
  stream.from_kafka = message.from_kafka();
  if (message.has_pending()) stream.pending = decode_pending(message.pending());
  stream.returned_as = StreamId(message.returned_as());
  for (const auto& entry : message.config()) stream.config.emplace(entry.name(), entry.value());
}
void encode_current_settings(const StreamRoute& stream, auto& message) {
  message.set_retention_ms(stream.retention_ms);
  message.set_retention_bytes(stream.retention_bytes);
  if (stream.evict_after_ms >= 0) message.set_evict_after_ms(stream.evict_after_ms);
  if (stream.local_retention_ms)
    message.mutable_settings()->set_local_retention_ms(*stream.local_retention_ms);
  if (stream.divert_pushes) message.mutable_settings()->set_divert_pushes(true);
  message.set_from_kafka(stream.from_kafka);
  if (stream.pending) encode_pending(*stream.pending, *message.mutable_pending());
  message.set_returned_as(stream.returned_as.value());
  encode_config(stream.config, *message.mutable_config());
}

}  // namespace lignum::net
