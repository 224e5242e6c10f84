#include <cstdint>
#include <iterator>
#include <limits>
#include <utility>
#include <variant>

#include <fmt/format.h>
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/safety_checks.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "net/peer/peer_message.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/replica/replica.h"

// The invariants that must hold when a node sends a Raft message.

namespace lignum::jepsen {

void SafetyChecks::on_send(SimNode& node, const net::PeerMessage& message) {
  const auto* const sent = std::get_if<raft::Message>(&message.body);
  if (sent == nullptr) return;
  if (!node.has(sent->from)) {
    violation(node, message.group, "speaks for another member: " + show(sent->from));
  }
  if (const auto* request = std::get_if<raft::RequestVote>(&sent->body)) {
    if (request->kind != raft::Campaign::kPreVote) {
      check_vote(node, message.group, {sent->from, request->term}, sent->from);
      groups_[message.group].candidacies[{sent->from, request->term}] = request->last;
    }
  } else if (const auto* reply = std::get_if<raft::RequestVoteReply>(&sent->body)) {
    if (reply->granted && reply->kind != raft::Campaign::kPreVote) {
      check_vote(node, message.group, {sent->from, reply->candidacy}, sent->to);
      check_electable(node, message.group, reply->candidacy, sent->to);
    }
  } else if (const auto* ack = std::get_if<raft::AppendEntriesReply>(&sent->body)) {
    if (!ack->conflict) check_ack(node, message.group, *ack);
  }
}

void SafetyChecks::check_vote(SimNode& node, GroupId group, const Ballot& ballot,
                              const ReplicaId& vote) {
  const Term term = ballot.second;
  const auto [given, first] = groups_[group].votes.try_emplace(ballot, vote);
  if (!first && given->second != vote) {
    violation(node, group,
              fmt::format("voted for {} in term {}, in which it has voted for {}", show(vote),
                          term.value(), show(given->second)));
  }
  ++counts_.vote_probes;
  const auto crashed_disk = node.disk().crash(counts_.vote_probes, kNothingUnsynced);
  const auto state = durable_hard_state(*crashed_disk, group);
  // Both copies of the vote may have been corrupted since it was flushed.
  if (losses_expected_) return;
  if (!state) {
    violation(node, group, "voted, and its disk has lost its vote: " + state.error().describe());
  } else if (state->term < term || (state->term == term && state->vote != vote)) {
    violation(
        node, group,
        fmt::format("voted for {} in term {}, which is not on its disk", show(vote), term.value()));
  }
}

// A restarted process must honor the votes of its predecessors.
void SafetyChecks::check_votes_kept(const SimNode& node, const server::Replica& replica) {
  if (losses_expected_) return;
  const ReplicaId self = replica.core().self();
  const auto& votes = groups_[replica.group()].votes;
  const auto later = votes.upper_bound({self, Term(std::numeric_limits<std::uint64_t>::max())});
  if (later == votes.begin() || std::prev(later)->first.first != self) return;
  const auto& [cast, vote] = *std::prev(later);
  const raft::Core& core = replica.core();
  if (core.term() > cast.second || (core.term() == cast.second && core.vote() == vote)) return;
  violation(node, replica.group(),
            fmt::format("forgot that it voted for {} in term {}", show(vote), cast.second.value()));
}

// The candidate's log must be at least as up to date as the voter's (thesis 3.6.1), including
// unflushed entries, which the voter may still acknowledge to a leader.
void SafetyChecks::check_electable(SimNode& node, GroupId group, Term term,
                                   const ReplicaId& candidate) {
  const server::Replica* const found = find_replica(node, group);
  const auto& candidacies = groups_[group].candidacies;
  const auto asked = candidacies.find({candidate, term});
  if (found == nullptr || asked == candidacies.end()) return;
  // A vote is sent only after its flush. Meanwhile the leader of that or a later term may have
  // appended to the voter's log, including entries of earlier terms.
  const LogId last = found->core().last();
  const bool led = last.term >= term || found->core().leader();
  if (found->core().term() != term || led || asked->second >= last) return;
  violation(node, group,
            fmt::format(
                "voted for {}, whose log ends in {}, although its own log is newer and ends in {}",
                show(candidate), show(asked->second), show(last)));
}

void SafetyChecks::check_ack(SimNode& node, GroupId group, const raft::AppendEntriesReply& reply) {
  const server::Replica* const found = find_replica(node, group);
  if (found == nullptr) return;
  const server::Replica& replica = *found;
  // A later leader may already have replaced the entries acknowledged to an earlier one.
  if (replica.core().term() != reply.term) return;
  const auto term = replica.core().term_at(reply.match);
  if (!term) return;
  const LogId promised{.term = *term, .index = reply.match};
  Seen& seen = seen_[replica.core().self()][group];
  if (promised > seen.promised) {
    seen.promised = promised;
    seen.promised_in = reply.term;
  }
  check_ack_of_leader(node, group, reply.term, promised);
  if (!probe_is_due(counts_.disk_probes)) return;
  ++counts_.disk_probes;
  const auto crashed_disk = node.disk().crash(counts_.disk_probes, kNothingUnsynced);
  const auto there = durable_id_at(*crashed_disk, node.plan().segments, group, reply.match);
  if (reply.match > Index() && (!there || *there != promised)) {
    violation(node, group,
              fmt::format("acknowledged {}, which its disk does not hold", show(promised)));
  }
  const auto state = durable_hard_state(*crashed_disk, group);
  if (!state || state->term < promised.term) {
    violation(
        node, group,
        fmt::format("acknowledged {}, and its disk does not know of that term", show(promised)));
  }
}

void SafetyChecks::check_ack_of_leader(SimNode& node, GroupId group, Term term, LogId promised) {
  const auto known = groups_[group].leaders.find(term);
  if (known == groups_[group].leaders.end()) return;
  SimNode& led_by = *nodes_.at(world_.hosts.at(known->second.node));
  const server::Replica* const found = find_replica(led_by, group);
  if (found == nullptr || found->core().self() != known->second) return;
  const raft::Core& leader = found->core();
  if (leader.role() != raft::Role::kLeader || leader.term() != term) return;
  if (promised.index < leader.base().index) return;
  if (leader.term_at(promised.index) != promised.term) {
    violation(
        node, group,
        fmt::format("acknowledged {}, which is not in the log of its leader", show(promised)));
  }
}

}  // namespace lignum::jepsen
