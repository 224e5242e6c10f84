#pragma once

// The work that a Core (the Raft state machine of one replica, which performs no I/O) hands to its
// host (the code that owns it), comparable to Ready in etcd/raft.
//
// The host (server/replica/replica.cc) must process it in this order (thesis 3.8 and 10.2.1):
//   1. `persist`: submit the hard state, then the restore or truncation, then the entries, in one
//      flush. The flush may run on another thread while the core continues. Flushes of one group
//      complete in token order.
//   2. `fetch`: look up the entries (they may be in this `persist`) and pass them to Core::supply.
//      The messages that carry them appear in the next Output, so a leader replicates in parallel
//      with its own disk write.
//   3. `send_now`: send immediately. These messages do not depend on this replica's disk.
//   4. When the flush completes, send `persist->send_after_persist` (votes, vote requests and
//      append acknowledgments), then call Core::on_persisted(token). Only then does the replica
//      count itself toward a quorum.
//   5. Apply committed entries up to min(commit, own durable index). Then wake the waiters, and
//      serve the `reads` whose index is applied.
// A failed send is not an error. A failed write terminates the process.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/messages.h"

namespace lignum::raft {

// Identifies one persist operation. Hard state and log writes form one ordered stream, so one token
// covers both. `truncation` counts log truncations, so that a flush of entries that have since been
// replaced is not credited to their replacements (ABA).
struct WriteToken {
  std::uint64_t sequence = 0;
  std::uint64_t truncation = 0;
  LogId last;
  HardState hard_state;
  friend bool operator==(const WriteToken&, const WriteToken&) = default;
};

// A persist operation: the writes that the host must make durable in one flush.
struct PersistOp {
  std::optional<HardState> hard_state;
  // Install the snapshot that the host has already received and verified, which leaves the log
  // empty.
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

// A request to read entries for a follower. The host calls Core::supply with entries starting at
// `first`: at least one, as many as fit in `bytes_max`, and none above `last`. If `first` has been
// compacted, it calls Core::on_fetch_failed. Each session (one leader's replication to one
// follower, see messages.h) has at most one outstanding Fetch.
struct Fetch {
  ReplicaId to;
  Session session = 0;
  Index first;
  Index last;
  std::size_t bytes_max = 0;
};

// A request to send a snapshot to a follower. The host sends its latest snapshot file under this
// session and reports the outcome with Core::on_snapshot_sent. Each follower has at most one
// transfer in progress: a later request supersedes the earlier one, whose outcome need not be
// reported.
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

// The result of the Core::read_index() call that returned `id`: the read is linearizable at
// `index`. If `index` is unset, leadership changed or the leader did not reply, and the caller
// should retry.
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
  // Set if the role, term or known leader changed. The host then discards what it remembers about
  // uncommitted appends for its duplicate and sequence checks (docs/internals/invariants.md, A2).
  std::optional<RoleChange> role_change;
  // Set to the first index at which a leader's log conflicts with locally committed entries. The
  // host halts this replica and raises an alert. The core has already stopped, as after
  // Core::on_corrupt.
  std::optional<Index> divergence;
  // Every entry up to here is committed. Never decreases.
  Index commit;
};

}  // namespace lignum::raft
