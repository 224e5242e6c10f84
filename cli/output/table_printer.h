#pragma once

// Formats the rows of a pipeline whose result is a table (docs/pipelines.md).

#include <cstddef>
#include <string>
#include <vector>

#include "cli/output/record_printer.h"
#include "storage/format/decoded_record.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/table_layout.h"

namespace lignum::cli {

// The output formats have these meanings for a table:
//
//   short, short-iso   aligned columns below a header, without the columns that are details
//   verbose            one line for each cell, and an empty line after each row
//   cat, raw           cells separated by tabs, without a header
//   json, json-pretty  one object for each row
//   logfmt             one line of pairs for each row
//
// Rows are buffered, so that a column can be as wide as its widest cell. Used by one thread.
class TablePrinter {
 public:
  static constexpr std::size_t kBufferBytesMax = std::size_t{4} << 20;

  // Uses only the format, the zone and the escaping of `options`, which must outlive this object.
  TablePrinter(query::Columns columns, const PrintOptions& options);

  // The columns that the format shows.
  [[nodiscard]] const query::Columns& columns() const { return columns_; }
  // Buffers a table row.
  void add(const ReadRecord& row);
  [[nodiscard]] bool is_empty() const { return bytes_ == 0; }
  // True if the caller should take() the text before it adds more rows.
  [[nodiscard]] bool is_full() const { return bytes_ >= kBufferBytesMax; }
  // Removes the buffered rows and returns their text. The header precedes the first row.
  [[nodiscard]] std::string take();

 private:
  [[nodiscard]] std::vector<std::string> aligned_cells(const ReadRecord& row) const;
  [[nodiscard]] std::string unaligned_text(const ReadRecord& row) const;

  const PrintOptions& options_;
  const bool is_aligned_;
  const query::Columns columns_;
  TableLayout layout_;
  bool has_header_ = false;
  // The buffer of an aligned format, and that of the others.
  std::vector<std::vector<std::string>> rows_;
  std::string text_;
  std::size_t bytes_ = 0;
};

}  // namespace lignum::cli
