#include "server/group/data/read/shard_store.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/read/compacted_log_reader.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/group/tier_usage.h"
#include "server/replica/replica.h"
#include "server/state/shard/retention.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

namespace {

// Divides the offsets `range` of a shard for concurrent searches. Splits only between segments, so
// that no two searches examine the same search index.
std::vector<SearchSplit> search_splits(const storage::LogReader& log, ShardKey shard,
                                       const OffsetRange& range) {
  // A smaller range would not repay its request.
  constexpr std::uint64_t kRangeBytesMin = std::uint64_t{4} << 20;
  constexpr std::uint64_t kSplitsMax = 256;
  const std::uint64_t bytes_min = buggify(Buggify::kServerShortRead) ? 0 : kRangeBytesMin;
  std::vector<SearchSplit> splits;
  for (const storage::SegmentEnd& split : log.split_shard(shard, range, bytes_min, kSplitsMax))
    splits.push_back({.offset = split.end, .after = split.last_append});
  return splits;
}

}  // namespace

ShardBounds bounds_of(const Shard& shard) {
  ShardBounds bounds{.start = shard.start,
                     .next = shard.next,
                     .successor = shard.successor,
                     .stream_shards = static_cast<std::uint32_t>(shard.announced.groups.size()),
                     .event_time_lead = shard.event_time_lead,
                     .erased = shard.erased,
                     .layout = shard.layout()};
  if (shard.last_append != WallTime()) bounds.last_append = shard.last_append;
  if (shard.compaction) bounds.compacted = shard.compaction->current;
  if (shard.before_first != WallTime() && shard.start == shard.first) {
    bounds.before_start = shard.before_first;
  }
  bounds.last_trimmed = bounds.before_start.value_or(shard.last_trimmed);
  return bounds;
}

// ---------------------------------------------------------------- lookups in one shard

storage::Lookup<Offset> ShardView::first_after(WallTime time, storage::FooterSet& footers) const {
  const Offset found = find_time(time + Duration(1), footers).value_or(shard_->next);
  // The log also has entries that are trimmed, and entries that are not applied yet.
  return footers.checked(std::clamp(found, shard_->start, shard_->next));
}

std::optional<Offset> ShardView::find_time(WallTime time, storage::FooterSet& footers) const {
  const auto ranges = store_->state().tier().ranges(key_, shard_->start);
  if (ranges.empty()) return store_->deps_.replica.log().find_time(key_, time, footers);
  // The survivor of a lost quorum may have freed records without learning that they were offloaded.
  // Unlike the log, find_time_in_log() does not take those for old.
  if (layout().source_of(time) != ShardSource::kTier) return find_time_in_log(time, footers);
  store_->refresh(*this, time);
  const auto recent = std::ranges::lower_bound(ranges, time, {}, &TierRange::last_append);
  const Offset listed = recent == ranges.begin() ? shard_->start : std::prev(recent)->end;
  const ShardStore::TierLookup& lookup = store_->tier_lookups_.at(key_);
  return lookup.at <= time ? std::max(listed, lookup.found.offset) : listed;
}

std::optional<Offset> ShardView::find_time_in_log(WallTime time,
                                                  storage::FooterSet& footers) const {
  const Offset log_start = layout().log_start();
  const auto found = store_->deps_.replica.log().find_time(key_, time, footers);
  // Exclude records that are not applied yet or already trimmed.
  Offset first = std::max(found.value_or(shard_->next), log_start);
  // If the preceding record's time is unknown, it may match too. Err on the early side.
  if (found && first > log_start) {
    const auto before = time_at(Offset(first.value() - 1), footers);
    if (!before || *before >= time) first = log_start;
  }
  // The log lacks a record that the state lists (Replica::may_lack_trimmed_records()).
  if (!found && shard_->last_append >= time) first = log_start;
  return first < shard_->next ? std::optional(first) : std::nullopt;
}

storage::Lookup<std::optional<WallTime>> ShardView::append_time_at(
    Offset offset, storage::FooterSet& footers) const {
  return footers.checked(time_at(offset, footers));
}

std::optional<WallTime> ShardView::time_at(Offset offset, storage::FooterSet& footers) const {
  if (offset >= shard_->local_start) {
    return store_->deps_.replica.log().append_time_at(key_, offset, footers);
  }
  if (offset.next() == shard_->local_start) return shard_->last_offloaded;
  const auto ranges = store_->state().tier().ranges(key_, offset);
  if (!ranges.empty() && offset.next() == ranges.front().end) {
    return last_append_of(*shard_in(*ranges.front().sublist, key_));
  }
  const auto lookup = store_->tier_lookups_.find(key_);
  if (lookup == store_->tier_lookups_.end()) return std::nullopt;
  const TierReader::Position& found = lookup->second.found;
  if (offset == found.offset) return found.time;
  return offset.next() == found.offset ? found.before : std::nullopt;
}

