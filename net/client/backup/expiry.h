#pragma once

// Decides when the next backup is due, and deletes old ones. All times are from the store's clock,
// which is the node's own only on a local disk. Deterministic; blocks.

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "net/client/backup/repository.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

// The newest backups of a cluster.
struct BackupAges {
  // The start time of the newest backup. Empty if there is no backup.
  std::optional<TimeUs> newest;
  // The same for the newest complete backup.
  std::optional<TimeUs> complete;
  // What the newest one lacks, or why it cannot be read. Empty: nothing.
  std::string missing;

  // Returns the time from which a new backup is needed: `every` after the last complete one. An
  // incomplete one is repeated at most once an hour. A backup from the future does not count.
  [[nodiscard]] TimeUs due(TimeUs now, TimeUs every) const;
};
// Ignores backups whose signer the folder's keys do not accept: a forged one must not postpone the
// next backup.
[[nodiscard]] Result<BackupAges> read_ages(BackupRepository& repository);

struct Expired {
  std::uint64_t backups = 0;
  std::uint64_t objects = 0;
  std::uint64_t bytes = 0;
  // Why something stays that was to be deleted. Empty: nothing does.
  std::string error;
};

// Called after the complete backup `newest` was made. Deletes the backups that began more than
// `keep` before it. Then deletes the objects that no backup names, finished or not, if they are
// older than kUnfinishedExpiryUs.
//
// Deletes no object unless it has read all backups that stay. What the store refuses to delete is
// tried again at the next call. May run beside backups.
[[nodiscard]] Result<Expired> expire_backups(BackupRepository& repository,
                                             const std::string& newest, TimeUs keep);

// Deletes all backups of a cluster; after an interruption the remaining ones are still complete.
// `progress` is called after each object with the part that is done; an error ends the work.
[[nodiscard]] Result<Expired> remove_backups(
    BackupRepository& repository,
    const std::function<Result<void>(const Expired&, double part)>& progress);

}  // namespace lignum::net
