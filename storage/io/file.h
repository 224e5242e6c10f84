#pragma once

// The file system interface, implemented by POSIX in production (posix_file.h) and by a simulated
// disk in tests (jepsen/sim/env/sim_disk.h). Crash semantics are part of the contract:
//
// - Written bytes are durable once File::sync() succeeds. Until then a crash may preserve any
//   subset of the 512-byte sectors written since the last sync.
// - A file's existence and name are durable after Directory::sync() of its directory. Until then a
//   crash may undo a creation, removal or rename; a rename is atomic.
// - Exceeding the open file limit fails with kTooManyFiles and changes nothing.
// - The size of a file becomes durable together with the bytes that extended it.
// - After a failed sync, or a write that failed with kIo, the affected bytes are permanently
//   undefined: the caller stops the process and never retries. A write that failed from resource
//   exhaustion (kNoSpace, kTooManyFiles or kOverloaded) can be retried in full.
//
// Paths are single components relative to a Directory and cannot escape it.

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <new>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"

namespace lignum::storage {

// The size of a block, the unit of direct writes (O_DIRECT), which bypass the page cache. Buffers
// for a direct File are aligned to it, and so are positions and lengths.
inline constexpr std::size_t kBlockBytes = 4096;

// An open file. write_at, sync and resize are called by one thread at a time; read_at by any
// thread at any time, also while a write runs (it then sees old or new bytes, sector by sector).
class File {
 public:
  virtual ~File() = default;
  // Fills `out` from `position`. Returns the number of bytes read, which is short only at the end
  // of the file. Fails with kIo.
  virtual Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const = 0;
  // Writes all of `data`, extending the file if necessary. Fails with kNoSpace or kIo, possibly
  // after a partial write.
  virtual Result<void> write_at(std::uint64_t position, Bytes data) = 0;
  // Makes all completed writes durable (fdatasync). Fails only with kIo, even if the disk is full.
  // Also fails if the file was unlinked meanwhile, because its data is lost when it is closed.
  virtual Result<void> sync() = 0;
  virtual Result<std::uint64_t> size() const = 0;
  // Truncates the file, or extends it with allocated zeros, so that overwriting them does not fail
  // with kNoSpace. Fails with kUnsupported if the file system cannot guarantee that.
  virtual Result<void> resize(std::uint64_t bytes) = 0;
  // True when writes need kBlockBytes alignment of address, position and length (O_DIRECT).
  [[nodiscard]] virtual bool direct() const = 0;
};

// Whether the file must already exist, and whether its I/O is buffered (uses the page cache) or
// direct. kCreate creates the file.
enum class OpenMode : std::uint8_t {
  kRead,         // must exist; buffered
  kReadWrite,    // must exist; buffered
  kWriteDirect,  // must exist; direct if the file system allows it, else buffered
  kWriteSynced,  // like kWriteDirect, for writes synced promptly; large ones may be buffered
  kCreate,       // must not exist; buffered
};

// Exclusive ownership of a directory between processes; released by the destructor.
class DirectoryLock {
 public:
  virtual ~DirectoryLock() = default;
  // Fails with kNotFound if the lock file was removed or replaced, in which case another process
  // could also lock the directory.
  [[nodiscard]] virtual Result<void> check() const = 0;
};

// One directory. Safe to call from any thread.
class Directory {
 public:
  virtual ~Directory() = default;
  // Opens or creates the file `name`. Fails with kNotFound, kAlreadyExists, kNoSpace or kIo.
  virtual Result<std::unique_ptr<File>> open(std::string_view name, OpenMode mode) = 0;
  // Atomically replaces `to` if it exists.
  virtual Result<void> rename(std::string_view from, std::string_view to) = 0;
  // Removes a file, or an empty directory. An open file keeps its bytes until it is closed.
  virtual Result<void> remove(std::string_view name) = 0;
  [[nodiscard]] virtual Result<bool> exists(std::string_view name) const = 0;
  // Names of files and subdirectories, sorted.
  [[nodiscard]] virtual Result<std::vector<std::string>> list() const = 0;
  // Makes creations, removals and renames in this directory durable. A failure is sticky: all later
  // calls, from any caller, return the same error, because a retry might succeed without persisting
  // what the failed sync lost.
  Result<void> sync() EXCLUDES(sync_mutex_);
  // Returns the error of a failed sync, after which the process must exit.
  [[nodiscard]] std::optional<Error> sync_error() const EXCLUDES(sync_mutex_);
  // Opens a subdirectory. If it does not exist, creates it and syncs this directory.
  virtual Result<std::unique_ptr<Directory>> open_directory(std::string_view name) = 0;
  // Locks the directory for this process. Fails with kLocked when another process holds the lock.
  virtual Result<std::unique_ptr<DirectoryLock>> lock() = 0;
  // Bytes that can still be written to this file system.
  [[nodiscard]] virtual Result<std::uint64_t> free_bytes() const = 0;
  // Fails with kNotFound if path() no longer refers to this directory because it was removed, moved
  // or replaced.
  [[nodiscard]] virtual Result<void> check_path() const = 0;
  // Returns the directory's path, for use in messages only.
  [[nodiscard]] virtual std::string path() const = 0;

