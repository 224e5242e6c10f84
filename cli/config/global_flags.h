#pragma once

// The flags that every command accepts, and their conversion to options.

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

struct GlobalOptions {
  AccessFlags access_flags;
  // Resolved from `access_flags` and the configuration file.
  ClusterAccess access;
  std::chrono::milliseconds timeout{10000};
  ColorChoice color = ColorChoice::kAuto;
  bool quiet = false;
  // The time zone of printed times.
  Zone zone = Zone::kLocal;
};

struct GlobalFlags {
  std::optional<std::string> endpoints;
  std::optional<std::string> context;
  std::optional<std::string> token_file;
  std::optional<std::string> login_file;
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
