#pragma once

// The replica: drives the Raft core of one group on one node.
//
// Terms used below. The core is raft::Core, the Raft algorithm without I/O; the state machine is
// what committed entries are applied to. An entry is staged once it is handed to the log, and
// durable once a flush has written and synced it. An entry's append time is the timestamp that the
// leader gives it; append times increase strictly within a group. A replica admits entries while it
// leads and accepts proposals. A halted replica has stopped for good, for example on corruption,
// while its node keeps running. Invariants such as A2 are listed in docs/internals/invariants.md.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/base/state_machine.h"
#include "server/base/waiters.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/catch_up_reader.h"
#include "server/replica/disk_space_guard.h"
#include "server/replica/disk_watchdog.h"
#include "server/replica/follower_space.h"
#include "server/replica/housekeeper.h"
#include "server/replica/leadership.h"
#include "server/replica/log_writer.h"
#include "server/replica/repair/log_scrubber.h"
#include "server/replica/repair/repair_source.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/replica/snapshot/snapshot_receiver.h"
#include "server/replica/snapshot/snapshot_sender.h"
#include "storage/format/feature_level.h"
#include "storage/log/log.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_space.h"
#include "storage/log/staged_log.h"
#include "storage/log/transferable_log.h"

namespace lignum::server {

// Receives events from a replica. Implemented by the group that owns it. Called during calls of the
// replica, on its reactor.
class ReplicaOwner {
 public:
  virtual ~ReplicaOwner() = default;
  // The known leader has changed. `leader` is nullopt if no leader is known.
  virtual void on_leader(std::optional<ReplicaId> leader) = 0;
  // This replica leads and has applied its own no-op, so admission may begin (invariant A2).
  virtual void on_admitting() = 0;
  // This replica no longer leads. The owner must discard what it has recorded about uncommitted
  // entries.
  virtual void on_leadership_lost() = 0;
  // The replica has halted and will not serve again.
  virtual void on_halted() = 0;
  // `entry` was applied to the state machine. Its waiters, the callbacks given to
  // Replica::wait_for(), are called right after this.
  virtual void on_applied(const Entry& entry) = 0;
  // A snapshot replaced state and log, up to Replica::applied().
  virtual void on_restored() = 0;
  // Returns, for each shard in the log, the offset below which the state `pairs` has no records.
  // Those that a compaction has copied count as absent only `with_compactions`. Fails with
  // kCorrupt.
  [[nodiscard]] virtual Result<std::map<ShardKey, Offset>> starts_in(
      const StatePairs& /*pairs*/, bool /*with_compactions*/) const {
    return {};
  }
  // The cleaner has examined the log, and may have found segments to rewrite.
  virtual void on_cleaned() {}
  // The replica's timer, which the owner shares (Replica::wake_by()), has fired. Returns when to
  // call this again, or nullopt if no call is needed.
  virtual std::optional<MonotonicTime> on_timer(const Now& now) = 0;
};

// The dependencies and settings of a replica.
struct ReplicaDeps {
  GroupId group;
  // What the core starts from, as read from disk by read_initial_state() (initial_state.h).
  raft::InitialState boot;
  std::unique_ptr<storage::Log> log;
  // Makes a hard state durable. Called from a flush thread.
  CopyableFunction<Result<void>(const raft::HardState&)> save_hard_state;
  // Writes the group's checkpoints and snapshot files.
  std::unique_ptr<Checkpoints> checkpoints;
  raft::Options raft;
  // Length of a tick of the core.
  Duration tick = 50 * kMillisecond;
  // Size of one chunk of a snapshot, at most net::kSnapshotChunkBytes.
  std::size_t snapshot_chunk_bytes = net::kSnapshotChunkBytes;
  // The next four are shared by the replicas of a node and must outlive them. `pace` limits the
  // rate at which snapshots are sent, `disk` detects a stuck disk, `fitness` ranks the nodes, and
  // `max_append_time` is the highest append time that the node has seen.
  TransferRateLimiter& pace;
  DiskWatchdog& disk;
  const NodeFitness& fitness;
  MaxAppendTime& max_append_time;
  // How long the wall clock must keep a stable distance from the group's confirmed time (its age as
  // measured by monotonic clocks) before retention trusts the wall clock (ConfirmedClock). Only
  // tests change this.
  Duration clock_stability_period = ConfirmedClock::kProof;
  // True if the log was repaired from other members. It may lack records that other replicas had
  // already deleted after a trim, although this replica's state does not contain that trim yet.
  bool repaired = false;
  // How fast the log is reread in the background to find corruption.
  ScrubRate scrub;
  // Returns the feature level that this node may write.
  CopyableFunction<FeatureLevel()> feature_level = [] { return kFirstFeatureLevel; };
};

// The state of a replica, as shown to operators.
struct ReplicaStatus {
  raft::Role role = raft::Role::kFollower;
  Term term;
  std::optional<ReplicaId> leader;
  raft::Membership members;
  Index commit;
  Index applied;
  // The last entry that is synced to this node's disk.
  Index durable;
  // The first and the last index that can be read from the log.
  Index log_first;
  Index log_last;
  // While a snapshot is being received: the last of its entries that has arrived. Otherwise 0.
  Index received;
  storage::LogUsage usage;
  std::string corruption;  // empty if there is none
  // Why the log cannot grow now, or a note that the disk is stuck. Empty if the log can grow and
  // the disk responds.
  std::string error;
};

// One node's replica of a group. It connects the Raft core, the log and the state machine, and
// executes the core's outputs in an order that makes data durable before anything depends on it
// (raft/output.h).
//
// Owned by a group (data_group.h, meta_group.h); called on its reactor. Never blocks. Uses clocks,
// threads and the network only through Env. The path of an entry:
//
//     propose ─┐                        ┌─ stage ─ log_writer.h ─ flush thread
//     receive ─┼─ core ─ Output ─ drain ┼─ fetch ─ catch_up_reader.h ─ supply ─ core
//     tick ────┘                        └─ send ─ Env::send
//
//     flushed ─ on_persisted ─ commit ─ apply ─ waiters
//
// This class implements that path and the replica's lifecycle from start to stop or halt.
// Everything else is delegated to DiskSpaceGuard, FollowerSpace, Leadership, Housekeeper,
// SnapshotSender, SnapshotReceiver, RepairSource and LogScrubber.
//
// An entry is applied and acknowledged only after the flush that contains it has completed. The
// flush starts from a posted task, so all appends that are already queued on the reactor share it.
// A leader sends its messages at the same time, so disks and network work in parallel.
//
// When this replica stops leading, it admits no more entries. Callers still wait for in-flight
// entries, because these may be committed later; if that takes too long, they get kUnknown.
//
// A follower that needs entries that the leader's log no longer has gets a snapshot: the newest
// snapshot file and the retained log before it (snapshot_sender.h, snapshot_receiver.h). When the
// snapshot is complete, the core decides whether to install it (raft::InstallSnapshot). Nothing is
// applied until the installation is durable.
//
// Corruption halts only this replica: an entry that contradicts the state, a log that fails its
// checksums, or a log that differs from the leader's. A halted replica admits nothing and sends
// nothing, and status() describes the corruption. The applied state stays readable. A log that
// fails its checksums is repaired from the other members, and a new Replica object takes over
// (log_repairer.h).
class Replica final : LogWriter::Events, DiskSpaceGuard::Host, Leadership::Host {
 public:
  // `machine` has the state at `applied`, from a checkpoint or snapshot file. The log has all later
  // entries, and boot.configs the configuration at `applied`. All references must outlive the
  // replica.
  Replica(ReplicaDeps deps, AppliedPosition applied, StateMachine& machine, Env& env,
          ReplicaOwner& owner);

