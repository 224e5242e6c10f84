// Tests that a client stays with its cluster, or follows it to a restored successor.

#include "net/wire/cluster_lineage.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <utility>
#include <variant>

#include "net/client/client_core.h"
#include "net/client/connection_core.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::net::cluster_lineage_test {
namespace {

using ::testing::HasSubstr;

constexpr const char* kOld = "0123456789abcdef";
constexpr const char* kOther = "fedcba9876543210";

TEST(ClusterLineageTest, LaterRestoresReplaceEarlierOnes) {
  const std::string first = successor_id(kOld, wall_time(1'800'000'000'000'000));
  const std::string again = successor_id(kOld, wall_time(1'800'000'000'000'001));
  const std::string with_wrong_clock = successor_id(again, wall_time(5));
  EXPECT_TRUE(replaces(first, kOld));
  EXPECT_TRUE(replaces(again, first));
  EXPECT_TRUE(replaces(with_wrong_clock, again));
  EXPECT_TRUE(replaces(with_wrong_clock, kOld));
  EXPECT_FALSE(replaces(kOld, first));
  EXPECT_FALSE(replaces(first, first));
  EXPECT_FALSE(replaces(first, kOther));
  EXPECT_FALSE(replaces(first, ""));
}

// Fake nodes that reply immediately, each with its own cluster ID.
class Nodes : public ::testing::Test {
 protected:
  // Sends a request. Returns the address that served it, or the error message.
  std::string ask() {
    std::string result;
    Call call;
    call.request.mutable_stat();
    call.retry = Retry::kIdempotent;
    call.deadline = now_ + 5 * kSecond;
    call.done = [&result](const CallResult& ended) {
      result = ended.error ? ended.error->message() : ended.response.stat().data_directory();
    };
    core_.call(std::move(call), now_);
    for (; result.empty(); core_.on_tick(now_ += 10 * kMillisecond)) {
      for (const ClientCore::Effect& effect : core_.take_effects()) carry_out(effect);
      for (ClientCore::Ended& ended : core_.take_ended()) ended.done(std::move(ended.result));
    }
    return result;
  }
  void carry_out(const ClientCore::Effect& effect) {
    if (const auto* open = std::get_if<ConnectionCore::OpenSocket>(&effect.what)) {
      sockets_[effect.connection] = {open->address, clusters_[open->address]};
      return core_.on_connected(effect.connection, open->generation, now_);
    }
    const auto* send = std::get_if<ConnectionCore::SendMessage>(&effect.what);
    if (send == nullptr) return;
    const auto& [address, cluster] = sockets_[effect.connection];
    if (cluster.empty() || cluster != clusters_[address]) {
      return core_.on_lost(effect.connection, send->generation, Error(Errc::kIo, "down"), now_);
    }
    wire::Response response;
    response.set_id(send->request.id());
    if (send->request.has_hello()) {
      response.mutable_hello()->set_protocol_version(kProtocolVersion);
      response.mutable_hello()->set_cluster_id(cluster);
    } else if (address == refusing_) {
      response.mutable_failure()->set_code(static_cast<unsigned>(Errc::kNotLeader));
    } else {
      response.mutable_stat()->set_data_directory(address);
    }
    core_.on_message(effect.connection, send->generation, std::move(response), {}, now_);
  }

  // Cluster ID by address; empty if the node is down.
  std::map<std::string, std::string> clusters_;
  // The address of a node that replies with kNotLeader.
  std::string refusing_;
  // The address and the cluster of each connection.
  std::map<ClientCore::ConnectionId, std::pair<std::string, std::string>> sockets_;
  ClientCore core_{{.endpoints = {"a:1", "b:1"}, .client_name = "test", .backoff = {}}};
  MonotonicTime now_ = MonotonicTime(kSecond);
};

TEST_F(Nodes, AClientNeverReturnsToAReplacedCluster) {
  clusters_ = {{"a:1", kOld}, {"b:1", successor_id(kOld, wall_time(1))}};
  EXPECT_EQ(ask(), "a:1");
  refusing_ = "a:1";
  EXPECT_EQ(ask(), "b:1");
  // The connection to the old node was never lost.
  refusing_.clear();
  clusters_["b:1"].clear();
  EXPECT_THAT(ask(), HasSubstr("the deadline passed"));
}

TEST_F(Nodes, AClientDoesNotContinueInAnotherCluster) {
  clusters_ = {{"a:1", kOld}, {"b:1", kOther}};
  EXPECT_EQ(ask(), "a:1");
  clusters_["a:1"] = kOther;
  EXPECT_THAT(ask(), HasSubstr("belongs to a different cluster"));
  clusters_["a:1"] = kOld;
  EXPECT_EQ(ask(), "a:1");
}

}  // namespace
}  // namespace lignum::net::cluster_lineage_test
