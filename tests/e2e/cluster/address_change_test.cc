// Tests that a cluster recovers and accepts appends after its nodes restart with new addresses.

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "raft/base/check.h"
#include "tests/e2e/support/eventually.h"

namespace lignum::cluster::address_change_test {
namespace {

class Addresses : public testing::Test {
 protected:
  static constexpr std::size_t kNodes = 3;

  void SetUp() override {
    for (std::size_t i = 0; i < kNodes; ++i) {
      start(i, 0, i == 0 ? std::vector<std::string>() : std::vector{join(0)});
    }
    ASSERT_TRUE(is_complete()) << errors();
    ASSERT_EQ(nodes_[0]->logctl({"streams", "create", "app", "--shards", "8"}).exit_code, 0);
  }

  // Uses a free port if `port` is 0.
  void start(std::size_t i, std::uint16_t port, std::vector<std::string> flags) {
    flags.insert(flags.end(), {"--http", "off"});
    nodes_.at(i) = std::make_unique<Node>(Node::Options{
        .data = home_.path() / std::to_string(i), .flags = std::move(flags), .port = port});
    ASSERT_TRUE(nodes_.at(i)->start()) << nodes_.at(i)->errors();
  }
  [[nodiscard]] std::string join(std::size_t i) const {
    return "--join=" + nodes_.at(i)->endpoint();
  }
  std::array<std::uint16_t, kNodes> stop_all() {
    std::array<std::uint16_t, kNodes> ports{};
    for (std::size_t i = 0; i < kNodes; ++i) {
      ports.at(i) = nodes_.at(i)->port();
      EXPECT_TRUE(nodes_.at(i)->terminate());
    }
    return ports;
  }

  // Waits until all nodes that remain in `nodes_` reach each other, and each is a leader or
  // follower.
  [[nodiscard]] bool is_complete() const {
    const auto up = static_cast<std::size_t>(
        std::ranges::count_if(nodes_, [](const auto& node) { return node != nullptr; }));
    const std::string wanted = "\"failure_tolerance\":" + std::to_string(up - 2) + ",";
    return eventually([&] {
      std::size_t complete = 0;
      for (const auto& node : nodes_) {
        if (node == nullptr) continue;
        const RunResult status = node->logctl({"cluster", "status", "-o", "json"});
        // With one node missing, the cluster is available but not healthy.
        const bool serves = status.exit_code == 0 || up < kNodes;
        if (serves && status.out.contains(wanted)) ++complete;
      }
      return complete == up;
    });
  }
  // Waits until the node's log contains `text` after its first `after` bytes.
  [[nodiscard]] bool logs(std::size_t i, const std::string& text, std::size_t after = 0) {
    const auto end = std::chrono::steady_clock::now() + kPatience;
    while (nodes_.at(i)->errors().find(text, after) == std::string::npos) {
      if (std::chrono::steady_clock::now() > end) return false;
      static_cast<void>(nodes_.at(i)->process().wait(std::chrono::milliseconds(100)));
    }
    return true;
  }
  // Checks that every node can direct clients to the leaders.
  void expect_appends() const {
    for (const auto& node : nodes_) {
      if (node == nullptr) continue;
      for (int key = 0; key < 12; ++key) {
        const RunResult appended = node->logctl(
            {"append", "app", "--key", std::to_string(key), "--deadline", "10s"}, "a line\n");
        ASSERT_EQ(appended.exit_code, 0) << node->endpoint() << ": " << appended.err;
      }
    }
  }
  [[nodiscard]] std::string errors() const {
    std::string all;
    for (const auto& node : nodes_) all += node == nullptr ? "" : node->errors() + "\n";
    return all;
  }

