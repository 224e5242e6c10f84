// Tests authentication and authorization of HTTP requests against a running node.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <fstream>
#include <iterator>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/app/app.h"
#include "server/http/handler_context.h"
#include "server/http/routes.h"
#include "tests/server/http/http_client.h"
#include "tests/server/http/http_service_fixture.h"

namespace lignum::server::http::access_test {
namespace {

using ::testing::AllOf;
using ::testing::AnyOf;
using ::testing::HasSubstr;
using ::testing::Not;

constexpr std::string_view kSecret = "the code is 4711";
constexpr std::string_view kSelector = "query=%7Bstream%3D~%22.%2B%22%7D";

std::string bearer(std::string_view key) {
  return fmt::format("Authorization: Bearer {}\r\n", key);
}

class HttpAccessTest : public HttpServiceTest {
 protected:
  HttpAccessTest() {
    std::ifstream file(directory.path() + "/data/token");
    const std::string token((std::istreambuf_iterator<char>(file)), {});
    auto connected =
        Client::connect({.endpoints = {fmt::format("127.0.0.1:{}", app->port())}, .token = token});
    EXPECT_TRUE(connected) << connected.error().message();
    admin = std::move(*connected);
  }
  // Creates a user and returns its Authorization header.
  std::string add(const std::string& name, std::vector<AccessRule> rules) {
    const auto made = admin->add_user({.name = name, .rules = std::move(rules)});
    EXPECT_TRUE(made) << made.error().message();
    return made ? bearer(made->key) : "";
  }

  std::unique_ptr<Client> admin;
};

TEST_F(HttpAccessTest, MetricsShowLagOnlyForPermittedConsumerGroups) {
  const std::string ada = add("ada", {{.permission = "admin"}});
  const std::string shop = add("shop", {{.permission = "group", .names = "shop-*"}});
  EXPECT_THAT(call("GET", "/metrics", {}, ada).body, Not(HasSubstr("\nlignum_consumer")));
  ASSERT_TRUE(admin->create_stream("app", {.shards = 1}));
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(admin->append_wait("app", Record()));
  const TailStart last_two{.kind = TailStart::Kind::kLast, .count = 2};
  for (const char* name : {"shop-1", "odd\xff", "odd\\xff", "gone"}) {
    const auto moved = admin->seek_consumers({.name = name, .stream = "app"}, last_two);
    ASSERT_TRUE(moved) << moved.error().message();
    EXPECT_EQ(moved->at(0).offset, Offset(3));
  }
  ASSERT_TRUE(admin->forget_consumers("gone"));
  EXPECT_EQ(admin->list_consumers("gone").error().code(), Errc::kNotFound);
  const ConsumerGroup::Shard shard =
      admin->list_consumers("shop-1").value().groups.at(0).shards.at(0);
  EXPECT_EQ(shard.lag_records, 2U);
  EXPECT_GT(shard.lag, Duration::zero());

  const std::string all = call("GET", "/metrics", {}, ada).body;
  EXPECT_EQ(count(all, "\nlignum_consumer_lag_seconds{"), 3U);
  EXPECT_THAT(all, HasSubstr(R"(lignum_consumer_members{consumer_group="odd\\xff"} 0)"));
  EXPECT_THAT(all, HasSubstr(R"(lignum_consumer_members{consumer_group="odd\\x5cxff"} 0)"));
  EXPECT_THAT(call("GET", "/metrics", {}, shop).body,
              AllOf(HasSubstr(R"(_lag_records{consumer_group="shop-1",stream=""} 2)"),
                    HasSubstr("\nlignum_consumer_lag_known 1"), Not(HasSubstr("\"odd"))));
}

// Returns the URL of a route, with `stream` in place of "*" and any required parameters.
std::string address_of(const Route& route, std::string_view stream) {
  if (route.path.starts_with("/ui/")) return "/ui/app/main.js";
  std::string path(route.path);
  if (path == "/es/**") return route.method == "GET" ? "/es/" : fmt::format("/es/{}/_doc", stream);
  if (const std::size_t star = path.find('*'); star != std::string::npos) {
    path.replace(star, 1, path.starts_with("/loki") ? "stream" : stream);
  }
  const bool selects = path.starts_with("/loki") && route.permission != Permission::kWrite;
  return selects ? path + "?" + std::string(kSelector) : path;
}

std::string_view body_of(const Route& route) {
  if (route.path.ends_with("push")) {
    return R"({"streams":[{"stream":{"app":"app"},"values":[["1796119200000000000","x"]]}]})";
  }
  if (route.path == "/es/**") return route.method == "GET" ? "" : R"({"message":"x"})";
  if (route.path.ends_with("/v1/logs")) {
    return R"({"resourceLogs":[{"resource":{"attributes":[{"key":"service.name",
      "value":{"stringValue":"app"}}]},
      "scopeLogs":[{"logRecords":[{"body":{"stringValue":"x"}}]}]}]})";
  }
  return route.path.starts_with("/v1/streams") && route.method == "POST" ? "x\n" : "";
}

