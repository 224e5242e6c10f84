#pragma once

// The operator's file of backup keys: one key on each line, the newest first. Empty lines and lines
// that begin with '#' are ignored.

#include <string>
#include <vector>

#include "net/client/backup/backup_keys.h"
#include "raft/base/error.h"

namespace lignum::net {

// Returns the lines for a new random key: a comment with its id, and the key.
[[nodiscard]] std::string generate_backup_key();

// Returns at least one key, or none if `path` is empty. kNotFound if the file is missing.
// kPermissionDenied if it cannot be read, or if all users can read it. kInvalidArgument if a line
// is not a key, or if there is none. Blocks.
[[nodiscard]] Result<std::vector<BackupKey>> read_backup_keys(const std::string& path);

}  // namespace lignum::net
