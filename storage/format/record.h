#pragma once

// Non-owning views of a single Kafka-format record: RecordInput goes into a BatchBuilder, and
// RecordView comes out of a BatchReader.

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum {

// A Kafka record header. Lignum uses headers for the log level and for named fields. A missing
// value is different from an empty one.
struct HeaderView {
  std::string_view key;
  std::optional<Bytes> value;

  // The level that this header states. Empty if it has another name, or its text is no level.
  [[nodiscard]] std::optional<Level> level() const {
    if (key != kLevelHeader || !value) return std::nullopt;
    return level_from_header({reinterpret_cast<const char*>(value->data()), value->size()});
  }
};

// A record to be added to a batch. Borrows all its data.
struct RecordInput {
  TimeMs timestamp = 0;
  std::optional<Bytes> key;
  std::optional<Bytes> value;
  std::span<const HeaderView> headers;
  // Unless it is empty, it becomes the name of one more header, if the record has space for that.
  std::string_view origin = {};
};

// A record read from a batch. Key, value and header texts live as long as the reader that returned
// the record; the span of headers lives only until the next record is read.
struct RecordView {
  Offset offset;
  TimeMs timestamp = 0;
  std::optional<Bytes> key;
  std::optional<Bytes> value;
  std::span<const HeaderView> headers;

  // The level of the first header that states one. All other headers are fields.
  [[nodiscard]] std::optional<Level> level() const;
};

}  // namespace lignum