storage::Lookup<bool> ShardView::continues(Offset from, WallTime after,
                                           storage::FooterSet& footers) const {
  const ShardBounds bounds = bounds_of(*shard_);
  if (from > bounds.next) return false;
  if (from == bounds.next) return bounds.last_append.value_or(after) == after;
  // Compaction may have removed the record, unless it is the last one of the range.
  if (const auto& range = bounds.compacted;
      range && range->below > bounds.start && from <= range->below) {
    return from < range->below || range->last_append == after;
  }
  // A trimmed record cannot be compared.
  if (from == bounds.start) return bounds.before_start.value_or(after) == after;
  TRY_ASSIGN(time, append_time_at(Offset(from.value() - 1), footers));
  return time.value_or(after) == after;
}

storage::Lookup<ShardView::Remainder> ShardView::measure_after(WallTime cut, std::uint64_t retained,
                                                               storage::FooterSet& footers) const {
  const storage::LogReader& log = store_->deps_.replica.log();
  const TierTable& tier = store_->state().tier();
  const Offset offloaded = offloaded_after(cut, *shard_, tier.ranges(key_, shard_->start));
  // The first local record that remains.
  Offset start = layout().log_start();
  const bool keeps_offloaded = offloaded < start;
  if (cut != WallTime() && !keeps_offloaded) {
    TRY_ASSIGN(after_cut, first_after(cut, footers));
    start = std::max(start, after_cut);
  }
  // If a footer is unreadable or does not fit into the set, `start` may be too low. The records up
  // to the cut would then count again, and the stream would lose others in their place.
  const bool past_cut = cut == WallTime() || start == shard_->next || time_at(start, footers) > cut;
  const storage::ShardBytes trimmed_bytes = log.shard_bytes_below(key_, start, footers);
  const SizeView view{.start = start,
                      .next = shard_->next,
                      .bytes_below = [&](Offset offset) -> std::optional<std::uint64_t> {
                        const auto below = log.shard_bytes_below(key_, offset, footers);
                        if (!past_cut || !below.exact || !trimmed_bytes.exact) return std::nullopt;
                        return below.bytes - std::min(below.bytes, trimmed_bytes.bytes);
                      },
                      .time_at = [&](Offset offset) { return time_at(offset, footers); },
                      .middle_segment_end =
                          [&](Offset from, Offset to) {
                            return log.middle_segment_end(key_, {.from = from, .to = to});
                          }};
  if (!keeps_offloaded) {
    return footers.checked(Remainder{.start = start, .size = measure_shard(retained, view)});
  }
  return footers.checked(
      Remainder{.start = offloaded,
                .size = measure_with_tier(retained, view, *shard_, tier.ranges(key_, offloaded))});
}

// ---------------------------------------------------------------- which shards are served

ShardStore::ShardStore(Deps deps)
    : deps_(std::move(deps)),
      tier_({.group = deps_.replica.group(),
             .env = deps_.env,
             .table = deps_.state.tier(),
             .cache = [&resources = deps_.resources] { return resources.tier_cache.get(); },
             .wake_by = std::bind_front(&Replica::wake_by, &deps_.replica)}) {}

std::expected<ShardView, Refusal> ShardStore::open(ShardKey key) {
  // A read could return a deleted record in place of a new one, and the age of the deleted records
  // could expire the new ones.
  const storage::LogReader& log = deps_.replica.log();
  if (log.reuses_offsets(key) || log.reuses_offsets(net::compacted_log_of(key))) {
    return refuse(dropped_shard_error(key));
  }
  const Shard* const shard = deps_.state.find(key);
  if (shard == nullptr) return refuse(deps_.state.not_open(key));
  return ShardView(*this, key, *shard);
}

std::optional<ShardBounds> ShardStore::bounds(ShardKey key) {
  const auto shard = open(key);
  return shard ? std::optional(bounds_of(shard->state())) : std::nullopt;
}

