#include "cli/agent/journal_follower.h"

#include <fmt/format.h>
#include <fnmatch.h>
#include <systemd/sd-id128.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <string_view>
#include <system_error>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/journal_reader.h"
#include "cli/agent/journal_record.h"
#include "cli/agent/log_file.h"
#include "cli/input/multiline_assembler.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/record_fields.h"

namespace lignum::cli {

namespace {

namespace fs = std::filesystem;

constexpr std::array<const char*, 2> kDirectories = {"/var/log/journal", "/run/log/journal"};
// FileSet numbers its files from 0.
constexpr std::uint32_t kFirstNumber = std::uint32_t{1} << 31U;
// The limits of one read(), so that the agent can do other work in between.
constexpr std::size_t kEntriesMax = 1000;
constexpr std::size_t kBytesMax = std::size_t{1} << 20;
constexpr std::int64_t kSecondNs = 1'000'000'000;
constexpr std::int64_t kTrackedForNs = std::int64_t{24} * 3600 * kSecondNs;
// The number of digits of a file's ID that appear in its position name.
constexpr std::size_t kIdDigits = 8;
constexpr std::string_view kWhoMayRead =
    "run follow as root or as a member of the group systemd-journal";

// journald writes to the directory named after the machine ID. journalctl also reads the files next
// to it.
std::vector<std::string> local_directories() {
  sd_id128_t machine{};
  if (::sd_id128_get_machine(&machine) < 0) return {kDirectories.begin(), kDirectories.end()};
  std::array<char, SD_ID128_STRING_MAX> text{};
  std::vector<std::string> directories;
  directories.reserve(2 * kDirectories.size());
  for (const char* directory : kDirectories) {
    directories.emplace_back(directory);
    directories.push_back(
        fmt::format("{}/{}", directory, ::sd_id128_to_string(machine, text.data())));
  }
  return directories;
}

// journald renames a corrupt file to NAME.journal~.
bool is_journal(const std::string& path) {
  return path.ends_with(".journal") || path.ends_with(".journal~");
}

// Returns true for the name of an archived file, which is no longer written.
bool has_old_name(const std::string& path) {
  return path.ends_with('~') || fs::path(path).filename().native().contains('@');
}

bool is_volatile(const std::string& path) { return path.starts_with("/run/"); }

void list_directory(const std::string& directory, int depth, std::vector<std::string>& paths) {
  std::error_code error;
  for (fs::directory_iterator at(directory, error), end; !error && at != end; at.increment(error)) {
    std::error_code ignored;
    if (is_journal(at->path())) {
      paths.push_back(at->path());
    } else if (depth > 0 && at->is_directory(ignored)) {
      list_directory(at->path(), depth - 1, paths);
    }
  }
}

std::vector<std::string> journal_paths(const std::string& directory) {
  std::vector<std::string> paths;
  if (!directory.empty()) list_directory(directory, 1, paths);
  if (directory.empty()) {
    for (const std::string& own : local_directories()) list_directory(own, 0, paths);
  }
  return paths;
}

bool is_forbidden(const std::string& path) {
  return ::access(path.c_str(), R_OK) != 0 && errno == EACCES;
}

std::string random_digits() {
  std::random_device random;
  return fmt::format("{:08x}", random());
}

// journalctl completes a name in the same way.
std::string unit_pattern(const std::string& unit) {
  return unit.find_first_of(".*?[") == std::string::npos ? unit + ".service" : unit;
}

}  // namespace

Result<void> check_journal(const FollowOptions& options) {
  CHECK(options.journal.has_value());
  const std::string& directory = options.journal->directory;
  std::vector<std::string> candidates =
      directory.empty() ? local_directories() : std::vector{directory};
  std::error_code ignored;
  std::erase_if(candidates,
                [&](const std::string& path) { return !fs::is_directory(path, ignored); });
  if (!directory.empty() && candidates.empty()) {
    if (fs::exists(directory, ignored)) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--journal-dir takes a directory, but '{}' is a file; use '{}'",
                              directory, fs::absolute(directory).parent_path().native()));
    }
    return fail(Errc::kNotFound, fmt::format("directory '{}' does not exist", directory));
  }
  const std::vector<std::string> files = journal_paths(directory);
  if (!std::ranges::all_of(files, is_forbidden)) return {};
  candidates.insert(candidates.end(), files.begin(), files.end());
  if (const auto found = std::ranges::find_if(candidates, is_forbidden);
      found != candidates.end()) {
    return fail(Errc::kPermissionDenied,
                fmt::format("no permission to read the journal '{}'; {}", *found, kWhoMayRead));
  }
  if (!directory.empty()) {
    // Another program may be about to write to this directory.
    if (!options.once) return {};
    return fail(Errc::kNotFound, fmt::format("there is no journal in '{}'", directory));
  }
  return fail(Errc::kNotFound,
              fmt::format("this machine has no journal in {} or {}; in a container, mount the "
                          "host's journal and specify it with --journal-dir",
                          kDirectories[0], kDirectories[1]));
}

