#include "jepsen/sim/checker/tier_checker.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/world.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"

namespace lignum::jepsen {

namespace {

// Appends the batches of a bundle, or of a sublist, to `out`. Skips the objects in which no range
// is `wanted`.
Result<void> read_listed_batches(net::BackupRepository& repository, GroupId group,
                                 const schema::BundleRecord& record,
                                 const CopyableFunction<bool(const schema::BundleShard&)>& wanted,
                                 std::vector<Entry>& out) {
  if (!record.has_object() || std::ranges::none_of(record.shards(), wanted)) return {};
  if (net::is_sublist(record)) {
    TRY_ASSIGN(bundles, repository.bundles_of(group, record));
    for (const auto& each : bundles) TRY(read_listed_batches(repository, group, each, wanted, out));
    return {};
  }
  const WithoutBuggify plain;
  TRY_ASSIGN(batches, repository.bundle(group, record));
  out.insert(out.end(), batches.begin(), batches.end());
  return {};
}

}  // namespace

void TierChecker::Contents::add(ShardKey key, OffsetRange range) {
  std::vector<OffsetRange>& known = offsets[key];
  if (known.empty() || known.back().to != range.from) return known.push_back(range);
  known.back().to = range.to;
}

void TierChecker::Contents::add(const Contents& later) {
  names.insert(later.names.begin(), later.names.end());
  for (const auto& [key, ranges] : later.offsets) {
    for (const OffsetRange range : ranges) add(key, range);
  }
}

TierChecker::TierChecker(World& world, MemoryStore& store, std::string cluster,
                         net::BackupKeys keys)
    : world_(world), store_(store), repository_(mirror_, std::move(cluster), std::move(keys)) {
  store.observer = std::bind_front(&TierChecker::on_event, this);
}

std::string TierChecker::path_of(const schema::ObjectName& object) const {
  return repository_.cluster() + "/data/" + net::BackupRepository::name_of(object);
}

Result<TierChecker::Contents> TierChecker::decode(GroupId group,
                                                  const schema::BundleRecord& record) {
  const WithoutBuggify plain;
  Contents contents;
  if (net::is_sublist(record)) {
    TRY_ASSIGN(bundles, repository_.bundles_of(group, record));
    for (const schema::BundleRecord& bundle : bundles) TRY(collect(group, bundle, contents));
    return contents;
  }
  bundles_.insert(path_of(record.object()));
  TRY_ASSIGN(batches, repository_.bundle(group, record));
  for (const Entry& batch : batches) contents.add(batch.header.shard, offsets_of(batch.header));
  return contents;
}

Result<void> TierChecker::collect(GroupId group, const schema::BundleRecord& record,
                                  Contents& out) {
  if (!record.has_object()) return {};
  // Expiry relies on net::objects_of(), so the checker must not.
  for (const schema::ObjectName* object : {&record.object(), &record.sidecar(), &record.copy()}) {
    if (!object->sha256().empty()) out.names.insert(path_of(*object));
  }
  const std::string path = path_of(record.object());
  if (!decoded_.contains(path)) {
    TRY_ASSIGN(contents, decode(group, record));
    decoded_.emplace(path, std::move(contents));
  }
  out.add(decoded_.at(path));
  return {};
}

Result<void> TierChecker::load_published(GroupId id, Group& group) {
  group.contents = {};
  for (const auto& sublist : group.sublists) TRY(collect(id, *sublist, group.contents));
  for (const std::string& name : group.contents.names) {
    if (!mirror_.objects.contains(name)) return fail(Errc::kNotFound, name + " is missing");
    if (expirable_.contains(name))
      world_.violate(Verdict::kSafety, "fencing: an expiry may delete the newly published " + name);
  }
  return {};
}

bool TierChecker::observe(GroupId group, Index applied, const server::TierTable& tier,
                          const std::map<ShardKey, server::Shard>& shards) {
  Group& known = groups_[group];
  if (applied <= known.applied) return false;
  known.applied = applied;
  versions_[group] = tier.version();
  const auto violation = [&](const std::string& what) {
    world_.violate(Verdict::kSafety, fmt::format("coverage: group {}, entry {}: {}", group.value(),
                                                 applied.value(), what));
  };
  if (known.sublists != tier.sublists()) {
    known.sublists = tier.sublists();
    const auto loaded = load_published(group, known);
    if (!loaded) violation("a published object is unusable: " + loaded.error().message());
  }
  for (const auto& [key, shard] : shards) {
    if (shard.local_start <= shard.start) continue;
    world_.faults["tier with offloaded records"] = 1;
    const auto covers = [&shard](OffsetRange range) {
      return range.from <= shard.start && range.to >= shard.local_start;
    };
    if (std::ranges::any_of(known.contents.offsets[key], covers)) continue;
    violation(fmt::format("the bundles lack offloaded offsets in [{}, {}) of shard {}/{}",
                          shard.start.value(), shard.local_start.value(), key.stream.value(),
                          key.shard.value()));
  }
  return true;
}

void TierChecker::check_fencing(const net::BackupResult& result, const Versions& before) {
  for (const schema::GroupBackup& group : result.backup.groups()) {
    const GroupId id(group.group());
    if (!before.contains(id) || versions_.at(id) > before.at(id)) continue;
    world_.violate(
        Verdict::kSafety,
        fmt::format("fencing: a backup is complete, but group {} has kept its tier version",
                    id.value()));
  }
  for (const auto& [name, object] : result.listed_before) {
    const std::string path = repository_.cluster() + "/data/" + name;
    if (state_naming(path).empty()) expirable_.insert(path);
  }
}

void TierChecker::on_backup(const net::BackupResult& result, const Versions& before) {
  const schema::BackupRecord& backup = result.backup;
  if (backup.published() && net::is_complete(backup)) check_fencing(result, before);
  const std::string path = repository_.cluster() + "/backups/" + result.name;
  // A concurrent job may already have expired it.
  if (mirror_.objects.contains(path)) protect(path, backup);
}

void TierChecker::protect(const std::string& path, const schema::BackupRecord& backup) {
  Contents contents;
  for (const schema::GroupBackup& group : backup.groups()) {
    contents.names.insert({path_of(group.state()), path_of(group.list())});
    if (!group.has_list()) continue;
    // Whether the backup is intact is decided by restoring it.
    const auto list = repository_.list(group).value_or(schema::BundleList());
    for (const schema::BundleRecord& record : list.bundles()) {
      if (!collect(GroupId(group.group()), record, contents)) break;
    }
  }
  backups_[path] = std::move(contents.names);
}

std::string TierChecker::state_naming(const std::string& object) const {
  for (const auto& [id, group] : groups_) {
    if (group.contents.names.contains(object)) return fmt::format("group {}", id.value());
  }
  return {};
}

std::string TierChecker::anything_naming(const std::string& object) const {
  for (const auto& [backup, names] : backups_) {
    if (names.contains(object)) return backup;
  }
  return state_naming(object);
}

void TierChecker::on_event(MemoryStore::Event event, const std::string& object) {
  if (event == MemoryStore::Event::kWritten) {
    mirror_.objects[object] = store_.objects.at(object);
    if (schema::BackupRecord held;
        object.contains("/holds/") && parse_proto(held, mirror_.objects[object]))
      protect(object, held);
    return;
  }
  // Only the grace period protects a backup from a deletion that was requested before the backup
  // finished. The tier must survive any delay.
  const bool removed = event == MemoryStore::Event::kRemoved;
  if (const auto user = removed ? state_naming(object) : anything_naming(object); !user.empty()) {
    world_.violate(Verdict::kSafety,
                   fmt::format("deletion: {} is deleted, although {} names it", object, user));
  }
  if (!removed) return;
  mirror_.objects.erase(object);
  backups_.erase(object);
}

std::string TierChecker::find_garbage() const {
  for (const auto& [name, bytes] : store_.objects) {
    const bool is_old_data = name.contains("/data/") && store_.written.at(name) < store_.clock;
    if (is_old_data && anything_naming(name).empty()) return "garbage: nothing names " + name;
  }
  return {};
}

Result<std::vector<Entry>> TierChecker::published_batches() {
  std::vector<Entry> batches;
  const auto all = [](const schema::BundleShard& /*shard*/) { return true; };
  for (const auto& [id, group] : groups_) {
    for (const auto& each : group.sublists)
      TRY(read_listed_batches(repository_, id, *each, all, batches));
  }
  return batches;
}

Result<std::vector<Entry>> read_offloaded(net::BackupRepository& repository, GroupId group,
                                          const server::TierTable& tier, ShardKey key,
                                          const server::Shard& shard) {
  std::vector<Entry> batches;
  if (shard.local_start <= shard.start) return batches;
  const auto wanted = [&](const schema::BundleShard& part) {
    return net::key_of(part) == key && part.end() > shard.start.value();
  };
  for (const auto& sublist : tier.sublists())
    TRY(read_listed_batches(repository, group, *sublist, wanted, batches));
  std::erase_if(batches, [&](const Entry& batch) {
    const OffsetRange offsets = offsets_of(batch.header);
    return batch.header.shard != key || offsets.to <= shard.start ||
           offsets.from >= shard.local_start;
  });
  for (Entry& batch : batches) TRY(erase_records(batch, shard.erased));
  return batches;
}

}  // namespace lignum::jepsen
