#include "storage/io/file.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"

namespace lignum::storage {

Result<void> Directory::sync() {
  const MutexLock lock(sync_mutex_);
  if (sync_error_) return std::unexpected(*sync_error_);
  auto synced = sync_names();
  if (!synced) {
    sync_error_ = synced.error();
    sync_failed_ = true;
  }
  return synced;
}

std::optional<Error> Directory::sync_error() const {
  if (!sync_failed_) return std::nullopt;
  const MutexLock lock(sync_mutex_);
  return sync_error_;
}

Result<void> replace_file(Directory& directory, const std::string& name, Bytes bytes) {
  const std::string temporary = name + ".tmp";
  TRY_ASSIGN(leftover, directory.exists(temporary));
  if (leftover) TRY(directory.remove(temporary));
  TRY_ASSIGN(file, directory.open(temporary, OpenMode::kCreate));
  TRY(file->write_at(0, bytes));
  TRY(file->sync());
  TRY(directory.rename(temporary, name));
  return directory.sync();
}

namespace {

Result<void> read_or_zeros(const File& file, std::uint64_t position, std::span<std::byte> out) {
  const auto read = file.read_at(position, out);
  std::ranges::fill(out.subspan(read.value_or(0)), std::byte{0});
  if (!read) return std::unexpected(read.error());
  return {};
}

}  // namespace

Result<std::vector<UnreadableBlock>> read_readable_blocks(const File& file, std::uint64_t position,
                                                          std::span<std::byte> out) {
  std::vector<UnreadableBlock> refused;
  const auto whole = read_or_zeros(file, position, out);
  if (whole) return refused;
  if (whole.error().code() != Errc::kIo) return std::unexpected(whole.error());
  for (std::size_t at = 0; at < out.size(); at += kBlockBytes) {
    const auto block = out.subspan(at, std::min(kBlockBytes, out.size() - at));
    const auto read = read_or_zeros(file, position + at, block);
    if (read) continue;
    if (read.error().code() != Errc::kIo || refused.size() == kUnreadableBlocksMax) {
      return std::unexpected(read.error());
    }
    refused.push_back({.position = position + at, .error = read.error()});
  }
  return refused;
}

}  // namespace lignum::storage
