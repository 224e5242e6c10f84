// Tests clusters that are reachable from other machines: access control, migration from an insecure
// cluster to one with users, and token rotation under load.

#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>
#include <ifaddrs.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <cstddef>
#include <filesystem>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "tests/e2e/support/append_history.h"
#include "tests/e2e/support/eventually.h"
#include "tests/e2e/support/load_generator.h"
#include "tests/e2e/support/raw_peer.h"

namespace lignum::cluster::security_test {
namespace {

// Returns a non-loopback address of this machine, or nullopt if there is none.
std::optional<std::string> outer_address() {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return std::nullopt;
  const std::unique_ptr<ifaddrs, decltype(&::freeifaddrs)> owner(all, &::freeifaddrs);
  for (const ifaddrs* each = all; each != nullptr; each = each->ifa_next) {
    if (each->ifa_addr == nullptr || each->ifa_addr->sa_family != AF_INET) continue;
    const auto& address = reinterpret_cast<const sockaddr_in&>(*each->ifa_addr);
    if (ntohl(address.sin_addr.s_addr) >> 24U == IN_LOOPBACKNET) continue;
    std::array<char, INET_ADDRSTRLEN> text{};
    return ::inet_ntop(AF_INET, &address.sin_addr, text.data(), text.size());
  }
  return std::nullopt;
}

// Extracts the connection string from the output of `users add`.
std::string login_in(const std::string& output) {
  const std::size_t begin = output.find("lignum://");
  if (begin == std::string::npos) return {};
  return output.substr(begin, output.find_first_of(" \n", begin) - begin);
}

class SecurityTest : public testing::Test {
 protected:
  void SetUp() override {
    const auto address = outer_address();
    if (!address) GTEST_SKIP() << "this machine has only loopback addresses";
    address_ = *address;
  }

  Node& add(std::vector<std::string> flags) {
    nodes_.push_back(
        std::make_unique<Node>(Node::Options{.flags = std::move(flags), .host = address_}));
    return *nodes_.back();
  }
  // The flags of a node that joins the first one.
  [[nodiscard]] std::vector<std::string> joining() const {
    return {"--join", nodes_[0]->endpoint(), "--token-file", nodes_[0]->data() / "token"};
  }
  [[nodiscard]] std::string errors() const {
    std::string all;
    for (const auto& node : nodes_) all += node->errors() + "\n";
    return all;
  }
  // Runs logctl with the token, against the first node.
  [[nodiscard]] RunResult with_token(std::vector<std::string> arguments) const {
    arguments.insert(arguments.begin(), {"--token-file", nodes_[0]->data() / "token"});
    return nodes_[0]->logctl(std::move(arguments));
  }
  // Waits until `logctl cluster status -o json` contains `text` and says that one node may be lost.
  [[nodiscard]] bool wait_for_status(std::string_view text = {}) const {
    return eventually([&] {
      const std::string status = with_token({"cluster", "status", "-o", "json"}).out;
      return status.contains("\"failure_tolerance\":1,") && status.contains(text);
    });
  }
  void restart_one_after_the_other(const std::vector<std::string>& flags) {
    for (const auto& node : nodes_) {
      ASSERT_TRUE(node->terminate());
      node->set_flags(flags);
      ASSERT_TRUE(node->start()) << errors();
      ASSERT_TRUE(wait_for_status()) << errors();
    }
  }

