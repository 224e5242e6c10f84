// Tests `logd recover-group` on a real directory: the report, the plan, the recovery, and the
// following start of logd.

#include "server/app/recover_command.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <filesystem>
#include <fstream>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/app/app.h"
#include "server/app/startup.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/process/credentials.h"
#include "server/process/node_clock.h"
#include "server/process/supervisor_interface.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::recover_command_test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

constexpr std::uint32_t kGroups = 2;

class RecoverCommand : public ::testing::Test {
 protected:
  RecoverCommand() { data = directory.path() + "/data"; }

  // Creates the data directory of a node in a three-node cluster.
  void make_node(std::uint32_t self = 1, std::uint32_t groups = kGroups) const {
    const auto storage = NodeStorage::open(data);
    ASSERT_TRUE(storage) << storage.error().message();
    BootstrapOptions options{
        .groups = groups, .incarnation = NodeIncarnation(100 + self), .node = NodeId(self)};
    for (std::uint32_t node = 1; node <= 3; ++node) {
      options.members.push_back({.node = NodeId(node), .incarnation = NodeIncarnation(100 + node)});
    }
    const auto made = open_data_directory((*storage)->root(), options, make_segmented_log({}));
    ASSERT_TRUE(made) << made.error().message();
  }
  // Returns the error, if any, and stores the command's output in `out`.
  std::optional<Error> run(const RecoverRequest& request) {
    out.clear();
    const auto done = recover_groups(
        request,
        {.data = data,
         .now = read_clocks(),
         .read_file =
             [](const std::string& file) { return read_small_file(file, "recovery report"); },
         .print = [this](const std::string& text) { out += text; },
         .warn = [](const std::string&) {}});
    return done ? std::nullopt : std::optional<Error>(done.error());
  }
  std::string write(const std::string& name, const std::string& text) const {
    std::ofstream(directory.path() + "/" + name) << text;
    return directory.path() + "/" + name;
  }

  TemporaryDirectory directory;
  std::string data;
  std::string out;
};

TEST_F(RecoverCommand, RecoversWithOneOfThreeNodes) {
  make_node();
  ASSERT_EQ(run({}), std::nullopt);
  EXPECT_THAT(out, HasSubstr("survivor group=0 "));
  const std::string facts = write("node1.facts", out);

  ASSERT_EQ(run({.survivors = {facts}, .dry_run = true}), std::nullopt);
  EXPECT_THAT(out, HasSubstr("permanently lost 2, 3"));
  EXPECT_THAT(out, HasSubstr("MAY BE LOST"));
  EXPECT_THAT(out, HasSubstr("nothing was changed"));
  const std::string planned = out.substr(0, out.find("dry run"));

  ASSERT_EQ(run({.survivors = {facts}, .group = 1}), std::nullopt);
  EXPECT_THAT(out, HasSubstr("group 1: node 1's part is done\n"));
  EXPECT_THAT(out, Not(HasSubstr("group 0")));
  ASSERT_EQ(run({.survivors = {facts}}), std::nullopt);
  EXPECT_THAT(out, HasSubstr(planned)) << "the output includes the plan of the dry run";
  EXPECT_THAT(out, HasSubstr("group 0: node 1's part is done\n"));
  EXPECT_THAT(out, HasSubstr("group 1: node 1's part is done already\n"));

  std::ofstream(data + "/token") << generate_token();
  Settings settings;
  settings.options.listen = "127.0.0.1:0";
  settings.options.data = data;
  settings.options.log_level = "error";
  App app(settings);
  const auto started = app.start();
  ASSERT_TRUE(started) << started.error().message();
  EXPECT_EQ(run({}).value().code(), Errc::kLocked) << "the node is running";
  const auto client = Client::connect({.endpoints = {"127.0.0.1:" + std::to_string(app.port())}});
  ASSERT_TRUE(client) << client.error().message();
  const auto created = (*client)->create_stream("app", {});
  EXPECT_TRUE(created) << created.error().message();
  EXPECT_TRUE(app.stop());
}

