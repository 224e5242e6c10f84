#pragma once

// The part of the offline checker that checks one segment of a group's log.

#include <optional>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/log/compressed_file.h"
#include "storage/log/manifest.h"
#include "storage/verify/verify_report.h"

namespace lignum::storage {

struct VerifiedGroup {
  GroupId group;
  GroupIncarnation incarnation;
  // False if the node's identity is lost. The incarnation is then taken from the manifest.
  bool incarnation_known = true;
  // Empty if the node's identity is lost. The node in the segment headers is then not checked.
  std::optional<NodeIncarnation> node = std::nullopt;
};

// Check a segment that `record` lists. `file` is the content of the whole file, which the ledger
// has just started; the ledger is then at its end. They return the position in the log after the
// segment.
[[nodiscard]] LogPosition verify_sealed_segment(ByteAccounting& accounting,
                                                const VerifiedGroup& group,
                                                const SegmentRecord& record, Bytes file);
[[nodiscard]] LogPosition verify_active_segment(ByteAccounting& accounting,
                                                const VerifiedGroup& group,
                                                const SegmentRecord& record, Bytes file);

// Checks a packed segment: its own checksums, and then the segment in it. Ends the file in the
// ledger.
void verify_compressed_segment(ByteAccounting& accounting, const VerifiedGroup& group,
                               const SegmentRecord& record, const CompressedFile& file);

}  // namespace lignum::storage
