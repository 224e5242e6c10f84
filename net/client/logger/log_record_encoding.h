#pragma once

// The in-memory encoding in which a record of Logger passes from the calling thread to the sinks,
// the background threads that print it or append it to a stream.

#include <fmt/format.h>

#include <cstddef>
#include <span>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/logger/log_field.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::net {

// The parts of a record. All views are borrowed.
struct LogRecordView {
  TimeMs time = 0;
  Level level = Level::kInfo;
  std::string_view text;
  // The fields from Logger::with(). They precede `fields`, which are those of the logging call.
  std::span<const LogField> bound;
  std::span<const LogField> fields;
};

// Lives on the caller's stack, so most records need no allocation.
using RecordBuffer = fmt::basic_memory_buffer<char, 1000>;

// Appends the record to `out`. The result is always valid for a stream: a field "level" is renamed
// to "level_", and data beyond the record limits is truncated and counted in the field "cut_bytes".
void encode_log_record(const LogRecordView& record, RecordBuffer& out);

struct DecodedLogRecord {
  TimeMs time = 0;
  Level level = Level::kInfo;
  std::string_view text;
  std::vector<FieldView> fields;
  // For each field: true if its value is a number or a boolean, which JSON prints without quotes.
  std::vector<bool> bare;
};

// Overwrites `out` with views into `encoded`.
void decode_log_record(std::string_view encoded, DecodedLogRecord& out);

}  // namespace lignum::net
