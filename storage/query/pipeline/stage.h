#pragma once

// The collecting stages of a pipeline, which PipelineExecutor (executor.h) connects. field_reader.h
// defines their rows. A stage is used by one thread at a time, and its spec must outlive it.

#include <algorithm>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/time_zone.h"

namespace lignum::query {

struct PipelineOptions {
  static constexpr std::size_t kBytesMax = std::size_t{64} << 20;

  // Intervals are aligned to local time in this zone.
  TimeZone zone = TimeZone::utc();
  // If positive, `stats` groups by this interval, counted from 1970, instead of its own. Nodes do
  // that because they do not know the client's zone.
  Duration resolution{};
  // The memory for the state of one collecting stage.
  std::size_t bytes_max = kBytesMax;
  // Optional. Receives an estimate of the executor's memory when that has changed by 64 KiB, and
  // before a stage processes a large row. An error ends the pipeline.
  CopyableFunction<Result<void>(std::size_t bytes)> on_memory = nullptr;
};

// What the user should know about a result. Each text is one sentence.
struct PipelineReport {
  // Why the result is approximate or truncated. The caller must show these; without any, the result
  // is exact and complete.
  std::vector<std::string> warnings;
  // Probable mistakes in the query, such as a pattern that never matched.
  std::vector<std::string> hints;
  // Fields that a stage needed and that none of its records had.
  std::vector<std::string> missing_fields;

  // Adds the hint, unless another function of the same field has done so.
  void add_hint(std::string hint) {
    if (std::ranges::find(hints, hint) == hints.end()) hints.push_back(std::move(hint));
  }
};

// A stage that returns its rows after its input has ended. As long as its state fits into
// PipelineOptions::bytes_max, the result does not depend on the order of the rows, or on how they
// were divided among merged stages, except for the rounding of sums.
class Collector {
 public:
  virtual ~Collector() = default;

  // As in Sink. After adding the rows, add() reduces the state to PipelineOptions::bytes_max. If it
  // cannot, it fails with kTooLarge, and the stage must not be used again.
  [[nodiscard]] virtual Result<void> add(RowBlock& block, Selection rows,
                                         std::size_t bytes_max) = 0;
  [[nodiscard]] virtual std::optional<CountedRows> counted_rows(TimeMs /*earliest*/,
                                                                TimeMs /*latest*/) const {
    return std::nullopt;
  }
  [[nodiscard]] virtual std::size_t bytes() const = 0;

  // Encodes the state, which must not be approximate.
  virtual void write_state(StateWriter& out) const = 0;
  // Adds the state of a stage with the same spec. Fails with kTooLarge like add(), and with the
  // error of StateReader::check(); the stage must then not be used again.
  [[nodiscard]] virtual Result<void> merge_state(StateReader& in) = 0;

  // Ends the input. Called once, before next().
  virtual void finish() = 0;
  // Returns the next row of the result, which is valid until the next call.
  [[nodiscard]] virtual std::optional<ReadRecord> next() = 0;
  // Frees the rows that next() has not returned. The report remains available.
  virtual void release() = 0;
  virtual void add_to_report(PipelineReport& report) const = 0;
};

// `spec` must hold a StatsSpec, a SortSpec and a PatternsSpec, respectively. Each is defined in the
// file of its stage.
[[nodiscard]] std::unique_ptr<Collector> make_stats_stage(const StageSpec& spec,
                                                          const PipelineOptions& options);
[[nodiscard]] std::unique_ptr<Collector> make_sort_stage(const StageSpec& spec,
                                                         const PipelineOptions& options);
[[nodiscard]] std::unique_ptr<Collector> make_patterns_stage(const StageSpec& spec,
                                                             const PipelineOptions& options);

}  // namespace lignum::query
