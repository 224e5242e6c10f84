#pragma once

// Writes the data directory of a new cluster from a backup (docs/design/0018-backup.md), in this
// order:
//
//   1. the marker file `restoring`
//   2. groups/<n>, the log of each Raft group: a hole (missing entries, so that the group cannot
//      start without its snapshot file), the record batches, and an entry that makes all future
//      append times later than those in the backup
//   3. snapshots/<n> (the group's snapshot file), `token` (the cluster's shared secret) and
//      `identity` (the ids of the cluster and the node)
//   4. `restoring` is removed
//
// The directory then looks as if the node had just received each group as a snapshot. A node does
// not start while `restoring` exists (check_not_restoring), so a restore may be killed at any time:
// the next one removes the partial data and starts over. Used by `logd restore`. Deterministic,
// single-threaded and blocking.

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "net/backup/repository.h"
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
  std::function<Result<void>()> write_token_file = [] { return Result<void>(); };
  // Called with the bytes of batches read so far. An error ends the restore.
  std::function<Result<void>(std::uint64_t bytes)> progress = [](std::uint64_t) {
    return Result<void>();
  };
  // Options for the logs that are written.
  SegmentStoreOptions segments;
  // If false, users keep their permissions but lose their keys, and the providers of single
  // sign-on are dropped. Set it only for a backup that is verified not to be forged.
  bool keep_user_keys = false;
};

struct RestoreOutcome {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;  // of their batches
  std::uint64_t streams = 0;
  // The names of the restored users.
  std::vector<std::string> users;
};

// Fails with kAlreadyExists unless the directory is empty or holds only an interrupted restore.
[[nodiscard]] Result<void> check_restorable(const storage::Directory& root);

// Restores `backup`, which `repository` returned. The caller must hold the directory's lock.
//
// Record offsets, keys, order and timestamps are preserved. Placement, membership, ids and the
// record ages that retention uses are reset, and all producers count as expired. All input is
// verified: kCorrupt and kNotFound name a corrupt or missing object. Fails with kUnsupported if the
// backup is from a newer version, with the errors of check_restorable(), and with kNoSpace or kIo
// for the directory. A failure leaves `restoring` in place.
[[nodiscard]] Result<RestoreOutcome> restore_backup(storage::Directory& root,
                                                    net::BackupRepository& repository,
                                                    const schema::BackupRecord& backup,
                                                    const RestoreOptions& options);

}  // namespace lignum::server
