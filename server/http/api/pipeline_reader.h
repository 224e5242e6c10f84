#pragma once

// Runs the stages of a pipeline (docs/pipelines.md) for one HTTP request, within the request's
// limits on memory and CPU time. A tail is the record reader of net/client/client.h.

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/pipeline_tail.h"
#include "net/client/tail/stream_selector.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/http/query_watchdog.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/time_zone.h"

namespace lignum::server::http {

// A tail that returns the rows of a pipeline. Used by the handler's thread.
class PipelineReader final : public Tail {
 public:
  // `source` must apply the pipeline's filter. Intervals are aligned to `zone`. `memory` and
  // `watchdog` must outlive this object.
  PipelineReader(std::unique_ptr<Tail> source, query::Pipeline pipeline, TimeZone zone,
                 net::MemoryMeter& memory, QueryWatchdog& watchdog);

  // If the pipeline aggregates or sorts, reads all records. Call it before the reply begins, so
  // that limits.query_timeout applies and an error becomes the status of the reply.
  // A tail skips the rest of a deleted stream, so the report warns if one of the streams in
  // `matched` no longer exists afterwards. `missing` is as for streams_to_search().
  [[nodiscard]] Result<void> collect(Client& client, const SelectedStreams& matched,
                                     MissingShards* missing);

  // Also fails with the errors of the memory meter and of the watchdog.
  Result<Item> next(std::chrono::milliseconds wait) override;
  [[nodiscard]] std::string cursor() const override { return rows_.cursor(); }
  [[nodiscard]] std::string short_cursor() const override { return rows_.short_cursor(); }
  void stop() override { rows_.stop(); }

  [[nodiscard]] const query::Pipeline& pipeline() const { return rows_.executor().pipeline(); }
  // Empty if the rows are records.
  [[nodiscard]] const query::Columns& columns() const { return columns_; }
  // The number of records that have matched the filter.
  [[nodiscard]] std::uint64_t records_read() const { return rows_.records_read(); }
  // Complete once next() has returned End. Its warnings include the records that collect() could
  // not read.
  [[nodiscard]] query::PipelineReport report() const;

 private:
  QueryWatchdog& watchdog_;
  net::MemoryCharge charge_;
  const query::Columns columns_;
  PipelineTail rows_;
  // The first row, or the end, if collect() has reached it.
  std::optional<Item> first_;
  // Describes the first range of unreadable records.
  std::string unreadable_;
  std::uint64_t unreadable_ranges_ = 0;
  // The streams that were deleted during collect().
  SelectedStreams deleted_;
};

}  // namespace lignum::server::http
