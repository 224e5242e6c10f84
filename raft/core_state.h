#pragma once

// The state of a Core. Private to raft/: election.cc, commitment.cc, follower.cc and
// reconfiguration.cc each implement one part of the protocol on it. What a leader knows of its
// followers and sends them is in leader.h. core.cc connects them to the interface, and
// invariants.cc checks the state.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/random.h"
#include "raft/config_history.h"
#include "raft/core.h"
#include "raft/leader.h"
#include "raft/log_view.h"
#include "raft/membership.h"
#include "raft/quorum.h"
#include "raft/read_tracker.h"
#include "raft/write_tracker.h"

namespace lignum::raft {

// Messages collected for one Output. Further ones are dropped, as a network might do.
inline constexpr std::size_t kMessagesMax = 1024;

// `leader` is none until this replica hears from one.
struct Follower {
  std::optional<ReplicaId> leader;
};

// Asks for votes, or (kPreVote) whether it would get them.
struct Candidate {
  Campaign kind = Campaign::kElection;
  // The first reply of each voter. In an election the replica's own vote is added once it is
  // durable.
  std::map<ReplicaId, bool> votes;
};

struct Core::State {
  State(const Options& tuning, InitialState boot);

  // ---- core.cc
  // True if `message` is not from before the newest recovery that this replica has heard of. The
  // sender of an older message is told of the recovery, unless it may have been abandoned
  // (recovery_known). After a message from a newer recovery this replica ignores everything older.
  bool counts(const Message& message);
  void dispatch(Message& message);
  // Called after the terms were compared.
  void dispatch_current(Message& message);
  // True for a granted pre-vote, which is accepted whatever term its sender is in.
  [[nodiscard]] static bool is_granted_pre_vote(const Message& message);

  // ---- election.cc: timers, votes, leadership.
  void tick();
  void campaign(Campaign kind);
  // Follows `leader` (none: not known yet) in `term`, which is not below the current one (CHECKed).
  void become_follower(Term term, std::optional<ReplicaId> leader);
  void become_leader();
  void on_vote_request(const ReplicaId& from, const RequestVote& request);
  void on_vote_reply(const ReplicaId& from, const RequestVoteReply& reply);
  void on_own_vote_durable();
  void on_timeout_now();
  void suspend_campaigning();
  Result<void> transfer_leadership(ReplicaId to);
  [[nodiscard]] bool may_campaign() const;
  // True if this replica leads, or heard from its leader within an election timeout (thesis 4.2.3).
  [[nodiscard]] bool in_leader_lease() const;

  // ---- commitment.cc: how entries are committed, and reads confirmed (thesis 3.6, 6.4).
  Result<LogId> propose(Entry entry);
  // Leader only.
  LogId accept(Entry entry);
  void on_append_reply(const ReplicaId& from, const AppendEntriesReply& reply);
  void on_heartbeat_reply(const ReplicaId& from, const HeartbeatReply& reply);
  void maybe_commit();
  Result<std::uint64_t> read_index();
  void on_read_index_request(const ReplicaId& from, const ReadIndexRequest& request);
  void on_read_index_reply(const ReplicaId& from, const ReadIndexReply& reply);
  void begin_read_index_round();
  void release_confirmed_reads();
  void fail_reads();

  // ---- follower.cc: how a follower handles a leader's messages.
  void on_append(const ReplicaId& from, AppendEntries& request);
  void on_heartbeat(const ReplicaId& from, const Heartbeat& heartbeat);
  void on_snapshot(const ReplicaId& from, const InstallSnapshot& install);
  // Keeps the entries that match and appends the rest. False if they contradict committed entries.
  bool accept_entries(std::vector<Entry>& entries);
  void commit_to(Index index);
  // Tells the leader of an earlier term that a newer term exists (thesis 3.3).
  void reply_to_stale_leader(const Message& message);

  // ---- reconfiguration.cc: changes of membership.
  Result<LogId> change_membership(std::span<const MemberChange> changes, LeaveJoint leave);
  Result<LogId> leave_joint_membership();
  Result<void> may_reconfigure() const;
  // Checks that replicas which `joint` makes voters have caught up (Options::promotion_lag_max).
  Result<void> check_promotions(const Membership& joint) const;
  LogId append_membership(const Membership& membership);
  // If the newest configuration is committed: leaves it if it is joint, and gives up leadership if
  // this replica is no longer a voter.
  void on_membership_committed();

  // ---- Shared.
  [[nodiscard]] const Membership& membership() const { return configs.latest().membership; }
  [[nodiscard]] Leader* leading() { return std::get_if<Leader>(&role); }
  [[nodiscard]] const Leader* leading() const { return std::get_if<Leader>(&role); }
  // For a call of the Leader.
  [[nodiscard]] Leader::Context context();
  [[nodiscard]] std::optional<ReplicaId> known_leader() const;
  [[nodiscard]] Role role_name() const;
  [[nodiscard]] Message message_to(const ReplicaId& to, MessageBody body) const;
  // Sends a message that promises nothing about entries or votes. It names term and recovery
  // number, so it waits until these are durable.
  void send(const ReplicaId& to, MessageBody body);
  // Sends a message that promises that everything accepted so far is durable, once that is true.
  void send_when_durable(const ReplicaId& to, MessageBody body);
  void push(Message message);
  void record_role_change();
  void reset_election_timer();
  void save_vote(Term term, std::optional<ReplicaId> vote);
  void save_hard_state(const HardState& next);
  // True if the group was recovered and this replica's log does not contain the recovery.
  [[nodiscard]] bool missed_recovery() const { return membership().recovery < hard_state.recovery; }

  Options options;
  ReplicaId self;
  GroupIncarnation group;
  HardState hard_state;
  LogView log;
  WriteTracker writes;
  ConfigHistory configs;
  Index commit;
  std::variant<Follower, Candidate, Leader> role;
  Random random;
  Session last_session = 0;
  bool corrupt = false;
  // The host's disk is stuck (Core::suspend_campaigning).
  bool campaigning_suspended = false;
  // This learner refused a vote because its log is newer. The candidate counts it as a voter, by a
  // promotion that a later leader overwrote, and may be unable to win without it. So the learner
  // campaigns until it loses or hears from a leader. If it wins, it commits its log and hands over.
  bool blocks_election = false;
  // True if some log is known to contain the recovery of hard_state: this replica's own, or that of
  // a replica that it heard from since this core was created. Otherwise the recovery may have been
  // abandoned, and this replica tells nobody of it: the others would stop and wait for a recovery
  // that nobody can complete.
  bool recovery_known = false;

  Ticks election_elapsed = 0;
  Ticks election_timeout = 0;
  // True after a campaign until the next Output is taken: a burst of late ticks campaigns once.
  bool campaigned = false;

  ReadIndexTracker reads;

  // Collected for the next Output.
  std::vector<Message> send_now;
  std::vector<SendSnapshot> send_snapshot;
  std::vector<ReadState> read_states;
  std::optional<RoleChange> role_change;
  std::optional<Index> divergence;
  bool commit_advanced = false;
};

}  // namespace lignum::raft
