#include "server/group/data/data_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <cstddef>
#include <map>
#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/base/waiters.h"
#include "server/group/data/append_queue.h"
#include "server/group/data/read/closed_time_proposer.h"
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
#include "server/replica/disk_space_guard.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/replica/snapshot/snapshot_receiver.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_space.h"

namespace lignum::server {

namespace {

AdmissionRequest admission_request(const AppendRequest& request) {
  return {.shard = request.shard,
          .record_count = request.summary.record_count,
          .producer = request.summary.producer,
          .expected_offset = request.expected_offset,
          .eviction_recovery = request.eviction_recovery,
          .retained_from = request.retained_from};
}

AppendOutcome duplicate_of(const ProducedBatch& original, std::optional<Offset> start) {
  return {.base_offset = original.base_offset,
          .append_time = original.append_time,
          .shard_chain = original.chain,
          .duplicate = true,
          .start = start};
}

}  // namespace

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
  refuse_queue(shutting_down());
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
  if (!queue_.empty()) replica_.wake_by(env_.now().monotonic);
}

void DataGroup::on_leadership_lost() {
  admission_.end();
  erase_admission_.end();
  compactor_.end();
  mover_.end();
  coordinator_.end();
  refuse_queue({.error = Error(Errc::kNotLeader, "leadership of the group ended"),
                .leader = replica_.other_leader()});
}

void DataGroup::append(AppendRequest request, Reply<AppendOutcome> reply) {
  if (!request.keeps_order && !replica_.admitting()) {
    return reply(std::unexpected(not_admitting()));
  }
  const bool is_first = queue_.front() == nullptr;
  const MonotonicTime due = request.not_before;
  const MonotonicTime now = env_.now().monotonic;
  queue_.push({.request = std::move(request), .reply = std::move(reply)}, now);
  if (due != MonotonicTime()) return replica_.wake_by(due);
  if (!is_first) return;
  // A halted replica may be replaced before its timer fires.
  if (buggify(Buggify::kServerAppendQueued) && !replica_.halted()) {
    return replica_.wake_by(now + kSpacePoll);
  }
  drain_queue();
  if (!queue_.empty()) replica_.wake_by(now + AppendQueue::kSweep);
}

bool DataGroup::is_in_transition(ShardKey shard) const {
  if (!replica_.admitting()) {
    // A new leader is known to clients before it has applied its no-op.
    return replica_.core().role() == raft::Role::kLeader && !replica_.halted() &&
           replica_.refusal().code() != Errc::kShuttingDown;
  }
  // A leadership transfer may be aborted.
  if (replica_.core().transferring() || mover_.pauses_appends()) return true;
  return state_->find(shard) == nullptr
             ? !hooks_.is_purged(shard.stream) && !state_->was_dropped(shard)
             : admission_.is_sealing(shard);
}

void DataGroup::drain_queue() {
  queue_.release([this](ShardKey shard) { return is_in_transition(shard); });
  while (queue_.front() != nullptr && serve_first()) {
  }
}

bool DataGroup::serve_first() {
  const AppendRequest& request = *queue_.front();
  const auto reject = [this](Refusal refusal) {
    queue_.pop().reply(std::unexpected(std::move(refusal)));
    return true;
  };
  if (request.keeps_order) {
    if (queue_.holds(request.shard) || is_in_transition(request.shard)) {
      queue_.hold_front();
      return true;
    }
    const Shard* const shard = state_->find(request.shard);
    if (shard != nullptr && shard->successor) {
      forward(queue_.pop(), *shard->successor);
      return true;
    }
  }
  if (!replica_.admitting()) return reject(not_admitting());
  if (mover_.pauses_appends()) {
    return reject({.error = Error(Errc::kUnavailable,
                                  "the group was recovered from a lost quorum and accepts appends "
                                  "once the metadata group has been reachable for 10 s; retry")});
  }
  const storage::SpaceStatus space = replica_.space(request.batch.size());
  disk_full_ = space == storage::SpaceStatus::kNoSpace;
  if (space == storage::SpaceStatus::kPreparing) {
    if (const auto stall = replica_.checkpoint_stall()) return reject({.error = *stall});
    replica_.wake_by(env_.now().monotonic + kSpacePoll);
    return false;
  }
  if (space != storage::SpaceStatus::kReady) return reject({.error = replica_.space_error()});
  if (!replica_.admits_records()) {
    replica_.wake_by(env_.now().monotonic + DiskSpaceGuard::kPacingPoll);
    return false;
  }
  // Both conditions are checked again when the next entry is applied.
  if (!replica_.core().has_capacity(request.batch.size() + kCommandReserveBytes) ||
      !replica_.can_wait() || buggify(Buggify::kServerWaitersFull)) {
    return false;
  }
  AppendQueue::Append first = queue_.pop();
  admit(std::move(first.request), std::move(first.reply));
  return true;
}