std::expected<ShardStatusOutcome, Refusal> ShardStore::status(ShardKey key) {
  const ShardState& state = deps_.state;
  const auto view = open(key);
  if (!view) {
    const bool dropped = state.find(key) != nullptr || state.was_dropped(key) || stays_closed(key);
    if (!dropped) return std::unexpected(view.error());
    return refuse(Errc::kNotFound, dropped_shard_error(key).message());
  }
  const Shard& shard = view->state();
  const storage::LogReader& log = deps_.replica.log();
  ShardStatusOutcome status{.bounds = bounds_of(shard),
                            .bytes = local_bytes(key, shard),
                            .last_append = shard.last_append,
                            .chain = shard.chain,
                            .producers = static_cast<std::uint32_t>(shard.producers.size()),
                            .tier = tier_usage_of(key, state, log, deps_.router)};
  if (!shard.compaction) return status;
  status.dirty_bytes = log.estimate_bytes_below(key, shard.next);
  status.compaction_finished = shard.compaction->finished;
  if (const auto position = state.compaction_position(key); position && shard.compaction->next) {
    status.compacting = OffsetRange{.from = *position, .to = shard.compaction->next->below};
  }
  return status;
}

std::uint64_t ShardStore::local_bytes(ShardKey key, const Shard& shard) const {
  const std::uint64_t bytes = deps_.replica.log().estimate_bytes_below(key, shard.next);
  const ShardKey log_key = net::compacted_log_of(key);
  const Shard* const log = shard.compaction ? deps_.state.find(log_key) : nullptr;
  return bytes + (log == nullptr ? 0 : local_bytes(log_key, *log));
}

bool ShardStore::stays_closed(ShardKey key) const {
  // A follower can have batches of a section whose opening it has yet to apply.
  if (!deps_.replica.admitting() || deps_.state.find(key) != nullptr) return false;
  // A drop at feature level 1 leaves no trace but the records that have yet to be purged.
  return deps_.state.was_dropped(key) || has_batches_since(key, WallTime()) ||
         has_batches_since(net::compacted_log_of(key), WallTime());
}

bool ShardStore::has_batches_since(ShardKey key, WallTime time) const {
  // A missing footer can only make the offset too low, and the offset is not needed here.
  storage::FooterSet none;
  return deps_.replica.log().find_time(key, time, none).has_value();
}

void ShardStore::on_command(ShardKey key) {
  if (deps_.state.find(key) == nullptr) tier_lookups_.erase(key);
}

void ShardStore::stop() {
  stopped_ = true;
  tier_.stop();
}

// ---------------------------------------------------------------- requests for offsets

ShardStore::Attempt ShardStore::try_find(const OffsetsRequest& request,
                                         storage::FooterSet& footers) {
  const auto shard = open(request.shard);
  if (!shard) return shard.error();
  const Shard& state = shard->state();
  const Offset from = std::max(request.from.value_or(state.next), state.start);
  const ShardLayout layout = shard->layout();
  const ShardSource source = request.at ? layout.source_of(*request.at) : layout.source_of(from);
  if (source != ShardSource::kLog) return NeedsRead{.shard = *shard, .source = source};

  std::optional<Offset> offset = from < state.next ? std::optional(from) : std::nullopt;
  if (request.at) offset = shard->find_time_in_log(*request.at, footers);
  const auto time = footers.checked(offset ? shard->time_at(*offset, footers) : std::nullopt);
  if (!time) return time.error();
  OffsetsOutcome found = describe(*shard, request, request.at ? offset : offset.value_or(Offset()));
  found.offset = offset;
  found.offset_time = *time;
  // A follower can free records before it applies their trim or offload, and its lookup by time
  // then answers too early. The client may read from that offset on a replica that still has the
  // records, and would get older ones.
  const Replica& replica = deps_.replica;
  if (request.at && offset && *time < request.at && !replica.admitting() &&
      replica.may_lack_trimmed_records()) {
    return not_admitting(replica);
  }
  return found;
}

OffsetsOutcome ShardStore::describe(const ShardView& shard, const OffsetsRequest& request,
                                    std::optional<Offset> from) const {
  const storage::LogReader& log = deps_.replica.log();
  OffsetsOutcome outcome{.bounds = bounds_of(shard.state()), .offset = std::nullopt};
  outcome.closed_time = outcome.bounds.closed_time(deps_.replica.closed_time());
  if (request.with_bytes) {
    outcome.bytes = local_bytes(shard.key(), shard.state());
    outcome.tier = tier_usage_of(shard.key(), deps_.state, log, deps_.router);
  }
  if (request.with_splits && from) {
    // Offloaded records are not split: the ranges would evict each other's bundles from the cache.
    OffsetRange range = shard.layout().range_of(ShardSource::kLog);
    range.from = std::max(range.from, *from);
    outcome.splits = search_splits(log, shard.key(), range);
  }
  return outcome;
}

