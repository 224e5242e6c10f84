#pragma once

// The internal state of SimDisk, the simulator's in-memory file system. Only the implementation
// files of SimDisk include this header. SimDisk::World is unrelated to the World of world.h.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/sim_directory.h"
#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"

namespace lignum::jepsen {

// The state of a SimDisk, shared by the disk and its open handles. Every call of a File or
// Directory becomes one call here, under one lock. Files are identified by inode; the `path`
// arguments only appear in error messages and select the injected faults that apply.
class SimDisk::World : public std::enable_shared_from_this<SimDisk::World> {
 public:
  explicit World(const SimDiskOptions& options) : options_(options) {}
  // Creates the state of a copied disk. A new process uses the copy, so the limit for open files is
  // the default.
  World(const SimDiskOptions& options, std::shared_ptr<SimDirectory> tree)
      : options_(options), root_(std::move(tree)) {
    options_.files_max = SimDiskOptions{}.files_max;
  }

  [[nodiscard]] std::unique_ptr<storage::Directory> root();

  // The implementation of storage::File. An inode is a file's contents (sim_inode.h).
  Result<std::size_t> read(SimInode& inode, const std::string& path, std::uint64_t position,
                           std::span<std::byte> out) EXCLUDES(mutex_);
  Result<void> write(SimInode& inode, const std::string& path, std::uint64_t position, Bytes data)
      EXCLUDES(mutex_);
  Result<void> sync(SimInode& inode, const std::string& path) EXCLUDES(mutex_);
  Result<void> resize(SimInode& inode, const std::string& path, std::uint64_t bytes)
      EXCLUDES(mutex_);
  Result<std::uint64_t> size(const SimInode& inode, const std::string& path) EXCLUDES(mutex_);
  void close(SimInode& inode) EXCLUDES(mutex_);

  // The implementation of storage::Directory. A DirectoryRef is the directory on which a method was
  // called, with its path from the root.
  struct DirectoryRef {
    SimDirectory& directory;
    const std::string& path;
  };
  Result<std::unique_ptr<storage::File>> open(const DirectoryRef& ref, std::string_view name,
                                              storage::OpenMode mode) EXCLUDES(mutex_);
  Result<void> rename(const DirectoryRef& ref, std::string_view from, std::string_view to)
      EXCLUDES(mutex_);
  Result<void> remove(const DirectoryRef& ref, std::string_view name) EXCLUDES(mutex_);
  Result<bool> exists(const DirectoryRef& ref, std::string_view name) EXCLUDES(mutex_);
  Result<std::vector<std::string>> list(const DirectoryRef& ref) EXCLUDES(mutex_);
  Result<void> sync_directory(const DirectoryRef& ref) EXCLUDES(mutex_);
  // `parent` is the open handle of the directory `ref`; that handle remembers a failed sync.
  Result<std::unique_ptr<storage::Directory>> open_directory(const DirectoryRef& ref,
                                                             std::string_view name,
                                                             storage::Directory& parent)
      EXCLUDES(mutex_);
  Result<void> lock(const DirectoryRef& ref) EXCLUDES(mutex_);
  void unlock(SimDirectory& directory) EXCLUDES(mutex_);
  Result<std::uint64_t> free_bytes() EXCLUDES(mutex_);
  Result<void> check_path(const DirectoryRef& ref) EXCLUDES(mutex_);

