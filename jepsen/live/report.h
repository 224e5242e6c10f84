#pragma once

// Writes the report of a live run as one self-contained HTML file. A live run (`jepsen live`)
// injects faults into a cluster of real server processes; its report shows the verdict, the totals
// and a chart of the run.

#include <filesystem>

#include "jepsen/live/timeline.h"
#include "raft/base/error.h"

namespace lignum::jepsen {

// Writes the report, replacing any existing file. The size is bounded: a two-hour run takes less
// than 2 MB. Fails with kIo if the file cannot be written.
Result<void> write_report(const Timeline& timeline, const std::filesystem::path& path);

}  // namespace lignum::jepsen
