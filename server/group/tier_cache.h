#pragma once

// Downloads the objects of the tier for all groups of a node, and keeps them in memory. They are
// never written to a disk, where erased records would then reappear.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <string>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/rate_limits.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"

namespace lignum::server {

// Keeps its object in the cache. Hold it while the object's segment is in use, but never while
// waiting for another object: such holders could fill the cache and block each other.
using TierObjectPtr = std::shared_ptr<const TierObject>;

// What a TierCache needs to enforce the users' quotas. Both are called on any thread.
struct TierAccounting {
  // As MetadataCache::users(). Without it, nobody has a quota.
  CopyableFunction<std::shared_ptr<const AccessTable>()> users{};
  // Returns the CPU time of the calling thread. Simulations have none.
  CopyableFunction<Duration()> thread_cpu_time = [] { return Duration::zero(); };
};

// An LRU cache that reserves memory before each download. Readers of one object share a download.
// Thread-safe, and never blocks; TierReader does the waiting. Must be owned by a shared_ptr.
class TierCache : public std::enable_shared_from_this<TierCache> {
 public:
  // Limit for concurrent downloads. The accounts share them by the rule of net::Budget.
  static constexpr std::size_t kDownloadsMax = 64;
  // For this long, a failed download is not repeated, and an object that has not been used yet is
  // kept for the reader that has stopped waiting for it.
  static constexpr Duration kGrace = 5 * kSecond;
  // An object that has not been used for this long is dropped.
  static constexpr Duration kExpiry = kMinute;

  struct Slot;
  // A claim on an object that may not have arrived yet. It prevents the object's eviction.
  using Ticket = std::shared_ptr<Slot>;
  // Called on an arbitrary reactor when a download ends.
  using Wake = std::shared_ptr<const CopyableFunction<void()>>;

  struct Stats {
    // Totals since the start.
    std::uint64_t hits = 0;
    std::uint64_t downloads = 0;
    std::uint64_t failures = 0;
    std::uint64_t downloaded_bytes = 0;
    // The memory that is reserved now.
    std::uint64_t bytes = 0;
    // When the latest download ended, and why it failed. `error` is empty after a success.
    MonotonicTime last_download{};
    std::string error{};
    // The latest note_refusal(). `refusal` is empty if there was none.
    MonotonicTime last_refusal{};
    std::string refusal{};
  };

  // The cache takes up to `bytes_max` from `memory`. A larger object is cached alone.
  TierCache(std::unique_ptr<TierStore> store, net::Budget memory, std::size_t bytes_max,
            TierAccounting accounting = {});

  // Starts the download on Pool::kStore, unless that has happened already. Returns null if the
  // cache or the account's share of the downloads is full, or if is_over_quota(); the caller may
  // try again later, unless check_size() fails. Without `wake`, this is a prefetch, whose object
  // yields its place to one that a reader waits for.
  Ticket request(Env& env, GroupId group, const TierObjectRef& object, const std::string& account,
                 const Wake& wake) EXCLUDES(mutex_);
  // Fails with kTooLarge if the object would not fit even into an unused memory pool, and logs that
  // at most once a minute.
  [[nodiscard]] Result<void> check_size(Env& env, const TierObjectRef& object) EXCLUDES(mutex_);
  // True while the account's earlier downloads exceed its user's --read-rate or --search-cpu.
  [[nodiscard]] bool is_over_quota(const std::string& account, MonotonicTime now);
  // Returns null during the download. Fails like TierStore::load().
  [[nodiscard]] Result<TierObjectPtr> take(const Ticket& ticket, MonotonicTime now)
      EXCLUDES(mutex_);
  // Returns the object if it is in memory, and otherwise null.
  [[nodiscard]] TierObjectPtr find(const TierObjectRef& object, MonotonicTime now) EXCLUDES(mutex_);
  // Drops old failures and unused objects. Call it about once a second.
  void expire(MonotonicTime now) EXCLUDES(mutex_);

  // Reads a sublist of group 0, which a backup has written to recognize the node's backup location.
  // It needs no room, and its failure is not counted. Returns false, and does not call `done`, if
  // the previous probe has not ended.
  [[nodiscard]] bool probe(Env& env, BundleRecordPtr sublist, WorkDone done);
  // Runs TierStore::check() on Pool::kStore, and then `done` on the reactor of `env`.
  void check(Env& env, GroupId group, BundleRecordPtr sublist, WorkDone done);
  // Records why a group gets no lease to offload, and logs that at most once a minute.
  void note_refusal(Env& env, const std::string& reason) EXCLUDES(mutex_);

  [[nodiscard]] Stats stats() const EXCLUDES(mutex_);

 private:
  using Position = std::list<Ticket>::iterator;

  // Per second; 0 means no limit.
  struct Quota {
    std::uint64_t bytes = 0;
    std::uint64_t cpu_us = 0;
  };
  [[nodiscard]] Quota quota_of(const std::string& account) const;

  // Evicts objects until the memory for `slot` is available. Returns false if that is impossible.
  [[nodiscard]] bool reserve(Slot& slot, MonotonicTime now) REQUIRES(mutex_);
  void complete(Env& env, Slot& slot, Result<TierObject> loaded) EXCLUDES(mutex_);
  // Returns true at most once a minute.
  [[nodiscard]] bool is_warning_due(MonotonicTime now) REQUIRES(mutex_);
  Position erase(Position position) REQUIRES(mutex_);

  const std::unique_ptr<TierStore> store_;
  const net::Budget memory_;
  const std::size_t bytes_max_;
  // The bytes of the downloads that are in progress or abandoned, so that one account cannot claim
  // the whole cache.
  const net::Budget downloads_;
  const TierAccounting accounting_;
  // These are not the buckets of the requests. Otherwise a download would lock its reader out until
  // the object had expired again. The burst is long because even one record takes a whole bundle.
  RateLimits rates_{kMinute};
  std::atomic<bool> probing_ = false;
  mutable Mutex mutex_;
  // The least recently used one is first.
  std::list<Ticket> slots_ GUARDED_BY(mutex_);
  std::map<std::string, Position> by_hash_ GUARDED_BY(mutex_);
  Stats stats_ GUARDED_BY(mutex_);
  MonotonicTime next_warning_ GUARDED_BY(mutex_);
  MonotonicTime next_refusal_warning_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
