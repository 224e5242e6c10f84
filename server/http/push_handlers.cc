// The write handlers for Loki and OTLP. They connect the decoder of each protocol to the steps that
// all pushes share (ingest/push.h).

#include <fmt/format.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/ingest/push.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/request_appender.h"
#include "server/http/loki/push_decoder.h"
#include "server/http/otlp/otlp_logs.h"
#include "server/http/request.h"
#include "server/http/routes.h"

namespace lignum::server::http {

namespace {

// The encoding that the Content-Type of an OTLP request declares.
Result<Encoding> otlp_encoding(const Request& request) {
  const std::string media = request.media_type();
  if (media == "application/json") return Encoding::kJson;
  if (media.empty() || media == "application/x-protobuf" || media == "application/protobuf") {
    return Encoding::kProtobuf;
  }
  return fail(
      Errc::kUnsupportedMedia,
      fmt::format(
          "Content-Type '{}' is not supported; use application/x-protobuf or application/json",
          media));
}

using ReadBody = Result<PushBatch> (*)(std::string_view body, Encoding encoding,
                                       std::optional<std::string_view> stream,
                                       net::MemoryMeter& memory);

// Serves a Loki or OTLP request.
PushOutcome read_and_append(const HandlerContext& backend, Exchange& exchange, Encoding encoding,
                            ReadBody read, Deduplication deduplication) {
  if (const auto known = exchange.request().check_parameters({}); !known) {
    return {.error = known.error()};
  }
  const auto decode = [&](std::string_view body,
                          std::optional<std::string_view> stream) -> Result<PushBatch> {
    auto batch = read(body, encoding, stream, backend.memory);
    if (batch || encoding == Encoding::kJson || !body.starts_with('{')) return batch;
    return fail(batch.error().code(),
                "the body looks like JSON; send the header Content-Type: application/json");
  };
  auto batch = read_push(backend, exchange.request(), decode);
  if (!batch) {
    log_refusal(backend.log, exchange, batch.error());
    return {.error = batch.error()};
  }
  return append_push(backend, exchange, *std::move(batch), deduplication);
}

}  // namespace

HandlerResult ingest_otlp_logs(const HandlerContext& backend, Exchange& exchange) {
  TRY_ASSIGN(encoding, otlp_encoding(exchange.request()));
  const PushOutcome outcome =
      read_and_append(backend, exchange, encoding, read_otlp_logs, Deduplication::kById);
  if (outcome.refusal) return outcome.refusal;
  Reply reply;
  if (outcome.error) {
    reply = reply_to(*outcome.error);
    // The reply of OTLP has no member for the count.
    const std::string partial =
        outcome.appended == 0 ? "" : fmt::format("; {} records were appended", outcome.appended);
    reply.body =
        otlp_failure(encoding, Error(outcome.error->code(), outcome.error->message() + partial));
  } else {
    reply.body = otlp_success(encoding, outcome.rejected, outcome.error_message);
  }
  reply.type = encoding == Encoding::kJson ? "application/json" : "application/x-protobuf";
  return reply;
}

HandlerResult ingest_loki_push(const HandlerContext& backend, Exchange& exchange) {
  Request& request = exchange.request();
  // Loki treats every other type as protobuf.
  const Encoding encoding =
      request.media_type() == "application/json" ? Encoding::kJson : Encoding::kProtobuf;
  // Snappy is part of that format, but some clients also declare it.
  if (encoding == Encoding::kProtobuf &&
      request.codings("content-encoding") == std::vector<std::string>{"snappy"}) {
    std::erase_if(request.headers, [](const auto& it) { return it.first == "content-encoding"; });
  }
  const PushOutcome outcome =
      read_and_append(backend, exchange, encoding, read_loki_push, Deduplication::kByContent);
  if (outcome.refusal) return outcome.refusal;
  if (outcome.error) return failed_append(*outcome.error, outcome.appended);
  if (outcome.rejected == 0) return Reply{.status = 204};
  // As Loki does: what is valid is stored, the rest is refused.
  return failed_append(
      Error(Errc::kInvalidArgument,
            outcome.error_message + "; the other records of the request are appended"),
      outcome.appended);
}

}  // namespace lignum::server::http