  // Starts the ticks. A group of one voter elects itself immediately. ReplicaOwner::on_admitting
  // reports when the replica can serve.
  void start();
  // Stops the replica: refuses proposals, transfers leadership if there are other voters (for at
  // most a second), waits for running flushes, writes a final checkpoint and a sync marker (a note
  // in the log of how far it is flushed), then calls `done`. Called once.
  void stop(Task done);

  // Handles a message from another replica of this group. The caller must have verified the
  // message.
  void receive(net::PeerMessage received);
  // The connection to `node` was lost, with the messages in flight.
  void unreachable(NodeId node);
  // The process of `node` has ended. If that node led the group, the others elect a new leader
  // immediately, without waiting for the election timeout.
  void gone(NodeId node);

  [[nodiscard]] bool admitting() const { return admitting_ && !stopping_ && corruption_.empty(); }
  [[nodiscard]] bool halted() const { return !corruption_.empty(); }
  // Returns the error for requests while admitting() is false: kNotLeader, kShuttingDown, or
  // kHalted if the replica has halted and the group has no other members.
  [[nodiscard]] Error refusal() const;
  // Returns the node that leads the group, or nullopt if this replica leads or no leader is known.
  [[nodiscard]] std::optional<NodeId> other_leader() const;
  // This replica is the only member of the group.
  [[nodiscard]] bool alone() const { return core_.alone(); }
  // This replica is the only member and admits appends. So its applied state contains everything
  // that was ever acknowledged. (After all other members have left, the replica must be elected
  // first.)
  [[nodiscard]] bool leads_alone() const { return alone() && admitting(); }

