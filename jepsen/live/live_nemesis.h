#pragma once

// The nemesis (fault injector) of `jepsen live`, which executes a fault plan against real logd
// processes, and the observer that tracks which node leads each Raft group meanwhile.

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "jepsen/live/corruption.h"
#include "jepsen/live/fault.h"
#include "jepsen/live/fault_plan.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/timeline.h"
#include "net/client/client.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

// Polls every node several times per second for the groups that it leads. Runs its own thread.
// Thread-safe.
class Observer {
 public:
  Observer(const LiveCluster& live_cluster, const Recorder& recorder);
  Observer(const Observer&) = delete;
  Observer& operator=(const Observer&) = delete;
  Observer(Observer&&) = delete;
  Observer& operator=(Observer&&) = delete;
  ~Observer();

  // The node, from 1, that leads the most groups.
  [[nodiscard]] std::uint32_t busiest() const EXCLUDES(mutex_);
  [[nodiscard]] std::uint32_t meta_leader() const EXCLUDES(mutex_);
  // Returns the periods during which each node led each group, for the report.
  [[nodiscard]] std::vector<LeaderSpan> leaders() const EXCLUDES(mutex_);
  // Periods of at least one second in which no process on this machine ran, as in a paused virtual
  // machine. Latency during them is not the cluster's fault.
  [[nodiscard]] std::vector<FaultInterval> stalls() const EXCLUDES(mutex_);

 private:
  void observe();
  // False after stop_.
  [[nodiscard]] bool pause() EXCLUDES(mutex_);
  void note(std::uint32_t node, const NodeStat& stat) EXCLUDES(mutex_);

  const Recorder& recorder_;
  std::vector<std::unique_ptr<Client>> clients_;
  mutable Mutex mutex_;
  struct Leader {
    Term term;
    LeaderSpan span;
  };
  // The current leader of each group.
  std::map<GroupId, Leader> now_ GUARDED_BY(mutex_);
  std::vector<LeaderSpan> past_ GUARDED_BY(mutex_);
  std::vector<FaultInterval> stalls_ GUARDED_BY(mutex_);
  StopSignal stop_;
  std::thread thread_;
};

// Prints one line about what happened `seconds` into the run.
void print_progress(double seconds, std::string_view what);

// Executes a fault plan and prints its progress. Faults are divided into tracks, such as process,
// network and disk faults. Each track has a thread that injects its faults one after another.
class LiveNemesis {
 public:
  LiveNemesis(LiveCluster& live_cluster, Recorder& recorder, const Observer& observer,
              std::uint64_t seed)
      : cluster_(live_cluster),
        recorder_(recorder),
        observer_(observer),
        corruption_(live_cluster),
        seed_(seed) {}

  // Returns after `seconds`, when all faults have ended and all nodes run. Returns earlier if a
  // node has crashed or failed to start.
  void inject(const std::vector<PlannedFault>& plan, double seconds);
  // Like inject(), but a fault that ends late postpones the others, so that none overlap. `judge`
  // is called just before each is healed, with the second of the run at which it began.
  using Judge = CopyableFunction<void(const FaultKind& kind, const Nodes& nodes, double from)>;
  void inject_in_sequence(const std::vector<PlannedFault>& plan, const Judge& judge);
  // Returns the faults that were injected, with their times, for the report.
  [[nodiscard]] const std::vector<FaultInterval>& faults() const { return faults_; }

 private:
  // Waits until `time` seconds into the run. Returns false as soon as a node has failed.
  bool wait_until(double time);
  void run_track(const std::vector<PlannedFault>& track, double begun, const Judge& judge);
  void flap(FaultContext& fault_context, const FaultKind& kind, const Nodes& nodes, double until);
  [[nodiscard]] Nodes resolve(const PlannedFault& fault) const;
  void note(const PlannedFault& fault, const Nodes& nodes, double from) EXCLUDES(mutex_);

  LiveCluster& cluster_;
  Recorder& recorder_;
  const Observer& observer_;
  CorruptionInjector corruption_;
  const std::uint64_t seed_;
  StopSignal node_failed_;
  Mutex mutex_;
  std::vector<FaultInterval> faults_;
};

}  // namespace lignum::jepsen::live
