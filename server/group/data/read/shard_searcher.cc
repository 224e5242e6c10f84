#include "server/group/data/read/shard_searcher.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/read/compacted_log_reader.h"
#include "server/group/data/read/read_limits.h"
#include "server/group/data/read/search_job.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/data/read/tier_search.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_layout.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

// A search result is never truncated, because its collector may have counted the skipped batches.
static_assert(storage::kSearchBatchesMax <= kReadBatchesMax);

namespace {

// As in ShardView::continues(), a trimmed record is not compared.
std::optional<WallTime> time_to_compare(const SearchRequest::Part& part, Offset start) {
  return part.shard.from > start ? part.after : std::nullopt;
}

}  // namespace

struct ShardSearcher::PendingSearch {
  SearchRequest request;
  Reply<SearchOutcome> reply;
  // The shards of the plan, and the index of each in the request. The postponed parts follow.
  std::vector<storage::SearchedShard> shards = {};
  std::vector<std::size_t> parts = {};
  // Set if those shards are offloaded. `awaited` keeps the last download in the cache.
  std::shared_ptr<TierSearch> tier = {};
  TierObjectPtr awaited = {};
  MonotonicTime pinned_until = {};
};

void ShardSearcher::search(SearchRequest request, Reply<SearchOutcome> reply) {
  const auto pending = std::make_shared<PendingSearch>(std::move(request), std::move(reply));
  store_.footer_loader().for_each(
      pending->request.parts.size(),
      [this, pending](std::size_t index, storage::FooterSet& footers) -> storage::Lookup<void> {
        auto& [shard, after] = pending->request.parts[index];
        if (!after) return {};
        const auto view = store_.open(shard.key);
        if (!view) return {};
        TRY_ASSIGN(matches, view->continues(shard.from, *after, footers));
        // An empty range is left to a plain read.
        if (!matches) shard.below = shard.from;
        // Footers are charged to no account, so a search must not collect those of all its shards.
        footers = {};
        return {};
      },
      [this, pending](const Result<void>& compared) {
        if (compared) return admit(pending);
        pending->reply(refuse(compared.error()));
      },
      pending->request.account);
}

void ShardSearcher::admit(const SearchPtr& search) {
  if (store_.stopped()) return search->reply(std::unexpected(shutting_down()));
  const std::uint64_t ticket = next_ticket_++;
  SearchJob& queued = *search->request.job;
  const bool admitted = queued.admit([this, &env = env_, alive = lifetime_.flag(), ticket] {
    env.post([this, alive, ticket] {
      if (!*alive) return;
      if (auto waiting = queued_.extract(ticket)) admit(waiting.mapped());
    });
  });
  if (!admitted) {
    queued_.emplace(ticket, search);
    return;
  }
  using Results = Result<std::vector<storage::SearchResult>>;
  storage::SearchPlan planned = plan(*search);
  env_.run<Results>(
      Pool::kSearch,
      // The job destroys the plan. That may close and delete files, which must not delay the
      // reactor.
      [job = search->request.job, shards = search->shards, planned = std::move(planned)]() mutable {
        return job->run(std::move(planned), shards);
      },
      [this, alive = lifetime_.flag(), search](Result<Results> results) {
        if (!results) return search->reply(refuse(results.error()));
        if (!*alive || replica_.retired()) return search->reply(std::unexpected(shutting_down()));
        if (!*results) return search->reply(refuse(results->error()));
        if (search->tier && download_for(search)) return;
        auto outcome = finish(*search, **std::move(results));
        if (!outcome) return search->reply(refuse(outcome.error()));
        search->reply(*std::move(outcome));
      });
}

