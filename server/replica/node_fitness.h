#pragma once

// The one verdict on how fit this node and its peers are (docs/design/0058-availability.md).
//
// The verdict is advice on where leadership and traffic should go. It may be stale or wrong, so
// votes, commits, membership and the correctness of reads must never depend on it.

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/peer/fitness_report.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"

namespace lignum::server {

// A lower rank is better.
using Rank = std::uint32_t;
inline constexpr Rank kRankFit = 0;
inline constexpr Rank kRankImpaired = 1;
inline constexpr Rank kRankFailing = 2;
inline constexpr Rank kRankOut = net::UnfitReason::kRankMax;

// The verdict on one node.
struct NodeVerdict {
  // What the node says of itself, the worst first. Empty if it is fit or silent.
  std::vector<net::UnfitReason> reasons{};
  // The peer has not answered this node for 3 s, or for 12 s at feature level 1.
  bool silent = false;

  // The rank of the worst reason, or kRankOut if the node is silent.
  [[nodiscard]] Rank rank() const;
  [[nodiscard]] bool has(net::Unfit cause) const;
};

// Everything that a node believes at one moment. By default, all nodes are fit.
struct FitnessView {
  NodeId self{};
  NodeVerdict own{};
  // A node that is missing here counts as fit.
  std::map<NodeId, NodeVerdict> peers{};
  // False from the start until group 0 has confirmed the metadata. That is no fault.
  bool started = true;
  // False if the peers may well share this node's trouble without saying so, as at feature level 1.
  bool comparable = true;
  // This node is at kRankOut, and a majority of the nodes may well be working without it. Always
  // false at feature level 1.
  bool left_behind = false;
  // The groups whose leaders were heard of in the last 3 s, and those with none for 5 s. Both are
  // empty at feature level 1.
  std::map<GroupId, NodeId> leaders{};
  std::set<GroupId> dead_groups{};

  // Orders the nodes as leaders, the best first: by rank, and then by how much the cause hurts.
  [[nodiscard]] std::uint32_t handicap_of(NodeId node) const;
};

// Returns a clause for operators, such as "its disk is full".
[[nodiscard]] std::string describe(const net::UnfitReason& reason);

// Publishes the verdict, which FitnessJudge reaches, to all threads.
//
// One per node, owned by the Router. Thread-safe. rank(), attracts_traffic() and stopping() only
// load atomics, as do ranks_below() on a fit node and is_dead() while no group is dead. The other
// queries take a lock briefly.
class NodeFitness {
 public:
  // An immutable copy; never null.
  [[nodiscard]] std::shared_ptr<const FitnessView> view() const EXCLUDES(mutex_);

  // The rank of this node.
  [[nodiscard]] Rank rank() const { return stopping_ ? kRankOut : rank_.load(); }
  // The rank of any node, including this one.
  [[nodiscard]] Rank rank_of(NodeId node) const;
  // True if `peer` is known to be strictly fitter than this node (FitnessView::handicap_of()).
  [[nodiscard]] bool ranks_below(NodeId peer) const;
  [[nodiscard]] bool is_silent(NodeId node) const;
  // False at kRankOut, at kRankFailing while a majority of the nodes ranks better, and until
  // FitnessView::started.
  [[nodiscard]] bool attracts_traffic() const { return !stopping_ && attracts_; }

  // The leader of any group according to gossip, which is up to a second older than what a local
  // replica knows.
  [[nodiscard]] std::optional<NodeId> leader_of(GroupId group) const;
  // True if this node is in contact with the cluster, but has heard of no leader for 5 s.
  [[nodiscard]] bool is_dead(GroupId group) const;
  [[nodiscard]] bool any_dead() const { return any_dead_; }

  // Gives this node kRankOut for good. The peers are told, and leadership moves, at once.
  void set_stopping() EXCLUDES(mutex_);
  [[nodiscard]] bool stopping() const { return stopping_; }
  // Asks for a new verdict before the next tick, because a fact has changed.
  void request_renewal() EXCLUDES(mutex_);
  // Sets the function that request_renewal() calls, under the lock.
  void on_request(CopyableFunction<void()> callback) EXCLUDES(mutex_);

  // Replaces the verdict, unless one is injected.
  void publish(FitnessView view) EXCLUDES(mutex_);
  // For tests: imposes `view`. After a call with nullopt, the next publish() takes effect again.
  void inject(std::optional<FitnessView> view) EXCLUDES(mutex_);

 private:
  void store(FitnessView view) REQUIRES(mutex_);

  std::atomic<Rank> rank_ = kRankFit;
  std::atomic<bool> attracts_ = true;
  std::atomic<bool> stopping_ = false;
  std::atomic<bool> any_dead_ = false;
  mutable Mutex mutex_;
  std::shared_ptr<const FitnessView> view_ GUARDED_BY(mutex_) = std::make_shared<FitnessView>();
  CopyableFunction<void()> on_request_ GUARDED_BY(mutex_);
  bool injected_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::server
