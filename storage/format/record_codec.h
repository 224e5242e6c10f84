#pragma once

// Encoding of a single record inside a batch: zigzag varints and length-prefixed fields.
//
// Used by validate_batch(), BatchReader and BatchBuilder; other code should use those. Pure;
// allocates nothing.

#include <bit>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "storage/format/record.h"
#include "storage/text/short_bytes.h"

namespace lignum {

[[nodiscard]] inline std::uint64_t zigzag(std::int64_t value) {
  return (static_cast<std::uint64_t>(value) << 1U) ^ static_cast<std::uint64_t>(value >> 63);
}

// Returns the size of `value` as a zigzag varint: 1..10 bytes.
[[nodiscard]] inline std::size_t varint_bytes(std::int64_t value) {
  if (zigzag(value) < 0x80) return 1;
  return (static_cast<std::size_t>(std::bit_width(zigzag(value))) + 6) / 7;
}

// Writes to borrowed memory from front to back. The memory must be large enough (CHECKed).
//
// The functions are always inlined. A single call would force the writer from registers into
// memory, from where it must be reloaded after each stored byte. That doubles the time per record.
class RecordWriter {
 public:
  explicit RecordWriter(std::span<std::byte> out) : at_(out.data()), end_(at_ + out.size()) {}

  // True if all of the memory has been written.
  [[nodiscard]] bool full() const { return at_ == end_; }
  [[gnu::always_inline]] void varint(std::int64_t value) {
    std::uint64_t bits = zigzag(value);
    for (; bits >= 0x80; bits >>= 7U) byte(static_cast<std::uint8_t>(bits | 0x80U));
    byte(static_cast<std::uint8_t>(bits));
  }
  [[gnu::always_inline]] void byte(std::uint8_t value) {
    CHECK(!full());
    *at_++ = std::byte{value};
  }
  // Writes a length and the bytes, or only the length -1 if there are none.
  [[gnu::always_inline]] void nullable_bytes(const std::optional<Bytes>& bytes) {
    if (!bytes) return varint(-1);
    const Bytes copied = *bytes;
    varint(static_cast<std::int64_t>(copied.size()));
    CHECK(copied.size() <= static_cast<std::size_t>(end_ - at_));
    at_ = copy_short(copied.data(), copied.size(), at_);
  }

 private:
  std::byte* at_;
  std::byte* end_;
};

// Adds `value` as a zigzag varint to the end of `out`.
inline void append_varint(std::vector<std::byte>& out, std::int64_t value) {
  const std::size_t bytes = varint_bytes(value);
  out.resize(out.size() + bytes);
  RecordWriter(std::span(out).last(bytes)).varint(value);
}

// Reads varints and fields from borrowed bytes. After a read past the end, or of a varint longer
// than 10 bytes, the cursor is broken: all later reads return zeros and empty values.
class RecordCursor {
 public:
  RecordCursor() = default;
  explicit RecordCursor(Bytes bytes) : bytes_(bytes) {}

  [[nodiscard]] bool broken() const { return broken_; }
  [[nodiscard]] bool at_end() const { return bytes_.empty(); }
  [[nodiscard]] Bytes remaining() const { return bytes_; }

  std::int64_t varint() {
    if (bytes_.empty() || std::to_integer<unsigned>(bytes_.front()) >= 0x80) return long_varint();
    const auto bits = std::to_integer<std::int64_t>(bytes_.front());
    bytes_ = bytes_.subspan(1);
    return (bits >> 1) ^ -(bits & 1);
  }
  std::uint8_t byte();
  // Reads a length and that many bytes. Returns nothing for the length -1.
  std::optional<Bytes> nullable_bytes() {
    const std::int64_t length = varint();
    if (length == -1) return std::nullopt;
    return take(length);
  }
  // Reads the next `count` bytes.
  Bytes take(std::int64_t count) {
    if (count < 0 || static_cast<std::uint64_t>(count) > bytes_.size()) {
      broken_ = true;
      bytes_ = {};
      return {};
    }
    const Bytes taken = bytes_.first(static_cast<std::size_t>(count));
    bytes_ = bytes_.subspan(taken.size());
    return taken;
  }

 private:
  std::int64_t long_varint();

  Bytes bytes_;
  bool broken_ = false;
};

// The attributes of a record that stands for an erased one (record_erasure.h). Kafka defines no
// record attributes, and its clients ignore them.
inline constexpr std::uint8_t kPlaceholderAttribute = 0x40;

// The decoded parts of one record, without its headers.
struct RecordFields {
  // The size of the record without its length field.
  std::size_t body_bytes = 0;
  // True if its attributes are kPlaceholderAttribute instead of 0.
  bool placeholder = false;
  std::int64_t timestamp_delta = 0;
  std::int64_t offset_delta = 0;
  std::optional<Bytes> key;
  std::optional<Bytes> value;
  std::int64_t header_count = 0;
  RecordCursor headers;  // exactly the rest of the record
};

// Decodes the next record of `records`. Returns nothing on success, or a static text that names the
// problem.
[[nodiscard]] std::optional<std::string_view> parse_record(RecordCursor& records,
                                                           RecordFields& fields);
// Decodes the next header of a record. Returns as parse_record().
[[nodiscard]] inline std::optional<std::string_view> parse_header(RecordCursor& headers,
                                                                  HeaderView& header) {
  const Bytes key = headers.take(headers.varint());
  header.key = std::string_view(reinterpret_cast<const char*>(key.data()), key.size());
  header.value = headers.nullable_bytes();
  if (headers.broken()) return "a header exceeds the end of the record";
  return std::nullopt;
}

}  // namespace lignum
