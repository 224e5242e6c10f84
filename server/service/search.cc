#include "server/service/search.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/counts.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "net/wire/search_request_detection.h"
#include "net/wire/session_resources.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/logql/range_pushdown.h"
#include "server/search/filter_and_count.h"
#include "server/search/index_search.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "storage/log/log.h"
#include "storage/query/count_types.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

// After this time in one step, the client gets the current batch and runs the stages on it.
constexpr Duration kStagesTimeMax = 2 * kSecond;
// An upper bound for the bytes that describe a batch in a reply, scaled from the limit for those
// bytes to the limit for the batches (bulk.cc).
constexpr std::size_t kBatchInfoWeight = 2048;

void encode(const Numbers& numbers, wire::Counts::Numbers& out) {
  out.set_sum(numbers.sum);
  out.set_least(numbers.least);
  out.set_most(numbers.most);
  for (const auto& [number, times] : numbers.rounded) {
    out.add_rounded(number);
    out.add_times(times);
  }
}

Payload encode(const Counts& counts) {
  wire::Counts message;
  for (const auto& [key, records] : counts.records) {
    wire::Counts::Group& group = *message.add_groups();
    group.set_time_us(to_micros(key.time));
    if (key.level) group.set_level(static_cast<std::uint32_t>(*key.level));
    if (key.value) group.set_value(*key.value);
    if (key.second_value) group.set_second_value(*key.second_value);
    group.set_records(records);
    const auto numbers = counts.numbers.find(key);
    if (numbers != counts.numbers.end()) encode(numbers->second, *group.mutable_numbers());
  }
  for (const std::string& name : counts.other_fields) message.add_other_fields(name);
  message.set_state(counts.state);
  const std::string text = message.SerializeAsString();
  return Payload::copy_of(std::as_bytes(std::span(text)));
}

// The working memory of a search has an account of its own. Otherwise it would take the share of
// the request that collects the results, which could then fail although nothing else is running.
Result<net::Grant> working_memory(const Search& search) {
  return search.context().budgets.memory.try_acquire(
      {.name = search.account().name, .direction = net::Account::Direction::kSearch}, 0);
}

}  // namespace

std::shared_ptr<Search> Search::of(const ServiceContext& context, const Call& call) {
  return net::is_search(call.request) ? std::make_shared<Search>(context, call) : nullptr;
}

Search::Search(const ServiceContext& context, const Call& call)
    : context_(context),
      account_{.name = search_account(context, call)},
      cancelled_(call.cancelled),
      deadline_(call.deadline),
      text_(net::read_in(call.request).query()),
      query_is_charged_(identify(context.router, context.access, call.caller).kind !=
                        net::Identity::Kind::kInternal) {}

Result<void> Search::check() const {
  if (cancelled_ && *cancelled_) return fail(Errc::kCancelled, "the search was cancelled");
  if (context_.router.now().monotonic < deadline_) return {};
  return fail(Errc::kTimeout, "the search did not finish before its deadline; simplify the query");
}

std::optional<query::Query> Search::query() {
  const MutexLock lock(mutex_);
  if (std::exchange(parsed_, true)) return query_;
  if (!query_is_charged_ && text_.contains('~')) {
    auto memory = working_memory(*this);
    if (!memory || !memory->grow(query::Query::memory_bound(text_))) return std::nullopt;
    query_memory_ = *std::move(memory);
  }
  if (auto parsed = query::Query::parse(text_)) query_ = *std::move(parsed);
  return query_;
}

std::optional<query::Pipeline> Search::pipeline(std::string_view stages) {
  const MutexLock lock(mutex_);
  if (!std::exchange(parsed_stages_, true)) pipeline_ = query::parse_pushed_stages(stages);
  return pipeline_;
}

bool PooledSearchJob::admit(std::move_only_function<void()> wake) {
  if (!slot_) {
    auto grant =
        search_->context().budgets.searches.acquire(search_->account(), 1, std::move(wake));
    // Every pool has capacity for at least one unit.
    CHECK(grant.has_value());
    slot_ = *std::move(grant);
  }
  return slot_->ready();
}

