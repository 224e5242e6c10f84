// Tests authorization for every combination of request type, caller and stream.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/group/meta/meta_group.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/request_handlers.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/user_table.h"
#include "storage/log/log_space.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::authorization_test {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

using Body = wire::Request::BodyCase;

// The permission that a request type requires. Deliberately duplicates
// server/service/authorization.cc, so that changes there are noticed.
enum class RequiredPermission : std::uint8_t {
  kNothing,
  kLogin,
  kAny,
  kRead,
  kWrite,
  kManage,
  kAdmin,
  kToken
};

// Fills in the request for a stream.
using Fill = CopyableFunction<void(wire::Request&, const std::string& name, std::uint64_t id)>;

struct Kind {
  RequiredPermission asks;
  Fill fill;
  // The request names the stream by its id.
  bool by_id = false;
};

Kind kind(RequiredPermission asks, Fill fill, bool by_id = false) {
  return {.asks = asks, .fill = std::move(fill), .by_id = by_id};
}

// The kinds of requests that this build can decode, found by their field numbers.
std::set<Body> kinds_of_requests() {
  std::set<Body> kinds;
  constexpr std::uint32_t kFieldsMax = 2000;
  for (std::uint32_t field = 1; field < kFieldsMax; ++field) {
    // An empty message with this number.
    std::string bytes;
    for (std::uint32_t tag = field << 3U | 2U; tag != 0; tag >>= 7U) {
      bytes += static_cast<char>((tag & 0x7FU) | (tag > 0x7FU ? 0x80U : 0U));
    }
    bytes += '\0';
    wire::Request request;
    if (request.ParseFromString(bytes) && request.body_case() != Body::BODY_NOT_SET) {
      kinds.insert(request.body_case());
    }
  }
  return kinds;
}

void forget_billing(wire::Request& request, const std::string& /*name*/, std::uint64_t /*id*/) {
  request.mutable_consumers()->set_name("billing");
  request.mutable_consumers()->mutable_forget();
}

