#pragma once

// The parts of `logctl read` and `tail` that deal with pipelines (docs/pipelines.md): finding the
// stages in the arguments, checking the other flags against them, and printing their result.

#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "cli/commands/filter_flags.h"
#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "cli/output/table_printer.h"
#include "net/client/client.h"
#include "net/client/tail/pipeline_tail.h"
#include "raft/base/error.h"
#include "storage/format/owned_record.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "storage/text/time_zone.h"

namespace lignum::cli {

// Removes the stages from the one filter argument that has pipes, and returns its pipeline. Returns
// null if no argument has any. kInvalidArgument names the invalid argument.
[[nodiscard]] Result<std::shared_ptr<query::Pipeline>> take_pipeline(FilterFlags& filters);

// Sets `options.pipeline`, and turns `options.count_max` into a final `limit`. The other options
// must be resolved. kInvalidArgument names a flag or a command that cannot run these stages.
[[nodiscard]] Result<void> resolve_pipeline(std::shared_ptr<query::Pipeline> pipeline,
                                            const ReadArguments& arguments, ReadOptions& options);

// Runs the pipeline of a read, prints its rows if they form a table, and prints its
// warnings. Used by one thread.
class PipelineOutput {
 public:
  // `options.pipeline` must be set. Both arguments must outlive this object.
  PipelineOutput(Session& session, const ReadOptions& options);

  [[nodiscard]] const TimeZone& zone() const { return zone_; }
  // Returns a tail with the pipeline's rows. It must exist during all further calls.
  [[nodiscard]] std::unique_ptr<Tail> attach(std::unique_ptr<Tail> records);

  // False if the rows are records, which the caller prints.
  [[nodiscard]] bool is_table() const { return table_.has_value(); }
  // Buffers a table row.
  void print(const ReadRecord& row);
  // Holds a table row back, and discards all but the last `rows_max` such rows.
  void keep(const ReadRecord& row, std::uint64_t rows_max);
  // Prints the rows that were held back.
  void release_kept();
  // Passes the buffered rows to the terminal.
  void flush();
  // Call it after each item of the tail. Flushes rows that have waited too long.
  void poll();

  // Prints why the result is approximate or truncated, even with --quiet, and any hints. Repeated
  // calls print only what is new.
  void print_report();
  // Returns the fields that the stages needed and that no record had.
  [[nodiscard]] std::vector<query::QueriedField> missing_fields() const;
  // The number of records that have matched the filter.
  [[nodiscard]] std::uint64_t records_read() const { return tail_->records_read(); }

 private:
  using Clock = std::chrono::steady_clock;

  Session& session_;
  const ReadOptions& options_;
  const bool collects_;
  const TimeZone zone_;
  const PipelineTail* tail_ = nullptr;
  std::optional<TablePrinter> table_;
  std::deque<OwnedRecord> kept_;
  // When the oldest row in table_ was added.
  Clock::time_point buffered_at_;
  bool has_warned_ = false;
  bool has_hinted_ = false;
};

}  // namespace lignum::cli
