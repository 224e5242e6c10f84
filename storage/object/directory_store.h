#pragma once

// An ObjectStore (object_store.h) that keeps backups in a directory of a local or network file
// system. open_store() creates one for a path or a file:// URL.

#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

// Stores one file per object. Files whose names contain a dot are not objects. Several machines may
// write concurrently. No file stays open between calls, so the disk may be remounted.
class DirectoryStore final : public ObjectStore {
 public:
  // The directory is never created: it may be on a disk that is not mounted. Each method fails with
  // kUnavailable while it is missing.
  explicit DirectoryStore(std::string path) : root_(std::move(path)) {}

  [[nodiscard]] Result<StoredObjects> list(std::string_view directory_path) override;
  [[nodiscard]] Result<void> scan(std::string_view directory_path, const Visitor& visit) override;
  [[nodiscard]] Result<std::vector<std::string>> directories() override;
  [[nodiscard]] Result<StoredObject> find(const std::string& name) override;
  [[nodiscard]] Result<std::vector<std::byte>> get(const std::string& name) override;
  [[nodiscard]] Result<void> put(const std::string& name, Bytes bytes) override;
  [[nodiscard]] Result<void> remove(const std::string& name) override;
  // Returns the modification time of a new file. On a network file system this is the server's
  // clock.
  [[nodiscard]] Result<WallTime> now() override;

 private:
  [[nodiscard]] Result<void> check_root() const;
  // These two list a directory, including names with a dot. Only names_in() sorts them.
  [[nodiscard]] Result<void> for_each_name(
      std::string_view directory_path,
      const CopyableFunction<Result<void>(const std::string&)>& visit) const;
  [[nodiscard]] Result<std::vector<std::string>> names_in(std::string_view directory_path) const;
  // Removes the temporary files of writers that were killed long ago.
  void remove_stale_temp_files(const std::string& directory_path, WallTime now);

  const std::string root_;
  // Directories from which stale temporary files were already removed.
  std::set<std::string> cleaned_directories_;
};

}  // namespace lignum::storage
