#pragma once

// Logs of OpenTelemetry (OTLP/HTTP, POST /v1/logs): decodes requests and encodes replies.
//
// Pure. https://opentelemetry.io/docs/specs/otlp/#otlphttp describes the protocol; docs/http.md
// says what becomes of the parts of a log record.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/push_batch.h"

namespace lignum::server::http {

// Decodes a request. `stream`, a valid name, is used for all records; without it each resource's
// service.name is. kInvalidArgument if the body is in another format. Charges `memory` as
// PushBatchBuilder does, and fails with it. A single attribute that is damaged is kept as it was
// sent.
[[nodiscard]] Result<PushBatch> read_otlp_logs(
    std::string_view body, Encoding encoding, std::optional<std::string_view> stream,
    net::MemoryMeter& memory = net::MemoryMeter::unlimited());

// The body of a reply with status 200. It has a partial_success if a part of the request was not
// understood (PushBatch).
[[nodiscard]] std::string otlp_success(Encoding encoding, std::uint64_t refused,
                                       std::string_view error_message);
// The body of any other reply: a google.rpc.Status.
[[nodiscard]] std::string otlp_failure(Encoding encoding, const Error& error);

}  // namespace lignum::server::http
