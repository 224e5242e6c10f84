#include "server/sso/jwt.h"

#include <cjose/jwk.h>
#include <cjose/jws.h>
#include <fmt/format.h>
#include <openssl/err.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server::sso {

namespace {

namespace json = boost::json;

// How far the issuer's clock may be ahead of this node's.
constexpr Duration kIssuerClockLeeway = kMinute;

std::unexpected<Error> invalid_token(std::string_view why) {
  return fail(Errc::kUnauthenticated, fmt::format("invalid JWT: {}", why));
}

std::optional<json::object> decode_jwt_part(std::string_view part) {
  const std::optional<std::string> text = decode_base64url(part);
  return text ? parse_json_object(*text) : std::nullopt;
}

Result<void> check_jwt_header(const json::object& header) {
  const std::string algorithm = string_member(header, "alg");
  if (algorithm != "RS256" && algorithm != "PS256" && algorithm != "ES256") {
    return invalid_token("it must be signed with RS256, PS256 or ES256");
  }
  if (header.contains("crit")) return invalid_token("it requires an unsupported extension");
  // An issuer signs other kinds of tokens, such as logout tokens, with the same keys.
  const std::string type = ascii_lowercase(string_member(header, "typ"));
  if (type.ends_with("+jwt") && type != "at+jwt" && type != "application/at+jwt") {
    return invalid_token("it is neither an ID token nor an access token");
  }
  return {};
}

// Reads a NumericDate. Returns nullopt if the claim is absent.
Result<std::optional<WallTime>> time_claim(const json::object& claims, std::string_view name) {
  constexpr double kSecondsMax = 1e11;
  const json::value* const value = claims.if_contains(name);
  if (value == nullptr) return std::nullopt;
  const double seconds = value->is_number() ? value->to_number<double>() : -1;
  if (seconds >= 0 && seconds < kSecondsMax) {
    return WallTime(static_cast<std::int64_t>(seconds) * kSecond);
  }
  return invalid_token(fmt::format("its claim '{}' is not a time", name));
}

}  // namespace

std::optional<json::object> parse_json_object(std::string_view text) {
  boost::system::error_code error;
  json::value value = json::parse(text, error);
  if (error || !value.is_object()) return std::nullopt;
  return std::move(value.get_object());
}

std::string string_member(const json::object& object, std::string_view name) {
  const json::value* const value = object.if_contains(name);
  return value != nullptr && value->is_string() ? std::string(value->get_string()) : std::string();
}

bool member_contains(const json::object& object, std::string_view name, std::string_view wanted) {
  const auto equals = [wanted](const json::value& value) {
    return value.is_string() && std::string_view(value.get_string()) == wanted;
  };
  const json::value* const value = object.if_contains(name);
  if (value == nullptr) return false;
  return value->is_array() ? std::ranges::any_of(value->get_array(), equals) : equals(*value);
}

std::string quote_provider(std::string_view text) {
  constexpr std::size_t kBytesMax = 200;
  return visible(text.substr(0, utf8_boundary(text, kBytesMax)));
}

bool looks_like_jwt(std::string_view text) { return std::ranges::count(text, '.') == 2; }

Result<Jwt> Jwt::parse(std::string_view text, std::size_t bytes_max) {
  if (text.size() > bytes_max) {
    return invalid_token(fmt::format("it has more than {} bytes", bytes_max));
  }
  if (!looks_like_jwt(text)) return invalid_token("it must have three parts, separated by dots");
  const std::size_t first = text.find('.');
  const std::size_t second = text.rfind('.');
  const auto header = decode_jwt_part(text.substr(0, first));
  auto claims = decode_jwt_part(text.substr(first + 1, second - first - 1));
  const auto signature = decode_base64url(text.substr(second + 1));
  if (!header || !claims || !signature) return invalid_token("it cannot be decoded");
  TRY(check_jwt_header(*header));
  return Jwt{.text = std::string(text),
             .algorithm = string_member(*header, "alg"),
             .key_id = string_member(*header, "kid"),
             .signature_bytes = signature->size(),
             .claims = *std::move(claims)};
}

struct KeySet::Key {
  std::string id;
  // Empty if the key does not restrict it.
  std::string algorithm;
  bool is_rsa = false;
  std::size_t signature_bytes = 0;
  std::shared_ptr<cjose_jwk_t> jwk{};
  // The JSON from which `jwk` was imported.
  std::string text{};

