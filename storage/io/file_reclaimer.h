#pragma once

// Frees the blocks of removed files gradually (docs/design/0055-append-latency.md).

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "storage/io/disk_pacer.h"
#include "storage/io/posix_descriptor.h"

namespace lignum::storage {

// When a file is freed at once instead. Only tests change these.
struct FileReclaimerOptions {
  // If the file system has less free space. This is far more than appends and compression reserve
  // at a time, so they never find the disk full because of pending files.
  std::uint64_t free_bytes_min = std::uint64_t{2} << 30;
  // If the file was removed this long ago. It may contain erased records.
  std::chrono::seconds delay_max{30};
  // If no log was flushed for this long.
  std::chrono::seconds idle_after = DiskPacer::kIdleAfter;
};

// Freeing a whole segment can occupy a disk that discards blocks for tens of milliseconds. The
// reclaimer therefore keeps a large file open while it loses its name, and then truncates it by one
// piece per turn of the DiskPacer. It never truncates a file that has another name, or that any
// process has open. Nothing is stored: if the process dies, the kernel frees the files.
//
// Shared by the directories of one tree (storage/io/posix_file.h). Thread-safe.
class FileReclaimer {
 public:
  explicit FileReclaimer(const FileReclaimerOptions& options = {}) : options_(options) {}

  // Calls `unlink`, which removes or replaces `name` in the open `directory`, and returns its
  // result. Takes over the file that had this name, if that is safe and worthwhile. For a
  // replacement, `sync` is Directory::sync(), which is called before the old file loses any block.
  Result<void> adopt(DiskPacer& pacer, int directory, const std::string& name,
                     const CopyableFunction<Result<void>()>& unlink,
                     const CopyableFunction<Result<void>()>& sync) EXCLUDES(mutex_);
  // The number of adopted files that wait for a step.
  [[nodiscard]] std::size_t pending() const EXCLUDES(mutex_);

  // Frees files until stop() is called, on a thread of the owner. The destructor frees the rest.
  void run() EXCLUDES(mutex_);
  void stop() EXCLUDES(mutex_);
  // One step of run(), which frees a piece of the first file or postpones that file. Requires a
  // pending file. Calls must not overlap.
  void step() EXCLUDES(mutex_);

 private:
  struct Pending {
    Descriptor descriptor;
    DiskPacer* pacer = nullptr;
    std::uint64_t size = 0;
    DiskPacer::Clock::time_point removed;
  };

  [[nodiscard]] bool may_defer(const DiskPacer& pacer, int descriptor) const;
  [[nodiscard]] Pending take_first() EXCLUDES(mutex_);

  const FileReclaimerOptions options_;
  mutable Mutex mutex_;
  ConditionVariable changed_;
  std::deque<Pending> files_ GUARDED_BY(mutex_);
  bool stopped_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::storage
