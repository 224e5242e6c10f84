#pragma once

// Decides when the next backup is due, and deletes old ones, for scheduled backups and `logctl
// backups`. A backup is complete if no records are missing from it. All times come from the object
// store's clock, which is the node's own clock only if the store is a local disk. The functions are
// deterministic, and block on the store.
//
// If a finished or unfinished backup of the cluster is from a newer version of Lignum,
// expire_backups() and remove_backups() fail with kUnsupported and delete nothing.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/object/object_store.h"

namespace lignum::net {

// The newest backups of a cluster.
struct BackupAges {
  // The start time of the newest backup. Empty if there is no backup.
  std::optional<WallTime> newest;
  // The start time of the newest complete backup. Empty if there is none.
  std::optional<WallTime> complete;
  // What the newest backup is missing, or why it cannot be read. Empty if it is complete.
  std::string missing;

  // Returns when the next backup is due: `every` after the last complete one. An incomplete backup
  // is retried at most once an hour. Backups dated in the future are ignored.
  [[nodiscard]] WallTime due(WallTime now, Duration every) const;
};
// Finds the newest backups in the repository. Ignores backups whose signer the repository's keys do
// not accept, so that a forged backup cannot postpone the next one.
[[nodiscard]] Result<BackupAges> read_ages(BackupRepository& repository);

// Stands for the retention "forever". Expiry runs even then, because interrupted backups leave
// orphans.
inline constexpr std::chrono::days kKeepForever{36500};

// A node's backup.retention, as it is recorded beside the backups. The nodes communicate through
// the store, because another one is typically down when this one takes over the expiry.
struct RecordedRetention {
  NodeId node;
  Duration keep{};

  // Returns "backup.retention was last set to 365d on node 3".
  [[nodiscard]] std::string text() const;
};
// Keeps expire_backups() from deleting what this node was told to keep. A value that `is_default`
// does not replace a longer one, because the setting may have been lost.
[[nodiscard]] Result<void> record_retention(BackupRepository& repository,
                                            const RecordedRetention& retention, bool is_default);

// Counts what expire_backups() or remove_backups() has deleted.
struct Expired {
  std::uint64_t backups = 0;
  std::uint64_t objects = 0;
  std::uint64_t bytes = 0;
  // Why an expired object could not be deleted. Empty on success.
  std::string error;
  // A warning if a hold may have kept objects that would have expired.
  std::string held;
  // The longest recorded retention, if that has applied instead of the caller's.
  std::optional<RecordedRetention> longer;
};

// Called after the complete backup `newest` has been written. Deletes the backups that started more
// than `keep` before it, then the objects older than kUnfinishedExpiry (3 days) that no finished or
// unfinished backup references, and no restored cluster holds. If a node has recorded a longer
// retention, that applies instead, unless `is_ignored` returns true for the node.
//
// Deletes no object unless all retained backups could be read. Deletions that the store refuses are
// retried on the next call. May run concurrently with backups.
//
// In a directory that holds a tier, this fails unless `newest` was published. It then deletes only
// objects in `listed_before`: the listing of data/ from before that backup read the groups' states.
// No later publication can name such an object, unless this one does.
[[nodiscard]] Result<Expired> expire_backups(
    BackupRepository& repository, const std::string& newest, Duration keep,
    const storage::StoredObjects& listed_before = {},
    const CopyableFunction<bool(NodeId)>& is_ignored = nullptr);

// Fails if remove_backups() would refuse: with kInvalidArgument if the directory holds a tier,
// unless `including_tier` is set, or if a restored cluster still needs its objects.
[[nodiscard]] Result<void> check_removable(BackupRepository& repository, bool including_tier);

// A cluster whose tier was written more recently is presumed to be running. With the default
// backup.interval, this allows for two backups that have failed.
inline constexpr Duration kTierInUseFor = 3 * kDay;
// Fails with kInvalidArgument if the directory holds such a tier. `now` is the store's time.
[[nodiscard]] Result<void> check_tier_unused(BackupRepository& repository, WallTime now);

// Deletes all backups of a cluster. If interrupted, the remaining backups are still complete.
// `progress` is called regularly with the fraction done; an error aborts the removal.
[[nodiscard]] Result<Expired> remove_backups(
    BackupRepository& repository,
    const CopyableFunction<Result<void>(const Expired&, double part)>& progress,
    bool including_tier = false);

// Lets the restored cluster `heir` read the objects of `backup` from `parent`, which is at `url`,
// and holds them there against expiry and deletion (invariant E21). Returns false if that location
// refuses the hold, as a read-only one does. Fails if the backup has expired meanwhile.
[[nodiscard]] Result<bool> inherit_tier(BackupRepository& heir, BackupRepository& parent,
                                        const std::string& url, const schema::BackupRecord& backup);

// Copies the objects that the backups need from the parent, until the thread-safe `must_pause`
// returns true. The next call resumes. Once all are here and the newest backup is complete, ends
// the hold and the dependency, and returns true.
[[nodiscard]] Result<bool> copy_inherited(BackupRepository& repository,
                                          const CopyableFunction<bool()>& must_pause);

}  // namespace lignum::net
