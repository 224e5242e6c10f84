// The follower side of log replication: AppendEntries, heartbeats and InstallSnapshot (thesis 3.5,
// 5.1). Part of Core; see core_state.h.

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/core_state.h"
#include "raft/entry.h"
#include "raft/log_view.h"
#include "raft/membership.h"
#include "raft/messages.h"

namespace lignum::raft {

namespace {

// True if indexes are consecutive, terms are non-decreasing and at most the leader's, and each
// configuration decodes and has a recovery number no higher than `recovery`.
bool well_formed(const AppendEntries& request, std::uint64_t recovery) {
  LogId last = request.previous;
  for (const Entry& entry : request.entries) {
    if (entry.header.index != last.index.next() || entry.header.term < last.term) return false;
    if (entry.header.kind == EntryKind::kMembership) {
      const auto membership = decode_membership(entry.payload.bytes());
      if (!membership || membership->recovery > recovery) return false;
    }
    last = entry.header.id();
  }
  return last.term <= request.term;
}

}  // namespace

void Core::State::commit_to(Index index) {
  if (index <= commit) return;
  CHECK(index <= log.last().index);
  commit = index;
  commit_advanced = true;
}

void Core::State::reply_to_stale_leader(const Message& message) {
  // A partitioned leader must learn of the new term. These replies use session 0, which matches no
  // request, because the sender may have restarted and reused the old session number.
  if (const auto* append = std::get_if<AppendEntries>(&message.body)) {
    send(message.from, AppendEntriesReply{.term = hard_state.term,
                                          .session = 0,
                                          .previous = append->previous.index,
                                          .match = {},
                                          .conflict = std::nullopt});
  } else if (std::holds_alternative<Heartbeat>(message.body)) {
    send(message.from, HeartbeatReply{.term = hard_state.term, .session = 0});
  } else if (const auto* install = std::get_if<InstallSnapshot>(&message.body)) {
    send(message.from, AppendEntriesReply{.term = hard_state.term,
                                          .session = 0,
                                          .previous = install->snapshot.id.index,
                                          .match = {},
                                          .conflict = std::nullopt});
  }
}

void Core::State::on_append(const ReplicaId& from, AppendEntries& request) {
  // The log and the write tracker assert these properties, and a bad message must not stop the
  // node.
  if (!well_formed(request, hard_state.recovery)) return;
  AppendEntriesReply reply{.term = hard_state.term,
                           .session = request.session,
                           .previous = request.previous.index,
                           .match = {},
                           .conflict = std::nullopt};
  const Index last = request.previous.index + request.entries.size();
  // The entries below the base have been compacted, so their terms cannot be compared. But they
  // were committed, and every later leader has all committed entries (thesis 3.6).
  const bool matches = request.previous.index < log.base().index || log.has(request.previous);
  if (!matches) {
    reply.conflict = log.find_conflict_by_term(request.previous.index, request.previous.term);
    // A rejection counts toward no quorum, so it need not wait for the log to be flushed.
    send(from, reply);
    return;
  }
  if (!accept_entries(request.entries)) return;
  // The request proves that the logs agree only up to `last`. Later local entries may come from a
  // deposed leader, so they are neither committed nor reported as matching.
  commit_to(std::min(request.commit, last));
  reply.match = last;
  // The leader commits on the strength of this reply. Even a duplicate request that appended
  // nothing must wait, because the flush of the original may still be running.
  send_when_durable(from, reply);
}

bool Core::State::accept_entries(std::vector<Entry>& entries) {
  const auto differs = [&](const Entry& entry) {
    return entry.header.index >= log.base().index &&
           log.term_at(entry.header.index) != entry.header.term;
  };
  const auto first = std::ranges::find_if(entries, differs);
  if (first == entries.end()) return true;
  const Index index = first->header.index;
  if (index <= commit) {
    // Committed entries are never truncated. One of the two logs is wrong, so this replica halts.
    divergence = index;
    corrupt = true;
    become_follower(hard_state.term, std::nullopt);
    return false;
  }
  // Truncate only at a conflict. A delayed AppendEntries may end before the log does, and the
  // entries after it may already have been acknowledged to the same leader.
  if (index <= log.last().index) {
    const Index retained(index.value() - 1);
    log.truncate_after(retained);
    writes.truncate_after(retained);
    configs.truncate_after(retained);
  }
  for (auto entry = first; entry != entries.end(); ++entry) {
    log.append(entry->header.id());
    // A configuration takes effect when it is appended, not when it commits (thesis 4.1). That is
    // why the truncation above also restores the earlier one.
    if (entry->header.kind == EntryKind::kMembership) {
      auto membership = decode_membership(entry->payload.bytes());
      CHECK(membership.has_value());  // checked by well_formed()
      configs.append(entry->header.index, *std::move(membership));
    }
    writes.append(std::move(*entry));
  }
  return true;
}

void Core::State::on_heartbeat(const ReplicaId& from, const Heartbeat& heartbeat) {
  // A heartbeat has no previous entry to compare. Its commit index is safe nevertheless, because
  // the leader limits it to what this replica has acknowledged.
  if (heartbeat.commit <= log.last().index) commit_to(heartbeat.commit);
  send(from, HeartbeatReply{.term = hard_state.term,
                            .session = heartbeat.session,
                            .read_sequence = heartbeat.read_sequence});
}

void Core::State::on_snapshot(const ReplicaId& from, const InstallSnapshot& install) {
  const Snapshot& snapshot = install.snapshot;
  if (snapshot.membership.recovery > hard_state.recovery) return;
  AppendEntriesReply reply{.term = hard_state.term,
                           .session = install.session,
                           .previous = snapshot.id.index,
                           .match = snapshot.id.index,
                           .conflict = std::nullopt};
  if (snapshot.id.index <= commit) {
    // Installing this snapshot would move the state backward. Committed entries are the same on
    // every replica, so the leader can continue after them.
    reply.match = commit;
    send_when_durable(from, reply);
    return;
  }
  if (log.has(snapshot.id)) {
    // The log contains the last entry of the snapshot, and therefore agrees with all of it.
    // Replacing the log would discard later entries that this replica may have acknowledged.
    commit_to(snapshot.id.index);
    send_when_durable(from, reply);
    return;
  }
  // The log ends before the snapshot or conflicts with it, so it has no committed entry that the
  // snapshot lacks. The configuration is accepted even if it omits this replica, because it may be
  // older than the change that made this replica a member.
  log.restore(snapshot.id);
  writes.restore(snapshot);
  configs.reset(snapshot.id.index, snapshot.membership);
  commit_to(snapshot.id.index);
  send_when_durable(from, reply);
}

}  // namespace lignum::raft
