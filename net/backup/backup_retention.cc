#include "net/backup/backup_retention.h"

#include <algorithm>
#include <expected>
#include <functional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/object/object_store.h"

namespace lignum::net {

namespace {

constexpr Duration kRepeatIncomplete = kHour;
// Allowed clock skew between the servers of one store.
constexpr Duration kStoreSkew = kMinute;

class Expiry {
 public:
  Expiry(BackupRepository& repository, std::string newest, WallTime now)
      : repository_(repository), newest_(std::move(newest)), now_(now) {}

  Result<Expired> run(Duration keep) {
    TRY_ASSIGN(open, repository_.objects(Part::kOpen));
    TRY(repository_.check_open_versions(open));
    TRY(remove_backups_before(now_ - keep));
    TRY_ASSIGN(data, repository_.objects(Part::kData));
    for (const auto& [name, object] : data) {
      if (!is_recent(object)) unneeded_.insert(name);
    }
    // The order matters: a finishing backup writes its own file before it removes those in open/.
    TRY(retain_for_open_backups());
    const auto known = retain_for_backups();
    if (known) {
      TRY(remove_objects());
    } else if (is_corruption(known.error())) {
      expired_.error =
          "no data is deleted until an unreadable backup has expired: " + known.error().message();
    } else {
      return std::unexpected(known.error());
    }
    return std::move(expired_);
  }

 private:
  using Part = BackupRepository::Part;

  [[nodiscard]] bool is_recent(const storage::StoredObject& object) const {
    return object.written + storage::kUnfinishedExpiry > now_;
  }

  // False if the store refuses, as Object Lock does.
  Result<bool> remove(Part part, const std::string& name) {
    const auto removed = repository_.remove(part, name);
    if (removed) return true;
    if (removed.error().code() != Errc::kPermissionDenied) return std::unexpected(removed.error());
    expired_.error = removed.error().message();
    return false;
  }

  Result<void> remove_backups_before(WallTime limit) {
    TRY_ASSIGN(backups, repository_.objects(Part::kBackups));
    // Nothing is deleted until it is known that no backup is from a newer version.
    std::vector<std::string> old;
    for (const auto& [name, object] : backups) {
      if (name == newest_) continue;
      const auto backup = repository_.backup(name);
      if (!backup && !is_corruption(backup.error())) return std::unexpected(backup.error());
      if ((backup ? backup_start_time(*backup) : object.written) < limit) old.push_back(name);
    }
    for (const std::string& name : old) {
      TRY_ASSIGN(removed, remove(Part::kBackups, name));
      if (removed) ++expired_.backups;
    }
    return {};
  }

  void keep(const schema::BundleList& list) {
    for (const schema::BundleRecord& bundle : list.bundles()) {
      unneeded_.erase(BackupRepository::name_of(bundle.object()));
    }
  }

  Result<void> keep(const schema::GroupBackup& group) {
    unneeded_.erase(BackupRepository::name_of(group.state()));
    unneeded_.erase(BackupRepository::name_of(group.list()));
    if (!group.has_list() || unneeded_.empty()) return {};
    if (lists_read_.contains(group.list().sha256())) return {};
    TRY_ASSIGN(list, repository_.list(group));
    keep(list);
    lists_read_.insert(group.list().sha256());
    return {};
  }

  // Corruption is ignored here, because a backup copies again whatever it cannot reuse.
  Result<void> retain_for_open_backups() {
    TRY_ASSIGN(files, repository_.objects(Part::kOpen));
    for (const auto& [name, object] : files) {
      if (!is_recent(object)) continue;
      const auto open = repository_.open_backup(name);
      if (!open && !is_corruption(open.error())) return std::unexpected(open.error());
      if (!open) continue;
      for (const schema::BundleList& list : open->lists()) keep(list);
      for (const schema::GroupBackup& group : open->base()) {
        if (auto retained = keep(group); !retained && !is_corruption(retained.error()))
          return retained;
      }
    }
    return {};
  }

  Result<void> retain_for_backups() {
    TRY_ASSIGN(names, repository_.backups());
    // The store may not list it yet.
    names.insert(names.begin(), newest_);
    for (const std::string& name : names) {
      const auto backup = repository_.backup(name);
      // Another process has deleted it concurrently.
      if (!backup && backup.error().code() == Errc::kNotFound && name != newest_) continue;
      TRY(backup);
      for (const schema::GroupBackup& group : backup->groups()) TRY(keep(group));
    }
    return {};
  }

  Result<void> remove_objects() {
    for (const std::string& name : unneeded_) {
      // This process may have been paused, and a backup may have written the object again.
      const auto object = repository_.find(Part::kData, name);
      if (!object && !is_corruption(object.error())) return std::unexpected(object.error());
      if (!object || is_recent(*object)) continue;
      TRY_ASSIGN(removed, remove(Part::kData, name));
      if (!removed) continue;
      ++expired_.objects;
      expired_.bytes += object->bytes;
    }
    return {};
  }

  BackupRepository& repository_;
  const std::string newest_;
  const WallTime now_;
  std::set<std::string> unneeded_;
  // Identified by hash.
  std::set<std::string> lists_read_;
  Expired expired_;
};

}  // namespace

WallTime BackupAges::due(WallTime now, Duration every) const {
  const auto after = [now](WallTime started, Duration pause) {
    return started > now + kStoreSkew ? now : started + pause;
  };
  return std::max(complete ? after(*complete, every) : now,
                  newest ? after(*newest, std::min(every, kRepeatIncomplete)) : now);
}

Result<BackupAges> read_ages(BackupRepository& repository) {
  TRY_ASSIGN(names, repository.backups());
  BackupAges ages;
  for (const std::string& name : names) {
    const auto backup = repository.backup(name);
    if (!backup && !is_corruption(backup.error())) return std::unexpected(backup.error());
    if (backup && !repository.keys().accepts_signer(*backup)) continue;
    if (name == names.front())
      ages.missing = backup ? missing_in(*backup) : backup.error().message();
    if (!backup) continue;
    if (!ages.newest) ages.newest = backup_start_time(*backup);
    if (!is_complete(*backup)) continue;
    ages.complete = backup_start_time(*backup);
    break;
  }
  return ages;
}

Result<Expired> expire_backups(BackupRepository& repository, const std::string& newest,
                               Duration keep) {
  TRY_ASSIGN(backup, repository.backup(newest));
  if (!is_complete(backup)) return Expired();
  return Expiry(repository, newest, backup_start_time(backup)).run(keep);
}

Result<Expired> remove_backups(
    BackupRepository& repository,
    const std::function<Result<void>(const Expired&, double)>& progress) {
  using Part = BackupRepository::Part;
  TRY_ASSIGN(names, repository.backups());
  for (const std::string& name : names) {
    const auto backup = repository.backup(name);
    if (!backup && !is_corruption(backup.error())) return std::unexpected(backup.error());
  }
  TRY_ASSIGN(open, repository.objects(Part::kOpen));
  TRY(repository.check_open_versions(open));
  Expired removed;
  for (const Part part : {Part::kBackups, Part::kOpen, Part::kData}) {
    TRY_ASSIGN(objects, repository.objects(part));
    for (const auto& [name, object] : objects) {
      TRY(repository.remove(part, name));
      if (part == Part::kBackups) ++removed.backups;
      if (part != Part::kData) continue;
      ++removed.objects;
      removed.bytes += object.bytes;
      TRY(progress(removed,
                   static_cast<double>(removed.objects) / static_cast<double>(objects.size())));
    }
  }
  return removed;
}

}  // namespace lignum::net
