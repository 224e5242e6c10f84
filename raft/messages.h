#pragma once

// The Raft RPCs as plain values. Core (raft/core.h), the Raft protocol logic of one replica,
// produces and consumes them, and net/peer/peer_codec.h encodes them. "Thesis" is Ongaro's
// dissertation (2014).
//
// Every RPC carries the sender's term. Every reply identifies its request (by candidacy, by session
// and previous index, or by read sequence), so a delayed or duplicate reply, or one that predates a
// membership change, is never mistaken for the reply to another request.

#include <cstdint>
#include <optional>
#include <variant>
#include <vector>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"

namespace lignum::raft {

// The kind of election that a RequestVote belongs to.
enum class Campaign : std::uint8_t {
  kPreVote,   // PreVote; changes no state at the receiver (thesis 9.6)
  kElection,  // a regular election (thesis 3.4)
  kTransfer,  // leadership transfer; voters ignore the leader lease (thesis 3.10)
};

// `term` is the term of the candidacy; for a PreVote it is the sender's term plus one. `last` is
// the candidate's last entry. Except in a PreVote, that entry is durable before the request is
// sent.
struct RequestVote {
  Term term;
  LogId last;
  Campaign kind = Campaign::kElection;
};

// `term` is the sender's own. `candidacy` and `kind` are the request's `term` and `kind`.
struct RequestVoteReply {
  Term term;
  Term candidacy;
  Campaign kind = Campaign::kElection;
  bool granted = false;
};

// Identifies one follower's replication session with one leader. A replica that leaves and rejoins
// gets a new session, so that stale replies can be detected.
using Session = std::uint64_t;

// Thesis 3.5. `previous` is prevLogIndex and prevLogTerm. `commit` is leaderCommit, capped at the
// last index of the message, because a follower commits only what this message verifies.
struct AppendEntries {
  Term term;
  Session session = 0;
  LogId previous;
  Index commit;
  std::vector<Entry> entries;
};

// The request was accepted if `conflict` is nullopt. An acceptance is sent once everything up to
// `match` is durable; a rejection is sent immediately.
struct AppendEntriesReply {
  Term term;
  Session session = 0;
  // The index of the request's previous entry, or of its snapshot.
  Index previous;
  // If the request was accepted, the follower's log is durable and equals the leader's up to this
  // index, which is at most the last index of the request. In the reply to a snapshot that the
  // follower did not need, it is the follower's commit index. Unused in a rejection.
  Index match;
  // Set if the consistency check failed: the log does not contain the request's previous entry.
  // This is the last entry that may match the leader's log; later entries up to `previous` do not.
  std::optional<LogId> conflict;
};

// Maintains leadership. Carries the latest ReadIndex sequence number (thesis 6.4), and the commit
// index for a follower that is up to date.
struct Heartbeat {
  Term term;
  Session session = 0;
  // min(match of this follower, commit index of the leader).
  Index commit;
  std::uint64_t read_sequence = 0;
};

// Echoes `session` and `read_sequence` of the Heartbeat, which confirms the leadership for the
// reads up to that sequence number.
struct HeartbeatReply {
  Term term;
  Session session = 0;
  std::uint64_t read_sequence = 0;
};

// Snapshot metadata: the last included entry and the configuration as of that entry (thesis 5.1).
struct Snapshot {
  LogId id;
  Membership membership;
  friend bool operator==(const Snapshot&, const Snapshot&) = default;
};

// The host (the owner of a Core, which performs its I/O) transfers the bytes of a snapshot
// (server/replica/snapshot/snapshot_sender.h, snapshot_receiver.h). When the bytes are complete,
// verified and stored in temporary files, but not yet installed, the host passes this message to
// the follower's Core::step. The reply is an AppendEntriesReply.
struct InstallSnapshot {
  Term term;
  Session session = 0;
  Snapshot snapshot;
};

// Makes the target of a leadership transfer campaign immediately, without PreVote (thesis 3.10).
struct TimeoutNow {
  Term term;
};

// A ReadIndex request that a follower forwards to the leader (thesis 6.4). The follower chooses
// `id` to match the reply to the request.
struct ReadIndexRequest {
  Term term;
  std::uint64_t id = 0;
};

// The follower may serve the read with this `id` once it has applied the log up to `index`.
struct ReadIndexReply {
  Term term;
  std::uint64_t id = 0;
  Index index;
};

using MessageBody =
    std::variant<RequestVote, RequestVoteReply, AppendEntries, AppendEntriesReply, Heartbeat,
                 HeartbeatReply, InstallSnapshot, TimeoutNow, ReadIndexRequest, ReadIndexReply>;

// An RPC with its sender and receiver. A ReplicaId is a node ID and an incarnation, which
// distinguishes a recreated replica from its predecessor.
struct Message {
  ReplicaId from;
  ReplicaId to;
  // A quorum-loss recovery is an operator's forced reconfiguration of a group that has lost its
  // majority (raft/quorum_loss_recovery.h); recoveries are numbered. This is the latest number that
  // the sender has seen. A receiver that knows a higher number ignores the message.
  std::uint64_t recovery = 0;
  MessageBody body;
};

// Returns the sender's term; for a PreVote request, the term of its candidacy.
[[nodiscard]] Term term_of(const Message& message);

}  // namespace lignum::raft
