#pragma once

// Variable lists: the variables (value_splitter.h) of one kind and context in one block of a column
// file, in the order of their records. The encoding depends on the kind. A list with many
// repetitions is dictionary-encoded.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"

namespace lignum::columns {

// Writes a non-empty list. Each variable must be one that ValueSplitter gives this kind. Pure.
void encode_variable_list(VariableKind kind, std::span<const std::string_view> variables,
                          PartEncoder& out);

// Limits the memory that decoding one block allocates, whatever sizes the file claims. Not
// thread-safe.
class DecodeBudget {
 public:
  explicit DecodeBudget(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // From now on, `allows` is called with the new total before it grows, and may refuse it.
  void set_check(std::function<bool(std::size_t total)> allows) { allows_ = std::move(allows); }

  // Call it before an allocation. Returns false, and counts nothing, if it would exceed the limit.
  [[nodiscard]] bool reserve(std::uint64_t bytes) {
    if ((allows_ && !allows_(used_ + bytes)) || bytes > bytes_max_ - used_) return false;
    used_ += bytes;
    return true;
  }
  [[nodiscard]] std::size_t used() const { return used_; }

 private:
  const std::size_t bytes_max_;
  std::size_t used_ = 0;
  std::function<bool(std::size_t total)> allows_;
};

// A decoded list. Its entries are the stored texts: one for each variable, or one for each distinct
// variable if the list is dictionary-encoded. Immutable.
class VariableList {
 public:
  // Follows each entry in text().
  static constexpr char kSeparator = '\n';

  // Fails with kCorrupt if `bytes` is not a list of this kind, or if it exceeds the budget.
  [[nodiscard]] static Result<VariableList> decode(VariableKind kind, Bytes bytes,
                                                   DecodeBudget& budget);

  // The number of variables.
  [[nodiscard]] std::size_t size() const { return codes_.empty() ? entry_count() : codes_.size(); }
  [[nodiscard]] std::string_view operator[](std::size_t variable) const {
    return entry(entry_of(variable));
  }
  // The total length of the variables.
  [[nodiscard]] std::uint64_t variable_bytes() const;

  [[nodiscard]] std::size_t entry_count() const { return starts_.size() - 1; }
  [[nodiscard]] std::size_t entry_of(std::size_t variable) const {
    return codes_.empty() ? variable : codes_[variable];
  }
  [[nodiscard]] std::string_view entry(std::size_t number) const {
    return {text_.data() + starts_[number], starts_[number + 1] - starts_[number] - 1};
  }
  // All entries, so that one scan can search them.
  [[nodiscard]] std::string_view text() const { return text_; }
  // The position of each entry in text(), followed by the size of text().
  [[nodiscard]] std::span<const std::uint32_t> starts() const { return starts_; }

 private:
  VariableList() = default;

  void decode_numbers(PartDecoder& in, std::size_t count, DecodeBudget& budget);
  void decode_hex(PartDecoder& in, std::size_t count, DecodeBudget& budget);
  void decode_uuids(PartDecoder& in, std::size_t count, DecodeBudget& budget);
  void decode_texts(PartDecoder& in, std::size_t count, DecodeBudget& budget);
  // Fills text_ with separators for entries of these lengths. Invalidates `in` on failure.
  [[nodiscard]] bool allocate(std::span<const std::uint64_t> lengths, PartDecoder& in,
                              DecodeBudget& budget);

  std::string text_;
  std::vector<std::uint32_t> starts_ = {0};
  // Empty unless the list is dictionary-encoded.
  std::vector<std::uint32_t> codes_;
};

}  // namespace lignum::columns
