#include "net/backup/backup_job.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/backup/backup_retention.h"
#include "net/backup/bundle.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/compaction_pauses.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/backup/tiered_group_backup.h"
#include "net/proto/backup.pb.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/object/object_store.h"
#include "storage/text/units.h"

namespace lignum::net {

namespace {

using Part = BackupRepository::Part;

// Maximum attempts when groups are added, streams are deleted or compacted, or objects disappear
// during the backup. Each attempt resumes the previous one, so they get shorter.
constexpr int kAttempts = 8;
// The tier version in the objects of an independent copy. No group ever has it, so the expiry of
// such a copy cannot delete an object of a tier that is later begun in the same directory.
constexpr std::int64_t kIndependentVersion = -1;
// The loss that must be accepted before a tier continues in a location that has nothing of it.
constexpr const char* kWholeTier = "the whole tier";
constexpr const char* kTierIsElsewhere =
    "this location has none of the cluster's offloaded records";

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

  // kNotFound if something that the backup needs has disappeared. On the last attempt, a deleted
  // stream is left out instead.
  Result<BackupResult> run(int attempt);

 private:
  // The records that a copy of a group could not read.
  struct Damage {
    // Describes the first of them. It names no stream, because a BackupRecord is not encrypted.
    std::string summary;
    // Those that the operator may give up.
    BackupLosses losses;
  };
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
    Damage damage;
  };

  // Chooses the format, and decides whether the store is the cluster's tier.
  [[nodiscard]] Result<void> locate_tier();
  // Compares that decision with the groups' sublists, and writes the marker.
  [[nodiscard]] Result<void> claim_tier();
  // Marks the tier as forked if a group lacks a publication that the store knows of. This must
  // precede the backup's own publications, after which the tier versions no longer show it.
  [[nodiscard]] Result<void> detect_fork();
  [[nodiscard]] Result<bool> has_missed(const schema::BackupRecord& backup);
  [[nodiscard]] bool publishes() const { return outcome_.backup.published(); }
  [[nodiscard]] bool is_tiered() const { return outcome_.backup.format() > kFirstBackupFormat; }
  [[nodiscard]] std::int64_t version_of(const Source& source) const {
    return publishes() ? source.tier.tier_version_us() : kIndependentVersion;
  }
  [[nodiscard]] TieredGroupBackup::TierDeps tier_deps(GroupId group);
  // As TierDeps::on_loss.
  bool on_loss(GroupId group, const schema::BundleRecord& lost, const Error& cause);
  // A failure makes the backup incomplete, or with kNotFound starts it again.
  [[nodiscard]] Result<void> publish(const Source& source, RaftGroupBackup::Copied& copied);
  void need(const schema::BundleRecord& record);

  [[nodiscard]] Result<void> find_last();
  // Makes `last` the backup whose objects are reused.
  void adopt(const std::string& name, const schema::BackupRecord& last);
  [[nodiscard]] Result<void> put_open(const std::string& name, schema::OpenBackup open);
  [[nodiscard]] Result<void> find_unfinished();
  void read_states();
  // Fails only if no group can be read.
  [[nodiscard]] Result<void> read_moment();
  // Reads the group states, then chooses the cutoff time up to which records are copied.
  [[nodiscard]] Result<void> choose_moment();
  // Protects the bundles that this backup reuses from concurrent expiry.
  [[nodiscard]] Result<void> hold_last();
  void count_records();
  void copy_in_full(GroupId group, const Error& why);
  // Returns the group's data from the last backup and from unfinished backups since then.
  [[nodiscard]] RaftGroupBackup::Last known_of(GroupId group, const Source& source);
  void resume(const Source& source, RaftGroupBackup::Last& known);
  // Returns an object's modification time. kNotFound if it is missing or its content has changed.
  [[nodiscard]] Result<WallTime> confirm(const schema::ObjectName& object);
  // Does the downloads of confirm() for these bundles in parallel. After a tier was copied to
  // another location, all its objects need one.
  void read_changed(const BackupRepository::Bundles& bundles);
  // Updates the modification times of the bundles in the store, and adds missing ones to lost_.
  void confirm(schema::BundleList& list);
  [[nodiscard]] Result<schema::GroupBackup> copy(GroupId group, Source& source);
  [[nodiscard]] Result<RaftGroupBackup::Copied> copy_records(GroupId group, const Source& source,
                                                             const RaftGroupBackup::Last& known,
                                                             bool checkpoints = true);
  // Calls copy_records(), and again if the earlier backups do not match the group.
  [[nodiscard]] Result<RaftGroupBackup::Copied> copy_matching(GroupId group, const Source& source);
  // The fallback for an unreadable group: returns its part of the last backup.
  [[nodiscard]] schema::GroupBackup last_of(GroupId group, const Source& source, const Error& why);
  void add_totals(const schema::BundleList& list, const schema::GroupState& state);
  // Compares the objects that the backup needs with what the store has.
  [[nodiscard]] Result<void> check_objects();
  // Locks the objects that the backup needs for at least as long as its own file will be locked.
  [[nodiscard]] Result<void> lock_objects(Duration period);
  // Advances the closed time of all groups to the cutoff, then copies the cluster metadata.
  [[nodiscard]] Result<void> copy_metadata();
  // Removes deleted streams from that copy, so that a restore does not return a part of them.
  [[nodiscard]] Result<void> omit_streams(const std::set<StreamId>& deleted);
  // Records the other keys that the needed objects use, and warns about them.
  void note_other_keys();
  // Writes the backup's own file.
  [[nodiscard]] Result<void> finish();

