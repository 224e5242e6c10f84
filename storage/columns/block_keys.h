#pragma once

// Collects the Bloom filter keys of a block from its shapes, its templates and its distinct values.
// The result is the same set as from KeyExtractor::extract for every record, which would examine
// the same names and words thousands of times.

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "storage/columns/dictionary.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/value_splitter.h"

namespace lignum::columns {

// Not thread-safe.
class BlockKeys {
 public:
  // Adds the keys of `shapes`, which are those of the block, to `keys`. The other arguments must
  // outlive this object.
  BlockKeys(const KeyExtractor& extractor, const Dictionary& dictionary,
            std::span<const std::uint32_t> shapes, RecordKeys& keys);

  // Between these two, the caller adds each distinct value of the column, in the order of their
  // numbers. `numbers` has one of those for each value of the chunk.
  void begin_column(std::uint16_t column);
  void end_column(std::span<const std::uint64_t> numbers);
  void add(std::string_view value);
  // For a value that `splitter` has just split, and whose template has this code.
  void add(std::string_view value, std::uint32_t code, const ValueSplitter& splitter);

  // Takes the shape of each row. Returns, in ascending order, the rows that may have further keys,
  // and so have to be passed to KeyExtractor::extract.
  [[nodiscard]] std::vector<std::size_t> incomplete_rows(
      std::span<const std::uint64_t> shapes) const;

 private:
  struct ColumnState {
    // Its values are not examined.
    bool skipped = false;
    // By value. Empty if all are complete.
    std::vector<bool> incomplete;
  };
  enum class TemplateState : std::uint8_t { kNew, kAdded, kInseparable };

  // Returns false if a record with this slot may have further keys.
  [[nodiscard]] bool add_slot(const Slot& slot);

  const KeyExtractor& extractor_;
  const Dictionary& dictionary_;
  RecordKeys& keys_;
  std::vector<ColumnState> columns_;
  std::vector<bool> incomplete_shapes_;
  bool all_complete_ = true;

  // The current column, its templates by code, and for each distinct value 1 if it is complete.
  ColumnState* column_ = nullptr;
  std::vector<TemplateState> templates_;
  std::vector<std::uint8_t> complete_;
};

}  // namespace lignum::columns
