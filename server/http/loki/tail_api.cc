// Loki's endpoint /tail: the live mode of Grafana, and `logcli query --tail`.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/pattern_tail.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_query.h"
#include "net/logql/logql.h"
#include "net/logql/query_runner.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/api/read_records.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/loki/loki_reader.h"
#include "server/http/loki/parameters.h"
#include "server/http/loki/replies.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/http/web_socket.h"
#include "storage/query/query.h"

namespace lignum::server::http {

namespace {

Result<std::chrono::seconds> delay_of(const Request& request) {
  constexpr std::uint64_t kDelayMax = 5;
  TRY_ASSIGN(given, request.number("delay_for"));
  const std::uint64_t seconds = given.value_or(0);
  if (seconds <= kDelayMax) return std::chrono::seconds(seconds);
  return fail(Errc::kInvalidArgument,
              fmt::format("delay_for: {} is above the maximum of {} seconds", seconds, kDelayMax));
}

Result<std::unique_ptr<PatternTail>> open_live_tail(Client& client, const logql::LokiQuery& query) {
  TailOptions options{.streams = {},
                      .start = {.kind = TailStart::Kind::kLatest},
                      .follow = true,
                      .skip_gaps = true};
  TRY_ASSIGN(wanted, query::Query::parse(query.query));
  apply_query(wanted, options);
  options.filter = [query, lines = std::move(options.filter)](const ReadRecord& record) {
    return query.selects(record.stream) && (!lines || lines(record));
  };
  std::vector<std::string> names = query.streams;
  if (names.empty()) names.emplace_back("*");
  return PatternTail::open(client, std::move(names), std::move(options),
                           [](std::string_view /*message*/, bool /*is_loss*/) {});
}

// Returns the newest lines before the start of `live`, the oldest first. So no line is sent twice.
Result<std::vector<logql::LokiLine>> earlier_lines(LokiReader& reader,
                                                   const logql::LokiQuery& query, const Tail& live,
                                                   LokiReader::Selection selection) {
  const std::string cursor = live.cursor();
  if (cursor.empty()) return {};
  TRY_ASSIGN(starts, net::parse_cursor(cursor));
  selection.filter = [&starts](const ReadRecord& record) {
    const auto start = starts.find({.stream = record.stream_id, .shard = record.shard});
    return start != starts.end() && record.offset < start->second.offset;
  };
  TRY_ASSIGN(lines, reader.lines(query, std::move(selection)));
  std::ranges::reverse(lines);
  return lines;
}

// Sends the lines of a live tail. Each line is held until `delay` after its timestamp or its
// arrival, whichever is earlier, so that late lines can be sorted in.
class LiveSender {
 public:
  // `socket` and `memory` must outlive this object.
  LiveSender(WebSocket& socket, LabelStyle style, std::chrono::seconds delay,
             net::MemoryMeter& memory)
      : socket_(socket),
        style_(style),
        delay_(std::chrono::nanoseconds(delay).count()),
        charge_(memory),
        held_bytes_max_(std::min(kHeldBytesMax, memory.limit() / 16)) {}

  // Blocks until the client is gone or the tail ends.
  void run(Tail& tail, const logql::LokiQuery& query) {
    constexpr std::chrono::milliseconds kTailIdleWait{100};
    // Lines that arrive together are sent together, unless they keep arriving.
    constexpr std::size_t kItemsPerMessage = 1000;
    std::size_t items = 0;
    while (socket_.is_open()) {
      const auto item = tail.next(items == 0 ? kTailIdleWait : std::chrono::milliseconds(0));
      if (!item || std::holds_alternative<Tail::End>(*item)) {
        send_due(0);
        return socket_.close(item ? "the node is stopping" : item.error().message());
      }
      if (const auto taken = take(*item, query); !taken) {
        send_due(0);
        return socket_.close(taken.error().message());
      }
      if (std::holds_alternative<Tail::Idle>(*item) || ++items == kItemsPerMessage ||
          charge_.bytes() > held_bytes_max_) {
        send_due(held_bytes_max_ / 2);
        items = 0;
      }
    }
  }

