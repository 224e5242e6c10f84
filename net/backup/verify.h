#pragma once

// Checks whether a backup can be restored. Shared by `logctl backups verify` and `logd restore`. A
// backup consists of a manifest (BackupRecord) and, for each Raft group, the group's state and a
// list of bundles, which are objects that hold compressed record batches.

#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/object/object_store.h"

namespace lignum::net {

// Checks the manifest alone. kUnsupported if the backup is from a newer version, kCorrupt if it has
// no cluster metadata.
[[nodiscard]] Result<void> check_record(const schema::BackupRecord& backup);

// Computes a group's shard hash chains from its bundles. For each bundle, the caller calls
// before(), after() and pass(). For shards backed up from offset 0 and without erased records, this
// proves that the backup has the same records as the cluster had.
class ShardChains {
 public:
  // The hash of a shard's records below the offset `next`.
  struct Link {
    Offset next;
    Hash128 chain;
    friend auto operator<=>(const Link&, const Link&) = default;
  };
  using Links = std::map<ShardKey, Link>;

  // Returns the chains of the bundle's shards as they are before its first batch.
  [[nodiscard]] Links before(const schema::BundleRecord& bundle) const;
  // Returns `links`, continued over the batches of that bundle.
  [[nodiscard]] static Links after(Links links, std::span<const Entry> batches);
  // Stores the result of after(). Bundles must be processed in list order.
  void pass(const Links& links);
  // Call after the last bundle. kCorrupt if a chain differs from the one in `state`.
  [[nodiscard]] Result<void> check(const schema::GroupState& state) const;

 private:
  Links links_;
};

// Checks that the objects of backups exist and are not archived, without reading their bundles.
// Lists the store once, and reads the list of each group once.
class PresenceCheck {
 public:
  // `repository` must outlive this object.
  explicit PresenceCheck(BackupRepository& repository) : repository_(repository) {}

  // Fails as BackupRepository does, for the first object that a restore could not read.
  [[nodiscard]] Result<void> check(const schema::BackupRecord& backup);

 private:
  [[nodiscard]] Result<void> check_group(const schema::GroupBackup& group);
  [[nodiscard]] Result<void> check_object(const schema::ObjectName& object);

  BackupRepository& repository_;
  bool listed_ = false;
  storage::StoredObjects data_;
  // Hashes of the lists and sublists whose bundles are all present.
  std::set<std::string> intact_lists_;
};

struct BackupVerification {
  std::uint64_t backups = 0;
  // Objects that were read, and their bytes.
  std::uint64_t objects = 0;
  std::uint64_t bytes = 0;
  // Total size of all objects in the store, which approximates the bytes to read.
  std::uint64_t bytes_stored = 0;
  // One sentence for each problem: which backup cannot be restored, and why.
  std::vector<std::string> corruption;
  // One message for each backup that is intact but is missing records.
  std::vector<std::string> incomplete;
  // One message for each backup that was skipped because BackupKeys::check() rejected it.
  std::vector<std::string> unverified;
  // One message for each backup that a newer version of Lignum wrote.
  std::vector<std::string> unsupported;
  // One message for each corrupt or missing bundle, sidecar or sublist in the newest readable list
  // of a group, if that has format 2. The loss of a sidecar or of one copy of a sublist is reported
  // only here.
  std::vector<std::string> damaged;
};

// Reads every object of every backup in a store, and checks that each backup can be restored:
// hashes, lengths, the batches in the bundles, and that no record is missing. Needs no cluster.
// Fails if the store does. `progress` is called after each object; an error ends the check.
[[nodiscard]] Result<BackupVerification> verify_backups(
    storage::ObjectStore& store,
    const CopyableFunction<Result<void>(const BackupVerification&)>& progress,
    const BackupKeys& keys = {});

}  // namespace lignum::net
