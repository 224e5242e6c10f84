#include "net/backup/tier_publisher.h"

#include <algorithm>
#include <cstdint>
#include <expected>
#include <iterator>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/backup/backup_step.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "net/proto/parse_proto.h"
#include "net/proto/tier_head.pb.h"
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

std::unexpected<Error> not_the_owner(std::string_view why) {
  return fail(
      Errc::kOtherHistory,
      fmt::format("the tier belongs to another copy of this cluster, or to its state before "
                  "a rollback ({}), so nothing is backed up or offloaded. If this is a "
                  "clone, remove its backup.url. If it is the copy to keep, stop the others "
                  "and run 'logctl backups add URL --claim'",
                  why));
}

}  // namespace

Result<void> TierPublisher::locate(const ClusterReader::Cluster& info) {
  deps_.outcome.backup.set_format(kFirstBackupFormat);
  if (info.feature_level < kTieringLevel) return {};
  TRY_ASSIGN(marked, deps_.repository.has_tier_marker());
  if (!marked && !info.has_tiered_streams) return {};
  deps_.outcome.backup.set_format(kBackupFormat);
  // The listing must precede the reading of the tier versions. An object in it that this backup
  // does not publish was then written under a version that is obsolete afterward.
  TRY(deps_.objects.list());
  // The head precedes them too, or a concurrent backup of this cluster would look like a clone's.
  TRY_ASSIGN(head, deps_.repository.file(BackupRepository::Part::kTier, kTierHeadFile));
  stored_head_ = std::move(head);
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
  return marked || deps_.options.scheduled || deps_.options.claims ? probed_ : Result<void>();
}

std::int64_t TierPublisher::version_of(const schema::BundleList& tier) const {
  return publishes() ? tier.tier_version_us() : kIndependentVersion;
}

Result<void> TierPublisher::claim(const Groups& groups, const ClusterReader::Cluster& info,
                                  bool is_independent) {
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
  // A group that cannot be read keeps its version in the head.
  if (stored_head_ && !deps_.options.claims) {
    if (!parse_proto(head_, *stored_head_)) return not_the_owner("the file tier/head is corrupt");
    TRY(check_owner(groups, info.head));
  }
  *head_.mutable_hosts() = info.head.hosts();
  head_.set_recovery(info.head.recovery());
  for (const auto& [id, group] : groups)
    (*head_.mutable_versions_us())[id.value()] = group.tier.tier_version_us();
  // A restored cluster has a tier before it has a backup, so the last backup cannot show this.
  if (deps_.options.keys.empty() && !sublists.empty() && !sublists.back().key_id().empty()) {
    return fail(Errc::kInvalidArgument,
                "the offloaded records are encrypted: specify the key file (backup.key_file, or "
                "--key-file)");
  }
  if (has_offloaded && !is_listed && !sublists.empty())
    TRY(check_not_elsewhere(sublists.back(), is_independent));
  TRY(deps_.repository.put_tier_marker());
  return put_head();
}

Result<void> TierPublisher::put_head() {
  return publishes() ? deps_.repository.put_file(BackupRepository::Part::kTier, kTierHeadFile,
                                                 head_.SerializeAsString())
                     : Result<void>();
}

Result<void> TierPublisher::check_not_elsewhere(const schema::ObjectName& sublist,
                                                bool is_independent) {
  const auto found = deps_.objects.confirm(sublist);
  if (found) return {};
  if (found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
  // Once a loss is accepted, expiry would delete what may be the last copy of those records.
  if (is_independent) {
    return fail(Errc::kUnavailable,
                "this location holds an independent backup, from which the nodes cannot read "
                "offloaded records; copy the files from the previous backup.url. If they are lost, "
                "run 'logd restore' from this location, or set backup.url to an empty one");
  }
  if (!deps_.options.accepted_losses) {
    return fail(
        Errc::kUnavailable,
        fmt::format("{}; copy the files from the previous backup.url, or restore their deleted "
                    "versions. If they are lost, run 'logctl backups add --accept-loss'",
                    kTierIsElsewhere));
  }
  if (!deps_.options.accepted_losses->contains(kWholeTier))
    deps_.outcome.losses.emplace(kWholeTier, kTierIsElsewhere);
  return {};
}

Result<void> TierPublisher::check_owner(const Groups& groups, const schema::TierHead& own) const {
  // The metadata may have forgotten a stream or a longer retention. The groups then delete
  // offloaded records like any others, so their versions show nothing.
  if (head_.recovery() != own.recovery())
    return not_the_owner("the cluster metadata was recovered from a lost quorum since then");
  // A copy of the disks has the same versions until one of the two publishes, but it must not win
  // that race. It can run as soon as a majority has started, and only those have new addresses.
  int moved = 0;
  for (const auto& [node, host] : head_.hosts()) {
    if (own.hosts().contains(node)) moved += own.hosts().at(node) == host ? -1 : 1;
  }
  if (moved > 0) return not_the_owner("most of its nodes ran on other hosts");
  for (const auto& [id, group] : groups) {
    const auto reached = head_.versions_us().find(id.value());
    if (reached != head_.versions_us().end() && group.tier.tier_version_us() < reached->second)
      return not_the_owner(fmt::format("group {} lacks its last backup", id.value()));
  }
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
                               "backups add --accept-loss'",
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
  if (published) {
    (*head_.mutable_versions_us())[copied.list.group()] = to_micros(*published);
    return {};
  }
  if (published.error().code() == Errc::kCancelled) return std::unexpected(published.error());
  copied.missing = fmt::format("cannot publish to group {}: {}", copied.list.group(),
                               published.error().message());
  if (published.error().code() != Errc::kOtherHistory || !may_restart) return {};
  return restart_backup(Error(Errc::kOtherHistory, copied.missing));
}

}  // namespace lignum::net