  ClusterReader& cluster_;
  storage::ObjectStore& store_;
  const BackupOptions& options_;
  ClusterReader::Cluster info_;
  BackupRepository repository_;
  CompactionPauses pauses_{cluster_, options_.pause_holder};
  const BackupSigner sign_ = [this](const std::string& digest) { return cluster_.sign(digest); };
  std::map<GroupId, Source> sources_;
  std::string last_name_;
  WallTime last_order_;
  // The newest readable backup and its name, under any signature: a clone may have another token.
  schema::BackupRecord newest_;
  std::string newest_name_;
  // The bundles of the last backup, and until when they are locked.
  std::set<std::string> last_bundles_;
  WallTime last_locked_until_;
  // Names of bundles of earlier backups that the store no longer has.
  std::set<std::string> lost_;
  int attempt_ = 1;
  bool had_tier_marker_ = false;
  // Why the store cannot be the tier.
  Result<void> probed_;
  std::map<std::uint64_t, std::string> stream_names_;
  storage::StoredObjects data_;
  // The objects that the last call of read_changed() found intact, with their modification times.
  std::set<std::pair<std::string, WallTime>> read_intact_;
  // The files in open/ that this backup makes obsolete.
  std::set<std::string> superseded_;
  // The objects that this backup needs, by name.
  std::map<std::string, schema::ObjectName> needed_;
  std::set<std::string> sidecars_;
  WallTime moment_;
  BackupResult outcome_;
  // A fatal error: the store failed, or the backup was interrupted.
  std::optional<Error> ended_;
};

Result<void> BackupJob::locate_tier() {
  outcome_.backup.set_format(kFirstBackupFormat);
  if (info_.feature_level < kTieringLevel) return {};
  TRY_ASSIGN(marked, repository_.has_tier_marker());
  had_tier_marker_ = marked;
  if (!marked && !info_.has_tiered_streams) return {};
  outcome_.backup.set_format(kBackupFormat);
  // The listing must precede the reading of the tier versions. An object in it that this backup
  // does not publish was then written under a version that is obsolete afterward.
  TRY_ASSIGN(listed, repository_.objects(Part::kData));
  data_ = std::move(listed);
  // The object is new, so a copy of the bucket lacks it. It is encrypted like the bundles, so the
  // nodes also prove that they have the key.
  TRY_ASSIGN(times, cluster_.times(kMetaGroup));
  schema::BundleList probe;
  probe.set_tier_version_us(to_micros(times.now));
  schema::BundleRecord& record = *probe.add_bundles();
  record.set_until_us(1);
  TRY_ASSIGN(object, repository_.put_list(probe));
  *record.mutable_object() = object;
  *record.mutable_copy() = object;
  probed_ = cluster_.probe(record);
  // If this fails, expiry deletes it.
  (void)repository_.remove(Part::kData, BackupRepository::name_of(object));
  if (probed_) {
    outcome_.backup.set_published(true);
    return {};
  }
  if (probed_.error().code() == Errc::kCancelled) return probed_;
  probed_ = fail(
      Errc::kUnavailable,
      fmt::format("this location is for offloaded records, but no majority of the nodes can read "
                  "it ({}); all nodes need it as their backup.url, with the same backup keys",
                  probed_.error().message()));
  return marked || options_.scheduled ? probed_ : Result<void>();
}

