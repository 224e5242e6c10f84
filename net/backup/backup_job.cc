#include "net/backup/backup_job.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/backup/backup_step.h"
#include "net/backup/bundle.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/compaction_pauses.h"
#include "net/backup/object_inventory.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/backup/tier_publisher.h"
#include "net/backup/tiered_group_backup.h"
#include "net/proto/backup.pb.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/object/object_store.h"

namespace lignum::net {

namespace {

using Part = BackupRepository::Part;
using Effect = StepFailure::Effect;

// Maximum attempts when groups are added, streams are deleted or compacted, or objects disappear
// during the backup. Each attempt resumes the previous one, so they get shorter.
constexpr int kAttempts = 8;

// One attempt of a backup.
class BackupJob {
 public:
  BackupJob(ClusterReader& cluster, storage::ObjectStore& store, const BackupOptions& options,
            ClusterReader::Cluster info)
      : cluster_(cluster),
        store_(store),
        options_(options),
        info_(std::move(info)),
        repository_(store, cluster_name(info_.id),
                    {.clusters = {info_.key}, .encryption = options.keys}) {}

  // On the last attempt, a stream that is deleted meanwhile is left out, and causes no restart.
  BackupStep<BackupResult> run(int attempt);

 private:
  using Damage = TierPublisher::Damage;
  // What is known of a group before it is copied.
  struct Source {
    // The group's entry in the last backup. Its bundle list is read only when the group is copied,
    // to limit memory.
    std::optional<schema::GroupBackup> last;
    schema::GroupState last_state;
    // Files of unfinished backups with a list of this group.
    std::vector<std::string> open;
    // The group's current state, or why it cannot be read.
    Result<schema::GroupState> now = schema::GroupState();
    bool has_compacted_shards = false;
    // The published sublists and the tier version, if this backup publishes.
    schema::BundleList tier;
  };
  struct GroupCopy {
    RaftGroupBackup::Copied records;
    Damage damage;
  };

  [[nodiscard]] Result<void> find_last();
  // Makes `last` the backup whose objects are reused.
  [[nodiscard]] Result<void> adopt(const std::string& name, const schema::BackupRecord& last);
  [[nodiscard]] Result<void> put_open(const std::string& name, schema::OpenBackup open);
  [[nodiscard]] Result<void> find_unfinished();
  void read_states();
  // Fails only if no group can be read.
  [[nodiscard]] Result<void> read_moment();
  // Reads the group states, then chooses the cutoff time up to which records are copied.
  [[nodiscard]] Result<void> choose_moment();
  [[nodiscard]] TierPublisher::Groups readable_groups() const;
  // Protects the bundles that this backup reuses from concurrent expiry.
  [[nodiscard]] BackupStep<void> hold_last();
  void count_records();
  // Warns that the last backup is of no use for the group. Fails if `why` is a store failure.
  [[nodiscard]] Result<void> copy_in_full(GroupId group, const Error& why);
  // Returns the group's data from the last backup and from unfinished backups since then.
  [[nodiscard]] Result<RaftGroupBackup::Last> known_of(GroupId group, const Source& source);
  void resume(const Source& source, RaftGroupBackup::Last& known);
  // Copies and publishes all groups, possibly on several threads.
  [[nodiscard]] BackupStep<void> copy_groups();
  // `own` is the calling thread's connection.
  [[nodiscard]] BackupStep<schema::GroupBackup> copy(BackupRepository& own, GroupId group,
                                                     const Source& source) REQUIRES(mutex_);
  [[nodiscard]] TieredGroupBackup::TierDeps tier_deps(GroupId group, const Source& source,
                                                      Damage& damage);
  [[nodiscard]] BackupStep<GroupCopy> copy_records(BackupRepository& own, GroupId group,
                                                   const Source& source,
                                                   const RaftGroupBackup::Last& known,
                                                   bool checkpoints = true) REQUIRES(mutex_);
  // Calls copy_records(), and again if the earlier backups do not match the group.
  [[nodiscard]] BackupStep<GroupCopy> copy_matching(BackupRepository& own, GroupId group,
                                                    const Source& source) REQUIRES(mutex_);
  // The fallback for an unreadable group: returns its part of the last backup.
  [[nodiscard]] Result<schema::GroupBackup> last_of(GroupId group, const Source& source,
                                                    const Error& why);
  // Returns the sublists and bundles that `list` stands for. Fails with an error that
  // is_corruption() if the store has lost one.
  [[nodiscard]] Result<BackupRepository::Bundles> confirm_all(GroupId group,
                                                              const schema::BundleList& list);
  void add_totals(const schema::BundleList& list, const schema::GroupState& state);
  // Locks the objects that the backup needs for at least as long as its own file will be locked.
  [[nodiscard]] BackupStep<void> lock_objects(Duration period);
  // Advances the closed time of all groups to the cutoff, then copies the cluster metadata.
  [[nodiscard]] Result<void> copy_metadata();
  // Removes deleted streams from that copy, so that a restore does not return a part of them.
  [[nodiscard]] Result<void> omit_streams(const std::set<StreamId>& deleted);
  // Records the other keys that the needed objects use, and warns about them.
  void note_other_keys();
  // Warns if the memory that grows with the store exceeds BackupOptions::memory_warning_bytes.
  void check_memory();
  // Writes the backup's own file.
  [[nodiscard]] BackupStep<void> finish();

