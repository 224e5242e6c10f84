#pragma once

// An in-memory file system with crash simulation and fault injection. It implements
// storage::Directory and storage::File for the nodes of the cluster simulator and for unit tests.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"

namespace lignum::jepsen {

inline constexpr std::size_t kSectorBytes = 512;
// Limit for the mutating calls of a run (CHECKed), because every call is remembered.
inline constexpr std::size_t kDiskCallsMax = std::size_t{1} << 24;

// The kinds of calls to a disk. Mutating calls, which change the disk, are numbered from 1 (see
// crash_at()); kOpen, kRead and kStat are not.
enum class DiskOp : std::uint8_t {
  kCreate,         // open() with kCreate
  kWrite,          // File::write_at
  kSync,           // File::sync
  kResize,         // File::resize
  kRename,         // Directory::rename
  kRemove,         // Directory::remove
  kSyncDirectory,  // Directory::sync
  kMakeDirectory,  // open_directory() that creates a directory; a kSyncDirectory follows
  kAnyChange,      // only for DiskFault::op: matches any of the above
  kOpen,           // open() of an existing file
  kRead,           // File::read_at
  kStat,           // exists(), list(), size(), free_bytes(), check_path(), open_directory()
};

[[nodiscard]] std::string_view disk_op_name(DiskOp op);

// A numbered call, for messages and for choosing where to inject a fault.
struct DiskCall {
  DiskOp op = DiskOp::kWrite;
  std::string path;            // from the root; for a rename "from -> to"
  std::uint64_t position = 0;  // the byte position of a write, or the new size of a resize
  std::uint64_t bytes = 0;
  [[nodiscard]] std::string describe() const;
};

// Which unsynced changes survive a crash: none, all, or a random subset.
enum class Survival : std::uint8_t { kNone, kAll, kRandom };

// What a crash keeps of the changes that were not synced.
struct CrashModel {
  Survival data = Survival::kRandom;   // sectors and sizes
  Survival names = Survival::kRandom;  // creations, renames, removals
  // Also tear the last sector written before the crash: its first part is new, the rest old.
  bool tear_last_sector = false;
};

// Whether a fault fails one call, or all matching calls until SimDisk::clear_faults().
enum class FaultSpan : std::uint8_t { kOnce, kUntilCleared };

// An error injected into a call.
struct DiskFault {
  DiskOp op = DiskOp::kAnyChange;
  // The fault starts at the nth matching call from now on; 1 is the next one.
  std::uint64_t nth = 1;
  Errc error = Errc::kIo;
  FaultSpan span = FaultSpan::kOnce;
  // Only calls on paths that contain this text match. An empty text matches all paths.
  std::string path_part{};
  // If set, only reads and writes that touch this byte of the file match. Simulates a bad sector.
  std::optional<std::uint64_t> byte{};
};

struct SimDiskOptions {
  // Limit for the sum of all file sizes. Writes beyond it write a part and fail with kNoSpace.
  std::uint64_t capacity_bytes = std::uint64_t{1} << 40;
  // Limit for the open files. Opening more fails with kTooManyFiles.
  std::size_t files_max = std::size_t{1} << 20;
  // Whether the disk supports direct I/O. If false, OpenMode::kWriteDirect opens buffered files.
  bool direct = true;
  // If true, syncs report success but make nothing durable.
  bool lies = false;
  // If false, mutating calls are only counted, and SimDisk::calls() stays empty.
  bool keeps_calls = true;
};

// A simulated disk in memory that behaves as badly as storage/io/file.h allows.
//
// A SimDisk is a tree of directories and files. Each has two states: what a process sees now, and
// what would be there after a crash. Writes, size changes, creations, renames and removals are
// *pending* (not durable) until a sync: of the file for writes and sizes, and of the directory for
// the others. crash() makes the disk that a power cut would leave, from a seed and a choice of what
// survives. The original is not changed, so one run gives many crash states.
//
//   SimDisk disk;
//   disk.crash_at(17);                          // the 17th mutating call and all later ones fail
//   run_workload(*disk.root());                 // the "process" dies in the middle
//   auto after = disk.crash(seed, {.data = Survival::kRandom, .names = Survival::kNone});
//   recover(*after->root());
//
// A crash may keep any subset of the 512-byte sectors written since the file's last sync (also an
// older one of several writes to a sector, and a later write without an earlier one), and any
// prefix of the explicit size changes. It may keep any subset of the creations, removals and
// renames since the directory's last sync, each completely or not at all. It may tear the last
// sector written. It never changes synced bytes or names, and never invents bytes. After a failed
// sync the pending bytes are never durable, even if a later sync succeeds.
//
// Deterministic: the same calls and seeds give the same bytes. May be called from any thread.
// Contents are shared copy-on-write, so clone() of a large disk is cheap.
class SimDisk {
 public:
  explicit SimDisk(const SimDiskOptions& options = {});
  ~SimDisk();
  SimDisk(const SimDisk&) = delete;
  SimDisk& operator=(const SimDisk&) = delete;

