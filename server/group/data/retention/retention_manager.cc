#include "server/group/data/retention/retention_manager.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/router.h"
#include "server/group/size_retention_state.h"
#include "server/group/trim_cause.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/replica.h"
#include "server/state/meta/compaction_config.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/record_age_tracker.h"
#include "server/state/shard/retention.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/log/footer_set.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

// The interval between notes is at most the shortest retention time divided by this.
constexpr std::int64_t kNotesPerAge = 64;

// `limit` is in milliseconds for kAge, and in bytes for kSize.
TrimCause retention_cause(TrimCause::Kind kind, std::int64_t limit) {
  return {.kind = kind,
          .evidence = kind == TrimCause::Kind::kAge
                          ? fmt::format("retention time exceeded ({})",
                                        human_duration(std::chrono::milliseconds(limit)))
                          : fmt::format("stream size limit exceeded ({})",
                                        human_bytes(static_cast<std::uint64_t>(limit)))};
}

// Returns the shortest age that a setting of the shard refers to. `stream` may be null.
std::int64_t shortest_age_ms(const Shard& shard, const net::StreamRoute* stream) {
  std::int64_t ms = shard.retention_ms >= 0 ? shard.retention_ms : INT64_MAX;
  if (stream == nullptr) return ms;
  if (stream->evict_after_ms > 0) ms = std::min(ms, stream->evict_after_ms);
  if (const auto local = stream->local_retention_ms.value_or(-1); local >= 0)
    ms = std::min(ms, local);
  const auto config = compaction_config(*stream);
  return config ? std::min(ms, config->shortest_ms()) : ms;
}

}  // namespace

AgeTracker::AgeTracker(Replica& replica, const ShardState& state,
                       CopyableFunction<bool(Payload)> propose)
    : replica_(replica), state_(state), propose_(std::move(propose)) {}

void AgeTracker::on_admitting(const Now& now) {
  led_from_ = replica_.last_append_time();
  note_gap(now);
}

void AgeTracker::on_tick(const Now& now, std::int64_t shortest_ms) {
  ConfirmedClock& clock = replica_.confirmed_clock();
  // Followers do this too. Any of them may lead next, and the length of an outage is proven only by
  // the wall clocks of a majority.
  if (const auto newest = state_.ages().newest()) clock.at_least(newest->confirmed, now);
  clock.check_wall_clock(now);
  if (!replica_.admitting()) return;
  note_gap(now);
  // The gap must be in the state before any further note. A note ahead of it would age by the
  // length of the outage, although its records may have been appended afterward.
  if (!clock.unbroken()) return;
  note_age(now, shortest_ms);
  compare_with_wall(now);
}

void AgeTracker::note_gap(const Now& now) {
  ConfirmedClock& clock = replica_.confirmed_clock();
  if (clock.unbroken()) return;
  const auto newest = state_.ages().newest();
  if (newest) clock.at_least(newest->confirmed, now);
  // A proposal can be lost, so the count is unbroken only once the applied state shows a gap. Until
  // then each tick proposes it again, which is harmless because the first gap stays in place.
  if (!state_.newest_batch() || state_.ages().has_gap()) return clock.set_unbroken();
  propose_(encode_note_gap({.append_time = led_from_, .confirmed = clock.at(now)}));
}

void AgeTracker::note_age(const Now& now, std::int64_t shortest_ms) {
  const auto append_time = state_.newest_batch();
  if (!append_time) return;
  const ConfirmedClock& clock = replica_.confirmed_clock();
  const RecordAgeTracker& ages = state_.ages();
  const WallTime confirmed = clock.at(now);
  const Duration ahead = now.wall - confirmed;
  const Duration note_interval = std::clamp(shortest_ms / kNotesPerAge, to_millis(kNoteIntervalMin),
                                            to_millis(kNoteIntervalMax)) *
                                 kMillisecond;
  const auto newest = ages.newest();
  const bool due = !newest || (newest->append_time < *append_time &&
                               confirmed - newest->confirmed >= note_interval);
  // Record a forward step of the wall clock, so that it is not mistaken for downtime after a
  // restart.
  const auto recorded_ahead = ages.wall_ahead();
  const bool stepped_forward =
      recorded_ahead && !ages.has_gap() && ahead > *recorded_ahead + clock.tolerance();
  if (due || stepped_forward)
    propose_(encode_note_age({.append_time = *append_time, .confirmed = confirmed}, ahead));
}