JournalFollower::JournalFollower(JournalOptions options, Start start, Notify tell)
    : options_(std::move(options)),
      notify_(std::move(tell)),
      missing_(std::move(start.tracked_files)),
      splitter_("journal-" + random_digits()),
      next_number_(kFirstNumber),
      skips_present_(start.from_end && missing_.empty()) {}

bool JournalFollower::look(std::int64_t now_ns) {
  now_ns_ = now_ns;
  added_ = false;
  const std::vector<std::string> paths = journal_paths(options_.directory);
  if (paths.empty()) {
    tell_once(options_.directory,
              fmt::format("no journal in '{}' yet; it is read once it exists", options_.directory));
  }
  for (const std::string& path : paths) visit(path);
  for (const auto& journal : journals_) {
    journal->waits = false;
    report_if_deleted(*journal);
  }
  const auto is_old = [&](std::int64_t seen_ns) { return now_ns - seen_ns > kTrackedForNs; };
  std::erase_if(journals_, [&](const auto& journal) { return is_old(journal->tracked.seen_ns); });
  std::erase_if(missing_, [&](const TrackedJournal& tracked) { return is_old(tracked.seen_ns); });
  skips_present_ = false;
  return added_;
}

void JournalFollower::visit(const std::string& path) {
  const auto same_path =
      std::ranges::find_if(journals_, [&](const auto& journal) { return journal->path == path; });
  if (same_path != journals_.end() && has_old_name(path)) {
    (*same_path)->tracked.seen_ns = now_ns_;
    return;
  }
  auto header = read_journal_header(path);
  if (!header) {
    if (is_forbidden(path)) {
      tell_once(std::string(kWhoMayRead),
                fmt::format("no permission to read part of the journal, such as '{}'; {}", path,
                            kWhoMayRead));
    } else if (fs::exists(path)) {
      tell_once(path, header.error().message());
    }
    return;
  }
  header->is_archived = header->is_archived || has_old_name(path);
  const auto known = std::ranges::find_if(
      journals_, [&](const auto& journal) { return journal->header.id == header->id; });
  if (known == journals_.end()) return add(path, *std::move(header));
  Journal& journal = **known;
  journal.path = path;
  journal.header = *std::move(header);
  journal.tracked.seen_ns = now_ns_;
}

void JournalFollower::add(const std::string& path, JournalHeader header) {
  auto journal = std::make_unique<Journal>(options_.rule);
  const auto tracked = std::ranges::find(missing_, header.id, &TrackedJournal::id);
  if (tracked != missing_.end()) {
    journal->tracked = std::move(*tracked);
    missing_.erase(tracked);
  } else {
    journal->tracked = {.name = header.id.substr(0, kIdDigits) + random_digits(),
                        .id = header.id,
                        .position = (skips_present_ ? header.last_number : 0) + 1};
    journal->tracked.start = journal->tracked.position;
  }
  journal->tracked.seen_ns = now_ns_;
  journal->number = next_number_++;
  journal->next = journal->tracked.position;
  journal->sent = journal->tracked.position;
  journal->path = path;
  journal->header = std::move(header);
  const auto later = std::ranges::find_if(journals_, [&](const auto& other) {
    return other->header.first_time > journal->header.first_time;
  });
  journals_.insert(later, std::move(journal));
  added_ = true;
}

