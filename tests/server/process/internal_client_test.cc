// Tests the client that a node uses to call other nodes.

#include <gtest/gtest.h>

#include <chrono>
#include <latch>
#include <memory>
#include <string>
#include <utility>

#include "net/client/asio_client.h"
#include "net/client/call.h"
#include "server/group/router.h"
#include "server/process/internal_client.h"
#include "server/service/dispatch.h"

namespace lignum::server {
namespace {

// A node that relays a read retries from the callback. A client destroyed there would join its own
// thread.
TEST(InternalClients, AClientMayBeReplacedFromItsOwnThread) {
  Router router;
  const ServiceContext node{.router = router, .access = {.reachable = true}};
  std::latch released(1);
  std::latch replaced(1);
  InternalClients clients(node, "127.0.0.1:1");
  const std::weak_ptr<net::AsioClient> first = clients.now();
  net::Call call;
  call.request.mutable_stat();
  call.done = [&](const net::CallResult&) {
    released.wait();
    router.set_cluster_token(std::string(64, 'b'));
    EXPECT_NE(clients.now(), nullptr);
    EXPECT_FALSE(first.expired());
    replaced.count_down();
  };
  clients.now()->start_call(std::move(call), std::chrono::milliseconds(1));
  released.count_down();
  replaced.wait();
  clients.on_tick();
  EXPECT_TRUE(first.expired());
}

}  // namespace
}  // namespace lignum::server