  // Returns a callback that runs `function` under the mutex.
  auto locked(auto function) {
    return [this, function](auto&&... arguments) {
      const MutexLock lock(mutex_);
      return function(arguments...);
    };
  }

  // Guards all members during copy_groups(). A thread releases it only for RaftGroupBackup::copy(),
  // which reads, converts and uploads the records.
  Mutex mutex_;
  ClusterReader& cluster_;
  storage::ObjectStore& store_;
  const BackupOptions& options_;
  ClusterReader::Cluster info_;
  BackupRepository repository_;
  BackupResult outcome_;
  ObjectInventory objects_{repository_};
  TierPublisher tier_{{.cluster = cluster_,
                       .repository = repository_,
                       .objects = objects_,
                       .options = options_,
                       .outcome = outcome_}};
  CompactionPauses pauses_{cluster_, options_.pause_holder};
  const BackupSigner sign_ = [this](const std::string& digest) { return cluster_.sign(digest); };
  std::map<GroupId, Source> sources_;
  std::string last_name_;
  WallTime last_order_;
  // Whether the newest readable backup, under any signature, was published.
  std::optional<bool> newest_is_published_;
  int attempt_ = 1;
  // The files in open/ that this backup makes obsolete.
  std::set<std::string> superseded_;
  WallTime moment_;
};

Result<void> BackupJob::find_last() {
  TRY_ASSIGN(names, repository_.backups());
  std::size_t foreign = 0;
  for (const std::string& name : names) {
    const auto backup = repository_.backup(name);
    if (!backup) {
      // A backup from a newer version must not be skipped: it may be encrypted.
      if (!is_corruption(backup.error())) return std::unexpected(backup.error());
      outcome_.warnings.push_back(backup.error().message());
      continue;
    }
    if (!newest_is_published_) newest_is_published_ = backup->published();
    // A forgotten setting must not publish all records.
    if (!backup->key_id().empty() && options_.keys.empty()) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("the last backup is encrypted with backup key {}: specify the key "
                              "file (backup.key_file, or --key-file), or choose another location "
                              "for unencrypted backups",
                              backup->key_id()));
    }
    // Reusing the objects of a forged backup would put a genuine signature on them.
    if (!repository_.keys().accepts_signer(*backup)) {
      ++foreign;
      continue;
    }
    last_order_ = backup_name_time(*backup);
    // After a rotation everything is copied again, so that the old key can be retired. A tier is
    // too large to do that at once.
    const bool has_key = tier_.publishes() || backup->key_id() == repository_.keys().writing_id();
    if (has_key && backup->format() == outcome_.backup.format()) TRY(adopt(name, *backup));
    break;
  }
  if (foreign > 0) {
    outcome_.warnings.push_back(
        fmt::format("ignored {} of the newest backups, which the cluster's current key did not "
                    "sign; unless the "
                    "token was rotated, they are forged",
                    foreign));
  }
  return {};
}