bool has_offloaded_part(const schema::ShardEnd& shard) {
  return shard.local_start() > shard.start();
}

Result<void> BackupJob::claim_tier() {
  bool has_offloaded = false;
  std::vector<schema::ObjectName> sublists;
  for (const auto& [group, source] : sources_) {
    if (!source.now) continue;
    has_offloaded = has_offloaded || std::ranges::any_of(source.now->shards(), has_offloaded_part);
    for (const schema::BundleRecord& sublist : source.tier.bundles())
      std::ranges::move(objects_of(sublist), std::back_inserter(sublists));
  }
  const bool is_listed = std::ranges::any_of(sublists, [this](const schema::ObjectName& object) {
    return data_.contains(BackupRepository::name_of(object));
  });
  // If the marker was deleted, the expiry of an independent copy would delete the tier.
  if (!publishes()) return is_listed ? probed_ : Result<void>();
  if (sublists.empty()) return repository_.put_tier_marker();
  // A restored cluster has a tier before it has a backup, so find_last() cannot check this.
  if (options_.keys.empty() && !sublists.back().key_id().empty()) {
    return fail(Errc::kInvalidArgument,
                "the offloaded records are encrypted: specify the key file (backup.key_file, or "
                "--key-file)");
  }
  if (!has_offloaded || is_listed) return repository_.put_tier_marker();
  const auto found = confirm(sublists.back());
  if (found) return repository_.put_tier_marker();
  if (found.error().code() != Errc::kNotFound) return std::unexpected(found.error());
  // Once a loss is accepted, expiry would delete what may be the last copy of those records.
  if (!newest_name_.empty() && !newest_.published()) {
    return fail(Errc::kUnavailable,
                "this location holds an independent backup, from which the nodes cannot read "
                "offloaded records; copy the files from the previous backup.url. If they are lost, "
                "run 'logd restore' from this location, or set backup.url to an empty one");
  }
  if (!options_.accepted_losses) {
    return fail(
        Errc::kUnavailable,
        fmt::format("{}; copy the files from the previous backup.url, or restore their deleted "
                    "versions. If they are lost, run 'logctl backups create --accept-loss'",
                    kTierIsElsewhere));
  }
  if (!options_.accepted_losses->contains(kWholeTier))
    outcome_.losses.emplace(kWholeTier, kTierIsElsewhere);
  return repository_.put_tier_marker();
}

Result<bool> BackupJob::has_missed(const schema::BackupRecord& backup) {
  if (!backup.published()) return false;
  for (const schema::GroupBackup& group : backup.groups()) {
    const GroupId id(group.group());
    if (!group.has_list() || std::ranges::count(info_.groups, id) == 0 || !sources_[id].now)
      continue;
    // A publication sets a version that is later than its cutoff. If it may have failed, the group
    // had at least the version that the backup has read.
    std::int64_t reached = backup.cutoff_us();
    if (!group.missing().empty()) {
      const auto list = repository_.list(group);
      if (!list && !is_corruption(list.error())) return std::unexpected(list.error());
      reached = list ? list->tier_version_us() : 0;
    }
    if (version_of(sources_[id]) < reached) return true;
  }
  return false;
}

Result<void> BackupJob::detect_fork() {
  TRY_ASSIGN(forked, repository_.is_forked());
  if (!forked) {
    // That backup was read before the versions, so it cannot be a concurrent one of this cluster.
    TRY_ASSIGN(missed, has_missed(newest_));
    if (!missed) return {};
    TRY_ASSIGN(resolved, repository_.resolved_backups());
    // The operator has chosen the history of the newest backup, so it still counts. But one with
    // another signer and a time in the future stays the newest, and would stop expiry for good.
    const bool stays_newest = backup_name_time(newest_) > std::max(moment_, last_order_);
    if (stays_newest && resolved.contains(newest_name_)) return {};
    TRY(repository_.mark_forked());
  }
  outcome_.warnings.push_back(repository_.fork_warning());
  return {};
}

