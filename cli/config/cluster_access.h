#pragma once

// How to reach a cluster: the addresses of its nodes, and a login.

#include <optional>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"

namespace lignum::cli {

// What flags and environment variables say about it. Variables and files are not parsed yet: errors
// in them do not matter if they are not used.
struct AccessFlags {
  std::optional<std::vector<std::string>> endpoints;  // --endpoints
  std::optional<std::string> context;                 // --context
  std::optional<std::string> token_file;              // --token-file
  std::optional<std::string> login_file;              // --login-file
  std::optional<std::string> environment_endpoints;   // LOGCTL_ENDPOINTS
  std::optional<std::string> environment_context;     // LOGCTL_CONTEXT
  std::optional<std::string> environment_login;       // LOGCTL_LOGIN
  bool insecure = false;                              // --insecure or LOGCTL_INSECURE
};

struct ClusterAccess {
  std::vector<std::string> endpoints;
  // At most one of the two. The login has no addresses.
  std::optional<ConnectionString> login;
  std::string token;
  bool insecure = false;
  // The source of the login or token, or why there is none: "the login of context 'prod'".
  std::string source;
  // A warning for the user; the command still runs. Empty: no warning.
  std::string warning;

  // True if it shows who the user is.
  [[nodiscard]] bool identifies() const { return login || !token.empty(); }
  // The options of a client that has this access.
  [[nodiscard]] ClientOptions client() const;
};

// Chooses login and addresses, each from the first of these that has one: flags, the context named
// by a flag, variables, the context named by a variable, the current context. Without addresses:
// 127.0.0.1:7400. `config` is the path of the configuration file.
//
// kNotFound if a context or a file does not exist, kInvalidArgument if what is used is wrong. If
// other words have the addresses, a context that cannot be read is only a missing login.
[[nodiscard]] Result<ClusterAccess> choose_access(const AccessFlags& flags,
                                                  const std::optional<std::string>& config);

// Reads a login line from a file, such as /dev/stdin. Errors name the file.
[[nodiscard]] Result<ConnectionString> read_login_file(const std::string& path);

}  // namespace lignum::cli
