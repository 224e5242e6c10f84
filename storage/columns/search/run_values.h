#pragma once

// Finds the values of a field in the precomputed counts of a run (run_counts.h). A count by that
// field, or a selector such as {app="cart"}, then does not have to open the run's block.

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/block_values.h"

namespace lignum::columns {

// Serves the runs of one file. Methods fail as those of BlockValues. Not thread-safe.
class RunValues {
 public:
  // The arguments must outlive this object.
  RunValues(const ColumnReader& reader, BlockValues& values) : reader_(reader), values_(values) {}

  // `run` is an element of Head::runs.
  [[nodiscard]] Result<const RunCounts*> counts_of(const Run& run);

  // True if counts_of() could not read the counts. They are derived data, so a search can go on.
  [[nodiscard]] bool corrupt() const {
    return counts_ && !*counts_ &&
           (counts_->error().code() == Errc::kCorrupt || counts_->error().code() == Errc::kIo);
  }

  // Describes all records of a run.
  struct Found {
    // Where the first value of the name is. Its slot is null if no record has one.
    FieldSource source = {};
    // False if a record may have further values.
    bool is_only_source = true;
    // By template of the source's column.
    std::span<const CodeCount> values = {};
    // The other records, by shape.
    std::vector<CodeCount> without_value = {};
  };
  // Returns nothing if the counts do not suffice.
  [[nodiscard]] Result<std::optional<Found>> find(const Run& run, std::string_view name);

 private:
  // By column: what its values are for a name, or nothing unless each is the first one of its
  // record, in all shapes of the file.
  using Columns = std::map<std::uint16_t, std::optional<Found>>;
  [[nodiscard]] Result<const Columns*> columns_of(std::string_view name);

  const ColumnReader& reader_;
  BlockValues& values_;
  std::optional<Result<std::span<const RunCounts>>> counts_;
  std::map<std::string, Columns, std::less<>> by_name_;
};

}  // namespace lignum::columns
