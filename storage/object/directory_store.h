#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

// Backups in a directory, such as a disk of another machine: a file for each object. Files whose
// names have a dot are not objects. Several machines may write at once. Keeps nothing open, so the
// disk may be mounted again meanwhile.
class DirectoryStore final : public ObjectStore {
 public:
  // The directory is never created: it may be on a disk that is not mounted. Each method fails with
  // kUnavailable while it is missing.
  explicit DirectoryStore(std::string path) : root_(std::move(path)) {}

  [[nodiscard]] Result<StoredObjects> list(std::string_view directory_path) override;
  [[nodiscard]] Result<std::vector<std::string>> directories() override;
  [[nodiscard]] Result<StoredObject> find(const std::string& name) override;
  [[nodiscard]] Result<std::vector<std::byte>> get(const std::string& name) override;
  [[nodiscard]] Result<void> put(const std::string& name, Bytes bytes) override;
  [[nodiscard]] Result<void> remove(const std::string& name) override;
  // The date that a new file gets: on a network disk that is the clock of its server.
  [[nodiscard]] Result<TimeUs> now() override;

 private:
  [[nodiscard]] Result<void> check_root() const;
  // The names in a folder, also those with a dot.
  [[nodiscard]] Result<std::vector<std::string>> names_in(std::string_view directory_path) const;
  // Removes the temporary files of writers that were killed long ago.
  void remove_stale_temp_files(const std::string& directory_path, TimeUs now);

  const std::string root_;
  // Folders that have no leftovers.
  std::set<std::string> tidy_;
};

}  // namespace lignum::storage
