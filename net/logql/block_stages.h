#pragma once

// Runs the stages of a LogQL query on a block of rows, and decodes only the columns that they name.
//
// The stages are defined once, as functions of a line (stages.h). This class calls them as rarely
// as it can: once for each distinct combination of the values that they read. See
// docs/design/0020-search.md.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "storage/format/decoded_record.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"

namespace lignum::logql {

// Used by one thread at a time.
class BlockStages {
 public:
  // What the caller needs of each line that passes. Other labels may be missing or wrong, except
  // those of errors.
  struct Output {
    std::vector<std::string> labels = {};
    // If true, the caller needs all labels except `labels`.
    bool without = false;
    // If true, Line::number is the size of the line.
    bool measures_bytes = false;
    // If set, these results of field_of_label() are the only fields, and there are no stages. They
    // are read by name, which is all that counted rows (sink.h) support.
    std::optional<std::vector<std::string>> fields = std::nullopt;
  };
  struct Line {
    static constexpr std::uint32_t kRejected = std::numeric_limits<std::uint32_t>::max();

    // What the visitor has returned for the labels of this line.
    std::uint32_t series = kRejected;
    // The result of `unwrap`, if there is one.
    double number = 1;
  };
  // Receives the final labels of one or more lines. Equal labels may be visited repeatedly.
  using Visitor = FunctionRef<Result<std::uint32_t>(std::span<const FieldView>)>;

  // `scratch` is charged for one line at a time. It and `stages` must outlive this object.
  BlockStages(std::span<const LokiStage> stages, Output output, net::MemoryMeter& scratch);

  // Returns the lines, indexed by row number and not by position in `rows`. Fails like the block,
  // the visitor and the meter.
  [[nodiscard]] Result<std::vector<Line>> run(query::RowBlock& block, query::Selection rows,
                                              Visitor visit) const;

 private:
  class Pass;

  // True if the query names the label of this field or member, or that of something inside it.
  [[nodiscard]] bool uses_label_of(std::string_view field) const;
  // False if a Pass does the same whether or not its layout has a slot of this name.
  [[nodiscard]] bool needs_slot(std::string_view name) const;
  // Returns a text that is equal for two queries only if needs_slot() is.
  [[nodiscard]] std::string slots_key() const;

  const std::span<const LokiStage> stages_;
  const Output output_;
  net::MemoryMeter& scratch_;
  // The output counts as a stage after the last one.
  LabelUses uses_;
  // The paths of all `json a="b"`.
  std::vector<std::string_view> paths_;
  // Identifies the results of needs_slot().
  std::string slots_key_;
  // For each of these, the number of stages up to and including the last such stage, or 0.
  std::size_t line_until_ = 0;
  std::size_t keep_until_ = 0;
  std::size_t unwrap_until_ = 0;
};

}  // namespace lignum::logql
