#pragma once

// What one attempt of a backup knows about the objects in data/: which the store has, and which the
// backup needs. A backup reuses objects that an expiry, a lifecycle rule or an attacker may have
// deleted or changed, so it trusts none that it has not confirmed (docs/design/0018-backup.md).

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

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

  // Estimates the memory that this object takes.
  [[nodiscard]] std::size_t memory_bytes() const;

 private:
  using Hash = std::array<unsigned char, 32>;
  // A tier has millions of objects, so each has only this, and no string or message.
  struct Facts {
    // From the listing, if `is_listed`.
    std::uint64_t listed_bytes = 0;
    WallTime listed_written{};
    // From the ObjectName of the first call of need(), if `is_needed`. `key` indexes key_ids_.
    std::uint64_t needed_bytes = 0;
    WallTime needed_written{};
    std::uint32_t key = 0;
    bool is_listed : 1 = false;
    bool is_archived : 1 = false;
    bool is_deleted : 1 = false;
    bool is_needed : 1 = false;
    bool is_sidecar : 1 = false;
    bool is_locked : 1 = false;

    [[nodiscard]] storage::StoredObject stored() const;
  };
  using Objects = std::map<Hash, Facts>;

  [[nodiscard]] static Hash to_hash(const std::string& sha256);
  [[nodiscard]] static std::string to_sha256(const Hash& hash);
  // Returns null unless the object is listed.
  [[nodiscard]] const Facts* find_listed(const schema::ObjectName& object) const;
  // Adds the object if it is unknown.
  [[nodiscard]] Facts& facts_of(const schema::ObjectName& object);
  // Returns what need() was given, with the time that check_needed() has last confirmed.
  [[nodiscard]] schema::ObjectName needed_name(const Objects::value_type& needed) const;
  void forget_listing();

  BackupRepository& repository_;
  Objects objects_;
  // The backup keys of the needed objects, each once.
  std::vector<std::string> key_ids_;
  // The objects that read_changed() has found intact, until confirm() asks for them.
  std::set<std::pair<std::string, WallTime>> read_intact_;
  // Like read_intact_, this holds results of BackupRepository::name_of().
  std::set<std::string> lost_;
  WallTime locked_until_;
};

}  // namespace lignum::net
