#pragma once

// Decodes the writes of Elasticsearch clients: bulk requests and single documents
// (docs/inputs.md#elasticsearch).

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/ingest/push_batch.h"

namespace lignum::server::http {

// One action of a request.
struct BulkItem {
  // "index", "create", "update" or "delete". Has static storage duration, like `refusal`.
  std::string_view action;
  std::string index;
  // Empty if the client has chosen no ID.
  std::string id;
  // Why the action is not carried out. Empty if it has a record.
  std::string_view refusal{};
  // Set by the handler if the record was left out because of its ID.
  bool is_duplicate = false;
};

struct BulkRequest {
  // One record for each item without a refusal, in the same order.
  PushBatch batch;
  std::vector<BulkItem> items;
  // The first ingest pipeline that an action names, if any.
  std::string pipeline{};
};

struct BulkOptions {
  // The index in the URL, for actions that name none.
  std::string_view index{};
  // The stream of all records. By default it is derived from the index.
  std::optional<std::string_view> stream{};
  // Supplies the year of dates that have none.
  WallTime now{};
};

// Decodes lines that alternate between an action and its document. A document that is not a JSON
// object is stored unchanged, with the field "parse_error". Fails with kInvalidArgument for an
// invalid action, after which the pairs cannot be told apart, and like MemoryMeter::add(). The
// result and its reply stay charged to `memory`.
[[nodiscard]] Result<BulkRequest> read_bulk(std::string_view body, const BulkOptions& options,
                                            net::MemoryMeter& memory);
// Like read_bulk(), for a body that is one document. `item` is the action that the URL implies.
[[nodiscard]] Result<BulkRequest> read_document(std::string_view body, BulkItem item,
                                                const BulkOptions& options,
                                                net::MemoryMeter& memory);

// False for the values with which a client says that it wants no ingest pipeline.
[[nodiscard]] inline bool names_pipeline(std::string_view value) {
  return !value.empty() && value != "_none";
}

// Returns the stream for an index: its name without a date, and without the version of a Beat.
// "logstash-2026.12.29" gives "logstash", and "filebeat-8.19.0" gives "filebeat". The result may
// name an internal stream. It is "elasticsearch" if the index has no usable character.
[[nodiscard]] std::string stream_of_index(std::string_view index);

}  // namespace lignum::server::http
