// GET /v1/streams/NAMES/counts (docs/reference/http-api.md).

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/count_table.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/read_plan.h"
#include "net/client/tail/tail_query.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/api/pipeline_reader.h"
#include "server/http/api/read_records.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "storage/format/level.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

constexpr std::chrono::milliseconds kCountsWait{250};
// The time limit of a chart, which then shows the partial counts.
constexpr std::chrono::seconds kChartMax{5};
constexpr std::size_t kChartRowsMax = 10'000;
// The default number of distinct field values in a chart.
constexpr std::size_t kChartValues = 10;

// Parses the parameters `by`, `step` and `of`.
Result<CountBy> count_by(const Request& request) {
  CountBy by;
  const auto keys = request.parameter("by");
  if (keys) {
    const auto parsed = CountTable::parse_by(*keys);
    if (!parsed) return fail(Errc::kInvalidArgument, "by: " + parsed.error().message());
    by = *parsed;
  }
  by.of = request.parameter("of").value_or("");
  const auto text = request.parameter("step");
  if (!text) return by;
  const auto step = parse_duration(*text);
  if (!step || *step <= Duration::zero() || *step % kMillisecond != Duration::zero()) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("step: '{}' must be a duration in whole milliseconds, such as 10s", *text));
  }
  if (by.interval > Duration::zero() || !by.second_field.empty() ||
      (by.level && !by.field.empty()) || !by.of.empty()) {
    return fail(Errc::kInvalidArgument,
                "step requires by=level or a single field; for more dimensions omit step, as in "
                "by=1m,host");
  }
  by.interval = *step;
  by.level = by.field.empty();
  return by;
}

boost::json::object chart_json(const CountTable& stats, const CountBy& by, bool complete,
                               const MissingShards* missing) {
  const char* const member = by.level ? "levels" : "values";
  boost::json::array rows;
  std::optional<WallTime> time;
  for (const CountTable::Row& row : stats.rows()) {
    if (std::exchange(time, row.group.time) != row.group.time) {
      rows.push_back(boost::json::object{{"time", rfc3339(row.group.time, Zone::kUtc)},
                                         {member, boost::json::object()}});
    }
    boost::json::object& out = rows.back().as_object();
    if (by.level) {
      const std::string name(row.group.level ? level_name(*row.group.level) : "none");
      out[member].as_object()[name] = row.records;
    } else if (row.group.value) {
      out[member].as_object()[value_for_json(*row.group.value)] = row.records;
    } else {
      out[row.others ? "others" : "none"] = row.records;
    }
  }
  boost::json::object chart{{"step_ms", to_millis(by.interval)},
                            {"complete", complete && stats.error_max() == 0}};
  if (stats.error_max() > 0) chart["error_max"] = stats.error_max();
  if (const std::string line = partial_line(missing); !line.empty()) {
    chart["complete"] = false;
    chart["warning"] = boost::json::parse(line).at("warning");
  }
  chart["rows"] = std::move(rows);
  return chart;
}

// Returns false if the chart is incomplete: it timed out, would have too many rows, or some records
// are unreadable. Fails if the time ends during an outage, which would look like a lack of records.
Result<bool> count_chart(Exchange& exchange, Tail& tail, CountTable& stats,
                         net::MemoryCharge& charge) {
  const auto until = std::chrono::steady_clock::now() + kChartMax;
  stats.limit_intervals(kChartRowsMax);
  bool whole = true;
  std::optional<Error> stalled;
  while (exchange.is_open() && std::chrono::steady_clock::now() < until) {
    TRY_ASSIGN(item, tail.next(kCountsWait));
    if (std::holds_alternative<Tail::End>(item)) return whole;
    const auto* const idle = std::get_if<Tail::Idle>(&item);
    stalled = idle != nullptr ? idle->stalled : std::nullopt;
    whole = whole && !unreadable_text(item);
    TRY(stats.add(counts_in(stats.request(), item)));
    TRY(charge.set(stats.bytes()));
    if (stats.is_truncated()) break;
  }
  if (stalled && stalled->code() == Errc::kUnavailable)
    return fail(Errc::kUnavailable, stalled->message());
  return false;
}

// Without stages the nodes count. Otherwise the tail returns the records that pass the stages.
Result<std::unique_ptr<Tail>> open_for_count(const HandlerContext& backend,
                                             const RecordSelection& selection,
                                             const CountTable& stats) {
  TRY_ASSIGN(source, source_of(selection, backend.client, backend.memory));
  const auto& pipeline = selection.pipeline;
  if (!pipeline) {
    source.tail.count = stats.request();
    return open_records(backend.client, selection, std::move(source));
  }
  for (const query::StageSpec& stage : pipeline->stages()) {
    if (stage.is_streaming() && stage.output.empty()) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("query: a count cannot run the stage '{}'; send this pipeline to "
                            "/v1/streams/NAMES/records",
                            stage.name));
  }
  TRY_ASSIGN(records, open_records(backend.client, selection, std::move(source)));
  return std::make_unique<PipelineReader>(std::move(records), *pipeline, TimeZone::utc(),
                                          backend.memory, backend.client.watchdog());
}

// A count has no place for the warning that a stage has truncated a record.
Result<void> check_warnings(const Tail& tail) {
  const auto* const reader = dynamic_cast<const PipelineReader*>(&tail);
  if (reader == nullptr) return {};
  const query::PipelineReport report = reader->report();
  if (report.warnings.empty()) return {};
  return fail(Errc::kTooLarge, report.warnings.front());
}

}  // namespace

HandlerResult count_records(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY(request.check_parameters({"query", "since", "until", "range_by", "by", "of", "step", "limit",
                                "shard", "tz", "partial"}));
  TRY_ASSIGN(zone, parse_zone(request));
  TRY_ASSIGN(selection, parse_record_selection(request, backend.memory));
  TRY(parse_partial(request, selection));
  TRY_ASSIGN(by, count_by(request));
  TRY_ASSIGN(limit, request.number("limit"));
  // The reply takes several times the memory of the table.
  CountTable stats(by, std::move(zone),
                   std::min(CountTable::kBytesMax, backend.memory.limit() / 4));
  net::MemoryCharge charge(backend.memory);
  TRY_ASSIGN(tail, open_for_count(backend, selection, stats));
  const MissingShards* const missing = selection.missing_shards.get();
  if (request.parameter("step")) {
    TRY_ASSIGN(complete, count_chart(exchange, *tail, stats, charge));
    TRY(check_warnings(*tail));
    stats.keep_most_frequent(limit.value_or(kChartValues));
    TRY(charge.set(stats.bytes() + stats.output_bytes()));
    return Reply{.body = boost::json::serialize(chart_json(stats, by, complete, missing)) + "\n"};
  }
  while (true) {
    if (!exchange.is_open()) return fail(Errc::kShuttingDown, "not all records were counted");
    TRY_ASSIGN(item, tail->next(kCountsWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    if (const auto text = unreadable_text(item)) {
      return fail(Errc::kCorrupt,
                  *text + "; use 'logctl count --skip-gaps' to count the remaining records");
    }
    TRY(stats.add(counts_in(stats.request(), item)));
    TRY(charge.set(stats.bytes()));
  }
  TRY(check_warnings(*tail));
  if (limit) stats.keep_most_frequent(*limit);
  TRY(charge.set(stats.bytes() + stats.output_bytes()));
  return Reply{.type = "application/x-ndjson", .body = stats.json() + partial_line(missing)};
}

}  // namespace lignum::server::http
