#pragma once

// The rules by which a node judges its own fitness (docs/design/0058-availability.md).

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "net/peer/fitness_report.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/replica/node_fitness.h"

namespace lignum::server {

// What a node knows without asking its peers.
struct LocalFacts {
  // The other members, which may be listed twice, and all groups of the cluster.
  std::vector<NodeId> peers{};
  std::vector<GroupId> groups{};
  // The groups that this node leads.
  std::vector<net::GroupLeader> leads{};
  // The causes that need no comparison, such as a full disk.
  std::set<net::Unfit> causes{};
  // False while the feature level allows no reports.
  bool gossips = true;
  // The local replica of group 0 has halted, or is receiving a snapshot.
  bool restores_metadata = false;
};

// Turns local facts and the reports of the peers into a FitnessView. Does no I/O; not thread-safe.
//
// Timeouts count rounds instead of time, so that a node does not blame its own pause on others.
class FitnessJudge {
 public:
  explicit FitnessJudge(ReplicaId self) : self_(self) {}

  // Begins a round. Called once a second, with the delays of timers and the durations of flushes
  // that were sampled since the last call.
  void next_round(const std::vector<Duration>& delays, const std::vector<Duration>& flushes);
  // Group 0 has confirmed this node's metadata.
  void on_confirmed() { confirmed_round_ = round_; }
  [[nodiscard]] bool started() const { return confirmed_round_ != kNever; }
  // Returns true if the verdict should be renewed now. Ignores a node that is not a member.
  bool on_report(const net::FitnessReport& report, MonotonicTime now);
  // `node` has sent the gossip of feature level 1.
  void on_greeting(NodeId node);
  // A connection to `node` has timed out.
  void on_timeout(NodeId node);
  // The process of `node` has ended.
  void on_gone(NodeId node);

  // Returns the current verdict. May be called any number of times in a round.
  [[nodiscard]] FitnessView judge(LocalFacts facts, WallTime now);
  // Returns the report of the last verdict for each peer.
  [[nodiscard]] std::vector<net::FitnessReport> reports(MonotonicTime now) const;

 private:
  using Round = std::int64_t;
  static constexpr Round kNever = -1'000'000;

  // The latest samples of one measurement, at most one for each round.
  struct Samples {
    std::deque<Duration> values{};
    Round last = kNever;
    void add(Duration value, Round round);
    // Zero if there are too few recent samples.
    [[nodiscard]] Duration median(Round round) const;
  };
  struct Peer {
    std::optional<net::FitnessReport> report{};
    MonotonicTime received{};
    // The last rounds in which a report and a new echo arrived, a connection timed out, and the
    // process ended.
    Round heard = kNever;
    Round echoed = kNever;
    Round timed_out = kNever;
    Round gone = kNever;
    // The first round in which the link counts as having worked for a while.
    Round steady_from = 0;
    // For how many rounds in a row the link's failure has counted against this node.
    int blamed = 0;
    Samples round_trips{};
  };
  // One of FitnessReport::medians.
  struct Speed {
    Duration own{};
    Duration typical{};
    int slow_rounds = 0;
  };

  [[nodiscard]] bool is_silent(const Peer& peer) const;
  // The reports of the peers that are not silent.
  [[nodiscard]] std::vector<const net::FitnessReport*> current_reports() const;
  [[nodiscard]] bool majority_may_work() const;
  // Also adds the new peers, and forgets those that have left.
  void set_facts(LocalFacts facts);
  void blame_links();
  void compare_speeds();
  // Returns the reasons that concern links and group 0.
  [[nodiscard]] std::vector<net::UnfitReason> network_reasons() const;
  [[nodiscard]] std::vector<net::UnfitReason> reasons();
  // Returns kRecovering if `reasons` has no fault, but the hold of the last one has not expired.
  [[nodiscard]] std::optional<net::UnfitReason> hold(const std::vector<net::UnfitReason>& reasons);
  [[nodiscard]] std::map<GroupId, NodeId> leaders() const;

  const ReplicaId self_;
  LocalFacts facts_;
  std::map<NodeId, Peer> peers_;
  std::vector<net::UnfitReason> reasons_;
  Round round_ = 0;
  Round confirmed_round_ = kNever;
  // For how many rounds in a row group 0 has confirmed a peer, but not this node.
  int rounds_behind_ = 0;
  Samples delays_;
  Samples flushes_;
  std::array<Speed, 3> speeds_{};
  // The last rounds with a full disk, with slowness, and with any fault.
  Round full_round_ = kNever;
  Round slow_round_ = kNever;
  Round fault_round_ = kNever;
  net::Unfit last_fault_ = net::Unfit::kRecovering;
  // The last round with a serious fault of the network, and whether that was a relapse.
  Round outage_round_ = kNever;
  bool flaps_ = false;
  // The length of the hold, and when it was set.
  Round hold_ = 0;
  Round hold_round_ = kNever;
  // For the groups without a known leader: since when.
  std::map<GroupId, Round> leaderless_;
};

}  // namespace lignum::server
