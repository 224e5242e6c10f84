#pragma once

// The manifest, which lists the segment files of a Raft group's log. The log (segmented_log.h)
// edits it whenever it adds, replaces or removes a segment. Unlisted segment files are orphans,
// which are deleted at startup. The cleaner is the background task that rewrites segments without
// the entries whose records were deleted.
//
// The file `manifest` is always replaced atomically: it is written under another name, synced and
// renamed, and the directory is synced. It holds two checksummed copies in different 4 KiB blocks,
// so it survives one bad block. If both copies are bad, this node's replica of the group stops,
// because a shorter list would silently lose records. docs/internals/log_format.md describes the
// format.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr const char* kManifestName = "manifest";

// The manifest's entry for one segment. The newest segment is active; all others are sealed, which
// means that they are complete and end with a footer, a table of the byte positions of their
// entries.
struct SegmentRecord {
  SegmentId id;
  // The term, index, append time and running hash of the entry that precedes the segment.
  LogPosition before;
  // The file must be at least this long.
  std::uint64_t file_bytes = 0;
  // The fields from here on are set only for sealed segments.
  bool sealed = false;
  // True if the cleaner removed entries from the segment, or erased records in them. A marker (skip
  // frame) stands for each removed range.
  bool holes = false;
  // True if Raft truncated the log inside this segment, so that the segment ends at `after`. The
  // file may still contain removed frames after frames_end, and the footer may list them.
  bool cut = false;
  // Like `before`, but for the segment's last entry.
  LogPosition after;
  // The byte position in the file at which the frames (encoded entries) end.
  std::uint64_t frames_end = 0;
  // The byte position and the length of the footer.
  std::uint64_t footer_at = 0;
  std::uint64_t footer_bytes = 0;
  friend bool operator==(const SegmentRecord&, const SegmentRecord&) = default;
};

struct Manifest {
  GroupId group;
  // Distinguishes the group from an earlier group with the same id.
  GroupIncarnation incarnation;
  // Number of times the log was truncated (B3 in docs/internals/invariants.md).
  std::uint64_t truncation = 0;
  // Segment ids below this one have been used.
  SegmentId next_segment;
  // In log order; the last one is the active one.
  std::vector<SegmentRecord> segments;
  friend bool operator==(const Manifest&, const Manifest&) = default;
};

inline constexpr std::string_view kSegmentSuffix = ".seg";
// Suffix of a segment's search index, the file that speeds up queries on its records.
inline constexpr std::string_view kSearchIndexSuffix = ".index";
// Suffix of a search index or compressed segment that is being written.
inline constexpr std::string_view kUnfinishedSuffix = ".tmp";
// Return the name of the file of segment `id` with each of the three suffixes above.
[[nodiscard]] std::string segment_file_name(SegmentId id);
[[nodiscard]] std::string search_index_file_name(SegmentId id);
[[nodiscard]] std::string unfinished_file_name(SegmentId id);
// Returns the name of the plain form of a segment that is being built. It ends in
// kUnfinishedSuffix.
[[nodiscard]] std::string scratch_file_name(SegmentId id);
// Returns the ids of the manifest's segments.
[[nodiscard]] std::set<SegmentId> listed_segments(const Manifest& manifest);
// Returns the segment that `name` would belong to, if it is the name of a segment's file.
[[nodiscard]] SegmentId segment_of_file(const std::string& name);
// True if `name` is a file name that a log uses, but belongs to none of the `listed` segments.
[[nodiscard]] bool is_orphan_file(const std::string& name, const std::set<SegmentId>& listed);

// The result of read_manifest().
struct ManifestRead {
  // An intact copy: `bytes` of content from `position` on, padded to whole blocks.
  struct Copy {
    std::uint64_t position = 0;
    std::uint64_t bytes = 0;
  };
  Manifest manifest;
  // The intact copies, one or two.
  std::vector<Copy> good;
  std::uint64_t file_bytes = 0;
};
// Reads the manifest and changes nothing. Fails with kNotFound if there is no manifest. If neither
// copy is intact, fails with kIo if part of the file was unreadable, and otherwise with kCorrupt,
// naming the file and the byte.
[[nodiscard]] Result<ManifestRead> read_manifest(Directory& directory);

// Loads, creates and replaces the manifest of one directory. Safe from any thread: a flush and the
// cleaner may edit it at the same time.
class ManifestFile {
 public:
  struct Loaded {
    std::unique_ptr<ManifestFile> file;
    // Set if one of the two copies was bad or unreadable. The message says whether the file was
    // rewritten.
    std::optional<std::string> warning;
  };
  // Loads the manifest as read_manifest() does, and rewrites the file if one copy is bad.
  // `directory` must outlive the object.
  static Result<Loaded> load(Directory& directory);
  // Creates the manifest durably in a directory that has none.
  static Result<std::unique_ptr<ManifestFile>> create(Directory& directory, Manifest manifest);

  [[nodiscard]] Manifest current() const EXCLUDES(mutex_);
  // Applies `change` to a copy of the manifest, makes it durable and then makes it current. After
  // an error, current() is unchanged. So is the file, unless the sync of the directory failed: the
  // next start may then find either version, so the caller must keep the segments of both.
  Result<void> edit(const CopyableFunction<void(Manifest&)>& change) EXCLUDES(mutex_);
  // Preallocates the file (kManifestSpareName) that the next edit() writes, so that the edit needs
  // no more disk space: a full disk must not stop the log from starting its next segment. Fails
  // with kNoSpace or kIo.
  Result<void> reserve() EXCLUDES(mutex_);

 private:
  ManifestFile(Directory& directory, Manifest manifest)
      : directory_(directory), manifest_(std::move(manifest)) {}
  Result<void> store(const Manifest& manifest) REQUIRES(mutex_);
  Result<void> prepare(std::size_t bytes) REQUIRES(mutex_);

  Directory& directory_;
  mutable Mutex mutex_;
  Manifest manifest_ GUARDED_BY(mutex_);
  // The preallocated file, filled with zeros, with the name kManifestSpareName.
  std::unique_ptr<File> spare_ GUARDED_BY(mutex_);
  std::uint64_t spare_bytes_ GUARDED_BY(mutex_) = 0;
};

// The name under which the next manifest is written before the rename.
inline constexpr const char* kManifestSpareName = "manifest.tmp";

}  // namespace lignum::storage
