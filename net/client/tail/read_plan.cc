#include "net/client/tail/read_plan.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/event_time_tail.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/pattern_tail.h"
#include "net/client/tail/pipeline_tail.h"
#include "net/client/tail/reverse_tail.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_query.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"

namespace lignum {

Result<TimeOf> parse_time_of(std::string_view option, std::string_view text) {
  if (text == "event-time") return TimeOf::kEvent;
  if (text == "append-time") return TimeOf::kAppend;
  return fail(Errc::kInvalidArgument,
              fmt::format("{} takes event-time or append-time, not '{}'", option, text));
}

void ReadPlan::start_at(WallTime time, TimeOf by) {
  start = {.kind = TailStart::Kind::kTime, .time = time, .by_event_time = by == TimeOf::kEvent};
  if (by == TimeOf::kEvent) event_since = time;
}

void ReadPlan::end_before(WallTime time, TimeOf by) {
  if (by == TimeOf::kEvent) event_until = time;
  // Records with earlier event times can be appended at any later time. A limit on event time
  // therefore ends only a tail that follows, which would otherwise never end.
  if (by == TimeOf::kAppend || follow) until = time;
}

Result<query::Query> ReadPlan::filter() const {
  std::string range;
  if (event_since && start.kind != TailStart::Kind::kCursor) range = " " + since_text(*event_since);
  if (event_until) range += " " + until_text(*event_until);
  return query::Query::parse(query.empty() || range.empty() ? query + range
                                                            : "(" + query + ")" + range);
}

Result<void> ReadPlan::check(const ReadOptionNames& names) const {
  const auto refuse = [](std::string why) { return fail(Errc::kInvalidArgument, std::move(why)); };
  if (reverse || by_event_time) {
    const std::string_view order = reverse ? names.reverse : names.event_order;
    if (follow) {
      return refuse(
          fmt::format("{0} needs a fixed range of records; omit {1} or {0}", order, names.follow));
    }
    if (keeps_cursor || start.kind == TailStart::Kind::kCursor) {
      return refuse(fmt::format("{} has no cursor; continue with {}", order, names.range));
    }
  }
  if (!pipeline) return {};
  if (pipeline->collects() && (follow || keeps_cursor)) {
    return refuse(fmt::format(
        "a pipeline that aggregates or sorts has no cursor, and cannot be combined with {}; use {}",
        names.follow, names.range));
  }
  if ((start.kind == TailStart::Kind::kLast || last_max) && pipeline->filters_rows() &&
      !std::ranges::all_of(pipeline->stages(), &query::StageSpec::is_streaming)) {
    return refuse(
        fmt::format("the last rows that pass 'where' cannot be limited, aggregated or sorted; use "
                    "{} and the stage 'limit'",
                    names.reverse));
  }
  return {};
}

Result<void> ReadPlan::offer_partial(MissingShards::Options options) {
  // A reader that continued from a partial result would never see the missing records.
  if (!follow && !keeps_cursor && start.kind != TailStart::Kind::kCursor) {
    missing_shards = std::make_shared<MissingShards>(std::move(options));
  } else if (options.allowed) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{} cannot be combined with a live tail, a cursor or a consumer group; "
                            "read a time range instead",
                            options.option));
  }
  return {};
}

namespace {

// Lists omit the internal streams, so these are looked up by name. A tail that follows a pattern
// keeps comparing lists, and therefore cannot include them.
Result<SelectedStreams> expand_patterns(Client& client, const ReadPlan& plan) {
  SelectedStreams internal;
  std::vector<std::string> listed;
  for (const std::string& name : plan.streams) {
    if (plan.follow || !name.starts_with("__") || has_pattern({name})) {
      listed.push_back(name);
      continue;
    }
    TRY_ASSIGN(stream, client.describe_stream(name));
    internal.emplace(name, stream.id);
  }
  TRY_ASSIGN(matched, selected_streams(client, listed, plan.missing_shards.get()));
  matched.merge(internal);
  return matched;
}

}  // namespace

Result<ReadSource> find_streams(Client& client, const ReadPlan& plan) {
  ReadSource source;
  if (!has_pattern(plan.streams)) {
    const std::set<std::string> names(plan.streams.begin(), plan.streams.end());
    source.tail.streams.assign(names.begin(), names.end());
    return source;
  }
  TRY_ASSIGN(matched, expand_patterns(client, plan));
  if (matched.empty() && !plan.follow) {
    return fail(Errc::kNotFound,
                fmt::format("no stream matches '{}'", fmt::join(plan.streams, ",")));
  }
  for (const auto& [name, id] : matched) source.tail.streams.push_back(name);
  // A PatternTail needs the error to notice a deletion.
  source.tail.skip_deleted = !plan.follow && are_all_patterns(plan.streams);
  source.matched = std::move(matched);
  return source;
}

