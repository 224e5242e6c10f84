#include "storage/io/disk_pacer.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/types.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <map>

#include "raft/base/mutex.h"

namespace lignum::storage {

DiskPacer* DiskPacer::of(int descriptor) {
  struct statfs file_system{};
  struct stat status{};
  if (::fstatfs(descriptor, &file_system) != 0 || ::fstat(descriptor, &status) != 0) return nullptr;
  if (file_system.f_type != EXT4_SUPER_MAGIC && file_system.f_type != XFS_SUPER_MAGIC) {
    return nullptr;
  }
  struct Pacers {
    Mutex mutex;
    std::map<dev_t, DiskPacer> by_device GUARDED_BY(mutex);
  };
  // The thread of a backup that hangs can outlive main(), so this is never destroyed.
  static Pacers& pacers = *new Pacers;
  const MutexLock lock(pacers.mutex);
  return &pacers.by_device[status.st_dev];
}

void DiskPacer::on_flushed(std::size_t bytes) {
  // Each appended byte is later freed, and its compressed form is written, read and freed. The
  // turns must grow with the flushes, or that work would fall behind under full load.
  constexpr std::size_t kBackgroundBytesPerByte = 4;
  const std::size_t turns = 1 + kBackgroundBytesPerByte * bytes / kPieceBytes;
  const Clock::time_point now = Clock::now();
  {
    const MutexLock lock(mutex_);
    last_flush_ = now;
    turns_ = turns;
  }
  // A waiter that is not woken submits its piece after its timeout, probably during the next flush.
  if (turns > 1) return flushed_.notify_all();
  flushed_.notify_one();
}

bool DiskPacer::flushed_within(Clock::duration period) const {
  const Clock::time_point since = Clock::now() - period;
  const MutexLock lock(mutex_);
  return last_flush_ > since;
}

bool DiskPacer::wait_for_turn() {
  const Clock::time_point deadline = Clock::now() + std::chrono::milliseconds(1);
  const MutexLock lock(mutex_);
  while (turns_ == 0) {
    if (!flushed_.wait_until(mutex_, deadline)) return false;
  }
  --turns_;
  return true;
}

int DiskPacer::write_back(int descriptor) {
  // A disk without a write cache can take 10 ms per request. The pieces then grow, to keep up one
  // piece's worth of bytes per this interval, or 62 MiB/s.
  constexpr std::chrono::milliseconds kIntervalMax{2};
  constexpr off_t kPiecesMax = 8;
  constexpr auto kBytes = static_cast<off_t>(kWritePieceBytes);
  struct stat status{};
  if (::fstat(descriptor, &status) != 0) return errno;
  const Clock::time_point start = Clock::now();
  // The caller's sync writes the last piece.
  for (off_t done = 0; (done + 1) * kBytes < status.st_size;) {
    if (flushed_within(kIdleAfter)) wait_for_turn();
    const auto pieces =
        std::clamp<off_t>((Clock::now() - start) / kIntervalMax - done, 1, kPiecesMax);
    if (::sync_file_range(descriptor, done * kBytes, pieces * kBytes,
                          SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER) != 0) {
      // A sandbox may forbid the call, which then has consumed no error.
      return errno == ENOSYS || errno == EPERM ? 0 : errno;
    }
    done += pieces;
  }
  return 0;
}

}  // namespace lignum::storage
