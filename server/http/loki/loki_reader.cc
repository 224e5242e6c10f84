#include "server/http/loki/loki_reader.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <functional>
#include <limits>
#include <memory>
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
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/api/read_records.h"
#include "server/http/exchange.h"
#include "server/http/loki/parameters.h"
#include "server/http/loki/replies.h"
#include "storage/query/query.h"

namespace lignum::server::http {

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
Result<TailOptions> loki_tail_options(Client& client, const logql::LokiQuery& query,
                                      const LokiRange& range) {
  TRY_ASSIGN(streams, loki_streams(client, query));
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

Result<logql::LokiQuery> loki_query(Client& client, std::string_view text,
                                    net::MemoryMeter& memory) {
  TRY_ASSIGN(query, logql::read_logql(text, memory));
  if (query.stream_conditions.empty()) return query;
  TRY_ASSIGN(known, client.list_streams());
  std::vector<std::string> names;
  names.reserve(known.size());
  for (const StreamDescription& stream : known) names.push_back(stream.name);
  query.fall_back_to_fields(names);
  return query;
}

Result<std::vector<std::string>> loki_streams(Client& client, const logql::LokiQuery& query) {
  TRY_ASSIGN(known, client.list_streams());
  std::vector<std::string> names;
  for (const StreamDescription& stream : known) {
    TRY(pace_patterns(query.streams, stream.name));
    const bool named = query.streams.empty() ||
                       std::ranges::any_of(query.streams, [&](const std::string& pattern) {
                         return matches_pattern(pattern, stream.name);
                       });
    if (named && query.selects(stream.name)) names.push_back(stream.name);
  }
  return names;
}

std::optional<LokiLine> loki_line(const logql::LokiQuery& query, const ReadRecord& record,
                                  net::MemoryMeter& memory) {
  logql::LokiRow row{
      .line = {reinterpret_cast<const char*>(record.value.data()), record.value.size()},
      .labels = logql::LokiLabels(record, memory)};
  if (!query.run_stages(row) || !memory.check()) return std::nullopt;
  return LokiLine{.time = loki_timestamp(record), .row = std::move(row)};
}

// Grafana can add a header to every request of a data source, but not a parameter.
Result<void> LokiReader::offer_partial() {
  const std::string_view value = exchange_.request().header("x-lignum-partial");
  if (!value.empty() && value != "true" && value != "false")
    return fail(Errc::kInvalidArgument, "the header X-Lignum-Partial must be true or false");
  missing_shards_ = std::make_shared<MissingShards>(MissingShards::Options{
      .allowed = value == "true", .option = "the header X-Lignum-Partial: true"});
  return {};
}

Result<void> LokiReader::drain(Tail& tail, const std::function<bool(const Tail::Item&)>& visit) {
  constexpr std::chrono::milliseconds kItemWait{250};
  while (exchange_.is_open()) {
    TRY_ASSIGN(item, tail.next(kItemWait));
    if (auto text = unreadable_text(item); text && warnings_.insert(*std::move(text)).second) {
      gaps_.push_back(std::get<Gap>(item));
    }
    const bool ends = std::holds_alternative<Tail::End>(item) || !visit(item);
    TRY(memory_.check());
    if (ends) return {};
  }
  return fail(Errc::kUnavailable,
              "the node stopped before the query completed; retry on another node");
}

Result<void> LokiReader::each_line(const logql::LokiQuery& query, const Selection& selection,
                                   const std::function<bool(LokiLine)>& visit) {
  TRY_ASSIGN(options, loki_tail_options(client_, query, event_times_of(selection.range)));
  if (options.streams.empty()) return {};
  options.missing_shards = missing_shards_;
  options.filter_stages = logql::line_request(query);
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
                                       read_wall_clock()));
  return drain(*tail, [&](const Tail::Item& item) {
    const auto* const record = std::get_if<ReadRecord>(&item);
    auto line = record == nullptr ? std::nullopt : loki_line(query, *record, memory_);
    return !line || visit(*std::move(line));
  });
}

Result<std::vector<LokiLine>> LokiReader::lines(const logql::LokiQuery& query, Selection selection,
                                                TimeNs interval) {
  const std::optional<std::uint64_t> limit = selection.limit;
  if (interval > 0) selection.limit.reset();
  std::vector<LokiLine> found;
  TRY(each_line(query, selection, [&](LokiLine line) {
    if (!found.empty() && std::abs(line.time - found.back().time) < interval) return true;
    if (!memory_.add(reply_memory(line))) return false;
    found.push_back(std::move(line));
    return found.size() != limit;
  }));
  return found;
}

Result<void> LokiReader::aggregate(const logql::LokiQuery& query, const LokiRange& range,
                                   const CountBy& by,
                                   const std::function<Result<void>(const Tail::Item&)>& visit) {
  TRY_ASSIGN(options, loki_tail_options(client_, query, range));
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

Result<void> LokiReader::each_count(const logql::LokiQuery& query, const TimestampRange& range,
                                    const CountBy& by,
                                    const std::function<void(const Counts&)>& visit) {
  return aggregate(query, event_times_of(range), by, [&](const Tail::Item& item) {
    visit(counts_in(by, item));
    return Result<void>();
  });
}

Reply LokiReader::reply(Result<std::string> body) {
  if (auto partial = missing_shards_ ? missing_shards_->warning() : std::nullopt)
    warnings_.insert(*std::move(partial));
  if (body) return {.body = loki_with_warnings(*std::move(body), warnings_)};
  Reply failure = reply_to(body.error());
  failure.body = loki_error(json_error_code(body.error().code()), body.error().message());
  return failure;
}

}  // namespace lignum::server::http
