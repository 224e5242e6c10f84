#include "server/http/api/read_records.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/consumer_cursor.h"
#include "net/client/tail/missing_field_hints.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/read_plan.h"
#include "net/client/tail/reverse_tail.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_progress.h"
#include "net/ingest/record_json.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/stream_validation.h"
#include "server/http/api/pipeline_reader.h"
#include "server/http/authenticator.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/row_json.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/time_zone.h"
#include "storage/text/utf8.h"

namespace lignum::server::http {

namespace {

std::vector<std::string> split(std::string_view names) {
  std::vector<std::string> out;
  while (!names.empty()) {
    const std::string_view name = names.substr(0, names.find(','));
    names.remove_prefix(std::min(names.size(), name.size() + 1));
    if (!name.empty()) out.emplace_back(name);
  }
  return out;
}

Result<std::optional<WallTime>> time_of(const Request& request, std::string_view name,
                                        WallTime now) {
  const auto text = request.parameter(name);
  if (!text) return std::nullopt;
  TRY_ASSIGN(zone, parse_zone(request));
  const auto time = parse_time(*text, now, zone);
  if (time) return *time;
  return fail(Errc::kInvalidArgument, fmt::format("{}: {}", name, time.error().message()));
}

Result<void> set_shard(const Request& request, RecordSelection& selection) {
  TRY_ASSIGN(shard, request.number("shard"));
  TRY_ASSIGN(from, request.number("from"));
  if (from && !shard) {
    return fail(Errc::kInvalidArgument,
                "from is an offset and requires shard; use since to start at a time");
  }
  if (!shard) return {};
  if (selection.streams.size() != 1 || has_pattern(selection.streams)) {
    return fail(Errc::kInvalidArgument, "shard requires exactly one stream name");
  }
  if (*shard > UINT32_MAX) {
    return fail(Errc::kInvalidArgument, fmt::format("shard: {} is out of range", *shard));
  }
  selection.shard = ShardNumber(static_cast<std::uint32_t>(*shard));
  if (from) selection.start = {.kind = TailStart::Kind::kOffset, .offset = Offset(*from)};
  return {};
}

Result<TimeOf> parse_range_by(const Request& request) {
  return parse_time_of("range_by", request.parameter("range_by").value_or("event-time"));
}

// Exactly one parameter sets the start.
Result<void> set_range(const Request& request, RecordSelection& selection) {
  const WallTime now = read_wall_clock();
  TRY_ASSIGN(by, parse_range_by(request));
  TRY_ASSIGN(since, time_of(request, "since", now));
  TRY_ASSIGN(until, time_of(request, "until", now));
  if (until) selection.end_before(*until, by);
  std::string after(request.header("last-event-id"));
  if (after.empty()) after = request.parameter("after").value_or("");
  TRY_ASSIGN(last, request.number("last"));
  const int starts = (since ? 1 : 0) + (last ? 1 : 0) + (request.parameter("from") ? 1 : 0);
  if (starts > 1) {
    return fail(Errc::kInvalidArgument,
                "since, last and from are mutually exclusive; use one of them");
  }
  TailStart& start = selection.start;
  if (!after.empty()) {
    start = {.kind = TailStart::Kind::kCursor, .cursor = std::move(after)};
  } else if (since) {
    selection.start_at(*since, by);
  } else if (last && *last > 0) {
    start = {.kind = TailStart::Kind::kLast, .count = *last};
  } else if (last || (selection.follow && starts == 0)) {
    start = {.kind = TailStart::Kind::kLatest};
  } else if (starts == 0) {
    start = {.kind = TailStart::Kind::kEarliest};
  }
  return {};
}

Result<void> set_query(const Request& request, net::MemoryMeter& memory, ReadPlan& plan) {
  const std::string text = request.parameter("query").value_or("");
  TRY(memory.add(query::Pipeline::memory_bound(text)));
  auto pipeline = query::Pipeline::parse(text);
  if (!pipeline) return fail(Errc::kInvalidArgument, "query: " + pipeline.error().message());
  if (pipeline->has_filter()) plan.query = pipeline->filter().text();
  // A summary counts the records before the first stage.
  if (!request.parameter("summary")) pipeline->hoist_filters(plan.query);
  if (!pipeline->stages().empty())
    plan.pipeline = std::make_shared<query::Pipeline>(*std::move(pipeline));
  return {};
}

}  // namespace

Result<TimeZone> parse_zone(const Request& request) {
  auto zone = TimeZone::named(request.parameter("tz").value_or("UTC"));
  if (!zone) return fail(Errc::kInvalidArgument, "tz: " + zone.error().message());
  return zone;
}

Result<RecordSelection> parse_record_selection(const Request& request, net::MemoryMeter& memory) {
  RecordSelection selection;
  selection.streams = split(request.path.at(2));
  if (selection.streams.empty())
    return fail(Errc::kInvalidArgument, "the URL does not name a stream");
  selection.skip_gaps = true;
  TRY_ASSIGN(follow, request.flag("follow"));
  selection.follow = follow;
  TRY_ASSIGN(reverse, request.flag("reverse"));
  selection.reverse = reverse;
  TRY_ASSIGN(order, parse_time_of("order", request.parameter("order").value_or("append-time")));
  selection.by_event_time = order == TimeOf::kEvent;
  if ((reverse || selection.by_event_time) && request.parameter("last")) {
    return fail(
        Errc::kInvalidArgument,
        "last cannot be combined with reverse or order=event-time; use reverse=true and limit");
  }
  TRY(set_shard(request, selection));
  TRY(set_range(request, selection));
  TRY(set_query(request, memory, selection));
  return selection;
}

Result<void> parse_partial(const Request& request, ReadPlan& plan) {
  TRY_ASSIGN(allowed, request.flag("partial"));
  // A client of events ignores the kinds that it does not know, so it could miss the mark.
  if (!request.header("accept").contains("text/event-stream") && !request.parameter("group"))
    return plan.offer_partial({.allowed = allowed, .option = "partial=true"});
  if (!allowed) return {};
  return fail(Errc::kInvalidArgument,
              "partial=true cannot be combined with group or server-sent events");
}

std::string partial_line(const MissingShards* missing) {
  const auto message = missing != nullptr ? missing->warning() : std::nullopt;
  if (!message) return {};
  const std::vector<std::string> names = missing->names();
  const boost::json::object warning{
      {"message", *message},
      {"missing_shards", boost::json::array(names.begin(), names.end())},
      {"missing_shard_count", missing->count()}};
  return fmt::format("{{\"warning\":{}}}\n", boost::json::serialize(warning));
}

Result<ReadSource> source_of(const RecordSelection& selection, Client& client,
                             net::MemoryMeter& memory) {
  TRY_ASSIGN(source, find_streams(client, selection));
  source.tail.shard = selection.shard;
  source.memory = &memory;
  source.now = read_wall_clock();
  // Lists omit internal streams, and a reverse tail reports errors only after the reply has begun.
  for (const std::string& name : selection.streams) {
    if (selection.reverse && is_internal_stream(name)) TRY(client.describe_stream(name));
  }
  return source;
}

namespace {

namespace json = boost::json;

// Records that arrive together are sent in one chunk, up to this size.
constexpr std::size_t kChunkBytes = std::size_t{64} << 10;
// How often an idle reader checks that its client is still connected.
constexpr std::chrono::milliseconds kIdleWait{250};
// How often an idle client is sent a keepalive with the latest cursor.
constexpr std::chrono::seconds kSignEvery{10};

// The memory for the record as growing serialized text, and in a chunk.
std::size_t json_memory(const ReadRecord& record) {
  const auto bytes_of = [](std::string_view text) {
    constexpr std::size_t kMemberBytes = 64;
    return kMemberBytes + text.size() + 3 * escaped_size(text);
  };
  const auto text_of = [](Bytes bytes) {
    return std::string_view(reinterpret_cast<const char*>(bytes.data()), bytes.size());
  };
  std::size_t bytes =
      bytes_of(text_of(record.value)) + bytes_of(text_of(record.key.value_or(Bytes())));
  for (const FieldView& field : record.fields)
    bytes += bytes_of(field.name) + bytes_of(field.value);
  return bytes;
}

std::string gap_json(const Gap& gap) {
  json::object out;
  out["stream"] = gap.stream;
  out["shard"] = gap.shard.value();
  out["from"] = gap.from.value();
  out["to"] = gap.to.value();
  out["reason"] = json_error_code(gap.reason);
  return json::serialize(out);
}

}  // namespace

std::optional<std::string> unreadable_text(const Tail::Item& item) {
  const auto* const gap = std::get_if<Gap>(&item);
  if (gap == nullptr || gap->reason == Errc::kTrimmed) return std::nullopt;
  return fmt::format("offsets {} to {} of {}/{} cannot be read", gap->from.value(),
                     gap->to.value() - 1, gap->stream, gap->shard.value());
}

void RecordSender::run() {
  exchange_.begin(options_.events ? "text/event-stream" : "application/x-ndjson");
  // The client knows at once that it is connected, and where to resume if it loses the connection
  // before the first record.
  if (options_.events)
    exchange_.write(fmt::format(": connected\nid: {}\n\n", tail_.short_cursor()));
  while (!enough()) {
    // is_open() is a system call, so it runs once for each chunk instead of each record. If the
    // node is stopping, the reply must not look complete.
    if (chunk_.empty() && !exchange_.is_open()) return exchange_.abort();
    send_stream_warnings();
    const auto item = tail_.next(chunk_.empty() ? kIdleWait : std::chrono::milliseconds(0));
    if (!item) return fail_with(item.error());
    if (std::holds_alternative<Tail::End>(*item)) break;
    if (const auto* record = std::get_if<ReadRecord>(&*item)) {
      // The tail's cursor is past this record, so the records before it are not sent either.
      if (const auto taken = take(*record); !taken) return refuse(taken.error());
    } else if (const auto* gap = std::get_if<Gap>(&*item)) {
      take(*gap);
    } else {
      rest(std::get<Tail::Idle>(*item));
    }
  }
  finish();
}

void RecordSender::finish() {
  flush(tail_.short_cursor());
  send_stream_warnings();
  send_warnings();
  if (const auto line = partial_line(options_.missing_shards); !line.empty()) exchange_.write(line);
  if (options_.summary) exchange_.write(options_.summary());
  if (options_.cursor) {
    json::object line;
    line["cursor"] = options_.full_cursor ? tail_.cursor() : tail_.short_cursor();
    exchange_.write(json::serialize(line) + "\n");
  }
  exchange_.end();
}

void RecordSender::take(const Gap& gap) {
  if (!chunk_.empty()) flush(cursor_before(gap));
  send_event("gap", gap_json(gap));
  if (options_.events) return;
  exchange_.write(fmt::format("{{\"gap\":{}}}\n", gap_json(gap)));
}

std::string RecordSender::cursor_before(const Gap& gap) const {
  const std::string text = tail_.short_cursor();
  const ShardKey shard{.stream = gap.stream_id, .shard = gap.shard};
  if (net::is_time_cursor(text)) {
    auto cursor = net::parse_time_cursor(text);
    if (!cursor) return {};
    cursor->positions[shard] = {.offset = gap.from};
    return net::format_time_cursor(*cursor);
  }
  auto positions = net::parse_cursor(text);
  if (!positions) return {};
  (*positions)[shard] = {.offset = gap.from};
  return net::format_cursor(*positions);
}

Result<void> RecordSender::take(const ReadRecord& record) {
  TRY(options_.memory->scratch(json_memory(record)));
  if (options_.events) chunk_ += "data: ";
  if (options_.pipeline != nullptr && !options_.pipeline->columns().empty()) {
    const auto members = query::json_members(options_.pipeline->columns(), record);
    chunk_ += fmt::format("{{{}}}", fmt::join(members, ","));
  } else if (options_.derived) {
    TRY(options_.memory->scratch(4 * (json_memory(record) + ingest::kDerivedSlackBytes) +
                                 query::matching_bytes(record)));
    ingest::append_json_record_with_derived(record, chunk_);
  } else {
    ingest::append_json_record(record, chunk_);
  }
  chunk_ += '\n';
  ++sent_;
  if (chunk_.size() >= kChunkBytes) flush(options_.events ? tail_.short_cursor() : "");
  return {};
}

void RecordSender::flush(std::string_view cursor) {
  if (chunk_.empty()) return;
  // The browser resumes after the last event whose end it has seen.
  if (options_.events) chunk_ += fmt::format("id: {}\n\n", cursor);
  exchange_.write(chunk_);
  chunk_.clear();
  if (chunk_.capacity() > 4 * kChunkBytes) chunk_.shrink_to_fit();
  last_sent_at_ = std::chrono::steady_clock::now();
}

void RecordSender::send_event(std::string_view event, std::string_view data) {
  if (!options_.events) return;
  exchange_.write(
      fmt::format("event: {}\ndata: {}\nid: {}\n\n", event, data, tail_.short_cursor()));
}

void RecordSender::send_warnings() {
  if (options_.pipeline == nullptr || has_warned_) return;
  const query::PipelineReport report = options_.pipeline->report();
  has_warned_ = !report.warnings.empty();
  for (const std::string& warning : report.warnings) send_warning(warning);
}

void RecordSender::send_stream_warnings() {
  if (options_.warnings == nullptr || options_.warnings->empty()) return;
  // The ID of the event is past the buffered records.
  flush(tail_.short_cursor());
  for (const std::string& warning : std::exchange(*options_.warnings, {})) send_warning(warning);
}

void RecordSender::send_warning(const std::string& message) {
  // A cell of a table is never an object, so this line cannot be mistaken for a row.
  const std::string body = json::serialize(json::object{{"message", message}});
  send_event("warning", body);
  if (!options_.events) exchange_.write(fmt::format("{{\"warning\":{}}}\n", body));
}

void RecordSender::rest(const Tail::Idle& idle) {
  flush(tail_.short_cursor());
  send_warnings();
  if (options_.progress) {
    if (const std::string line = options_.progress(); !line.empty()) exchange_.write(line);
  }
  if (idle.stalled.has_value() != stalled_) {
    stalled_ = idle.stalled.has_value();
    json::object reason;
    reason["reason"] = nullptr;
    if (idle.stalled) reason["reason"] = idle.stalled->message();
    send_event("waiting", json::serialize(reason));
  }
  const auto now = std::chrono::steady_clock::now();
  if (!options_.events || now - last_sent_at_ < kSignEvery) return;
  last_sent_at_ = now;
  // An event without data only moves the cursor, past records that did not match.
  exchange_.write(fmt::format(": idle\nid: {}\n\n", tail_.short_cursor()));
}

void RecordSender::refuse(const Error& error) {
  const std::string body = reply_to(error).body;
  exchange_.write(options_.events ? fmt::format("event: error\ndata: {}\n", body) : body);
  options_.events ? exchange_.end() : exchange_.abort();
}

// A line reply ends without the final chunk, so that the client can detect the truncation.
void RecordSender::fail_with(const Error& error) {
  // A node that stops ends the connection, and the client connects to another one.
  if (!exchange_.is_open()) return exchange_.abort();
  // The tail's cursor may be past a record that there was no memory to filter.
  if (error.code() == Errc::kOverloaded || error.code() == Errc::kTooLarge) return refuse(error);
  flush(tail_.short_cursor());
  const std::string body = reply_to(error).body;
  if (!options_.events) {
    exchange_.write(body);
    return exchange_.abort();
  }
  send_event("error", std::string_view(body).substr(0, body.size() - 1));
  exchange_.end();
}

namespace {

// Explains which of `fields` the streams lack. The caller has checked the permissions on `names`.
Result<std::optional<std::string>> field_hint(Client& client, const std::vector<std::string>& names,
                                              std::vector<query::QueriedField> fields) {
  TRY_ASSIGN(streams, selected_streams(client, names));
  // With a filter, the tail charges the memory needed to inspect each record.
  TailOptions where{.streams = {}, .filter = [](const ReadRecord&) { return true; }};
  for (const auto& [name, id] : streams) where.streams.push_back(name);
  return search_hint(client, where, std::move(fields));
}

}  // namespace

HandlerResult serve_search_hint(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY(request.check_parameters({"query"}));
  TRY_ASSIGN(selection, parse_record_selection(request, backend.memory));
  TRY_ASSIGN(pipeline, query::Pipeline::parse(request.parameter("query").value_or("")));
  for (const std::string& name : selection.streams) {
    if (has_pattern({name})) continue;
    TRY(backend.authenticator.check(
        exchange.caller(), {.permission = Permission::kRead, .name = name}, Freshness::kNewest));
  }
  TRY_ASSIGN(hint, field_hint(backend.client, selection.streams, pipeline.queried_fields()));
  boost::json::object body;
  body["hint"] = nullptr;
  if (hint) body["hint"] = *hint;
  return Reply{.body = boost::json::serialize(body) + "\n"};
}

WallTime read_wall_clock() {
  return std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now());
}

