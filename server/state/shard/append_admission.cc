#include "server/state/shard/append_admission.h"

#include <fmt/format.h>

#include <cstddef>
#include <deque>
#include <map>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

namespace {

// Returns a state without batches if the producer is unknown.
ProducerState applied_session(const Shard& shard, ProducerId producer, Offset retained_from) {
  std::optional<ProducerState> applied = shard.producers.find(producer);
  if (!applied) return {};
  // A content id whose records were deleted counts as new. Otherwise a second import of a file
  // would be acknowledged although none of it can be read. Only the oldest section of a moved shard
  // is trimmed (invariant H4), so an untrimmed one needs the caller to say what is deleted.
  const Offset retained = shard.start > shard.first ? shard.start : retained_from;
  const bool deleted = is_content_id(producer) && applied->batches.back().base_offset < retained;
  return deleted ? ProducerState() : *std::move(applied);
}

}  // namespace

void Admission::begin() {
  CHECK(!active_ && in_flight_.empty() && dropping_.empty() && sealing_.empty());
  active_ = true;
}

void Admission::end() {
  // The next leader may commit these entries or overwrite them. Before this replica admits again,
  // it applies a no-op of its new term, so the state then includes all that survived (invariant
  // A2).
  in_flight_.clear();
  dropping_.clear();
  sealing_.clear();
  active_ = false;
}

const Admission::ShardQueue* Admission::queue_of(ShardKey shard) const {
  const auto found = in_flight_.find(shard);
  // A queue is never empty, because applied() removes empty ones.
  return found == in_flight_.end() ? nullptr : &found->second;
}

std::span<const Admission::ProducerInFlight> Admission::ShardQueue::of(ProducerId producer) const {
  const auto found = by_producer.find(producer);
  return found == by_producer.end() ? std::span<const ProducerInFlight>() : found->second;
}

AdmissionVerdict Admission::decide(const AdmissionRequest& request) const {
  if (!active_)
    return Refused{.error = Error(Errc::kNotLeader, "this replica is not the active leader")};
  CHECK(request.record_count > 0);
  const Shard* shard = state_.find(request.shard);
  // A batch after the drop in the log could not be applied, and would halt the replica.
  if (shard == nullptr || dropping_.contains(request.shard)) {
    return Refused{.error = state_.not_open(request.shard)};
  }
  // The next section begins at the offset at which this one is sealed, so no batch may follow a
  // seal, even one that is only proposed (invariant H1). Such a seal can still be lost in an
  // election, so the client is not redirected until it is applied.
  const auto seal = sealing_.find(request.shard);
  if (shard->successor || seal != sealing_.end()) {
    return Refused{.error = Error(Errc::kNotLeader, "the shard has moved to another group"),
                   .depends_on = shard->successor ? std::nullopt : std::optional(seal->second)};
  }
  const ShardQueue* shard_queue = queue_of(request.shard);
  // Appends do not wait for each other's commit, so the offset must follow the batches in flight.
  // If one of those is overwritten, Raft discards all later entries too, and no hole remains.
  const Offset next = shard_queue == nullptr ? shard->next
                                             : shard_queue->queue.back().base_offset +
                                                   shard_queue->queue.back().record_count;
  // Check for duplicates first: a retried conditional append has itself advanced the offset.
  AdmissionVerdict verdict = decide_producer(*shard, shard_queue, request, next);
  if (!std::holds_alternative<Admitted>(verdict)) return verdict;
  if (request.expected_offset && *request.expected_offset != next) {
    // A client takes a mismatch as proof that other records exist. While `next` counts uncommitted
    // batches that is not certain, so the refusal waits for the last of them (invariant A3).
    return Refused{
        .error = Error(Errc::kOffsetMismatch,
                       fmt::format("offset {} was expected; the shard's next offset is {}",
                                   request.expected_offset->value(), next.value())),
        .depends_on =
            shard_queue == nullptr ? std::nullopt : std::optional(shard_queue->queue.back().id)};
  }
  return verdict;
}

