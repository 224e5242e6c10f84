#pragma once

// Room on the disk that only this node can use, because freeing space needs space.
//
// A trim gives nothing back before the state of its group has been written twice and the list of
// segments once. On a disk without a free byte that could never happen. So the node keeps a file,
// `reserve`, whose blocks are really there. When one of the node's own small writes finds the disk
// full, the file is cut by a little more than the write takes, and the write is tried again at
// once. Other programs may take what is left over, but never all of it in the microseconds between.
//
// The file grows again before anything else does: whenever a file was removed, and whenever free
// space is asked for, as each preparation of a segment does first.
//
// Who may use it: writes to files that were opened with any mode but kWriteDirect. Segments that
// are prepared for appends are filled through that mode, so appends never live on the reserve.

#include <cstdint>
#include <memory>

#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr std::uint64_t kDiskReserveBytes = std::uint64_t{16} << 20;

// `root`, and every directory opened through it, with a reserve of `bytes` in `root`. Called by the
// process that owns the directory. Where there is no room for the reserve yet it is made later.
[[nodiscard]] std::unique_ptr<Directory> with_disk_reserve(std::unique_ptr<Directory> root,
                                                           std::uint64_t bytes = kDiskReserveBytes);

}  // namespace lignum::storage
