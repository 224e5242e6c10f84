#include "server/group/data/shard_history.h"

#include <algorithm>
#include <expected>
#include <iterator>
#include <optional>
#include <utility>

#include "net/routing/shard_moves.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/tier_reader.h"
#include "server/group/requests.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

bool ShardHistory::is_ambiguous(ShardKey key) const {
  const storage::LogReader& log = log_();
  return log.reuses_offsets(key) || log.reuses_offsets(net::compacted_log_of(key));
}

std::optional<Offset> ShardHistory::find_time(ShardKey key, WallTime time,
                                              storage::FooterSet& footers) {
  const Shard* const shard = state_.find(key);
  // The age of the deleted records must not expire the new ones.
  if (shard != nullptr && is_ambiguous(key)) return shard->start;
  if (shard == nullptr || state_.tier().ranges(key, shard->start).empty())
    return log_().find_time(key, time, footers);
  // The survivor of a lost quorum may have freed records without learning that they were offloaded.
  // Unlike the log, find_local() does not take those for old.
  if (!shard->layout().uses(ShardSource::kTier) || time > shard->last_offloaded)
    return find_local(*shard, {.shard = key, .at = time}, footers);
  refresh(key, *shard, time);
  const auto ranges = state_.tier().ranges(key, shard->start);
  const auto recent = std::ranges::lower_bound(ranges, time, {}, &TierRange::last_append);
  const Offset listed = recent == ranges.begin() ? shard->start : std::prev(recent)->end;
  const Lookup& lookup = lookups_.at(key);
  return lookup.at <= time ? std::max(listed, lookup.found.offset) : listed;
}

void ShardHistory::refresh(ShardKey key, const Shard& shard, WallTime time) {
  Lookup& last = lookups_[key];
  const bool is_exact = (last.at <= time || last.found.offset <= shard.start) &&
                        time <= last.found.time.value_or(last.at);
  const Now now = env_.now();
  const Duration spacing =
      std::clamp<Duration>((now.wall - time) / 100, kSecond, last.succeeded ? kHour : kMinute);
  if (is_exact || last.started > now.monotonic - spacing) return;
  last.started = now.monotonic;
  last.succeeded = false;
  tier_.find_record(
      {.shard = key, .from = shard.start, .at = time}, TierObjectKind::kSidecar, {},
      [this, key, time,
       started = now.monotonic](const std::expected<TierReader::Position, Refusal>& found) {
        if (!found || !lookups_.contains(key)) return;
        lookups_[key] = {.at = time, .found = *found, .started = started, .succeeded = true};
      });
}

std::optional<WallTime> ShardHistory::append_time_at(ShardKey key, Offset offset,
                                                     storage::FooterSet& footers) const {
  const Shard* const shard = state_.find(key);
  if (shard == nullptr || offset >= shard->local_start) {
    return log_().append_time_at(key, offset, footers);
  }
  if (offset.next() == shard->local_start) return shard->last_offloaded;
  const auto ranges = state_.tier().ranges(key, offset);
  if (!ranges.empty() && offset.next() == ranges.front().end) {
    return last_append_of(*shard_in(*ranges.front().sublist, key));
  }
  const auto lookup = lookups_.find(key);
  if (lookup == lookups_.end()) return std::nullopt;
  const TierReader::Position& found = lookup->second.found;
  if (offset == found.offset) return found.time;
  return offset.next() == found.offset ? found.before : std::nullopt;
}

bool ShardHistory::finds_offloaded(const Shard& shard, const OffsetsRequest& request) {
  if (!shard.layout().uses(ShardSource::kTier)) return false;
  if (request.at) return *request.at <= shard.last_offloaded;
  return request.from && *request.from < shard.local_start;
}

void ShardHistory::find_offloaded(const Shard& shard, const OffsetsRequest& request,
                                  Reply<TierReader::Position> reply) const {
  TierWait wait{.account = request.account};
  if (request.at) {
    return tier_.find_record({.shard = request.shard, .from = shard.start, .at = *request.at},
                             TierObjectKind::kSidecar, wait, std::move(reply));
  }
  // An outage stops these consumers, so their lag must stay visible. A scrape of the metrics allows
  // two seconds for it.
  constexpr Duration kLagWait = 500 * kMillisecond;
  wait.deadline = env_.now().monotonic + kLagWait;
  const Offset from = std::max(request.from.value_or(Offset()), shard.start);
  const auto ranges = state_.tier().ranges(request.shard, from);
  const WallTime latest =
      std::min(shard.last_offloaded, ranges.empty() ? WallTime::max() : ranges.front().last_append);
  tier_.find_record({.shard = request.shard, .from = from}, TierObjectKind::kSidecar, wait,
                    [from, latest, reply = std::move(reply)](const auto& found) mutable {
                      const WallTime time = found ? found->time.value_or(latest) : latest;
                      reply(TierReader::Position{.offset = from, .time = time});
                    });
}

std::optional<Offset> ShardHistory::find_local(const Shard& shard, const OffsetsRequest& request,
                                               storage::FooterSet& footers) const {
  Offset first = std::max(request.from.value_or(shard.next), shard.start);
  if (request.at) {
    const Offset local_from = shard.layout().log_start();
    const auto found = log_().find_time(request.shard, *request.at, footers);
    // Exclude records that are not applied yet or already trimmed.
    first = std::max(found.value_or(shard.next), local_from);
    // If the preceding record's time is unknown, it may match too. Err on the early side.
    if (found && first > local_from) {
      const auto before = append_time_at(request.shard, Offset(first.value() - 1), footers);
      if (!before || *before >= *request.at) first = local_from;
    }
    // The log lacks a record that the state lists (Replica::may_lack_trimmed_records()).
    if (!found && shard.last_append >= *request.at) first = local_from;
  }
  return first < shard.next ? std::optional(first) : std::nullopt;
}

}  // namespace lignum::server
