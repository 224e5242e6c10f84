#pragma once

// The interfaces through which a ShardReader runs a search. A search returns the record batches of
// a shard that may match a query. A step is the bounded part of that work done for one read of one
// shard, and a job runs one or more steps in a row on a thread of the search pool. The services
// implement the interfaces (server/service/search.h), because they know the caller and its query.

#include <functional>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "storage/log/log.h"
#include "storage/log/log_search.h"

namespace lignum::server {

// Runs once. Used by one thread at a time.
class SearchJob {
 public:
  virtual ~SearchJob() = default;

  // Returns true if the job has a slot in the search pool, which limits concurrent searches.
  // Otherwise `wake` is called, on any thread, when the job has got a slot. The slot is returned
  // by run(), or when the job is destroyed.
  [[nodiscard]] virtual bool admit(std::move_only_function<void()> wake) = 0;
  // Calls `steps`, which runs the steps of the job. Called on a search thread (Pool::kSearch).
  virtual void run(FunctionRef<void()> steps) = 0;
  // True if the job has used up its time or its share of the reply, so that its remaining steps
  // must be postponed. Called between steps.
  [[nodiscard]] virtual bool is_exhausted() const = 0;
};

// Serves one read of one shard. Used by one thread at a time.
class SearchStep : public storage::BatchCollector {
 public:
  // Valid as long as the step.
  [[nodiscard]] virtual SearchJob& job() = 0;

  // Runs `plan`, which scans the log and passes batches to this step. Called within
  // SearchJob::run(). If the result has no `last` (the last batch examined), the caller must do an
  // unfiltered read instead. Errors: kCancelled, kTimeout, and kInvalidArgument if the query is too
  // expensive.
  [[nodiscard]] virtual Result<storage::SearchResult> run(storage::SearchPlan& plan) = 0;
};

}  // namespace lignum::server