void AgeTracker::compare_with_wall(const Now& now) {
  if (!state_.newest_batch()) return;
  const ConfirmedClock& clock = replica_.confirmed_clock();
  const auto agreed = replica_.agreed_wall_ahead(now);
  if (!agreed) return;
  if (state_.ages().has_gap()) {
    propose_(encode_close_gap(*agreed));
    return;
  }
  // If the local clock is further ahead, note_age() has already recorded that.
  const Duration ahead = std::max(*agreed, now.wall - clock.at(now));
  const auto recorded_ahead = state_.ages().wall_ahead();
  if (!recorded_ahead || std::chrono::abs(ahead - *recorded_ahead) > clock.tolerance()) {
    propose_(encode_close_gap(ahead));
  }
}

std::optional<WallTime> AgeTracker::appended_before(std::int64_t age_ms, const Now& now) const {
  // An overflow below could turn a very long retention into a time in the future, by which every
  // record has expired.
  if (age_ms > to_millis(Duration::max()) / 2) return std::nullopt;
  return state_.ages().appended_by(replica_.confirmed_clock().at(now) - age_ms * kMillisecond);
}

Duration AgeTracker::publication_age(const Now& now) const {
  const WallTime published = state_.tier().version();
  const WallTime confirmed = replica_.confirmed_clock().at(now);
  // Confirmed time misses downtime, and append times may be ahead of the wall clock for years.
  return std::max({Duration::zero(), now.wall - published,
                   confirmed - state_.ages().noted_at(published).value_or(confirmed)});
}

storage::Lookup<std::optional<OffloadPoint>> find_offload(const ShardView& shard, WallTime until,
                                                          const ShardState& state,
                                                          storage::FooterSet& footers) {
  const ShardKey key = shard.key();
  Offset end = state.offloadable_until(key);
  if (end == shard.layout().log_start() || until <= shard.state().last_offloaded)
    return std::nullopt;
  // This needs no log, so it also makes the records readable that a survivor of a lost quorum
  // lacks.
  const TierRange& newest = state.tier().ranges(key, Offset(end.value() - 1)).front();
  if (const auto last = last_append_of(*shard_in(*newest.sublist, key));
      last && *last <= until && newest.end == end) {
    return OffloadPoint{.log_start = end, .last_offloaded = *last};
  }
  TRY_ASSIGN(younger, shard.first_after(until, footers));
  end = std::min(end, younger);
  if (end <= shard.layout().log_start()) return std::nullopt;
  TRY_ASSIGN(last, shard.append_time_at(Offset(end.value() - 1), footers));
  if (!last) return std::nullopt;
  return OffloadPoint{.log_start = end, .last_offloaded = *last};
}

RetentionManager::RetentionManager(Replica& replica, Env& env, const ShardState& state,
                                   const Router& router, SizeRetentionState& sizes,
                                   const CopyableFunction<bool(Payload)>& propose,
                                   CopyableFunction<bool(ShardKey)> is_oldest,
                                   CopyableFunction<void(Task)> when_current, Trimmer& trimmer,
                                   ShardStore& store)
    : replica_(replica),
      env_(env),
      state_(state),
      router_(router),
      sizes_(sizes),
      is_oldest_(std::move(is_oldest)),
      when_current_(std::move(when_current)),
      trimmer_(trimmer),
      store_(store),
      ages_(replica, state, propose) {}

MonotonicTime RetentionManager::on_timer(const Now& now) {
  if (next_tick_ <= now.monotonic) {
    next_tick_ = now.monotonic + kTick;
    ages_.on_tick(now, shortest_ms_);
    // Offloading can relieve a full disk only after a publication, which may be too large for the
    // reserve. Followers must store that entry too, so this is not limited to the leader.
    if (state_.tier().version() != WallTime()) replica_.allow_large_commands();
    if (!checking_) check_shards();
    trimmer_.on_tick(now);
  }
  return next_tick_;
}

