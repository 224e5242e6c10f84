#pragma once

// Runs the stages of a pipeline (docs/pipelines.md) on what a tail returns: records, or the partial
// results of nodes that have run the first stages. A tail is the record reader of client.h; the
// nodes evaluate its filter.

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"

namespace lignum {

// A tail that returns the rows of a pipeline. If the pipeline has columns, each ReadRecord is a
// table row, whose cells query::cell_of() returns. Gaps are passed on. Not thread-safe, except for
// stop().
class PipelineTail final : public Tail {
 public:
  struct Options {
    query::PipelineOptions stages = {};
    // For a source that reads one shard forwards: the input ends before this offset.
    std::optional<Offset> end = std::nullopt;
  };

  // `source` must apply the pipeline's filter (apply_query() in tail_query.h), and must not follow
  // if the pipeline collects.
  PipelineTail(std::unique_ptr<Tail> source, query::Pipeline pipeline, const Options& options);

  // Also returns Idle if the records that arrived within `wait` produced no row. Fails with the
  // errors of the source and of the executor.
  Result<Item> next(std::chrono::milliseconds wait) override;
  // The cursors are those of the source. They are meaningless if the pipeline collects.
  [[nodiscard]] std::string cursor() const override { return source_->cursor(); }
  [[nodiscard]] std::string short_cursor() const override { return source_->short_cursor(); }
  // Ends the tail without the rows that were collected, because they would be incomplete.
  void stop() override;

  // The number of records that the source has returned, or that the nodes have aggregated.
  [[nodiscard]] std::uint64_t records_read() const { return executor_.records(); }
  // Its report is complete once next() has returned End.
  [[nodiscard]] const query::PipelineExecutor& executor() const { return executor_; }

 private:
  // Processes one item of the source. Returns nothing if that yields no item.
  [[nodiscard]] Result<std::optional<Item>> process(Item item);

  const std::unique_ptr<Tail> source_;
  const std::optional<Offset> end_;
  query::PipelineExecutor executor_;
  bool source_ended_ = false;
  bool finished_ = false;
  std::atomic<bool> stopped_ = false;
};

// Extends `options.filter` so that it also rejects the records that the stages would drop. A tail
// that starts with the last N records then returns N rows. All stages must be streaming.
void filter_by_stages(const query::Pipeline& pipeline, TailOptions& options);

}  // namespace lignum
