#pragma once

// The rules by which FileSet relates rotated files to each other, from their times and content.
// Times are in nanoseconds since 1970.

#include <cstdint>
#include <string>
#include <utility>

#include "cli/agent/log_file.h"

namespace lignum::cli {

// Returns the time at which a copy was complete.
[[nodiscard]] std::int64_t finished_ns(const FileStat& file_stat);

// Returns the key by which rotated files are ordered, the oldest first.
[[nodiscard]] std::pair<std::int64_t, std::int64_t> rotation_order(const FileStat& file_stat);

// Returns true if `file` has left `path`, and the content of `other` was there after it.
[[nodiscard]] bool is_succeeded_by(const std::string& path, const LogFile& file,
                                   const FileStat& other);

// Returns the trace of the first KiB only.
[[nodiscard]] FileTrace head_of(const FileTrace& trace);

}  // namespace lignum::cli
