#include "server/group/data/read/tier_reader.h"

#include <algorithm>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include <fmt/format.h>
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/tier_store.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/segment_index.h"
#include "storage/log/segment.h"  // IWYU pragma: keep

namespace lignum::server {

namespace {

// The end of a download wakes its waiters. Free space, deadlines and cancellation are polled.
constexpr Duration kTierPoll = 20 * kMillisecond;
// Other nodes recognize the error by this ending, so it must not change.
constexpr const char* kAcceptedLossEnding = "were lost in the backup location";

std::unexpected<Refusal> not_in_tier() {
  return std::unexpected(
      tier_unavailable("the objects do not match their lists; run 'logctl backups verify'"));
}

// The store's own message can name a role, an account or an internal address, so only the node's
// log gets it (TierCache::complete()).
Refusal failed_download(const Error& error) {
  const bool is_bad = error.code() == Errc::kCorrupt;
  Refusal failed =
      tier_unavailable(is_bad ? "an object is missing or corrupt, or needs another backup key; run "
                                "'logctl backups verify'"
                              : "the download failed; the nodes' logs have the reason");
  failed.bad_object = is_bad;
  return failed;
}

// `next` is the object that follows the sublist.
std::expected<TierReader::Bundle, Refusal> bundle_in(const TierObject& sublist,
                                                     const TierTarget& target,
                                                     std::optional<TierObjectRef> next) {
  TierReader::Bundle found{.next = std::move(next)};
  for (const BundleRecordPtr& record : sublist.bundles) {
    const schema::BundleShard* const part = shard_in(*record, target.shard);
    if (part == nullptr) continue;
    if (found.part != nullptr) {
      const WallTime last =
          last_append_of(*found.part).value_or(wall_time(found.record->until_us()));
      if (Offset(found.part->end()) > target.from && last >= target.at) {
        found.next = {.kind = TierObjectKind::kBundle, .record = record};
        break;
      }
      found.before =
          found.part->end() == part->first() ? last_append_of(*found.part) : std::nullopt;
    }
    found.record = record;
    found.part = part;
  }
  if (found.part == nullptr || Offset(found.part->end()) <= target.from) return not_in_tier();
  return found;
}

std::expected<TierReader::Position, Refusal> position_in(const storage::SegmentIndex& index,
                                                         const TierReader::Bundle& bundle,
                                                         const TierTarget& target) {
  const auto* const batches = index.find(target.shard);
  if (batches == nullptr) return not_in_tier();
  const Offset first(bundle.part->first());
  const Offset from = std::max(target.from, first);
  const auto at = std::ranges::partition_point(*batches, [&](const storage::ShardEntry& batch) {
    return batch.base + batch.count <= from || batch.append_time < target.at;
  });
  // The list had only an upper bound for the time of the last batch.
  if (at == batches->end()) return TierReader::Position{.offset = Offset(bundle.part->end())};
  if (from < at->base && at->base == first + bundle.part->lost()) {
    return TierReader::Position{.offset = from};
  }
  TierReader::Position found{.offset = std::max(from, at->base), .time = at->append_time};
  if (found.offset > at->base) {
    found.before = at->append_time;
  } else if (at->base == first) {
    found.before = bundle.before;
  } else if (at->base > first + bundle.part->lost() && at != batches->begin()) {
    found.before = std::prev(at)->append_time;
  }
  return found;
}

}  // namespace

const schema::BundleShard* shard_in(const schema::BundleRecord& record, ShardKey key) {
  const auto key_in = shard_key_of<schema::BundleShard>;
  const auto found = std::ranges::lower_bound(record.shards(), key, {}, key_in);
  return found != record.shards().end() && key_in(*found) == key ? &*found : nullptr;
}

std::optional<WallTime> last_append_of(const schema::BundleShard& part) {
  if (part.last_append_us() == 0) return std::nullopt;
  return wall_time(part.last_append_us());
}

Refusal tier_unavailable(const std::string& reason) {
  return {.error = Error(Errc::kUnavailable,
                         "cannot read offloaded records from the backup location: " + reason)};
}

Refusal accepted_loss(Offset from, Offset to) {
  return {.error = Error(Errc::kCorrupt, fmt::format("offsets {} to {} {}", from.value(),
                                                     to.value() - 1, kAcceptedLossEnding)),
          .readable_from = to};
}

bool is_accepted_loss(const Error& error) {
  return error.code() == Errc::kCorrupt && error.message().ends_with(kAcceptedLossEnding);
}

TierReader::TierReader(Deps deps) : deps_(std::move(deps)) {
  wake_ = std::make_shared<CopyableFunction<void()>>(
      [&env = deps_.env, resume = lifetime_.guard([this] { serve_all(); })] { env.post(resume); });
}

void TierReader::load(TierObjectRef object, TierWait wait, Reply<TierObjectPtr> reply) {
  wait.deadline = std::min(wait.deadline, deps_.env.now().monotonic + kWaitMax);
  serve({.object = std::move(object), .wait = std::move(wait), .reply = std::move(reply)});
}

void TierReader::serve(Waiter waiter) {
  auto& [object, wait, reply, ticket] = waiter;
  if (stopped_) return reply(refuse(Errc::kShuttingDown, "the replica has stopped; retry"));
  if (wait.abandoned && *wait.abandoned) {
    return reply(refuse(Errc::kCancelled, "the client has canceled the read or disconnected"));
  }
  TierCache* const cache = deps_.cache();
  if (cache == nullptr) {
    return reply(std::unexpected(tier_unavailable("backup.url is not set on this node")));
  }
  // Another node may have more memory, so the client may retry.
  if (const auto fits = cache->check_size(deps_.env, object); !fits) {
    return reply(std::unexpected(tier_unavailable(fits.error().message())));
  }
  const MonotonicTime now = deps_.env.now().monotonic;
  if (!ticket) ticket = cache->request(deps_.env, deps_.group, object, wait.account, wake_);
  Result<TierObjectPtr> loaded = ticket ? cache->take(ticket, now) : nullptr;
  if (!loaded || *loaded) {
    ticket.reset();
    if (loaded) return reply(*std::move(loaded));
    Refusal failed = failed_download(loaded.error());
    if (object.kind != TierObjectKind::kSidecar || !failed.bad_object) {
      return reply(std::unexpected(std::move(failed)));
    }
    object.kind = TierObjectKind::kBundle;
    return serve(std::move(waiter));
  }
  if (now >= wait.deadline) {
    Refusal late = tier_unavailable(
        ticket ? "it is slow or unreachable; retry"
               : "it is slow, or other reads occupy the cache; retry, or raise limits.memory");
    if (!ticket && cache->is_over_quota(wait.account, now)) {
      late = tier_unavailable(
          "this user's downloads exceed its --read-rate or --search-cpu on this node; retry later");
    }
    late.awaits_store = true;
    return reply(std::unexpected(std::move(late)));
  }
  waiters_.push_back(std::move(waiter));
  deps_.wake_by(now + kTierPoll);
}

void TierReader::serve_all() {
  for (Waiter& waiter : std::exchange(waiters_, {})) serve(std::move(waiter));
}

CopyableFunction<TierObjectPtr(const TierObjectRef&)> TierReader::cache_lookup() const {
  TierCache* const cache = deps_.cache();
  return [kept = cache == nullptr ? nullptr : cache->shared_from_this(),
          now = deps_.env.now().monotonic](const TierObjectRef& object) {
    return kept ? kept->find(object, now) : nullptr;
  };
}

void TierReader::prefetch(const TierObjectRef& object, const std::string& account) const {
  TierCache* const cache = deps_.cache();
  if (cache == nullptr || stopped_ || !object.record->has_object()) return;
  cache->request(deps_.env, deps_.group, object, account, nullptr);
}

void TierReader::find_bundle(const TierTarget& target, const TierWait& wait, Reply<Bundle> reply) {
  const std::span<const TierRange> ranges = deps_.table.ranges(target.shard, target.from);
  const auto range = std::ranges::lower_bound(ranges, target.at, {}, &TierRange::last_append);
  if (range == ranges.end() || ranges.front().first > target.from) return reply(not_in_tier());
  std::optional<TierObjectRef> next;
  if (std::next(range) != ranges.end()) next = TierObjectRef{.record = std::next(range)->sublist};
  load(
      {.record = range->sublist}, wait,
      [target, next, reply = std::move(reply)](std::expected<TierObjectPtr, Refusal> list) mutable {
        if (!list) return reply(std::unexpected(list.error()));
        auto bundle = bundle_in(**list, target, std::move(next));
        // The bundle may need the sublist's place in the cache.
        list->reset();
        reply(std::move(bundle));
      });
}

void TierReader::find_record(const TierTarget& target, TierObjectKind source, const TierWait& wait,
                             Reply<Position> reply) {
  auto search = [this, target, source, wait,
                 reply = std::move(reply)](const std::expected<Bundle, Refusal>& bundle) mutable {
    if (!bundle) return reply(std::unexpected(bundle.error()));
    const schema::BundleShard& part = *bundle->part;
    // A reader that has finished a bundle must not need it again to prove its position.
    if (const auto last = last_append_of(part); last && target.from.next() == Offset(part.end())) {
      return reply(Position{.offset = target.from, .time = last});
    }
    if (part.first() + part.lost() >= part.end()) {
      return reply(Position{.offset = std::max(target.from, Offset(part.first()))});
    }
    load({.kind = source, .record = bundle->record}, wait,
         [target, found = *bundle,
          reply = std::move(reply)](std::expected<TierObjectPtr, Refusal> object) mutable {
           if (!object) return reply(std::unexpected(object.error()));
           auto position = position_in(*(*object)->segment->resident_index(), found, target);
           object->reset();
           reply(std::move(position));
         });
  };
  find_bundle(target, wait, std::move(search));
}

std::optional<MonotonicTime> TierReader::on_timer(MonotonicTime now) {
  if (now >= next_expiry_) {
    next_expiry_ = now + kSecond;
    if (TierCache* const cache = deps_.cache()) cache->expire(now);
  }
  if (now >= next_poll_) {
    next_poll_ = now + kTierPoll;
    serve_all();
  }
  return waiters_.empty() ? std::nullopt : std::optional(next_poll_);
}

void TierReader::stop() {
  stopped_ = true;
  serve_all();
}

}  // namespace lignum::server
