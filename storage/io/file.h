#pragma once

// The one seam to the file system: POSIX stands behind it in production (posix_file.h), a
// simulated disk in tests (jepsen/sim/env/sim_disk.h). Crash semantics are part of the contract:
//
//   - Bytes written are durable after File::sync() returned ok. Before that a crash may keep any
//     subset of the 512-byte sectors written since, each old or new.
//   - A file's existence and its name are durable after Directory::sync() of the directory that
//     holds it. Before that a crash may lose a creation, a removal or a rename; a rename is never
//     half done.
//   - A process may open so many files; more fail with kTooManyFiles, and nothing was changed.
//   - The size of a file is durable with the bytes that extended it.
//   - After a failed sync, or a write that failed with kIo, nothing is known about the bytes
//     concerned, now or later: the caller stops the process and never retries. A write that failed
//     for a shortage (raft/base/error.h) can be repeated as a whole.
//
// Paths are relative to a Directory, one component each; nothing climbs out of it.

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

// The unit of direct writes. Buffers for a direct File are aligned to it, and so are positions
// and lengths.
inline constexpr std::size_t kBlockBytes = 4096;

// An open file. write_at, sync and resize are called by one thread at a time; read_at by any
// thread at any time, also while a write runs (it then sees old or new bytes, sector by sector).
class File {
 public:
  virtual ~File() = default;
  // Fills `out` from `position` on; returns the bytes read, fewer than asked only at the end of
  // the file. Fails with kIo.
  virtual Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const = 0;
  // Writes all of `data`, extending the file where it must. Fails with kNoSpace or kIo; then part
  // of it may have been written.
  virtual Result<void> write_at(std::uint64_t position, Bytes data) = 0;
  // Makes all completed writes of this file durable (fdatasync). Fails with kIo only, also for want
  // of room, and where the file was removed meanwhile: its bytes go when it is closed.
  virtual Result<void> sync() = 0;
  virtual Result<std::uint64_t> size() const = 0;
  // Cuts, or extends with zeros for which there is room: writing them later does not fail with
  // kNoSpace. Fails with kUnsupported where the file system cannot promise that.
  virtual Result<void> resize(std::uint64_t bytes) = 0;
  // True when writes need kBlockBytes alignment of address, position and length (O_DIRECT).
  [[nodiscard]] virtual bool direct() const = 0;
};

enum class OpenMode : std::uint8_t {
  kRead,         // must exist; buffered
  kReadWrite,    // must exist; buffered
  kWriteDirect,  // must exist; direct where the file system allows it, else buffered
  kWriteSynced,  // as kWriteDirect, of which each write is synced soon: large ones may be buffered
  kCreate,       // must not exist; buffered
};

// Exclusive ownership of a directory between processes; released by the destructor.
class DirectoryLock {
 public:
  virtual ~DirectoryLock() = default;
  // Fails with kNotFound where what was locked has been removed or replaced, so that another
  // process could lock the directory, too.
  [[nodiscard]] virtual Result<void> check() const = 0;
};

