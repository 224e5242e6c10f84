#include "cli/agent/file_discovery.h"

#include <dirent.h>
#include <fmt/format.h>
#include <fnmatch.h>
#include <glob.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <filesystem>
#include <iterator>
#include <map>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/agent/log_file.h"
#include "storage/io/sleep.h"

namespace lignum::cli {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view kAnyDirectories = "/**";

// Escapes a path so that, as a glob pattern, it matches only itself.
std::string literal(std::string_view path) {
  std::string pattern;
  for (const char c : path) {
    if (std::string_view(R"(*?[]{},\)").contains(c)) pattern += '\\';
    pattern += c;
  }
  return pattern;
}

// Returns the position of the first "/**" that is a complete path component.
std::size_t find_any_directories(std::string_view pattern) {
  std::size_t at = pattern.find(kAnyDirectories);
  while (at != std::string_view::npos) {
    const std::size_t end = at + kAnyDirectories.size();
    if (end == pattern.size() || pattern[end] == '/') break;
    at = pattern.find(kAnyDirectories, end);
  }
  return at;
}

struct GlobMatches {
  std::vector<std::string> paths;
  // The paths that may be or contain further matches, but cannot be examined, with the reason.
  std::map<std::string, std::error_code> hidden;
};

void find(const std::string& pattern, GlobMatches& matches) {
  // The callbacks of glob() have no argument for a context.
  thread_local GlobMatches* current = nullptr;
  current = &matches;
  static constexpr auto kOnError = [](const char* path, int error) {
    if (error != ENOENT && error != ENOTDIR)
      current->hidden[path] = std::error_code(error, std::generic_category());
    return 0;
  };
  glob_t found{};
  found.gl_opendir = [](const char* path) -> void* { return ::opendir(path); };
  found.gl_readdir = [](void* directory) { return ::readdir(static_cast<DIR*>(directory)); };
  found.gl_closedir = [](void* directory) { ::closedir(static_cast<DIR*>(directory)); };
  found.gl_stat = ::stat;
  // glob() reports a directory that it cannot list, but not a name that it cannot look up.
  found.gl_lstat = [](const char* path, struct stat* status) {
    const int result = ::lstat(path, status);
    if (result != 0) kOnError(path, errno);
    return result;
  };
  if (::glob(pattern.c_str(), GLOB_BRACE | GLOB_ALTDIRFUNC, kOnError, &found) == 0) {
    matches.paths.insert(matches.paths.end(), found.gl_pathv, found.gl_pathv + found.gl_pathc);
  }
  ::globfree(&found);
  current = nullptr;
}

// Like find(), but also expands "**".
void find_at_any_depth(const std::string& pattern, GlobMatches& matches) {
  const std::size_t at = find_any_directories(pattern);
  if (at == std::string::npos) return find(pattern, matches);
  std::string rest = pattern.substr(at + kAnyDirectories.size());
  if (rest.empty()) rest = "/*";
  GlobMatches tops;
  find(pattern.substr(0, at) + "/", tops);
  matches.hidden.merge(tops.hidden);
  std::vector<std::string> directories = std::move(tops.paths);
  for (std::size_t i = 0; i < directories.size(); ++i) {
    std::error_code error;
    // Symbolic links to directories are not followed, because they may form cycles.
    for (fs::directory_iterator next(directories[i], error), end; !error && next != end;
         next.increment(error)) {
      const fs::path& path = next->path();
      std::error_code ignored;
      if (next->is_symlink(ignored) || !next->is_directory(ignored)) continue;
      if (!path.filename().native().starts_with('.')) directories.push_back(path);
    }
  }
  std::ranges::sort(directories);
  for (const std::string& directory : directories) {
    const std::string_view name(directory);
    const std::string in = literal(name.substr(0, name.size() - (name.ends_with('/') ? 1 : 0)));
    find_at_any_depth(in + rest, matches);
  }
}

// Says why a pattern yields nothing to read. Empty if it may.
std::string problem_of_pattern(const std::string& pattern, const GlobMatches& matches, bool once) {
  if (matches.paths.empty()) {
    // The files may be in a directory that cannot be listed.
    if (!matches.hidden.empty()) return {};
    return once ? fmt::format("there is no file '{}'", pattern)
                : fmt::format("no file '{}' yet; it is read once it exists", pattern);
  }
  if (std::ranges::all_of(matches.paths, is_compressed))
    return fmt::format("'{}' is compressed and was skipped; decompress it first", pattern);
  std::error_code error;
  if (!fs::is_directory(pattern, error)) return {};
  return fmt::format("'{0}' is a directory; specify its files: '{0}/*'", pattern);
}

// Says why the file behind a listed path cannot be reached. Empty if it can, or has just been
// removed.
std::string why_unreachable(const std::string& path) {
  std::error_code error;
  if (fs::exists(fs::status(path, error))) return {};
  std::error_code not_a_link;
  const fs::path target = fs::read_symlink(path, not_a_link);
  if (!not_a_link) return fmt::format("it is a link to '{}': {}", target.native(), error.message());
  return error == std::errc::no_such_file_or_directory ? "" : error.message();
}

}  // namespace

