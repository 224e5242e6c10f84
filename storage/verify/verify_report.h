#pragma once

// The results of offline verification of a data directory (`logctl verify`, verify.h): what every
// byte is used for, and which bytes are corrupt. The checks write to a ByteAccounting, which passes
// the results to the caller's VerifyVisitor.
//
// A Raft group's log consists of segment files and a manifest that lists them. A sealed segment is
// no longer appended to, and ends with a footer, the table that locates its entries. "The next
// start" is the next start of the server on this directory.

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"

namespace lignum::storage {

// The use of a range of bytes. A changed byte is detected in every range that the server reads.
enum class ByteUse : std::uint8_t {
  kHeader,        // the header block of a segment, or of the hard state file
  kEntries,       // entry frames, back to back
  kSyncMarkers,   // sync marker frames
  kSkips,         // skip frames
  kCutOff,        // frames that a truncation removed from the log
  kCompressed,    // a compressed segment, which contains all of the above
  kSearchIndex,   // not checked here: a search verifies what it reads and triggers a rebuild
  kSummaries,     // not checked here: a start verifies each summary before it uses it
  kFooter,        // the footer of a sealed segment
  kManifest,      // a copy of the manifest
  kHardState,     // copies of the groups' terms and votes
  kIdentity,      // a copy of the node's identity
  kSnapshotFile,  // a snapshot file
  kDatabase,      // LevelDB, only checked as a whole
  kPadding,       // zeros between the ranges above; checked to be zeros
  kZeroTail,      // zeros up to the end of the file, for later writes; checked to be zeros
  kTorn,          // a write that a crash interrupted; the next start removes it
  kCorrupt,       // should be one of the above, but is corrupt
  kUnused,        // files that the server does not read
};
inline constexpr std::size_t kByteUses = static_cast<std::size_t>(ByteUse::kUnused) + 1;

// Returns the printed name of `use`, such as "header", "entries" or "zero tail".
[[nodiscard]] std::string_view byte_use_name(ByteUse use);
// True for kTorn and kUnused, the ranges that the server never reads and in which a changed byte
// would not be detected. They are printed as "unused: ...".
[[nodiscard]] bool is_never_read(ByteUse use);

// Bytes [begin, end) of a file.
struct ByteRange {
  std::uint64_t begin = 0;
  std::uint64_t end = 0;
  ByteUse use = ByteUse::kUnused;
  friend bool operator==(const ByteRange&, const ByteRange&) = default;
};

enum class FindingKind : std::uint8_t {
  kCorruption,  // a crash cannot explain these bytes
  kTorn,        // a write that a crash interrupted: never acknowledged, removed by the next start
  kOrphan,      // a file of unfinished work; the next start removes it
  kUnchecked,   // could not be checked
};
// Returns "corruption", "torn", "orphan" or "unchecked".
[[nodiscard]] std::string_view finding_kind_name(FindingKind kind);

// One problem in one file.
struct Finding {
  FindingKind kind = FindingKind::kCorruption;
  // Relative to the data directory: "groups/1/manifest".
  std::string path;
  // Start and length of the range, as far as they are known. Length 0 means a position, or the
  // whole file.
  std::uint64_t byte = 0;
  std::uint64_t bytes = 0;
  // `what` describes the problem. `meaning` gives its consequence for the next start and what the
  // operator should do. Each is one sentence.
  std::string what;
  std::string meaning;
};

struct VerifyTotals {
  std::uint64_t files = 0;
  std::uint64_t bytes = 0;
  std::uint64_t groups = 0;
  std::uint64_t segments = 0;
  std::uint64_t entries = 0;
  std::uint64_t records = 0;
  std::uint64_t snapshot_files = 0;
  // The number of findings of each FindingKind, and the number of bytes of each ByteUse.
  std::array<std::uint64_t, 4> findings{};
  std::array<std::uint64_t, kByteUses> used{};

