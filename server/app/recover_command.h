#pragma once

// The command `logd recover-group`, which recovers a group that has permanently lost a majority of
// its voters.
//
//     without --survivors     prints a report on this node's replicas
//     --survivors, --dry-run  prints the recovery plan; opens no data directory
//     --survivors             performs this node's part of the recovery
//
// The operator collects the reports of all surviving nodes and passes them to each of those nodes
// with --survivors. See raft/quorum_loss_recovery.h and docs/operating/lost-quorum.md.
// Single-threaded and blocking.

#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/base/env.h"
#include "server/settings/command_line.h"

namespace lignum::server {

// The inputs and outputs of recover_groups().
struct RecoverDeps {
  // Path of the data directory.
  std::string data;
  Now now;
  // Returns the contents of a file of reports, given its path.
  CopyableFunction<Result<std::string>(const std::string&)> read_file;
  // `print` writes to stdout, `warn` to stderr.
  CopyableFunction<void(const std::string&)> print;
  CopyableFunction<void(const std::string&)> warn;
};

// Runs the command. Fails with kInvalidArgument if the reports allow no recovery or do not match
// this node's replicas, and with kNotFound, kLocked, kCorrupt, kIo and others for the data
// directory.
Result<void> recover_groups(const RecoverRequest& request, const RecoverDeps& deps);

}  // namespace lignum::server
