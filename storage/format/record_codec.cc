#include "storage/format/record_codec.h"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "raft/base/payload.h"
#include "storage/format/record_batch.h"

namespace lignum {

namespace {

constexpr unsigned kVarintBytesMax = 10;

}  // namespace

std::int64_t RecordCursor::long_varint() {
  std::uint64_t value = 0;
  for (unsigned i = 0; i < kVarintBytesMax && i < bytes_.size(); ++i) {
    const auto byte = std::to_integer<std::uint64_t>(bytes_[i]);
    value |= (byte & 0x7FU) << (7U * i);
    if (byte < 0x80) {
      bytes_ = bytes_.subspan(i + 1);
      return static_cast<std::int64_t>(value >> 1U) ^ -static_cast<std::int64_t>(value & 1U);
    }
  }
  broken_ = true;
  bytes_ = {};
  return 0;
}

std::uint8_t RecordCursor::byte() {
  const Bytes one = take(1);
  return one.empty() ? std::uint8_t{0} : std::to_integer<std::uint8_t>(one[0]);
}

std::optional<std::string_view> parse_record(RecordCursor& records, RecordFields& fields) {
  const Bytes bytes = records.take(records.varint());
  if (records.broken()) {
    return "its length exceeds the end of the batch";
  }
  RecordCursor body(bytes);
  fields.body_bytes = bytes.size();
  const std::uint8_t attributes = body.byte();
  fields.placeholder = attributes == kPlaceholderAttribute;
  if (attributes != 0 && !fields.placeholder) {
    return "its attributes are not 0";
  }
  fields.timestamp_delta = body.varint();
  fields.offset_delta = body.varint();
  fields.key = body.nullable_bytes();
  fields.value = body.nullable_bytes();
  fields.header_count = body.varint();
  if (body.broken()) {
    return "a field exceeds the end of the record";
  }
  if (fields.header_count < 0 ||
      static_cast<std::uint64_t>(fields.header_count) > kRecordHeadersMax) {
    return "its number of headers is negative or over 1024";
  }
  fields.headers = body;
  return std::nullopt;
}

}  // namespace lignum
