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
// the next one removes the partial data and starts over. Used by `logd restore`. Deterministic and
// blocking; only the store may use other threads.

#include <cstdint>
#include <string>
#include <vector>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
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
  CopyableFunction<Result<void>()> write_token_file = [] { return Result<void>(); };
  // Called with the bytes of batches written so far. An error ends the
  // restore.
  CopyableFunction<Result<void>(std::uint64_t bytes)> progress = [](std::uint64_t) {
    return Result<void>();
  };
  // Options for the logs that are written.
  SegmentStoreOptions segments;
  // If false, users keep their permissions but lose their keys, and the providers of single
  // sign-on are dropped. Set it only for a backup that is verified not to be forged.
  bool keep_user_keys = false;
  // Called if the backup has offloaded records, to make the new cluster's backup location refer to
  // them (net::inherit_tier()). If null, they are written to the disk.
  CopyableFunction<Result<void>()> inherit_tier = nullptr;
  // Only the streams for whose names it returns true, and the internal ones, get their
  // records. The others are restored as if they had been trimmed.
  CopyableFunction<bool(const std::string&)> selects = [](const std::string&) { return true; };
  // Each shard begins after its offloaded records.
  bool skip_offloaded = false;
  // If set, a loss in a backup of format 2 is reported here and does not end the restore. The
  // bundles with records for the disk are then read twice.
  CopyableFunction<void(const std::string&)> on_loss = nullptr;
};

struct RestorePlan {
  // The records for the disk, and the estimated bytes of their batches.
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  // The records that stay offloaded.
  std::uint64_t offloaded_records = 0;
};

struct RestoreOutcome {
  // Those on the disk.
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;  // of their batches
  std::uint64_t streams = 0;
  // The names of the restored users.
  std::vector<std::string> users;
  // Those that are only in the tier.
  std::uint64_t offloaded_records = 0;
  // The streams that were deleted, but not purged yet, at the time of the backup.
  std::vector<std::string> deleted_streams{};
};

// Fails with kAlreadyExists unless the directory is empty or holds only an interrupted restore.
[[nodiscard]] Result<void> check_restorable(const storage::Directory& root);

// Returns what restore_backup() would write. Reads no bundle, and writes nothing.
[[nodiscard]] Result<RestorePlan> plan_restore(net::BackupRepository& repository,
                                               const schema::BackupRecord& backup,
                                               const RestoreOptions& options);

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