Result<void> BackupJob::adopt(const std::string& name, const schema::BackupRecord& last) {
  last_name_ = name;
  objects_.set_locked_until(wall_time(last.locked_until_us()));
  for (const schema::GroupBackup& group : last.groups()) {
    if (!group.has_list()) continue;
    auto state = repository_.state(group);
    if (state) {
      Source& source = sources_[GroupId(group.group())];
      source.last = group;
      source.last_state = *std::move(state);
    } else {
      TRY(copy_in_full(GroupId(group.group()), state.error()));
    }
  }
  return {};
}

Result<void> BackupJob::put_open(const std::string& name, schema::OpenBackup open) {
  open.set_format(outcome_.backup.format());
  open.set_cluster_key(info_.key);
  open.set_key_id(repository_.keys().writing_id());
  return repository_.put_open(name, open, sign_);
}

Result<void> BackupJob::find_unfinished() {
  TRY_ASSIGN(open, repository_.objects(Part::kOpen));
  // Only the newest file is checked. Every failed attempt leaves some, and each further read would
  // make the next attempt more likely to fail.
  if (!open.empty()) TRY(repository_.check_open_versions({*open.rbegin()}));
  for (const auto& [name, object] : open) {
    if (object.written + storage::kUnfinishedExpiry < wall_time(outcome_.backup.started_us()))
      superseded_.insert(name);
  }
  for (const GroupId group : info_.groups) {
    const std::string ending = fmt::format("-{}", group.value());
    for (const auto& [name, object] : open) {
      if (name.ends_with(ending)) sources_[group].open.push_back(name);
    }
  }
  return {};
}

Result<void> BackupJob::copy_in_full(GroupId group, const Error& why) {
  if (!is_corruption(why) && why.code() != Errc::kOtherHistory) return std::unexpected(why);
  outcome_.warnings.push_back(fmt::format(
      "group {} {}: {}", group.value(),
      tier_.publishes() ? "continues from its tier" : "is copied in full", why.message()));
  return {};
}

Result<RaftGroupBackup::Last> BackupJob::known_of(GroupId group, const Source& source) {
  RaftGroupBackup::Last known;
  if (source.last) {
    if (auto list = repository_.list(*source.last)) {
      known = {.list = *std::move(list), .state = source.last_state};
    } else {
      TRY(copy_in_full(group, list.error()));
    }
  }
  objects_.note_locked(known.list);
  if (tier_.publishes()) {
    // The last backup may name objects that are being deleted. Only its hash chains are of use.
    if (end_of(known.list) != end_of(source.tier)) known.state.Clear();
    known.list = source.tier;
    known.is_published = true;
  }
  // The leader may have refused what the first attempt has resumed.
  if (!tier_.publishes() || attempt_ == 1) resume(source, known);
  if (!tier_.is_tiered()) TRY(objects_.confirm(known.list));
  return known;
}

void BackupJob::resume(const Source& source, RaftGroupBackup::Last& known) {
  for (const std::string& name : source.open) {
    // The objects of an old checkpoint may have expired, unlike those that they have replaced.
    if (source.last && superseded_.contains(name)) continue;
    const auto open = repository_.open_backup(name);
    if (!open || open->lists_size() != 1) continue;
    if (open->cluster_key() != info_.key || open->key_id() != repository_.keys().writing_id())
      continue;
    if (tier_.is_tiered() != (open->format() > kFirstBackupFormat)) continue;
    // What was written under an earlier version may be deleted at any time.
    if (tier_.is_tiered() && open->lists(0).tier_version_us() != tier_.version_of(source.tier))
      continue;
    // A concurrent backup may have advanced beyond this one's cutoff time.
    const WallTime end = end_of(open->lists(0));
    if (end <= end_of(known.list) || end > moment_) continue;
    known.list = open->lists(0);
    known.is_published = false;
  }
}

void BackupJob::read_states() {
  for (const GroupId group : info_.groups) {
    // The tier is read first, so that the state knows all its shards and erasures.
    auto tier = tier_.is_tiered() ? cluster_.tier(group) : schema::BundleList();
    auto state = tier ? cluster_.state(group) : std::unexpected(tier.error());
    if (state && (state->has_compacted_shards || attempt_ == kAttempts)) {
      pauses_.pause(group);
      // A compaction may have ended just before the pause.
      state = cluster_.state(group);
    }
    if (state) {
      if (state->has_tier) info_.has_tiered_streams = true;
      sources_[group].tier = *std::move(tier);
      sources_[group].has_compacted_shards = state->has_compacted_shards;
      sources_[group].now = std::move(state->state);
    } else {
      sources_[group].now = std::unexpected(state.error());
    }
  }
}

