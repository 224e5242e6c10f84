#pragma once

// Turns the stream names and patterns that a user gives to `logctl` or the HTTP API into the
// options of a tail, the merged reader in client.h. Also builds query conditions for time ranges.

#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum {

// A stream or one of its shards, which users write as STREAM or STREAM/SHARD, such as "app/2".
struct ShardName {
  std::string stream;
  std::optional<ShardNumber> shard;
};

[[nodiscard]] Result<ShardName> parse_shard_name(std::string_view text);

// True if the shell pattern (fnmatch), such as 'app-*', matches the whole name. A name matches
// itself.
[[nodiscard]] bool matches_pattern(const std::string& pattern, const std::string& name);

// True if one of the names is a pattern such as 'app-*'.
[[nodiscard]] bool has_pattern(const std::vector<std::string>& names);
[[nodiscard]] bool are_all_patterns(const std::vector<std::string>& names);

// This pattern selects all streams except topics. No stream name contains a colon.
inline constexpr std::string_view kAllLogs = "*:logs";

// Like matches_pattern(), but also accepts kAllLogs. It ignores whether the stream is readable.
[[nodiscard]] bool pattern_selects(const std::string& pattern, const StreamDescription& stream);

// Call this before matching a name against `patterns`, which can take minutes for all streams. If
// the work is unusually large, reports it to the thread's MatchGuard, so that an HTTP request has
// the limits of a search. Fails with kCancelled if that guard has failed.
[[nodiscard]] Result<void> pace_patterns(std::span<const std::string> patterns,
                                         std::string_view name);

using SelectedStreams = std::map<std::string, StreamId>;

// Returns Client::list_streams(). If `missing` allows a partial result, the list may instead be
// unconfirmed, which is then recorded there. `missing` may be null.
[[nodiscard]] Result<std::vector<StreamDescription>> streams_to_search(Client& client,
                                                                       MissingShards* missing);

// Returns those of streams_to_search() that match the names and patterns, possibly none. kNotFound
// if a literal name does not exist.
[[nodiscard]] Result<SelectedStreams> selected_streams(Client& client,
                                                       const std::vector<std::string>& names,
                                                       MissingShards* missing = nullptr);

// Returns when the oldest of these streams was created; 0 if none of them exists.
[[nodiscard]] Result<WallTime> first_creation(Client& client,
                                              const std::vector<std::string>& streams);

// Returns the start of a tail of `streams` that continues after `cursor`, which is a saved position
// from Tail::cursor() or is empty. Other streams in the cursor are left out. Streams that the
// cursor does not name are read from their beginning. For those that are newer than all of its
// streams, that is offset 0, so that records which were deleted meanwhile are reported as a gap.
[[nodiscard]] TailStart start_after(const std::string& cursor, const SelectedStreams& streams);
// Returns a warning if start_after() leaves out a stream of the cursor.
[[nodiscard]] std::optional<std::string> dropped_streams_warning(const std::string& cursor,
                                                                 const SelectedStreams& streams);

// True if only compaction deletes the stream's records.
[[nodiscard]] bool is_compacted_stream(const StreamDescription& stream);

// Return query conditions for event times at or after `time`, and before `time`.
[[nodiscard]] std::string since_text(WallTime time);
[[nodiscard]] std::string until_text(WallTime time);

}  // namespace lignum