void RetentionManager::check_shards() {
  const auto& shards = state_.shards();
  auto next = last_checked_ ? shards.upper_bound(*last_checked_) : shards.begin();
  const std::size_t count = std::min(shards.size(), kShardsPerTickMax);
  const auto table = router_.table();
  std::vector<ShardKey> limited;
  for (std::size_t i = 0; i < count; ++i) {
    if (next == shards.end()) next = shards.begin();
    if (next == shards.begin()) shortest_ms_ = std::exchange(shortest_so_far_ms_, kForever);
    const auto& [key, shard] = *next;
    ++next;
    last_checked_ = key;
    const net::StreamRoute* const stream = table ? table->find(key.stream) : nullptr;
    shortest_so_far_ms_ = std::min(shortest_so_far_ms_, shortest_age_ms(shard, stream));
    const bool tiered = stream != nullptr && is_tiered(*stream);
    if (tiered) replica_.allow_large_commands();
    if (tiered || shard.retention_ms >= 0 || shard.retention_bytes >= 0) limited.push_back(key);
  }
  if (!limited.empty()) find_trims(std::move(limited));
}

void RetentionManager::find_trims(std::vector<ShardKey> keys) {
  CHECK(!checking_);
  checking_ = true;
  const auto due = std::make_shared<Due>();
  const std::size_t count = keys.size();
  auto check = [this, due, keys = std::move(keys)](
                   std::size_t index, storage::FooterSet& footers) -> storage::Lookup<void> {
    const auto shard = store_.open(keys[index]);
    if (!shard) {
      sizes_.forget(keys[index]);
      return {};
    }
    TRY_ASSIGN(trim, check_shard(*shard, footers));
    TRY_ASSIGN(offload, check_offload(*shard, footers));
    if (trim) due->trims.push_back(*trim);
    if (offload) due->offloads.push_back(*offload);
    return {};
  };
  // After an error, the remaining shards wait for their next turn.
  auto confirm = [this, due](const Result<void>& /*outcome*/) {
    checking_ = false;
    if (due->empty() || !replica_.admitting()) return;
    if (++unconfirmed_ticks_ % (kMinute / kTick) == 0) trimmer_.warn_retention_paused();
    // A longer retention is acknowledged before the leaders on other nodes have copied it to their
    // shards. The confirmation follows the decision, so it sees every change that preceded it
    // (invariant E9).
    when_current_(lifetime_.guard([this, due] { trim_confirmed(*due); }));
  };
  store_.footer_loader().for_each(count, std::move(check), lifetime_.guard(std::move(confirm)));
}

storage::Lookup<std::optional<RetentionManager::DueTrim>> RetentionManager::check_shard(
    const ShardView& view, storage::FooterSet& footers) {
  const Shard& shard = view.state();
  if (shard.compaction) return std::nullopt;
  const Now now = env_.now();
  TRY_ASSIGN(fitting, size_limit_start(view, now, footers));
  // The size was reported first, because a section counts toward its stream's limit even if it
  // cannot be trimmed yet. Trimming any but the oldest would leave a hole (invariant H4).
  if (shard.start == shard.next || !replica_.admitting() || !is_oldest_(view.key()))
    return std::nullopt;
  const RetentionView lookups{
      .appended_before = [this, &now](std::int64_t ms) { return ages_.appended_before(ms, now); },
      .first_after = [&](WallTime time) { return view.first_after(time, footers); }};
  TRY_ASSIGN(young, age_limit_start(shard, lookups));
  const auto start = retention_start(shard, young, fitting);
  if (!start) return std::nullopt;
  const bool for_age = young == *start;
  TRY_ASSIGN(last_trimmed, view.append_time_at(Offset(start->value() - 1), footers));
  return DueTrim{.key = view.key(),
                 .start = *start,
                 .kind = for_age ? TrimCause::Kind::kAge : TrimCause::Kind::kSize,
                 .limit = for_age ? shard.retention_ms : shard.retention_bytes,
                 .last_trimmed = last_trimmed};
}

std::int64_t RetentionManager::local_retention_ms(StreamId stream) const {
  const auto table = router_.table();
  const net::StreamRoute* const route = table ? table->find(stream) : nullptr;
  return route == nullptr ? -1 : route->local_retention_ms.value_or(-1);
}

