#include "server/group/data/retention/offload_lease.h"

#include <ranges>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/tier_table.h"

namespace lignum::server {

namespace {

// Its name is a hash, so neither another cluster's bucket nor an outdated copy of ours has it.
SublistPtr newest_intact_sublist(const TierTable& tier) {
  for (const SublistPtr& sublist : std::views::reverse(tier.sublists())) {
    if (sublist->has_object() && !sublist->damaged()) return sublist;
  }
  return nullptr;
}

}  // namespace

bool OffloadLease::acquire() {
  const MonotonicTime now = env_.now().monotonic;
  // The store may have recovered while nobody asked.
  if (now > std::exchange(asked_at_, now) + kTerm) failing_since_.reset();
  SublistPtr sublist = newest_intact_sublist(tier_);
  if (sublist == nullptr) {
    failing_since_.reset();
    return false;
  }
  TierCache* const cache = resources_.tier_cache.get();
  if (cache != nullptr && now >= next_check_) check(std::move(sublist), now);
  if (now < held_until_) return true;
  if (!failing_since_) failing_since_ = now;
  if (cache != nullptr && now >= *failing_since_ + kPatience)
    cache->note_refusal(env_, error_.empty() ? "the store is too slow or does not answer" : error_);
  return false;
}

void OffloadLease::check(SublistPtr sublist, MonotonicTime now) {
  next_check_ = MonotonicTime::max();
  auto done = [this, began = now](const Result<void>& safe) {
    const MonotonicTime ended = env_.now().monotonic;
    error_ = safe ? "" : safe.error().message();
    held_until_ = safe ? began + kTerm : MonotonicTime();
    next_check_ = safe ? began + kTerm / 2 : ended + kRetry;
    if (ended < held_until_) failing_since_.reset();
  };
  resources_.tier_cache->check(env_, group_, std::move(sublist), lifetime_.guard(done));
}

}  // namespace lignum::server