const std::map<Body, Kind>& kinds() {
  using enum RequiredPermission;
  static const std::map<Body, Kind> kKinds = {
      {Body::kHello, kind(kNothing, [](auto& r, auto&, auto) { r.mutable_hello(); })},
      {Body::kCancel, kind(kNothing, [](auto& r, auto&, auto) { r.mutable_cancel(); })},
      {Body::kPing, kind(kNothing, [](auto& r, auto&, auto) { r.mutable_ping(); })},
      {Body::kRouting, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_routing(); })},
      {Body::kCluster, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_cluster(); })},
      {Body::kStat, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_stat(); })},
      {Body::kInitProducer, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_init_producer(); })},
      // These requests omit streams that the caller may not access.
      {Body::kBulk, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_bulk(); })},
      {Body::kWatch, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_watch(); })},
      {Body::kDocuments, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_documents(); })},
      {Body::kListStreams, kind(kLogin, [](auto& r, auto&, auto) { r.mutable_list_streams(); })},
      {Body::kResolve,
       kind(kAny, [](auto& r, auto& name, auto) { r.mutable_resolve()->add_names(name); })},
      {Body::kDescribeStream,
       kind(kAny, [](auto& r, auto& name, auto) { r.mutable_describe_stream()->set_name(name); })},
      {Body::kOffsets,
       kind(
           kAny, [](auto& r, auto&, auto id) { r.mutable_offsets()->set_stream(id); }, true)},
      {Body::kRead,
       kind(
           kRead, [](auto& r, auto&, auto id) { r.mutable_read()->set_stream(id); }, true)},
      {Body::kAppend,
       kind(
           kWrite, [](auto& r, auto&, auto id) { r.mutable_append()->set_stream(id); }, true)},
      {Body::kCreateStream,
       kind(kWrite, [](auto& r, auto& name, auto) { r.mutable_create_stream()->set_name(name); })},
      {Body::kChangeStream,
       kind(kManage, [](auto& r, auto& name, auto) { r.mutable_change_stream()->set_name(name); })},
      {Body::kTrim,
       kind(
           kManage, [](auto& r, auto&, auto id) { r.mutable_trim()->set_stream(id); }, true)},
      {Body::kErase,
       kind(
           kManage, [](auto& r, auto&, auto id) { r.mutable_erase()->set_stream(id); }, true)},
      {Body::kDeleteStream,
       kind(kManage, [](auto& r, auto& name, auto) { r.mutable_delete_stream()->set_name(name); })},
      {Body::kUsers,
       kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_users()->set_remove("nobody"); })},
      {Body::kSetLogLevel, kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_set_log_level(); })},
      {Body::kRemoveNode,
       kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_remove_node()->set_node(99); })},
      {Body::kUndoStream,
       kind(kManage, [](auto& r, auto& name, auto) { r.mutable_undo_stream()->set_name(name); })},
      {Body::kCordonNode,
       kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_cordon_node()->set_node(99); })},
      {Body::kDrainNode,
       kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_drain_node()->set_node(99); })},
      {Body::kAddGroups, kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_add_groups(); })},
      {Body::kFinalize, kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_finalize(); })},
      // No test user has a permission on this consumer group.
      {Body::kConsumers, kind(kAdmin, forget_billing)},
      {Body::kShards,
       kind(kAdmin, [](auto& r, auto& name,
                       auto) { r.mutable_shards()->mutable_move()->set_stream(name); })},
      {Body::kAudit, kind(kToken, [](auto& r, auto&, auto) { r.mutable_audit()->set_events(""); })},
      {Body::kAlerts, kind(kAdmin,
                           [](auto& r, auto&, auto) {
                             r.mutable_alerts()->set_action(wire::AlertsRequest::ADD_RECEIVER);
                           })},
      {Body::kSection, kind(kToken, [](auto& r, auto&, auto) { r.mutable_section(); })},
      {Body::kJoin, kind(kToken, [](auto& r, auto&, auto) { r.mutable_join(); })},
      {Body::kReadGroup, kind(kAdmin, [](auto& r, auto&, auto) { r.mutable_read_group(); })},
  };
  return kKinds;
}

// A caller and its expected permissions.
struct TestCaller {
  std::string name;
  Caller caller;
  bool token = false;
  bool known = false;
  // On the stream "app".
  std::set<RequiredPermission> rights{};

  [[nodiscard]] bool may(RequiredPermission asks, const std::string& stream) const {
    if (token || asks == RequiredPermission::kNothing) return true;
    if (!known || asks == RequiredPermission::kToken) return false;
    if (rights.contains(RequiredPermission::kAdmin) || asks == RequiredPermission::kLogin)
      return true;
    if (asks == RequiredPermission::kAdmin || stream != "app") return false;
    return asks == RequiredPermission::kAny ? !rights.empty() : rights.contains(asks);
  }
};

Caller logged_in(const std::string& user, const std::string& key) {
  return {.address = "10.0.0.9:5",
          .encrypted = true,
          .login = std::make_shared<const net::Login>(
              net::Login{.user = user, .key = net::hash_key(key)})};
}

bool is_refused(const std::optional<ServiceReply>& answer) {
  const Errc code = code_of(answer);
  return code == Errc::kPermissionDenied || code == Errc::kUnauthenticated;
}

class Access : public testing::NodeTest {
 protected:
  Access() { cell.access.reachable = true; }

