#pragma once

// The verbs `login` and `logout`, which change the configuration file, and `cluster
// certificate` and `cluster key`.

#include <optional>
#include <string>

#include "cli/config/cluster_access.h"
#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"

namespace lignum::cli {

// `config` is the path of the configuration file.

// Connects to the cluster to try the login. Stores nothing if that fails.
[[nodiscard]] Result<ExitCode> run_login(Terminal& terminal, const GlobalOptions& global,
                                         const std::optional<std::string>& config,
                                         const LoginOptions& options);

// Keeps the addresses of the context.
[[nodiscard]] Result<ExitCode> run_logout(Terminal& terminal, const GlobalOptions& global,
                                          const std::optional<std::string>& config,
                                          const LogoutOptions& options);

// Needs --token-file: every holder of the token computes the same keys, without a node.
[[nodiscard]] Result<ExitCode> run_cluster_key(Terminal& terminal, const AccessWords& words,
                                               const ClusterKeyOptions& options);

}  // namespace lignum::cli
