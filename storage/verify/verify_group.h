#pragma once

// Offline verification of one group's log and snapshot files.

#include <optional>
#include <string>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/verify/verify_report.h"
#include "storage/verify/verify_segment.h"

namespace lignum::storage {

// The range of a group's log: no entry after `before` is missing, and `last` is the last one.
struct VerifiedLog {
  Index before;
  Index last;
};

// Checks the group's directory. `path` is relative to the data directory. Sets the incarnation in
// `group` if it is unknown. Returns nothing if the manifest is lost. kIo only if the directory
// itself cannot be read.
[[nodiscard]] Result<std::optional<VerifiedLog>> verify_group_log(ByteAccounting& accounting,
                                                                  Directory& directory,
                                                                  const std::string& path,
                                                                  VerifiedGroup& group);

// Checks the group's snapshot files. `directory` is null if their directory does not exist. `log`
// is the result of verify_group_log(); if it is set, a snapshot file must reach the beginning of
// the log.
[[nodiscard]] Result<void> verify_snapshot_files(ByteAccounting& accounting, Directory* directory,
                                                 const std::string& path,
                                                 const VerifiedGroup& group,
                                                 const std::optional<VerifiedLog>& log);

}  // namespace lignum::storage