  void change(Payload command) {
    std::optional<std::expected<MetadataCache::UsersPtr, Refusal>> changed;
    node->host().router().on_meta([&](MetaGroup& meta) {
      meta.change_users(std::move(command), node->world.now.monotonic + kSecond,
                        [&](auto outcome) { changed = std::move(outcome); });
    });
    node->world.run();
    ASSERT_TRUE(changed && *changed);
  }
  void add_user(const std::string& name, std::vector<Rule> rules) {
    change(encode_add_user({.name = name, .rules = std::move(rules), .keys = {}},
                           net::hash_key("key of " + name)));
  }
  // Starts the node and creates the test users.
  void prepare() {
    start();
    add_user("ada", {{.permission = Permission::kAdmin, .names = {}}});
    add_user("reader", {{.permission = Permission::kRead, .names = "app"}});
    add_user("writer", {{.permission = Permission::kWrite, .names = "a*"}});
    add_user("manager", {{.permission = Permission::kManage, .names = "app"}});
    add_user("outsider", {{.permission = Permission::kRead, .names = "their-*"},
                          {.permission = Permission::kGroup, .names = "app"}});
  }
  static ExternalIdentity member_of(const std::string& team) {
    return {.provider = "corp",
            .subject = team,
            .display_name = team,
            .claims = {{.name = "groups", .value = team}}};
  }
  // For each test user, creates a role with the same rules, and a member with a session.
  void prepare_roles() {
    change(encode_add_provider({.name = "corp", .issuer = "https://id", .client_id = "lignum"}));
    const auto users = node->host().metadata().users();
    for (const auto& [name, user] : *users) {
      change(
          encode_add_role({.name = name + "-role",
                           .rules = user.rules,
                           .matches = {{.provider = "corp", .claim = "groups", .pattern = name}}}));
      const UserKey key{.hash = net::hash_key("session of " + name),
                        .expires = node->world.now.wall + kDay};
      change(encode_log_in(member_of(name), "https://id", &key));
    }
    change(encode_add_key("ada", net::hash_key("expired"), node->world.now.wall));
  }
  // Returns callers with a session or a JWT, and some whose credentials have expired.
  [[nodiscard]] std::vector<TestCaller> external_callers() const {
    using enum RequiredPermission;
    const auto with_jwt = [this](const std::string& team, Duration left) {
      return Caller{.login = std::make_shared<const net::Login>(
                        net::Login{.external_user = member_of(team).user_name("https://id"),
                                   .jwt_expires = node->world.now.wall + left})};
    };
    const Caller false_proxy{.login = std::make_shared<const net::Login>(net::Login{
                                 .key = net::hash_key("key of ada"),
                                 .external_user = member_of("reader").user_name("https://id")})};
    std::vector<TestCaller> callers = {
        {.name = "an expired key", .caller = logged_in("ada", "expired")},
        {.name = "an expired JWT", .caller = with_jwt("ada", -kMinute)},
        {.name = "a proxy without the permission", .caller = false_proxy},
        {.name = "a JWT", .caller = with_jwt("writer", kDay), .known = true, .rights = {kWrite}}};
    const std::map<std::string, std::set<RequiredPermission>> teams = {{"outsider", {}},
                                                                       {"reader", {kRead}},
                                                                       {"writer", {kWrite}},
                                                                       {"manager", {kManage}},
                                                                       {"ada", {kAdmin}}};
    for (const auto& [team, rights] : teams) {
      callers.push_back({.name = "a member of the role of " + team,
                         .caller = logged_in("", "session of " + team),
                         .known = true,
                         .rights = rights});
    }
    return callers;
  }
  void fill_disk(bool full) {
    for (const auto& [group, log] : logs) {
      log->free_space_now = full ? storage::SpaceStatus::kNoSpace : storage::SpaceStatus::kReady;
    }
  }
  void make_streams() {
    fill_disk(false);
    const auto table = node->host().router().table();
    for (const std::string& name : streams) {
      if (table->find(name) != nullptr) continue;
      if (name != "__consumer_offsets") {
        node->call_as({.has_token = true}, testing::create_request(name));
      } else {
        change(encode_create_stream(name, {.shards = 1}));
      }
    }
    fill_disk(disk_full);
  }
  [[nodiscard]] std::uint64_t id_of(const std::string& name) const {
    return node->host().router().table()->find(name)->id.value();
  }

