#include "storage/io/posix_file.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/io/background_io.h"
#include "storage/io/disk_pacer.h"
#include "storage/io/file.h"
#include "storage/io/file_reclaimer.h"
#include "storage/io/posix_descriptor.h"
#include "storage/io/write_mode_selector.h"

namespace lignum::storage {

namespace {

constexpr mode_t kDirectoryMode = 0750;
constexpr mode_t kFileMode = 0600;  // the metadata log contains the cluster token
constexpr std::string_view kLockName = "LOCK";

Errc code_of(int number) {
  switch (number) {
    case ENOSPC:
    case EDQUOT:  // NOLINT(misc-include-cleaner): <cerrno> has it, by way of the kernel's header.
      return Errc::kNoSpace;
    case ENOENT:
      return Errc::kNotFound;
    case EEXIST:
      return Errc::kAlreadyExists;
    case EACCES:
    case EPERM:
    case EROFS:
      return Errc::kPermissionDenied;
    case EMFILE:
    case ENFILE:
      return Errc::kTooManyFiles;
    case ENOMEM:
      return Errc::kOverloaded;
    case EOPNOTSUPP:  // NOLINT(misc-include-cleaner): as above.
      return Errc::kUnsupported;
    default:
      return Errc::kIo;
  }
}

// What the operator can do about EMFILE.
std::string too_many_files() {
  rlimit limit{};
  const bool known = ::getrlimit(RLIMIT_NOFILE, &limit) == 0;
  return ": too many open files: " + (known ? std::to_string(limit.rlim_cur) : "no more") +
         " are allowed; raise LimitNOFILE= of the service, or 'ulimit -n'";
}

std::unexpected<Error> failed(int number, std::string_view call, const std::string& path) {
  if (number == EMFILE) {
    return fail(Errc::kTooManyFiles, path + too_many_files());
  }
  return fail(code_of(number), path + ": " + std::string(call) + ": " +
                                   std::generic_category().message(number) + " (errno " +
                                   std::to_string(number) + ")");
}

// Whatever the errno, data may have been lost, so a failed sync is never a transient error.
std::unexpected<Error> sync_failed(int number, std::string_view call, const std::string& path) {
  return fail(Errc::kIo, failed(number, call, path).error().message());
}

// Retries a call on EINTR.
template <class Call>
auto uninterrupted(Call call) {
  auto result = call();
  while (result < 0 && errno == EINTR) {
    result = call();
  }
  return result;
}

bool block_aligned(const std::byte* data, std::uint64_t position, std::size_t bytes) {
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-reinterpret-cast): the address is the point.
  return (reinterpret_cast<std::uintptr_t>(data) | position | bytes) % kBlockBytes == 0;
}

// Returns the number of names of an open file, without reading its timestamps. Since Linux 6.13,
// the first write after they were read gets a fine-grained timestamp, and so dirties the inode. An
// fstat after each flush therefore added an inode update to the next one, which on ext4 without a
// journal is a third request to the disk.
Result<std::uint64_t> link_count(int descriptor, const std::string& path) {
  // NOLINTBEGIN(misc-include-cleaner): <sys/stat.h> has these, by way of the kernel's header.
  struct statx partial{};
  if (::statx(descriptor, "", AT_EMPTY_PATH, STATX_NLINK, &partial) == 0 &&
      (partial.stx_mask & STATX_NLINK) != 0) {
    return partial.stx_nlink;
  }
  // NOLINTEND(misc-include-cleaner)
  // Some seccomp profiles reject statx.
  struct stat status{};
  if (::fstat(descriptor, &status) != 0) return failed(errno, "fstat", path);
  return status.st_nlink;
}

class PosixFile final : public File {
 public:
  // `cached` is an optional second, buffered descriptor for a direct file. `pacer` may be null.
  PosixFile(Descriptor descriptor, Descriptor cached, std::string path, bool direct,
            DiskPacer* pacer)
      : descriptor_(std::move(descriptor)),
        cached_(std::move(cached)),
        path_(std::move(path)),
        direct_(direct),
        pacer_(pacer) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    if (!direct_ || block_aligned(out.data(), position, out.size())) {
      return read_all(position, out);
    }
    const std::uint64_t begin = position / kBlockBytes * kBlockBytes;
    const auto skipped = static_cast<std::size_t>(position - begin);
    AlignedBuffer bounce(skipped + out.size());
    TRY_ASSIGN(count, read_all(begin, bounce.span()));
    const std::size_t useful = std::min(out.size(), count - std::min(count, skipped));
    std::memcpy(out.data(), bounce.bytes().data() + skipped, useful);
    return useful;
  }