TEST_F(HttpAccessTest, NoRouteExposesOrChangesUnauthorizedStreams) {
  ASSERT_EQ(call("POST", kRecords, std::string(kSecret) + "\n").status, 200);
  const std::string owner = add("ada", {{.permission = "admin"}});
  const std::string outsider = add("eve", {{.permission = "manage", .names = "web*"},
                                           {.permission = "read", .names = "web*"},
                                           {.permission = "write", .names = "web*"}});
  ASSERT_EQ(call("POST", "/v1/streams/web/records", "hello\n", outsider).status, 200);
  for (const Route& route : routes()) {
    // This route requires a WebSocket upgrade.
    if (route.path.ends_with("/tail")) continue;
    // These need a provider; see tests/e2e/security/sso_test.py.
    if (route.path.starts_with("/v1/sso/")) continue;
    const std::string address = address_of(route, "app");
    SCOPED_TRACE(fmt::format("{} {}", route.method, address));
    const bool is_json =
        route.path.ends_with("/v1/logs") || route.path.ends_with("push") || route.method == "PATCH";
    const std::string head = is_json ? std::string(kJson) : "";
    const HttpReply nobody = call(route.method, address, body_of(route), head);
    EXPECT_EQ(nobody.status, route.permission == Permission::kNothing ? 200 : 401) << nobody.body;
    const HttpReply foreign = call(route.method, address, body_of(route), head + outsider);
    EXPECT_THAT(foreign.body, AllOf(Not(HasSubstr(kSecret)), Not(HasSubstr("\"app\""))));
    if (route.path.starts_with("/v1/streams/") || !body_of(route).empty()) {
      EXPECT_THAT(foreign.status, AnyOf(403, 404)) << foreign.body;
    }
    EXPECT_THAT(foreign.body, Not(HasSubstr("Internal"))) << foreign.status;
  }
  // The stream still holds only the original record.
  EXPECT_EQ(call("GET", "/v1/streams/app/counts", "", owner).body, "{\"records\":1}\n");
  EXPECT_THAT(call("GET", kRecords, "", owner).body, HasSubstr(kSecret));
  // The error does not reveal whether the stream exists.
  const auto refusal = [&](const std::string& name) {
    return call("GET", "/v1/streams/" + name + "/records", "", outsider);
  };
  EXPECT_EQ(refusal("app").status, 403);
  EXPECT_EQ(refusal("nix").status, 403);
  EXPECT_EQ(call("GET", "/v1/streams/app/hint?query=a%3Db", "", outsider).status, 403);
  EXPECT_EQ(call("GET", "/v1/streams/nix/hint?query=a%3Db", "", outsider).status, 403);
  EXPECT_EQ(call("GET", "/v1/streams/web2/hint?query=a%3Db", "", outsider).status, 404);
  // A pattern matches only the streams that the user may see.
  EXPECT_THAT(call("GET", "/v1/streams/*/records", "", outsider).body,
              AllOf(HasSubstr("hello"), Not(HasSubstr(kSecret))));
}