namespace {

// Sets `after` to the offsets of the consumer group in the parameter `group`, if it exists.
// A cursor in the request is newer, and takes precedence.
Result<void> resume_from_group(const HandlerContext& backend, Request& request) {
  // The memory of a position while the offsets are loaded.
  constexpr std::size_t kLoadedPositionBytes = 256;
  const std::optional<std::string> name = request.parameter("group");
  // parse_partial() refuses the combination, which must not wait for unavailable offsets.
  if (!name || request.flag("partial").value_or(false)) return {};
  if (request.flag("reverse").value_or(false) || request.parameter("order") == "event-time") {
    return fail(Errc::kInvalidArgument,
                "group cannot be combined with reverse or order=event-time");
  }
  // An event time limit is a filter, so the cursor would pass the records after it.
  if (request.parameter("until") && parse_range_by(request) == TimeOf::kEvent) {
    return fail(Errc::kInvalidArgument,
                "group would never return the records with a later event time; add "
                "range_by=append-time to stop at until instead");
  }
  if (!request.header("last-event-id").empty() || !request.parameter("after").value_or("").empty())
    return {};
  std::vector<std::string> streams = split(request.path.at(2));
  if (has_pattern(streams)) {
    TRY_ASSIGN(chosen, selected_streams(backend.client, streams));
    streams.clear();
    for (const auto& [stream, id] : chosen) streams.push_back(stream);
  }
  TRY_ASSIGN(cursor, ConsumerCursor(backend.client, *name).load(streams));
  if (!cursor) return {};
  TRY(backend.memory.add(static_cast<std::size_t>(std::ranges::count(*cursor, '=')) *
                         kLoadedPositionBytes));
  request.parameters.emplace_back("after", *std::move(cursor));
  return {};
}

const char* type_name(query::Column::Type type) {
  if (type == query::Column::Type::kText) return "text";
  return type == query::Column::Type::kNumber ? "number" : "time";
}

// Returns the probable mistakes in a pipeline that has ended.
json::array hints_for(const PipelineReader& reader, Client& client,
                      const std::vector<std::string>& names) {
  const query::PipelineReport report = reader.report();
  json::array hints;
  for (const std::string& hint : report.hints) hints.emplace_back(hint);
  // A pattern that found nothing explains why its fields are missing.
  if (!hints.empty() || report.missing_fields.empty()) return hints;
  std::vector<query::QueriedField> fields;
  fields.reserve(report.missing_fields.size());
  for (const std::string& name : report.missing_fields) {
    fields.push_back({.name = name, .value = {}});
  }
  const auto hint = field_hint(client, names, std::move(fields)).value_or(std::nullopt);
  if (hint) hints.emplace_back(*hint);
  return hints;
}

std::string summary_line(const PipelineReader& reader, json::array hints) {
  json::array columns;
  for (const query::Column& column : reader.columns()) {
    columns.push_back(json::object{{"name", column.name}, {"type", type_name(column.type)}});
  }
  json::object summary;
  summary["records"] = reader.records_read();
  summary["columns"] = std::move(columns);
  for (const query::StageSpec& stage : reader.pipeline().stages()) {
    const auto* const stats = std::get_if<query::StatsSpec>(&stage.operation);
    if (stats != nullptr && stats->interval) summary["step_ms"] = to_millis(*stats->interval);
  }
  const auto note = reader.pipeline().note_for(reader.columns());
  if (note && reader.records_read() > 0) hints.emplace_back(*note);
  summary["hints"] = std::move(hints);
  return fmt::format("{{\"summary\":{}}}\n", json::serialize(summary));
}

// Produces the lines of `progress=true`: one per second, and one per window of a reverse read.
class ProgressLines {
 public:
  ProgressLines(const HandlerContext& backend, const RecordSelection& selection,
                const ReadSource& source)
      : backend_(backend),
        at_end_(TailOptions{.streams = source.tail.streams,
                            .shard = selection.shard,
                            .skip_deleted = true,
                            .missing_shards = selection.missing_shards}) {
    if (const auto until = selection.until ? selection.until : selection.event_until)
      at_end_->start = {.kind = TailStart::Kind::kTime, .time = *until};
  }

