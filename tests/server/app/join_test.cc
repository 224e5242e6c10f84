// Tests how a new node reacts to the replies to its join request.

#include "server/peer/join.h"

#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/rpc/event_loop_pool.h"
#include "net/rpc/rpc_server.h"
#include "net/wire/message_framing.h"
#include "net/wire/rpc_session.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/service/call.h"
#include "storage/io/posix_file.h"
#include "storage/node/identity_file.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::join_test {
namespace {

// A member that loses its quorum during the first join request, and accepts the second.
class MemberWithoutQuorum final : public net::RequestHandler {
 public:
  void handle(const net::RequestContext& /*context*/, wire::Request request, Payload /*payload*/,
              net::Reply reply) override {
    wire::Response response;
    if (!request.has_join()) {
      response.mutable_routing();
    } else if (!asked_.exchange(true)) {
      response = failure(Error(Errc::kUnknownOutcome, "no commit")).response;
      // Like a reply just before the deadline, this leaves the client no time for its own retry.
      response.mutable_failure()->set_retry_ms(60'000);
    } else {
      response.mutable_join()->set_cluster_id(std::string(storage::ClusterId().bytes.size(), 'c'));
      response.mutable_join()->set_node(4);
      response.mutable_join()->add_first_members()->set_node(1);
    }
    reply(std::move(response), {});
  }

 private:
  std::atomic<bool> asked_ = false;
};

TEST(JoinCluster, UsesFreshIncarnationAndRetriesAfterAnUnknownOutcome) {
  const TemporaryDirectory temporary;
  const auto root = storage::open_posix_directory(temporary.path());
  ASSERT_TRUE(root);
  MemberWithoutQuorum member;
  net::EventLoopPool reactors(net::ReactorsOptions{.count = 1});
  net::RpcServerOptions options;
  options.port = 0;
  options.session.hello.set_protocol_version(net::kProtocolVersion);
  net::RpcServer server(options, reactors.contexts(), member);
  ASSERT_TRUE(server.start());

  std::string reported;
  JoinOptions how;
  how.endpoint = "127.0.0.1:" + std::to_string(server.port());
  how.fresh = NodeIncarnation(77);
  how.report = [&reported](const std::string& text) { reported += text; };
  const auto joined = join_cluster(**root, how);
  server.stop();
  reactors.finish();

  ASSERT_TRUE(joined) << joined.error().describe();
  EXPECT_EQ(joined->bootstrap.node, NodeId(4));
  // A node that has lost its disk must not pass for the member whose votes it has forgotten.
  EXPECT_EQ(joined->bootstrap.incarnation, how.fresh);
  EXPECT_TRUE(reported.contains("did not confirm the request")) << reported;
}

}  // namespace
}  // namespace lignum::server::join_test
