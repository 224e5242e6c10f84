#pragma once

// OpenTelemetry logs (OTLP/HTTP, POST /v1/logs): decodes requests and encodes replies.
//
// Pure. https://opentelemetry.io/docs/specs/otlp/#otlphttp describes the protocol;
// docs/reference/http-api.md describes how a log record is mapped.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"

namespace lignum::server::http {

// Decodes a request into records, each with the name of the stream (Lignum's topic) to append it
// to. If `stream` is set, it must be a valid name and applies to all records; otherwise each
// resource's service.name names the stream. A malformed attribute is kept as it was sent. Fails
// with kInvalidArgument if the body is in another format. The records are charged to `memory`, and
// the call fails if a charge is refused.
[[nodiscard]] Result<PushBatch> read_otlp_logs(
    std::string_view body, Encoding encoding, std::optional<std::string_view> stream,
    net::MemoryMeter& memory = net::MemoryMeter::unlimited());

// Returns the body of a reply with status 200. If part of the request was rejected, the body has a
// partial_success with the number of `refused` records and `error_message`.
[[nodiscard]] std::string otlp_success(Encoding encoding, std::uint64_t refused,
                                       std::string_view error_message);
// The body of any other reply: a google.rpc.Status.
[[nodiscard]] std::string otlp_failure(Encoding encoding, const Error& error);

}  // namespace lignum::server::http