  // Returns null if the key is unsuitable.
  static std::shared_ptr<const Key> import(const json::object& given) {
    constexpr std::size_t kRsaBytesMin = 256;
    constexpr std::size_t kRsaBytesMax = 1024;
    constexpr std::size_t kP256SignatureBytes = 64;
    if (given.contains("use") && string_member(given, "use") != "sig") return nullptr;
    const std::string type = string_member(given, "kty");
    Key key{.id = string_member(given, "kid"),
            .algorithm = string_member(given, "alg"),
            .is_rsa = type == "RSA",
            .signature_bytes = kP256SignatureBytes};
    if (key.is_rsa) {
      const std::string modulus = decode_base64url(string_member(given, "n")).value_or("");
      key.signature_bytes = strip_left(modulus, std::string_view("\0", 1)).size();
      if (key.signature_bytes < kRsaBytesMin || key.signature_bytes > kRsaBytesMax) return nullptr;
    } else if (type != "EC" || string_member(given, "crv") != "P-256") {
      return nullptr;
    }
    // cjose sees only the public parameters, and all of them.
    json::object parameters = {{"kty", json::string(type)}};
    using Names = std::vector<std::string_view>;
    for (const std::string_view name : key.is_rsa ? Names{"n", "e"} : Names{"crv", "x", "y"}) {
      const std::string value = string_member(given, name);
      if (value.empty()) return nullptr;
      parameters[name] = value;
    }
    key.text = json::serialize(parameters);
    cjose_jwk_t* const jwk = cjose_jwk_import(key.text.data(), key.text.size(), nullptr);
    ERR_clear_error();
    if (jwk == nullptr) return nullptr;
    key.jwk.reset(jwk, cjose_jwk_release);
    return std::make_shared<const Key>(std::move(key));
  }

  [[nodiscard]] bool fits(const Jwt& jwt) const {
    return (jwt.key_id.empty() || jwt.key_id == id) && is_rsa == (jwt.algorithm != "ES256") &&
           (algorithm.empty() || algorithm == jwt.algorithm);
  }

  [[nodiscard]] bool has_signed(const Jwt& jwt) const {
    // A signature of any other length is invalid, and is kept away from cjose's buffers.
    if (!fits(jwt) || jwt.signature_bytes != signature_bytes) return false;
    const std::unique_ptr<cjose_jws_t, void (*)(cjose_jws_t*)> jws(
        cjose_jws_import(jwt.text.data(), jwt.text.size(), nullptr), cjose_jws_release);
    const bool valid = jws != nullptr && cjose_jws_verify(jws.get(), jwk.get(), nullptr);
    ERR_clear_error();
    return valid;
  }
};

Result<KeySet> KeySet::parse(std::string_view text) {
  const std::optional<json::object> document = parse_json_object(text);
  const json::value* const keys = document ? document->if_contains("keys") : nullptr;
  if (keys == nullptr || !keys->is_array() || keys->get_array().size() > kKeysMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a key set must be a JSON object whose array \"keys\" has at most {} "
                            "entries",
                            kKeysMax));
  }
  KeySet set = from_array(keys->get_array());
  if (!set.keys_.empty()) return set;
  return fail(Errc::kInvalidArgument,
              "the key set has no signature key that is RSA with at least 2048 bits or P-256");
}

KeySet KeySet::from_array(const json::array& keys) {
  KeySet set;
  for (const json::value& given : keys) {
    auto key = given.is_object() ? Key::import(given.get_object()) : nullptr;
    if (key != nullptr) set.keys_.push_back(std::move(key));
    if (set.keys_.size() == kKeysMax) break;
  }
  return set;
}

bool KeySet::contains(std::string_view key) const {
  return std::ranges::any_of(keys_, [key](const auto& each) { return each->text == key; });
}

bool KeySet::has_key_for(const Jwt& jwt) const {
  return std::ranges::any_of(keys_, [&jwt](const auto& key) { return key->fits(jwt); });
}

Result<std::string> KeySet::verify(const Jwt& jwt) const {
  for (const auto& key : keys_) {
    if (key->has_signed(jwt)) return key->text;
  }
  return invalid_token(has_key_for(jwt) ? "its signature is wrong"
                                        : "the provider has no key with its key ID and algorithm");
}

Result<WallTime> check_claims(const Jwt& jwt, const ExpectedClaims& expected, WallTime now) {
  const json::object& claims = jwt.claims;
  if (string_member(claims, "iss") != expected.issuer) {
    return invalid_token(fmt::format("its issuer is not {}", expected.issuer));
  }
  if (!member_contains(claims, "aud", expected.audience)) {
    return invalid_token(fmt::format("its audience is not '{}'", expected.audience));
  }
  if (expected.is_id_token && claims.contains("azp") &&
      string_member(claims, "azp") != expected.audience) {
    return invalid_token("it was issued to another client");
  }
  if (expected.nonce &&
      (expected.nonce->empty() || string_member(claims, "nonce") != *expected.nonce)) {
    return invalid_token("its nonce is not that of this login");
  }
  if (string_member(claims, "sub").empty()) return invalid_token("it has no subject");
  TRY_ASSIGN(expires, time_claim(claims, "exp"));
  if (!expires) return invalid_token("it has no expiry");
  if (now >= *expires) return invalid_token("it expired at " + rfc3339(*expires, Zone::kUtc));
  for (const std::string_view name : {"nbf", "iat"}) {
    TRY_ASSIGN(start, time_claim(claims, name));
    if (!start || *start <= now + kIssuerClockLeeway) continue;
    return invalid_token(
        fmt::format("it is not valid before {}; check the clocks", rfc3339(*start, Zone::kUtc)));
  }
  return *expires;
}

std::optional<WallTime> issued_at(const Jwt& jwt) {
  return time_claim(jwt.claims, jwt.claims.contains("iat") ? "iat" : "nbf").value_or(std::nullopt);
}

}  // namespace lignum::server::sso
