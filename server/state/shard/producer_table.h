#pragma once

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
#include "raft/base/types.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

// One remembered batch of a producer.
struct ProducedBatch {
  std::int32_t first_sequence = 0;
  std::int32_t last_sequence = 0;
  Offset base_offset;
  TimeUs append_time = 0;
  Hash128 chain;  // of the shard, after the batch
  friend bool operator==(const ProducedBatch&, const ProducedBatch&) = default;
};

// Returns `sequence` + `records`. Wraps from 2^31 - 1 to 0.
[[nodiscard]] std::int32_t sequence_after(std::int32_t sequence, std::uint32_t records);

// What a shard remembers of one producer.
struct ProducerState {
  // Number of batches remembered. A client has at most this many batches in flight.
  static constexpr std::size_t kBatchesMax = 5;

  std::int16_t epoch = 0;
  // Index of the producer's last entry. Only for images that older versions read.
  Index last_index;
  // Oldest first, at least one.
  std::vector<ProducedBatch> batches;
  friend bool operator==(const ProducerState&, const ProducerState&) = default;
};

// The verdict on a batch: append it, reply with the original's offsets, or refuse it with
// kOutOfSequence, kUnknownProducer or kProducerFenced.
struct ProducerAccepts {};
struct ProducerDuplicate {
  ProducedBatch original;
};
using ProducerVerdict = std::variant<ProducerAccepts, ProducerDuplicate, Error>;

// What a producer does after a shard has forgotten it.
enum class EvictionRecovery : std::uint8_t {
  kNewId,
  // Kafka clients: the same id, with a higher epoch and from sequence 0. A batch is stored twice if
  // its reply is lost and the producer is forgotten before the retry.
  kNewEpoch,
};

// Checks a batch of `records` records against the producer's session. `session` is null if there is
// none; then the id must be higher than `evicted`, unless `comeback` allows its epoch. A batch with
// a content id is accepted if there is no session, else it is a duplicate.
[[nodiscard]] ProducerVerdict check_producer_batch(
    const ProducerState* session, std::optional<ProducerId> evicted,
    const ProducerInfo& producer_info, std::uint32_t records,
    EvictionRecovery eviction_recovery = EvictionRecovery::kNewId);

// The sessions of the idempotent producers of one shard.
//
// A producer numbers its records. A batch that is sent again is found among the producer's last
// five batches, and the reply has its original offsets (KIP-98). The table is part of the
// replicated state: only applied entries change it and evict sessions, so it is the same on every
// replica and after every replay.
//
// A producer without a session must start at sequence 0, and its id must be higher than every
// evicted id. The cluster allocates ids in ascending order, so a producer with a lower id may have
// had a session that was evicted. It is refused with kUnknownProducer and asks for a new id
// (docs/design/0006-evicted-producers.md).
//
// Content ids have sessions of their own, with one batch each, and a limit of their own, so that
// they evict no producer. One that was evicted is as good as new.
class ProducerTable {
 public:
  // Limit for the sessions of a shard. Above it the session that was used least recently is
  // evicted.
  static constexpr std::size_t kSessionsMax = 10'000;
  // The same for content ids.
  static constexpr std::size_t kContentsMax = 2'000;

  // `sessions_max` is at least 1 and must be the same on all replicas for the whole life of the
  // group, because evictions are a function of the log. Tests use fewer sessions.
  explicit ProducerTable(std::size_t sessions_max = kSessionsMax)
      : producers_{.sessions_max = sessions_max},
        contents_{.sessions_max = std::min(sessions_max, kContentsMax)} {}

  [[nodiscard]] const ProducerState* find(ProducerId id) const;
  // Number of producers that are remembered, without content ids.
  [[nodiscard]] std::size_t size() const { return producers_.by_offset.size(); }
  [[nodiscard]] const std::map<ProducerId, ProducerState>& sessions() const { return sessions_; }
  // The highest id of a producer that was ever evicted. Empty if none was.
  [[nodiscard]] std::optional<ProducerId> evicted() const { return evicted_; }

  // Records an applied batch. Returns the producer that was evicted for it, if any.
  std::optional<ProducerId> record(const ProducerInfo& producer_info, const ProducedBatch& batch,
                                   Index index);
  // Adds a session from a checkpoint or image. kCorrupt if the table cannot have contained it: its
  // id or its last batch is already there, or there are too many sessions.
  Result<void> restore(ProducerId id, ProducerState session);
  void restore_evicted(std::optional<ProducerId> evicted) { evicted_ = evicted; }
  // Evicts every session.
  void evict_all();

  friend bool operator==(const ProducerTable&, const ProducerTable&) = default;

 private:
  // Sessions that compete for the same places, ordered by the offset of their last batch.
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
