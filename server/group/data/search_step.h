#pragma once

// The interface through which a ShardReader runs one step of a search. A search returns the record
// batches of a shard that may match a query; a step is the bounded part of that work done for one
// read request. The services implement the interface (server/service/search.h), because they know
// the caller and its query.

#include <functional>

#include "raft/base/error.h"
#include "storage/log/log.h"
#include "storage/log/log_search.h"

namespace lignum::server {

// Serves one read of one shard. Used by one thread at a time.
class SearchStep : public storage::BatchCollector {
 public:
  // Returns true if the step has a slot in the search pool, which limits concurrent searches.
  // Otherwise `wake` is called, on any thread, when the step has got a slot. The slot is returned
  // by run(), or when the step is destroyed.
  [[nodiscard]] virtual bool admit(std::move_only_function<void()> wake) = 0;

  // Runs `plan`, which scans the log and passes batches to this step. Called on a search thread
  // (Pool::kSearch). If the result has no `last` (the last batch examined), the caller must do an
  // unfiltered read instead. Errors: kCancelled, kTimeout, and kInvalidArgument if the query is too
  // expensive.
  [[nodiscard]] virtual Result<storage::SearchResult> run(storage::SearchPlan& plan) = 0;
};

}  // namespace lignum::server
