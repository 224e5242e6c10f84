#pragma once

// Repairs a corrupt log from its intact frames (entries on disk) and from entries that other
// replicas still have (docs/internals/invariants.md, section I). The caller, server/replica/repair,
// fetches those entries. The hash chain, a running hash over the group's entries, proves that the
// fetched entries are the right ones. A position (LogPosition) is an entry's term, index and append
// time, with the hash chain after it. The manifest is the file that lists the log's segments.
//
//     scan ──── advance ──► missing: entries after a position, up to a known hash ► add ─┐
//                  ▲                                                                     │
//                  └─────────────────────────────────────────────────────────────────────┘
//                  └──► nothing is missing: the log can be opened
//
// Each corrupt segment is rewritten to new files from its intact frames and the entries added
// between them. Every entry must continue the group's hash chain. The last entry before an intact
// frame, or before the segment's end in the manifest, must produce the chain value recorded there.
// One manifest edit then replaces the old segment with the new ones, and the old file is removed.
// If the node crashes before that edit, the old log is unchanged and the new files are orphans.
//
// A peer may have removed the missing entries after a trim (a deletion of old records), and then
// sends a hole (a range without entries) instead. The hole is accepted only if a copy of the state
// machine that is durable on this node already covers those entries (LogEvidence); otherwise they
// would be lost. A segment with a hole is never replayed (RaftLog::first_index), so entries that
// the durable state does not cover go into another segment. The same rules apply to an entry whose
// records were erased (EntryHeader::original).
//
// If no replica has the missing entries, the caller fetches a state machine snapshot from another
// replica and calls begin_rebuild(). The intact segments at the start of the log stay, as far as
// the local state covers them, and the caller adds all entries and holes from there up to the
// snapshot. Later entries of the old log are retained if they continue the new hash chain. One
// manifest edit replaces the segments. The caller holds the snapshot and installs it once the log
// is complete (storage/node/snapshot_file_transfer.h).
//
// A LogRepair is used while the log is closed, from any thread, one call at a time. After an error,
// begin a new repair; segments that were already replaced stay repaired.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/corruption_map.h"
#include "storage/log/log_evidence.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/staged_log.h"

namespace lignum::storage {

// The entries to add next.
struct MissingRange {
  // The range starts with the entry that follows this position.
  LogPosition after;
  // The last index of a range, and the hash chain after that entry.
  struct End {
    Index index;
    Hash128 chain;
  };
  // Nullopt if it is unknown how far the log reached. The caller then adds entries until it can
  // call end_here().
  std::optional<End> end;
};

class LogRepair {
 public:
  // Scans the log. `evidence` says up to which entry a durable copy of the state machine proves
  // that the log was flushed. `directory` must outlive the repair. Fails with kCorrupt if the
  // manifest is lost or belongs to another group, or with kIo.
  [[nodiscard]] static Result<std::unique_ptr<LogRepair>> begin(Directory& directory,
                                                                const SegmentedLogOptions& options,
                                                                const LogEvidence& evidence);
  ~LogRepair() = default;
  LogRepair(const LogRepair&) = delete;
  LogRepair& operator=(const LogRepair&) = delete;

  // The result of the scan: which frames are intact.
  [[nodiscard]] const std::shared_ptr<const CorruptionMap>& corruption_map() const {
    return corruption_map_;
  }

  // The intact frames are committed up to this index, because the local state contains them.
  [[nodiscard]] Index committed() const { return evidence_.index; }

