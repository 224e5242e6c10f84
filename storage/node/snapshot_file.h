#pragma once

// Writes and reads snapshot files, each of which holds a Raft group's state machine as of one
// applied entry, as key/value pairs. The records themselves stay in the log. A replica uses the
// file to rebuild its state and to bring other replicas up to date.
//
//   snapshot-<index>   header | chunk | chunk | ... | end
//   chunk              length, CRC-32C, then key/value pairs (a pair is never split)
//   end                a chunk of length 0 with the number of pairs
//
// A snapshot file is written under a temporary name, synced and renamed, and the directory is
// synced, so it is either complete or missing. The newest kSnapshotFilesRetained files are
// retained. docs/internals/log_format.md describes the format.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr std::size_t kSnapshotFilesRetained = 2;
// Name of the file while it is being written.
inline constexpr const char* kSnapshotFileTemporaryName = "snapshot.tmp";
// A chunk ends when it reaches kSnapshotFileChunkBytes. A single pair may be larger, up to
// kSnapshotFileChunkMax.
inline constexpr std::size_t kSnapshotFileChunkBytes = std::size_t{64} << 10;
inline constexpr std::size_t kSnapshotFileChunkMax = std::size_t{16} << 20;

// The group and log position of a snapshot file.
struct SnapshotFileInfo {
  GroupId group;
  // Distinguishes the group from an earlier group with the same id.
  GroupIncarnation incarnation;
  // The last entry that the state contains, the running hash over the group's entries up to that
  // entry, and the time at which the leader accepted it.
  LogId applied;
  Hash128 chain;
  WallTime append_time{};
  friend bool operator==(const SnapshotFileInfo&, const SnapshotFileInfo&) = default;
};

// Writes one snapshot file. May be used on any thread, one at a time. If it is destroyed before
// finish() succeeds, it removes the unfinished file to free the disk space. After a crash, the next
// create() replaces that file.
class SnapshotFileWriter {
 public:
  ~SnapshotFileWriter();
  SnapshotFileWriter(const SnapshotFileWriter&) = delete;
  SnapshotFileWriter& operator=(const SnapshotFileWriter&) = delete;

  // `directory` must outlive the writer.
  [[nodiscard]] static Result<std::unique_ptr<SnapshotFileWriter>> create(
      Directory& directory, const SnapshotFileInfo& info);
  // Adds a pair. Keys must be added in ascending order (CHECKed). kTooLarge if the pair exceeds
  // kSnapshotFileChunkMax. After kIo or kNoSpace, destroy the writer; no snapshot file was created.
  [[nodiscard]] Result<void> add(std::string_view key, std::string_view value);
  // Makes the file durable under its final name, then removes all snapshot files except the newest
  // kSnapshotFilesRetained. If only the removal fails, its error is returned, but the file is
  // durable.
  [[nodiscard]] Result<void> finish();

 private:
  SnapshotFileWriter(Directory& directory, std::unique_ptr<File> file, const SnapshotFileInfo& info)
      : directory_(directory), file_(std::move(file)), info_(info) {}
  enum class ChunkKind : std::uint8_t { kPairs, kEnd };
  [[nodiscard]] Result<void> write_chunk(ChunkKind kind);
  [[nodiscard]] Result<void> flush_chunk();

  Directory& directory_;
  std::unique_ptr<File> file_;
  SnapshotFileInfo info_;
  std::string last_key_;
  std::vector<std::byte> chunk_;
  std::uint32_t snapshot_file_crc_ = 0;
  std::uint64_t position_ = 0;
  std::uint64_t pairs_ = 0;
  // The file has been renamed to its final name.
  bool named_ = false;
};

// Returns the name of the snapshot file that covers the entries up to `index`.
[[nodiscard]] std::string snapshot_file_name(Index index);

// Returns the index in a name that list_snapshot_files() returned.
[[nodiscard]] Index snapshot_file_index(std::string_view name);

// Returns the names of the snapshot files in `directory`, newest first.
[[nodiscard]] Result<std::vector<std::string>> list_snapshot_files(const Directory& directory);

using SnapshotFileVisitor =
    CopyableFunction<Result<void>(std::string_view key, std::string_view value)>;

// Verifies a snapshot file and calls `visit` for every pair in key order. The views are valid only
// during the call. Chunks are verified one at a time, so after a failure some pairs may already
// have been visited, and the caller must discard them. kCorrupt names the file and byte; errors
// from `visit` are returned.
[[nodiscard]] Result<SnapshotFileInfo> read_snapshot_file(Directory& directory,
                                                          std::string_view name,
                                                          const SnapshotFileVisitor& visit);

// The result of check_snapshot_file().
struct SnapshotFileCheck {
  SnapshotFileInfo info;
  std::uint64_t file_bytes = 0;
  // Length of the intact prefix of the file. `corruption` describes the problem after it, and is
  // empty if the entire file is intact.
  std::uint64_t good_bytes = 0;
  std::string corruption;
};
// Reads the entire snapshot file. Corruption is reported in the result, not as an error. Errors:
// kUnsupported for another version, kIo.
[[nodiscard]] Result<SnapshotFileCheck> check_snapshot_file(Directory& directory,
                                                            std::string_view name);

// Reads and verifies only the header. Errors as read_snapshot_file().
[[nodiscard]] Result<SnapshotFileInfo> read_snapshot_file_info(Directory& directory,
                                                               std::string_view name);

}  // namespace lignum::storage
