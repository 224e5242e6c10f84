// Advancing the leader's commit index, and ReadIndex (thesis 3.6, 6.4). Part of Core; see
// core_state.h.

#include <cstdint>
#include <optional>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/core_state.h"
#include "raft/entry.h"
#include "raft/leader.h"
#include "raft/messages.h"
#include "raft/read_index_tracker.h"

namespace lignum::raft {

Result<LogId> Core::State::propose(Entry entry) {
  const Leader* const leader = leading();
  if (leader == nullptr)
    return fail(Errc::kNotLeader, "this replica is not the leader of its group");
  // The target of a transfer must have the whole log before it campaigns. New entries could keep it
  // from ever catching up (thesis 3.10).
  if (leader->transferring()) return fail(Errc::kNotLeader, "leadership transfer is in progress");
  if (!leader->has_capacity(options, entry.payload.size())) {
    return fail(Errc::kOverloaded, "the group's limit on uncommitted bytes is reached; retry");
  }
  return accept(std::move(entry));
}

LogId Core::State::accept(Entry entry) {
  Leader* const leader = leading();
  CHECK(leader != nullptr);
  entry.header.group = group;
  entry.header.index = log.last().index.next();
  entry.header.term = hard_state.term;
  const LogId id = entry.header.id();
  log.append(id);
  leader->on_appended(entry);
  writes.append(std::move(entry));
  return id;
}

void Core::State::on_append_reply(const ReplicaId& from, const AppendEntriesReply& reply) {
  if (leading() == nullptr) return;
  const Leader::Reply outcome = leading()->on_append_reply(context(), from, reply);
  if (outcome == Leader::Reply::kIgnored) return;
  const bool match_advanced = outcome == Leader::Reply::kMatchAdvanced;
  if (match_advanced) maybe_commit();
  // The leader may have committed its own removal and stepped down. That destroys the Leader
  // object, so no pointer to it may be held across maybe_commit().
  Leader* const leader = leading();
  if (leader == nullptr) return;
  leader->advance_transfer(context());
  if (match_advanced) leader->drop_removed_members(context());
}

void Core::State::on_heartbeat_reply(const ReplicaId& from, const HeartbeatReply& reply) {
  Leader* const leader = leading();
  if (leader == nullptr || !leader->on_heartbeat_reply(context(), from, reply)) return;
  reads.record_ack(from, reply.read_sequence);
  release_confirmed_reads();
}

// Only an entry of the current term is committed by counting replicas. An older entry can be on a
// majority and still be overwritten, because a replica that lacks it wins an election if its own
// last entry has a higher term. An entry of the current term on a majority rules that out, and so
// commits all earlier entries with it (thesis 3.6.2).
void Core::State::maybe_commit() {
  Leader* const leader = leading();
  if (leader == nullptr) return;
  const Index quorum_index = leader->quorum_match_index(context());
  if (quorum_index <= commit || log.term_at(quorum_index) != hard_state.term) return;
  commit = quorum_index;
  commit_advanced = true;
  leader->on_committed(commit);
  // Reads may have been waiting for the first commit of this term.
  begin_read_index_round();
  // This comes last because the leader may step down in it.
  on_membership_committed();
}

// ---------------------------------------------------------------- ReadIndex

Result<std::uint64_t> Core::State::read_index() {
  if (reads.size() >= options.reads_max) {
    return fail(Errc::kOverloaded, "too many ReadIndex requests are pending; retry");
  }
  const auto leader = known_leader();
  if (corrupt || !leader) return fail(Errc::kNotLeader, "the group has no leader yet");
  const std::uint64_t id = reads.allocate_id();
  if (*leader == self) {
    // Reads that arrive before the output is taken share one round.
    reads.add_request({.id = id, .from = std::nullopt});
    leading()->schedule_sends();
  } else {
    reads.add_forwarded(id);
    send(*leader, ReadIndexRequest{.term = hard_state.term, .id = id});
  }
  return id;
}

void Core::State::on_read_index_request(const ReplicaId& from, const ReadIndexRequest& request) {
  Leader* const leader = leading();
  // No refusal is needed, because the follower fails a forwarded read after an election timeout.
  if (leader == nullptr || reads.size() >= options.reads_max) return;
  reads.add_request({.id = request.id, .from = from});
  leader->schedule_sends();
}

void Core::State::on_read_index_reply(const ReplicaId& from, const ReadIndexReply& reply) {
  if (known_leader() != from || !reads.close(reply.id)) return;
  read_states.push_back({.id = reply.id, .index = reply.index});
}

// Starts one round for all pending reads. A new leader does not know the latest commit index until
// it has committed an entry of its own term, so reads wait until then (thesis 6.4).
void Core::State::begin_read_index_round() {
  const Leader* const leader = leading();
  if (leader == nullptr || !reads.has_pending()) return;
  if (commit < leader->start()) return;
  // Another leader may have been elected and have committed more. Only replies to heartbeats that
  // were sent after the reads arrived can disprove that, so each round has a new sequence number.
  reads.begin_round(commit);
  leader->send_heartbeats(context());
  // A sole voter is a quorum by itself, and may never get a reply.
  release_confirmed_reads();
}

void Core::State::release_confirmed_reads() {
  for (const ReadIndexTracker::Confirmed& confirmed : reads.take_confirmed(membership(), self)) {
    if (confirmed.read.from) {
      send(*confirmed.read.from,
           ReadIndexReply{
               .term = hard_state.term, .id = confirmed.read.id, .index = confirmed.index});
    } else {
      read_states.push_back({.id = confirmed.read.id, .index = confirmed.index});
    }
  }
}

void Core::State::fail_reads() { reads.fail_all(read_states); }

}  // namespace lignum::raft
