#pragma once

// The encoding of integer sequences in a column file. It prepares them for zstd: each integer is
// stored as its distance from the minimum or from its predecessor, and the bytes of equal
// significance are stored together, like BYTE_STREAM_SPLIT in Parquet.

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "storage/columns/part_codec.h"

namespace lignum::columns {

// Writes the values, but not their number. Uses the form with the lower entropy. Pure.
void encode_integers(std::span<const std::uint64_t> values, PartEncoder& out);

// Reads `count` values, and returns that many even if `in` becomes invalid. Equal values take no
// space, so the caller must bound `count`. Pure.
[[nodiscard]] std::vector<std::uint64_t> decode_integers(PartDecoder& in, std::size_t count);
// The same, but faster, for values below `limit`, which is at most 2^31. Invalidates `in` if a
// value is larger.
[[nodiscard]] std::vector<std::uint32_t> decode_codes(PartDecoder& in, std::size_t count,
                                                      std::size_t limit);

// A fixed number of integer sequences that are written and read side by side, such as the fields of
// a list of structs. The sequences may differ in length. Not thread-safe.
class IntegerTable {
 public:
  explicit IntegerTable(std::size_t fields) : values_(fields), taken_(fields) {}

  void add(std::size_t field, std::uint64_t value) { values_[field].push_back(value); }
  void encode(PartEncoder& out) const;

  // Replaces the content. Invalidates `in` if a field has more than `values_max` values.
  void decode(PartDecoder& in, std::size_t values_max);
  [[nodiscard]] std::size_t size(std::size_t field) const { return values_[field].size(); }
  // Returns the next value of the field, or 0 after its last one.
  [[nodiscard]] std::uint64_t take(std::size_t field) {
    const std::size_t at = taken_[field]++;
    return at < values_[field].size() ? values_[field][at] : 0;
  }
  // True if take() was called exactly once for each value.
  [[nodiscard]] bool exhausted() const;

 private:
  std::vector<std::vector<std::uint64_t>> values_;
  std::vector<std::size_t> taken_;
};

}  // namespace lignum::columns
