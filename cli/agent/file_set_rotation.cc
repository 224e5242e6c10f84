// How a FileSet finds the content of a file again after it was renamed, copied, truncated or
// replaced.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "cli/agent/file_set.h"
#include "cli/agent/directory_watcher.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/log_file.h"

namespace lignum::cli {

namespace {

namespace fs = std::filesystem;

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