bool would_find(const std::string& pattern, const std::string& path) {
  if (::fnmatch(pattern.c_str(), path.c_str(), FNM_PATHNAME | FNM_PERIOD) == 0) return true;
  // fnmatch() knows neither {a,b} nor **, so try each of their expansions.
  const std::size_t close = pattern.find('}');
  const std::size_t open = pattern.rfind('{', close);
  if (close != std::string::npos && open != std::string::npos) {
    const std::string choices = pattern.substr(open + 1, close - open - 1);
    return std::ranges::any_of(choices | std::views::split(','), [&](const auto& choice) {
      return would_find(std::string(pattern).replace(open, close + 1 - open,
                                                     std::string(choice.begin(), choice.end())),
                        path);
    });
  }
  const std::size_t at = find_any_directories(pattern);
  if (at == std::string::npos) return false;
  std::string expanded = std::string(pattern).erase(at, kAnyDirectories.size());
  for (auto depth = std::ranges::count(path, '/'); depth >= 0; --depth) {
    if (would_find(expanded, path)) return true;
    expanded.insert(at, "/*");
  }
  return false;
}

bool is_excluded(const std::string& path, const std::string& pattern) {
  const bool whole = pattern.contains('/');
  return ::fnmatch(pattern.c_str(), whole ? path.c_str() : fs::path(path).filename().c_str(), 0) ==
         0;
}

namespace {

namespace fs = std::filesystem;

// A rotation renames only a few files. In a directory that keeps changing, a file is missed only if
// it is renamed during each of these attempts.
constexpr int kAttemptsMax = 20;
constexpr std::size_t kDirectoriesMax = 1000;
// Two changes within one tick of the kernel clock leave a directory with the same modification
// time.
constexpr std::chrono::milliseconds kTick{10};

// Resolves symbolic links.
fs::path real_path(const std::string& path) {
  std::error_code error;
  fs::path real = fs::canonical(path, error);
  return error ? fs::path(path) : real;
}

// Returns true for a rotation suffix, including its separator: .1, .old, -20261123, _2026-11-23.
bool is_rotation(std::string_view added) {
  static constexpr std::array<std::string_view, 5> kWords = {".old", ".bak", ".prev", ".save",
                                                             ".last"};
  if (std::ranges::find(kWords, added) != kWords.end()) return true;
  const std::string_view rest = added.substr(std::min<std::size_t>(1, added.size()));
  const auto digits =
      std::ranges::find_if_not(rest, [](unsigned char c) { return std::isdigit(c) != 0; }) -
      rest.begin();
  if (added.starts_with('.')) return digits > 0;
  // A year, or a time in seconds.
  return (added.starts_with('-') || added.starts_with('_')) && digits >= 4;
}

bool is_rotated_as(const fs::path& path, const fs::path& other, DirectoryWatcher::Form form) {
  if (!is_compressed(other.native())) {
    return form == DirectoryWatcher::Form::kPlain && is_rotated_name(path, other);
  }
  if (form != DirectoryWatcher::Form::kCompressed) return false;
  const fs::path plain = fs::path(other).replace_extension();
  // While both forms of a rotated file exist, the plain one is read.
  return plain == path || (is_rotated_name(path, plain) && !stat_path(plain));
}

}  // namespace

