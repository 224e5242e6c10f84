// Tests the client that a node uses to call other nodes.

#include <gtest/gtest.h>

#include <chrono>
#include <latch>
#include <memory>
#include <string>
#include <utility>

#include <sys/resource.h>
#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "server/group/metadata_cache.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"

namespace lignum::server::internal_client_test {
namespace {

struct NodeWithoutGroups {
  MetadataCache metadata;
  Router router{metadata};
  NodeResources resources;
  ServiceContext context{.router = router, .resources = resources, .access = {.reachable = true}};
};

// A node that relays a read retries from the callback. A client destroyed there would join its own
// thread.
TEST(InternalClients, AClientMayBeReplacedFromItsOwnThread) {
  NodeWithoutGroups node;
  std::latch released(1);
  std::latch replaced(1);
  InternalClients clients(node.context, "127.0.0.1:1");
  const std::weak_ptr<net::AsioClient> first = clients.now().value();
  net::Call call;
  call.request.mutable_stat();
  call.done = [&](const net::CallResult&) {
    released.wait();
    node.metadata.set_cluster_token(std::string(64, 'b'));
    EXPECT_TRUE(clients.now());
    EXPECT_FALSE(first.expired());
    replaced.count_down();
  };
  clients.now().value()->start_call(std::move(call), std::chrono::milliseconds(1));
  released.count_down();
  replaced.wait();
  clients.on_tick();
  EXPECT_TRUE(first.expired());
}

// Asio reports this with an exception, which used to end the process.
TEST(InternalClients, FailsWithoutFileDescriptorsAndRecovers) {
  const NodeWithoutGroups node;
  InternalClients clients(node.context, "127.0.0.1:1");
  rlimit before{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
  const rlimit none{.rlim_cur = 0, .rlim_max = before.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &none), 0);
  const auto internal = clients.now();
  const auto external = Client::connect({.endpoints = {"127.0.0.1:1"}});
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
  ASSERT_FALSE(internal);
  EXPECT_EQ(internal.error().code(), Errc::kTooManyFiles);
  ASSERT_FALSE(external);
  EXPECT_EQ(external.error().code(), Errc::kTooManyFiles);
  EXPECT_TRUE(clients.now());
}

}  // namespace
}  // namespace lignum::server::internal_client_test
