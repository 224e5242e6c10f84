#include "server/group/host/cluster_bootstrap.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/cluster_lineage.h"
#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum::server {

namespace {

std::string failure_of_peer(const std::string& peer, const Error& error) {
  const std::string& reason = error.message();
  return reason.contains(peer) ? reason : fmt::format("{}: {}", peer, reason);
}

}  // namespace

ClusterBootstrap::ClusterBootstrap(std::vector<std::string> peers, std::string self)
    : peers_(std::move(peers)), self_(std::move(self)), others_(peers_) {
  const std::size_t erased = std::erase(others_, self_);
  CHECK(erased == 1);
}

wire::BootstrapStatus ClusterBootstrap::status() const {
  wire::BootstrapStatus status;
  status.set_state(joining_ ? wire::BootstrapStatus::STARTING : wire::BootstrapStatus::EMPTY);
  status.mutable_peers()->Add(peers_.begin(), peers_.end());
  status.set_address(self_);
  return status;
}

ClusterBootstrap::Step ClusterBootstrap::decide(
    std::span<const Result<wire::BootstrapStatus>> answers) {
  CHECK(answers.size() == others_.size() && !joining_);
  if (const auto candidates = join_candidates(answers); !candidates.empty()) {
    joining_ = true;
    // Rotate, because a member may be cut off from its leader.
    return {.kind = Step::Kind::kJoin, .address = candidates[join_attempts_++ % candidates.size()]};
  }
  std::vector<std::string> obstacles;
  for (std::size_t i = 0; i < others_.size(); ++i) {
    std::string reason = obstacle(others_[i], answers[i]);
    if (!reason.empty()) obstacles.push_back(std::move(reason));
  }
  if (!obstacles.empty()) return {.reason = fmt::format("{}", fmt::join(obstacles, "; "))};
  if (self_ != peers_.front()) {
    return {.reason = fmt::format("{} has not created the cluster yet", peers_.front())};
  }
  joining_ = true;
  return {.kind = Step::Kind::kCreate};
}

std::vector<std::string> ClusterBootstrap::join_candidates(
    std::span<const Result<wire::BootstrapStatus>> answers) const {
  std::map<std::string, std::vector<std::string>> members_by_cluster;
  std::vector<std::string> forming;
  for (std::size_t i = 0; i < others_.size(); ++i) {
    if (!answers[i]) continue;
    const wire::BootstrapStatus& peer = *answers[i];
    if (peer.state() == wire::BootstrapStatus::MEMBER) {
      members_by_cluster[peer.cluster_id()].push_back(others_[i]);
    } else if (peer.state() == wire::BootstrapStatus::FORMING &&
               std::ranges::equal(peer.peers(), peers_)) {
      forming.push_back(others_[i]);
    }
  }
  // A formed cluster may have records, so it takes precedence.
  if (members_by_cluster.empty()) return forming;
  // Several formed clusters mean that a peer was given another cluster's volume.
  const auto size = [](const auto& cluster) { return cluster.second.size(); };
  const auto largest = std::ranges::max_element(members_by_cluster, {}, size);
  if (std::ranges::count(members_by_cluster, size(*largest), size) > 1) return {};
  return largest->second;
}

std::string ClusterBootstrap::obstacle(const std::string& peer,
                                       const Result<wire::BootstrapStatus>& answer) const {
  if (!answer) return failure_of_peer(peer, answer.error());
  if (answer->state() == wire::BootstrapStatus::MEMBER) {
    return fmt::format("{} is not in the same cluster as other peers (check its data directory)",
                       peer);
  }
  if (!answer->peers().empty() && !std::ranges::equal(answer->peers(), peers_)) {
    return fmt::format("{} was started with --peers {} (the list must be identical on all nodes)",
                       peer, fmt::join(answer->peers(), ","));
  }
  if (answer->state() != wire::BootstrapStatus::EMPTY) {
    return fmt::format("{} is starting, or its cluster has no quorum", peer);
  }
  if (answer->address() != peer) {
    return fmt::format("{} leads to the node {} (each peer must be a separate node)", peer,
                       answer->address());
  }
  return {};
}

std::string unconfirmed_peers(std::string_view cluster_id, std::span<const std::string> others,
                              std::span<const Result<wire::BootstrapStatus>> answers) {
  CHECK(answers.size() == others.size());
  std::size_t members = 1;
  std::vector<std::string> obstacles;
  for (std::size_t i = 0; i < others.size(); ++i) {
    if (!answers[i]) {
      obstacles.push_back(failure_of_peer(others[i], answers[i].error()));
      continue;
    }
    const std::string& id = answers[i]->cluster_id();
    if (id == cluster_id) {
      ++members;
    } else if (!id.empty() && !net::replaces(cluster_id, id)) {
      obstacles.push_back(fmt::format("{} belongs to another cluster", others[i]));
    }
  }
  if (2 * members > others.size() + 1) return {};
  return fmt::format("{}", fmt::join(obstacles, "; "));
}

wire::BootstrapStatus bootstrap_status(const net::RoutingTable& table,
                                       const std::string& cluster_id) {
  wire::BootstrapStatus status;
  status.set_cluster_id(cluster_id);
  status.mutable_peers()->Add(table.founders().begin(), table.founders().end());
  if (table.is_forming()) {
    status.set_state(wire::BootstrapStatus::FORMING);
  } else if (!table.nodes().empty()) {
    status.set_state(wire::BootstrapStatus::MEMBER);
  }
  return status;
}

}  // namespace lignum::server