bool is_compressed(std::string_view path) {
  static constexpr std::array<std::string_view, 9> kEndings = {
      ".gz", ".xz", ".bz2", ".zst", ".lz4", ".Z", ".zip", ".lzma", ".br"};
  return std::ranges::any_of(kEndings, [&](auto ending) { return path.ends_with(ending); });
}

MatchingFiles find_matching_files(const std::vector<std::string>& patterns,
                                  const std::vector<std::string>& excluded, bool once) {
  const auto is_left_out = [&](const std::string& path) {
    return std::ranges::any_of(
        excluded, [&](const std::string& pattern) { return is_excluded(path, pattern); });
  };
  const std::string_view later = once ? "" : "; it is read once it becomes accessible";
  MatchingFiles all;
  for (const std::string& pattern : patterns) {
    GlobMatches matches;
    find_at_any_depth(pattern, matches);
    // The name may contain glob characters.
    if (matches.paths.empty() && stat_path(pattern)) matches.paths.push_back(pattern);
    if (std::string problem = problem_of_pattern(pattern, matches, once); !problem.empty())
      all.problems.push_back(std::move(problem));
    for (const auto& [path, why] : matches.hidden) {
      if (is_left_out(path) || is_left_out(path + "/")) continue;
      all.problems.push_back(fmt::format("cannot open '{}': {}{}", path, why.message(), later));
    }
    std::ranges::move(matches.paths, std::back_inserter(all.paths));
  }
  std::erase_if(all.paths,
                [&](const std::string& path) { return is_compressed(path) || is_left_out(path); });
  for (const std::string& path : all.paths) {
    if (const std::string why = why_unreachable(path); !why.empty())
      all.problems.push_back(fmt::format("cannot open '{}': {}{}", path, why, later));
  }
  return all;
}

std::optional<std::string> skip_reason(const std::string& path, FileContent content) {
  switch (content) {
    case FileContent::kText:
      break;
    case FileContent::kUtf16:
      return fmt::format(
          "'{0}' is UTF-16 and was skipped; append it with: iconv -f UTF-16 -t UTF-8 "
          "'{0}' | logctl append STREAM",
          path);
    case FileContent::kJournal:
      return fmt::format(
          "'{}' is a systemd journal and was skipped; read its directory with: "
          "--journal-dir '{}'",
          path, fs::path(path).parent_path().native());
    case FileContent::kCompressed:
      return fmt::format("'{}' is compressed and was skipped; decompress it first", path);
  }
  return std::nullopt;
}

bool is_rotated_name(const fs::path& path, const fs::path& other) {
  if (other.parent_path() != path.parent_path()) return false;
  const std::string name = path.filename();
  const std::string other_name = other.filename();
  if (other_name.size() <= name.size()) return false;
  const std::string_view added(other_name);
  if (added.starts_with(name)) return is_rotation(added.substr(name.size()));
  const std::string stem = path.stem();
  const std::string ending = path.extension();
  if (ending.empty() || !added.starts_with(stem) || !added.ends_with(ending)) return false;
  return is_rotation(added.substr(
      stem.size(), added.size() - std::min(added.size(), stem.size() + ending.size())));
}

std::vector<std::string> paths_before_rotation(const fs::path& rotated) {
  const std::string name = rotated.filename();
  std::vector<std::string> paths;
  for (std::size_t at = name.find_first_of(".-_", 1); at != std::string::npos;
       at = name.find_first_of(".-_", at + 1)) {
    for (const std::string& ending : {std::string(), rotated.extension().string()}) {
      fs::path path = rotated.parent_path() / (name.substr(0, at) + ending);
      if (is_rotated_name(path, rotated)) paths.push_back(std::move(path));
    }
  }
  return paths;
}

