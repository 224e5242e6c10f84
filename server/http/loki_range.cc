#include "server/http/loki_range.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/query/query.h"
#include "net/reading/reverse_tail.h"
#include "net/reading/stream_choice.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/logql_stages.h"
#include "server/http/formats/loki_labels.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/http_door.h"
#include "server/http/request.h"

namespace lignum::server::http {

namespace {

constexpr TimeUs kSecond = 1'000'000;

// Numbers are nanoseconds, or seconds with or without a fraction.
Result<TimeUs> loki_time(std::string_view name, const std::string& text, TimeUs now) {
  constexpr double kSecondsMax = 1e11;
  double number = 0;
  const char* const last = text.data() + text.size();
  const auto [end, error] = std::from_chars(text.data(), last, number);
  if (error == std::errc{} && end == last && number >= 0 && number < kSecondsMax * 1e9) {
    return static_cast<TimeUs>(number < kSecondsMax ? number * kSecond : number / 1000);
  }
  const auto time = parse_time(text, now);
  if (time) return *time;
  return fail(Errc::kInvalidArgument, fmt::format("{}: {}", name, time.error().message()));
}

}  // namespace

Result<void> take_form(Request& request) {
  if (request.method != "POST") return {};
  TRY_ASSIGN(body, take_content(request, HttpDoor::kHeaderBytesMax));
  Request form;
  TRY(set_target(form, "/?" + body));
  std::ranges::move(form.parameters, std::back_inserter(request.parameters));
  return {};
}

Result<LokiRange> loki_range(const Request& request) {
  const auto clock = std::chrono::system_clock::now().time_since_epoch();
  const TimeUs now = std::chrono::duration_cast<std::chrono::microseconds>(clock).count();
  LokiRange range{.start = now - 3600 * kSecond, .end = now};
  const auto at = request.parameter("time");
  if (const auto end = at ? at : request.parameter("end")) {
    TRY_ASSIGN(time, loki_time("end", *end, now));
    range = {.start = time - 3600 * kSecond, .end = time};
  }
  if (const auto start = request.parameter("start")) {
    TRY_ASSIGN(time, loki_time("start", *start, now));
    range.start = time;
  }
  if (range.start <= range.end) return range;
  return fail(Errc::kInvalidArgument, "start is after end");
}

Result<LokiQuery> loki_query(Client& client, std::string_view text) {
  TRY_ASSIGN(query, read_logql(text));
  if (query.stream_conditions.empty()) return query;
  TRY_ASSIGN(known, client.list_streams());
  std::vector<std::string> names;
  names.reserve(known.size());
  for (const StreamDescription& stream : known) names.push_back(stream.name);
  query.look_into_fields(names);
  return query;
}

Result<std::vector<std::string>> loki_streams(Client& client, const LokiQuery& query) {
  TRY_ASSIGN(known, client.list_streams());
  std::vector<std::string> names;
  for (const StreamDescription& stream : known) {
    const bool named = query.streams.empty() ||
                       std::ranges::any_of(query.streams, [&](const std::string& pattern) {
                         return matches_pattern(pattern, stream.name);
                       });
    if (named && query.selects(stream.name)) names.push_back(stream.name);
  }
  return names;
}

Result<std::unique_ptr<Tail>> open_loki_tail(Client& client, const LokiQuery& query,
                                             const LokiRange& range, LokiReading reading) {
  TRY_ASSIGN(streams, loki_streams(client, query));
  if (streams.empty()) return nullptr;
  std::string text = query.query.empty() ? "" : "(" + query.query + ")";
  text += " " + since_text(range.start) + " " + until_text(range.end);
  TRY_ASSIGN(wanted, query::Query::parse(text));
  const TimeUs since = first_append_of(range.start);
  TailOptions options{.streams = std::move(streams),
                      .start = {.kind = TailStart::Kind::kTime, .time = since},
                      .skip_gaps = true};
  wanted.apply_to(options);
  options.count = std::move(reading.count);
  if (!reading.backward) return client.tail(std::move(options));
  return std::make_unique<ReverseTail>(client, std::move(options),
                                       ReverseTail::Range{.since = since}, since);
}

void LokiLines::add(const ReadRecord& record) {
  LokiRow row{.line = {reinterpret_cast<const char*>(record.value.data()), record.value.size()},
              .labels = LokiLabels(record)};
  if (!query_.run_stages(row)) return;
  bytes_ += row.line.size();
  for (const LokiLabel& label : row.labels.all()) bytes_ += label.name.size() + label.value.size();
  // Loki tells the lines of one millisecond apart.
  const auto apart = static_cast<std::int64_t>(record.offset.value() % 1'000'000);
  lines_.push_back({.time = record.event_time * 1'000'000 + apart, .row = std::move(row)});
}

void LokiLines::clear() {
  lines_.clear();
  bytes_ = 0;
}

LabelStyle label_style(const Request& request) {
  const bool categorized =
      request.header("x-loki-response-encoding-flags").contains("categorize-labels");
  return categorized ? LabelStyle::kCategorized : LabelStyle::kMerged;
}

}  // namespace lignum::server::http
