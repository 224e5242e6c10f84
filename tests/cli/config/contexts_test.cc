// Tests logctl's configuration file, endpoint parsing and cursor files.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/contexts.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli::contexts_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

const std::string kKey = "lgn_x4Zq-_0123456789abcdefghijklmnopqrstuvwxyzA";
const std::string kCluster = "ZeuH0123456789abcdefghijklmnopqrstuvwxyzABC";

// Users paste connection strings unmodified.
TEST(Contexts, EndpointsDefaultToThoseOfConnectionString) {
  const std::string login = "login = \"lignum://ada:" + kKey + "@a:1/" + kCluster + "\"\n";
  const auto contexts =
      parse_contexts("[contexts.a]\n" + login + "[contexts.b]\nendpoints = [\"b:1\"]\n" + login);
  ASSERT_TRUE(contexts) << contexts.error().message();
  EXPECT_THAT(contexts->by_name.at("a").endpoints, ElementsAre("a:1"));
  EXPECT_THAT(contexts->by_name.at("b").endpoints, ElementsAre("b:1"));
  EXPECT_EQ(contexts->by_name.at("a").login, contexts->by_name.at("b").login);
}

TEST(Contexts, RoundTripThroughText) {
  Contexts contexts;
  contexts.current = "prod";
  contexts.by_name["prod"].endpoints = {"10.0.0.1:7400", "[::1]:7400"};
  contexts.by_name["odd name\"x"].endpoints = {"localhost:1"};
  const ConnectionString login{
      .user = "ada", .key = kKey, .endpoints = {}, .cluster_keys = {kCluster}};
  contexts.by_name["secure"] = {.endpoints = {"s:1", "t:2"}, .login = login};
  const auto back = parse_contexts(print_contexts(contexts));
  ASSERT_TRUE(back) << back.error().message();
  EXPECT_EQ(back->current, "prod");
  EXPECT_THAT(back->by_name.at("prod").endpoints, ElementsAre("10.0.0.1:7400", "[::1]:7400"));
  EXPECT_TRUE(back->by_name.contains("odd name\"x"));
  EXPECT_THAT(back->by_name.at("secure").endpoints, ElementsAre("s:1", "t:2"));
  EXPECT_EQ(back->by_name.at("secure").login, login);
}

