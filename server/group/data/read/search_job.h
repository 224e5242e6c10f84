#pragma once

// The interface through which the ShardSearcher runs a search. A search returns the record batches
// that may match a query, or aggregates the matches. A job is a bounded part of that work for one
// or more shards, on a thread of the search pool. The services implement the interface
// (server/service/search.h), because they know the caller and its query.

#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/group/data/read/tier_reader.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

// Runs once, or again after a run in which no shard has advanced. Used by one thread at a time.
class SearchJob {
 public:
  virtual ~SearchJob() = default;

  // Returns true if the job has a slot in the search pool, which limits concurrent searches.
  // Otherwise `wake` is called, on any thread, when the job has got a slot. The slot is returned
  // by run(), or when the job is destroyed.
  [[nodiscard]] virtual bool admit(MoveOnlyFunction<void()> wake) = 0;
  // Runs `plan`, which covers `shards`, and returns its results. Called on a search thread
  // (Pool::kSearch). Errors: kCancelled, kTimeout, kOverloaded, and kInvalidArgument if the query
  // is too expensive.
  [[nodiscard]] virtual Result<std::vector<storage::SearchResult>> run(
      storage::SearchPlan plan, std::span<const storage::SearchedShard> shards) = 0;

  // On whose behalf the job downloads offloaded records.
  [[nodiscard]] virtual TierWait store_wait() const = 0;
  // The reader stops at this append time, so later records need not be prefetched.
  [[nodiscard]] virtual WallTime reads_until() const = 0;
};

}  // namespace lignum::server