storage::SearchPlan ShardSearcher::plan(PendingSearch& search) {
  storage::SearchOptions options = search.request.options;
  options.bytes_max = limit_read_bytes(options.bytes_max);
  const std::vector<SearchRequest::Part>& parts = search.request.parts;
  const std::vector<storage::SearchedShard> earlier = std::exchange(search.shards, {});
  const std::shared_ptr<TierSearch> repeated = std::exchange(search.tier, nullptr);
  search.parts.clear();
  std::vector<SearchRequest::Part> offloaded;
  std::vector<std::size_t> postponed;
  for (std::size_t index = 0; index < parts.size(); ++index) {
    storage::SearchedShard shard = parts[index].shard;
    // The shard may have changed while the job was waiting.
    const auto bounds = store_.bounds(shard.key);
    if (!bounds || shard.from < bounds->start) continue;
    const ShardSource source = bounds->layout.source_of(shard.from);
    const bool is_local = source != ShardSource::kTier;
    shard.below = std::min(shard.below, is_local ? bounds->next : bounds->layout.log_start());
    shard.erased = bounds->erased;
    const bool compacted = source == ShardSource::kCompactedLog;
    if (shard.from >= shard.below || (compacted && parts.size() > 1)) continue;
    if (!search.shards.empty() && is_local != offloaded.empty()) {
      postponed.push_back(index);
      continue;
    }
    const auto after = time_to_compare(parts[index], bounds->start);
    if (!is_local) offloaded.push_back({.shard = shard, .after = after});
    search.shards.push_back(shard);
    search.parts.push_back(index);
    if (compacted) return CompactedRead::search(replica_.log(), shard, *bounds, options);
  }
  search.parts.insert(search.parts.end(), postponed.begin(), postponed.end());
  if (offloaded.empty()) return replica_.log().search_shards(search.shards, options);
  // A trim or an erasure during a download makes the job start over.
  search.tier = repeated && search.shards == earlier
                    ? repeated
                    : std::make_shared<TierSearch>(store_.state(), offloaded, options,
                                                   search.request.job->reads_until());
  return std::bind_front(&TierSearch::run, search.tier, store_.tier().cache_lookup());
}

bool ShardSearcher::download_for(const SearchPtr& search) {
  const TierWait wait = search->request.job->store_wait();
  const std::vector<TierObjectRef> wanted = search->tier->wanted();
  const std::optional<TierObjectRef> awaited = search->tier->take_awaited();
  search->awaited.reset();
  if (awaited) {
    store_.tier().load(*awaited, wait,
                       [this, search](std::expected<TierObjectPtr, Refusal> object) {
                         if (!object) return search->reply(std::unexpected(object.error()));
                         search->awaited = *std::move(object);
                         search->pinned_until = env_.now().monotonic + TierReader::kWaitMax / 3;
                         admit(search);
                       });
  }
  for (const TierObjectRef& object : wanted) store_.tier().prefetch(object, wait.account);
  return awaited.has_value();
}

Result<SearchOutcome> ShardSearcher::finish(const PendingSearch& search,
                                            std::vector<storage::SearchResult> results) const {
  SearchOutcome outcome(search.request.parts.size());
  results.resize(search.parts.size(), {.postponed = true});
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < results.size(); ++i) {
    storage::SearchResult& found = results[i];
    if (!found.last && !found.postponed) continue;
    const auto& [shard, after] = search.request.parts[search.parts[i]];
    const auto current = store_.bounds(shard.key);
    // No result can be omitted or truncated, because the job may have counted its records.
    if (!current) return fail(Errc::kUnavailable, "the shard was dropped");
    for (const Entry& batch : found.wanted) bytes += batch.payload.size();
    outcome[search.parts[i]] = {.batches = std::move(found.wanted),
                                .next = found.last ? found.last->end : shard.from,
                                .next_after = found.last ? found.last->append_time : after,
                                .bounds = *current,
                                .closed_time = current->closed_time(replica_.closed_time()),
                                .next_time = found.next_time};
  }
  const std::shared_ptr<net::Grant>& memory = search.request.memory;
  if (memory && bytes > 0 && !memory->grow(bytes)) return std::unexpected(no_memory_for_read());
  return outcome;
}

void ShardSearcher::on_timer(MonotonicTime now) {
  constexpr Duration kScanSpacing = 200 * kMillisecond;
  if (now < next_unpin_) return;
  next_unpin_ = now + kScanSpacing;
  // A user with a long queue of searches must not pin the whole cache.
  for (const auto& [ticket, queued] : queued_) {
    if (queued->pinned_until <= now) queued->awaited.reset();
  }
}

void ShardSearcher::stop() {
  for (const auto& [ticket, queued] : std::exchange(queued_, {})) admit(queued);
}

}  // namespace lignum::server
