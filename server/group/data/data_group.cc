#include "server/group/data/data_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/group/data/append_queue.h"
#include "server/group/data/read/shard_reader.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/data/retention/retention_manager.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/disk_limit.h"
#include "server/group/group.h"
#include "server/group/node_resources.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/size_retention_state.h"
#include "server/group/trim_cause.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/replica/snapshot/snapshot_receiver.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_space.h"

namespace lignum::server {

DataGroup::DataGroup(ReplicaDeps deps, const AppliedPosition& applied,
                     std::unique_ptr<ShardState> state, Env& env, SizeRetentionState& sizes,
                     DiskLimit& disk_limit, Router& router, NodeResources& resources,
                     DataGroupHooks hooks)
    : Group(std::move(deps), applied, std::move(state), env, hooks.on_corruption),
      sizes_(sizes),
      disk_limit_(disk_limit),
      router_(router),
      resources_(resources),
      hooks_(std::move(hooks)),
      state_(static_cast<ShardState*>(&machine())),
      admission_(*state_),
      store_({.replica = replica_,
              .env = env,
              .state = *state_,
              .router = router,
              .resources = resources,
              .read = std::bind_front(&ShardReader::read, &reader_)}),
      reader_({.replica = replica_,
               .env = env,
               .router = router,
               .store = store_,
               .closed_time = closed_time_,
               .pacer = pacer_},
              searcher_),
      erase_admission_(replica_, env, router, store_, reader_,
                       std::bind_front(&DataGroup::propose_deletion, this)),
      trimmer_({.group = replica_.group(),
                .env = env,
                .metadata = router.metadata(),
                .resources = resources,
                .state = *state_,
                .lease = offload_lease_,
                .propose = std::bind_front(&DataGroup::propose_deletion, this),
                .name_of = hooks_.name_of}),
      mover_({.replica = replica_,
              .env = env,
              .state = *state_,
              .store = store_,
              .admission = admission_,
              .router = router,
              .trimmer = trimmer_,
              .propose = std::bind_front(&DataGroup::propose_command, this),
              .when_current = hooks_.metadata.when_current,
              .reconcile = hooks_.leads}),
      appender_({.replica = replica_,
                 .env = env,
                 .store = store_,
                 .admission = admission_,
                 .mover = mover_,
                 .is_purged = hooks_.is_purged,
                 .forward = std::bind_front(&DataGroup::forward, this)}),
      load_(env.now().monotonic),
      retention_manager_(
          replica_, env, *state_, router, sizes,
          [this](Payload command) { return propose_deletion(std::move(command)).has_value(); },
          [this](ShardKey key) { return mover_.is_oldest(key); }, hooks_.metadata.when_current,
          trimmer_, store_),
      coordinator_(
          replica_, env, *state_,
          {.propose = [this](Payload command,
                             EntryUse use) { return propose_command(std::move(command), use); },
           .is_purged = hooks_.is_purged,
           .appended_before =
               [this](std::int64_t age_ms) {
                 return retention_manager_.ages().appended_before(age_ms, env_.now());
               },
           .audit_expiry =
               [&resources](const std::string& name, const std::string& detail) {
                 resources.audit(
                     {.action = "expire consumer group", .name = name, .detail = detail});
               }},
          hooks_.consumer_limits),
      maintenance_({.replica = replica_,
                    .env = env,
                    .router = router,
                    .resources = resources,
                    .state = *state_,
                    .interval = hooks_.purge_interval}),
      evictor_({.replica = replica_,
                .env = env,
                .router = router,
                .state = *state_,
                .limit = disk_limit,
                .ages = retention_manager_.ages(),
                .maintenance = maintenance_,
                .trimmer = trimmer_,
                .store = store_,
                .is_oldest = [this](ShardKey key) { return mover_.is_oldest(key); },
                .when_current = hooks_.metadata.when_current}),
      compactor_(
          {.replica = replica_,
           .env = env,
           .router = router,
           .resources = resources,
           .state = *state_,
           .store = store_,
           .reader = reader_,
           .ages = retention_manager_.ages(),
           .propose = [this](Payload command,
                             EntryUse use) { return propose_command(std::move(command), use); },
           .append = std::bind_front(&DataGroup::append, this),
           .reconcile = hooks_.leads}),
      members_(replica_, hooks_.metadata),
      leader_balancer_(replica_, [wanted = hooks_.metadata.wanted] { return wanted().voters; }) {}

void DataGroup::start(Task settled) {
  maintenance_.on_restored();
  evictor_.start();
  Group::start(std::move(settled));
  replica_.wake_by(env_.now().monotonic + RetentionManager::kTick);
}

void DataGroup::stop(Task done) {
  compactor_.end();
  appender_.refuse_queue(shutting_down());
  store_.stop();
  searcher_.stop();
  reader_.polls().stop();
  pacer_.resume_if([](const TailPacer::Poll& /*poll*/) { return true; });
  changes_.stop();
  coordinator_.end();
  maintenance_.stop();
  evictor_.stop();
  trimmer_.flush();
  Group::stop(std::move(done));
}

void DataGroup::receive(net::PeerMessage message) {
  const auto* const request = std::get_if<net::EvictionRequest>(&message.body);
  if (request == nullptr) return Group::receive(std::move(message));
  if (message.incarnation == replica_.incarnation()) evictor_.receive(*request);
}

void DataGroup::on_admitting() {
  forget_below_starts();
  retention_manager_.on_admitting(env_.now());
  admission_.begin();
  coordinator_.begin();
  settle();
  hooks_.leads();
  appender_.wake();
}

void DataGroup::on_leadership_lost() {
  admission_.end();
  erase_admission_.end();
  compactor_.end();
  mover_.end();
  coordinator_.end();
  appender_.refuse_queue({.error = Error(Errc::kNotLeader, "leadership of the group ended"),
                          .leader = replica_.other_leader()});
}

void DataGroup::forward(AppendQueue::Append append, const net::Section& successor) {
  append.request.shard = net::stored_key(net::shard_of(append.request.shard), successor.number);
  router_.on_group(successor.group, std::move(append.reply),
                   [request = std::move(append.request)](DataGroup& next, auto reply) mutable {
                     next.append(std::move(request), std::move(reply));
                   });
}

void DataGroup::read(const ReadRequest& request, Reply<ReadOutcome> reply) {
  const Shard* shard = state_->find(request.shard);
  // Only a node that is known to be current may report that an offset is beyond the end.
  const bool above = shard != nullptr && request.from > shard->next && replica_.admitting();
  if ((!request.linearizable && !above) || replica_.leads_alone()) {
    return reader_.read(request, std::move(reply));
  }
  reader_.read_when_confirmed(request, std::move(reply));
}

void DataGroup::offsets(const OffsetsRequest& request, Reply<OffsetsOutcome> reply) {
  if (!request.linearizable) return store_.find(request, std::move(reply));
  auto find = [this, request, reply = std::move(reply)](const auto& ready) mutable {
    if (!ready) return reply(std::unexpected(ready.error()));
    store_.find(request, std::move(reply));
  };
  // A stream may become compacted if this reply shows no seal, so it waits for one in flight.
  when_confirmed(request.confirm_by,
                 mover_.after_seal(request.shard, request.confirm_by, std::move(find)));
}

std::size_t DataGroup::shard_count() const {
  return static_cast<std::size_t>(std::ranges::count_if(
      state_->shards(), [](const auto& each) { return !net::is_compacted_log(each.first); }));
}

std::expected<Done, Refusal> DataGroup::pause_compaction(std::uint32_t holder, Duration duration) {
  if (!replica_.admitting()) return std::unexpected(not_admitting());
  compactor_.pause(holder, duration);
  return Done{};
}

void DataGroup::trim(ShardKey key, Offset before, TrimCause cause, MonotonicTime deadline,
                     Reply<TrimOutcome> reply, storage::FooterSet footers) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const Shard* shard = state_->find(key);
  if (shard == nullptr) return reply(refuse(state_->not_open(key)));
  if (shard->compaction) return reply(refuse(deleted_only_by_compaction()));
  if (shard->successor) {
    if (before > shard->successor->first)
      return reply(refuse(Errc::kUnavailable, "the shard has moved; retry"));
    before = std::min(before, shard->next);
  }
  if (const Result<void> valid = check_trim_offset(*shard, before); !valid) {
    return reply(std::unexpected(Refusal{.error = valid.error(), .bounds = bounds_of(*shard)}));
  }
  if (before <= shard->start) return reply(TrimOutcome{.start = shard->start});
  // A shard that is not served can still be trimmed, but its append times cannot be trusted.
  const auto view = store_.open(key);
  const auto last_trimmed =
      view ? view->append_time_at(Offset(before.value() - 1), footers) : std::nullopt;
  if (!last_trimmed) {
    return store_.footer_loader().retry(
        std::move(footers), std::move(reply),
        std::bind_front(&DataGroup::trim, this, key, before, std::move(cause), deadline));
  }
  const auto id = trimmer_.trim(key, before, std::move(cause), *last_trimmed);
  if (!id) return reply(refuse(id.error()));
  when_applied(
      replica_, *id, deadline,
      [before, reply = std::move(reply)](const std::expected<Done, Refusal>& applied) mutable {
        if (!applied) return reply(std::unexpected(applied.error()));
        reply(TrimOutcome{.start = before});
      });
}

