#pragma once

// Producer state for idempotent appends (KIP-98). Each shard has a ProducerTable in the replicated
// state (ShardState), and the leader checks new batches against it (append_admission.h).
//
// A session is the ProducerState of one producer. To evict a producer is to forget its session. A
// content id is a producer id that is derived from the records of one batch instead of being
// allocated, so that a repeated request is recognized even if its sender keeps no state.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

// One remembered batch of a producer.
struct ProducedBatch {
  std::int32_t first_sequence = 0;
  std::int32_t last_sequence = 0;
  Offset base_offset;
  WallTime append_time{};
  // The shard's hash chain is a running hash over all its batches.
  Hash128 chain;  // of the shard, after the batch
  friend bool operator==(const ProducedBatch&, const ProducedBatch&) = default;
};

// Returns `sequence` + `records`. Wraps from 2^31 - 1 to 0.
[[nodiscard]] std::int32_t sequence_after(std::int32_t sequence, std::uint32_t records);

// The state that a shard keeps for one producer.
struct ProducerState {
  // Number of batches remembered. A client has at most this many batches in flight.
  static constexpr std::size_t kBatchesMax = 5;

  // Kafka's producer epoch. Batches with a lower epoch are fenced.
  std::int16_t epoch = 0;
  // The producer's latest batches, oldest first. Never empty.
  std::vector<ProducedBatch> batches;
  friend bool operator==(const ProducerState&, const ProducerState&) = default;
};

// The verdict on a batch: append it, reply with the offsets of the earlier batch that it
// duplicates, or refuse it with kOutOfSequence, kUnknownProducer or kProducerFenced.
struct ProducerAccepts {};
struct ProducerDuplicate {
  ProducedBatch original;
};
using ProducerVerdict = std::variant<ProducerAccepts, ProducerDuplicate, Error>;

// How a producer recovers after a shard has evicted its state.
enum class EvictionRecovery : std::uint8_t {
  // The producer requests a new id. Lignum's own clients do this.
  kNewId,
  // Kafka clients keep the id, raise the epoch and restart at sequence 0. A batch is stored twice
  // if its reply is lost and the producer is evicted before the retry.
  kNewEpoch,
};

// Checks a batch of `records` records against the producer's state. `session` is null if the shard
// has no state for the producer. The producer's id must then be higher than `evicted`, the highest
// id that the shard has evicted, unless `eviction_recovery` is kNewEpoch and the producer has
// raised its epoch. A batch with a content id is accepted if there is no state, and is a duplicate
// otherwise.
[[nodiscard]] ProducerVerdict check_producer_batch(
    const ProducerState* session, std::optional<ProducerId> evicted,
    const ProducerInfo& producer_info, std::uint32_t records,
    EvictionRecovery eviction_recovery = EvictionRecovery::kNewId);

// The state of the idempotent producers of one shard.
//
// A producer numbers its records. A retried batch is found among the producer's last five batches,
// and the reply has its original offsets (KIP-98). The table is part of the replicated state: only
// applied entries change it and cause evictions, so it is the same on every replica and after every
// replay.
//
// An unknown producer must start at sequence 0, and its id must be higher than every evicted id.
// The cluster allocates ids in ascending order, so a producer with a lower id may have been
// evicted. Such a producer is refused with kUnknownProducer and requests a new id
// (docs/design/0006-evicted-producers.md).
//
// Content ids have separate entries, with one batch each, and a separate limit, so that they evict
// no producer. An evicted content id is treated as new.
class ProducerTable {
 public:
  // Maximum number of producers per shard. Above it, the least recently used one is evicted.
  static constexpr std::size_t kSessionsMax = 10'000;
  // Maximum number of content ids per shard, evicted in the same way.
  static constexpr std::size_t kContentsMax = 2'000;

  // `sessions_max` is at least 1 and must be the same on all replicas for the lifetime of the
  // group, because evictions are a function of the log. Tests use a lower limit.
  explicit ProducerTable(std::size_t sessions_max = kSessionsMax)
      : producers_{.sessions_max = sessions_max},
        contents_{.sessions_max = std::min(sessions_max, kContentsMax)} {}

  // Returns the state of a producer or content id, or null if it is not remembered.
  [[nodiscard]] const ProducerState* find(ProducerId id) const;
  // Number of producers that are remembered, without content ids.
  [[nodiscard]] std::size_t size() const { return producers_.by_offset.size(); }
  // Returns all remembered states, including those of content ids.
  [[nodiscard]] const std::map<ProducerId, ProducerState>& sessions() const { return sessions_; }
  // The highest id of a producer that was ever evicted, or nullopt if none was.
  [[nodiscard]] std::optional<ProducerId> evicted() const { return evicted_; }

  // Records an applied batch. Returns the producer that was evicted for it, if any.
  std::optional<ProducerId> record(const ProducerInfo& producer_info, const ProducedBatch& batch);
  // Adds a producer while the table is loaded from a saved copy of the state. Fails with kCorrupt
  // if its id or its last batch is already present, or the table is full.
  Result<void> restore(ProducerId id, ProducerState session);
  // Sets evicted() while the table is loaded from a saved copy of the state.
  void restore_evicted(std::optional<ProducerId> evicted) { evicted_ = evicted; }
  // Evicts every producer.
  void evict_all();

  friend bool operator==(const ProducerTable&, const ProducerTable&) = default;

 private:
  // Entries that share one limit, ordered by the offset of their last batch.
  struct LruList {
    std::size_t sessions_max;
    std::map<Offset, ProducerId> by_offset = {};
    friend bool operator==(const LruList&, const LruList&) = default;
  };
  [[nodiscard]] LruList& lru_of(ProducerId id) {
    return is_content_id(id) ? contents_ : producers_;
  }

  std::map<ProducerId, ProducerState> sessions_;
  LruList producers_;
  LruList contents_;
  std::optional<ProducerId> evicted_;
};

}  // namespace lignum::server