  Result<void> write_at(std::uint64_t position, Bytes data) override {
    CHECK(!direct_ || block_aligned(data.data(), position, data.size()));
    const bool cached = cached_.get() >= 0 && timed_.mode_for(data.size()) == WriteMode::kCached;
    const int descriptor = cached ? cached_.get() : descriptor_.get();
    unsynced_bytes_ += data.size();
    // The page cache allocates folios as large as the write, and writes back only whole folios.
    // A large write also keeps its core, even on a file system that is not paced.
    const std::size_t bytes_max =
        BackgroundIo::active() ? DiskPacer::kWritePieceBytes : data.size();
    while (!data.empty()) {
      const ssize_t count = uninterrupted([&] {
        return ::pwrite(descriptor, data.data(), std::min(data.size(), bytes_max),
                        static_cast<off_t>(position));
      });
      if (count < 0) {
        return failed(errno, "write at byte " + std::to_string(position), path_);
      }
      if (count == 0) {
        return fail(Errc::kIo, path_ + ": a write made no progress");
      }
      position += static_cast<std::uint64_t>(count);
      data = data.subspan(static_cast<std::size_t>(count));
      if (BackgroundIo::active()) yield_point(static_cast<std::uint64_t>(count));
    }
    return {};
  }

  Result<void> sync() override {
    if (const int error = in_background() ? pacer_->write_back(descriptor_.get()) : 0; error != 0) {
      return sync_failed(error, "sync_file_range", path_);
    }
    if (uninterrupted([&] { return ::fdatasync(descriptor_.get()); }) != 0) {
      return sync_failed(errno, "fdatasync", path_);
    }
    timed_.on_synced();
    if (pacer_ != nullptr && cached_.get() >= 0)
      pacer_->on_flushed(std::exchange(unsynced_bytes_, 0));
    TRY_ASSIGN(links, link_count(descriptor_.get(), path_));
    if (links == 0) {
      return fail(Errc::kIo, path_ + ": the file was removed while it was in use");
    }
    return {};
  }

  Result<std::uint64_t> size() const override {
    struct stat status{};
    if (::fstat(descriptor_.get(), &status) != 0) {
      return failed(errno, "fstat", path_);
    }
    return static_cast<std::uint64_t>(status.st_size);
  }

  Result<void> resize(std::uint64_t bytes) override {
    TRY_ASSIGN(now, size());
    const auto length = static_cast<off_t>(bytes);
    if (bytes > now) {
      // Not posix_fallocate, which writes every block where the file system cannot allocate.
      if (uninterrupted([&] { return ::fallocate(descriptor_.get(), 0, 0, length); }) != 0) {
        return failed(errno, "fallocate", path_);
      }
    } else if (uninterrupted([&] { return ::ftruncate(descriptor_.get(), length); }) != 0) {
      return failed(errno, "ftruncate", path_);
    }
    return {};
  }

  [[nodiscard]] bool direct() const override { return direct_; }

 private:
  [[nodiscard]] bool in_background() const { return pacer_ != nullptr && BackgroundIo::active(); }

  // Waits until a read may begin, and returns how many of `bytes` it may request. Buffered reads
  // take no turns, because the large folios of the kernel's readahead cost the disk less than paced
  // pieces did. They are only divided: a large one keeps its core, and enlarges the readahead.
  [[nodiscard]] std::size_t admit_read(std::size_t bytes) const {
    constexpr std::size_t kBufferedPieceBytes = std::size_t{128} << 10;
    if (!direct_) return BackgroundIo::active() ? std::min(bytes, kBufferedPieceBytes) : bytes;
    if (bytes <= DiskPacer::kPieceBytes || !in_background() ||
        !pacer_->flushed_within(DiskPacer::kIdleAfter)) {
      return bytes;
    }
    pacer_->wait_for_turn();
    return DiskPacer::kPieceBytes;
  }

