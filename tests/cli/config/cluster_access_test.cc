// Tests how logctl selects endpoints and credentials from flags, environment variables and
// contexts.

#include "cli/config/cluster_access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <string>
#include <string_view>

#include "cli/config/device_login.h"
#include "cli/config/text_file.h"
#include "net/client/client.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli::cluster_access_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

// Returns a connection string for `user` whose host has the same name.
std::string login_of(const std::string& user) {
  return "lignum://" + user + ":lgn_x4Zq-_0123456789abcdefghijklmnopqrstuvwxyzA@" + user +
         ":1/ZeuH0123456789abcdefghijklmnopqrstuvwxyzABC";
}

class Access : public testing::Test {
 protected:
  Access() {
    config_ =
        file("config.toml", "current = \"prod\"\n[contexts.prod]\nlogin = \"" + login_of("prod") +
                                "\"\n[contexts.test]\nendpoints = [\"test:1\"]\n");
  }
  std::string file(const std::string& name, std::string_view text) {
    const std::string path = directory_.path() + "/" + name;
    EXPECT_TRUE(replace_text_file(path, text, FileReaders::kOwner));
    return path;
  }
  // Returns "USER@ADDRESS", or the error message.
  std::string chosen() {
    const auto access = choose_access(words_, config_);
    if (!access) return access.error().message();
    EXPECT_EQ(access->endpoints.size(), 1U);
    const std::string who = access->login ? access->login->user : access->token;
    return who + "@" + access->endpoints.front();
  }

  AccessFlags words_;
  std::string config_;
  const TemporaryDirectory directory_;
};

// Credentials and endpoints each come from the highest-precedence source that provides them.
TEST_F(Access, FollowsOrderOfPrecedence) {
  EXPECT_EQ(chosen(), "prod@prod:1");
  words_.environment_context = "test";
  EXPECT_EQ(chosen(), "@test:1");
  words_.environment_login = login_of("env");
  EXPECT_EQ(chosen(), "env@env:1");
  words_.environment_endpoints = "e:1";
  EXPECT_EQ(chosen(), "env@e:1");
  words_.context = "prod";
  EXPECT_EQ(chosen(), "prod@prod:1");
  words_.login_file = file("login", login_of("file") + "\n");
  EXPECT_EQ(chosen(), "file@file:1");
  words_.endpoints = {"flag:1"};
  EXPECT_EQ(chosen(), "file@flag:1");
  words_.login_file.reset();
  EXPECT_EQ(chosen(), "prod@flag:1");
  words_.token_file = file("token", "secret\n");
  EXPECT_EQ(chosen(), "secret@flag:1");
}

// The key in the environment variable may belong to another cluster.
TEST_F(Access, ExplicitContextIgnoresEnvironmentCredentials) {
  words_.environment_login = login_of("env");
  words_.context = "test";
  EXPECT_EQ(chosen(), "@test:1");
}

TEST_F(Access, DefaultsToLocalhost) {
  const auto access = choose_access({}, directory_.path() + "/missing");
  ASSERT_TRUE(access);
  EXPECT_THAT(access->endpoints, ElementsAre("127.0.0.1:7400"));
  EXPECT_FALSE(access->identifies());
  EXPECT_THAT(access->warning, IsEmpty());
}

TEST_F(Access, ClientConnectionStringOmitsEndpoints) {
  words_.endpoints = {"flag:1"};
  const auto access = choose_access(words_, config_);
  ASSERT_TRUE(access);
  const ClientOptions options = access->client();
  EXPECT_THAT(options.endpoints, ElementsAre("flag:1"));
  EXPECT_THAT(options.login, HasSubstr("lignum://prod:lgn_"));
  EXPECT_THAT(options.login, Not(HasSubstr("prod:1")));
}

TEST_F(Access, ValidatesOnlySelectedSources) {
  words_.environment_endpoints = "nowhere";
  words_.environment_login = "lignum://ada:secret@a:1/x";
  EXPECT_THAT(chosen(), HasSubstr("LOGCTL_ENDPOINTS: invalid endpoint 'nowhere'"));
  words_.endpoints = {"flag:1"};
  EXPECT_THAT(chosen(), HasSubstr("LOGCTL_LOGIN: invalid connection string: the key"));
  EXPECT_THAT(chosen(), Not(HasSubstr("secret")));
  words_.context = "prod";
  EXPECT_EQ(chosen(), "prod@flag:1");
  words_.context = "nope";
  EXPECT_THAT(chosen(), HasSubstr("there is no context 'nope'"));
}

TEST_F(Access, ErrorNamesInvalidFile) {
  words_.token_file = directory_.path() + "/none";
  EXPECT_EQ(chosen(), "--token-file: there is no file '" + directory_.path() + "/none'");
  words_.token_file = file("token", "\n");
  EXPECT_THAT(chosen(), HasSubstr("--token-file: "));
  words_.login_file = file("login", "\n");
  EXPECT_THAT(chosen(), HasSubstr("either --token-file or --login-file"));
  words_.token_file.reset();
  EXPECT_THAT(chosen(), HasSubstr("--login-file: invalid connection string: it is empty"));
}

// A service that specifies its endpoints may have no home directory.
TEST_F(Access, ToleratesInvalidConfigIfEndpointsAreGiven) {
  config_ = file("damaged.toml", "x = 1");
  EXPECT_THAT(chosen(), HasSubstr("damaged.toml"));
  words_.endpoints = {"flag:1"};
  EXPECT_EQ(chosen(), "@flag:1");
  // The reason is reported if the cluster requires authentication.
  EXPECT_THAT(choose_access(words_, config_)->source, HasSubstr("damaged.toml"));
}

TEST_F(Access, WarnsAboutKeysReadableByOthers) {
  EXPECT_THAT(choose_access(words_, config_)->warning, IsEmpty());
  ASSERT_EQ(::chmod(config_.c_str(), 0644), 0);
  EXPECT_THAT(choose_access(words_, config_)->warning, HasSubstr("chmod 600 " + config_));
  // This context uses no key from the file.
  words_.context = "test";
  EXPECT_THAT(choose_access(words_, config_)->warning, IsEmpty());
}

TEST(SsoAddress, RejectsPlainHttpToAnotherHost) {
  const auto url = parse_sso_address("http://10.0.0.1");
  ASSERT_FALSE(url);
  EXPECT_THAT(url.error().message(), HasSubstr("needs https://"));
}

}  // namespace
}  // namespace lignum::cli::cluster_access_test
