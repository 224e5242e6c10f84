#pragma once

// Copies a column file for another replica without decoding its records. The file cannot be used as
// it is, because its frames name the segment and the node that wrote them, and every checksum
// depends on its key. That is how a log detects a file that was swapped or copied by hand.

#include <cstdint>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"

namespace lignum::columns {

// Writes `source` to the empty file `out` as the segment `owner` with the key `key`, and returns
// the new size. Only the frame pages and the head are encoded again. Each other part is verified
// with its old checksum, and gets a new one. Does not sync the file. Safe from any thread.
//
// Fails with kUnsupported if the segment has leftovers of a crash or a truncation after its frames,
// because those would still name the old owner. Also fails with kCorrupt, and with the errors of
// the two files.
[[nodiscard]] Result<std::uint64_t> copy_column_file(const ColumnReader& source,
                                                     const storage::SegmentHeader& owner,
                                                     const Hash128& key, storage::File& out);

}  // namespace lignum::columns