  std::string address_;
  std::vector<std::unique_ptr<Node>> nodes_;
};

TEST_F(SecurityTest, NewClusterRefusesClientsUntilFirstUser) {
  Node& node = add({});
  ASSERT_TRUE(node.start()) << node.errors();
  // The client is refused even if it allows plaintext.
  EXPECT_NE(node.logctl({"--insecure", "streams", "ls"}).exit_code, 0);
  // The log shows the command.
  const std::string log = node.errors();
  const std::size_t begin = log.find("logctl --token-file ");
  ASSERT_NE(begin, std::string::npos) << log;
  std::istringstream command(log.substr(begin, log.find('\n', begin) - begin));
  std::vector<std::string> words;
  for (std::string word; command >> word;) words.push_back(word == "NAME" ? "ada" : word);
  const RunResult added = run({.command = words});
  ASSERT_EQ(added.exit_code, 0) << added.err;
  const TemporaryDirectory here;
  write_file(here.path() / "login", login_in(added.out) + "\n");
  const RunResult created =
      node.logctl({"--login-file", here.path() / "login", "streams", "create", "app"});
  EXPECT_EQ(created.exit_code, 0) << created.err;
  EXPECT_NE(node.logctl({"--insecure", "streams", "ls"}).exit_code, 0);
}

// Returns the node's reply to an unencrypted hello from another node.
std::optional<wire::Response> greet_as_plain_node(const Node& node) {
  RawPeer client(node.port());
  wire::Request request;
  request.set_id(1);
  request.mutable_hello()->set_protocol_version(net::kProtocolVersion);
  client.send(request);
  const auto reply = client.receive();
  if (!reply) return std::nullopt;
  wire::NodeHello& hello = *request.mutable_hello()->mutable_node();
  hello.set_cluster_id(reply->hello().cluster_id());
  hello.set_node(2);
  hello.set_incarnation(7);
  hello.set_to(1);
  RawPeer peer(node.port());
  peer.send(request);
  return peer.receive();
}

TEST(PlainText, IsRefusedBetweenNodesEvenWithInsecure) {
  Node open({.flags = {"--insecure"}, .host = "0.0.0.0"});
  ASSERT_TRUE(open.start()) << open.errors();
  const auto refused = greet_as_plain_node(open);
  ASSERT_TRUE(refused);
  EXPECT_TRUE(refused->has_failure());
}

// Returns the connection string with `node` as its only address.
std::string login_at(const Node& node, std::string login) {
  const std::size_t begin = login.find('@') + 1;
  return login.replace(begin, login.find('/', begin) - begin, node.endpoint());
}

// Checks all records of the stream, read through `node`, against `append_history`.
void audit(const Node& node, const std::string& login, const std::string& stream,
           const AppendHistory& append_history) {
  SCOPED_TRACE(node.endpoint());
  auto client = Client::connect({.login = login_at(node, login), .name = "audit"});
  ASSERT_TRUE(client) << client.error().describe();
  Audit audit(append_history);
  const auto read = audit.read_to_end(**client, stream);
  ASSERT_TRUE(read) << read.error().describe();
  audit.finish();
  EXPECT_EQ(audit.counts().lost + audit.counts().duplicated + audit.counts().wrong, 0U)
      << audit.complaints();
  EXPECT_EQ(append_history.totals().failed + append_history.totals().unknown, 0U)
      << fmt::format("{}", fmt::join(append_history.errors(), "\n"));
}

// Follows the steps in docs/operating/cluster.md.
TEST_F(SecurityTest, EnablingUsersAndRotatingTokenLosesNoRecord) {
  ASSERT_TRUE(add({"--insecure"}).start()) << errors();
  for (int i = 0; i < 2; ++i) {
    std::vector<std::string> flags = joining();
    flags.emplace_back("--insecure");
    ASSERT_TRUE(add(flags).start()) << errors();
  }
  for (const char* const stream : {"old", "new"}) {
    ASSERT_EQ(nodes_[0]->logctl({"--insecure", "streams", "create", stream}).exit_code, 0);
  }
  AppendHistory old_history(1);
  Load old_program(
      {.endpoint = nodes_[0]->endpoint(), .insecure = true, .stream = "old", .writers = 1},
      old_history);
  ASSERT_TRUE(old_program.start());
  ASSERT_TRUE(wait_for_status("\"insecure\":true,\"unauthenticated_connections\":1")) << errors();

  const RunResult added = with_token({"users", "add", "ada", "--admin"});
  ASSERT_EQ(added.exit_code, 0) << added.err;
  const std::string token = std::string(32, '5') + std::string(32, 'c');
  const auto keys = net::ClusterKeys::derive(token);
  ASSERT_TRUE(keys);
  const std::string login = login_in(added.out) + "," + (*keys)->public_key();
  AppendHistory new_history(2);
  Load new_program(
      {.endpoint = nodes_[0]->endpoint(), .login = login, .stream = "new", .writers = 2},
      new_history);
  const auto started = new_program.start();
  ASSERT_TRUE(started) << started.error().message();
  // Both programs are served.
  ASSERT_TRUE(old_history.wait_for_acks(100, kPatience));
  ASSERT_TRUE(new_history.wait_for_acks(100, kPatience));
  old_program.stop();

  restart_one_after_the_other({});
  ASSERT_TRUE(new_history.wait_for_acks(100, kPatience)) << errors();
  EXPECT_NE(nodes_[0]->logctl({"--insecure", "streams", "ls"}).exit_code, 0);

  for (const auto& node : nodes_) write_file(node->data() / "token", token + "\n");
  for (const auto& node : nodes_) {
    ASSERT_TRUE(node->terminate());
    ASSERT_TRUE(node->start()) << errors();
  }
  ASSERT_TRUE(wait_for_status()) << errors();
  ASSERT_TRUE(new_history.wait_for_acks(100, kPatience)) << errors();
  new_program.stop();
  for (const auto& node : nodes_) {
    EXPECT_EQ(read_file(node->data() / "token"), token + "\n");
    audit(*node, login, "old", old_history);
    audit(*node, login, "new", new_history);
  }
}

}  // namespace
}  // namespace lignum::cluster::security_test
