#pragma once

// A survey of a damaged log: reads every frame of every segment once and records which are sound.
//
// The manifest gives start, end and chain of each sealed segment, and every frame states its
// position in the file and in the chain. So a sound frame after a damaged one is still recognized.
// Entries between two known positions are missing, and the chain value at the second position
// proves which entries belong there. LogRepair uses the survey to restore them (rules I); other
// damaged replicas are served from it meanwhile. Blocks that the disk cannot read count as missing.
// After many unreadable blocks in a row, the survey skips ahead by one MiB at a time.
//
// In the active segment, a bad frame ends the log if nothing proves that it was flushed (the rule
// of the torn tail). If there is such a proof but no sound frame follows, or if the file is
// missing, short or partly unreadable, the survey cannot know how far the log reached. The segment
// is then open-ended, unless everything flushed by the previous process is present.
//
// Created by one thread, which blocks. Immutable afterwards and safe from any thread. Changes
// nothing on disk.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/io/file.h"
#include "storage/log/log_position.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segmented_log.h"

namespace lignum::storage {

// A frame that passed all checks, or another known position of the log.
struct IntactFrame {
  enum class Kind : std::uint8_t {
    kEntry,
    kSkip,
    kPlace,  // only chain_before is known: a marker, or evidence from outside the log
  };
  Kind kind = Kind::kPlace;
  Index first;
  Hash128 chain_before;
  // Not set for kPlace.
  LogPosition after;
  Location location;
};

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
  // In ascending order. Empty for a sound sealed segment, unless make() was asked for its frames.
  std::vector<IntactFrame> frames;
};

class CorruptionMap {
 public:
  // Reads the log. kCorrupt if the manifest is lost or belongs to another group; kIo. `directory`
  // must outlive the survey. The segment that contains the entry after `frames_after` lists its
  // frames even if it is sound.
  [[nodiscard]] static Result<CorruptionMap> make(Directory& directory,
                                                  const SegmentedLogOptions& options,
                                                  const LogEvidence& evidence,
                                                  std::optional<Index> frames_after = std::nullopt);

  // In log order; the last one is active.
  [[nodiscard]] const std::vector<ScannedSegment>& segments() const { return segments_; }
  [[nodiscard]] bool intact() const;
  // True if the disk could not read a part of some segment, so that another survey may find more.
  [[nodiscard]] bool refused() const;

  // Reads the sound items after `after` up to `to`, as Log::read_retained(): about `bytes_max`
  // bytes, at least one item if there is one. Reads from disk.
  [[nodiscard]] Result<std::vector<RetainedItem>> read_retained(Index after, Index to,
                                                                std::size_t bytes_max) const;

 private:
  std::vector<ScannedSegment> segments_;
  std::shared_ptr<FooterCache> footers_ = std::make_shared<FooterCache>();
};

}  // namespace lignum::storage
