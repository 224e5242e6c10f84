#include "storage/format/record_batch_reader.h"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_codec.h"

namespace lignum {

std::optional<Level> RecordView::level() const {
  for (const HeaderView& header : headers) {
    if (const auto stated = header.level()) return stated;
  }
  return std::nullopt;
}

Result<BatchReader> BatchReader::open(Bytes batch, const BatchLimits& limits,
                                      const MemoryCheck& check) {
  BatchReader reader;
  TRY_ASSIGN(header, parse_batch_header(batch));
  TRY(check_batch_crc(batch, header));
  reader.header_ = header;
  const auto codec = header.codec();
  if (!codec) {
    return fail(Errc::kUnsupported, "record batch: its codec number is not assigned");
  }
  if (*codec == Codec::kNone) {
    reader.records_ = RecordCursor(batch.subspan(kBatchHeaderBytes));
  } else {
    TRY_ASSIGN(records, decompress_records(batch, *codec, limits, check));
    reader.decompressed_ = std::move(records);
    reader.records_ = RecordCursor(reader.decompressed_);
  }
  return reader;
}

void BatchReader::skip_placeholders() {
  skip_until([](Bytes record) {
    return record.empty() || record.front() != std::byte{kPlaceholderAttribute};
  });
}

Result<const RecordView*> BatchReader::next() {
  if ((header_.attributes & kBatchErasedBit) != 0) skip_placeholders();
  if (next_record_ >= header_.record_count) {
    return nullptr;
  }
  const std::int32_t number = next_record_;
  const auto refuse = [&](std::string_view what) {
    next_record_ = header_.record_count;
    return fail(Errc::kInvalidArgument,
                "record " + std::to_string(number) + " of the batch: " + std::string(what));
  };
  RecordFields fields;
  if (const auto error = parse_record(records_, fields)) {
    return refuse(*error);
  }
  if (fields.placeholder) return refuse("its attributes are not 0");
  headers_.clear();
  for (std::int64_t i = 0; i < fields.header_count; ++i) {
    if (const auto error = parse_header(fields.headers, headers_.emplace_back())) {
      return refuse(*error);
    }
  }
  TimeMs timestamp = 0;
  if (__builtin_add_overflow(header_.base_timestamp, fields.timestamp_delta, &timestamp)) {
    return refuse("its timestamp does not fit 64 bits");
  }
  // Only compaction leaves gaps between the offsets of a batch.
  const bool has_gaps = header_.offset_count() > header_.record_count;
  const std::int64_t delta = has_gaps ? fields.offset_delta : number;
  if (has_gaps && (delta < number || delta > header_.last_offset_delta)) {
    return refuse("its offset is outside the batch");
  }
  current_ = {.offset = Offset(static_cast<std::uint64_t>(header_.base_offset)) +
                        static_cast<std::uint64_t>(delta),
              .timestamp = timestamp,
              .key = fields.key,
              .value = fields.value,
              .headers = headers_};
  ++next_record_;
  return &current_;
}

}  // namespace lignum