TEST(Contexts, RejectUnknownAndInvalidSettings) {
  for (const auto& [text, complaint] : std::vector<std::pair<std::string_view, std::string_view>>{
           {"current = ", "line 1"},
           {"curent = \"a\"", "unknown setting 'curent'"},
           {"[contexts.a]\nendpoint = [\"x:1\"]", "line 2"},
           {"[contexts.a]\nendpoints = \"x:1\"", "list"},
           {"[contexts.a]\nendpoints = [\"x\"]", "HOST:PORT"},
           {"[contexts.a]\nendpoints = [\"y:1\",\n\"x\"]", "line 3"},
           {"[contexts.a]\nendpoints = []", "no endpoints"},
           {"[contexts.a]\nlogin = \"ada\"", "line 2, column 9: invalid connection string"},
           {"[contexts.a]\nlogin = 3", "invalid connection string: it is empty"},
           {"contexts = 3", "unknown setting"}}) {
    const auto contexts = parse_contexts(text);
    ASSERT_FALSE(contexts) << text;
    EXPECT_EQ(contexts.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(contexts.error().message(), HasSubstr(std::string(complaint)));
  }
}

TEST(Endpoints, ParseHostAndPort) {
  EXPECT_THAT(*parse_endpoints("a:1,b:65535,"), ElementsAre("a:1", "b:65535"));
  EXPECT_THAT(*parse_endpoints("10.0.0.1:7400,[::1]:7400,web-1.example_x:1,[fe80::1%eth0]:2"),
              ElementsAre("10.0.0.1:7400", "[::1]:7400", "web-1.example_x:1", "[fe80::1%eth0]:2"));
}

TEST(Endpoints, ErrorNamesInvalidPart) {
  for (const auto& [text, complaint] : std::vector<std::pair<std::string_view, std::string_view>>{
           {"", "no endpoint"},
           {",", "no endpoint"},
           {"a", "invalid endpoint 'a': it has no port"},
           {"[::1]", "it has no port"},
           {"a:", "'' is not a port"},
           {":1", "it has no host"},
           {"[]:1", "it has no host"},
           {"foo:bar", "'bar' is not a port"},
           {"a:123456", "'123456' is not a port"},
           {"a:-1", "'-1' is not a port"},
           {"a:0", "'0' is not a port"},
           {"a:1x", "'1x' is not a port"},
           {"a:7400/path", "'7400/path' is not a port"},
           {"::1:7400", "brackets"},
           {"http://a:1", "omit the 'http://'"},
           {"a b:1", "' ' is not allowed"},
           {"a:1;b:2", "is not allowed in the host 'a:1;b'"},
           {"user@a:1", "'@' is not allowed"},
           {"b:1,a", "invalid endpoint 'a'"}}) {
    const auto endpoints = parse_endpoints(text);
    ASSERT_FALSE(endpoints) << text;
    EXPECT_EQ(endpoints.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(endpoints.error().message(), HasSubstr(std::string(complaint)));
    EXPECT_THAT(endpoints.error().message(), HasSubstr("HOST:PORT"));
  }
}

TEST(ConfigPath, FollowsXdg) {
  EXPECT_EQ(config_path({.logctl_config = "/c", .xdg_config_home = "/x", .home = "/h"}), "/c");
  EXPECT_EQ(config_path({.logctl_config = {}, .xdg_config_home = "/x", .home = "/h"}),
            "/x/logctl/config.toml");
  EXPECT_EQ(config_path({.logctl_config = {}, .xdg_config_home = "", .home = "/h"}),
            "/h/.config/logctl/config.toml");
  EXPECT_EQ(config_path({}), std::nullopt);
}

class Files : public testing::Test {
 protected:
  const TemporaryDirectory directory_;
};

TEST_F(Files, AreReplacedAtomically) {
  const std::string path = directory_.path() + "/f";
  EXPECT_EQ(*read_text_file(path), std::nullopt);
  ASSERT_TRUE(replace_text_file(path, "one\n"));
  ASSERT_TRUE(replace_text_file(path, "two\n"));
  EXPECT_EQ(*read_text_file(path), "two\n");
  EXPECT_FALSE(std::filesystem::exists(path + ".tmp"));
  const auto nowhere = replace_text_file(directory_.path() + "/no/f", "x");
  ASSERT_FALSE(nowhere);
  EXPECT_EQ(nowhere.error().code(), Errc::kIo);
}

TEST_F(Files, CursorRoundTrips) {
  const std::string path = directory_.path() + "/cursor";
  EXPECT_EQ(*load_cursor(path), std::nullopt);
  ASSERT_TRUE(store_cursor(path, "v2:7:0=12"));
  EXPECT_EQ(*load_cursor(path), "v2:7:0=12");
}

// All cases have the same exit code, and every message explains how to recover.
TEST_F(Files, CorruptCursorErrorNamesFileAndPosition) {
  const std::string path = directory_.path() + "/cursor";
  for (const auto& [text, complaint] : std::vector<std::pair<std::string, std::string_view>>{
           {"", "it is empty"},
           {"\n", "byte 0"},
           {"v2:7:0=12", "ends at byte 9"},
           {"v2:7:0=12\nv2:7:0=13\n", "more than one line"},
           {"nonsense\n", "byte 0: 'nonsense'"},
           {"v3:7:0=12\n", "'v3:', which is not supported; it may come from a newer version"},
           {"v2:7:0=12,1=x\n", "byte 10: '1=x'"},
           {"v2:7:0=12,\n", "byte 9: ','"},
           {"v2:7:0=12;9\n", "byte 10: '9'"},
           {"v2:7:0=12\r\n", "byte 5: '0=12\r'"},
           {"v2:7:0=1,0=2\n", "byte 9: '0=2'"},
           {"v2:\n", "names no stream"},
           {std::string(100, '\0') + "\n", "byte 0"},
           {std::string((64 << 20) + 1, 'x'), "larger than 64 MiB"}}) {
    ASSERT_TRUE(replace_text_file(path, text));
    const auto cursor = load_cursor(path);
    ASSERT_FALSE(cursor) << text.substr(0, 80);
    EXPECT_EQ(exit_code(cursor.error().code()), ExitCode::kLocal);
    EXPECT_THAT(cursor.error().message(), HasSubstr("cursor file '" + path + "' is corrupt: "));
    EXPECT_THAT(cursor.error().message(), HasSubstr(std::string(complaint)));
    EXPECT_THAT(cursor.error().message(), HasSubstr("remove it to start without a cursor"));
  }
}

TEST_F(Files, CursorWritabilityCheckLeavesNoFiles) {
  const std::string path = directory_.path() + "/cursor";
  ASSERT_TRUE(check_cursor_writable(path));
  EXPECT_TRUE(std::filesystem::is_empty(directory_.path()));
  ASSERT_TRUE(store_cursor(path, "v2:7:0=12"));
  ASSERT_TRUE(check_cursor_writable(path));
  EXPECT_EQ(*load_cursor(path), "v2:7:0=12");
  EXPECT_FALSE(std::filesystem::exists(path + ".tmp"));
  for (const std::string& wrong :
       {directory_.path() + "/no/cursor", directory_.path(), std::string("/dev/null")}) {
    const auto checked = check_cursor_writable(wrong);
    ASSERT_FALSE(checked) << wrong;
    EXPECT_EQ(exit_code(checked.error().code()), ExitCode::kLocal);
    EXPECT_THAT(checked.error().message(), HasSubstr("'" + wrong + "'"));
  }
  EXPECT_TRUE(std::filesystem::is_character_file("/dev/null"));
  EXPECT_FALSE(replace_text_file("/dev/null", "x"));
}

// A crash has left a temporary file that other users can read.
TEST_F(Files, ConfigWithKeysIsReadableOnlyByOwner) {
  const std::string path = directory_.path() + "/config.toml";
  ASSERT_TRUE(replace_text_file(path + ".tmp", "half"));
  ASSERT_TRUE(is_readable_by_others(path + ".tmp"));
  Contexts contexts;
  contexts.by_name["a"] = {
      .endpoints = {"a:1"},
      .login = ConnectionString{
          .user = "ada", .key = kKey, .endpoints = {}, .cluster_keys = {kCluster}}};
  ASSERT_TRUE(store_contexts(path, contexts));
  EXPECT_FALSE(is_readable_by_others(path));
  EXPECT_EQ(load_contexts(path)->by_name.at("a").login->user, "ada");

  // A relative path may have no directory.
  const std::filesystem::path before = std::filesystem::current_path();
  std::filesystem::current_path(std::filesystem::path(path).parent_path());
  EXPECT_TRUE(store_contexts("relative.toml", contexts));
  std::filesystem::current_path(before);
}

}  // namespace
}  // namespace lignum::cli::contexts_test