// One directory. Safe to call from any thread.
class Directory {
 public:
  virtual ~Directory() = default;
  // Fails with kNotFound, kAlreadyExists, kNoSpace or kIo.
  virtual Result<std::unique_ptr<File>> open(std::string_view name, OpenMode mode) = 0;
  // Replaces `to` atomically where it exists.
  virtual Result<void> rename(std::string_view from, std::string_view to) = 0;
  // Removes a file, or an empty directory. An open file keeps its bytes until it is closed.
  virtual Result<void> remove(std::string_view name) = 0;
  [[nodiscard]] virtual Result<bool> exists(std::string_view name) const = 0;
  // Names of files and subdirectories, sorted.
  [[nodiscard]] virtual Result<std::vector<std::string>> list() const = 0;
  // Makes creations, removals and renames in this directory durable. Where it failed once it fails
  // for ever, with the same error: the next one might succeed and save nothing of what the first
  // one lost, whichever of the users of this directory that was.
  Result<void> sync() EXCLUDES(sync_mutex_);
  // A sync failed, and why: the process has to end.
  [[nodiscard]] std::optional<Error> sync_error() const EXCLUDES(sync_mutex_);
  // Opens a subdirectory; makes it (and syncs this directory) where it does not exist.
  virtual Result<std::unique_ptr<Directory>> open_directory(std::string_view name) = 0;
  // Fails with kLocked when another process holds the lock.
  virtual Result<std::unique_ptr<DirectoryLock>> lock() = 0;
  // Bytes that can still be written to this file system.
  [[nodiscard]] virtual Result<std::uint64_t> free_bytes() const = 0;
  // Fails with kNotFound where path() leads nowhere any more, or to another directory: this one was
  // removed, moved or replaced.
  [[nodiscard]] virtual Result<void> check_path() const = 0;
  // For messages only: never parsed.
  [[nodiscard]] virtual std::string path() const = 0;

 private:
  virtual Result<void> sync_names() = 0;

  // One at a time: the kernel tells of what is lost only once.
  mutable Mutex sync_mutex_;
  std::optional<Error> sync_error_ GUARDED_BY(sync_mutex_);
  // So that nobody has to wait for a sync in order to ask.
  std::atomic<bool> sync_failed_ = false;
};

// Replaces a small file durably: after a crash it has the old bytes or the new ones. NAME.tmp is
// used meanwhile.
[[nodiscard]] Result<void> replace_file(Directory& directory, const std::string& name, Bytes bytes);

// Memory that is aligned for direct writes (O_DIRECT).

[[nodiscard]] constexpr std::size_t round_up_to_block(std::size_t bytes) {
  return (bytes + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
}

// A buffer of whole blocks at a block-aligned address. Movable. Used by one thread at a time.
class AlignedBuffer {
 public:
  AlignedBuffer() = default;
  // Filled with zeros. `bytes` is rounded up to whole blocks.
  explicit AlignedBuffer(std::size_t bytes) : AlignedBuffer(for_overwrite(bytes)) {
    std::fill_n(memory_.get(), size_, std::byte{0});
  }
  // The same without the zeros: the caller must write every byte that it uses.
  [[nodiscard]] static AlignedBuffer for_overwrite(std::size_t bytes) {
    AlignedBuffer buffer;
    buffer.size_ = round_up_to_block(bytes);
    if (buffer.size_ != 0) {
      buffer.memory_.reset(new (std::align_val_t{kBlockBytes}) std::byte[buffer.size_]);
    }
    return buffer;
  }

  [[nodiscard]] std::size_t size() const { return size_; }
  [[nodiscard]] std::span<std::byte> span() { return {memory_.get(), size_}; }
  [[nodiscard]] Bytes bytes() const { return {memory_.get(), size_}; }

 private:
  struct Free {
    void operator()(std::byte* memory) const {
      ::operator delete[](memory, std::align_val_t{kBlockBytes});
    }
  };
  std::unique_ptr<std::byte[], Free> memory_;
  std::size_t size_ = 0;
};

// Reading of files that hold two copies of their data: a block that the disk cannot read must not
// hide the other copy.

struct UnreadableBlock {
  std::uint64_t position = 0;
  Error error;
};
// A failing disk may need seconds for each unreadable block, so a read gives up after this many.
inline constexpr std::size_t kUnreadableBlocksMax = 32;

// Fills `out` from `position`, which must be the start of a block. Bytes after the end of the file
// are zeros. If the disk fails to read the whole range, each block is read separately. Blocks that
// still fail are filled with zeros and returned in order; the caller must not assume that they
// contain no newer data. kIo if there are more than kUnreadableBlocksMax of them; other errors of
// the read are returned.
[[nodiscard]] Result<std::vector<UnreadableBlock>> read_readable_blocks(const File& file,
                                                                        std::uint64_t position,
                                                                        std::span<std::byte> out);

}  // namespace lignum::storage
