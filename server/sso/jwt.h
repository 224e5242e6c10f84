#pragma once

// Parses and verifies JSON Web Tokens (RFC 7519), following the best practices of RFC 8725. Error
// messages never quote a token. The functions read no clock and are thread-safe.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::server::sso {

// A hello with such a token stays below net::kUnauthenticatedBytesMax.
inline constexpr std::size_t kJwtBytesMax = std::size_t{15} << 10;

// Returns nullopt unless `text` is a JSON object.
[[nodiscard]] std::optional<boost::json::object> parse_json_object(std::string_view text);
// Returns an empty string unless the member exists and is a string.
[[nodiscard]] std::string string_member(const boost::json::object& object, std::string_view name);
// True if the member is the string `wanted`, or an array that contains it.
[[nodiscard]] bool member_contains(const boost::json::object& object, std::string_view name,
                                   std::string_view wanted);

// Truncates and escapes a provider's text, so that a message can quote it.
[[nodiscard]] std::string quote_provider(std::string_view text);

// Distinguishes a JWT from a user's key.
[[nodiscard]] bool looks_like_jwt(std::string_view text);

// A well-formed token. Nothing in it can be trusted until KeySet::verify() has succeeded.
struct Jwt {
  std::string text;
  // RS256, PS256 or ES256.
  std::string algorithm;
  // May be empty.
  std::string key_id;
  std::size_t signature_bytes = 0;
  boost::json::object claims;

  // Fails with kUnauthenticated.
  [[nodiscard]] static Result<Jwt> parse(std::string_view text,
                                         std::size_t bytes_max = kJwtBytesMax);
};

// The public keys of an issuer. Immutable.
class KeySet {
 public:
  static constexpr std::size_t kKeysMax = 64;

  // Parses a JWK Set (RFC 7517), and keeps the signature keys that are RSA with 2048 to 8192 bits
  // or P-256. Fails with kInvalidArgument if there is none, or more than kKeysMax.
  [[nodiscard]] static Result<KeySet> parse(std::string_view text);
  // Keeps the first kKeysMax such keys of the member "keys" of a JWK Set. The result may be empty.
  [[nodiscard]] static KeySet from_array(const boost::json::array& keys);

  // True if the set has a key with the token's key ID, if any, for the token's algorithm.
  [[nodiscard]] bool has_key_for(const Jwt& jwt) const;
  // Checks the signature, and returns the public parameters of the key that made it. Unlike a key
  // ID, they cannot be absent or reused. Fails with kUnauthenticated.
  [[nodiscard]] Result<std::string> verify(const Jwt& jwt) const;
  // `key` is a result of verify(), possibly of another set.
  [[nodiscard]] bool contains(std::string_view key) const;

 private:
  struct Key;

  std::vector<std::shared_ptr<const Key>> keys_;
};

struct ExpectedClaims {
  std::string_view issuer;
  std::string_view audience;
  // For an ID token, the audience is the client ID, and the token must have been issued to it.
  bool is_id_token = false;
  std::optional<std::string_view> nonce{};
};

// Checks issuer, audience, subject, nonce and validity period, and returns when the token expires.
// Fails with kUnauthenticated.
[[nodiscard]] Result<WallTime> check_claims(const Jwt& jwt, const ExpectedClaims& expected,
                                            WallTime now);

// Returns the claim `iat`, or else `nbf`; nullopt if the token has neither.
[[nodiscard]] std::optional<WallTime> issued_at(const Jwt& jwt);

}  // namespace lignum::server::sso
