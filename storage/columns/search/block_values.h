#pragma once

// Decodes the values of selected rows from the columns of a block. The filter (block_filter.h) and
// the executor's view of a block (column_rows.h) are built on it.

#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"

namespace lignum::columns {

// One stored text of a selected row.
struct StoredCell {
  // The position of the row in the selection.
  std::uint32_t position = 0;
  // The number of the value in its chunk, or the row for a message that was split.
  std::uint32_t value = 0;
};

// Cells of one column that are read in the same way, whatever the shapes of their rows.
struct CellGroup {
  FieldSource source;
  // Null for messages that were split.
  ChunkReader* chunk = nullptr;
  std::vector<StoredCell> cells = {};
  // If set, only the part of a template that it selects for `source.path` is read.
  query::PairSelector find_pairs = nullptr;
};

// What a caller accepts in place of a text: nothing else, another text with the same mask
// (query::RowBlock::pattern_samples()), or its template.
enum class Sampling : std::uint8_t { kNone, kByMask, kTemplate };

// Serves the blocks of one file, one at a time, and accounts for all memory of their search.
// Methods fail as those of ColumnSearch. Not thread-safe.
class BlockValues {
 public:
  // `reader` must outlive this object.
  BlockValues(const ColumnReader& reader, MemoryCheck memory);
  BlockValues(const BlockValues&) = delete;
  BlockValues& operator=(const BlockValues&) = delete;

  // Keeps what was decoded if the block is open already.
  [[nodiscard]] Result<void> open(std::uint32_t number);
  [[nodiscard]] BlockReader& block() { return *block_; }
  // By index in BlockHeader::shapes.
  [[nodiscard]] std::span<const std::optional<Level>> shape_levels();
  // The slots of all shapes of the block. Each locate() may have to look at them.
  [[nodiscard]] std::size_t slot_count() const { return slot_uses_.size() - 1; }
  [[nodiscard]] SearchStats stats() const;

  // The arena of results, and one that the filter resets as it likes.
  [[nodiscard]] query::Arena& arena() { return arena_; }
  [[nodiscard]] query::Arena& scratch() { return scratch_; }
  // Accounts for the memory in which the filter keeps what it knows about the file.
  [[nodiscard]] Result<void> set_filter_bytes(std::size_t bytes);

  // What is known about a name in this file.
  struct Field {
    std::string_view name;
    // By index in Dictionary::shapes.
    boost::unordered_flat_map<std::uint32_t, std::vector<FieldSource>> sources;
    // piece_with_field(), by column, by whether a PairSelector is used, and by code.
    std::map<std::pair<std::uint16_t, bool>, std::vector<std::optional<FieldPiece>>> pairs;
  };
  // The result, and the sources taken from it, are valid until the next call for another name.
  [[nodiscard]] Field& field(std::string_view name);
  // `shape` is an element of Dictionary::shapes, which requires load_dictionary() or open().
  [[nodiscard]] std::span<const FieldSource> sources(Field& field, const Shape& shape);
  [[nodiscard]] Result<const Dictionary*> load_dictionary();

  // Returns a cell for each source of each row. `add_sources` is called once or twice for
  // each shape of the rows, and possibly for other shapes of the block.
  using AddSources = FunctionRef<void(const Shape&, std::vector<FieldSource>&)>;
  [[nodiscard]] Result<std::vector<CellGroup>> locate(query::Selection rows,
                                                      AddSources add_sources);
  // Returns the stored text of each cell; for Reading::kPairs, only piece_with_field().
  [[nodiscard]] Result<query::Vector> stored(const CellGroup& group, query::Arena& arena,
                                             Sampling sampling = Sampling::kNone);
  // Returns FieldPiece::is_value for each entry of `texts`, which is the result of stored().
  [[nodiscard]] Result<std::vector<bool>> value_entries(const CellGroup& group,
                                                        const query::Vector& texts);
  // Passes on the cells whose only value is a number that needs no text, and removes those for
  // which `accept` returns true.
  [[nodiscard]] Result<void> take_numbers(CellGroup& group,
                                          FunctionRef<bool(std::uint32_t position, double)> accept);

