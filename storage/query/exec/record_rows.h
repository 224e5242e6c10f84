#pragma once

// Presents decoded records to the executor: those of plain batches and live tails, and the rows of
// tables.
//
//     RecordRows block(arena);
//     while (!block.is_full() && ...) TRY(block.borrow(record));
//     TRY(sink.add(block, block.rows(), bytes_max));
//     block.clear();
//     arena.reset();

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

// Use one object for all blocks of a search. It remembers which names were read, and then resolves
// all of them when it parses a record's JSON.
class RecordRows final : public RowBlock {
 public:
  // In a table, a name refers only to the field of exactly that name.
  enum class Kind : std::uint8_t { kRecords, kTable };

  // `arena` must outlive this object. Call clear() whenever it is reset.
  explicit RecordRows(Arena& arena, Kind kind = Kind::kRecords) : arena_(arena), kind_(kind) {}

  // Adds a row that stands for `weight` records. The list of fields is copied, but the bytes of the
  // record must stay valid until clear(). Fails with the error of the arena.
  [[nodiscard]] Result<void> borrow(const ReadRecord& record, std::uint64_t weight = 1);
  // Like borrow(), but copies the bytes into the arena.
  [[nodiscard]] Result<void> copy(const ReadRecord& record);
  // Like borrow(), for a record whose list of fields also stays valid.
  [[nodiscard]] Result<void> adopt(const ReadRecord& record, std::uint64_t weight = 1);
  // Announces a call of text(), so that even the first block is parsed only once. Returns the
  // number of earlier names.
  std::size_t expect(std::string_view name);
  // Removes all rows. It does not reset the arena.
  void clear();

  // All rows. Valid until the next change.
  [[nodiscard]] Selection rows() const { return rows_; }
  // True if a larger block would be no faster. More rows may still be added.
  [[nodiscard]] bool is_full() const {
    return rows_.size() >= kRowsEnough || bytes_ >= kBytesEnough;
  }

  Arena& arena() override { return arena_; }
  Result<Selection> filter(const Node& node, Selection rows) override;
  Result<Vector> text(std::string_view field, Selection rows) override;
  Result<Vector> cells(std::string_view name, Selection rows) override;
  Result<Vector> messages(Selection rows) override;
  Result<std::span<const TimeMs>> times(Selection rows) override;
  Result<std::span<const std::uint32_t>> nanos(Selection rows) override;
  Result<std::span<const std::optional<Level>>> levels(Selection rows) override;
  Result<Vector> streams(Selection rows) override;
  Result<std::span<const RowPosition>> positions(Selection rows) override;
  Result<std::span<const std::uint64_t>> weights(Selection rows) override;
  // The slots are the fields. No message is split.
  Result<std::span<const RowLayout>> layouts(Selection rows) override;
  Result<Vector> slot_text(std::size_t slot, Selection rows) override;
  // The result is valid until clear().
  Result<ReadRecord> record(Row row) override { return records_[row].record; }

 private:
  static constexpr std::size_t kRowsEnough = 1024;
  static constexpr std::size_t kBytesEnough = std::size_t{256} << 10;

  struct Item {
    ReadRecord record;
    std::uint64_t weight = 1;
    std::size_t bytes = 0;
    // The values of the first names of parsed_names_.
    std::span<const std::optional<std::string_view>> parsed = {};
  };

  // Accounts for the time and the memory to parse a row, and to copy that many of its values.
  [[nodiscard]] Result<void> admit(const Item& item, std::size_t copies);
  // Returns value_of() for a name that may require a parser.
  [[nodiscard]] Result<std::optional<std::string_view>> parse(std::string_view name, Item& item);
  template <class Get>
  [[nodiscard]] auto array_of(Selection rows, Get get);
  template <class Get>
  [[nodiscard]] Result<Vector> vector_of(Selection rows, Get get);

  Arena& arena_;
  const Kind kind_;
  std::vector<Item> records_;
  std::vector<Row> rows_;
  std::size_t bytes_ = 0;
  bool has_weights_ = false;
  std::vector<std::string> parsed_names_;
};

}  // namespace lignum::query
