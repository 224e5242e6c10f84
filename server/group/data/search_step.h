#pragma once

// The interface through which a ShardReader runs one step of a search. The services implement it
// (server/service/search.h), because they know the caller and its query.

#include <functional>

#include "raft/base/error.h"
#include "storage/log/log.h"
#include "storage/log/log_search.h"

namespace lignum::server {

// Serves one read of one shard. Used by one thread at a time.
class SearchStep : public storage::BatchCollector {
 public:
  // Returns true if the step has a slot in the search pool. Otherwise `wake` is called, on any
  // thread, when it has got one. The slot is returned by run(), or when the step is destroyed.
  [[nodiscard]] virtual bool admit(std::move_only_function<void()> wake) = 0;

  // Runs `plan`, whose collector is this step, on Pool::kSearch. A result without `last` requests a
  // plain read instead. Errors: kCancelled, kTimeout, and kInvalidArgument if the query is too
  // expensive.
  [[nodiscard]] virtual Result<storage::SearchResult> run(storage::SearchPlan& plan) = 0;
};

}  // namespace lignum::server
