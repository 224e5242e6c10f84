#pragma once

// Runs the stages of a pipeline (pipeline.h) on the records that match its filter.
//
//     PipelineExecutor executor(pipeline, {});
//     while (executor.needs_input() && ...) {
//       TRY_ASSIGN(row, executor.add(record));
//       if (row) print(*row);
//     }
//     TRY(executor.finish());
//     while (true) {
//       TRY_ASSIGN(row, executor.next());
//       if (!row) break;
//       print(*row);
//     }
//     show(executor.report());
//
// The rows are records, or table rows (field_reader.h) if Pipeline::columns() is not empty.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"

namespace lignum::query {

// Used by one thread at a time. After an error, it can only be destroyed. At most two collecting
// stages hold their state at the same time.
//
// The stages report their work to the thread's MatchGuard (match_cancellation.h). Once that has
// failed, calls return kCancelled or an arbitrary result.
class PipelineExecutor {
 public:
  PipelineExecutor(Pipeline pipeline, const PipelineOptions& options);
  PipelineExecutor(const PipelineExecutor&) = delete;
  PipelineExecutor& operator=(const PipelineExecutor&) = delete;

  [[nodiscard]] const Pipeline& pipeline() const { return pipeline_; }

  // False once a `limit` is reached, so that further records cannot change the result.
  [[nodiscard]] bool needs_input() const { return !phases_.front().is_done(); }
  // Processes a record; the caller has applied the filter. Returns its row, unless a stage drops or
  // collects it. The row is valid as long as `record`, and until the next call. Fails with
  // kTooLarge if a single group exceeds PipelineOptions::bytes_max, and with the errors of
  // PipelineOptions::on_memory.
  [[nodiscard]] Result<std::optional<ReadRecord>> add(const ReadRecord& record);
  // If the stages up to the first one that collects look only at some fields, returns their names.
  // The caller may then use add_projected(). The result is valid as long as this object.
  [[nodiscard]] std::optional<std::span<const std::string>> projection() const;
  // Like add(), for a stored record of which the caller has only the first `values` of projection()
  // and the attributes: its event time and level. Returns false if the record must be
  // passed to add() instead.
  [[nodiscard]] Result<bool> add_projected(const ReadRecord& attributes, CellViews values);
  // True if there is a projection(), and the stages that receive it ignore the event time.
  [[nodiscard]] bool accepts_repeats() const;
  // Has the effect of `times` more calls of an earlier add_projected(), but runs the stages once.
  // Requires accepts_repeats(). Fails like add().
  [[nodiscard]] Result<void> add_repeats(const ReadRecord& attributes, CellViews values,
                                         std::uint64_t times);
  // Takes the state of `other`, as if its records had been added here. Both must be unfinished, and
  // have the same mergeable pipeline and the same zone. `other` must not be used again. Fails like
  // add().
  [[nodiscard]] Result<void> merge(PipelineExecutor& other);
  // Encodes what merge() would take, for an executor in another process. The pipeline must be
  // mergeable, and PipelineOptions::bytes_max must not have been reached.
  [[nodiscard]] std::string encode_state() const;
  // Adds a node's answer to pushdown_request() (pushdown.h), as if its records had been added here.
  // Fails like add(), and with kProtocol if the answer is malformed.
  [[nodiscard]] Result<void> add_counts(const Counts& counts);
  // The number of records that were added, in any of these ways.
  [[nodiscard]] std::uint64_t records() const { return records_; }

  // Ends the input. Fails like add().
  [[nodiscard]] Result<void> finish();
  // After finish(), returns the next row of a pipeline that collects. The row is valid until the
  // next call. Fails like add().
  [[nodiscard]] Result<std::optional<ReadRecord>> next();

  // Complete once next() has returned nothing.
  [[nodiscard]] PipelineReport report() const;
  // An estimate of the memory that the stages hold.
  [[nodiscard]] std::size_t bytes() const;

 private:
  // Consecutive row stages, and the collecting stage after them.
  struct Phase {
    std::vector<std::unique_ptr<RowStage>> stages;
    // Null in the last phase, and only there.
    std::unique_ptr<Collector> collector;

    [[nodiscard]] bool is_done() const;
  };

  [[nodiscard]] std::optional<std::vector<std::string>> find_projection() const;
  // Returns the record that row stages receive for a projection. Valid until the next call.
  [[nodiscard]] ReadRecord projected_row(const ReadRecord& attributes, CellViews values);
  // Runs the row stages of `phase`. Returns false if one of them drops the row.
  [[nodiscard]] Result<bool> apply(Phase& phase, ReadRecord& row);
  [[nodiscard]] Result<void> collect(Collector& collector, const ReadRecord& row);
  // Accounts for the time and the memory that `stage` will need for `row`.
  [[nodiscard]] Result<void> admit(const Stage& stage, const ReadRecord& row);
  // Passes bytes() plus `scratch` to on_memory_, unless that has hardly changed.
  [[nodiscard]] Result<void> report_memory(std::size_t scratch);
  // Returns the next row of the previous phase that passes the row stages of phase `index`.
  [[nodiscard]] Result<std::optional<ReadRecord>> pull(std::size_t index);

  // The stages refer to its specs.
  const Pipeline pipeline_;
  const std::function<Result<void>(std::size_t)> on_memory_;
  std::size_t reported_bytes_ = 0;
  std::vector<Phase> phases_;
  std::optional<std::vector<std::string>> projection_;
  // The fields of the last projected_row().
  std::vector<FieldView> projected_fields_;
  std::uint64_t records_ = 0;
  bool finished_ = false;
};

}  // namespace lignum::query
