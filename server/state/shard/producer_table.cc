#include "server/state/shard/producer_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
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

ContentIdTable::Slots::const_iterator ContentIdTable::lower_bound(ProducerId id) const {
  return std::ranges::partition_point(by_id_,
                                      [&](std::uint16_t slot) { return entries_[slot].id < id; });
}

ContentIdTable::Slots::const_iterator ContentIdTable::lower_bound(Offset offset) const {
  return std::ranges::partition_point(
      by_offset_, [&](std::uint16_t slot) { return entries_[slot].batch.base_offset < offset; });
}

const ContentIdTable::Entry* ContentIdTable::find(ProducerId id) const {
  const auto at = lower_bound(id);
  return at != by_id_.end() && entries_[*at].id == id ? &entries_[*at] : nullptr;
}

std::size_t ContentIdTable::memory_bytes() const {
  return entries_.capacity() * sizeof(Entry) +
         (by_id_.capacity() + by_offset_.capacity()) * sizeof(Slots::value_type);
}

std::optional<ProducerId> ContentIdTable::put(const Entry& entry) {
  std::optional<ProducerId> evicted;
  const Entry* replaced = find(entry.id);
  if (replaced == nullptr && size() == entries_max_) {
    replaced = &entries_[by_offset_.front()];
    evicted = replaced->id;
  }
  // The new entry takes the slot of the one that it replaces, so only slot numbers ever move.
  auto slot = static_cast<std::uint16_t>(size());
  if (replaced == nullptr) {
    entries_.emplace_back();
  } else {
    const auto at = lower_bound(replaced->id);
    slot = *at;
    by_id_.erase(at);
    by_offset_.erase(lower_bound(replaced->batch.base_offset));
  }
  entries_[slot] = entry;
  by_id_.insert(lower_bound(entry.id), slot);
  by_offset_.insert(lower_bound(entry.batch.base_offset), slot);
  return evicted;
}

bool ContentIdTable::restore(const Entry& entry) {
  const auto next = lower_bound(entry.batch.base_offset);
  if (size() == entries_max_ || find(entry.id) != nullptr ||
      (next != by_offset_.end() && entries_[*next].batch.base_offset == entry.batch.base_offset)) {
    return false;
  }
  put(entry);
  return true;
}

bool ContentIdTable::operator==(const ContentIdTable& other) const {
  return entries_max_ == other.entries_max_ &&
         std::ranges::equal(by_id_, other.by_id_, [&](std::uint16_t ours, std::uint16_t theirs) {
           return entries_[ours] == other.entries_[theirs];
         });
}

std::optional<ProducerState> ProducerTable::find(ProducerId id) const {
  if (is_content_id(id)) {
    const ContentIdTable::Entry* const entry = contents_.find(id);
    if (entry == nullptr) return std::nullopt;
    return ProducerState{.epoch = entry->epoch, .batches = {entry->batch}};
  }
  const auto found = sessions_.find(id);
  return found == sessions_.end() ? std::nullopt : std::optional(found->second);
}

void ProducerTable::for_each(
    const CopyableFunction<void(ProducerId, const ProducerState&)>& visit) const {
  // Content ids lie above all allocated ids.
  for (const auto& [id, session] : sessions_) visit(id, session);
  ProducerState session;
  for (std::size_t rank = 0; rank < contents_.size(); ++rank) {
    const ContentIdTable::Entry& entry = contents_[rank];
    session.epoch = entry.epoch;
    session.batches.assign(1, entry.batch);
    visit(entry.id, session);
  }
}

std::size_t ProducerTable::memory_bytes() const {
  // A node in each map, and the batches of a producer that has sent about three.
  constexpr std::size_t kSessionBytes = 320;
  return sessions_.size() * kSessionBytes + contents_.memory_bytes();
}

std::optional<ProducerId> ProducerTable::record(const ProducerInfo& producer_info,
                                                const ProducedBatch& batch) {
  // An evicted content id does not raise evicted_. Content ids lie above all allocated ids, so as
  // the threshold, one of them would make the shard refuse every new producer.
  if (is_content_id(producer_info.id))
    return contents_.put({.id = producer_info.id, .epoch = producer_info.epoch, .batch = batch});
  const auto [at, is_new] = sessions_.try_emplace(producer_info.id);
  ProducerState& session = at->second;
  // Recency is measured in offsets, which are unique and follow from the log. All replicas thus
  // evict the same producer, and restore() can rebuild the order from the batches alone.
  if (!is_new) by_offset_.erase(session.batches.back().base_offset);
  if (producer_info.epoch != session.epoch) session.batches.clear();
  session.epoch = producer_info.epoch;
  if (session.batches.size() == ProducerState::kBatchesMax) {
    session.batches.erase(session.batches.begin());
  }
  session.batches.push_back(batch);
  by_offset_.emplace(batch.base_offset, producer_info.id);
  if (by_offset_.size() <= sessions_max_) return std::nullopt;
  const ProducerId oldest = by_offset_.begin()->second;
  by_offset_.erase(by_offset_.begin());
  sessions_.erase(oldest);
  evicted_ = std::max(evicted_.value_or(oldest), oldest);
  return oldest;
}

void ProducerTable::evict_all() {
  for (const auto& [offset, id] : by_offset_) evicted_ = std::max(evicted_.value_or(id), id);
  sessions_.clear();
  by_offset_.clear();
  contents_.clear();
}

Result<void> ProducerTable::restore(ProducerId id, ProducerState session) {
  CHECK(!session.batches.empty());
  const ProducedBatch last = session.batches.back();
  const bool fits = is_content_id(id)
                        ? contents_.restore({.id = id, .epoch = session.epoch, .batch = last})
                        : size() < sessions_max_ && !sessions_.contains(id) &&
                              by_offset_.emplace(last.base_offset, id).second;
  if (!fits) return fail(Errc::kCorrupt, "a producer's record contradicts those before it");
  if (!is_content_id(id)) sessions_.emplace(id, std::move(session));
  return {};
}

}  // namespace lignum::server
