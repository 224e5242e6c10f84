#pragma once

// Precomputed counts for the runs (file_head.h) of a column file: how often each level and each
// shape occurs, and each value of the columns that have few. Counts and filters on such a column
// can use them instead of reading the blocks.

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"

namespace lignum::columns {

// Limit for the number of distinct shapes or values that are counted in one run.
inline constexpr std::size_t kCountedCodesMax = 64;

struct CodeCount {
  std::uint32_t code = 0;
  std::uint32_t count = 0;
};

struct ColumnCounts {
  std::uint16_t column = 0;
  // All values of the column in the run, by template code. No template has variables.
  std::vector<CodeCount> values;
};

struct RunCounts {
  // All records of the run, by the number of their level, or 0. May be empty in version 1.
  std::vector<CodeCount> levels;
  // All records of the run, by index in Dictionary::shapes. Empty if it has too many shapes.
  std::vector<CodeCount> shapes;
  std::vector<ColumnCounts> columns;
};

// Returns the count of each distinct code, or nothing if there are more than kCountedCodesMax, or
// if the codes repeat so rarely that their counts would take much space. Pure.
[[nodiscard]] std::vector<CodeCount> count_codes(std::span<const std::uint64_t> codes);

// Adds records of this shape to RunCounts::levels.
void count_level(const Shape& shape, std::uint32_t records, RunCounts& counts);

// There is one element for each run.
[[nodiscard]] PartEncoder encode_run_counts(std::span<const RunCounts> runs, FileVersion version);
// Fails with kCorrupt unless there are `runs` elements and `dictionary` has all their codes.
[[nodiscard]] Result<std::vector<RunCounts>> decode_run_counts(Bytes bytes, std::size_t runs,
                                                               const Dictionary& dictionary,
                                                               FileVersion version);

}  // namespace lignum::columns
