#pragma once

// The work that a Core gives to its host, and the only order in which to do it.
//
// The order of durability (Raft thesis 3.8 and 10.2.1), executed only in server/replica/replica.cc:
//   1. `persist`: give hard state, then restore or truncation, then entries to one flush, in this
//      order. The flush may run on another thread while the core continues. Flushes of one group
//      complete in the order of their tokens.
//   2. `fetch`: look up the entries (they may be in this `persist`) and pass them to Core::supply.
//      The messages with these entries come in the next Output. So a leader sends entries to its
//      followers while its own flush is still running.
//   3. `send_now`: send at once. These messages promise nothing about this replica's disk.
//   4. When the flush has completed: send `persist->send_after_persist` (votes, requests for votes
//      and append replies: these are promises), then call Core::on_persisted(token). Only then does
//      the replica count itself.
//   5. Apply committed entries up to min(commit, own durable index). Then wake the waiters, and
//      serve the `reads` whose index is applied.
// A failure to send is not an error. A failure to store ends the process.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/messages.h"

namespace lignum::raft {

// Identifies one persist operation. Vote and log are one ordered stream, so one token covers both.
// `truncation` is the number of times the log was cut: a flush of entries that were cut and
// replaced since does not count for their replacements (ABA).
struct WriteToken {
  std::uint64_t sequence = 0;
  std::uint64_t truncation = 0;
  LogId last;
  HardState hard_state;
  friend bool operator==(const WriteToken&, const WriteToken&) = default;
};

struct PersistOp {
  std::optional<HardState> hard_state;
  // Install the staged snapshot. The log is then empty after it.
  std::optional<Snapshot> restore;
  // Keep entries up to this index and remove the rest, before `append`. Never set together with
  // `restore`.
  std::optional<Index> truncate_after;
  // Consecutive indexes. A follower's entries are complete. For a leader's own entries the host
  // fills in `previous_chain`, the append time if it is 0 (no-ops, configurations), and payload
  // size and checksum of configurations, because the core has no hash function and no clock.
  std::vector<Entry> append;
  std::vector<Message> send_after_persist;
  WriteToken token;
};

// Entries that a follower needs. The host calls Core::supply with entries from `first` on: at least
// one, as many as fit in `bytes_max`, none above `last`. If the log no longer holds `first`, it
// calls Core::on_fetch_failed. The core sends no other Fetch for this session before that.
struct Fetch {
  ReplicaId to;
  Session session = 0;
  Index first;
  Index last;
  std::size_t bytes_max = 0;
};

// A follower needs a snapshot. The host sends its newest image with this session, and reports the
// end with Core::on_snapshot_sent. Each follower has at most one open transfer: a later request
// replaces the earlier one, whose end need not be reported.
struct SendSnapshot {
  ReplicaId to;
  Session session = 0;
  // Number of the transfer within the session.
  std::uint64_t transfer = 0;
  friend bool operator==(const SendSnapshot&, const SendSnapshot&) = default;
};

enum class Role : std::uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };

struct RoleChange {
  Role role = Role::kFollower;
  Term term;
  std::optional<ReplicaId> leader;
};

// The result of the Core::read_index() that returned `id`: the read is linearizable at `index`.
// None: it failed (leadership changed, or the leader did not reply); ask again.
struct ReadState {
  std::uint64_t id = 0;
  std::optional<Index> index;
};

struct Output {
  std::optional<PersistOp> persist;
  std::vector<Fetch> fetch;
  std::vector<SendSnapshot> send_snapshot;
  std::vector<Message> send_now;
  std::vector<ReadState> reads;
  // Set if role, term or known leader changed. The host then forgets what it had admitted in flight
  // (rule A2).
  std::optional<RoleChange> role_change;
  // Set if a leader's log contradicts what is committed here, from this index on. The host halts
  // this replica and raises the alarm. The core has already stopped, as after Core::on_corrupt.
  std::optional<Index> divergence;
  // Every entry up to here is committed. Never decreases.
  Index commit;
};

}  // namespace lignum::raft
