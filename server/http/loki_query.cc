// The queries that Grafana and logcli send to Loki.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/logql_metric.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/loki_metric.h"
#include "server/http/loki_range.h"
#include "server/http/read_records.h"
#include "server/http/request.h"
#include "server/http/routes.h"

namespace lignum::server::http {

namespace {

constexpr std::chrono::milliseconds kWait{250};
constexpr std::size_t kLinesMax = 5'000;
constexpr std::size_t kBytesMax = std::size_t{64} << 20;
constexpr TimeUs kSecond = 1'000'000;

Result<LokiLines> read_lines(Exchange& exchange, Tail* tail, const LokiQuery& query,
                             std::size_t limit, std::set<std::string>& warnings) {
  LokiLines lines(query);
  while (tail != nullptr && lines.size() < limit && lines.bytes() < kBytesMax &&
         exchange.is_open()) {
    TRY_ASSIGN(item, tail->next(kWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    if (const auto* record = std::get_if<ReadRecord>(&item)) lines.add(*record);
    if (auto text = unreadable_text(item)) warnings.insert(*std::move(text));
  }
  return lines;
}

// "15s", "60000ms", or a number of seconds.
Result<TimeUs> step_of(const Request& request, const LokiRange& range) {
  constexpr TimeUs kPointsWanted = 250;
  const auto text = request.parameter("step");
  if (!text) return std::max<TimeUs>(kSecond, (range.end - range.start) / kPointsWanted);
  const bool number = text->find_first_not_of("0123456789.") == std::string::npos;
  const auto step = parse_duration(number ? *text + "s" : *text);
  if (step && step->count() > 0) return step->count();
  return fail(Errc::kInvalidArgument, fmt::format("step: '{}' is no duration", *text));
}

Result<std::string> compute(const Backend& backend, Exchange& exchange, const LokiQuery& query,
                            LokiRange range, std::set<std::string>& warnings) {
  const bool instant = exchange.request().path.back() == "query";
  TRY_ASSIGN(step, step_of(exchange.request(), range));
  if (instant) range.start = range.end;
  TRY_ASSIGN(series, loki_metric(backend, exchange, query, range, step, warnings));
  if (instant && query.metric->scalar()) return loki_scalar(series.front().points.front());
  return instant ? loki_vector(series) : loki_matrix(series);
}

Result<std::string> answer(const Backend& backend, Exchange& exchange,
                           std::set<std::string>& warnings) {
  Request& request = exchange.request();
  TRY(take_form(request));
  TRY_ASSIGN(query, loki_query(backend.client, request.parameter("query").value_or("")));
  TRY_ASSIGN(range, loki_range(request));
  if (query.metric) return compute(backend, exchange, query, range, warnings);
  constexpr std::uint64_t kLimit = 100;
  TRY_ASSIGN(limit, request.number("limit"));
  const bool backward = request.parameter("direction").value_or("backward") != "forward";
  TRY_ASSIGN(tail, open_loki_tail(backend.client, query, range, {.backward = backward}));
  TRY_ASSIGN(lines,
             read_lines(exchange, tail.get(), query,
                        std::min<std::uint64_t>(limit.value_or(kLimit), kLinesMax), warnings));
  return loki_lines(lines.all(), label_style(request));
}

}  // namespace

Replied answer_loki_query(const Backend& backend, Exchange& exchange) {
  std::set<std::string> warnings;
  auto answered = answer(backend, exchange, warnings);
  if (answered) return Reply{.body = loki_with_warnings(*std::move(answered), warnings)};
  Reply reply = reply_to(answered.error());
  reply.body = loki_error(answered.error());
  return reply;
}

}  // namespace lignum::server::http