  // Returns whether the log has space for another `bytes` of entries, in addition to the proposed
  // entries that are not staged yet. Returns kPreparing (retry soon) while the next log segment is
  // being preallocated, and while too much log waits for a checkpoint (kCheckpointBacklogMax).
  // `use` says whether the entry eventually frees space, as a trim does; such an entry may fit even
  // on a full disk. Any other entry also gets kNoSpace if too many followers have no space for it,
  // and kPreparing while that depends on a follower that has not answered.
  [[nodiscard]] storage::SpaceStatus space(std::size_t bytes, EntryUse use = EntryUse::kTakesSpace);
  // Returns the error of the last checkpoint (kNoSpace or kUnavailable) if it failed and too much
  // log waits for a checkpoint; otherwise nullopt. The next attempt follows within a second.
  [[nodiscard]] std::optional<Error> checkpoint_stall() const { return housekeeper_.stall(); }
  // False while record batches must wait for compression.
  [[nodiscard]] bool admits_records() const {
    return log_->admits_records(space_guard_.unstaged_bytes());
  }
  // See DiskSpaceGuard::allow_large_commands().
  void allow_large_commands() { space_guard_.allow_large_commands(); }
  // See DiskSpaceGuard::space_left().
  [[nodiscard]] std::optional<std::uint64_t> space_left() const {
    return space_guard_.space_left();
  }
  // The last checkpoint failed.
  [[nodiscard]] bool checkpoint_failed() const { return housekeeper_.failed(); }
  // The error for requests refused because the last space() returned kNoSpace or kFailed.
  [[nodiscard]] Error space_error() const {
    return follower_refusal_ ? *follower_refusal_ : space_guard_.error();
  }
  // False if there are so many waiters that wait_for() would fail.
  [[nodiscard]] bool can_wait() const { return !waiters_.full(); }

  // Assigns an append time to the entry and proposes it. The core sets group, index and term. Fails
  // like Core::propose, or with refusal(). The caller must have checked space().
  Result<LogId> propose(Entry entry);
  // Like propose(), with an append time of at least `time`. Used for entries whose purpose is to
  // advance closed_time().
  Result<LogId> propose_at_least(WallTime time, Entry entry);
  // Calls `callback` with the outcome of the proposed entry `id`: applied, definitely not in the
  // log, or unknown, as at `deadline`. Fails with kOverloaded if there are too many waiters.
  Result<void> wait_for(LogId id, MonotonicTime deadline, Waiters::Callback callback);
  // Calls `callback` when the applied state contains everything that was committed in the group
  // before this call (Raft thesis 6.4), or with the error that prevents this. May call it
  // immediately.
  void confirm_read(MonotonicTime deadline, ReadWaiters::Callback callback);
  // These propose a membership change and start a leadership transfer. Leader only. They fail like
  // the raft::Core methods of the same names, or with refusal(). change_membership also fails with
  // kUnavailable if the log has no space yet.
  Result<LogId> change_membership(std::span<const raft::MemberChange> changes);
  Result<void> transfer_leadership(ReplicaId to);
  // See Leadership::ready_voters().
  [[nodiscard]] std::vector<ReplicaId> ready_voters(std::vector<ReplicaId> among) const {
    return leadership_.ready_voters(std::move(among));
  }
  [[nodiscard]] const NodeFitness& fitness() const { return leadership_.fitness(); }
  // How late a tick was and how long a flush took, if there was one since the last call.
  struct Timings {
    std::optional<Duration> tick_delay{};
    std::optional<Duration> flush{};
  };
  [[nodiscard]] Timings take_timings() {
    return {.tick_delay = std::exchange(tick_delay_, {}), .flush = writer_.take_flush_time()};
  }
  // Makes the timer fire at this time or earlier.
  void wake_by(MonotonicTime monotonic) override;

