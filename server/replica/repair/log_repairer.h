#pragma once

// Repairs a corrupt log with entries from the other members of its Raft group
// (docs/design/0007-log-repair.md, the I invariants). The group host, which opens and runs the
// groups of a node, runs a LogRepairer in place of the Replica until the log is complete.
//
// A replica that is "halted" has stopped while its node keeps running. Entries are "cleaned" when
// they are removed from a log because their records were deleted. Below, "a state" is the content
// of the group's state machine at one index; members transfer it as a snapshot file. A state
// "reaches" a log if replay can continue from it without a gap. A round is one request to each
// member in turn.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/replica/repair/snapshot_fetcher.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/log_repair.h"

namespace lignum::server {

// Drives the repair of one replica's log. storage/log/log_repair.h determines what is missing; this
// class requests it from the members, one after the other. Any member can supply entries, even one
// with a corrupt log.
//
//     scan ─► advance ─► request ─► reply ─► add ─┐     nothing missing ─► complete
//                ▲          ▲                     │     (the group is reopened)
//                ├──────────┴─────────────────────┘
//                │        no entries, or no reply: try the next member
//                └── a new log from a snapshot file ◄── no member has the entries
//                                                       (snapshot_fetcher.h)
//
// During the repair the replica does not vote, acknowledge or campaign. It still supplies the
// intact parts of its log to other members.
//
// If the corruption hides which entry was the last one of the log, only a leader can determine
// where the repaired log must end (repair_source.h).
//
// If no member has the missing entries any more, because they were cleaned everywhere or never
// committed, the log is rebuilt from the state of a healthy member and the log up to that state. A
// state is also fetched if the log is intact but no local state reaches its beginning. If no member
// has a state, the group stays halted on this node, and that is logged. The requests are retried
// indefinitely, because the member that has the data may be down.
//
// If the disk failed to read part of the log, the log is also rescanned periodically, because the
// error may be transient.
//
// Owned by the group host; runs on the group's reactor. I/O runs on the thread pools, one task at a
// time.
class LogRepairer {
 public:
  // Maximum number of members to query. Further ones are ignored.
  static constexpr std::size_t kPeersMax = 16;
  // How long to wait for a reply. A tick lasts Deps::tick.
  static constexpr std::uint32_t kReplyTimeoutTicks = 10;
  // Pause after a round in which no member had the missing part, and after a failure.
  static constexpr std::uint32_t kRoundTicks = 10;
  // Pause before a complete log that could not be opened is retried. Doubles up to the maximum.
  static constexpr std::uint32_t kReopenTicks = 100;
  static constexpr std::uint32_t kReopenTicksMax = 400;
  // Pause after a failure for lack of disk space.
  static constexpr std::uint32_t kNoSpaceTicks = 100;
  // While a log is being rebuilt from a state, a newer state is fetched after this many rounds
  // without new entries.
  static constexpr std::uint32_t kRebuildRounds = 20;
  // If the disk failed to read a part of the log: rounds without success before the log is checked
  // again. Doubles each time, because the check reads the whole log.
  static constexpr std::uint32_t kRescanRounds = 5;
  static constexpr std::uint32_t kRescanRoundsMax = 320;
  // How often to log that part of the log is still missing.
  static constexpr Duration kReportInterval = kMinute;

  struct Deps {
    GroupId group;
    // Distinguishes this group from an earlier one that had the same id.
    GroupIncarnation incarnation;
    ReplicaId self;
    // The number of the newest forced recovery from a lost quorum (raft/quorum_loss_recovery.h)
    // that this replica knows.
    std::uint64_t recovery = 0;
    // The newest recovery whose history the log is known to have. Replies carry this number,
    // because a replica may have heard of a recovery and still have the entries that it discarded.
    std::uint64_t log_recovery = 0;
    // Set if the log is intact and begins at this entry, but no local state reaches it. The state
    // of another member is fetched and used when the log is opened.
    std::optional<Index> state_from{};
    // With `state_from`: also rebuilds the log from the fetched state, because fetching a state
    // alone did not help in an earlier attempt.
    bool rebuild_log = false;
    // The known members of the group. Members that send messages are added.
    std::vector<ReplicaId> peers;
    // Provides clocks, timers, thread pools and the network. Must outlive the repairer.
    Env& env;
    // Scans the log for corruption and returns the repair to carry out. Runs on the background
    // thread pool. If this function is null, the log only has to be opened again.
    CopyableFunction<Result<std::unique_ptr<storage::LogRepair>>()> begin;
    // Opens the directory of the group's snapshot files. Runs on the background pool.
    CopyableFunction<Result<std::shared_ptr<storage::Directory>>()> snapshot_files;
    // Returns the error if a sync of one of the group's directories failed.
    CopyableFunction<std::optional<Error>()> sync_error;
    // The unit of the k...Ticks constants.
    Duration tick = 50 * kMillisecond;
    // The size limit for the entries in one reply.
    std::size_t chunk_bytes = net::kRepairChunkBytes;
    // Called once, from a posted task on the reactor, when the log is complete. `repaired` is true
    // if anything was repaired.
    CopyableFunction<void(bool repaired)> on_complete;
  };
  explicit LogRepairer(Deps deps);

