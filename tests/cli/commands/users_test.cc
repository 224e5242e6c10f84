// Tests the `logctl users` commands: permissions, quotas and keys.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/time.h"
#include "tests/cli/commands/command_fixture.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli::users_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

class Users : public testing::Test {
 protected:
  using Run = CommandResult;

  // Runs `logctl users ARGUMENTS`.
  Run run(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), {"--endpoints", "10.0.0.1:7400", "--utc", "users"});
    return run_logctl(client_, arguments);
  }
  std::string refusal(std::vector<std::string> arguments) {
    const Run refused = run(std::move(arguments));
    return refused.outcome ? "was accepted" : refused.outcome.error().message();
  }
  void add_ada() { ASSERT_TRUE(run({"add", "ada", "--admin"}).outcome); }

  FakeClient client_;
};

TEST_F(Users, AddPrintsConnectionStringToStandardOutput) {
  client_.address = "10.0.0.7:7400";
  const Run added = run({"add", "ada", "--admin"});
  ASSERT_TRUE(added.outcome) << added.outcome.error().message();
  const auto line = parse_connection_string(added.out);
  ASSERT_TRUE(line) << line.error().message();
  EXPECT_EQ(added.out, format_connection_string(*line) + "\n");
  EXPECT_EQ(line->user, "ada");
  EXPECT_THAT(line->endpoints, ElementsAre("10.0.0.7:7400"));
  EXPECT_THAT(added.err, HasSubstr("will not be shown again"));
  EXPECT_THAT(added.err, HasSubstr("All clients must now authenticate"));
  EXPECT_THAT(added.err, Not(HasSubstr(line->key)));
  EXPECT_THAT(run({"add", "bob", "--read", "app"}).err,
              Not(HasSubstr("All clients must now authenticate")));
}

TEST_F(Users, AddGrantsPermissionsOnNamesAndPrefixes) {
  add_ada();
  ASSERT_TRUE(run({"add", "shop", "--read", "app-*,web", "--read", "db", "--write", "web",
                   "--write-rate", "10MiB/s"})
                  .outcome);
  const User& shop = client_.users.at("shop");
  EXPECT_THAT(shop.rules, ElementsAre(AccessRule{"read", "app-*"}, AccessRule{"read", "web"},
                                      AccessRule{"read", "db"}, AccessRule{"write", "web"}));
  EXPECT_EQ(shop.write_rate, 10U << 20);
  EXPECT_EQ(shop.read_rate, 0U);
}

TEST_F(Users, GrantsAndRevokesConsumerGroupPermissions) {
  add_ada();
  EXPECT_THAT(run({"add", "shop", "--group", "shop-*,audit"}).err, Not(HasSubstr("no stream")));
  ASSERT_TRUE(run({"set", "shop", "--revoke", "group audit"}).outcome);
  EXPECT_THAT(client_.users.at("shop").rules, ElementsAre(AccessRule{"group", "shop-*"}));
  EXPECT_THAT(run({"ls"}).out, HasSubstr("group shop-*"));
}

TEST_F(Users, SetPreservesUnchangedQuotas) {
  add_ada();
  ASSERT_TRUE(run({"add", "shop", "--search-cpu", "50%", "--max-shards", "0"}).outcome);
  ASSERT_TRUE(run({"set", "shop", "--read", "app"}).outcome);
  EXPECT_THAT(run({"ls"}).out, HasSubstr("read app; search-cpu 50%; max-shards 0"));
  ASSERT_TRUE(run({"set", "shop", "--search-cpu", "unlimited"}).outcome);
  EXPECT_EQ(client_.users.at("shop").search_cpu, 0U);
  for (const char* wrong : {"50", "0%", "%", "0.5%"}) {
    EXPECT_THAT(refusal({"set", "shop", "--search-cpu", wrong}), HasSubstr("such as 50%"));
  }
  EXPECT_THAT(refusal({"set", "shop", "--max-shards", "many"}), HasSubstr("must be a number"));
}

