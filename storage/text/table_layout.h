#pragma once

// Aligns the cells of a text table, for the results of counts and pipelines.

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace lignum {

enum class Alignment : std::uint8_t { kLeft, kRight };

// The column widths of one table, in code points. Used by one thread.
class TableLayout {
 public:
  // Cells beyond `columns` are not padded.
  explicit TableLayout(std::vector<Alignment> columns)
      : columns_(std::move(columns)), widths_(columns_.size()) {}

  // Returns one line for each row. Columns never shrink, so a table can be printed in parts.
  [[nodiscard]] std::string format(std::span<const std::vector<std::string>> rows);

 private:
  std::vector<Alignment> columns_;
  std::vector<std::size_t> widths_;
};

// Truncates a text of more than 60 bytes at a character boundary, and appends "...".
[[nodiscard]] std::string shortened_cell(std::string text);

}  // namespace lignum
