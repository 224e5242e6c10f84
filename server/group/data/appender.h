#pragma once

// The path of an append through the leader of a data group, from its arrival to its reply.

#include <cstddef>
#include <optional>
#include <utility>

#include "net/routing/shard_moves.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/append_queue.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/shard_mover.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/shard_state.h"

namespace lignum::server {

// An append takes these steps once per batch, without touching its records:
//
//   queue -> admission -> base offset -> append time -> propose -> (flush, commit, apply) -> reply
//
// A refusal that depends on in-flight entries is sent only after they are applied (invariant A3).
//
// A busy group never refuses an append, because a later one could overtake it. While the log's next
// segment file is being preallocated or too much data is uncommitted, appends wait in the
// AppendQueue until their deadlines. If the disk is full, appends are refused with kNoSpace.
//
// Owned by a DataGroup; called on its reactor.
class Appender {
 public:
  // How often the log is checked for space while appends wait for it.
  static constexpr Duration kSpacePoll = Duration(500);
  // Appends leave this much of the limit on uncommitted bytes to commands such as trims, which do
  // not queue.
  static constexpr std::size_t kCommandReserveBytes = std::size_t{8} << 10;

  // The references must outlive the appender.
  struct Deps {
    Replica& replica;
    Env& env;
    ShardStore& store;
    Admission& admission;
    const ShardMover& mover;
    // True if it is certain that the stream was purged.
    CopyableFunction<bool(StreamId)> is_purged;
    // Passes an append to the next section of its shard, or refuses it if that is not on this node.
    CopyableFunction<void(AppendQueue::Append, const net::Section&)> forward;
  };
  explicit Appender(Deps deps)
      : replica_(deps.replica),
        env_(deps.env),
        store_(deps.store),
        admission_(deps.admission),
        mover_(deps.mover),
        is_purged_(std::move(deps.is_purged)),
        forward_(std::move(deps.forward)) {}

  // Appends one batch. Replies with its offset once it is applied, or with a refusal.
  void append(AppendRequest request, Reply<AppendOutcome> reply);
  // Has the queue served by the next timer, because something that it waits for may have changed.
  // It is not served at once, since the replica may be in the middle of applying an entry.
  void wake();
  // Refuses the appends whose deadlines have passed, and serves the others as far as possible.
  void on_timer(MonotonicTime now);
  // Refuses all queued appends. Those that were proposed get their replies from the replica.
  void refuse_queue(const Refusal& refusal);

  [[nodiscard]] const AppendQueue& queue() const { return queue_; }
  // True if the last append that checked for space found the disk full.
  [[nodiscard]] bool found_disk_full() const { return disk_full_; }

 private:
  // True while the shard does not accept appends but is about to accept or forward them.
  [[nodiscard]] bool is_in_transition(ShardKey shard) const;
  // Serves queued appends in order, until one has to wait for space.
  void drain_queue();
  // Serves the first append of queue_. Returns false if it has to wait for space.
  [[nodiscard]] bool serve_first();
  // Runs admission for an append and proposes it. The log must have space for it.
  void admit(AppendRequest request, Reply<AppendOutcome> reply);
  void propose_batch(AppendRequest request, Reply<AppendOutcome> reply, Offset base);
  void refuse_when_applied(const Refused& refused, const AppendRequest& request,
                           Reply<AppendOutcome> reply);
  // Sends `make_reply()` once it is certain that no other leader could reply differently (invariant
  // A3).
  void refuse_when_confirmed(MonotonicTime deadline, CopyableFunction<Refusal()> make_reply,
                             Reply<AppendOutcome> reply);
  // The first offset that a shard keeps. Returns nullopt if that offset may lie in an older
  // section.
  [[nodiscard]] std::optional<Offset> known_start(const AdmissionRequest& request) const;
  // Handles a retry of a batch that is still in flight as the entry `original`: replies with the
  // outcome of that entry.
  void await_original(LogId original, const AppendRequest& request, Reply<AppendOutcome> reply);

  Replica& replica_;
  Env& env_;
  ShardStore& store_;
  const ShardState& state_ = store_.state();
  Admission& admission_;
  const ShardMover& mover_;
  const CopyableFunction<bool(StreamId)> is_purged_;
  const CopyableFunction<void(AppendQueue::Append, const net::Section&)> forward_;
  AppendQueue queue_;
  bool disk_full_ = false;
};

}  // namespace lignum::server
