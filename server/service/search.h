#pragma once

// Runs searches, which are reads with a query or a count (docs/design/0031-budgets.md).
//
// dispatch() creates a Search for such a request, and the read handlers execute it in jobs. A job
// is one time-limited scan of parts of one or more shards, on a thread pool. Each job takes one of
// the node's slots for concurrent searches (net::Budgets::searches), is charged to its user's CPU
// quota (--search-cpu), and stops when its request is cancelled or its deadline passes. The query
// is also parsed in the pool, because compiling patterns can be slow and must not block a reactor.

#include <atomic>
#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/group/data/read/search_job.h"
#include "server/group/data/read/tier_reader.h"
#include "server/search/scan.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/log/log_reader.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/sink.h"
#include "storage/query/query.h"

namespace lignum::server {

// State shared by the jobs of one request. Thread-safe.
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
  // True if the jobs send counts. If this version does not know the stages, they send records.
  [[nodiscard]] bool counts() const { return by_.has_value(); }
  // kCancelled or kTimeout if no client waits for the result any more.
  [[nodiscard]] Result<void> check() const;
  // Parses the query at the first call. Returns nothing if this version does not understand it,
  // or if its patterns exceed the account's share of the memory.
  [[nodiscard]] std::optional<query::Query> query() EXCLUDES(mutex_);
  // Compiles the aggregation for one job. The result is empty if the client must aggregate.
  // `memory` must outlive it, and the result of scan_options().
  [[nodiscard]] query::SinkFactory sinks(net::MemoryMeter& memory) const;
  // Returns the options that all jobs have in common.
  [[nodiscard]] ScanOptions scan_options(net::MemoryMeter& memory) const;
  // Records that were appended at or after this time are not wanted.
  [[nodiscard]] WallTime until() const { return until_; }
  // As in SearchJob. Unlike until(), it does not change the results.
  [[nodiscard]] WallTime reads_until() const {
    return read_.has_reads_until_us() ? wall_time(read_.reads_until_us()) : WallTime::max();
  }

  void add_stats(const ScanStats& work, Duration cpu_time) EXCLUDES(mutex_);
  // The sum of the jobs so far.
  [[nodiscard]] wire::SearchStats stats() EXCLUDES(mutex_);

 private:
  const ServiceContext& context_;
  const net::Account account_;
  const std::shared_ptr<const std::atomic<bool>> cancelled_;
  const MonotonicTime deadline_;
  const MonotonicTime arrival_;
  const wire::ReadRequest read_;
  const std::optional<CountBy> by_;
  const WallTime until_;
  // True if the request's own grant covers the compiled query. Otherwise query_memory_ does.
  const bool query_is_charged_;
  Mutex mutex_;
  net::Grant query_memory_ GUARDED_BY(mutex_);
  bool parsed_ GUARDED_BY(mutex_) = false;
  std::optional<query::Query> query_ GUARDED_BY(mutex_);
  wire::SearchStats stats_ GUARDED_BY(mutex_);
};

// Beside a state, a job returns at most this much of batches, and one more. All of it then fits
// into a message.
inline constexpr std::size_t kUncountedBytesMax = std::size_t{1} << 20;

// One job of a Search: its slot, its memory, its CPU accounting and its state.
class PooledSearchJob final : public SearchJob {
 public:
  // The states of this many `jobs` share one reply.
  explicit PooledSearchJob(std::shared_ptr<Search> search, std::size_t jobs = 1)
      : search_(std::move(search)), jobs_(jobs) {}

  [[nodiscard]] bool admit(MoveOnlyFunction<void()> wake) override;
  [[nodiscard]] Result<std::vector<storage::SearchResult>> run(
      storage::SearchPlan plan, std::span<const storage::SearchedShard> shards) override;
  [[nodiscard]] TierWait store_wait() const override {
    return {.account = search_->account().name, .abandoned = search_->cancelled()};
  }
  [[nodiscard]] WallTime reads_until() const override { return search_->reads_until(); }

  // After run(): what was counted in all shards, as a wire::Counts. Empty if that is nothing.
  [[nodiscard]] const Payload& counts() const { return counts_; }

 private:
  [[nodiscard]] Result<std::vector<storage::SearchResult>> scan(
      storage::SearchPlan plan, std::span<const storage::SearchedShard> shards, ScanStats& stats);

  const std::shared_ptr<Search> search_;
  const std::size_t jobs_;
  std::optional<net::Grant> slot_;
  Payload counts_;
};

}  // namespace lignum::server
