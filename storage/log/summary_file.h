#pragma once

// The summary file of a log, which lets it open without reading its sealed segments. A compressed
// segment has no footer, so rebuilding its summary means decoding the header of every entry.
//
// The file is only a cache. It may be missing, torn or outdated. A summary is
// used only if its hash, which covers the segment's owner and its entry in the manifest, is right.
// docs/internals/log_format.md describes the format.

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

inline constexpr std::string_view kSummaryFileName = "summaries";

// What the file stores about one sealed segment.
struct SavedSegment {
  SegmentRecord record;
  Segment::Summary summary;
  // See Segment::Extras. The summary applies only while the file has this form and size.
  std::optional<std::uint64_t> compressed_bytes;
};

// Replaces the summary file. Runs on any thread. Fails with kNoSpace, kTooManyFiles or kIo, and
// then leaves the old file in place.
[[nodiscard]] Result<void> write_summary_file(Directory& directory,
                                              const SegmentedLogOptions& options,
                                              std::span<const SavedSegment> segments);

// The contents of a summary file, for the recovery of its log.
class SummaryFile {
 public:
  // Reads as much of the file as is readable. It is empty if there is no file.
  SummaryFile(Directory& directory, SegmentOwner owner);

  // Removes the summary of the segment, and returns it if it is intact and belongs to `record`.
  [[nodiscard]] std::optional<SavedSegment> take(const SegmentRecord& record);
  // The number of summaries that were not taken.
  [[nodiscard]] std::uint64_t size() const { return items_.size(); }

 private:
  struct Item {
    Hash128 hash;
    Payload body;
  };

  const SegmentOwner owner_;
  std::map<SegmentId, Item> items_;
};

}  // namespace lignum::storage
