#pragma once

// A log record as bytes, on its way from the calling thread to the threads that output it.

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
  // Of the logger and of the call, in this order.
  std::span<const LogField> bound;
  std::span<const LogField> fields;
};

// On the stack of the caller: most records allocate nothing.
using RecordBuffer = fmt::basic_memory_buffer<char, 1000>;

// Appends the record to `out`. A stream takes every packed record: a field "level" is named
// "level_", and what is beyond the limits of a record is cut off and counted in the field
// "cut_bytes".
void encode_log_record(const LogRecordView& record, RecordBuffer& out);

struct DecodedLogRecord {
  TimeMs time = 0;
  Level level = Level::kInfo;
  std::string_view text;
  std::vector<FieldView> fields;
  // For each field: whether its value is a number or a boolean.
  std::vector<bool> bare;
};

// Replaces `out` by views into `packed`.
void decode_log_record(std::string_view encoded, DecodedLogRecord& out);

}  // namespace lignum::net
