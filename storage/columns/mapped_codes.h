#pragma once

// Stores the codes of a chunk as a function of those of another chunk in the same block.
//
// A shipper adds a dozen members to each record that all follow from its pod. In separate columns,
// each of them would spend bits on every row. So only the column with the most values keeps its
// codes, and each other one has a table:
//
//     pod_name   1 2 3 1 3 3 2 1 ...
//     namespace  from pod_name: 1 -> 1, 2 -> 1, 3 -> 2
//
// Since version 2 of the file format.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "storage/columns/part_codec.h"

namespace lignum::columns {

// Returns the part with the codes of each column, which is empty if the column has none. Pure.
[[nodiscard]] std::vector<PartEncoder> encode_listed_codes(
    std::span<const std::vector<std::uint64_t>> by_column, bool may_map);

struct CodeMap {
  // The column whose chunk has as many values, and is not mapped itself.
  std::uint16_t source = 0;
  // The code of the source to which table[0] belongs.
  std::uint32_t first = 0;
  std::vector<std::uint32_t> table;
};

// Reads the codes of a chunk with `count` values if they are mapped, and otherwise reads nothing.
// Invalidates `in` unless the codes in the table are below `limit`. Pure.
[[nodiscard]] std::optional<CodeMap> decode_code_map(PartDecoder& in, std::size_t count,
                                                     std::size_t limit);

}  // namespace lignum::columns
