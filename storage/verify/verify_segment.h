#pragma once

// Offline verification of one segment (file) of a Raft group's log, called by verify_group.h. The
// active segment is the newest one, and may end in a write that a crash interrupted. The others are
// sealed and must be complete. Problems are reported to `accounting`.

#include <optional>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/verify/verify_report.h"

namespace lignum::storage {

// The owner that a segment must name.
struct VerifiedGroup {
  GroupId group;
  GroupIncarnation incarnation;
  // False if the node's identity file is lost. The incarnation is then taken from the manifest, the
  // log's list of segments.
  bool incarnation_known = true;
  // Empty if the node's identity is lost. The node in the segment headers is then not checked.
  std::optional<NodeIncarnation> node = std::nullopt;
};

// These check the segment that `record` describes, and return the log position after it. `file` is
// the entire content of the file that `accounting` has just begun; afterwards `accounting` is at
// its end.
[[nodiscard]] LogPosition verify_sealed_segment(ByteAccounting& accounting,
                                                const VerifiedGroup& group,
                                                const SegmentRecord& record, Bytes file);
[[nodiscard]] LogPosition verify_active_segment(ByteAccounting& accounting,
                                                const VerifiedGroup& group,
                                                const SegmentRecord& record, Bytes file);

// Checks the checksums of a compressed segment, and then the segment that it contains. Ends the
// file in `accounting`.
void verify_compressed_segment(ByteAccounting& accounting, const VerifiedGroup& group,
                               const SegmentRecord& record, const File& segment,
                               const columns::ColumnReader& file);

}  // namespace lignum::storage
