#pragma once

// The Linux implementation of the file system interface (storage/io/file.h).

#include <memory>
#include <string>

#include "raft/base/error.h"
#include "storage/io/file.h"

namespace lignum::storage {

class FileReclaimer;

// Opens the directory at `path`, creating it and any missing parents with mode 0750 and syncing
// each into its parent. Fails with kIo, kNoSpace or kPermissionDenied; messages include the path
// and errno.
//
// Implementation notes:
// - kWriteDirect opens with O_DIRECT. If the file system rejects that (EINVAL, as tmpfs does), the
//   file is buffered and direct() returns false. Reads through a direct handle need no alignment:
//   unaligned ones use a bounce buffer.
// - With kWriteSynced, writes of 48 KiB or more may go through the page cache, so that the sync
//   issues the data and the flush together rather than one after the other
//   (docs/design/0002-segmented-log.md). Direct and buffered writes can be mixed in any order and
//   are visible through all handles.
// - sync() is fdatasync; Directory::sync() is fsync of the directory.
// - I/O within a BackgroundIo scope is paced by the syncs of kWriteSynced files (disk_pacer.h).
// - lock() is flock on a file "LOCK" in the directory, which is created on demand and appears in
//   list().
// - Interrupted calls are retried and short ones continued. ENOSPC and EDQUOT map to kNoSpace,
//   ENOENT to kNotFound, EEXIST to kAlreadyExists, EACCES and EPERM to kPermissionDenied, EMFILE
//   and ENFILE to kTooManyFiles, ENOMEM to kOverloaded, and anything else to kIo.
[[nodiscard]] Result<std::unique_ptr<Directory>> open_posix_directory(const std::string& path);
// As above, but large files that are removed or replaced in this directory or below it are freed by
// `reclaimer`, if that is not null. free_bytes() includes them only then.
[[nodiscard]] Result<std::unique_ptr<Directory>> open_posix_directory(
    const std::string& path, const std::shared_ptr<FileReclaimer>& reclaimer);

}  // namespace lignum::storage
