// Tests the cluster token, and commands that older nodes do not support.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/meta_group.h"
#include "server/service/call.h"
#include "server/state/shard/record_age_tracker.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server {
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
    request.mutable_join()->set_command_version(joins_with);
    return node->call(request);
  }
  // Makes the node register itself, as it does at every start.
  void greet(std::uint64_t start, std::uint32_t command_version) {
    node->host().router().on_meta([&, self = cell.self](MetaGroup& meta) {
      meta.note_node({.replica = self,
                      .address = "here:1",
                      .start = start,
                      .boot_id = 1,
                      .command_version = command_version});
    });
    node->world.run();
    node->world.advance(kSecond);
  }

  // Returns the newest age note of the group that holds shard 0 of `stream`.
  std::optional<AgeNote> newest_note(std::uint64_t stream) {
    std::optional<AgeNote> note;
    EXPECT_TRUE(node->host().router().on_group(
        group_of(stream, 0), [&](DataGroup& group) { note = group.state().ages().newest(); }));
    node->world.run();
    return note;
  }

  std::uint32_t joins_with = net::kCommandVersion;
};

TEST_F(Token, RotatedTokenGrantsNothingAfterACrash) {
  serve();
  EXPECT_EQ(node->host().router().token_state(), TokenState::kCurrent);
  for (const char* key : {"second", "first"}) {
    cell.cluster_key = key;
    restart_after_kill();
    node->world.advance(100 * kMillisecond);
  }
  EXPECT_EQ(node->host().router().token_state(), TokenState::kRetired);
  node->has_token = true;
  EXPECT_EQ(code_of(join()), Errc::kUnauthenticated);
}

TEST_F(Token, JoinWithoutTokenIsLocalAndGetsOnlyThePathOfTheFile) {
  serve();
  const std::string token(64, '7');
  node->host().router().set_cluster_token(token);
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

TEST_F(Token, DataGroupProposesOnlyCommandsAllNodesSupport) {
  serve();
  greet(1, net::kCommandVersion);
  greet(2, 0);
  const std::uint64_t stream = create("app");
  ASSERT_TRUE(append(stream, 0, 1)->response.has_append());
  node->world.advance(60 * kSecond);
  EXPECT_EQ(newest_note(stream), std::nullopt);
  greet(3, net::kCommandVersion);
  node->world.advance(60 * kSecond);
  EXPECT_NE(newest_note(stream), std::nullopt);
}

TEST_F(Token, NodeOlderThanAllMembersCannotJoin) {
  serve();
  joins_with = net::kCommandVersion - 1;
  const auto refused = join();
  EXPECT_EQ(code_of(refused), Errc::kUnsupported);
  EXPECT_THAT(refused->response.failure().message(), HasSubstr("install the version"));
  EXPECT_EQ(node->host().router().table()->nodes().size(), 1U);
  // During an upgrade, a joining node may be as old as the oldest member.
  greet(1, net::kCommandVersion);
  greet(2, joins_with);
  EXPECT_EQ(join()->response.join().node(), 2U);
}

TEST_F(Token, OutdatedNodeIsNotRegisteredAfterUpgrade) {
  serve();
  greet(1, net::kCommandVersion);
  ASSERT_EQ(join()->response.join().node(), 2U);
  greet(2, net::kCommandVersion + 1);
  const auto hear = [this](std::uint32_t command_version) {
    node->host().router().on_meta([=](MetaGroup& meta) {
      meta.note_node({.replica = {.node = NodeId(2), .incarnation = NodeIncarnation(9)},
                      .address = "there:1",
                      .command_version = command_version});
    });
    node->world.run();
    return node->host().router().table()->nodes()[1].address;
  };
  EXPECT_EQ(hear(net::kCommandVersion), "");
  EXPECT_EQ(hear(net::kCommandVersion + 1), "there:1");
}

}  // namespace
}  // namespace lignum::server
