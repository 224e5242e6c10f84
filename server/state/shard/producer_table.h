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
#include "raft/base/function.h"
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

// The content ids of one shard, each with its one batch. Part of ProducerTable.
//
// Every shard that receives pushes soon has the maximum number, so their size matters: 60 bytes
// each, in three arrays that grow on demand (docs/design/0062-memory-at-size.md).
class ContentIdTable {
 public:
  struct Entry {
    ProducerId id;
    std::int16_t epoch = 0;
    ProducedBatch batch;
    friend bool operator==(const Entry&, const Entry&) = default;
  };

  // `entries_max` is between 1 and 65,536.
  explicit ContentIdTable(std::size_t entries_max) : entries_max_(entries_max) {}

  [[nodiscard]] std::size_t size() const { return entries_.size(); }
  // Returns the entry with the `rank`th lowest id. References are valid until the next change.
  [[nodiscard]] const Entry& operator[](std::size_t rank) const { return entries_[by_id_[rank]]; }
  // Returns null if the id is not remembered.
  [[nodiscard]] const Entry* find(ProducerId id) const;
  [[nodiscard]] std::size_t memory_bytes() const;

  // Adds the entry, or replaces the one with its id. If that needs room, evicts the entry with the
  // lowest offset and returns its id.
  std::optional<ProducerId> put(const Entry& entry);
  // Adds a saved entry. Returns false if its id or its offset is present, or the table is full.
  [[nodiscard]] bool restore(const Entry& entry);
  void clear() { *this = ContentIdTable(entries_max_); }

  // Ignores where the entries are stored, which differs after a restore.
  [[nodiscard]] bool operator==(const ContentIdTable& other) const;

 private:
  // Positions in entries_.
  using Slots = std::vector<std::uint16_t>;
  // Return the first element of by_id_ or by_offset_ whose entry is not below the argument.
  [[nodiscard]] Slots::const_iterator lower_bound(ProducerId id) const;
  [[nodiscard]] Slots::const_iterator lower_bound(Offset offset) const;

  std::size_t entries_max_;
  std::vector<Entry> entries_;
  Slots by_id_;
  Slots by_offset_;
};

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
// (docs/design/0006-producer-ids.md).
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
      : sessions_max_(sessions_max), contents_(std::min(sessions_max, kContentsMax)) {}

  // Returns a copy of the state of a producer or content id, or nullopt if it is not remembered.
  [[nodiscard]] std::optional<ProducerState> find(ProducerId id) const;
  // Number of producers that are remembered, without content ids.
  [[nodiscard]] std::size_t size() const { return sessions_.size(); }
  // True if neither a producer nor a content id is remembered.
  [[nodiscard]] bool empty() const { return sessions_.empty() && contents_.size() == 0; }
  // Visits all remembered states, including those of content ids, in the order of their ids. A
  // state is valid only during the call.
  void for_each(const CopyableFunction<void(ProducerId, const ProducerState&)>& visit) const;
  // An estimate of the heap memory that the table uses. Takes constant time.
  [[nodiscard]] std::size_t memory_bytes() const;
  // The highest id of a producer that was ever evicted, or nullopt if none was.
  [[nodiscard]] std::optional<ProducerId> evicted() const { return evicted_; }

  // Records an applied batch, which has a higher offset than all earlier ones. Returns the producer
  // that was evicted for it, if any.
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
  std::size_t sessions_max_;
  std::map<ProducerId, ProducerState> sessions_;
  // The producers in sessions_, by the offset of their last batch.
  std::map<Offset, ProducerId> by_offset_;
  ContentIdTable contents_;
  std::optional<ProducerId> evicted_;
};

}  // namespace lignum::server