Result<LogId> DataGroup::propose_command(Payload command, EntryUse use, WallTime min_append_time) {
  if (!replica_.admitting()) return std::unexpected(replica_.refusal());
  if (!replica_.can_wait()) return fail(Errc::kOverloaded, "too many pending requests; retry");
  switch (replica_.space(command.size(), use)) {
    case storage::SpaceStatus::kReady:
      break;
    case storage::SpaceStatus::kPreparing:
      if (const auto stall = replica_.checkpoint_stall()) return std::unexpected(*stall);
      return fail(Errc::kOverloaded, "a segment is being prepared; retry");
    case storage::SpaceStatus::kNoSpace:
    case storage::SpaceStatus::kFailed:
      return std::unexpected(replica_.space_error());
  }
  return propose_entry(std::move(command), min_append_time);
}

void DataGroup::reply_after(const Result<std::optional<LogId>>& last, MonotonicTime deadline,
                            Reply<Done> reply) {
  if (!last) return reply(refuse(last.error()));
  const std::optional<LogId>& id = *last;
  if (!id) return reply(Done{});
  when_applied(replica_, *id, deadline, std::move(reply));
}

void DataGroup::on_applied(const Entry& entry) {
  admission_.applied(entry);
  maintenance_.on_applied(entry.payload.size());
  trimmer_.on_applied(entry.header.id());
  const bool has_new_records =
      entry.header.kind == EntryKind::kBatch && !net::is_compacted_log(entry.header.shard);
  if (has_new_records && replica_.admitting()) {
    resources_.appended_records += entry.header.record_count;
    resources_.appended_bytes += entry.payload.size();
    load_.add(entry);
  }
  if (entry.header.kind == EntryKind::kBatch) {
    // Until its first batch, the log takes a reopened shard for dropped.
    const Shard* const shard = state_->find(entry.header.shard);
    if (shard != nullptr && shard->start == entry.header.base_offset)
      replica_.log_cleaning().set_shard_start(entry.header.shard, shard->start,
                                              replica_.applied().index);
  }
  std::optional<ShardKey> changed;
  if (has_new_records) changed = entry.header.shard;
  if (entry.header.kind == EntryKind::kCommand) {
    coordinator_.charge_memory();
    if (const auto shard = shard_of_command(entry.payload.bytes())) {
      forget_below_start(*shard);
      maintenance_.on_command(*shard);
      store_.on_command(*shard);
      reader_.polls().on_bounds_changed(*shard);
      mover_.on_applied(*shard);
      if (!net::is_compacted_log(*shard)) changed = shard;
    }
  }
  changes_.on_applied(entry.header.append_time, changed);
  reader_.polls().on_applied(entry);
  appender_.wake();
}

