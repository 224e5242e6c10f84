#include "net/backup/verify.h"

#include <cstdint>
#include <expected>
#include <map>
#include <set>
#include <span>
#include <string>
#include <utility>

#include <fmt/format.h>
#include "net/backup/backup_crypto.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "storage/object/object_store.h"

namespace lignum::net {

namespace {

class Checker {
 public:
  Checker(storage::ObjectStore& store,
          const CopyableFunction<Result<void>(const BackupVerification&)>& progress,
          const BackupKeys& keys)
      : store_(store), progress_(progress), keys_(keys) {}

  Result<BackupVerification> run() {
    TRY_ASSIGN(clusters, BackupRepository::clusters(store_));
    for (const std::string& cluster : clusters) {
      TRY_ASSIGN(data, BackupRepository(store_, cluster).objects(BackupRepository::Part::kData));
      for (const auto& [name, object] : data) found_.bytes_stored += object.bytes;
    }
    for (const std::string& cluster : clusters) {
      BackupRepository repository(store_, cluster, keys_);
      bundles_.clear();
      tier_objects_.clear();
      listed_groups_.clear();
      TRY_ASSIGN(names, repository.backups());
      for (const std::string& name : names) TRY(verifier(repository, name));
    }
    return std::move(found_);
  }

 private:
  Result<void> verifier(BackupRepository& repository, const std::string& name) {
    const std::string which = fmt::format("backup {} of cluster {}", name.substr(0, name.find('-')),
                                          repository.cluster());
    const auto backup = repository.backup(name);
    if (const auto accepted = backup ? keys_.check(*backup) : Result<void>(); !accepted) {
      ++found_.backups;
      found_.unverified.push_back(fmt::format("{}: {}", which, accepted.error().message()));
      return {};
    }
    name_ = name;
    Result<void> checked =
        backup ? check_backup(repository, *backup) : std::unexpected(backup.error());
    if (!checked && is_from_newer_version(checked.error())) {
      ++found_.backups;
      found_.unsupported.push_back(fmt::format("{}: {}", which, checked.error().message()));
      return {};
    }
    if (!checked && !is_corruption(checked.error())) return checked;
    if (!checked && has_expired(repository)) return {};
    ++found_.backups;
    if (!checked) {
      found_.corruption.push_back(fmt::format("{}: {}", which, checked.error().message()));
    } else if (!is_complete(*backup)) {
      found_.incomplete.push_back(fmt::format("{}: {}", which, missing_in(*backup)));
    }
    return {};
  }

  bool has_expired(BackupRepository& repository) const {
    const auto there = repository.find(BackupRepository::Part::kBackups, name_);
    return !there && there.error().code() == Errc::kNotFound;
  }

  Result<void> check_backup(BackupRepository& repository, const schema::BackupRecord& backup) {
    TRY(check_record(backup));
    first_loss_ = {};
    for (const schema::GroupBackup& group : backup.groups()) {
      // Without a state, the group could not be copied, which the backup records.
      if (!group.has_state()) continue;
      auto checked = check_group(repository, group);
      // The other groups of a tier are still in use, although this backup cannot be restored.
      if (!checked && (!backup.published() || !is_corruption(checked.error()))) return checked;
      if (first_loss_) first_loss_ = checked;
    }
    return first_loss_;
  }

  Result<void> check_group(BackupRepository& repository, const schema::GroupBackup& group) {
    const GroupId id(group.group());
    TRY_ASSIGN(state, repository.state(group));
    TRY(count(group.state().bytes()));
    if (id == kMetaGroup) return {};
    TRY_ASSIGN(list, repository.list(group));
    TRY(count(group.list().bytes()));
    TRY(check_coverage(list, state));
    is_newest_ = listed_groups_.insert(id).second;
    ShardChains chains;
    for (const schema::BundleRecord& record : list.bundles()) {
      if (!record.has_object()) continue;
      TRY(is_sublist(record) ? check_tier_object(repository, id, record, chains, first_loss_)
                             : check_bundle(repository, id, record, chains));
    }
    return chains.check(state);
  }