void DataGroup::forward(AppendQueue::Append append, const net::Section& successor) {
  append.request.shard = net::stored_key(net::shard_of(append.request.shard), successor.number);
  router_.on_group(successor.group, std::move(append.reply),
                   [request = std::move(append.request)](DataGroup& next, auto reply) mutable {
                     next.append(std::move(request), std::move(reply));
                   });
}

void DataGroup::refuse_queue(const Refusal& refusal) {
  for (AppendQueue::Append& append : queue_.clear()) append.reply(std::unexpected(refusal));
}

std::optional<Offset> DataGroup::known_start(const AdmissionRequest& request) const {
  const Shard* const shard = state_->find(request.shard);
  const bool known =
      shard != nullptr && (shard->start > shard->first || request.retained_from >= shard->first);
  return known ? std::optional(shard->start) : std::nullopt;
}

void DataGroup::admit(AppendRequest request, Reply<AppendOutcome> reply) {
  // Admission refuses a shard that is not open, because that refusal must be confirmed first.
  if (const auto shard = store_.open(request.shard);
      !shard && state_->find(request.shard) != nullptr)
    return reply(std::unexpected(shard.error()));
  const AdmissionVerdict verdict = admission_.decide(admission_request(request));
  if (const auto* admitted = std::get_if<Admitted>(&verdict)) {
    return propose_batch(std::move(request), std::move(reply), admitted->base_offset);
  }
  if (const auto* applied = std::get_if<DuplicateApplied>(&verdict)) {
    return reply(duplicate_of(applied->original, known_start(admission_request(request))));
  }
  if (const auto* in_flight = std::get_if<DuplicateInFlight>(&verdict)) {
    return await_original(in_flight->original, request, std::move(reply));
  }
  refuse_when_applied(std::get<Refused>(verdict), request, std::move(reply));
}

void DataGroup::propose_batch(AppendRequest request, Reply<AppendOutcome> reply, Offset base) {
  // A producer must not push the group's time far ahead, any more than a reader (invariant F2).
  if (request.after != WallTime() &&
      request.after > closed_time_request_max(replica_, env_.now())) {
    return reply(refuse(Errc::kSkew,
                        "the producer's earlier records have append times that are ahead of this "
                        "node's clock; retry"));
  }
  const BatchSummary& summary = request.summary;
  Entry entry;
  entry.payload = std::move(request.batch);
  patch_base_offset(entry.payload.unshare(), base);
  entry.header.kind = EntryKind::kBatch;
  entry.header.shard = request.shard;
  entry.header.base_offset = base;
  entry.header.record_count = summary.record_count;
  entry.header.level_mask = summary.level_mask;
  entry.header.event_time_min = summary.event_time_min;
  entry.header.event_time_max = summary.event_time_max;
  entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
  entry.header.payload_crc = crc_of_whole_batch(entry.payload.bytes());
  const auto id = replica_.propose_at_least(request.after + Duration(1), std::move(entry));
  if (!id) return reply(refuse(id.error()));
  admission_.accepted(admission_request(request), base, *id);
  const auto waits = replica_.wait_for(
      *id, request.deadline,
      [this, wanted = admission_request(request), base,
       reply = std::move(reply)](ProposalOutcome outcome) mutable {
        if (outcome != ProposalOutcome::kApplied)
          return reply(std::unexpected(not_applied(outcome)));
        const Shard* state = state_->find(wanted.shard);
        reply(AppendOutcome{.base_offset = base,
                            .append_time = replica_.closed_time(),
                            .shard_chain = state == nullptr ? Hash128{} : state->chain,
                            .start = known_start(wanted)});
      });
  CHECK(waits.has_value());
}

