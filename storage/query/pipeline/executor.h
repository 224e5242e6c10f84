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
// The rows are records, or table rows if Pipeline::columns() is not empty.
//
// A node uses the executor of a mergeable pipeline as a Sink, and the client passes its state() to
// add_counts().

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"

namespace lignum::query {

// Used by one thread at a time. After an error, except in Sink::add(), it can only be destroyed. At
// most two collecting stages hold their state at the same time.
//
// The stages report their work to the thread's MatchGuard (match_cancellation.h). Once that has
// failed, calls return kCancelled or an arbitrary result.
class PipelineExecutor final : public Sink {
 public:
  PipelineExecutor(Pipeline pipeline, const PipelineOptions& options);
  ~PipelineExecutor() override;
  PipelineExecutor(const PipelineExecutor&) = delete;
  PipelineExecutor& operator=(const PipelineExecutor&) = delete;

  [[nodiscard]] const Pipeline& pipeline() const { return pipeline_; }

  // False once a `limit` is reached, so that further records cannot change the result.
  [[nodiscard]] bool needs_input() const;
  // Processes a record; the caller has applied the filter. Returns its row, unless a stage drops or
  // collects it. The row is valid as long as `record`, and until the next call. Fails with
  // kTooLarge if a single group exceeds PipelineOptions::bytes_max, and with the errors of
  // PipelineOptions::on_memory.
  [[nodiscard]] Result<std::optional<ReadRecord>> add(const ReadRecord& record);
  // A pipeline that collects gathers the records of add() into blocks. This processes the last
  // block, as state() and bytes() require. Fails like add().
  [[nodiscard]] Result<void> flush();

  // The methods of a Sink require a mergeable pipeline.
  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override;
  [[nodiscard]] std::optional<CountedRows> counted_rows(TimeMs earliest,
                                                        TimeMs latest) const override;
  // PipelineOptions::bytes_max must not have been reached.
  [[nodiscard]] Counts state() const override;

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
  [[nodiscard]] std::size_t bytes() const override;

 private:
  struct Phase;

  // Passes a row to the phase. Returns the result, unless a stage drops or collects it.
  [[nodiscard]] Result<std::optional<ReadRecord>> push(Phase& phase, const ReadRecord& row);
  [[nodiscard]] Result<void> flush(Phase& phase);
  // Passes bytes() plus `scratch` to on_memory_, unless that has hardly changed.
  [[nodiscard]] Result<void> report_memory(std::size_t scratch);
  // Passes the rows of the previous phase to phase `index` until that returns one.
  [[nodiscard]] Result<std::optional<ReadRecord>> pull(std::size_t index);

  // The stages refer to its specs.
  const Pipeline pipeline_;
  const CopyableFunction<Result<void>(std::size_t)> on_memory_;
  std::size_t reported_bytes_ = 0;
  // For the blocks that push() builds.
  Arena arena_;
  std::vector<std::unique_ptr<Phase>> phases_;
  std::uint64_t records_ = 0;
  bool finished_ = false;
};

}  // namespace lignum::query
