// What Loki's API tells about labels, their values, series and fields.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/query/counting.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/backend.h"
#include "server/http/exchange.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/logql_stages.h"
#include "server/http/formats/loki_labels.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/loki_range.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "storage/format/level.h"

namespace lignum::server::http {

namespace {

// The nodes count the records. After five seconds the result is what was counted until then.

// The values of a label, each with the number of its records; at most 10,000.
using ValueCounts = std::map<std::string, std::uint64_t>;

using Clock = std::chrono::steady_clock;

constexpr std::chrono::milliseconds kWait{250};
constexpr std::chrono::seconds kCountMax{5};
constexpr std::size_t kValuesMax = 10'000;
constexpr std::size_t kRowsMax = 1'000;

Result<Counts> count(const Backend& backend, Exchange& exchange, const LokiQuery& query,
                     const LokiRange& range, const CountBy& by) {
  TRY_ASSIGN(tail, open_loki_tail(backend.client, query, range, {.count = by}));
  Counts sum;
  const auto until = Clock::now() + kCountMax;
  while (tail != nullptr && exchange.is_open() && Clock::now() < until) {
    TRY_ASSIGN(item, tail->next(kWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    Counts counts = query::counts_in(by, item);
    sum.other_fields.merge(counts.other_fields);
    for (const auto& [group, records] : counts.records) {
      if (sum.records.size() < kValuesMax || sum.records.contains(group)) {
        sum.records[group] += records;
      }
    }
  }
  return sum;
}

Result<Counts> count_all(const Backend& backend, Exchange& exchange, const LokiQuery& query,
                         const LokiRange& range) {
  return count(backend, exchange, query, range, {.level = true, .field = std::string(kNoField)});
}

// `stream`, `level` if a record has one, and the first hundred fields.
Result<std::set<std::string>> label_names(const Backend& backend, Exchange& exchange,
                                          const LokiQuery& query, const LokiRange& range) {
  TRY_ASSIGN(counts, count_all(backend, exchange, query, range));
  std::set<std::string> names = {"stream"};
  for (const std::string& field : counts.other_fields) names.insert(label_name(field));
  for (const auto& [group, records] : counts.records) {
    if (group.level) names.insert("level");
  }
  return names;
}

Result<ValueCounts> label_values(const Backend& backend, Exchange& exchange, const LokiQuery& query,
                                 const LokiRange& range, std::string_view label) {
  ValueCounts values;
  TRY_ASSIGN(counts, count_all(backend, exchange, query, range));
  if (label == "level" || label == "detected_level") {
    for (const auto& [group, records] : counts.records) {
      if (group.level) values[std::string(level_name(*group.level))] += records;
    }
    return values;
  }
  for (const std::string& field : counts.other_fields) {
    if (label_name(field) != label) continue;
    TRY_ASSIGN(found, count(backend, exchange, query, range, {.field = field}));
    for (const auto& [group, records] : found.records) {
      if (group.value && !group.value->empty()) values[*group.value] += records;
    }
  }
  return values;
}

// The newest records, a thousand at most.
Result<std::vector<LokiRow>> newest_rows(const Backend& backend, Exchange& exchange,
                                         const LokiQuery& query, const LokiRange& range) {
  TRY_ASSIGN(tail, open_loki_tail(backend.client, query, range, {.backward = true}));
  std::vector<LokiRow> rows;
  while (tail != nullptr && rows.size() < kRowsMax && exchange.is_open()) {
    TRY_ASSIGN(item, tail->next(kWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr) continue;
    LokiRow row{.line = {reinterpret_cast<const char*>(record->value.data()), record->value.size()},
                .labels = LokiLabels(*record)};
    if (query.run_stages(row)) rows.push_back(std::move(row));
  }
  return rows;
}

// What Grafana and logcli ask Loki about its labels and streams.

Result<LokiQuery> query_from(const Backend& backend, const std::string& text) {
  if (text.empty() || text == "{}") return LokiQuery{};
  return loki_query(backend.client, text);
}

// The parameter `query`, `match[]` or `match`; everything without one.
Result<LokiQuery> query_of(const Backend& backend, const Request& request) {
  std::optional<std::string> text = request.parameter("query");
  if (!text) text = request.parameter("match[]");
  if (!text) text = request.parameter("match");
  return query_from(backend, text.value_or(""));
}

struct Size {
  std::string stream;
  std::uint64_t shards = 0;
  std::uint64_t bytes = 0;
  std::uint64_t records = 0;
};

Result<std::vector<Size>> sizes(const Backend& backend, const LokiQuery& query) {
  TRY_ASSIGN(names, loki_streams(backend.client, query));
  std::vector<Size> all;
  for (const std::string& name : names) {
    const auto stream = backend.client.describe_stream(name);
    // It was deleted meanwhile.
    if (!stream) continue;
    Size size{.stream = name, .shards = stream->shards.size()};
    for (const auto& shard : stream->shards) {
      size.bytes += shard.bytes;
      size.records += shard.next - shard.start;
    }
    all.push_back(std::move(size));
  }
  return all;
}

// The bytes of each stream, or of each value of the label that the parameter targetLabels names.
// The latter are estimated from the numbers of records.
Result<std::string> volume(const Backend& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY_ASSIGN(range, loki_range(request));
  TRY_ASSIGN(query, query_of(backend, request));
  TRY_ASSIGN(all, sizes(backend, query));
  const std::string target = request.parameter("targetLabels").value_or("stream");
  if (target.contains(',')) {
    return fail(Errc::kInvalidArgument, "targetLabels: only one label is supported");
  }
  std::map<std::string, double> volumes;
  for (const Size& size : all) {
    if (target == "stream") {
      volumes[size.stream] = static_cast<double>(size.bytes);
      continue;
    }
    query.streams = {size.stream};
    TRY_ASSIGN(values, label_values(backend, exchange, query, range, target));
    for (const auto& [value, records] : values) {
      volumes[value] += static_cast<double>(size.bytes) * static_cast<double>(records) /
                        static_cast<double>(std::max<std::uint64_t>(size.records, 1));
    }
  }
  std::vector<LokiSeries> series;
  series.reserve(volumes.size());
  for (const auto& [value, bytes] : volumes) {
    series.push_back({.labels = {{.name = target, .value = value}},
                      .points = {{.time = range.end / 1000, .value = std::round(bytes)}}});
  }
  return request.path.back() == "volume" ? loki_vector(series) : loki_matrix(series);
}

Result<std::string> stats(const Backend& backend, const Request& request) {
  TRY_ASSIGN(query, query_of(backend, request));
  TRY_ASSIGN(all, sizes(backend, query));
  LokiStats sum;
  for (const Size& size : all) {
    ++sum.streams;
    sum.chunks += size.shards;
    sum.bytes += size.bytes;
    sum.entries += size.records;
  }
  return loki_stats(sum);
}

// The different sets of labels. Fields that differ in most records are not among them.
Result<std::string> series(const Backend& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY_ASSIGN(range, loki_range(request));
  std::vector<std::string> texts;
  for (const auto& [name, value] : request.parameters) {
    if (name == "match[]" || name == "match" || name == "query") texts.push_back(value);
  }
  if (texts.empty()) texts.emplace_back();
  std::map<std::string, std::vector<Field>> found;
  for (const std::string& text : texts) {
    TRY_ASSIGN(query, query_from(backend, text));
    TRY_ASSIGN(rows, newest_rows(backend, exchange, query, range));
    for (std::vector<Field>& labels : label_sets(rows)) {
      std::string key;
      for (const Field& label : labels) key += label.name + '\0' + label.value + '\0';
      found.emplace(std::move(key), std::move(labels));
    }
  }
  std::vector<std::vector<Field>> all;
  all.reserve(found.size());
  for (auto& [key, labels] : found) all.push_back(std::move(labels));
  return loki_series(all);
}

Result<std::string> values(const Backend& backend, Exchange& exchange, const std::string& label) {
  TRY_ASSIGN(range, loki_range(exchange.request()));
  TRY_ASSIGN(query, query_of(backend, exchange.request()));
  std::vector<std::string> names;
  if (label == "stream") {
    TRY_ASSIGN(streams, loki_streams(backend.client, query));
    names = std::move(streams);
  } else {
    TRY_ASSIGN(counts, label_values(backend, exchange, query, range, label));
    for (const auto& [value, records] : counts) names.push_back(value);
  }
  return loki_names(names);
}

Result<std::string> labels(const Backend& backend, Exchange& exchange) {
  TRY_ASSIGN(range, loki_range(exchange.request()));
  TRY_ASSIGN(query, query_of(backend, exchange.request()));
  TRY_ASSIGN(names, label_names(backend, exchange, query, range));
  return loki_names(std::vector<std::string>(names.begin(), names.end()));
}

// Labels, fields, and the values of a field, as the newest records have them.
Result<std::string> detected(const Backend& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  TRY_ASSIGN(range, loki_range(request));
  TRY_ASSIGN(query, query_of(backend, request));
  TRY_ASSIGN(rows, newest_rows(backend, exchange, query, range));
  if (request.path.at(3) == "detected_labels") return loki_detected_labels(detected_labels(rows));
  const std::vector<DetectedField> fields = detected_fields(rows);
  if (request.path.back() != "values") return loki_detected_fields(fields);
  const std::string& name = request.path.at(request.path.size() - 2);
  const auto field = std::ranges::find(fields, name, &DetectedField::name);
  std::vector<std::string> found;
  if (field != fields.end()) found.assign(field->values.begin(), field->values.end());
  return loki_detected_values(found);
}

// `what` is the path after /loki/api/v1/.
Result<std::string> answer(const Backend& backend, Exchange& exchange) {
  Request& request = exchange.request();
  TRY(take_form(request));
  const std::string& what = request.path.at(3);
  if (what == "labels") return labels(backend, exchange);
  if (what == "label") return values(backend, exchange, request.path.at(4));
  if (what == "series") return series(backend, exchange);
  if (what == "index") {
    return request.path.at(4) == "stats" ? stats(backend, request) : volume(backend, exchange);
  }
  if (what == "patterns") return loki_no_patterns();
  if (what == "status") return loki_build_info(backend.stat(exchange.caller()).version());
  return detected(backend, exchange);
}

}  // namespace

Replied answer_loki_index(const Backend& backend, Exchange& exchange) {
  auto answered = answer(backend, exchange);
  if (answered) return Reply{.body = std::move(*answered)};
  Reply reply = reply_to(answered.error());
  reply.body = loki_error(answered.error());
  return reply;
}

}  // namespace lignum::server::http
