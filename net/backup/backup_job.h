#pragma once

// Creates one incremental backup of a running cluster: copies the cluster metadata, and the records
// of each Raft group, to an object store. runner.h runs it against a real cluster.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/object/object_store.h"

namespace lignum::net {

struct BackupProgress {
  // Estimated number of records to copy.
  std::uint64_t records = 0;
  std::uint64_t records_done = 0;
  std::uint64_t bytes_done = 0;
};

// Records that neither the cluster nor the store has. The key describes their streams and times,
// and the value is the cause.
using BackupLosses = std::map<std::string, std::string>;

struct BackupOptions {
  // Called after each request. An error aborts the backup, and the next backup resumes it.
  CopyableFunction<Result<void>(const BackupProgress&)> progress = [](const BackupProgress&) {
    return Result<void>();
  };
  // The size at which a bundle is closed. A bundle is a stored object that holds compressed record
  // batches of one group. Empty: the default of the backup's format.
  std::optional<std::size_t> bundle_bytes{};
  // The first key encrypts the backup. Empty: it is not encrypted.
  std::vector<BackupKey> keys{};
  // The backup warns if a group's list of bundles is larger than this.
  std::uint64_t list_warning_bytes = storage::kObjectBytesMax / 2;
  // The backup warns if it needs more memory than this for the objects in the store.
  std::optional<std::uint64_t> memory_warning_bytes{};
  // A backup ends only the pauses of compaction that have its holder. Successive backups to one
  // location should have the same, so that the pause of a killed one does not outlast the next.
  std::uint32_t pause_holder = 0;

  // The remaining options apply to clusters with tiered streams.
  // The store is a node's backup.url, so the backup fails if it cannot be the tier.
  bool scheduled = false;
  // Losses, from an earlier result, that become permanent gaps. If set, even to none, the store may
  // have lost the whole tier.
  std::optional<BackupLosses> accepted_losses{};
  // May call its argument on several threads at once, each with its own connection to the store,
  // and returns when all calls have. They copy different groups; the caller's thread copies the
  // rest.
  CopyableFunction<void(const CopyableFunction<void(storage::ObjectStore&)>&)> run_workers{};
  // The operator has chosen this copy of the cluster as the owner of the tier.
  bool claims = false;
  std::size_t sublist_bundles = kSublistBundles;
  // The backup warns if a group's tier has more ranges than this.
  std::size_t ranges_warning = kTierRangesMax / 2;
  // Each group rewrites as many bytes of old bundles as it has new ones, but at least this many.
  std::uint64_t rewrite_bytes_min = std::uint64_t{1} << 30;
};

struct BackupResult {
  // The file name in backups/.
  std::string name;
  // The content of that file: the backup's manifest, which names the objects of each group.
  schema::BackupRecord backup;
  // What this run copied.
  BackupProgress copied;
  // Messages for the operator.
  std::vector<std::string> warnings;
  // The losses that have not been accepted. They make the backup incomplete.
  BackupLosses losses{};
  // For expire_backups(). Empty unless the backup was published.
  storage::StoredObjects listed_before{};

  // True if no records are missing from the backup.
  [[nodiscard]] bool complete() const;
};

// Backs up a running cluster. The backup contains every record acknowledged before this call and,
// with each record, all records that have an earlier append time. docs/design/0018-backup.md
// explains the order of the steps.
//
// Copies only what the newest backup in the store is missing. If a group cannot be read, the backup
// keeps the previous backup's data for it and is incomplete. Fails if no group can be read, if the
// store fails, or if a request to the cluster returns kCancelled. Blocks. Without
// `run_workers`, issues one request at a time. Concurrent backups to one store are safe but
// duplicate work.
//
// Objects are reused only from a backup that was signed with the same cluster key and encrypted
// with the same backup key. kInvalidArgument if the last backup is encrypted and `options` has no
// key.
//
// If the cluster has tiered streams and most nodes read `store` as their backup.url, the backup
// extends the groups' tiers, whatever their keys, and publishes the result to the groups. In any
// other store it is an independent copy (docs/design/0057-tiering.md).
[[nodiscard]] Result<BackupResult> make_backup(ClusterReader& cluster, storage::ObjectStore& store,
                                               const BackupOptions& options);

}  // namespace lignum::net
