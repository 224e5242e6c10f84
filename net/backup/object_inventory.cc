#include "net/backup/object_inventory.h"

#include <algorithm>
#include <cstddef>
#include <expected>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/object/object_store.h"

namespace lignum::net {

Result<void> ObjectInventory::list() {
  // The listing of a large tier takes hundreds of megabytes.
  listed_.clear();
  TRY_ASSIGN(listed, repository_.all_data());
  listed_ = std::move(listed);
  return {};
}

bool ObjectInventory::is_listed(const schema::ObjectName& object) const {
  return listed_.contains(BackupRepository::name_of(object));
}

storage::StoredObjects ObjectInventory::take_unneeded() {
  for (const auto& [name, object] : needed_) listed_.erase(name);
  return std::exchange(listed_, {});
}

Result<WallTime> ObjectInventory::confirm(const schema::ObjectName& object) {
  const std::string name = BackupRepository::name_of(object);
  const auto listed = listed_.find(name);
  // Some stores list new objects late.
  TRY_ASSIGN(found, listed != listed_.end()
                        ? listed->second
                        : repository_.find(BackupRepository::Part::kData, name));
  // A restore could not read it, so it is copied again.
  if (found.archived) return fail(Errc::kNotFound, name + " is in an archive storage class");
  if (found.bytes == object.bytes() && found.written == wall_time(object.written_us()))
    return found.written;
  if (read_intact_.erase({name, found.written}) > 0) return found.written;
  // Something has written to it since: another backup, a copy of the files, or ransomware.
  const auto read = repository_.get_data(object);
  if (read) return found.written;
  return fail(is_corruption(read.error()) ? Errc::kNotFound : read.error().code(),
              read.error().message());
}

void ObjectInventory::read_changed(const BackupRepository::Bundles& bundles) {
  std::vector<schema::ObjectName> changed;
  for (const schema::BundleRecord& bundle : bundles) {
    for (const schema::ObjectName& object : objects_of(bundle)) {
      const auto listed = listed_.find(BackupRepository::name_of(object));
      if (listed == listed_.end() || listed->second.written == wall_time(object.written_us()))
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

Result<void> ObjectInventory::confirm(schema::BundleList& list) {
  for (schema::BundleRecord& bundle : *list.mutable_bundles()) {
    if (!bundle.has_object()) continue;
    const auto written = confirm(bundle.object());
    if (written) {
      bundle.mutable_object()->set_written_us(to_micros(*written));
    } else if (written.error().code() == Errc::kNotFound) {
      lost_.insert(BackupRepository::name_of(bundle.object()));
    } else {
      return std::unexpected(written.error());
    }
  }
  return {};
}

bool ObjectInventory::is_lost(const schema::ObjectName& bundle) const {
  return lost_.contains(BackupRepository::name_of(bundle));
}

void ObjectInventory::need(const schema::ObjectName& object) {
  needed_.emplace(BackupRepository::name_of(object), object);
}

void ObjectInventory::need(const schema::BundleRecord& record) {
  for (const schema::ObjectName& object : objects_of(record)) need(object);
  if (record.has_sidecar()) sidecars_.insert(BackupRepository::name_of(record.sidecar()));
}

std::set<std::string> ObjectInventory::needed_key_ids() const {
  std::set<std::string> ids;
  for (const auto& [name, object] : needed_) ids.insert(object.key_id());
  return ids;
}

Result<void> ObjectInventory::check_needed() {
  TRY(list());
  for (auto& [name, object] : needed_) {
    TRY_ASSIGN(written, confirm(object));
    object.set_written_us(to_micros(written));
  }
  return {};
}

void ObjectInventory::note_locked(const schema::BundleList& list) {
  for (const schema::BundleRecord& bundle : list.bundles()) {
    for (const schema::ObjectName& object : objects_of(bundle))
      if (!bundle.damaged()) locked_.insert(BackupRepository::name_of(object));
  }
}

void ObjectInventory::note_locked(const schema::BundleRecord& sublist,
                                  const BackupRepository::Bundles& bundles) {
  if (locked_until_ == WallTime()) return;
  if (!locked_.contains(BackupRepository::name_of(sublist.object()))) return;
  for (const schema::BundleRecord& bundle : bundles)
    locked_.insert(BackupRepository::name_of(bundle.object()));
}

Result<WallTime> ObjectInventory::lock_needed(WallTime now, Duration period) {
  // The store locks the backup's own file when it is written, after this function.
  constexpr Duration kMargin = kHour;
  const WallTime needed = now + period + kMargin;
  // The extra eighth spares the following backups two requests for each bundle.
  WallTime until = needed + period / 8;
  const bool last_suffices = locked_until_ >= needed;
  if (last_suffices) until = std::min(until, locked_until_);
  std::vector<const schema::ObjectName*> objects;
  for (const auto& [name, object] : needed_) {
    // A sidecar can be rebuilt from its bundle.
    if (sidecars_.contains(name) || (last_suffices && locked_.contains(name))) continue;
    objects.push_back(&object);
  }
  const auto lock = [&](BackupRepository& own, std::size_t i) {
    return own.lock(*objects[i], until);
  };
  TRY(repository_.for_each(objects.size(), lock));
  return until;
}

}  // namespace lignum::net
