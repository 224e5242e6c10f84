#include "cli/agent/rotation_rules.h"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/log_file.h"

namespace lignum::cli {

std::int64_t finished_ns(const FileStat& file_stat) {
  return std::max(file_stat.birth_ns, file_stat.written_ns);
}

std::pair<std::int64_t, std::int64_t> rotation_order(const FileStat& file_stat) {
  return {finished_ns(file_stat), file_stat.birth_ns};
}

bool is_succeeded_by(const std::string& path, const LogFile& file, const FileStat& other) {
  const auto at_path = stat_path(path);
  const FileStat own = file.file_stat();
  if (at_path && at_path->id == own.id) return false;
  return other.birth_ns >= own.birth_ns && rotation_order(other) > rotation_order(own);
}

FileTrace head_of(const FileTrace& trace) {
  if (trace.end <= FileTrace::kPartBytes || !trace.head) return trace;
  return {.end = FileTrace::kPartBytes,
          .head = trace.head,
          .tail = static_cast<std::uint32_t>(*trace.head)};
}

bool may_be_archive_of(const TrackedFile& tracked, const FileStat& archive) {
  // logrotate gives an archive the modification time that the log had when it decided to rotate.
  // The agent may have seen later writes, so the birth time is the better test.
  if (archive.id.birth_ns != 0) return finished_ns(archive) + kClockLagNs >= tracked.seen_ns;
  return archive.written_ns >= std::min(tracked.written_ns, tracked.found_ns);
}

bool is_archive_of(const TrackedFile& tracked, std::uint64_t position, const LogFile& archive) {
  const FileStat file_stat = archive.file_stat();
  // The agent may have seen the program write between the copy and the truncation.
  const bool is_shorter =
      file_stat.bytes < tracked.trace.end && file_stat.written_ns <= tracked.written_ns;
  return file_stat.bytes >= position &&
         archive.holds(is_shorter ? head_of(tracked.trace) : tracked.trace) &&
         archive.holds(tracked.prefix);
}

bool is_compressed_to(const std::string& path, const TrackedFile& tracked, const LogFile* file,
                      const LogFile& archive) {
  if (tracked.is_archive || (tracked.path != path && !is_rotated_name(path, tracked.path)))
    return false;
  if (const auto at_path = stat_path(path); at_path && at_path->id == tracked.id) return false;
  const FileStat own = file != nullptr
                           ? file->file_stat()
                           : FileStat{.bytes = tracked.trace.end, .written_ns = tracked.written_ns};
  const FileStat other = archive.file_stat();
  // The program may have written the same lines again.
  const bool has_kept_time = other.written_ns < other.birth_ns;
  if (has_kept_time && other.written_ns > own.written_ns) return false;
  return other.bytes == own.bytes &&
         archive.holds(file != nullptr ? file->trace(own.bytes) : tracked.trace);
}

Sighting sighting_of(const TrackedFile& tracked) {
  return {.seen_ns = tracked.seen_ns,
          .written_ns = tracked.written_ns,
          .was_empty = tracked.trace.end == 0};
}

bool is_archive_after(const Sighting& last, const FileStat& archive) {
  // It is still being written, or has the time of its compression, so its lines may be of any age.
  if (archive.written_ns > archive.birth_ns) return false;
  // The log may still have been empty when logrotate noted its time.
  if (archive.written_ns == last.written_ns)
    return last.was_empty && archive.birth_ns + kClockLagNs >= last.seen_ns;
  return archive.written_ns > std::max(last.written_ns, last.seen_ns - kClockLagNs);
}

}  // namespace lignum::cli