  // Halts the replica. `why` is the reason that status() shows; it should name the corrupt file and
  // byte if they are known.
  void halt(std::string why);
  // Halts the replica because its log could not be read: it is corrupt, or the disk failed,
  // possibly transiently. The whole log is then scanned, and repaired if necessary.
  void halt_unreadable(const Error& error);
  // The replica has halted because its log could not be read.
  [[nodiscard]] bool log_corrupt() const { return log_corrupt_; }
  // True if the log may lack records whose trim this replica has not applied yet. A repair, a
  // snapshot and make_room() can cause that, and nothing is known of them after a restart.
  [[nodiscard]] bool may_lack_trimmed_records() const {
    return repaired_ || (!alone() && !admitting_);
  }
  // Closes the log and its files and frees the state. Called after a stop, when another Replica has
  // taken over. Only retired() and admitting() may be called afterwards.
  void retire();
  [[nodiscard]] bool retired() const { return log_ == nullptr; }

  // Starts a checkpoint with a snapshot file, unless one is running or snapshot_file_current().
  void checkpoint() { housekeeper_.checkpoint(); }
  // True if the newest checkpoint and the newest snapshot file contain everything that is applied.
  [[nodiscard]] bool snapshot_file_current() const { return housekeeper_.snapshot_file_current(); }
  // Starts freeing the log segments that are no longer needed, unless that work is already running.
  void clean() { housekeeper_.clean(); }
  // Takes a step toward sealing the log's active segment early. Repeat until it is sealed.
  void seal_segment() {
    log_->request_roll();
    writer_.write_sync_marker();
  }
  // The same, but only if the segment has been active for too long (Log::roll_if_stale()).
  void seal_stale_segment(WallTime now) {
    if (log_->roll_if_stale(now)) writer_.write_sync_marker();
  }

  [[nodiscard]] GroupId group() const { return group_; }
  // Distinguishes this group from an earlier one that had the same id.
  [[nodiscard]] GroupIncarnation incarnation() const { return incarnation_; }
  // The index and term of the last applied entry.
  [[nodiscard]] LogId applied() const { return applied_.id; }
  // Append time of the last applied entry. Every later entry has a later one.
  [[nodiscard]] WallTime closed_time() const { return applied_.append_time; }
  // Append time of the last entry in flight, or closed_time() if there is none.
  [[nodiscard]] WallTime last_append_time() const;
  // The highest append time that this node has seen in any group or message.
  [[nodiscard]] WallTime max_append_time() const { return max_append_time_.get(); }
  // The clock of confirmed time: the group's age as measured by monotonic clocks. Retention uses it
  // instead of wall clocks, which may be wrong.
  [[nodiscard]] ConfirmedClock& confirmed_clock() { return confirmed_clock_; }
  // Returns the largest amount by which the wall clocks of a majority of the voters are ahead of
  // confirmed time. Returns nullopt if no majority has reported.
  [[nodiscard]] std::optional<Duration> agreed_wall_ahead(const Now& now) const {
    return confirmed_clock_.agreed_ahead(core_.membership(), core_.self(), now);
  }
  // The parts of the log (storage/log/log.h). None of them can append or truncate.
  [[nodiscard]] storage::LogReader& log() { return *log_; }
  [[nodiscard]] const storage::LogReader& log() const { return *log_; }
  [[nodiscard]] const storage::TransferableLog& raft_log() const { return *log_; }
  [[nodiscard]] storage::LogSpace& log_space() const { return *log_; }
  [[nodiscard]] storage::LogAccounting& log_accounting() const { return *log_; }
  [[nodiscard]] storage::LogCleaning& log_cleaning() const { return *log_; }
  // The whole log, bypassing Raft. Only for a replica that is not running.
  [[nodiscard]] storage::Log& offline_log() { return *log_; }
  [[nodiscard]] const Checkpoints& checkpoints() const { return housekeeper_.checkpoints(); }
  [[nodiscard]] const raft::Core& core() const { return core_; }
  [[nodiscard]] ReplicaStatus status() const;
  // Returns the sizes of the replica's queues of unfinished work.
  [[nodiscard]] PendingRequestCounts pending_counts() const;
  // Number of snapshots that followers have installed since this replica started.
  [[nodiscard]] std::uint64_t snapshots_sent() const { return sender_.sent(); }
  // Number of snapshots that this replica has installed since it started.
  [[nodiscard]] std::uint64_t snapshots_installed() const { return receiver_.installed(); }
  // True while a snapshot is being received or installed.
  [[nodiscard]] bool awaits_snapshot() const {
    return receiver_.receiving() || receiver_.installing();
  }
  // See SnapshotReceiver::lacks_space().
  [[nodiscard]] bool snapshot_lacks_space() const { return receiver_.lacks_space(); }
  // When a ReadIndex last showed that the group can commit, even if this replica lags.
  [[nodiscard]] std::optional<MonotonicTime> read_index_time() const { return read_index_time_; }
  // For a follower that keeps lacking the space for a snapshot: the time up to which its log knows
  // of all deletions, although it has not applied them. Otherwise nullopt.
  [[nodiscard]] std::optional<MonotonicTime> future_starts_time() const {
    return receiver_.keeps_lacking_space() && !receiver_.installing() ? future_starts_time_
                                                                      : std::nullopt;
  }