// As in a larger cluster, the second survivor lacks a group, and only that one has no quorum.
TEST_F(RecoverCommand, RecoversOnlyTheGroupsWithoutAQuorum) {
  make_node();
  ASSERT_EQ(run({}), std::nullopt);
  const std::string first = write("node1.facts", out);
  data = directory.path() + "/second";
  make_node(2, kGroups - 1);
  ASSERT_EQ(run({}), std::nullopt);
  const std::string second = write("node2.facts", out);
  EXPECT_THAT(run({.survivors = {first}}).value().message(), HasSubstr("not in the --survivors"));
  ASSERT_EQ(run({.survivors = {first, second}}), std::nullopt);
  EXPECT_THAT(out, HasSubstr("group 2: node 2 has no usable replica"));
  data = directory.path() + "/data";
  ASSERT_EQ(run({.survivors = {first, second}}), std::nullopt);
  EXPECT_THAT(out, HasSubstr("group 2: node 1's part is done\n"));
  EXPECT_THAT(out, Not(HasSubstr("group 0")));
}

TEST_F(RecoverCommand, ReportsInvalidInput) {
  const auto nothing = run({});
  ASSERT_TRUE(nothing);
  EXPECT_EQ(nothing->code(), Errc::kNotFound);
  EXPECT_FALSE(std::filesystem::exists(data)) << "no directory is created";
  make_node();
  ASSERT_EQ(run({}), std::nullopt);
  const std::string facts = write("node1.facts", out);
  const std::string changed = write("changed", out.substr(0, out.size() - 3) + "\n");

  const auto dry = run({.dry_run = true});
  EXPECT_EQ(dry.value().code(), Errc::kInvalidArgument);
  EXPECT_THAT(dry->message(), HasSubstr("--survivors"));
  EXPECT_THAT(run({.group = 7}).value().message(), HasSubstr("no such group"));
  EXPECT_THAT(run({.survivors = {facts}, .group = 7}).value().message(),
              HasSubstr("no group found"));
  EXPECT_THAT(run({.survivors = {directory.path() + "/none"}}).value().message(),
              HasSubstr("recovery report"));
  EXPECT_THAT(run({.survivors = {changed}}).value().message(), HasSubstr("changed:3:"));
  // All groups are planned before any of them is modified.
  const auto twice = run({.survivors = {facts, facts}});
  EXPECT_THAT(twice.value().message(), HasSubstr("listed twice"));
  ASSERT_EQ(run({.survivors = {facts}, .dry_run = true}), std::nullopt);
}

// A plan that omits the unreadable replica could choose a shorter log.
TEST_F(RecoverCommand, FailsIfGroupIsTemporarilyUnreadable) {
  make_node();
  ASSERT_EQ(run({}), std::nullopt);
  const std::string facts = write("node1.facts", out);
  const std::string snapshot_files = data + "/snapshots/1";
  std::filesystem::remove_all(snapshot_files);
  write("data/snapshots/1", "no directory");
  const auto refused = run({});
  ASSERT_TRUE(refused);
  EXPECT_EQ(refused->code(), Errc::kIo);
  EXPECT_THAT(refused->message(), HasSubstr("cannot read group 1"));
  EXPECT_THAT(out, HasSubstr("survivor group=0 "));
  EXPECT_THAT(run({.survivors = {facts}, .group = 1}).value().message(),
              HasSubstr("is temporarily unreadable; retry"));
  EXPECT_EQ(run({.group = 0}), std::nullopt) << "other groups can be selected individually";
  std::filesystem::remove(snapshot_files);
  EXPECT_EQ(run({}), std::nullopt);
}

TEST_F(RecoverCommand, RejectsRecoveryOfSingleNodeCluster) {
  {
    const auto storage = NodeStorage::open(data);
    ASSERT_TRUE(storage);
    ASSERT_TRUE(open_data_directory((*storage)->root(),
                                    {.groups = 1, .incarnation = NodeIncarnation(101)},
                                    make_segmented_log({})));
  }
  ASSERT_EQ(run({}), std::nullopt);
  const auto refused = run({.survivors = {write("facts", out)}});
  ASSERT_TRUE(refused);
  EXPECT_EQ(exit_code(*refused), 2);
  EXPECT_THAT(refused->message(), HasSubstr("need no recovery; start them normally"));
}

}  // namespace
}  // namespace lignum::server::recover_command_test
