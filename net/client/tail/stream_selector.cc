#include "net/client/tail/stream_selector.h"

#include <fmt/format.h>
#include <fnmatch.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/encoding.h"

namespace lignum {

Result<ShardName> parse_shard_name(std::string_view text) {
  const std::size_t slash = text.find('/');
  ShardName name{.stream = std::string(text.substr(0, slash)), .shard = std::nullopt};
  if (slash == std::string_view::npos) return name;
  const auto number = parse_integer<std::uint32_t>(text.substr(slash + 1));
  if (!number) {
    return fail(Errc::kInvalidArgument,
                fmt::format("invalid shard '{}'; expected STREAM/0, STREAM/1 ...", text));
  }
  name.shard = ShardNumber(*number);
  return name;
}

namespace {

bool is_pattern(std::string_view name) {
  return name.find_first_of("*?[") != std::string_view::npos;
}

}  // namespace

bool pattern_selects(const std::string& pattern, const StreamDescription& stream) {
  return pattern == kAllLogs ? !stream.is_topic : matches_pattern(pattern, stream.name);
}

bool matches_pattern(const std::string& pattern, const std::string& name) {
  return ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0;
}

bool has_pattern(const std::vector<std::string>& names) {
  return std::ranges::any_of(names, is_pattern);
}

bool are_all_patterns(const std::vector<std::string>& names) {
  return std::ranges::all_of(names, is_pattern);
}

Result<void> pace_patterns(std::span<const std::string> patterns, std::string_view name) {
  // This much costs about the same as listing the stream, which does not count as a search.
  constexpr std::size_t kOrdinaryWork = 4096;
  std::size_t work = 0;
  for (const std::string& pattern : patterns) work += pattern.size() * name.size();
  if (work <= kOrdinaryWork || query::may_continue(work)) return {};
  return fail(Errc::kCancelled,
              "matching the names of the streams was canceled or took too long; use fewer or "
              "shorter patterns");
}

Result<std::vector<StreamDescription>> streams_to_search(Client& client, MissingShards* missing) {
  if (missing == nullptr || !missing->options().allowed) return client.list_streams();
  TRY_ASSIGN(known, client.list_known_streams());
  if (!known.empty() && known.front().unconfirmed) missing->add_unconfirmed_list();
  return known;
}

Result<SelectedStreams> selected_streams(Client& client, const std::vector<std::string>& names,
                                         MissingShards* missing) {
  TRY_ASSIGN(known, streams_to_search(client, missing));
  SelectedStreams chosen;
  std::vector<std::string> patterns;
  std::set<std::string_view> literals;
  for (const std::string& name : names) {
    if (is_pattern(name)) {
      patterns.push_back(name);
    } else {
      literals.insert(name);
    }
  }
  for (const StreamDescription& stream : known) {
    TRY(pace_patterns(patterns, stream.name));
    const auto selects = [&](const std::string& pattern) {
      return pattern_selects(pattern, stream);
    };
    // An unreadable stream that is named explicitly is refused later, with the reason.
    if (literals.erase(stream.name) > 0 ||
        (!stream.unreadable && std::ranges::any_of(patterns, selects))) {
      chosen.emplace_hint(chosen.end(), stream.name, stream.id);
    }
  }
  // Only a confirmed list may report that a stream does not exist.
  if ((chosen.empty() || !literals.empty()) && !known.empty() && known.front().unconfirmed)
    return selected_streams(client, names);
  for (const std::string& name : names) {
    if (literals.contains(name))
      return fail(Errc::kNotFound, fmt::format("stream '{}' does not exist", name));
  }
  return chosen;
}

Result<WallTime> first_creation(Client& client, const std::vector<std::string>& streams) {
  // A read of named streams must work without the metadata group. A stale list does no harm,
  // because ReverseTail also looks for records before this time.
  TRY_ASSIGN(known, client.list_known_streams());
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

}  // namespace lignum
