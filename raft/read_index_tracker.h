#pragma once

// Tracks pending ReadIndex requests while the leader confirms its leadership (thesis 6.4).
//
// Requests are batched into rounds. A round records the commit index at its start and a sequence
// number, which heartbeats carry and their replies echo. It is confirmed once a quorum has echoed
// this number or a later one, which proves that the quorum followed this leader after the requests
// arrived. Sequence numbers only increase within a term, so a delayed reply never confirms a later
// round.
//
// Also tracks the requests that a follower has forwarded to its leader. Owned by Core
// (raft/core.h), the Raft state machine of one replica; not thread-safe.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/options.h"
#include "raft/output.h"

namespace lignum::raft {

class ReadIndexTracker {
 public:
  struct Read {
    std::uint64_t id = 0;
    // The follower that forwarded the request; nullopt for a local request.
    std::optional<ReplicaId> from;
  };
  // A read that may be served once `index` is applied.
  struct Confirmed {
    Read read;
    Index index;
  };

  // `first_id` is the id of this replica's first read.
  explicit ReadIndexTracker(std::uint64_t first_id) : next_id_(first_id) {}

  // The number of reads that wait for a round, are in a round, or were forwarded to the leader.
  [[nodiscard]] std::size_t size() const {
    return pending_.size() + reads_in_rounds_ + forwarded_.size();
  }
  [[nodiscard]] std::uint64_t allocate_id() { return next_id_++; }

  // ---- Leader.
  void add_request(Read read) { pending_.push_back(read); }
  [[nodiscard]] bool has_pending() const { return !pending_.empty(); }
  // Begins a round for the reads added since the last round, at this commit index.
  void begin_round(Index commit);
  // Sequence number of the newest round; 0 before the first.
  [[nodiscard]] std::uint64_t sequence() const { return sequence_; }
  // Records that `replica` has echoed `sequence` in a heartbeat reply.
  void record_ack(const ReplicaId& replica, std::uint64_t sequence);
  // Removes and returns the reads of every round that `membership` has confirmed. `self` always
  // counts as a reply.
  [[nodiscard]] std::vector<Confirmed> take_confirmed(const Membership& membership,
                                                      const ReplicaId& self);

  // ---- Follower.
  void add_forwarded(std::uint64_t id) { forwarded_.push_back({.id = id, .age = 0}); }
  // Completes a forwarded request. Returns false if `id` is not pending.
  bool close(std::uint64_t id);
  // Fails forwarded requests that have had no reply for `timeout` ticks.
  void tick(Ticks timeout, std::vector<ReadState>& ready);

  // Removes all reads, and adds this replica's own to `ready` as failed.
  void fail_all(std::vector<ReadState>& ready);

 private:
  struct Round {
    std::uint64_t sequence = 0;
    Index index;
    std::vector<Read> reads;
  };
  struct ForwardedRead {
    std::uint64_t id = 0;
    Ticks age = 0;
  };
  std::uint64_t next_id_;
  std::uint64_t sequence_ = 0;
  std::vector<Read> pending_;
  std::deque<Round> rounds_;
  // Number of reads in all rounds.
  std::size_t reads_in_rounds_ = 0;
  // The newest sequence number that each replica has returned.
  std::map<ReplicaId, std::uint64_t> acks_;
  std::deque<ForwardedRead> forwarded_;
};

}  // namespace lignum::raft
