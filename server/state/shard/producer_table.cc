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

// For a producer without a session.
ProducerVerdict judge_unknown(std::optional<ProducerId> evicted, const ProducerStamp& stamp,
                              Comeback comeback) {
  if (comeback == Comeback::kNewEpoch && stamp.epoch > 0) evicted.reset();
  if (stamp.base_sequence != 0) {
    return Error(Errc::kUnknownProducer,
                 fmt::format("producer {} begins at sequence {}, but this shard does not know the "
                             "producer; request a new producer id",
                             stamp.id.value(), stamp.base_sequence));
  }
  if (evicted && stamp.id <= *evicted) {
    return Error(
        Errc::kUnknownProducer,
        fmt::format("this shard may have forgotten producer {} (it has forgotten producers up to "
                    "{}), so the batch may be a duplicate; request a new producer id",
                    stamp.id.value(), evicted->value()));
  }
  return ProducerAccepts{};
}

}  // namespace

std::int32_t sequence_after(std::int32_t sequence, std::uint32_t records) {
  return static_cast<std::int32_t>((std::int64_t{sequence} + records) % kSequences);
}

ProducerVerdict judge_producer(const ProducerSession* session, std::optional<ProducerId> evicted,
                               const ProducerStamp& stamp, std::uint32_t records,
                               Comeback comeback) {
  if (is_content_id(stamp.id)) {
    if (session == nullptr) return ProducerAccepts{};
    return ProducerDuplicate{.original = session->batches.back()};
  }
  if (session == nullptr) {
    return judge_unknown(evicted, stamp, comeback);
  }
  if (stamp.epoch < session->epoch) {
    return Error(Errc::kProducerFenced, fmt::format("producer {} has epoch {}; epoch {} is fenced",
                                                    stamp.id.value(), session->epoch, stamp.epoch));
  }
  if (stamp.epoch > session->epoch) {
    if (stamp.base_sequence == 0) return ProducerAccepts{};
    return Error(Errc::kOutOfSequence,
                 fmt::format("producer {} begins epoch {} at sequence {}; it must begin at 0",
                             stamp.id.value(), stamp.epoch, stamp.base_sequence));
  }
  const std::int32_t last = last_sequence_of(stamp.base_sequence, records);
  for (const ProducedBatch& batch : session->batches) {
    if (batch.first_sequence == stamp.base_sequence && batch.last_sequence == last) {
      return ProducerDuplicate{.original = batch};
    }
  }
  const std::int32_t expected = sequence_after(session->batches.back().last_sequence, 1);
  if (stamp.base_sequence == expected) return ProducerAccepts{};
  return Error(Errc::kOutOfSequence, fmt::format("producer {} sent sequence {}; the next one is {}",
                                                 stamp.id.value(), stamp.base_sequence, expected));
}

const ProducerSession* ProducerTable::find(ProducerId id) const {
  const auto found = sessions_.find(id);
  return found == sessions_.end() ? nullptr : &found->second;
}

std::optional<ProducerId> ProducerTable::record(const ProducerStamp& stamp,
                                                const ProducedBatch& batch, Index index) {
  const auto [at, fresh] = sessions_.try_emplace(stamp.id);
  ProducerSession& session = at->second;
  Touched& others = touched(stamp.id);
  if (!fresh) others.by_offset.erase(session.batches.back().base_offset);
  if (fresh || stamp.epoch != session.epoch || is_content_id(stamp.id)) session.batches.clear();
  session.epoch = stamp.epoch;
  session.last_index = index;
  if (session.batches.size() == ProducerSession::kBatchesMax) {
    session.batches.erase(session.batches.begin());
  }
  session.batches.push_back(batch);
  others.by_offset.emplace(batch.base_offset, stamp.id);
  if (others.by_offset.size() <= others.sessions_max) return std::nullopt;
  const ProducerId oldest = others.by_offset.begin()->second;
  others.by_offset.erase(others.by_offset.begin());
  sessions_.erase(oldest);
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

Result<void> ProducerTable::restore(ProducerId id, ProducerSession session) {
  CHECK(!session.batches.empty());
  Touched& others = touched(id);
  if (others.by_offset.size() >= others.sessions_max || sessions_.contains(id) ||
      others.by_offset.contains(session.batches.back().base_offset)) {
    return fail(Errc::kCorrupt, "a producer's record contradicts those before it");
  }
  others.by_offset.emplace(session.batches.back().base_offset, id);
  sessions_.emplace(id, std::move(session));
  return {};
}

}  // namespace lignum::server
