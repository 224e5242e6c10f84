#pragma once

// Proactive leadership transfers and fast failover. Each Replica owns a Leadership object and
// reports ticks, disk progress and the exit of other nodes to it.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/options.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/replica/disk_watchdog.h"

namespace lignum::server {

// Changes the leader of a group in cases where Raft would do so late or never.
//
// A leader transfers leadership before it stops, when its wall clock has jumped, when its disk is
// stuck (an operation has not completed for too long), and when its node lacks current cluster
// metadata. Followers would not notice the last two cases, because heartbeats continue. A follower
// campaigns immediately when the leader's process has exited. All of this is only advice to the
// core; safety does not depend on it.
//
// Part of a replica; called on its reactor (event-loop thread).
class Leadership {
 public:
  // How long a stop may spend on handing leadership over: enough for two attempts.
  static constexpr Duration kHandOverTimeout = kSecond;
  // How many other voters a leader with a stuck disk asks to take over before it steps down. Each
  // one gets an election timeout.
  static constexpr std::size_t kStuckHandOversMax = 2;
  // Ticks until a leader with a stuck disk tries another transfer, if it did not have to step down.
  static constexpr raft::Ticks kStuckHandOverAgain = 100;
  // Delay between the exit of the leader's process and the first campaign. By then all members have
  // noticed the exit.
  static constexpr Duration kSuccessorNotice = 10 * kMillisecond;
  // Time between the campaigns of two members.
  static constexpr Duration kSuccessorPace = 60 * kMillisecond;
  // How often one member campaigns after the leader's process has exited. The first campaign fails
  // if another member has not noticed the exit yet.
  static constexpr std::uint32_t kSuccessorCampaigns = 4;

  // The disk operations that the replica is waiting for.
  struct DiskWork {
    // A write and sync of the log is running.
    bool flush = false;
    // Old entries are being read for a follower.
    bool entries = false;
    // A snapshot is being read for a follower.
    bool snapshot = false;
    // The number of completed snapshot reads, which shows progress.
    std::uint64_t snapshot_reads = 0;
    // An entry has found no space in the log.
    bool space = false;
    // This replica receives or installs a snapshot.
    bool restore = false;
  };

  // Implemented by the replica.
  class Host {
   public:
    virtual ~Host() = default;
    [[nodiscard]] virtual DiskWork disk_work() const = 0;
    // True if an entry has found no log space and the disk may still provide it, because a segment
    // or a checkpoint is being written.
    [[nodiscard]] virtual bool awaits_space() = 0;
    // The core has received input, so its output must be drained.
    virtual void schedule_pump() = 0;
    // Requests a call of on_timer() at this time or earlier.
    virtual void wake_by(MonotonicTime monotonic) = 0;
  };

  // The references must outlive this object.
  struct Deps {
    GroupId group;
    // The length of a tick of the Raft core.
    Duration tick{};
    Env& env;
    raft::Core& core;
    DiskWatchdog& disk;
  };
  Leadership(const Deps& deps, Host& host);
  ~Leadership() { forget_disk(); }
  Leadership(const Leadership&) = delete;
  Leadership& operator=(const Leadership&) = delete;

  // ---- Shutdown.

  // Starts a leadership transfer, if this replica leads a group with other members.
  void begin_hand_over();
  [[nodiscard]] bool handing_over() const { return hand_over_until_.has_value(); }
  // Tries the next candidate if the last one has failed. Gives up after kHandOverTimeout.
  void continue_hand_over();
  void end_hand_over() { hand_over_until_.reset(); }

  // The wall clock has stepped by this much against the monotonic one since the last entry.
  void on_clock_step(Duration by);

  // ---- A stuck disk (disk_watchdog.h).

  // Called every tick. If the disk is stuck, a leader transfers leadership, and steps down if no
  // voter takes over. Other replicas do not campaign until the disk works again.
  void watch_disk();
  // Reports that a disk operation of the kind `what` has completed.
  void on_disk_completion(DiskWait what);
  // True if this replica has waited too long for its disk, which has been logged.
  [[nodiscard]] bool stuck() const { return stuck_; }
  // Describes the stuck disk for the operator.
  [[nodiscard]] std::string stuck_text() const;
  // The replica has halted, so its waits no longer count for the node.
  void forget_disk();

  // ---- Exit of the leader's process.

  // The process of `node` has exited. If that node led the group, schedules a campaign.
  void on_gone(NodeId node);
  void on_role_change(const raft::RoleChange& change);
  // Campaigns if that is due. Returns when to call this again.
  [[nodiscard]] std::optional<MonotonicTime> on_timer(const Now& now);

 private:
  [[nodiscard]] std::optional<ReplicaId> successor() const;
  // Asks the next candidate to take over.
  void transfer_to_next();
  [[nodiscard]] bool has_clients() const;
  // A majority of the voters is active, and another voter stores what this disk cannot.
  [[nodiscard]] bool others_make_progress() const;
  // Transfers leadership if this node lacks current metadata and therefore refuses appends.
  void watch_metadata();
  void count_waits();
  void count_wait(DiskWait what, bool waits);

  const GroupId group_;
  const Duration tick_;
  Env& env_;
  raft::Core& core_;
  DiskWatchdog& disk_;
  Host& host_;

  // The deadline of the transfer while a stopping leader hands over.
  std::optional<MonotonicTime> hand_over_until_;
  std::size_t hand_overs_tried_ = 0;

  DiskWaits waits_;
  // The commit index and DiskWork::snapshot_reads at the last tick.
  Index committed_;
  std::uint64_t snapshot_reads_ = 0;
  // True while disk_ counts this replica as stuck.
  bool stuck_ = false;
  // True if any replica on this node was stuck at the last tick.
  bool disk_was_stuck_ = false;
  // Ticks since the last other voter failed to take over.
  raft::Ticks not_taken_over_for_ = 0;
  // Ticks for which this replica has led without current metadata.
  raft::Ticks without_metadata_ = 0;

  // The leader whose process has ended, its term, and when to campaign because of that.
  std::optional<NodeId> ended_leader_;
  Term ended_term_;
  std::optional<MonotonicTime> campaign_at_;
  std::uint32_t campaigns_left_ = 0;
};

}  // namespace lignum::server
