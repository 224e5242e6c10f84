#pragma once

// The command `logd restore`, which creates the data directory of a new cluster from a backup.
//
// It selects the backup and the token (the new cluster's shared secret), and prints the result and
// the next steps; restore.h does the work. See docs/operating/backup.md. Single-threaded and
// blocking.

#include <cstdint>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/base/env.h"
#include "server/settings/command_line.h"

namespace lignum::server {

// The inputs and outputs of run_restore().
struct RestoreDeps {
  // Path of the data directory.
  std::string data;
  // Path of the file with the token (--token-file); may be empty.
  std::string token_file;
  // Path of the file with the keys of encrypted backups (backup.key_file); may be empty.
  std::string key_file{};
  // The backup location of the new cluster (backup.url). If empty, that of the backup.
  std::string backup_url{};
  Now now;
  // Generators for random numbers and for a new token.
  CopyableFunction<std::uint64_t()> make_number;
  CopyableFunction<std::string()> make_token;
  // `print` writes to stdout, `warn` to stderr.
  CopyableFunction<void(const std::string&)> print;
  CopyableFunction<void(const std::string&)> warn;
  // Prints a line that the next one overwrites. Set only if stderr is a terminal.
  CopyableFunction<void(const std::string&)> progress = nullptr;
};

// Runs the command. kInvalidArgument: the flags or the token are invalid. kNotFound: there is no
// such backup. kLocked: a logd is using the directory. kCorrupt: the backup is corrupt or forged.
// kUnsupported: the key that the backup needs is missing. Other errors as for restore_backup().
[[nodiscard]] Result<void> run_restore(const RestoreRequest& request, const RestoreDeps& deps);

}  // namespace lignum::server
