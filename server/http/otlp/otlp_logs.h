#pragma once

// OpenTelemetry logs (OTLP/HTTP, POST /v1/logs): decodes requests and encodes replies.
//
// Pure. https://opentelemetry.io/docs/specs/otlp/#otlphttp describes the protocol; docs/http.md
// describes how a log record is mapped.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/push_batch.h"

namespace lignum::server::http {

// Decodes a request. `stream`, if set, must be a valid name and applies to all records; otherwise
// each resource's service.name names the stream. Fails with kInvalidArgument if the body is in
// another format. Charges `memory` and fails like PushBatchBuilder. A malformed attribute is kept
// as it was sent.
[[nodiscard]] Result<PushBatch> read_otlp_logs(
    std::string_view body, Encoding encoding, std::optional<std::string_view> stream,
    net::MemoryMeter& memory = net::MemoryMeter::unlimited());

// The body of a reply with status 200. It has a partial_success if part of the request was rejected
// (PushBatch).
[[nodiscard]] std::string otlp_success(Encoding encoding, std::uint64_t refused,
                                       std::string_view error_message);
// The body of any other reply: a google.rpc.Status.
[[nodiscard]] std::string otlp_failure(Encoding encoding, const Error& error);

}  // namespace lignum::server::http