  TemporaryDirectory home_;
  std::array<std::unique_ptr<Node>, kNodes> nodes_;
};

// Returns a socket that accepts connections but never responds.
Handle silent_client(std::uint16_t port) {
  Handle listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int yes = 1;
  CHECK(::setsockopt(listener.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes)) == 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  CHECK(::bind(listener.get(), reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0);
  CHECK(::listen(listener.get(), 64) == 0);
  return listener;
}

TEST_F(Addresses, FindsAllNodesFromOneKnownAddress) {
  std::vector<Handle> silent_clients;
  for (const std::uint16_t port : stop_all()) silent_clients.push_back(silent_client(port));
  // The nodes are given only the address of node 1.
  start(0, 0, {});
  start(1, 0, {join(0)});
  start(2, 0, {join(0)});
  EXPECT_TRUE(is_complete()) << errors();

  // The addresses file has the same effect, for deployments that cannot change flags.
  stop_all();
  start(1, 0, {});
  start(2, 0, {});
  write_file(home_.path() / "0" / "addresses",
             "2 " + nodes_[1]->endpoint() + "\n3 " + nodes_[2]->endpoint() + "\n");
  start(0, 0, {});
  EXPECT_TRUE(is_complete()) << errors();
}

TEST_F(Addresses, CopyOfRunningNodeDoesNotTakeItsPlace) {
  const std::filesystem::path copy = home_.path() / "copy";
  // Returns false if a file was renamed meanwhile.
  const auto take_copy = [&] {
    std::error_code error;
    std::filesystem::remove_all(copy);
    std::filesystem::copy(nodes_[1]->data(), copy, std::filesystem::copy_options::recursive, error);
    return !error;
  };
  ASSERT_TRUE(eventually(take_copy));
  Node clone({.data = copy, .flags = {"--http", "off"}});
  ASSERT_FALSE(clone.start());
  EXPECT_EQ(clone.process().wait(kPatience).value().exit_code, 7);
  EXPECT_TRUE(clone.errors().contains("old copy of the data directory of node 2"))
      << clone.errors();
  EXPECT_TRUE(is_complete()) << errors();

  // A restart of the original does not let the copy in either.
  ASSERT_TRUE(nodes_[1]->terminate());
  ASSERT_FALSE(clone.start());
  EXPECT_EQ(clone.process().wait(kPatience).value().exit_code, 7);

  // The advice of the message moves the node.
  ASSERT_TRUE(take_copy());
  nodes_[1] = std::make_unique<Node>(Node::Options{.data = copy, .flags = {"--http", "off"}});
  ASSERT_TRUE(nodes_[1]->start()) << errors();
  EXPECT_TRUE(is_complete()) << errors();
  expect_appends();
}

TEST_F(Addresses, IsolatedNodeLogsHowToRejoin) {
  stop_all();
  start(0, 0, {});
  EXPECT_TRUE(logs(0, "no other node of the cluster is reachable (node 2 at ")) << errors();
  EXPECT_TRUE(nodes_[0]->errors().contains("restart this node with --join")) << errors();
}

TEST_F(Addresses, LogsWhenNodeIsReachableAgain) {
  const std::string place = nodes_[1]->endpoint();
  const std::uint16_t port = nodes_[1]->port();
  const std::size_t before = nodes_[0]->errors().size();
  EXPECT_TRUE(nodes_[1]->terminate());
  EXPECT_TRUE(logs(0, "node 2 cannot be reached at " + place, before)) << errors();
  start(1, port, {});
  EXPECT_TRUE(logs(0, "node 2 can be reached at " + place, before)) << errors();
}

TEST_F(Addresses, RecoversWhenNodesSwapAddresses) {
  const auto ports = stop_all();
  for (std::size_t i = 0; i < kNodes; ++i) start(i, ports.at((i + 1) % kNodes), {});
  EXPECT_TRUE(is_complete()) << errors();
  expect_appends();

  // Two nodes swap addresses. After kill -9, the nodes must replay the cluster metadata from the
  // log.
  for (const auto& node : nodes_) node->kill();
  start(0, ports[1], {});
  start(1, ports[0], {});
  start(2, ports[2], {});
  EXPECT_TRUE(is_complete()) << errors();
  expect_appends();
}

TEST_F(Addresses, NodeCanReuseAddressOfLostNode) {
  const auto ports = stop_all();
  nodes_[1].reset();
  start(0, ports[0], {});
  start(2, ports[1], {});
  EXPECT_TRUE(is_complete()) << errors();
  expect_appends();
}

TEST_F(Addresses, RestartedNodeDoesNotDialReplacedNode) {
  const std::uint16_t replaced_port = nodes_[1]->port();
  nodes_[1]->kill();
  std::filesystem::remove_all(home_.path() / "1");
  ASSERT_NO_FATAL_FAILURE(start(1, replaced_port, {join(0)}));
  ASSERT_TRUE(is_complete()) << errors();
  // The addresses file is updated once a second.
  static_cast<void>(nodes_[2]->process().wait(std::chrono::milliseconds(3000)));

  const std::uint16_t port = nodes_[2]->port();
  EXPECT_TRUE(nodes_[2]->terminate());
  ASSERT_NO_FATAL_FAILURE(start(2, port, {}));
  // Node 1 still gossips the address of node 2 as soon as it has connected.
  ASSERT_TRUE(is_complete()) << errors();
  static_cast<void>(nodes_[2]->process().wait(std::chrono::milliseconds(1000)));
  EXPECT_FALSE(nodes_[2]->errors().contains("node 2 cannot be reached")) << errors();
}

}  // namespace
}  // namespace lignum::cluster::address_change_test
