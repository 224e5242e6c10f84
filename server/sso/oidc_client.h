#pragma once

// The requests of a node to one OpenID Connect provider: discovery, keys, the authorization code
// flow with PKCE (RFC 7636) and the device flow (RFC 8628).

#include <boost/json/object.hpp>
#include <chrono>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/external_identity.h"
#include "server/base/env.h"
#include "server/process/outbound_http.h"
#include "server/sso/jwt.h"

namespace lignum::server::sso {

// An identity from a verified token.
struct VerifiedIdentity {
  ExternalIdentity identity;
  // Empty for a proxy.
  std::string issuer{};
  WallTime expires{};
  // Describes the claims that `identity` lacks although the provider may have them.
  std::vector<std::string> omissions{};
  // Only for a program's JWT: the audience that was checked, and the result of KeySet::verify().
  std::string audience{};
  std::string signing_key{};
};

// The start of a code flow. The browser keeps the last three until it returns from `url`.
struct AuthorizationRequest {
  std::string url;
  std::string state;
  std::string nonce;
  std::string code_verifier;
};

// What the browser has when it returns.
struct CodeGrant {
  std::string code;
  std::string code_verifier;
  std::string nonce;
  std::string redirect_uri;
  // The parameter `iss` of the redirect (RFC 9207). May be empty.
  std::string issuer;
};

// The person has not confirmed a device flow yet.
struct DevicePending {
  // "authorization_pending" or "slow_down".
  std::string reason;
};

// Caches the provider's configuration and keys, and keeps using them while it is unreachable.
//
// Thread-safe. Methods that return a Result may block for several requests of kRequestTimeout each.
// They fail with kUnavailable if the provider cannot be reached or misbehaves, and with
// kUnauthenticated if it refuses or its token is invalid.
class OidcClient {
 public:
  static constexpr Duration kRequestTimeout = 5 * kSecond;
  // A key that the provider has withdrawn is trusted for at most this long.
  static constexpr Duration kRefreshEvery = 10 * kMinute;
  // Forged tokens cause at most one request for keys in this time.
  static constexpr Duration kRefreshPause = 10 * kSecond;

  struct Deps {
    std::shared_ptr<const Provider> provider;
    CopyableFunction<Result<OutboundResponse>(OutboundRequest)> send;
    CopyableFunction<Now()> now;
    CopyableFunction<void(const std::string&)> warn;
  };
  // `previous` is the client for the provider's former settings, or null. The keys that it has
  // fetched are kept, so that a change of the settings during an outage locks out no program.
  explicit OidcClient(Deps deps, OidcClient* previous = nullptr);

  [[nodiscard]] const Provider& provider() const { return *deps_.provider; }

  [[nodiscard]] Result<AuthorizationRequest> start_code_flow(std::string_view redirect_uri);
  [[nodiscard]] Result<VerifiedIdentity> redeem_code(const CodeGrant& grant);
  // Returns the members of the response of RFC 8628, section 3.2. If the provider demands PKCE,
  // `device_code` also contains the code verifier.
  [[nodiscard]] Result<boost::json::object> start_device_flow();
  [[nodiscard]] Result<std::variant<VerifiedIdentity, DevicePending>> poll_device_flow(
      std::string_view device_code);
  // Verifies a token that a program has presented.
  [[nodiscard]] Result<VerifiedIdentity> verify_bearer(const Jwt& jwt);

  // True if a VerifiedIdentity::signing_key is among the provider's keys, as far as they are known.
  [[nodiscard]] bool has_key(std::string_view key) EXCLUDES(mutex_);
  [[nodiscard]] bool keys_are_due() EXCLUDES(mutex_);
  // Blocks while it fetches the keys.
  void refresh_keys_if_due() EXCLUDES(mutex_);

 private:
  using Configuration = std::shared_ptr<const boost::json::object>;
  using Form = std::initializer_list<std::pair<std::string_view, std::string_view>>;
  // Where a token comes from. Only one from the provider itself always justifies a key refresh.
  enum class Source : bool { kCaller, kProvider };
  enum class Flow : bool { kCode, kDevice };

  [[nodiscard]] Error provider_error(std::string_view why) const;
  [[nodiscard]] Result<boost::json::object> get_json(const std::string& url) const;
  [[nodiscard]] Result<Configuration> configuration() EXCLUDES(mutex_);
  // Returns the URL in the member `name` of the configuration.
  [[nodiscard]] Result<std::string> endpoint(const boost::json::object& configuration,
                                             std::string_view name) const;
  [[nodiscard]] std::string scopes(const boost::json::object& configuration) const;
  [[nodiscard]] bool uses_device_client(Flow flow) const;
  [[nodiscard]] const std::string& client_id(Flow flow) const;
  // Posts a form as the client of `flow`. An OAuth error response (RFC 6749, section 5.2) is a
  // result.
  [[nodiscard]] Result<boost::json::object> post_form(const boost::json::object& configuration,
                                                      Flow flow, std::string_view endpoint_name,
                                                      Form form) const;
  // Fails if `response` is an OAuth error response.
  [[nodiscard]] Result<void> check_granted(const boost::json::object& response) const;
  [[nodiscard]] Result<VerifiedIdentity> identify(const boost::json::object& configuration,
                                                  Flow flow, const boost::json::object& tokens,
                                                  std::optional<std::string_view> nonce);
  // Returns the claims of the UserInfo endpoint; none if the provider does not offer them. If
  // it withholds them, `omissions` says so.
  [[nodiscard]] Result<boost::json::object> user_info(const boost::json::object& configuration,
                                                      const std::string& access_token,
                                                      std::vector<std::string>& omissions) const;
  [[nodiscard]] std::shared_ptr<const KeySet> known_keys() EXCLUDES(mutex_);
  // Returns the signing key.
  [[nodiscard]] Result<std::string> verify_signature(const Jwt& jwt, Source source)
      EXCLUDES(mutex_);
  // Fetches the keys, or waits for the thread that does. Returns false if it is too soon, or if
  // that thread is slow.
  bool refresh_keys(Source source) EXCLUDES(mutex_);
  [[nodiscard]] Result<KeySet> fetch_keys();

  const Deps deps_;
  Mutex mutex_;
  ConditionVariable keys_fetched_;
  Configuration configuration_ GUARDED_BY(mutex_);
  MonotonicTime configuration_due_ GUARDED_BY(mutex_);
  // Null until a fetch has succeeded.
  std::shared_ptr<const KeySet> keys_ GUARDED_BY(mutex_);
  // The error of the last fetch.
  std::optional<Error> keys_error_ GUARDED_BY(mutex_);
  MonotonicTime keys_due_ GUARDED_BY(mutex_);
  MonotonicTime keys_paused_until_ GUARDED_BY(mutex_);
  bool fetching_keys_ GUARDED_BY(mutex_) = false;
  // When the tokens of callers stop waiting for that fetch.
  std::chrono::steady_clock::time_point fetch_wait_ends_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::sso