  // Returns query::value_of() for each row.
  [[nodiscard]] Result<query::Vector> text(std::string_view name, query::Selection rows,
                                           query::Arena& arena,
                                           Sampling sampling = Sampling::kNone);
  // Returns the first value in the cell of each of `rows` positions, which have at most one cell.
  [[nodiscard]] Result<query::Vector> first_values(std::span<const CellGroup> groups,
                                                   std::size_t rows, query::Arena& arena,
                                                   Sampling sampling = Sampling::kNone);
  // The result lacks its stream and position, and is valid until the next call of any method.
  [[nodiscard]] Result<ReadRecord> record(query::Row row);

 private:
  struct CellTarget;
  class Pieces;
  // A slot of one of the block's shapes. Those of a chunk form a list.
  struct SlotUse {
    std::uint32_t shape = 0;
    // The number of earlier slots of the shape that have the same chunk.
    std::uint32_t earlier = 0;
    // An index into slot_uses_, or 0 at the end of the list.
    std::uint32_t previous = 0;
  };

  void index_slots(const BlockReader& block);
  // Returns the result of locate() without its cells if that does not depend on the rows' shapes:
  // all shapes have no source, or the same one, whose chunk has one value for each row.
  [[nodiscard]] std::optional<std::vector<CellGroup>> common_group(AddSources add_sources);
  [[nodiscard]] bool has_value_per_row(const Slot& slot) const;
  [[nodiscard]] Result<std::vector<CellGroup>> locate_by_shape(query::Selection rows,
                                                               AddSources add_sources);
  [[nodiscard]] Result<void> admit_cells(std::size_t cells, std::size_t rows);
  // Adds a group if none fits the source. `first_groups` has the first group of each chunk, or a
  // number beyond all groups.
  [[nodiscard]] Result<CellTarget> target_of(const FieldSource& source, std::size_t shape,
                                             std::vector<CellGroup>& groups,
                                             std::span<std::size_t> first_groups);
  // Returns the number of the chunk's values before each row, or nothing if each row has one.
  [[nodiscard]] Result<std::span<const std::uint32_t>> value_starts(const Slot& slot);
  [[nodiscard]] Result<query::Vector> split_messages(const CellGroup& group, query::Arena& arena);
  [[nodiscard]] Result<Pieces> pieces_of(const CellGroup& group);
  // Sets one of the sizes below, and checks their total.
  [[nodiscard]] Result<void> account(std::size_t& part, std::size_t bytes);

  const ColumnReader& reader_;
  const MemoryCheck memory_;
  const Dictionary* dictionary_ = nullptr;
  // The cache may evict the reader's metadata, so the search pays for it too.
  std::size_t metadata_bytes_ = 0;
  std::size_t block_bytes_ = 0;
  std::size_t cell_bytes_ = 0;
  std::size_t arena_bytes_ = 0;
  std::size_t scratch_bytes_ = 0;
  std::size_t filter_bytes_ = 0;
  std::size_t field_bytes_ = 0;
  std::size_t granted_bytes_ = 0;
  query::Arena arena_;
  query::Arena scratch_;
  std::map<std::string, Field, std::less<>> fields_;
  // Without the bytes of the open block.
  SearchStats stats_;

  std::uint32_t block_number_ = 0;
  std::unique_ptr<BlockReader> block_;
  std::vector<std::optional<Level>> levels_;
  // From index 1, shape after shape. The other two point into it, by shape and by chunk.
  std::vector<SlotUse> slot_uses_;
  std::vector<std::size_t> first_slots_;
  std::vector<std::uint32_t> last_uses_;
  // By chunk.
  std::vector<std::optional<std::vector<std::uint32_t>>> value_starts_;
  std::vector<FieldView> record_fields_;
};

}  // namespace lignum::columns
