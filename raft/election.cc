// Leader election: timers, RequestVote, PreVote, CheckQuorum and leadership transfer (thesis 3.4,
// 3.10, 4.2.3, 6.2, 9.6). Part of Core; see core_state.h.

#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/core_state.h"
#include "raft/entry.h"
#include "raft/leader.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/quorum.h"

namespace lignum::raft {

void Core::State::reset_election_timer() {
  election_elapsed = 0;
  election_timeout = options.election_ticks +
                     static_cast<Ticks>(random.below(options.election_ticks)) +
                     options.priority_delay_ticks;
  if (buggify(Buggify::kRaftEarlyElection)) election_timeout = options.election_ticks;
}

// A replica may campaign if it is a voter in any configuration since its commit index. If an
// uncommitted change removes the replica with the longest log, that replica may be needed to commit
// the change (thesis 4.2.2); it then does not count its own vote. The same holds for a learner that
// blocks an election. A replica that missed a recovery may not campaign.
bool Core::State::may_campaign() const {
  return !corrupt && !campaigning_suspended && !missed_recovery() &&
         (blocks_election || configs.is_voter_since(commit, self));
}

// The lease only protects a working leader from needless elections. No read relies on it, so clock
// drift cannot make it unsafe.
bool Core::State::in_leader_lease() const {
  if (leading() != nullptr) return true;
  return known_leader().has_value() && election_elapsed < options.election_ticks;
}

void Core::State::tick() {
  if (corrupt) return;
  reads.tick(options.election_ticks, read_states);
  ++election_elapsed;
  if (Leader* const leader = leading()) {
    if (election_elapsed >= options.election_ticks) {
      election_elapsed = 0;
      const bool quorum_active = leader->check_quorum_active(context());
      // A leader that cannot hear a majority commits nothing, but its heartbeats may still arrive
      // and keep the followers from electing another (thesis 6.2).
      if (!quorum_active && options.check_quorum)
        return become_follower(hard_state.term, std::nullopt);
    }
    return leader->tick(context());
  }
  if (campaigned || !may_campaign()) return;
  // A sole voter need not wait for the election timeout, and its own vote cannot be lost.
  const bool alone = !membership().joint() && membership().voters.size() == 1 &&
                     membership().voters.front() == self;
  const bool due = alone ? role_name() == Role::kFollower : election_elapsed >= election_timeout;
  if (due) campaign(Campaign::kPreVote);
}

void Core::State::become_follower(Term term, std::optional<ReplicaId> leader) {
  CHECK(term >= hard_state.term);
  const bool was_leader = leading() != nullptr;
  const bool changed =
      role_name() != Role::kFollower || term > hard_state.term || known_leader() != leader;
  // The vote is cleared only when the term changes. A replica that forgot it on stepping down could
  // vote twice in one term, and so elect two leaders.
  if (term > hard_state.term) save_vote(term, std::nullopt);
  role = Follower{.leader = leader};
  blocks_election = false;
  if (was_leader) send_snapshot.clear();
  if (!changed) return;
  // A higher term alone does not reset the timer. Otherwise a candidate whose log is too old to win
  // could keep postponing the campaign of a replica that can.
  if (was_leader || leader.has_value()) reset_election_timer();
  fail_reads();
  record_role_change();
}

void Core::State::campaign(Campaign kind) {
  if (leading() != nullptr || !may_campaign()) return;
  if (kind == Campaign::kPreVote && !options.pre_vote) kind = Campaign::kElection;
  campaigned = true;
  fail_reads();
  reset_election_timer();
  const bool is_pre_vote = kind == Campaign::kPreVote;
  role = Candidate{.kind = kind, .votes = {}};
  // A PreVote leaves the term unchanged, so that a partitioned replica does not return with a high
  // term and depose a working leader (thesis 9.6).
  if (!is_pre_vote) save_vote(hard_state.term.next(), self);
  record_role_change();
  const Term candidacy = is_pre_vote ? hard_state.term.next() : hard_state.term;
  std::vector<ReplicaId> voters = membership().members();
  for (const ReplicaId& voter : voters) {
    if (voter == self || !membership().is_voter(voter)) continue;
    const RequestVote request{.term = candidacy, .last = log.last(), .kind = kind};
    // The request names this replica's last entry, so that entry must be durable, too. If a crash
    // lost it, the votes would have been given to a longer log than the leader has.
    if (is_pre_vote) {
      send(voter, request);
    } else {
      send_when_durable(voter, request);
    }
  }
  if (is_pre_vote) {
    on_vote_reply(self,
                  {.term = hard_state.term, .candidacy = candidacy, .kind = kind, .granted = true});
  }
}

// A candidate counts its own vote only once it is durable. Otherwise a sole voter could lead a
// term, forget it in a crash, and lead it again with different entries at the same indexes.
void Core::State::on_own_vote_durable() {
  const auto* const candidate = std::get_if<Candidate>(&role);
  if (candidate == nullptr || candidate->kind == Campaign::kPreVote) return;
  // The write that has completed may be older than this campaign.
  if (writes.durable_hard_state() != hard_state) return;
  on_vote_reply(self, {.term = hard_state.term,
                       .candidacy = hard_state.term,
                       .kind = candidate->kind,
                       .granted = true});
}

void Core::State::on_vote_reply(const ReplicaId& from, const RequestVoteReply& reply) {
  auto* const candidate = std::get_if<Candidate>(&role);
  // A granted PreVote is no promise: its sender has stored nothing and may vote for another
  // replica. It must not count in the real election for the same term.
  if (candidate == nullptr || reply.kind != candidate->kind) return;
  const bool is_pre_vote = candidate->kind == Campaign::kPreVote;
  if (reply.candidacy != (is_pre_vote ? hard_state.term.next() : hard_state.term)) return;
  candidate->votes.emplace(from, reply.granted);
  const VoteResult result = vote_result(membership(), [&](const ReplicaId& voter) {
    const auto found = candidate->votes.find(voter);
    return found == candidate->votes.end() ? std::nullopt : std::optional<bool>(found->second);
  });
  if (result == VoteResult::kPending) return;
  if (result == VoteResult::kLost) {
    become_follower(hard_state.term, std::nullopt);
  } else if (is_pre_vote) {
    campaign(Campaign::kElection);
  } else {
    become_leader();
  }
}

void Core::State::become_leader() {
  Leader& leader = role.emplace<Leader>(log.last().index.next());
  election_elapsed = 0;
  record_role_change();
  leader.update_progress_map(context(), last_session);
  // The no-op lets entries of earlier terms commit (thesis 3.6.2). It is appended before the first
  // follower is probed, so it also announces the leader. A heartbeat in addition would do harm:
  // each reply to it would repeat a probe that is still in flight.
  Entry no_op;
  no_op.header.kind = EntryKind::kNoOp;
  accept(std::move(no_op));
}

void Core::State::on_vote_request(const ReplicaId& from, const RequestVote& request) {
  const bool is_pre_vote = request.kind == Campaign::kPreVote;
  if (request.term < hard_state.term) {
    // Reply only to a stale PreVote, whose sender learns the current term without raising any term.
    if (is_pre_vote) {
      send(from, RequestVoteReply{.term = hard_state.term,
                                  .candidacy = request.term,
                                  .kind = request.kind,
                                  .granted = false});
    }
    return;
  }
  // Ignore disruptive candidates while the leader lease holds (thesis 4.2.3), except during a
  // leadership transfer.
  if (request.term > hard_state.term && options.check_quorum && in_leader_lease() &&
      request.kind != Campaign::kTransfer) {
    return;
  }
  if (!is_pre_vote && request.term > hard_state.term) become_follower(request.term, std::nullopt);
  // Repeating a vote for the same candidate is harmless. A PreVote for a later term is not bound by
  // the vote of the current one.
  const bool can_vote = hard_state.vote == from ||
                        (!hard_state.vote && !known_leader().has_value()) ||
                        (is_pre_vote && request.term > hard_state.term);
  // Every committed entry is on at least one voter of any majority, and that voter refuses a
  // candidate that lacks it (thesis 3.6.1). Terms are compared before indexes, because a longer log
  // may end with uncommitted entries of a deposed leader. Entries that are still being flushed
  // count too, since their acknowledgment is already queued.
  const bool up_to_date = request.last >= log.last();
  // The candidate may regard this learner as a voter, because of a promotion that a later leader
  // has overwritten. If it needs this vote, no voter can win, so the learner must campaign itself.
  if (!up_to_date && membership().is_learner(self) && !in_leader_lease()) blocks_election = true;
  const RequestVoteReply reply{.term = hard_state.term,
                               .candidacy = request.term,
                               .kind = request.kind,
                               .granted = can_vote && up_to_date};
  if (is_pre_vote || !reply.granted) {
    send(from, reply);
    return;
  }
  election_elapsed = 0;
  save_vote(hard_state.term, from);
  // If a crash lost the vote after the reply was sent, this replica could vote again in this term.
  send_when_durable(from, reply);
}

void Core::State::on_timeout_now() {
  // The current leader requested this election, so the leader lease does not apply.
  campaign(Campaign::kTransfer);
}

void Core::State::suspend_campaigning() {
  campaigning_suspended = true;
  if (!std::holds_alternative<Follower>(role)) become_follower(hard_state.term, std::nullopt);
}

Result<void> Core::State::transfer_leadership(ReplicaId to) {
  Leader* const leader = leading();
  if (leader == nullptr)
    return fail(Errc::kNotLeader, "this replica is not the leader of its group");
  if (!membership().is_voter(to)) {
    return fail(Errc::kInvalidArgument,
                "leadership can be transferred only to a voter of the group");
  }
  if (to != self) leader->transfer_to(context(), to);
  return {};
}

}  // namespace lignum::raft
