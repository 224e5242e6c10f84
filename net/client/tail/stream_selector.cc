#include "net/client/tail/stream_selector.h"

#include <fmt/format.h>
#include <fnmatch.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"

namespace lignum {

Result<ShardName> parse_shard_name(std::string_view text) {
  const std::size_t slash = text.find('/');
  ShardName name{.stream = std::string(text.substr(0, slash)), .shard = std::nullopt};
  if (slash == std::string_view::npos) return name;
  const std::string_view digits = text.substr(slash + 1);
  std::uint32_t number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error != std::errc{} || end != digits.data() + digits.size()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("invalid shard '{}'; expected STREAM/0, STREAM/1 ...", text));
  }
  name.shard = ShardNumber(number);
  return name;
}

namespace {

bool is_pattern(std::string_view name) {
  return name.find_first_of("*?[") != std::string_view::npos;
}

}  // namespace

bool matches_pattern(const std::string& pattern, const std::string& name) {
  return ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0;
}

bool has_pattern(const std::vector<std::string>& names) {
  return std::ranges::any_of(names, is_pattern);
}

bool are_all_patterns(const std::vector<std::string>& names) {
  return std::ranges::all_of(names, is_pattern);
}

Result<SelectedStreams> selected_streams(Client& client, const std::vector<std::string>& names) {
  TRY_ASSIGN(known, client.list_streams());
  SelectedStreams chosen;
  for (const std::string& name : names) {
    const bool pattern = is_pattern(name);
    bool found = false;
    for (const StreamDescription& stream : known) {
      // An unreadable stream that is named explicitly is refused later, with the reason.
      const bool matches =
          pattern ? !stream.unreadable && matches_pattern(name, stream.name) : stream.name == name;
      if (!matches) continue;
      chosen.emplace_hint(chosen.end(), stream.name, stream.id);
      found = true;
    }
    if (!found && !pattern) {
      return fail(Errc::kNotFound, fmt::format("stream '{}' does not exist", name));
    }
  }
  return chosen;
}

Result<WallTime> first_creation(Client& client, const std::vector<std::string>& streams) {
  TRY_ASSIGN(known, client.list_streams());
  const std::set<std::string_view> wanted(streams.begin(), streams.end());
  std::optional<WallTime> oldest;
  for (const StreamDescription& stream : known) {
    if (wanted.contains(stream.name))
      oldest = std::min(oldest.value_or(stream.created), stream.created);
  }
  return oldest.value_or(WallTime());
}

TailStart start_after(const std::string& cursor, const SelectedStreams& streams) {
  if (cursor.empty()) return {.kind = TailStart::Kind::kEarliest};
  auto positions = net::parse_cursor(cursor);
  // The tail itself resumes from a time cursor, and reports a malformed one.
  if (!positions) return {.kind = TailStart::Kind::kCursor, .cursor = cursor};
  std::set<StreamId> ids;
  const StreamId newest = positions->empty() ? StreamId() : positions->rbegin()->first.stream;
  for (const auto& [name, id] : streams) {
    ids.insert(id);
    // The tail then starts the other shards of the stream at offset 0, too.
    if (id > newest) positions->try_emplace({.stream = id, .shard = ShardNumber(0)});
  }
  std::erase_if(*positions,
                [&](const auto& position) { return !ids.contains(position.first.stream); });
  if (positions->empty()) return {.kind = TailStart::Kind::kEarliest};
  return {.kind = TailStart::Kind::kCursor, .cursor = net::format_cursor(*positions)};
}

std::optional<std::string> dropped_streams_warning(const std::string& cursor,
                                                   const SelectedStreams& streams) {
  const auto positions = net::parse_cursor(cursor);
  if (!positions) return std::nullopt;
  std::set<StreamId> dropped;
  for (const auto& [shard, position] : *positions) dropped.insert(shard.stream);
  for (const auto& [name, id] : streams) dropped.erase(id);
  if (dropped.empty()) return std::nullopt;
  return fmt::format(
      "skipping any unread records in {} of the cursor's streams: deleted, no longer readable, or "
      "not requested",
      dropped.size());
}

bool is_compacted_stream(const StreamDescription& stream) {
  const auto policy = stream.config.find("cleanup.policy");
  return policy != stream.config.end() && policy->second == "compact";
}

namespace {

std::string epoch_seconds_text(WallTime time) {
  const std::int64_t micros = to_micros(time);
  return fmt::format("@{}{}.{:06}", micros < 0 ? "-" : "", std::abs(micros / 1'000'000),
                     std::abs(micros % 1'000'000));
}

}  // namespace

std::string since_text(WallTime time) { return "_time:>=" + epoch_seconds_text(time); }

std::string until_text(WallTime time) { return "_time:<" + epoch_seconds_text(time); }

namespace json = boost::json;

json::object json_stream(const StreamDescription& stream) {
  json::object out;
  out["name"] = stream.name;
  out["id"] = stream.id.value();
  out["shard_count"] = stream.shards.size();
  if (stream.retention) out["retention_ms"] = stream.retention->count();
  if (stream.retention_bytes) out["retention_bytes"] = *stream.retention_bytes;
  if (stream.evict_after) out["evict_after_ms"] = stream.evict_after->count();
  if (!stream.config.empty()) {
    json::object& config = out["config"].emplace_object();
    for (const auto& [name, value] : stream.config) config[name] = value;
  }
  out["created"] = rfc3339(stream.created, Zone::kUtc);
  return out;
}

void add_stream_counters(const StreamDescription& stream, json::object& out) {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  std::uint64_t appended = 0;
  WallTime last;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) return;
    records += shard.records();
    bytes += shard.bytes;
    appended += shard.next.value();
    last = std::max(last, shard.last_append);
  }
  out["records"] = records;
  out["bytes"] = bytes;
  out["appended_records"] = appended;
  if (last != WallTime()) out["last_append"] = rfc3339(last, Zone::kUtc);
}

json::object json_shard(const StreamDescription::Shard& shard) {
  json::object out;
  out["shard"] = shard.number.value();
  out["group"] = shard.group.value();
  if (shard.unavailable) {
    out["unavailable"] = shard.unavailable->describe();
    return out;
  }
  out["start_offset"] = shard.start.value();
  out["end_offset"] = shard.next.value();
  out["bytes"] = shard.bytes;
  if (shard.last_append != WallTime()) out["last_append"] = rfc3339(shard.last_append, Zone::kUtc);
  out["producers"] = shard.producers;
  if (!shard.compaction) return out;
  const StreamDescription::Compaction& state = *shard.compaction;
  json::object& compaction = out["compaction"].emplace_object();
  compaction["compacted_below"] = state.below.value();
  compaction["removed_records"] = state.removed_records;
  compaction["dirty_bytes"] = state.dirty_bytes;
  if (state.finished != WallTime())
    compaction["last_finished"] = rfc3339(state.finished, Zone::kUtc);
  if (state.running_below) {
    compaction["running_below"] = state.running_below->value();
    compaction["running_offset"] = state.running_offset.value();
  }
  return out;
}

}  // namespace lignum
