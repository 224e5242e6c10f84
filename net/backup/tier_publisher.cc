#include "net/backup/tier_publisher.h"

#include <algorithm>
#include <cstdint>
#include <expected>
#include <iterator>
#include <set>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/backup/backup_step.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/text/units.h"

namespace lignum::net {

namespace {

// The tier version in the objects of an independent copy. No group ever has it, so the expiry of
// such a copy cannot delete an object of a tier that is later begun in the same directory.
constexpr std::int64_t kIndependentVersion = -1;
// The loss that must be accepted before a tier continues in a location that has nothing of it.
constexpr const char* kWholeTier = "the whole tier";
constexpr const char* kTierIsElsewhere =
    "this location has none of the cluster's offloaded records";

bool has_offloaded_part(const schema::ShardEnd& shard) {
  return shard.local_start() > shard.start();
}

}  // namespace

Result<void> TierPublisher::locate(const ClusterReader::Cluster& info) {
  deps_.outcome.backup.set_format(kFirstBackupFormat);
  if (info.feature_level < kTieringLevel) return {};
  TRY_ASSIGN(marked, deps_.repository.has_tier_marker());
  had_marker_ = marked;
  if (!marked && !info.has_tiered_streams) return {};
  deps_.outcome.backup.set_format(kBackupFormat);
  // The listing must precede the reading of the tier versions. An object in it that this backup
  // does not publish was then written under a version that is obsolete afterward.
  TRY(deps_.objects.list());
  // The object is new, so a copy of the bucket lacks it. It is encrypted like the bundles, so the
  // nodes also prove that they have the key.
  TRY_ASSIGN(times, deps_.cluster.times(kMetaGroup));
  schema::BundleList probe;
  probe.set_tier_version_us(to_micros(times.now));
  schema::BundleRecord& sublist = *probe.add_bundles();
  sublist.set_until_us(1);
  TRY_ASSIGN(object, deps_.repository.put_list(probe));
  *sublist.mutable_object() = object;
  *sublist.mutable_copy() = object;
  probed_ = deps_.cluster.probe(sublist);
  // If this fails, expiry deletes it.
  (void)deps_.repository.remove(BackupRepository::Part::kData, BackupRepository::name_of(object));
  if (probed_) {
    deps_.outcome.backup.set_published(true);
    return {};
  }
  if (probed_.error().code() == Errc::kCancelled) return probed_;
  probed_ = fail(
      Errc::kUnavailable,
      fmt::format("this location is for offloaded records, but no majority of the nodes can read "
                  "it ({}); all nodes need it as their backup.url, with the same backup keys",
                  probed_.error().message()));
  return marked || deps_.options.scheduled ? probed_ : Result<void>();
}

std::int64_t TierPublisher::version_of(const schema::BundleList& tier) const {
  return publishes() ? tier.tier_version_us() : kIndependentVersion;
}

Result<void> TierPublisher::claim(const Groups& groups, const Newest& newest, WallTime name_time) {
  if (!is_tiered()) return {};
  bool has_offloaded = false;
  std::vector<schema::ObjectName> sublists;
  for (const auto& [id, group] : groups) {
    has_offloaded = has_offloaded || std::ranges::any_of(group.state.shards(), has_offloaded_part);
    for (const schema::BundleRecord& sublist : group.tier.bundles())
      std::ranges::move(objects_of(sublist), std::back_inserter(sublists));
  }
  const bool is_listed = std::ranges::any_of(sublists, [this](const schema::ObjectName& object) {
    return deps_.objects.is_listed(object);
  });
  // If the marker was deleted, the expiry of an independent copy would delete the tier.
  if (!publishes()) return is_listed ? probed_ : Result<void>();
  TRY(detect_fork(groups, newest, name_time));
  if (sublists.empty()) return deps_.repository.put_tier_marker();
  // A restored cluster has a tier before it has a backup, so the last backup cannot show this.
  if (deps_.options.keys.empty() && !sublists.back().key_id().empty()) {
    return fail(Errc::kInvalidArgument,
                "the offloaded records are encrypted: specify the key file (backup.key_file, or "
                "--key-file)");
  }
  if (has_offloaded && !is_listed) TRY(check_not_elsewhere(sublists.back(), newest));
  return deps_.repository.put_tier_marker();
}

Result<void> TierPublisher::check_not_elsewhere(const schema::ObjectName& sublist,
                                                const Newest& newest) {
  const auto found = deps_.objects.confirm(sublist);
  if (found) return {};
  if (found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
  // Once a loss is accepted, expiry would delete what may be the last copy of those records.
  if (!newest.name.empty() && !newest.backup.published()) {
    return fail(Errc::kUnavailable,
                "this location holds an independent backup, from which the nodes cannot read "
                "offloaded records; copy the files from the previous backup.url. If they are lost, "
                "run 'logd restore' from this location, or set backup.url to an empty one");
  }
  if (!deps_.options.accepted_losses) {
    return fail(
        Errc::kUnavailable,
        fmt::format("{}; copy the files from the previous backup.url, or restore their deleted "
                    "versions. If they are lost, run 'logctl backups create --accept-loss'",
                    kTierIsElsewhere));
  }
  if (!deps_.options.accepted_losses->contains(kWholeTier))
    deps_.outcome.losses.emplace(kWholeTier, kTierIsElsewhere);
  return {};
}

Result<bool> TierPublisher::has_missed(const Groups& groups, const schema::BackupRecord& backup) {
  if (!backup.published()) return false;
  for (const schema::GroupBackup& group : backup.groups()) {
    const auto now = groups.find(GroupId(group.group()));
    if (!group.has_list() || now == groups.end()) continue;
    // A publication sets a version that is later than its cutoff. If it may have failed, the group
    // had at least the version that the backup has read.
    std::int64_t reached = backup.cutoff_us();
    if (!group.missing().empty()) {
      const auto list = deps_.repository.list(group);
      if (!list && !is_corruption(list.error())) return std::unexpected(list.error());
      reached = list ? list->tier_version_us() : 0;
    }
    if (version_of(now->second.tier) < reached) return true;
  }
  return false;
}

Result<void> TierPublisher::detect_fork(const Groups& groups, const Newest& newest,
                                        WallTime name_time) {
  TRY_ASSIGN(forked, deps_.repository.is_forked());
  if (!forked) {
    // That backup was read before the versions, so it cannot be a concurrent one of this cluster.
    TRY_ASSIGN(missed, has_missed(groups, newest.backup));
    if (!missed) return {};
    TRY_ASSIGN(resolved, deps_.repository.resolved_backups());
    // The operator has chosen the history of the newest backup, so it still counts. But one with
    // another signer and a time in the future stays the newest, and would stop expiry for good.
    const bool stays_newest = backup_name_time(newest.backup) > name_time;
    if (stays_newest && resolved.contains(newest.name)) return {};
    TRY(deps_.repository.mark_forked());
  }
  deps_.outcome.warnings.push_back(deps_.repository.fork_warning());
  return {};
}

bool TierPublisher::on_loss(GroupId group, const schema::BundleRecord& lost, const Error& cause,
                            Damage& damage) {
  std::set<std::string> streams;
  for (const schema::BundleShard& shard : lost.shards())
    streams.insert(stream_names_.try_emplace(shard.stream(), "a deleted stream").first->second);
  const std::string period = fmt::format(
      "from {} to {} in group {}",
      lost.after_us() == 0 ? "the beginning" : rfc3339(wall_time(lost.after_us()), Zone::kUtc),
      rfc3339(wall_time(lost.until_us()), Zone::kUtc), group.value());
  const std::string loss = fmt::format("records of {} {}", fmt::join(streams, ", "), period);
  // Records that are archived, or need another key, can still be recovered.
  const bool is_lost = cause.code() != Errc::kUnsupported;
  if (is_lost && deps_.options.accepted_losses && deps_.options.accepted_losses->contains(loss)) {
    deps_.outcome.warnings.push_back("accepted the loss of " + loss);
    return true;
  }
  if (is_lost) damage.losses.emplace(loss, cause.message());
  if (damage.summary.empty()) {
    damage.summary = is_lost
                         ? fmt::format(
                               "records {} are lost ({}); if they cannot be recovered, run 'logctl "
                               "backups create --accept-loss'",
                               period, cause.message())
                         : fmt::format("records {} cannot be read: {}", period, cause.message());
  }
  return false;
}

BackupStep<void> TierPublisher::publish(const schema::BundleList& old,
                                        RaftGroupBackup::Copied& copied, bool may_restart) {
  if (!publishes()) return {};
  // This backup only lists the losses. A publication would bind the tier to this location, although
  // the operator may then decline, and correct backup.url instead.
  if (deps_.outcome.losses.contains(kWholeTier)) {
    copied.missing = kTierIsElsewhere;
    return {};
  }
  const auto published = deps_.cluster.publish(old, copied.list);
  if (published) return {};
  if (published.error().code() == Errc::kCancelled) return std::unexpected(published.error());
  copied.missing = fmt::format("cannot publish to group {}: {}", copied.list.group(),
                               published.error().message());
  if (published.error().code() != Errc::kOtherHistory || !may_restart) return {};
  return restart_backup(Error(Errc::kOtherHistory, copied.missing));
}

}  // namespace lignum::net
