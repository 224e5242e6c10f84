#include "server/group/data/appender.h"

#include <fmt/format.h>

#include <cstdint>
#include <expected>
#include <optional>
#include <utility>
#include <variant>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/output.h"
#include "server/base/waiters.h"
#include "server/group/data/append_queue.h"
#include "server/group/data/read/closed_time_proposer.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/replica/disk_space_guard.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/record_batch.h"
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

void Appender::append(AppendRequest request, Reply<AppendOutcome> reply) {
  if (!request.keeps_order && !replica_.admitting()) {
    return reply(std::unexpected(not_admitting(replica_)));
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

void Appender::wake() {
  if (!queue_.empty()) replica_.wake_by(env_.now().monotonic);
}

void Appender::on_timer(MonotonicTime now) {
  queue_.release_delayed(now);
  for (AppendQueue::Append& late : queue_.sweep(now)) {
    late.reply(
        refuse(Errc::kTimeout,
               fmt::format("the append timed out in the queue of group {} and was not stored; "
                           "retry",
                           replica_.group().value())));
  }
  drain_queue();
}

bool Appender::is_in_transition(ShardKey shard) const {
  if (!replica_.admitting()) {
    // A new leader is known to clients before it has applied its no-op.
    return replica_.core().role() == raft::Role::kLeader && !replica_.halted() &&
           replica_.refusal().code() != Errc::kShuttingDown;
  }
  // A leadership transfer may be aborted.
  if (replica_.core().transferring() || mover_.pauses_appends()) return true;
  return state_.find(shard) == nullptr ? !is_purged_(shard.stream) && !state_.was_dropped(shard)
                                       : admission_.is_sealing(shard);
}

void Appender::drain_queue() {
  queue_.release([this](ShardKey shard) { return is_in_transition(shard); });
  while (queue_.front() != nullptr && serve_first()) {
  }
}

bool Appender::serve_first() {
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
    const Shard* const shard = state_.find(request.shard);
    if (shard != nullptr && shard->successor) {
      forward_(queue_.pop(), *shard->successor);
      return true;
    }
  }
  if (!replica_.admitting()) return reject(not_admitting(replica_));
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

void Appender::refuse_queue(const Refusal& refusal) {
  for (AppendQueue::Append& append : queue_.clear()) append.reply(std::unexpected(refusal));
}

std::optional<Offset> Appender::known_start(const AdmissionRequest& request) const {
  const Shard* const shard = state_.find(request.shard);
  const bool known =
      shard != nullptr && (shard->start > shard->first || request.retained_from >= shard->first);
  return known ? std::optional(shard->start) : std::nullopt;
}

void Appender::admit(AppendRequest request, Reply<AppendOutcome> reply) {
  // Admission refuses a shard that is not open, because that refusal must be confirmed first.
  if (const auto shard = store_.open(request.shard);
      !shard && state_.find(request.shard) != nullptr)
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

void Appender::propose_batch(AppendRequest request, Reply<AppendOutcome> reply, Offset base) {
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
        const Shard* state = state_.find(wanted.shard);
        reply(AppendOutcome{.base_offset = base,
                            .append_time = replica_.closed_time(),
                            .shard_chain = state == nullptr ? Hash128{} : state->chain,
                            .start = known_start(wanted)});
      });
  CHECK(waits.has_value());
}

void Appender::await_original(LogId original, const AppendRequest& request,
                              Reply<AppendOutcome> reply) {
  const auto waits =
      replica_.wait_for(original, request.deadline,
                        [this, wanted = admission_request(request),
                         reply = std::move(reply)](ProposalOutcome outcome) mutable {
                          if (outcome != ProposalOutcome::kApplied)
                            return reply(std::unexpected(not_applied(outcome)));
                          // Decide from the applied state only, regardless of which node leads now.
                          Admission checker(state_);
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

void Appender::refuse_when_applied(const Refused& refused, const AppendRequest& request,
                                   Reply<AppendOutcome> reply) {
  const auto make_reply = [this, shard = request.shard, error = refused.error] {
    Refusal refusal{.error = error};
    if (const Shard* state = state_.find(shard)) {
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

void Appender::refuse_when_confirmed(MonotonicTime deadline, CopyableFunction<Refusal()> make_reply,
                                     Reply<AppendOutcome> reply) {
  when_confirmed(replica_, deadline,
                 [make_reply = std::move(make_reply),
                  reply = std::move(reply)](const std::expected<Done, Refusal>& confirmed) mutable {
                   // The request was never admitted, so after an error it may be retried elsewhere.
                   reply(std::unexpected(confirmed ? make_reply() : confirmed.error()));
                 });
}

}  // namespace lignum::server