  // Call it before `tail` is read. The result refers to `tail` and to this object.
  CopyableFunction<std::string()> watch(Tail& tail) {
    reverse_ = dynamic_cast<ReverseTail*>(&tail);
    if (reverse_ != nullptr) reverse_->pause_before_windows();
    begin_ = tail.cursor();
    return [this, &tail] {
      const auto now = std::chrono::steady_clock::now();
      const auto back_to = reverse_ != nullptr ? reverse_->searched_back_to() : std::nullopt;
      if (now < due_at_ && back_to == back_to_) return std::string();
      back_to_ = back_to;
      due_at_ = now + kSecond;
      return fmt::format("{{\"progress\":{}}}\n", json::serialize(progress_of(tail)));
    };
  }

 private:
  json::object progress_of(const Tail& tail) {
    // The memory of one shard in three cursors, as text and parsed.
    constexpr std::size_t kShardBytes = 384;
    json::object out;
    if (back_to_) out["back_to_ms"] = to_millis(back_to_->time_since_epoch());
    const auto shards = static_cast<std::size_t>(std::ranges::count(begin_, '='));
    if (shards == 0 || !backend_.memory.scratch(shards * kShardBytes)) return out;
    // The end is looked up only now, so that a fast search sends no further requests.
    if (auto options = std::exchange(at_end_, std::nullopt)) {
      if (const auto last = backend_.client.tail(*std::move(options))) end_ = (*last)->cursor();
    }
    if (const auto percent = net::percent_searched(begin_, tail.cursor(), end_))
      out["percent"] = *percent;
    return out;
  }