  void expect_everything_as_written() {
    const auto user = [](const std::string& name, std::set<RequiredPermission> rights) {
      return TestCaller{.name = name,
                        .caller = logged_in(name, "key of " + name),
                        .known = true,
                        .rights = std::move(rights)};
    };
    const auto for_user = [&](const std::string& name, TestCaller as) {
      as.name = "a node, for " + name;
      as.caller = {.has_token = true, .acts_for_others = true, .acts_for = name};
      return as;
    };
    const TestCaller reader = user("reader", {RequiredPermission::kRead});
    const TestCaller nobody{.name = "nobody", .caller = {.encrypted = true}};
    std::vector<TestCaller> callers = {
        nobody,
        {.name = "an anonymous local client", .caller = {.local = true}},
        {.name = "a wrong key", .caller = logged_in("reader", "guessed")},
        {.name = "an unknown user", .caller = logged_in("eve", "key of eve")},
        user("outsider", {}),
        reader,
        user("writer", {RequiredPermission::kWrite}),
        user("manager", {RequiredPermission::kManage}),
        user("ada", {RequiredPermission::kAdmin}),
        {.name = "a node", .caller = {.has_token = true}, .token = true},
        for_user("reader", reader),
        for_user("eve", nobody),
        for_user("", nobody),
        for_user(Caller::kAnonymous, nobody),
        for_user(Caller::kNode, {.token = true}),
        {.name = "acts for others without the token",
         .caller = {.acts_for_others = true, .acts_for = Caller::kNode}},
    };
    for (const TestCaller& external : external_callers()) callers.push_back(external);
    for (const Body body : kinds_of_requests()) {
      const auto found = kinds().find(body);
      ASSERT_NE(found, kinds().end())
          << "request " << body << " is new: write down here what it asks of its caller";
      for (const std::string& stream : streams) {
        for (const TestCaller& test_caller : callers) {
          make_streams();
          wire::Request request;
          found->second.fill(request, stream, id_of(stream));
          const auto answer = node->call_as(test_caller.caller, request);
          ASSERT_TRUE(answer);
          const std::string& said = answer->response.failure().message();
          ASSERT_EQ(is_refused(answer), !test_caller.may(found->second.asks, stream))
              << test_caller.name << ", request " << body << " on " << stream << ": " << said;
          if (found->second.by_id && stream != "app" &&
              !test_caller.rights.contains(RequiredPermission::kAdmin)) {
            ASSERT_THAT(said, Not(HasSubstr(stream))) << "an id tells the name of a stream";
          }
        }
      }
    }
  }

  bool disk_full = false;
  const std::vector<std::string> streams = {"app", "foreign", "__consumer_offsets"};
};

TEST_F(Access, LimitsUserToThousandProducerIdsPerSecond) {
  prepare();
  const wire::Request request = testing::init_producer_request();
  const Caller writer = logged_in("writer", "key of writer");
  int granted = 0;
  while (granted < 2000 && !node->call_as(writer, request)->response.has_failure()) ++granted;
  EXPECT_NEAR(granted, 1000, 10);
  EXPECT_EQ(code_of(node->call_as(writer, request)), Errc::kOverloaded);
  EXPECT_FALSE(node->call_as(logged_in("ada", "key of ada"), request)->response.has_failure());
  node->world.advance(kSecond);
  EXPECT_FALSE(node->call_as(writer, request)->response.has_failure());
}

TEST_F(Access, EnforcesPermissionMatrixAlsoAfterRestart) {
  prepare();
  prepare_roles();
  expect_everything_as_written();
  restart_after_kill();
  expect_everything_as_written();
  disk_full = true;
  expect_everything_as_written();
}

