#pragma once

// Batches the writes of Core (raft/core.h), the Raft state machine of one replica, into persist
// operations, and tracks which of them are durable. The core performs no I/O: its owner, the host,
// writes each persist operation in one flush. A token (WriteToken) identifies the operation when
// the host reports that it is durable.
//
// Hard state and log writes form one ordered stream (output.h). An operation accumulates hard
// state, restore, truncation, entries, and the messages that depend on them. take() hands it to the
// host with the next token, and operations complete in token order. After each one, the disk holds
// the log and the hard state as of its take(). See thesis 3.8 and 10.2.1. Owned by Core; not
// thread-safe.

#include <cstddef>
#include <cstdint>
#include <optional>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "raft/ring_buffer.h"

namespace lignum::raft {

class WriteTracker {
 public:
  explicit WriteTracker(HardState durable) : durable_hard_state_(durable), hard_state_(durable) {}

  // The following methods add to the pending operation.

  // The term never decreases, and the vote does not change within a term (CHECKed).
  void save(const HardState& hard_state);
  // `entry` follows the last collected one, and its term was saved before (CHECKed).
  void append(Entry entry);
  // Removes the entries above `last_kept`, which is below the last index: pending entries
  // immediately, and entries already taken through PersistOp::truncate_after. The operation is
  // emitted even if it ends up empty, because its token records the new end of the log and
  // supersedes earlier tokens.
  void truncate_after(Index last_kept);
  // Replaces the log by a snapshot. Removes everything collected for the log so far.
  void restore(const Snapshot& snapshot);
  // Sends `message` once everything saved and appended so far is durable. A later truncation or
  // restore does not withdraw it: to the receiver it is just a delayed message.
  void send_after(Message message);

  // True if no operation is pending or in progress, so that an acknowledgment of everything
  // accepted may be sent immediately.
  [[nodiscard]] bool idle() const { return !pending_op_ && outstanding_.empty(); }
  [[nodiscard]] bool has_op() const { return pending_op_.has_value(); }
  // Hands the operation over with its token; none if nothing was collected. `last` is the last
  // entry of the log after it (CHECKed if the operation changes the log), and `truncation` is the
  // number of log truncations so far.
  [[nodiscard]] std::optional<PersistOp> take(LogId last, std::uint64_t truncation);

  // The operation of `token` is durable. It is the oldest outstanding one (CHECKed).
  void complete(const WriteToken& token);

  // Reuses the memory of a completed operation for the next one.
  void reuse(PersistOp spent);

  // The newest durable hard state.
  [[nodiscard]] const HardState& durable_hard_state() const { return durable_hard_state_; }
  [[nodiscard]] std::size_t outstanding() const { return outstanding_.size(); }

 private:
  PersistOp& pending_op();
  // The last index of the log after the collected operation; none if it does not change the log.
  [[nodiscard]] std::optional<Index> pending_last_index() const;

  HardState durable_hard_state_;
  // The hard state that was saved last, whether or not it is durable.
  HardState hard_state_;
  std::optional<PersistOp> pending_op_;
  std::uint64_t last_sequence_ = 0;
  RingBuffer<WriteToken> outstanding_;
  // Memory for the next operation.
  PersistOp spare_;
};

}  // namespace lignum::raft
