#pragma once

// Decides which cluster logctl connects to, and with which credentials, from flags, environment
// variables and contexts. A context is a named cluster in logctl's configuration file. The
// credentials are either a login, which is a user's connection string (lignum://user:key@...), or
// the token, the cluster's shared secret, which grants full access.

#include <optional>
#include <string>
#include <vector>

#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"

namespace lignum::cli {

// The relevant flags and environment variables. Variables and files are not parsed yet, so errors
// in unused ones are harmless.
struct AccessFlags {
  std::optional<std::vector<std::string>> endpoints;  // --endpoints
  std::optional<std::string> context;                 // --context
  std::optional<std::string> token_file;              // --token-file
  std::optional<std::string> login_file;              // --login-file
  std::optional<std::string> environment_endpoints;   // LOGCTL_ENDPOINTS
  std::optional<std::string> environment_context;     // LOGCTL_CONTEXT
  std::optional<std::string> environment_login;       // LOGCTL_LOGIN
  bool insecure = false;                              // --insecure or LOGCTL_INSECURE
  std::optional<std::string> jwt_file{};              // --jwt-file
  std::optional<std::string> environment_jwt_file{};  // LOGCTL_JWT_FILE
  std::optional<std::string> cluster_key{};           // --cluster-key or LOGCTL_CLUSTER_KEY
};

// The chosen endpoints and credentials.
struct ClusterAccess {
  std::vector<std::string> endpoints;
  // At most one of `login`, `token` and `jwt_file` is set. `login->endpoints` is empty; use
  // `endpoints`.
  std::optional<ConnectionString> login;
  std::string token;
  // Allows unencrypted connections to remote nodes without a login.
  bool insecure = false;
  // The source of the login or token, or why there is none: "the login of context 'prod'".
  std::string source;
  // A warning for the user; the command still runs. Empty: no warning.
  std::string warning;
  // A file with a JSON Web Token, and the cluster's public keys that go with it.
  std::string jwt_file{};
  std::string cluster_keys{};

  // Returns true if there are credentials.
  [[nodiscard]] bool identifies() const { return login || !token.empty() || !jwt_file.empty(); }
  // Returns client options with these endpoints and credentials.
  [[nodiscard]] ClientOptions client() const;
};

// Chooses the credentials and the endpoints, each from the first source that has them: flags, the
// context named by a flag, environment variables, the context named by a variable, the current
// context. The default endpoint is 127.0.0.1:7400. `config` is the path of the configuration file.
//
// Returns kNotFound if a context or file does not exist, and kInvalidArgument if a source in use is
// invalid. If another source supplies the endpoints, an unreadable context only means that there is
// no login.
[[nodiscard]] Result<ClusterAccess> choose_access(const AccessFlags& flags,
                                                  const std::optional<std::string>& config);

// Reads a connection string from a file, such as /dev/stdin. Errors name the file.
[[nodiscard]] Result<ConnectionString> read_login_file(const std::string& path);

}  // namespace lignum::cli
