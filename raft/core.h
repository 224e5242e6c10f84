#pragma once

// The Raft consensus algorithm for one group, as a deterministic state machine in the style of
// etcd/raft.
//
// Class Core is that algorithm for one replica; "the state machine" below always means the
// application's, which applies committed entries. The "host" is the server code that owns the Core
// and calls it from one thread. A LogId is the index and term of an entry. A Core never blocks and
// never copies payloads. It has no clock (time advances in ticks), thread, disk or socket.
// take_output() returns the work for the host; output.h specifies the order in which the host must
// perform it. The same inputs produce the same outputs, which the simulator relies on.
//
// Source: D. Ongaro, "Consensus: Bridging Theory and Practice" (2014), cited as "thesis".
// docs/internals/raft.md maps its sections to the functions here and lists every deviation.
//
// One addition is quorum-loss recovery (quorum_loss_recovery.h), in which an operator forces a new
// configuration on a group that has lost its majority. Recoveries are numbered, and every message
// carries the latest number that its sender has seen.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/entry.h"
#include "raft/log_view.h"
#include "raft/membership.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/progress.h"

namespace lignum::raft {

// The persistent state that a replica reads from disk at startup.
struct InitialState {
  ReplicaId self;
  // Distinguishes this group from an earlier one with the same id.
  GroupIncarnation group;
  // Its term is at least that of the last entry (docs/internals/invariants.md, B9).
  HardState hard_state;
  // The entry before the first one in the log: index 0, or the end of the snapshot.
  LogId base;
  // Last entry in the log, or base if the log is empty. The whole log is durable.
  LogId last;
  // Terms of the entries in (base, last], as runs of entries with the same term, in ascending
  // order. Empty only if the log is empty.
  std::vector<TermRun> terms;
  // Entries up to here are known to be committed: the index that the state machine has applied. Not
  // below base.
  Index commit;
  // Oldest first: the configuration in effect at `commit`, then those of later entries. The first
  // may have index 0 (the bootstrap configuration). A replica that is waiting to be added to its
  // group has a single, empty configuration.
  std::vector<ConfigAt> configs;
};

// The leader's view of one follower. `match` and `next` are Raft's matchIndex and nextIndex.
struct PeerStatus {
  ReplicaId replica;
  Index match;
  Index next;
  ProgressState state = ProgressState::kProbe;
  // The follower replied during the current or the previous election timeout.
  bool recently_active = false;
};

// Current usage of the resources that Options limits; all zero when the core is idle.
struct CoreLoad {
  // Leader only: bytes in uncommitted entries, and in unacknowledged AppendEntries requests.
  std::size_t uncommitted_bytes = 0;
  std::size_t inflight_bytes = 0;
  // ReadIndex requests waiting for a quorum or for the leader's reply.
  std::size_t reads = 0;
};

class Core {
 public:
  // validate(options) must succeed, and `boot` must meet the conditions stated in InitialState. A
  // violation aborts the process, as does every condition marked "CHECKed" below.
  Core(const Options& options, InitialState boot);
  ~Core();
  Core(Core&&) noexcept;
  Core& operator=(Core&&) noexcept;

  // ---- Inputs. The host takes the output after one or more inputs, before it waits for events.

  // One tick of the host's timer. Several ticks before the next take_output() start at most one
  // campaign.
  void tick();

  // Handles a message from another replica. Misaddressed messages and stale replies are ignored. So
  // is a message that predates a quorum-loss recovery (Membership::recovery); its sender is
  // notified of the recovery if knows_recovery() is true. A message with a newer recovery number
  // makes this replica a follower, which ignores all older messages from then on.
  void step(Message message);

  // Leader only. Appends `entry` to the log and returns its id. Fills in the header fields group,
  // index and term; the caller sets the others. `entry` is not of kind kMembership (CHECKed).
  // Errors: kNotLeader (not the leader, or leadership is being transferred), kOverloaded (more than
  // Options::uncommitted_bytes_max would be uncommitted).
  Result<LogId> propose(Entry entry);
  // False if propose() would fail with kOverloaded for a payload of this size. Committing entries
  // frees capacity.
  [[nodiscard]] bool has_capacity(std::size_t payload_bytes) const;

  // Leader only. Appends a configuration entry, which takes effect immediately (thesis 4.1).
  // Changing learners takes one entry. Changing voters uses joint consensus (thesis 4.3) and takes
  // two: C_old,new and then C_new. Errors: kNotLeader; kUnavailable (retry later: an earlier change
  // is in progress, no entry of this term is committed yet, or a learner to be promoted lags too
  // far); kInvalidArgument (also for a new replica that must first join as a learner, see
  // Options::promotion_lag_max).
  Result<LogId> change_membership(std::span<const MemberChange> changes,
                                  LeaveJoint leave = LeaveJoint::kAutomatic);
  // Leaves a joint configuration that was entered with LeaveJoint::kExplicit. Fails with the same
  // errors as change_membership().
  Result<LogId> leave_joint_membership();

  // Reports that the disk write (Output::persist) identified by `token` is durable, and so is every
  // earlier one. The host calls this once for each token, in token order (CHECKed).
  void on_persisted(const WriteToken& token);

