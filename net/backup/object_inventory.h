#pragma once

// What one attempt of a backup knows about the objects in data/: which the store has, and which the
// backup needs. A backup reuses objects that an expiry, a lifecycle rule or an attacker may have
// deleted or changed, so it trusts none that it has not confirmed (docs/design/0018-backup.md).

#include <map>
#include <set>
#include <string>
#include <utility>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/object/object_store.h"

namespace lignum::net {

// Not thread-safe. Methods that return a Result block on the store, and fail if it does.
class ObjectInventory {
 public:
  // `repository` must outlive this object.
  explicit ObjectInventory(BackupRepository& repository) : repository_(repository) {}

  // Lists data/, and forgets the previous listing.
  [[nodiscard]] Result<void> list();
  [[nodiscard]] bool is_listed(const schema::ObjectName& object) const;
  // Moves out the listed objects that the backup does not need. Nothing is listed afterward.
  [[nodiscard]] storage::StoredObjects take_unneeded();

  // Returns an object's modification time. kNotFound if it is missing or its content has changed.
  [[nodiscard]] Result<WallTime> confirm(const schema::ObjectName& object);
  // Does the downloads of confirm() for these bundles in parallel. After a tier was copied to
  // another location, all its objects need one. Blocks.
  void read_changed(const BackupRepository::Bundles& bundles);
  // Updates the modification times of a list of format 1, and notes its bundles that are lost.
  [[nodiscard]] Result<void> confirm(schema::BundleList& list);
  [[nodiscard]] bool is_lost(const schema::ObjectName& bundle) const;

  void need(const schema::ObjectName& object);
  // Adds all objects of an entry of a list.
  void need(const schema::BundleRecord& record);
  // Returns the backup keys that encrypt the needed objects. "" stands for no encryption.
  [[nodiscard]] std::set<std::string> needed_key_ids() const;
  // Lists data/ again, and confirms all needed objects.
  [[nodiscard]] Result<void> check_needed();

  // These three note what the last backup has locked, which spares lock_needed() its requests: the
  // time, the objects of one of its lists, and the bundles of a sublist if such a list has it.
  void set_locked_until(WallTime until) { locked_until_ = until; }
  void note_locked(const schema::BundleList& list);
  void note_locked(const schema::BundleRecord& sublist, const BackupRepository::Bundles& bundles);
  // Locks the needed objects for at least `period` from `now`, with a margin. Returns until when.
  [[nodiscard]] Result<WallTime> lock_needed(WallTime now, Duration period);

 private:
  BackupRepository& repository_;
  storage::StoredObjects listed_;
  // The objects that read_changed() has found intact, until confirm() asks for them.
  std::set<std::pair<std::string, WallTime>> read_intact_;
  // The remaining containers are keyed by BackupRepository::name_of().
  std::set<std::string> lost_;
  std::map<std::string, schema::ObjectName> needed_;
  std::set<std::string> sidecars_;
  std::set<std::string> locked_;
  WallTime locked_until_;
};

}  // namespace lignum::net
