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
  if (!well_formed(request, hard_state.recovery)) return;
  AppendEntriesReply reply{.term = hard_state.term,
                           .session = request.session,
                           .previous = request.previous.index,
                           .match = {},
                           .conflict = std::nullopt};
  const Index last = request.previous.index + request.entries.size();
  // Entries below the log's first one are committed, so they match.
  const bool matches = request.previous.index < log.base().index || log.has(request.previous);
  if (!matches) {
    reply.conflict = log.find_conflict_by_term(request.previous.index, request.previous.term);
    send(from, reply);
    return;
  }
  if (!accept_entries(request.entries)) return;
  commit_to(std::min(request.commit, last));
  // Not this log's last index: entries after the leader's last one are not verified.
  reply.match = last;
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
  // Truncate only at a conflict: a delayed AppendEntries may end before the log does.
  if (index <= log.last().index) {
    const Index retained(index.value() - 1);
    log.truncate_after(retained);
    writes.truncate_after(retained);
    configs.truncate_after(retained);
  }
  for (auto entry = first; entry != entries.end(); ++entry) {
    log.append(entry->header.id());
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
  // The leader knows from this replica's replies that it has everything up to this index.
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
    reply.match = commit;
    send_when_durable(from, reply);
    return;
  }
  if (log.has(snapshot.id)) {
    // The log contains the last entry of the snapshot. Keep it, and the entries after it.
    commit_to(snapshot.id.index);
    send_when_durable(from, reply);
    return;
  }
  // The snapshot's configuration may be older than the change that made this replica a member.
  log.restore(snapshot.id);
  writes.restore(snapshot);
  configs.reset(snapshot.id.index, snapshot.membership);
  commit_to(snapshot.id.index);
  send_when_durable(from, reply);
}

}  // namespace lignum::raft
