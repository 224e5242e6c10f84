// Tests the checks of ID tokens that a well-behaved provider cannot trigger.
// tests/e2e/security/sso_test.py tests signatures.

#include "server/sso/jwt.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "raft/base/time.h"
#include "server/access/external_identity.h"
#include "storage/text/encoding.h"

namespace lignum::server::sso::jwt_test {
namespace {

using ::testing::HasSubstr;

// Returns the error for a token with these claims in addition to valid ones.
std::string refusal_of_id_token(const std::string& claims, std::string_view nonce = "n") {
  const std::string payload =
      R"({"iss":"i","aud":"c","sub":"s","exp":9,"nonce":"n")" + claims + "}";
  const Jwt jwt =
      Jwt::parse(encode_base64url(R"({"alg":"ES256"})") + "." + encode_base64url(payload) + ".")
          .value();
  const auto checked =
      check_claims(jwt, {.issuer = "i", .audience = "c", .is_id_token = true, .nonce = nonce},
                   WallTime(kSecond));
  return checked ? "" : checked.error().message();
}

TEST(Jwt, IdTokenMustBelongToThisClientAndLogin) {
  EXPECT_EQ(refusal_of_id_token(""), "");
  EXPECT_EQ(refusal_of_id_token(R"(,"aud":["d","c"],"azp":"c")"), "");
  EXPECT_THAT(refusal_of_id_token(R"(,"aud":["d","c"],"azp":"d")"), HasSubstr("another client"));
  EXPECT_THAT(refusal_of_id_token(R"(,"aud":"d")"), HasSubstr("audience"));
  EXPECT_THAT(refusal_of_id_token(R"(,"iss":"j")"), HasSubstr("issuer"));
  EXPECT_THAT(refusal_of_id_token("", "m"), HasSubstr("nonce"));
  EXPECT_THAT(refusal_of_id_token(R"(,"nonce":null)", ""), HasSubstr("nonce"));
  EXPECT_THAT(refusal_of_id_token(R"(,"exp":1)"), HasSubstr("expired"));
}

TEST(Provider, PlainHttpIsSecureOnlyOnThisMachine) {
  for (const char* url :
       {"https://a", "http://localhost", "http://127.0.0.1:80/a", "http://[::1]:8"}) {
    EXPECT_TRUE(is_secure_url(url)) << url;
  }
  for (const char* url : {"http://a", "http://localhost.a", "http://localhost:80@a",
                          "http://127.0.0.12", "http://a#@localhost", "javascript:a", ""}) {
    EXPECT_FALSE(is_secure_url(url)) << url;
  }
}

}  // namespace
}  // namespace lignum::server::sso::jwt_test
