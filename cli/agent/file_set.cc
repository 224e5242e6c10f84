#include "cli/agent/file_set.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <iterator>
#include <memory>
#include <optional>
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

}  // namespace lignum::cli
