// Tests the parsing and formatting of connection strings.

#include "net/client/connection_string.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"

namespace lignum::connection_string_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

const std::string kSecret = "x4Zq-_0123456789abcdefghijklmnopqrstuvwxyzA";
const std::string kKey = "lgn_" + kSecret;
const std::string kCluster = "ZeuH0123456789abcdefghijklmnopqrstuvwxyzABC";
const std::string kOther = "Other123456789abcdefghijklmnopqrstuvwxyzABC";

// Replaces KEY and CLUSTER in `text` with a user key and a cluster public key.
std::string fill(std::string text) {
  for (const auto& [word, value] : {std::pair("KEY", kKey), std::pair("CLUSTER", kCluster)}) {
    const std::string_view name = word;
    for (auto at = text.find(name); at != std::string::npos; at = text.find(name, at)) {
      text.replace(at, name.size(), value);
      at += value.size();
    }
  }
  return text;
}

TEST(ConnectionString, ParsesAllParts) {
  const auto line =
      parse_connection_string(fill("lignum://ada:KEY@10.0.0.1:7400,[::1]:7401/CLUSTER,") + kOther);
  ASSERT_TRUE(line) << line.error().message();
  EXPECT_EQ(line->user, "ada");
  EXPECT_EQ(line->key, kKey);
  EXPECT_THAT(line->endpoints, ElementsAre("10.0.0.1:7400", "[::1]:7401"));
  EXPECT_THAT(line->cluster_keys, ElementsAre(kCluster, kOther));
}

TEST(ConnectionString, AddressesAreOptional) {
  const std::string text = fill("lignum://ada@example.org:KEY@/CLUSTER");
  const auto line = parse_connection_string("\n " + text + "\r\n");
  ASSERT_TRUE(line) << line.error().message();
  EXPECT_EQ(line->user, "ada@example.org");
  EXPECT_THAT(line->endpoints, IsEmpty());
  EXPECT_EQ(format_connection_string(*line), text);
}

TEST(ConnectionString, ErrorNamesInvalidPartWithoutLeakingKey) {
  for (const auto& [form, complaint] : std::vector<std::pair<std::string, std::string>>{
           {"", "it is empty"},
           {" \n", "it is empty"},
           {"KEY", "begin with lignum://"},
           {"\"lignum://ada:KEY@a:1/CLUSTER\"", "begin with lignum://"},
           {"https://ada:KEY@a:1/CLUSTER", "begin with lignum://"},
           {"lignum://ada:KEY", "no user or no key"},
           {"lignum://KEY@a:1/CLUSTER", "no user or no key"},
           {"lignum://:KEY@a:1/CLUSTER", "no user"},
           {"lignum://ada:secret@a:1/CLUSTER", "the key must begin with lgn_"},
           {"lignum://ada:lgn_x4Zq-_0123456789@a:1/CLUSTER", "the key is incomplete"},
           {"lignum://ada:KEY%@a:1/CLUSTER", "the key contains invalid characters"},
           {"lignum://ada:KEY@10.0.0.1/CLUSTER", "invalid endpoint '10.0.0.1': it has no port"},
           {"lignum://ada:KEY@a:1,KEY:2/CLUSTER", "the address list contains a key"},
           {"lignum://ada:KEY@a:1", "the cluster's public key is missing"},
           {"lignum://ada:KEY@a:1/", "the cluster's public key (the last part) is incomplete"},
           {"lignum://ada:KEY@a:1/CLUSTER,", "incomplete"},
           {"lignum://ada:KEY@a:1/ZeuH", "incomplete"},
           {"lignum://ada:KEY@a:1/CLUSTER/", "contains invalid characters"},
           {"lignum://ada:KEY@a:1/CLUSTERlignum://ada:KEY@a:1/CLUSTER",
            "contains invalid characters"},
           {"lignum://ada:KEY@a:1\n/CLUSTER", "copy it as one line"}}) {
    const auto line = parse_connection_string(fill(form));
    ASSERT_FALSE(line) << form;
    EXPECT_EQ(line.error().code(), Errc::kInvalidArgument);
    EXPECT_THAT(line.error().message(), HasSubstr(complaint)) << form;
    EXPECT_THAT(line.error().message(), Not(HasSubstr(kSecret.substr(0, 10)))) << form;
  }
}

}  // namespace
}  // namespace lignum::connection_string_test