  // Continues the repair until entries are missing, and returns their range. Returns nullopt when
  // the log is complete. Fails with kNoSpace or kIo, or with kCorrupt if the added entries do not
  // chain to the next intact frame.
  [[nodiscard]] Result<std::optional<MissingRange>> advance();
  // The result of add(). kTaken means that the items were accepted.
  enum class Added : std::uint8_t {
    kTaken,
    kHole,     // the items contain a hole that cannot be accepted; nothing was added
    kForeign,  // the items are corrupt or from another history; nothing was added
  };
  // Adds entries and holes, beginning right after MissingRange::after. Items past the end of the
  // range are ignored. Fails with kNoSpace or kIo. Call advance() next.
  [[nodiscard]] Result<Added> add(std::span<const RetainedItem> items);
  // True from begin_rebuild() until the new log has replaced the old one.
  [[nodiscard]] bool is_rebuilding() const { return rebuild_target_.has_value(); }
  // Starts rebuilding the log up to `state`, the position of the fetched snapshot. Fails like
  // begin(), or with kNoSpace if there is no disk space for the new segments. Call advance() next.
  [[nodiscard]] Result<void> begin_rebuild(const LogPosition& state);
  // Ends the log after the last entry added. Call this only if a leader has confirmed that no
  // committed entry follows.
  void end_here();
  // Abandons the repair and removes the new files that the manifest does not list yet, which would
  // otherwise be orphaned. No other method may be called afterwards.
  void discard();
  // True if the failed operation was a write or sync of the manifest. The state on disk is then
  // unknown, and the process must be stopped.
  [[nodiscard]] bool disk_failed() const { return disk_failed_; }

 private:
  LogRepair(Directory& directory, const SegmentedLogOptions& options, const LogEvidence& evidence,
            std::unique_ptr<ManifestFile> manifest,
            std::shared_ptr<const CorruptionMap> corruption_map);

  [[nodiscard]] const ScannedSegment& segment() const {
    return corruption_map_->segments()[segment_at_];
  }
  // Starts stage_, the replacement segments, at the position `after`.
  void begin_stage(const LogPosition& after);
  Result<std::optional<MissingRange>> advance_rebuild();
  // True if this log's entries after the snapshot belong to another history. They were never
  // committed.
  [[nodiscard]] bool diverges_from_state() const;
  // Last entry that a durable state contains.
  [[nodiscard]] Index contained() const;
  // Copies intact frames. Returns the range that is missing before the next one.
  Result<std::optional<MissingRange>> copy_frames();
  Result<void> copy(const IntactFrame& frame);
  Result<void> put(std::span<const RetainedItem> items);
  Result<void> put_run(std::span<const RetainedItem> items);
  // Returns the range that is missing after the last intact frame.
  [[nodiscard]] Result<std::optional<MissingRange>> missing_at_end() const;
  // Replaces the segments [from, segment_at_] of the corruption map with the staged ones.
  Result<void> replace_segments(std::size_t from);
  Result<SegmentRecord> make_active();
  // Returns the part of a hole that can be accepted, or nullopt.
  [[nodiscard]] std::optional<LogPosition> clipped(const LogPosition& hole) const;
  [[nodiscard]] bool continues(const LogPosition& at, const Entry& entry) const;
  [[nodiscard]] Result<void> check_space() const;
  [[nodiscard]] SegmentId take_number();

  Directory& directory_;
  const SegmentedLogOptions options_;
  const LogEvidence evidence_;
  std::unique_ptr<ManifestFile> manifest_;
  std::shared_ptr<const CorruptionMap> corruption_map_;
  SegmentId next_number_;

  std::size_t segment_at_ = 0;
  // The replacement for segment(), if that is corrupt.
  std::unique_ptr<StagedLog> stage_;
  std::size_t frame_at_ = 0;
  std::optional<MissingRange> wanted_;
  // Set while the log is rebuilt up to this state.
  std::optional<LogPosition> rebuild_target_;
  // Whether a rebuild may keep the intact start of the log, and the first segment that it replaces.
  bool keeps_segments_ = false;
  std::size_t rebuild_from_ = 0;
  // The last state that was passed to begin_rebuild().
  std::optional<LogPosition> state_;
  bool ended_ = false;
  bool disk_failed_ = false;
};

}  // namespace lignum::storage