  // Checks a sublist or a bundle of format 2. Corruption goes to `loss`, unless that already has an
  // error, and does not end the check: reading a tier can take days, so one run must name all
  // damaged objects.
  //
  // Remembering the chains of each bundle would take 100 MB per TB. They therefore end at an object
  // that a newer backup has read, and only the newest backup has all of them checked.
  Result<void> check_tier_object(BackupRepository& repository, GroupId group,
                                 const schema::BundleRecord& record, ShardChains& chains,
                                 Result<void>& loss) {
    const auto [at, is_new] = tier_objects_.try_emplace(record.object().sha256());
    Result<void>& outcome = at->second;
    if (is_new) {
      const auto read = is_sublist(record)
                            ? read_sublist(repository, group, record, chains, outcome)
                            : read_tier_bundle(repository, group, record, chains);
      if (!read) outcome = read;
      if (!read) TRY(note_damage(repository, read.error()));
      TRY(count(record.object().bytes()));
      if (is_newest_) TRY(check_redundant_objects(repository, record));
    }
    if (loss) loss = outcome;
    return {};
  }

  Result<void> read_sublist(BackupRepository& repository, GroupId group,
                            const schema::BundleRecord& record, ShardChains& chains,
                            Result<void>& loss) {
    TRY_ASSIGN(bundles, repository.bundles_of(group, record));
    for (const schema::BundleRecord& bundle : bundles) {
      if (bundle.has_object()) TRY(check_tier_object(repository, group, bundle, chains, loss));
    }
    return {};
  }

  static Result<void> read_tier_bundle(BackupRepository& repository, GroupId group,
                                       const schema::BundleRecord& bundle, ShardChains& chains) {
    TRY_ASSIGN(batches, repository.bundle(group, bundle));
    chains.pass(ShardChains::after(chains.before(bundle), batches));
    return {};
  }

  // Reads the sidecar of a bundle, or both copies of a sublist.
  Result<void> check_redundant_objects(BackupRepository& repository,
                                       const schema::BundleRecord& record) {
    const auto check = [&](const schema::ObjectName& object) {
      const auto read = repository.get_data(object);
      return read ? Result<void>() : note_damage(repository, read.error());
    };
    if (is_sublist(record)) TRY(check(record.object()));
    const schema::ObjectName& spare = is_sublist(record) ? record.copy() : record.sidecar();
    TRY(check(spare));
    return count(spare.bytes());
  }

  // Returns errors other than corruption.
  Result<void> note_damage(BackupRepository& repository, const Error& error) {
    if (!is_corruption(error)) return std::unexpected(error);
    // Expiry explains a missing object, but not a corrupt one.
    if (!is_newest_ || (error.code() == Errc::kNotFound && has_expired(repository))) return {};
    if (reported_.insert(error.message()).second) found_.damaged.push_back(error.message());
    return {};
  }

  // Backups share most of their bundles, so each is read once.
  Result<void> check_bundle(BackupRepository& repository, GroupId group,
                            const schema::BundleRecord& bundle, ShardChains& chains) {
    const ShardChains::Links before = chains.before(bundle);
    schema::BundleRecord undated = bundle;
    undated.mutable_object()->clear_written_us();
    const auto [at, is_new] = bundles_.try_emplace({undated.SerializeAsString(), before});
    if (is_new) {
      const auto batches = repository.bundle(group, bundle);
      if (batches) {
        at->second = ShardChains::after(before, *batches);
      } else {
        at->second = std::unexpected(batches.error());
      }
      TRY(count(bundle.object().bytes()));
    }
    if (!at->second) return std::unexpected(at->second.error());
    chains.pass(*at->second);
    return {};
  }

  Result<void> count(std::uint64_t bytes) {
    ++found_.objects;
    found_.bytes += bytes;
    return progress_(found_);
  }

