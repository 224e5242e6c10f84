// Loki's endpoints /query and /query_range.

#include <fmt/format.h>

#include <chrono>
#include <string>

#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"  // IWYU pragma: keep
#include "net/logql/query_runner.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/loki/loki_reader.h"
#include "server/http/loki/parameters.h"
#include "server/http/loki/replies.h"
#include "server/http/request.h"
#include "server/http/routes.h"

namespace lignum::server::http {

namespace {

// Loki answers a selector that matches nothing with an empty result, and dashboards rely on that.
// The console sends the header to get the error of `logctl read` instead.
Result<logql::LokiQuery> requested_logql(const HandlerContext& backend, const LokiReader& reader,
                                         const Request& request) {
  TRY_ASSIGN(query, logql::loki_query(backend.client, request.parameter("query").value_or(""),
                                      backend.memory, reader.missing_shards()));
  if (request.header("x-lignum-require-streams") == "true")
    TRY(logql::require_streams(backend.client, query, reader.missing_shards()));
  return query;
}

// Clients send the parameters of both kinds of query. As in Loki, limit, direction and interval
// apply only to lines, and step only to metrics; all of them have to be valid.

Result<std::string> instant_query(const HandlerContext& backend, LokiReader& reader) {
  Request& request = reader.exchange().request();
  TRY(take_loki_parameters(request, backend.memory, {"query", "time", "limit", "direction"}));
  TRY(reader.offer_partial());
  TRY_ASSIGN(time, loki_time(request, "time"));
  TRY(loki_count(request, "limit"));
  TRY(loki_is_backward(request));
  TRY_ASSIGN(query, requested_logql(backend, reader, request));
  if (!query.metric) {
    return fail(Errc::kInvalidArgument,
                "an instant query must be a metric query; use /loki/api/v1/query_range for lines");
  }
  const logql::LokiRange point{.start = wall_time(time / 1000), .end = wall_time(time / 1000)};
  TRY_ASSIGN(series, reader.series(query, point, kSecond));
  if (query.metric->scalar()) return loki_scalar(series.front().points.front());
  return loki_vector(series);
}

Result<std::string> range_query(const HandlerContext& backend, LokiReader& reader) {
  Request& request = reader.exchange().request();
  TRY(take_loki_parameters(
      request, backend.memory,
      {"query", "start", "end", "since", "limit", "direction", "step", "interval"}));
  TRY(reader.offer_partial());
  TRY_ASSIGN(range, loki_bounds(request));
  TRY_ASSIGN(step, loki_step(request, range));
  TRY_ASSIGN(interval, loki_duration(request, "interval"));
  TRY_ASSIGN(backward, loki_is_backward(request));
  TRY(loki_count(request, "limit"));
  TRY_ASSIGN(query, requested_logql(backend, reader, request));
  if (query.metric) {
    const logql::LokiRange points{.start = wall_time(range.start / 1000),
                                  .end = wall_time(range.end / 1000)};
    TRY_ASSIGN(series, reader.series(query, points, step));
    return loki_matrix(series);
  }
  TRY_ASSIGN(limit, loki_line_limit(request, "limit"));
  // One more line shows whether the limit falls among equal timestamps.
  TRY_ASSIGN(lines, reader.lines(query, {.range = range, .backward = backward, .limit = limit + 1},
                                 interval.value_or(std::chrono::nanoseconds(0)).count()));
  if (lines.size() > limit) {
    if (const auto time = lines[limit].time; time == lines[limit - 1].time) {
      reader.warnings().insert(fmt::format(
          "the limit left out lines with the same timestamp as the last one; to get them, query "
          "with start={}, end={} and a higher limit",
          time, time + 1));
    }
    lines.pop_back();
  }
  return loki_lines(lines, label_style(request));
}

}  // namespace

HandlerResult serve_loki_query(const HandlerContext& backend, Exchange& exchange) {
  LokiReader reader(backend.client, exchange, backend.memory);
  const bool instant = exchange.request().path.back() == "query";
  return reader.reply(instant ? instant_query(backend, reader) : range_query(backend, reader));
}

}  // namespace lignum::server::http