void JournalFollower::report_if_deleted(Journal& journal) {
  // A file that is renamed during a scan may be missed once.
  const bool is_gone = now_ns_ - journal.tracked.seen_ns > kSecondNs;
  if (!is_gone || journal.reader || !journal.has_more()) return;
  notify_(
      fmt::format("'{}' was deleted before it was read; its entries {} to {} are not in the log",
                  journal.path, journal.next, journal.header.last_number));
  journal.next = journal.header.last_number + 1;
}

JournalFollower::Journal* JournalFollower::oldest() {
  Journal* first = nullptr;
  WallTime first_time;
  for (const auto& journal : journals_) {
    if (!journal->has_more()) continue;
    // All of its entries are newer.
    if (first != nullptr && !journal->reader && journal->header.first_time > first_time) continue;
    const auto time = next_time(*journal);
    if (!time || (first != nullptr && *time >= first_time)) continue;
    first = journal.get();
    first_time = *time;
  }
  return first;
}

std::optional<WallTime> JournalFollower::next_time(Journal& journal) {
  if (!journal.reader) {
    auto reader = JournalReader::open(journal.path, journal.header, journal.next);
    if (!reader) {
      if (reader.error().code() != Errc::kNotFound) {
        tell_once(journal.path, reader.error().message());
      }
      journal.waits = true;
      return std::nullopt;
    }
    journal.reader.emplace(*std::move(reader));
    journal.advances = false;
  }
  const auto time = journal.reader->next_time();
  if (time) return time;
  // The header announces an entry shortly before the entry can be read. libsystemd also stops at an
  // error, and only a new reader continues after it.
  journal.reader.reset();
  journal.waits = true;
  if (journal.header.is_archived && !journal.advances) {
    notify_(fmt::format("'{}' is corrupt: its entries {} to {} cannot be read", journal.path,
                        journal.next, journal.header.last_number));
    journal.next = journal.header.last_number + 1;
  }
  return std::nullopt;
}

void JournalFollower::Volatile::add(const JournalEntry& entry) {
  if (entry.boot != boot_) {
    boot_ = entry.boot;
    first_us_ = entry.since_boot_us;
    last_us_ = 0;
  }
  if (entry.since_boot_us > last_us_) last_hashes_.clear();
  last_us_ = std::max(last_us_, entry.since_boot_us);
  if (entry.since_boot_us == last_us_) last_hashes_.insert(entry.hash);
}

bool JournalFollower::Volatile::has(const JournalEntry& entry) const {
  if (entry.boot != boot_ || entry.since_boot_us < first_us_) return false;
  return entry.since_boot_us < last_us_ ||
         (entry.since_boot_us == last_us_ && last_hashes_.contains(entry.hash));
}

void JournalFollower::recall_volatile(const Journal& journal) {
  // Entries that journald received together have the same timestamp.
  constexpr std::uint64_t kAtOnceMax = 1000;
  const auto recall = [&](std::uint64_t from, std::uint64_t entries_max) {
    auto reader = JournalReader::open(journal.path, journal.header, from);
    for (std::uint64_t i = 0; i < entries_max && reader && reader->next_time(); ++i) {
      const JournalEntry entry = reader->take();
      if (entry.number >= journal.next) return;
      volatile_.add(entry);
    }
  };
  const std::uint64_t end = std::min(journal.next, journal.header.last_number + 1);
  recall(0, 1);
  recall(end - std::min(end, kAtOnceMax), kAtOnceMax);
}

bool JournalFollower::read(std::deque<FollowedRecord>& records) {
  if (!std::exchange(has_read_, true)) {
    for (const auto& journal : journals_) {
      if (is_volatile(journal->path)) recall_volatile(*journal);
    }
  }
  for (const auto& journal : journals_) {
    const auto quiet = std::chrono::nanoseconds(std::abs(now_ns_ - journal->last_entry_ns));
    if (!journal->joiner.held_from() || quiet < MultilineAssembler::kRecordEndsAfter) continue;
    journal->joiner.end();
    add_records(*journal, records);
  }
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < kEntriesMax && bytes < kBytesMax; ++i) {
    Journal* const journal = oldest();
    if (journal == nullptr) return i > 0;
    bytes += take(*journal, records);
  }
  return true;
}