  storage::ObjectStore& store_;
  const CopyableFunction<Result<void>(const BackupVerification&)>& progress_;
  const BackupKeys& keys_;
  BackupVerification found_;
  // The chains after each bundle, by its record in the list and the chains before it.
  std::map<std::pair<std::string, ShardChains::Links>, Result<ShardChains::Links>> bundles_;
  // The outcome for each sublist and bundle of format 2, by its hash.
  std::map<std::string, Result<void>> tier_objects_;
  // The messages in found_.damaged.
  std::set<std::string> reported_;
  std::set<GroupId> listed_groups_;
  // True while the newest readable list of a group is checked.
  bool is_newest_ = false;
  // These describe the backup that is being checked.
  std::string name_;
  Result<void> first_loss_;
};

}  // namespace

Result<void> check_record(const schema::BackupRecord& backup) {
  if (const FeatureLevel level(backup.feature_level()); level > kMaxFeatureLevel) {
    return std::unexpected(
        feature_level_error("the backup", level, backup.min_version(), kMaxFeatureLevel));
  }
  if (backup.groups().empty() || backup.groups(0).group() != kMetaGroup.value() ||
      !backup.groups(0).has_state()) {
    return fail(Errc::kCorrupt, "the backup has no cluster metadata");
  }
  for (const schema::GroupBackup& group : backup.groups()) {
    if (group.has_state() || !group.missing().empty()) continue;
    return fail(Errc::kCorrupt, fmt::format("the backup has no data for group {}", group.group()));
  }
  return {};
}

Result<void> PresenceCheck::check(const schema::BackupRecord& backup) {
  if (!listed_) {
    TRY_ASSIGN(data, repository_.all_data());
    data_ = std::move(data);
    listed_ = true;
  }
  for (const schema::GroupBackup& group : backup.groups()) TRY(check_group(group));
  return {};
}

Result<void> PresenceCheck::check_group(const schema::GroupBackup& group) {
  if (group.has_state()) TRY(check_object(group.state()));
  if (!group.has_list() || intact_lists_.contains(group.list().sha256())) return {};
  TRY_ASSIGN(list, repository_.list(group));
  for (const schema::BundleRecord& record : list.bundles()) {
    if (intact_lists_.contains(record.object().sha256())) continue;
    TRY_ASSIGN(bundles, repository_.bundles_of(GroupId(group.group()), record));
    for (const schema::BundleRecord& bundle : bundles) {
      if (bundle.has_object()) TRY(check_object(bundle.object()));
    }
    if (is_sublist(record)) intact_lists_.insert(record.object().sha256());
  }
  intact_lists_.insert(group.list().sha256());
  return {};
}

Result<void> PresenceCheck::check_object(const schema::ObjectName& object) {
  storage::StoredObject& listed = data_[BackupRepository::name_of(object)];
  if (listed.written != WallTime() && listed.bytes == object.bytes() && !listed.archived) return {};
  // It may be listed late, or have been retrieved from the archive. If not, the error says why.
  TRY(repository_.get_data(object));
  listed = {.bytes = object.bytes(), .written = wall_time(1)};
  return {};
}

ShardChains::Links ShardChains::before(const schema::BundleRecord& bundle) const {
  Links links;
  for (const schema::BundleShard& shard : bundle.shards()) {
    const auto known = links_.find(key_of(shard));
    const Link link = known == links_.end() ? Link() : known->second;
    // After a gap the chain is not known.
    if (link.next.value() == shard.first() && shard.lost() == 0) links.emplace(key_of(shard), link);
  }
  return links;
}

ShardChains::Links ShardChains::after(Links links, std::span<const Entry> batches) {
  for (const Entry& batch : batches) {
    const EntryHeader& header = batch.header;
    const auto link = links.find(header.shard);
    if (link == links.end()) continue;
    // The chain covers the batch as it was before, so it is unknown from here on.
    if (has_erased_records(batch.payload.bytes())) {
      links.erase(link);
      continue;
    }
    link->second = {.next = header.base_offset + header.record_count,
                    .chain = shard_chain(link->second.chain,
                                         {.base = header.base_offset,
                                          .count = header.record_count,
                                          .append_time = header.append_time},
                                         batch.payload.bytes())};
  }
  return links;
}

void ShardChains::pass(const Links& links) {
  for (const auto& [key, link] : links) links_.insert_or_assign(key, link);
}

Result<void> ShardChains::check(const schema::GroupState& state) const {
  for (const schema::ShardEnd& shard : state.shards()) {
    const auto link = links_.find(key_of(shard));
    const Hash128 stated{.low = shard.chain_low(), .high = shard.chain_high()};
    // A backup states no chain if records were deleted while it copied them.
    const bool comparable =
        link != links_.end() && link->second.next.value() == shard.next() && stated != Hash128{};
    if (!comparable || link->second.chain == stated) continue;
    return fail(
        Errc::kCorrupt,
        fmt::format("group {}: the records of shard {}/{} do not match the cluster's hash chain",
                    state.group(), shard.stream(), shard.shard()));
  }
  return {};
}

Result<BackupVerification> verify_backups(
    storage::ObjectStore& store,
    const CopyableFunction<Result<void>(const BackupVerification&)>& progress,
    const BackupKeys& keys) {
  return Checker(store, progress, keys).run();
}

}  // namespace lignum::net
