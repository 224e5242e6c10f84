#pragma once

// Runs the searches of a data group. A search is a read with a filter, and a job is a bounded part
// of it (search_job.h).

#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

// A job takes these steps, and may wait before each of them:
//
//     compare the readers' positions -> get a slot -> plan -> run on Pool::kSearch -> reply
//                                           ^                      |
//                                           +------ download ------+
//
// It is planned only once it has its slot, with the shards as they are then, so that it neither
// returns trimmed or erased records nor keeps deleted files open while it waits.
//
// Owned by a DataGroup; called on its reactor.
class ShardSearcher {
 public:
  // The references must outlive the searcher.
  ShardSearcher(Replica& replica, Env& env, ShardStore& store)
      : replica_(replica), env_(env), store_(store) {}

  // Runs one job. After an error, the caller must discard whatever the job has counted. Fails like
  // SearchJob::run(), and with kShuttingDown or kUnavailable. Compacted records are searched only
  // if the request has a single part. A job searches either local or offloaded records, as its
  // first part requires, and postpones the other parts.
  void search(SearchRequest request, Reply<SearchOutcome> reply);

  // Call this at least once a second.
  void on_timer(MonotonicTime now);
  // Fails the jobs that wait for a slot. Call it after ShardStore::stop().
  void stop();

 private:
  struct PendingSearch;
  using SearchPtr = std::shared_ptr<PendingSearch>;

  // Runs the job, or queues it until it has a slot.
  void admit(const SearchPtr& search);
  [[nodiscard]] storage::SearchPlan plan(PendingSearch& search);
  // Starts the downloads that a job has asked for. Returns true if it runs again after the first.
  [[nodiscard]] bool download_for(const SearchPtr& search);
  [[nodiscard]] Result<SearchOutcome> finish(const PendingSearch& search,
                                             std::vector<storage::SearchResult> results) const;

  Replica& replica_;
  Env& env_;
  ShardStore& store_;
  // Jobs that wait for the search pool. The limits of the connections bound their number.
  std::map<std::uint64_t, SearchPtr> queued_;
  std::uint64_t next_ticket_ = 0;
  MonotonicTime next_unpin_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
