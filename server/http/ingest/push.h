#pragma once

// The steps that the write handlers for Loki, OTLP and Elasticsearch share. A push is one HTTP
// request in which a log agent sends records for any number of streams.

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/request.h"

namespace lignum::server::http {

// Decodes a decompressed body. If `stream` is set, it is the stream of all records.
using PushDecoder = CopyableFunction<Result<PushBatch>(std::string_view body,
                                                       std::optional<std::string_view> stream)>;

// Decodes a request, and applies the headers X-Lignum-Stream and X-Scope-OrgID. Calls `decode`
// again if it had to wait for memory.
[[nodiscard]] Result<PushBatch> read_push(const HandlerContext& backend, const Request& request,
                                          const PushDecoder& decode);

// The streams that a request cannot write to, each with the reason.
using RejectedStreams = std::map<std::string, Error, std::less<>>;

struct PushOutcome {
  // Set if the request failed; `appended` records are in the log nevertheless.
  std::optional<Error> error{};
  std::uint64_t appended = 0;
  // Otherwise all records were appended except this many. `error_message` gives the reason.
  std::uint64_t rejected = 0;
  std::string error_message{};
  RejectedStreams rejected_streams{};
  // True if `error` only says that all streams of the request are in `rejected_streams`.
  bool all_rejected = false;
  // The DocumentId::item of each record that was left out because of its ID.
  std::vector<std::uint32_t> duplicates{};
  // Set if the user is above its write quota. Nothing was appended.
  std::optional<Reply> refusal{};
};

// How a record that was recently appended is recognized in a different request (see RecentLines).
enum class Deduplication : std::uint8_t { kById, kByContent };

// Runs the ingest rules, appends the records, and creates their streams if necessary. The sender is
// not told about dropped records, because it would retry or report them.
[[nodiscard]] PushOutcome append_push(const HandlerContext& backend, Exchange& exchange,
                                      PushBatch batch, Deduplication deduplication);

}  // namespace lignum::server::http
