#pragma once

// The table of a stream's settings. The flags of `logctl`, the JSON of the HTTP API, the files of
// `logctl apply`, stream policies and the audit log are all derived from it (docs/HACKING.md).
//
// The number of shards has no row, because a change of it starts an operation instead of storing a
// value. Kafka's topic settings have a table of their own (server/state/meta/stream_config.h).
//
// The installed client library must not use the table, because it does not link the parsers.

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "storage/format/feature_level.h"
#include "storage/text/stream_settings_text.h"

namespace lignum::net {

// What a setting can do to the records on the disks. Such a setting can be changed on a full disk,
// and does not apply to a compacted stream.
enum class SettingEffect : std::uint8_t { kNone, kOffloads, kDeletes };

// The definition of one setting. Every value is an integer: milliseconds, bytes, or 0 and 1.
struct StreamSettingDef {
  // The name of the text form in requests, files and the audit log.
  std::string_view name;
  // The member of JSON responses. If it differs from `name`, requests accept it too, in
  // milliseconds. It has a number or null, or else text if `is_keyword`.
  std::string_view json_name;
  bool is_keyword = false;
  std::optional<std::int64_t> StreamSettings::* member;
  // Returns the value that a stream has.
  std::int64_t (*current)(const StreamRoute&);
  // Fails with kInvalidArgument.
  Result<std::int64_t> (*parse)(std::string_view);
  // Different values must give different texts, because check_same_settings() compares those.
  std::string (*print)(std::int64_t);
  // The value that JSON's null requests.
  std::int64_t null_value = -1;
  SettingEffect effect = SettingEffect::kNone;
  // Below this level, the metadata leader refuses the setting.
  FeatureLevel level = kFirstFeatureLevel;

  // The rest is for `logctl`. `streams create` appends `default_help` to `help`, and `policies`
  // prefers `policy_help`. The shell completes `keywords`, and `column` is that of `policies ls`.
  std::string_view flag;
  std::string_view help;
  std::string_view default_help{};
  std::string_view policy_help{};
  std::array<std::string_view, 2> keywords{};
  std::string_view column;
};

// All settings, with related ones together. Files and messages list them in this order.
inline constexpr auto kStreamSettings = std::to_array<StreamSettingDef>({
    {.name = "retention",
     .json_name = "retention_ms",
     .member = &StreamSettings::retention_ms,
     .current = [](const StreamRoute& stream) { return stream.retention_ms; },
     .parse = parse_retention,
     .print = age_limit_text,
     .effect = SettingEffect::kDeletes,
     .flag = "--retention",
     .help = "Keep records this long, or 'forever'",
     .default_help = " [the node's default: 7d]",
     .keywords = {"forever"},
     .column = "RETENTION"},
    {.name = "retention_bytes",
     .json_name = "retention_bytes",
     .member = &StreamSettings::retention_bytes,
     .current = [](const StreamRoute& stream) { return stream.retention_bytes; },
     .parse = parse_retention_bytes,
     .print = size_limit_text,
     .effect = SettingEffect::kDeletes,
     .flag = "--retention-bytes",
     .help = "Keep at most this much, or 'unlimited'",
     .column = "MAX-SIZE"},
    {.name = "local_retention",
     .json_name = "local_retention_ms",
     .member = &StreamSettings::local_retention_ms,
     .current =
         [](const StreamRoute& stream) { return stream.local_retention_ms.value_or(kTierOff); },
     .parse = parse_local_retention,
     .print = age_limit_text,
     .effect = SettingEffect::kOffloads,
     .level = kTieringLevel,
     .flag = "--local-retention",
     .help = "Move records of this age to the backup location; or forever, or off",
     .policy_help = "Move older records to the backup location",
     .keywords = {"forever"},
     .column = "LOCAL"},
    {.name = "evict",
     .json_name = "evict_after_ms",
     .member = &StreamSettings::evict_after_ms,
     .current = [](const StreamRoute& stream) { return stream.evict_after_ms; },
     .parse = [](std::string_view text) -> Result<std::int64_t> {
       TRY_ASSIGN(age, parse_eviction_policy(text));
       return age.count();
     },
     .print = [](std::int64_t ms) { return eviction_policy_text(std::chrono::milliseconds(ms)); },
     .effect = SettingEffect::kDeletes,
     .flag = "--evict",
     .help = "When a disk limit may delete records: after:DURATION or never",
     .default_help = " [never]",
     .column = "EVICT"},
    {.name = "divert",
     .json_name = "divert",
     .is_keyword = true,
     .member = &StreamSettings::divert_pushes,
     .current =
         [](const StreamRoute& stream) { return std::int64_t{stream.divert_pushes ? 1 : 0}; },
     .parse = parse_divert,
     .print = divert_text,
     .null_value = 0,
     .level = kDivertLevel,
     .flag = "--divert",
     .help = "Whether pushes may avoid a dead shard: pushes or never",
     .keywords = {"pushes", "never"},
     .column = "DIVERT"},
});

// The same, oldest first, for JSON, tables and the audit log. A release then only appends to those.
inline constexpr auto kStreamSettingsByLevel = [] {
  // An insertion sort, because std::stable_sort is not constexpr.
  auto defs = kStreamSettings;
  for (auto* next = defs.begin(); next != defs.end(); ++next) {
    std::rotate(
        std::ranges::upper_bound(defs.begin(), next, next->level, {}, &StreamSettingDef::level),
        next, next + 1);
  }
  return defs;
}();

// True if `settings` gives a setting that has this effect.
[[nodiscard]] inline bool gives_setting_that(SettingEffect effect, const StreamSettings& settings) {
  return std::ranges::any_of(kStreamSettings, [&](const StreamSettingDef& def) {
    return def.effect == effect && settings.*def.member;
  });
}

}  // namespace lignum::net
