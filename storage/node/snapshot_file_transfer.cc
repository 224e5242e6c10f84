#include "storage/node/snapshot_file_transfer.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/node/snapshot_file.h"

namespace lignum::storage {

namespace {

// True for errors that do not show whether the snapshot file is intact.
bool is_inconclusive(const Error& error) {
  return error.code() == Errc::kIo || error.code() == Errc::kTooManyFiles;
}

// Rewrites the staged snapshot file in place. If a sync failed or never happened, it may exist only
// in the page cache. Writing in place needs no space, and a crash leaves the same bytes.
Result<void> write_again(Directory& directory) {
  TRY_ASSIGN(file, directory.open(kSnapshotFilePartName, OpenMode::kReadWrite));
  std::vector<std::byte> bytes(kSnapshotFileChunkBytes);
  for (std::uint64_t at = 0;;) {
    TRY_ASSIGN(count, file->read_at(at, bytes));
    if (count == 0) return file->sync();
    TRY(file->write_at(at, Bytes(bytes).first(count)));
    at += count;
  }
}

}  // namespace

Result<std::unique_ptr<SnapshotFileSource>> SnapshotFileSource::open_newest(
    Directory& directory, GroupIncarnation incarnation, const CopyableFunction<void()>& begin,
    const SnapshotPairVisitor& visit) {
  TRY_ASSIGN(names, list_snapshot_files(directory));
  for (const std::string& name : names) {
    begin();
    const auto info = read_snapshot_file(directory, name, visit);
    if (!info && is_inconclusive(info.error())) return std::unexpected(info.error());
    if (!info || info->incarnation != incarnation) continue;
    TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
    TRY_ASSIGN(bytes, file->size());
    return std::unique_ptr<SnapshotFileSource>(
        new SnapshotFileSource(std::move(file), *info, bytes));
  }
  return nullptr;
}

Result<std::vector<std::byte>> SnapshotFileSource::read(std::uint64_t from,
                                                        std::size_t bytes_max) const {
  std::vector<std::byte> out(from < bytes_ ? std::min<std::uint64_t>(bytes_max, bytes_ - from) : 0);
  TRY_ASSIGN(count, file_->read_at(from, out));
  out.resize(count);
  return out;
}

Result<std::unique_ptr<StagedSnapshotFile>> StagedSnapshotFile::create(Directory& directory) {
  TRY_ASSIGN(leftover, directory.exists(kSnapshotFilePartName));
  if (leftover) TRY(directory.remove(kSnapshotFilePartName));
  TRY_ASSIGN(file, directory.open(kSnapshotFilePartName, OpenMode::kCreate));
  return std::unique_ptr<StagedSnapshotFile>(new StagedSnapshotFile(directory, std::move(file)));
}

Result<void> StagedSnapshotFile::append(Bytes bytes) {
  TRY(file_->write_at(bytes_, bytes));
  bytes_ += bytes.size();
  return {};
}

Result<SnapshotFileInfo> StagedSnapshotFile::finish(const SnapshotPairVisitor& visit) {
  TRY(file_->sync());
  TRY(directory_.sync());
  return read_staged_snapshot_file(directory_, visit);
}

Result<SnapshotFileInfo> read_staged_snapshot_file(Directory& directory,
                                                   const SnapshotPairVisitor& visit) {
  return read_snapshot_file(directory, kSnapshotFilePartName, visit);
}

Result<void> install_staged_snapshot_file(Directory& directory, Index index) {
  TRY(directory.rename(kSnapshotFilePartName, snapshot_file_name(index)));
  TRY(directory.sync());
  TRY_ASSIGN(names, list_snapshot_files(directory));
  for (const std::string& name : names) {
    if (name != snapshot_file_name(index)) TRY(directory.remove(name));
  }
  return directory.sync();
}

Result<std::optional<Index>> settle_staged_snapshot_file(Directory& directory,
                                                         GroupIncarnation incarnation,
                                                         const EntryLookup& id_at) {
  TRY_ASSIGN(left, directory.exists(kSnapshotFilePartName));
  if (!left) return std::nullopt;
  auto info = read_snapshot_file_info(directory, kSnapshotFilePartName);
  std::optional<LogId> there;
  if (info && info->incarnation == incarnation) {
    TRY_ASSIGN(found, id_at(info->applied.index));
    there = found;
  }
  if (there && there == info->applied) {
    TRY(write_again(directory));
    info = read_staged_snapshot_file(
        directory, [](std::string_view, std::string_view) { return Result<void>(); });
    if (info) {
      TRY(directory.rename(kSnapshotFilePartName, snapshot_file_name(info->applied.index)));
      TRY(directory.sync());
      return info->applied.index;
    }
  }
  if (!info && is_inconclusive(info.error())) return std::unexpected(info.error());
  TRY(directory.remove(kSnapshotFilePartName));
  TRY(directory.sync());
  return std::nullopt;
}

}  // namespace lignum::storage
