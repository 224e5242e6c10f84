#pragma once

// The types of single sign-on (docs/operating/sso.md).
//
// A provider is an OpenID Connect issuer that the cluster trusts. An external user is a person or
// program that a provider has identified, or a proxy: a local user with the permission
// `impersonate`. A claim is a statement about an external user, such as membership in a group. A
// role grants its permissions to the external users who have a claim that it matches.

#include <compare>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::server {

// Limit for the names of roles and providers.
inline constexpr std::size_t kRoleNameBytesMax = 64;
inline constexpr Duration kDefaultSession = 12 * kHour;
inline constexpr Duration kSessionMax = 30 * kDay;

struct Provider {
  std::string name;
  // The value of the claim `iss`, and the base of the discovery URL.
  std::string issuer;
  // If not empty, people can log in.
  std::string client_id{};
  // Empty for a public client.
  std::string client_secret{};
  // If not empty, programs can authenticate with a JWT that has this audience.
  std::string audience{};
  // Separated by spaces. Empty: the default.
  std::string scopes{};
  // A JWK Set (RFC 7517) that replaces the keys that the issuer publishes. May be empty.
  std::string jwks{};
  // The text of the login button. Empty: the name.
  std::string display_name{};
  // The lifetime of the key that a login creates.
  Duration session = kDefaultSession;
  // How a client's secret is sent: "basic" (in the header) or "post" (in the form). Empty: as the
  // provider's configuration suggests.
  std::string client_auth{};
  // If the ID is not empty, the device flow uses these instead of `client_id` and `client_secret`.
  std::string device_client_id{};
  std::string device_client_secret{};
  friend bool operator==(const Provider&, const Provider&) = default;
};

// Fails with kInvalidArgument, naming the invalid setting. Does not parse `jwks`.
[[nodiscard]] Result<void> check_provider(const Provider& provider);

// True for an https:// URL, and for an http:// URL whose host is this machine.
[[nodiscard]] bool is_secure_url(std::string_view url);

// One value of a claim. The name of a nested claim is its path, such as "realm_access.roles".
struct Claim {
  std::string name;
  std::string value;
  friend std::strong_ordering operator<=>(const Claim&, const Claim&) = default;
};

// A condition of a role, written as "PROVIDER:CLAIM=PATTERN".
struct RoleMatch {
  // The name of a provider or a proxy.
  std::string provider;
  std::string claim;
  // A value, a prefix followed by '*', or "*@" followed by a domain.
  std::string pattern;

  // Fails with kInvalidArgument if `text` is malformed.
  [[nodiscard]] static Result<RoleMatch> parse(std::string_view text);
  [[nodiscard]] std::string text() const;
  [[nodiscard]] bool is_domain() const { return pattern.starts_with("*@"); }
  friend bool operator==(const RoleMatch&, const RoleMatch&) = default;
};

// What a provider or a proxy says about an external user.
struct ExternalIdentity {
  // The name of the provider or the proxy.
  std::string provider;
  // Identifies the user at the provider, and never changes (the claim `sub`).
  std::string subject;
  // Not unique; possibly chosen by the user.
  std::string display_name;
  // Sorted.
  std::vector<Claim> claims;
  // When the provider issued the claims, or the epoch if that is unknown. Nullopt in what was
  // stored below kSsoExtensionsLevel.
  std::optional<WallTime> issued{};
  // While an older token with fewer roles has set `claims`, these are the claims that were issued
  // at `issued`, which limit the roles of all older tokens. Otherwise empty. Sorted.
  std::vector<Claim> newest_claims{};

  // Returns the first claim that satisfies `match`, or null.
  [[nodiscard]] const Claim* find_claim(const RoleMatch& match) const;
  // Returns the name for a new user, such as "corp.ada-5f0c19e2". The suffix is a hash of `issuer`
  // and the subject, so that another person cannot inherit what was stored under the name.
  [[nodiscard]] std::string user_name(std::string_view issuer) const;
  friend bool operator==(const ExternalIdentity&, const ExternalIdentity&) = default;
};

// Fails with kUnauthenticated if the subject or the display name is empty, has more than 255 bytes
// or is not printable UTF-8.
[[nodiscard]] Result<void> check_identity(const ExternalIdentity& identity);

}  // namespace lignum::server