std::size_t JournalFollower::take(Journal& journal, std::deque<FollowedRecord>& records) {
  CHECK(journal.reader.has_value());
  JournalEntry entry = journal.reader->take();
  journal.advances = true;
  journal.next = entry.number + 1;
  if (!journal.has_more()) journal.reader.reset();
  std::size_t bytes = 0;
  for (const Field& field : entry.fields) bytes += field.value.size();
  const bool is_copy = !is_volatile(journal.path) && volatile_.has(entry);
  if (is_volatile(journal.path)) volatile_.add(entry);
  if (is_copy || !is_wanted(entry)) return bytes;
  journal.joiner.add(std::move(entry));
  journal.last_entry_ns = now_ns_;
  // The next entry is in another file.
  if (journal.header.is_archived && !journal.has_more()) journal.joiner.end();
  add_records(journal, records);
  return bytes;
}

void JournalFollower::add_records(Journal& journal, std::deque<FollowedRecord>& records) {
  const auto position_text = [&](std::uint64_t position) {
    return fmt::format("{}:{}", journal.tracked.name, position);
  };
  while (const auto joined = journal.joiner.next()) {
    const Field position{.name = std::string(kPositionField), .value = position_text(joined->end)};
    std::vector<Record> parts = journal_records(joined->entry, options_, position, splitter_);
    std::size_t left = parts.size();
    if (left == 0) {
      records.push_back(
          {.record = {}, .file = journal.number, .position = joined->end, .is_dropped = true});
    }
    for (Record& record : parts) {
      // A record in parts is in the log once its last part is.
      const std::uint64_t reached = --left == 0 ? joined->end : joined->entry.number;
      const auto field = std::ranges::find(record.fields, kPositionField, &Field::name);
      field->value = position_text(reached);
      records.push_back({.record = std::move(record), .file = journal.number, .position = reached});
    }
    journal.sent = joined->end;
  }
}

void JournalFollower::end_records(std::deque<FollowedRecord>& records) {
  for (const auto& journal : journals_) {
    journal->joiner.end();
    add_records(*journal, records);
  }
}

bool JournalFollower::is_wanted(const JournalEntry& entry) const {
  if (options_.units.empty()) return true;
  const std::string unit(unit_of(entry));
  const std::string user_unit(entry.value("_SYSTEMD_USER_UNIT"));
  return std::ranges::any_of(options_.units, [&](const std::string& name) {
    const std::string pattern = unit_pattern(name);
    return ::fnmatch(pattern.c_str(), unit.c_str(), 0) == 0 ||
           ::fnmatch(pattern.c_str(), user_unit.c_str(), 0) == 0;
  });
}

void JournalFollower::skip_sent(const std::unordered_map<std::string, FilePosition>& sent) {
  for (const auto& journal : journals_) {
    const auto found = sent.find(journal->tracked.name);
    if (found == sent.end() || found->second.position <= journal->next) continue;
    journal->tracked.position = found->second.position;
    journal->next = found->second.position;
    journal->sent = found->second.position;
  }
}

void JournalFollower::recall(const std::unordered_map<std::string, FilePosition>& sent) {
  for (const auto& journal : journals_) {
    const std::string id = journal->header.id.substr(0, kIdDigits);
    for (const auto& [name, sent_up_to] : sent) {
      if (name.starts_with(id)) skip_sent({{journal->tracked.name, sent_up_to}});
    }
  }
}

std::int64_t JournalFollower::written_ns(const std::string& name) const {
  const auto found = std::ranges::find_if(
      journals_, [&name](const auto& journal) { return journal->tracked.name == name; });
  const auto file_stat = found == journals_.end() ? std::nullopt : stat_path((*found)->path);
  return file_stat ? file_stat->written_ns : 0;
}

std::vector<TrackedJournal> JournalFollower::tracked_files(const PositionOf& position_of) const {
  std::vector<TrackedJournal> tracked_files = missing_;
  for (const auto& journal : journals_) {
    TrackedJournal tracked = journal->tracked;
    tracked.position = position_of(journal->number).value_or(tracked.position);
    // Entries read after the last record are either buffered or filtered out.
    if (tracked.position == journal->sent) {
      tracked.position = journal->joiner.held_from().value_or(journal->next);
    }
    tracked_files.push_back(std::move(tracked));
  }
  return tracked_files;
}

void JournalFollower::tell_once(const std::string& about, const std::string& text) {
  if (told_.insert(about).second) notify_(text);
}

}  // namespace lignum::cli
