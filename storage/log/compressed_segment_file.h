#pragma once

// The file format of a compressed segment, which supports random access. A background job
// (idle_jobs.h) compresses sealed segments, the log files that are no longer appended to. Readers
// use open_segment() and see the original bytes.
//
//     | head, table | map | chunk | chunk | ... | map | chunk | ... | table, head |
//                   |<--------- a window ------>|
//
// The segment is split into 2 MiB windows. The frames (encoded log entries) of a window are sorted
// by shard (Kafka's partition), so that a reader of one shard decompresses little else; the
// window's map records their original order. The sorted bytes are split into 128 KiB chunks, each
// compressed independently. The table gives the position and checksum of every map and chunk, and
// is stored at both ends of the file, next to a fixed-size header ("head"). docs/log_format.md
// describes the format.

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"
#include "storage/log/segment_index.h"

namespace lignum::storage {

// A read-only view of the original segment in a compressed file: the same bytes at the same
// positions.
//
// A chunk that fails its checksum reads as zeros, and so does a window whose map fails its
// checksum. The affected frames then fail their own checksums, so compressed segments need no
// separate repair path. Thread-safe.
class CompressedSegmentFile final : public File {
 public:
  static constexpr std::size_t kChunkBytes = std::size_t{128} << 10;
  static constexpr std::size_t kWindowChunks = 16;
  static constexpr std::size_t kWindowBytes = kWindowChunks * kChunkBytes;

  // Returns a CompressedSegmentFile that owns `file`, if `file` is compressed and a copy of its
  // table is intact; otherwise returns `file` itself. Fails with kIo if a read error leaves it
  // unclear whether the file is compressed.
  [[nodiscard]] static Result<std::unique_ptr<File>> wrap_if_compressed(std::unique_ptr<File> file);

  // Compresses the segment `from` into the empty file `to`, without syncing `to`. `index` is the
  // segment's table of frames, which gives their shards and byte positions. `check_cancelled` is
  // called before each window; an error from it aborts the work.
  [[nodiscard]] static Result<void> compress_segment(
      const File& from, const SegmentIndex& index, File& to,
      const std::function<Result<void>()>& check_cancelled);
  // Estimates from a sample how many bytes compress_segment() would write.
  [[nodiscard]] static Result<std::uint64_t> estimate(const File& from);

  // read_at() and size() refer to the original, uncompressed bytes. The methods that write fail.
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override
      EXCLUDES(mutex_);
  Result<std::uint64_t> size() const override { return table_.segment_bytes; }
  Result<void> write_at(std::uint64_t /*position*/, Bytes /*data*/) override { return refuse(); }
  Result<void> sync() override { return refuse(); }
  Result<void> resize(std::uint64_t /*bytes*/) override { return refuse(); }
  [[nodiscard]] bool direct() const override { return false; }

  // The size of the file on the disk.
  [[nodiscard]] std::uint64_t stored_bytes() const { return stored_bytes_; }
  // A byte range of the on-disk file.
  struct Range {
    std::uint64_t position = 0;
    std::uint64_t bytes = 0;
  };
  // Reads the whole file on the disk, and returns the ranges that fail their checksums. Fails with
  // kIo if the file cannot be read.
  [[nodiscard]] Result<std::vector<Range>> check() const;

 private:
  // The location and checksum of a part, that is, of a map or a chunk, in the compressed file.
  struct Stored {
    std::uint64_t position = 0;
    std::uint32_t bytes = 0;
    std::uint32_t checksum = 0;
  };
  struct Table {
    std::uint64_t segment_bytes = 0;
    // For each window, its map and kWindowChunks chunks. An empty map means that nothing was
    // reordered.
    std::vector<Stored> parts;
  };
  // A range of a window that stayed contiguous, and its position in the sorted bytes.
  struct Run {
    std::uint32_t end = 0;
    std::uint32_t sorted_end = 0;
  };
  // The window that was read last.
  struct Window {
    std::optional<std::uint64_t> number;
    // Empty if the map is corrupt.
    std::vector<Run> runs;
    std::array<std::unique_ptr<std::byte[]>, kWindowChunks> chunks;
    std::array<bool, kWindowChunks> decompressed{};
  };
  enum class Copy : std::uint8_t { kFront, kBack };

  CompressedSegmentFile(std::unique_ptr<File> file, std::uint64_t stored_bytes, Table table);
  [[nodiscard]] static Result<void> refuse();
  // Returns nullopt unless this copy of the table is intact.
  [[nodiscard]] static Result<std::optional<Table>> read_table(const File& file, Copy copy);
  [[nodiscard]] static std::vector<Run> runs_of(Bytes map, std::size_t window_bytes);

  [[nodiscard]] std::size_t window_bytes(std::uint64_t window) const;
  // Returns nullopt if the part fails its checksum.
  [[nodiscard]] Result<std::optional<Payload>> read_part(const Stored& part) const;
  // Makes `window` the cached window.
  [[nodiscard]] Result<void> enter(std::uint64_t window) const REQUIRES(mutex_);
  // Fills `out` from the sorted bytes of the window, from `at` on.
  [[nodiscard]] Result<void> read_sorted(std::uint64_t window, std::size_t at,
                                         std::span<std::byte> out) const REQUIRES(mutex_);
  [[nodiscard]] Result<void> read_chunk(std::uint64_t window, std::size_t chunk,
                                        std::span<std::byte> out) const;

  const std::unique_ptr<File> file_;
  const std::uint64_t stored_bytes_;
  const Table table_;
  mutable Mutex mutex_;
  mutable Window window_ GUARDED_BY(mutex_);
};

// Opens a segment for reading, whether or not it is compressed. Fails with the errors of
// Directory::open() and CompressedSegmentFile::wrap_if_compressed().
[[nodiscard]] Result<std::unique_ptr<File>> open_segment(Directory& directory,
                                                         std::string_view name);
// Returns `file`, a result of open_segment(), as a CompressedSegmentFile, or null if it is not
// compressed.
[[nodiscard]] inline const CompressedSegmentFile* as_compressed(const File& file) {
  return dynamic_cast<const CompressedSegmentFile*>(&file);
}

}  // namespace lignum::storage
