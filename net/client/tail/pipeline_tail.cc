#include "net/client/tail/pipeline_tail.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <utility>
#include <variant>

#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum {

namespace {

// Accepts the records that pass another filter and all stages.
class StageFilter {
 public:
  using Filter = decltype(TailOptions::filter);

  StageFilter(const query::Pipeline& pipeline, Filter filter)
      : executor_(pipeline, query::PipelineOptions()), filter_(std::move(filter)) {}
  // Copies may be called on different threads, so each has its own executor.
  StageFilter(const StageFilter& other) : StageFilter(other.executor_.pipeline(), other.filter_) {}
  StageFilter& operator=(const StageFilter&) = delete;

  bool operator()(const ReadRecord& record) {
    if (filter_ && !filter_(record)) return false;
    const auto row = executor_.add(record);
    return row && row->has_value();
  }

 private:
  query::PipelineExecutor executor_;
  Filter filter_;
};

}  // namespace

PipelineTail::PipelineTail(std::unique_ptr<Tail> source, query::Pipeline pipeline,
                           const Options& options)
    : source_(std::move(source)),
      end_(options.end),
      executor_(std::move(pipeline), options.stages) {}

Result<Tail::Item> PipelineTail::next(std::chrono::milliseconds wait) {
  using Clock = std::chrono::steady_clock;
  // Callers flush their output when a tail is idle, which must not follow every dropped record.
  constexpr std::chrono::milliseconds kBusyMin{10};
  const Clock::time_point started = Clock::now();
  Clock::duration taken{};
  while (!source_ended_ && executor_.needs_input()) {
    const Clock::duration left = std::max(wait - taken, Clock::duration::zero());
    TRY_ASSIGN(item, source_->next(std::chrono::ceil<std::chrono::milliseconds>(left)));
    TRY_ASSIGN(result, process(std::move(item)));
    if (result) return *std::move(result);
    taken = Clock::now() - started;
    if (taken >= std::max(wait, kBusyMin) && !source_ended_) return Idle();
  }
  if (stopped_.load()) return End();
  if (!std::exchange(finished_, true)) TRY(executor_.finish());
  TRY_ASSIGN(row, executor_.next());
  return row ? Item(*row) : Item(End());
}

Result<std::optional<Tail::Item>> PipelineTail::process(Item item) {
  const auto* const record = std::get_if<ReadRecord>(&item);
  source_ended_ =
      std::holds_alternative<End>(item) || (record != nullptr && end_ && record->offset >= *end_);
  if (source_ended_) return std::nullopt;
  if (const auto* const counts = std::get_if<Counts>(&item)) {
    TRY(executor_.add_counts(*counts));
    return std::nullopt;
  }
  if (record == nullptr) return item;
  TRY_ASSIGN(row, executor_.add(*record));
  return row ? std::optional<Item>(*row) : std::nullopt;
}

void PipelineTail::stop() {
  stopped_.store(true);
  source_->stop();
}

void filter_by_stages(const query::Pipeline& pipeline, TailOptions& options) {
  CHECK(std::ranges::all_of(pipeline.stages(), &query::StageSpec::is_streaming));
  options.filter = StageFilter(pipeline, std::move(options.filter));
}

}  // namespace lignum
