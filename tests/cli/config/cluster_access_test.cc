#include "cli/config/cluster_access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <filesystem>
#include <string>
#include <string_view>
#include <system_error>

#include "cli/config/text_file.h"
#include "net/client/client.h"

namespace lignum::cli {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

// A login of `user` at an address of the same name.
std::string login_of(const std::string& user) {
  return "lignum://" + user + ":lgn_x4Zq-_0123456789abcdefghijklmnopqrstuvwxyzA@" + user +
         ":1/ZeuH0123456789abcdefghijklmnopqrstuvwxyzABC";
}

class Access : public testing::Test {
 protected:
  Access() {
    std::string pattern = testing::TempDir() + "lignum-access-XXXXXX";
    directory_ = ::mkdtemp(pattern.data());
    config_ =
        file("config.toml", "current = \"prod\"\n[contexts.prod]\nlogin = \"" + login_of("prod") +
                                "\"\n[contexts.test]\nendpoints = [\"test:1\"]\n");
  }
  ~Access() override {
    std::error_code ignored;
    std::filesystem::remove_all(directory_, ignored);
  }
  std::string file(const std::string& name, std::string_view text) {
    const std::string path = directory_ + "/" + name;
    EXPECT_TRUE(replace_text_file(path, text, FileReaders::kOwner));
    return path;
  }
  // "USER@ADDRESS", or the message of the error.
  std::string chosen() {
    const auto access = choose_access(words_, config_);
    if (!access) return access.error().message();
    EXPECT_EQ(access->endpoints.size(), 1U);
    const std::string who = access->login ? access->login->user : access->token;
    return who + "@" + access->endpoints.front();
  }

  AccessFlags words_;
  std::string config_;
  std::string directory_;
};

// Login and addresses come each from the strongest word that has one.
TEST_F(Access, ComesFromTheStrongestWord) {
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

// A key that the variable has may be of another cluster.
TEST_F(Access, OfANamedContextHasNoLoginFromElsewhere) {
  words_.environment_login = login_of("env");
  words_.context = "test";
  EXPECT_EQ(chosen(), "@test:1");
}

TEST_F(Access, IsOfThisMachineWithoutWords) {
  const auto access = choose_access({}, directory_ + "/missing");
  ASSERT_TRUE(access);
  EXPECT_THAT(access->endpoints, ElementsAre("127.0.0.1:7400"));
  EXPECT_FALSE(access->identifies());
  EXPECT_THAT(access->warning, IsEmpty());
}

TEST_F(Access, GivesClientsALoginWithoutAddresses) {
  words_.endpoints = {"flag:1"};
  const auto access = choose_access(words_, config_);
  ASSERT_TRUE(access);
  const ClientOptions options = access->client();
  EXPECT_THAT(options.endpoints, ElementsAre("flag:1"));
  EXPECT_THAT(options.login, HasSubstr("lignum://prod:lgn_"));
  EXPECT_THAT(options.login, Not(HasSubstr("prod:1")));
}

TEST_F(Access, IsJudgedWhereItCounts) {
  words_.environment_endpoints = "nowhere";
  words_.environment_login = "lignum://ada:secret@a:1/x";
  EXPECT_THAT(chosen(), HasSubstr("LOGCTL_ENDPOINTS: 'nowhere'"));
  words_.endpoints = {"flag:1"};
  EXPECT_THAT(chosen(), HasSubstr("LOGCTL_LOGIN: the login line is wrong: the key"));
  EXPECT_THAT(chosen(), Not(HasSubstr("secret")));
  words_.context = "prod";
  EXPECT_EQ(chosen(), "prod@flag:1");
  words_.context = "nope";
  EXPECT_THAT(chosen(), HasSubstr("there is no context 'nope'"));
}

TEST_F(Access, NamesTheFileThatIsWrong) {
  words_.token_file = directory_ + "/none";
  EXPECT_EQ(chosen(), "--token-file: there is no file '" + directory_ + "/none'");
  words_.token_file = file("token", "\n");
  EXPECT_THAT(chosen(), HasSubstr("--token-file: "));
  words_.login_file = file("login", "\n");
  EXPECT_THAT(chosen(), HasSubstr("either --token-file or --login-file"));
  words_.token_file.reset();
  EXPECT_THAT(chosen(), HasSubstr("--login-file: the login line is wrong: it is empty"));
}

// A service that names its nodes may have no home directory.
TEST_F(Access, NeedsNoConfigurationIfOtherWordsHaveTheAddresses) {
  config_ = file("damaged.toml", "x = 1");
  EXPECT_THAT(chosen(), HasSubstr("damaged.toml"));
  words_.endpoints = {"flag:1"};
  EXPECT_EQ(chosen(), "@flag:1");
  // The reason is told if the cluster wants a login.
  EXPECT_THAT(choose_access(words_, config_)->source, HasSubstr("damaged.toml"));
}

TEST_F(Access, WarnsOfKeysThatOthersCanRead) {
  EXPECT_THAT(choose_access(words_, config_)->warning, IsEmpty());
  ASSERT_EQ(::chmod(config_.c_str(), 0644), 0);
  EXPECT_THAT(choose_access(words_, config_)->warning, HasSubstr("chmod 600 " + config_));
  // No key is used from there.
  words_.context = "test";
  EXPECT_THAT(choose_access(words_, config_)->warning, IsEmpty());
}

}  // namespace
}  // namespace lignum::cli
