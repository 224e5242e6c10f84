#include "server/group/tier_cache.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/rate_limits.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "storage/format/segment_index.h"

namespace lignum::server {

namespace {

const schema::ObjectName& stored_name(const TierObjectRef& object) {
  return object.kind == TierObjectKind::kSidecar ? object.record->sidecar()
                                                 : object.record->object();
}

// Estimates the memory of the decoded object.
std::size_t cached_bytes(const TierObjectRef& object) {
  constexpr std::size_t kSublistExpansion = 3;
  constexpr std::size_t kBytesPerShard = 256;
  const std::size_t stored = stored_name(object).bytes();
  if (object.kind == TierObjectKind::kSublist) return kSublistExpansion * stored;
  return stored + static_cast<std::size_t>(object.record->shards_size()) * kBytesPerShard +
         object.record->batches() * (sizeof(storage::IndexEntry) + sizeof(storage::ShardEntry));
}

// What its decryption needs in addition.
std::size_t scratch_bytes_of(const schema::ObjectName& name) {
  return name.key_id().empty() ? 0 : name.bytes();
}

}  // namespace

// Guarded by the cache's mutex, except that `loaded` never changes once it is set.
struct TierCache::Slot {
  schema::ObjectName name;
  // The account that has started the download.
  std::string account;
  // The memory of the object, and what its decryption needs in addition.
  std::size_t bytes = 0;
  std::size_t scratch_bytes = 0;
  // False as long as it was only prefetched.
  bool demanded = false;
  bool used = false;
  // When it arrived or failed, or was last used.
  MonotonicTime touched{};
  net::Grant memory{};
  net::Grant download{};
  std::vector<Wake> wakes{};
  std::optional<Result<TierObject>> loaded{};
};

namespace {

// Takes the oldest object whose readers have given up out of the share of `account`. It stays in
// the cache as if it had been prefetched. Returns false if there is none.
bool release_abandoned(const auto& slots, const std::string& account) {
  for (const TierCache::Ticket& slot : slots) {
    if (!slot->loaded || slot->download.units() == 0 || slot->account != account) continue;
    slot->download = {};
    slot->demanded = false;
    return true;
  }
  return false;
}

}  // namespace

TierCache::TierCache(std::unique_ptr<TierStore> store, net::Budget memory, std::size_t bytes_max,
                     TierAccounting accounting)
    : store_(std::move(store)),
      memory_(std::move(memory)),
      bytes_max_(bytes_max),
      downloads_({.name = "download", .units = std::max(bytes_max, kDownloadsMax)}),
      accounting_(std::move(accounting)) {}

TierCache::Quota TierCache::quota_of(const std::string& account) const {
  if (!accounting_.users) return {};
  const auto users = accounting_.users();
  const auto user = users->find(account);
  if (user == users->end()) return {};
  return {.bytes = user->second.read_rate,
          .cpu_us = user->second.search_cpu * RateLimits::kCpuUsPerPercent};
}

bool TierCache::is_over_quota(const std::string& account, MonotonicTime now) {
  const Quota quota = quota_of(account);
  return rates_.admit(account, RateLimits::Flow::kRead, quota.bytes, 0, now) > Duration::zero() ||
         rates_.admit(account, RateLimits::Flow::kSearchCpu, quota.cpu_us, 0, now) >
             Duration::zero();
}

Result<void> TierCache::check_size(Env& env, const TierObjectRef& object) {
  const std::size_t bytes = cached_bytes(object) + scratch_bytes_of(stored_name(object));
  if (bytes <= memory_.largest_grant()) return {};
  const std::string reason = "an object is too large for this node's memory; raise limits.memory";
  bool warns = false;
  {
    const MutexLock lock(mutex_);
    warns = is_warning_due(env.now().monotonic);
  }
  // Kafka clients get no error text.
  if (warns) env.report(Severity::kWarn, "cannot read from the backup location: " + reason);
  return fail(Errc::kTooLarge, reason);
}

bool TierCache::is_warning_due(MonotonicTime now) {
  if (now < next_warning_) return false;
  next_warning_ = now + kMinute;
  return true;
}

TierCache::Ticket TierCache::request(Env& env, GroupId group, const TierObjectRef& object,
                                     const std::string& account, const Wake& wake) {
  const schema::ObjectName& name = stored_name(object);
  const MonotonicTime now = env.now().monotonic;
  const bool may_download = !is_over_quota(account, now) && check_size(env, object);
  Ticket slot;
  {
    const MutexLock lock(mutex_);
    if (const auto cached = by_hash_.find(name.sha256()); cached != by_hash_.end()) {
      slot = *cached->second;
      if (!wake) return slot;
      slot->demanded = true;
      if (!slot->loaded && std::ranges::count(slot->wakes, wake) == 0) slot->wakes.push_back(wake);
      return slot;
    }
    if (!may_download) return nullptr;
    const std::size_t bytes = cached_bytes(object);
    const std::size_t units =
        std::clamp(bytes, downloads_.options().units / kDownloadsMax, downloads_.largest_grant());
    auto share = downloads_.try_acquire({.name = account}, units);
    // A reader finds a bundle only through its sublist. If the bundles that are kept for a reader
    // kept that sublist out, it could not reach them, and would stall until they had expired.
    const bool may_displace = wake && object.kind == TierObjectKind::kSublist;
    while (!share && may_displace && release_abandoned(slots_, account))
      share = downloads_.try_acquire({.name = account}, units);
    if (!share) return nullptr;
    slot = std::make_shared<Slot>(Slot{.name = name,
                                       .account = account,
                                       .bytes = bytes,
                                       .scratch_bytes = scratch_bytes_of(name),
                                       .demanded = wake != nullptr,
                                       .download = *std::move(share)});
    if (!reserve(*slot, now)) return nullptr;
    if (wake) slot->wakes.push_back(wake);
    by_hash_.emplace(name.sha256(), slots_.insert(slots_.end(), slot));
    ++stats_.downloads;
  }
  const Quota quota = quota_of(account);
  rates_.charge(account, RateLimits::Flow::kRead, quota.bytes, name.bytes(), now);
  // The completion refers to no group, because others may be waiting after this one has stopped.
  env.run<Result<TierObject>>(
      Pool::kStore,
      [self = shared_from_this(), group, object, account, quota, now] {
        const Duration before = self->accounting_.thread_cpu_time();
        auto loaded = self->store_->load(group, object);
        const Duration used = self->accounting_.thread_cpu_time() - before;
        self->rates_.charge(account, RateLimits::Flow::kSearchCpu, quota.cpu_us,
                            static_cast<std::uint64_t>(to_micros(used)), now);
        return loaded;
      },
      [self = shared_from_this(), &env, slot](Result<Result<TierObject>> ran) {
        self->complete(env, *slot, ran ? *std::move(ran) : std::unexpected(ran.error()));
      },
      account);
  return slot;
}

bool TierCache::probe(Env& env, BundleRecordPtr sublist, WorkDone done) {
  if (probing_.exchange(true)) return false;
  env.run<Result<TierObject>>(
      Pool::kStore,
      [self = shared_from_this(), sublist = std::move(sublist)] {
        return self->store_->load(kMetaGroup, {.record = sublist});
      },
      [self = shared_from_this(),
       done = std::move(done)](const Result<Result<TierObject>>& ran) mutable {
        self->probing_ = false;
        if (ran && *ran) return done({});
        done(std::unexpected(ran ? ran->error() : ran.error()));
      });
  return true;
}

void TierCache::check(Env& env, GroupId group, BundleRecordPtr sublist, WorkDone done) {
  env.run<Result<void>>(
      Pool::kStore,
      [self = shared_from_this(), group, sublist = std::move(sublist)] {
        return self->store_->check(group, *sublist);
      },
      [done = std::move(done)](const Result<Result<void>>& ran) mutable {
        done(ran ? *ran : std::unexpected(ran.error()));
      });
}

void TierCache::note_refusal(Env& env, const std::string& reason) {
  const MonotonicTime now = env.now().monotonic;
  {
    const MutexLock lock(mutex_);
    stats_.last_refusal = now;
    stats_.refusal = reason;
    if (now < next_refusal_warning_) return;
    next_refusal_warning_ = now + kMinute;
  }
  env.report(Severity::kWarn, "offloading is paused, so records stay on the disks: " + reason);
}

namespace {

// The memory of the unused objects that are still loading or within their grace period.
std::size_t fresh_unused_bytes(const auto& slots, MonotonicTime now) {
  std::size_t bytes = 0;
  for (const TierCache::Ticket& slot : slots) {
    const bool is_fresh = !slot->loaded || now < slot->touched + TierCache::kGrace;
    if (!slot->used && is_fresh) bytes += slot->memory.units();
  }
  return bytes;
}

}  // namespace

bool TierCache::reserve(Slot& slot, MonotonicTime now) {
  const std::size_t bytes = slot.bytes + slot.scratch_bytes;
  // Prefetching leaves half of the cache to the objects that readers are in the middle of.
  if (!slot.demanded && bytes + fresh_unused_bytes(slots_, now) > bytes_max_ / 2) return false;
  const auto is_evictable = [&](const Ticket& other) {
    if (other.use_count() > 1 || !other->loaded || !*other->loaded) return false;
    return other->used || now >= other->touched + kGrace || (slot.demanded && !other->demanded);
  };
  for (auto victim = slots_.begin();; victim = erase(victim)) {
    if (stats_.bytes == 0 || stats_.bytes + bytes <= bytes_max_) {
      // No user can have this name.
      if (auto grant = memory_.try_acquire({.name = "(tier cache)"}, bytes)) {
        slot.memory = *std::move(grant);
        stats_.bytes += bytes;
        return true;
      }
    }
    victim = std::find_if(victim, slots_.end(), is_evictable);
    if (victim == slots_.end()) return false;
  }
}

void TierCache::complete(Env& env, Slot& slot, Result<TierObject> loaded) {
  const MonotonicTime now = env.now().monotonic;
  std::vector<Wake> wakes;
  std::string warning;
  {
    const MutexLock lock(mutex_);
    if (loaded) {
      stats_.downloaded_bytes += slot.name.bytes();
    } else {
      ++stats_.failures;
    }
    stats_.last_download = now;
    stats_.error = loaded ? "" : loaded.error().message();
    // Readers are not told the reason, so the operator must find it in the log.
    if (!loaded && is_warning_due(now)) {
      warning = "cannot read from the backup location: " + loaded.error().message();
    }
    const std::size_t unneeded = loaded ? slot.scratch_bytes : slot.memory.units();
    slot.memory.shrink(unneeded);
    stats_.bytes -= unneeded;
    // An object whose readers have given up cannot be evicted for a while. It stays in its
    // account's share meanwhile, or reads that are canceled at once could occupy the whole cache.
    // The list and the completion hold one ticket each.
    const bool is_awaited = by_hash_.at(slot.name.sha256())->use_count() > 2;
    if (!loaded || !slot.demanded || is_awaited) slot.download = {};
    slot.touched = now;
    slot.loaded = std::move(loaded);
    wakes.swap(slot.wakes);
  }
  if (!warning.empty()) env.report(Severity::kWarn, std::move(warning));
  for (const Wake& wake : wakes) (*wake)();
}

Result<TierObjectPtr> TierCache::take(const Ticket& ticket, MonotonicTime now) {
  const MutexLock lock(mutex_);
  const auto& loaded = ticket->loaded;
  if (!loaded) return nullptr;
  if (!*loaded) return std::unexpected(loaded->error());
  if (std::exchange(ticket->used, true)) ++stats_.hits;
  ticket->download = {};
  ticket->touched = now;
  slots_.splice(slots_.end(), slots_, by_hash_.at(ticket->name.sha256()));
  return TierObjectPtr(ticket, &**loaded);
}

TierObjectPtr TierCache::find(const TierObjectRef& object, MonotonicTime now) {
  Ticket ticket;
  {
    const MutexLock lock(mutex_);
    const auto cached = by_hash_.find(stored_name(object).sha256());
    if (cached == by_hash_.end()) return nullptr;
    ticket = *cached->second;
  }
  return take(ticket, now).value_or(nullptr);
}

void TierCache::expire(MonotonicTime now) {
  const MutexLock lock(mutex_);
  for (auto at = slots_.begin(); at != slots_.end();) {
    Slot& slot = **at;
    if (slot.loaded && now >= slot.touched + kGrace) slot.download = {};
    const bool expired = at->use_count() == 1 && slot.loaded &&
                         now >= slot.touched + (*slot.loaded ? kExpiry : kGrace);
    at = expired ? erase(at) : std::next(at);
  }
}

TierCache::Position TierCache::erase(Position position) {
  stats_.bytes -= (*position)->memory.units();
  by_hash_.erase((*position)->name.sha256());
  return slots_.erase(position);
}

TierCache::Stats TierCache::stats() const {
  const MutexLock lock(mutex_);
  return stats_;
}

}  // namespace lignum::server