DirectoryWatcher::Listing& DirectoryWatcher::list(const fs::path& path) {
  if (directories_.size() >= kDirectoriesMax) directories_.clear();
  Listing& directory = directories_[path];
  std::error_code error;
  // Read first, because any change after this time must give the directory another timestamp.
  const auto now = fs::file_time_type::clock::now();
  const auto changed_at = fs::last_write_time(path, error);
  if (!directory.stale && directory.changed_at == changed_at) return directory;
  directory = {.changed_at = changed_at, .names = {}, .numbers = {}, .stale = false};
  if (error) return directory;
  for (fs::directory_iterator at(path, error), end; !error && at != end; at.increment(error)) {
    directory.names.push_back(at->path().filename());
  }
  std::ranges::sort(directory.names);
  directory.stale = error || now - changed_at < kTick;
  return directory;
}

bool DirectoryWatcher::is_current(const fs::path& path, const Listing& directory) {
  std::error_code error;
  return !directory.stale && fs::last_write_time(path, error) == directory.changed_at;
}

bool DirectoryWatcher::open_rotated(const fs::path& path, Form form, const IsWanted& is_wanted,
                                    std::vector<Found>& found) {
  const Listing& directory = list(path.parent_path());
  const std::string stem = path.stem();
  bool is_complete = true;
  for (auto name = std::ranges::lower_bound(directory.names, stem);
       name != directory.names.end() && name->starts_with(stem); ++name) {
    fs::path other = path.parent_path() / *name;
    if (!is_rotated_as(path, other, form)) continue;
    const auto file_stat = stat_path(other);
    if (!file_stat || !is_wanted(*file_stat)) continue;
    // A rotation may have renamed a file that was already opened under its previous name.
    const auto is_same = [&](const Found& earlier) {
      return earlier.file_stat.id == file_stat->id;
    };
    if (std::ranges::any_of(found, is_same)) continue;
    auto file = LogFile::open(other);
    if (!file) {
      if (stat_path(other)) errors_.push_back(file.error().message());
      continue;
    }
    const FileStat opened = file->file_stat();
    if (opened.id != file_stat->id) {
      is_complete = false;
      continue;
    }
    found.push_back({.path = std::move(other),
                     .file = *std::move(file),
                     .file_stat = opened,
                     .is_certain = name->starts_with(path.filename().native())});
  }
  return is_complete && is_current(path.parent_path(), directory);
}

std::vector<DirectoryWatcher::Found> DirectoryWatcher::rotated(const std::string& path,
                                                               const IsWanted& is_wanted,
                                                               Form form) {
  const fs::path real = real_path(path);
  std::vector<Found> found;
  for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
    if (open_rotated(real, form, is_wanted, found)) break;
    interruptible_sleep(std::chrono::milliseconds(1));
  }
  // A copy may have been completed since it was opened.
  for (Found& other : found) other.file_stat = other.file.file_stat();
  return found;
}

void DirectoryWatcher::number(const fs::path& path, Listing& directory) {
  for (const std::string& name : directory.names) {
    if (const auto file_stat = stat_path(path / name))
      directory.numbers[file_stat->id.inode] = name;
  }
}

std::optional<DirectoryWatcher::Found> DirectoryWatcher::numbered(const std::string& path,
                                                                  const FileId& id) {
  const fs::path parent = real_path(path).parent_path();
  for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
    Listing& directory = list(parent);
    if (directory.numbers.empty()) number(parent, directory);
    const auto name = directory.numbers.find(id.inode);
    if (name != directory.numbers.end()) {
      fs::path other = parent / name->second;
      auto file = LogFile::open(other);
      const FileStat file_stat = file ? file->file_stat() : FileStat{};
      if (file && may_be_same(file_stat.id, id)) {
        return Found{.path = std::move(other), .file = *std::move(file), .file_stat = file_stat};
      }
    }
    if (is_current(parent, directory)) return std::nullopt;
    interruptible_sleep(std::chrono::milliseconds(1));
  }
  return std::nullopt;
}

}  // namespace lignum::cli
