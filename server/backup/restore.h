#pragma once

// Writes the data directory of a new cluster from a backup (docs/design/0018-backup.md).
//
//   restoring | groups/<n>: hole, batches, mark | images/<n> | token | identity | restoring is
//   removed
//
// The directory then looks as if the node had just received each group as a snapshot. A node does
// not start while the file `restoring` is there (check_not_restoring). So a restore may be killed
// at any moment: the next one removes what is there and begins again. Deterministic; one thread;
// blocks.

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "net/client/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/group/host/group_files.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

struct RestoreOptions {
  // Random ids of the new cluster and its first node.
  storage::ClusterId cluster;
  NodeIncarnation incarnation;
  // Writes the token of the new cluster into the directory.
  std::function<Result<void>()> keep_token = [] { return Result<void>(); };
  // Called with the bytes of batches read so far. An error ends the restore.
  std::function<Result<void>(std::uint64_t bytes)> progress = [](std::uint64_t) {
    return Result<void>();
  };
  SegmentStoreOptions segments;
  // If false, users keep their rights but lose their keys. Only for an authenticated backup.
  bool keep_user_keys = false;
};

struct RestoreOutcome {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;  // of their batches
  std::uint64_t streams = 0;
  std::vector<std::string> users;
};

// kAlreadyExists if the directory has anything but what an interrupted restore has left.
[[nodiscard]] Result<void> check_restorable(const storage::Directory& root);

// Restores `backup`, which `folder` returned. The caller must hold the lock of the directory.
//
// Offsets, keys, order and times of the records stay. Places, members, ids and ages begin anew, and
// all producers count as forgotten. Everything that is read is checked: kCorrupt and kNotFound name
// a damaged or missing object. kUnsupported: the backup is from a newer version. Errors of
// check_restorable(); kNoSpace and kIo for the directory. After a failure `restoring` stays there.
[[nodiscard]] Result<RestoreOutcome> restore_backup(storage::Directory& root,
                                                    net::BackupRepository& repository,
                                                    const schema::BackupRecord& backup,
                                                    const RestoreOptions& options);

}  // namespace lignum::server
