// Tests the changes that `logctl cluster watch` detects between successive reports, and
// `logctl cluster create-token`.

#include "cli/commands/cluster_changes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "net/client/admin/cluster_view.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::cluster_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

NodeView node(std::uint32_t id, const std::string& role) {
  NodeGroupStat group;
  group.group = GroupId(4);
  group.role = role;
  NodeStat stat;
  stat.node = NodeId(id);
  stat.groups = {group};
  return {.member = {.node = NodeId(id), .address = "127.0.0.1:1"}, .stat = std::move(stat)};
}

NodeView silent(std::uint32_t id) {
  return {.member = {.node = NodeId(id), .address = "127.0.0.1:1"},
          .stat = fail(Errc::kUnavailable, "refused")};
}

StreamDescription stream(std::uint64_t id, std::string name) {
  return {.id = StreamId(id), .name = std::move(name)};
}

class ClusterChangesTest : public testing::Test {
 protected:
  ClusterChangesTest() {
    EXPECT_THAT(update({node(1, "leader"), node(2, "follower")}, {stream(1, "app")}), IsEmpty());
  }
  std::vector<std::string> update(const std::vector<NodeView>& nodes,
                                  const std::vector<StreamDescription>& streams) {
    std::vector<std::string> texts;
    for (const ClusterChange& change : changes_.update(nodes, streams)) {
      texts.push_back(change.text);
    }
    return texts;
  }

  ClusterChanges changes_;
};

TEST_F(ClusterChangesTest, ReportsNothingForUnchangedCluster) {
  EXPECT_THAT(update({node(1, "leader"), node(2, "follower")}, {stream(1, "app")}), IsEmpty());
}

TEST_F(ClusterChangesTest, ReportsMembershipAndReachabilityChanges) {
  const std::vector<StreamDescription> streams = {stream(1, "app")};
  EXPECT_THAT(update({node(1, "leader"), node(2, "follower"), silent(3)}, streams), IsEmpty());
  EXPECT_THAT(update({node(1, "leader"), node(2, "follower"), node(3, "follower")}, streams),
              ElementsAre("node 3 joined"));
  EXPECT_THAT(update({node(1, "leader"), silent(2), node(3, "follower")}, streams),
              ElementsAre("node 2 does not respond"));
  EXPECT_THAT(update({node(1, "leader"), node(2, "follower")}, streams),
              ElementsAre("node 2 is reachable again", "node 3 was removed"));
}

TEST(ClusterChanges, FirstUpdateReportsUnreachableNodes) {
  ClusterChanges changes;
  const auto first = changes.update({node(1, "leader"), silent(2)}, {stream(1, "app")});
  ASSERT_EQ(first.size(), 1U);
  EXPECT_EQ(first[0].text, "node 2 does not respond");
  EXPECT_THAT(changes.update({node(1, "leader"), silent(2)}, {stream(1, "app")}), IsEmpty());
}

TEST_F(ClusterChangesTest, ReportsLeaderChangeOnceNewLeaderExists) {
  const std::vector<StreamDescription> streams = {stream(1, "app")};
  EXPECT_THAT(update({node(1, "follower"), node(2, "candidate")}, streams), IsEmpty());
  EXPECT_THAT(update({node(1, "follower"), node(2, "leader")}, streams),
              ElementsAre("node 2 leads group 4"));
}

TEST_F(ClusterChangesTest, ReportsRecreatedStreamAsDeletedAndCreated) {
  EXPECT_THAT(update({node(1, "leader"), node(2, "follower")}, {stream(2, "app")}),
              ElementsAre("stream app was deleted", "stream app was created"));
}

class CreateTokenTest : public CommandTest {
 protected:
  static std::string content(const std::string& path) {
    return read_text_file(path).value().value_or("");
  }

  // Returns the content of the file after the command has succeeded.
  std::string create(const std::string& path) {
    const auto done = logctl({"cluster", "create-token", path});
    EXPECT_TRUE(done.outcome && *done.outcome == ExitCode::kOk);
    const std::string token = content(path);
    EXPECT_FALSE((done.out + done.err).contains(token));
    return token;
  }
};

TEST_F(CreateTokenTest, WritesRandomTokenThatOnlyOwnerCanRead) {
  const std::string token = create(directory_ + "/token");
  EXPECT_THAT(token, testing::MatchesRegex("[0-9a-f]{64}\n"));
  EXPECT_FALSE(is_readable_by_others(directory_ + "/token"));
  EXPECT_NE(create(directory_ + "/other"), token);
}

TEST_F(CreateTokenTest, KeepsExistingToken) {
  const std::string token = create(directory_ + "/token");
  EXPECT_EQ(create(directory_ + "/token"), token);
}

TEST_F(CreateTokenTest, DoesNotOverwriteOtherFile) {
  const std::string path = file("notes\n");
  const auto done = logctl({"cluster", "create-token", path});
  ASSERT_FALSE(done.outcome);
  EXPECT_THAT(done.outcome.error().message(), testing::HasSubstr("is not a cluster token"));
  EXPECT_EQ(content(path), "notes\n");
}

}  // namespace
}  // namespace lignum::cli::cluster_test
