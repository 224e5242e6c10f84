#pragma once

// How a client finds its nodes and proves who it is: endpoints and login lines.

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/tls/tls_session.h"
#include "raft/base/error.h"

namespace lignum {

// Parses the addresses of nodes. Pure: looks up no names.

inline constexpr std::string_view kDefaultEndpoint = "127.0.0.1:7400";

// Parses "host:port,[v6]:port". kInvalidArgument names the wrong address and the wrong part of it.
[[nodiscard]] Result<std::vector<std::string>> parse_endpoints(std::string_view text);

// Login lines: everything that a program needs to log in to a cluster, as `logctl users add` prints
// it.
//
//     lignum://ada:lgn_x4...@10.0.0.1:7400,[::1]:7400/ZeuH...
//              user key      addresses                public key of the cluster
//
// Pure. A line is a secret: no error quotes a key, and callers must not print one.

struct ConnectionString {
  std::string user;
  // "lgn_" and 43 characters.
  std::string key;
  // host:port. May be empty: the addresses are then known from elsewhere.
  std::vector<std::string> endpoints;
  // The public keys of clusters that are accepted, 43 characters of base64url each. At least one.
  // Two prepare a program for a new token.
  std::vector<std::string> cluster_keys;
  friend bool operator==(const ConnectionString&, const ConnectionString&) = default;
};

// Ignores space around the line. kInvalidArgument names the wrong part.
[[nodiscard]] Result<ConnectionString> parse_connection_string(std::string_view text);

// parse_connection_string() returns an equal line for the text.
[[nodiscard]] std::string format_connection_string(const ConnectionString& line);

}  // namespace lignum

namespace lignum::net {

// How a client protects its connections. The same for all addresses, also for those that nodes
// name.
struct TransportSecurity {
  // Encrypts them. Null: plain text, and only within this machine.
  std::shared_ptr<const TlsClient> tls;
  // Plain text also to other machines. Has no effect with `tls`.
  bool insecure = false;
};

struct ClientAccess {
  TransportSecurity protection;
  // For the hello. Without a login both are empty.
  std::string user;
  std::string key;
  // Of the login line, otherwise those of the options.
  std::vector<std::string> endpoints;
};

// kInvalidArgument says what is wrong with the login line or the token. Quotes neither.
[[nodiscard]] Result<ClientAccess> read_access(const ClientOptions& options);

}  // namespace lignum::net
