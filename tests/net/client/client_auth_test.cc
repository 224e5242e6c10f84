// Tests authentication and TLS in the client library, over real sockets.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "net/tls/tls_server.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "tests/net/model_cluster.h"
#include "tests/net/model_node.h"
#include "tests/net/tls_fixture.h"

namespace lignum::client_auth_test {
namespace {

using net::keys_of;
using net::ModelCluster;
using net::ModelNode;
using net::TlsServer;
using std::chrono::seconds;
using ::testing::AllOf;
using ::testing::HasSubstr;

// An error that surfaces only at a deadline would take longer than this.
constexpr seconds kAtOnce{5};

const std::string kKey = "lgn_" + std::string(43, 'k');

std::string login_to(const std::vector<std::string>& addresses, char cluster) {
  return format_connection_string({.user = "ada",
                                   .key = kKey,
                                   .endpoints = addresses,
                                   .cluster_keys = {keys_of(cluster)->public_key()}});
}

Record record(std::size_t bytes) { return {.value = std::vector<std::byte>(bytes)}; }

class ClientAccess : public testing::Test {
 protected:
  ClientAccess() {
    node_.with([](ModelCluster& cluster) { return cluster.create("app", 1, 1); });
  }
  ~ClientAccess() override { EXPECT_LT(std::chrono::steady_clock::now() - begun_, kAtOnce); }

  const std::chrono::steady_clock::time_point begun_ = std::chrono::steady_clock::now();
  ModelNode node_{0, std::make_shared<const TlsServer>(keys_of('a'))};
};

TEST_F(ClientAccess, SendsLoginOverTls) {
  // The endpoints come from the connection string.
  const auto client = Client::connect({.login = login_to({node_.address()}, 'a')});
  ASSERT_TRUE(client) << client.error().describe();
  // Includes records that need more than one write.
  for (const std::size_t bytes : {10U, 100'000U, 1'000'000U}) {
    const auto ack = (*client)->append_wait("app", record(bytes));
    EXPECT_TRUE(ack) << ack.error().describe();
  }
  const auto guests = node_.guests();
  ASSERT_FALSE(guests.empty());
  EXPECT_TRUE(guests.front().encrypted);
  EXPECT_FALSE(guests.front().has_token);
  ASSERT_TRUE(guests.front().login);
  EXPECT_EQ(guests.front().login->user, "ada");
  EXPECT_EQ(guests.front().login->key, net::hash_key(kKey));
}

TEST_F(ClientAccess, ProvesTokenWithoutSendingIt) {
  const auto client =
      Client::connect({.endpoints = {node_.address()}, .token = std::string(64, 'a') + "\n"});
  ASSERT_TRUE(client) << client.error().describe();
  EXPECT_TRUE(node_.guests().front().has_token);
  EXPECT_FALSE(node_.guests().front().login);
}

TEST_F(ClientAccess, SendsNoCredentialsToAnotherCluster) {
  for (const ClientOptions& options :
       {ClientOptions{.login = login_to({node_.address()}, 'b')},
        ClientOptions{.endpoints = {node_.address()}, .token = std::string(64, 'b')}}) {
    const auto client = Client::connect(options);
    ASSERT_FALSE(client);
    EXPECT_EQ(client.error().code(), Errc::kPermissionDenied);
    EXPECT_THAT(client.error().message(), AllOf(HasSubstr(node_.address()), HasSubstr("key")));
  }
  EXPECT_TRUE(node_.guests().empty());
}

TEST_F(ClientAccess, NeverSendsLoginInPlaintext) {
  ModelNode plain;
  for (const bool insecure : {false, true}) {
    const auto client =
        Client::connect({.login = login_to({plain.address()}, 'a'), .insecure = insecure});
    ASSERT_FALSE(client);
    EXPECT_EQ(client.error().code(), Errc::kUnsupported);
  }
  EXPECT_TRUE(plain.guests().empty());
}

// 0.0.0.0 is not a loopback address, but reaches this machine.
TEST_F(ClientAccess, RemotePlaintextRequiresInsecure) {
  const std::string elsewhere = "0.0.0.0:" + std::to_string(node_.port());
  const auto refused = Client::connect({.endpoints = {elsewhere, elsewhere}});
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code(), Errc::kPermissionDenied);
  EXPECT_THAT(refused.error().message(),
              AllOf(HasSubstr(elsewhere), HasSubstr("logctl login"), HasSubstr("--insecure")));
  EXPECT_TRUE(node_.guests().empty());
  EXPECT_TRUE(Client::connect({.endpoints = {elsewhere}, .insecure = true}));
  EXPECT_TRUE(Client::connect({.endpoints = {"localhost:" + std::to_string(node_.port())}}));
}

// With connect_later, requests and appends also fail immediately.
TEST_F(ClientAccess, AccessErrorsFailWithoutRetry) {
  const std::string elsewhere = "0.0.0.0:" + std::to_string(node_.port());
  node_.reject_client(Error(Errc::kUnauthenticated, "the key of user 'ada' is wrong"));
  for (const auto& [options, code] :
       {std::pair{ClientOptions{.endpoints = {elsewhere}}, Errc::kPermissionDenied},
        std::pair{ClientOptions{.login = login_to({node_.address()}, 'b')},
                  Errc::kPermissionDenied},
        std::pair{ClientOptions{.login = login_to({node_.address()}, 'a')},
                  Errc::kUnauthenticated}}) {
    const auto at_once = Client::connect(options);
    ASSERT_FALSE(at_once);
    EXPECT_EQ(at_once.error().code(), code) << at_once.error().describe();
    ClientOptions later = options;
    later.connect_later = true;
    const auto client = Client::connect(later);
    ASSERT_TRUE(client);
    const auto streams = (*client)->list_streams();
    ASSERT_FALSE(streams);
    EXPECT_EQ(streams.error().code(), code) << streams.error().describe();
    const auto ack = (*client)->append_wait("app", record(1));
    ASSERT_FALSE(ack);
    EXPECT_EQ(ack.error().code(), code) << ack.error().describe();
  }
}

// One address of the connection string now belongs to another cluster.
TEST_F(ClientAccess, SkipsEndpointOfAnotherCluster) {
  ModelNode foreign_node(0, std::make_shared<const TlsServer>(keys_of('b')));
  const auto client = Client::connect(
      {.login = login_to({foreign_node.address(), node_.address()}, 'a'), .connect_later = true});
  ASSERT_TRUE(client);
  const auto stat = (*client)->stat();
  EXPECT_TRUE(stat) << stat.error().describe();
  EXPECT_TRUE((*client)->append_wait("app", record(1)));
  EXPECT_TRUE(foreign_node.guests().empty());
}

TEST_F(ClientAccess, OptionErrorsDoNotQuoteSecrets) {
  for (const ClientOptions& options :
       {ClientOptions{.login = "lignum://ada:secret"}, ClientOptions{.token = "secret"},
        ClientOptions{.login = login_to({}, 'a'), .token = std::string(64, 'a')}}) {
    const auto client = Client::connect(options);
    ASSERT_FALSE(client);
    EXPECT_EQ(client.error().code(), Errc::kInvalidArgument);
    EXPECT_EQ(client.error().message().find("secret"), std::string::npos);
  }
}

}  // namespace
}  // namespace lignum::client_auth_test
