#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "net/client/backup/backup_keys.h"
#include "net/client/backup/bundle.h"
#include "net/client/backup/cluster_reader.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/object/object_store.h"

namespace lignum::net {

struct BackupProgress {
  // Records to copy, as far as is known.
  std::uint64_t records = 0;
  std::uint64_t records_done = 0;
  std::uint64_t bytes_done = 0;
};

struct BackupOptions {
  // Called after each request. An error ends the backup, and the next one continues it.
  std::function<Result<void>(const BackupProgress&)> progress = [](const BackupProgress&) {
    return Result<void>();
  };
  std::size_t bundle_bytes = kBundleBytes;
  // The first key encrypts the backup. Empty: it is not encrypted.
  std::vector<BackupKey> keys{};
};

struct BackupResult {
  // In the folder backups/.
  std::string name;
  schema::BackupRecord backup;
  // What was copied now.
  BackupProgress copied;
  // For the operator.
  std::vector<std::string> warnings;

  // True if it has all records.
  [[nodiscard]] bool complete() const;
};

// Makes a backup of a running cluster. It has every record that was acknowledged before this call,
// and with each record all that have an earlier append time. docs/design/0018-backup.md says why
// the steps have this order.
//
// Only what the newest backup in the store lacks is copied. If a group cannot be read, the backup
// keeps what the last one has of it, and is not complete. Fails if no group can be read, if the
// store fails, or with kCancelled from the cluster. Blocks; one request at a time, to the cluster
// or to the store. Several may run at once on one store; they only do double work.
//
// Objects are reused only from a backup that has the same signer and the same backup key.
// kInvalidArgument if the last backup is encrypted and `options` has no key.
[[nodiscard]] Result<BackupResult> make_backup(ClusterReader& cluster, storage::ObjectStore& store,
                                               const BackupOptions& options);

}  // namespace lignum::net
