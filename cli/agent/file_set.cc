#include "cli/agent/file_set.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <iterator>
#include <memory>
#include <optional>
#include <random>
#include <span>
#include <string>
#include <system_error>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/directory_watcher.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/log_file.h"

namespace lignum::cli {

namespace {

namespace fs = std::filesystem;
using Clock = FollowedFile::Clock;

constexpr std::int64_t kRememberedNs = std::int64_t{24} * 3600 * 1'000'000'000;
// A program may write to a renamed file until it opens the new one.
constexpr std::chrono::minutes kQuietBeforeClose{5};
// The same if descriptors are short, or if so many files were at its path since.
constexpr std::chrono::seconds kQuietBeforeEarlyClose{2};
constexpr std::size_t kNewerFilesMax = 3;
// How long a file that always has new lines keeps its descriptor while others wait for one.
constexpr std::chrono::seconds kTurn{2};
// How often closed files are looked at that no pattern finds.
constexpr std::chrono::seconds kCheckEvery{60};
constexpr std::chrono::seconds kCheckOftenEvery{2};

bool has_new_lines(const FileMark& mark, const FileFacts& facts) {
  return facts.bytes != mark.position || facts.written_ns != mark.written_ns;
}

// A renamed file that was written before that is not opened at a start.
constexpr std::int64_t kRecentNs = std::int64_t{300} * 1'000'000'000;

// A rotation truncates a file so soon after it has copied it.
constexpr std::int64_t kTruncatedWithinNs = 2'000'000'000;
constexpr std::uint64_t kTellingBytes = std::uint64_t{64} << 10;

std::string random_name() {
  std::random_device random;
  return fmt::format("{:06x}{:06x}", random() & 0xFFFFFFU, random() & 0xFFFFFFU);
}

// When a copy had all its content.
std::int64_t finished_ns(const FileFacts& facts) {
  return std::max(facts.born_ns, facts.written_ns);
}

// Of the first KiB only.
FileTrace head_of(const FileTrace& trace) {
  if (trace.end <= FileTrace::kPartBytes || !trace.head) return trace;
  return {.end = FileTrace::kPartBytes,
          .head = trace.head,
          .tail = static_cast<std::uint32_t>(*trace.head)};
}

}  // namespace

FileSet::FileSet(Options options, const FollowState& state, std::int64_t now_ns, Tell tell)
    : options_(std::move(options)),
      tell_(std::move(tell)),
      first_look_ns_(state.looked_ns == 0 ? now_ns : state.looked_ns),
      now_ns_(now_ns) {
  load(state.files);
}

void FileSet::load(std::vector<FileMark> marks) {
  // All of them are known before the first one is looked for: none is mistaken for a copy.
  std::unordered_map<std::string, std::int64_t> last_seen;
  for (FileMark& mark : marks) {
    if (mark.id.born_ns == 0) {
      // An older version did not store the time.
      if (const auto found = folders_.numbered(mark.path, mark.id)) mark.id = found->facts.id;
    }
    closed_.insert_or_assign(mark.id, mark);
    const auto [seen, is_first] = last_seen.try_emplace(mark.path, mark.seen_ns);
    if (!is_first && seen->second > mark.seen_ns) continue;
    seen->second = mark.seen_ns;
    paths_[mark.path].last = mark.id;
  }
  for (FileMark& mark : marks) {
    closed_.erase(mark.id);
    reopen(std::move(mark));
  }
}

bool FileSet::look(std::int64_t now_ns) {
  now_ns_ = now_ns;
  added_ = false;
  crowded_ = false;
  undecided_ = false;
  for (const auto& [id, file] : open_) file->is_listed = false;
  std::vector<std::string> found = find_all();
  // Those that got no descriptor are the first ones now.
  const auto first = std::ranges::find(found, std::exchange(first_visited_, {}));
  if (first != found.end()) std::ranges::rotate(found, first);
  const auto listed = std::exchange(listed_, {});
  for (const std::string& path : found) visit(path);
  // They were renamed, perhaps with new lines.
  for (const FileId& id : listed) {
    if (!listed_.contains(id)) check_closed(id);
  }
  return added_;
}

std::vector<std::string> FileSet::find_all() {
  std::vector<std::string> all;
  std::error_code error;
  for (const std::string& pattern : options_.patterns) {
    std::vector<std::string> found = find_files(pattern);
    // Its name may have a character that means something in a pattern.
    if (found.empty() && facts_of(pattern)) found.push_back(pattern);
    if (found.empty()) {
      tell_unread(options_.once
                      ? fmt::format("there is no file '{}'", pattern)
                      : fmt::format("no file '{}' yet; it is read once it exists", pattern));
    } else if (std::ranges::all_of(found, is_compressed)) {
      tell_unread(fmt::format("'{}' is compressed, and not read; unpack it first", pattern));
    } else if (fs::is_directory(pattern, error)) {
      tell_unread(fmt::format("'{0}' is a folder; name its files: '{0}/*'", pattern));
    }
    std::ranges::move(found, std::back_inserter(all));
  }
  std::erase_if(all, [&](const std::string& path) {
    return is_compressed(path) ||
           std::ranges::any_of(options_.excluded, [&](const std::string& pattern) {
             return is_excluded(path, pattern);
           });
  });
  return all;
}

void FileSet::visit(const std::string& path) {
  const auto facts = facts_of(path);
  if (!facts) return;
  if (const auto open = open_.find(facts->id); open != open_.end()) {
    open->second->is_listed = true;
    if (open->second->mark().path == path) open->second->set_seen(now_ns_);
    return;
  }
  const auto closed = closed_.find(facts->id);
  if (closed != closed_.end()) listed_.insert(facts->id);
  if (closed != closed_.end() && !has_new_lines(closed->second, *facts)) {
    closed->second.seen_ns = now_ns_;
    return;
  }
  if (!has_room()) {
    if (!crowded_) first_visited_ = path;
    crowded_ = true;
    return;
  }
  if (closed != closed_.end()) {
    FileMark mark = std::move(closed->second);
    closed_.erase(closed);
    reopen(std::move(mark));
    if (open_.contains(facts->id)) return;
  }
  auto file = open(path);
  // It was renamed in this moment: the next look finds both.
  if (!file || file->facts().id != facts->id) return;
  if (!is_copy(path, *file)) arrive(path, *std::move(file));
}

FileSet::Progress FileSet::read(std::span<char> buffer, Clock::time_point now,
                                std::deque<FollowedRecord>& records, const Send& send) {
  Progress progress;
  bool has_room = send();
  auto next = paths_.lower_bound(first_read_);
  for (std::size_t left = paths_.size(); left > 0; --left) {
    if (next == paths_.end()) next = paths_.begin();
    const Progress one =
        read_path(next->second, has_room ? buffer : std::span<char>(), now, records);
    progress.busy = progress.busy || one.busy;
    progress.added = progress.added || one.added;
    ++next;
    if (has_room && !records.empty() && !send()) {
      has_room = false;
      first_read_ = next == paths_.end() ? std::string() : next->first;
    }
  }
  progress.busy = progress.busy && has_room;
  return progress;
}

FileSet::Progress FileSet::read_path(PathFiles& at, std::span<char> buffer, Clock::time_point now,
                                     std::deque<FollowedRecord>& records) {
  Progress progress;
  for (std::size_t i = 0; i < at.files.size(); ++i) {
    FollowedFile& file = *at.files[i];
    if (file.begins()) {
      const FileMark mark = file.mark();
      tell_if_foreign(file);
      const std::size_t missed = add_missed(mark.path, i, mark.seen_ns, &file.file());
      if (missed > 0 || mark.trace.end > 0) return {.busy = true, .added = true};
    }
    const bool rests = crowded_ && file.age(now) > kTurn;
    const auto got = file.read(rests ? std::span<char>() : buffer, now, records);
    tell_if_other_text(file);
    if (got == FollowedFile::Progress::kReplaced) {
      restart(at, i, records);
      return {.busy = true, .added = true};
    }
    progress.busy = progress.busy || got == FollowedFile::Progress::kRead;
    // A file is read when the one before it is at its end, and has no record left.
    if (!file.at_end()) {
      buffer = {};
    } else if (i + 1 < at.files.size()) {
      file.end_record({}, records);
    }
  }
  return progress;
}

void FileSet::end_records(FollowedFile::Ending ending, std::deque<FollowedRecord>& records) {
  for (const auto& [path, at] : paths_) {
    for (const auto& file : at.files) {
      file->end_record(ending, records);
      tell_if_other_text(*file);
    }
  }
}

bool FileSet::is_closable(const FollowedFile& file, std::size_t newer, Clock::time_point now,
                          const PositionOf& position_of) const {
  if (file.is_listed && !crowded_) return false;
  const std::uint64_t in_log = position_of(file.number()).value_or(file.mark().position);
  if (in_log != file.records_to()) return false;
  if (!file.at_end()) return file.is_listed && file.age(now) > kTurn;
  const auto quiet = now - file.grown_at();
  if (quiet >= kQuietBeforeClose) return true;
  // A part of a record is held.
  if (file.records_to() != file.read_to()) return false;
  if (file.is_listed) return true;
  return quiet >= kQuietBeforeEarlyClose && (crowded_ || newer >= kNewerFilesMax);
}

std::vector<std::uint32_t> FileSet::close_quiet(Clock::time_point now,
                                                const PositionOf& position_of) {
  std::vector<std::uint32_t> numbers = std::exchange(ended_, {});
  for (auto& [path, at] : paths_) {
    for (std::size_t i = 0; i < at.files.size();) {
      const FollowedFile& file = *at.files[i];
      if (!is_closable(file, at.files.size() - i - 1, now, position_of)) {
        ++i;
        continue;
      }
      FileMark mark = file.mark();
      mark.position = file.at_end() ? file.read_to() : file.records_to();
      numbers.push_back(file.number());
      open_.erase(mark.id);
      at.files.erase(at.files.begin() + static_cast<std::ptrdiff_t>(i));
      closed_.insert_or_assign(mark.id, std::move(mark));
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
  FileMark mark = closed->second;
  const auto found = folders_.numbered(mark.path, id);
  const bool is_last = paths_[mark.path].last == id;
  if (found && found->facts.bytes > mark.position) {
    if (has_room()) {
      closed_.erase(closed);
      reopen(std::move(mark));
    } else {
      crowded_ = true;
      // The next look comes back to it.
      listed_.insert(id);
    }
  } else if ((!found && !is_last) || now_ns_ - mark.seen_ns > kRememberedNs) {
    closed_.erase(closed);
  }
}

void FileSet::check_all_closed() {
  std::vector<FileId> ids;
  for (const auto& [id, mark] : closed_) {
    // visit() looks at the others.
    if (!listed_.contains(id)) ids.push_back(id);
  }
  for (const FileId& id : ids) check_closed(id);
  std::erase_if(paths_, [&](const auto& path) {
    const PathFiles& at = path.second;
    return at.files.empty() && !(at.last && closed_.contains(*at.last));
  });
}

std::vector<FileMark> FileSet::marks(const PositionOf& position_of) const {
  std::vector<FileMark> marks;
  marks.reserve(closed_.size() + open_.size());
  for (const auto& [id, mark] : closed_) marks.push_back(mark);
  for (const auto& [path, at] : paths_) {
    for (const auto& file : at.files) {
      marks.push_back(file->mark());
      marks.back().position = position_of(file->number()).value_or(file->mark().position);
    }
  }
  return marks;
}

void FileSet::recall(std::vector<FileMark> marks) {
  open_.clear();
  closed_.clear();
  truncated_.clear();
  paths_.clear();
  load(std::move(marks));
  static_cast<void>(look(now_ns_));
}

void FileSet::rewind(const std::unordered_map<std::string, std::uint64_t>& positions) {
  const auto rewound = [&positions](FileMark mark) {
    const auto found = positions.find(mark.name);
    if (found != positions.end()) mark.position = found->second;
    return mark;
  };
  for (auto& [path, at] : paths_) {
    for (std::unique_ptr<FollowedFile>& file : at.files) {
      auto again = std::make_unique<FollowedFile>(file->number(), rewound(file->mark()),
                                                  file->take_file(), options_.input, options_.rule);
      again->is_listed = file->is_listed;
      open_.insert_or_assign(again->mark().id, again.get());
      file = std::move(again);
    }
  }
  std::vector<FileMark> closed;
  for (const auto& [id, mark] : closed_) {
    if (FileMark again = rewound(mark); again.position < mark.position)
      closed.push_back(std::move(again));
  }
  for (FileMark& mark : closed) {
    PathFiles& at = paths_[mark.path];
    closed_.erase(mark.id);
    reopen(std::move(mark));
    // Rotated files are read before their successors.
    std::ranges::sort(at.files, {}, [&at](const std::unique_ptr<FollowedFile>& file) {
      return std::pair(file->mark().id == at.last, file->mark().written_ns);
    });
  }
}

void FileSet::skip_sent(const std::unordered_map<std::string, FilePosition>& sent) {
  for (const auto& [id, file] : open_) {
    const auto found = sent.find(file->mark().name);
    if (found != sent.end()) file->skip_to(found->second);
  }
  for (auto& [id, mark] : closed_) {
    const auto found = sent.find(mark.name);
    if (found != sent.end()) mark.position = std::max(mark.position, found->second.position);
  }
}

// How a FileSet finds the content of a file again after it was renamed, copied, truncated or
// replaced.

void FileSet::reopen(FileMark mark) {
  auto file = find_content(mark);
  if (!file) {
    truncated_.insert(mark.id);
    if (!open_.contains(mark.id)) closed_.insert_or_assign(mark.id, std::move(mark));
    return;
  }
  const FileFacts facts = file->facts();
  const auto at_path = facts_of(mark.path);
  const bool is_at_path = at_path && at_path->id == facts.id;
  PathFiles& at = paths_[mark.path];
  if (is_at_path) at.last = facts.id;
  // The original has new content.
  if (mark.id != facts.id) truncated_.insert(mark.id);
  mark.id = facts.id;
  const bool is_recent = now_ns_ - facts.written_ns < kRecentNs;
  if (has_room() && (is_at_path || is_recent || facts.bytes > mark.position)) {
    add(at.files.size(), std::move(mark), *std::move(file));
  } else {
    closed_.insert_or_assign(mark.id, std::move(mark));
  }
}

std::optional<LogFile> FileSet::find_original(const FileMark& mark) {
  // The log does not know the number of a file.
  const bool is_unknown = mark.id.device == 0;
  const auto at_path = facts_of(mark.path);
  if (at_path && (is_unknown || may_be_same(at_path->id, mark.id))) {
    auto file = open(mark.path);
    // Otherwise it was renamed in this moment.
    if (file && file->facts().id == at_path->id) return file;
  }
  auto found = folders_.numbered(mark.path, mark.id);
  // Nothing else may tell an empty file from another one with its number.
  const bool is_certain = mark.trace.end > 0 || mark.id.born_ns != 0;
  if (!found || (!is_certain && !is_rotated_name(mark.path, found->path))) return std::nullopt;
  return std::move(found->file);
}

std::optional<LogFile> FileSet::find_content(FileMark& mark) {
  auto original = find_original(mark);
  if (original) {
    const FileFacts facts = original->facts();
    const bool holds = facts.bytes >= mark.position && original->holds(mark.trace);
    if (!holds || open_.contains(facts.id)) original.reset();
    const auto at_path = facts_of(mark.path);
    const bool is_at_path = at_path && at_path->id == facts.id;
    if (original && (!is_at_path || facts.written_ns == mark.written_ns)) return original;
  }
  // The file may have been truncated, and have the same first lines again.
  auto copy = find_copy(mark, mark.position, original ? &*original : nullptr);
  if (!copy) return original;
  // Or nothing happened to it, and another service began with the same lines. Both are read again.
  if (original && !copy->is_certain && mark.trace.end < kTellingBytes) {
    // No content has this trace.
    mark.trace = {.end = mark.trace.end, .head = std::nullopt, .tail = ~mark.trace.tail};
    return std::nullopt;
  }
  return std::move(copy->file);
}

std::optional<Folders::Found> FileSet::find_copy(const FileMark& mark, std::uint64_t position,
                                                 const LogFile* original) {
  if (mark.trace.end == 0) return std::nullopt;
  const std::int64_t found_ns = mark.found_ns == 0 ? mark.written_ns : mark.found_ns;
  auto found = folders_.rotated(mark.path, [&](const FileFacts& facts) {
    return !open_.contains(facts.id) && facts.id != mark.id &&
           finished_ns(facts) + kClockLagNs >= found_ns;
  });
  std::erase_if(found, [&](const Folders::Found& other) {
    return knows(other.file) || (original != nullptr && original->begins_with(other.file));
  });
  // Of several, the first one after the last look: later ones are copies of later content.
  const auto order = [&](const Folders::Found& other) {
    const std::int64_t after = finished_ns(other.facts) + kClockLagNs - mark.seen_ns;
    return std::pair(after < 0, std::abs(after));
  };
  std::ranges::sort(found, {}, order);
  for (Folders::Found& other : found) {
    const bool is_later = finished_ns(other.facts) + kClockLagNs >= mark.written_ns;
    if (is_later && other.facts.bytes >= position && other.file.holds(mark.trace) &&
        other.file.holds(mark.prefix)) {
      return std::move(other);
    }
  }
  if (original != nullptr) return std::nullopt;
  // The program wrote between the copy and the truncation, and this was seen. So the copy is older
  // than the last write.
  for (Folders::Found& other : found) {
    const bool is_older = finished_ns(other.facts) <= mark.written_ns;
    if (!is_older || !other.file.holds(head_of(mark.trace))) continue;
    if (other.facts.bytes >= position) return std::move(other);
    // Everything in it was read from the original.
    FileMark copy = mark;
    copy.id = other.facts.id;
    copy.trace = other.file.trace(other.facts.bytes);
    copy.prefix = {};
    copy.position = other.facts.bytes;
    copy.written_ns = other.facts.written_ns;
    closed_.insert_or_assign(copy.id, std::move(copy));
    break;
  }
  return std::nullopt;
}

void FileSet::arrive(const std::string& path, LogFile file) {
  PathFiles& at = paths_[path];
  if (const auto closed = at.last ? closed_.find(*at.last) : closed_.end();
      closed != closed_.end()) {
    // It may have grown between its last look and its renaming.
    FileMark mark = std::move(closed->second);
    closed_.erase(closed);
    reopen(std::move(mark));
  }
  if (continues_last(at, file)) return;
  const auto seen = last_seen(at);
  if (seen) add_missed(path, at.files.size(), *seen, nullptr);
  const FileFacts facts = file.facts();
  const bool skips = options_.from_end && !seen && facts.born_ns + kClockLagNs < first_look_ns_;
  at.last = facts.id;
  add_new(path, at.files.size(), skips ? facts.bytes : 0, now_ns_, std::move(file));
}

bool FileSet::continues_last(PathFiles& at, LogFile& file) {
  if (!at.last) return false;
  const FileFacts facts = file.facts();
  if (const auto open = open_.find(*at.last); open != open_.end()) {
    FollowedFile& before = *open->second;
    const FileFacts old = before.file().facts();
    // rsync and editors write the copy first, and then put it in the place of the file. A service
    // that starts again removes its old log first.
    const bool was_replaced = old.names == 0 && facts.id.born_ns < old.changed_ns;
    if (!was_replaced || old.bytes == 0 || !file.begins_with(before.file())) return false;
    open_.erase(open);
    before.continue_in(std::move(file));
    open_.emplace(facts.id, &before);
    at.last = facts.id;
    added_ = true;
    return true;
  }
  const auto closed = closed_.find(*at.last);
  if (closed == closed_.end()) return false;
  FileMark mark = closed->second;
  // With the same number, the old file was removed first.
  const bool is_longer = mark.trace.end > 0 && mark.id.inode != facts.id.inode &&
                         facts.bytes >= mark.position && file.holds(mark.trace) &&
                         file.holds(mark.prefix);
  if (!is_longer || folders_.numbered(mark.path, mark.id)) return false;
  closed_.erase(closed);
  mark.id = facts.id;
  at.last = facts.id;
  add(at.files.size(), std::move(mark), std::move(file));
  return true;
}

void FileSet::restart(PathFiles& at, std::size_t place, std::deque<FollowedRecord>& records) {
  FollowedFile& file = *at.files[place];
  const FileMark old = file.mark();
  open_.erase(old.id);
  truncated_.insert(old.id);
  if (auto copy = find_copy(old, file.read_to(), nullptr)) {
    file.continue_in(std::move(copy->file));
    open_.emplace(file.mark().id, &file);
    ++place;
  } else {
    tell_lost(old, file.read_to());
    file.end_record({.last_line = true}, records);
    ended_.push_back(file.number());
    at.files.erase(at.files.begin() + static_cast<std::ptrdiff_t>(place));
  }
  auto again = LogFile::open(old.path);
  // Otherwise another file is there by now, which look() finds.
  const bool is_there = again && again->facts().id == old.id;
  place += add_missed(old.path, place, old.seen_ns, is_there ? &*again : nullptr);
  if (is_there && !open_.contains(old.id)) {
    add_new(old.path, place, 0, now_ns_, *std::move(again));
  }
}

std::size_t FileSet::add_missed(const std::string& path, std::size_t place, std::int64_t since_ns,
                                const LogFile* current) {
  const std::optional<FileFacts> now = current ? std::optional(current->facts()) : std::nullopt;
  std::vector<Folders::Found> missed = folders_.rotated(path, [&](const FileFacts& facts) {
    if (open_.contains(facts.id) || (now && now->id == facts.id)) return false;
    return finished_ns(facts) + kClockLagNs >= since_ns || truncated_.contains(facts.id);
  });
  const PathFiles& at = paths_[path];
  std::erase_if(missed, [&](const Folders::Found& other) {
    // A copy may have taken the place of an older one.
    const bool is_new = other.facts.born_ns + kClockLagNs >= since_ns;
    if (!is_new && !other.is_certain && !truncated_.contains(other.facts.id)) return true;
    // restart() finds the copy of a file that was truncated.
    const auto is_saved = [&](const auto& file) { return file->is_saved_in(other.file); };
    if (knows(other.file) || std::ranges::any_of(at.files, is_saved)) return true;
    return now && now->written_ns <= finished_ns(other.facts) && current->begins_with(other.file);
  });
  std::ranges::sort(missed, {}, [](const Folders::Found& other) {
    return std::pair(finished_ns(other.facts), other.facts.born_ns);
  });
  for (Folders::Found& other : missed) add_new(path, place++, 0, since_ns, std::move(other.file));
  return missed.size();
}

bool FileSet::is_copy(const std::string& path, const LogFile& other) {
  const FileFacts facts = other.facts();
  const bool is_young = std::abs(now_ns_ - facts.born_ns) < kTruncatedWithinNs;
  for (const std::string& original : paths_before_rotation(path)) {
    const auto at = paths_.find(original);
    if (at == paths_.end()) continue;
    // Two services may begin with the same lines, but not with that many.
    const bool is_certain = path.starts_with(original) || facts.bytes >= kTellingBytes;
    for (const auto& file : at->second.files) {
      if (file->is_saved_in(other)) return true;
      // What the same look finds was there before.
      const std::int64_t found_ns = file->mark().found_ns;
      const bool is_younger = found_ns < now_ns_ && facts.born_ns + kClockLagNs > found_ns;
      if (!is_younger || !file->file().begins_with(other)) continue;
      if (is_certain) return true;
      if (!is_young) continue;
      undecided_ = undecided_ || facts.bytes > 0;
      return true;
    }
  }
  return false;
}

void FileSet::add_new(const std::string& path, std::size_t place, std::uint64_t position,
                      std::int64_t seen_ns, LogFile file) {
  const FileFacts facts = file.facts();
  FileMark mark{.name = random_name(),
                .path = path,
                .id = facts.id,
                .trace = file.present_trace(position),
                .position = position,
                .found_ns = now_ns_,
                .seen_ns = seen_ns,
                .written_ns = facts.written_ns,
                .start = position};
  if (has_room()) {
    add(place, std::move(mark), std::move(file));
  } else {
    // check_all_closed() opens it again.
    closed_.insert_or_assign(mark.id, std::move(mark));
  }
}

void FileSet::add(std::size_t place, FileMark mark, LogFile file) {
  const FileId id = mark.id;
  // It has new content.
  closed_.erase(id);
  truncated_.erase(id);
  auto& files = paths_[mark.path].files;
  const auto added =
      files.insert(files.begin() + static_cast<std::ptrdiff_t>(std::min(place, files.size())),
                   std::make_unique<FollowedFile>(next_number_++, std::move(mark), std::move(file),
                                                  options_.input, options_.rule));
  open_.insert_or_assign(id, added->get());
  added_ = true;
  tell_if_foreign(**added);
}

void FileSet::tell_lost() const {
  for (const auto& [id, mark] : closed_) {
    if (truncated_.contains(id)) tell_lost(mark, mark.position);
  }
}

void FileSet::tell_lost(const FileMark& mark, std::uint64_t position) const {
  if (position >= mark.trace.end) return;
  tell_(
      fmt::format("{} bytes of '{}' were not read: it was truncated, deleted or compressed before",
                  mark.trace.end - position, mark.path));
}

void FileSet::tell_if_foreign(const FollowedFile& file) {
  const std::string& path = file.mark().path;
  switch (file.content()) {
    case FileContent::kText:
      return;
    case FileContent::kUtf16:
      return tell_unread(
          fmt::format("'{0}' is UTF-16, and not read; append it with: iconv -f UTF-16 -t UTF-8 "
                      "'{0}' | logctl append STREAM",
                      path));
    case FileContent::kJournal:
      return tell_unread(
          fmt::format("'{}' is a journal of systemd, and not read as text; read its folder with: "
                      "--journal-directory '{}'",
                      path, fs::path(path).parent_path().native()));
    case FileContent::kCompressed:
      return tell_unread(fmt::format("'{}' is compressed, and not read; unpack it first", path));
  }
}

void FileSet::tell_if_other_text(const FollowedFile& file) {
  if (!file.has_other_text()) return;
  tell_once(
      fmt::format("'{}' has text that is not UTF-8; it is stored as it is, but searches do not "
                  "find words with such letters",
                  file.mark().path));
}

bool FileSet::knows(const LogFile& file) const {
  const FileFacts facts = file.facts();
  if (open_.contains(facts.id)) return true;
  const auto closed = closed_.find(facts.id);
  if (closed == closed_.end()) return false;
  const FileMark& mark = closed->second;
  return facts.bytes >= mark.position && file.holds(mark.trace) &&
         (facts.written_ns == mark.written_ns || file.holds(mark.prefix));
}

std::optional<std::int64_t> FileSet::last_seen(const PathFiles& at) const {
  std::optional<std::int64_t> last;
  const auto take = [&](const FileMark& mark) {
    last = std::max(last.value_or(mark.seen_ns), mark.seen_ns);
  };
  for (const auto& file : at.files) take(file->mark());
  if (const auto closed = at.last ? closed_.find(*at.last) : closed_.end();
      closed != closed_.end()) {
    take(closed->second);
  }
  return last;
}

std::optional<LogFile> FileSet::open(const std::string& path) {
  auto file = LogFile::open(path);
  if (file) return *std::move(file);
  tell_unread(file.error().message() + (options_.once ? "" : "; it is read once this is possible"));
  return std::nullopt;
}

void FileSet::tell_unread(const std::string& text) {
  has_unread_ = true;
  tell_once(text);
}

void FileSet::tell_once(const std::string& text) {
  if (told_.insert(text).second) tell_(text);
}

}  // namespace lignum::cli
