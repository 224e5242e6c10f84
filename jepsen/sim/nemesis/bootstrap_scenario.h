#pragma once

// A simulator scenario for nodes that all start with the same list of peers (--peers), and for the
// readiness probe on which rolling restarts rely. It runs after the main simulation if
// RunPlan::bootstraps is set. A slot is a position in that list, like a pod of a StatefulSet.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "server/group/host/cluster_bootstrap.h"
#include "server/service/catch_up_monitor.h"

namespace lignum::jepsen {

// Runs three or five nodes in two phases.
//
// First the nodes start in any order, their names resolve late, and they crash or lose volumes. In
// some runs the first slot has a twin: a replacement that starts while the old process still runs.
// At most one cluster may ever acknowledge a request. All nodes must then become ready, with the
// help of an operator only where docs/operating/cluster.md calls for one.
//
// Then volumes are replaced in turn. As soon as the new node reports that it is ready, another node
// is stopped, and every group must stay available.
class BootstrapScenario final : public NodeObserver {
 public:
  // `plan` has the limits of the nodes. The world must outlive this object, and must run no events
  // after play().
  BootstrapScenario(World& world, NodePlan plan);

  // Runs the scenario to its end or to the first violation.
  void play();

  void on_refused(SimNode& node, const std::string& why) override;
  void on_joining(SimNode& node) override;

 private:
  // Clusters are numbered from 1 in the order of their creation.
  using ClusterNumber = std::uint8_t;
  using Answers = std::vector<Result<wire::BootstrapStatus>>;
  struct Host {
    std::unique_ptr<SimNode> node;
    // The cluster of its volume.
    std::optional<ClusterNumber> cluster{};
    // Other nodes cannot resolve its name before this time.
    MonotonicTime resolves_at{};
    // These belong to the process `life` of the node.
    std::uint64_t life = 0;
    std::optional<server::ClusterBootstrap> bootstrap{};
    std::unique_ptr<server::CatchUpMonitor> monitor{};
  };

  // The steps of the scenario. Each returns false after a violation.
  bool start_with_faults();
  bool form_cluster();
  bool replace_volume();
  bool check_available(const Host& stopped);

  // What a node without data does (server/app/peer_discovery.cc).
  void ask_peers(Host& host);
  void take_step(Host& host, const Answers& answers);
  void create_cluster(Host& host);
  void join_cluster(Host& host, const std::string& through);
  [[nodiscard]] Result<wire::BootstrapStatus> status_of(const std::string& address);
  // Returns null if the name does not resolve.
  [[nodiscard]] Host* resolve(const std::string& address);

  // What the serving nodes and their clients do, once a second.
  void tick();
  void greet_members(const Host& from);
  void request_stream(const Host& host);

  void start(Host& host);
  void lose_volume(Host& host);
  [[nodiscard]] std::size_t slot_of(const Host& host) const;
  // Returns the host that is meant to run the slot.
  [[nodiscard]] Host& host_of(std::size_t slot);
  [[nodiscard]] std::optional<ClusterNumber> formed_cluster() const;
  [[nodiscard]] static std::string pending_catch_up(const Host& host);
  [[nodiscard]] std::string first_not_ready();
  // Runs until `done`, for at most `limit`. Returns the last result of `done`.
  bool run_until(Duration limit, const CopyableFunction<bool()>& done);

  World& world_;
  Random random_;
  const std::size_t slots_;
  const bool has_twin_;
  std::vector<std::string> peers_;
  SimNetwork network_;
  // The host of each node ID, for each cluster.
  std::map<ClusterNumber, SimNode::Hosts> members_;
  // One for each slot, followed by the twin of slot 0.
  std::vector<Host> hosts_;
  std::unique_ptr<SimInternalClient> internal_client_;
  bool twin_took_over_ = false;
  bool lost_early_ = false;
  std::set<ClusterNumber> acknowledging_;
};

}  // namespace lignum::jepsen
