#pragma once

// The fault injector (a nemesis, in Jepsen's terms) of the deterministic cluster simulator, and its
// plan. Each run (one simulation of a cluster; jepsen/sim/run.h) has one nemesis. An injection is
// one occurrence of a fault. A state store is the key-value store (LevelDB in production) in which
// a node checkpoints the state of its Raft groups.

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

// Identifies one injection: `kind` is a position in the list of fault kinds in sim_nemesis.cc, and
// `number` counts the injections of that kind.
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

// Selects the faults of a run. Each Duration that is named after a fault is the mean time between
// injections of that fault across the cluster; 0 disables the fault. The other fields are
// parameters.
struct FaultPlan {
  // Nodes.
  Duration power_cut{};
  Duration power_cut_in_call{};  // the power fails during one of the next disk calls
  Duration blackout{};           // all nodes lose power, most of them during a disk call
  Duration kill{};               // as kill -9
  Duration stop{};               // an orderly shutdown
  Duration pause{};              // the process is frozen, as by SIGSTOP
  // The leader of a group is cut off from the other nodes, but not from the clients. It is
  // connected again at the moment at which the next leader dies.
  Duration depose{};
  // Changes of a Raft group's members, and leadership transfers (membership_churn.h).
  Duration members{};
  Duration transfer{};
  // Disks. `pace` is the normal speed of disk work while faults are being injected. `slow_disk`
  // makes one disk much slower for a while.
  DiskLatency pace;
  Duration slow_disk{};
  Duration disk_error{};  // a disk call returns an error
  // `disk_error` affects only calls whose paths contain this text. Empty: any call.
  std::string_view disk_error_part;
  Duration disk_full{};
  Duration fd_exhaustion{};  // no file descriptor is left (resource_faults.h)
  // Corruption of log data that is already on a disk, only if a majority of the other nodes have
  // intact copies (log_corruption.h).
  Duration corruption{};
  // Corruption of the files that a node keeps in two copies, one copy at a time
  // (node_file_corruption.h). If `corruption` is enabled too, this fault also corrupts the ends of
  // logs.
  Duration files{};
  // Also corrupt the snapshot files (saved states of groups) of the node with the highest number.
  // SimNemesis::end() must then be called with `held` = 0.
  bool snapshot_files = false;
  // Go beyond the cluster's fault tolerance: corrupt any number of copies. Groups may then be lost,
  // but must never reply incorrectly.
  bool beyond = false;
  // Also inject corruption that is indistinguishable from a torn write, so that entries are lost
  // silently. For testing the checkers.
  bool unproven = false;
  // A whole disk is lost, if the groups can survive it (membership_churn.h). The node returns as a
  // new Raft member, which replaces the lost member before the run ends. SimNemesis::end() must
  // then be called with `held` = 0.
  Duration wipe{};
  // Loss of the quorum. It occurs at most once, and only if the number of nodes is even and the
  // members are unchanged: half of the nodes are lost, and the groups are recovered on the others
  // (quorum_loss.h). The lost nodes come back with their old data, or stay away, until they are
  // recreated and added as new members.
  Duration quorum{};
  // Events after which the cluster itself moves or places replicas, such as a lost disk, a drained
  // node or a new group (placement_workload.h). Incompatible with `members`, `wipe`, `quorum` and
  // `corruption`.
  Duration placement{};
  // Arbitrary fitness verdicts and cordons (FitnessNemesis).
  Duration verdicts{};
  // The identity with which a node returns after `wipe`.
  SimNode::RejoinMode rejoin_mode = SimNode::RejoinMode::kAnotherMember;
  // A node's wall clock jumps, or its clocks begin to run fast or slow.
  Duration clock_jump{};
  Duration clock_drift{};
  // Network partitions, and clogs, which block one direction of one link for a while.
  Duration partition{};
  Duration clog{};
  // How long a node stays down or paused, a link cut, or a disk slow.
  Duration duration_min = 5 * kMillisecond;
  Duration duration_max = 3 * kSecond;
  // Out of a million restarts of a node, the number in which its state store is lost, in which the
  // power fails again during recovery, and in which a disk call fails during recovery.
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
  // Call before `node` starts. At FaultPlan::error_in_recovery_rate, makes one of the disk calls of
  // that start fail.
  void fail_while_starting(SimNode& node);
  // Ends all faults and starts the nodes that are down, except for `held` random nodes, which stay
  // out of service until release(): down, with a stuck disk, or cut off in one direction.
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
  // Returns the injections so far.
  [[nodiscard]] const std::vector<InjectionRecord>& injected() const { return injected_; }
  // Returns the workload that carries out FaultPlan::placement.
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
  // Returns a random duration of a fault, between FaultPlan::duration_min and duration_max.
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
  // Random number generators: one for the current injection, and one for each kind of decision
  // outside an injection.
  Random random_;
  Random restarts_;
  Random recoveries_;
  Random replacements_;
  Random torn_ends_;
  // For the injection times of each kind.
  std::vector<Random> schedules_;
  std::vector<InjectionRecord> injected_;
  std::set<HostNumber> held_;
  // The nodes that the `quorum` fault has removed and that were not recreated yet.
  std::vector<SimNode*> gone_;
  bool quorum_lost_ = false;
  // Nodes whose logs lose their ends before the next start. Only the state store then proves where
  // those logs ended.
  std::set<HostNumber> ends_corrupted_;
  // Nodes that are exempt from FaultPlan::lose_state_rate.
  std::set<HostNumber> stores_kept_;
  bool injecting_ = false;
};

}  // namespace lignum::jepsen
