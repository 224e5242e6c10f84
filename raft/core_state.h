#pragma once

// The internal state of Core (raft/core.h), the Raft algorithm of one replica, without I/O. It is
// private to raft/. election.cc, commitment.cc, follower.cc and reconfiguration.cc each implement
// one part of the protocol on it. Leader-only state and log replication are in leader.h. core.cc
// implements the public interface, and invariants.cc checks the state.
//
// The host is the code that owns the Core and performs its I/O, which the Core requests in Output
// values. Time is counted in ticks, which the host supplies. "Thesis" is Ongaro's Raft
// dissertation. A quorum-loss recovery is an operator's forced reconfiguration of a group that has
// lost its majority (raft/quorum_loss_recovery.h); recoveries are numbered.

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
#include "raft/read_index_tracker.h"
#include "raft/write_tracker.h"

namespace lignum::raft {

// Maximum number of messages in one Output. Excess messages are dropped; Raft tolerates the loss.
inline constexpr std::size_t kMessagesMax = 1024;

// The state of a follower. `leader` is nullopt until this replica hears from a leader.
struct Follower {
  std::optional<ReplicaId> leader;
};

// A candidate, or a pre-candidate if `kind` is kPreVote.
struct Candidate {
  Campaign kind = Campaign::kElection;
  // The first reply of each voter; true means that the vote was granted. In an election the
  // replica's own vote is added once it is durable.
  std::map<ReplicaId, bool> votes;
};

struct Core::State {
  State(const Options& tuning, InitialState boot);

  // ---- core.cc
  // Returns false if `message` predates the latest recovery that this replica has seen. Its sender
  // is then notified of the recovery, unless the recovery may have been abandoned (recovery_known).
  // Adopts the recovery number of a newer message.
  bool counts(const Message& message);
  // Compares the term of `message` with the current term, and passes the message to its handler.
  void dispatch(Message& message);
  // Handles a message after dispatch() has compared its term with the current term.
  void dispatch_current(Message& message);
  // True for a granted PreVote, which is accepted regardless of the sender's term.
  [[nodiscard]] static bool is_granted_pre_vote(const Message& message);

  // ---- election.cc: timers, leader election and leadership transfer.
  void tick();
  void campaign(Campaign kind);
  // Becomes a follower of `leader` (nullopt if unknown) in `term`, which must be at least the
  // current term (CHECKed).
  void become_follower(Term term, std::optional<ReplicaId> leader);
  void become_leader();
  void on_vote_request(const ReplicaId& from, const RequestVote& request);
  void on_vote_reply(const ReplicaId& from, const RequestVoteReply& reply);
  void on_own_vote_durable();
  void on_timeout_now();
  void suspend_campaigning();
  Result<void> transfer_leadership(ReplicaId to);
  // False if this replica is corrupt, suspended or has missed a recovery. Otherwise true if it is a
  // voter at or after the commit index, or if `blocks_election` is set.
  [[nodiscard]] bool may_campaign() const;
  // True if this replica leads, or heard from its leader within an election timeout (thesis 4.2.3).
  [[nodiscard]] bool in_leader_lease() const;

  // ---- commitment.cc: advancing the commit index, and ReadIndex (thesis 3.6, 6.4).
  Result<LogId> propose(Entry entry);
  // Leader only. Appends `entry` to the log, without the checks of propose().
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

  // ---- follower.cc: AppendEntries, heartbeats and InstallSnapshot on a follower.
  void on_append(const ReplicaId& from, AppendEntries& request);
  void on_heartbeat(const ReplicaId& from, const Heartbeat& heartbeat);
  void on_snapshot(const ReplicaId& from, const InstallSnapshot& install);
  // Skips matching entries, truncates the log at the first conflict and appends the rest. Returns
  // false if an entry conflicts with a committed one.
  bool accept_entries(std::vector<Entry>& entries);
  void commit_to(Index index);
  // Sends the current term to a stale leader, so that it steps down (thesis 3.3).
  void reply_to_stale_leader(const Message& message);