std::optional<MonotonicTime> DataGroup::on_timer(const Now& now) {
  appender_.on_timer(now.monotonic);
  if (starts_pending_) forget_below_starts();
  // The retention timer fires every second, which the on_tick() calls below rely on.
  MonotonicTime next = retention_manager_.on_timer(now);
  leader_balancer_.on_tick(now);
  maintenance_.on_tick(now);
  load_.on_tick(now.monotonic);
  mover_.on_tick(now);
  // The snapshot may show that any of the records in this log were deleted long ago.
  const bool starts_known = !starts_pending_ && !replica_.awaits_snapshot();
  searcher_.on_timer(now.monotonic);
  // The elements of a braced list are evaluated in order.
  for (const std::optional<MonotonicTime>& wake_at :
       {evictor_.on_timer(now, starts_known), compactor_.on_timer(now), members_.on_timer(now),
        changes_.on_timer(now), reader_.polls().on_timer(now), closed_time_.on_timer(now),
        pacer_.on_timer(now.monotonic), store_.tier().on_timer(now.monotonic),
        coordinator_.on_timer(now), appender_.queue().next_timer()}) {
    if (wake_at) next = std::min(next, *wake_at);
  }
  return next;
}

Result<std::optional<LogId>> DataGroup::propose_opens(const std::vector<ShardSettings>& wanted) {
  std::optional<LogId> last;
  bool warned = false;
  for (const ShardSettings& settings : wanted) {
    const Shard* shard = state_->find(settings.key);
    if (shard != nullptr && shard->retention_ms == settings.retention_ms &&
        shard->retention_bytes == settings.retention_bytes) {
      continue;
    }
    // An error would fail the creations and deletions of other streams.
    if (store_.stays_closed(settings.key)) {
      if (!std::exchange(warned, true)) {
        env_.report(Severity::kWarn,
                    fmt::format("stream '{}': {}", hooks_.name_of(settings.key.stream),
                                dropped_shard_error(settings.key).message()));
      }
      continue;
    }
    if (shard == nullptr && state_->shards().size() >= ShardState::kShardsMax) {
      return fail(Errc::kOverloaded, "the group has reached its shard limit");
    }
    // New retention settings for an open shard may free space on a full disk.
    const EntryUse use = shard == nullptr ? EntryUse::kTakesSpace : EntryUse::kFreesSpace;
    Payload command = encode_open_shard(settings);
    if (shard == nullptr && net::section_of(settings.key) > 0) {
      // A section is opened before it is listed, so a recovery from a lost quorum has lost this
      // one.
      Shard before;
      before.next = settings.start;
      before.retention_ms = settings.retention_ms;
      before.retention_bytes = settings.retention_bytes;
      command = encode_take_shard(settings.key, before, settings.after);
    }
    TRY_ASSIGN(id, propose_command(std::move(command), use, settings.after + Duration(1)));
    last = id;
  }
  return last;
}