storage::Lookup<std::optional<RetentionManager::DueOffload>> RetentionManager::check_offload(
    const ShardView& shard, storage::FooterSet& footers) const {
  const WallTime published = state_.tier().version();
  if (published == WallTime() || !replica_.admitting()) return std::nullopt;
  const Now now = env_.now();
  const Duration publication_age = ages_.publication_age(now);
  const std::int64_t age_ms = local_retention_ms(shard.key().stream);
  const auto old_until = age_ms < 0 ? std::nullopt : ages_.appended_before(age_ms, now);
  if (!old_until) return std::nullopt;
  // The records must also have had that age at the last publication. Otherwise more and more of
  // them would become unreadable during an outage of the store. Either clock can show that: append
  // times almost stand still after a wall clock was ahead.
  const WallTime old_until_at_publication = std::max(
      published - age_ms * kMillisecond,
      ages_.appended_before(age_ms + to_millis(publication_age), now).value_or(WallTime::min()));
  const WallTime until = std::min(*old_until, old_until_at_publication);
  TRY_ASSIGN(point, find_offload(shard, until, state_, footers));
  if (!point) return std::nullopt;
  return DueOffload{.key = shard.key(), .point = *point, .local_retention_ms = age_ms};
}

void RetentionManager::offload_confirmed(const std::vector<DueOffload>& due) {
  for (const DueOffload& offload : due) {
    // Offloaded records never return to the disks. As with a trim, a decision is therefore dropped
    // if the confirmed metadata no longer has the setting on which it was based.
    if (local_retention_ms(offload.key.stream) != offload.local_retention_ms) continue;
    const auto id = trimmer_.offload(offload.key, offload.point);
    if (!id) return;
    last_trim_ = *id;
  }
}

void RetentionManager::trim_confirmed(const Due& due) {
  // The replica may have been retired meanwhile, and its state freed.
  if (!replica_.admitting()) return;
  unconfirmed_ticks_ = 0;
  const LogId applied = replica_.applied();
  // After a stall, several confirmations arrive at once, with nearly the same trims. Proposing them
  // all would use up the reserve with which a full disk accepts trims. The terms are compared
  // because a trim of an earlier term may never be applied.
  if (applied.term == last_trim_.term && applied.index < last_trim_.index) return;
  const auto table = router_.table();
  offload_confirmed(due.offloads);
  for (const DueTrim& trim : due.trims) {
    const net::StreamRoute* const stream = table->find(trim.key.stream);
    const Shard* const shard = state_.find(trim.key);
    if (stream == nullptr || shard == nullptr || shard->compaction || trim.start <= shard->start) {
      continue;
    }
    const std::int64_t limit =
        trim.kind == TrimCause::Kind::kAge ? stream->retention_ms : stream->retention_bytes;
    // The user has raised or removed the limit, so these records may have to stay. The reconciler
    // is about to give the shard the new setting, and retention resumes with that. A lowered limit
    // needs no such care, because it deletes at least the same records.
    if (limit < 0 || limit > trim.limit) continue;
    // The same holds for a limit per shard while shards are being added, because the stream's limit
    // counts them only once they exist.
    const bool will_rise =
        !stream->planned_shards.empty() && stream->config.contains(kRetentionBytes);
    if (trim.kind == TrimCause::Kind::kSize && will_rise) continue;
    // A trim that cannot be proposed now is found again by a later tick.
    const auto id =
        trimmer_.trim(trim.key, trim.start, retention_cause(trim.kind, limit), trim.last_trimmed);
    if (!id) return;
    last_trim_ = *id;
  }
}

storage::Lookup<Offset> RetentionManager::size_limit_start(const ShardView& shard, const Now& now,
                                                           storage::FooterSet& footers) {
  const ShardKey key = shard.key();
  if (shard.state().retention_bytes < 0 || !replica_.admitting()) {
    sizes_.forget(key);
    return shard.state().start;
  }
  const auto limit = static_cast<std::uint64_t>(shard.state().retention_bytes);
  // The limit applies to the whole stream, so the metadata leader chooses the cut. The shard is
  // measured as if it were already trimmed there, or the same excess would be deleted twice.
  const WallTime cut = sizes_.cut(key, limit);
  TRY_ASSIGN(rest, shard.measure_after(cut, sizes_.retained(key, limit), footers));
  sizes_.report({.key = key, .cut = cut, .size = std::move(rest.size)}, limit, now.monotonic);
  return rest.start;
}

}  // namespace lignum::server
