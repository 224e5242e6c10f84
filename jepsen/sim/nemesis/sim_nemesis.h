#pragma once

// The fault injector (a nemesis, in Jepsen's terms) of the deterministic cluster simulator, and its
// plan. Each run (jepsen/sim/run.h) has one. A state store is the key-value store (LevelDB in
// production) in which a node checkpoints the state of its Raft groups.

#include <compare>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/sim_env.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/log_corruption.h"
#include "jepsen/sim/nemesis/membership_churn.h"
#include "jepsen/sim/nemesis/partitions.h"
#include "jepsen/sim/workload/placement_workload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

// Identifies the n-th injection of one kind of fault.
struct InjectionId {
  std::size_t kind = 0;
  std::uint64_t number = 0;
  friend auto operator<=>(const InjectionId&, const InjectionId&) = default;
};

// An injection that has occurred.
struct InjectionRecord {
  InjectionId id;
  std::string_view what;
  MonotonicTime at;
  HostNumber node = 0;
};

// For each kind of fault, the mean time between injections across the cluster (0 disables it), and
// its parameters.
struct FaultPlan {
  // Nodes.
  Duration power_cut{};
  Duration power_cut_in_call{};  // in the middle of the next disk calls
  Duration blackout{};           // all nodes at once, most of them during a disk call
  Duration kill{};               // as kill -9
  Duration stop{};               // an orderly shutdown
  Duration pause{};              // the process is frozen, as by SIGSTOP
  // The leader of a group is cut off from the other nodes, but not from the clients. It is
  // connected again at the moment at which the next leader dies.
  Duration depose{};
  // Changes of a Raft group's members, and leadership transfers (membership_churn.h).
  Duration members{};
  Duration transfer{};
  // Disks.
  // How long disk work takes while things go wrong.
  DiskLatency pace;
  Duration slow_disk{};
  Duration disk_error{};  // a call fails
  // `disk_error` affects only calls whose paths contain this text. Empty: any call.
  std::string_view disk_error_part;
  Duration disk_full{};
  Duration fd_exhaustion{};  // no descriptor is left (resource_faults.h)
  // Corruption at rest, if a majority of the other nodes have intact copies (log_corruption.h).
  Duration corruption{};
  // Corruption of the files that a node keeps in two copies, one copy at a time
  // (node_file_corruption.h). If `corruption` is enabled too, this fault also corrupts the ends of
  // logs.
  Duration files{};
  // Also corrupt the last node's snapshot files. Incompatible with holding nodes down at the end.
  bool snapshot_files = false;
  // Corrupt any number of copies. Groups may then be lost, but must never reply incorrectly.
  bool beyond = false;
  // Also inject corruption that is indistinguishable from a torn write, so that entries are lost
  // silently. For testing the checkers.
  bool unproven = false;
  // A whole disk is lost, if the groups can survive it (membership_churn.h). The node returns as a
  // new Raft member, which replaces the lost member before the run ends. Incompatible with holding
  // nodes down at the end.
  Duration wipe{};
  // Once, for an even number of nodes and unchanged members: half of the nodes are lost, and the
  // groups are recovered on the others (quorum_loss.h). The lost nodes come back with their old
  // data, or stay away, until they are recreated and added as new members.
  Duration quorum{};
  // The cluster places its own replicas (placement_workload.h). Incompatible with `members`,
  // `wipe`, `quorum` and corruption at rest.
  Duration placement{};
  // The identity with which a node returns after `wipe`.
  SimNode::RejoinMode rejoin_mode = SimNode::RejoinMode::kAnotherMember;
  // Clocks.
  Duration clock_jump{};
  Duration clock_drift{};
  // Network partitions, and clogs, which block one direction of one link for a while.
  Duration partition{};
  Duration clog{};
  // How long a node stays down or paused, a link cut, or a disk slow.
  Duration duration_min = 5 * kMillisecond;
  Duration duration_max = 3 * kSecond;
  // Per million restarts: the state store is lost; the power fails again during recovery; a disk
  // call fails.
  std::uint32_t lose_state_rate = 0;
  std::uint32_t crash_in_recovery_rate = 0;
  std::uint32_t error_in_recovery_rate = 0;
  // If set, only these injections occur.
  std::optional<std::set<InjectionId>> only{};

  // True if members may change. At the end every node is then made a voter of every group again.
  [[nodiscard]] bool changes_members() const {
    return members > Duration::zero() || wipe > Duration::zero() || quorum > Duration::zero();
  }
};