void DataGroup::open_shards(const std::vector<ShardSettings>& wanted, MonotonicTime deadline,
                            Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  reply_after(propose_opens(wanted), deadline, std::move(reply));
}

Result<std::optional<LogId>> DataGroup::propose_drops(const net::RoutingTable& table) {
  const bool permanent = router_.metadata().feature_level() >= kPermanentDropsLevel;
  std::optional<LogId> last;
  for (const auto& [key, shard] : state_->shards()) {
    if (!table.is_purged(key.stream)) continue;
    TRY_ASSIGN(id, propose_command(encode_drop_shard(key, permanent), EntryUse::kFreesSpace));
    admission_.dropping(key, id);
    last = id;
  }
  return last;
}

void DataGroup::reconcile(const std::vector<ShardSettings>& wanted, const net::RoutingTable& table,
                          MonotonicTime deadline, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  // Drop first, which may free the space that new shards need.
  const auto dropped = propose_drops(table);
  const auto opened = propose_opens(wanted);
  mover_.check_all_sections();
  if (opened && *opened) {
    // The stream of a shard that opens now may already wait for it to announce more shards.
    reply = [this, reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
      if (outcome) env_.post(lifetime_.guard([this] { mover_.check_all_sections(); }));
      reply(std::move(outcome));
    };
  }
  reply_after(dropped && (!opened || *opened) ? opened : dropped, deadline, std::move(reply));
}