namespace {

// The nodes stop searching soon after a match if the reply is small. A reader that takes few
// records therefore reduces its buffer, or the nodes would fill it with matches that are never
// used.
void fit_buffer_to_limit(const ReadPlan& plan, TailOptions& tail) {
  constexpr std::size_t kRecordBytes = std::size_t{16} << 10;
  // With less, a search for a rare word could not read several ranges at once.
  constexpr std::uint64_t kRecordsMin = 64;
  if (plan.follow || plan.start.kind == TailStart::Kind::kLast) return;
  std::uint64_t records = plan.count_max.value_or(UINT64_MAX);
  if (plan.pipeline) {
    if (plan.pipeline->collects() || plan.pipeline->filters_rows()) return;
    for (const query::StageSpec& stage : plan.pipeline->stages()) {
      const auto* const limit = std::get_if<query::LimitSpec>(&stage.operation);
      if (limit != nullptr) records = std::min(records, limit->rows);
    }
  }
  records = std::max(records, kRecordsMin);
  if (records < tail.buffer_bytes_max / kRecordBytes)
    tail.buffer_bytes_max = records * kRecordBytes;
}

// Returns N if the stages begin with `sort -_time | limit N`. The nodes scan from the oldest
// record, so for that sort they would rebuild N records of every block, only to displace them in
// the next.
std::optional<std::uint64_t> newest_rows_of(const ReadPlan& plan) {
  if (!plan.pipeline || plan.pipeline->stages().empty() || plan.to_offset || plan.last_max ||
      plan.start.kind == TailStart::Kind::kLast) {
    return std::nullopt;
  }
  const auto* const sort = std::get_if<query::SortSpec>(&plan.pipeline->stages().front().operation);
  if (sort == nullptr || sort->keys.size() != 1) return std::nullopt;
  const query::SortSpec::Key& key = sort->keys.front();
  return key.field == query::kTimeName && key.descending ? sort->limit : std::nullopt;
}

// Whether the query stays within its limits when an EventTimeTail adds the bounds of a slice.
bool has_room_for_slice(const std::string& text) {
  // No bound has a longer text.
  constexpr TimeMs kLongAgo = -(TimeMs{1} << 47U);
  TailOptions probe;
  probe.query = text;
  return restrict_to(event_range_text(kLongAgo, kLongAgo + 1), probe).has_value();
}

// Leaves as much of the stages' work as possible to the tail and the nodes.
void push_down_stages(const ReadPlan& plan, const query::Pipeline& pipeline, ReadSource& source) {
  TailOptions& tail = source.tail;
  if (plan.start.kind == TailStart::Kind::kLast || plan.last_max) {
    if (pipeline.filters_rows()) filter_by_stages(pipeline, tail);
  } else if (!plan.to_offset) {
    tail.count = query::pushdown_request(pipeline, source.zone);
  }
  if (tail.count || plan.follow || plan.to_offset || source.needs_all_records) return;
  tail.filter_stages = query::stage_filter_request(pipeline);
  // Only a search can omit records. This query matches all of them.
  if (!tail.filter_stages.empty() && tail.query.empty()) tail.query = "_line:*";
}

Result<std::unique_ptr<Tail>> open_in_order(Client& client, const ReadPlan& plan,
                                            ReadSource source) {
  if (plan.by_event_time) {
    // Stages may need any number of records for their rows.
    const auto first = plan.pipeline ? std::nullopt : plan.count_max;
    return EventTimeTail::open(client, std::move(source.tail),
                               {.newest_first = plan.reverse || plan.last_max,
                                .limit = plan.last_max ? plan.last_max : first,
                                .memory = source.memory},
                               source.now);
  }
  if (!plan.reverse) {
    fit_buffer_to_limit(plan, source.tail);
    return client.tail(std::move(source.tail));
  }
  TRY_ASSIGN(oldest, first_creation(client, source.tail.streams));
  ReverseTail::Range range;
  if (plan.start.kind == TailStart::Kind::kTime) range.since = plan.start.time;
  if (plan.start.kind == TailStart::Kind::kOffset) range.from = plan.start.offset;
  if (plan.to_offset) range.to = Offset(*plan.to_offset);
  if (!plan.pipeline) range.limit = plan.count_max;
  return std::make_unique<ReverseTail>(client, std::move(source.tail), range, oldest,
                                       *source.memory);
}

}  // namespace

Result<std::unique_ptr<Tail>> open_records(Client& client, const ReadPlan& plan,
                                           ReadSource source) {
  TailOptions& tail = source.tail;
  tail.start = plan.start;
  tail.follow = plan.follow;
  tail.until = plan.until;
  tail.skip_gaps = plan.skip_gaps;
  tail.missing_shards = plan.missing_shards;
  tail.results_only = !plan.keeps_cursor;
  tail.on_shortfall = [report = source.report](WallTime) {
    report("incomplete: some of the last records were deleted while they were being read", true);
  };
  TRY_ASSIGN(filter, plan.filter());
  apply_query(filter, tail);
  if (const auto rows = newest_rows_of(plan);
      rows && !source.needs_all_records && has_room_for_slice(tail.query)) {
    return EventTimeTail::open(
        client, std::move(tail),
        {.newest_first = true, .limit = rows, .memory = source.memory, .unsorted = true},
        source.now);
  }
  if (plan.pipeline) push_down_stages(plan, *plan.pipeline, source);
  const bool by_pattern = has_pattern(plan.streams);
  // A pattern may match other streams than when the cursor was saved.
  if (by_pattern && plan.start.kind == TailStart::Kind::kCursor) {
    const auto warning = dropped_streams_warning(plan.start.cursor, source.matched);
    if (warning) source.report(*warning, true);
    tail.start = start_after(plan.start.cursor, source.matched);
  }
  if (by_pattern && plan.follow) {
    return PatternTail::open(client, plan.streams, std::move(tail), std::move(source.report));
  }
  // What the nodes can compute does not depend on the order of the records.
  return tail.count ? client.tail(std::move(tail)) : open_in_order(client, plan, std::move(source));
}

}  // namespace lignum
