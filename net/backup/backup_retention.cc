#include "net/backup/backup_retention.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/object/object_store.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::net {

namespace {

constexpr Duration kRepeatIncomplete = kHour;
// Allowed clock skew between the servers of one store.
constexpr Duration kStoreSkew = kMinute;

using Part = BackupRepository::Part;

bool is_recent(const storage::StoredObject& object, WallTime now) {
  return object.written + storage::kUnfinishedExpiry > now;
}

// Finds out which of some objects a directory still needs.
class Needs {
 public:
  explicit Needs(BackupRepository& repository) : repository_(repository) {}

  // The objects in question. The methods take out the needed ones.
  std::set<std::string> unneeded;
  // If set, receives every needed object. A sublist that is gone then only sets `skipped`.
  CopyableFunction<void(const schema::ObjectName&)> on_needed;
  bool skipped = false;

  Result<void> keep(const schema::GroupBackup& group) {
    keep(group.state());
    keep(group.list());
    if (!group.has_list() || (unneeded.empty() && !on_needed)) return {};
    if (lists_read_.contains(group.list().sha256())) return {};
    TRY_ASSIGN(list, repository_.list(group));
    TRY(keep(list));
    lists_read_.insert(group.list().sha256());
    return {};
  }

  Result<void> retain_for_open_backups(WallTime now) {
    TRY_ASSIGN(files, repository_.objects(Part::kOpen));
    for (const auto& [name, object] : files) {
      if (!is_recent(object, now)) continue;
      const auto open = repository_.open_backup(name);
      if (!open && !is_corruption(open.error())) return std::unexpected(open.error());
      if (!open) continue;
      TRY(keep_readable(open->lists()));
      TRY(keep_readable(open->base()));
    }
    return {};
  }

  Result<void> retain_for_backups(const std::string& newest) {
    TRY_ASSIGN(names, repository_.backups());
    // The store may not list it yet.
    names.insert(names.begin(), newest);
    for (const std::string& name : names) {
      const auto backup = repository_.backup(name);
      // Another process has deleted it concurrently.
      if (!backup && backup.error().code() == Errc::kNotFound && name != newest) continue;
      TRY(backup);
      for (const schema::GroupBackup& group : backup->groups()) TRY(keep(group));
    }
    return {};
  }

  // A hold must be read after the backups were removed: inherit_tier() looks for its backup after
  // it has written the hold.
  Result<void> retain_for_heirs() {
    TRY_ASSIGN(holds, repository_.objects(Part::kHolds));
    for (const auto& [heir, object] : holds) {
      TRY_ASSIGN(hold, repository_.file(Part::kHolds, heir));
      schema::BackupRecord backup;
      if (hold && !parse_proto(backup, *hold))
        return fail(Errc::kCorrupt, "the hold of cluster " + heir + " is corrupt");
      for (const schema::GroupBackup& group : backup.groups()) TRY(keep(group));
    }
    return {};
  }

 private:
  void keep(const schema::ObjectName& object) {
    unneeded.erase(BackupRepository::name_of(object));
    if (on_needed && object.bytes() > 0) on_needed(object);
  }

  void keep(const schema::BundleRecord& record) {
    for (const schema::ObjectName& object : objects_of(record)) keep(object);
  }

  Result<void> keep(const schema::BundleList& list) {
    for (const schema::BundleRecord& record : list.bundles()) {
      keep(record);
      if (!is_sublist(record) || lists_read_.contains(record.object().sha256())) continue;
      const auto bundles = repository_.bundles_of(GroupId(list.group()), record);
      if (!bundles && on_needed && bundles.error().code() == Errc::kNotFound) {
        skipped = true;
        continue;
      }
      TRY(bundles);
      for (const schema::BundleRecord& bundle : *bundles) keep(bundle);
      lists_read_.insert(record.object().sha256());
    }
    return {};
  }

  // Corruption is ignored here, because a backup copies again whatever it cannot reuse.
  template <class Lists>
  Result<void> keep_readable(const Lists& lists) {
    for (const auto& list : lists) {
      if (auto kept = keep(list); !kept && !is_corruption(kept.error())) return kept;
    }
    return {};
  }