  Result<std::size_t> read_all(std::uint64_t position, std::span<std::byte> out) const {
    std::size_t done = 0;
    while (done < out.size()) {
      const std::size_t bytes = admit_read(out.size() - done);
      const ssize_t count = uninterrupted([&] {
        return ::pread(descriptor_.get(), out.data() + done, bytes,
                       static_cast<off_t>(position + done));
      });
      if (count < 0) {
        return failed(errno, "read at byte " + std::to_string(position + done), path_);
      }
      done += static_cast<std::size_t>(count);
      if (BackgroundIo::active()) yield_point(static_cast<std::uint64_t>(count));
      // A direct read that ends off a block boundary ended at the end of the file.
      if (count == 0 || (direct_ && done % kBlockBytes != 0)) {
        break;
      }
    }
    return done;
  }

  Descriptor descriptor_;
  // Negative if absent. A sync through either descriptor covers both.
  Descriptor cached_;
  TimedWrites timed_;
  std::string path_;
  bool direct_;
  DiskPacer* pacer_;
  std::size_t unsynced_bytes_ = 0;
};

// Checks that the path still refers to the open file.
Result<void> check_at_path(const Descriptor& open, const std::string& path) {
  struct stat ours{};
  struct stat there{};
  if (::fstat(open.get(), &ours) != 0) {
    return failed(errno, "fstat", path);
  }
  if (::stat(path.c_str(), &there) != 0) {
    if (errno != ENOENT && errno != ENOTDIR) {
      return failed(errno, "stat", path);
    }
    return fail(Errc::kNotFound, path + ": removed or moved while in use");
  }
  if (ours.st_dev != there.st_dev || ours.st_ino != there.st_ino) {
    return fail(Errc::kNotFound, path + ": replaced while in use");
  }
  return {};
}

class PosixLock final : public DirectoryLock {
 public:
  // flock is released with the descriptor.
  PosixLock(Descriptor descriptor, std::string path)
      : descriptor_(std::move(descriptor)), path_(std::move(path)) {}

  [[nodiscard]] Result<void> check() const override { return check_at_path(descriptor_, path_); }

 private:
  Descriptor descriptor_;
  std::string path_;
};

Result<void> check_name(std::string_view name) {
  if (name.empty() || name == "." || name == ".." || name.contains('/') || name.contains('\0')) {
    return fail(Errc::kInvalidArgument, "not a file name: '" + std::string(name) + "'");
  }
  return {};
}

class PosixDirectory final : public Directory {
 public:
  PosixDirectory(Descriptor descriptor, std::string path, std::shared_ptr<FileReclaimer> reclaimer)
      : descriptor_(std::move(descriptor)),
        path_(std::move(path)),
        pacer_(DiskPacer::of(descriptor_.get())),
        reclaimer_(pacer_ != nullptr ? std::move(reclaimer) : nullptr) {}

  Result<std::unique_ptr<File>> open(std::string_view name, OpenMode mode) override {
    TRY(check_name(name));
    switch (mode) {
      case OpenMode::kRead:
        return open_file(name, O_RDONLY);
      case OpenMode::kReadWrite:
        return open_file(name, O_RDWR);
      case OpenMode::kCreate:
        return open_file(name, O_RDWR | O_CREAT | O_EXCL);
      case OpenMode::kWriteDirect:
      case OpenMode::kWriteSynced:
        break;
    }
    auto file = open_direct(name, mode == OpenMode::kWriteSynced);
    if (!file && !exists(name).value_or(false)) {
      return file;
    }
    return file ? std::move(file) : open_file(name, O_RDWR);
  }

  Result<void> rename(std::string_view from, std::string_view to) override {
    TRY(check_name(from));
    TRY(check_name(to));
    const auto replace = [&]() -> Result<void> {
      if (::renameat(descriptor_.get(), std::string(from).c_str(), descriptor_.get(),
                     std::string(to).c_str()) != 0) {
        return failed(errno, "rename to " + std::string(to), path_of(from));
      }
      return {};
    };
    return unlink_with(to, replace, [this] { return sync(); });
  }