Result<void> BackupJob::read_moment() {
  std::vector<WallTime> closed;
  GroupId latest;
  WallTime slowest_clock = WallTime::max();
  for (const GroupId group : info_.groups) {
    Source& source = sources_[group];
    if (!source.now) continue;
    const auto times = cluster_.times(group);
    if (times) {
      closed.push_back(times->closed);
      if (times->closed == std::ranges::max(closed)) latest = group;
      slowest_clock = std::min(slowest_clock, times->now);
    } else {
      source.now = std::unexpected(times.error());
    }
  }
  if (closed.empty()) return std::unexpected(sources_[info_.groups.front()].now.error());
  moment_ = std::ranges::max(closed);
  // The backups of an idle cluster should not all have the same cutoff time. But one follower may
  // have given all the clock readings, and a leader refuses a time that is ahead of both its clock
  // and all append times. So a leader first commits an entry. If it cannot, the cutoff is still
  // valid.
  if (slowest_clock > moment_ && cluster_.batches(latest, moment_, moment_ + Duration(1))) {
    if (const auto times = cluster_.times(latest))
      moment_ = std::clamp(times->closed, moment_, slowest_clock);
  }
  return {};
}

Result<void> BackupJob::choose_moment() {
  for (int i = 0; i < kAttempts; ++i) {
    // Read the states before choosing the cutoff, so that committed consumer offsets are not ahead
    // of the records.
    read_states();
    TRY(read_moment());
    TRY_ASSIGN(info, cluster_.cluster());
    info_.head = std::move(info.head);
    if (info.groups == info_.groups) return {};
    info_.groups = std::move(info.groups);
  }
  return fail(Errc::kUnavailable, "groups are being added to the cluster; try again");
}

TierPublisher::Groups BackupJob::readable_groups() const {
  TierPublisher::Groups groups;
  for (const GroupId group : info_.groups) {
    const Source& source = sources_.at(group);
    if (source.now)
      groups.emplace(group, TierPublisher::Group{.state = *source.now, .tier = source.tier});
  }
  return groups;
}

BackupStep<void> BackupJob::hold_last() {
  schema::OpenBackup open;
  for (const auto& [group, source] : sources_) {
    if (source.last) *open.add_base() = *source.last;
  }
  TRY(restart_if_missing(put_open(backup_time(moment_), std::move(open))));
  superseded_.insert(backup_time(moment_));
  // expire_backups() deletes a backup before it reads open/. So if the last backup is still there,
  // the file will be seen.
  if (!last_name_.empty()) TRY(restart_if_missing(repository_.find(Part::kBackups, last_name_)));
  if (!tier_.publishes()) TRY(objects_.list());
  return {};
}

void BackupJob::count_records() {
  for (const GroupId group : info_.groups) {
    const Source& source = sources_[group];
    if (!source.now) continue;
    std::map<ShardKey, std::uint64_t> known;
    for (const schema::ShardEnd& shard : source.last_state.shards()) {
      known[key_of(shard)] = shard.next();
    }
    for (const schema::ShardEnd& shard : source.now->shards()) {
      const std::uint64_t from = std::max(shard.start(), known[key_of(shard)]);
      if (from < shard.next()) outcome_.copied.records += shard.next() - from;
    }
  }
}

TieredGroupBackup::TierDeps BackupJob::tier_deps(GroupId group, const Source& source,
                                                 Damage& damage) {
  return {.version = wall_time(tier_.version_of(source.tier)),
          .sublist_bundles = options_.sublist_bundles,
          .rewrite_bytes_min = options_.rewrite_bytes_min,
          .confirm = locked([this](const auto& object) { return objects_.confirm(object); }),
          .on_read = locked([this](const auto& sublist, const auto& bundles) {
            objects_.read_changed(bundles);
            objects_.note_locked(sublist, bundles);
          }),
          .need = locked([this](const auto& record) { objects_.need(record); }),
          .on_loss = locked([this, group, &damage](const auto& lost, const Error& cause) {
            return tier_.on_loss(group, lost, cause, damage);
          })};
}

