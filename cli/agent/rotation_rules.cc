#include "cli/agent/rotation_rules.h"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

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

}  // namespace lignum::cli
