#include "server/service/search.h"

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "net/wire/search_request_detection.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/loki/logql/range_pushdown.h"
#include "server/search/filter_and_count.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "storage/log/log.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

// After this time in one step, the client gets the current batch and runs the stages on it.
constexpr Duration kStagesTimeMax = 2 * kSecond;

}  // namespace

std::shared_ptr<Search> Search::of(const ServiceContext& context, const Call& call) {
  return net::is_search(call.request) ? std::make_shared<Search>(context, call) : nullptr;
}

Search::Search(const ServiceContext& context, const Call& call)
    : context_(context),
      account_{.name = search_account(context, call)},
      cancelled_(call.cancelled),
      deadline_(call.deadline),
      text_(net::read_in(call.request).query()) {}

Result<void> Search::check() const {
  if (cancelled_ && *cancelled_) return fail(Errc::kCancelled, "the search was cancelled");
  if (context_.router.now().monotonic < deadline_) return {};
  return fail(Errc::kTimeout, "the search did not finish before its deadline; simplify the query");
}

std::optional<query::Query> Search::query() {
  const MutexLock lock(mutex_);
  if (!std::exchange(parsed_, true)) {
    if (auto parsed = query::Query::parse(text_)) query_ = *std::move(parsed);
  }
  return query_;
}

std::optional<query::Pipeline> Search::pipeline(std::string_view stages) {
  const MutexLock lock(mutex_);
  if (!std::exchange(parsed_stages_, true)) pipeline_ = query::parse_pushed_stages(stages);
  return pipeline_;
}

PooledSearchStep::PooledSearchStep(std::shared_ptr<Search> search, StreamId stream,
                                   std::optional<RecordCounter::Scope> count)
    : search_(std::move(search)), stream_(stream), count_(std::move(count)) {}

bool PooledSearchStep::admit(std::move_only_function<void()> wake) {
  if (!slot_) {
    auto grant =
        search_->context().budgets.searches.acquire(search_->account(), 1, std::move(wake));
    // Every pool has capacity for at least one unit.
    CHECK(grant.has_value());
    slot_ = *std::move(grant);
  }
  return slot_->ready();
}

Result<storage::SearchResult> PooledSearchStep::run(storage::SearchPlan& plan) {
  const auto slot = std::exchange(slot_, std::nullopt);
  const ServiceContext& context = search_->context();
  // Steps that were queued before their user ran out of CPU time do as little as they can.
  const Duration wait = charge_search_cpu(context, search_->account().name, Duration::zero());
  slice_ = wait > Duration::zero() ? Duration::zero() : kSlice;
  const Duration cpu_before = context.thread_cpu_time();
  auto result = run_guarded(plan);
  charge_search_cpu(context, search_->account().name, context.thread_cpu_time() - cpu_before);
  return result;
}

Result<storage::SearchResult> PooledSearchStep::run_guarded(storage::SearchPlan& plan) {
  query::MatchGuard guard([this] { return search_->check(); });
  TRY(guard.poll());
  const std::optional<query::Query> query = search_->query();
  // The client applies the query anyway.
  if (!query) return storage::SearchResult();
  TRY_ASSIGN(grant, search_->context().budgets.memory.try_acquire(search_->account(), 0));
  net::MemoryMeter meter(grant, {});
  const auto memory = [&meter](std::size_t bytes) { return meter.scratch(bytes); };
  RecordFilter filter(*query, memory);
  std::optional<RecordCounter> counter;
  std::optional<RecordAggregator> aggregator;
  collector_ = &filter;
  if (count_ && count_->by.stages.empty()) {
    collector_ = &counter.emplace(*query, *count_, memory);
  } else if (auto pipeline = count_ ? pipeline_for(count_->by.stages, meter) : std::nullopt) {
    // A request that misses its deadline is retried from the same batch, and would never finish.
    const auto now = [this] { return search_->context().router.now().monotonic; };
    const auto is_overdue = [now, end = now() + kStagesTimeMax] { return now() >= end; };
    collector_ = &aggregator.emplace(*query, *std::move(pipeline), *count_, memory, is_overdue);
  }
  storage::SearchResult result = plan();
  collector_ = nullptr;
  TRY(guard.status());
  if (counter) counts_ = counter->take_counts();
  if (aggregator) counts_ = aggregator->counts();
  return result;
}

std::optional<query::Pipeline> PooledSearchStep::pipeline_for(std::string_view stages,
                                                              net::MemoryMeter& memory) const {
  if (!http::is_range_request(stages)) return search_->pipeline(stages);
  // LogQL needs the stream's name, and charges its memory to the step, so each step parses it.
  const auto table = search_->context().router.table();
  const auto* const stream = table->find(stream_);
  if (stream == nullptr) return std::nullopt;
  return http::range_pipeline(stages, stream->name, memory);
}

bool PooledSearchStep::full() const {
  if (!query::may_continue(0)) return true;
  const MonotonicTime now = search_->context().router.now().monotonic;
  if (!slice_end_) slice_end_ = now + slice_;
  return now >= *slice_end_ || collector_->full();
}

}  // namespace lignum::server
