#pragma once

// Copies a snapshot file, byte for byte, from one replica's directory to another's. A snapshot file
// holds a Raft group's state machine as key/value pairs (snapshot_file.h). The sender reads from a
// SnapshotFileSource and the receiver writes a StagedSnapshotFile. The receiver also gets the
// matching log entries, and *switches* its log to them in one atomic step.
//
//   snapshot.part      the file while it is being received. It is not used until the log has been
//                      switched to the snapshot that it belongs to (TransferableLog::take_restore)
//   snapshot-<index>   its name afterwards
//
// If the node crashes between the switch and the rename, the file is renamed at the next startup.
// The functions block. They may run on any thread, but only one at a time for each directory.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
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

inline constexpr const char* kSnapshotFilePartName = "snapshot.part";

using SnapshotPairVisitor =
    CopyableFunction<Result<void>(std::string_view key, std::string_view value)>;
// Returns the log entry at an index, or nothing if the log has none. Fails if the log cannot be
// read.
using EntryLookup = CopyableFunction<Result<std::optional<LogId>>(Index)>;

// A verified snapshot file. It stays readable after a newer one replaces it.
class SnapshotFileSource {
 public:
  // Opens the newest intact snapshot file of this incarnation (the ID that distinguishes the group
  // from an earlier one with the same number) and passes its pairs to `visit`. Returns null if
  // there is none; fails with kIo. `begin` is called before each file is tried, so that the caller
  // can discard the pairs of a previous, corrupt file.
  [[nodiscard]] static Result<std::unique_ptr<SnapshotFileSource>> open_newest(
      Directory& directory, GroupIncarnation incarnation, const CopyableFunction<void()>& begin,
      const SnapshotPairVisitor& visit);

  [[nodiscard]] const SnapshotFileInfo& info() const { return info_; }
  [[nodiscard]] std::uint64_t bytes() const { return bytes_; }
  // Returns up to `bytes_max` bytes from position `from`, fewer at the end of the file.
  [[nodiscard]] Result<std::vector<std::byte>> read(std::uint64_t from,
                                                    std::size_t bytes_max) const;

 private:
  SnapshotFileSource(std::unique_ptr<File> file, const SnapshotFileInfo& info, std::uint64_t bytes)
      : file_(std::move(file)), info_(info), bytes_(bytes) {}

  std::unique_ptr<File> file_;
  SnapshotFileInfo info_;
  std::uint64_t bytes_ = 0;
};

// A snapshot file that is being received.
class StagedSnapshotFile {
 public:
  // Creates snapshot.part, replacing the file of an earlier transfer.
  [[nodiscard]] static Result<std::unique_ptr<StagedSnapshotFile>> create(Directory& directory);
  [[nodiscard]] Result<void> append(Bytes bytes);
  // Makes the file durable, then reads it back and verifies every checksum.
  [[nodiscard]] Result<SnapshotFileInfo> finish(const SnapshotPairVisitor& visit);

 private:
  StagedSnapshotFile(Directory& directory, std::unique_ptr<File> file)
      : directory_(directory), file_(std::move(file)) {}

  Directory& directory_;
  std::unique_ptr<File> file_;
  std::uint64_t bytes_ = 0;
};

// Rereads the staged snapshot file after finish() has verified it.
[[nodiscard]] Result<SnapshotFileInfo> read_staged_snapshot_file(Directory& directory,
                                                                 const SnapshotPairVisitor& visit);
// Durably renames the staged file to the snapshot file for `index` and removes all other snapshot
// files. Called after the log has been switched.
[[nodiscard]] Result<void> install_staged_snapshot_file(Directory& directory, Index index);
// Completes or discards an interrupted transfer at startup. If the staged file is intact and
// `id_at` finds its entry in the log, it becomes a regular snapshot file and its index is returned.
// It is rewritten first, because it may never have been synced. Otherwise it is removed. After an
// error the file is left for the next startup.
[[nodiscard]] Result<std::optional<Index>> settle_staged_snapshot_file(Directory& directory,
                                                                       GroupIncarnation incarnation,
                                                                       const EntryLookup& id_at);

}  // namespace lignum::storage
