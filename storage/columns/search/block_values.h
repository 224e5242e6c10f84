#pragma once

// Decodes the values of selected rows from the columns of a block. The filter (block_filter.h) and
// the executor's view of a block (column_rows.h) are built on it.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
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
#include "storage/columns/search/shape_classes.h"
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
  // The number of the value in its chunk, or the row for a text that was split.
  std::uint32_t value = 0;
};

// Cells of one column that are read in the same way, whatever the shapes of their rows.
struct CellGroup {
  FieldSource source;
  // Null for texts that were split.
  ChunkReader* chunk = nullptr;
  std::vector<StoredCell> cells = {};
  // If set, only the part of a template that it selects for `source.path` is read.
  query::PairSelector find_pairs = nullptr;
};

// What a caller accepts in place of a text: nothing else, another text with the same mask
// (query::RowBlock::pattern_samples()), or its template.
enum class Sampling : std::uint8_t { kNone, kByMask, kTemplate };

// Selects the slots by which shapes are classified. The classes are kept for later blocks, so
// filters with the same purpose and name must select the same slots.
struct SlotFilter {
  enum class Purpose : std::uint8_t { kField, kColumn, kObject, kLayout, kOther };

  Purpose purpose = Purpose::kOther;
  std::string_view name;
  FunctionRef<bool(const Slot&)> is_wanted;
};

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
  [[nodiscard]] SearchStats stats() const;

  // The arena of results, and one that the filter resets as it likes.
  [[nodiscard]] query::Arena& arena() { return arena_; }
  [[nodiscard]] query::Arena& scratch() { return scratch_; }
  // Accounts for the memory in which the filter keeps what it knows about the file.
  [[nodiscard]] Result<void> set_filter_bytes(std::size_t bytes);

  [[nodiscard]] Result<const Dictionary*> load_dictionary();
  // Requires load_dictionary() or open().
  [[nodiscard]] const Dictionary& dictionary() const { return *dictionary_; }

  // These two return classes that are valid until the next call of any method that takes a filter,
  // a name or a column. The first one is for the shapes of the open block.
  [[nodiscard]] Result<const BlockClasses*> classify(const SlotFilter& filter);
  // Its classes have the slots that concern the name. `shapes` are indexes into Dictionary::shapes.
  [[nodiscard]] Result<BlockClasses> classify_by_field(std::string_view name,
                                                       std::span<const std::uint32_t> shapes);

  // Returns a cell for each source of each row, in groups that are not empty. `add_sources` is
  // called once for each class of the block, whether or not the rows have it.
  using AddSources = FunctionRef<void(SlotList, std::vector<FieldSource>&)>;
  [[nodiscard]] Result<std::vector<CellGroup>> locate(query::Selection rows,
                                                      const SlotFilter& filter,
                                                      AddSources add_sources);
  // The same with the slots that concern a name.
  [[nodiscard]] Result<std::vector<CellGroup>> locate_field(query::Selection rows,
                                                            std::string_view name,
                                                            AddSources add_sources);
  // The same for those slots of one column for which `reading_of` returns a reading.
  [[nodiscard]] Result<std::vector<CellGroup>> locate_column(
      query::Selection rows, std::uint16_t column,
      FunctionRef<std::optional<Reading>(const Slot&)> reading_of);
  // The same for a split field, or for a split message if `name` is empty.
  [[nodiscard]] Result<std::vector<CellGroup>> locate_object(query::Selection rows,
                                                             std::string_view name);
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
  // Calls `visit` with BlockReader::partial_text() for each cell of a split text. It has the values
  // in `columns`, which must have chunks.
  [[nodiscard]] Result<void> each_partial_text(
      const CellGroup& group, std::span<const std::uint16_t> columns,
      FunctionRef<Result<void>(StoredCell, std::string_view)> visit);
  // The result lacks its stream and position, and is valid until the next call of any method.
  [[nodiscard]] Result<ReadRecord> record(query::Row row);

 private:
  struct CellTarget;
  class Pieces;
  struct KnownClasses {
    ShapeClasses of_file;
    // Those of the block that was open when SearchStats::blocks_opened had this value.
    std::size_t opened = 0;
    BlockClasses of_block = {};
    std::size_t bytes = 0;
  };

  [[nodiscard]] Result<KnownClasses*> find_classes(const SlotFilter& filter);
  [[nodiscard]] Result<const BlockClasses*> classify_by_column(std::uint16_t column);
  // Accounts for what `known` has learned from this many shapes.
  [[nodiscard]] Result<void> charge(KnownClasses& known, std::size_t shapes);
  [[nodiscard]] Result<std::vector<CellGroup>> locate(query::Selection rows,
                                                      const BlockClasses& classes,
                                                      AddSources add_sources);
  // Adds a group if none fits the source.
  [[nodiscard]] Result<CellTarget> target_of(const FieldSource& source, const BlockClasses& classes,
                                             std::vector<CellGroup>& groups);
  // Fills the groups. The targets of each class begin at its element of `first_targets`.
  [[nodiscard]] Result<void> add_cells(query::Selection rows, const BlockClasses& classes,
                                       std::span<const CellTarget> targets,
                                       std::span<const std::uint32_t> first_targets,
                                       std::vector<CellGroup>& groups);
  [[nodiscard]] Result<void> admit_cells(std::size_t cells, std::size_t rows);
  // Sets the size of the chunk. Returns the number of its values before each row, or nothing if
  // each row has one. `classes` must have the slots of its column.
  [[nodiscard]] Result<std::span<const std::uint32_t>> value_starts(ChunkReader& chunk,
                                                                    const BlockClasses& classes);
  [[nodiscard]] Result<query::Vector> split_texts(const CellGroup& group, query::Arena& arena);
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
  std::size_t class_bytes_ = 0;
  std::size_t pair_bytes_ = 0;
  std::size_t granted_bytes_ = 0;
  query::Arena arena_;
  query::Arena scratch_;
  std::map<std::pair<SlotFilter::Purpose, std::string>, KnownClasses> classes_;
  // piece_with_field(), by name, by column, by whether a PairSelector is used, and by code.
  std::map<std::tuple<std::string, std::uint16_t, bool>, std::vector<std::optional<FieldPiece>>>
      pairs_;
  // Without the bytes of the open block.
  SearchStats stats_;

  std::uint32_t block_number_ = 0;
  std::unique_ptr<BlockReader> block_;
  std::vector<std::optional<Level>> levels_;
  // By chunk.
  std::vector<std::optional<std::vector<std::uint32_t>>> value_starts_;
  std::vector<FieldView> record_fields_;
};

}  // namespace lignum::columns
