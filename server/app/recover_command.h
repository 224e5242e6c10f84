#pragma once

// The command `logd recover-group`: recovers a group after a majority of its voters was lost for
// ever.
//
//     without --survivors     prints the facts about this node's replicas
//     --survivors, --dry-run  prints what the recovery would do; opens no data directory
//     --survivors             does this node's part of the recovery
//
// raft/recovery.h and docs/operating/lost-quorum.md explain the recovery. One thread; blocks.

#include <functional>
#include <string>

#include "raft/base/error.h"
#include "server/base/env.h"
#include "server/settings/command_line.h"

namespace lignum::server {

// The inputs and outputs of recover_groups().
struct RecoverDeps {
  // Path of the data directory.
  std::string data;
  Now now;
  std::function<Result<std::string>(const std::string&)> read_file;
  // Print text to stdout, and remarks to stderr.
  std::function<void(const std::string&)> print;
  std::function<void(const std::string&)> warn;
};

// Runs the command. Fails with kInvalidArgument if the facts allow no recovery or do not match this
// node's replicas, and with kNotFound, kLocked, kCorrupt, kIo and others for the data directory.
Result<void> recover_groups(const RecoverRequest& request, const RecoverDeps& deps);

}  // namespace lignum::server
