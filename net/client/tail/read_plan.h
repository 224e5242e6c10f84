#pragma once

// What a read means, for `logctl read`, `tail` and `count` and for the HTTP API. A front end
// translates its flags or parameters into a ReadPlan. The rules for time ranges, conflicting
// options, patterns, order and pushdown are here, so that the front ends cannot disagree.

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/pattern_tail.h"
#include "net/client/tail/stream_selector.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/query.h"
#include "storage/text/time_zone.h"

namespace lignum::query {
class Pipeline;
}

namespace lignum {

// A record's event time is set by its producer, and its append time by the leader.
enum class TimeOf : std::uint8_t { kEvent, kAppend };

// Parses "event-time" or "append-time". The error names `option`.
[[nodiscard]] Result<TimeOf> parse_time_of(std::string_view option, std::string_view text);

// How a front end spells its options in error messages.
struct ReadOptionNames {
  std::string_view follow;
  std::string_view reverse;
  std::string_view event_order;
  // The two options that set a time range.
  std::string_view range;
};

struct ReadPlan {
  // Names and patterns.
  std::vector<std::string> streams;
  TailStart start;
  // Waits for new records at the end.
  bool follow = false;
  // Only records appended before this time.
  std::optional<WallTime> until;
  // Only records with an event time in this range. A read that resumes from a cursor ignores
  // `event_since`, because it must also return late records.
  std::optional<WallTime> event_since;
  std::optional<WallTime> event_until;
  // Only records that match this valid query. Empty: all.
  std::string query;
  // The stages that the caller runs on these records. Its filter is part of `query`. May be null.
  std::shared_ptr<const query::Pipeline> pipeline;
  // The caller enforces the next three limits; the tail may return more. It stops before this
  // offset of a single shard, takes at most `count_max` records, or keeps only the last `last_max`.
  std::optional<std::uint64_t> to_offset;
  std::optional<std::uint64_t> count_max;
  std::optional<std::uint64_t> last_max;
  // Newest first.
  bool reverse = false;
  // Ordered by event time instead of append time. With `last_max`, newest first.
  bool by_event_time = false;
  // The caller stores or shows the tail's cursor.
  bool keeps_cursor = false;
  // Continues after records that are missing or unreadable, instead of failing.
  bool skip_gaps = false;
  // Set by offer_partial(), unless this read cannot be partial.
  std::shared_ptr<MissingShards> missing_shards = nullptr;

  void start_at(WallTime time, TimeOf by);
  // `follow` must already be set.
  void end_before(WallTime time, TimeOf by);
  // Returns `query` together with the range of event times.
  [[nodiscard]] Result<query::Query> filter() const;
  // kInvalidArgument if two options conflict.
  [[nodiscard]] Result<void> check(const ReadOptionNames& names) const;
  // For a front end that can mark a result as partial, once the rest of the plan is set. It must
  // show partial_warning() after the last record. kInvalidArgument if the user has allowed a
  // partial result, but the read follows or has a cursor.
  [[nodiscard]] Result<void> offer_partial(MissingShards::Options options);
  [[nodiscard]] std::optional<std::string> partial_warning() const {
    return missing_shards ? missing_shards->warning() : std::nullopt;
  }
};

// The streams of a read, and its connections to the caller.
struct ReadSource {
  // Has the streams, each once. The caller may add a shard, a count and callbacks.
  TailOptions tail;
  // The same streams with their IDs, if the plan has a pattern.
  SelectedStreams matched = {};
  // Told when the streams of a pattern change, also since the cursor was saved, and when some of
  // the last N records are deleted during the read.
  PatternTail::ReportCallback report = [](std::string_view, bool) {};
  // Charged for records that wait to be reordered. Must outlive the tail.
  net::MemoryMeter* memory = &net::MemoryMeter::unlimited();
  // The zone in which the caller runs the pipeline.
  TimeZone zone = TimeZone::utc();
  // The wall clock. It affects only the cost of ordering by event time.
  WallTime now{};
  // The caller counts the records before the first stage, so the nodes must not omit any.
  bool needs_all_records = false;
};

// Expands the plan's patterns. kNotFound if no stream matches, unless the plan follows.
[[nodiscard]] Result<ReadSource> find_streams(Client& client, const ReadPlan& plan);

// Opens a tail for a checked plan. Blocks as Client::tail() does. If the plan has a pipeline, the
// tail may return the nodes' partial results, and must be read by a PipelineTail.
[[nodiscard]] Result<std::unique_ptr<Tail>> open_records(Client& client, const ReadPlan& plan,
                                                         ReadSource source);

}  // namespace lignum
