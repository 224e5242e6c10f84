#pragma once

// Scans every frame of a corrupt log once and records which frames are intact. The manifest is the
// file that lists the log's segments.
//
// The manifest gives the start, end and hash chain of each sealed segment, and every frame records
// its position in the file and in the chain, so an intact frame after a corrupt one is still
// recognized. Entries between two known positions are missing, and the chain value at the second
// position proves which entries belong there. LogRepair uses the map to restore them
// (docs/internals/invariants.md, section I); meanwhile the node uses the map to serve its intact
// entries to other corrupt replicas. Unreadable blocks count as missing. After many consecutive
// unreadable blocks, the scan skips ahead 1 MiB at a time.
//
// In the active (newest) segment, a bad frame is a torn tail, a write that a crash interrupted, and
// ends the log unless something proves that it was flushed. If there is such a proof but no intact
// frame follows, or if the file is missing, short or partly unreadable, the end of the log is
// unknown. The segment is then open-ended, unless everything flushed by the previous process is
// present.
//
// make() blocks and modifies nothing on disk. The result is immutable and thread-safe.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/log_evidence.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"

namespace lignum::storage {

// A frame that passed all checks, or another known position of the log.
struct IntactFrame {
  enum class Kind : std::uint8_t {
    kEntry,
    kSkip,
    kPositionOnly,  // only chain_before is known: a sync marker, or external evidence
  };
  Kind kind = Kind::kPositionOnly;
  // The first entry that the frame covers, and the hash chain value before that entry.
  Index first;
  Hash128 chain_before;
  // The log position after the frame, and the frame's bytes in the file. Not set for kPositionOnly.
  LogPosition after;
  Location location;
};

// What the scan found in one segment.
struct ScannedSegment {
  SegmentRecord record;
  // Null if the file is missing.
  SegmentPtr segment;
  // True if everything that the manifest lists is present. For the active segment: everything that
  // was flushed.
  bool intact = true;
  // True if it is unknown how far the log reached in this segment.
  bool open_ended = false;
  // True if the disk could not read a part of the file. A later read may succeed.
  bool refused = false;
  // Names file and byte position of the first problem.
  std::string error;
  // In ascending order. Empty for an intact sealed segment, unless `frames_after` selected it.
  std::vector<IntactFrame> frames;
};

class CorruptionMap {
 public:
  // Scans the log. Errors: kCorrupt if the manifest is lost or belongs to another group; kIo.
  // `directory` must outlive the map. `evidence` is what the caller knows from other files about
  // how far the log was flushed. The segment that contains the entry after `frames_after` lists its
  // frames even if it is intact.
  [[nodiscard]] static Result<CorruptionMap> make(Directory& directory,
                                                  const SegmentedLogOptions& options,
                                                  const LogEvidence& evidence,
                                                  std::optional<Index> frames_after = std::nullopt);

  // In log order; the last one is active.
  [[nodiscard]] const std::vector<ScannedSegment>& segments() const { return segments_; }
  [[nodiscard]] bool intact() const;
  // True if part of some segment was unreadable, so that another scan may find more.
  [[nodiscard]] bool refused() const;

  // Reads the intact items in (after, to] from disk, which are entries and holes left by the
  // cleaner. Returns about `bytes_max` bytes, and at least one item if there is one.
  [[nodiscard]] Result<std::vector<RetainedItem>> read_retained(Index after, Index to,
                                                                std::size_t bytes_max) const;

 private:
  std::vector<ScannedSegment> segments_;
  std::shared_ptr<FooterCache> footers_ = std::make_shared<FooterCache>();
};

}  // namespace lignum::storage
