#include "server/replica/node_fitness.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "net/peer/fitness_report.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

Rank NodeVerdict::rank() const {
  Rank worst = silent ? kRankOut : kRankFit;
  for (const net::UnfitReason& reason : reasons) worst = std::max(worst, reason.rank);
  return worst;
}

bool NodeVerdict::has(net::Unfit cause) const {
  return std::ranges::count(reasons, cause, &net::UnfitReason::cause) > 0;
}

std::uint32_t FitnessView::handicap_of(NodeId node) const {
  // By net::Unfit. A node that has merely recovered must be able to relieve a slow one, for
  // example.
  static constexpr std::array<std::uint32_t, 13> kHarm = {0, 0, 0, 5, 5, 5, 4, 3, 2, 2, 2, 1, 0};
  constexpr std::uint32_t kPerRank = 10;
  if (node != self && !peers.contains(node)) return 0;
  const NodeVerdict& verdict = node == self ? own : peers.at(node);
  std::uint32_t worst = kPerRank * verdict.rank();
  for (const net::UnfitReason& each : verdict.reasons)
    worst = std::max(worst, kPerRank * each.rank + kHarm.at(static_cast<std::size_t>(each.cause)));
  return worst;
}

std::string describe(const net::UnfitReason& reason) {
  static constexpr std::array kTexts = {
      "it is stopping",
      "it reaches neither a majority of the nodes nor the metadata group",
      "the metadata group does not confirm its metadata",
      "its disk is full",
      "its disk does not respond",
      "it cannot create segment files",
      "one of its replicas has halted",
      "its link to {0} is broken",
      "its tasks wait {1} ms for the CPU, compared with {2} ms on other nodes",
      "its flushes take {1} ms, compared with {2} ms on other nodes",
      "its round trips take {1} ms, compared with {2} ms on other nodes",
      "it is cordoned",
      "a fault has ended less than {3} s ago"};
  static_assert(kTexts.size() == static_cast<std::size_t>(net::Unfit::kRecovering) + 1);
  std::string peers;
  for (const NodeId peer : reason.peers)
    peers += fmt::format("{}node {}", peers.empty() ? "" : " and ", peer.value());
  return fmt::format(fmt::runtime(kTexts.at(static_cast<std::size_t>(reason.cause))), peers,
                     to_millis(reason.measured), to_millis(reason.typical),
                     reason.measured / kSecond);
}

std::shared_ptr<const FitnessView> NodeFitness::view() const {
  const MutexLock lock(mutex_);
  return view_;
}

Rank NodeFitness::rank_of(NodeId node) const {
  const auto now = view();
  if (node == now->self) return rank();
  return now->peers.contains(node) ? now->peers.at(node).rank() : kRankFit;
}

bool NodeFitness::ranks_below(NodeId peer) const {
  if (rank() == kRankFit) return false;
  if (stopping_) return rank_of(peer) < kRankOut;
  const auto now = view();
  return now->comparable && now->handicap_of(peer) < now->handicap_of(now->self);
}

bool NodeFitness::is_silent(NodeId node) const {
  const auto now = view();
  return now->peers.contains(node) && now->peers.at(node).silent;
}

std::optional<NodeId> NodeFitness::leader_of(GroupId group) const {
  const auto now = view();
  return now->leaders.contains(group) ? std::optional(now->leaders.at(group)) : std::nullopt;
}

bool NodeFitness::is_dead(GroupId group) const {
  return any_dead_ && view()->dead_groups.contains(group);
}

void NodeFitness::set_stopping() {
  if (!stopping_.exchange(true)) request_renewal();
}

void NodeFitness::request_renewal() {
  const MutexLock lock(mutex_);
  if (on_request_) on_request_();
}

void NodeFitness::on_request(CopyableFunction<void()> callback) {
  const MutexLock lock(mutex_);
  on_request_ = std::move(callback);
}

void NodeFitness::publish(FitnessView view) {
  const MutexLock lock(mutex_);
  if (!injected_) store(std::move(view));
}

void NodeFitness::inject(std::optional<FitnessView> view) {
  const MutexLock lock(mutex_);
  injected_ = view.has_value();
  if (view) store(*std::move(view));
}

void NodeFitness::store(FitnessView view) {
  const Rank own = view.own.rank();
  // The other end of a broken link is silent only here.
  const auto link =
      std::ranges::find(view.own.reasons, net::Unfit::kBrokenLink, &net::UnfitReason::cause);
  const auto better = std::ranges::count_if(view.peers, [&](const auto& peer) {
    if (peer.second.silent && link != view.own.reasons.end())
      return std::ranges::count(link->peers, peer.first) > 0;
    return peer.second.rank() < own;
  });
  // If most disks are full, clients must still get in to read and to delete.
  const bool dispensable = view.comparable && std::cmp_greater(2 * better, view.peers.size() + 1);
  rank_ = own;
  attracts_ = view.started && own < (dispensable ? kRankFailing : kRankOut);
  any_dead_ = !view.dead_groups.empty();
  view_ = std::make_shared<const FitnessView>(std::move(view));
}

}  // namespace lignum::server
