// Tests users, rules and keys in the cluster metadata.

#include "server/state/meta/user_table.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "server/state/meta/meta_state.h"
#include "storage/node/state_store.h"
#include "tests/server/entries.h"

namespace lignum::server::user_table_test {
namespace {

using ::testing::HasSubstr;
using testing::Pairs;
using testing::pairs_of;
using testing::restore_all;

const Rule kAdministrator{.permission = Permission::kAdmin, .names = {}};

class UserTableTest : public ::testing::Test {
 protected:
  // The error of a command; empty on success.
  struct Refused {
    Errc code{};
    std::string message{};
  };
  Refused apply(Payload command) {
    ++last;
    EXPECT_TRUE(state.apply(testing::command_entry(testing::at(last), std::move(command))));
    const auto* const error = std::get_if<Error>(&state.last_outcome());
    if (error == nullptr) return {};
    return {.code = error->code(), .message = error->message()};
  }
  Refused add(const std::string& name, std::vector<Rule> rules = {}) {
    return apply(encode_add_user({.name = name, .rules = std::move(rules), .keys = {}},
                                 net::hash_key(name)));
  }
  Refused set(const std::string& name, std::vector<Rule> rules) {
    return apply(encode_set_user({.name = name, .rules = std::move(rules), .keys = {}}));
  }
  [[nodiscard]] const User& user(const std::string& name) const {
    return state.users().table()->at(name);
  }

