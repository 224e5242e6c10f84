#pragma once

// The Raft consensus of one group as a pure state machine: inputs in, Output out.
//
// The group's replica owns the Core and calls it from its lane only. A Core never blocks and never
// copies payloads. It has no clock (time is ticks), no thread, no disk and no socket. take_output()
// returns the work for the host; output.h states the order in which the host must do it. The same
// calls give the same outputs, and the simulator relies on that.
//
// Source: D. Ongaro, "Consensus: Bridging Theory and Practice" (2014), cited as "thesis".
// docs/raft.md maps its sections to the functions here and lists every departure.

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

// What a replica reads from its disk at boot.
struct InitialState {
  ReplicaId self;
  GroupIncarnation group;
  // Its term is at least that of the last entry (rule B9).
  HardState hard_state;
  // The entry before the first one in the log: index 0, or the end of the snapshot.
  LogId base;
  // Last entry in the log, or base if the log is empty. The whole log is durable.
  LogId last;
  // Terms of the entries in (base, last], rising. Empty only if the log is empty.
  std::vector<TermRun> terms;
  // Entries up to here are known to be committed: the index that the state machine has applied. Not
  // below base.
  Index commit;
  // Oldest first: the configuration in force at `commit`, then those of later entries. The first
  // may have index 0 (the bootstrap configuration). A replica that waits to be invited has one
  // configuration, without members.
  std::vector<ConfigAt> configs;
};

struct PeerStatus {
  ReplicaId replica;
  Index match;
  Index next;
  ProgressState state = ProgressState::kProbe;
  // It has replied within the last election timeout, or the one before.
  bool recently_active = false;
};

// What Options bounds; all zero if nothing is under way.
struct CoreLoad {
  // Leader only: uncommitted entries, and messages that followers have not answered.
  std::size_t uncommitted_bytes = 0;
  std::size_t inflight_bytes = 0;
  // Reads that wait for a majority or for the leader.
  std::size_t reads = 0;
};

class Core {
 public:
  // Preconditions: validate(options) succeeds, and `boot` is consistent (CHECKed).
  Core(const Options& options, InitialState boot);
  ~Core();
  Core(Core&&) noexcept;
  Core& operator=(Core&&) noexcept;

  // ---- Inputs. The host takes the output after one or more inputs, before it waits for events.

  // One tick of the host's timer. Several ticks before the next take_output() start at most one
  // campaign.
  void tick();

  // Handles a message from another replica. Messages for other replicas, and replies to requests
  // that are no longer open, are ignored. So is a message from before a recovery
  // (Membership::recovery); its sender is told of the recovery if knows_recovery(). A message from
  // after a newer recovery makes this replica follow, and ignore everything older from then on.
  void step(Message message);

  // Leader only. Appends `entry` to the log and returns its id. Fills in the header fields group,
  // index and term; the caller sets the others. `entry` is not of kind kMembership (CHECKed).
  // Errors: kNotLeader (not the leader, or leadership is being transferred), kOverloaded (more than
  // Options::uncommitted_bytes_max would be uncommitted).
  Result<LogId> propose(Entry entry);
  // False if propose() would fail with kOverloaded for an entry with a payload of this size. The
  // next commit makes room.
  [[nodiscard]] bool has_capacity(std::size_t payload_bytes) const;

  // Leader only. Appends a configuration, which is in force at once (thesis 4.1). A change of
  // learners takes one entry. A change of voters takes a joint configuration, and a second entry
  // that leaves it. Errors: kNotLeader; kUnavailable (retry later: an earlier change is open,
  // nothing of this term is committed yet, or a learner to be promoted lacks too many entries);
  // kInvalidArgument (also for a new replica that must first join as a learner, see
  // Options::promotion_lag_max).
  Result<LogId> change_membership(std::span<const MemberChange> changes,
                                  LeaveJoint leave = LeaveJoint::kAutomatic);
  // Leaves a joint configuration that was entered with LeaveJoint::kExplicit. Errors as above.
  Result<LogId> leave_joint_membership();

  // The persist operation of `token` is durable, and so is every earlier one. The host calls this
  // once for each token, in token order (CHECKed).
  void on_persisted(const WriteToken& token);

  // Delivers the entries that a Fetch asked for, from fetch.first on. Ignored if the follower's
  // session has ended.
  void supply(const Fetch& fetch, std::vector<Entry> entries);
  // The log no longer holds fetch.first, so the follower needs a snapshot.
  void on_fetch_failed(const Fetch& fetch);
  // A snapshot transfer ended. `sent` is the snapshot that was sent completely, or none if sending
  // failed; the core then requests another one if the follower still needs it. Ignored if a newer
  // request for this follower exists.
  void on_snapshot_sent(const SendSnapshot& request, std::optional<LogId> sent);
  // The host removed the entries up to `base`, which is not above the commit index (CHECKed).
  void on_compacted(LogId base);

