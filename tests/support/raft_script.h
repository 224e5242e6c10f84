#pragma once

// Interprets script commands against a RaftCluster, one block at a time.
//
//   add-nodes N voters=(1,2,3) [learners=(4)] [index=I | log=(terms)] [term=T] [inflight=N]
//             [prevote=B] [checkquorum=B] [async-storage-writes=B] [append-bytes=N]
//   crash N.. | restart N.. | wipe N        wipe: an empty disk, and so a new incarnation
//   recover N..                             N.. must be down; the others are lost forever
//   campaign N | forget-leader N | tick N [times=T] | tick-heartbeat N | tick-election N
//   propose N TEXT | propose-conf-change N [transition=explicit], with a body such as "v1 l2 r3.2"
//   process-ready N.. | process-append-thread N.. | process-apply-thread N..
//   deliver-msgs N.. [drop=(N,..)] [type=KIND] | replay from=N to=N type=KIND [nth=I]
//   inject-append from=N to=N term=T previous=T/I commit=I [log=(terms)], a forged message
//   stabilize [N..] | run ticks=T [N..]     run: all of them tick and stabilize, T times
//   compact N I | transfer-leadership from=N to=N | report-unreachable N PEER | send-snapshot N TO
//   snapshot-answers made|by-hand | answer-snapshot from=N to=N [nth=I] [lost=true]
//   corrupt N from=I | cut N M.. | isolate N.. | heal | read N
//   raft-log N.. | raft-state | status N | log-level none|info|debug
//
// A propose-conf-change without a body leaves the joint configuration. The output of a block lists
// role changes, snapshot installations and rejections. Level debug adds every message, and level
// none suppresses events. The queries (raft-log, raft-state, status) always produce output. Not
// thread-safe.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/options.h"
#include "tests/conformance/datadriven.h"
#include "tests/support/raft_cluster.h"
#include "tests/support/raft_host.h"

namespace lignum::world {

// What a leader appends when it rejects a membership change: nothing, or an empty entry. The latter
// keeps log indexes aligned with implementations that replace the change with an empty entry.
enum class RefusedChange : std::uint8_t { kNothing, kEmptyEntry };

// How to handle a membership change proposed before the leader has committed an entry of its term:
// reject it, or first let the leader's host process its output once, which commits that entry in a
// single-voter group.
enum class EarlyChange : std::uint8_t { kRefused, kAfterOwnEntry };

struct ScriptSettings {
  RaftClusterSettings world;
  // Defaults for options that a script does not set.
  bool pre_vote = true;
  bool check_quorum = true;
  raft::Ticks election_ticks = 10;
  Term first_term;
  RefusedChange refused_change = RefusedChange::kNothing;
  EarlyChange early_change = EarlyChange::kRefused;
  OutputPolicy taking = OutputPolicy::kEager;
  // Options::seed by node. Other nodes use their node number.
  std::map<Node, std::uint64_t> seeds;
};

class RaftScript {
 public:
  using Block = conformance::Block;

  explicit RaftScript(ScriptSettings settings);

  // Executes one block and returns its output. An invalid block yields "error: ...".
  std::vector<std::string> run(const Block& block);

  [[nodiscard]] RaftCluster& world() { return world_; }

 private:
  using Lines = std::vector<std::string>;
  using Command = Lines (RaftScript::*)(const Block&);
  static const std::map<std::string_view, Command>& commands();

  Lines add_nodes(const Block& block);
  Lines crash(const Block& block);
  Lines restart(const Block& block);
  Lines wipe(const Block& block);
  Lines recover(const Block& block);
  Lines campaign(const Block& block);
  Lines forget_leader(const Block& block);
  Lines tick(const Block& block);
  Lines tick_heartbeat(const Block& block);
  Lines tick_election(const Block& block);
  Lines propose(const Block& block);
  Lines propose_change(const Block& block);
  Lines process_ready(const Block& block);
  Lines process_append(const Block& block);
  Lines process_apply(const Block& block);
  Lines deliver(const Block& block);
  Lines replay(const Block& block);
  Lines inject_append(const Block& block);
  Lines stabilize(const Block& block);
  Lines run_ticks(const Block& block);
  Lines compact(const Block& block);
  Lines transfer(const Block& block);
  Lines report_unreachable(const Block& block);
  Lines send_snapshot(const Block& block);
  Lines snapshot_replies(const Block& block);
  Lines reply_to_snapshot(const Block& block);
  Lines corruption(const Block& block);
  Lines cut(const Block& block);
  Lines isolate(const Block& block);
  Lines heal(const Block& block);
  Lines read(const Block& block);
  Lines raft_log(const Block& block);
  Lines raft_state(const Block& block);
  Lines status(const Block& block);
  Lines log_level(const Block& block);
  Lines ignore(const Block& block);

  [[nodiscard]] ReplicaId replica(std::string_view text) const;
  [[nodiscard]] std::vector<ReplicaId> replicas(const Block& block, std::string_view key) const;
  [[nodiscard]] HostSettings host_settings(const Block& block, Node node) const;
  [[nodiscard]] ReplicaLog first_log(const Block& block) const;
  // Returns the nodes given as positional arguments, or all nodes if there are none.
  [[nodiscard]] std::vector<Node> nodes_of(const Block& block) const;
  void ticks(Node node, std::uint64_t times);

  ScriptSettings settings_;
  RaftCluster world_;
  bool quiet_ = false;
  // The highest node number so far, and the incarnations of wiped nodes.
  Node last_node_ = 0;
  std::map<Node, std::uint64_t> incarnations_;
};

}  // namespace lignum::world