  Result<void> remove(std::string_view name) override {
    TRY(check_name(name));
    const std::string text(name);
    return unlink_with(name, [&]() -> Result<void> {
      if (::unlinkat(descriptor_.get(), text.c_str(), 0) != 0 &&
          (errno != EISDIR || ::unlinkat(descriptor_.get(), text.c_str(), AT_REMOVEDIR) != 0)) {
        return failed(errno, "unlink", path_of(name));
      }
      return {};
    });
  }

  [[nodiscard]] Result<bool> exists(std::string_view name) const override {
    TRY(check_name(name));
    if (::faccessat(descriptor_.get(), std::string(name).c_str(), F_OK, AT_SYMLINK_NOFOLLOW) == 0) {
      return true;
    }
    if (errno != ENOENT) {
      return failed(errno, "faccessat", path_of(name));
    }
    return false;
  }

  [[nodiscard]] Result<std::vector<std::string>> list() const override {
    // Use a separate descriptor, because reading moves its position and any thread may call list().
    const int copy = ::openat(descriptor_.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const std::unique_ptr<DIR, int (*)(DIR*)> stream(copy < 0 ? nullptr : ::fdopendir(copy),
                                                     ::closedir);
    if (!stream) {
      return failed(errno, "open", path_);
    }
    std::vector<std::string> names;
    errno = 0;
    // NOLINTNEXTLINE(concurrency-mt-unsafe): the stream is local.
    while (const dirent* entry = ::readdir(stream.get())) {
      const std::string_view name = &entry->d_name[0];
      if (name != "." && name != "..") {
        names.emplace_back(name);
      }
    }
    if (errno != 0) {
      return failed(errno, "readdir", path_);
    }
    std::ranges::sort(names);
    return names;
  }

  Result<std::unique_ptr<Directory>> open_directory(std::string_view name) override {
    TRY(check_name(name));
    const std::string text(name);
    if (::mkdirat(descriptor_.get(), text.c_str(), kDirectoryMode) == 0) {
      TRY(sync());
    } else if (errno != EEXIST) {
      return failed(errno, "mkdir", path_of(name));
    }
    Descriptor made(::openat(descriptor_.get(), text.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (made.get() < 0) {
      return failed(errno, "open", path_of(name));
    }
    return std::make_unique<PosixDirectory>(std::move(made), path_of(name), reclaimer_);
  }

  Result<std::unique_ptr<DirectoryLock>> lock() override {
    Descriptor file(::openat(descriptor_.get(), std::string(kLockName).c_str(),
                             O_RDWR | O_CREAT | O_CLOEXEC, kFileMode));
    if (file.get() < 0) {
      return failed(errno, "open", path_of(kLockName));
    }
    if (uninterrupted([&] { return ::flock(file.get(), LOCK_EX | LOCK_NB); }) != 0) {
      if (errno == EWOULDBLOCK) {
        return fail(Errc::kLocked, path_ + ": another process uses this directory");
      }
      return failed(errno, "flock", path_of(kLockName));
    }
    return std::make_unique<PosixLock>(std::move(file), path_of(kLockName));
  }

  [[nodiscard]] Result<std::uint64_t> free_bytes() const override {
    struct statvfs status{};
    if (uninterrupted([&] { return ::fstatvfs(descriptor_.get(), &status); }) != 0) {
      return failed(errno, "statvfs", path_);
    }
    return std::uint64_t{status.f_bavail} * status.f_frsize;
  }

  [[nodiscard]] Result<void> check_path() const override {
    return check_at_path(descriptor_, path_);
  }

  [[nodiscard]] std::string path() const override { return path_; }

 private:
  Result<void> sync_names() override {
    if (uninterrupted([&] { return ::fsync(descriptor_.get()); }) != 0) {
      return sync_failed(errno, "fsync", path_);
    }
    return {};
  }

  Result<void> unlink_with(std::string_view name, const CopyableFunction<Result<void>()>& unlink,
                           const CopyableFunction<Result<void>()>& then_sync = {}) {
    if (!reclaimer_) return unlink();
    return reclaimer_->adopt(*pacer_, descriptor_.get(), std::string(name), unlink, then_sync);
  }

  [[nodiscard]] std::string path_of(std::string_view name) const {
    return (path_ == "/" ? path_ : path_ + "/") + std::string(name);
  }

  [[nodiscard]] Result<Descriptor> open_descriptor(std::string_view name, int flags) const {
    while (true) {
      Descriptor file(uninterrupted([&] {
        return ::openat(descriptor_.get(), std::string(name).c_str(),
                        flags | O_CLOEXEC | O_NOFOLLOW, kFileMode);
      }));
      if (file.get() < 0) {
        return failed(errno, "open", path_of(name));
      }
      if (!reclaimer_ || (flags & O_CREAT) != 0) return file;
      // The kernel looks up the name before it counts the file as open. If the file was removed in
      // between, the reclaimer may have truncated it.
      TRY_ASSIGN(links, link_count(file.get(), path_of(name)));
      // A removed file stays at its path if it is bind-mounted there.
      if (links != 0 || check_at_path(file, path_of(name))) return file;
    }
  }

  [[nodiscard]] Result<std::unique_ptr<File>> open_file(std::string_view name, int flags) const {
    TRY_ASSIGN(file, open_descriptor(name, flags));
    return std::make_unique<PosixFile>(std::move(file), Descriptor(-1), path_of(name), false,
                                       pacer_);
  }

  [[nodiscard]] Result<std::unique_ptr<File>> open_direct(std::string_view name, bool both) const {
    TRY_ASSIGN(file, open_descriptor(name, O_RDWR | O_DIRECT));
    if (!both) {
      return std::make_unique<PosixFile>(std::move(file), Descriptor(-1), path_of(name), true,
                                         pacer_);
    }
    TRY_ASSIGN(cached, open_descriptor(name, O_RDWR));
    return std::make_unique<PosixFile>(std::move(file), std::move(cached), path_of(name), true,
                                       pacer_);
  }

  Descriptor descriptor_;
  std::string path_;
  // Both are null on a file system that is not paced.
  DiskPacer* pacer_;
  std::shared_ptr<FileReclaimer> reclaimer_;
};

Result<std::unique_ptr<Directory>> open_existing(
    const std::string& path, std::shared_ptr<FileReclaimer> reclaimer = nullptr) {
  Descriptor descriptor(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (descriptor.get() < 0) {
    if (errno == ENOTDIR) {
      return fail(Errc::kInvalidArgument,
                  path + ": the path or one of its parents is not a directory");
    }
    return failed(errno, "open", path);
  }
  return std::make_unique<PosixDirectory>(std::move(descriptor), path, std::move(reclaimer));
}

// A process that was killed during startup may have created the directory `path` without syncing
// its name. A process that cannot read the parent directory did not create it there.
Result<void> sync_name_of(const std::string& path) {
  const std::string above = path + "/..";
  const Descriptor descriptor(::open(above.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (descriptor.get() < 0) {
    return {};
  }
  // Read-only file systems do not support fsync.
  if (uninterrupted([&] { return ::fsync(descriptor.get()); }) != 0 && errno == EIO) {
    return failed(errno, "fsync", above);
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<Directory>> open_posix_directory(const std::string& path) {
  return open_posix_directory(path, nullptr);
}

Result<std::unique_ptr<Directory>> open_posix_directory(
    const std::string& path, const std::shared_ptr<FileReclaimer>& reclaimer) {
  if (path.empty() || path.contains('\0')) {
    return fail(Errc::kInvalidArgument, "the directory path is empty");
  }
  if (auto found = open_existing(path, reclaimer);
      found || found.error().code() != Errc::kNotFound) {
    if (found) {
      TRY(sync_name_of(path));
    }
    return found;
  }
  TRY_ASSIGN(directory, open_existing(path.front() == '/' ? "/" : "."));
  std::string_view rest = path;
  std::string done = path.front() == '/' ? "/" : "";
  while (!rest.empty()) {
    const std::string_view part = rest.substr(0, rest.find('/'));
    rest.remove_prefix(std::min(rest.size(), part.size() + 1));
    if (part.empty() || part == ".") {
      continue;
    }
    done += std::string(part);
    if (part == "..") {
      TRY_ASSIGN(above, open_existing(done));
      directory = std::move(above);
    } else {
      TRY_ASSIGN(below, directory->open_directory(part));
      directory = std::move(below);
      TRY(sync_name_of(done));
    }
    done += "/";
  }
  // Reopen under the full path, so that messages show the path as the operator wrote it.
  return open_existing(path, reclaimer);
}

}  // namespace lignum::storage
