#pragma once

// Admission of appends on the leader: deduplication, sequence checks and offset assignment.
//
// An entry is in flight from its proposal to Raft until it is applied. A DropShard command deletes
// a shard. A SealShard command ends appends to a shard in this Raft group, because the shard moves
// to another group.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/producer_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

// The properties of a batch that admission needs.
struct AdmissionRequest {
  ShardKey shard;
  std::uint32_t record_count = 0;
  std::optional<ProducerInfo> producer;
  // If set, the batch is appended only if its first record gets this offset.
  std::optional<Offset> expected_offset;
  // How the producer continues if the shard has evicted its state.
  EvictionRecovery eviction_recovery = EvictionRecovery::kNewId;
  // For a shard that has moved: the records below this offset are known to be deleted.
  Offset retained_from{};
};

// Propose the batch with this base offset.
struct Admitted {
  Offset base_offset;
};
// The batch was already appended. Reply with its original offsets.
struct DuplicateApplied {
  ProducedBatch original;
};
// The same batch is in flight. Wait for this entry and reply with its outcome.
struct DuplicateInFlight {
  LogId original;
};
// Do not append the batch.
struct Refused {
  Error error;
  // Set if the refusal depends on entries that are not committed yet. Send it only after this entry
  // is applied, and only if this replica still leads.
  std::optional<LogId> depends_on = std::nullopt;
};
using AdmissionVerdict = std::variant<Admitted, DuplicateApplied, DuplicateInFlight, Refused>;

// Decides whether an append is a duplicate, whether it is in sequence, and which offset it gets.
// The decision considers the applied state and the entries in flight (invariant A).
//
// Owned by a DataGroup; called on its reactor. Active from begin() to end(). For each append, the
// owner calls decide(), which changes nothing; accepted(), immediately after the Raft core has
// taken the entry; and applied(), after the entry is committed and applied.
class Admission {
 public:
  // `state` must outlive this object.
  explicit Admission(const ShardState& state) : state_(state) {}

  // This replica leads and has applied its own no-op, so nothing is in flight.
  void begin();
  // This replica no longer leads. Forgets everything in flight.
  void end();
  [[nodiscard]] bool active() const { return active_; }

  // Refuses with kNotLeader if not active.
  [[nodiscard]] AdmissionVerdict decide(const AdmissionRequest& request) const;
  // The core accepted a DropShard. From now on appends to this shard are refused, although the
  // state contains the shard until the entry is applied.
  void dropping(ShardKey shard, LogId id);
  // The same for a SealShard. Appends are refused with kNotLeader once it is applied.
  void sealing(ShardKey shard, LogId id);
  [[nodiscard]] bool is_sealing(ShardKey shard) const { return sealing_.contains(shard); }
  // The core accepted the batch as entry `id`.
  void accepted(const AdmissionRequest& request, Offset base_offset, LogId id);
  // `entry` was applied to the state.
  void applied(const Entry& entry);
  // Number of accepted batches, drops and seals that are not applied yet.
  [[nodiscard]] std::size_t in_flight() const;

 private:
  struct InFlight {
    LogId id;
    Offset base_offset;
    std::uint32_t record_count = 0;
    std::optional<ProducerId> producer;
  };
  struct ProducerInFlight {
    InFlight batch;
    ProducerInfo producer_info;
  };
  // The batches of one shard in flight. Bounded by the core's uncommitted_bytes_max.
  struct ShardQueue {
    std::deque<InFlight> queue;
    // The same batches by producer, at most ProducerState::kBatchesMax each.
    std::map<ProducerId, std::vector<ProducerInFlight>> by_producer;
    // Oldest first.
    [[nodiscard]] std::span<const ProducerInFlight> of(ProducerId producer) const;
  };

  [[nodiscard]] AdmissionVerdict decide_producer(const Shard& shard, const ShardQueue* shard_queue,
                                                 const AdmissionRequest& request,
                                                 Offset next) const;
  [[nodiscard]] const ShardQueue* queue_of(ShardKey shard) const;
  void retire(const Entry& batch);

  const ShardState& state_;
  bool active_ = false;
  std::map<ShardKey, ShardQueue> in_flight_;
  // Drops and seals in flight; at most one of each for each shard of the state.
  std::map<ShardKey, LogId> dropping_;
  std::map<ShardKey, LogId> sealing_;
};

}  // namespace lignum::server