 private:
  // Performs the sync for sync(), which adds the locking and remembers a failure.
  virtual Result<void> sync_names() = 0;

  // Serializes syncs, because the kernel reports a writeback error only once.
  mutable Mutex sync_mutex_;
  std::optional<Error> sync_error_ GUARDED_BY(sync_mutex_);
  // Lets sync_error() return without waiting for a sync in progress.
  std::atomic<bool> sync_failed_ = false;
};

// Atomically and durably replaces a small file, using NAME.tmp as a temporary file.
[[nodiscard]] Result<void> replace_file(Directory& directory, const std::string& name, Bytes bytes);

// Rounds up to the alignment of direct writes (O_DIRECT).
[[nodiscard]] constexpr std::size_t round_up_to_block(std::size_t bytes) {
  return (bytes + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
}

// A buffer of whole blocks at a block-aligned address. Movable. Used by one thread at a time.
class AlignedBuffer {
 public:
  using Release = void (*)(std::span<std::byte> memory);

  AlignedBuffer() = default;
  // Filled with zeros. `bytes` is rounded up to whole blocks.
  explicit AlignedBuffer(std::size_t bytes) : AlignedBuffer(for_overwrite(bytes)) {
    std::fill_n(memory_.get(), size(), std::byte{0});
  }
  // Takes ownership of whole, aligned blocks. The destructor passes them to `release`.
  AlignedBuffer(std::span<std::byte> memory, Release release)
      : memory_(memory.data(), Free{.release = release, .bytes = memory.size()}) {}
  // Returns an uninitialized buffer of `bytes`, rounded up to whole blocks: the caller must write
  // every byte that it uses.
  [[nodiscard]] static AlignedBuffer for_overwrite(std::size_t bytes) {
    if (bytes == 0) return {};
    const std::size_t rounded = round_up_to_block(bytes);
    return {{new (std::align_val_t{kBlockBytes}) std::byte[rounded], rounded},
            [](std::span<std::byte> memory) {
              ::operator delete[](memory.data(), std::align_val_t{kBlockBytes});
            }};
  }

  [[nodiscard]] std::size_t size() const { return memory_.get_deleter().bytes; }
  [[nodiscard]] std::span<std::byte> span() { return {memory_.get(), size()}; }
  [[nodiscard]] Bytes bytes() const { return {memory_.get(), size()}; }

 private:
  struct Free {
    Release release;
    std::size_t bytes;
    void operator()(std::byte* memory) const { release({memory, bytes}); }
  };
  std::unique_ptr<std::byte[], Free> memory_{nullptr, Free{.release = nullptr, .bytes = 0}};
};

// A block that read_readable_blocks() could not read. In files that hold two copies of their data,
// such a block must not hide the other copy.
struct UnreadableBlock {
  std::uint64_t position = 0;
  Error error;
};
// A failing disk may need seconds for each unreadable block, so a read gives up after this many.
inline constexpr std::size_t kUnreadableBlocksMax = 32;

// Fills `out` from `position`, which must be the start of a block. Bytes after the end of the file
// are zeros. If the disk fails to read the whole range, each block is read separately. Blocks that
// still fail are filled with zeros and returned in order; the caller must not assume that they
// contain no newer data. Fails with kIo if more than kUnreadableBlocksMax blocks are unreadable;
// other errors of the read are returned.
[[nodiscard]] Result<std::vector<UnreadableBlock>> read_readable_blocks(const File& file,
                                                                        std::uint64_t position,
                                                                        std::span<std::byte> out);

}  // namespace lignum::storage
