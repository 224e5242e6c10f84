#include "storage/object/directory_store.h"

#include <sys/fsuid.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <filesystem>
#include <random>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <sys/types.h>
#include <unistd.h>
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/io/background_io.h"
#include "storage/io/file.h"
#include "storage/io/posix_file.h"
#include "storage/object/object_store.h"

namespace lignum::storage {

namespace {

constexpr std::string_view kTemporaryEnd = ".lignum-tmp";

struct ObjectPath {
  std::string directory_path;
  std::string file;
};

ObjectPath location_of(const std::string& name) {
  const std::size_t slash = name.rfind('/');
  return {.directory_path = name.substr(0, slash), .file = name.substr(slash + 1)};
}

bool is_object(std::string_view file) { return !file.contains('.'); }

// Other machines may write the same object at the same time.
std::string temporary_name() {
  std::random_device random;
  return fmt::format("{:08x}{:08x}{}", random(), random(), kTemporaryEnd);
}

std::unexpected<Error> file_error(const std::string& path, std::error_code error) {
  if (error == std::errc::no_such_file_or_directory) {
    return fail(Errc::kNotFound, path + " is missing");
  }
  const bool refused =
      error == std::errc::permission_denied || error == std::errc::operation_not_permitted;
  return fail(refused ? Errc::kPermissionDenied : Errc::kIo,
              fmt::format("{}: {}", path, error.message()));
}

// Takes the size from the open file, because another writer may replace `name` at any time. `path`
// names the file in errors.
Result<std::vector<std::byte>> read_object(Directory& directory, const std::string& name,
                                           const std::string& path) {
  TRY_ASSIGN(file, directory.open(name, OpenMode::kRead));
  TRY_ASSIGN(size, file->size());
  if (size > kObjectBytesMax) return fail(Errc::kCorrupt, path + " is corrupt: it is too large");
  std::vector<std::byte> bytes(size);
  const auto read = file->read_at(0, bytes);
  // A bad sector corrupts only this object; the others may be intact.
  if (!read) return fail(Errc::kCorrupt, read.error().message());
  bytes.resize(*read);
  return bytes;
}

Result<void> check_written(Directory& directory, const std::string& temporary,
                           const std::string& path, Bytes bytes) {
  TRY_ASSIGN(stored, read_object(directory, temporary, path));
  if (std::ranges::equal(stored, bytes)) return {};
  return fail(Errc::kIo, path + " differs from the data that was written; check the disk");
}

// Writes, syncs and verifies a temporary file, then durably renames it.
Result<void> write_file(const std::string& directory_path, const std::string& name, Bytes bytes) {
  const BackgroundIo background;
  TRY_ASSIGN(directory, open_posix_directory(directory_path));
  const std::string temporary = temporary_name();
  TRY_ASSIGN(file, directory->open(temporary, OpenMode::kCreate));
  auto written = file->write_at(0, bytes);
  if (written) written = file->sync();
  // After the rename, the name might already belong to the file of another writer.
  if (written) written = check_written(*directory, temporary, directory_path + "/" + name, bytes);
  if (written) written = directory->rename(temporary, name);
  if (written) return directory->sync();
  static_cast<void>(directory->remove(temporary));
  return written;
}

// Files that root writes belong to the owner of the cluster's directory, or else of the store.
// Otherwise one backup with sudo would lock the node out of its own backups.
Result<void> write_as_owner(const std::string& root, const ObjectPath& location, Bytes bytes) {
  const std::string directory_path = root + "/" + location.directory_path;
  const std::string cluster =
      root + "/" + location.directory_path.substr(0, location.directory_path.find('/'));
  struct stat owner{};
  const bool is_known = ::stat(cluster.c_str(), &owner) == 0 || ::stat(root.c_str(), &owner) == 0;
  if (::geteuid() == 0 && is_known && owner.st_uid != 0) {
    // For this thread only.
    const int group = ::setfsgid(owner.st_gid);
    ::setfsuid(owner.st_uid);
    auto written = write_file(directory_path, location.file, bytes);
    ::setfsuid(0);
    ::setfsgid(static_cast<gid_t>(group));
    if (written || written.error().code() != Errc::kPermissionDenied) return written;
  }
  return write_file(directory_path, location.file, bytes);
}

}  // namespace

Result<void> DirectoryStore::check_root() const {
  std::error_code error;
  if (std::filesystem::is_directory(root_, error)) return {};
  return fail(Errc::kUnavailable, root_ + " is gone; is the disk mounted?");
}

Result<void> DirectoryStore::for_each_name(
    std::string_view directory_path,
    const CopyableFunction<Result<void>(const std::string&)>& visit) const {
  TRY(check_root());
  const std::string path = fmt::format("{}/{}", root_, directory_path);
  std::error_code error;
  for (std::filesystem::directory_iterator each(path, error), end; !error && each != end;
       each.increment(error)) {
    TRY(visit(each->path().filename()));
  }
  if (error && error != std::errc::no_such_file_or_directory) return file_error(path, error);
  return {};
}

Result<std::vector<std::string>> DirectoryStore::names_in(std::string_view directory_path) const {
  std::vector<std::string> names;
  const auto add = [&names](const std::string& name) -> Result<void> {
    names.push_back(name);
    return {};
  };
  TRY(for_each_name(directory_path, add));
  std::ranges::sort(names);
  return names;
}

Result<StoredObjects> DirectoryStore::list(std::string_view directory_path) {
  StoredObjects objects;
  const auto add = [&objects](const std::string& name, const StoredObject& object) {
    objects.emplace(name, object);
  };
  TRY(scan(directory_path, add));
  return objects;
}

Result<void> DirectoryStore::scan(std::string_view directory_path, const Visitor& visit) {
  return for_each_name(directory_path, [&](const std::string& name) -> Result<void> {
    if (!is_object(name)) return {};
    const auto object = find(fmt::format("{}/{}", directory_path, name));
    if (object) visit(name, *object);
    // Another process may be removing old backups concurrently.
    if (!object && object.error().code() != Errc::kNotFound) return std::unexpected(object.error());
    return {};
  });
}

Result<std::vector<std::string>> DirectoryStore::directories() {
  TRY_ASSIGN(names, names_in(""));
  std::erase_if(names, [](const std::string& name) { return !is_object(name); });
  return names;
}

Result<StoredObject> DirectoryStore::find(const std::string& name) {
  const std::string path = root_ + "/" + name;
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0) {
    const std::error_code error(errno, std::generic_category());
    TRY(check_root());
    return file_error(path, error);
  }
  if (!S_ISREG(info.st_mode)) return fail(Errc::kNotFound, path + " is not a file");
  return StoredObject{
      .bytes = static_cast<std::uint64_t>(info.st_size),
      .written = WallTime(info.st_mtim.tv_sec * kSecond) + Duration(info.st_mtim.tv_nsec / 1000)};
}

