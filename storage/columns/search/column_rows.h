#pragma once

// Presents the blocks of a column file to the executor. Used through ColumnSearch.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/block_filter.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/shape_classes.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"

namespace lignum::columns {

// Serves the blocks of one file, one at a time. Not thread-safe.
class ColumnRows final : public query::RowBlock {
 public:
  using Selection = query::Selection;

  // The arguments are as for ColumnSearch. `reader` must outlive this object.
  ColumnRows(const ColumnReader& reader, MemoryCheck memory, CopyableFunction<bool()> is_overdue)
      : values_(reader, std::move(memory)),
        filter_(reader, values_, std::bind_front(&ColumnRows::stream_names, this),
                std::move(is_overdue)) {}

  [[nodiscard]] BlockValues& values() { return values_; }
  [[nodiscard]] BlockFilter& block_filter() { return filter_; }

  // Opens the block of the run, and returns the run's batches.
  [[nodiscard]] Result<std::span<const BlockBatch>> batches_of(const Run& run);
  // Resets the arena, opens the block of the runs, and returns their rows that are in scope. The
  // methods below accept only these rows.
  [[nodiscard]] Result<std::vector<query::Row>> open(std::span<const ScopedRun> parts);

  query::Arena& arena() override { return values_.arena(); }
  Result<Selection> filter(const query::Node& node, Selection rows) override;
  Result<Selection> candidates(const query::Node& node, Selection rows) override;
  Result<query::Vector> text(std::string_view field, Selection rows) override;
  Result<query::NumberVector> numbers(std::string_view field, Selection rows) override;
  Result<query::Vector> pattern_samples(std::string_view field, Selection rows) override;
  Result<query::Vector> messages(Selection rows) override;
  Result<std::span<const std::uint32_t>> message_sizes(Selection rows) override;
  Result<query::Vector> message_pairs(std::string_view name, query::PairSelector find,
                                      Selection rows) override;
  Result<std::span<const TimeMs>> times(Selection rows) override;
  [[nodiscard]] std::optional<std::pair<TimeMs, TimeMs>> time_bounds() const override {
    return std::pair(bounds_.earliest, bounds_.latest);
  }
  Result<std::span<const std::uint32_t>> nanos(Selection rows) override;
  Result<std::span<const std::optional<Level>>> levels(Selection rows) override;
  Result<query::Vector> streams(Selection rows) override { return stream_names(rows, arena()); }
  Result<std::span<const query::RowPosition>> positions(Selection rows) override;
  Result<std::span<const query::RowLayout>> layouts(Selection rows) override {
    return partial_layouts(rows, {}, [](const query::RowLayout::Slot& /*slot*/) { return true; });
  }
  Result<std::span<const query::RowLayout>> partial_layouts(Selection rows, std::string_view key,
                                                            SlotPredicate is_wanted) override;
  Result<query::Vector> slot_text(std::size_t slot, Selection rows) override {
    return slot_values(slot, rows, Sampling::kNone);
  }
  Result<std::span<const double>> slot_numbers(std::size_t slot, Selection rows) override;
  Result<query::Vector> slot_outlines(std::size_t slot, Selection rows) override {
    return slot_values(slot, rows, Sampling::kTemplate);
  }
  Result<query::Vector> slot_samples(std::size_t slot, Selection rows) override {
    return slot_values(slot, rows, Sampling::kByMask);
  }
  Result<ReadRecord> record(query::Row row) override;

 private:
  // A batch of one of the open runs.
  struct OpenBatch {
    const BlockBatch* batch = nullptr;
    std::string_view stream;
    ShardNumber shard;
    // The row after its last one.
    query::Row end = 0;
  };

  // Calls `visit` for each batch that has some of the rows, with the range of their positions.
  template <class Visit>
  void each_batch(Selection rows, const Visit& visit) const;
  [[nodiscard]] Result<query::Vector> stream_names(Selection rows, query::Arena& memory) const;
  [[nodiscard]] Result<std::vector<CellGroup>> locate_slot(std::size_t slot, Selection rows);
  [[nodiscard]] Result<query::Vector> slot_values(std::size_t slot, Selection rows,
                                                  Sampling sampling);
  [[nodiscard]] query::RowLayout::Message message_of(SlotList slots);

  BlockValues values_;
  BlockFilter filter_;
  std::vector<OpenBatch> batches_;
  // Covers the times and levels of the open runs.
  Run bounds_;
  // By column: true if a template has white space and then a brace.
  std::map<std::uint16_t, bool> has_indented_json_;
};

}  // namespace lignum::columns
