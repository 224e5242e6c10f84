#pragma once

// The stages of a pipeline that change or drop rows, such as json, set, where and limit.

#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>
#include "raft/base/error.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

struct SelectedRows {
  RowBlock* block = nullptr;
  Selection rows;
};

// Used by one thread at a time. Its spec must outlive it.
class RowOperator {
 public:
  virtual ~RowOperator() = default;

  // Returns the rows that remain, possibly in another block with the same arena. They are valid as
  // long as the input, and until the next call. `rows` is not empty. Fails like the block.
  [[nodiscard]] virtual Result<SelectedRows> apply(RowBlock& block, Selection rows) = 0;
  // Counts the rows of the last apply() for the report. Until then, they may be passed again.
  virtual void commit() {}
  // Frees the result of the last apply(), and the buffers behind it.
  virtual void release() { output_.reset(); }
  // The number of rows after which all others would be dropped.
  [[nodiscard]] virtual std::uint64_t rows_wanted() const {
    return std::numeric_limits<std::uint64_t>::max();
  }

  // The state consists of what the report needs.
  virtual void write_state(StateWriter& out) const { reader_.write_state(out); }
  virtual void merge_state(StateReader& in) { reader_.merge_state(in); }
  virtual void add_to_report(PipelineReport& report) const;

 protected:
  // The report mentions those of `needed` that no record has had.
  RowOperator(const StageSpec& stage, std::vector<std::string> needed)
      : stage_(stage), reader_(std::move(needed), stage) {}

  [[nodiscard]] const StageSpec& stage() const { return stage_; }
  [[nodiscard]] FieldReader& reader() { return reader_; }
  // Returns an empty block for the result of apply().
  [[nodiscard]] RecordRows& new_output(Arena& arena);

 private:
  const StageSpec& stage_;
  FieldReader reader_;
  std::optional<RecordRows> output_;
};

// `stage` must not collect.
[[nodiscard]] std::unique_ptr<RowOperator> make_row_operator(const StageSpec& stage);

}  // namespace lignum::query
