#pragma once

#include <xxhash.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "raft/base/error.h"

namespace lignum::cli {

// A file for the operating system.
struct FileId {
  std::uint64_t device = 0;
  std::uint64_t inode = 0;
  // Nanoseconds since 1970. The number of a deleted file is soon used again; the time of creation
  // differs then. 0 if the file system does not know it.
  std::int64_t born_ns = 0;
  friend bool operator==(const FileId&, const FileId&) = default;
};
// True if both can be the same file. A time of creation that is unknown counts as equal.
[[nodiscard]] bool may_be_same(const FileId& one, const FileId& other);

enum class FileContent : std::uint8_t { kText, kUtf16, kJournal, kCompressed };

struct FileStat {
  FileId id;
  std::uint64_t bytes = 0;
  // 0 if the file was deleted and is still open.
  std::uint64_t names = 0;
  // Nanoseconds since 1970: the last write; the creation (or the last write if the file system does
  // not know it); the last time at which the file was written, renamed or deleted.
  std::int64_t written_ns = 0;
  std::int64_t born_ns = 0;
  std::int64_t changed_ns = 0;
};

// File systems take their times from a clock that is a few milliseconds behind.
inline constexpr std::int64_t kClockLagNs = 20'000'000;

// Facts of a regular file; empty if this path has no such file. Follows symbolic links.
[[nodiscard]] std::optional<FileStat> stat_path(const std::string& path);

// What is known of the content of a file: hashes of its first and its last KiB before `end`.
//
// It tells the content from that of another file with the same number or the same first lines, and
// from new content after a truncation. A copy has the same trace.
struct FileTrace {
  static constexpr std::size_t kPartBytes = 1024;
  std::uint64_t end = 0;
  // Empty if unknown.
  std::optional<std::uint64_t> head;
  std::uint32_t tail = 0;
  friend bool operator==(const FileTrace&, const FileTrace&) = default;
};
// FileTrace::tail for the last bytes before a place, at most kPartBytes.
[[nodiscard]] std::uint32_t tail_hash(std::span<const char> bytes);

// Hash of the first `end` bytes of a file. It tells new content from the old one where a FileTrace
// is the same: if only the middle differs.
struct FilePrefix {
  // Files are compared up to here: a check reads that much.
  static constexpr std::uint64_t kBytesMax = std::uint64_t{4} << 20;
  std::uint64_t end = 0;
  std::uint64_t hash = 0;
  friend bool operator==(const FilePrefix&, const FilePrefix&) = default;
};

class LogFile;

// Computes a FilePrefix while a file is read.
class PrefixHash {
 public:
  PrefixHash();
  // The next bytes of the file. Those after kBytesMax are ignored.
  void add(std::span<const char> bytes);
  // Adds what is missing up to `end`.
  void add_from(const LogFile& file, std::uint64_t end);
  [[nodiscard]] FilePrefix value() const;

 private:
  std::unique_ptr<XXH3_state_t, decltype(&XXH3_freeState)> state_;
  std::uint64_t end_ = 0;
};

// An open log file. It stays readable after it was renamed or deleted. Used by one thread.
class LogFile {
 public:
  // kIo says why it cannot be opened.
  [[nodiscard]] static Result<LogFile> open(const std::string& path);
  LogFile(LogFile&& other) noexcept : descriptor_(std::exchange(other.descriptor_, -1)) {}
  LogFile& operator=(LogFile&& other) noexcept {
    std::swap(descriptor_, other.descriptor_);
    return *this;
  }
  ~LogFile();

  [[nodiscard]] FileStat file_stat() const;
  // Returns the number of bytes read, 0 at the end. An error counts as the end, because the next
  // attempt may succeed.
  [[nodiscard]] std::size_t read(std::uint64_t position, std::span<char> buffer) const;
  // Of the present content up to `end`, or of all if there is less.
  [[nodiscard]] FileTrace trace(std::uint64_t end) const;
  // Of all content. If it ends with room that a program has reserved: up to `position`.
  [[nodiscard]] FileTrace present_trace(std::uint64_t position) const;
  // FileTrace::tail at `end`. Empty if the file is shorter.
  [[nodiscard]] std::optional<std::uint32_t> tail_before(std::uint64_t end) const;
  // True if the present content has this trace. Every file has an empty one.
  [[nodiscard]] bool holds(const FileTrace& trace) const;
  // True if the file has this prefix.
  [[nodiscard]] bool holds(const FilePrefix& prefix) const;
  // True if the file begins with everything that is in `other`. Compares the first and the last 64
  // KiB of that.
  [[nodiscard]] bool begins_with(const LogFile& other) const;
  // What the first bytes say.
  [[nodiscard]] FileContent content() const;
  // False if there is nothing after `position`, or only zeros.
  [[nodiscard]] bool has_data_after(std::uint64_t position) const;

 private:
  explicit LogFile(int descriptor) : descriptor_(descriptor) {}
  int descriptor_;
};

}  // namespace lignum::cli
