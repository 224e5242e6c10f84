// Tests which HTTP requests the Authenticator admits, and the readiness report.

#include "server/http/authenticator.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <chrono>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/fitness_report.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/node_resources.h"
#include "server/group/router.h"
#include "server/http/exchange.h"
#include "server/http/readiness.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/replica/node_fitness.h"
#include "server/service/dispatch.h"

namespace lignum::server::http::authenticator_test {
namespace {

using ::testing::HasSubstr;

// Base64 of ada:secret, eve:secret and ada:other.
constexpr std::string_view kAda = "Basic YWRhOnNlY3JldA==";
constexpr std::string_view kEve = "Basic ZXZlOnNlY3JldA==";
constexpr std::string_view kOldKey = "basic YWRhOm90aGVy";

class AuthenticatorTest : public ::testing::Test {
 protected:
  AuthenticatorTest() { metadata.note_users_known(MonotonicTime()); }
  void add_ada() {
    User ada{.name = "ada",
             .rules = {{.permission = Permission::kWrite, .names = "*"},
                       {.permission = Permission::kRead, .names = "*"}}};
    ada.keys.push_back({.number = 1, .hash = net::hash_key("secret")});
    metadata.set_tables(std::make_shared<const AccessTable>(AccessTable{{"ada", ada}}), {}, {});
  }
  Result<void> admit(const Route& route, std::string_view authorization,
                     std::string_view header = {}, std::string_view value = "1") {
    Request request{.method = std::string(route.method)};
    EXPECT_TRUE(set_target(request, route.path));
    if (!authorization.empty()) request.headers.emplace_back("authorization", authorization);
    if (!header.empty()) request.headers.emplace_back(header, value);
    Exchange exchange(-1, std::move(request), {.caller = {.local = true}}, stopping);
    const Result<void> admitted =
        authenticator.admit(exchange, required_permission(exchange.request()));
    user = authenticator.user_of(exchange.caller());
    return admitted;
  }

  MetadataCache metadata;
  const Router router{metadata};
  const NodeResources resources{};
  ServiceContext node{.router = router, .resources = resources, .info = {}, .address_of = {}};
  const Authenticator authenticator{node};
  const std::atomic<bool> stopping = false;
  // The user of the last request.
  std::string user;
};

TEST_F(AuthenticatorTest, WithUsersOnlyPageProbesAndSsoNeedNoLogin) {
  add_ada();
  int open = 0;
  for (const Route& route : routes()) {
    SCOPED_TRACE(route.path);
    EXPECT_TRUE(admit(route, kAda));
    EXPECT_EQ(user, "ada");
    EXPECT_TRUE(admit(route, "Bearer secret"));
    EXPECT_EQ(user, "ada");
    if (route.path.starts_with("/v1/sso")) {
      EXPECT_TRUE(admit(route, "", "content-length", "16384"));
      EXPECT_FALSE(admit(route, "", "content-length", "16385"));
      continue;
    }
    if (admit(route, "")) {
      EXPECT_TRUE(route.path == "/" || route.path == "/ui/*/*" || route.path == "/livez" ||
                  route.path == "/readyz" || route.path == "/trafficz" ||
                  route.path == "/v1/openapi.yaml");
      ++open;
      // An unauthenticated client cannot consume memory by sending a body to an open route.
      const auto body = admit(route, "", "content-length");
      ASSERT_FALSE(body);
      EXPECT_EQ(status_of(body.error()), 401U);
      continue;
    }
    constexpr std::array<std::string_view, 8> kWrong = {
        "", kEve, kOldKey, "Bearer other", "Bearer", "Basic ???", "Basic YWRh", "Digest ada"};
    for (const std::string_view wrong : kWrong) {
      const auto refused = admit(route, wrong);
      ASSERT_FALSE(refused) << wrong;
      EXPECT_EQ(status_of(refused.error()), 401U);
      EXPECT_EQ(user, "__anonymous");
    }
  }
  EXPECT_EQ(open, 6);
  EXPECT_THAT(reply_to(admit(routes()[1], "").error()).headers.front().first, "WWW-Authenticate");
}

TEST_F(AuthenticatorTest, WithoutUsersRejectsProxiedRequests) {
  const Route& append = routes()[1];
  EXPECT_TRUE(admit(append, ""));
  for (const std::string_view header : {"via", "forwarded", "x-forwarded-for"}) {
    const auto refused = admit(append, "", header);
    ASSERT_FALSE(refused) << header;
    EXPECT_THAT(refused.error().message(), HasSubstr("Add a user first"));
  }
  // A local browser that goes through Grafana is admitted.
  EXPECT_TRUE(admit(append, "", "x-forwarded-for", "127.0.0.1, ::1"));
  EXPECT_FALSE(admit(append, "", "x-forwarded-for", "127.0.0.1, 10.0.0.7"));
  add_ada();
  EXPECT_TRUE(admit(append, kAda, "via"));
}

TEST_F(AuthenticatorTest, WithoutUsersReachableNodeRejectsUnlessInsecure) {
  node.access.reachable = true;
  EXPECT_FALSE(admit(routes()[1], ""));
  node.access.insecure = true;
  EXPECT_TRUE(admit(routes()[1], "", "via"));
}

class Probes : public ::testing::Test {
 protected:
  using Detail = Readiness::Detail;
  using Statuses = std::vector<unsigned>;

