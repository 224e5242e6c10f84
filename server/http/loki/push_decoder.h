#pragma once

// Decodes the requests with which Promtail, Alloy and others push logs to Loki
// (POST /loki/api/v1/push). The reply has no body.
//
// Pure. https://grafana.com/docs/loki/latest/reference/loki-http-api/#ingest-logs

#include <optional>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/push_batch.h"

namespace lignum::server::http {

// Decodes a request. JSON may have the form of 2018, too, with `labels` and `entries`. In protobuf,
// the body is one raw block of snappy, with up to 64 MiB after decompression. `stream`, a valid
// name, is used for all records; without it the label service_name, app, job or container is.
//
// Structured metadata and labels become fields. The level is that of the label `level` or
// `detected_level`, else the one that the line shows. kInvalidArgument if the body is in another
// format, kTooLarge if it is too large. Charges `memory` as PushBatchBuilder does, and fails with
// it.
[[nodiscard]] Result<PushBatch> read_loki_push(
    std::string_view body, Encoding encoding, std::optional<std::string_view> stream,
    net::MemoryMeter& memory = net::MemoryMeter::unlimited());

}  // namespace lignum::server::http
