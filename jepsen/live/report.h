#pragma once

// Writes the report of a live run as one self-contained HTML file.

#include <filesystem>

#include "jepsen/live/timeline.h"
#include "raft/base/error.h"

namespace lignum::jepsen {

// Writes the report, replacing any existing file. The size is bounded: a two-hour run takes less
// than 2 MB. Fails with kIo if the file cannot be written.
Result<void> write_report(const Timeline& timeline, const std::filesystem::path& path);

}  // namespace lignum::jepsen
