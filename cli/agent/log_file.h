#pragma once

// Read access to the log files that `logctl follow` ships, and the identities and content
// fingerprints with which it recognizes a file after a rename, a copy or a truncation.

#include <xxhash.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "cli/agent/gzip_content.h"
#include "raft/base/error.h"

namespace lignum::cli {

// The identity of a file in the file system.
struct FileId {
  std::uint64_t device = 0;
  std::uint64_t inode = 0;
  // The birth time in nanoseconds since 1970, or 0 if the file system does not record it. It
  // distinguishes files that reuse an inode.
  std::int64_t birth_ns = 0;
  friend bool operator==(const FileId&, const FileId&) = default;
};
// Returns true if both may be the same file. An unknown birth time matches any other.
[[nodiscard]] bool may_be_same(const FileId& one, const FileId& other);

// The type of a file, as detected from its first bytes. kJournal is a binary systemd journal.
enum class FileContent : std::uint8_t { kText, kUtf16, kJournal, kCompressed };

struct FileStat {
  FileId id;
  std::uint64_t bytes = 0;
  // The link count, which is 0 if the file was deleted but is still open.
  std::uint64_t names = 0;
  // The modification time. All three times are in nanoseconds since 1970.
  std::int64_t written_ns = 0;
  // The birth time, or the modification time if the birth time is unknown.
  std::int64_t birth_ns = 0;
  // The time of the last write, rename or deletion (ctime).
  std::int64_t changed_ns = 0;
};

// File systems take their timestamps from a coarse clock that lags by a few milliseconds. This is
// the allowance for that lag.
inline constexpr std::int64_t kClockLagNs = 20'000'000;

// Returns the status of a regular file, or nullopt if there is none at this path. Follows symbolic
// links.
[[nodiscard]] std::optional<FileStat> stat_path(const std::string& path);

// A trace is a fingerprint of a file's content: the hashes of its first KiB and of the last KiB
// before `end`.
//
// It distinguishes the content from that of another file with the same inode or the same first
// lines, and from new content after a truncation. A copy has the same trace.
struct FileTrace {
  static constexpr std::size_t kPartBytes = 1024;
  // The number of bytes of the file that the trace covers.
  std::uint64_t end = 0;
  // The hash of the first KiB, or of the first `end` bytes if that is less. If unset, it is not
  // compared.
  std::optional<std::uint64_t> head;
  // The hash of the last KiB before `end`.
  std::uint32_t tail = 0;
  friend bool operator==(const FileTrace&, const FileTrace&) = default;
};
// Computes FileTrace::tail from the last kPartBytes of `bytes`, or from all if there are fewer.
[[nodiscard]] std::uint32_t tail_hash(std::span<const char> bytes);

// The hash of the first `end` bytes of a file. It detects replaced content that has the same
// FileTrace because only the middle differs.
struct FilePrefix {
  // The maximum length of a prefix, which bounds the bytes that a check reads.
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
  // Adds the next bytes of the file. Bytes after kBytesMax are ignored.
  void add(std::span<const char> bytes);
  // Reads and adds the bytes of `file` before `end` that have not been added yet.
  void add_from(const LogFile& file, std::uint64_t end);
  [[nodiscard]] FilePrefix value() const;

 private:
  std::unique_ptr<XXH3_state_t, decltype(&XXH3_freeState)> state_;
  std::uint64_t end_ = 0;
};

// An open log file. It stays readable after it was renamed or deleted. Used by one thread.
class LogFile {
 public:
  // Opens the file for reading. Returns kIo, with the reason, on failure.
  [[nodiscard]] static Result<LogFile> open(const std::string& path);
  LogFile(LogFile&& other) noexcept
      : descriptor_(std::exchange(other.descriptor_, -1)), gzip_(std::move(other.gzip_)) {}
  LogFile& operator=(LogFile&& other) noexcept {
    std::swap(descriptor_, other.descriptor_);
    std::swap(gzip_, other.gzip_);
    return *this;
  }
  ~LogFile();

  // Makes all other functions refer to the uncompressed content and its size. Reads the whole file.
  // Returns false, and changes nothing, unless it is an intact gzip file.
  [[nodiscard]] bool decompress();
  [[nodiscard]] bool is_decompressed() const { return gzip_ != nullptr; }

  [[nodiscard]] FileStat file_stat() const;
  // Reads from the byte `position` into `buffer`. Returns the number of bytes read, 0 at the end.
  // An error counts as the end, because the next attempt may succeed.
  [[nodiscard]] std::size_t read(std::uint64_t position, std::span<char> buffer) const;
  // Returns the trace of the content up to `end`, or of all content if the file is shorter.
  [[nodiscard]] FileTrace trace(std::uint64_t end) const;
  // Returns the trace of all content, or only up to `position` if the file ends with a zero byte,
  // which indicates preallocated space. `position` is the byte position up to which the caller has
  // read.
  [[nodiscard]] FileTrace present_trace(std::uint64_t position) const;
  // Returns the hash of the last KiB before `end`, or nullopt if the file is shorter than `end`.
  [[nodiscard]] std::optional<std::uint32_t> tail_before(std::uint64_t end) const;
  // Returns true if the current content has this trace. A trace whose `end` is 0 matches every
  // file.
  [[nodiscard]] bool holds(const FileTrace& trace) const;
  // True if the file has this prefix.
  [[nodiscard]] bool holds(const FilePrefix& prefix) const;
  // Returns true if this file begins with the entire content of `other`. Only the first and the
  // last 64 KiB of that content are compared.
  [[nodiscard]] bool begins_with(const LogFile& other) const;
  // Detects the type of content from the first bytes.
  [[nodiscard]] FileContent content() const;
  // False if there is nothing after `position`, or only zeros that a program may yet overwrite.
  [[nodiscard]] bool has_data_after(std::uint64_t position) const;

 private:
  explicit LogFile(int descriptor) : descriptor_(descriptor) {}
  int descriptor_;
  // Set by decompress().
  std::unique_ptr<GzipContent> gzip_;
};

}  // namespace lignum::cli