TEST_F(Access, SingleSignOnRequestsNeedAnAdministratorOrANode) {
  prepare();
  prepare_roles();
  using Change = CopyableFunction<void(wire::UsersRequest&)>;
  const auto refuses = [this](const Caller& caller, const Change& fill) {
    wire::Request request;
    fill(*request.mutable_users());
    return is_refused(node->call_as(caller, request));
  };
  const Caller admin = logged_in("", "session of ada");
  const Caller manager = logged_in("", "session of manager");
  for (const Change& fill : std::vector<Change>{
           [](auto& r) { r.mutable_add_role(); }, [](auto& r) { r.mutable_set_role(); },
           [](auto& r) { r.set_remove_role("x"); }, [](auto& r) { r.mutable_add_provider(); },
           [](auto& r) { r.mutable_set_provider(); }, [](auto& r) { r.set_remove_provider("x"); },
           [](auto& r) { r.set_listing(wire::UsersRequest::ROLES); },
           [](auto& r) { r.set_listing(wire::UsersRequest::PROVIDERS); }}) {
    EXPECT_TRUE(refuses(manager, fill));
    EXPECT_FALSE(refuses(admin, fill));
  }
  const Change log_in = [](wire::UsersRequest& request) {
    wire::ExternalLogin& login = *request.mutable_log_in();
    login.set_provider("corp");
    login.set_issuer("https://id");
    login.set_subject("new");
    login.set_display_name("new");
    login.add_claims()->set_name("groups");
    login.mutable_claims(0)->set_value("reader");
  };
  EXPECT_TRUE(refuses(admin, log_in));
  EXPECT_FALSE(refuses(Caller::node(), log_in));
  const Change log_out = [](auto& r) { r.set_log_out(1); };
  EXPECT_FALSE(refuses(manager, log_out));
  EXPECT_TRUE(refuses(manager, log_out)) << "the key is gone";
}