TieredGroupBackup::TierDeps BackupJob::tier_deps(GroupId group) {
  const auto on_read = [this](const schema::BundleRecord& sublist,
                              const BackupRepository::Bundles& bundles) {
    read_changed(bundles);
    if (last_locked_until_ == WallTime()) return;
    if (!last_bundles_.contains(BackupRepository::name_of(sublist.object()))) return;
    for (const schema::BundleRecord& bundle : bundles)
      last_bundles_.insert(BackupRepository::name_of(bundle.object()));
  };
  return {.version = wall_time(version_of(sources_[group])),
          .sublist_bundles = options_.sublist_bundles,
          .rewrite_bytes_min = options_.rewrite_bytes_min,
          .confirm = [this](const schema::ObjectName& object) { return confirm(object); },
          .on_read = on_read,
          .need = std::bind_front(&BackupJob::need, this),
          .on_loss = std::bind_front(&BackupJob::on_loss, this, group)};
}

bool BackupJob::on_loss(GroupId group, const schema::BundleRecord& lost, const Error& cause) {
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
  if (is_lost && options_.accepted_losses && options_.accepted_losses->contains(loss)) {
    outcome_.warnings.push_back("accepted the loss of " + loss);
    return true;
  }
  Damage& damage = sources_[group].damage;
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

Result<void> BackupJob::publish(const Source& source, RaftGroupBackup::Copied& copied) {
  // This backup only lists the losses. A publication would bind the tier to this location, although
  // the operator may then decline, and correct backup.url instead.
  if (outcome_.losses.contains(kWholeTier)) {
    copied.missing = kTierIsElsewhere;
    return {};
  }
  auto published = cluster_.publish(source.tier, copied.list);
  if (published || published.error().code() == Errc::kCancelled) return published;
  copied.missing = fmt::format("cannot publish to group {}: {}", copied.list.group(),
                               published.error().message());
  if (published.error().code() != Errc::kOtherHistory || attempt_ == kAttempts) return {};
  return fail(Errc::kNotFound, copied.missing);
}

void BackupJob::need(const schema::BundleRecord& record) {
  for (const schema::ObjectName& object : objects_of(record))
    needed_.emplace(BackupRepository::name_of(object), object);
  if (record.has_sidecar()) sidecars_.insert(BackupRepository::name_of(record.sidecar()));
}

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
    if (newest_name_.empty()) {
      newest_ = *backup;
      newest_name_ = name;
    }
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
    const bool has_key = publishes() || backup->key_id() == repository_.keys().writing_id();
    if (has_key && backup->format() == outcome_.backup.format()) adopt(name, *backup);
    break;
  }
  if (foreign > 0) {
    outcome_.warnings.push_back(
        fmt::format("ignored {} of the newest backups, which the cluster's current key did not "
                    "sign; unless the "
                    "token was rotated, they are forged",
                    foreign));
  }
  if (ended_) return std::unexpected(*ended_);
  return {};
}

void BackupJob::adopt(const std::string& name, const schema::BackupRecord& last) {
  last_name_ = name;
  last_locked_until_ = wall_time(last.locked_until_us());
  for (const schema::GroupBackup& group : last.groups()) {
    if (!group.has_list()) continue;
    auto state = repository_.state(group);
    if (state) {
      Source& source = sources_[GroupId(group.group())];
      source.last = group;
      source.last_state = *std::move(state);
    } else {
      copy_in_full(GroupId(group.group()), state.error());
    }
  }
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

void BackupJob::copy_in_full(GroupId group, const Error& why) {
  if (!is_corruption(why) && why.code() != Errc::kOtherHistory) ended_ = why;
  outcome_.warnings.push_back(
      fmt::format("group {} {}: {}", group.value(),
                  publishes() ? "continues from its tier" : "is copied in full", why.message()));
}

RaftGroupBackup::Last BackupJob::known_of(GroupId group, const Source& source) {
  RaftGroupBackup::Last known;
  if (source.last) {
    if (auto list = repository_.list(*source.last)) {
      known = {.list = *std::move(list), .state = source.last_state};
    } else {
      copy_in_full(group, list.error());
    }
  }
  for (const schema::BundleRecord& bundle : known.list.bundles()) {
    for (const schema::ObjectName& object : objects_of(bundle))
      if (!bundle.damaged()) last_bundles_.insert(BackupRepository::name_of(object));
  }
  if (publishes()) {
    // The last backup may name objects that are being deleted. Only its hash chains are of use.
    if (end_of(known.list) != end_of(source.tier)) known.state.Clear();
    known.list = source.tier;
    known.is_published = true;
  }
  // The leader may have refused what the first attempt has resumed.
  if (!publishes() || attempt_ == 1) resume(source, known);
  if (!is_tiered()) confirm(known.list);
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
    if (is_tiered() != (open->format() > kFirstBackupFormat)) continue;
    // What was written under an earlier version may be deleted at any time.
    if (is_tiered() && open->lists(0).tier_version_us() != version_of(source)) continue;
    // A concurrent backup may have advanced beyond this one's cutoff time.
    const WallTime end = end_of(open->lists(0));
    if (end <= end_of(known.list) || end > moment_) continue;
    known.list = open->lists(0);
    known.is_published = false;
  }
}

