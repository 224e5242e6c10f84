#pragma once

// The flags that every verb accepts, as text, and their conversion to options.

#include <chrono>
#include <optional>
#include <string>

#include "cli/config/cluster_access.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "storage/text/units.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11 is called so
class App;
}

namespace lignum::cli {

struct GlobalOptions {
  AccessFlags access_flags;
  // What follows from `access_flags` and the configuration file.
  ClusterAccess access;
  std::chrono::milliseconds timeout{10000};
  ColorChoice color = ColorChoice::kAuto;
  bool quiet = false;
  // Of the times that are printed.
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

  // `app` keeps references to this object.
  void declare(CLI::App& app);
  // kInvalidArgument names the wrong flag or variable.
  [[nodiscard]] Result<GlobalOptions> options() const;
};

// Returns what the environment variables say. An empty variable counts as not set. kInvalidArgument
// if LOGCTL_INSECURE is wrong.
[[nodiscard]] Result<AccessFlags> environment_access();

}  // namespace lignum::cli
