#include "storage/io/disk_reserve.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"

namespace lignum::storage {

namespace {

// Extra space freed for each write, for file system metadata and for competing writers.
constexpr std::uint64_t kSlackBytes = std::uint64_t{64} << 10;
// Growth increment if the file system cannot reserve blocks.
constexpr std::size_t kChunkBytes = std::size_t{1} << 20;

std::uint64_t round_down(std::uint64_t bytes) { return bytes / kBlockBytes * kBlockBytes; }

class DiskReserve {
 public:
  DiskReserve(std::unique_ptr<Directory> root, std::uint64_t wanted)
      : root_(std::move(root)), wanted_(wanted) {}

  [[nodiscard]] Directory& root() { return *root_; }

  // Retries `write` until it has enough space, or the reserve is exhausted.
  template <class Write>
  auto retry(std::uint64_t bytes, Write write) {
    auto outcome = write();
    while (!outcome && outcome.error().code() == Errc::kNoSpace && give(bytes)) {
      outcome = write();
    }
    return outcome;
  }

  Result<void> resize(File& file, std::uint64_t bytes) {
    auto outcome = file.resize(bytes);
    while (!outcome && outcome.error().code() == Errc::kNoSpace && bytes <= kBorrowedFileBytesMax &&
           give(bytes, wanted_ / 2)) {
      outcome = file.resize(bytes);
    }
    return outcome;
  }

  // Replenishes the reserve, using at most half of the free space.
  void refill() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    if (size_ >= wanted_ || !open() || size_ >= wanted_) return;
    const auto free = root_->free_bytes();
    const std::uint64_t more = round_down(std::min(wanted_ - size_, free.value_or(0) / 2));
    if (more == 0) return;
    auto grown = file_->resize(size_ + more);
    if (!grown && grown.error().code() == Errc::kUnsupported) grown = write(size_ + more);
    // A failed attempt may still have grown the file.
    size_ = file_->size().value_or(size_);
  }

 private:
  // Shrinks the reserve. Returns false if it is empty, or would fall below `kept_bytes`.
  bool give(std::uint64_t bytes, std::uint64_t kept_bytes = 0) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    if (!open() || size_ == 0) return false;
    const std::uint64_t left = round_down(size_ - std::min(size_, bytes + kSlackBytes));
    if (left < kept_bytes || !file_->resize(left)) return false;
    size_ = left;
    return true;
  }

  bool open() REQUIRES(mutex_) {
    if (file_ != nullptr) return true;
    auto opened = root_->open(kReserveFileName, OpenMode::kReadWrite);
    if (!opened && opened.error().code() == Errc::kNotFound) {
      opened = root_->open(kReserveFileName, OpenMode::kCreate);
    }
    if (!opened) return false;
    file_ = std::move(*opened);
    size_ = file_->size().value_or(0);
    return true;
  }

  // Incompressible bytes, so that a compressing file system really allocates the space.
  Result<void> write(std::uint64_t end) REQUIRES(mutex_) {
    std::vector<std::byte> chunk(kChunkBytes);
    std::uint64_t state = 1;
    for (std::byte& byte : chunk) {
      state = state * 6364136223846793005U + 1442695040888963407U;
      byte = static_cast<std::byte>(state >> 56U);
    }
    for (std::uint64_t at = size_; at < end; at += chunk.size()) {
      const std::size_t count = std::min<std::uint64_t>(chunk.size(), end - at);
      TRY(file_->write_at(at, Bytes(chunk).first(count)));
    }
    return file_->sync();
  }

  const std::unique_ptr<Directory> root_;
  const std::uint64_t wanted_;
  Mutex mutex_;
  std::unique_ptr<File> file_ GUARDED_BY(mutex_);
  std::uint64_t size_ GUARDED_BY(mutex_) = 0;
};

class ReservedFile final : public File {
 public:
  ReservedFile(std::shared_ptr<DiskReserve> reserve, std::unique_ptr<File> file)
      : reserve_(std::move(reserve)), file_(std::move(file)) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    return file_->read_at(position, out);
  }
  Result<void> write_at(std::uint64_t position, Bytes data) override {
    return reserve_->retry(data.size(), [&] { return file_->write_at(position, data); });
  }
  Result<void> sync() override { return file_->sync(); }
  Result<std::uint64_t> size() const override { return file_->size(); }
  Result<void> resize(std::uint64_t bytes) override { return reserve_->resize(*file_, bytes); }
  [[nodiscard]] bool direct() const override { return file_->direct(); }

 private:
  const std::shared_ptr<DiskReserve> reserve_;
  const std::unique_ptr<File> file_;
};

class ReservedDirectory final : public Directory {
 public:
  // If `own` is null, this wraps the root directory, which the reserve owns.
  explicit ReservedDirectory(std::shared_ptr<DiskReserve> reserve,
                             std::unique_ptr<Directory> own = nullptr)
      : reserve_(std::move(reserve)),
        own_(std::move(own)),
        directory_(own_ ? *own_ : reserve_->root()) {}

  Result<std::unique_ptr<File>> open(std::string_view name, OpenMode mode) override {
    auto opened = reserve_->retry(0, [&] { return directory_.open(name, mode); });
    if (!opened || mode == OpenMode::kRead || mode == OpenMode::kWriteDirect) return opened;
    return std::make_unique<ReservedFile>(reserve_, std::move(*opened));
  }
  Result<void> rename(std::string_view from, std::string_view to) override {
    return reserve_->retry(0, [&] { return directory_.rename(from, to); });
  }
  Result<void> remove(std::string_view name) override {
    TRY(directory_.remove(name));
    reserve_->refill();
    return {};
  }
  [[nodiscard]] Result<bool> exists(std::string_view name) const override {
    return directory_.exists(name);
  }
  [[nodiscard]] Result<std::vector<std::string>> list() const override { return directory_.list(); }
  Result<std::unique_ptr<Directory>> open_directory(std::string_view name) override {
    auto opened = reserve_->retry(0, [&] { return directory_.open_directory(name); });
    if (!opened) return opened;
    return std::make_unique<ReservedDirectory>(reserve_, std::move(*opened));
  }
  Result<std::unique_ptr<DirectoryLock>> lock() override { return directory_.lock(); }
  [[nodiscard]] Result<std::uint64_t> free_bytes() const override {
    reserve_->refill();
    return directory_.free_bytes();
  }
  [[nodiscard]] Result<void> check_path() const override { return directory_.check_path(); }
  [[nodiscard]] std::string path() const override { return directory_.path(); }

 private:
  Result<void> sync_names() override { return directory_.sync(); }

  const std::shared_ptr<DiskReserve> reserve_;
  const std::unique_ptr<Directory> own_;
  Directory& directory_;
};

}  // namespace

std::unique_ptr<Directory> with_disk_reserve(std::unique_ptr<Directory> root, std::uint64_t bytes) {
  auto reserve = std::make_shared<DiskReserve>(std::move(root), bytes);
  reserve->refill();
  return std::make_unique<ReservedDirectory>(std::move(reserve));
}

}  // namespace lignum::storage
