#pragma once

// What the decoders of other log systems' formats return: records, and the streams they are for.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/format/level.h"

namespace lignum::server::http {

// How the body of a request is written. The reply uses the same encoding.
enum class Encoding : std::uint8_t { kProtobuf, kJson };

struct PushRecord {
  std::string stream;
  Record record;
  // The time as exactly as the sender wrote it, in nanoseconds since 1970.
  std::optional<std::int64_t> time_ns = std::nullopt;
};

// What a request had.
struct PushBatch {
  std::vector<PushRecord> records;
  // An equal request is this one, sent again: every record says when it happened.
  bool repeatable = true;
  // Number of things that may have been records, but were not understood.
  std::uint64_t refused = 0;
  // Names the first part of the request that was not understood. Empty if all of it was.
  std::string error_message;
};

// The memory of a record until it is appended: the record, its parts if it is too large for one,
// and its bytes in a batch.
[[nodiscard]] std::size_t memory_of(const Record& record);

// Collects the records of one request, and charges the memory that they take. A small body can
// stand for many records: each of them has the attributes that the body has once.
class PushBatchBuilder {
 public:
  // `memory` outlives this object.
  explicit PushBatchBuilder(net::MemoryMeter& memory) : charge_(memory) {}

  // Adds to the fields of a record that is not complete yet.
  void add_field(std::string_view name, std::string value, std::vector<Field>& fields);
  void add_fields(std::span<const Field> more, std::vector<Field>& fields);
  // A field named "level" becomes "level_", because records have no such field.
  void add(PushRecord record);
  // A part of the request was not understood. `records`: how many records it may have had.
  void refuse(std::string why, std::uint64_t records);

  // The level that a line shows, if it shows one.
  [[nodiscard]] std::optional<Level> level_in(std::string_view line);

  // True if memory was refused. From then on nothing is added, and take() fails.
  [[nodiscard]] bool full() const { return !memory().check(); }
  [[nodiscard]] net::MemoryMeter& memory() const { return charge_.meter(); }
  // Fails as MemoryMeter::check(); kInvalidArgument if a part was refused and there is no record.
  // The records stay charged until the request ends.
  [[nodiscard]] Result<PushBatch> take() &&;

 private:
  PushBatch batch_;
  net::MemoryCharge charge_;
  // Of the fields that were added since the last record.
  std::size_t field_bytes_ = 0;
};

// Makes the name of a stream from any text: characters that a name cannot have become '-', and what
// it must not begin with is left out. Nothing if no character is left.
[[nodiscard]] std::optional<std::string> stream_name_from(std::string_view text);

}  // namespace lignum::server::http
