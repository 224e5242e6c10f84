// Tests user management, login and permissions with real processes.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"

namespace lignum::cluster::login_test {
namespace {

using testing::EndsWith;
using testing::HasSubstr;
using testing::Not;
using testing::StartsWith;

constexpr int kUsage = 2;
constexpr int kNotFound = 3;
constexpr int kNotPermitted = 4;

class Login : public testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(node_.start()) << node_.errors(); }

  // Returns the output of a command that must succeed.
  std::string output(std::vector<std::string> arguments, std::string_view input = {}) const {
    const auto result = node_.logctl(std::move(arguments), input);
    EXPECT_EQ(result.exit_code, 0) << result.err;
    return result.out;
  }
  // Returns the error message of a command that must be denied.
  std::string refusal(std::vector<std::string> arguments, std::string_view input = {}) const {
    const auto result = node_.logctl(std::move(arguments), input);
    EXPECT_EQ(result.exit_code, kNotPermitted) << result.out << result.err;
    return result.err;
  }
  // Adds an administrator and logs in as that user.
  void log_in() const {
    const std::string line = output(
        {"--token-file", (node_.data() / "token").string(), "users", "add", "ada", "--admin"});
    EXPECT_THAT(line, StartsWith("lignum://ada:lgn_"));
    const std::string cluster =
        output({"--token-file", (node_.data() / "token").string(), "cluster", "key"});
    EXPECT_THAT(line, EndsWith("/" + cluster));
    const auto login = node_.logctl({"login", "prod"}, line);
    EXPECT_EQ(login.exit_code, 0) << login.err;
    EXPECT_THAT(login.err, HasSubstr("logged in as ada, administrator; 1 node; context prod"));
  }

  Node node_;
  TemporaryDirectory here_;
};

TEST_F(Login, IsRequiredOnceUserExists) {
  output({"streams", "create", "app"});
  log_in();
  output({"append", "app"}, "hello\n");
  EXPECT_THAT(output({"whoami"}), StartsWith("ada, administrator; 1 node"));
  output({"logout"});
  EXPECT_THAT(refusal({"read", "app"}), HasSubstr("logctl login"));
  EXPECT_EQ(node_.logctl({"whoami"}).exit_code, kNotFound);
}

TEST_F(Login, EnforcesUserPermissions) {
  log_in();
  output({"streams", "create", "app"});
  output({"append", "app"}, "hello\n");
  const auto bob = here_.path() / "bob.login";
  write_file(bob, output({"users", "add", "bob", "--read", "app"}));
  EXPECT_EQ(output({"--login-file", bob.string(), "read", "app", "-o", "cat"}), "hello\n");
  EXPECT_THAT(refusal({"--login-file", bob.string(), "append", "app"}, "no\n"),
              HasSubstr("logctl users set bob --write 'app'"));
  output({"users", "set", "bob", "--write", "app"});
  output({"--login-file", bob.string(), "append", "app"}, "yes\n");
  output({"users", "keys", "rm", "bob", "1", "--yes"});
  EXPECT_THAT(refusal({"--login-file", bob.string(), "read", "app"}),
              HasSubstr("logctl users keys add bob"));
  output({"users", "rm", "bob", "--yes"});
  EXPECT_THAT(output({"users", "ls"}), Not(HasSubstr("bob")));
}

TEST_F(Login, PatternsSkipWriteOnlyStreams) {
  log_in();
  for (const char* const stream : {"app-a", "app-w"})
    output({"append", stream, "--create"}, "hello\n");
  const auto bob = here_.path() / "bob.login";
  write_file(bob, output({"users", "add", "bob", "--read", "app-a", "--write", "app-*"}));
  EXPECT_EQ(output({"--login-file", bob.string(), "read", "app-*", "-o", "cat"}), "hello\n");
  EXPECT_EQ(output({"--login-file", bob.string(), "count", "app-*"}), "1\n");
  EXPECT_THAT(refusal({"--login-file", bob.string(), "read", "app-w"}), HasSubstr("may not read"));
}

// The overwritten key could not be recovered.
TEST_F(Login, DoesNotOverwriteCredentialsOfAnotherUser) {
  log_in();
  const std::string bob = output({"users", "add", "bob", "--read", "app"});
  const auto refused = node_.logctl({"login"}, bob);
  EXPECT_EQ(refused.exit_code, kUsage);
  EXPECT_THAT(refused.err, HasSubstr("context 'prod' has the login of ada"));
  output({"login", "bobs"}, bob);
  EXPECT_THAT(output({"whoami"}), StartsWith("bob: read app; 1 node"));
  EXPECT_THAT(output({"--context", "prod", "whoami"}), StartsWith("ada, administrator"));
}

TEST_F(Login, DoesNotRepointContextToAnotherCluster) {
  log_in();
  const std::string bob = output({"users", "add", "bob", "--read", "app"});
  const std::string foreign = bob.substr(0, bob.rfind('/') + 1) + std::string(43, 'A');
  // With the same address, another cluster key would pass for a rotated token.
  output({"contexts", "set", "prod", "127.0.0.1:1"});
  const auto refused = node_.logctl({"login", "prod"}, foreign);
  EXPECT_EQ(refused.exit_code, kUsage);
  EXPECT_THAT(refused.err, HasSubstr("context 'prod' has the login of another cluster"));
  EXPECT_THAT(node_.logctl({"login", "prod"}, bob).err, StartsWith("logged in as bob"));

  output({"contexts", "add", "test", "127.0.0.1:1"});
  EXPECT_THAT(node_.logctl({"login", "test"}, bob).err,
              HasSubstr("may now be another cluster; it had the addresses 127.0.0.1:1"));
}

// All commands use the credentials, including those that query each node.
TEST_F(Login, EveryCommandUsesCredentials) {
  log_in();
  output({"streams", "create", "app", "--shards", "1"});
  const auto file = here_.path() / "app.log";
  write_file(file, "line\n");
  output({"follow", file.string(), "app", "--once"});
  output({"cluster", "status"});
  output({"verify", "--cluster"});
  output({"stat"});
  output({"count", "app"});
  output({"bench", "read", "--stream", "app", "--repeat", "1"});
}

}  // namespace
}  // namespace lignum::cluster::login_test
