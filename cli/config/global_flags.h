#pragma once

// The flags that every logctl command accepts, and their conversion to options.

#include <chrono>
#include <optional>
#include <string>

#include "cli/config/cluster_access.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "storage/text/units.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// The validated global flags.
struct GlobalOptions {
  // The flags and environment variables that select the cluster and the credentials.
  AccessFlags access_flags;
  // The endpoints and credentials, resolved from `access_flags` and the configuration file.
  ClusterAccess access;
  // A request fails if no reply arrives within this time.
  std::chrono::milliseconds timeout{10000};
  ColorChoice color = ColorChoice::kAuto;
  // Suppresses status messages on standard error.
  bool quiet = false;
  // The time zone of printed times.
  Zone zone = Zone::kLocal;
};

// The global flags as they were typed.
struct GlobalFlags {
  // The nodes, as "HOST:PORT,...".
  std::optional<std::string> endpoints;
  // The name of a cluster in the configuration file.
  std::optional<std::string> context;
  // A file with the token: the cluster's shared secret, which grants full access.
  std::optional<std::string> token_file;
  // A file with a user's connection string.
  std::optional<std::string> login_file;
  // A file with a JSON Web Token, and the cluster's public key.
  std::optional<std::string> jwt_file;
  std::optional<std::string> cluster_key;
  // Allows unencrypted connections to remote nodes without a login.
  bool insecure = false;
  std::optional<std::string> timeout;
  std::string color = "auto";
  bool quiet = false;
  bool utc = false;

  // Adds the flags to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // Validates the flags. kInvalidArgument names the invalid flag or variable.
  [[nodiscard]] Result<GlobalOptions> options() const;
};

// Reads the environment variables. An empty variable counts as unset. Returns kInvalidArgument if
// LOGCTL_INSECURE is invalid.
[[nodiscard]] Result<AccessFlags> environment_access();

}  // namespace lignum::cli
