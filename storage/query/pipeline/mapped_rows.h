#pragma once

// Runs a stage that is defined on records, such as `json`, on a block of columns. The result is a
// lazy block, so the later stages determine which columns are read.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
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
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/pipeline/row_operator.h"

namespace lignum::query {

// True if a stage that sets a field of this name replaces the message with it.
[[nodiscard]] inline bool sets_message(const FieldView& field) { return is_msg(field.name); }

// Returns the field that becomes the message, with the preference of `append --json`, or null.
[[nodiscard]] const FieldView* message_among(std::span<const FieldView> fields);

// Returns the record's value with another `msg`. A JSON line keeps its other members, as the same
// object would keep its fields.
[[nodiscard]] Result<std::string_view> line_with_message(const ReadRecord& record,
                                                         std::string_view message, Arena& arena);

// A stage that changes each record, and drops none.
class RecordMap : public RowOperator {
 public:
  // Two questions about a field condition with Node::written.
  struct Probes {
    Node has_field;
    Node has_pair;
  };

  Result<SelectedRows> apply(RowBlock& block, Selection rows) override;
  void release() override {
    RowOperator::release();
    mapped_.reset();
    sorted_names_ = std::vector<std::string_view>();
  }

  // The definition of the stage. Afterwards `record` may point into `arena`.
  [[nodiscard]] virtual Result<void> change(Row row, ReadRecord& record, Arena& arena) = 0;
  // False if change() never changes what the name refers to.
  [[nodiscard]] virtual bool affects(std::string_view name) const = 0;
  // False if change() never changes the event time.
  [[nodiscard]] virtual bool sets_time() const { return false; }
  // Replaces the record's fields of the same names, and its message, key or level if they are
  // named.
  [[nodiscard]] Result<void> assign(std::span<const FieldView> found, ReadRecord& record,
                                    Arena& arena);
  // The result lives as long as this object, as RowBlock::filter() requires.
  [[nodiscard]] const Probes& probes_of(const Node& node);

 protected:
  using RowOperator::RowOperator;

 private:
  // Returns the lazy block; by default a MappedRows.
  [[nodiscard]] virtual Result<std::unique_ptr<RowBlock>> wrap(RowBlock& block, Selection rows);
  // Returns a block that holds one changed record at a time, and changes it again for each
  // question. change() has received the first `seen` rows.
  [[nodiscard]] Result<SelectedRows> apply_on_demand(RowBlock& block, Selection rows,
                                                     std::size_t seen);

  std::unique_ptr<RowBlock> mapped_;
  std::map<const Node*, Probes> probes_;
  std::vector<std::string_view> sorted_names_;
};

// The rows of a block after a RecordMap. It asks its input about whatever the map does not affect,
// and rebuilds records for the rest. A subclass adds shortcuts, which must give the same answers.
class MappedRows : public RowBlock {
 public:
  MappedRows(RowBlock& input, RecordMap& map) : input_(input), map_(map) {}

  // True if the rows come from decoded records, which were too large to change all at once.
  [[nodiscard]] bool wraps_records() const;

  Arena& arena() final { return input_.arena(); }
  Result<Selection> filter(const Node& node, Selection rows) final;
  Result<Vector> text(std::string_view field, Selection rows) final;
  Result<NumberVector> numbers(std::string_view field, Selection rows) final;
  Result<Vector> pattern_samples(std::string_view field, Selection rows) override;
  Result<Vector> cells(std::string_view name, Selection rows) override;
  Result<Vector> messages(Selection rows) final { return text(kLineName, rows); }
  Result<std::span<const TimeMs>> times(Selection rows) final;
  Result<std::span<const std::uint32_t>> nanos(Selection rows) final;
  Result<std::span<const std::optional<Level>>> levels(Selection rows) override;
  Result<Vector> streams(Selection rows) final { return input_.streams(rows); }
  Result<std::span<const RowPosition>> positions(Selection rows) final {
    return input_.positions(rows);
  }
  // The layout is not known, so there are no slots.
  Result<std::span<const RowLayout>> layouts(Selection rows) final;
  Result<Vector> slot_text(std::size_t slot, Selection rows) final;
  Result<ReadRecord> record(Row row) final;

 protected:
  [[nodiscard]] RowBlock& input() { return input_; }
  // Returns at least the rows in which the first value of the name differs from that in the input.
  [[nodiscard]] virtual Result<RowSet> changed(std::string_view name, Selection rows);
  // Implements text() for such rows.
  [[nodiscard]] virtual Result<Vector> changed_text(std::string_view name, Selection rows);
  // Implements filter() for a node of the kind kField or kText.
  [[nodiscard]] virtual Result<RowSet> filter_term(const Node& node, Selection rows);

  // These add the matching `rows` to `found`: those that match in the input, and after the map.
  [[nodiscard]] Result<void> find_in_input(const Node& node, Selection rows, RowSet& found);
  [[nodiscard]] Result<void> find_in_records(const Node& node, Selection rows, RowSet& found);

 private:
  // Applies `get` to each record().
  template <class T, class Get>
  [[nodiscard]] Result<std::span<const T>> attributes(Selection rows, Get get);
  [[nodiscard]] Result<RowSet> filter_tree(const Node& node, Selection rows);

  RowBlock& input_;
  RecordMap& map_;
  // For the last record().
  Arena record_memory_{[this](std::size_t bytes) { return input_.arena().reserve(bytes); }};
};

}  // namespace lignum::query
