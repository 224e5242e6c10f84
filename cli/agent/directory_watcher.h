#pragma once

// Finds the files that a pattern names, and notices changes in their folders.

#include <cstdint>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "cli/agent/log_file.h"

namespace lignum::cli {

// The paths that a pattern finds now, in alphabetical order for each folder. Besides *, ? and [...]
// it may have {a,b}, and ** for any number of folders: /srv/**/*.log finds /srv/a.log and
// /srv/x/y/b.log. Names with a leading dot are found only by a pattern with that dot.
[[nodiscard]] std::vector<std::string> find_files(const std::string& pattern);

// True if the pattern is the name of the file, or its whole path if the pattern has a slash. * also
// stands for slashes.
[[nodiscard]] bool is_excluded(const std::string& path, const std::string& pattern);

// True for names such as app.log.gz.
[[nodiscard]] bool is_compressed(std::string_view path);

// True if a rotation may have given `other` its name, in the folder of `path`: app.log.1,
// app.log-20261123, app.log.old, app.1.log or app-2026-11-23.log for app.log. A number alone after
// a hyphen, as in app-1.log, is the name of another log.
[[nodiscard]] bool is_rotated_name(const std::filesystem::path& path,
                                   const std::filesystem::path& other);

// The paths for which is_rotated_name() may be true with this one.
[[nodiscard]] std::vector<std::string> paths_before_rotation(const std::filesystem::path& rotated);

// Finds files that were rotated, in the folder of the log that they were.
//
// A folder is listed again only after it has changed, so that thousands of logs in it need one
// listing and not thousands. One thread uses it.
class DirectoryWatcher {
 public:
  // An open file. Its path may be that of another file by now.
  struct Found {
    std::filesystem::path path;
    LogFile file;
    FileStat file_stat;
    // Only a rotation gives such a name: app.log.1. But app.1.log may be the log of another
    // service.
    bool is_certain = false;
  };
  using IsWanted = std::function<bool(const FileStat& file_stat)>;

  // Opens the wanted files with names that a rotation of `path` gives, except for compressed ones.
  [[nodiscard]] std::vector<Found> rotated(const std::string& path, const IsWanted& is_wanted);
  // Opens the file with this number, whatever its name is in the folder of `path`.
  [[nodiscard]] std::optional<Found> numbered(const std::string& path, const FileId& id);

 private:
  struct Listing {
    std::filesystem::file_time_type changed_at;
    // In alphabetical order.
    std::vector<std::string> names;
    // By inode. Filled when a file is looked for by its number.
    std::unordered_map<std::uint64_t, std::string> numbers;
    // The listing is older than the last change, or may be.
    bool stale = true;
  };
  // Valid until the next call.
  Listing& list(const std::filesystem::path& path);
  // Fills `folder.numbers`.
  static void number(const std::filesystem::path& path, Listing& directory);
  // False if a file may have been renamed since the listing.
  [[nodiscard]] static bool is_current(const std::filesystem::path& path, const Listing& directory);
  // False if a file may have been renamed meanwhile.
  [[nodiscard]] bool open_rotated(const std::filesystem::path& path, const IsWanted& is_wanted,
                                  std::vector<Found>& found);

  std::unordered_map<std::string, Listing> directories_;
};

}  // namespace lignum::cli