  // Starts the repair after this many ticks.
  void start(std::uint32_t after_ticks = 0);
  // Handles a message from another member.
  void receive(net::PeerMessage message);
  // Stops the repair. Posts `done` when no work is running. `on_complete` is not called afterwards.
  void stop(Task done);

 private:
  // The data that pool tasks work on, one task at a time.
  struct WorkState {
    std::unique_ptr<storage::LogRepair> repair;
    std::optional<storage::MissingRange> missing;
    // The log position of the fetched state from which the log is rebuilt. That state is stored but
    // not in use yet; it later becomes a snapshot file.
    std::optional<storage::LogPosition> state;
  };
  // Continues the repair. When the log has reached the fetched state, that state becomes a snapshot
  // file.
  [[nodiscard]] static Result<void> advance(WorkState& work_state, const Deps& deps);

  void begin();
  // The preallocation thread may still be writing a segment of the previously open log, under file
  // names that the repair uses. Waits for that thread, then begins.
  void wait_for_preallocation();
  // Runs `step` on the repair, then continues until something is missing.
  void work(MoveOnlyFunction<Result<void>(storage::LogRepair&)> step);
  void run(Work work, CopyableFunction<void(const Result<void>&)> then,
           Pool pool = Pool::kBackground);
  void on_work_done(const Result<void>& outcome);
  // Removes the items that could put an uncommitted entry before a hole.
  void drop_unverifiable(net::RepairReply& reply) const;
  // `committed` is the index up to which the items are known to be committed.
  void add(std::vector<storage::RetainedItem> items, Index committed);
  void back_off();
  // Schedules a rescan of the log after this round, if one is due and may help.
  void rescan_if_due();
  void fetch_state();
  void fetched(const std::optional<storage::LogPosition>& position);
  // Declares the log complete at its current end.
  void end_here();
  // A write or sync failed, so the process must end.
  void disk_failed(const Error& error);
  void fail_with(const Error& error);
  void send_request();
  void try_next_peer();
  void on_reply(net::RepairReply reply);
  void on_request(const net::RepairRequest& request);
  void send(net::RepairReply reply);
  void on_timer();
  void report_missing();
  [[nodiscard]] std::string describe_missing() const;
  // The first entry of the log whose state is missing.
  [[nodiscard]] std::uint64_t state_from() const {
    return deps_.state_from.value_or(Index(1)).value();
  }
  void finish();

  Deps deps_;
  SnapshotFetcher fetch_;
  std::shared_ptr<WorkState> work_state_ = std::make_shared<WorkState>();
  std::shared_ptr<const storage::CorruptionMap> corruption_map_;
  // The range that is requested from the members. Used on the reactor.
  std::optional<storage::MissingRange> missing_;
  // The last entry that was added, if it may be uncommitted.
  std::optional<Index> unverified_;
  // See LogRepair::committed().
  Index committed_;
  // A pool task is running.
  bool busy_ = false;
  // See wait_for_preallocation().
  bool preallocation_done_ = false;
  bool serving_ = false;
  // The log is complete, but the state before it is missing.
  bool state_missing_ = false;
  // The log is being rebuilt from a fetched state.
  bool rebuilding_ = false;
  bool repaired_ = false;
  bool finished_ = false;
  // The element of deps_.peers that is being asked, and the number of members that have not
  // supplied the missing range since the last progress.
  std::size_t peer_ = 0;
  std::size_t refusals_ = 0;
  // At least one of those members replied that it has nothing.
  bool denied_ = false;
  // Rounds without progress while the log is being rebuilt.
  std::uint32_t idle_rounds_ = 0;
  // Rounds until the next check of the log, and until the one after it.
  std::uint32_t rounds_until_rescan_ = kRescanRounds;
  std::uint32_t rescan_interval_rounds_ = kRescanRounds;
  // The numbers of the latest and the first request. A reply repeats the number of its request.
  std::uint64_t number_ = 0;
  std::uint64_t first_number_ = 0;
  // Set while waiting for a reply or for the end of a pause.
  std::optional<std::uint32_t> ticks_left_;
  bool backing_off_ = false;
  // If the end of the log is unknown: where a leader's log ended when it first replied.
  std::optional<Index> goal_;
  std::optional<MonotonicTime> reported_at_;
  std::optional<MonotonicTime> warned_at_;
  Task stopped_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