TEST_F(Access, WaitingReadFailsWhenKeyExpiresAndLeaderRemovesKeyLater) {
  prepare();
  make_streams();
  change(encode_add_key("reader", net::hash_key("short"), node->world.now.wall + kSecond));
  wire::Request request = testing::read_request(id_of("app"), 0, 0);
  request.mutable_read()->set_wait_ms(60'000);
  request.set_deadline_ms(60'000);
  const auto waiting = node->send_as(logged_in("reader", "short"), request);
  node->world.advance(2 * kSecond);
  EXPECT_FALSE(waiting->has_value());
  node->call_as({.has_token = true}, testing::append_request(id_of("app"), 0),
                testing::make_batch(1, {}));
  EXPECT_EQ(code_of(*waiting), Errc::kUnauthenticated);
  const auto keys_after_removal = [this] {
    remove_expired_users(node->host().router());
    node->world.run();
    return node->host().metadata().users()->at("reader").keys.size();
  };
  EXPECT_EQ(keys_after_removal(), 2U);
  node->world.now.wall += kExpiredKeyRetention;
  EXPECT_EQ(keys_after_removal(), 1U);
}

TEST_F(Access, PermissionsCanBeRevokedOnFullDisk) {
  prepare();
  make_streams();
  fill_disk(true);
  const wire::Request request = testing::describe_request("app");
  const Caller reader = logged_in("reader", "key of reader");
  EXPECT_FALSE(is_refused(node->call_as(reader, request)));
  change(encode_remove_user("reader"));
  EXPECT_TRUE(is_refused(node->call_as(reader, request)));
}

TEST_F(Access, CreatingStreamWithSettingsRequiresManage) {
  prepare();
  wire::Request request = testing::create_request("app");
  EXPECT_TRUE(
      node->call_as(logged_in("writer", "key of writer"), request)->response.has_create_stream());
  request.mutable_create_stream()->set_retention_ms(1);
  const auto refused = node->call_as(logged_in("writer", "key of writer"), request);
  EXPECT_THAT(refused->response.failure().message(),
              HasSubstr("logctl users set writer --manage 'app'"));
  request.mutable_create_stream()->clear_retention_ms();
  request.mutable_create_stream()->add_config()->set_name("cleanup.policy");
  EXPECT_TRUE(is_refused(node->call_as(logged_in("writer", "key of writer"), request)));
}

TEST_F(Access, ListsOmitUnauthorizedStreams) {
  prepare();
  make_streams();
  const auto listed = [this](const Caller& caller, bool resolve) {
    wire::Request request;
    if (resolve) {
      request.mutable_resolve();
    } else {
      request.mutable_list_streams();
    }
    const auto answer = node->call_as(caller, request);
    std::vector<std::string> names;
    for (const auto& stream : resolve ? answer->response.resolve().streams()
                                      : answer->response.list_streams().streams()) {
      names.push_back(stream.name());
    }
    return names;
  };
  for (const bool resolve : {false, true}) {
    EXPECT_THAT(listed(logged_in("ada", "key of ada"), resolve), ElementsAre("app", "foreign"));
    EXPECT_THAT(listed(logged_in("reader", "key of reader"), resolve), ElementsAre("app"));
    EXPECT_THAT(listed(logged_in("outsider", "key of outsider"), resolve), ElementsAre());
  }
}

TEST_F(Access, UnauthenticatedClientCannotProbeStreamIds) {
  prepare();
  make_streams();
  const auto refusal = [this](std::uint64_t id) {
    return node->call_as({.local = true}, testing::read_request(id, 0, 0))
        ->response.failure()
        .code();
  };
  EXPECT_EQ(refusal(id_of("app") + 1), refusal(id_of("app")));
}

TEST_F(Access, WaitingReadFailsWhenPermissionIsRevoked) {
  prepare();
  make_streams();
  wire::Request request = testing::read_request(id_of("app"), 0, 0);
  request.mutable_read()->set_wait_ms(60'000);
  request.set_deadline_ms(60'000);
  const Caller reader = logged_in("reader", "key of reader");
  const auto before = node->send_as(reader, request);
  const auto other = node->send_as(logged_in("ada", "key of ada"), request);
  node->world.run();
  EXPECT_FALSE(before->has_value());
  change(encode_set_user({.name = "reader", .rules = {}, .keys = {}}));
  ASSERT_TRUE(node->call_as({.has_token = true}, testing::append_request(id_of("app"), 0),
                            testing::make_batch(1, {}))
                  ->response.has_append());
  EXPECT_EQ(code_of(*before), Errc::kPermissionDenied);
  EXPECT_TRUE((*other)->response.has_read());
}

TEST_F(Access, BulkRequestsAndWatchesFollowCurrentPermissions) {
  cell.groups = 1;
  prepare();
  make_streams();
  const Caller reader = logged_in("reader", "key of reader");
  const std::uint32_t group = group_of(id_of("app"), 0).value();
  const auto served = [&](const Caller& caller, wire::Request request) {
    request.mutable_bulk()->set_group(group);
    for (const std::string& name : streams)
      request.mutable_bulk()->add_shards()->set_stream(id_of(name));
    const wire::BulkReply reply = node->call_as(caller, request)->response.bulk();
    std::vector<bool> found;
    for (const wire::BulkResult& result : reply.results()) {
      found.push_back(result.outcome_case() != wire::BulkResult::OUTCOME_NOT_SET);
    }
    return found;
  };
  wire::Request read;
  read.mutable_bulk()->set_group(group);
  read.mutable_bulk()->mutable_read();
  wire::Request offsets;
  offsets.mutable_bulk()->mutable_offsets();
  EXPECT_THAT(served(reader, read), ElementsAre(true, false, false));
  const Caller writer = logged_in("writer", "key of writer");
  EXPECT_THAT(served(writer, read), ElementsAre(false, false, false));
  EXPECT_THAT(served(writer, offsets), ElementsAre(true, false, false));
  // A scan lists the shards that it declines.
  wire::Request scan = read;
  scan.mutable_bulk()->mutable_read()->mutable_count();
  for (const std::string& name : streams) {
    scan.mutable_bulk()->mutable_scan()->add_streams(id_of(name));
    scan.mutable_bulk()->mutable_scan()->add_shards(0);
  }
  EXPECT_EQ(node->call_as(reader, scan)->response.bulk().results_size(), 2);
  EXPECT_EQ(node->call_as(writer, scan)->response.bulk().results_size(), 3);
  // Its statistics depend on the records of other streams.
  scan.mutable_bulk()->mutable_read()->set_with_stats(true);
  EXPECT_FALSE(node->call_as(reader, scan)->response.has_search_stats());
  EXPECT_TRUE(node->call_as(logged_in("ada", "key of ada"), scan)->response.has_search_stats());

  const wire::BulkReply begun = node->call_as(reader, read)->response.bulk();
  wire::Request watch;
  watch.mutable_watch()->set_group(group);
  watch.mutable_watch()->set_since_us(begun.closed_time_us());
  watch.mutable_watch()->set_access_version(begun.access_version());
  watch.mutable_watch()->add_stream_ranges(0);
  watch.mutable_watch()->add_stream_ranges(UINT64_MAX);
  watch.mutable_watch()->set_wait_ms(5000);
  const auto append_to = [this](const std::string& name) {
    node->call_as({.has_token = true}, testing::append_request(id_of(name), 0),
                  testing::make_batch(1, {}));
  };
  const auto waiting = node->send_as(reader, watch);
  append_to("foreign");
  EXPECT_FALSE(waiting->has_value());
  change(encode_set_user({.name = "reader", .rules = {}, .keys = {}}));
  append_to("app");
  ASSERT_TRUE(waiting->has_value());
  EXPECT_TRUE((*waiting)->response.watch().reset());
  EXPECT_EQ((*waiting)->response.watch().changed_size(), 0);
  // A later watch also returns immediately.
  const auto later = node->call_as(reader, watch);
  ASSERT_TRUE(later && later->response.has_watch());
  EXPECT_NE(later->response.watch().access_version(), begun.access_version());
  EXPECT_THAT(served(reader, read), ElementsAre(false, false, false));
}

TEST_F(Access, ClusterWithoutUsersFollowsAccessPolicy) {
  const auto ask = [this](wire::Request request) {
    return is_refused(node->call_as({.encrypted = true}, std::move(request)));
  };
  wire::Request users;
  users.mutable_users();
  for (const AccessPolicy& policy : {AccessPolicy{}, AccessPolicy{.reachable = true},
                                     AccessPolicy{.reachable = true, .insecure = true}}) {
    cell.access = policy;
    cell.disk = std::make_shared<jepsen::SimDisk>();
    cell.store = std::make_shared<storage::MemoryStateStore>();
    start();
    EXPECT_EQ(ask(testing::create_request("app")), policy.reachable && !policy.insecure);
    EXPECT_EQ(ask(users), policy.reachable || policy.insecure);
    EXPECT_FALSE(is_refused(node->call_as({.has_token = true}, users)));
  }
}

TEST_F(Access, OnlyAdministratorsSeeOtherUsers) {
  prepare();
  wire::Request list;
  list.mutable_users();
  const auto seen = [&](const std::string& user) {
    std::vector<std::string> names;
    const auto answer = node->call_as(logged_in(user, "key of " + user), list);
    for (const wire::User& each : answer->response.users().users()) names.push_back(each.name());
    return names;
  };
  EXPECT_THAT(seen("reader"), ElementsAre("reader"));
  EXPECT_GT(seen("ada").size(), 2U);
}

TEST_F(Access, HelloRejectsBadKeysAndRemotePlaintext) {
  prepare();
  const auto greet = [this](const Caller& caller, const AccessPolicy& policy) {
    std::optional<Result<void>> decided;
    authorize_hello(node->host().router(), policy, caller,
                    [&](Result<void> result) { decided = std::move(result); });
    node->world.run();
    EXPECT_TRUE(decided.has_value());
    return *decided ? "" : decided->error().message();
  };
  const AccessPolicy secure{.reachable = true};
  const AccessPolicy insecure{.reachable = true, .insecure = true};
  EXPECT_EQ(greet(logged_in("reader", "key of reader"), secure), "");
  EXPECT_EQ(greet({.encrypted = true}, secure), "") << "it may still ask whether the node lives";
  EXPECT_EQ(greet({.local = true}, secure), "");
  EXPECT_EQ(greet({.has_token = true, .acts_for_others = true}, secure), "");
  EXPECT_THAT(greet(logged_in("reader", "guessed"), secure), HasSubstr("users keys add reader"));
  EXPECT_THAT(greet({}, secure), HasSubstr("only encrypted connections"));
  EXPECT_EQ(greet({}, insecure), "");
  EXPECT_THAT(greet({.local = true, .acts_for_others = true}, insecure), HasSubstr("token"));
}

}  // namespace
}  // namespace lignum::server::authorization_test