  void send_gap(const Gap& gap) {
    socket_.send(loki_live_gap(gap, to_micros(read_wall_clock()) * 1000));
  }

 private:
  // Above this limit, lines are sent before they are due.
  static constexpr std::size_t kHeldBytesMax = std::size_t{16} << 20;

  Result<void> take(const Tail::Item& item, const logql::LokiQuery& query) {
    if (const auto* const gap = std::get_if<Gap>(&item); gap && query.selects(gap->stream)) {
      send_gap(*gap);
    }
    const auto* const record = std::get_if<ReadRecord>(&item);
    auto line =
        record == nullptr ? std::nullopt : logql::loki_line(query, *record, charge_.meter());
    if (!line) return charge_.meter().check();
    TRY(charge_.add(reply_memory(*line)));
    const logql::TimeNs due = std::min(line->time, to_micros(read_wall_clock()) * 1000) + delay_;
    held_.emplace(due, *std::move(line));
    return {};
  }

  // Sends the lines that are due, and as many others as it takes to hold at most `bytes_max`.
  void send_due(std::size_t bytes_max) {
    const logql::TimeNs now = to_micros(read_wall_clock()) * 1000;
    std::vector<logql::LokiLine> lines;
    std::size_t bytes = charge_.bytes();
    while (!held_.empty() && (held_.begin()->first <= now || bytes > bytes_max)) {
      lines.push_back(std::move(held_.extract(held_.begin()).mapped()));
      bytes -= reply_memory(lines.back());
    }
    if (!lines.empty()) socket_.send(loki_live_lines(lines, style_));
    static_cast<void>(charge_.set(bytes));
  }

  WebSocket& socket_;
  const LabelStyle style_;
  const logql::TimeNs delay_;
  // By the time at which they are due.
  std::multimap<logql::TimeNs, logql::LokiLine> held_;
  net::MemoryCharge charge_;
  const std::size_t held_bytes_max_;
};

}  // namespace

HandlerResult follow_loki_lines(const HandlerContext& backend, Exchange& exchange) {
  // Lines that exist already may have a timestamp in the future.
  constexpr logql::TimeNs kLastTimestamp = logql::TimeNs{1} << 62U;
  Request& request = exchange.request();
  TRY(take_loki_parameters(request, backend.memory,
                           {"query", "start", "since", "limit", "delay_for"}));
  TRY_ASSIGN(start, loki_time(request, "start"));
  TRY_ASSIGN(since, loki_duration(request, "since"));
  if (!request.parameter("start")) {
    start -= since.value_or(std::chrono::nanoseconds(std::chrono::hours(1))).count();
  }
  TRY_ASSIGN(limit, loki_line_limit(request, "limit"));
  TRY_ASSIGN(delay, delay_of(request));
  TRY_ASSIGN(query, logql::loki_query(backend.client, request.parameter("query").value_or(""),
                                      backend.memory, /*missing=*/nullptr));
  if (query.metric)
    return fail(Errc::kInvalidArgument, "tail requires a log query, not a metric query");
  TRY_ASSIGN(tail, open_live_tail(backend.client, query));
  LokiReader reader(backend.client, exchange, backend.memory);
  TRY_ASSIGN(earlier,
             earlier_lines(reader, query, *tail,
                           {.range = {.start = start, .end = kLastTimestamp}, .limit = limit}));
  TRY_ASSIGN(socket, WebSocket::accept(exchange));
  const LabelStyle style = label_style(request);
  LiveSender sender(*socket, style, delay, backend.memory);
  for (const Gap& gap : reader.gaps()) sender.send_gap(gap);
  std::size_t earlier_bytes = 0;
  for (const logql::LokiLine& line : earlier) earlier_bytes += reply_memory(line);
  if (!earlier.empty()) {
    socket->send(
        loki_with_warnings(loki_live_lines(std::exchange(earlier, {}), style), reader.warnings()));
  }
  backend.memory.remove(earlier_bytes);
  sender.run(*tail, query);
  return std::nullopt;
}

}  // namespace lignum::server::http
