#pragma once

// Disk space reserved for this node, because freeing space itself requires space.
//
// Deleting old records (a trim) frees nothing until the Raft group's state has been written twice
// and the log's manifest (its list of segment files) once, which is impossible on a full disk. The
// node therefore keeps a fully allocated file, `reserve`. When one of the node's own small writes
// fails for lack of space, the file is shrunk by slightly more than the write needs, and the write
// is retried immediately. Other programs may consume the surplus, but not all of the freed space in
// the microseconds before the retry.
//
// The reserve has priority for space that becomes free. It is replenished whenever a file is
// removed, and whenever free space is queried, which every segment preallocation does before it
// writes.
//
// Files opened in any mode but kWriteDirect may use the reserve. Segments are preallocated in that
// mode, so appends never consume it.
//
// A trim is itself a log entry, and may need a new segment. File::resize() therefore borrows from
// the reserve for a small file. It leaves half of the reserve for the writes that return the loan.

#include <cstdint>
#include <memory>

#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr std::uint64_t kDiskReserveBytes = std::uint64_t{16} << 20;
// The largest file size for which File::resize() borrows from the reserve.
inline constexpr std::uint64_t kBorrowedFileBytesMax = std::uint64_t{256} << 10;

// Wraps `root`, and every directory opened through it, with a reserve of `bytes` stored in `root`.
// Called by the process that owns the directory. If the disk is too full, the reserve is created
// later.
[[nodiscard]] std::unique_ptr<Directory> with_disk_reserve(std::unique_ptr<Directory> root,
                                                           std::uint64_t bytes = kDiskReserveBytes);

}  // namespace lignum::storage
