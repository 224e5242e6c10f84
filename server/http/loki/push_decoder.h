#pragma once

// Decodes the requests with which Promtail, Alloy and others push logs to Loki
// (POST /loki/api/v1/push). The reply has no body.
//
// Pure. https://grafana.com/docs/loki/latest/reference/loki-http-api/#ingest-logs

#include <optional>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/ingest/push_batch.h"

namespace lignum::server::http {

// Decodes a request into records, each with the name of the stream (Lignum's topic) to append it
// to. If `stream` is set, it must be a valid name and applies to all records; otherwise the label
// service_name, app, job or container names the stream. JSON may also use the legacy format of
// 2018, with `labels` and `entries`. A protobuf body is one raw Snappy block of up to 64 MiB after
// decompression.
//
// Structured metadata and labels become fields of the record. The log level comes from the label
// `level` or `detected_level`, or else is detected in the line. Fails with kInvalidArgument if the
// body is in another format, and with kTooLarge if it is too large. The records are charged to
// `memory`, and the call fails if a charge is refused.
[[nodiscard]] Result<PushBatch> read_loki_push(
    std::string_view body, Encoding encoding, std::optional<std::string_view> stream,
    net::MemoryMeter& memory = net::MemoryMeter::unlimited());

}  // namespace lignum::server::http
