#pragma once

// Encodes the state of a pipeline's stages, which nodes send to the client that merges them. The
// format is in docs/internals/wire_protocol.md; a change needs a new kPipelineStateVersion
// (count_types.h).

#include <bit>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/record_codec.h"
#include "storage/text/short_bytes.h"

namespace lignum::query {

// Appends values to a state. Used by one thread.
class StateWriter {
 public:
  void integer(std::int64_t value) { end_at(put_integer(value, room_for(kVarintBytesMax))); }
  void count(std::uint64_t value) { integer(static_cast<std::int64_t>(value)); }
  void flag(bool value) { integer(value ? 1 : 0); }
  void real(double value) { count(std::byteswap(std::bit_cast<std::uint64_t>(value))); }
  void bytes(std::optional<Bytes> value) {
    if (!value) return integer(-1);
    text(std::string_view(reinterpret_cast<const char*>(value->data()), value->size()));
  }
  void text(std::optional<std::string_view> value) {
    end_at(put_text(value, room_for(kVarintBytesMax + value.value_or("").size())));
  }

  // Like text(), but writes text_bytes() to the caller's memory, and returns their end.
  static char* put_text(std::optional<std::string_view> value, char* to) {
    if (!value) return put_integer(-1, to);
    return copy_short(*value, put_integer(static_cast<std::int64_t>(value->size()), to));
  }
  // An absent text takes as much as an empty one.
  static std::size_t text_bytes(std::string_view value) {
    return varint_bytes(static_cast<std::int64_t>(value.size())) + value.size();
  }

  // Valid until the next change.
  [[nodiscard]] std::string_view result() const { return {out_.data(), size_}; }
  void clear() { size_ = 0; }

 private:
  static constexpr std::size_t kVarintBytesMax = 10;

  static char* put_integer(std::int64_t value, char* to) {
    std::uint64_t bits = zigzag(value);
    for (; bits >= 0x80; bits >>= 7U) *to++ = static_cast<char>(bits | 0x80U);
    *to++ = static_cast<char>(bits);
    return to;
  }
  // Keys are encoded in inner loops, where resizing the vector for each value would dominate.
  char* room_for(std::size_t bytes) {
    constexpr std::size_t kSpareBytes = 256;
    if (out_.size() - size_ < bytes) out_.resize(size_ + bytes + kSpareBytes);
    return out_.data() + size_;
  }
  void end_at(const char* end) { size_ = static_cast<std::size_t>(end - out_.data()); }

  std::vector<char> out_;
  std::size_t size_ = 0;
};

// Reads the values of a state, which may be any bytes. After a malformed value, the results are
// arbitrary and check() fails. The state must outlive the reader and the views that it returns.
class StateReader {
 public:
  explicit StateReader(std::string_view state) : in_(std::as_bytes(std::span(state))) {}

  std::int64_t integer() { return in_.varint(); }
  std::uint64_t count() { return static_cast<std::uint64_t>(integer()); }
  // Reads the length of a list whose items take at least `item_bytes` each.
  std::size_t length(std::size_t item_bytes = 1) {
    const std::uint64_t items = count();
    require(items <= in_.remaining().size() / item_bytes);
    return is_valid_ ? items : 0;
  }
  bool flag() { return integer() != 0; }
  double real() { return std::bit_cast<double>(std::byteswap(count())); }
  std::optional<Bytes> bytes() { return in_.nullable_bytes(); }
  std::optional<std::string_view> text() {
    const std::optional<Bytes> value = bytes();
    if (!value) return std::nullopt;
    return std::string_view(reinterpret_cast<const char*>(value->data()), value->size());
  }

  // Marks the state as malformed unless `condition` is true.
  void require(bool condition) { is_valid_ = is_valid_ && condition; }
  [[nodiscard]] bool at_end() const { return in_.at_end(); }
  // kProtocol if the state is malformed.
  [[nodiscard]] Result<void> check() const {
    if (is_valid_ && !in_.broken()) return {};
    return fail(Errc::kProtocol, "the node's partial result of the pipeline cannot be decoded");
  }

 private:
  RecordCursor in_;
  bool is_valid_ = true;
};

}  // namespace lignum::query