  // A checkpoint starts after this much log was applied since the last one. The guaranteed bound on
  // the log without a checkpoint is twice that (invariant D1), which leaves headroom for entries
  // that arrive while the checkpoint is written.
  static constexpr std::size_t kCheckpointLogBytes = Housekeeper::kCheckpointLogBytes;
  // Limit for the log that waits for a durable checkpoint. At the limit, entries that take space
  // are refused. Entries that free space are admitted for another kCheckpointLogBytes.
  static constexpr std::size_t kCheckpointBacklogMax = Housekeeper::kCheckpointBacklogMax;
  // The pause before a failed checkpoint is retried.
  static constexpr Duration kCheckpointRetry = Housekeeper::kCheckpointRetry;
  // Bytes read at once when the log is replayed.
  static constexpr std::size_t kReplayBytes = std::size_t{4} << 20;
  // Bytes of applied entries kept in memory for followers.
  static constexpr std::size_t kRecentBytes = std::size_t{4} << 20;
  // How long a message without entries waits for one with entries to the same follower.
  static constexpr Duration kCommitUpdateDelay = 2 * kMillisecond;
  // How long a leader may take to confirm that it still leads, before it tells a repairing member
  // where the log ends.
  static constexpr Duration kRepairConfirm = 2 * kSecond;

 private:
  // LogWriter::Events
  void on_staged(const Entry& entry, const Hash128& chain) override;
  void on_truncated(Index last_kept) override;
  void on_persisted(raft::PersistOp operation) override;
  void on_flushed() override;
  [[nodiscard]] bool may_restore() const override { return !housekeeper_.busy(); }
  [[nodiscard]] LogWriter::Restore begin_restore() override { return receiver_.restore_work(); }
  void on_restored() override;
  void on_divergence(std::string what) override;
  void on_unreadable(const Error& error) override;
  void on_disk_failed() override;

  // DiskSpaceGuard::Host
  void step(raft::Message message) override;
  void on_space_unavailable() override { count_time(); }
  void on_space_progress() override { leadership_.on_disk_completion(DiskWait::kDiskSpace); }
  // Leadership::Host
  [[nodiscard]] Leadership::DiskWork disk_work() const override;
  [[nodiscard]] bool awaits_space() override { return space_guard_.awaited(); }
  void schedule_pump() override;

  // Executes the core's outputs until there are none. Runs immediately after every input except
  // proposals. So an output contains the consequences of one input, or only proposals, and append
  // times have the order of the log.
  void drain();
  // Executes one output, in the order of durability.
  void execute(raft::Output& output);
  void stage(raft::PersistOp operation);
  void send(raft::Message message);
  // After every commit the core sends each follower an empty AppendEntries, which the follower
  // acknowledges. In a busy group the next entries carry the same commit index a moment later. The
  // empty message is therefore deferred, and dropped if entries follow, which halves the number of
  // messages. To Raft this looks like network delay or loss.
  void send_or_defer(raft::Message message);
  // Sends the deferred messages if they are due. Otherwise returns when they will be.
  std::optional<MonotonicTime> send_commit_updates(const Now& now);
  // Gives the core the entries that it asked for in order to send them to a follower.
  void supply(const raft::Fetch& fetch, Result<std::vector<Entry>> entries);
  // Confirms to a former member that the committed membership no longer contains it.
  void on_leave_request(const net::LeaveRequest& request);
  // The whole snapshot has been received and verified, but is not installed yet.
  void on_snapshot_ready(const net::SnapshotOffer& offer);
  // Commits up to `shared`, and frees the records that the offered state `pairs` no longer has.
  void make_room(const StatePairs& pairs, const net::SnapshotOffer& offer, LogId shared);
  void note_read_index(Index index);