  BackupRepository& repository_;
  // The hashes of the lists and sublists whose objects are kept.
  std::set<std::string> lists_read_;
};

// Tells the operator how a hold ends.
std::string describe_hold(const BackupRepository& repository, const std::string& heir) {
  return fmt::format(
      "cluster {0} was restored from these backups, and holds them until it has copied their tier. "
      "If it is gone, run 'logctl backups rm' for it. Delete the file {1}/holds/{0} only if it "
      "has no backups left, or has logged 'the tier is copied'",
      heir, repository.cluster());
}

// Ends the dependency on the parent. If its location is read-only, a hold remains and is reported
// there.
Result<void> leave_parent(BackupRepository& repository) {
  const auto parent = repository.parent();
  if (parent && *parent) {
    const auto removed = (*parent)->remove(Part::kHolds, repository.cluster());
    if (!removed && removed.error().may_retry()) return removed;
  }
  return repository.remove(Part::kTier, kTierParentFile);
}

// Returns the longest recorded retention, if it is longer than `keep`.
Result<std::optional<RecordedRetention>> longer_retention(
    BackupRepository& repository, Duration keep, const CopyableFunction<bool(NodeId)>& is_ignored) {
  std::optional<RecordedRetention> longest;
  TRY_ASSIGN(files, repository.objects(Part::kRetention));
  for (const auto& [name, file] : files) {
    const NodeId node(parse_integer<std::uint32_t>(name).value_or(0));
    if (is_ignored && is_ignored(node)) continue;
    TRY_ASSIGN(text, repository.file(Part::kRetention, name));
    const auto micros = parse_integer<std::int64_t>(text.value_or("0"));
    if (!micros) {
      return fail(Errc::kCorrupt,
                  fmt::format("{}/retention/{} does not hold a number; delete that file",
                              repository.cluster(), name));
    }
    if (Duration(*micros) > (longest ? longest->keep : keep))
      longest = RecordedRetention{.node = node, .keep = Duration(*micros)};
  }
  return longest;
}

class Expiry {
 public:
  Expiry(BackupRepository& repository, std::string newest, const schema::BackupRecord& backup)
      : repository_(repository),
        newest_(std::move(newest)),
        now_(backup_start_time(backup)),
        is_published_(backup.published()) {}