  // The root directory. Handles keep the disk's contents alive and may outlive the SimDisk.
  [[nodiscard]] std::unique_ptr<storage::Directory> root();

  // Number of mutating calls so far, including failed ones. The first call has number 1.
  [[nodiscard]] std::uint64_t operations() const;
  // The mutating calls, in order: calls().at(n - 1) has number n. Empty unless
  // SimDiskOptions::keeps_calls is set.
  [[nodiscard]] std::vector<DiskCall> calls() const;

  // Makes the simulated process die during the mutating call number `operation`. That call may
  // still reach the disk as a pending change (a sync does not). That call and all later ones,
  // including reads, fail with kIo.
  void crash_at(std::uint64_t operation);
  // True once the call chosen with crash_at() has been reached.
  [[nodiscard]] bool crashed() const;
  // Restarts after kill -9: the process is gone, but the page cache is not. Pending changes stay
  // pending; a later crash() may still lose them. Cancels crash_at(), clears the faults and
  // releases file locks. The caller must have dropped all handles of the dead process, and
  // continues with root().
  void restart();
  // Returns the disk as a power cut would leave it now, or at the call chosen with crash_at() if
  // crashed(). The new disk has no pending changes, faults or locks. It has the same capacity and
  // options, and its operations() starts at 0.
  [[nodiscard]] std::unique_ptr<SimDisk> crash(std::uint64_t seed,
                                               const CrashModel& crash_model) const;
  // Returns an independent copy of what the process sees now, with everything durable, as after a
  // clean shutdown.
  [[nodiscard]] std::unique_ptr<SimDisk> clone() const;

  // Injects a fault. A failing write writes a part of its bytes. The bytes of a failing sync are
  // never made durable. Several faults may be set at once; the first one that matches applies.
  void fail(const DiskFault& fault);
  void clear_faults();
  // Number of calls that failed because of a fault or the capacity.
  [[nodiscard]] std::uint64_t faults_injected() const;

  void set_capacity(std::uint64_t bytes);
  [[nodiscard]] std::uint64_t used_bytes() const;
  // Bytes that can still be written.
  [[nodiscard]] std::uint64_t free_bytes() const;
  void set_files_max(std::size_t files);
  [[nodiscard]] std::size_t open_files() const;

  // These functions corrupt files silently. The change is immediately durable and is not counted in
  // operations(). Paths are relative to the root, for example "groups/1/segment-3". The file must
  // exist (CHECKed). flip() XORs the byte at position `byte` with `mask`. erase() also removes a
  // directory, recursively.
  void flip(std::string_view path, std::uint64_t byte, std::uint8_t mask);
  void truncate(std::string_view path, std::uint64_t bytes);
  void erase(std::string_view path);
  // Replaces or creates a file. Its directory must exist (CHECKed).
  void put(std::string_view path, Bytes bytes);

  struct FileInfo {
    std::string path;
    std::uint64_t bytes = 0;
  };
  // Every file as the process sees it, by path.
  [[nodiscard]] std::vector<FileInfo> files() const;
  [[nodiscard]] std::vector<std::byte> contents(std::string_view path) const;

 private:
  class World;
  explicit SimDisk(std::shared_ptr<World> world);

  std::shared_ptr<World> world_;
};

}  // namespace lignum::jepsen