  // ---- reconfiguration.cc: membership changes (thesis chapter 4).
  Result<LogId> change_membership(std::span<const MemberChange> changes, LeaveJoint leave);
  Result<LogId> leave_joint_membership();
  Result<void> may_reconfigure() const;
  // Checks that the replicas that `joint` promotes have caught up (Options::promotion_lag_max).
  Result<void> check_promotions(const Membership& joint) const;
  LogId append_membership(const Membership& membership);
  // Once the latest configuration is committed, leaves joint consensus, or steps down if this
  // replica is no longer a voter (thesis 4.2.2).
  void on_membership_committed();

  // ---- Shared.
  [[nodiscard]] const Membership& membership() const { return configs.latest().membership; }
  // Returns the leader's state, or null if this replica does not lead.
  [[nodiscard]] Leader* leading() { return std::get_if<Leader>(&role); }
  [[nodiscard]] const Leader* leading() const { return std::get_if<Leader>(&role); }
  // Builds the context argument for Leader's methods.
  [[nodiscard]] Leader::Context context();
  [[nodiscard]] std::optional<ReplicaId> known_leader() const;
  [[nodiscard]] Role role_name() const;
  [[nodiscard]] Message message_to(const ReplicaId& to, MessageBody body) const;
  // Sends a message that acknowledges no entries and grants no vote. It carries the term and the
  // recovery number, so it waits until those are durable.
  void send(const ReplicaId& to, MessageBody body);
  // Sends a message once everything accepted so far is durable.
  void send_when_durable(const ReplicaId& to, MessageBody body);
  // Adds `message` to `send_now`, or drops the message if kMessagesMax are queued.
  void push(Message message);
  void record_role_change();
  void reset_election_timer();
  void save_vote(Term term, std::optional<ReplicaId> vote);
  void save_hard_state(const HardState& next);
  // True if the group was recovered and this replica's log does not contain the recovery.
  [[nodiscard]] bool missed_recovery() const { return membership().recovery < hard_state.recovery; }

  Options options;
  ReplicaId self;
  // Distinguishes this group from an earlier one that had the same id.
  GroupIncarnation group;
  HardState hard_state;
  // The core's view of the log, which the host stores.
  LogView log;
  // The writes that are not durable yet, and the messages that wait for them.
  WriteTracker writes;
  // The membership configurations in the log, with their indexes.
  ConfigHistory configs;
  Index commit;
  std::variant<Follower, Candidate, Leader> role;
  Random random;
  // The last id that was given to a follower's replication session. Replies repeat the id, so that
  // the leader can ignore those from an earlier session (messages.h).
  Session last_session = 0;
  // The log is unusable, so this replica no longer votes, acknowledges or campaigns.
  bool corrupt = false;
  // The host's disk is stalled (Core::suspend_campaigning).
  bool campaigning_suspended = false;
  // True if this replica is a learner and rejected a vote because its own log is more up to date
  // than the candidate's. The candidate still counts the learner as a voter, through a promotion
  // that a later leader overwrote, and may be unable to win without that vote. The learner
  // therefore campaigns until it loses or hears from a leader. If it wins, it commits its log and
  // transfers leadership.
  bool blocks_election = false;
  // True if some log is known to contain the recovery in hard_state: this replica's own, or that of
  // a peer it has heard from since this core was created. Otherwise the recovery may have been
  // abandoned, and this replica does not announce it, because its peers would stop and wait for a
  // recovery that can never complete.
  bool recovery_known = false;

  // The ticks since the election timer was reset, and the randomized limit for them.
  Ticks election_elapsed = 0;
  Ticks election_timeout = 0;
  // Set from a campaign until the next Output is taken, so that a burst of late ticks starts only
  // one election.
  bool campaigned = false;

  // The linearizable reads that wait for confirmation.
  ReadIndexTracker reads;

  // Collected for the next Output.
  std::vector<Message> send_now;
  std::vector<SendSnapshot> send_snapshot;
  std::vector<ReadState> read_states;
  std::optional<RoleChange> role_change;
  // The first index at which a leader's log conflicts with entries committed here.
  std::optional<Index> divergence;
  bool commit_advanced = false;
};

}  // namespace lignum::raft
