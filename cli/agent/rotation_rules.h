#pragma once

// The rules by which FileSet relates rotated files to each other, from their times and content.
// Times are in nanoseconds since 1970.

#include <cstdint>
#include <string>
#include <utility>

#include "cli/agent/follow_state.h"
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

// Returns true if the times of `archive` allow that it has the content of `tracked`.
[[nodiscard]] bool may_be_archive_of(const TrackedFile& tracked, const FileStat& archive);

// Returns true if the decompressed `archive` has the content of `tracked`, at least up to the byte
// `position`.
[[nodiscard]] bool is_archive_of(const TrackedFile& tracked, std::uint64_t position,
                                 const LogFile& archive);

// Returns true if `tracked` is a rotated file of `path`, and the decompressed `archive` has exactly
// its content. `file` is the tracked file, or null if that is closed.
[[nodiscard]] bool is_compressed_to(const std::string& path, const TrackedFile& tracked,
                                    const LogFile* file, const LogFile& archive);

// When a file was last seen with its known content, and its modification time then.
struct Sighting {
  std::int64_t seen_ns = 0;
  std::int64_t written_ns = 0;
  bool was_empty = false;
};
[[nodiscard]] Sighting sighting_of(const TrackedFile& tracked);

// Returns true if the times of `archive` show that it has lines from after `last`.
[[nodiscard]] bool is_archive_after(const Sighting& last, const FileStat& archive);

}  // namespace lignum::cli