Result<std::vector<std::byte>> DirectoryStore::get(const std::string& name) {
  // Checked first, because a missing directory would be created.
  TRY(find(name));
  const ObjectPath location = location_of(name);
  TRY_ASSIGN(directory, open_posix_directory(root_ + "/" + location.directory_path));
  return read_object(*directory, location.file, root_ + "/" + name);
}

Result<void> DirectoryStore::put(const std::string& name, Bytes bytes) {
  TRY(check_root());
  const ObjectPath location = location_of(name);
  TRY(write_as_owner(root_, location, bytes));
  TRY_ASSIGN(object, find(name));
  if (cleaned_directories_.insert(location.directory_path).second)
    remove_stale_temp_files(location.directory_path, object.written);
  return {};
}

void DirectoryStore::remove_stale_temp_files(const std::string& directory_path, WallTime now) {
  for (const std::string& file : names_in(directory_path).value_or(std::vector<std::string>())) {
    if (!file.ends_with(kTemporaryEnd)) continue;
    const std::string name = fmt::format("{}/{}", directory_path, file);
    const auto object = find(name);
    if (object && object->written + kUnfinishedExpiry < now) static_cast<void>(remove(name));
  }
}

Result<void> DirectoryStore::remove(const std::string& name) {
  TRY(check_root());
  const std::string path = root_ + "/" + name;
  std::error_code error;
  std::filesystem::remove(path, error);
  if (error) return file_error(path, error);
  return {};
}

Result<WallTime> DirectoryStore::now() {
  TRY(check_root());
  TRY_ASSIGN(directory, open_posix_directory(root_));
  const std::string name = temporary_name();
  if (const auto made = directory->open(name, OpenMode::kCreate); !made) {
    const std::string& why = made.error().message();
    return fail(
        made.error().code(),
        fmt::format(
            "cannot write to {}{}{}", root_, why.substr(std::min(why.rfind(':'), why.size())),
            why.contains("Read-only") ? "; a systemd service needs ReadWritePaths= for it" : ""));
  }
  const auto object = find(name);
  // A directory may allow creating files but not deleting them.
  static_cast<void>(remove(name));
  if (!object) return std::unexpected(object.error());
  return object->written;
}

}  // namespace lignum::storage
