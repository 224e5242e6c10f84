#pragma once

// Reads the fields of the rows of a pipeline, and builds the rows of tables.
//
// Every row is a ReadRecord. A table row has an empty message and one field for each cell that is
// not absent. Its level and event time repeat the cells `level` and `_time`, where a query looks
// for them. Its position (append time, stream, shard and offset) only orders ties in a `sort`.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

// The values of some fields of one row. A missing field has none.
using Cells = std::vector<std::optional<std::string>>;

// Reads the same fields from many blocks, and remembers which of them occurred. Used by one thread.
class FieldReader {
 public:
  // `input` describes the rows.
  FieldReader(std::vector<std::string> names, const Columns& input);

  // Return the values of the field with this index in `names`, as a stage sees them.
  [[nodiscard]] Result<Vector> text(RowBlock& block, std::size_t field, Selection rows);
  [[nodiscard]] Result<NumberVector> numbers(RowBlock& block, std::size_t field, Selection rows);
  [[nodiscard]] Result<Vector> pattern_samples(RowBlock& block, std::size_t field, Selection rows);

  [[nodiscard]] const std::vector<std::string>& names() const { return names_; }
  // True if rows were read, and none had the field. Always false for attributes and in a table.
  [[nodiscard]] bool is_missing(std::size_t field) const;
  // Returns the names of those fields.
  [[nodiscard]] std::vector<std::string> missing() const;
  // Encode what was seen, and add what another reader of the same fields has seen.
  void write_state(StateWriter& out) const;
  void merge_state(StateReader& in);
  // Remembers whether one of the rows has the field, as the methods that read it do.
  void note(std::size_t field, Selection rows, bool occurs);

 private:
  std::vector<std::string> names_;
  bool is_table_;
  bool has_read_ = false;
  std::vector<bool> seen_;
};

// Builds table rows, one at a time. Used by one thread.
class TableRowBuilder {
 public:
  // `columns` must outlive this object.
  explicit TableRowBuilder(const Columns& columns) : columns_(columns) {}

  // Returns a row with one cell for each column, which is valid until the next call. Its position
  // is the number of rows before it.
  [[nodiscard]] ReadRecord build(Cells cells, TimeMs event_time);

 private:
  const Columns& columns_;
  Cells cells_;
  std::vector<FieldView> fields_;
  std::uint64_t rows_ = 0;
};

}  // namespace lignum::query
