#pragma once

// A decoded record with its position in a stream, as readers and queries see it. Installed with the
// client library.

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum {

// A field of a record: a Kafka record header, seen as text. It does not own the name or the value.
struct FieldView {
  std::string_view name;
  std::string_view value;
  bool null_value = false;
};

// A record that was read. It does not own its data. If it comes from Tail, the client library's
// reader, the views are valid until the next call of Tail::next.
struct ReadRecord {
  std::string_view stream;
  StreamId stream_id;
  ShardNumber shard;
  Offset offset;
  // When the leader accepted the record.
  WallTime append_time{};
  // The timestamp that the producer assigned, in milliseconds since 1970.
  TimeMs event_time = 0;
  std::optional<Bytes> key;
  Bytes value;
  std::optional<Level> level;
  // The record's headers, except those that hold `level`, `event_nanos` and `origin`.
  std::span<const FieldView> fields;
  // Nanoseconds after event_time, below 1,000,000. Only records that were pushed to the Loki or
  // OpenTelemetry endpoint have them.
  std::optional<std::uint32_t> event_nanos = std::nullopt;
  // True if the value is null (a Kafka tombstone) rather than empty.
  bool null_value = false;
  // What Lignum knew about the record's input (docs/internals/log_format.md), or empty.
  std::string_view origin = {};
};

}  // namespace lignum
