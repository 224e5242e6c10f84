// Tests which claims of a token and of the UserInfo endpoint can satisfy a match.

#include "server/sso/claims.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "server/sso/jwt.h"

namespace lignum::server::sso::claims_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class Claims : public ::testing::Test {
 protected:
  // The arguments are the members of two JSON objects.
  ExternalIdentity convert(const std::string& token, const std::string& user_info = "") {
    omissions_.clear();
    return identity_of("corp", parse_json_object("{" + token + R"(,"sub":"s"})").value(),
                       parse_json_object("{" + user_info + "}").value(), omissions_)
        .value();
  }
  bool matches(const std::string& match, const std::string& token,
               const std::string& user_info = "") {
    return convert(token, user_info).find_claim(RoleMatch::parse("corp:" + match).value()) !=
           nullptr;
  }

  std::vector<std::string> omissions_;
};

TEST_F(Claims, NestedOnesAreFlattened) {
  const ExternalIdentity identity = convert(R"("preferred_username":"a\n",
      "realm":{"roles":["b","a"]},"level":3,"on":true,"x":null)");
  EXPECT_EQ(identity.display_name, "s");
  EXPECT_THAT(
      identity.claims,
      ElementsAre(Claim("level", "3"), Claim("on", "true"), Claim("preferred_username", "a\n"),
                  Claim("realm.roles", "a"), Claim("realm.roles", "b"), Claim("sub", "s")));
}

TEST_F(Claims, TokenOverridesUserInfoUnlessItsClaimIsNull) {
  EXPECT_FALSE(matches("groups=b", R"("groups":["a"])", R"("groups":["b"])"));
  EXPECT_TRUE(matches("groups=b", R"("groups":null)", R"("groups":["b"])"));
}

TEST_F(Claims, FlagVouchesOnlyForTheAddressOfItsSource) {
  const std::string email = R"("email":"a@x")";
  const std::string yes = R"("email_verified":true)";
  const std::string no = R"("email_verified":false)";
  EXPECT_FALSE(matches("email=*", yes, email + "," + no));
  EXPECT_THAT(omissions_, ElementsAre(HasSubstr("email_verified is not true")));
  EXPECT_FALSE(matches("email=*", no, email));
  EXPECT_FALSE(matches("email=*", email + "," + yes, email + "," + no));
  EXPECT_FALSE(matches("email=*", email + "," + no, email));
  EXPECT_TRUE(matches("email=a@x", email, R"("email":"b@x",)" + no));
  EXPECT_FALSE(matches("email_verified=true", email, R"("email":"b@x",)" + yes));
  EXPECT_FALSE(matches("email=*", email + R"(,"xms_edov":false)"));
  EXPECT_TRUE(matches("email=*", email + R"(,"xms_edov":"1")"));
  EXPECT_FALSE(matches("phone_number=1", R"("phone_number":"1","phone_number_verified":"false")"));
}

TEST_F(Claims, NameWithDotsDoesNotImitateAnObject) {
  EXPECT_FALSE(matches("a.b=x", R"("a":{},"a.b":"x")"));
  EXPECT_FALSE(matches("a.b=x", R"("a.b":"x")", R"("a":{"b":"y"})"));
  EXPECT_TRUE(matches("a.b=y", R"("a":{"b":"y"},"a.b":"x")"));
  EXPECT_FALSE(matches("a.b.c=x", R"("a":{"b":[{"c":"y"}],"b.c":"x"})"));
  EXPECT_FALSE(matches("realm_access.roles=x", R"("realm_access.roles":"x")"));
  EXPECT_FALSE(
      matches("resource_access.a.roles=x", R"("resource_access":{"a":{},"a.roles":["x"]})"));
  EXPECT_TRUE(matches("https://a.com/roles=x", R"("https://a.com/roles":["x"])"));
  EXPECT_TRUE(matches("kubernetes.io.namespace=x", R"("kubernetes.io":{"namespace":"x"})"));
  EXPECT_TRUE(matches("resource_access.a.v2.roles=x",
                      R"("resource_access":{"a":{},"a.v2":{"roles":["x"]}})"));
}

TEST_F(Claims, HugeOneIsOmittedAndTheOthersAreKept) {
  std::string huge = '"' + std::string(1000, 'n') + R"(":[1)";
  for (int i = 0; i < 10'000; ++i) huge += ",1";
  EXPECT_THAT(convert(huge + "]").claims, ElementsAre(Claim("sub", "s")));
  EXPECT_THAT(omissions_, ElementsAre(HasSubstr("too many values")));
}

TEST_F(Claims, OnlyAnAddressAlsoMatchesInLowercase) {
  EXPECT_TRUE(matches("email=ada@x", R"("email":"Ada@X")"));
  EXPECT_TRUE(matches("email=Ada@X", R"("email":"Ada@X")"));
  EXPECT_FALSE(matches("groups=devs", R"("groups":"Devs")"));
}

TEST_F(Claims, DomainMatchesOnlyItsOwnAddresses) {
  EXPECT_TRUE(matches("upn=*@x.com", R"("upn":["a@y.com","b@X.com"])"));
  EXPECT_FALSE(matches("upn=*@x.com",
                       R"("upn":["a@b.x.com","a@x.com.y","a@y@x.com","x.com"],"z":"a@x.com")"));
  for (const char* match : {"c:e=*@", "c:e=*@x*", "c:e=*x.com", "c:e=a*@x"}) {
    EXPECT_FALSE(RoleMatch::parse(match).has_value()) << match;
  }
}

TEST_F(Claims, OneRoleCannotFillTheUserTable) {
  AccessTable users;
  for (const std::string name : {"large", "small"}) {
    users.put({.name = name,
               .kind = UserKind::kRole,
               .matches = {RoleMatch::parse("corp:groups=" + name).value()}});
  }
  const ExternalIdentity newcomer = convert(R"("groups":"large")");
  ExternalIdentity member = newcomer;
  while (users.size() < 10'000 && check_room_for(users, newcomer, WallTime())) {
    member.subject = "u" + std::to_string(10'000 + users.size());
    users.put({.name = member.subject,
               .kind = UserKind::kExternal,
               .identity = member,
               .roles = {"large"}});
  }
  EXPECT_EQ(users.size(), 9000U);
  EXPECT_TRUE(check_room_for(users, member, WallTime()).has_value());
  EXPECT_TRUE(check_room_for(users, convert(R"("groups":"small")"), WallTime()).has_value());
  EXPECT_TRUE(check_room_for(users, newcomer, WallTime(2 * kDay)).has_value());
  users.put({.name = "idle",
             .kind = UserKind::kExternal,
             .identity = newcomer,
             .last_login = WallTime(-2 * kDay)});
  EXPECT_FALSE(check_room_for(users, newcomer, WallTime()).has_value());
}

}  // namespace
}  // namespace lignum::server::sso::claims_test