  const HandlerContext& backend_;
  std::optional<TailOptions> at_end_;
  ReverseTail* reverse_ = nullptr;
  std::optional<WallTime> back_to_;
  std::string begin_;
  std::string end_;
  std::chrono::steady_clock::time_point due_at_ = std::chrono::steady_clock::now() + kSecond;
};

// Reads the parameter `progress`. Returns null without it.
Result<std::unique_ptr<ProgressLines>> parse_progress(const HandlerContext& backend,
                                                      const Request& request,
                                                      const RecordSelection& selection,
                                                      const ReadSource& source, bool events) {
  TRY_ASSIGN(wanted, request.flag("progress"));
  if (!wanted) return nullptr;
  if (events || selection.follow) {
    return fail(Errc::kInvalidArgument,
                "progress cannot be combined with follow or server-sent events");
  }
  return std::make_unique<ProgressLines>(backend, selection, source);
}

HandlerResult send_rows(const HandlerContext& backend, Exchange& exchange,
                        RecordSelection selection, ReadSource source, RecordSender::Options options,
                        ProgressLines* progress) {
  TRY_ASSIGN(zone, parse_zone(exchange.request()));
  TRY_ASSIGN(summary, exchange.request().flag("summary"));
  query::Pipeline pipeline = *selection.pipeline;
  if (const auto limit = std::exchange(options.limit, std::nullopt)) pipeline.add_limit(*limit);
  // With the limit, the nodes keep fewer rows of a sort.
  if (pipeline.collects()) selection.pipeline = std::make_shared<query::Pipeline>(pipeline);
  const SelectedStreams matched =
      pipeline.collects() && source.tail.skip_deleted ? source.matched : SelectedStreams();
  source.zone = zone;
  source.needs_all_records = summary;
  TRY_ASSIGN(records, open_records(backend.client, selection, std::move(source)));
  if (progress != nullptr) options.progress = progress->watch(*records);
  PipelineReader reader(std::move(records), std::move(pipeline), std::move(zone), backend.memory,
                        backend.client.watchdog());
  TRY(reader.collect(backend.client, matched, selection.missing_shards.get()));
  options.pipeline = &reader;
  if (summary && !options.events) {
    options.summary = [&] {
      return summary_line(reader, hints_for(reader, backend.client, selection.streams));
    };
  }
  RecordSender(exchange, reader, options).run();
  return std::nullopt;
}

}  // namespace

