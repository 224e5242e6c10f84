// The part of the Elasticsearch API that log shippers use: writes, and the requests with which they
// check and set up a server (docs/inputs.md#elasticsearch).

#include "server/http/elasticsearch/elasticsearch_api.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/elasticsearch/bulk_decoder.h"
#include "server/http/elasticsearch/setup_replies.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/http_server.h"
#include "server/http/ingest/push.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/request_appender.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "storage/text/encoding.h"

namespace lignum::server::http {

namespace {

// The segments of a path after /es.
using ElasticPath = std::span<const std::string>;

std::string json_string(std::string_view text) {
  std::string out;
  append_json(text, out);
  return out;
}

// Elastic's clients refuse a server without this header.
Reply with_product_header(Reply reply) {
  const std::pair<std::string, std::string> header("X-Elastic-Product", "Elasticsearch");
  if (std::ranges::count(reply.headers, header) == 0) reply.headers.push_back(header);
  return reply;
}

// Returns the members "type" and "reason" of an error.
std::string elastic_cause(const Error& error) {
  const unsigned status = status_of(error);
  const std::string_view type = status == 401 || status == 403 ? "security_exception"
                                : error.code() == Errc::kAlreadyExists
                                    ? "version_conflict_engine_exception"
                                : status == 429 ? "es_rejected_execution_exception"
                                : status >= 500 ? "unavailable_shards_exception"
                                                : "illegal_argument_exception";
  return fmt::format(R"("type":"{}","reason":{})", type, json_string(error.message()));
}

// Returns the members "error" and "status" of an item.
std::string item_error(const Error& error) {
  return fmt::format(R"("error":{{{}}},"status":{})", elastic_cause(error), status_of(error));
}

// Returns the members that identify the document of an item.
std::string document_names(const BulkItem& item) {
  return fmt::format(R"("_index":{}{})", json_string(item.index),
                     item.id.empty() ? "" : R"(,"_id":)" + json_string(item.id));
}

// Returns the error of an item that has failed for a reason of its own.
std::optional<Error> item_failure(const BulkItem& item) {
  if (!item.refusal.empty()) return Error(Errc::kInvalidArgument, std::string(item.refusal));
  if (!item.is_duplicate || item.action != "create") return std::nullopt;
  return Error(Errc::kAlreadyExists, "a document with this _id already exists");
}

// A path that writes documents.
struct WriteTarget {
  bool is_bulk = false;
  std::string_view index{};
  std::string_view id{};
  bool is_create = false;
};

// Recognizes [/INDEX[/TYPE]]/_bulk and /INDEX/TYPE[/ID]. Before Elasticsearch 8, clients chose the
// type; now it is _doc or _create.
std::optional<WriteTarget> write_target(ElasticPath path) {
  constexpr std::size_t kSegmentsMax = 3;
  if (path.empty() || path.size() > kSegmentsMax) return std::nullopt;
  if (path.size() == 1) {
    return path[0] == "_bulk" ? std::optional(WriteTarget{.is_bulk = true}) : std::nullopt;
  }
  if (path[0].starts_with('_')) return std::nullopt;
  if (path.back() == "_bulk") return WriteTarget{.is_bulk = true, .index = path[0]};
  const bool is_type = path[1] == "_doc" || path[1] == "_create";
  if (!is_type && (path[1].starts_with('_') || path.back().starts_with('_'))) return std::nullopt;
  return WriteTarget{.index = path[0],
                     .id = path.size() == kSegmentsMax ? path[2] : std::string_view(),
                     .is_create = path[1] == "_create"};
}

// `streams` has the stream of each record, and `rejected` those that took none.
Reply bulk_reply(const std::vector<BulkItem>& items, const std::vector<std::string>& streams,
                 const RejectedStreams& rejected) {
  const bool errors = !rejected.empty() || std::ranges::any_of(items, [](const BulkItem& item) {
    return item_failure(item).has_value();
  });
  // Fluent Bit searches for the text "errors":false,"items":[
  Reply reply{.body = fmt::format(R"({{"took":0,"errors":{},"items":[)", errors)};
  std::set<std::string_view> explained;
  auto stream = streams.begin();
  for (const BulkItem& item : items) {
    std::string outcome = item.is_duplicate ? R"("result":"updated","status":200)"
                                            : R"("result":"created","status":201)";
    const auto found = item.refusal.empty() ? rejected.find(*stream++) : rejected.end();
    if (const std::optional<Error> failure = item_failure(item)) {
      outcome = item_error(*failure);
    } else if (found != rejected.end()) {
      const Error& error = found->second;
      outcome = item_error(explained.insert(found->first).second
                               ? error
                               : Error(error.code(), "see the first item for this stream"));
    }
    reply.body += fmt::format(R"({}{{"{}":{{{},{}}}}})", &item == items.data() ? "" : ",",
                              item.action, document_names(item), outcome);
  }
  reply.body += "]}\n";
  return reply;
}

Result<Reply> document_reply(BulkItem item) {
  if (const std::optional<Error> failure = item_failure(item)) return std::unexpected(*failure);
  // The reply must have an ID. No request can look it up, so it is not stored.
  if (item.id.empty()) item.id = writer_name();
  return Reply{
      .status = item.is_duplicate ? 200U : 201U,
      .body = fmt::format(R"({{{},"result":"{}","_version":1,"_seq_no":0,"_primary_term":1,)"
                          R"("_shards":{{"total":1,"successful":1,"failed":0}}}})",
                          document_names(item), item.is_duplicate ? "updated" : "created") +
              "\n"};
}

constexpr std::string_view kPipelineAdvice =
    "parse or remove fields in the shipper, or with 'logctl ingest-rules'";

// Warns about an acknowledged change on which the sender may rely to remove or redirect data.
Result<void> warn_of_ignored_setup(const HandlerContext& backend, const Exchange& exchange,
                                   ElasticPath path) {
  const auto warn = [&](std::string_view what, std::string_view advice) {
    backend.log.note_ignored(exchange.caller(), what, fmt::to_string(fmt::join(path, "/")), advice);
  };
  const net::Grant parser = backend.take_parser();
  Content content(backend.memory);
  std::string_view body = exchange.request().body;
  if (!body.empty()) {
    TRY_ASSIGN(decoded, content.decode(exchange.request(), HttpServer::kBodyBytesMax));
    body = decoded;
  }
  // With these two settings, the writes do not name the pipeline.
  if (path[0] == "_ingest" || body.contains("default_pipeline") ||
      body.contains("final_pipeline")) {
    warn("Elasticsearch pipeline in", kPipelineAdvice);
  }
  if (path[0] == "_ilm" || body.contains("data_retention")) {
    warn("Elasticsearch lifecycle in", "it deletes nothing; set the retention of the stream");
  }
  if (path[0] == "_aliases" || (path.size() > 1 && path[1] == "_alias")) {
    warn("Elasticsearch alias in", "writes to an alias go to a stream with the name of the alias");
  }
  return {};
}

Result<Reply> write_documents(const HandlerContext& backend, Exchange& exchange,
                              const WriteTarget& target) {
  const WallTime now = std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now());
  const bool creates = target.is_create || exchange.request().parameter("op_type") == "create";
  const BulkItem single{.action = creates ? "create" : "index",
                        .index = std::string(target.index),
                        .id = std::string(target.id)};
  std::vector<BulkItem> items;
  std::string pipeline = exchange.request().parameter("pipeline").value_or("");
  const auto decode = [&](std::string_view body,
                          std::optional<std::string_view> stream) -> Result<PushBatch> {
    items = {};
    const BulkOptions options{.index = target.index, .stream = stream, .now = now};
    TRY_ASSIGN(read, target.is_bulk ? read_bulk(body, options, backend.memory)
                                    : read_document(body, single, options, backend.memory));
    items = std::move(read.items);
    if (!read.pipeline.empty()) pipeline = std::move(read.pipeline);
    return std::move(read.batch);
  };
  TRY_ASSIGN(batch, read_push(backend, exchange.request(), decode));
  if (names_pipeline(pipeline)) {
    backend.log.note_ignored(exchange.caller(), "Elasticsearch pipeline", pipeline,
                             kPipelineAdvice);
  }
  std::vector<std::string> streams;
  streams.reserve(batch.records.size());
  for (const PushRecord& sent : batch.records) streams.push_back(sent.stream);
  const PushOutcome outcome =
      append_push(backend, exchange, std::move(batch), Deduplication::kById);
  if (outcome.refusal) {
    if (outcome.refusal->status != 429 || !retries_only_items(exchange.request()))
      return *outcome.refusal;
    const Error error(Errc::kOverloaded,
                      "the user has exceeded its write quota on this node; retry later");
    RejectedStreams delayed;
    for (const std::string& stream : streams) delayed.try_emplace(stream, error);
    return bulk_reply(items, streams, delayed);
  }
  // A shipper repeats a failed request without end, but gives up on a failed item.
  if (outcome.error && !(outcome.all_rejected && target.is_bulk)) {
    return std::unexpected(*outcome.error);
  }
  for (const std::uint32_t item : outcome.duplicates) items.at(item).is_duplicate = true;
  if (target.is_bulk) return bulk_reply(items, streams, outcome.rejected_streams);
  return document_reply(std::move(items.front()));
}

Result<Reply> route_elastic_request(const HandlerContext& backend, Exchange& exchange) {
  const Request& request = exchange.request();
  ElasticPath path = ElasticPath(request.path).subspan(1);
  // Clients differ in whether they add a slash to the configured URL.
  while (!path.empty() && path.front().empty()) path = path.subspan(1);
  while (!path.empty() && path.back().empty()) path = path.first(path.size() - 1);
  const bool reads = request.method == "GET" || request.method == "HEAD";
  if (const auto target = write_target(path); target && !reads) {
    return write_documents(backend, exchange, *target);
  }
  if (auto setup = setup_reply(request.method, path, backend.elasticsearch_version)) {
    if (!reads) TRY(warn_of_ignored_setup(backend, exchange, path));
    return Reply{.body = *std::move(setup)};
  }
  return fail(Errc::kInvalidArgument,
              "Lignum supports only the Elasticsearch requests that write documents; turn off "
              "sniffing in a shipper, and search with /v1/streams or the Loki API");
}

}  // namespace

bool is_elasticsearch(const Request& request) {
  return !request.path.empty() && request.path.front() == "es";
}

bool retries_only_items(const Request& request) {
  return is_elasticsearch(request) && request.path.back() == "_bulk" &&
         request.header("user-agent").starts_with("elasticsearch-js/") &&
         request.header("x-elastic-client-meta").contains("h=bp");
}

Reply elasticsearch_error(const Error& error) {
  Reply reply = reply_to(error);
  // Clients show the reason in "root_cause". "code" is that of reply_to(). It is inside "error",
  // because the Java client cannot read a reply with other members at the top.
  reply.body =
      fmt::format(R"({{"error":{{"root_cause":[{{{0}}}],{0},"code":"{2}"}},"status":{1}}})",
                  elastic_cause(error), reply.status, json_error_code(error.code())) +
      "\n";
  return with_product_header(std::move(reply));
}

HandlerResult serve_elasticsearch(const HandlerContext& backend, Exchange& exchange) {
  Result<Reply> reply = route_elastic_request(backend, exchange);
  return reply ? with_product_header(*std::move(reply)) : elasticsearch_error(reply.error());
}

}  // namespace lignum::server::http
