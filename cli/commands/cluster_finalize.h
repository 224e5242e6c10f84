#pragma once

// `logctl cluster finalize`: raises the cluster's feature level after an upgrade
// (docs/operating/upgrading.md).

#include "cli/config/session.h"
#include "cli/output/exit_code.h"

namespace lignum::cli {

struct FinalizeOptions {
  // Only reports what would be done.
  bool dry_run = false;
  // Skips the confirmation.
  bool yes = false;
};

// Raises the level to the highest that the nodes support, and waits until all of them use it. Fails
// without a change if a node does not respond or runs an older version than another.
[[nodiscard]] Outcome run_cluster_finalize(Session& session, const FinalizeOptions& options);

}  // namespace lignum::cli
