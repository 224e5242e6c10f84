#pragma once

// Copies the tier of a backup into the directory of a restored cluster. A cluster thus reads and
// deletes only its own objects, and the old directory can be deleted
// (docs/design/0057-tiering.md).

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <utility>

#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"

namespace lignum::server {

// One for each connection of ObjectStore::for_each().
inline constexpr std::size_t kBundlesCopiedAtOnce = 16;

// True for a missing or corrupt object. An outage, a missing key or an archived object is no loss.
[[nodiscard]] inline bool is_lost_object(const Error& error) {
  return error.code() == Errc::kNotFound || error.code() == Errc::kCorrupt;
}

// Blocking. Holds one sublist and up to 16 bundles in memory. The callbacks run on the caller's
// thread.
class TierCopier {
 public:
  struct Deps {
    // Both must outlive the copier. `to` must have the tier marker.
    net::BackupRepository& from;
    net::BackupRepository& to;
    net::BackupRepository::Origin origin;
    // Called for a missing or corrupt bundle or sublist. Unless it fails, the copy lacks it too,
    // and is marked as damaged.
    std::function<Result<void>(const Error&)> on_damage;
    // Called with the bytes of the batches that were just copied. An error ends the copy.
    std::function<Result<void>(std::uint64_t)> progress;
  };
  explicit TierCopier(Deps deps) : deps_(std::move(deps)) {}

  // Copies what an entry of a group's list names, and returns the entry for the copy. Fails as
  // BackupRepository does.
  [[nodiscard]] Result<schema::BundleRecord> copy(const schema::BundleRecord& sublist);

 private:
  // Updates each record to name the copy.
  [[nodiscard]] Result<void> copy_bundles(std::span<schema::BundleRecord> bundles);

  const Deps deps_;
};

}  // namespace lignum::server