BackupStep<BackupJob::GroupCopy> BackupJob::copy_records(BackupRepository& own, GroupId group,
                                                         const Source& source,
                                                         const RaftGroupBackup::Last& known,
                                                         bool checkpoints) {
  // The copy cannot tell the errors of its callbacks from those of the group.
  Result<void> called;
  const auto progress = [this, &called](std::uint64_t records, std::uint64_t bytes) {
    if (!called) return called;
    pauses_.on_reply();
    BackupProgress& copied = outcome_.copied;
    copied.records_done += records;
    copied.bytes_done += bytes;
    copied.records = std::max(copied.records, copied.records_done);
    called = options_.progress(copied);
    return called;
  };
  const auto keep = [this, group, checkpoints, &called](const schema::BundleList& list) {
    if (!called || !checkpoints) return called;
    schema::OpenBackup open;
    *open.add_lists() = list;
    const std::string name = fmt::format("{}-{}", backup_time(moment_), group.value());
    superseded_.insert(name);
    called = put_open(name, std::move(open));
    return called;
  };
  const RaftGroupBackup::Deps deps{
      .cluster = cluster_,
      .repository = own,
      .group = group,
      .object_exists = locked([this](const auto& object) { return !objects_.is_lost(object); }),
      .bundle_bytes =
          options_.bundle_bytes.value_or(tier_.is_tiered() ? kColumnBundleBytes : kBundleBytes),
      .progress = locked(progress),
      .keep = locked(keep),
      .has_compacted_shards = source.has_compacted_shards,
      .now = wall_time(outcome_.backup.started_us())};
  Damage damage;
  const auto copy = tier_.is_tiered() ? std::make_unique<TieredGroupBackup>(
                                            deps, tier_deps(group, source, damage))
                                      : std::make_unique<RaftGroupBackup>(deps);
  mutex_.unlock();
  auto copied = copy->copy(known, *source.now, moment_);
  mutex_.lock();
  TRY(restart_if_missing(called));
  if (copied) return GroupCopy{.records = *std::move(copied), .damage = std::move(damage)};
  if (copy->store_failed()) return restart_if_missing<GroupCopy>(std::unexpected(copied.error()));
  if (copied.error().code() == Errc::kCancelled) return std::unexpected(copied.error());
  return std::unexpected(StepFailure(copied.error(), Effect::kSkipGroup));
}

Result<BackupRepository::Bundles> BackupJob::confirm_all(GroupId group,
                                                         const schema::BundleList& list) {
  BackupRepository::Bundles all;
  for (const schema::BundleRecord& entry : list.bundles()) {
    TRY_ASSIGN(records, repository_.bundles_of(group, entry));
    if (is_sublist(entry)) records.push_back(entry);
    for (schema::BundleRecord& record : records) {
      record.clear_shards();
      for (const schema::ObjectName& object : objects_of(all.emplace_back(record)))
        TRY(objects_.confirm(object));
    }
  }
  return all;
}

Result<schema::GroupBackup> BackupJob::last_of(GroupId group, const Source& source,
                                               const Error& why) {
  schema::GroupBackup backup;
  if (source.last) {
    const auto list = repository_.list(*source.last);
    const auto all = list ? confirm_all(group, *list) : std::unexpected(list.error());
    if (!all && !is_corruption(all.error())) return std::unexpected(all.error());
    // Referencing a lost bundle would prevent the other groups from being restored.
    if (all) {
      for (const schema::BundleRecord& record : *all) objects_.need(record);
      backup = *source.last;
      add_totals(*list, source.last_state);
    }
  }
  backup.set_group(group.value());
  backup.set_missing(fmt::format("group {} cannot be read: {}", group.value(), why.message()));
  return backup;
}

void BackupJob::add_totals(const schema::BundleList& list, const schema::GroupState& state) {
  schema::BackupRecord& backup = outcome_.backup;
  for (const schema::BundleRecord& bundle : list.bundles()) {
    if (!bundle.damaged()) objects_.need(bundle);
    for (const schema::BundleShard& shard : bundle.shards()) {
      backup.set_bytes(backup.bytes() + shard.bytes());
    }
  }
  for (const schema::ShardEnd& shard : state.shards()) {
    backup.set_records(backup.records() + (is_compacted_log(key_of(shard))
                                               ? shard.compacted_records()
                                               : shard.next() - shard.start()));
  }
}

