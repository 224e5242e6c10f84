#pragma once

// Generates backup keys, which are the operator's secrets that encrypt backups, and reads the file
// that holds them. Used by `logctl backups`, `logd restore` and scheduled backups.
//
// The file has one key on each line: "lgnbackup_" followed by 64 hexadecimal digits. The first key
// encrypts new backups, and all keys decrypt. Empty lines and lines that begin with '#' are
// ignored.

#include <string>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "raft/base/error.h"

namespace lignum::net {

// Returns the lines for a new random key: a comment with its id, and the key.
[[nodiscard]] std::string generate_backup_key();

// Returns at least one key, or none if `path` is empty. kNotFound if the file is missing.
// kPermissionDenied if it cannot be read, or if all users can read it. kInvalidArgument if a line
// is not a key, or if the file has no key. Blocks.
[[nodiscard]] Result<std::vector<BackupKey>> read_backup_keys(const std::string& path);

}  // namespace lignum::net
