#pragma once

// The messages of the Raft protocol as plain values. net/raft_codec encodes them.
//
// Every body has the sender's term. Every reply names its request (by candidacy, session and
// previous index, or read sequence), so a late or duplicate reply, or one from before a change of
// membership, is never taken for the reply to another request.

#include <cstdint>
#include <optional>
#include <variant>
#include <vector>

#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"

namespace lignum::raft {

enum class Campaign : std::uint8_t {
  kPreVote,   // asks for a promise to vote; changes nothing at the receiver (thesis 9.6)
  kElection,  // asks for a vote (thesis 3.4)
  kTransfer,  // the same at the leader's request: voters that hear a leader vote, too (thesis 3.10)
};

// `term` is the term of the candidacy; for a pre-vote that is one above the sender's own. `last` is
// the candidate's last entry. In an election it is durable before the request is sent.
struct RequestVote {
  Term term;
  LogId last;
  Campaign kind = Campaign::kElection;
};

// `term` is the sender's own. `candidacy` and `kind` are copied from the request.
struct RequestVoteReply {
  Term term;
  Term candidacy;
  Campaign kind = Campaign::kElection;
  bool granted = false;
};

// Identifies one follower within one leadership. A replica that leaves and joins again gets a new
// session, so replies to the earlier one are recognised.
using Session = std::uint64_t;

// Thesis 3.5. `commit` is not above the last index of the message, because a follower commits only
// what this message verifies.
struct AppendEntries {
  Term term;
  Session session = 0;
  LogId previous;
  Index commit;
  std::vector<Entry> entries;
};

// An acceptance is sent when everything up to `match` is durable, a rejection at once.
struct AppendEntriesReply {
  Term term;
  Session session = 0;
  // Of the request: the index of its previous entry, or of its snapshot.
  Index previous;
  // If accepted: up to here the replica's log equals the leader's, and is durable. Not above the
  // last index of the request; if the replica did not need a snapshot, its commit index. Unused if
  // rejected.
  Index match;
  // Set if rejected: the log does not contain the previous entry of the request. Between this entry
  // and that one nothing matches the leader's log; this entry or an earlier one may match.
  std::optional<LogId> conflict;
};

// Prevents elections. Carries the newest read sequence (thesis 6.4), and the commit index for a
// follower that has received everything.
struct Heartbeat {
  Term term;
  Session session = 0;
  // min(match of this follower, commit index of the leader).
  Index commit;
  std::uint64_t read_sequence = 0;
};

struct HeartbeatReply {
  Term term;
  Session session = 0;
  std::uint64_t read_sequence = 0;
};

// The state at one index, and the configuration in force there (thesis 5).
struct Snapshot {
  LogId id;
  Membership membership;
  friend bool operator==(const Snapshot&, const Snapshot&) = default;
};

// The host transfers the bytes of a snapshot (server/replica/snapshot/snapshot_sender.h,
// snapshot_receiver.h). When they are complete, verified and staged, but not yet installed, it
// passes this message to the follower's Core::step. The reply is an AppendEntriesReply.
struct InstallSnapshot {
  Term term;
  Session session = 0;
  Snapshot snapshot;
};

// Tells a follower to campaign now, without a pre-vote (thesis 3.10).
struct TimeoutNow {
  Term term;
};

// A follower asks the leader for an index at which a read is linearizable (thesis 6.4).
struct ReadIndexRequest {
  Term term;
  std::uint64_t id = 0;
};

struct ReadIndexReply {
  Term term;
  std::uint64_t id = 0;
  Index index;
};

using MessageBody =
    std::variant<RequestVote, RequestVoteReply, AppendEntries, AppendEntriesReply, Heartbeat,
                 HeartbeatReply, InstallSnapshot, TimeoutNow, ReadIndexRequest, ReadIndexReply>;

struct Message {
  ReplicaId from;
  ReplicaId to;
  // HardState::recovery of the sender. After a recovery from a lost quorum, messages from before it
  // are ignored.
  std::uint64_t recovery = 0;
  MessageBody body;
};

// The sender's term; for a pre-vote request, the term of its candidacy.
[[nodiscard]] Term term_of(const Message& message);

}  // namespace lignum::raft