Result<WallTime> BackupJob::confirm(const schema::ObjectName& object) {
  const std::string name = BackupRepository::name_of(object);
  const auto listed = data_.find(name);
  // Some stores list new objects late.
  TRY_ASSIGN(found, listed != data_.end() ? listed->second : repository_.find(Part::kData, name));
  // A restore could not read it, so it is copied again.
  if (found.archived) return fail(Errc::kNotFound, name + " is in an archive storage class");
  if (found.bytes == object.bytes() && found.written == wall_time(object.written_us()))
    return found.written;
  if (read_intact_.contains({name, found.written})) return found.written;
  // Something has written to it since: another backup, a copy of the files, or ransomware.
  const auto read = repository_.get_data(object);
  if (read) return found.written;
  return fail(is_corruption(read.error()) ? Errc::kNotFound : read.error().code(),
              read.error().message());
}

void BackupJob::read_changed(const BackupRepository::Bundles& bundles) {
  read_intact_.clear();
  std::vector<schema::ObjectName> changed;
  for (const schema::BundleRecord& bundle : bundles) {
    for (const schema::ObjectName& object : objects_of(bundle)) {
      const auto listed = data_.find(BackupRepository::name_of(object));
      if (listed == data_.end() || listed->second.written == wall_time(object.written_us()))
        continue;
      changed.push_back(object);
      read_intact_.emplace(listed->first, listed->second.written);
    }
  }
  const auto read = [&changed](BackupRepository& own, std::size_t i) -> Result<void> {
    TRY(own.get_data(changed[i]));
    return {};
  };
  // After a failure, confirm() examines each of them.
  if (!changed.empty() && !repository_.for_each(changed.size(), read)) read_intact_.clear();
}

void BackupJob::confirm(schema::BundleList& list) {
  for (schema::BundleRecord& bundle : *list.mutable_bundles()) {
    if (!bundle.has_object() || ended_) continue;
    const auto written = confirm(bundle.object());
    if (written) {
      bundle.mutable_object()->set_written_us(to_micros(*written));
    } else if (written.error().code() == Errc::kNotFound) {
      lost_.insert(BackupRepository::name_of(bundle.object()));
    } else {
      ended_ = written.error();
    }
  }
}

void BackupJob::read_states() {
  for (const GroupId group : info_.groups) {
    // The tier is read first, so that the state knows all its shards and erasures.
    auto tier = is_tiered() ? cluster_.tier(group) : schema::BundleList();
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
    if (info.groups == info_.groups) return {};
    info_.groups = std::move(info.groups);
  }
  return fail(Errc::kUnavailable, "groups are being added to the cluster; try again");
}

