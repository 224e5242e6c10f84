#pragma once

// Formats and parses cursors. A cursor is a line of text from which a tail, the merged reader of
// several shards, resumes. It holds either an offset for each shard ("v2:") or append times
// ("t1:"). All numbers are decimal, and times are microseconds since 1970.

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// A position in a shard.
struct TailPosition {
  Offset offset;
  // Append time of the preceding record, if known. It detects a log that has since been replaced by
  // an older copy.
  std::optional<WallTime> after = std::nullopt;
  friend bool operator==(const TailPosition&, const TailPosition&) = default;
};

// The position of a tail: for each shard the next record to return.
using TailPositions = std::map<ShardKey, TailPosition>;

// Prints "v2:<stream id>:<shard>=<offset>@<append time>,<shard>=<offset>;<stream id>:...": one line
// without spaces, with streams and shards in ascending order. "@<append time>" is missing if the
// time is unknown. For example, "v2:7:0=120@1766400000000000,1=0;9:0=5" continues shards 0 and 1 of
// stream 7, and shard 0 of stream 9.
[[nodiscard]] std::string format_cursor(const TailPositions& positions);

// Parses a cursor. kInvalidArgument describes the problem and its 0-based byte offset; kUnsupported
// for an unknown version.
[[nodiscard]] Result<TailPositions> parse_cursor(std::string_view text);

// The position of a tail in append time. Its size does not depend on the number of shards.
struct TimeCursor {
  // A shard continues with its first record appended after `time`. If `groups` has an entry for the
  // Raft group that stores the shard, that entry's time applies instead.
  WallTime time{};
  std::map<GroupId, WallTime> groups = {};
  // These shards continue at an offset instead.
  TailPositions positions = {};

  [[nodiscard]] WallTime time_of(GroupId group) const {
    const auto found = groups.find(group);
    return found == groups.end() ? time : found->second;
  }
  friend bool operator==(const TimeCursor&, const TimeCursor&) = default;
};

// Prints "t1:<time>,<group>=<time>,...", followed by "/" and a "v2:" cursor if it has positions.
[[nodiscard]] std::string format_time_cursor(const TimeCursor& cursor);
[[nodiscard]] bool is_time_cursor(std::string_view text);
// Precondition: is_time_cursor(text). Errors as parse_cursor().
[[nodiscard]] Result<TimeCursor> parse_time_cursor(std::string_view text);

}  // namespace lignum::net