BackupStep<BackupJob::GroupCopy> BackupJob::copy_matching(BackupRepository& own, GroupId group,
                                                          const Source& source) {
  TRY_ASSIGN(known, known_of(group, source));
  auto copy = copy_records(own, group, source, known);
  if (!copy && copy.error().effect == Effect::kSkipGroup &&
      copy.error().error.code() == Errc::kOtherHistory) {
    TRY(copy_in_full(group, copy.error().error));
    // The published sublists are part of the group's state, so they share its history.
    known = {.list = tier_.publishes() ? source.tier : schema::BundleList(),
             .state = {},
             .is_published = true};
    copy = copy_records(own, group, source, known);
  }
  if (!copy || copy->records.missing.empty() || copy->records.overtaken || tier_.publishes())
    return copy;
  // Deleted records reappear if the log was rolled back to an earlier state. This copy may be
  // rejected below, so the next backup must not resume it.
  auto whole = copy_records(own, group, source, {}, /*checkpoints=*/false);
  if (!whole && whole.error().effect != Effect::kSkipGroup) return whole;
  // The last backup may have records that the cluster has lost. They must not be given up.
  if (!whole || !whole->records.missing.empty()) return copy;
  TRY(copy_in_full(group,
                   Error(Errc::kOtherHistory, "it has old records that the last backup lacks")));
  return whole;
}

BackupStep<schema::GroupBackup> BackupJob::copy(BackupRepository& own, GroupId group,
                                                const Source& source) {
  if (!source.now) return last_of(group, source, source.now.error());
  auto result = copy_matching(own, group, source);
  if (!result && result.error().effect == Effect::kSkipGroup)
    return last_of(group, source, result.error().error);
  if (!result) return std::unexpected(result.error());
  RaftGroupBackup::Copied& copied = result->records;
  Damage& damage = result->damage;
  if (!damage.summary.empty()) {
    // Unlike a damaged object, a gap has advanced the start of its shard in this backup's state.
    const bool has_gap = !copied.missing.empty() && !copied.overtaken;
    copied.missing = damage.summary;
    if (has_gap)
      copied.missing += "; a restore of this backup also omits the earlier records of those shards";
  }
  outcome_.losses.merge(damage.losses);
  const bool may_restart = attempt_ < kAttempts;
  TRY(tier_.publish(source.tier, copied, may_restart));
  // A backup must not have a cutoff time at which the deleted stream or records still existed.
  if (copied.overtaken && may_restart)
    return restart_backup(Error(Errc::kOtherHistory, copied.missing));
  // If this made the backup incomplete, a user who keeps deleting streams would spoil all backups.
  if (!copied.deleted.empty()) TRY(restart_if_missing(omit_streams(copied.deleted)));
  superseded_.insert(source.open.begin(), source.open.end());
  std::ranges::move(copied.warnings, std::back_inserter(outcome_.warnings));
  schema::GroupBackup backup;
  backup.set_group(group.value());
  backup.set_missing(copied.missing);
  TRY_ASSIGN(list, restart_if_missing(repository_.put_list(copied.list)));
  if (list.bytes() > options_.list_warning_bytes) {
    outcome_.warnings.push_back(
        fmt::format("the list of bundles of group {} has {} MiB, and backups fail once it exceeds "
                    "{} MiB; shorten the retention of its streams, or move shards to other groups",
                    group.value(), list.bytes() >> 20U, storage::kObjectBytesMax >> 20U));
  }
  const std::size_t ranges = count_ranges(copied.list);
  if (tier_.publishes() && ranges > options_.ranges_warning) {
    outcome_.warnings.push_back(fmt::format(
        "the tier of group {} has {} ranges, and backups and offloading fail once it "
        "exceeds {}; shorten the retention of its streams, or move shards to other groups",
        group.value(), ranges, kTierRangesMax));
  }
  TRY_ASSIGN(state, restart_if_missing(repository_.put_state(copied.state)));
  *backup.mutable_list() = list;
  *backup.mutable_state() = state;
  add_totals(copied.list, copied.state);
  return backup;
}

