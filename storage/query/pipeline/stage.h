#pragma once

// The running stages of a pipeline, which PipelineExecutor (executor.h) connects. field_reader.h
// defines their rows. A stage is used by one thread at a time, and its spec must outlive it.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"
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
  std::function<Result<void>(std::size_t bytes)> on_memory = nullptr;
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
};

class Stage {
 public:
  virtual ~Stage() = default;
  // An estimate of the memory that the stage holds.
  [[nodiscard]] virtual std::size_t bytes() const { return 0; }
  // The number of values that the stage copies from each row.
  [[nodiscard]] virtual std::size_t values_read() const { return 1; }
  virtual void add_to_report(PipelineReport& /*report*/) const {}
  // Encodes what merge() would take from this stage. The state must not be approximate.
  virtual void write_state(StateWriter& /*out*/) const {}
};

// A stage that changes or drops one row at a time.
class RowStage : public Stage {
 public:
  // Changes `row` in place, and returns false to drop it. The changed row may point into this
  // object until the next call.
  [[nodiscard]] virtual bool apply(ReadRecord& row) = 0;
  // Counts the row of the last apply() `times` more, for the report.
  virtual void count_repeats(std::uint64_t /*times*/) {}
  // True if all further rows would be dropped.
  [[nodiscard]] virtual bool is_done() const { return false; }
  // Adds the counters behind the report of `other`, which was made from the same spec.
  virtual void merge(const RowStage& /*other*/) {}
  // The same for the output of write_state().
  virtual void merge_state(StateReader& /*in*/) {}
};

// A stage that returns its rows after its input has ended. As long as its state fits into
// PipelineOptions::bytes_max, the result does not depend on the order of the rows, or on how they
// were divided among merged stages, except for the rounding of sums.
class Collector : public Stage {
 public:
  // add() and merge() fail with kTooLarge if the state cannot be reduced to bytes_max.
  [[nodiscard]] virtual Result<void> add(const ReadRecord& row) = 0;
  // Returns the reader of the only fields that the stage looks at, or null if it needs whole rows.
  [[nodiscard]] virtual FieldReader* projection() { return nullptr; }
  // Like add(), for a record of which only the attributes and the `cells` of projection() are
  // known. Returns false, and adds nothing, if the stage needs this record as a whole.
  [[nodiscard]] virtual Result<bool> add_projected(const ReadRecord& /*attributes*/,
                                                   CellViews /*cells*/) {
    return false;
  }
  // True if the stage has a projection() and ignores the time of a row. Only then may
  // add_repeats() be called, which has the effect of `times` calls of add_projected().
  [[nodiscard]] virtual bool accepts_repeats() const { return false; }
  [[nodiscard]] virtual Result<void> add_repeats(const ReadRecord& /*attributes*/,
                                                 CellViews /*cells*/, std::uint64_t /*times*/) {
    return fail(Errc::kInternal, "the stage does not accept repeated rows");
  }
  // Takes the state of `other`, which was made from the same spec and must not be used again.
  [[nodiscard]] virtual Result<void> merge(Collector& other) = 0;
  // The same for the output of write_state(), whose rows are from the shard that `origin` names.
  // Also fails with the error of StateReader::check().
  [[nodiscard]] virtual Result<void> merge_state(StateReader& in, const Counts& origin) = 0;
  // Adds the groups of an ordinary count (pushdown.h). kProtocol if they do not fit this stage.
  [[nodiscard]] virtual Result<void> add_counts(const Counts& /*counts*/) {
    return fail(Errc::kProtocol, "the node sent counts that were not requested");
  }
  // Ends the input. Called once, before next().
  virtual void finish() = 0;
  // Returns the next row of the result, which is valid until the next call.
  [[nodiscard]] virtual std::optional<ReadRecord> next() = 0;
  // Frees the rows that next() has not returned. The report remains available.
  virtual void release() = 0;
};

// `spec` must not collect. Defined in row_stages.cc.
[[nodiscard]] std::unique_ptr<RowStage> make_row_stage(const StageSpec& spec);
// `spec` must hold a StatsSpec, a SortSpec and a PatternsSpec, respectively. Each is defined in the
// file of its stage.
[[nodiscard]] std::unique_ptr<Collector> make_stats_stage(const StageSpec& spec,
                                                          const PipelineOptions& options);
[[nodiscard]] std::unique_ptr<Collector> make_sort_stage(const StageSpec& spec,
                                                         const PipelineOptions& options);
[[nodiscard]] std::unique_ptr<Collector> make_patterns_stage(const StageSpec& spec,
                                                             const PipelineOptions& options);

}  // namespace lignum::query
