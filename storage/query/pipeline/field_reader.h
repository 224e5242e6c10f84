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
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"

namespace lignum::query {

// The values of some fields of one row. A missing field has none.
using Cells = std::vector<std::optional<std::string>>;

// Returns the names of Query::queried_fields(), or none without a query.
[[nodiscard]] std::vector<std::string> queried_names(const std::optional<Query>& query);

// Reads the same fields from many blocks, and remembers which of them occurred. Used by one thread.
class FieldReader {
 public:
  // The rows are the input of `stage`.
  FieldReader(std::vector<std::string> names, const StageSpec& stage);

  // Return the values of the field with this index in `names`, as a stage sees them.
  [[nodiscard]] Result<Vector> text(RowBlock& block, std::size_t field, Selection rows);
  [[nodiscard]] Result<NumberVector> numbers(RowBlock& block, std::size_t field, Selection rows);
  [[nodiscard]] Result<Vector> pattern_samples(RowBlock& block, std::size_t field, Selection rows);
  // Like numbers(), but converts times and units. `operand` must name the same field.
  [[nodiscard]] Result<NumberVector> numbers(RowBlock& block, std::size_t field, Selection rows,
                                             const Operand& operand);
  // Returns the rows that match. The names must be queried_names() of the query, and `rows` must
  // not be empty.
  [[nodiscard]] Result<Selection> filter(RowBlock& block, const Query& query, Selection rows);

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
  // In an ingest rule, returns name_in_record() for its one row.
  [[nodiscard]] Result<std::string_view> name_in(RowBlock& block, std::size_t field,
                                                 Selection rows) const;

  std::vector<std::string> names_;
  bool is_table_;
  bool is_in_rule_;
  bool has_read_ = false;
  std::vector<bool> seen_;
};

// Counts the values of an operand that could not be converted, for a hint.
class IgnoredValues {
 public:
  // `numbers` is what `reader` has returned for the field and the rows. Fails like the block.
  [[nodiscard]] static Result<IgnoredValues> find(FieldReader& reader, RowBlock& block,
                                                  std::size_t field, Selection rows,
                                                  const NumberVector& numbers);
  // True for the result of hint().
  [[nodiscard]] static bool is_hint(std::string_view text);

  void add(std::string_view text, std::uint64_t times);
  void merge(const IgnoredValues& other);
  void write_state(StateWriter& out) const;
  void merge_state(StateReader& in);
  // Returns nothing if no value was ignored.
  [[nodiscard]] std::optional<std::string> hint(const Operand& operand) const;

 private:
  std::uint64_t count_ = 0;
  bool has_duration_ = false;
  bool has_size_ = false;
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
