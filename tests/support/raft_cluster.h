#pragma once

// An in-memory cluster of Raft cores: hosts, a queue of messages in flight, and links that can be
// cut.
//
// The caller drives every step (processing, delivery, ticks), so runs are deterministic. The safety
// invariants (raft_invariants.h) are checked at every step, and failures are collected in
// violations(). Not thread-safe.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/quorum_loss_recovery.h"
#include "tests/support/in_flight_message.h"
#include "tests/support/raft_host.h"
#include "tests/support/raft_invariants.h"
#include "tests/support/replica_log.h"

namespace lignum::world {

// A node number, as used in scripts.
using Node = std::uint32_t;

// Whether the sender of a snapshot is told that it arrived or was dropped. With kNever, the sender
// learns only from the follower's ack.
enum class SnapshotReports : std::uint8_t { kMade, kNever };

// Vote requests and heartbeat replies carry a term, so this core holds them until the term is
// durable. kLeaveAtOnce imitates implementations that send them without waiting for the write.
enum class TermMessagePolicy : std::uint8_t { kWait, kLeaveAtOnce };

struct RaftClusterSettings {
  SnapshotReports snapshot_reports = SnapshotReports::kMade;
  TermMessagePolicy term_namers = TermMessagePolicy::kWait;
};

class RaftCluster {
 public:
  explicit RaftCluster(RaftClusterSettings settings = {}) : settings_(settings) {}

  // Adds a host, replacing any host with the same node number.
  RaftHost& add(const HostSettings& settings, const ReplicaLog& disk, Index commit);
  // CHECKs that the node is up.
  [[nodiscard]] RaftHost& host(Node node);
  [[nodiscard]] bool is_up(Node node) const { return hosts_.contains(node); }
  [[nodiscard]] std::vector<Node> nodes() const;

  // Kills the process. Unflushed writes and messages in flight to the node are lost.
  void crash(Node node);
  // Restarts the node on the disk that crash() left, with a different seed.
  RaftHost& restart(Node node);
  // Runs lost-quorum recovery (raft/quorum_loss_recovery.h) on the disks of `nodes`, which must be
  // down.
  Result<raft::RecoveryPlan> recover(std::span<const Node> nodes);

  // ---- Steps of one host. Each returns true if it did any work.

  // Processes the core's output: sends messages, and flushes (synchronous storage) or queues
  // (asynchronous storage) writes.
  bool process_ready(Node node);
  // Asynchronous storage: flushes the oldest group of writes, sends the messages that waited for
  // it, and queues a completion for the host.
  bool process_append(Node node);
  bool process_apply(Node node);
  // Delivers all messages to `node`, or only those of `kind`.
  bool deliver(Node node, std::optional<std::string_view> kind = {});
  // Drops them instead. Flush completions and forwarded proposals are kept.
  void drop(Node node, std::optional<std::string_view> kind = {});

  // ---- Inputs.

  Result<void> propose(Node node, Proposal proposal);
  // Selects the nth (1-based) matching message ever sent. replay() delivers it again, or returns
  // false if there is no such message.
  struct Replayed {
    Node from = 0;
    Node to = 0;
    std::string_view kind;
    std::size_t nth = 1;
  };
  bool replay(const Replayed& wanted);
  // Sets the policy for later snapshots. With kNever, only reply_to_snapshot() reports outcomes.
  void report_snapshots(SnapshotReports reports) { settings_.snapshot_reports = reports; }
  // Reports the outcome of the nth requested snapshot to its sender, however late. Returns false if
  // there is no such snapshot.
  bool reply_to_snapshot(const Replayed& wanted, bool arrived);
  // Applies any other input to the core of `node`, then takes its output and checks the invariants.
  template <class Input>
  void input(Node node, Input&& input) {
    const PreviousCoreState before(host(node).core());
    std::forward<Input>(input)(host(node).core());
    after_input(node, before);
  }

  // ---- The network.

  void cut(Node from, Node to) { cut_.emplace(from, to); }
  void heal() { cut_.clear(); }
  [[nodiscard]] const std::deque<InFlightMessage>& in_flight_messages() const {
    return in_flight_messages_;
  }
  // Returns the last message sent from `from` to `to`, or null.
  [[nodiscard]] const InFlightMessage* last_sent(Node from, Node to) const;
  void post(InFlightMessage in_flight);

  // ---- Multiple steps.

  // Runs `nodes` until they have no more work.
  void stabilize(std::span<const Node> nodes);
  // Delivers all messages and ticks only the leaders, until two rounds change nothing.
  void settle();

  // Returns the events since the last call: role changes, truncations and snapshot installations.
  // With `tell_messages`, also delivered and dropped messages.
  [[nodiscard]] std::vector<std::string> take_notes();
  void tell_messages(bool tell) { tell_messages_ = tell; }
  [[nodiscard]] const std::vector<std::string>& violations() const { return violations_; }
  // Checks the invariants of the whole cluster.
  void check();

 private:
  void receive(const InFlightMessage& in_flight);
  void receive_message(const InFlightMessage& in_flight, const raft::Message& message);
  // Reports delivery or loss of a snapshot to its sender, if the sender's core requested it.
  void report_snapshot(const InFlightMessage& in_flight, std::optional<LogId> arrived);
  void after_input(Node node, const PreviousCoreState& before);
  void finish_group(RaftHost& host, const std::vector<raft::PersistOp>& group);
  // Sends the messages of `op` that TermMessagePolicy exempts from waiting for the write.
  void release_term_namers(raft::PersistOp& op);
  void note(std::string text) { notes_.push_back(std::move(text)); }

  RaftClusterSettings settings_;
  std::map<Node, std::unique_ptr<RaftHost>> hosts_;
  // The state of a node that is down.
  struct CrashedNode {
    HostSettings settings;
    ReplicaLog disk;
  };
  std::map<Node, CrashedNode> corpses_;
  std::deque<InFlightMessage> in_flight_messages_;
  std::vector<InFlightMessage> sent_;
  std::set<std::pair<Node, Node>> cut_;
  std::vector<std::string> notes_;
  bool tell_messages_ = false;
  RaftInvariants check_;
  std::vector<std::string> violations_;
};

}  // namespace lignum::world
