#pragma once

// Offline verification of one Raft group's log and snapshot files, as a step of `logctl verify`
// (verify.h). The log consists of segment files and a manifest that lists them; a snapshot file
// holds the group's state machine at one index. Problems are reported to `accounting`, not returned
// as errors.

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

// Checks the group's directory. `path` is relative to the data directory. If the group's
// incarnation (the ID that distinguishes it from an earlier group with the same number) is unknown,
// sets it in `group` from the manifest. Returns nothing if the manifest is lost. kIo only if the
// directory itself cannot be read.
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