void DataGroup::await_original(LogId original, const AppendRequest& request,
                               Reply<AppendOutcome> reply) {
  const auto waits =
      replica_.wait_for(original, request.deadline,
                        [this, wanted = admission_request(request),
                         reply = std::move(reply)](ProposalOutcome outcome) mutable {
                          if (outcome != ProposalOutcome::kApplied)
                            return reply(std::unexpected(not_applied(outcome)));
                          // Decide from the applied state only, regardless of which node leads now.
                          Admission checker(*state_);
                          checker.begin();
                          const AdmissionVerdict verdict = checker.decide(wanted);
                          if (const auto* applied = std::get_if<DuplicateApplied>(&verdict)) {
                            return reply(duplicate_of(applied->original, known_start(wanted)));
                          }
                          // Five later batches of the same producer were applied meanwhile, or the
                          // shard was dropped.
                          reply(std::unexpected(not_applied(ProposalOutcome::kUnknown)));
                        });
  CHECK(waits.has_value());
}

void DataGroup::refuse_when_applied(const Refused& refused, const AppendRequest& request,
                                    Reply<AppendOutcome> reply) {
  const auto make_reply = [this, shard = request.shard, error = refused.error] {
    Refusal refusal{.error = error};
    if (const Shard* state = state_->find(shard)) {
      refusal.bounds = bounds_of(*state);
    }
    return refusal;
  };
  const MonotonicTime deadline = request.deadline;
  if (!refused.depends_on || refused.depends_on->index <= replica_.applied().index) {
    return refuse_when_confirmed(deadline, make_reply, std::move(reply));
  }
  const auto waits = replica_.wait_for(
      *refused.depends_on, deadline,
      [this, make_reply, deadline, reply = std::move(reply)](ProposalOutcome outcome) mutable {
        if (outcome == ProposalOutcome::kApplied) {
          return refuse_when_confirmed(deadline, make_reply, std::move(reply));
        }
        // This batch was never admitted, regardless of the outcome of earlier ones.
        reply(refuse(Errc::kUnavailable,
                     "an earlier entry that this append depends on was not committed; retry"));
      });
  CHECK(waits.has_value());
}

void DataGroup::refuse_when_confirmed(MonotonicTime deadline, std::function<Refusal()> make_reply,
                                      Reply<AppendOutcome> reply) {
  when_confirmed(deadline, [make_reply = std::move(make_reply), reply = std::move(reply)](
                               const std::expected<Done, Refusal>& confirmed) mutable {
    // The request was never admitted, so after an error it may be retried elsewhere.
    reply(std::unexpected(confirmed ? make_reply() : confirmed.error()));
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
  // The queue is drained by the timer, because the replica is in the middle of applying.
  if (!queue_.empty()) replica_.wake_by(env_.now().monotonic);
}

std::optional<MonotonicTime> DataGroup::on_timer(const Now& now) {
  queue_.release_delayed(now.monotonic);
  for (AppendQueue::Append& late : queue_.sweep(now.monotonic)) {
    late.reply(
        refuse(Errc::kTimeout,
               fmt::format("the append timed out in the queue of group {} and was not stored; "
                           "retry",
                           replica_.group().value())));
  }
  drain_queue();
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
        coordinator_.on_timer(now), queue_.next_timer()}) {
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
  return disk_full_ && error && error->code() == Errc::kNoSpace;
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
  work.appends_queued = queue_.size();
  work.queued_bytes = queue_.bytes();
  work.in_flight = admission_.in_flight();
  return work;
}

}  // namespace lignum::server