  // The implementation of the SimDisk methods of the same names; sim_disk.h has the details.
  // operations() counts the calls that change the disk, and calls() lists them.
  [[nodiscard]] std::uint64_t operations() EXCLUDES(mutex_);
  [[nodiscard]] std::vector<DiskCall> calls() EXCLUDES(mutex_);
  // Kills the simulated process during the changing call with this number, counted from 1. That
  // call and all later ones fail with kIo.
  void crash_at(std::uint64_t operation) EXCLUDES(mutex_);
  // Starts a new process, as after kill -9. Unsynced changes are kept, but stay unsynced.
  void restart() EXCLUDES(mutex_);
  [[nodiscard]] bool crashed() EXCLUDES(mutex_);
  // Returns a copy of the disk after a power cut. `crash_model` and `seed` choose which unsynced
  // changes survive.
  [[nodiscard]] std::shared_ptr<World> crash(std::uint64_t seed, const CrashModel& crash_model)
      EXCLUDES(mutex_);
  // Returns a copy in which all changes are durable.
  [[nodiscard]] std::shared_ptr<World> clone() EXCLUDES(mutex_);
  // Makes the future calls that match `fault` fail.
  void fail(const DiskFault& fault) EXCLUDES(mutex_);
  void clear_faults() EXCLUDES(mutex_);
  [[nodiscard]] std::uint64_t faults_injected() EXCLUDES(mutex_);
  void set_capacity(std::uint64_t bytes) EXCLUDES(mutex_);
  [[nodiscard]] std::uint64_t used_bytes() EXCLUDES(mutex_);
  // The bytes that can still be written. Unlike free_bytes(), this is not a call of the simulated
  // process and cannot fail.
  [[nodiscard]] std::uint64_t space_left() EXCLUDES(mutex_);
  void set_files_max(std::size_t files) EXCLUDES(mutex_);
  [[nodiscard]] std::size_t open_files() EXCLUDES(mutex_);
  // These four change files silently and durably: flip() inverts the bits `mask` of one byte,
  // erase() removes a file or directory, and put() creates or replaces a file.
  void flip(std::string_view path, std::uint64_t byte, std::uint8_t mask) EXCLUDES(mutex_);
  void truncate(std::string_view path, std::uint64_t bytes) EXCLUDES(mutex_);
  void erase(std::string_view path) EXCLUDES(mutex_);
  void put(std::string_view path, Bytes bytes) EXCLUDES(mutex_);
  [[nodiscard]] std::vector<FileInfo> files() EXCLUDES(mutex_);
  [[nodiscard]] std::vector<std::byte> contents(std::string_view path) EXCLUDES(mutex_);

 private:
  // The result of a call. `error` is set if the call fails. A failing call with `reaches_disk`
  // still changes the disk, as the last action of a dying process.
  struct Verdict {
    std::optional<Error> error;
    bool reaches_disk = true;
  };
  // One call, before it happens.
  struct Attempt {
    DiskOp op = DiskOp::kWrite;
    const std::string& path;
    std::uint64_t position = 0;
    std::uint64_t bytes = 0;
    [[nodiscard]] DiskCall call() const {
      return {.op = op, .path = path, .position = position, .bytes = bytes};
    }
  };
  // Decides whether a call fails because of an injected crash or fault.
  Verdict admit(const Attempt& attempt) REQUIRES(mutex_);
  // Like admit(), for a call that changes nothing.
  Result<void> check_access(const std::string& path) REQUIRES(mutex_);
  std::optional<Error> match_fault(const Attempt& attempt) REQUIRES(mutex_);
  Result<void> refuse_if_dead(const std::string& path) REQUIRES(mutex_);
  [[nodiscard]] std::uint64_t used() const REQUIRES(mutex_);
  [[nodiscard]] std::uint64_t left() const REQUIRES(mutex_);
  // Returns how many of the `wanted` bytes fit on the disk.
  [[nodiscard]] std::uint64_t space_for(std::uint64_t wanted) REQUIRES(mutex_);
  // Returns the directory of the last component of `path`; CHECKs that it exists.
  SimDirectory& parent_of(std::string_view path) REQUIRES(mutex_);
  SimInode& file_at(std::string_view path) REQUIRES(mutex_);

  struct Fault {
    DiskFault fault;
    std::uint64_t seen = 0;
  };

  Mutex mutex_;
  SimDiskOptions options_ GUARDED_BY(mutex_);
  std::shared_ptr<SimDirectory> root_ GUARDED_BY(mutex_) = std::make_shared<SimDirectory>();
  std::vector<DiskCall> calls_ GUARDED_BY(mutex_);
  std::uint64_t operations_ GUARDED_BY(mutex_) = 0;
  std::optional<std::uint64_t> crash_at_ GUARDED_BY(mutex_);
  bool crashed_ GUARDED_BY(mutex_) = false;
  std::vector<Fault> faults_ GUARDED_BY(mutex_);
  std::uint64_t faults_injected_ GUARDED_BY(mutex_) = 0;
  std::size_t open_files_ GUARDED_BY(mutex_) = 0;
  // An upper bound for the used bytes. Computed at the first write, increased while files grow, and
  // computed again only if the capacity might not suffice, because adding up all files at every
  // write would be too slow.
  std::optional<std::uint64_t> used_at_most_ GUARDED_BY(mutex_);
  // Removed files that are still open. They take space.
  std::vector<std::weak_ptr<SimInode>> unlinked_ GUARDED_BY(mutex_);
};

}  // namespace lignum::jepsen
