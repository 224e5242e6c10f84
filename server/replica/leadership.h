#pragma once

// Proactive leadership transfers and fast failover. Each Replica owns a Leadership object and
// reports Raft ticks, disk progress and the exit of other nodes to it.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/options.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/replica/disk_watchdog.h"

namespace lignum::server {

class NodeFitness;

// Changes the leader of a group in cases where Raft would do so late or never.
//
// A leader transfers leadership before it stops, when its wall clock has jumped, when its disk is
// stuck (an operation has not completed for too long), and when another voter is fitter
// (node_fitness.h). Followers would not notice the last two cases, because heartbeats continue. A
// follower campaigns immediately when the leader's process has exited. All of this is only advice
// to the core (raft::Core, the replica's Raft implementation); safety does not depend on it. A
// hand-over is a leadership transfer.
//
// Part of a replica; called on its reactor.
class Leadership {
 public:
  // How long a replica that is shutting down may spend on handing leadership over: enough for two
  // attempts.
  static constexpr Duration kHandOverTimeout = kSecond;
  // How many other voters a leader with a stuck disk asks to take over before it steps down. The
  // leader waits one election timeout for each voter.
  static constexpr std::size_t kStuckHandOversMax = 2;
  // Ticks until a leader with a stuck disk tries another transfer, if it did not have to step down.
  static constexpr raft::Ticks kStuckHandOverAgain = 100;
  // Delay between the exit of the leader's process and the first campaign. By then all members have
  // noticed the exit.
  static constexpr Duration kSuccessorNotice = 10 * kMillisecond;
  // After such an exit the members campaign one after another, this far apart.
  static constexpr Duration kSuccessorPace = 60 * kMillisecond;
  // How many times one member campaigns after the leader's process has exited. The first campaign
  // fails if another member has not noticed the exit yet.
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
    // An entry is waiting for disk space in the log.
    bool space = false;
  };

  // Implemented by the replica.
  class Host {
   public:
    virtual ~Host() = default;
    [[nodiscard]] virtual DiskWork disk_work() const = 0;
    // True if an entry has found no log space and the disk may still provide it, because a segment
    // or a checkpoint is being written.
    [[nodiscard]] virtual bool awaits_space() = 0;
    // Asks the replica to process the core's pending output, because Leadership has called the
    // core.
    virtual void schedule_pump() = 0;
    // Requests a call of on_timer() at this time or earlier.
    virtual void wake_by(MonotonicTime monotonic) = 0;
  };

  // The references must outlive this object.
  struct Deps {
    GroupId group;
    // The length of a tick of the Raft core.
    Duration tick{};
    raft::Options options;
    Env& env;
    raft::Core& core;
    // Decides when a wait for the disk has lasted too long.
    DiskWatchdog& disk;
    const NodeFitness& fitness;
  };
  Leadership(const Deps& deps, Host& host);
  ~Leadership() { forget_disk(); }
  Leadership(const Leadership&) = delete;
  Leadership& operator=(const Leadership&) = delete;

  // ---- Shutdown.

  // Starts a leadership transfer, if this replica leads a group with other members.
  void begin_hand_over();
  [[nodiscard]] bool handing_over() const { return hand_over_until_.has_value(); }
  // Asks the next voter to take over if the previous transfer has failed. Gives up after
  // kHandOverTimeout.
  void continue_hand_over();
  // Ends the attempts, so that handing_over() returns false.
  void end_hand_over() { hand_over_until_.reset(); }

  // Reports that the wall clock has jumped by `by`, relative to the monotonic clock, since the last
  // log entry. Logs a warning, and transfers leadership if another voter can take over.
  void on_clock_step(Duration by);

  // ---- Fitness.

  [[nodiscard]] const NodeFitness& fitness() const { return fitness_; }
  // Called every tick, after the core's. If another voter is fitter, a leader transfers leadership
  // to it, and a follower lets it campaign first.
  void watch_fitness();
  // Returns those of `among` that could take over from this leader: the other voters that respond
  // and have nearly caught up. The fittest come first; otherwise the order is kept.
  [[nodiscard]] std::vector<ReplicaId> ready_voters(std::vector<ReplicaId> among) const;
  // True if this replica stopped leading so long ago that clients should no longer wait for it to
  // learn the outcome of their entries.
  [[nodiscard]] bool abandons_proposals() const;

  // ---- A stuck disk (disk_watchdog.h).

  // Called every tick. If the disk is stuck, a leader transfers leadership, and steps down if no
  // voter takes over. A follower whose disk is stuck does not campaign until the disk works again.
  void watch_disk();
  // Reports that a disk operation of the kind `what` has completed.
  void on_disk_completion(DiskWait what);
  // True if this replica has waited too long for its disk. The condition has then been logged.
  [[nodiscard]] bool stuck() const { return stuck_; }
  // Describes the stuck disk for the operator.
  [[nodiscard]] std::string stuck_text() const;
  // Removes this replica from the DiskWatchdog's count of stuck replicas. Called when the replica
  // has halted, that is, stopped after an error.
  void forget_disk();

  // ---- Exit of the leader's process.

  // Reports that the process of `node` has exited. If that node led the group, schedules a
  // campaign.
  void on_gone(NodeId node);
  // Reports that this replica's Raft role or known leader has changed.
  void on_role_change(const raft::RoleChange& change);
  // Campaigns if that is due. Returns when to call this again; nullopt if nothing is scheduled.
  [[nodiscard]] std::optional<MonotonicTime> on_timer(const Now& now);

 private:
  [[nodiscard]] std::optional<ReplicaId> successor() const;
  // Asks the next candidate to take over.
  void transfer_to_next();
  [[nodiscard]] bool has_clients() const;
  // A majority of the voters is active, and another voter stores what this disk cannot.
  [[nodiscard]] bool others_make_progress() const;
  // True if a voter other than the last leader is fitter than this node.
  [[nodiscard]] bool has_fitter_rival() const;
  // The ready voters to which this leader should yield, the best first.
  [[nodiscard]] std::vector<ReplicaId> fitter_successors() const;
  void step_aside();
  void count_waits();
  void count_wait(DiskWait what, bool waits);

  const GroupId group_;
  const Duration tick_;
  const raft::Options options_;
  Env& env_;
  raft::Core& core_;
  DiskWatchdog& disk_;
  const NodeFitness& fitness_;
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

  // These durations advance with the ticks: for how long this replica has not led, and for how long
  // it has led although a fitter voter was ready.
  Duration deposed_for_{};
  Duration outranked_for_{};
  // The transfers of the current attempt to step aside, when the next attempt may begin, and the
  // interval between the two.
  std::size_t aside_transfers_ = 0;
  MonotonicTime aside_again_at_;
  Duration aside_interval_{};
  std::optional<NodeId> last_leader_;

  // The leader whose process has ended, its term, and when to campaign because of that.
  std::optional<NodeId> ended_leader_;
  Term ended_term_;
  std::optional<MonotonicTime> campaign_at_;
  std::uint32_t campaigns_left_ = 0;
};

}  // namespace lignum::server
