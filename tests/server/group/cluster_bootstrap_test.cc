#include "server/group/host/cluster_bootstrap.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "raft/base/error.h"

namespace lignum::server::cluster_bootstrap_test {
namespace {

using ::testing::HasSubstr;
using StepKind = ClusterBootstrap::Step::Kind;
using PeerAnswers = std::vector<Result<wire::BootstrapStatus>>;

const std::vector<std::string> kPeers = {"a:1", "b:1", "c:1"};

wire::BootstrapStatus empty_peer(const std::string& address) {
  return ClusterBootstrap(kPeers, address).status();
}

wire::BootstrapStatus member_of(const std::string& cluster) {
  wire::BootstrapStatus status;
  status.set_state(wire::BootstrapStatus::MEMBER);
  status.set_cluster_id(cluster);
  return status;
}

wire::BootstrapStatus forming_with(const std::vector<std::string>& peers) {
  wire::BootstrapStatus status;
  status.set_state(wire::BootstrapStatus::FORMING);
  status.mutable_peers()->Add(peers.begin(), peers.end());
  return status;
}

ClusterBootstrap::Step first_peer_decides(const PeerAnswers& answers) {
  return ClusterBootstrap(kPeers, "a:1").decide(answers);
}

TEST(ClusterBootstrap, OnlyTheFirstPeerCreatesTheCluster) {
  EXPECT_EQ(first_peer_decides({empty_peer("b:1"), empty_peer("c:1")}).kind, StepKind::kCreate);
  const auto second =
      ClusterBootstrap(kPeers, "b:1").decide(PeerAnswers{empty_peer("a:1"), empty_peer("c:1")});
  EXPECT_EQ(second.kind, StepKind::kWait);
  EXPECT_EQ(second.reason, "a:1 has not created the cluster yet");
  EXPECT_EQ(ClusterBootstrap({"a:1"}, "a:1").decide({}).kind, StepKind::kCreate);
}

TEST(ClusterBootstrap, WaitsForAPeerThatIsNotKnownToBeEmpty) {
  const PeerAnswers doubtful = {fail(Errc::kUnavailable, "connection refused"),
                                wire::BootstrapStatus(),
                                ClusterBootstrap({"c:1", "a:1", "b:1"}, "c:1").status(),
                                forming_with({"c:1", "d:1"}), empty_peer("b:1")};
  for (const auto& answer : doubtful) {
    const auto step = first_peer_decides({empty_peer("b:1"), answer});
    EXPECT_EQ(step.kind, StepKind::kWait);
    EXPECT_THAT(step.reason, ::testing::StartsWith("c:1"));
  }
  EXPECT_THAT(first_peer_decides({empty_peer("b:1"), doubtful[2]}).reason,
              HasSubstr("--peers c:1,a:1,b:1"));
}

TEST(ClusterBootstrap, NodeWithDataNeedsMostPeersInItsClusterOrAnswersFromAll) {
  const std::string own(16, 'x');
  const std::string other(16, 'y');
  const auto waits_for = [&own](const PeerAnswers& answers) {
    return unconfirmed_peers(own, std::vector<std::string>{"b:1", "c:1"}, answers);
  };
  const auto down = fail(Errc::kUnavailable, "connection refused");
  EXPECT_EQ(waits_for({empty_peer("b:1"), empty_peer("c:1")}), "");
  EXPECT_EQ(waits_for({member_of(own), down}), "");
  EXPECT_EQ(waits_for({empty_peer("b:1"), down}), "c:1: connection refused");
  EXPECT_EQ(waits_for({empty_peer("b:1"), member_of(other)}), "c:1 belongs to another cluster");
}

TEST(ClusterBootstrap, PrefersAFormedClusterToAFormingOne) {
  EXPECT_EQ(first_peer_decides({forming_with(kPeers), member_of("x")}).address, "c:1");
  EXPECT_EQ(first_peer_decides({forming_with(kPeers), empty_peer("c:1")}).address, "b:1");
}

TEST(ClusterBootstrap, WaitsIfThePeersAreEvenlySplitBetweenClusters) {
  const auto step = first_peer_decides({member_of("x"), member_of("y")});
  EXPECT_EQ(step.kind, StepKind::kWait);
  EXPECT_THAT(step.reason, HasSubstr("not in the same cluster"));
}

TEST(ClusterBootstrap, IsNotEmptyWhileJoiningAndTriesEachMember) {
  ClusterBootstrap bootstrap(kPeers, "a:1");
  const PeerAnswers members = {member_of("x"), member_of("x")};
  EXPECT_EQ(bootstrap.decide(members).address, "b:1");
  EXPECT_EQ(bootstrap.status().state(), wire::BootstrapStatus::STARTING);
  bootstrap.on_join_failed();
  EXPECT_EQ(bootstrap.status().state(), wire::BootstrapStatus::EMPTY);
  EXPECT_EQ(bootstrap.decide(members).address, "c:1");
}

}  // namespace
}  // namespace lignum::server::cluster_bootstrap_test