  // Starts a campaign now, without waiting for the election timeout. kPreVote asks first, if
  // Options::pre_vote is on. Does nothing if this replica leads or may not campaign.
  void campaign(Campaign kind = Campaign::kPreVote);
  // Leader only. Hands leadership to `to`, which is told to campaign once it has the whole log.
  // Meanwhile proposals are refused, for at most an election timeout. Errors: kNotLeader,
  // kInvalidArgument (`to` is not a voter).
  Result<void> transfer_leadership(ReplicaId to);
  // The host's disk is stuck. This replica gives up leadership but keeps its term and vote, and
  // does not campaign before resume_campaigning(), even if the leader asks it to. It still follows
  // and votes; its promises wait for the disk, as always.
  void suspend_campaigning();
  void resume_campaigning();
  // Follower only. Forgets the leader, whose process is gone, and so grants votes at once.
  void forget_leader();
  // The connection to `peer` broke, so messages in flight to it are lost.
  void on_unreachable(ReplicaId peer);

  // Requests an index at which a read is linearizable (thesis 6.4). The result comes in
  // Output::reads with the returned id. A follower asks its leader. Errors: kNotLeader (no leader
  // is known), kOverloaded.
  Result<std::uint64_t> read_index();

  // Entries from `from` on cannot be read. This replica gives up leadership, and no longer votes,
  // acknowledges or campaigns. After the repair the host creates a new Core.
  void on_corrupt(Index from);

  // ---- Output.

  // True if take_output() may return work.
  [[nodiscard]] bool has_output() const;
  // Returns the work that was collected since the last call.
  [[nodiscard]] Output take_output();
  // The same, but reuses the memory of `output`. If the host always passes the same object, and
  // gives each PersistOp back with reuse() after its on_persisted(), then a busy leader and its
  // followers do not allocate (tests/bench/core_bench.cc).
  void take_output(Output& output);
  void reuse(PersistOp spent);

  // ---- State.

  [[nodiscard]] ReplicaId self() const;
  [[nodiscard]] Role role() const;
  [[nodiscard]] Term term() const;
  [[nodiscard]] std::optional<ReplicaId> vote() const;
  [[nodiscard]] std::optional<ReplicaId> leader() const;
  // Index of the no-op entry that this leader appended first; none if this replica does not lead.
  [[nodiscard]] std::optional<Index> leadership_start() const;
  // The entry before the first one in the log.
  [[nodiscard]] LogId base() const;
  [[nodiscard]] LogId last() const;
  [[nodiscard]] Index commit() const;
  [[nodiscard]] Index durable() const;
  // Term of an entry in [base, last]; none for other indexes.
  [[nodiscard]] std::optional<Term> term_at(Index index) const;
  // recovery() is the newest recovery from a lost quorum that this replica has heard of.
  // missed_recovery() is true if its log does not contain that recovery: then it does not campaign,
  // and listens only to members that have it. A replica that is not one of the survivors stays left
  // behind for ever.
  [[nodiscard]] std::uint64_t recovery() const;
  [[nodiscard]] bool missed_recovery() const;
  // True if some log is known to contain that recovery. Otherwise it may have been abandoned; then
  // this replica tells nobody of it, and the others continue.
  [[nodiscard]] bool knows_recovery() const;
  // The configuration in force: the newest in the log, committed or not.
  [[nodiscard]] const Membership& membership() const;
  // The configuration in force at `index`, which is not below base() or the commit index at boot.
  [[nodiscard]] const Membership& membership_at(Index index) const;
  // This replica is the only member of its group.
  [[nodiscard]] bool alone() const;
  [[nodiscard]] bool corrupt() const;
  // Leader only: every other member, in rising order.
  [[nodiscard]] std::vector<PeerStatus> peers() const;
  [[nodiscard]] CoreLoad load() const;
  // True while a transfer of leadership is under way.
  [[nodiscard]] bool transferring() const;

  // An independent copy, for exploring what different events lead to.
  [[nodiscard]] Core clone() const;

  // Defined in core_state.h; for raft/ only.
  struct State;
  [[nodiscard]] const State& state() const { return *state_; }

 private:
  explicit Core(std::unique_ptr<State> state);
  std::unique_ptr<State> state_;
};

}  // namespace lignum::raft