void ShardStore::find(const OffsetsRequest& request, Reply<OffsetsOutcome> reply,
                      storage::FooterSet footers) {
  Attempt attempt = try_find(request, footers);
  if (auto* const found = std::get_if<OffsetsOutcome>(&attempt)) return reply(std::move(*found));
  if (const auto* refusal = std::get_if<Refusal>(&attempt)) return reply(std::unexpected(*refusal));
  if (std::holds_alternative<storage::NeedsFooter>(attempt)) {
    return footer_loader_.retry(std::move(footers), std::move(reply),
                                std::bind_front(&ShardStore::find, this, request), request.account);
  }
  const auto& [shard, source] = std::get<NeedsRead>(attempt);
  const OffsetsOutcome outcome = describe(shard, request, Offset());
  auto finish = [result = outcome, reply = std::move(reply)](const auto& found) mutable {
    if (!found) return reply(std::unexpected(found.error()));
    if (found->offset < result.bounds.next) {
      result.offset = found->offset;
      result.offset_time = found->time;
    }
    std::erase_if(result.splits, [&](const SearchSplit& at) { return at.offset <= found->offset; });
    reply(std::move(result));
  };
  if (source == ShardSource::kTier)
    return find_offloaded(shard.state(), request, std::move(finish));
  find_compacted(deps_.read, request, outcome.bounds, std::move(finish));
}

void ShardStore::find_many(Many requests, WorkDone done) {
  const std::size_t count = requests.count;
  const std::string account = requests.account;
  auto step = [this, requests = std::move(requests)](
                  std::size_t index, storage::FooterSet& footers) -> storage::Lookup<void> {
    const std::optional<OffsetsRequest> request = requests.request(index);
    if (!request) return {};
    const Attempt attempt = try_find(*request, footers);
    if (const auto* missing = std::get_if<storage::NeedsFooter>(&attempt)) {
      return std::unexpected(*missing);
    }
    // Footers are charged to no account, so a request must not hold one while it awaits the next.
    footers = {};
    if (const auto* found = std::get_if<OffsetsOutcome>(&attempt)) requests.found(index, *found);
    return {};
  };
  footer_loader_.for_each(count, std::move(step), std::move(done), account);
}

// ---------------------------------------------------------------- offloaded records

void ShardStore::find_offloaded(const Shard& shard, const OffsetsRequest& request,
                                Reply<TierReader::Position> reply) {
  TierWait wait{.account = request.account};
  if (request.at) {
    return tier_.find_record({.shard = request.shard, .from = shard.start, .at = *request.at},
                             TierObjectKind::kSidecar, wait, std::move(reply));
  }
  // An outage stops these consumers, so their lag must stay visible. A scrape of the metrics allows
  // two seconds for it.
  constexpr Duration kLagWait = 500 * kMillisecond;
  wait.deadline = deps_.env.now().monotonic + kLagWait;
  const Offset from = std::max(request.from.value_or(Offset()), shard.start);
  const auto ranges = deps_.state.tier().ranges(request.shard, from);
  const WallTime latest =
      std::min(shard.last_offloaded, ranges.empty() ? WallTime::max() : ranges.front().last_append);
  tier_.find_record({.shard = request.shard, .from = from}, TierObjectKind::kSidecar, wait,
                    [from, latest, reply = std::move(reply)](const auto& found) mutable {
                      const WallTime time = found ? found->time.value_or(latest) : latest;
                      reply(TierReader::Position{.offset = from, .time = time});
                    });
}

void ShardStore::refresh(const ShardView& shard, WallTime time) {
  const ShardKey key = shard.key();
  const Offset start = shard.state().start;
  TierLookup& last = tier_lookups_[key];
  const bool is_exact =
      (last.at <= time || last.found.offset <= start) && time <= last.found.time.value_or(last.at);
  const Now now = deps_.env.now();
  const Duration spacing =
      std::clamp<Duration>((now.wall - time) / 100, kSecond, last.succeeded ? kHour : kMinute);
  if (is_exact || last.started > now.monotonic - spacing) return;
  last.started = now.monotonic;
  last.succeeded = false;
  tier_.find_record(
      {.shard = key, .from = start, .at = time}, TierObjectKind::kSidecar, {},
      [this, key, time,
       started = now.monotonic](const std::expected<TierReader::Position, Refusal>& found) {
        if (!found || !tier_lookups_.contains(key)) return;
        tier_lookups_[key] = {.at = time, .found = *found, .started = started, .succeeded = true};
      });
}

}  // namespace lignum::server