  void on_timer();
  // All groups of a node tick at the same moments, so that their messages to another node leave in
  // one write, and idle groups cost little.
  [[nodiscard]] MonotonicTime next_tick(MonotonicTime now) const;
  void tick(MonotonicTime now);
  void refer_waiting_reads();
  // True if ticks are needed: the group has other members, or an operation waits for the disk.
  [[nodiscard]] bool ticks() const {
    const bool disk = writer_.flushing() || space_guard_.missed() || leadership_.stuck();
    const bool wanted = disk || !sender_.idle() || !leads_alone();
    return started_ && !quiet() && corruption_.empty() && wanted;
  }
  // Schedules the next tick if one is needed and none is scheduled.
  void count_time();
  // Does all pending work: drains the core, starts a flush, applies committed entries and continues
  // a stop. schedule_pump() runs it from a posted task.
  void pump();
  void on_role_change(const raft::RoleChange& change);
  void apply_committed();
  bool apply_one(const Entry& entry, const Hash128& chain);
  // Reads the entries after the last applied one from the log, up to `to`, and applies them.
  // Returns false if that failed or must wait.
  bool replay(Index to);
  void on_housekeeping_ended();
  // Reports once to the operator that the group was recovered from a lost quorum without this
  // replica, or that such a recovery may be incomplete.
  void note_left_behind();
  [[nodiscard]] std::string left_behind_text() const;
  // Returns true if a directory could not be synced. The process then ends.
  bool directory_sync_failed();
  // Messages between replicas carry append times and clock readings.
  void attach_time(net::PeerMessage& message) const;
  void observe_time(const net::PeerMessage& message);
  // The replica is stopping and no longer exchanges messages.
  [[nodiscard]] bool quiet() const { return stopping_ && !leadership_.handing_over(); }
  // The phases of stop(): transfer leadership, end all message exchange, finish the disk work.
  void continue_hand_over();
  void go_quiet();
  void advance_stop();

  const GroupId group_;
  const GroupIncarnation incarnation_;
  const Duration tick_;
  Env& env_;
  ReplicaOwner& owner_;
  ConfiguredState machine_;
  std::unique_ptr<storage::Log> log_;
  raft::Core core_;
  MaxAppendTime& max_append_time_;
  AppendClock clock_;
  ConfirmedClock confirmed_clock_;
  AppliedPosition applied_;
  RecentEntries recent_;
  LogWriter writer_;
  CatchUpReader catch_up_;
  Housekeeper housekeeper_;
  DiskSpaceGuard space_guard_;
  FollowerSpace follower_space_;
  // Set if the last space() refused its entry because of the followers.
  std::optional<Error> follower_refusal_;
  Leadership leadership_;
  SnapshotSender sender_;
  SnapshotReceiver receiver_;
  RepairSource repair_source_;
  LogScrubber scrubber_;
  Waiters waiters_;
  ReadWaiters reads_;
  // As of the last tick.
  bool has_fitter_leader_ = false;
  // The group's commit index at some time, according to a ReadIndex.
  struct CommitSample {
    Index index;
    MonotonicTime at;
  };
  std::optional<CommitSample> commit_sample_;
  std::optional<MonotonicTime> read_index_time_;
  std::optional<MonotonicTime> future_starts_time_;

  // The newest term in which this replica led. Entries of that term are its own.
  std::optional<Term> led_;
  // Append time of the newest proposed entry.
  WallTime last_proposed_;
  // In the current leadership, the entries up to this index have an append time, or one reserved in
  // early_append_times_. The core creates some entries itself, without a time. If a proposal
  // follows such an entry before it is staged, an earlier time is reserved for the entry in that
  // list, oldest first.
  Index timestamped_;
  std::vector<WallTime> early_append_times_;
  bool pump_posted_ = false;
  // Entries to apply could not be read because there were no free file descriptors. The timer
  // retries.
  bool apply_waits_ = false;
  bool draining_ = false;
  // Used by drain(). A member, so that its memory is reused.
  raft::Output output_;
  bool started_ = false;
  bool admitting_ = false;
  // The messages that send_or_defer() has deferred, at most one for each follower.
  std::vector<raft::Message> commit_updates_;
  MonotonicTime commit_updates_at_;
  std::optional<MonotonicTime> tick_at_;
  std::optional<Duration> tick_delay_;
  std::optional<MonotonicTime> armed_for_;
  std::string corruption_;
  bool log_corrupt_ = false;
  const bool repaired_;
  // The state that note_left_behind() reported last.
  std::optional<bool> reported_left_behind_;

  bool stopping_ = false;
  Task stopped_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
