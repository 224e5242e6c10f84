#pragma once

// The values of one field in the selected rows of a block (row_block.h).

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

namespace lignum::query {

// The number of a row in its block.
using Row = std::uint32_t;
// Some rows of a block, in ascending order.
using Selection = std::span<const Row>;

// Rows refer to their values by number, as in DuckDB's dictionary vectors, so that a function of a
// value runs once for each entry instead of once for each row. A vector does not own its memory.
struct Vector {
  // The code of a row that has no value. Its entry exists, and is empty.
  static constexpr std::uint32_t kAbsent = 0;

  // An index into `entries` for each selected row, in the order of the selection.
  std::span<const std::uint32_t> codes;
  // Each entry except kAbsent belongs to at least one selected row. Two entries may have the same
  // text, so only the text identifies a value.
  std::span<const std::string_view> entries;

  // Returns the value of the row at this position of the selection.
  [[nodiscard]] std::optional<std::string_view> operator[](std::size_t position) const {
    if (codes[position] == kAbsent) return std::nullopt;
    return entries[codes[position]];
  }
};

// The values of one field as numbers. Both members have one element for each selected row.
struct NumberVector {
  enum class Kind : std::uint8_t { kAbsent, kText, kNumber };

  std::span<const Kind> kinds;
  // The result of number_in() where the kind is kNumber, and otherwise 0.
  std::span<const double> values;
};

}  // namespace lignum::query
