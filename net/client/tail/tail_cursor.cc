#include "net/client/tail/tail_cursor.h"

#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

constexpr std::string_view kVersion = "v2:";
// Maximum positions in a cursor. No tail produces more.
constexpr std::size_t kPositionsMax = std::size_t{1} << 20;
constexpr std::string_view kTimeVersion = "t1:";

// Removes the prefix up to and including `end` from `text`, and returns it without `end`.
std::string_view cut(std::string_view& text, char end) {
  const std::size_t at = text.find(end);
  const std::string_view part = text.substr(0, at);
  text.remove_prefix(at == std::string_view::npos ? text.size() : at + 1);
  return part;
}

// `part` must be a view into `text`.
std::unexpected<Error> malformed(std::string_view text, std::string_view part,
                                 std::string_view wanted) {
  constexpr std::size_t kShownMax = 64;
  return fail(Errc::kInvalidArgument,
              "malformed cursor at byte " + std::to_string(part.data() - text.data()) + ": '" +
                  std::string(part.substr(0, kShownMax)) + "' is not " + std::string(wanted));
}

// True if `text` begins with a version prefix: a letter, a number and a colon, such as "v2:".
bool names_a_version(std::string_view text) {
  if (!text.contains(':') || text.front() < 'a' || text.front() > 'z') return false;
  return parse_integer<std::uint32_t>(cut(text, ':').substr(1)).has_value();
}

// Returns the error for a cursor that does not begin with kVersion.
std::unexpected<Error> cursor_version_error(std::string_view text) {
  if (is_time_cursor(text)) {
    return fail(Errc::kUnsupported,
                "this cursor holds a time instead of offsets, because the HTTP API created it "
                "for more than 256 shards; pass it to the HTTP API");
  }
  if (names_a_version(text)) {
    return fail(Errc::kUnsupported,
                "the cursor begins with '" + std::string(text.substr(0, text.find(':'))) +
                    ":', which is not supported; it may come from a newer version of Lignum");
  }
  return malformed(text, text, "the beginning of a cursor, 'v2:'");
}

}  // namespace

std::string format_cursor(const TailPositions& positions) {
  std::string text(kVersion);
  std::optional<StreamId> stream;
  for (const auto& [key, position] : positions) {
    if (stream != key.stream) {
      text += (stream ? ";" : "") + std::to_string(key.stream.value()) + ":";
      stream = key.stream;
    } else {
      text += ",";
    }
    text += std::to_string(key.shard.value()) + "=" + std::to_string(position.offset.value());
    if (position.after) text += "@" + std::to_string(to_micros(*position.after));
  }
  return text;
}

Result<TailPositions> parse_cursor(const std::string_view text) {
  if (!text.starts_with(kVersion)) return cursor_version_error(text);
  if (text.ends_with(',') || text.ends_with(';')) {
    return malformed(text, text.substr(text.size() - 1), "the end of a cursor");
  }
  std::string_view rest = text.substr(kVersion.size());
  TailPositions positions;
  while (!rest.empty()) {
    std::string_view stream_text = cut(rest, ';');
    const std::string_view whole = stream_text;
    const auto stream = parse_integer<std::uint64_t>(cut(stream_text, ':'));
    if (!stream || stream_text.empty()) {
      return malformed(text, whole, "STREAM-ID:SHARD=OFFSET");
    }
    while (!stream_text.empty()) {
      std::string_view rest_of_position = cut(stream_text, ',');
      const std::string_view part = rest_of_position;
      const auto shard = parse_integer<std::uint32_t>(cut(rest_of_position, '='));
      const bool timed = rest_of_position.contains('@');
      const auto offset = parse_integer<std::uint64_t>(cut(rest_of_position, '@'));
      const auto after = parse_integer<std::int64_t>(rest_of_position).transform(wall_time);
      if (!shard || !offset || timed != after.has_value()) {
        return malformed(text, part, "SHARD=OFFSET or SHARD=OFFSET@TIME");
      }
      const ShardKey key{.stream = StreamId(*stream), .shard = ShardNumber(*shard)};
      if (positions.size() >= kPositionsMax ||
          !positions.emplace(key, TailPosition{.offset = Offset(*offset), .after = after}).second) {
        return malformed(text, part,
                         "a unique shard within the limit of " + std::to_string(kPositionsMax));
      }
    }
  }
  if (positions.empty()) {
    return fail(Errc::kInvalidArgument, "the cursor names no stream");
  }
  return positions;
}

std::string format_time_cursor(const TimeCursor& cursor) {
  std::string text = std::string(kTimeVersion) + std::to_string(to_micros(cursor.time));
  for (const auto& [group, time] : cursor.groups) {
    text += "," + std::to_string(group.value()) + "=" + std::to_string(to_micros(time));
  }
  return cursor.positions.empty() ? text : text + "/" + format_cursor(cursor.positions);
}

bool is_time_cursor(std::string_view text) { return text.starts_with(kTimeVersion); }

Result<TimeCursor> parse_time_cursor(const std::string_view text) {
  const auto time_in = [](std::string_view digits) {
    const auto time = parse_integer<std::int64_t>(digits).transform(wall_time);
    return time >= WallTime() && time < WallTime::max() ? time : std::nullopt;
  };
  std::string_view rest = text.substr(kTimeVersion.size());
  std::string_view times = cut(rest, '/');
  if (times.ends_with(',')) return malformed(text, times, "TIME,GROUP=TIME");
  const std::string_view first = cut(times, ',');
  const auto time = time_in(first);
  if (!time) return malformed(text, first, "a time in microseconds");
  TimeCursor cursor{.time = *time};
  while (!times.empty()) {
    const std::string_view part = cut(times, ',');
    std::string_view value = part;
    const auto group = parse_integer<std::uint32_t>(cut(value, '='));
    const auto of_group = time_in(value);
    if (!group || !of_group || !cursor.groups.emplace(GroupId(*group), *of_group).second) {
      return malformed(text, part, "GROUP=TIME with a unique group");
    }
  }
  if (!text.contains('/')) return cursor;
  TRY_ASSIGN(positions, parse_cursor(rest));
  cursor.positions = std::move(positions);
  return cursor;
}

}  // namespace lignum::net
