// Tests the `users` request, from an administrator's change to the table that every node checks.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <string>

#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/group/metadata_cache.h"
#include "server/service/call.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::users_test {
namespace {

using testing::code_of;
using ::testing::HasSubstr;

class Users : public testing::NodeTest {
 protected:
  void serve() {
    start();
    node->has_token = true;
  }
  std::optional<ServiceReply> ask(const wire::UsersRequest& change) {
    wire::Request request;
    *request.mutable_users() = change;
    return node->call(request);
  }
  std::optional<ServiceReply> add(const std::string& name, const std::string& right,
                                  const std::string& names = {}) {
    wire::UsersRequest change;
    change.mutable_add()->set_name(name);
    change.mutable_add()->add_rules()->set_permission(right);
    change.mutable_add()->mutable_rules(0)->set_names(names);
    return ask(change);
  }
  [[nodiscard]] const User* find(const std::string& name, const std::string& key) {
    table = node->host().metadata().users();
    return find_user(*table, {.user = name, .key = net::hash_key(key)});
  }

  MetadataCache::UsersPtr table;
};

TEST_F(Users, AreAddedWithAKeyThatIsShownOnce) {
  serve();
  const auto added = add("ada", "admin");
  ASSERT_TRUE(added && added->response.has_users()) << added->response.failure().message();
  const wire::UsersReply& reply = added->response.users();
  EXPECT_THAT(reply.key(), HasSubstr("lgn_"));
  EXPECT_EQ(reply.users(0).name(), "ada");
  EXPECT_EQ(reply.users(0).keys(0).number(), 1U);
  ASSERT_NE(find("ada", reply.key()), nullptr);

  wire::UsersRequest more;
  more.set_add_key("ada");
  const std::string second = ask(more)->response.users().key();
  EXPECT_NE(second, reply.key());
  wire::UsersRequest less;
  less.mutable_remove_key()->set_user("ada");
  less.mutable_remove_key()->set_number(1);
  EXPECT_EQ(ask(less)->response.users().users(0).keys_size(), 1);
  EXPECT_EQ(find("ada", reply.key()), nullptr);
  restart_after_kill();
  EXPECT_NE(find("ada", second), nullptr);
}

TEST_F(Users, AreChangedAndRemoved) {
  serve();
  add("ada", "admin");
  add("ben", "read", "app-*");
  wire::UsersRequest change;
  change.mutable_set()->set_name("ben");
  for (int i = 0; i < 2; ++i) {
    wire::Rule& rule = *change.mutable_set()->add_rules();
    rule.set_permission("write");
    rule.set_names("web");
  }
  const auto changed = ask(change);
  ASSERT_TRUE(changed->response.has_users());
  EXPECT_EQ(changed->response.users().users(0).rules_size(), 1) << "a repeated rule counts once";
  EXPECT_EQ(changed->response.users().key(), "");
  wire::UsersRequest removal;
  removal.set_remove("ben");
  ASSERT_TRUE(ask(removal)->response.has_users());
  EXPECT_EQ(code_of(ask(removal)), Errc::kNotFound);
  removal.set_remove("ada");
  EXPECT_THAT(ask(removal)->response.failure().message(), HasSubstr("only administrator"));
}

TEST_F(Users, InvalidRequestIsRejectedWithoutWrite) {
  serve();
  EXPECT_EQ(code_of(add("ada", "owner")), Errc::kInvalidArgument);
  EXPECT_EQ(code_of(add("a\nb", "admin")), Errc::kInvalidArgument);
  EXPECT_EQ(code_of(add("ada", "admin", "app")), Errc::kInvalidArgument);
  wire::UsersRequest removal;
  removal.set_remove(std::string(70'000, 'x'));
  EXPECT_EQ(code_of(ask(removal)), Errc::kInvalidArgument);
  EXPECT_TRUE(node->host().metadata().users()->empty());
}

TEST_F(Users, AreListedInPages) {
  serve();
  add("ada", "admin");
  constexpr int kUsers = 200;
  for (int i = 0; i < kUsers; ++i) {
    wire::UsersRequest change;
    change.mutable_add()->set_name("u" + std::to_string(1000 + i));
    for (int rule = 0; rule < 15; ++rule) {
      change.mutable_add()->add_rules()->set_permission("read");
      change.mutable_add()->mutable_rules(rule)->set_names(
          std::string(240, static_cast<char>('a' + rule)));
    }
    ASSERT_TRUE(ask(change)->response.has_users());
  }
  wire::UsersRequest page;
  std::size_t count = 0;
  std::size_t pages = 0;
  for (bool more = true; more; ++pages) {
    const auto answer = ask(page);
    ASSERT_TRUE(answer->response.has_users());
    EXPECT_LT(answer->response.ByteSizeLong(), std::size_t{192} << 10);
    for (const wire::User& user : answer->response.users().users()) {
      EXPECT_GT(user.name(), page.after());
      page.set_after(user.name());
      ++count;
    }
    more = answer->response.users().more();
  }
  EXPECT_EQ(count, kUsers + 1U);
  EXPECT_GT(pages, 3U);
}

}  // namespace
}  // namespace lignum::server::users_test
