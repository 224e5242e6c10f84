#include "server/state/shard/producer_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

namespace {

constexpr std::int64_t kSequences = std::int64_t{std::numeric_limits<std::int32_t>::max()} + 1;

std::int32_t last_sequence_of(std::int32_t first, std::uint32_t records) {
  return static_cast<std::int32_t>((std::int64_t{first} + records - 1) % kSequences);
}

// Checks a batch of a producer that has no state in this shard.
ProducerVerdict check_unknown_producer(std::optional<ProducerId> evicted,
                                       const ProducerInfo& producer_info,
                                       EvictionRecovery eviction_recovery) {
  // A Kafka client reacts to the refusals below by raising its epoch, not by requesting a new id.
  // The threshold would therefore lock it out of this shard forever.
  if (eviction_recovery == EvictionRecovery::kNewEpoch && producer_info.epoch > 0) evicted.reset();
  // Either the producer was evicted or its first batch has not arrived. Accepting this one could
  // store it twice, or ahead of its predecessor.
  if (producer_info.base_sequence != 0) {
    return Error(Errc::kUnknownProducer,
                 fmt::format("producer {} begins at sequence {}, but this shard does not know the "
                             "producer; request a new producer id",
                             producer_info.id.value(), producer_info.base_sequence));
  }
  // Sequence 0 does not prove that the producer is new: this may be the retry of a first batch
  // whose producer was evicted in between. Only an id above all evicted ones rules that out.
  if (evicted && producer_info.id <= *evicted) {
    return Error(Errc::kUnknownProducer,
                 fmt::format("this shard may have evicted producer {} (it has evicted producers up "
                             "to {}), so the batch may be a duplicate; request a new producer id",
                             producer_info.id.value(), evicted->value()));
  }
  return ProducerAccepts{};
}

}  // namespace

std::int32_t sequence_after(std::int32_t sequence, std::uint32_t records) {
  return static_cast<std::int32_t>((std::int64_t{sequence} + records) % kSequences);
}

ProducerVerdict check_producer_batch(const ProducerState* session,
                                     std::optional<ProducerId> evicted,
                                     const ProducerInfo& producer_info, std::uint32_t records,
                                     EvictionRecovery eviction_recovery) {
  // Content ids are hashes and do not ascend, so no threshold can tell an evicted one from a new
  // one. Storing a late retry twice is better than refusing new records.
  if (is_content_id(producer_info.id)) {
    if (session == nullptr) return ProducerAccepts{};
    return ProducerDuplicate{.original = session->batches.back()};
  }
  if (session == nullptr) {
    return check_unknown_producer(evicted, producer_info, eviction_recovery);
  }
  // Sequences restart in each epoch, so the epoch is compared first. Otherwise a new batch could
  // match an old one, and be acknowledged without being stored.
  if (producer_info.epoch < session->epoch) {
    return Error(Errc::kProducerFenced,
                 fmt::format("producer {} has epoch {}; epoch {} is fenced",
                             producer_info.id.value(), session->epoch, producer_info.epoch));
  }
  if (producer_info.epoch > session->epoch) {
    if (producer_info.base_sequence == 0) return ProducerAccepts{};
    return Error(
        Errc::kOutOfSequence,
        fmt::format("producer {} begins epoch {} at sequence {}; it must begin at 0",
                    producer_info.id.value(), producer_info.epoch, producer_info.base_sequence));
  }
  // Both ends must match. A longer batch with the same first sequence contains records that the
  // original lacks, and acknowledging it as a duplicate would lose them.
  const std::int32_t last = last_sequence_of(producer_info.base_sequence, records);
  for (const ProducedBatch& batch : session->batches) {
    if (batch.first_sequence == producer_info.base_sequence && batch.last_sequence == last) {
      return ProducerDuplicate{.original = batch};
    }
  }
  // Refusing a gap preserves the producer's order: once a batch is refused, so are those that were
  // sent behind it, until the client has resent it.
  const std::int32_t expected = sequence_after(session->batches.back().last_sequence, 1);
  if (producer_info.base_sequence == expected) return ProducerAccepts{};
  return Error(Errc::kOutOfSequence,
               fmt::format("producer {} sent sequence {}; the next one is {}",
                           producer_info.id.value(), producer_info.base_sequence, expected));
}

const ProducerState* ProducerTable::find(ProducerId id) const {
  const auto found = sessions_.find(id);
  return found == sessions_.end() ? nullptr : &found->second;
}

std::optional<ProducerId> ProducerTable::record(const ProducerInfo& producer_info,
                                                const ProducedBatch& batch) {
  const auto [at, is_new] = sessions_.try_emplace(producer_info.id);
  ProducerState& session = at->second;
  LruList& lru = lru_of(producer_info.id);
  // Recency is measured in offsets, which are unique and follow from the log. All replicas thus
  // evict the same producer, and restore() can rebuild the order from the batches alone.
  if (!is_new) lru.by_offset.erase(session.batches.back().base_offset);
  if (is_new || producer_info.epoch != session.epoch || is_content_id(producer_info.id))
    session.batches.clear();
  session.epoch = producer_info.epoch;
  if (session.batches.size() == ProducerState::kBatchesMax) {
    session.batches.erase(session.batches.begin());
  }
  session.batches.push_back(batch);
  lru.by_offset.emplace(batch.base_offset, producer_info.id);
  if (lru.by_offset.size() <= lru.sessions_max) return std::nullopt;
  const ProducerId oldest = lru.by_offset.begin()->second;
  lru.by_offset.erase(lru.by_offset.begin());
  sessions_.erase(oldest);
  // Content ids lie above all allocated ids. As the threshold, one of them would make the shard
  // refuse every new producer.
  if (!is_content_id(oldest)) evicted_ = std::max(evicted_.value_or(oldest), oldest);
  return oldest;
}

void ProducerTable::evict_all() {
  for (const auto& [offset, id] : producers_.by_offset) {
    evicted_ = std::max(evicted_.value_or(id), id);
  }
  sessions_.clear();
  producers_.by_offset.clear();
  contents_.by_offset.clear();
}

Result<void> ProducerTable::restore(ProducerId id, ProducerState session) {
  CHECK(!session.batches.empty());
  LruList& lru = lru_of(id);
  if (lru.by_offset.size() >= lru.sessions_max || sessions_.contains(id) ||
      lru.by_offset.contains(session.batches.back().base_offset)) {
    return fail(Errc::kCorrupt, "a producer's record contradicts those before it");
  }
  lru.by_offset.emplace(session.batches.back().base_offset, id);
  sessions_.emplace(id, std::move(session));
  return {};
}

}  // namespace lignum::server
