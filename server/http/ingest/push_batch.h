#pragma once

// The output of the Loki and OTLP decoders: records and their target streams.
//
// A push is one HTTP request in which a log agent sends records. The decoders fill a
// PushBatchBuilder, and the handler appends the resulting PushBatch.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/ingest/service_name.h"
#include "storage/format/level.h"

namespace lignum::server::http {

// The encoding of a request body. The reply uses the same one.
enum class Encoding : std::uint8_t { kProtobuf, kJson };

// The ID that an Elasticsearch client has given to a record.
struct DocumentId {
  // Covers the ID, the index and the tenant.
  std::uint64_t hash = 0;
  // The position of the document in its request.
  std::uint32_t item = 0;
  // True if an earlier record with this ID makes it a duplicate even if their contents differ.
  bool must_be_new = false;
  // True if an equal document may be a new event, such as a status that is "up" again. The version
  // in between may have gone to another node, so such a document is never taken for a retry.
  bool may_recur = false;
};

struct PushRecord {
  std::string stream;
  Record record;
  // The timestamp at the sender's full precision, in nanoseconds since the epoch.
  std::optional<std::int64_t> time_ns = std::nullopt;
  std::optional<DocumentId> id = std::nullopt;
  ServiceGuess service = {};
  // The hash_labels() of its Loki stream or OTLP resource, or 0 if it has neither.
  std::uint64_t labels_hash = 0;
};

// Returns a hash that is the same on all nodes, and for any order of the labels; 0 if there are
// none.
[[nodiscard]] std::uint64_t hash_labels(std::span<const Field> labels);

// The decoded contents of one request.
struct PushBatch {
  // A vector's spare capacity would double the memory of a request with short lines.
  std::deque<PushRecord> records;
  // True if every record has a timestamp, so that an identical request must be a retry.
  bool repeatable = true;
  // The number of possible records that could not be decoded.
  std::uint64_t refused = 0;
  // Describes the first part of the request that could not be decoded. Empty if there is none.
  std::string error_message;
};

// Returns the bytes of memory that a record needs until it is appended: what it points to, the
// pieces into which an oversized record is split, and its encoding in a batch. The caller adds the
// size of the element that holds it.
[[nodiscard]] std::size_t memory_of(const Record& record);

// Collects the records of one request, and charges their memory. A small body can expand greatly,
// because shared attributes are copied into every record.
class PushBatchBuilder {
 public:
  // `memory` outlives this object.
  explicit PushBatchBuilder(net::MemoryMeter& memory) : charge_(memory) {}

  // Adds to the fields of a record that is not complete yet.
  void add_field(std::string_view name, std::string value, std::vector<Field>& fields);
  void add_fields(std::span<const Field> more, std::vector<Field>& fields);
  // Adds a complete record. A field named "level" is renamed "level_", because a record keeps its
  // log level outside its fields.
  void add(PushRecord record);
  // Reports a part of the request that could not be decoded, and how many records it may have held.
  void refuse(std::string why, std::uint64_t records);

  // Detects the level in a line, if it has one.
  [[nodiscard]] std::optional<Level> level_in(std::string_view line);

  // True if memory was refused. From then on nothing is added, and take() fails.
  [[nodiscard]] bool full() const { return !memory().check(); }
  [[nodiscard]] net::MemoryMeter& memory() const { return charge_.meter(); }
  // Returns the batch, whose records stay charged until the request ends. Fails with the memory
  // meter's error if full(), and with kInvalidArgument if refuse() was called and there is no
  // record.
  [[nodiscard]] Result<PushBatch> take() &&;

 private:
  PushBatch batch_;
  net::MemoryCharge charge_;
  // The size of the fields added since the last record.
  std::size_t field_bytes_ = 0;
};

// Derives a stream name from arbitrary text: invalid characters become '-', and invalid leading
// characters are dropped. Returns nothing if no character remains.
[[nodiscard]] std::optional<std::string> stream_name_from(std::string_view text);

}  // namespace lignum::server::http
