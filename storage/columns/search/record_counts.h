#pragma once

// Groups and counts the records of a column file, with the same results as query::count_record():
// from the precomputed counts of a run (run_counts.h), or from the columns of a block.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/string_table.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"

namespace lignum::columns {

// Counts all records of `run`, a searchable element of Head::runs, without reading its block.
// Returns nothing if that is not possible: the records must lie in one interval, and differ only in
// their level or in one field with few values. Fails as ColumnReader does. Thread-safe.
[[nodiscard]] Result<std::optional<Counts>> count_from_directory(const ColumnReader& reader,
                                                                 const Run& run, const CountBy& by);

// An element of Counts::records.
using CountedGroup = std::pair<const RecordGroup, std::uint64_t>;

// Counts rows of one block. Rebuilds a record only if a field may be in its text or in nested JSON.
// Not thread-safe.
class BlockCounter {
 public:
  // `block` is a block of `reader`, and must outlive the counter.
  BlockCounter(const ColumnReader& reader, BlockReader& block, CountBy by);

  [[nodiscard]] const CountBy& by() const { return by_; }
  // Fails as BlockReader does. The counts are charged to the block's budget.
  [[nodiscard]] Result<Counts> count(std::span<const std::uint32_t> rows);

 private:
  // A field of CountBy. Its distinct values are numbered from 1; 0 stands for no value.
  struct Dimension {
    std::string name;
    // Opened on first use.
    std::optional<BlockField> field = std::nullopt;
    // By BlockField::Value::listed. 0 if it is not known yet.
    std::vector<std::uint32_t> listed = {};
    StringTable numbers = {};

    [[nodiscard]] std::uint32_t number_of(std::string_view value);
    [[nodiscard]] std::optional<std::string> value_of(std::uint32_t number) const;
    [[nodiscard]] std::size_t bytes_of(std::uint32_t number) const;
  };

  // The group of a row, with its values as numbers of the dimensions.
  struct GroupCodes {
    WallTime time{};
    std::uint32_t shape = 0;
    std::uint32_t first = 0;
    std::uint32_t second = 0;
  };

  // Returns the group's element of `counts`, which is added if it is new.
  [[nodiscard]] Result<CountedGroup*> add_group(const GroupCodes& codes, Counts& counts);
  [[nodiscard]] Result<std::vector<std::uint32_t>> values_of(Dimension& dimension,
                                                             std::span<const std::uint32_t> rows);
  [[nodiscard]] Result<std::uint32_t> value_of(Dimension& dimension, BlockField& field,
                                               std::size_t row);

  BlockReader& block_;
  const CountBy by_;
  // False if the shapes were made by rules that this build does not know.
  const bool shapes_usable_;
  Dimension first_;
  Dimension second_;
  Dimension aggregated_;
  std::vector<FieldView> fields_;
};

}  // namespace lignum::columns
