#include "net/logql/query_runner.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/event_time_tail.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_query.h"
#include "net/logql/labels.h"
#include "net/logql/logql.h"
#include "net/logql/range_pushdown.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/query.h"

namespace lignum::logql {

namespace {

constexpr TimeNs kNanosPerMs = 1'000'000;

std::int64_t divide_up(std::int64_t value, std::int64_t divisor) {
  return value / divisor + (value % divisor > 0 ? 1 : 0);
}

// Clients page by timestamp, and cannot get past a whole page of equal ones. So a record without
// nanoseconds of its own gets them from its offset.
std::uint32_t nanos_of(const ReadRecord& record) {
  return record.event_nanos.value_or(
      static_cast<std::uint32_t>(record.offset.value() % kNanosPerMs));
}

TimeNs loki_timestamp(const ReadRecord& record) {
  constexpr TimeMs kMax = std::numeric_limits<TimeNs>::max() / kNanosPerMs - 1;
  return std::clamp(record.event_time, -kMax, kMax) * kNanosPerMs + nanos_of(record);
}

// The result has no streams if the query selects none.
Result<TailOptions> loki_tail_options(Client& client, const LokiQuery& query,
                                      const LokiRange& range, MissingShards* missing) {
  TRY_ASSIGN(streams, loki_streams(client, query, missing));
  TailOptions options{
      .streams = std::move(streams),
      .start = {.kind = TailStart::Kind::kTime, .time = range.start, .by_event_time = true},
      .skip_gaps = true,
      .skip_deleted = true};
  TRY_ASSIGN(wanted, query::Query::parse(query.query));
  apply_query(wanted, options);
  TRY(restrict_to(event_range_text(divide_up(to_micros(range.start), 1000),
                                   divide_up(to_micros(range.end), 1000)),
                  options));
  return options;
}

}  // namespace

LokiRange event_times_of(const TimestampRange& range) {
  return {.start = WallTime(-divide_up(-range.start, kNanosPerMs) * kMillisecond),
          .end = WallTime(divide_up(range.end, kNanosPerMs) * kMillisecond)};
}

Result<LokiQuery> loki_query(Client& client, std::string_view text, net::MemoryMeter& memory,
                             MissingShards* missing) {
  TRY_ASSIGN(query, read_logql(text, memory));
  if (query.stream_conditions.empty()) return query;
  TRY_ASSIGN(names, readable_streams(client, missing));
  query.fall_back_to_fields(names);
  return query;
}

Result<std::vector<std::string>> readable_streams(Client& client, MissingShards* missing) {
  TRY_ASSIGN(known, streams_to_search(client, missing));
  std::vector<std::string> names;
  for (StreamDescription& stream : known) {
    if (!stream.unreadable) names.push_back(std::move(stream.name));
  }
  return names;
}

Result<std::vector<std::string>> loki_streams(Client& client, const LokiQuery& query,
                                              MissingShards* missing) {
  TRY_ASSIGN(known, readable_streams(client, missing));
  std::vector<std::string> names;
  for (const std::string& stream : known) {
    TRY(pace_patterns(query.streams, stream));
    const bool named = query.streams.empty() ||
                       std::ranges::any_of(query.streams, [&](const std::string& pattern) {
                         return matches_pattern(pattern, stream);
                       });
    if (named && query.selects(stream)) names.push_back(stream);
  }
  return names;
}

Result<void> require_streams(Client& client, const LokiQuery& query, MissingShards* missing) {
  if (query.required_streams.empty()) return {};
  TRY_ASSIGN(names, readable_streams(client, missing));
  std::ranges::sort(names);
  return query.check_streams(names, "you");
}

std::optional<LokiLine> loki_line(const LokiQuery& query, const ReadRecord& record,
                                  net::MemoryMeter& memory) {
  LokiRow row{.line = {reinterpret_cast<const char*>(record.value.data()), record.value.size()},
              .labels = LokiLabels(record, memory)};
  if (!query.run_stages(row) || !memory.check()) return std::nullopt;
  return LokiLine{.time = loki_timestamp(record), .row = std::move(row)};
}

Result<void> QueryRunner::drain(Tail& tail,
                                const CopyableFunction<bool(const Tail::Item&)>& visit) {
  constexpr std::chrono::milliseconds kItemWait{250};
  while (true) {
    TRY_ASSIGN(item, tail.next(kItemWait));
    TRY(options_.observe(item));
    const bool ends = std::holds_alternative<Tail::End>(item) || !visit(item);
    TRY(memory_.check());
    if (ends) return {};
  }
}

Result<void> QueryRunner::each_line(const LokiQuery& query, const Selection& selection,
                                    const LineVisitor& visit) {
  TRY_ASSIGN(options,
             loki_tail_options(client_, query, event_times_of(selection.range), missing_shards()));
  if (options.streams.empty()) return {};
  options.missing_shards = missing_shards_;
  options.filter_stages = line_request(query);
  const auto nanos = [&](const ReadRecord& record) -> std::optional<std::uint32_t> {
    const TimeNs time = loki_timestamp(record);
    const bool wanted = time >= selection.range.start && time < selection.range.end &&
                        (!selection.filter || selection.filter(record)) &&
                        (query.stages.empty() || loki_line(query, record, memory_));
    return wanted ? std::optional(nanos_of(record)) : std::nullopt;
  };
  TRY_ASSIGN(tail, EventTimeTail::open(client_, std::move(options),
                                       {.newest_first = selection.backward,
                                        .limit = selection.limit,
                                        .nanos = nanos,
                                        .memory = &memory_},
                                       options_.now));
  return drain(*tail, [&](const Tail::Item& item) {
    const auto* const record = std::get_if<ReadRecord>(&item);
    auto line = record == nullptr ? std::nullopt : loki_line(query, *record, memory_);
    return !line || visit(*std::move(line), *record);
  });
}

Result<void> QueryRunner::aggregate(
    const LokiQuery& query, const LokiRange& range, const CountBy& by,
    const CopyableFunction<Result<void>(const Tail::Item&)>& visit) {
  TRY_ASSIGN(options, loki_tail_options(client_, query, range, missing_shards()));
  if (options.streams.empty()) return {};
  options.missing_shards = missing_shards_;
  options.count = by;
  options.results_only = true;
  TRY_ASSIGN(tail, client_.tail(std::move(options)));
  Result<void> visited;
  const Result<void> drained = drain(*tail, [&](const Tail::Item& item) {
    visited = visit(item);
    return visited.has_value();
  });
  // The visitor's error says more about a lack of memory than that of the meter.
  return visited ? drained : visited;
}

Result<void> QueryRunner::each_count(const LokiQuery& query, const TimestampRange& range,
                                     const CountBy& by,
                                     const CopyableFunction<void(const Counts&)>& visit) {
  return aggregate(query, event_times_of(range), by, [&](const Tail::Item& item) {
    visit(counts_in(by, item));
    return Result<void>();
  });
}

}  // namespace lignum::logql
