#include "storage/io/file_reclaimer.h"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "storage/io/disk_pacer.h"
#include "storage/io/posix_descriptor.h"

namespace lignum::storage {

namespace {

// Each pending file takes a descriptor, which connections and logs need more.
std::size_t pending_files_max() {
  rlimit limit{};
  return ::getrlimit(RLIMIT_NOFILE, &limit) == 0 ? std::min<rlim_t>(limit.rlim_cur / 64, 1024) : 0;
}

// True if the end of a file exists only in the page cache, and has no blocks yet.
bool ends_in_page_cache(int descriptor, std::uint64_t size) {
  auto request = fiemap();
  request.fm_start = size - 1;
  request.fm_length = 1;
  request.fm_extent_count = 1;
  fiemap_extent extent{};
  alignas(fiemap) std::array<std::byte, sizeof(request) + sizeof(extent)> buffer{};
  std::memcpy(buffer.data(), &request, sizeof(request));
  if (::ioctl(descriptor, FS_IOC_FIEMAP, buffer.data()) != 0) return false;
  std::memcpy(&extent, &buffer[sizeof(request)], sizeof(extent));
  return (extent.fe_flags & FIEMAP_EXTENT_DELALLOC) != 0;
}

enum class OtherUsers : std::uint8_t { kNone, kSome, kUnknown };

// The kernel grants a write lease only if the file is neither open nor mapped anywhere else.
OtherUsers other_users(int descriptor) {
  // An open during the lease sends a signal. The default, SIGIO, would end the process, whereas
  // SIGURG is ignored.
  if (::fcntl(descriptor, F_SETSIG, SIGURG) != 0) return OtherUsers::kUnknown;
  if (::fcntl(descriptor, F_SETLEASE, F_WRLCK) != 0) {
    return errno == EAGAIN ? OtherUsers::kSome : OtherUsers::kUnknown;
  }
  return ::fcntl(descriptor, F_SETLEASE, F_UNLCK) == 0 ? OtherUsers::kNone : OtherUsers::kUnknown;
}

}  // namespace

bool FileReclaimer::may_defer(const DiskPacer& pacer, int descriptor) const {
  struct statvfs space{};
  return pacer.flushed_within(options_.idle_after) && ::fstatvfs(descriptor, &space) == 0 &&
         std::uint64_t{space.f_bavail} * space.f_frsize >= options_.free_bytes_min;
}

Result<void> FileReclaimer::adopt(DiskPacer& pacer, int directory, const std::string& name,
                                  const CopyableFunction<Result<void>()>& unlink,
                                  const CopyableFunction<Result<void>()>& sync) {
  struct stat status{};
  if (::fstatat(directory, name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0 ||
      !S_ISREG(status.st_mode)) {
    return unlink();
  }
  const bool is_small = std::cmp_less_equal(status.st_size, DiskPacer::kPieceBytes);
  if (is_small && !sync) return unlink();
  Descriptor file(
      ::openat(directory, name.c_str(), O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
  TRY(unlink());
  // Without a journal, ext4 may store that the blocks are free before it stores a rename. After a
  // power failure, the name would then lead to the remains of the old file. The name has changed
  // even if the sync fails, so that error is left to the directory's next sync.
  if ((sync && !sync()) || is_small || !may_defer(pacer, directory)) return {};
  // An operator may have copied the directory with hard links. A file without any link cannot get
  // a new one.
  if (file.get() < 0 || ::fstat(file.get(), &status) != 0 || status.st_nlink != 0) return {};
  const auto size = static_cast<std::uint64_t>(status.st_size);
  // Closing a scratch file drops its dirty pages, whereas XFS would write them all to truncate it.
  if (ends_in_page_cache(file.get(), size)) return {};
  const std::size_t files_max = pending_files_max();
  const MutexLock lock(mutex_);
  if (stopped_ || files_.size() >= files_max) return {};
  files_.push_back({.descriptor = std::move(file),
                    .pacer = &pacer,
                    .size = size,
                    .removed = DiskPacer::Clock::now()});
  changed_.notify_one();
  return {};
}

std::size_t FileReclaimer::pending() const {
  const MutexLock lock(mutex_);
  return files_.size();
}

void FileReclaimer::run() {
  while (true) {
    {
      const MutexLock lock(mutex_);
      while (files_.empty() && !stopped_) changed_.wait(mutex_);
      // No job waits for this work, so it takes every turn only once it has fallen behind. Until
      // then it frees about 100 MiB per second.
      constexpr std::chrono::seconds kUrgentAfter{3};
      const auto now = DiskPacer::Clock::now();
      if (!stopped_ && now < files_.front().removed + kUrgentAfter) {
        changed_.wait_until(mutex_, now + std::chrono::milliseconds(2));
      }
      if (stopped_) return;
    }
    step();
  }
}

void FileReclaimer::stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  changed_.notify_one();
}

FileReclaimer::Pending FileReclaimer::take_first() {
  const MutexLock lock(mutex_);
  CHECK(!files_.empty());
  Pending file = std::move(files_.front());
  files_.pop_front();
  return file;
}

void FileReclaimer::step() {
  Pending file = take_first();
  const int descriptor = file.descriptor.get();
  const bool defer = DiskPacer::Clock::now() < file.removed + options_.delay_max &&
                     may_defer(*file.pacer, descriptor);
  const OtherUsers users = defer ? other_users(descriptor) : OtherUsers::kUnknown;
  if (users == OtherUsers::kSome) {
    // If this descriptor were closed, the last reader would free the file, possibly on a reactor.
    const MutexLock lock(mutex_);
    files_.push_back(std::move(file));
    changed_.wait_until(mutex_, DiskPacer::Clock::now() + std::chrono::milliseconds(5));
    return;
  }
  // Returning closes the file. That is always safe, so it is also the answer to every error.
  if (users != OtherUsers::kNone) return;
  file.pacer->wait_for_turn();
  if (file.size <= DiskPacer::kPieceBytes) return;
  // A size within a block would make the kernel read that block and zero its end.
  file.size = (file.size - 1) / DiskPacer::kPieceBytes * DiskPacer::kPieceBytes;
  if (::ftruncate(descriptor, static_cast<off_t>(file.size)) != 0) return;
  const MutexLock lock(mutex_);
  files_.push_front(std::move(file));
}

}  // namespace lignum::storage