  Probes() {
    routing.set_meta_leader("node:7400");
    stat.add_groups();
    readiness.update(routing, stat, asked);
  }
  // Those of /readyz, /trafficz, /trafficz?caught_up and /trafficz?drain_404.
  [[nodiscard]] Statuses statuses() const {
    return {readiness.report(Detail::kNone, asked).status,
            readiness.report_traffic({}, asked).status,
            readiness.report_traffic({.caught_up = true}, asked).status,
            readiness.report_traffic({.drain_404 = true}, asked).status};
  }

  Readiness::Clock::time_point asked = Readiness::Clock::now();
  wire::RoutingReply routing;
  wire::StatReply stat;
  NodeFitness fitness;
  std::string pending;
  bool serves_users = true;
  Readiness readiness{{.fitness = fitness,
                       .pending_catch_up = [this] { return pending; },
                       .serves_users = [this] { return serves_users; }}};
};

TEST_F(Probes, TroubleOfTheWholeClusterFailsOnlyReadiness) {
  EXPECT_EQ(statuses(), (Statuses{200, 200, 200, 200}));
  serves_users = false;
  EXPECT_EQ(statuses(), (Statuses{503, 200, 200, 200}));
  serves_users = true;
  readiness.update({}, stat, asked);
  EXPECT_EQ(statuses(), (Statuses{503, 200, 200, 200}));
}

TEST_F(Probes, StartingNodeAttractsTrafficOnceConfirmed) {
  pending = "group 1 has applied 1 of 2 entries";
  fitness.publish({.started = false});
  EXPECT_EQ(statuses(), (Statuses{503, 503, 503, 503}));
  fitness.publish({});
  EXPECT_EQ(statuses(), (Statuses{503, 200, 503, 200}));
}

TEST_F(Probes, FullDiskRepelsTrafficOnlyIfMostNodesAreFitter) {
  const NodeVerdict full{.reasons = {{.cause = net::Unfit::kDiskFull, .rank = kRankFailing}}};
  stat.mutable_groups(0)->set_error("no space");
  readiness.update(routing, stat, asked);
  fitness.publish({.own = full, .peers = {{NodeId(2), full}, {NodeId(3), {}}}});
  EXPECT_EQ(statuses(), (Statuses{503, 200, 200, 200}));
  fitness.publish({.own = full, .peers = {{NodeId(2), {}}, {NodeId(3), {}}}});
  EXPECT_EQ(statuses(), (Statuses{503, 503, 503, 404}));
  EXPECT_EQ(readiness.report_traffic({}, asked).body, "not ready\n");
  EXPECT_TRUE(readiness.report_traffic({.detail = Detail::kFailures}, asked).body.contains("disk"));
}

TEST_F(Probes, StoppingNodeDrainsButIsolatedNodeIsDown) {
  fitness.publish({.own = {.reasons = {{.cause = net::Unfit::kCutOff}}}});
  EXPECT_EQ(statuses(), (Statuses{503, 503, 503, 503}));
  fitness.set_stopping();
  fitness.publish({.own = {.reasons = {{.cause = net::Unfit::kStopping}}}});
  EXPECT_EQ(statuses(), (Statuses{503, 503, 503, 404}));
}

TEST_F(Probes, FailWhenTheStateIsTenSecondsOld) {
  EXPECT_EQ(readiness.report_traffic({}, asked + std::chrono::seconds(10)).status, 503U);
  EXPECT_EQ(readiness.report(Detail::kAll, asked + std::chrono::seconds(9)).body,
            "group 0: ok\nready\n");
  EXPECT_EQ(readiness.report(Detail::kNone, asked + std::chrono::seconds(10)).status, 503U);
  readiness.update({}, stat, asked);
  EXPECT_EQ(readiness.report(Detail::kFailures, asked).body, "group 0: has no leader\nnot ready\n");
  EXPECT_EQ(readiness.report(Detail::kNone, asked).body, "not ready\n");
}

}  // namespace
}  // namespace lignum::server::http::authenticator_test