  [[nodiscard]] std::uint64_t count(FindingKind kind) const {
    return findings.at(static_cast<std::size_t>(kind));
  }
  [[nodiscard]] std::uint64_t bytes_of(ByteUse use) const {
    return used.at(static_cast<std::size_t>(use));
  }
  // Returns the number of bytes whose use is_never_read(). kZeroTail is not included.
  [[nodiscard]] std::uint64_t unread_bytes() const;
};

// Receives the results while verify_data_directory() runs. Called by one thread.
class VerifyVisitor {
 public:
  virtual ~VerifyVisitor() = default;
  // Called once for every file, after its findings. `map` covers the file without gaps or overlaps.
  virtual void on_file(const std::string& path, const std::vector<ByteRange>& map) = 0;
  virtual void on_finding(const Finding& finding) = 0;
};

// Builds the byte map of each file in turn, and accumulates the totals.
class ByteAccounting {
 public:
  explicit ByteAccounting(VerifyVisitor& visitor) : visitor_(visitor) {}

  // Starts a file. end_file() must have been called for the previous one.
  void begin(std::string path);
  // Records that the bytes from position() up to `end` have this use. `end` must not be below
  // position() (CHECKed).
  void use_until(std::uint64_t end, ByteUse use);
  // Like use_until(), for bytes that must be zeros. Reports other bytes as a finding whose
  // consequence is `meaning`. `file` is the content of the whole file.
  void zeros_until(std::uint64_t end, ByteUse use, Bytes file, std::string_view meaning);
  // Ends the current file at position() and reports its map.
  void end_file();
  // The byte offset up to which the current file has been accounted for.
  [[nodiscard]] std::uint64_t position() const { return position_; }
  [[nodiscard]] const std::string& path() const { return path_; }

  // Counts a finding and passes it to the visitor.
  void find(const Finding& finding);
  // Reports that `bytes` bytes at the offset `byte` of the current file are corrupt.
  void corruption(std::uint64_t byte, std::uint64_t bytes, std::string what, std::string meaning) {
    find({.kind = FindingKind::kCorruption,
          .path = path_,
          .byte = byte,
          .bytes = bytes,
          .what = std::move(what),
          .meaning = std::move(meaning)});
  }
  [[nodiscard]] VerifyTotals& totals() { return totals_; }

 private:
  VerifyVisitor& visitor_;
  VerifyTotals totals_;
  std::string path_;
  std::uint64_t position_ = 0;
  std::vector<ByteRange> map_;
};

// No file of a log is larger than this. Larger files are not read.
inline constexpr std::size_t kVerifiedFileMax = std::size_t{512} << 20;

// Begins `path` in `accounting` and returns the content of the existing file `name` in `directory`.
// `path` is the same file relative to the data directory. Unreadable blocks are reported and
// returned as zeros. If the file cannot be read at all, reports that, ends the file in `accounting`
// and returns nullopt.
[[nodiscard]] std::optional<std::vector<std::byte>> begin_file(ByteAccounting& accounting,
                                                               Directory& directory,
                                                               std::string_view name,
                                                               const std::string& path);

// Ends a file of length `bytes` as "unchecked": it could not be read and may be intact.
void end_unchecked(ByteAccounting& accounting, std::uint64_t bytes, const Error& error,
                   std::string_view meaning);

// Records a file that is not read; only its length counts. Adds a finding if `meaning` is not
// empty.
void account_unread_file(ByteAccounting& accounting, Directory& directory, std::string_view name,
                         const std::string& path, ByteUse use, std::string_view meaning);

// Records a file that the next start removes. If it contains only zeros, it was preallocated for
// later use. Otherwise it is left from unfinished work, and a finding is added with the texts
// `what` and `meaning`.
void list_orphan(
    ByteAccounting& accounting, Directory& directory, std::string_view name,
    const std::string& path,
    std::string_view what = "left over from an interrupted operation; not part of the log",
    std::string_view meaning = "the next start removes or replaces it");

}  // namespace lignum::storage
