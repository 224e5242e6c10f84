#pragma once

// The part of the offline checker that checks one group: its log and its images.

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
struct ScrubbedLog {
  Index before;
  Index last;
};

// Checks the group's directory. `path` is relative to the data directory. Sets the incarnation in
// `group` if it is unknown. Returns nothing if the manifest is lost. kIo only if the directory
// itself cannot be read.
[[nodiscard]] Result<std::optional<ScrubbedLog>> scrub_log(ScrubLedger& ledger,
                                                           Directory& directory,
                                                           const std::string& path,
                                                           ScrubbedGroup& group);

// Checks the group's images. `directory` is null if there is no directory for them. `log` is the
// result of scrub_log(); if it is set, an image must reach the beginning of the log.
[[nodiscard]] Result<void> scrub_images(ScrubLedger& ledger, Directory* directory,
                                        const std::string& path, const ScrubbedGroup& group,
                                        const std::optional<ScrubbedLog>& log);

}  // namespace lignum::storage