  // Only objects in `data` are deleted.
  Result<Expired> run(Duration keep, const storage::StoredObjects& data) {
    TRY_ASSIGN(open, repository_.objects(Part::kOpen));
    TRY(repository_.check_open_versions(open));
    TRY(remove_backups_before(now_ - keep));
    for (const auto& [name, object] : data) {
      if (!is_recent(object, now_)) needs_.unneeded.insert(name);
    }
    // The order matters: a finishing backup writes its own file before it removes those in open/.
    TRY(needs_.retain_for_open_backups(now_));
    auto known = needs_.retain_for_backups(newest_);
    const std::size_t unneeded = needs_.unneeded.size();
    if (known) known = needs_.retain_for_heirs();
    if (!known || needs_.unneeded.size() < unneeded) {
      TRY_ASSIGN(holds, repository_.objects(Part::kHolds));
      if (!holds.empty()) expired_.held = describe_hold(repository_, holds.begin()->first);
    }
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
  // Interprets the result of a deletion. False if the store refuses, as Object Lock does.
  Result<bool> is_removed(const Result<void>& removed) {
    if (removed) return true;
    if (removed.error().code() != Errc::kPermissionDenied) return std::unexpected(removed.error());
    expired_.error = removed.error().message();
    return false;
  }

  Result<void> remove_backups_before(WallTime limit) {
    // This follows the listing of data/, so without a marker that has no object of a tier.
    TRY_ASSIGN(has_tier, repository_.has_tier_marker());
    TRY_ASSIGN(backups, repository_.objects(Part::kBackups));
    // Nothing is deleted until it is known that no backup is from a newer version.
    std::vector<std::string> old;
    for (const auto& [name, object] : backups) {
      if (name == newest_) continue;
      const auto backup = repository_.backup(name);
      if (!backup && !is_corruption(backup.error())) return std::unexpected(backup.error());
      if ((backup ? backup_start_time(*backup) : object.written) < limit) old.push_back(name);
      // The marker may have been lost.
      if (backup && backup->published()) has_tier = true;
    }
    if (has_tier && !is_published_) {
      return fail(Errc::kUnavailable,
                  "the location holds offloaded records, and this backup does not list them; the "
                  "next scheduled backup deletes the old ones");
    }
    for (const std::string& name : old) {
      TRY_ASSIGN(removed, is_removed(repository_.remove(Part::kBackups, name)));
      if (removed) ++expired_.backups;
    }
    return {};
  }

  Result<void> remove_objects() {
    struct Removal {
      std::string name;
      std::uint64_t bytes = 0;
      // Empty if the object is spared, or already gone.
      std::optional<Result<void>> result{};
    };
    std::vector<Removal> removals;
    removals.reserve(needs_.unneeded.size());
    for (const std::string& name : needs_.unneeded) removals.push_back({.name = name});
    const auto remove = [&](BackupRepository& repository, std::size_t i) -> Result<void> {
      Removal& removal = removals[i];
      // This process may have been paused, and a backup may have written the object again.
      const auto object = repository.find(Part::kData, removal.name);
      if (!object && !is_corruption(object.error())) return std::unexpected(object.error());
      if (!object || is_recent(*object, now_)) return {};
      removal.bytes = object->bytes;
      const auto& result = removal.result.emplace(repository.remove(Part::kData, removal.name));
      return result || result.error().code() == Errc::kPermissionDenied ? Result<void>() : result;
    };
    TRY(repository_.for_each(removals.size(), remove));
    for (const Removal& removal : removals) {
      if (!removal.result || !is_removed(*removal.result).value_or(false)) continue;
      ++expired_.objects;
      expired_.bytes += removal.bytes;
    }
    return {};
  }

  BackupRepository& repository_;
  const std::string newest_;
  const WallTime now_;
  const bool is_published_;
  Needs needs_{repository_};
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

std::string RecordedRetention::text() const {
  return fmt::format("backup.retention was last set to {} on node {}",
                     keep == kKeepForever ? "forever"
                                          : exact_retention_period(
                                                std::chrono::ceil<std::chrono::milliseconds>(keep)),
                     node.value());
}

Result<void> record_retention(BackupRepository& repository, const RecordedRetention& retention,
                              bool is_default) {
  // The file needs no seal, because it only prevents deletions.
  const std::string name = std::to_string(retention.node.value());
  const std::string text = std::to_string(retention.keep.count());
  const auto recorded = repository.file(Part::kRetention, name);
  if (recorded == text) return {};
  if (is_default && !recorded) return std::unexpected(recorded.error());
  if (is_default && parse_integer<std::int64_t>(recorded->value_or("")) > retention.keep.count())
    return {};
  return repository.put_file(Part::kRetention, name, text);
}

Result<Expired> expire_backups(BackupRepository& repository, const std::string& newest,
                               Duration keep, const storage::StoredObjects& listed_before,
                               const CopyableFunction<bool(NodeId)>& is_ignored) {
  TRY_ASSIGN(backup, repository.backup(newest));
  if (!is_complete(backup)) return Expired();
  TRY_ASSIGN(longer, longer_retention(repository, keep, is_ignored));
  storage::StoredObjects listed;
  if (!backup.published()) {
    TRY_ASSIGN(data, repository.objects(Part::kData));
    listed = std::move(data);
  }
  TRY_ASSIGN(expired,
             Expiry(repository, newest, backup)
                 .run(longer ? longer->keep : keep, backup.published() ? listed_before : listed));
  expired.longer = longer;
  return expired;
}

Result<void> check_removable(BackupRepository& repository, bool including_tier) {
  TRY_ASSIGN(has_tier, repository.has_tier_marker());
  TRY_ASSIGN(names, repository.backups());
  for (const std::string& name : names) {
    const auto backup = repository.backup(name);
    if (!backup && !is_corruption(backup.error())) return std::unexpected(backup.error());
    if (backup && backup->published()) has_tier = true;
  }
  TRY_ASSIGN(open, repository.objects(Part::kOpen));
  TRY(repository.check_open_versions(open));
  TRY_ASSIGN(holds, repository.objects(Part::kHolds));
  if (!holds.empty())
    return fail(Errc::kInvalidArgument, describe_hold(repository, holds.begin()->first));
  if (!has_tier || including_tier) return {};
  return fail(Errc::kInvalidArgument, "the backups of cluster " + repository.cluster() +
                                          " hold the only copy of its offloaded records; if that "
                                          "cluster is no longer in use, add --including-tier");
}

Result<void> check_tier_unused(BackupRepository& repository, WallTime now) {
  // The marker is written by each attempt to publish, by a restore, and hourly by the schedule.
  TRY_ASSIGN(used, repository.tier_marker_time());
  TRY_ASSIGN(files, repository.objects(Part::kBackups));
  // The marker may have been lost.
  for (const auto& [name, file] : files | std::views::reverse) {
    if (file.written <= used) continue;
    const auto backup = repository.backup(name);
    if (!backup && !is_corruption(backup.error())) return std::unexpected(backup.error());
    if (backup && backup->published()) used = file.written;
  }
  if (!used || *used + kTierInUseFor <= now) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("cluster {} last wrote to its tier at {}, so it may still be running and "
                          "need these records; repeat this after {} without a write, or add --now "
                          "if you have checked that the cluster is gone for good",
                          repository.cluster(), rfc3339(*used, Zone::kUtc),
                          human_duration(std::chrono::ceil<std::chrono::seconds>(kTierInUseFor))));
}

Result<Expired> remove_backups(
    BackupRepository& repository,
    const CopyableFunction<Result<void>(const Expired&, double)>& progress, bool including_tier) {
  constexpr std::size_t kObjectsPerStep = 256;
  TRY(check_removable(repository, including_tier));
  Expired removed;
  for (const Part part : {Part::kBackups, Part::kOpen, Part::kData, Part::kRetention}) {
    TRY_ASSIGN(listed, repository.objects(part));
    const std::vector objects(listed.begin(), listed.end());
    for (std::size_t first = 0; first < objects.size(); first += kObjectsPerStep) {
      const std::size_t count = std::min(kObjectsPerStep, objects.size() - first);
      TRY(repository.for_each(count, [&](BackupRepository& each, std::size_t i) {
        return each.remove(part, objects[first + i].first);
      }));
      if (part == Part::kBackups) removed.backups += count;
      if (part != Part::kData) continue;
      removed.objects += count;
      for (std::size_t i = 0; i < count; ++i) removed.bytes += objects[first + i].second.bytes;
      TRY(progress(removed,
                   static_cast<double>(removed.objects) / static_cast<double>(objects.size())));
    }
  }
  if (including_tier) TRY(leave_parent(repository));
  // The tier marker goes last, so that `logctl backups ls` shows what an interruption has left.
  if (including_tier) TRY(repository.remove_tier_marker());
  return removed;
}

Result<bool> inherit_tier(BackupRepository& heir, BackupRepository& parent, const std::string& url,
                          const schema::BackupRecord& backup) {
  TRY(heir.put_tier_marker());
  TRY(heir.put_file(Part::kTier, kTierParentFile, parent.cluster() + " " + url));
  const auto held = parent.put_file(Part::kHolds, heir.cluster(), backup.SerializeAsString());
  if (!held && held.error().may_retry()) return std::unexpected(held.error());
  TRY_ASSIGN(names, parent.backups());
  const std::string time = backup_time(backup_name_time(backup));
  if (std::ranges::any_of(names, [&](const std::string& name) { return name.starts_with(time); }))
    return held.has_value();
  TRY(leave_parent(heir));
  return fail(Errc::kUnavailable, "the backup has expired during the restore; choose a later one");
}

Result<bool> copy_inherited(BackupRepository& repository,
                            const CopyableFunction<bool()>& must_pause) {
  TRY_ASSIGN(names, repository.backups());
  if (names.empty()) return false;
  TRY_ASSIGN(newest, repository.backup(names.front()));
  TRY_ASSIGN(seen, repository.objects(Part::kData));
  std::vector<schema::ObjectName> missing;
  Needs needs(repository);
  needs.on_needed = [&](const schema::ObjectName& object) {
    // Without the ID of its key, an object is read as it is stored.
    if (seen.try_emplace(BackupRepository::name_of(object)).second)
      missing.emplace_back(object).clear_key_id();
  };
  for (const schema::GroupBackup& group : newest.groups()) TRY(needs.keep(group));
  // The other backups may name objects that have since been replaced or given up.
  const std::size_t required = missing.size();
  // Only such a backup names all objects of the groups' tiers.
  const bool has_all = newest.published() && is_complete(newest) && !needs.skipped;
  auto others = needs.retain_for_heirs();
  if (others) others = needs.retain_for_backups(names.front());
  // One damaged object must not hold up the others.
  std::atomic<std::size_t> damaged = missing.size();
  const auto copied = repository.for_each(
      missing.size(), [&](BackupRepository& each, std::size_t i) -> Result<void> {
        if (must_pause()) return fail(Errc::kCancelled, "paused");
        const auto bytes = each.get_data(missing[i]);
        if (bytes) {
          return each.put_file(Part::kData, BackupRepository::name_of(missing[i]),
                               {reinterpret_cast<const char*>(bytes->data()), bytes->size()});
        }
        if (!is_corruption(bytes.error())) return std::unexpected(bytes.error());
        if (i < required || bytes.error().code() != Errc::kNotFound) damaged = i;
        return {};
      });
  if (!copied && copied.error().code() == Errc::kCancelled) return false;
  TRY(copied);
  // This fails if the parent is an empty mount point, whose objects must not pass for lost ones.
  TRY(repository.scan_all_data([](const std::string&, const storage::StoredObject&) {}));
  if (damaged < missing.size()) TRY(repository.get_data(missing[damaged]));
  TRY(others);
  if (damaged < missing.size() || !has_all) return false;
  TRY(leave_parent(repository));
  return true;
}

}  // namespace lignum::net
