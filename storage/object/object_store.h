#pragma once

// The interface to the storage that holds backups, such as a directory or an S3 bucket. Backup and
// restore use it; store_url.h opens an implementation.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::storage {

// Maximum size of a backup object. The object that lists a Raft group's bundles (the objects that
// hold its records) grows with the number of shards in each bundle. It reaches this size at about
// 25 TB of records with 20 active shards, but at 0.5 TB with 1,000 (docs/operating/backup.md).
inline constexpr std::uint64_t kObjectBytesMax = std::uint64_t{1} << 30;

// An unfinished backup that has written nothing for this long is considered abandoned. Unreferenced
// objects are retained for the same time, because they may belong to a backup in progress.
inline constexpr Duration kUnfinishedExpiry = 3 * kDay;

struct StoredObject {
  std::uint64_t bytes = 0;
  // When the object was last written, by the clock of the store.
  WallTime written{};
  // The object is in an archive storage class, such as S3 Glacier, which get() cannot read
  // directly.
  bool archived = false;
  // The object was deleted, but a versioned bucket still has old versions of it. See
  // ObjectStore::include_old_versions().
  bool deleted = false;
};
using StoredObjects = std::map<std::string, StoredObject>;

// The settings of a store that decide whether a backup can still be restored later.
struct StorePolicy {
  // For how long the store locks each new object (Object Lock). Empty: it locks none.
  std::optional<Duration> lock_period{};
  // One sentence for each setting that endangers backups.
  std::vector<std::string> warnings{};
};

// What a check of one of the store's settings has found.
struct StoreCheck {
  enum class Verdict : std::uint8_t { kSafe, kUnsafe, kUnknown };
  Verdict verdict = Verdict::kSafe;
  // Why the setting is unsafe, or could not be checked.
  std::string reason{};
};

// Objects have names like "directory/name", made of letters, digits, '-' and '/'. Writes are
// atomic. Not thread-safe; every method blocks. If put() or remove() fails, the change may or may
// not have been applied.
class ObjectStore {
 public:
  virtual ~ObjectStore() = default;
  // Returns the objects directly in `directory`, keyed by the rest of the name. A missing directory
  // is empty. Recently written objects may be missing.
  [[nodiscard]] virtual Result<StoredObjects> list(std::string_view directory) = 0;
  // Passes each object of list() to `visit`, in any order, if possible without holding all of them
  // in memory. After an error, only some have been passed. `visit` must not use the store.
  using Visitor = CopyableFunction<void(const std::string& name, const StoredObject&)>;
  [[nodiscard]] virtual Result<void> scan(std::string_view directory, const Visitor& visit) {
    TRY_ASSIGN(objects, list(directory));
    for (const auto& [name, object] : objects) visit(name, object);
    return {};
  }
  // Returns the names of the top-level directories.
  [[nodiscard]] virtual Result<std::vector<std::string>> directories() = 0;
  // Unlike list(), these two always see recent writes. kNotFound if there is no such object.
  [[nodiscard]] virtual Result<StoredObject> find(const std::string& name) = 0;
  [[nodiscard]] virtual Result<std::vector<std::byte>> get(const std::string& name) = 0;
  // Creates or replaces an object. On success, the object is durable and its content was verified.
  [[nodiscard]] virtual Result<void> put(const std::string& name, Bytes bytes) = 0;
  // Removing a missing object succeeds.
  [[nodiscard]] virtual Result<void> remove(const std::string& name) = 0;
  // Reads the clock that timestamps the objects. Requires write permission.
  [[nodiscard]] virtual Result<WallTime> now() = 0;

  // The defaults of the following methods describe a store without locks and versions. See
  // docs/design/0018-backup.md.

  // Returns the store's settings. Call this after put(), because some settings show only in the
  // reply to a write.
  [[nodiscard]] virtual Result<StorePolicy> policy() { return StorePolicy(); }
  // Unsafe if a lifecycle rule may expire or archive objects whose names begin with `prefix`. Call
  // this after get() or put(): a key that may not read the rules learns of them only from such a
  // reply. Both checks fail only if the store is unavailable.
  [[nodiscard]] virtual Result<StoreCheck> check_lifecycle(const std::string& /*prefix*/) {
    return {};
  }
  // Unsafe if a bucket cannot bring back deleted objects, because it keeps or lists no versions.
  [[nodiscard]] virtual Result<StoreCheck> check_versioning() { return {}; }
  // Extends the lock of an object to at least `until`, by the clock of the store; never shortens
  // it. policy() must have returned a lock period.
  [[nodiscard]] virtual Result<void> lock(const std::string& /*name*/, WallTime /*until*/) {
    return {};
  }
  // From now on list() and directories() also return deleted objects of which a version remains,
  // each with the size of its oldest version, and get_old_version() works. Only for callers that do
  // not write. After an error the store works as before.
  [[nodiscard]] virtual Result<void> include_old_versions() { return {}; }
  // Returns a noncurrent version of an object for which `is_intact` returns true; empty if there is
  // none. Fails if one that may be intact cannot be read.
  using OldVersion = Result<std::optional<std::vector<std::byte>>>;
  [[nodiscard]] virtual OldVersion get_old_version(
      const std::string& /*name*/, const CopyableFunction<bool(Bytes)>& /*is_intact*/) {
    return std::nullopt;
  }

  // Calls `work` for each number below `count`, and returns when all calls have ended. After an
  // error no more calls begin, and it is returned. A remote store makes up to 16 calls at once, on
  // threads of its own, and gives each thread its own connection. So `work` must be thread-safe,
  // and use only the store that it is given.
  using Work = CopyableFunction<Result<void>(ObjectStore&, std::size_t)>;
  [[nodiscard]] virtual Result<void> for_each(std::size_t count, const Work& work) {
    for (std::size_t i = 0; i < count; ++i) TRY(work(*this, i));
    return {};
  }

  // Returns a connection to another location, which includes old versions. This store owns it, and
  // gets it from `open_other` on first use.
  [[nodiscard]] Result<ObjectStore*> other(const std::string& url) {
    if (others_.contains(url)) return others_[url].get();
    TRY_ASSIGN(opened, open_other(url));
    static_cast<void>(opened->include_old_versions());
    return (others_[url] = std::move(opened)).get();
  }
  CopyableFunction<Result<std::shared_ptr<ObjectStore>>(const std::string&)> open_other =
      [](const std::string&) { return fail(Errc::kNotFound, "there is no such location"); };

 private:
  std::map<std::string, std::shared_ptr<ObjectStore>> others_;
};

}  // namespace lignum::storage