  // The core keeps no entries, so a leader asks the host for those that it must send
  // (Output::fetch). This delivers the entries requested by `fetch`, starting at fetch.first. The
  // call is ignored if a change of leader or membership has since ended the replication to that
  // follower.
  void supply(const Fetch& fetch, std::vector<Entry> entries);
  // The host calls this instead of supply() if the log no longer holds fetch.first, so that the
  // follower needs a snapshot.
  void on_fetch_failed(const Fetch& fetch);
  // Reports the end of the snapshot transfer that the core requested with `request`. `sent` is the
  // last entry of the snapshot that was sent completely, or nullopt if sending failed; the core
  // then requests another one if the follower still needs it. Ignored if a newer request for this
  // follower exists.
  void on_snapshot_sent(const SendSnapshot& request, std::optional<LogId> sent);
  // Reports that the host compacted the log up to `base`, which must be committed (CHECKed).
  void on_compacted(LogId base);

  // Starts an election without waiting for the election timeout. kPreVote runs the PreVote phase
  // first, if Options::pre_vote is set. Does nothing if this replica is the leader or may not
  // campaign.
  void campaign(Campaign kind = Campaign::kPreVote);
  // Leader only. Starts a leadership transfer (thesis 3.10): `to` is sent TimeoutNow once its log
  // is up to date. Proposals are rejected meanwhile, for at most one election timeout. Errors:
  // kNotLeader, kInvalidArgument (`to` is not a voter).
  Result<void> transfer_leadership(ReplicaId to);
  // Called when the host's disk stalls. This replica steps down, keeping its term and vote, and
  // does not campaign until resume_campaigning(), even on TimeoutNow. It still follows and votes;
  // as always, its votes and acknowledgments wait until they are durable.
  void suspend_campaigning();
  void resume_campaigning();
  // Changes Options::priority_delay_ticks, also for the running election timeout. At most kTicksMax
  // (CHECKed).
  void set_priority_delay(Ticks ticks);
  // Follower only. Forgets a leader whose process is known to be gone, so that this replica grants
  // votes without waiting for the leader lease (the time after hearing from a leader in which a
  // follower refuses votes) to expire.
  void forget_leader();
  // Reports that the connection to `peer` broke, so messages in flight to it are lost.
  void on_unreachable(ReplicaId peer);

  // Starts a ReadIndex request for a linearizable read (thesis 6.4). The result appears in
  // Output::reads under the returned id. A follower forwards the request to its leader. Errors:
  // kNotLeader (no leader is known), kOverloaded.
  Result<std::uint64_t> read_index();

  // Reports that the entries starting at `from` are unreadable. This replica steps down and no
  // longer votes, acknowledges or campaigns. After the repair the host creates a new Core.
  void on_corrupt(Index from);

  // ---- Output.

  // True if take_output() may return work.
  [[nodiscard]] bool has_output() const;
  // Returns the work that was collected since the last call.
  [[nodiscard]] Output take_output();
  // Like take_output(), but reuses the memory of `output`. If the host always passes the same
  // object, and hands each PersistOp (disk write) back with reuse() after its on_persisted(), then
  // a busy leader and its followers do not allocate (tests/bench/core_bench.cc).
  void take_output(Output& output);
  void reuse(PersistOp spent);

  // ---- State.

  [[nodiscard]] ReplicaId self() const;
  [[nodiscard]] Role role() const;
  [[nodiscard]] Term term() const;
  [[nodiscard]] std::optional<ReplicaId> vote() const;
  [[nodiscard]] std::optional<ReplicaId> leader() const;
  // Index of the no-op entry that this leader appended at the start of its term; nullopt if this
  // replica is not the leader.
  [[nodiscard]] std::optional<Index> leadership_start() const;
  // The entry before the first one in the log.
  [[nodiscard]] LogId base() const;
  [[nodiscard]] LogId last() const;
  [[nodiscard]] Index commit() const;
  // The last entry that is durable on this replica's disk.
  [[nodiscard]] Index durable() const;
  // Term of an entry in [base, last]; nullopt for other indexes.
  [[nodiscard]] std::optional<Term> term_at(Index index) const;
  // recovery() returns the number of the latest quorum-loss recovery that this replica has heard
  // of. missed_recovery() is true if the replica's log lacks the configuration that this recovery
  // forced. The replica then does not campaign, and accepts messages only from members that have
  // the recovery. A replica that the forced configuration omits is excluded permanently.
  [[nodiscard]] std::uint64_t recovery() const;
  [[nodiscard]] bool missed_recovery() const;
  // True if the log of some replica is known to contain the recovery numbered recovery(). Otherwise
  // the recovery may have been abandoned, so this replica does not announce it and the other
  // replicas continue.
  [[nodiscard]] bool knows_recovery() const;
  // The configuration in effect: the latest in the log, whether or not it is committed.
  [[nodiscard]] const Membership& membership() const;
  // The configuration in effect at `index`, which must not be below base() or the commit index at
  // startup.
  [[nodiscard]] const Membership& membership_at(Index index) const;
  // True if this replica is the only member of its group.
  [[nodiscard]] bool alone() const;
  // True after on_corrupt().
  [[nodiscard]] bool corrupt() const;
  // Leader only: the replication progress of every other member, sorted by id.
  [[nodiscard]] std::vector<PeerStatus> peers() const;
  [[nodiscard]] CoreLoad load() const;
  // True while a leadership transfer is in progress.
  [[nodiscard]] bool transferring() const;

  // Returns an independent copy, for state space exploration.
  [[nodiscard]] Core clone() const;

  // Defined in core_state.h; for raft/ only.
  struct State;
  [[nodiscard]] const State& state() const { return *state_; }

 private:
  explicit Core(std::unique_ptr<State> state);
  std::unique_ptr<State> state_;
};

}  // namespace lignum::raft
