#include "server/group/data_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutant.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/ports.h"
#include "server/base/waiters.h"
#include "server/group/group.h"
#include "server/group/requests.h"
#include "server/group/retainer.h"
#include "server/group/shard_reader.h"
#include "server/group/stream_sizes.h"
#include "server/replica/replica.h"
#include "server/replica/upkeep.h"
#include "server/router.h"
#include "server/shard/admission.h"
#include "server/shard/producer_table.h"
#include "server/shard/shard_state.h"
#include "server/snapshot/checkpoints.h"
#include "storage/format/checksums.h"
#include "storage/format/record_batch.h"
#include "storage/log/log.h"

namespace lignum::server {

namespace {

Refusal not_applied(Fate fate) {
  if (fate == Fate::kLost || mutant(Mutant::kUnknownCalledFailed)) {
    return {.error = Error(Errc::kNotLeader, "the entry was replaced and never happened")};
  }
  return {.error = Error(Errc::kUnknownOutcome,
                         "it was proposed, and whether it was committed is not known")};
}

Error not_open(ShardKey shard) {
  return {Errc::kUnavailable, fmt::format("shard {}/{} is not open here yet; retry",
                                          shard.stream.value(), shard.shard.value())};
}

AdmissionRequest admission_request(const AppendRequest& request) {
  return {.shard = request.shard,
          .record_count = request.summary.record_count,
          .producer = request.summary.producer,
          .expected_offset = request.expected_offset,
          .comeback = request.comeback,
          .kept_from = request.kept_from};
}

AppendOutcome duplicate_of(const ProducedBatch& original) {
  return {.base_offset = original.base_offset,
          .append_time = original.append_time,
          .shard_chain = original.chain,
          .duplicate = true};
}

}  // namespace

DataGroup::DataGroup(ReplicaParts parts, const AppliedMark& applied,
                     std::unique_ptr<ShardState> state, Ports& ports, StreamSizes& sizes,
                     Router& router, DataGroupHooks hooks)
    : Group(std::move(parts), applied, std::move(state), ports, hooks.damaged),
      sizes_(sizes),
      appended_(router.appended()),
      hooks_(std::move(hooks)),
      state_(static_cast<ShardState*>(&machine())),
      admission_(*state_),
      reader_(replica_, ports,
              [this](ShardKey key) -> std::optional<ShardBounds> {
                const Shard* shard = state_->find(key);
                if (shard == nullptr) return std::nullopt;
                return bounds_of(*shard);
              }),
      mover_({.replica = replica_,
              .ports = ports,
              .state = *state_,
              .admission = admission_,
              .router = router,
              .propose = std::bind_front(&DataGroup::propose_command, this),
              .when_current = hooks_.catalogue.when_current,
              .reconcile = hooks_.leads}),
      load_(ports.now().monotonic_us),
      retention_news_(replica_.group(), ports, hooks_.name_of),
      retainer_(
          replica_, *state_, sizes,
          [this](Payload command) {
            return propose_command(std::move(command), EntryUse::kGivesSpaceBack).has_value();
          },
          [this](ShardKey key) { return mover_.is_oldest(key); }, retention_news_),
      coordinator_(
          replica_, ports, *state_,
          {.propose = [this](Payload command,
                             EntryUse use) { return propose_command(std::move(command), use); },
           .is_deleted = hooks_.is_deleted,
           .stamped_before =
               [this](std::int64_t age_ms) {
                 return retainer_.ages().appended_before(age_ms, ports_.now());
               }}),
      idle_work_(replica_, ports),
      members_(replica_, hooks_.catalogue),
      spread_(replica_, [wanted = hooks_.catalogue.wanted] { return wanted().voters; }) {}

void DataGroup::start(Task settled) {
  Group::start(std::move(settled));
  replica_.wake_by(ports_.now().monotonic_us + Retainer::kTickUs);
}

void DataGroup::stop(Task done) {
  refuse_queue({.error = Error(Errc::kShuttingDown, "the node is shutting down")});
  reader_.stop();
  coordinator_.end();
  idle_work_.stop();
  retention_news_.tell();
  Group::stop(std::move(done));
}

void DataGroup::on_admitting() {
  forget_below_starts();
  retainer_.on_admitting(ports_.now());
  admission_.begin();
  coordinator_.begin();
  settle();
  hooks_.leads();
}

void DataGroup::on_leadership_lost() {
  admission_.end();
  mover_.end();
  coordinator_.end();
  refuse_queue({.error = Error(Errc::kNotLeader, "leadership of the group ended"),
                .leader = replica_.other_leader()});
}

void DataGroup::append(AppendRequest request, Reply<AppendOutcome> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  if (mover_.holds_appends()) {
    return reply(refuse(Errc::kUnavailable,
                        "the group was recovered, and takes appends once group "
                        "0 has answered for 10 s; retry"));
  }
  if (!queue_.empty() || buggify(Buggify::kServerAppendQueued)) {
    return enqueue(std::move(request), std::move(reply));
  }
  const storage::Room room = replica_.room(request.batch.size());
  disk_full_ = room == storage::Room::kNoSpace;
  switch (room) {
    case storage::Room::kReady:
      return admit(std::move(request), std::move(reply));
    case storage::Room::kPreparing:
      if (const auto stall = replica_.checkpoint_stall()) return reply(refuse(*stall));
      return enqueue(std::move(request), std::move(reply));
    case storage::Room::kNoSpace:
    case storage::Room::kFailed:
      return reply(refuse(replica_.room_error()));
  }
}

void DataGroup::enqueue(AppendRequest request, Reply<AppendOutcome> reply) {
  const bool full = queued_bytes_ + request.batch.size() > kQueuedBytesMax;
  if (full || buggify(Buggify::kServerQueueFull)) {
    return reply(refuse(Errc::kOverloaded, "too many appends wait for a segment; retry"));
  }
  queued_bytes_ += request.batch.size();
  queue_.push_back({.request = std::move(request), .reply = std::move(reply)});
  replica_.wake_by(ports_.now().monotonic_us + kRoomPollUs);
}

void DataGroup::drain_queue(const Now& now) {
  while (!queue_.empty()) {
    const std::size_t bytes = queue_.front().request.batch.size();
    const bool late = queue_.front().request.deadline_monotonic_us <= now.monotonic_us;
    const storage::Room room = late ? storage::Room::kPreparing : replica_.room(bytes);
    const auto stall = replica_.checkpoint_stall();
    if (!late && room == storage::Room::kPreparing && !stall) return;
    Queued next = std::move(queue_.front());
    queue_.pop_front();
    queued_bytes_ -= bytes;
    if (late) {
      next.reply(refuse(Errc::kTimeout, "the disk prepared no segment in time"));
    } else if (room == storage::Room::kPreparing) {
      next.reply(refuse(*stall));
    } else if (room == storage::Room::kReady) {
      admit(std::move(next.request), std::move(next.reply));
    } else {
      disk_full_ = room == storage::Room::kNoSpace;
      next.reply(refuse(replica_.room_error()));
    }
  }
}

void DataGroup::refuse_queue(const Refusal& refusal) {
  std::deque<Queued> all = std::exchange(queue_, {});
  if (!mutant(Mutant::kQueuedBytesLeak)) queued_bytes_ = 0;
  for (Queued& each : all) each.reply(std::unexpected(refusal));
}

void DataGroup::admit(AppendRequest request, Reply<AppendOutcome> reply) {
  if (!replica_.can_wait() || buggify(Buggify::kServerWaitersFull)) {
    return reply(refuse(Errc::kOverloaded, "too many appends wait in this group; retry"));
  }
  const AdmissionVerdict verdict = admission_.decide(admission_request(request));
  if (const auto* admitted = std::get_if<Admitted>(&verdict)) {
    return propose_batch(std::move(request), std::move(reply), admitted->base_offset);
  }
  if (const auto* applied = std::get_if<DuplicateApplied>(&verdict)) {
    return reply(duplicate_of(applied->original));
  }
  if (const auto* in_flight = std::get_if<DuplicateInFlight>(&verdict)) {
    return await_original(in_flight->original, request, std::move(reply));
  }
  refuse_when_applied(std::get<Refused>(verdict), request, std::move(reply));
}

void DataGroup::propose_batch(AppendRequest request, Reply<AppendOutcome> reply, Offset base) {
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
  entry.header.payload_crc = crc32c(entry.payload.bytes());
  const auto id = replica_.propose(std::move(entry));
  if (!id) return reply(refuse(id.error()));
  admission_.accepted(admission_request(request), base, *id);
  const auto waits = replica_.wait_for(
      *id, request.deadline_monotonic_us,
      [this, shard = request.shard, base, reply = std::move(reply)](Fate fate) mutable {
        if (fate != Fate::kApplied) return reply(std::unexpected(not_applied(fate)));
        const Shard* state = state_->find(shard);
        reply(AppendOutcome{.base_offset = base,
                            .append_time = replica_.closed_time(),
                            .shard_chain = state == nullptr ? Hash128{} : state->chain});
      });
  CHECK(waits.has_value());
}

void DataGroup::await_original(LogId original, const AppendRequest& request,
                               Reply<AppendOutcome> reply) {
  const auto waits = replica_.wait_for(
      original, request.deadline_monotonic_us,
      [this, wanted = admission_request(request), reply = std::move(reply)](Fate fate) mutable {
        if (fate != Fate::kApplied) return reply(std::unexpected(not_applied(fate)));
        // Over what is applied alone, and whoever leads now.
        Admission judge(*state_);
        judge.begin();
        const AdmissionVerdict verdict = judge.decide(wanted);
        if (const auto* applied = std::get_if<DuplicateApplied>(&verdict)) {
          return reply(duplicate_of(applied->original));
        }
        // Five later batches of the same producer were applied meanwhile, or the shard went.
        reply(std::unexpected(not_applied(Fate::kUnknown)));
      });
  CHECK(waits.has_value());
}

void DataGroup::refuse_when_applied(const Refused& refused, const AppendRequest& request,
                                    Reply<AppendOutcome> reply) {
  const auto answer = [this, shard = request.shard, error = refused.error] {
    Refusal refusal{.error = error};
    if (const Shard* state = state_->find(shard)) {
      refusal.bounds = bounds_of(*state);
    }
    return refusal;
  };
  const std::int64_t deadline = request.deadline_monotonic_us;
  if (mutant(Mutant::kRefusalNotConfirmed)) return reply(std::unexpected(answer()));
  if (!refused.rests_on || refused.rests_on->index <= replica_.applied().index) {
    return refuse_when_confirmed<AppendOutcome>(deadline, answer, std::move(reply));
  }
  const auto waits = replica_.wait_for(
      *refused.rests_on, deadline,
      [this, answer, deadline, reply = std::move(reply)](Fate fate) mutable {
        if (fate == Fate::kApplied) {
          return refuse_when_confirmed<AppendOutcome>(deadline, answer, std::move(reply));
        }
        // This batch was never admitted, whatever became of those before it.
        reply(refuse(Errc::kUnavailable, "what the answer rests on was not committed; retry"));
      });
  CHECK(waits.has_value());
}

template <class T>
void DataGroup::refuse_when_confirmed(std::int64_t deadline_monotonic_us,
                                      std::function<Refusal()> answer, Reply<T> reply) {
  // Alone, nobody else can have led.
  if (replica_.leads_alone()) return reply(std::unexpected(answer()));
  replica_.confirm_read(deadline_monotonic_us, [this, answer = std::move(answer),
                                                reply = std::move(reply)](
                                                   const Result<void>& confirmed) mutable {
    if (confirmed) return reply(std::unexpected(answer()));
    // It was never admitted, and may be tried elsewhere.
    reply(std::unexpected(Refusal{.error = confirmed.error(), .leader = replica_.other_leader()}));
  });
}

void DataGroup::read(const ReadRequest& request, Reply<ReadOutcome> reply) {
  const Shard* shard = state_->find(request.shard);
  // That a place lies above the end may only be said by a node that is not behind.
  const bool above = shard != nullptr && request.from > shard->next && replica_.admitting();
  if ((!request.linearizable && !above) || replica_.leads_alone()) {
    return reader_.read(request, std::move(reply));
  }
  reader_.read_when_confirmed(request, std::move(reply));
}

OffsetsOutcome DataGroup::offsets_now(const Shard& shard, const OffsetsRequest& request) const {
  OffsetsOutcome outcome{.bounds = bounds_of(shard), .offset = std::nullopt};
  outcome.closed_time = outcome.bounds.closed_time(replica_.closed_time());
  if (request.with_bytes) {
    outcome.bytes = replica_.log().shard_bytes_below(request.shard, shard.next).value_or(0);
  }
  if (request.at) {
    const auto found = replica_.log().find_time(request.shard, *request.at);
    // What is not applied is not there yet, and what was trimmed not any more.
    Offset first = std::max(found.value_or(shard.next), shard.start);
    // Where the record before is not here, it may be as young: too early rather than too late.
    if (found && first > shard.start &&
        !replica_.log().append_time_at(request.shard, Offset(first.value() - 1))) {
      first = shard.start;
    }
    if (first < shard.next) outcome.offset = first;
  } else if (request.from && std::max(*request.from, shard.start) < shard.next) {
    outcome.offset = std::max(*request.from, shard.start);
  }
  if (outcome.offset) {
    outcome.offset_time = replica_.log().append_time_at(request.shard, *outcome.offset);
  }
  return outcome;
}

void DataGroup::offsets(const OffsetsRequest& request, Reply<OffsetsOutcome> reply) {
  const auto answer = [this, request](Reply<OffsetsOutcome> back) {
    const Shard* shard = state_->find(request.shard);
    if (shard == nullptr) return back(refuse(not_open(request.shard)));
    back(offsets_now(*shard, request));
  };
  if (!request.linearizable || replica_.leads_alone()) return answer(std::move(reply));
  replica_.confirm_read(
      request.confirm_by_monotonic_us,
      [this, answer, reply = std::move(reply)](const Result<void>& confirmed) mutable {
        if (confirmed) return answer(std::move(reply));
        reply(std::unexpected(
            Refusal{.error = confirmed.error(), .leader = replica_.other_leader()}));
      });
}

std::expected<ShardStatusOutcome, Refusal> DataGroup::shard_status(ShardKey key) const {
  const Shard* shard = state_->find(key);
  if (shard == nullptr) return refuse(not_open(key));
  return ShardStatusOutcome{.bounds = bounds_of(*shard),
                            .bytes = replica_.log().shard_bytes_below(key, shard->next).value_or(0),
                            .last_append = shard->last_append,
                            .chain = shard->chain,
                            .producers = static_cast<std::uint32_t>(shard->producers.size())};
}

void DataGroup::trim(ShardKey key, Offset before, std::int64_t deadline_monotonic_us,
                     Reply<TrimOutcome> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const Shard* shard = state_->find(key);
  if (shard == nullptr) return reply(refuse(not_open(key)));
  if (shard->successor) {
    if (before > shard->successor->first)
      return reply(refuse(Errc::kUnavailable, "the shard has moved; retry"));
    before = std::min(before, shard->next);
  }
  // A slip: clamped, it would delete everything.
  if (before > shard->next) {
    return reply(std::unexpected(
        Refusal{.error = Error(Errc::kOffsetOutOfRange,
                               fmt::format("offset {} is above the end, {}: nothing was trimmed",
                                           before.value(), shard->next.value())),
                .bounds = bounds_of(*shard)}));
  }
  if (before <= shard->start) return reply(TrimOutcome{.start = shard->start});
  const auto id = propose_command(encode_trim_shard(key, before), EntryUse::kGivesSpaceBack);
  if (!id) return reply(refuse(id.error()));
  const auto waits = replica_.wait_for(*id, deadline_monotonic_us,
                                       [before, reply = std::move(reply)](Fate fate) mutable {
                                         if (fate != Fate::kApplied)
                                           return reply(std::unexpected(not_applied(fate)));
                                         reply(TrimOutcome{.start = before});
                                       });
  CHECK(waits.has_value());
}

Result<LogId> DataGroup::propose_command(Payload command, EntryUse use, TimeUs stamp_least) {
  if (!replica_.admitting()) return std::unexpected(replica_.refusal());
  TRY(hooks_.understood(version_of_shard_command(command.bytes())));
  if (!replica_.can_wait()) return fail(Errc::kOverloaded, "too many requests wait; retry");
  switch (replica_.room(command.size(), use)) {
    case storage::Room::kReady:
      break;
    case storage::Room::kPreparing:
      if (const auto stall = replica_.checkpoint_stall()) return std::unexpected(*stall);
      return fail(Errc::kOverloaded, "a segment is being prepared; retry");
    case storage::Room::kNoSpace:
    case storage::Room::kFailed:
      return std::unexpected(replica_.room_error());
  }
  return propose_entry(std::move(command), stamp_least);
}

void DataGroup::answer_after(const Result<std::optional<LogId>>& last,
                             std::int64_t deadline_monotonic_us, Reply<Done> reply) {
  if (!last) return reply(refuse(last.error()));
  const std::optional<LogId>& id = *last;
  if (!id) return reply(Done{});
  const auto waits =
      replica_.wait_for(*id, deadline_monotonic_us, [reply = std::move(reply)](Fate fate) mutable {
        if (fate != Fate::kApplied) return reply(std::unexpected(not_applied(fate)));
        reply(Done{});
      });
  CHECK(waits.has_value());
}

void DataGroup::on_applied(const Entry& entry) {
  admission_.applied(entry);
  if (entry.header.kind == EntryKind::kBatch && replica_.admitting()) {
    appended_.records += entry.header.record_count;
    appended_.bytes += entry.payload.size();
    load_.add(entry);
  }
  if (entry.header.kind == EntryKind::kCommand) {
    if (const auto shard = shard_of_command(entry.payload.bytes())) {
      forget_below_start(*shard);
      reader_.on_bounds_changed(*shard);
      mover_.on_applied(*shard);
    }
  }
  reader_.on_applied(entry);
}

std::optional<std::int64_t> DataGroup::on_timer(const Now& now) {
  drain_queue(now);
  if (starts_untold_) forget_below_starts();
  // It wants to be called every second, as the next one does.
  std::int64_t next = retainer_.on_timer(now);
  spread_.on_tick(now);
  idle_work_.on_tick(now);
  load_.on_tick(now.monotonic_us);
  mover_.on_tick(now);
  if (const auto keeper_wants = members_.on_timer(now)) next = std::min(next, *keeper_wants);
  if (const auto reader_wants = reader_.on_timer(now)) next = std::min(next, *reader_wants);
  if (const auto members_want = coordinator_.on_timer(now)) next = std::min(next, *members_want);
  if (!queue_.empty()) next = std::min(next, now.monotonic_us + kRoomPollUs);
  return next;
}

}  // namespace lignum::server