AdmissionVerdict Admission::decide_producer(const Shard& shard, const ShardQueue* shard_queue,
                                            const AdmissionRequest& request, Offset next) const {
  if (!request.producer) return Admitted{.base_offset = next};
  // The producer state as it will be once all entries in flight are applied.
  ProducerState session = applied_session(shard, request.producer->id, request.retained_from);
  std::optional<LogId> depends_on;
  const std::span<const ProducerInFlight> producer_batches =
      shard_queue == nullptr ? std::span<const ProducerInFlight>()
                             : shard_queue->of(request.producer->id);
  for (const auto& [batch, producer_info] : producer_batches) {
    const bool same_batch =
        producer_info == *request.producer && batch.record_count == request.record_count;
    // The original is not committed yet, so the retry must share its outcome instead of being
    // acknowledged now. A content id identifies its batch even if the counts differ, because a node
    // may omit lines that it has already stored (docs/design/0015-content-ids.md).
    if (same_batch || is_content_id(producer_info.id)) {
      return DuplicateInFlight{.original = batch.id};
    }
    if (producer_info.epoch != session.epoch) session.batches.clear();
    session.epoch = producer_info.epoch;
    session.batches.push_back(
        {.first_sequence = producer_info.base_sequence,
         .last_sequence = sequence_after(producer_info.base_sequence, batch.record_count - 1),
         .base_offset = batch.base_offset,
         .append_time = WallTime(),
         .chain = {}});
    depends_on = batch.id;
  }
  const ProducerVerdict verdict =
      check_producer_batch(session.batches.empty() ? nullptr : &session, shard.producers.evicted(),
                           *request.producer, request.record_count, request.eviction_recovery);
  // The loop has returned for every duplicate of a batch in flight. This original is thus applied,
  // and has a real append time and hash chain rather than the placeholders above.
  if (const auto* duplicate = std::get_if<ProducerDuplicate>(&verdict)) {
    return DuplicateApplied{.original = duplicate->original};
  }
  if (const auto* error = std::get_if<Error>(&verdict)) {
    return Refused{.error = *error, .depends_on = depends_on};
  }
  // One more batch would push an unacknowledged one out of the producer's state, and its retry
  // would no longer be recognized (invariant A5). This check comes last, so that a producer at the
  // limit can still retry.
  if (producer_batches.size() >= ProducerState::kBatchesMax) {
    return Refused{.error =
                       Error(Errc::kOverloaded,
                             fmt::format("producer {} has {} unacknowledged batches "
                                         "in this shard, which is the limit; retry",
                                         request.producer->id.value(), producer_batches.size()))};
  }
  return Admitted{.base_offset = next};
}

void Admission::accepted(const AdmissionRequest& request, Offset base_offset, LogId id) {
  CHECK(active_);
  ShardQueue& shard_queue = in_flight_[request.shard];
  std::deque<InFlight>& queue = shard_queue.queue;
  CHECK(queue.empty() || queue.back().base_offset + queue.back().record_count == base_offset);
  InFlight batch{.id = id, .base_offset = base_offset, .record_count = request.record_count};
  if (request.producer) {
    batch.producer = request.producer->id;
    shard_queue.by_producer[request.producer->id].push_back(
        {.batch = batch, .producer_info = *request.producer});
  }
  queue.push_back(batch);
}

void Admission::dropping(ShardKey shard, LogId id) {
  CHECK(active_);
  dropping_.insert_or_assign(shard, id);
}

void Admission::sealing(ShardKey shard, LogId id) {
  CHECK(active_);
  sealing_.emplace(shard, id);
}

void Admission::applied(const Entry& entry) {
  if (!active_) return;
  if (entry.header.kind == EntryKind::kBatch) retire(entry);
  if (entry.header.kind == EntryKind::kCommand) {
    const auto is_this_entry = [id = entry.header.id()](const auto& each) {
      return each.second == id;
    };
    std::erase_if(dropping_, is_this_entry);
    std::erase_if(sealing_, is_this_entry);
  }
}

std::size_t Admission::in_flight() const {
  std::size_t count = dropping_.size() + sealing_.size();
  for (const auto& [shard, shard_queue] : in_flight_) count += shard_queue.queue.size();
  return count;
}

void Admission::retire(const Entry& entry) {
  const auto found = in_flight_.find(entry.header.shard);
  // A leader applies entries in the order in which it admitted them.
  CHECK(found != in_flight_.end());
  ShardQueue& shard_queue = found->second;
  CHECK(!shard_queue.queue.empty());
  const InFlight& oldest = shard_queue.queue.front();
  CHECK(oldest.id == entry.header.id());
  if (oldest.producer) {
    const auto producer_queue = shard_queue.by_producer.find(*oldest.producer);
    CHECK(producer_queue != shard_queue.by_producer.end() &&
          producer_queue->second.front().batch.id == oldest.id);
    producer_queue->second.erase(producer_queue->second.begin());
    if (producer_queue->second.empty()) shard_queue.by_producer.erase(producer_queue);
  }
  shard_queue.queue.pop_front();
  if (shard_queue.queue.empty()) in_flight_.erase(found);
}

}  // namespace lignum::server
