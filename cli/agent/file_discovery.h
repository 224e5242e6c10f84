#pragma once

// Finds the files that `logctl follow` reads: expands file patterns, and locates log files that
// were renamed or copied by log rotation. FileSet calls these functions on each scan.

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/log_file.h"
#include "raft/base/function.h"

namespace lignum::cli {

// Returns true if the pattern matches `path`, as in find_matching_files(), provided that it exists.
[[nodiscard]] bool would_find(const std::string& pattern, const std::string& path);

// Returns true if the pattern matches the file name, or the full path if the pattern contains a
// slash. * also matches slashes.
[[nodiscard]] bool is_excluded(const std::string& path, const std::string& pattern);

// True for names such as app.log.gz.
[[nodiscard]] bool is_compressed(std::string_view path);

struct MatchingFiles {
  std::vector<std::string> paths;
  // A message for each pattern that matches nothing, or nothing that can be read, and for each file
  // or directory that cannot be reached.
  std::vector<std::string> problems;
};
// Returns the uncompressed files that match `patterns` but not `excluded`. `once` says that no scan
// will follow, which changes the wording of the problems.
//
// The paths are in alphabetical order within each directory. Besides *, ? and [...], a pattern may
// use {a,b}, and ** for any number of directories: /srv/**/*.log matches /srv/a.log and
// /srv/x/y/b.log. A leading dot in a name must be matched explicitly.
[[nodiscard]] MatchingFiles find_matching_files(const std::vector<std::string>& patterns,
                                                const std::vector<std::string>& excluded,
                                                bool once);

// Returns the message for a file that is skipped because of its content, or nullopt for text.
[[nodiscard]] std::optional<std::string> skip_reason(const std::string& path, FileContent content);

// Returns true if `other` may be a rotated name of `path` in the same directory: app.log.1,
// app.log-20261123, app.log.old, app.1.log or app-2026-11-23.log for app.log. A short number after
// a hyphen, as in app-1.log, denotes a different log.
[[nodiscard]] bool is_rotated_name(const std::filesystem::path& path,
                                   const std::filesystem::path& other);

// Returns the paths of which `rotated` may be a rotated name.
[[nodiscard]] std::vector<std::string> paths_before_rotation(const std::filesystem::path& rotated);

// Finds rotated files in the directory of the original log.
//
// A directory is listed again only after it has changed, so thousands of logs in it share one
// listing. Not thread-safe.
class DirectoryWatcher {
 public:
  // A file that was found and opened. `path` may refer to another file by now.
  struct Found {
    std::filesystem::path path;
    LogFile file;
    FileStat file_stat;
    // True if only a rotation produces this name, as with app.log.1. In contrast, app.1.log may be
    // the log of another service.
    bool is_certain = false;
  };
  // The caller's filter: returns true for the files that rotated() should return.
  using IsWanted = CopyableFunction<bool(const FileStat& file_stat)>;

  enum class Form : std::uint8_t { kPlain, kCompressed };

  // Opens the wanted files of this form that have a rotated name of `path`. If the
  // directory changes meanwhile, it searches again, and returns the files of all attempts.
  [[nodiscard]] std::vector<Found> rotated(const std::string& path, const IsWanted& is_wanted,
                                           Form form = Form::kPlain);
  // Opens the file that has the inode of `id` in the directory of `path`, whatever its name.
  [[nodiscard]] std::optional<Found> numbered(const std::string& path, const FileId& id);
  // Returns and clears the errors of the wanted files that rotated() could not open.
  [[nodiscard]] std::vector<std::string> take_errors() { return std::exchange(errors_, {}); }

 private:
  struct Listing {
    std::filesystem::file_time_type changed_at;
    // In alphabetical order.
    std::vector<std::string> names;
    // Names by inode. Filled on the first lookup by inode.
    std::unordered_map<std::uint64_t, std::string> numbers;
    // The listing may be older than the last change.
    bool stale = true;
  };
  // Valid until the next call.
  Listing& list(const std::filesystem::path& path);
  // Fills `directory.numbers`.
  static void number(const std::filesystem::path& path, Listing& directory);
  // False if a file may have been renamed since the listing.
  [[nodiscard]] static bool is_current(const std::filesystem::path& path, const Listing& directory);
  // Adds to `found`. Returns false if a file may have been renamed meanwhile.
  [[nodiscard]] bool open_rotated(const std::filesystem::path& path, Form form,
                                  const IsWanted& is_wanted, std::vector<Found>& found);

  std::unordered_map<std::string, Listing> directories_;
  std::vector<std::string> errors_;
};

}  // namespace lignum::cli