BackupStep<void> BackupJob::copy_groups() {
  std::vector<schema::GroupBackup> copies(info_.groups.size());
  std::size_t next = 0;
  BackupStep<void> outcome;
  const auto work = [&](storage::ObjectStore& store) {
    const MutexLock lock(mutex_);
    BackupRepository own(store, repository_.cluster(), repository_.keys());
    while (outcome && next < copies.size()) {
      const GroupId group = info_.groups[next];
      schema::GroupBackup& result = copies[next++];
      auto copied = copy(own, group, sources_[group]);
      if (!copied && outcome) outcome = std::unexpected(copied.error());
      if (copied) result = *std::move(copied);
      pauses_.resume(group);
    }
  };
  if (tier_.is_tiered() && options_.run_workers) options_.run_workers(work);
  work(store_);
  outcome_.backup.mutable_groups()->Add(copies.begin(), copies.end());
  return outcome;
}

BackupStep<void> BackupJob::lock_objects(Duration period) {
  // The locks must wait until the objects are here.
  TRY_ASSIGN(parent, repository_.parent());
  if (parent) return {};
  TRY_ASSIGN(now, store_.now());
  const auto until = objects_.lock_needed(now, period);
  const auto is_refusal = [](Errc code) {
    return code == Errc::kPermissionDenied || code == Errc::kIo;
  };
  if (!until && is_refusal(until.error().code())) {
    outcome_.warnings.push_back(fmt::format(
        "this backup is not protected by Object Lock, because the locks of its objects cannot be "
        "extended: {}. The key needs s3:GetObjectRetention and s3:PutObjectRetention",
        until.error().message()));
    return {};
  }
  TRY_ASSIGN(locked, restart_if_missing(until));
  outcome_.backup.set_locked_until_us(to_micros(locked));
  return {};
}

Result<void> BackupJob::copy_metadata() {
  for (const GroupId group : info_.groups) {
    Source& source = sources_[group];
    if (!source.now) continue;
    const auto closed = cluster_.batches(group, moment_ - Duration(1), moment_);
    if (!closed) source.now = std::unexpected(closed.error());
  }
  // The metadata now covers the streams and producers of all records up to the cutoff. A later copy
  // would include changes that a restore to this time must not bring back.
  TRY_ASSIGN(metadata, cluster_.state(kMetaGroup));
  TRY_ASSIGN(state, repository_.put_state(metadata.state));
  schema::BackupRecord& backup = outcome_.backup;
  backup.set_cluster_id(info_.id);
  backup.set_cluster_key(info_.key);
  backup.set_key_id(repository_.keys().writing_id());
  backup.set_cutoff_us(to_micros(moment_));
  if (moment_ <= last_order_) backup.set_order_us(to_micros(last_order_ + Duration(1)));
  std::map<std::uint64_t, std::string> stream_names;
  for (const schema::StatePair& pair : metadata.state.pairs()) {
    if (const auto stream = stream_in(pair)) stream_names[stream->id.value()] = stream->name;
  }
  backup.set_streams(static_cast<std::uint32_t>(stream_names.size()));
  tier_.set_stream_names(std::move(stream_names));
  backup.add_groups()->set_group(kMetaGroup.value());
  *backup.mutable_groups(0)->mutable_state() = state;
  return {};
}

Result<void> BackupJob::omit_streams(const std::set<StreamId>& deleted) {
  schema::BackupRecord& backup = outcome_.backup;
  TRY_ASSIGN(metadata, repository_.state(backup.groups(0)));
  const std::vector<std::string> names = remove_streams(metadata, deleted);
  if (names.empty()) return {};
  TRY_ASSIGN(state, repository_.put_state(metadata));
  *backup.mutable_groups(0)->mutable_state() = state;
  backup.set_streams(backup.streams() - static_cast<std::uint32_t>(names.size()));
  outcome_.warnings.push_back(
      fmt::format("streams that were deleted during the backup are left out: {}, such as '{}'",
                  names.size(), names.front()));
  return {};
}

void BackupJob::note_other_keys() {
  for (const std::string& id : objects_.needed_key_ids()) {
    if (id == outcome_.backup.key_id()) continue;
    if (!id.empty()) outcome_.backup.add_other_key_ids(id);
    outcome_.warnings.push_back(
        fmt::format("older records {}, until later backups have rewritten them",
                    id.empty() ? "remain unencrypted" : "still need backup key " + id));
  }
}