Result<void> BackupJob::hold_last() {
  schema::OpenBackup open;
  for (const auto& [group, source] : sources_) {
    if (source.last) *open.add_base() = *source.last;
  }
  TRY(put_open(backup_time(moment_), std::move(open)));
  superseded_.insert(backup_time(moment_));
  // expire_backups() deletes a backup before it reads open/. So if the last backup is still there,
  // the file will be seen.
  if (!last_name_.empty()) TRY(repository_.find(Part::kBackups, last_name_));
  if (publishes()) return {};
  TRY_ASSIGN(data, repository_.objects(Part::kData));
  data_ = std::move(data);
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

Result<RaftGroupBackup::Copied> BackupJob::copy_records(GroupId group, const Source& source,
                                                        const RaftGroupBackup::Last& known,
                                                        bool checkpoints) {
  const auto progress = [this](std::uint64_t records, std::uint64_t bytes) -> Result<void> {
    if (ended_) return std::unexpected(*ended_);
    pauses_.on_reply();
    BackupProgress& copied = outcome_.copied;
    copied.records_done += records;
    copied.bytes_done += bytes;
    copied.records = std::max(copied.records, copied.records_done);
    auto wanted = options_.progress(copied);
    if (!wanted) ended_ = wanted.error();
    return wanted;
  };
  const auto keep = [this, group, checkpoints](const schema::BundleList& list) -> Result<void> {
    if (!checkpoints) return {};
    schema::OpenBackup open;
    *open.add_lists() = list;
    const std::string name = fmt::format("{}-{}", backup_time(moment_), group.value());
    superseded_.insert(name);
    auto stored = put_open(name, std::move(open));
    if (!stored) ended_ = stored.error();
    return stored;
  };
  const RaftGroupBackup::Deps deps{.cluster = cluster_,
                                   .repository = repository_,
                                   .group = group,
                                   .object_exists =
                                       [this](const schema::ObjectName& object) {
                                         return !lost_.contains(BackupRepository::name_of(object));
                                       },
                                   .bundle_bytes = options_.bundle_bytes.value_or(
                                       is_tiered() ? kColumnBundleBytes : kBundleBytes),
                                   .progress = progress,
                                   .keep = keep,
                                   .has_compacted_shards = source.has_compacted_shards};
  sources_[group].damage = {};
  const auto copy = is_tiered() ? std::make_unique<TieredGroupBackup>(deps, tier_deps(group))
                                : std::make_unique<RaftGroupBackup>(deps);
  auto copied = copy->copy(known, *source.now, moment_);
  if (!copied && (copy->store_failed() || copied.error().code() == Errc::kCancelled)) {
    ended_ = copied.error();
  }
  return copied;
}

schema::GroupBackup BackupJob::last_of(GroupId group, const Source& source, const Error& why) {
  schema::GroupBackup backup;
  auto list = source.last ? repository_.list(*source.last) : schema::BundleList();
  if (!list && !is_corruption(list.error())) ended_ = list.error();
  BackupRepository::Bundles all;
  const auto exists = [this](const schema::ObjectName& object) {
    const auto written = confirm(object);
    if (!written && written.error().code() != Errc::kNotFound) ended_ = written.error();
    return written.has_value();
  };
  const auto is_usable = [&](const schema::BundleRecord& entry) {
    auto records = repository_.bundles_of(group, entry);
    if (!records && !is_corruption(records.error())) ended_ = records.error();
    if (!records) return false;
    if (is_sublist(entry)) records->push_back(entry);
    return std::ranges::all_of(*records, [&](schema::BundleRecord& record) {
      record.clear_shards();
      return std::ranges::all_of(objects_of(all.emplace_back(record)), exists);
    });
  };
  // Referencing a lost bundle would prevent the other groups from being restored.
  if (source.last && list && std::ranges::all_of(list->bundles(), is_usable)) {
    for (const schema::BundleRecord& record : all) need(record);
    backup = *source.last;
    add_totals(*list, source.last_state);
  }
  backup.set_group(group.value());
  backup.set_missing(fmt::format("group {} cannot be read: {}", group.value(), why.message()));
  return backup;
}

void BackupJob::add_totals(const schema::BundleList& list, const schema::GroupState& state) {
  schema::BackupRecord& backup = outcome_.backup;
  for (const schema::BundleRecord& bundle : list.bundles()) {
    if (!bundle.damaged()) need(bundle);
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

Result<RaftGroupBackup::Copied> BackupJob::copy_matching(GroupId group, const Source& source) {
  auto copied = copy_records(group, source, known_of(group, source));
  if (!copied && !ended_ && copied.error().code() == Errc::kOtherHistory) {
    copy_in_full(group, copied.error());
    // The published sublists are part of the group's state, so they share its history.
    copied = copy_records(group, source,
                          {.list = publishes() ? source.tier : schema::BundleList(),
                           .state = {},
                           .is_published = true});
  }
  if (copied && !copied->missing.empty() && !copied->overtaken && !ended_ && !publishes()) {
    // Deleted records reappear if the log was rolled back to an earlier state. This copy may be
    // rejected below, so the next backup must not resume it.
    Damage damage = source.damage;
    auto whole = copy_records(group, source, {}, /*checkpoints=*/false);
    if (whole && whole->missing.empty()) {
      copy_in_full(group,
                   Error(Errc::kOtherHistory, "it has old records that the last backup lacks"));
      copied = std::move(whole);
    } else {
      // The last backup may have records that the cluster has lost. They must not be given up.
      sources_[group].damage = std::move(damage);
    }
  }
  return copied;
}

Result<schema::GroupBackup> BackupJob::copy(GroupId group, Source& source) {
  if (!source.now) return last_of(group, source, source.now.error());
  auto copied = copy_matching(group, source);
  if (ended_) return std::unexpected(*ended_);
  if (!copied) return last_of(group, source, copied.error());
  if (!source.damage.summary.empty()) {
    // Unlike a damaged object, a gap has advanced the start of its shard in this backup's state.
    const bool has_gap = !copied->missing.empty() && !copied->overtaken;
    copied->missing = source.damage.summary;
    if (has_gap)
      copied->missing +=
          "; a restore of this backup also omits the earlier records of those shards";
  }
  outcome_.losses.merge(source.damage.losses);
  if (publishes()) TRY(publish(source, *copied));
  // A backup must not have a cutoff time at which the deleted stream or records still existed.
  if (copied->overtaken && attempt_ < kAttempts) return fail(Errc::kNotFound, copied->missing);
  // If this made the backup incomplete, a user who keeps deleting streams would spoil all backups.
  if (!copied->deleted.empty()) TRY(omit_streams(copied->deleted));
  superseded_.insert(source.open.begin(), source.open.end());
  std::ranges::move(copied->warnings, std::back_inserter(outcome_.warnings));
  schema::GroupBackup backup;
  backup.set_group(group.value());
  backup.set_missing(copied->missing);
  TRY_ASSIGN(list, repository_.put_list(copied->list));
  if (list.bytes() > options_.list_warning_bytes) {
    outcome_.warnings.push_back(
        fmt::format("the list of bundles of group {} has {} MiB, and backups fail once it exceeds "
                    "{} MiB; shorten the retention of its streams, or move shards to other groups",
                    group.value(), list.bytes() >> 20U, storage::kObjectBytesMax >> 20U));
  }
  TRY_ASSIGN(state, repository_.put_state(copied->state));
  *backup.mutable_list() = list;
  *backup.mutable_state() = state;
  add_totals(copied->list, copied->state);
  return backup;
}

Result<void> BackupJob::check_objects() {
  // The listing of a large tier takes hundreds of megabytes.
  data_.clear();
  TRY_ASSIGN(data, repository_.objects(Part::kData));
  data_ = std::move(data);
  for (auto& [name, object] : needed_) {
    TRY_ASSIGN(written, confirm(object));
    object.set_written_us(to_micros(written));
  }
  return {};
}

Result<void> BackupJob::lock_objects(Duration period) {
  // The store locks the backup's own file when it is written, after this function.
  constexpr Duration kMargin = kHour;
  TRY_ASSIGN(now, store_.now());
  const WallTime needed = now + period + kMargin;
  // The extra eighth spares the following backups two requests for each bundle.
  WallTime until = needed + period / 8;
  const bool last_suffices = last_locked_until_ >= needed;
  if (last_suffices) until = std::min(until, last_locked_until_);
  std::vector<const schema::ObjectName*> objects;
  for (const auto& [name, object] : needed_) {
    // A sidecar can be rebuilt from its bundle.
    if (sidecars_.contains(name) || (last_suffices && last_bundles_.contains(name))) continue;
    objects.push_back(&object);
  }
  auto locked = repository_.for_each(objects.size(), [&](BackupRepository& own, std::size_t i) {
    return own.lock(*objects[i], until);
  });
  if (!locked) {
    const Errc code = locked.error().code();
    if (code != Errc::kPermissionDenied && code != Errc::kIo) return locked;
    outcome_.warnings.push_back(fmt::format(
        "this backup is not protected by Object Lock, because the locks of its objects cannot be "
        "extended: {}. The key needs s3:GetObjectRetention and s3:PutObjectRetention",
        locked.error().message()));
    return {};
  }
  outcome_.backup.set_locked_until_us(to_micros(until));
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
  for (const schema::StatePair& pair : metadata.state.pairs()) {
    if (const auto stream = stream_in(pair)) stream_names_[stream->id.value()] = stream->name;
  }
  backup.set_streams(static_cast<std::uint32_t>(stream_names_.size()));
  backup.add_groups()->set_group(kMetaGroup.value());
  *backup.mutable_groups(0)->mutable_state() = state;
  return stop_expiry_if_recovered(repository_, backup, metadata.state, had_tier_marker_);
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
  std::set<std::string> key_ids;
  for (const auto& [name, object] : needed_) key_ids.insert(object.key_id());
  for (const std::string& id : key_ids) {
    if (id == outcome_.backup.key_id()) continue;
    if (!id.empty()) outcome_.backup.add_other_key_ids(id);
    outcome_.warnings.push_back(
        fmt::format("older records {}, until later backups have rewritten them",
                    id.empty() ? "remain unencrypted" : "still need backup key " + id));
  }
}

Result<void> BackupJob::finish() {
  TRY_ASSIGN(info, cluster_.cluster());
  if (info.id != info_.id) return fail(Errc::kNotFound, "a restored cluster has replaced this one");
  // Read last, because the cluster may have been finalized during the backup.
  outcome_.backup.set_feature_level(info.feature_level.value());
  outcome_.backup.set_min_version(std::string(first_version_with(info.feature_level)));
  for (const schema::GroupBackup& group : outcome_.backup.groups()) {
    for (const schema::ObjectName& object : {group.state(), group.list()}) {
      if (object.bytes() > 0) needed_.emplace(BackupRepository::name_of(object), object);
    }
  }
  note_other_keys();
  if (publishes()) {
    // This is still the listing of locate_tier().
    outcome_.listed_before = std::exchange(data_, {});
    for (const auto& [name, object] : needed_) outcome_.listed_before.erase(name);
  }
  TRY(check_objects());
  TRY_ASSIGN(policy, store_.policy());
  std::ranges::move(policy.warnings, std::back_inserter(outcome_.warnings));
  if (policy.lock_period) TRY(lock_objects(*policy.lock_period));
  TRY_ASSIGN(name, repository_.put_backup(outcome_.backup, sign_));
  outcome_.name = std::move(name);
  // From here on the backup itself protects its objects, but one may have been deleted just before.
  if (auto there = check_objects(); !there) {
    if (there.error().code() == Errc::kNotFound)
      TRY(repository_.remove(Part::kBackups, outcome_.name));
    return there;
  }
  for (const std::string& open : superseded_) {
    // A store may forbid deletions. The next backup tries again.
    if (!repository_.remove(Part::kOpen, open)) break;
  }
  return {};
}

Result<BackupResult> BackupJob::run(int attempt) {
  attempt_ = attempt;
  TRY_ASSIGN(now, store_.now());
  outcome_.backup.set_started_us(to_micros(now));
  TRY(locate_tier());
  TRY(find_last());
  TRY(find_unfinished());
  TRY(choose_moment());
  // A tier must be kept intact even if no stream is tiered any more and the marker is gone. The
  // next stream that becomes tiered is offloaded into it at once.
  if (!is_tiered() && info_.has_tiered_streams && info_.feature_level >= kTieringLevel)
    return BackupJob(cluster_, store_, options_, info_).run(attempt);
  if (publishes()) TRY(detect_fork());
  if (is_tiered()) TRY(claim_tier());
  TRY(copy_metadata());
  TRY(hold_last());
  count_records();
  for (const GroupId group : info_.groups) {
    TRY_ASSIGN(copied, copy(group, sources_[group]));
    if (ended_) return std::unexpected(*ended_);
    *outcome_.backup.add_groups() = std::move(copied);
    pauses_.resume(group);
  }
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
    if (outcome || outcome.error().code() != Errc::kNotFound) return outcome;
    if (attempt == kAttempts) {
      return fail(Errc::kUnavailable,
                  fmt::format("objects keep disappearing during the backup ({}); check whether "
                              "another process deletes files in the backup location",
                              outcome.error().message()));
    }
  }
}

}  // namespace lignum::net
