#include "server/sso/oidc_client.h"

#include <fmt/format.h>
#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstddef>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/external_identity.h"
#include "server/process/outbound_http.h"
#include "server/sso/claims.h"
#include "server/sso/jwt.h"
#include "storage/text/encoding.h"

namespace lignum::server::sso {

namespace {

namespace json = boost::json;

constexpr std::size_t kProviderResponseBytesMax = std::size_t{256} << 10;
constexpr Duration kFetchWaitMax = kSecond;
// Begins a device code of the form PREFIX VERIFIER "." CODE. Clients return only the device code
// when they poll, and nodes keep no state, so the PKCE verifier has to travel inside it.
constexpr std::string_view kPkceCodePrefix = "lignum-pkce.";

std::string random_secret() {
  std::array<unsigned char, 32> bytes{};
  CHECK(RAND_bytes(bytes.data(), bytes.size()) == 1);
  return encode_base64url({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
}

std::string pkce_challenge(std::string_view verifier) {
  const net::KeyHash hash = net::hash_key(verifier);
  return encode_base64url({reinterpret_cast<const char*>(hash.data()), hash.size()});
}

// Omits parameters without a value (RFC 6749, section 3.1).
std::string encode_form(std::span<const std::pair<std::string_view, std::string_view>> form) {
  std::string out;
  for (const auto& [name, value] : form) {
    if (value.empty()) continue;
    out += fmt::format("{}{}={}", out.empty() ? "" : "&", name, percent_encode(value));
  }
  return out;
}

OutboundRequest provider_request(std::string url) {
  return {.url = std::move(url),
          .headers = {"Accept: application/json"},
          .timeout = std::chrono::ceil<std::chrono::milliseconds>(OidcClient::kRequestTimeout),
          .response_bytes_max = kProviderResponseBytesMax};
}

}  // namespace

OidcClient::OidcClient(Deps deps, OidcClient* previous) : deps_(std::move(deps)) {
  if (!provider().jwks.empty()) {
    // The metadata leader has validated the set.
    keys_ = std::make_shared<const KeySet>(KeySet::parse(provider().jwks).value_or(KeySet()));
  } else if (previous != nullptr && previous->provider().jwks.empty() &&
             previous->provider().issuer == provider().issuer) {
    keys_ = previous->known_keys();
  }
}

Error OidcClient::provider_error(std::string_view why) const {
  return {Errc::kUnavailable, fmt::format("cannot use provider '{}': {}", provider().name, why)};
}

Result<json::object> OidcClient::get_json(const std::string& url) const {
  const auto response = deps_.send(provider_request(url));
  if (!response) return std::unexpected(provider_error(response.error().message()));
  auto object = response->status == 200 ? parse_json_object(response->body) : std::nullopt;
  if (object) return *std::move(object);
  return std::unexpected(provider_error(fmt::format("{} returned status {} and no JSON document",
                                                    quote_provider(url), response->status)));
}

Result<OidcClient::Configuration> OidcClient::configuration() {
  const MonotonicTime now = deps_.now().monotonic;
  {
    const MutexLock lock(mutex_);
    if (configuration_ != nullptr && now < configuration_due_) return configuration_;
    // Other threads keep using the old one meanwhile.
    configuration_due_ = now + kRefreshPause;
  }
  const std::string& issuer = provider().issuer;
  auto fetched =
      get_json(std::string(strip_right(issuer, "/")) + "/.well-known/openid-configuration");
  if (fetched && string_member(*fetched, "issuer") != issuer) {
    fetched = std::unexpected(provider_error(
        fmt::format("it calls itself '{}', which must equal the configured issuer '{}'",
                    quote_provider(string_member(*fetched, "issuer")), issuer)));
  }
  const MutexLock lock(mutex_);
  if (fetched) {
    configuration_ = std::make_shared<const json::object>(*std::move(fetched));
    configuration_due_ = now + kRefreshEvery;
  } else if (configuration_ == nullptr) {
    return std::unexpected(fetched.error());
  }
  return configuration_;
}

Result<std::string> OidcClient::endpoint(const json::object& configuration,
                                         std::string_view name) const {
  std::string url = string_member(configuration, name);
  // The page navigates to one of these, so "javascript:" must not pass either.
  const bool downgrades = provider().issuer.starts_with("https:") && !url.starts_with("https:");
  if (is_secure_url(url) && !downgrades) return url;
  return std::unexpected(
      provider_error(fmt::format("its configuration has no {} with an https:// URL", name)));
}

std::string OidcClient::scopes(const json::object& configuration) const {
  if (!provider().scopes.empty()) return provider().scopes;
  // Some providers need this scope for the claim, and others reject it.
  return member_contains(configuration, "scopes_supported", "groups")
             ? "openid profile email groups"
             : "openid profile email";
}

bool OidcClient::uses_device_client(Flow flow) const {
  return flow == Flow::kDevice && !provider().device_client_id.empty();
}

const std::string& OidcClient::client_id(Flow flow) const {
  return uses_device_client(flow) ? provider().device_client_id : provider().client_id;
}

Result<json::object> OidcClient::post_form(const json::object& configuration, Flow flow,
                                           std::string_view endpoint_name, Form form) const {
  TRY_ASSIGN(url, endpoint(configuration, endpoint_name));
  OutboundRequest request = provider_request(std::move(url));
  const std::string id = percent_encode(client_id(flow));
  const std::string secret = percent_encode(
      uses_device_client(flow) ? provider().device_client_secret : provider().client_secret);
  constexpr std::string_view kMethods = "token_endpoint_auth_methods_supported";
  const bool offers_only_post = member_contains(configuration, kMethods, "client_secret_post") &&
                                !member_contains(configuration, kMethods, "client_secret_basic");
  const std::string& method = provider().client_auth;
  std::string body = encode_form(form);
  if (secret.empty() || method == "post" || (method.empty() && offers_only_post)) {
    body += "&client_id=" + id + (secret.empty() ? "" : "&client_secret=" + secret);
  } else {
    request.headers.push_back("Authorization: Basic " + encode_base64(id + ":" + secret));
    // Okta refuses an ID in both places, but Ory's device endpoint reads it only from the form.
    if (method.empty() && flow == Flow::kDevice) body += "&client_id=" + id;
  }
  request.body = std::move(body);
  const auto response = deps_.send(std::move(request));
  if (!response) return std::unexpected(provider_error(response.error().message()));
  auto object = response->status < 500 ? parse_json_object(response->body) : std::nullopt;
  // A rate limit is temporary, and must not end a login as a refusal does.
  if (object && response->status == 429 && string_member(*object, "error") != "slow_down")
    object.reset();
  if (object && (response->status == 200 || object->contains("error"))) return *std::move(object);
  return std::unexpected(
      provider_error(fmt::format("its {} returned status {}", endpoint_name, response->status)));
}

Result<void> OidcClient::check_granted(const json::object& response) const {
  if (!response.contains("error")) return {};
  const std::string description = string_member(response, "error_description");
  return fail(Errc::kUnauthenticated,
              fmt::format("provider '{}' refused the login: {}", provider().name,
                          quote_provider(string_member(response, "error") +
                                         (description.empty() ? "" : " (" + description + ")"))));
}

Result<AuthorizationRequest> OidcClient::start_code_flow(std::string_view redirect_uri) {
  TRY_ASSIGN(known, configuration());
  TRY_ASSIGN(url, endpoint(*known, "authorization_endpoint"));
  AuthorizationRequest request{.url = url,
                               .state = random_secret(),
                               .nonce = random_secret(),
                               .code_verifier = random_secret()};
  const std::string challenge = pkce_challenge(request.code_verifier);
  const std::string scope = scopes(*known);
  const Form query = {{"response_type", "code"},      {"client_id", provider().client_id},
                      {"redirect_uri", redirect_uri}, {"scope", scope},
                      {"state", request.state},       {"nonce", request.nonce},
                      {"code_challenge", challenge},  {"code_challenge_method", "S256"}};
  request.url += (url.contains('?') ? "&" : "?") + encode_form(query);
  return request;
}

Result<VerifiedIdentity> OidcClient::redeem_code(const CodeGrant& grant) {
  TRY_ASSIGN(known, configuration());
  // A code of another provider must not be sent to this one.
  const json::value* const names_itself =
      known->if_contains("authorization_response_iss_parameter_supported");
  const bool has_issuer =
      !grant.issuer.empty() || (names_itself != nullptr && *names_itself == true);
  if (has_issuer && grant.issuer != provider().issuer) {
    return fail(Errc::kUnauthenticated,
                fmt::format("the code is not from provider '{}': 'iss' is missing or differs",
                            provider().name));
  }
  TRY_ASSIGN(tokens, post_form(*known, Flow::kCode, "token_endpoint",
                               {{"grant_type", "authorization_code"},
                                {"code", grant.code},
                                {"redirect_uri", grant.redirect_uri},
                                {"code_verifier", grant.code_verifier}}));
  return identify(*known, Flow::kCode, tokens, grant.nonce);
}

Result<json::object> OidcClient::start_device_flow() {
  TRY_ASSIGN(known, configuration());
  const std::string scope = scopes(*known);
  constexpr std::string_view kEndpoint = "device_authorization_endpoint";
  if (!known->contains(kEndpoint)) {
    return std::unexpected(
        provider_error("it does not offer the device flow, which a login in a terminal requires"));
  }
  TRY_ASSIGN(response, post_form(*known, Flow::kDevice, kEndpoint, {{"scope", scope}}));
  // RFC 8628 has no PKCE, so the first request omits it. Keycloak demands it if the client is
  // configured that way, which its discovery document does not reveal.
  if (string_member(response, "error") == "invalid_request") {
    const std::string verifier = random_secret();
    const std::string challenge = pkce_challenge(verifier);
    const Form form = {
        {"scope", scope}, {"code_challenge", challenge}, {"code_challenge_method", "S256"}};
    TRY_ASSIGN(second, post_form(*known, Flow::kDevice, kEndpoint, form));
    response = std::move(second);
    response["device_code"] =
        fmt::format("{}{}.{}", kPkceCodePrefix, verifier, string_member(response, "device_code"));
  }
  TRY(check_granted(response));
  json::object started;
  for (const std::string_view name : {"device_code", "user_code", "verification_uri",
                                      "verification_uri_complete", "expires_in", "interval"}) {
    if (const json::value* const value = response.if_contains(name)) started[name] = *value;
  }
  // Google uses the name from a draft of the RFC.
  if (const json::value* const url = response.if_contains("verification_url")) {
    started.emplace("verification_uri", *url);
  }
  return started;
}

Result<std::variant<VerifiedIdentity, DevicePending>> OidcClient::poll_device_flow(
    std::string_view device_code) {
  TRY_ASSIGN(known, configuration());
  std::string_view verifier;
  const std::size_t dot = device_code.find('.', kPkceCodePrefix.size());
  if (device_code.starts_with(kPkceCodePrefix) && dot != std::string_view::npos) {
    verifier = device_code.substr(0, dot).substr(kPkceCodePrefix.size());
    device_code.remove_prefix(dot + 1);
  }
  TRY_ASSIGN(tokens, post_form(*known, Flow::kDevice, "token_endpoint",
                               {{"grant_type", "urn:ietf:params:oauth:grant-type:device_code"},
                                {"device_code", device_code},
                                {"code_verifier", verifier}}));
  std::string error = string_member(tokens, "error");
  if (error == "authorization_pending" || error == "slow_down") {
    return DevicePending{.reason = std::move(error)};
  }
  TRY_ASSIGN(verified, identify(*known, Flow::kDevice, tokens, std::nullopt));
  return verified;
}

Result<VerifiedIdentity> OidcClient::identify(const json::object& configuration, Flow flow,
                                              const json::object& tokens,
                                              std::optional<std::string_view> nonce) {
  TRY(check_granted(tokens));
  const std::string id_token = string_member(tokens, "id_token");
  if (id_token.empty()) return std::unexpected(provider_error("it returned no ID token"));
  TRY_ASSIGN(jwt, Jwt::parse(id_token, kProviderResponseBytesMax));
  TRY(verify_signature(jwt, Source::kProvider));
  TRY_ASSIGN(expires, check_claims(jwt,
                                   {.issuer = provider().issuer,
                                    .audience = client_id(flow),
                                    .is_id_token = true,
                                    .nonce = nonce},
                                   deps_.now().wall));
  std::vector<std::string> omissions;
  // Many providers put the groups only there (OpenID Connect Core, section 5.4).
  TRY_ASSIGN(more, user_info(configuration, string_member(tokens, "access_token"), omissions));
  if (!more.empty() && string_member(more, "sub") != string_member(jwt.claims, "sub")) {
    return std::unexpected(provider_error("its userinfo_endpoint describes another subject"));
  }
  TRY_ASSIGN(identity, identity_of(provider().name, jwt.claims, std::move(more), omissions));
  // The login supersedes the JWTs of the same second. One of them is its own access token, which
  // often lacks the groups.
  identity.issued = issued_at(jwt).value_or(deps_.now().wall) + kMillisecond;
  return VerifiedIdentity{.identity = std::move(identity),
                          .issuer = provider().issuer,
                          .expires = expires,
                          .omissions = std::move(omissions)};
}

Result<json::object> OidcClient::user_info(const json::object& configuration,
                                           const std::string& access_token,
                                           std::vector<std::string>& omissions) const {
  const auto is_graphic = [](char c) { return c > ' ' && c <= '~'; };
  if (!configuration.contains("userinfo_endpoint") || access_token.empty() ||
      !std::ranges::all_of(access_token, is_graphic)) {
    return json::object();
  }
  TRY_ASSIGN(url, endpoint(configuration, "userinfo_endpoint"));
  OutboundRequest request = provider_request(std::move(url));
  request.headers.push_back("Authorization: Bearer " + access_token);
  const auto response = deps_.send(std::move(request));
  if (!response) return std::unexpected(provider_error(response.error().message()));
  // A login without these claims would silently lose roles.
  if (response->status >= 500 || response->status == 429) {
    return std::unexpected(
        provider_error(fmt::format("its userinfo_endpoint returned status {}", response->status)));
  }
  auto claims = response->status == 200 ? parse_json_object(response->body) : std::nullopt;
  if (claims) return *std::move(claims);
  // Some providers, such as AD FS, routinely refuse this request, and the ID token suffices.
  omissions.push_back(fmt::format("the userinfo_endpoint returned status {} and no claims in JSON",
                                  response->status));
  return json::object();
}

Result<VerifiedIdentity> OidcClient::verify_bearer(const Jwt& jwt) {
  // The cheap checks come first, so that an expired token causes no request.
  TRY_ASSIGN(expires,
             check_claims(jwt, {.issuer = provider().issuer, .audience = provider().audience},
                          deps_.now().wall));
  TRY_ASSIGN(key, verify_signature(jwt, Source::kCaller));
  std::vector<std::string> omissions;
  TRY_ASSIGN(identity, identity_of(provider().name, jwt.claims, {}, omissions));
  identity.issued = issued_at(jwt).value_or(WallTime());
  return VerifiedIdentity{.identity = std::move(identity),
                          .issuer = provider().issuer,
                          .expires = expires,
                          .omissions = std::move(omissions),
                          .audience = provider().audience,
                          .signing_key = std::move(key)};
}

std::shared_ptr<const KeySet> OidcClient::known_keys() {
  const MutexLock lock(mutex_);
  return keys_;
}

bool OidcClient::has_key(std::string_view key) {
  const auto keys = known_keys();
  return keys != nullptr && keys->contains(key);
}

bool OidcClient::keys_are_due() {
  const MutexLock lock(mutex_);
  return provider().jwks.empty() && !fetching_keys_ && deps_.now().monotonic >= keys_due_;
}

void OidcClient::refresh_keys_if_due() {
  if (keys_are_due()) refresh_keys(Source::kCaller);
}

Result<std::string> OidcClient::verify_signature(const Jwt& jwt, Source source) {
  std::shared_ptr<const KeySet> keys = known_keys();
  if (keys != nullptr && !keys_are_due()) {
    auto key = keys->verify(jwt);
    if (key || !provider().jwks.empty()) return key;
  }
  const bool refreshed = refresh_keys(source);
  std::optional<Error> error;
  {
    const MutexLock lock(mutex_);
    keys = keys_;
    error = keys_error_;
  }
  if (keys != nullptr && keys->has_key_for(jwt)) return keys->verify(jwt);
  if (error) return std::unexpected(*error);
  if (refreshed && keys != nullptr) return keys->verify(jwt);
  // The provider may have just rotated its keys, and clients do not retry a refusal.
  return fail(Errc::kUnavailable,
              fmt::format("the JWT's key is not among those of provider '{}', which were requested "
                          "less than {} s ago; retry",
                          provider().name, kRefreshPause / kSecond));
}

bool OidcClient::refresh_keys(Source source) {
  {
    const MutexLock lock(mutex_);
    while (fetching_keys_) {
      if (source == Source::kProvider) {
        keys_fetched_.wait(mutex_);
      } else if (!keys_fetched_.wait_until(
                     mutex_, std::chrono::steady_clock::time_point(fetch_wait_ends_))) {
        // Forged tokens for a provider that hangs must not occupy the threads that all providers
        // share.
        return false;
      }
    }
    if (source == Source::kCaller && deps_.now().monotonic < keys_paused_until_) return false;
    fetching_keys_ = true;
    fetch_wait_ends_ = std::chrono::steady_clock::now() + kFetchWaitMax;
  }
  auto fetched = fetch_keys();
  if (!fetched && known_keys() != nullptr) {
    deps_.warn(fetched.error().message() + "; its previous signing keys remain trusted");
  }
  const MonotonicTime now = deps_.now().monotonic;
  const MutexLock lock(mutex_);
  fetching_keys_ = false;
  keys_fetched_.notify_all();
  keys_paused_until_ = now + kRefreshPause;
  keys_due_ = now + (fetched ? kRefreshEvery : kMinute);
  keys_error_ = fetched ? std::nullopt : std::optional(fetched.error());
  if (fetched) keys_ = std::make_shared<const KeySet>(*std::move(fetched));
  return true;
}

Result<KeySet> OidcClient::fetch_keys() {
  TRY_ASSIGN(known, configuration());
  TRY_ASSIGN(url, endpoint(*known, "jwks_uri"));
  TRY_ASSIGN(document, get_json(url));
  // An empty set is not an outage: the provider has withdrawn all its keys.
  if (const auto* const keys = document["keys"].if_array()) return KeySet::from_array(*keys);
  return std::unexpected(provider_error("its jwks_uri returned no key set"));
}

}  // namespace lignum::server::sso