TEST_F(Users, SetChangesIndividualRules) {
  add_ada();
  ASSERT_TRUE(
      run({"add", "shop", "--read", "app", "--write", "app", "--read-rate", "5MB"}).outcome);
  const Run set = run({"set", "shop", "--read", "app", "--read", "web", "--revoke", "write app"});
  ASSERT_TRUE(set.outcome) << set.outcome.error().message();
  EXPECT_THAT(set.err, HasSubstr("user shop: read app, web; reads at most"));
  const User& shop = client_.users.at("shop");
  EXPECT_THAT(shop.rules, ElementsAre(AccessRule{"read", "app"}, AccessRule{"read", "web"}));
  EXPECT_EQ(shop.read_rate, 5'000'000U);
  ASSERT_TRUE(run({"set", "shop", "--read-rate", "unlimited"}).outcome);
  EXPECT_EQ(client_.users.at("shop").read_rate, 0U);
  EXPECT_THAT(
      refusal({"set", "shop", "--revoke", "write app"}),
      HasSubstr("has no permission 'write app'; nothing was changed. It has: read app, web"));
  EXPECT_THAT(refusal({"set", "shp", "--admin"}), HasSubstr("did you mean 'shop'?"));
  ASSERT_TRUE(run({"set", "shop", "--revoke", "read app,web"}).outcome);
  EXPECT_TRUE(client_.users.at("shop").rules.empty());
}

TEST_F(Users, AddWarnsAboutMissingStreams) {
  add_ada();
  client_.make("app");
  const Run added = run({"add", "bob", "--read", "ap,app,a*,*"});
  EXPECT_TRUE(added.outcome);
  EXPECT_THAT(added.err, HasSubstr("no stream matches 'ap' yet; did you mean 'app'?"));
  EXPECT_THAT(added.err, Not(HasSubstr("'app' yet")));
  EXPECT_THAT(added.err, Not(HasSubstr("*' yet")));
}

TEST_F(Users, InvalidArgumentsAreExplained) {
  for (const auto& [arguments, complaint] :
       std::vector<std::pair<std::vector<std::string>, std::string>>{
           {{"add", "bob", "--write-rate", "10"}, "--write-rate: "},
           {{"add", "bob", "--write-rate", "0"}, "'unlimited' removes the limit"},
           {{"add", "bob", "--reed", "a"}, "did you mean '--read'?"},
           {{"set", "bob"}, "nothing to change"},
           {{"set", "bob", "--revoke", "raed app"}, "did you mean 'read'?"},
           {{"set", "bob", "--revoke", "read"},
            "--revoke: 'read' is not a permission followed by names"},
           {{"set", "bob", "--revoke", "admin x"}, "--revoke: 'admin x'"},
           {{"keys", "rm", "bob", "x"}, "NUMBER: 'x'"},
           {{"remove", "bob"}, "did you mean 'rm'?"}}) {
    EXPECT_THAT(refusal(arguments), HasSubstr(complaint)) << testing::PrintToString(arguments);
  }
}

TEST_F(Users, ListShowsOneRowPerKey) {
  EXPECT_THAT(run({"ls"}).err, HasSubstr("no users yet"));
  add_ada();
  ASSERT_TRUE(run({"add", "shop", "--write", "app-*", "--write-rate", "10MiB"}).outcome);
  ASSERT_TRUE(run({"keys", "add", "shop"}).outcome);
  client_.users.at("shop").keys.front().used = wall_time(1'764'000'000'000'000);
  EXPECT_EQ(run({"ls"}).out,
            "USER  KEY  LAST USED     WRITES      READS  PERMISSIONS\n"
            "ada   1    never         -           -      admin\n"
            "shop  1    Nov 24 16:00  10.0 MiB/s  -      write app-*\n"
            "      2    never\n");
  EXPECT_THAT(run({"ls", "-o", "json"}).out,
              HasSubstr(R"({"name":"shop","permissions":[{"permission":"write","names":"app-*"}],)"
                        R"("write_bytes_per_second":10485760,"keys":[{"number":1,"created":")"));
}

TEST_F(Users, RemoveRequiresConfirmation) {
  add_ada();
  EXPECT_THAT(
      refusal({"rm", "ada"}),
      HasSubstr(
          "Removing user ada permanently invalidates its 1 key, and deletes its saved searches"));
  EXPECT_EQ(client_.users.size(), 1U);
  ASSERT_TRUE(run({"rm", "ada", "--yes"}).outcome);
  EXPECT_THAT(client_.users, IsEmpty());
}

TEST_F(Users, KeyRemoveDeletesOnlyThatKey) {
  add_ada();
  ASSERT_TRUE(run({"keys", "add", "ada"}).outcome);
  EXPECT_THAT(refusal({"keys", "rm", "ada", "3"}), HasSubstr("has no key 3"));
  EXPECT_THAT(refusal({"keys", "rm", "ada", "1"}), HasSubstr("(last use: never)"));
  ASSERT_TRUE(run({"keys", "rm", "ada", "1", "-y"}).outcome);
  ASSERT_EQ(client_.users.at("ada").keys.size(), 1U);
  EXPECT_EQ(client_.users.at("ada").keys.front().number, 2U);
}

}  // namespace
}  // namespace lignum::cli::users_test
