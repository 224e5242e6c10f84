#include "cli/config/text_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdio>
#include <expected>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

class OpenFile {
 public:
  OpenFile(const std::string& path, int flags)
      : fd_(::open(path.c_str(), flags | O_CLOEXEC, 0644)) {}
  ~OpenFile() {
    if (fd_ >= 0) ::close(fd_);
  }
  OpenFile(const OpenFile&) = delete;
  OpenFile& operator=(const OpenFile&) = delete;
  [[nodiscard]] int fd() const { return fd_; }

 private:
  int fd_;
};

std::unexpected<Error> failure(std::string_view what, const std::string& path) {
  return fail(Errc::kIo, fmt::format("cannot {} '{}': {}", what, path,
                                     std::generic_category().message(errno)));
}

bool write_all(int fd, std::string_view text) {
  while (!text.empty()) {
    const auto written = ::write(fd, text.data(), text.size());
    if (written < 0 && errno == EINTR) continue;
    if (written < 0) return false;
    text.remove_prefix(static_cast<std::size_t>(written));
  }
  return true;
}

std::string fresh_name(const std::string& path) { return path + ".tmp"; }

// Writes the text to a temporary file next to `path` and syncs it.
Result<void> write_fresh(const std::string& path, std::string_view text, FileReaders readers) {
  const std::string fresh = fresh_name(path);
  const OpenFile file(fresh, O_WRONLY | O_CREAT | O_TRUNC);
  if (file.fd() < 0) return failure("write", fresh);
  // A file left over from a crash keeps its old mode when it is opened.
  if (readers == FileReaders::kOwner && ::fchmod(file.fd(), S_IRUSR | S_IWUSR) != 0) {
    return failure("protect", fresh);
  }
  if (write_all(file.fd(), text) && ::fsync(file.fd()) == 0) return {};
  auto failed = failure("write", fresh);
  std::remove(fresh.c_str());
  return failed;
}

// Rejects devices and pipes, which a rename would replace.
}  // namespace

Result<void> require_regular_file(const std::string& path) {
  std::error_code error;
  const auto status = std::filesystem::status(path, error);
  if (!std::filesystem::exists(status) || std::filesystem::is_regular_file(status)) return {};
  return fail(Errc::kIo, fmt::format("'{}' is not a regular file", path));
}

Result<std::optional<std::string>> read_text_file(const std::string& path, std::size_t bytes_max) {
  const OpenFile file(path, O_RDONLY);
  if (file.fd() < 0) {
    if (errno == ENOENT) return std::optional<std::string>();
    return failure("read", path);
  }
  std::string text;
  std::array<char, 4096> chunk{};
  while (true) {
    const auto got = ::read(file.fd(), chunk.data(), chunk.size());
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return failure("read", path);
    if (got == 0) return text;
    text.append(chunk.data(), static_cast<std::size_t>(got));
    if (text.size() > bytes_max) {
      return fail(Errc::kTooLarge,
                  fmt::format("'{}' is larger than {} MiB", path, bytes_max >> 20U));
    }
  }
}

Result<void> replace_text_file(const std::string& path, std::string_view text,
                               FileReaders readers) {
  TRY(require_regular_file(path));
  TRY(write_fresh(path, text, readers));
  if (std::rename(fresh_name(path).c_str(), path.c_str()) != 0) return failure("replace", path);
  const std::string parent = std::filesystem::path(path).parent_path();
  const OpenFile directory(parent.empty() ? "." : parent, O_RDONLY | O_DIRECTORY);
  if (directory.fd() < 0 || ::fsync(directory.fd()) != 0) return failure("sync", path);
  return {};
}

bool is_readable_by_others(const std::string& path) {
  struct stat status{};
  return ::stat(path.c_str(), &status) == 0 && (status.st_mode & (S_IRGRP | S_IROTH)) != 0;
}

Result<void> check_replaceable(const std::string& path) {
  TRY(require_regular_file(path));
  TRY(write_fresh(path, "\n", FileReaders::kAll));
  if (std::remove(fresh_name(path).c_str()) != 0) return failure("remove", fresh_name(path));
  return {};
}

namespace {

std::unexpected<Error> corrupt(const std::string& path, std::string_view what) {
  return fail(Errc::kCorrupt,
              fmt::format("cursor file '{}' is corrupt: {}; remove it to start without a cursor, "
                          "or write the line from --show-cursor into it",
                          path, what));
}

}  // namespace

Result<std::optional<std::string>> load_cursor(const std::string& path) {
  // Enough for the 1,000,000 shards that a tail may have.
  constexpr std::size_t kCursorBytesMax = std::size_t{64} << 20;
  auto text = read_text_file(path, kCursorBytesMax);
  if (!text && text.error().code() == Errc::kTooLarge) return corrupt(path, text.error().message());
  TRY(text);
  const std::optional<std::string>& found = *text;
  if (!found) return std::optional<std::string>();
  std::string line = *found;
  if (line.empty()) return corrupt(path, "it is empty");
  const std::size_t end = line.find('\n');
  if (end == std::string::npos) {
    return corrupt(path, fmt::format("line 1 is incomplete, it ends at byte {}", line.size()));
  }
  if (end + 1 != line.size()) return corrupt(path, "it has more than one line");
  line.pop_back();
  if (const auto parsed = net::parse_cursor(line); !parsed) {
    return corrupt(path, parsed.error().message());
  }
  return std::optional(std::move(line));
}

Result<void> check_cursor_writable(const std::string& path) {
  const auto writable = check_replaceable(path);
  if (writable) return {};
  return fail(
      writable.error().code(),
      fmt::format("cannot write the cursor to '{}': {}; choose another file with --cursor-file",
                  path, writable.error().message()));
}

Result<void> store_cursor(const std::string& path, std::string_view cursor) {
  return replace_text_file(path, std::string(cursor) + "\n");
}

}  // namespace lignum::cli
