// The live mode of Grafana, and `logcli query --tail`.

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/query/query.h"
#include "net/reading/pattern_tail.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/loki_range.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/http/web_socket.h"

namespace lignum::server::http {

namespace {

constexpr std::chrono::milliseconds kWait{250};
// Lines that arrive together leave together.
constexpr std::size_t kPieceBytes = std::size_t{256} << 10;
constexpr std::uint64_t kEarlierLines = 100;
constexpr std::uint64_t kEarlierLinesMax = 5'000;
// Of the clocks of nodes.
constexpr TimeUs kDifferenceMax = 5'000'000;

// When the first of the newest `count` lines was appended.
Result<std::optional<TimeUs>> start_of_newest(Client& client, Exchange& exchange,
                                              const LokiQuery& query, const LokiRange& range,
                                              std::uint64_t count) {
  std::optional<TimeUs> start;
  if (count == 0) return start;
  TRY_ASSIGN(tail, open_loki_tail(client, query, range, {.backward = true}));
  while (tail != nullptr && count > 0 && exchange.is_open()) {
    TRY_ASSIGN(item, tail->next(kWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    if (const auto* record = std::get_if<ReadRecord>(&item)) {
      start = record->append_time;
      --count;
    }
  }
  return start;
}

// One tail for old and new lines, so that none between them is left out or comes twice.
Result<std::unique_ptr<PatternTail>> open_live_tail(Client& client, const LokiQuery& query,
                                                    TimeUs start) {
  TailOptions options{.streams = {},
                      .start = {.kind = TailStart::Kind::kTime, .time = start},
                      .follow = true,
                      .skip_gaps = true};
  TRY_ASSIGN(wanted, query::Query::parse(query.query));
  wanted.apply_to(options);
  options.filter = [query, lines = std::move(options.filter)](const ReadRecord& record) {
    return query.selects(record.stream) && (!lines || lines(record));
  };
  std::vector<std::string> names = query.streams;
  if (names.empty()) names.emplace_back("*");
  return PatternTail::open(client, std::move(names), std::move(options),
                           [](std::string_view /*line*/) {});
}

void send_lines(WebSocket& socket, Tail& tail, const LokiQuery& query, LabelStyle style) {
  LokiLines lines(query);
  while (socket.is_open()) {
    const auto item = tail.next(lines.empty() ? kWait : std::chrono::milliseconds(0));
    if (!item) return socket.close(item.error().message());
    if (const auto* record = std::get_if<ReadRecord>(&*item)) lines.add(*record);
    const bool more = std::holds_alternative<ReadRecord>(*item) && lines.bytes() < kPieceBytes;
    if (!more && !lines.empty()) {
      socket.send(loki_live_lines(lines.all(), style));
      lines.clear();
    }
    if (std::holds_alternative<Tail::End>(*item)) return socket.close("the node is stopping");
  }
}

}  // namespace

Replied follow_loki_lines(const Backend& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY_ASSIGN(query, loki_query(backend.client, request.parameter("query").value_or("")));
  if (query.metric) {
    return fail(Errc::kInvalidArgument, "only lines can be followed, not numbers");
  }
  TRY_ASSIGN(range, loki_range(request));
  TRY_ASSIGN(limit, request.number("limit"));
  const Follower follower;
  TRY(follower.check());
  TRY_ASSIGN(start, start_of_newest(backend.client, exchange, query, range,
                                    std::min(limit.value_or(kEarlierLines), kEarlierLinesMax)));
  TRY_ASSIGN(tail,
             open_live_tail(backend.client, query, start.value_or(range.end - kDifferenceMax)));
  TRY_ASSIGN(socket, WebSocket::accept(exchange));
  send_lines(*socket, *tail, query, label_style(request));
  return std::nullopt;
}

}  // namespace lignum::server::http
