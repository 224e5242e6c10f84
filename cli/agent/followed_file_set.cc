#include "cli/agent/followed_file_set.h"

#include <fmt/format.h>
#include <linux/limits.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <system_error>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/log_file.h"
#include "cli/agent/rotation_rules.h"

namespace lignum::cli {

namespace {

namespace fs = std::filesystem;
using Clock = FollowedFile::Clock;

constexpr std::int64_t kRememberedNs = std::int64_t{24} * 3600 * 1'000'000'000;
// A program may write to a renamed file until it opens the new one.
constexpr std::chrono::minutes kQuietBeforeClose{5};
// The shorter delay that applies if descriptors are scarce, or if kNewerFilesMax newer files have
// been at the same path.
constexpr std::chrono::seconds kQuietBeforeEarlyClose{2};
constexpr std::size_t kNewerFilesMax = 3;
// How long a file that always has new lines keeps its descriptor while others wait for one.
constexpr std::chrono::seconds kTurn{2};
// How often closed files that no pattern matches are checked.
constexpr std::chrono::seconds kCheckEvery{60};
constexpr std::chrono::seconds kCheckOftenEvery{2};

bool has_new_lines(const TrackedFile& tracked, const FileStat& file_stat) {
  return file_stat.bytes != tracked.position || file_stat.written_ns != tracked.written_ns;
}

// At startup, a renamed file is not reopened if its last write is older than this.
constexpr std::int64_t kRecentNs = std::int64_t{300} * 1'000'000'000;

// A rotation truncates a file within this time after copying it.
constexpr std::int64_t kTruncatedWithinNs = 2'000'000'000;
constexpr std::uint64_t kTellingBytes = std::uint64_t{64} << 10;

}  // namespace

FileSet::FileSet(Options options, const FollowState& state, std::int64_t now_ns, Notify tell)
    : options_(std::move(options)),
      notify_(std::move(tell)),
      position_key_(state.position_key),
      first_look_ns_(state.last_scan_ns == 0 ? now_ns : state.last_scan_ns),
      now_ns_(now_ns) {
  load(state.files);
  // Ordered by length, so that a path claims its archives before its rotated names can.
  std::map<std::pair<std::size_t, std::string>, std::vector<TrackedFile>> by_path;
  for (const TrackedFile& tracked : state.files)
    by_path[{tracked.path.size(), tracked.path}].push_back(tracked);
  // A pattern such as app.log* may have found a file of app.log under its rotated name.
  for (const TrackedFile& tracked : state.files) {
    for (const std::string& path : paths_before_rotation(tracked.path)) {
      const auto original = by_path.find({path.size(), path});
      if (original != by_path.end()) original->second.push_back(tracked);
    }
  }
  for (auto& [key, earlier] : by_path) add_archives(key.second, std::move(earlier));
  for (const TrackedFile& tracked : state.files) tell_if_rotated_away(tracked);
}

void FileSet::load(std::vector<TrackedFile> tracked_files) {
  // Registers all files before searching for any, so that none is mistaken for a copy.
  std::unordered_map<std::string, std::int64_t> last_seen;
  for (TrackedFile& tracked : tracked_files) {
    if (tracked.id.birth_ns == 0) {
      // The birth time was not available to the previous run, but may be now.
      if (const auto found = directories_.numbered(tracked.path, tracked.id))
        tracked.id = found->file_stat.id;
    }
    closed_.insert_or_assign(tracked.id, tracked);
    const auto [seen, is_first] = last_seen.try_emplace(tracked.path, tracked.seen_ns);
    if (!is_first && seen->second > tracked.seen_ns) continue;
    seen->second = tracked.seen_ns;
    paths_[tracked.path].last = tracked.id;
  }
  for (TrackedFile& tracked : tracked_files) {
    closed_.erase(tracked.id);
    reopen(std::move(tracked));
  }
}

bool FileSet::look(std::int64_t now_ns) {
  now_ns_ = now_ns;
  added_ = false;
  crowded_ = false;
  undecided_ = false;
  for (const auto& [id, file] : open_) file->is_listed = false;
  std::vector<std::string> found = find_all();
  has_matches_ = !found.empty();
  // The files that got no descriptor last time go first.
  const auto first = std::ranges::find(found, std::exchange(first_visited_, {}));
  if (first != found.end()) std::ranges::rotate(found, first);
  const auto listed = std::exchange(listed_, {});
  for (const std::string& path : found) visit(path);
  // Files that no longer match were renamed, possibly with new lines.
  for (const FileId& id : listed) {
    if (!listed_.contains(id)) check_closed(id);
  }
  return added_;
}

std::vector<std::string> FileSet::find_all() {
  if (options_.list_files) return options_.list_files();
  MatchingFiles found = find_matching_files(options_.patterns, options_.excluded, options_.once);
  for (const std::string& problem : found.problems) tell_unread(problem);
  return std::move(found.paths);
}

void FileSet::visit(const std::string& path) {
  const auto file_stat = stat_path(path);
  if (!file_stat) return;
  if (const auto open = open_.find(file_stat->id); open != open_.end()) {
    open->second->is_listed = true;
    if (open->second->tracked().path == path) open->second->set_seen(now_ns_);
    return;
  }
  const auto closed = closed_.find(file_stat->id);
  if (closed != closed_.end()) listed_.insert(file_stat->id);
  if (closed != closed_.end() && !has_new_lines(closed->second, *file_stat)) {
    closed->second.seen_ns = now_ns_;
    return;
  }
  if (!has_capacity()) {
    if (!crowded_) first_visited_ = path;
    crowded_ = true;
    return;
  }
  if (closed != closed_.end()) {
    const bool was_gone = is_gone(file_stat->id);
    const TrackedFile tracked = std::move(closed->second);
    closed_.erase(closed);
    reopen(tracked);
    if (open_.contains(file_stat->id)) return;
    if (!was_gone && is_gone(tracked.id)) add_archives(tracked.path, {tracked});
  }
  auto file = open(path);
  // The file was just renamed; the next scan finds both files.
  if (!file || file->file_stat().id != file_stat->id) return;
  if (!is_copy(path, *file)) arrive(path, *std::move(file));
}

FileSet::Progress FileSet::read(std::span<char> buffer, Clock::time_point now,
                                std::deque<FollowedRecord>& records, const Send& send) {
  Progress progress;
  bool has_capacity = send();
  waiting_paths_.clear();
  auto next = paths_.lower_bound(first_read_);
  for (std::size_t left = paths_.size(); left > 0; --left) {
    if (next == paths_.end()) next = paths_.begin();
    const bool reads = describe(next->first, next->second) && has_capacity;
    const Progress one = read_path(next->second, reads ? buffer : std::span<char>(), now, records);
    progress.busy = progress.busy || one.busy;
    progress.added = progress.added || one.added;
    ++next;
    if (has_capacity && !records.empty() && !send()) {
      has_capacity = false;
      first_read_ = next == paths_.end() ? std::string() : next->first;
    }
  }
  progress.busy = progress.busy && has_capacity;
  return progress;
}

bool FileSet::describe(const std::string& path, PathFiles& at) {
  if (!options_.describe || at.files.empty()) return true;
  const auto info = options_.describe(path);
  for (const auto& file : at.files) file->info = info;
  if (!info) waiting_paths_.push_back(path);
  return info != nullptr;
}

std::uint64_t FileSet::lag_bytes(const PositionOf& position_of) const {
  std::uint64_t bytes = 0;
  for (const auto& [id, file] : open_) {
    const std::uint64_t sent =
        std::max(position_of(file->number()).value_or(0), file->tracked().position);
    if (file->content() == FileContent::kText)
      bytes += std::max(file->tracked().trace.end, sent) - sent;
  }
  return bytes;
}

bool FileSet::note_beginning(PathFiles& at, std::size_t index, const Sighting& last) {
  FollowedFile& file = *at.files[index];
  tell_if_foreign(file);
  const Missed missed = add_missed_around(at, index, last);
  return missed.before + missed.after > 0 || file.tracked().trace.end > 0;
}

void FileSet::pass_unfinished(FollowedFile* previous, FollowedFile& next,
                              std::deque<FollowedRecord>& records) const {
  // While descriptors are scarce, a file between the two may be closed.
  if (previous != nullptr && (crowded_ || !next.take_over(*previous, records)))
    previous->end_record({}, records);
}

FileSet::Progress FileSet::read_path(PathFiles& at, std::span<char> buffer, Clock::time_point now,
                                     std::deque<FollowedRecord>& records) {
  Progress progress;
  FollowedFile* previous = nullptr;
  for (std::size_t i = 0; i < at.files.size(); ++i) {
    FollowedFile& file = *at.files[i];
    const Sighting last = sighting_of(file.tracked());
    if (file.begins() && note_beginning(at, i, last)) return {.busy = true, .added = true};
    // The content was there before the previous file was found at its end, so its writer has moved
    // on.
    if (!last.was_empty && !buffer.empty())
      pass_unfinished(std::exchange(previous, &file), file, records);
    // Only a listed file is closed before its end, so any other would rest forever.
    const bool rests = crowded_ && file.is_listed && !file.is_linked() && file.age(now) > kTurn;
    const auto got = file.read(rests ? std::span<char>() : buffer, now, records);
    tell_if_other_text(file);
    if (got == FollowedFile::Progress::kReplaced) {
      restart(at, i, records);
      return {.busy = true, .added = true};
    }
    if (last.was_empty &&
        (file.tracked().trace.end > 0 || file.tracked().written_ns != last.written_ns)) {
      // The content has arrived since begins(), and may have replaced other content.
      add_missed_around(at, i, last);
      return {.busy = true, .added = true};
    }
    progress.busy |= got == FollowedFile::Progress::kRead;
    // A file is read only after its predecessor is at its end.
    if (!file.at_end()) buffer = {};
  }
  if (buffer.empty()) return progress;
  for (const auto& file : at.files) file->end_idle_records(now, records);
  return progress;
}

void FileSet::end_records(FollowedFile::Ending ending, std::deque<FollowedRecord>& records) {
  for (const auto& [path, at] : paths_) {
    if (!std::ranges::all_of(at.files, &FollowedFile::at_end)) continue;
    for (const auto& file : at.files) {
      file->end_record(ending, records);
      tell_if_other_text(*file);
    }
  }
}

bool FileSet::is_closable(const FollowedFile& file, std::size_t newer, Clock::time_point now,
                          const PositionOf& position_of) const {
  if ((file.is_listed && !crowded_) || file.is_linked()) return false;
  const std::uint64_t in_log = position_of(file.number()).value_or(file.tracked().position);
  if (in_log != file.records_to()) return false;
  if (!file.at_end()) return file.is_listed && file.age(now) > kTurn;
  const auto quiet = now - file.grown_at();
  if (quiet >= kQuietBeforeClose) return !file.holds_lines();
  // A partial record is buffered.
  if (file.records_to() != file.read_to()) return false;
  if (file.is_listed) return true;
  return quiet >= kQuietBeforeEarlyClose && (crowded_ || newer >= kNewerFilesMax);
}

std::vector<std::uint32_t> FileSet::close_idle_files(Clock::time_point now,
                                                     const PositionOf& position_of) {
  std::vector<std::uint32_t> numbers = std::exchange(ended_, {});
  for (auto& [path, at] : paths_) {
    for (std::size_t i = 0; i < at.files.size();) {
      const FollowedFile& file = *at.files[i];
      if (!is_closable(file, at.files.size() - i - 1, now, position_of)) {
        ++i;
        continue;
      }
      TrackedFile tracked = file.tracked();
      tracked.position = file.at_end() ? file.read_to() : file.records_to();
      numbers.push_back(file.number());
      open_.erase(tracked.id);
      at.files.erase(at.files.begin() + static_cast<std::ptrdiff_t>(i));
      closed_.insert_or_assign(tracked.id, std::move(tracked));
    }
  }
  if (now - checked_at_ >= (crowded_ ? kCheckOftenEvery : kCheckEvery)) {
    checked_at_ = now;
    check_all_closed();
  }
  return numbers;
}

void FileSet::check_closed(const FileId& id) {
  const auto closed = closed_.find(id);
  if (closed == closed_.end()) return;
  TrackedFile tracked = closed->second;
  const auto found = directories_.numbered(tracked.path, id);
  const bool is_last = paths_[tracked.path].last == id;
  if (found &&
      (tracked.is_archive ? tracked.trace.end : found->file_stat.bytes) > tracked.position) {
    if (has_capacity()) {
      closed_.erase(closed);
      reopen(std::move(tracked));
    } else {
      crowded_ = true;
      // The next scan revisits it.
      listed_.insert(id);
    }
  } else if ((!found && !is_last) || now_ns_ - tracked.seen_ns > kRememberedNs) {
    closed_.erase(closed);
  }
}

void FileSet::check_all_closed() {
  std::vector<FileId> ids;
  for (const auto& [id, tracked] : closed_) {
    // visit() checks the others.
    if (!listed_.contains(id)) ids.push_back(id);
  }
  for (const FileId& id : ids) check_closed(id);
  std::erase_if(paths_, [&](const auto& path) {
    const PathFiles& at = path.second;
    return at.files.empty() && !(at.last && closed_.contains(*at.last));
  });
}

std::vector<TrackedFile> FileSet::tracked_files(const PositionOf& position_of) const {
  std::vector<TrackedFile> tracked_files;
  tracked_files.reserve(closed_.size() + open_.size());
  for (const auto& [id, tracked] : closed_) tracked_files.push_back(tracked);
  for (const auto& [path, at] : paths_) {
    for (const auto& file : at.files) {
      tracked_files.push_back(file->tracked());
      tracked_files.back().position =
          position_of(file->number()).value_or(file->tracked().position);
    }
  }
  return tracked_files;
}

void FileSet::recall(std::vector<TrackedFile> tracked_files) {
  // The stream also names the files of other inputs, which have other masks, and any writer can
  // forge a record that names a secret file. A file of ours may be absent during its rotation.
  std::erase_if(tracked_files, [this](const TrackedFile& tracked) {
    const std::string& path = tracked.path;
    const auto finds = [&](const std::string& pattern) {
      return pattern == path || would_find(pattern, path);
    };
    const auto excludes = [&](const std::string& pattern) { return is_excluded(path, pattern); };
    return path.size() >= PATH_MAX || path.contains('\0') ||
           std::ranges::none_of(options_.patterns, finds) ||
           std::ranges::any_of(options_.excluded, excludes);
  });
  open_.clear();
  closed_.clear();
  truncated_.clear();
  paths_.clear();
  load(std::move(tracked_files));
  static_cast<void>(look(now_ns_));
}

void FileSet::set_position_key(const std::string& key) {
  position_key_ = key;
  for (const auto& [path, at] : paths_) {
    for (const auto& file : at.files) file->set_position_key(key);
  }
}

void FileSet::rewind(const std::unordered_map<std::string, FilePosition>& positions) {
  const auto rewound = [&positions](TrackedFile tracked) {
    const auto found = positions.find(tracked.name);
    if (found == positions.end()) return tracked;
    tracked.position = found->second.position;
    tracked.ends = found->second.ends;
    return tracked;
  };
  for (auto& [path, at] : paths_) {
    for (std::unique_ptr<FollowedFile>& file : at.files) {
      auto again = std::make_unique<FollowedFile>(file->number(), rewound(file->tracked()),
                                                  file->take_file(), options_.input, options_.rule,
                                                  position_key_);
      again->is_listed = file->is_listed;
      open_.insert_or_assign(again->tracked().id, again.get());
      file = std::move(again);
    }
  }
  std::vector<TrackedFile> closed;
  for (const auto& [id, tracked] : closed_) {
    if (TrackedFile again = rewound(tracked); again.position < tracked.position)
      closed.push_back(std::move(again));
  }
  for (TrackedFile& tracked : closed) {
    PathFiles& at = paths_[tracked.path];
    closed_.erase(tracked.id);
    reopen(std::move(tracked));
    // Rotated files are read before their successors.
    std::ranges::sort(at.files, {}, [&at](const std::unique_ptr<FollowedFile>& file) {
      return std::pair(file->tracked().id == at.last, file->tracked().written_ns);
    });
  }
}

void FileSet::skip_sent(const std::unordered_map<std::string, FilePosition>& sent) {
  for (const auto& [id, file] : open_) {
    const auto found = sent.find(file->tracked().name);
    if (found != sent.end()) file->skip_to(found->second);
  }
  for (auto& [id, tracked] : closed_) {
    const auto found = sent.find(tracked.name);
    if (found != sent.end()) tracked.position = std::max(tracked.position, found->second.position);
  }
}

// Rotation handling: the following functions locate the content of a file after it was renamed,
// copied, truncated or replaced.

void FileSet::reopen(TrackedFile tracked) {
  if (tracked.is_archive) return reopen_archive(std::move(tracked));
  auto file = find_content(tracked);
  if (!file) {
    truncated_.insert(tracked.id);
    if (!open_.contains(tracked.id)) closed_.insert_or_assign(tracked.id, std::move(tracked));
    return;
  }
  const FileStat file_stat = file->file_stat();
  const auto at_path = stat_path(tracked.path);
  const bool is_at_path = at_path && at_path->id == file_stat.id;
  PathFiles& at = paths_[tracked.path];
  if (is_at_path) at.last = file_stat.id;
  // The original has new content.
  if (tracked.id != file_stat.id) truncated_.insert(tracked.id);
  tracked.id = file_stat.id;
  const bool is_recent = now_ns_ - file_stat.written_ns < kRecentNs;
  if (has_capacity() && (is_at_path || is_recent || file_stat.bytes > tracked.position)) {
    add(at.files.size(), std::move(tracked), *std::move(file));
  } else {
    closed_.insert_or_assign(tracked.id, std::move(tracked));
  }
}

std::optional<LogFile> FileSet::find_original(const TrackedFile& tracked) {
  // Positions recovered from the log do not include the inode.
  const bool is_unknown = tracked.id.device == 0;
  const auto at_path = stat_path(tracked.path);
  if (at_path && (is_unknown || may_be_same(at_path->id, tracked.id))) {
    auto file = open(tracked.path);
    // Otherwise the file was just renamed.
    if (file && file->file_stat().id == at_path->id) return file;
  }
  auto found = directories_.numbered(tracked.path, tracked.id);
  // An empty file without a birth time cannot be distinguished from another file that reuses its
  // inode.
  const bool is_certain = tracked.trace.end > 0 || tracked.id.birth_ns != 0;
  if (!found || (!is_certain && !is_rotated_name(tracked.path, found->path))) return std::nullopt;
  return std::move(found->file);
}

std::optional<LogFile> FileSet::find_content(TrackedFile& tracked) {
  auto original = find_original(tracked);
  if (original) {
    const FileStat file_stat = original->file_stat();
    const bool holds = file_stat.bytes >= tracked.position && original->holds(tracked.trace);
    if (!holds || open_.contains(file_stat.id)) original.reset();
    const auto at_path = stat_path(tracked.path);
    const bool is_at_path = at_path && at_path->id == file_stat.id;
    if (original && (!is_at_path || file_stat.written_ns == tracked.written_ns)) return original;
  }
  // The file may have been truncated and then rewritten with the same first lines.
  auto copy = find_copy(tracked, tracked.position, original ? &*original : nullptr);
  if (!copy) return original;
  // Alternatively the file is unchanged, and another service started with the same lines. Both
  // files are then read again.
  if (original && !copy->is_certain && tracked.trace.end < kTellingBytes) {
    // No content has this trace.
    tracked.trace = {.end = tracked.trace.end, .head = std::nullopt, .tail = ~tracked.trace.tail};
    return std::nullopt;
  }
  return std::move(copy->file);
}

std::optional<DirectoryWatcher::Found> FileSet::find_copy(const TrackedFile& tracked,
                                                          std::uint64_t position,
                                                          const LogFile* original) {
  if (tracked.trace.end == 0) return std::nullopt;
  const std::int64_t found_ns = tracked.found_ns == 0 ? tracked.written_ns : tracked.found_ns;
  auto found = open_rotated(tracked.path, [&](const FileStat& file_stat) {
    return !open_.contains(file_stat.id) && file_stat.id != tracked.id &&
           finished_ns(file_stat) + kClockLagNs >= found_ns;
  });
  std::erase_if(found, [&](const DirectoryWatcher::Found& other) {
    return knows(other.file) || (original != nullptr && original->begins_with(other.file));
  });
  // Prefers the first copy made after the last scan, because later copies hold later content.
  const auto order = [&](const DirectoryWatcher::Found& other) {
    const std::int64_t after = finished_ns(other.file_stat) + kClockLagNs - tracked.seen_ns;
    return std::pair(after < 0, std::abs(after));
  };
  std::ranges::sort(found, {}, order);
  for (DirectoryWatcher::Found& other : found) {
    const bool is_later = finished_ns(other.file_stat) + kClockLagNs >= tracked.written_ns;
    if (is_later && other.file_stat.bytes >= position && other.file.holds(tracked.trace) &&
        other.file.holds(tracked.prefix)) {
      return std::move(other);
    }
  }
  if (original != nullptr) return std::nullopt;
  // The agent saw the program write between the copy and the truncation, so the copy is older than
  // the last write.
  for (DirectoryWatcher::Found& other : found) {
    const bool is_older = finished_ns(other.file_stat) <= tracked.written_ns;
    if (!is_older || !other.file.holds(head_of(tracked.trace))) continue;
    if (other.file_stat.bytes >= position) return std::move(other);
    // Everything in it was read from the original.
    TrackedFile copy = tracked;
    copy.id = other.file_stat.id;
    copy.trace = other.file.trace(other.file_stat.bytes);
    copy.prefix = {};
    copy.position = other.file_stat.bytes;
    copy.written_ns = other.file_stat.written_ns;
    closed_.insert_or_assign(copy.id, std::move(copy));
    break;
  }
  return std::nullopt;
}

void FileSet::arrive(const std::string& path, LogFile file) {
  PathFiles& at = paths_[path];
  if (const auto closed = at.last ? closed_.find(*at.last) : closed_.end();
      closed != closed_.end()) {
    // The file may have grown between the last scan and its rename.
    TrackedFile tracked = std::move(closed->second);
    closed_.erase(closed);
    reopen(std::move(tracked));
  }
  if (continues_last(at, file)) return;
  const auto seen = last_seen(at);
  const FileStat file_stat = file.file_stat();
  const bool skips =
      options_.from_end && !seen && file_stat.birth_ns + kClockLagNs < first_look_ns_;
  at.last = file_stat.id;
  TrackedFile tracked = track_file(path, file, skips ? file_stat.bytes : 0, now_ns_);
  const CurrentFile current{.file = file, .trace = tracked.trace, .is_new = true};
  const std::size_t index = at.files.size();
  const std::size_t missed = seen ? add_missed(path, index, seen->seen_ns, &current).before : 0;
  add_new(index + missed, std::move(tracked), std::move(file));
  if (!seen) return;
  // Older files are compressed first, so a plain file has no compressed successors.
  const auto open = open_.find(seen->id);
  const bool is_deleted =
      open != open_.end() ? open->second->file().file_stat().names == 0 : is_gone(seen->id);
  if (is_deleted || seen->is_archive || seen->id == file_stat.id)
    add_missed_archives(path, index, sighting_of(*seen));
}

bool FileSet::continues_last(PathFiles& at, LogFile& file) {
  if (!at.last) return false;
  const FileStat file_stat = file.file_stat();
  if (const auto open = open_.find(*at.last); open != open_.end()) {
    FollowedFile& before = *open->second;
    const FileStat old = before.file().file_stat();
    // rsync and editors write the copy first and then rename it over the file. A restarting service
    // removes its old log first.
    const bool was_replaced = old.names == 0 && file_stat.id.birth_ns < old.changed_ns;
    if (!was_replaced || old.bytes == 0 || !file.begins_with(before.file())) return false;
    open_.erase(open);
    before.continue_in(std::move(file));
    open_.emplace(file_stat.id, &before);
    at.last = file_stat.id;
    added_ = true;
    return true;
  }
  const auto closed = closed_.find(*at.last);
  if (closed == closed_.end()) return false;
  TrackedFile tracked = closed->second;
  // A reused inode means that the old file was removed first.
  const bool is_longer = tracked.trace.end > 0 && tracked.id.inode != file_stat.id.inode &&
                         file_stat.bytes >= tracked.position && file.holds(tracked.trace) &&
                         file.holds(tracked.prefix);
  if (!is_longer || directories_.numbered(tracked.path, tracked.id)) return false;
  closed_.erase(closed);
  tracked.id = file_stat.id;
  at.last = file_stat.id;
  add(at.files.size(), std::move(tracked), std::move(file));
  return true;
}

void FileSet::restart(PathFiles& at, std::size_t index, std::deque<FollowedRecord>& records) {
  FollowedFile& file = *at.files[index];
  const TrackedFile old = file.tracked();
  open_.erase(old.id);
  truncated_.insert(old.id);
  auto copy = find_copy(old, file.read_to(), nullptr);
  if (!copy) copy = find_archived_copy(old, file.read_to());
  if (copy) {
    tell_lost(old, copy->file.file_stat().bytes);
    file.continue_in(std::move(copy->file));
    open_.emplace(file.tracked().id, &file);
    ++index;
  } else {
    tell_lost(old, file.read_to());
    file.end_record({.last_line = true}, records);
    ended_.push_back(file.number());
    at.files.erase(at.files.begin() + static_cast<std::ptrdiff_t>(index));
  }
  auto again = LogFile::open(old.path);
  if (!again || again->file_stat().id != old.id) {
    // Another file is at the path by now, and the next scan finds it.
    add_missed(old.path, index, old.seen_ns, nullptr);
    return;
  }
  TrackedFile tracked = track_file(old.path, *again, 0, now_ns_);
  const CurrentFile current{.file = *again, .trace = tracked.trace};
  const Missed missed = add_missed(old.path, index, old.seen_ns, &current);
  add_new(index + missed.before, std::move(tracked), *std::move(again));
  add_missed_archives(old.path, index, sighting_of(old));
}

std::vector<DirectoryWatcher::Found> FileSet::find_missed(const std::string& path,
                                                          std::int64_t since_ns,
                                                          const CurrentFile* current) {
  const FileStat now = current != nullptr ? current->file.file_stat() : FileStat();
  std::vector<DirectoryWatcher::Found> missed = open_rotated(path, [&](const FileStat& file_stat) {
    if (open_.contains(file_stat.id) || now.id == file_stat.id) return false;
    return finished_ns(file_stat) + kClockLagNs >= since_ns || truncated_.contains(file_stat.id);
  });
  const auto copies_current = [&](const DirectoryWatcher::Found& other) {
    if (current == nullptr) return false;
    if (current->is_new && other.file_stat.birth_ns <= now.birth_ns) return false;
    // The file is about to be truncated.
    if (now.written_ns <= finished_ns(other.file_stat) && current->file.begins_with(other.file)) {
      return true;
    }
    // Checked second, because the truncation may happen at any moment.
    const FileTrace& trace = current->trace;
    return trace.end > 0 && other.file.holds(trace) && !current->file.holds(trace);
  };
  const PathFiles& at = paths_[path];
  std::erase_if(missed, [&](const DirectoryWatcher::Found& other) {
    // A copy may have overwritten an older one.
    const bool is_new = other.file_stat.birth_ns + kClockLagNs >= since_ns;
    if (!is_new && !other.is_certain && !truncated_.contains(other.file_stat.id)) return true;
    // restart() finds the copy of a file that was truncated.
    const auto is_saved = [&](const auto& file) { return file->is_copied_to(other.file); };
    return knows(other.file) || copies_current(other) || std::ranges::any_of(at.files, is_saved);
  });
  std::ranges::sort(missed, {}, [](const DirectoryWatcher::Found& other) {
    return rotation_order(other.file_stat);
  });
  return missed;
}

FileSet::Missed FileSet::add_missed(const std::string& path, std::size_t index,
                                    std::int64_t since_ns, const CurrentFile* current) {
  std::vector<DirectoryWatcher::Found> missed = find_missed(path, since_ns, current);
  // The current file may have been rotated since it was opened, and so may its successors.
  const auto successor = std::ranges::find_if(missed, [&](const DirectoryWatcher::Found& other) {
    return current != nullptr && is_succeeded_by(path, current->file, other.file_stat);
  });
  const auto before = static_cast<std::size_t>(successor - missed.begin());
  for (std::size_t i = 0; i < missed.size(); ++i) {
    // Steps over the current file if it is in the list already.
    if (i == before && current != nullptr && open_.contains(current->file.file_stat().id)) ++index;
    DirectoryWatcher::Found& other = missed[i];
    TrackedFile tracked = track_file(path, other.file, 0, now_ns_);
    tracked.seen_ns = since_ns;
    add_new(index++, std::move(tracked), std::move(other.file));
  }
  return {.before = before, .after = missed.size() - before};
}

FileSet::Missed FileSet::add_missed_around(PathFiles& at, std::size_t index, const Sighting& last) {
  const FollowedFile& file = *at.files[index];
  const CurrentFile current{.file = file.file(), .trace = file.tracked().trace};
  Missed missed = add_missed(file.tracked().path, index, last.seen_ns, &current);
  if (at.last == file.tracked().id && file.file().file_stat().written_ns != last.written_ns)
    missed.before += add_missed_archives(file.tracked().path, index, last);
  return missed;
}

bool FileSet::is_copy(const std::string& path, const LogFile& other) {
  const FileStat file_stat = other.file_stat();
  const bool is_young = std::abs(now_ns_ - file_stat.birth_ns) < kTruncatedWithinNs;
  for (const std::string& original : paths_before_rotation(path)) {
    const auto at = paths_.find(original);
    if (at == paths_.end()) continue;
    // Two services may begin with the same lines, but not with that many.
    const bool is_certain = path.starts_with(original) || file_stat.bytes >= kTellingBytes;
    for (const auto& file : at->second.files) {
      if (file->is_copied_to(other)) return true;
      // A file found by the same scan as the original already existed.
      const std::int64_t found_ns = file->tracked().found_ns;
      const bool is_younger = found_ns < now_ns_ && file_stat.birth_ns + kClockLagNs > found_ns;
      if (!is_younger || !file->file().begins_with(other)) continue;
      if (!is_certain && !is_young) continue;
      undecided_ = undecided_ || (!is_certain && file_stat.bytes > 0);
      return true;
    }
  }
  return false;
}

void FileSet::reopen_archive(TrackedFile tracked) {
  if (tracked.position < tracked.trace.end) {
    auto found = directories_.numbered(tracked.path, tracked.id);
    if (found && found->file.decompress() && found->file.holds(tracked.trace)) {
      return add_archive(std::move(tracked), std::move(found->file));
    }
    truncated_.insert(tracked.id);
  }
  closed_.insert_or_assign(tracked.id, std::move(tracked));
}

void FileSet::add_archives(const std::string& path, std::vector<TrackedFile> earlier) {
  std::ranges::sort(earlier, {}, [&path](const TrackedFile& tracked) {
    return std::tuple(tracked.path == path, tracked.seen_ns, tracked.written_ns);
  });
  const TrackedFile last = earlier.back();
  const auto at_path = stat_path(path);
  // A file that was empty shows no sign of a truncation.
  const bool may_be_copied = last.trace.end == 0 && at_path && at_path->id == last.id &&
                             at_path->written_ns != last.written_ns;
  // Older files are compressed first, so a plain file has no compressed successors.
  const bool may_have_successors = is_gone(last.id) || last.is_archive || may_be_copied;
  std::erase_if(earlier, [this](const TrackedFile& tracked) {
    return tracked.trace.end == 0 || !is_gone(tracked.id);
  });
  if (earlier.empty() && !may_have_successors) return;
  std::int64_t since_ns = last.written_ns;
  for (const TrackedFile& tracked : earlier) since_ns = std::min(since_ns, tracked.written_ns);

  std::vector<DirectoryWatcher::Found> missed;
  const auto is_recent = [&](const FileStat& archive) { return archive.written_ns >= since_ns; };
  for (DirectoryWatcher::Found& archive : find_archives(path, is_recent)) {
    const std::int64_t written_ns = archive.file_stat.written_ns;
    const auto known = std::ranges::find_if(earlier, [&](const TrackedFile& tracked) {
      return written_ns >= tracked.written_ns && archive.file.holds(tracked.trace) &&
             archive.file.holds(tracked.prefix);
    });
    if (known != earlier.end()) {
      // Some programs give an archive the time of its compression, so an old one can look new.
      if (known->id == last.id) missed.clear();
      resume_in_archive(*known, std::move(archive.file));
      std::erase_if(earlier, [id = known->id](const TrackedFile& other) { return other.id == id; });
    } else if (may_have_successors &&
               written_ns > std::max(last.written_ns, last.seen_ns - kClockLagNs) &&
               !knows_content(path, archive.file)) {
      missed.push_back(std::move(archive));
    }
  }
  for (DirectoryWatcher::Found& archive : missed) {
    TrackedFile tracked = track_file(path, archive.file, 0, now_ns_);
    // The search for missed plain files starts at this time.
    tracked.seen_ns = last.seen_ns;
    add_archive(std::move(tracked), std::move(archive.file));
  }
  // An archive can also be older, or shorter, than what the agent has seen.
  for (const TrackedFile& tracked : earlier) {
    if (auto copy = find_archived_copy(tracked, tracked.position))
      resume_in_archive(tracked, std::move(copy->file));
  }
}

std::optional<DirectoryWatcher::Found> FileSet::find_archived_copy(const TrackedFile& tracked,
                                                                   std::uint64_t position) {
  if (tracked.trace.end == 0 || tracked.is_archive) return std::nullopt;
  const auto is_wanted = [&](const FileStat& other) { return may_be_archive_of(tracked, other); };
  std::optional<DirectoryWatcher::Found> copy;
  for (DirectoryWatcher::Found& archive : find_archives(tracked.path, is_wanted)) {
    if (!is_archive_of(tracked, position, archive.file) ||
        knows_content(tracked.path, archive.file))
      continue;
    copy = std::move(archive);
    // Later archives hold later content, even if it begins with the same lines.
    if (copy->file_stat.written_ns >= tracked.written_ns) break;
  }
  return copy;
}

std::size_t FileSet::add_missed_archives(const std::string& path, std::size_t index,
                                         const Sighting& last) {
  const auto is_wanted = [&](const FileStat& other) { return is_archive_after(last, other); };
  std::size_t added = 0;
  for (DirectoryWatcher::Found& archive : find_archives(path, is_wanted)) {
    // restart() finds the archive of a file that was truncated. Any other file still has its lines.
    const auto is_saved = [&](const auto& file) {
      const LogFile& plain = file->file();
      const bool is_original = file->tracked().id == paths_[path].last &&
                               plain.file_stat().written_ns <= finished_ns(archive.file_stat);
      return (is_original && plain.begins_with(archive.file)) || file->is_copied_to(archive.file);
    };
    if (knows_content(path, archive.file) || std::ranges::any_of(paths_[path].files, is_saved))
      continue;
    TrackedFile tracked = track_file(path, archive.file, 0, now_ns_);
    tracked.seen_ns = last.seen_ns;
    tracked.is_archive = true;
    if (tracked.trace.end > 0)
      add_new(index + added++, std::move(tracked), std::move(archive.file));
  }
  return added;
}

bool FileSet::knows_content(const std::string& path, const LogFile& archive) const {
  const auto is_open = [&](const auto& open) {
    return is_compressed_to(path, open.second->tracked(), &open.second->file(), archive);
  };
  const auto is_closed = [&](const auto& closed) {
    return !is_gone(closed.first) && is_compressed_to(path, closed.second, nullptr, archive);
  };
  return std::ranges::any_of(open_, is_open) || std::ranges::any_of(closed_, is_closed);
}

std::vector<DirectoryWatcher::Found> FileSet::find_archives(
    const std::string& path, const DirectoryWatcher::IsWanted& is_wanted) {
  const auto is_new = [&](const FileStat& file_stat) {
    const FileId& id = file_stat.id;
    return is_wanted(file_stat) && !open_.contains(id) && (!closed_.contains(id) || is_gone(id));
  };
  std::vector<DirectoryWatcher::Found> archives;
  for (auto& found : open_rotated(path, is_new, DirectoryWatcher::Form::kCompressed)) {
    if (found.file.decompress()) {
      archives.push_back(std::move(found));
    } else {
      tell_once(
          fmt::format("'{}' is not an intact gzip file; lines of this rotated file may be missing",
                      found.path.native()));
    }
  }
  // gzip and logrotate keep the time of the last line.
  std::ranges::sort(archives, {}, [](const DirectoryWatcher::Found& archive) {
    return std::pair(archive.file_stat.written_ns, archive.file_stat.birth_ns);
  });
  return archives;
}

void FileSet::resume_in_archive(const TrackedFile& known, LogFile archive) {
  tell_lost(known, archive.file_stat().bytes);
  if (PathFiles& at = paths_[known.path]; at.last == known.id) at.last = archive.file_stat().id;
  closed_.erase(known.id);
  add_archive(known, std::move(archive));
}

void FileSet::add_archive(TrackedFile tracked, LogFile file) {
  const FileStat file_stat = file.file_stat();
  tracked.id = file_stat.id;
  tracked.trace = file.trace(file_stat.bytes);
  tracked.written_ns = file_stat.written_ns;
  tracked.is_archive = true;
  if (tracked.position >= file_stat.bytes) {
    closed_.insert_or_assign(tracked.id, std::move(tracked));
    return;
  }
  const auto& files = paths_[tracked.path].files;
  const auto next = std::ranges::find_if(files, [&](const std::unique_ptr<FollowedFile>& other) {
    return !other->tracked().is_archive || other->tracked().written_ns > file_stat.written_ns;
  });
  add_new(static_cast<std::size_t>(next - files.begin()), std::move(tracked), std::move(file));
}

void FileSet::add_new(std::size_t index, TrackedFile tracked, LogFile file) {
  if (has_capacity()) return add(index, std::move(tracked), std::move(file));
  crowded_ = true;
  added_ = true;
  // The next scan revisits it.
  listed_.insert(tracked.id);
  closed_.insert_or_assign(tracked.id, std::move(tracked));
}

void FileSet::add(std::size_t index, TrackedFile tracked, LogFile file) {
  const FileId id = tracked.id;
  // It has new content.
  closed_.erase(id);
  truncated_.erase(id);
  auto& files = paths_[tracked.path].files;
  const auto added = files.insert(
      files.begin() + static_cast<std::ptrdiff_t>(std::min(index, files.size())),
      std::make_unique<FollowedFile>(next_number_++, std::move(tracked), std::move(file),
                                     options_.input, options_.rule, position_key_));
  open_.insert_or_assign(id, added->get());
  added_ = true;
  tell_if_foreign(**added);
}

void FileSet::tell_lost() const {
  for (const auto& [id, tracked] : closed_) {
    if (truncated_.contains(id)) tell_lost(tracked, tracked.position);
  }
}

void FileSet::tell_lost(const TrackedFile& tracked, std::uint64_t position) const {
  if (position >= tracked.trace.end) return;
  notify_(fmt::format(
      "{} bytes of '{}' were not read: the file was truncated, deleted or compressed first",
      tracked.trace.end - position, tracked.path));
}

// tell_lost() knows only the bytes that the agent has seen. A program may have written many more
// while the agent was stopped.
void FileSet::tell_if_rotated_away(const TrackedFile& tracked) {
  const auto at_path = stat_path(tracked.path);
  if (!at_path || tracked.is_archive || paths_[tracked.path].last != tracked.id) return;
  if (truncated_.contains(tracked.id)) {
    // Otherwise reopen() has found a copy.
    if (!closed_.contains(tracked.id)) return;
    return notify_(fmt::format(
        "'{}' was compressed, truncated, deleted or moved away while the agent was stopped; "
        "lines that it had received meanwhile may be missing",
        tracked.path));
  }
  if (at_path->id == tracked.id) return;
  const auto renamed = directories_.numbered(tracked.path, tracked.id);
  std::error_code error;
  if (!renamed || is_rotated_name(fs::canonical(tracked.path, error), renamed->path)) return;
  const std::string path = fs::path(tracked.path).replace_filename(renamed->path.filename());
  const auto finds = [&path](const std::string& pattern) { return would_find(pattern, path); };
  if (std::ranges::any_of(options_.patterns, finds)) return;
  notify_(fmt::format(
      "'{}' was renamed to '{}' while the agent was stopped. If it was rotated again, those files "
      "are missing; add a pattern that matches such names",
      tracked.path, path));
}

void FileSet::tell_if_foreign(const FollowedFile& file) {
  if (const auto reason = skip_reason(file.tracked().path, file.content())) tell_unread(*reason);
}

void FileSet::tell_if_other_text(const FollowedFile& file) {
  if (!file.has_non_utf8_text()) return;
  tell_once(
      fmt::format("'{}' has text that is not UTF-8; it is stored unchanged, but searches do not "
                  "match words with such characters",
                  file.tracked().path));
}

bool FileSet::knows(const LogFile& file) const {
  const FileStat file_stat = file.file_stat();
  if (open_.contains(file_stat.id)) return true;
  const auto closed = closed_.find(file_stat.id);
  if (closed == closed_.end()) return false;
  const TrackedFile& tracked = closed->second;
  return file_stat.bytes >= tracked.position && file.holds(tracked.trace) &&
         (file_stat.written_ns == tracked.written_ns || file.holds(tracked.prefix));
}

std::optional<TrackedFile> FileSet::last_seen(const PathFiles& at) const {
  std::optional<TrackedFile> last;
  const auto take = [&](const TrackedFile& tracked) {
    if (!last || tracked.seen_ns > last->seen_ns) last = tracked;
  };
  for (const auto& file : at.files) take(file->tracked());
  if (const auto closed = at.last ? closed_.find(*at.last) : closed_.end();
      closed != closed_.end()) {
    take(closed->second);
  }
  return last;
}

std::optional<LogFile> FileSet::open(const std::string& path) {
  auto file = LogFile::open(path);
  if (file) return *std::move(file);
  tell_unread(file.error().message() +
              (options_.once ? "" : "; it is read once it becomes accessible"));
  return std::nullopt;
}

std::vector<DirectoryWatcher::Found> FileSet::open_rotated(
    const std::string& path, const DirectoryWatcher::IsWanted& is_wanted,
    DirectoryWatcher::Form form) {
  std::vector<DirectoryWatcher::Found> found = directories_.rotated(path, is_wanted, form);
  for (const std::string& error : directories_.take_errors()) {
    tell_unread(error + "; lines of this rotated file may be missing");
  }
  return found;
}

void FileSet::tell_unread(const std::string& text) {
  has_unread_ = true;
  tell_once(text);
}

void FileSet::tell_once(const std::string& text) {
  if (told_.insert(text).second) notify_(text);
}

}  // namespace lignum::cli