void BackupJob::check_memory() {
  // expire_backups() holds the name of an object up to three times.
  constexpr std::size_t kUnneededObjectBytes = 400;
  constexpr std::size_t kRangeBytes = sizeof(schema::BundleShard) + 16;
  std::size_t bytes =
      objects_.memory_bytes() + outcome_.listed_before.size() * kUnneededObjectBytes;
  for (const auto& [group, source] : sources_) bytes += count_ranges(source.tier) * kRangeBytes;
  if (bytes <= options_.memory_warning_bytes.value_or(bytes)) return;
  outcome_.warnings.push_back(
      fmt::format("each backup needs {} MiB of memory beyond limits.memory to track the stored "
                  "objects, and more as they grow; give every node more memory and raise that "
                  "setting, or shorten the retention of streams",
                  bytes >> 20U));
}

BackupStep<void> BackupJob::finish() {
  TRY_ASSIGN(info, cluster_.cluster());
  if (info.id != info_.id)
    return restart_backup(Error(Errc::kOtherHistory, "a restored cluster has replaced this one"));
  // Read last, because the cluster may have been finalized during the backup.
  outcome_.backup.set_feature_level(info.feature_level.value());
  outcome_.backup.set_min_version(std::string(first_version_with(info.feature_level)));
  for (const schema::GroupBackup& group : outcome_.backup.groups()) {
    for (const schema::ObjectName& object : {group.state(), group.list()}) {
      if (object.bytes() > 0) objects_.need(object);
    }
  }
  note_other_keys();
  // This is still the listing of TierPublisher::locate().
  if (tier_.publishes()) outcome_.listed_before = objects_.take_unneeded();
  TRY(restart_if_missing(objects_.check_needed()));
  check_memory();
  TRY_ASSIGN(policy, store_.policy());
  std::ranges::move(policy.warnings, std::back_inserter(outcome_.warnings));
  if (policy.lock_period) TRY(lock_objects(*policy.lock_period));
  TRY_ASSIGN(name, repository_.put_backup(outcome_.backup, sign_));
  outcome_.name = std::move(name);
  // From here on the backup itself protects its objects, but one may have been deleted just before.
  if (auto there = restart_if_missing(objects_.check_needed()); !there) {
    if (there.error().effect == Effect::kRestart)
      TRY(repository_.remove(Part::kBackups, outcome_.name));
    return there;
  }
  for (const std::string& open : superseded_) {
    // A store may forbid deletions. The next backup tries again.
    if (!repository_.remove(Part::kOpen, open)) break;
  }
  return {};
}

BackupStep<BackupResult> BackupJob::run(int attempt) {
  attempt_ = attempt;
  TRY_ASSIGN(now, store_.now());
  outcome_.backup.set_started_us(to_micros(now));
  TRY(tier_.locate(info_));
  TRY(find_last());
  TRY(find_unfinished());
  TRY(restart_if_missing(choose_moment()));
  // A tier must be kept intact even if no stream is tiered any more and the marker is gone. The
  // next stream that becomes tiered is offloaded into it at once.
  if (!tier_.is_tiered() && info_.has_tiered_streams && info_.feature_level >= kTieringLevel)
    return BackupJob(cluster_, store_, options_, info_).run(attempt);
  TRY(tier_.claim(readable_groups(), info_, newest_is_published_ == false));
  TRY(restart_if_missing(copy_metadata()));
  TRY(hold_last());
  count_records();
  TRY(copy_groups());
  TRY(tier_.put_head());
  TRY(finish());
  return std::move(outcome_);
}

}  // namespace

bool BackupResult::complete() const { return is_complete(backup); }

Result<BackupResult> make_backup(ClusterReader& cluster, storage::ObjectStore& store,
                                 const BackupOptions& options) {
  for (int attempt = 1;; ++attempt) {
    TRY_ASSIGN(info, cluster.cluster());
    auto outcome = BackupJob(cluster, store, options, std::move(info)).run(attempt);
    if (outcome) return *std::move(outcome);
    const auto& [error, effect] = outcome.error();
    if (effect != Effect::kRestart) return std::unexpected(error);
    if (attempt == kAttempts) {
      return fail(Errc::kUnavailable,
                  fmt::format("objects keep disappearing during the backup ({}); check whether "
                              "another process deletes files in the backup location",
                              error.message()));
    }
  }
}

}  // namespace lignum::net
