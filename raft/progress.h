#pragma once

// The leader's replication state and flow control for one follower, as in etcd/raft.
//
//   kProbe      match unknown: one message at a time, until the follower accepts one
//   kReplicate  messages are pipelined: `next` runs ahead of `match` within the window
//   kSnapshot   the entries that the follower needs were compacted: a snapshot is being sent
//
//              accepted                        rejected, unreachable
//     kProbe -----------> kReplicate   kReplicate -----------> kProbe
//
//              the log begins above next               sent, or failed
//     either ----------------------------> kSnapshot -----------------> kProbe
//
// match() is the highest index that the follower is known to have, and next() the next index to
// send. The window is the set of unacknowledged requests (Inflights). match() is always below
// next() and never decreases: a follower keeps what it has acknowledged, so a reply with a lower
// match is stale. See thesis 3.5 (nextIndex, matchIndex) and 10.2.2. Owned by Core (raft/core.h),
// the Raft state machine of one replica; not thread-safe.

#include <cstddef>
#include <cstdint>
#include <optional>

#include "raft/base/types.h"
#include "raft/messages.h"
#include "raft/ring_buffer.h"

namespace lignum::raft {

// The sliding window of unacknowledged AppendEntries requests: a queue of (last index, bytes),
// bounded in messages and in bytes (thesis 10.2.2). Owned by Progress; not thread-safe.
class Inflights {
 public:
  struct Limits {
    std::size_t messages_max = 1;
    // One message may exceed the limit; the next one waits. So an empty window accepts any message.
    std::size_t bytes_max = 1;
  };

  // Both limits must be above 0 (CHECKed).
  explicit Inflights(Limits limits);

  // True if no message may be added.
  [[nodiscard]] bool full() const;
  [[nodiscard]] std::size_t count() const { return messages_.size(); }
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

  // Adds a message of `bytes` bytes whose last entry has the index `last`. Preconditions: !full(),
  // and `last` is above that of every earlier message (CHECKed).
  void add(Index last, std::size_t bytes);
  // Removes every message whose last index is at or below `index`.
  void free_to(Index index);
  // Removes the oldest message, which must exist (CHECKed).
  void free_first();
  void clear();

  // For invariant checks: true if the messages in the window respect the limits.
  [[nodiscard]] bool within_limits() const;
  // For tests: recomputes bytes() from the queue.
  [[nodiscard]] std::size_t recount_bytes() const;

 private:
  struct Message {
    Index last;
    std::size_t bytes = 0;
  };
  Limits limits_;
  // Oldest first.
  RingBuffer<Message> messages_;
  std::size_t bytes_ = 0;
};

enum class ProgressState : std::uint8_t { kProbe, kReplicate, kSnapshot };

class Progress {
 public:
  // Starts in kProbe. The first probe begins at `next`, which is above 0 (CHECKed).
  Progress(Session session, Index next, Inflights::Limits limits);

  // The id of this follower's replication session, which its replies must echo. It changes when the
  // follower leaves and rejoins the group.
  [[nodiscard]] Session session() const { return session_; }
  [[nodiscard]] ProgressState state() const { return state_; }
  [[nodiscard]] Index match() const { return match_; }
  // The first entry that was not sent yet; in kProbe, the first entry of the next probe.
  [[nodiscard]] Index next() const { return next_; }
  // The highest commit index that was sent and is not known to be lost.
  [[nodiscard]] Index sent_commit() const { return sent_commit_; }
  [[nodiscard]] const Inflights& inflights() const { return inflights_; }

  // True if nothing but heartbeats may be sent now: a probe has no reply yet, the window is full, a
  // snapshot is being sent, or a Fetch is outstanding. A Fetch asks the host (the owner of the
  // Core) to read the entries for this follower from the log.
  [[nodiscard]] bool paused() const;
  // True while a Fetch is outstanding. State transitions do not clear this, because the host
  // completes each Fetch exactly once.
  [[nodiscard]] bool fetching() const { return fetching_; }
  void set_fetching(bool fetching) { fetching_ = fetching; }

  // Records an AppendEntries request with commit index `commit` and `entries` entries starting at
  // next(), totaling `bytes`. In kProbe, next() does not advance. Preconditions (CHECKed):
  // !paused(), and the window is not full if there are entries.
  void on_sent(std::uint64_t entries, std::size_t bytes, Index commit);
  // Records a heartbeat that carried `commit`.
  void on_commit_sent(Index commit);

  // Records that the follower has all entries up to `match`. Frees the window, and goes from kProbe
  // to kReplicate; also from kSnapshot, if `match` is not below `base`, the index before the
  // leader's first entry. Returns true if match() or state() changed.
  bool on_accepted(Index match, Index base);
  // Records that the follower rejected the request whose prevLogIndex was `previous`. Enters kProbe
  // and resumes after `retry_after`, the follower's hint (clamped below `previous` and to at least
  // match()). Returns false and changes nothing if the reply is stale: `previous` is not strictly
  // between match() and next(), the reply is not for the current probe, or the state is kSnapshot.
  bool on_rejected(Index previous, Index retry_after);

  // The follower replied to a heartbeat, so earlier unacknowledged requests may have been lost.
  // Allows a probe to be repeated. A full window admits one empty request, whose reply reveals any
  // loss.
  void on_heartbeat_ack();
  // The connection broke, so messages in flight are lost. kReplicate becomes kProbe. In kProbe the
  // next reply to a heartbeat repeats the probe; in kSnapshot the host reports how the transfer
  // ended.
  void on_unreachable();

  // State transitions; each empties the window. become_probe() and become_replicate() continue
  // after match(). become_snapshot() begins a new snapshot transfer.
  void become_probe();
  void become_replicate();
  void become_snapshot();
  // Number of the newest snapshot transfer; 0 before the first.
  [[nodiscard]] std::uint64_t transfer() const { return transfer_; }
  // Records the end of the snapshot transfer with the number `transfer`. `sent` is the snapshot's
  // last index if it was sent completely, and nullopt if sending failed. Probing continues after
  // `sent` or after match(), once the follower replies. Returns false and changes nothing if
  // `transfer` is not the newest or the state is no longer kSnapshot.
  bool on_snapshot_sent(std::uint64_t transfer, std::optional<Index> sent);

  // A flag for CheckQuorum, by which a leader steps down if no majority has replied recently. It is
  // set when the follower replies, and take_recently_active() returns and clears it.
  void set_recently_active() { recently_active_ = true; }
  [[nodiscard]] bool recently_active() const { return recently_active_; }
  bool take_recently_active();
  // True if the follower replied in the current or the previous CheckQuorum interval, so it stays
  // true for a follower that replies regularly.
  [[nodiscard]] bool is_responsive() const { return recently_active_ || was_active_; }

 private:
  void reset(ProgressState state);
  void probe_from(Index next);

  Session session_;
  ProgressState state_ = ProgressState::kProbe;
  Index match_;
  Index next_;
  Index sent_commit_;
  std::uint64_t transfer_ = 0;
  // A probe has no reply yet, or the window was full after the last message.
  bool waiting_ = false;
  // In kProbe: a message was sent that the follower may reject.
  bool probe_sent_ = false;
  bool fetching_ = false;
  bool recently_active_ = false;
  bool was_active_ = false;
  Inflights inflights_;
};

}  // namespace lignum::raft