TEST_F(HttpAccessTest, ReadAndWritePermissionsAreIndependent) {
  const std::string owner = add("ada", {{.permission = "admin"}});
  const std::string reader = add("reader", {{.permission = "read", .names = "app"}});
  const std::string writer = add("writer", {{.permission = "write", .names = "app"}});
  EXPECT_EQ(call("POST", kRecords, "a\n", reader).status, 403);
  EXPECT_EQ(call("POST", kRecords, "a\n", writer).status, 200);
  // The node has now cached the stream, and the cache is shared by all users.
  EXPECT_EQ(call("POST", kRecords, "b\n", reader).status, 403);
  const std::string once = fmt::format("{}?producer=77&sequence=0", kRecords);
  EXPECT_EQ(call("POST", once, "b\n", reader).status, 403);
  EXPECT_EQ(call("GET", kRecords, "", writer).status, 403);
  EXPECT_EQ(call("PUT", "/v1/streams/app", R"({"shard_count":2})", writer).status, 403);
  // A user that may read one stream and write another reads only the first through "*", but can
  // list both.
  const std::string both = add(
      "both", {{.permission = "write", .names = "app"}, {.permission = "read", .names = "web"}});
  EXPECT_EQ(call("POST", "/v1/streams/web/records", "hello\n", owner).status, 200);
  EXPECT_EQ(count(call("GET", "/v1/streams/*/records", "", both).body, "\n"), 1U);
  EXPECT_THAT(call("GET", "/v1/streams", "", both).body, HasSubstr("\"app\""));
  const HttpReply read = call("GET", kRecords, "", reader);
  EXPECT_EQ(read.status, 200);
  EXPECT_EQ(count(read.body, "\n"), 1U);
}

TEST_F(HttpAccessTest, RevokingPermissionOrKeyEndsTail) {
  ASSERT_EQ(call("POST", kRecords, "a\n").status, 200);
  const std::string owner = add("ada", {{.permission = "admin"}});
  const std::string reader = add("reader", {{.permission = "read", .names = "app"}});
  const std::string other = add("other", {{.permission = "read", .names = "app"}});
  const auto follow = [&](HttpClient& client, const std::string& login) {
    client.send(fmt::format("GET {}?last=1 HTTP/1.1\r\nHost: localhost\r\n{}{}\r\n", kRecords,
                            kEvents, login));
    EXPECT_FALSE(client.receive_until("data: {", 1).empty());
  };
  HttpClient first(app->http_port());
  follow(first, reader);
  HttpClient second(app->http_port());
  follow(second, other);
  ASSERT_TRUE(admin->set_user({.name = "reader", .rules = {}}));
  ASSERT_TRUE(admin->remove_key("other", 1));
  EXPECT_THAT(first.receive_until("event: error", 1), HasSubstr("may not read"));
  EXPECT_THAT(second.receive_until("event: error", 1), HasSubstr("authentication failed"));
  ASSERT_EQ(call("POST", kRecords, "b\n", owner).status, 200);
}

// The count tells an operator when all clients have switched to authenticated connections.
TEST_F(HttpAccessTest, CountsUnauthenticatedClients) {
  const auto counted = [this](std::uint32_t wanted) {
    for (int tries = 0; tries < 20'000; ++tries) {
      app->watch_directory();
      const auto stat = admin->stat();
      if (stat && stat->connections_without_login == wanted) return true;
    }
    return false;
  };
  EXPECT_EQ(call("GET", "/livez").status, 200);
  // Neither a probe nor the node's internal client counts.
  EXPECT_TRUE(counted(0));
  EXPECT_EQ(call("GET", "/v1/streams").status, 200);
  EXPECT_TRUE(counted(1));
  const std::string owner = add("ada", {{.permission = "admin"}});
  app->watch_directory();
  EXPECT_EQ(call("GET", "/v1/streams", "", owner).status, 200);
  EXPECT_TRUE(counted(1));
}

TEST_F(HttpAccessTest, BodyIsNotReadBeforeAuthentication) {
  const std::string owner = add("ada", {{.permission = "admin"}});
  HttpClient outsider(app->http_port());
  // The body is never sent.
  outsider.send(
      fmt::format("POST {} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 60000000\r\n"
                  "Expect: 100-continue\r\n\r\n",
                  kRecords));
  const HttpReply refused = outsider.receive();
  EXPECT_EQ(refused.status, 401);
  EXPECT_THAT(refused.head, HasSubstr("WWW-Authenticate: Basic"));
  EXPECT_EQ(call("POST", kRecords, "a\n", owner).status, 200);
}

TEST(RecentLines, LookupIsScopedToStream) {
  RecentLines lines;
  lines.add(7, {.stream = StreamId(1), .shard = ShardNumber(0), .offset = Offset(0)});
  EXPECT_TRUE(lines.find(StreamId(1), 7));
  EXPECT_FALSE(lines.find(StreamId(2), 7));
}

}  // namespace
}  // namespace lignum::server::http::access_test