HandlerResult read_records(const HandlerContext& backend, Exchange& exchange) {
  Request& request = exchange.request();
  TRY(request.check_parameters({"query", "since", "until", "range_by", "last", "limit", "reverse",
                                "order", "follow", "shard", "from", "cursor", "after", "group",
                                "tz", "summary", "derived", "progress", "partial"}));
  const bool events = request.header("accept").contains("text/event-stream");
  if (events && !request.parameter("follow")) request.parameters.emplace_back("follow", "true");
  TRY(resume_from_group(backend, request));
  TRY_ASSIGN(selection, parse_record_selection(request, backend.memory));
  TRY_ASSIGN(limit, request.number("limit"));
  selection.count_max = limit;
  TRY_ASSIGN(derived, request.flag("derived"));
  TRY_ASSIGN(cursor, request.flag("cursor"));
  // The ID of an event is a cursor, but it may be empty if the records have another order.
  const bool is_reordered = (selection.reverse || selection.by_event_time) &&
                            !(selection.pipeline && selection.pipeline->collects());
  selection.keeps_cursor = cursor || (events && !is_reordered);
  TRY(selection.check({.follow = "follow",
                       .reverse = "reverse",
                       .event_order = "order=event-time",
                       .range = "since and until"}));
  TRY(parse_partial(request, selection));
  if (!selection.pipeline && request.parameter("summary")) {
    return fail(Errc::kInvalidArgument,
                "summary requires a query with stages, as in '| top 10 host'");
  }
  TRY_ASSIGN(source, source_of(selection, backend.client, backend.memory));
  std::vector<std::string> warnings;
  source.report = [&warnings](std::string_view message, bool is_loss) {
    if (is_loss) warnings.emplace_back(message);
  };
  TRY_ASSIGN(progress, parse_progress(backend, request, selection, source, events));
  RecordSender::Options options{.events = events,
                                .cursor = cursor && !events,
                                .full_cursor = request.parameter("group").has_value(),
                                .derived = derived,
                                .limit = limit,
                                .memory = &backend.memory,
                                .warnings = &warnings,
                                .missing_shards = selection.missing_shards.get()};
  if (selection.pipeline) {
    return send_rows(backend, exchange, std::move(selection), std::move(source), options,
                     progress.get());
  }
  TRY_ASSIGN(tail, open_records(backend.client, selection, std::move(source)));
  if (progress) options.progress = progress->watch(*tail);
  RecordSender(exchange, *tail, options).run();
  return std::nullopt;
}

}  // namespace lignum::server::http
