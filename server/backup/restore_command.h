#pragma once

// The command `logd restore`: makes the data directory of a new cluster from a backup.
//
// Chooses the backup and the token, and says what it did and what comes next; restore.h does the
// work. docs/operating/backup.md is for operators. One thread; blocks.

#include <cstdint>
#include <functional>
#include <string>

#include "raft/base/error.h"
#include "server/base/env.h"
#include "server/settings/command_line.h"

namespace lignum::server {

// The inputs and outputs of run_restore().
struct RestoreDeps {
  // Path of the data directory.
  std::string data;
  // The file of --token-file; may be empty.
  std::string token_file;
  // The file of backup.key_file; may be empty.
  std::string key_file{};
  Now now;
  // Random numbers, and a new token.
  std::function<std::uint64_t()> make_number;
  std::function<std::string()> make_token;
  // Print text to stdout, and remarks to stderr.
  std::function<void(const std::string&)> print;
  std::function<void(const std::string&)> warn;
  // Only if stderr is a terminal: prints a line that the next one replaces.
  std::function<void(const std::string&)> progress = nullptr;
};

// Runs the command. kInvalidArgument: the flags or the token do not fit. kNotFound: there is no
// such backup. kLocked: a logd uses the directory. kCorrupt: the backup is damaged or
// forged. kUnsupported: its backup key is missing. Other errors as for restore_backup().
[[nodiscard]] Result<void> run_restore(const RestoreRequest& request, const RestoreDeps& deps);

}  // namespace lignum::server