bool DataGroup::disk_full() const {
  if (replica_.snapshot_lacks_space()) return true;
  // A follower never sees the appends that its leader refuses because of this report.
  if (const auto left = replica_.space_left(); left && replica_.other_leader())
    return *left < kBatchBytesMax;
  // The log keeps retrying, so it may have found space since the last append.
  const auto& error = replica_.log_space().prepare_error();
  return appender_.found_disk_full() && error && error->code() == Errc::kNoSpace;
}

void DataGroup::on_restored() {
  starts_pending_ = true;
  forget_below_starts();
  maintenance_.on_restored();
  reader_.polls().on_restored();
  changes_.on_restored();
  mover_.on_restored();
}

Result<std::map<ShardKey, Offset>> DataGroup::starts_in(const StatePairs& pairs,
                                                        bool with_compactions) const {
  ShardState state;
  for (const auto& [key, value] : pairs) TRY(state.restore(key, value));
  std::map<ShardKey, Offset> starts;
  for (const ShardKey key : replica_.log().shards()) {
    // A compaction moves live records into a copy, which this replica has yet to receive.
    const Shard* const owner =
        state.find(net::is_compacted_log(key) ? net::owner_of_compacted_log(key) : key);
    if (with_compactions || owner == nullptr ||
        (!owner->compaction && !net::is_compacted_log(key))) {
      starts[key] = first_needed(state.find(key));
    } else if (const Shard* const applied = state_->find(key)) {
      starts[key] = first_needed(applied);
    }
  }
  return starts;
}

void DataGroup::forget_sizes() {
  for (const auto& [key, shard] : state_->shards()) sizes_.forget(key);
  evictor_.stop();
  disk_limit_.forget(replica_.group());
}

void DataGroup::forget_below_starts() {
  const Index last = replica_.raft_log().last().index;
  if (replica_.applied().index < std::min(last_at_startup_, last)) return;
  starts_pending_ = false;
  const WallTime unapplied = replica_.closed_time() + Duration(1);
  for (const ShardKey key : replica_.log().shards()) {
    // An unknown shard with unapplied batches was not dropped, but has yet to be opened.
    if (state_->find(key) != nullptr || !store_.has_batches_since(key, unapplied))
      forget_below_start(key);
  }
  maintenance_.on_starts_known();
}

void DataGroup::forget_below_start(ShardKey key) {
  const Shard* shard = state_->find(key);
  if (shard == nullptr) sizes_.forget(key);
  if (shard != nullptr && shard->compaction) forget_below_start(net::compacted_log_of(key));
  replica_.log_cleaning().set_shard_start(key, first_needed(shard), replica_.applied().index);
  if (shard != nullptr && shard->layout().log_start() == Offset(0)) return;
  maintenance_.on_deleted();
}

PendingRequestCounts DataGroup::pending_counts() const {
  PendingRequestCounts work = replica_.pending_counts();
  work.reads_parked =
      reader_.polls().size() + changes_.parked() + pacer_.size() + store_.tier().waiting();
  work.appends_queued = appender_.queue().size();
  work.queued_bytes = appender_.queue().bytes();
  work.in_flight = admission_.in_flight();
  return work;
}

}  // namespace lignum::server