void PooledSearchJob::run(FunctionRef<void()> steps) {
  const auto slot = std::exchange(slot_, std::nullopt);
  const ServiceContext& context = search_->context();
  // Jobs that were queued before their user ran out of CPU time do as little as they can.
  const Duration wait = charge_search_cpu(context, search_->account().name, Duration::zero());
  slice_ = wait > Duration::zero() ? Duration::zero() : kSlice;
  const Duration cpu_before = context.thread_cpu_time();
  if (auto grant = working_memory(*search_); grant && reply_bytes_max_) {
    net::MemoryMeter meter(*grant, {});
    IdleSearches idle([&meter](std::size_t bytes) { return meter.scratch(bytes); });
    idle_searches_ = &idle;
    steps();
    idle_searches_ = nullptr;
  } else {
    steps();
  }
  charge_search_cpu(context, search_->account().name, context.thread_cpu_time() - cpu_before);
}

bool PooledSearchJob::is_exhausted() const {
  return reply_bytes_ >= reply_bytes_max_.value_or(0) || is_slice_over();
}

bool PooledSearchJob::is_slice_over() const {
  const MonotonicTime now = search_->context().router.now().monotonic;
  if (!slice_end_) slice_end_ = now + slice_;
  return now >= *slice_end_;
}

PooledSearchStep::PooledSearchStep(std::shared_ptr<PooledSearchJob> job, StreamId stream,
                                   std::optional<RecordCounter::Scope> count)
    : job_(std::move(job)), stream_(stream), count_(std::move(count)) {}

Result<storage::SearchResult> PooledSearchStep::run(storage::SearchPlan& plan) {
  Search& search = job_->search();
  query::MatchGuard guard([&search] { return search.check(); });
  TRY(guard.poll());
  const std::optional<query::Query> query = search.query();
  // The client applies the query anyway.
  if (!query) return storage::SearchResult();
  TRY_ASSIGN(grant, working_memory(search));
  net::MemoryMeter meter(grant, {});
  const auto memory = [&meter](std::size_t bytes) { return meter.scratch(bytes); };
  IdleSearches* const idle = job_->idle_searches();
  RecordFilter filter(*query, memory, idle);
  std::optional<RecordCounter> counter;
  std::optional<RecordAggregator> aggregator;
  collector_ = &filter;
  if (count_ && count_->by.stages.empty()) {
    collector_ = &counter.emplace(*query, *count_, memory, idle);
  } else if (auto pipeline = count_ ? pipeline_for(count_->by.stages, meter) : std::nullopt) {
    // A request that misses its deadline is retried from the same batch, and would never finish.
    const auto now = [&search] { return search.context().router.now().monotonic; };
    const auto is_overdue = [now, end = now() + kStagesTimeMax] { return now() >= end; };
    collector_ =
        &aggregator.emplace(*query, *std::move(pipeline), *count_, memory, is_overdue, idle);
  }
  storage::SearchResult result = plan();
  collector_ = nullptr;
  TRY(guard.status());
  if (counter) counts_ = encode(counter->counts());
  if (aggregator) counts_ = encode(aggregator->counts());
  job_->add_reply_bytes(counts_.size());
  for (const Entry& batch : result.wanted) {
    job_->add_reply_bytes(std::max(batch.payload.size(), kBatchInfoWeight));
  }
  return result;
}

std::optional<query::Pipeline> PooledSearchStep::pipeline_for(std::string_view stages,
                                                              net::MemoryMeter& memory) const {
  if (!http::is_range_request(stages)) return job_->search().pipeline(stages);
  // LogQL needs the stream's name, and charges its memory to the step, so each step parses it.
  const auto table = job_->search().context().router.table();
  const auto* const stream = table->find(stream_);
  if (stream == nullptr) return std::nullopt;
  return http::range_pipeline(stages, stream->name, memory);
}

bool PooledSearchStep::full() const {
  return !query::may_continue(0) || job_->is_slice_over() || collector_->full();
}

}  // namespace lignum::server