// Injects the faults of a simulated run.
//
// Each enabled kind of fault is injected repeatedly, at random intervals around its mean. The time,
// node and strength of the n-th injection of a kind depend only on the seed, so individual
// injections can be omitted without changing the others (shrink.h). Only injections that target
// leaders depend on the state of the cluster.
class SimNemesis {
 public:
  // Nodes and network must outlive this object.
  SimNemesis(World& world, SimNetwork& network, std::vector<SimNode*> nodes, const FaultPlan& plan);

  // Starts injecting faults.
  void begin();
  // With some chance, makes one of the disk calls of the coming start fail.
  void fail_while_starting(SimNode& node);
  // Ends all faults and starts the nodes that are down, except for `held` random nodes, which stay
  // disabled in various ways until release().
  void end(std::size_t held);
  // Brings back the nodes that end() or hold_down() has kept out of service.
  void release();
  // Ends the process of a node, which stays down until release().
  void hold_down(SimNode& node) {
    held_.insert(node.number());
    node.kill();
  }
  // Restarts a node that went down, after a delay.
  void restart_later(SimNode& node);
  [[nodiscard]] const std::vector<InjectionRecord>& injected() const { return injected_; }
  [[nodiscard]] PlacementWorkload& placement() { return placement_; }
  // Returns true if all corruption at rest has been repaired. Otherwise `where` says what is still
  // corrupt.
  [[nodiscard]] bool healed(std::string& where) const {
    return plan_.corruption == Duration::zero() || corruption_.healed(where);
  }

 private:
  // One kind of fault; sim_nemesis.cc has the list.
  struct Kind;
  static const std::vector<Kind>& kinds();

  void plan_next(std::size_t kind, std::uint64_t number);
  void inject(InjectionId id);
  [[nodiscard]] Duration draw_span() { return draw_span(random_); }
  [[nodiscard]] Duration draw_span(Random& random) const;
  [[nodiscard]] CrashModel draw_crash_model();
  // Draws a disk call that will fail: one of the next ones, or the next one of its kind on some
  // file.
  [[nodiscard]] DiskFault draw_disk_fault(Random& random, std::uint64_t calls_max) const;

  // Puts a node out of order: down, with a stuck disk, or unable to send to or receive from other
  // nodes.
  void disable_node(SimNode& node);
  void cut_power(SimNode& node);
  void cut_power_in_call(SimNode& node);
  void cut_all_power(SimNode& node);
  void kill(SimNode& node);
  void stop(SimNode& node);
  void pause(SimNode& node);
  void depose(SimNode& node);
  void change_members(SimNode& node);
  void transfer(SimNode& node);
  void slow_disk(SimNode& node);
  void disk_error(SimNode& node);
  void disk_full(SimNode& node);
  void fd_exhaustion(SimNode& node);
  void corruption(SimNode& node);
  void corrupt_files(SimNode& node);
  void corrupt_log_end(SimNode& node, Random& random);
  // Aggravates the torn write that a crash may have left on a node that is about to start.
  void corrupt_before_torn(SimNode& node);
  void count_corruption(std::string_view what);
  void wipe(SimNode& node);
  void replace_lost();
  void grow(SimNode& node) { placement_.change(node, random_); }
  void lose_quorum(SimNode& node);
  void recreate_lost_nodes();
  void jump_clock(SimNode& node);
  void drift_clock(SimNode& node);
  void partition(SimNode& node);
  void reconnect(const std::vector<CutLink>& cuts);
  void clog(SimNode& node);

  World& world_;
  SimNetwork& network_;
  const std::vector<SimNode*> nodes_;
  const FaultPlan plan_;
  DiskLosses losses_;
  MembershipChurn churn_;
  PlacementWorkload placement_;
  CorruptionInjector corruption_;
  // For the current injection.
  Random random_;
  Random restarts_;
  Random recoveries_;
  Random replacements_;
  Random torn_ends_;
  // For the injection times of each kind.
  std::vector<Random> schedules_;
  std::vector<InjectionRecord> injected_;
  std::set<HostNumber> held_;
  // Lost with a quorum, and not recreated yet.
  std::vector<SimNode*> gone_;
  bool quorum_lost_ = false;
  // Nodes whose logs lose their ends before the next start. Only the state store then proves where
  // those logs ended.
  std::set<HostNumber> ends_corrupted_;
  std::set<HostNumber> stores_kept_;
  bool injecting_ = false;
};

}  // namespace lignum::jepsen
