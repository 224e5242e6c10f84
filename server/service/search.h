#pragma once

// Runs searches, which are reads with a query or a count (docs/design/0031-budgets.md).
//
// dispatch() creates a Search for such a request, and the read handlers execute it in jobs. A job
// is one time-limited scan of parts of one or more shards, on a thread pool; its part for one shard
// is a step. Each job takes one of the node's slots for concurrent searches
// (net::Budgets::searches), is charged to its user's CPU quota (--search-cpu), and stops when its
// request is cancelled or its deadline passes. The query is also parsed in the pool, because
// compiling patterns can be slow and must not block a reactor (event-loop thread).

#include <atomic>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/data/search_step.h"
#include "server/search/filter_and_count.h"
#include "server/search/index_search.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/log/log.h"
#include "storage/log/log_search.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"

namespace lignum::server {

// State shared by the steps of one request. Thread-safe.
class Search {
 public:
  // Returns null if the call is not a search. `context` must outlive the result.
  [[nodiscard]] static std::shared_ptr<Search> of(const ServiceContext& context, const Call& call);

  Search(const ServiceContext& context, const Call& call);

  [[nodiscard]] const ServiceContext& context() const { return context_; }
  // The account that is charged for the slots and the memory of the search.
  [[nodiscard]] const net::Account& account() const { return account_; }
  // The flag becomes true when the client cancels the search or disconnects. May be null.
  [[nodiscard]] const std::shared_ptr<const std::atomic<bool>>& cancelled() const {
    return cancelled_;
  }
  // kCancelled or kTimeout if no client waits for the result any more.
  [[nodiscard]] Result<void> check() const;
  // Parses the query at the first call. Returns nothing if this version does not understand it,
  // or if its patterns exceed the account's share of the memory.
  [[nodiscard]] std::optional<query::Query> query() EXCLUDES(mutex_);
  // The same for the stages of a pipeline, which all steps of the request have in common.
  [[nodiscard]] std::optional<query::Pipeline> pipeline(std::string_view stages) EXCLUDES(mutex_);

 private:
  const ServiceContext& context_;
  const net::Account account_;
  const std::shared_ptr<const std::atomic<bool>> cancelled_;
  const MonotonicTime deadline_;
  const std::string text_;
  // True if the request's own grant covers the compiled query. Otherwise query_memory_ does.
  const bool query_is_charged_;
  Mutex mutex_;
  net::Grant query_memory_ GUARDED_BY(mutex_);
  bool parsed_ GUARDED_BY(mutex_) = false;
  std::optional<query::Query> query_ GUARDED_BY(mutex_);
  bool parsed_stages_ GUARDED_BY(mutex_) = false;
  std::optional<query::Pipeline> pipeline_ GUARDED_BY(mutex_);
};

// One job of a Search: its slot, its time limit and its CPU accounting.
class PooledSearchJob final : public SearchJob {
 public:
  // A job ends with the first batch after this time slice, so that other jobs can run and the
  // client sees progress. The simulator's clock does not advance during a job.
  static constexpr Duration kSlice = 200 * kMillisecond;

  // A job for one step.
  explicit PooledSearchJob(std::shared_ptr<Search> search) : search_(std::move(search)) {}
  // A job for several steps, which starts no further one once they have `reply_bytes_max` of
  // results.
  PooledSearchJob(std::shared_ptr<Search> search, std::size_t reply_bytes_max)
      : search_(std::move(search)), reply_bytes_max_(reply_bytes_max) {}

  [[nodiscard]] bool admit(std::move_only_function<void()> wake) override;
  void run(FunctionRef<void()> steps) override;
  [[nodiscard]] bool is_exhausted() const override;

  // The remaining methods serve the steps, during run().
  [[nodiscard]] Search& search() const { return *search_; }
  // Null if the job has only one step.
  [[nodiscard]] IdleSearches* idle_searches() const { return idle_searches_; }
  [[nodiscard]] bool is_slice_over() const;
  void add_reply_bytes(std::size_t bytes) { reply_bytes_ += bytes; }

 private:
  const std::shared_ptr<Search> search_;
  const std::optional<std::size_t> reply_bytes_max_;
  std::size_t reply_bytes_ = 0;
  std::optional<net::Grant> slot_;
  IdleSearches* idle_searches_ = nullptr;
  Duration slice_{};
  // Set by the first is_slice_over(), so that a job that starts slowly still makes progress.
  mutable std::optional<MonotonicTime> slice_end_;
};

// One step of a job. It wraps a collector of filter_and_count.h.
class PooledSearchStep final : public SearchStep {
 public:
  // The step reads a shard of `stream`. Without `count`, it returns the batches that have a match.
  PooledSearchStep(std::shared_ptr<PooledSearchJob> job, StreamId stream,
                   std::optional<RecordCounter::Scope> count);

  // After run(): what was counted, as a wire::Counts. Empty if that is nothing.
  [[nodiscard]] const Payload& counts() const { return counts_; }

  [[nodiscard]] SearchJob& job() override { return *job_; }
  // Scans the batches that `plan` describes.
  [[nodiscard]] Result<storage::SearchResult> run(storage::SearchPlan& plan) override;

  // The storage::BatchCollector interface, which the scan calls during run(). These methods forward
  // to the wrapped filter or counter; full() also ends the step when its time is up.
  [[nodiscard]] bool begin(std::shared_ptr<const columns::ColumnReader> search_index) override {
    return collector_->begin(std::move(search_index));
  }
  [[nodiscard]] bool end() override { return collector_->end(); }
  [[nodiscard]] Selection select(const RunRange& range) override {
    return collector_->select(range);
  }
  [[nodiscard]] Verdict collect(const Entry& batch) override { return collector_->collect(batch); }
  [[nodiscard]] bool ignores_until(TimeMs latest) const override {
    return collector_->ignores_until(latest);
  }
  [[nodiscard]] bool full() const override;

 private:
  // Returns nothing if the client must run the stages. `memory` must outlive the result.
  [[nodiscard]] std::optional<query::Pipeline> pipeline_for(std::string_view stages,
                                                            net::MemoryMeter& memory) const;

  const std::shared_ptr<PooledSearchJob> job_;
  const StreamId stream_;
  const std::optional<RecordCounter::Scope> count_;
  Payload counts_;
  // Only valid during run().
  storage::BatchCollector* collector_ = nullptr;
};

}  // namespace lignum::server
