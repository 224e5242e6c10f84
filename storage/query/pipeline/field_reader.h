#pragma once

// Reads the fields of the rows of a pipeline, and builds the rows of tables.
//
// Every row is a ReadRecord. A table row has an empty message and one field for each cell that is
// not absent. Its level and event time repeat the cells `level` and `_time`, where a query looks
// for them. Its position (append time, stream, shard and offset) only orders ties in a `sort`.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"

namespace lignum::query {

// In a stage, these names refer to a record's event time, stream and level.
inline constexpr std::string_view kTimeName = "_time";
inline constexpr std::string_view kStreamName = "_stream";
inline constexpr std::string_view kLevelName = "level";

// The values of some fields of one row. A missing field has none.
using Cells = std::vector<std::optional<std::string>>;

using CellViews = std::span<const std::optional<std::string_view>>;

// Returns RFC 3339 in UTC, or milliseconds since 1970 for years before 0 and after 9999.
[[nodiscard]] std::string time_cell(TimeMs time);

// Returns the first field with exactly this name, which in a table row is the cell of that column.
// The result points into `row`.
[[nodiscard]] std::optional<std::string_view> cell_of(std::string_view name, const ReadRecord& row);

// Reads the same fields from many rows, and remembers which of them occurred. Used by one thread.
class FieldReader {
 public:
  // `input` describes the rows.
  FieldReader(std::vector<std::string> names, const Columns& input);

  // Returns the first value of each field. Names in a record are resolved as in a query.
  [[nodiscard]] Cells read(const ReadRecord& row);
  // Returns views of the result of read(), which are valid until the next call.
  [[nodiscard]] CellViews view(const Cells& cells);

  // The names that the query language resolves: all but _time, _stream and level.
  [[nodiscard]] std::span<const std::string> ordinary_names() const { return ordinary_names_; }
  // Like read(), for a stored record of which the caller has only the attributes and the `values`
  // of ordinary_names(). The result is valid until the next call, and as long as `values`.
  [[nodiscard]] CellViews read(const ReadRecord& attributes, CellViews values);

  // The number of fields.
  [[nodiscard]] std::size_t size() const { return names_.size(); }
  // Returns the fields that no record had. Empty for a table, and if no row was read.
  [[nodiscard]] std::vector<std::string> missing() const;
  // Adds what `other`, which reads the same fields, has seen.
  void merge(const FieldReader& other);
  // The same for an encoded reader.
  void write_state(StateWriter& out) const;
  void merge_state(StateReader& in);
  // Remembers which fields a row has, as read() does.
  void note(CellViews cells);

 private:
  std::vector<std::string> names_;
  bool is_table_;
  std::vector<std::string> ordinary_names_;
  std::vector<std::optional<std::string_view>> views_;
  std::string time_cell_;
  bool has_read_ = false;
  std::vector<bool> seen_;
};

// Builds table rows, one at a time. Used by one thread.
class TableRowBuilder {
 public:
  // `columns` must outlive this object.
  explicit TableRowBuilder(const Columns& columns) : columns_(columns) {}

  // Returns a row with one cell for each column, and the position and event time of `origin`. It is
  // valid until the next call.
  [[nodiscard]] ReadRecord build(Cells cells, const ReadRecord& origin);
  // The same for a row that stems from many. Its position is the number of such rows before it.
  [[nodiscard]] ReadRecord build(Cells cells, TimeMs event_time);

 private:
  const Columns& columns_;
  Cells cells_;
  std::vector<FieldView> fields_;
  std::uint64_t rows_ = 0;
};

}  // namespace lignum::query
