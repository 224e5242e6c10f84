#pragma once

// Endpoints and connection strings: how a client locates a cluster and authenticates to it. Parsing
// does no name resolution.

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/tls/tls_session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum {

// The address used when none is configured.
inline constexpr std::string_view kDefaultEndpoint = "127.0.0.1:7400";

// Parses "host:port,[v6]:port". kInvalidArgument identifies the invalid address and the invalid
// part.
[[nodiscard]] Result<std::vector<std::string>> parse_endpoints(std::string_view text);

// Everything that a program needs to log in to a cluster, as printed by `logctl users add`.
//
//     lignum://ada:lgn_x4...@10.0.0.1:7400,[::1]:7400/ZeuH...
//              user key      addresses                public key of the cluster
//
// Addresses are separated by commas, and so are public keys.
//
// A connection string is a secret: errors never quote the key, and callers must not print it.
struct ConnectionString {
  std::string user;
  // "lgn_" and 43 characters.
  std::string key;
  // host:port. May be empty if the addresses are configured separately.
  std::vector<std::string> endpoints;
  // The accepted cluster public keys, 43 base64url characters each. There is at least one; a second
  // key allows the cluster token, the shared secret from which the cluster's key is derived, to be
  // rotated.
  std::vector<std::string> cluster_keys;
  friend bool operator==(const ConnectionString&, const ConnectionString&) = default;
};

// Ignores surrounding whitespace. kInvalidArgument identifies the invalid part.
[[nodiscard]] Result<ConnectionString> parse_connection_string(std::string_view text);

// The inverse of parse_connection_string().
[[nodiscard]] std::string format_connection_string(const ConnectionString& line);

}  // namespace lignum

namespace lignum::net {

// How a client secures its connections. Applies to all addresses, including those learned from
// nodes.
struct TransportSecurity {
  // If null, connections are plaintext and restricted to this machine.
  std::shared_ptr<const TlsClient> tls;
  // Allows plaintext connections to other machines. Has no effect with `tls`.
  bool insecure = false;
};

// Where a client connects and how it authenticates, as derived from ClientOptions.
struct ClientAccess {
  TransportSecurity protection;
  // Credentials for the hello request. Both are empty for an unauthenticated client.
  std::string user;
  std::string key;
  // Returns the current JWT; null for other credentials. Called on one thread.
  CopyableFunction<std::string()> jwt{};
  // From the connection string if it has any, otherwise from the options.
  std::vector<std::string> endpoints;
};

// Parses the connection string or the cluster token in `options`. kInvalidArgument if the
// connection string, the token or the JWT file is invalid. The message quotes no secret.
[[nodiscard]] Result<ClientAccess> read_access(const ClientOptions& options);

}  // namespace lignum::net
