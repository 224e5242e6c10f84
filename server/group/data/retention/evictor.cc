#include "server/group/data/retention/evictor.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/retention/retention_manager.h"
#include "server/group/disk_limit.h"
#include "server/group/router.h"
#include "server/group/trim_cause.h"
#include "server/replica/replica.h"
#include "server/state/meta/document_table.h"  // IWYU pragma: keep
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/feature_level.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_accounting.h"
#include "storage/text/cluster_settings.h"

namespace lignum::server {

namespace {

// No stream has this id. Its entry in `loosened_at_` applies to those that have none of their own.
constexpr StreamId kAllOtherStreams;
// Above this number of entries, that one replaces them all.
constexpr std::size_t kLoosenedStreamsMax = 1024;

// Returns the streams that a user can make the nodes write to without any write permission.
std::vector<StreamId> internal_streams_of(const net::RoutingTable* table) {
  std::vector<StreamId> streams;
  if (table == nullptr) return streams;
  for (const auto name : {kAuditStream, kAlertsStream}) {
    if (const net::StreamRoute* const stream = table->find(name)) streams.push_back(stream->id);
  }
  return streams;
}

// Returns the minimum age for an eviction; -1 for never. A user who deletes a stream gives up all
// its records, but a compacted stream cannot be trimmed.
std::int64_t eviction_age_ms(const net::StreamRoute* stream) {
  if (stream == nullptr) return -1;
  return stream->is_deleted() && !is_compacted(*stream) ? 0 : stream->evict_after_ms;
}

std::uint64_t accepted_limit(const Router& router) {
  const auto confirmed = disk_min_of(router.metadata().documents()->setting(kDiskMinSetting));
  return std::min(router.metadata().accepted_disk_limit(), confirmed.value_or(UINT64_MAX));
}

// Returns 0 while the replica knows of no leader.
Term led_term(const Replica& replica) {
  return replica.core().leader() ? replica.core().term() : Term();
}

}  // namespace

Evictor::Evictor(Deps deps) : deps_(std::move(deps)) {}

void Evictor::start() {
  // The log needs its policy before it preallocates a segment.
  if (deps_.limit.is_set()) report_usage({}, deps_.env.now().monotonic);
}

std::optional<MonotonicTime> Evictor::on_timer(const Now& now, bool starts_known) {
  note_loosened_policies();
  if (stopped_ || deps_.replica.halted() || (!deps_.limit.is_set() && !pass_)) return std::nullopt;
  if (now.monotonic < next_tick_) return next_tick_;
  next_tick_ = now.monotonic + kTick;
  if (deps_.limit.is_set()) watch_limit(now, starts_known);
  continue_pass(now.monotonic);
  return next_tick_;
}

bool Evictor::report_usage(const DiskLimit::Usage& usage, MonotonicTime now) {
  const storage::DiskLimitPolicy policy = deps_.limit.report_usage(
      deps_.replica.group(), usage, deps_.router.hosted_groups()->size(), now);
  deps_.replica.log_accounting().set_disk_limit_policy(policy);
  return policy.above_limit;
}

void Evictor::watch_limit(const Now& now, bool starts_known) {
  const Replica& replica = deps_.replica;
  // This is also tracked below the limit, because the node may exceed it during an election.
  if (replica.core().leader() || leader_seen_at_ == MonotonicTime())
    leader_seen_at_ = now.monotonic;
  const auto& error = replica.log_space().prepare_error();
  const DiskLimit::Usage usage{
      .bytes = replica.log_accounting().disk_bytes(),
      .overhead_bytes =
          replica.log_accounting().overhead_bytes(internal_streams_of(deps_.router.table().get())),
      .compressible_bytes = replica.log_accounting().compressible_bytes(replica.applied().index),
      .disk_full = error && error->code() == Errc::kNoSpace,
      .job_error = std::string(deps_.maintenance.last_error(now.monotonic))};
  const bool above_limit = report_usage(usage, now.monotonic);
  const bool lags = above_limit && (may_lag(now.monotonic) || !starts_known);
  if (!lags || !usage.disk_full || full_since_ == MonotonicTime()) full_since_ = now.monotonic;
  review_wanted_offload();
  if (!above_limit) {
    reset_forecast();
    wanted_offload_.reset();
  } else if (lags && !counts_despite_lag(now.monotonic, starts_known)) {
    // Until the log knows of past trims, it would count deleted records as live. The node
    // would then evict records of its other groups, on all their replicas, although they fit.
    reset_forecast();
    deps_.limit.report_lag(replica.group(), now.monotonic);
  } else {
    if (!forecast_steps_ && now.monotonic >= next_forecast_) {
      // A replica that lags cannot tell when nothing is left to offload.
      const bool offloads_first = !lags && !deps_.state.tier().sublists().empty();
      begin_forecast(now, lags,
                     {.remedy = offloads_first ? Remedy::kOffload : remedy_after_offloading(lags)});
    }
    request_space(now.monotonic);
    deps_.maintenance.hurry(snapshot_file_needed_, now.monotonic);
  }
  deps_.limit.log_changes(deps_.env);
}

// A leader tells a follower of no commit beyond the follower's own log, so this takes a ReadIndex.
bool Evictor::may_lag(MonotonicTime now) {
  constexpr Duration kLagMax = 10 * kSecond;
  constexpr Duration kValidity = 2 * kSecond;
  if (deps_.replica.admitting()) return false;
  // An election proves nothing, but a group that stays without a leader still takes its space.
  if (!deps_.replica.other_leader())
    return now >= current_until_ && now < leader_seen_at_ + kLagMax;
  if (now >= current_until_ - kValidity / 2 && !std::exchange(confirming_, true)) {
    deps_.replica.confirm_read(now + kLagMax,
                               lifetime_.guard([this, kValidity](const Result<void>& current) {
                                 confirming_ = false;
                                 if (current)
                                   current_until_ = deps_.env.now().monotonic + kValidity;
                               }));
  }
  return now >= current_until_;
}

// Without an eviction, a replica with a full disk may never catch up.
bool Evictor::counts_despite_lag(MonotonicTime now, bool starts_known) const {
  // The groups of a node learn their starts at different times, but must count together.
  constexpr Duration kStartsValidity = 2 * kMinute;
  constexpr Duration kStallMax = 30 * kSecond;
  const auto learned = deps_.replica.future_starts_time();
  if (learned && now < *learned + kStartsValidity) return true;
  // A new leader answers no ReadIndex while full disks keep it from committing an entry.
  const MonotonicTime answered = deps_.replica.read_index_time().value_or(full_since_);
  return starts_known && now >= std::max(full_since_, answered) + kStallMax;
}

// Deleted streams hold up the evictions of the whole node until they are empty. A replica that lags
// or has no leader could do that for long, so it counts on all evictions at once.
Remedy Evictor::remedy_after_offloading(bool lags) const {
  const auto table = deps_.router.table();
  const bool may_have_deleted = table != nullptr && table->deleted_id_sum() != 0;
  return may_have_deleted && !lags && deps_.replica.core().leader() ? Remedy::kDeletedStreams
                                                                    : Remedy::kEviction;
}

void Evictor::begin_forecast(const Now& now, bool lags, Means means) {
  if (means.remedy != Remedy::kOffload && means.offloading_works) wanted_offload_.reset();
  const auto table = deps_.router.table();
  if (table == nullptr) return;
  deps_.limit.set_accepted(accepted_limit(deps_.router));
  const bool offloads = means.offloading_works && means.remedy != Remedy::kDeletedStreams;
  forecast_steps_ =
      deps_.replica.log_accounting().forecast([&](ShardKey key) -> std::optional<WallTime> {
        if (uses_tier(*table, key))
          return offloads ? offloadable_until(*table, key, lags) : WallTime::min();
        const Remedy needed =
            table->is_deleted(key.stream) ? Remedy::kDeletedStreams : Remedy::kEviction;
        return means.remedy < needed ? std::nullopt : evictable_until(*table, key.stream, now);
      });
  next_means_ = means;
  if (deps_.router.metadata().feature_level() >= kEvictionEpochLevel)
    next_forecast_epoch_ = table->epoch();
  continue_forecast();
}

void Evictor::continue_forecast() {
  if (stopped_ || !forecast_steps_) return;
  auto forecast = forecast_steps_(buggify(Buggify::kServerShortSlice) ? 1 : kCostPerTask);
  if (!forecast) return deps_.env.post(lifetime_.guard([this] { continue_forecast(); }));
  forecast_steps_ = nullptr;
  const MonotonicTime now = deps_.env.now().monotonic;
  const Remedy remedy = next_means_.remedy;
  const bool is_used_up = forecast->steps.empty();
  if (remedy == Remedy::kOffload &&
      (is_used_up || has_offloading_stalled(forecast->steps.front().horizon, now))) {
    return begin_forecast(
        deps_.env.now(), false,
        {.remedy = remedy_after_offloading(false), .offloading_works = is_used_up});
  }
  if (remedy == Remedy::kDeletedStreams && is_used_up)
    return begin_forecast(deps_.env.now(), false,
                          {.offloading_works = next_means_.offloading_works});
  // An operator who allows more evictions must not wait for minutes while the disk fills.
  constexpr Duration kPauseMax = 30 * kSecond;
  next_forecast_ =
      now + std::min(static_cast<std::int64_t>(forecast->cost) * kPausePerCost, kPauseMax);
  forecast_epoch_ = next_forecast_epoch_;
  snapshot_file_needed_ = forecast->snapshot_file;
  deps_.limit.report_forecast(deps_.replica.group(), *std::move(forecast), now, remedy);
}

void Evictor::reset_forecast() {
  forecast_steps_ = nullptr;
  next_forecast_ = MonotonicTime();
}

std::uint64_t Evictor::offload_progress() const {
  std::uint64_t sum = 0;
  for (const auto& [key, shard] : deps_.state.shards()) sum += shard.local_start.value();
  return sum;
}

// The next leader may reach the store, and evictions must end as soon as offloading works again.
void Evictor::review_wanted_offload() {
  if (!wanted_offload_) return;
  const bool has_resumed =
      wanted_offload_->has_stalled && wanted_offload_->progress != offload_progress();
  if (!has_resumed && wanted_offload_->term == led_term(deps_.replica)) return;
  reset_forecast();
  wanted_offload_.reset();
}

// Only the leader's view of the store matters, so a replica judges by what it applies.
bool Evictor::has_offloading_stalled(WallTime oldest, MonotonicTime now) {
  if (wanted_offload_ && wanted_offload_->progress != offload_progress()) wanted_offload_.reset();
  if (!wanted_offload_) return false;
  // The request continues when the node has no horizon, as while another group lags. It must cover
  // some record, or a working store would go unnoticed.
  wanted_offload_->horizon = std::max(wanted_offload_->horizon, oldest);
  wanted_offload_->has_stalled = now >= wanted_offload_->since + kOffloadPatience;
  return wanted_offload_->has_stalled;
}

std::optional<WallTime> Evictor::evictable_until(const net::RoutingTable& table, StreamId stream,
                                                 const Now& now) const {
  const std::int64_t age_ms = eviction_age_ms(table.find(stream));
  // Eviction needs the user's consent (invariant E8), so an unknown stream is protected.
  if (age_ms < 0) return std::nullopt;
  // Age notes trail the appends by up to a minute. A stream without a minimum age must not wait for
  // them while the disk fills.
  if (age_ms == 0) return WallTime::max();
  return deps_.ages.appended_before(age_ms, now).value_or(WallTime::min());
}

bool Evictor::uses_tier(const net::RoutingTable& table, ShardKey key) const {
  const net::StreamRoute* const route = table.find(key.stream);
  if (route != nullptr && is_tiered(*route)) return true;
  // Recovered metadata may have forgotten that the stream is tiered. A trim deletes everything
  // below an offset, so evicting one local record would delete all offloaded ones with it.
  const Shard* const shard = deps_.state.find(key);
  return shard != nullptr && shard->layout().uses(ShardSource::kTier);
}

std::optional<WallTime> Evictor::offloadable_until(const net::RoutingTable& table, ShardKey key,
                                                   bool lags) const {
  const net::StreamRoute* const route = table.find(key.stream);
  if (route == nullptr || route->local_retention_ms.value_or(-1) < 0) return std::nullopt;
  // This replica may need space before it can apply the publications that it has missed. Assuming
  // that everything is published only affects its request; the leader checks its own state.
  if (lags) return WallTime::max();
  const Shard* const shard = deps_.state.find(key);
  if (shard == nullptr) return WallTime::min();
  const Offset end = deps_.state.offloadable_until(key);
  if (end == shard->layout().log_start()) return WallTime::min();
  const TierTable& tier = deps_.state.tier();
  return tier.ranges(key, Offset(end.value() - 1)).front().last_append;
}

void Evictor::request_space(MonotonicTime now) {
  const Replica& replica = deps_.replica;
  const ReplicaId self = replica.core().self();
  const auto leader = replica.admitting() ? std::optional(self) : replica.core().leader();
  if (const auto horizon = deps_.limit.horizon(replica.group(), Remedy::kOffload)) {
    if (!wanted_offload_)
      wanted_offload_ = {.since = now, .term = led_term(replica), .progress = offload_progress()};
    wanted_offload_->horizon = std::max(wanted_offload_->horizon, *horizon);
  }
  const WallTime offload = wanted_offload_ ? wanted_offload_->horizon : WallTime();
  const WallTime deleted =
      deps_.limit.horizon(replica.group(), Remedy::kDeletedStreams).value_or(WallTime());
  const WallTime evict = deps_.limit.horizon(replica.group()).value_or(WallTime());
  const std::array horizons = {offload, deleted, evict};
  // The wait above also runs without a leader, because it holds up the node's other groups.
  if (!leader || horizons == decltype(requested_){}) return;
  if (horizons == requested_ && now < requested_at_ + kRepeat) return;
  requested_ = horizons;
  requested_at_ = now;
  const bool sends_limit = deps_.router.metadata().feature_level() >= kAcceptedLimitLevel;
  const net::EvictionRequest request{.from = self,
                                     .to = *leader,
                                     .horizon = evict,
                                     .epoch = forecast_epoch_,
                                     .offload_horizon = offload,
                                     .deleted_horizon = deleted,
                                     .disk_limit = sends_limit ? deps_.limit.limit() : 0};
  if (*leader == self) return receive(request);
  // The leader knows this message, because no stream is evictable until all nodes are upgraded.
  deps_.env.send({.group = replica.group(), .incarnation = replica.incarnation(), .body = request});
}

void Evictor::receive(const net::EvictionRequest& request) {
  Replica& replica = deps_.replica;
  // A member repeats its request, so one that arrives during a pass can be dropped. A removed
  // replica is about to be deleted anyway, and its disk must not cost the group any records.
  if (stopped_ || pass_ || !replica.admitting() ||
      !replica.core().membership().contains(request.from)) {
    return;
  }
  const MonotonicTime now = deps_.env.now().monotonic;
  pass_ = Pass{.requester = request.from.node,
               .horizon = request.horizon,
               .epoch = request.epoch,
               .offload_horizon = request.offload_horizon,
               .deleted_horizon = request.deleted_horizon,
               .disk_limit = request.disk_limit,
               .deadline = now + kPassMax};
  continue_pass(now);
  replica.wake_by(now + kTick);
}

void Evictor::note_loosened_policies() {
  const auto table = deps_.router.table();
  if (table == nullptr || table == table_) return;
  const auto older = std::exchange(table_, table);
  // A policy counts as loosened unless this replica has seen that it was not. At worst, that delays
  // an eviction until the requester has the current table.
  if (older == nullptr) {
    loosened_at_[kAllOtherStreams] = table->epoch();
    return;
  }
  // The requester may have a table between these two, with a stricter policy than either.
  const bool missed_tables = table->epoch() != older->epoch().next();
  for (const StreamId id : table->changed_since(*older)) {
    const std::int64_t before = eviction_age_ms(older->find(id));
    const std::int64_t after = eviction_age_ms(table->find(id));
    if (after < 0) {
      loosened_at_.erase(id);
    } else if (missed_tables || before < 0 || after < before) {
      loosened_at_[id] = table->epoch();
    }
    if (loosened_at_.size() > kLoosenedStreamsMax) {
      loosened_at_ = {{kAllOtherStreams, table->epoch()}};
      return;
    }
  }
}

bool Evictor::is_loosened_since(StreamId stream, Epoch epoch) const {
  auto loosened = loosened_at_.find(stream);
  if (loosened == loosened_at_.end()) loosened = loosened_at_.find(kAllOtherStreams);
  // At feature level 1 a node sends no epoch, and must still be able to free its disk.
  return epoch != Epoch() && loosened != loosened_at_.end() && loosened->second > epoch;
}

void Evictor::continue_pass(MonotonicTime now) {
  const Replica& replica = deps_.replica;
  if (pass_ && (!replica.admitting() || now >= pass_->deadline)) pass_.reset();
  if (!pass_ || loading_footer_ || now < pass_->confirm_at) return;
  pass_->confirm_at = now + kRepeat;
  // A stream may just have been given the policy "never" through another node, so each step of the
  // pass confirms the metadata first (invariant E4). A failed confirmation never calls back, which
  // is why `confirm_at` repeats it.
  deps_.when_current(lifetime_.guard([this] { trim_shards(); }));
}

// The requester checks its limit too, but may have just started with old metadata.
void Evictor::Pass::check_limit(std::uint64_t accepted) {
  if (disk_limit != 0 && DiskLimit::is_far_below(disk_limit, accepted))
    horizon = deleted_horizon = WallTime();
}

void Evictor::trim_shards() {
  const Replica& replica = deps_.replica;
  const Now now = deps_.env.now();
  // The confirmation can take long. Past the deadline, the requester may have room again.
  if (stopped_ || !pass_ || !replica.admitting() || now.monotonic >= pass_->deadline) return;
  pass_->confirm_at = MonotonicTime();
  if (loading_footer_) return;
  // The state does not show trims that are in flight, so they would be proposed again.
  const LogId applied = replica.applied();
  if (applied.term == last_trim_.term && applied.index < last_trim_.index) return;
  Pass& current = *pass_;
  note_loosened_policies();
  current.check_limit(accepted_limit(deps_.router));
  storage::FooterSet footers = std::exchange(current.footers, {});
  const Pass pass = current;
  const auto& shards = deps_.state.shards();
  auto each = shards.lower_bound(pass.next);
  storage::Lookup<bool> is_done = true;
  for (std::size_t count = 0; each != shards.end() && count < kShardsPerTickMax; ++each, ++count) {
    const auto shard = deps_.store.open(each->first);
    if (shard) is_done = free_shard(*shard, pass, now, footers);
    // The pass resumes at the shard that failed. If it skipped that one, the requester would stay
    // above its limit although the shard has records to give up.
    if (!is_done.value_or(false)) break;
    footers.shrink();
  }
  if (each == shards.end()) {
    pass_.reset();
  } else if (pass_) {
    pass_->next = each->first;
    if (!is_done.has_value()) load_footer(std::move(footers));
  }
}

storage::Lookup<bool> Evictor::free_shard(const ShardView& shard, const Pass& pass, const Now& now,
                                          storage::FooterSet& footers) {
  if (uses_tier(*table_, shard.key())) {
    return offload_shard(shard, std::max(pass.horizon, pass.offload_horizon), footers);
  }
  const StreamId stream = shard.key().stream;
  const WallTime horizon =
      table_->is_deleted(stream) ? std::max(pass.horizon, pass.deleted_horizon) : pass.horizon;
  // A horizon that did not count on a loosened stream may cover far more of its records than the
  // requester needs, so such a stream waits for a later request.
  if (horizon == WallTime() || is_loosened_since(stream, pass.epoch)) return true;
  // The horizon says how much the requester needs, and the policy how much it may have. The minimum
  // age is a guarantee, so it holds even if the disk then fills.
  const auto until = evictable_until(*table_, stream, now);
  if (!until) return true;
  return trim_shard(shard, std::min(horizon, *until), pass.requester, footers);
}

void Evictor::load_footer(storage::FooterSet footers) {
  loading_footer_ = true;
  auto resume = [this](Result<storage::FooterSet> loaded) {
    loading_footer_ = false;
    if (!loaded || stopped_ || !pass_) return;
    pass_->footers = *std::move(loaded);
    // The policies may have changed during the read, so they are confirmed again.
    continue_pass(deps_.env.now().monotonic);
  };
  deps_.store.footer_loader().load(std::move(footers), lifetime_.guard(resume));
}

storage::Lookup<bool> Evictor::offload_shard(const ShardView& shard, WallTime horizon,
                                             storage::FooterSet& footers) {
  const auto until = offloadable_until(*table_, shard.key(), false);
  if (!until) return true;
  TRY_ASSIGN(point, find_offload(shard, std::min(horizon, *until), deps_.state, footers));
  // The evictable shards after this one must not wait for the store.
  if (!point || !deps_.trimmer.may_offload()) return true;
  const auto id = deps_.trimmer.offload(shard.key(), *point);
  if (id) last_trim_ = *id;
  return id.has_value();
}

storage::Lookup<bool> Evictor::trim_shard(const ShardView& view, WallTime until, NodeId requester,
                                          storage::FooterSet& footers) {
  const ShardKey key = view.key();
  const Shard& shard = view.state();
  // Recovered metadata may have forgotten that the stream is compacted.
  if (shard.start == shard.next || shard.compaction || net::is_compacted_log(key)) return true;
  TRY_ASSIGN(start, view.first_after(until, footers));
  if (start == shard.start) return true;
  if (!deps_.is_oldest(key)) {
    trim_older_sections(key, shard);
    return true;
  }
  TRY_ASSIGN(last_trimmed, view.append_time_at(Offset(start.value() - 1), footers));
  const auto id = deps_.trimmer.trim(
      key, start,
      {.kind = TrimCause::Kind::kDiskLimit,
       .evidence = fmt::format("node {} exceeded limits.disk", requester.value())},
      last_trimmed);
  if (!id) return false;
  last_trim_ = *id;
  return true;
}

// A shard must not have a hole, so its older sections go first. Their nodes may be within their
// limits. Their records precede one that is evictable, so they are old enough, too.
void Evictor::trim_older_sections(ShardKey key, const Shard& shard) const {
  const ShardKey whole = net::shard_of(key);
  net::Call call;
  wire::TrimRequest& trim = *call.request.mutable_trim();
  trim.set_stream(whole.stream.value());
  trim.set_shard(whole.shard.value());
  trim.set_before_offset(shard.first.value());
  // The account makes the other group treat this trim as an eviction, which it refuses for
  // offloaded records.
  call.request.set_account(std::string(kEvictionAccount));
  call.request.set_include_deleted(true);
  call.shard = whole;
  // The reply is not needed: while the node is above its limit, the next pass asks again.
  call.done = [](const net::CallResult& /*result*/) {};
  deps_.router.send_request(std::move(call), kRepeat);
}

}  // namespace lignum::server
