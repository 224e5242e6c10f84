#pragma once

// Encodes the state of a pipeline's stages, which nodes send to the client that merges them. The
// format is in docs/wire_protocol.md; a change needs a new kPipelineStateVersion (count_types.h).

#include <bit>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/record_codec.h"

namespace lignum::query {

// Appends values to a state. Used by one thread.
class StateWriter {
 public:
  void integer(std::int64_t value) { append_varint(out_, value); }
  void count(std::uint64_t value) { integer(static_cast<std::int64_t>(value)); }
  void flag(bool value) { integer(value ? 1 : 0); }
  void real(double value) { count(std::byteswap(std::bit_cast<std::uint64_t>(value))); }
  void bytes(std::optional<Bytes> value) {
    if (!value) return integer(-1);
    count(value->size());
    out_.insert(out_.end(), value->begin(), value->end());
  }
  void text(std::optional<std::string_view> value) {
    bytes(value ? std::optional<Bytes>(std::as_bytes(std::span(*value))) : std::nullopt);
  }

  // Appends the result() of another writer.
  void encoded(std::string_view values) {
    const Bytes more = std::as_bytes(std::span(values));
    out_.insert(out_.end(), more.begin(), more.end());
  }

  // Valid until the next change.
  [[nodiscard]] std::string_view result() const {
    return {reinterpret_cast<const char*>(out_.data()), out_.size()};
  }
  void clear() { out_.clear(); }

 private:
  std::vector<std::byte> out_;
};

// Reads the values of a state, which may be any bytes. After a malformed value, the results are
// arbitrary and check() fails. The state must outlive the reader and the views that it returns.
class StateReader {
 public:
  explicit StateReader(std::string_view state) : in_(std::as_bytes(std::span(state))) {}

  std::int64_t integer() { return in_.varint(); }
  std::uint64_t count() { return static_cast<std::uint64_t>(integer()); }
  // Reads the length of a list whose items take at least one byte each.
  std::size_t length() {
    const std::uint64_t items = count();
    require(items <= in_.remaining().size());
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
