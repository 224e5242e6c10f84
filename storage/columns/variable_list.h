#pragma once

// Variable lists: the variables (value_splitter.h) of one kind and context in one block of a column
// file, in the order of their records. The encoding depends on the kind. A list with many
// repetitions is dictionary-encoded.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/compression.h"

namespace lignum::columns {

// Writes a non-empty list. Each variable must be one that ValueSplitter gives this kind. Pure.
void encode_variable_list(VariableKind kind, std::span<const std::string_view> variables,
                          PartEncoder& out);

// Limits the memory that decoding one block allocates, whatever sizes the file claims. Not
// thread-safe.
class DecodeBudget {
 public:
  explicit DecodeBudget(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // From now on, `check` is called with the new total before it grows, and may refuse it.
  void set_check(MemoryCheck check) { check_ = std::move(check); }

  // Call it before an allocation. Fails, and counts nothing, with the error of the check, or with
  // kCorrupt if the total would exceed the limit.
  [[nodiscard]] Result<void> reserve(std::uint64_t bytes) {
    if (check_) TRY(check_(used_ + bytes));
    if (bytes > bytes_max_ - used_) return corrupt("size of a block");
    used_ += bytes;
    return {};
  }
  [[nodiscard]] std::size_t used() const { return used_; }

 private:
  const std::size_t bytes_max_;
  std::size_t used_ = 0;
  MemoryCheck check_;
};

// A decoded list. It has one entry for each variable, or one for each distinct variable if it is
// dictionary-encoded. Entries become text only on request, because most searches need few of them,
// or only their numbers. Immutable.
class VariableList {
 public:
  // `bytes` must outlive the list. Fails with kCorrupt if it is not a list of this kind, and with
  // the error of the budget.
  [[nodiscard]] static Result<VariableList> decode(VariableKind kind, Bytes bytes,
                                                   DecodeBudget& budget);

  [[nodiscard]] VariableKind kind() const { return kind_; }
  // The number of variables.
  [[nodiscard]] std::size_t size() const { return codes_.empty() ? entry_count() : codes_.size(); }
  [[nodiscard]] std::size_t entry_count() const { return forms_.size(); }
  [[nodiscard]] std::uint32_t entry_of(std::uint32_t variable) const {
    return codes_.empty() ? variable : codes_[variable];
  }

  // The space that write() requires.
  [[nodiscard]] std::size_t bytes_max(std::size_t entry) const {
    return is_numeric(kind_) ? kNumberTextBytesMax : forms_[entry];
  }
  // Writes the text of an entry, and returns its end.
  char* write(std::size_t entry, char* out) const;
  [[nodiscard]] bool starts_with_digit(std::size_t entry) const;

  // The remaining methods are for the numeric kinds.
  struct Format {
    // A variable with markers in place of its digits.
    std::string_view text;
    // If it is that of a decimal number, the power of ten by which its integer is divided; else 0.
    double scale = 0;
  };
  [[nodiscard]] std::span<const Format> formats() const { return formats_; }
  [[nodiscard]] std::uint32_t format_of(std::size_t entry) const { return forms_[entry]; }
  // Returns what parsing the entry would, if it is a decimal number of at most 15 digits. Both
  // operands are then exact, so the quotient is rounded correctly (Clinger, PLDI 1990).
  [[nodiscard]] std::optional<double> number(std::size_t entry) const {
    const double scale = formats_[forms_[entry]].scale;
    if (scale == 0 || integers_[entry] >= 1'000'000'000'000'000) return std::nullopt;
    return static_cast<double>(integers_[entry]) / scale;
  }

 private:
  static constexpr std::size_t kNumberTextBytesMax = kNumberBytesMax + kIntegerDigitsMax + 1;

  explicit VariableList(VariableKind kind) : kind_(kind) {}

  void decode_numbers(PartDecoder& in, std::size_t count);
  void decode_texts(PartDecoder& in, std::size_t count);

  VariableKind kind_;
  // By entry: the format and the integer of a number, or else the length of the text and its
  // position in stored_.
  std::vector<std::uint32_t> forms_;
  std::vector<std::uint64_t> integers_;
  std::vector<Format> formats_;
  Bytes stored_;
  // Empty unless the list is dictionary-encoded.
  std::vector<std::uint32_t> codes_;
};

}  // namespace lignum::columns
