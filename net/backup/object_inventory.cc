#include "net/backup/object_inventory.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <set>
#include <string>
#include <vector>

#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/object/object_store.h"
#include "storage/text/encoding.h"

namespace lignum::net {

storage::StoredObject ObjectInventory::Facts::stored() const {
  return {.bytes = listed_bytes,
          .written = listed_written,
          .archived = is_archived,
          .deleted = is_deleted};
}

ObjectInventory::Hash ObjectInventory::to_hash(const std::string& sha256) {
  Hash hash{};
  // A malformed hash becomes zeros. No object has either, so both count as missing.
  if (sha256.size() == hash.size()) std::memcpy(hash.data(), sha256.data(), hash.size());
  return hash;
}

std::string ObjectInventory::to_sha256(const Hash& hash) { return {hash.begin(), hash.end()}; }

const ObjectInventory::Facts* ObjectInventory::find_listed(const schema::ObjectName& object) const {
  const auto found = objects_.find(to_hash(object.sha256()));
  return found != objects_.end() && found->second.is_listed ? &found->second : nullptr;
}

ObjectInventory::Facts& ObjectInventory::facts_of(const schema::ObjectName& object) {
  return objects_[to_hash(object.sha256())];
}

schema::ObjectName ObjectInventory::needed_name(const Objects::value_type& needed) const {
  const auto& [hash, facts] = needed;
  schema::ObjectName object;
  object.set_sha256(to_sha256(hash));
  object.set_bytes(facts.needed_bytes);
  object.set_written_us(to_micros(facts.needed_written));
  object.set_key_id(key_ids_.at(facts.key));
  return object;
}

void ObjectInventory::forget_listing() {
  for (auto& [hash, facts] : objects_) facts.is_listed = false;
}

std::size_t ObjectInventory::memory_bytes() const {
  // The links of a tree node, the header of its allocation, and a pointer in lock_needed().
  constexpr std::size_t kOverheadBytes = 48;
  return objects_.size() * (sizeof(Objects::value_type) + kOverheadBytes);
}

Result<void> ObjectInventory::list() {
  forget_listing();
  const auto add = [this](const std::string& name, const storage::StoredObject& object) {
    // The name of an object is hexadecimal, like that of a cluster.
    Facts& facts = objects_[to_hash(cluster_id(name))];
    facts.is_listed = true;
    facts.listed_bytes = object.bytes;
    facts.listed_written = object.written;
    facts.is_archived = object.archived;
    facts.is_deleted = object.deleted;
  };
  auto scanned = repository_.scan_all_data(add);
  if (!scanned) forget_listing();
  return scanned;
}

bool ObjectInventory::is_listed(const schema::ObjectName& object) const {
  return find_listed(object) != nullptr;
}

storage::StoredObjects ObjectInventory::take_unneeded() {
  storage::StoredObjects unneeded;
  for (const auto& [hash, facts] : objects_) {
    if (facts.is_listed && !facts.is_needed)
      unneeded.emplace(encode_hex(to_sha256(hash)), facts.stored());
  }
  forget_listing();
  return unneeded;
}

Result<WallTime> ObjectInventory::confirm(const schema::ObjectName& object) {
  const std::string name = BackupRepository::name_of(object);
  const Facts* const listed = find_listed(object);
  // Some stores list new objects late.
  TRY_ASSIGN(found, listed != nullptr ? listed->stored()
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
      const Facts* const listed = find_listed(object);
      if (listed == nullptr || listed->listed_written == wall_time(object.written_us())) continue;
      changed.push_back(object);
      read_intact_.emplace(BackupRepository::name_of(object), listed->listed_written);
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
  Facts& facts = facts_of(object);
  if (facts.is_needed) return;
  facts.is_needed = true;
  facts.needed_bytes = object.bytes();
  facts.needed_written = wall_time(object.written_us());
  facts.key =
      static_cast<std::uint32_t>(std::ranges::find(key_ids_, object.key_id()) - key_ids_.begin());
  if (facts.key == key_ids_.size()) key_ids_.push_back(object.key_id());
}

void ObjectInventory::need(const schema::BundleRecord& record) {
  for (const schema::ObjectName& object : objects_of(record)) need(object);
  if (record.has_sidecar()) facts_of(record.sidecar()).is_sidecar = true;
}

std::set<std::string> ObjectInventory::needed_key_ids() const {
  return {key_ids_.begin(), key_ids_.end()};
}

Result<void> ObjectInventory::check_needed() {
  TRY(list());
  for (auto& object : objects_) {
    if (!object.second.is_needed) continue;
    TRY_ASSIGN(written, confirm(needed_name(object)));
    object.second.needed_written = written;
  }
  return {};
}

void ObjectInventory::note_locked(const schema::BundleList& list) {
  for (const schema::BundleRecord& bundle : list.bundles()) {
    for (const schema::ObjectName& object : objects_of(bundle))
      if (!bundle.damaged()) facts_of(object).is_locked = true;
  }
}

void ObjectInventory::note_locked(const schema::BundleRecord& sublist,
                                  const BackupRepository::Bundles& bundles) {
  if (locked_until_ == WallTime()) return;
  if (!facts_of(sublist.object()).is_locked) return;
  for (const schema::BundleRecord& bundle : bundles) facts_of(bundle.object()).is_locked = true;
}

Result<WallTime> ObjectInventory::lock_needed(WallTime now, Duration period) {
  // The store locks the backup's own file when it is written, after this function.
  constexpr Duration kMargin = kHour;
  const WallTime needed = now + period + kMargin;
  // The extra eighth spares the following backups two requests for each bundle.
  WallTime until = needed + period / 8;
  const bool last_suffices = locked_until_ >= needed;
  if (last_suffices) until = std::min(until, locked_until_);
  std::vector<const Objects::value_type*> objects;
  for (const auto& object : objects_) {
    const Facts& facts = object.second;
    if (!facts.is_needed) continue;
    // A sidecar can be rebuilt from its bundle.
    if (facts.is_sidecar || (last_suffices && facts.is_locked)) continue;
    objects.push_back(&object);
  }
  const auto lock = [&](BackupRepository& own, std::size_t i) {
    return own.lock(needed_name(*objects[i]), until);
  };
  TRY(repository_.for_each(objects.size(), lock));
  return until;
}

}  // namespace lignum::net
