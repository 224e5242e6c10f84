// Tests the cluster token, and commands that older nodes do not support.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/service/call.h"
#include "storage/format/feature_level.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::token_test {
namespace {

using testing::code_of;
using ::testing::HasSubstr;

class Token : public testing::NodeTest {
 protected:
  Token() { cell.cluster_key = "first"; }

  // Starts the node and waits for the first leader to register the cluster token.
  void serve() {
    start();
    node->world.advance(100 * kMillisecond);
  }
  std::optional<ServiceReply> join() {
    wire::Request request;
    request.mutable_join()->set_incarnation(9);
    request.mutable_join()->set_max_feature_level(kMaxFeatureLevel.value());
    return node->call(request);
  }
};

TEST_F(Token, RotatedTokenGrantsNothingAfterACrash) {
  serve();
  EXPECT_EQ(node->host().metadata().token_state(), TokenState::kCurrent);
  for (const char* key : {"second", "first"}) {
    cell.cluster_key = key;
    restart_after_kill();
    node->world.advance(100 * kMillisecond);
  }
  EXPECT_EQ(node->host().metadata().token_state(), TokenState::kRetired);
  node->has_token = true;
  EXPECT_EQ(code_of(join()), Errc::kUnauthenticated);
}

TEST_F(Token, JoinWithoutTokenIsLocalAndGetsOnlyThePathOfTheFile) {
  serve();
  const std::string token(64, '7');
  node->host().metadata().set_cluster_token(token);
  const auto joined = join();
  EXPECT_THAT(joined->response.join().token_file(), ::testing::EndsWith("/token"));
  EXPECT_FALSE(joined->response.SerializeAsString().contains(token));
  node->local = false;
  EXPECT_EQ(code_of(join()), Errc::kPermissionDenied);
  cell.access = {.reachable = true, .insecure = true};
  restart_after_kill();
  const auto refused = join();
  EXPECT_EQ(code_of(refused), Errc::kPermissionDenied);
  EXPECT_THAT(refused->response.failure().message(), HasSubstr("--token-file"));
  node->has_token = true;
  EXPECT_EQ(join()->response.join().node(), 2U);
}

}  // namespace
}  // namespace lignum::server::token_test