  MetaState state;
  std::uint64_t last = 0;
};

TEST_F(UserTableTest, UsersAreAddedChangedAndRemoved) {
  EXPECT_EQ(add("ada", {kAdministrator}).code, Errc{});
  const auto before = state.users().table();
  EXPECT_EQ(add("ben", {{.permission = Permission::kRead, .names = "app-*"}}).code, Errc{});
  EXPECT_FALSE(before->contains("ben")) << "a table that was handed out never changes";
  EXPECT_TRUE(user("ben").may(Permission::kRead, "app-1"));
  EXPECT_NE(find_user(*state.users().table(), {.user = "ben", .key = net::hash_key("ben")}),
            nullptr);
  EXPECT_EQ(add("ben").code, Errc::kAlreadyExists);

  EXPECT_EQ(set("ben", {{.permission = Permission::kWrite, .names = "web"}}).code, Errc{});
  EXPECT_FALSE(user("ben").may(Permission::kRead, "app-1"));
  EXPECT_TRUE(user("ben").may(Permission::kWrite, "web"));
  EXPECT_EQ(user("ben").keys.size(), 1U) << "keys stay";

  EXPECT_EQ(apply(encode_remove_user("ben")).code, Errc{});
  EXPECT_EQ(apply(encode_remove_user("ben")).code, Errc::kNotFound);
  EXPECT_EQ(set("ben", {}).code, Errc::kNotFound);
  EXPECT_EQ(state.users().table()->size(), 1U);
}

TEST_F(UserTableTest, KeysHaveNumbersThatAreNotUsedAgain) {
  add("ada", {kAdministrator});
  EXPECT_EQ(apply(encode_add_key("ada", net::hash_key("two"))).code, Errc{});
  EXPECT_EQ(apply(encode_remove_key("ada", 2)).code, Errc{});
  EXPECT_EQ(apply(encode_remove_key("ada", 2)).code, Errc::kNotFound);
  for (std::size_t i = 1; i < kKeysPerUserMax; ++i) {
    EXPECT_EQ(apply(encode_add_key("ada", net::hash_key("more"))).code, Errc{});
  }
  EXPECT_EQ(user("ada").keys[1].number, 3U);
  EXPECT_EQ(apply(encode_add_key("ada", net::hash_key("one more"))).code, Errc::kOverloaded);
  EXPECT_EQ(apply(encode_add_key("eve", net::hash_key("x"))).code, Errc::kNotFound);
}

TEST_F(UserTableTest, TheLastUseOfAKeyIsKnownToTheHour) {
  add("ada", {kAdministrator});
  EXPECT_EQ(user("ada").keys[0].used, WallTime());
  last = static_cast<std::uint64_t>(to_millis(2 * kKeyUseStep)) + 77;
  EXPECT_EQ(apply(encode_note_key_use("ada", 1)).code, Errc{});
  EXPECT_EQ(user("ada").keys[0].used, WallTime(2 * kKeyUseStep));
  // The key or the user may have been removed in the meantime.
  EXPECT_EQ(apply(encode_note_key_use("ada", 9)).code, Errc{});
  EXPECT_EQ(apply(encode_note_key_use("eve", 1)).code, Errc::kNotFound);
}

TEST_F(UserTableTest, ThereIsAlwaysAnAdministratorWhoCanLogIn) {
  EXPECT_THAT(add("ben").message, HasSubstr("users add ben --admin"));
  EXPECT_TRUE(state.users().table()->empty());
  add("ada", {kAdministrator});
  add("ben");
  for (const Payload& command : {encode_remove_user("ada"), encode_remove_key("ada", 1),
                                 encode_set_user({.name = "ada", .rules = {}, .keys = {}})}) {
    const Refused refused = apply(command);
    EXPECT_EQ(refused.code, Errc::kInvalidArgument);
    EXPECT_THAT(refused.message, HasSubstr("only administrator"));
  }
  EXPECT_EQ(apply(encode_remove_key("ben", 1)).code, Errc{});
  EXPECT_EQ(set("ben", {kAdministrator}).code, Errc{});
  EXPECT_EQ(apply(encode_remove_user("ada")).code, Errc::kInvalidArgument) << "ben has no key";
  apply(encode_add_key("ben", net::hash_key("x")));
  EXPECT_EQ(apply(encode_remove_user("ada")).code, Errc{});
}

TEST_F(UserTableTest, RejectsInvalidRules) {
  const auto refusal = [](Permission permission, std::string names) {
    const auto checked =
        check_user({.name = "ada",
                    .rules = {{.permission = permission, .names = std::move(names)}},
                    .keys = {}});
    return checked ? "" : checked.error().message();
  };
  for (const char* good : {"app", "app-*", "*", ".*", "_*", "a.b_c-d"}) {
    EXPECT_EQ(refusal(Permission::kRead, good), "") << good;
  }
  EXPECT_THAT(refusal(Permission::kRead, ""), HasSubstr("must not be empty"));
  EXPECT_THAT(refusal(Permission::kWrite, "a*b"), HasSubstr("last character"));
  EXPECT_THAT(refusal(Permission::kWrite, "a**"), HasSubstr("last character"));
  EXPECT_THAT(refusal(Permission::kManage, "__consumer_offsets"), HasSubstr("internal"));
  EXPECT_THAT(refusal(Permission::kRead, "a b"), HasSubstr("0x20"));
  EXPECT_THAT(refusal(Permission::kGroup, std::string(300, 'g')), HasSubstr("consumer group name"));
  EXPECT_THAT(refusal(Permission::kAdmin, "app"), HasSubstr("takes no name"));
  for (const Permission permission :
       {Permission::kNothing, Permission::kLogin, Permission::kAnyPermission,
        Permission::kChangeUsers, Permission::kToken, static_cast<Permission>(200)}) {
    EXPECT_THAT(refusal(permission, "app"), HasSubstr("a permission must be read"));
  }
  for (const char* bad : {"", "__node", "-x", "a:b", "a@b", ".."}) {
    EXPECT_FALSE(check_user({.name = bad, .rules = {}, .keys = {}})) << bad;
  }
}

TEST_F(UserTableTest, UsersAndTheirRulesAreLimited) {
  std::vector<Rule> rules;
  for (int i = 0; i < 20; ++i) {
    rules.push_back(
        {.permission = Permission::kRead, .names = std::string(200, 'a') + std::to_string(i)});
  }
  EXPECT_THAT(add("ada", rules).message, HasSubstr("the limit is 4096"));
  add("ada", {kAdministrator});
  for (std::size_t i = 1; i < kUsersMax; ++i) {
    ASSERT_EQ(add("u" + std::to_string(i)).code, Errc{});
  }
  EXPECT_EQ(add("more").code, Errc::kOverloaded);
}

TEST_F(UserTableTest, AUserCreatesAtMostItsMaxShards) {
  apply(encode_init_cluster({.node = {.node = NodeId(1)}, .data_groups = {GroupId(1)}}));
  add("ada", {kAdministrator});
  add("ben");
  const auto create = [this](const std::string& name, std::uint32_t shards, const char* user) {
    return apply(encode_create_stream(name, {.shards = shards}, user)).message;
  };
  for (int i = 0; i < 11; ++i) {
    EXPECT_EQ(create("a" + std::to_string(i), 1000, "ada"), "");
    EXPECT_EQ(create("n" + std::to_string(i), 1000, ""), "");
    EXPECT_EQ(create("b" + std::to_string(i), 1000, "ben").empty(), i < 10);
  }
  const Pairs pairs = pairs_of(state);
  state.reset();
  ASSERT_TRUE(restore_all(state, pairs));
  EXPECT_TRUE(create("more", 1, "ben").contains("10000 of at most 10000 shards"));
  EXPECT_EQ(create("b0", 1000, "ben"), "") << "it exists";
  apply(encode_delete_stream("b0"));
  EXPECT_EQ(create("more", 1000, "ben"), "");
  apply(encode_set_user({.name = "ben", .rules = {}, .keys = {}, .max_shards = 10'001}));
  EXPECT_NE(create("two", 2, "ben"), "");
  EXPECT_EQ(create("one", 1, "ben"), "");
}

TEST_F(UserTableTest, RestoresFromPairs) {
  add("ada", {kAdministrator});
  apply(encode_add_user({.name = "ben",
                         .rules = {{.permission = Permission::kGroup, .names = "g-*"}},
                         .keys = {},
                         .write_rate = 5,
                         .read_rate = 6,
                         .search_cpu = 50,
                         .max_shards = 0},
                        net::hash_key("ben")));
  apply(encode_add_key("ben", net::hash_key("two")));
  apply(encode_remove_key("ben", 1));
  add("eve");
  Pairs checkpoint = pairs_of(MetaState());
  testing::save_changes(state, checkpoint);
  apply(encode_remove_user("eve"));
  apply(encode_note_key_use("ben", 2));
  testing::save_changes(state, checkpoint);
  EXPECT_EQ(checkpoint, pairs_of(state));
  MetaState other;
  ASSERT_TRUE(restore_all(other, checkpoint));
  EXPECT_EQ(*other.users().table(), *state.users().table());
  other.reset();
  EXPECT_TRUE(other.users().table()->empty());
}

TEST_F(UserTableTest, KeyIndexFollowsEveryChange) {
  add("ada", {kAdministrator});
  add("ben");
  const auto owner = [this](const char* key) {
    const User* const found = state.users().table()->find_by_key(net::hash_key(key));
    return found == nullptr ? "" : found->name;
  };
  const auto before = state.users().table();
  apply(encode_add_key("ben", net::hash_key("two")));
  apply(encode_remove_key("ben", 1));
  EXPECT_EQ(owner("two"), "ben");
  EXPECT_EQ(owner("ben"), "");
  apply(encode_remove_user("ben"));
  EXPECT_EQ(owner("two"), "");
  EXPECT_EQ(owner("ada"), "ada");
  EXPECT_EQ(before->find_by_key(net::hash_key("ben"))->name, "ben");
}

TEST(AccessRuleIndexTest, AgreesWithScanOfRules) {
  const std::vector<Rule> rules = {
      kAdministrator,
      {.permission = Permission::kImpersonate, .names = ""},
      {.permission = Permission::kWrite, .names = "*"},
      {.permission = Permission::kRead, .names = "a*"},
      {.permission = Permission::kRead, .names = "a"},
      {.permission = Permission::kGroup, .names = "ab*"},
      {.permission = Permission::kRead, .names = "ab"},
      {.permission = Permission::kWrite, .names = "aba*"},
      {.permission = Permission::kRead, .names = "b"},
      {.permission = Permission::kRead, .names = "__audit"},
  };
  for (std::size_t subset = 0; subset < std::size_t{1} << rules.size(); ++subset) {
    User scanned{.name = "ben"};
    for (std::size_t i = 0; i < rules.size(); ++i) {
      if (((subset >> i) & 1U) != 0) scanned.rules.push_back(rules[i]);
    }
    AccessTable table;
    table.put(scanned);
    const User& indexed = table.at("ben");
    ASSERT_EQ(indexed.rule_index.empty(), subset == 0);
    for (const Permission wanted :
         {Permission::kAnyPermission, Permission::kRead, Permission::kWrite, Permission::kGroup,
          Permission::kImpersonate}) {
      for (const char* const name :
           {"", "a", "aa", "ab", "abab", "abb", "ac", "b", "c", "__audit"}) {
        ASSERT_EQ(indexed.may(wanted, name), scanned.may(wanted, name)) << subset << " " << name;
      }
    }
    User copy = indexed;
    copy.rules.clear();
    ASSERT_FALSE(copy.may(Permission::kRead, "a"));
  }
}

class ExternalUsers : public UserTableTest {
 protected:
  static constexpr const char* kIssuer = "https://id.example.com";

  ExternalUsers() {
    add("ada", {kAdministrator});
    apply(encode_add_provider({.name = "corp", .issuer = kIssuer, .client_id = "lignum"}));
    apply(encode_add_role(role("shop", "corp:groups=shop-*")));
  }
  // A role that may read the stream of its own name.
  static User role(const std::string& name, std::string_view match, std::uint64_t read_rate = 5) {
    return {.name = name,
            .rules = {{.permission = Permission::kRead, .names = name}},
            .read_rate = read_rate,
            .matches = {RoleMatch::parse(match).value()}};
  }
  static ExternalIdentity person(const std::string& subject, const std::string& group = "shop-a") {
    return {.provider = "corp",
            .subject = subject,
            .display_name = "ben",
            .claims = {{.name = "groups", .value = group}}};
  }
  Refused log_in(const ExternalIdentity& identity) {
    const UserKey key{.hash = net::hash_key(std::to_string(last)), .expires = WallTime(kHour)};
    return apply(encode_log_in(identity, kIssuer, &key));
  }
  [[nodiscard]] const User* find(const std::string& subject) const {
    return state.users().table()->find_external(person(subject));
  }
};

TEST_F(ExternalUsers, HaveThePermissionsOfTheRolesThatMatchNow) {
  EXPECT_EQ(log_in(person("1", "shop")).code, Errc::kPermissionDenied);
  EXPECT_EQ(log_in(person("1")).code, Errc{});
  apply(encode_add_role(role("web", "corp:groups=shop-a", 9)));
  EXPECT_TRUE(find("1")->may(Permission::kRead, "shop") &&
              find("1")->may(Permission::kRead, "web"));
  EXPECT_EQ(find("1")->read_rate, 9U);
  apply(encode_set_role(role("shop", "corp:groups=shop-*", 0)));
  EXPECT_EQ(find("1")->read_rate, 0U);
  apply(encode_set_role(role("web", "corp:team=shop-a")));
  EXPECT_FALSE(find("1")->may(Permission::kRead, "web"));
  apply(encode_remove_role("shop"));
  apply(encode_add_role(role("shop", "corp:groups=others")));
  EXPECT_TRUE(find("1")->rules.empty());
}

TEST_F(ExternalUsers, AreIdentifiedBySubjectAndIssuer) {
  log_in(person("1"));
  log_in(person("2"));
  const std::string name = find("1")->name;
  EXPECT_NE(find("2")->name, name);
  ExternalIdentity renamed = person("1");
  renamed.display_name = "bert";
  for (std::size_t i = 0; i < kKeysPerUserMax; ++i) EXPECT_EQ(log_in(renamed).code, Errc{});
  EXPECT_EQ(user(name).keys.front().number, 2U) << "the oldest session has ended";
  EXPECT_EQ(apply(encode_log_in(person("1"), "https://other", nullptr)).code,
            Errc::kUnauthenticated);
  EXPECT_EQ(
      apply(encode_set_provider({.name = "corp", .issuer = "https://other", .client_id = "x"}))
          .code,
      Errc::kInvalidArgument);
  apply(encode_remove_provider("corp"));
  EXPECT_EQ(find("1"), nullptr);
  EXPECT_EQ(log_in(person("1")).code, Errc::kUnauthenticated);
}

TEST_F(ExternalUsers, AreDemotedOnlyByClaimsWithATimeOfIssue) {
  ExternalIdentity member = person("1");
  ExternalIdentity former = member;
  former.claims.clear();
  log_in(member);
  EXPECT_EQ(log_in(former).code, Errc::kPermissionDenied) << "as in version 1.0";
  EXPECT_EQ(find("1")->keys.size(), 1U);
  former.issued = WallTime(2 * kSecond);
  EXPECT_EQ(log_in(former).code, Errc{});
  EXPECT_TRUE(find("1")->keys.empty() && find("1")->roles.empty());
  member.issued = WallTime(kSecond);
  EXPECT_EQ(log_in(member).code, Errc::kUnauthenticated);
  member.issued = WallTime(3 * kSecond);
  EXPECT_EQ(log_in(member).code, Errc{});
}

TEST_F(ExternalUsers, GetNoPermanentAccess) {
  User admins = role("admins", "corp:groups=*");
  admins.rules = {kAdministrator};
  apply(encode_add_role(admins));
  log_in(person("1"));
  const std::string name = find("1")->name;
  EXPECT_EQ(apply(encode_add_key(name, net::hash_key("x"))).code, Errc::kInvalidArgument);
  EXPECT_EQ(apply(encode_add_key("admins", net::hash_key("x"))).code, Errc::kNotFound);
  EXPECT_EQ(set(name, {}).code, Errc::kInvalidArgument);
  EXPECT_THAT(apply(encode_remove_user("ada")).message, HasSubstr("only administrator"));
}

TEST_F(ExternalUsers, AreRemovedOrEvictedWhenIdle) {
  log_in(person("1"));
  apply(encode_remove_expired(WallTime(kExpiredKeyRetention)));
  EXPECT_EQ(find("1")->keys.size(), 1U);
  apply(encode_remove_expired(WallTime(kExpiredKeyRetention + kHour)));
  EXPECT_TRUE(find("1")->keys.empty());
  apply(encode_remove_expired(WallTime(kExternalUserRetention + kHour)));
  EXPECT_EQ(find("1"), nullptr);
  EXPECT_EQ(user("ada").keys.size(), 1U);

  for (std::size_t i = 2; i < kUsersMax; ++i) log_in(person(std::to_string(i)));
  EXPECT_EQ(add("local").code, Errc::kOverloaded);
  last += static_cast<std::uint64_t>(to_millis(3 * kDay));
  EXPECT_EQ(add("local").code, Errc{});
  EXPECT_EQ(find("2"), nullptr);
  EXPECT_NE(find("3"), nullptr);
}

TEST_F(ExternalUsers, RestoreFromPairs) {
  log_in(person("1"));
  // A user takes the name of a role within one checkpoint.
  apply(encode_add_role(role("web", "corp:sub=2")));
  apply(encode_remove_role("web"));
  add("web");
  Pairs checkpoint = pairs_of(MetaState());
  for (const storage::StateWrite& write : state.take_changes()) {
    if (write.value) checkpoint[write.key] = *write.value;
  }
  EXPECT_EQ(checkpoint, pairs_of(state));
  MetaState other;
  ASSERT_TRUE(restore_all(other, checkpoint));
  EXPECT_EQ(*other.users().table(), *state.users().table());
}

TEST_F(UserTableTest, CorruptPairsAreRejectedOrValid) {
  add("ada", {kAdministrator, {.permission = Permission::kRead, .names = "app-*"}});
  apply(encode_add_key("ada", net::hash_key("two")));
  const Pairs pairs = pairs_of(state);
  Random random(30, "damage");
  int refusals = 0;
  constexpr int kRounds = 20'000;
  for (int round = 0; round < kRounds; ++round) {
    Pairs changed = pairs;
    testing::corruption(changed.at("uada"), random);
    MetaState other;
    if (!restore_all(other, changed)) {
      ++refusals;
      continue;
    }
    for (const auto& [name, user] : *other.users().table()) {
      ASSERT_TRUE(check_user(user));
      ASSERT_EQ(name, "ada");
    }
    ASSERT_TRUE(other.apply(
        testing::command_entry(testing::at(9), encode_add_key("ada", net::hash_key("more")))));
  }
  EXPECT_GT(refusals, kRounds / 10);
}

}  // namespace
}  // namespace lignum::server::user_table_test
