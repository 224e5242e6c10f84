#pragma once

// The set of log files that `logctl follow` reads and ships to a stream. The agent's main loop
// calls look() to scan for files and read() to turn their new lines into records.
//
// A position is a byte offset in a file. A trace (FileTrace) is a fingerprint of a file's content,
// which also identifies copies. A TrackedFile is the state that is stored for a file between runs
// of the agent; its `name` is a random ID, not a path. Within one run, each file has a number,
// which its records carry (FollowedRecord::file).

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/log_file.h"
#include "cli/agent/rotation_rules.h"
#include "cli/input/multiline.h"
#include "net/ingest/record_parser.h"
#include "raft/base/function.h"

namespace lignum::cli {

// Finds the files that match the patterns, and tracks them across rotations.
//
//     app.log renamed to app.log.1     its descriptor stays open until the file is idle; after a
//                                      restart the file is found by inode in the same directory
//     copied to app.log.1, truncated   the rest is read from the copy, which has the same trace;
//                                      app.log starts again at 0
//     replaced by a longer copy        (rsync, editors) reading continues in the copy
//     rotated repeatedly between scans the intermediate files are found by their names, app.log.N,
//                                      and because they are newer than the last scan
//     compressed before it is open     the rest is read from the archive, app.log.N.gz, that has
//                                      the same trace; later archives are read in full
//
// If there are more files than descriptors, idle files are closed and the others are read in turn.
// Patterns never select compressed files. Not thread-safe.
class FileSet {
 public:
  struct Options {
    // Glob patterns of the files to read. They may also use {a,b} and **.
    std::vector<std::string> patterns;
    // Glob patterns of the file names or paths to skip.
    std::vector<std::string> excluded;
    // Skip the existing content of files that predate the last run, or this run if it is the first.
    bool from_end = false;
    // The agent exits after reading what exists now. Here this only changes the wording of the
    // messages about missing and unreadable files.
    bool once = false;
    // How a line is parsed into a record.
    ingest::InputOptions input;
    // Which consecutive lines form one record, as in a stack trace.
    JoinRule rule;
    // The maximum number of open files.
    std::size_t open_max = std::numeric_limits<std::size_t>::max();
    // If set, it returns the paths to read, and `patterns` and `excluded` are ignored.
    CopyableFunction<std::vector<std::string>()> list_files{};
    // If set, the files of a path are kept open, but not read, until it knows the path.
    DescribeSource describe{};
  };
  // Receives a message for each path that is missing or unreadable.
  using Notify = CopyableFunction<void(const std::string&)>;

  // `state` is what the last run stored. `now_ns` is the wall clock time in nanoseconds since 1970.
  FileSet(Options options, const FollowState& state, std::int64_t now_ns, Notify tell);

  // Scans for new and rotated files. Returns true if one was added. The caller must then store its
  // TrackedFile before sending its records, so that they are recognized after a crash.
  [[nodiscard]] bool look(std::int64_t now_ns);

  // The caller's function that sends the records that read() has produced so far. It returns false
  // if some could not be sent yet, which stops further reading.
  using Send = CopyableFunction<bool()>;
  struct Progress {
    // There may be more to read.
    bool busy = false;
    // Files were added, as by look().
    bool added = false;
  };
  // Reads at most `buffer.size()` bytes from each file, starting with the older files of each path,
  // and appends the complete records to `records`. `buffer` is scratch space. Even if `send` cannot
  // take records, read() detects truncated files and opens their copies.
  [[nodiscard]] Progress read(std::span<char> buffer, FollowedFile::Clock::time_point now,
                              std::deque<FollowedRecord>& records, const Send& send);
  // Completes the records that are waiting for more lines, and adds them to `records`. Omits the
  // paths that have unread lines, which may continue their records.
  void end_records(FollowedFile::Ending ending, std::deque<FollowedRecord>& records);

  // The caller's function that returns the position up to which the cluster has acknowledged the
  // records of the file with this number, or nullopt if it has acknowledged none.
  using PositionOf = CopyableFunction<std::optional<std::uint64_t>(std::uint32_t number)>;
  // Closes idle files: those that were renamed or deleted long ago, and others if descriptors are
  // scarce. The state of a closed file is kept for a day. Returns the numbers of the closed files;
  // numbers are never reused.
  std::vector<std::uint32_t> close_idle_files(FollowedFile::Clock::time_point now,
                                              const PositionOf& position_of);
  // Returns true if some paths were reported as missing or unreadable.
  [[nodiscard]] bool has_unread() const { return has_unread_; }
  // Returns true if the last scan found any path.
  [[nodiscard]] bool has_matches() const { return has_matches_; }
  // The paths that the last read() has skipped because of Options::describe.
  [[nodiscard]] const std::vector<std::string>& waiting_paths() const { return waiting_paths_; }
  // Returns the bytes of the open text files that are not acknowledged yet.
  [[nodiscard]] std::uint64_t lag_bytes(const PositionOf& position_of) const;
  [[nodiscard]] bool has_open_files() const { return !open_.empty(); }
  // Returns true if some files are waiting for a descriptor.
  [[nodiscard]] bool is_short_of_descriptors() const { return crowded_; }
  // Returns true if more scans are needed to decide whether a new file is a rotated copy of a known
  // file, whose lines must not be sent twice.
  [[nodiscard]] bool is_undecided() const { return undecided_; }
  // Returns the state of all files, open or closed, to store for the next run.
  [[nodiscard]] std::vector<TrackedFile> tracked_files(const PositionOf& position_of) const;
  // Replaces the state that the constructor received with `tracked_files`, and scans again. Used
  // when the stored state was lost and has been reconstructed from the stream. Must precede the
  // first read(). Ignores the files that the patterns do not select.
  void recall(std::vector<TrackedFile> tracked_files);
  // Resumes after the records that an earlier run has sent. The positions are keyed by
  // TrackedFile::name. Must precede the first read().
  void skip_sent(const std::unordered_map<std::string, FilePosition>& sent);
  // Reads the files again from these positions, by TrackedFile::name, and drops what was read but
  // is not in records yet. Open files keep their descriptors, so deleted ones are read, too. An
  // open file without an entry returns to where its reading began.
  void rewind(const std::unordered_map<std::string, FilePosition>& positions);
  // Sets FollowState::position_key for all later records.
  void set_position_key(const std::string& key);
  // Reports to the Notify callback the files of the last run that disappeared before they were
  // fully read. Call after skip_sent().
  void tell_lost() const;

 private:
  struct IdHash {
    std::size_t operator()(const FileId& id) const {
      return std::hash<std::uint64_t>()(id.inode ^ (id.device << 48U));
    }
  };
  // The open files that were at one path, the oldest first.
  struct PathFiles {
    std::vector<std::unique_ptr<FollowedFile>> files;
    // The file that was there last.
    std::optional<FileId> last;
  };

  // The file that is at a path, or was a moment ago.
  struct CurrentFile {
    const LogFile& file;
    // Taken before the search for missed files. If the file is truncated after that, the trace
    // leads to the copy; the search finds the copies that were made earlier.
    FileTrace trace;
    // The file has replaced another one, so no older file is a copy of it.
    bool is_new = false;
  };

  // The numbers of missed files that are read before and after the current file.
  struct Missed {
    std::size_t before = 0;
    std::size_t after = 0;
  };

  void load(std::vector<TrackedFile> tracked_files);
  // Returns the files that currently match the patterns.
  [[nodiscard]] std::vector<std::string> find_all();
  void visit(const std::string& path);
  [[nodiscard]] Progress read_path(PathFiles& at, std::span<char> buffer,
                                   FollowedFile::Clock::time_point now,
                                   std::deque<FollowedRecord>& records);
  // Updates FollowedFile::info. Returns false if the path must not be read yet.
  [[nodiscard]] bool describe(const std::string& path, PathFiles& at);
  // `newer` is the number of files that were at the same path after `file`.
  [[nodiscard]] bool is_closable(const FollowedFile& file, std::size_t newer,
                                 FollowedFile::Clock::time_point now,
                                 const PositionOf& position_of) const;
  // Checks a closed file that no pattern matches: reopens it if it has grown, and forgets it if it
  // was deleted.
  void check_closed(const FileId& id);
  void check_all_closed();

  // Rotation handling.

  // Resumes a closed file wherever its content is now. If the content is not found, the file stays
  // tracked as closed.
  void reopen(TrackedFile tracked);
  // Opens the tracked file, at its path or renamed, regardless of its content.
  [[nodiscard]] std::optional<LogFile> find_original(const TrackedFile& tracked);
  // Opens the tracked content, in the same file or in a copy. If it is unclear which of them holds
  // that content, `tracked` loses its trace, so that all content is read again.
  [[nodiscard]] std::optional<LogFile> find_content(TrackedFile& tracked);
  // Finds a copy that was made before the file was truncated. `original` is that file, or null if
  // the file has other content by now.
  [[nodiscard]] std::optional<DirectoryWatcher::Found> find_copy(const TrackedFile& tracked,
                                                                 std::uint64_t position,
                                                                 const LogFile* original);
  // Handles an unknown file at this path.
  void arrive(const std::string& path, LogFile file);
  // Returns true, and continues reading in `file`, if it is a longer copy of the previous file at
  // the path.
  [[nodiscard]] bool continues_last(PathFiles& at, LogFile& file);
  // Handles the truncation of the file at `index`. Reading continues in a copy; without one,
  // `records` receives the last record. The path restarts as a new file.
  void restart(PathFiles& at, std::size_t index, std::deque<FollowedRecord>& records);
  // Adds the files that were at this path after `since_ns` but were rotated before a scan saw them.
  // `current` may be null. It is never added, even if it has been rotated by now, and neither is a
  // copy of its content. Its place is then at `index + before`.
  Missed add_missed(const std::string& path, std::size_t index, std::int64_t since_ns,
                    const CurrentFile* current);
  // Returns the files that add_missed() adds, the oldest first.
  std::vector<DirectoryWatcher::Found> find_missed(const std::string& path, std::int64_t since_ns,
                                                   const CurrentFile* current);
  // Calls add_missed() for the file at `index`, which was empty at `last`, and adds missed archives
  // too.
  Missed add_missed_around(PathFiles& at, std::size_t index, const Sighting& last);
  // Examines a file that has its first content. Returns true if read_path() must start again.
  bool note_beginning(PathFiles& at, std::size_t index, const Sighting& last);
  // Lets `next` continue the unfinished lines of `previous`, which may be null, or else ends them.
  void pass_unfinished(FollowedFile* previous, FollowedFile& next,
                       std::deque<FollowedRecord>& records) const;
  // Returns true if `other`, found at `path`, is a copy of a file that was or is about to be
  // truncated; restart() then finds it. A short file named like app.1.log may also be another
  // service's log with the same lines, so it counts as a copy only while a truncation is still
  // expected.
  [[nodiscard]] bool is_copy(const std::string& path, const LogFile& other);

  // Like reopen(), for a file with TrackedFile::is_archive.
  void reopen_archive(TrackedFile tracked);
  // Adds the archives that hold lines which the last run has not sent. `earlier` is that run's
  // state of the files of `path` and of its rotated names. Must directly follow their reopen().
  void add_archives(const std::string& path, std::vector<TrackedFile> earlier);
  // Returns the unknown and wanted archives of `path`, decompressed, the
  // oldest first. Reports those that cannot be read.
  [[nodiscard]] std::vector<DirectoryWatcher::Found> find_archives(
      const std::string& path, const DirectoryWatcher::IsWanted& is_wanted);
  // Like find_copy(), for a copy that has been compressed. Call it second: a compressor deletes the
  // plain copy only once the archive is complete, so one of the two searches succeeds.
  [[nodiscard]] std::optional<DirectoryWatcher::Found> find_archived_copy(
      const TrackedFile& tracked, std::uint64_t position);
  // Inserts at `index` the archives of content that came and went after `last`, and returns their
  // number. Call it after add_missed(), for the same reason.
  std::size_t add_missed_archives(const std::string& path, std::size_t index, const Sighting& last);
  // True if `archive` is the compressed form of a rotated file of `path` that is followed, or was.
  [[nodiscard]] bool knows_content(const std::string& path, const LogFile& archive) const;
  // Replaces the closed file `known`, which is gone, with its archive.
  void resume_in_archive(const TrackedFile& known, LogFile archive);
  // Continues `tracked` in the archive `file`, before the plain files of its path.
  void add_archive(TrackedFile tracked, LogFile file);
  // True if reopen() has found neither this file's content nor a copy of it.
  [[nodiscard]] bool is_gone(const FileId& id) const {
    return truncated_.contains(id) && closed_.contains(id);
  }

  // Without a free descriptor, the file is closed until its turn.
  void add_new(std::size_t index, TrackedFile tracked, LogFile file);
  void add(std::size_t index, TrackedFile tracked, LogFile file);
  // True for a file that is followed, or was.
  [[nodiscard]] bool knows(const LogFile& file) const;
  // The file that was seen last at this path.
  [[nodiscard]] std::optional<TrackedFile> last_seen(const PathFiles& at) const;
  [[nodiscard]] bool has_capacity() const { return open_.size() < options_.open_max; }
  // Opens a file, or reports the error.
  [[nodiscard]] std::optional<LogFile> open(const std::string& path);
  // Like DirectoryWatcher::rotated(), and reports the files that cannot be opened.
  [[nodiscard]] std::vector<DirectoryWatcher::Found> open_rotated(
      const std::string& path, const DirectoryWatcher::IsWanted& is_wanted,
      DirectoryWatcher::Form form = DirectoryWatcher::Form::kPlain);
  void tell_lost(const TrackedFile& tracked, std::uint64_t position) const;
  // Reports if a file that was current in the last run has been rotated in a way that can hide
  // lines.
  void tell_if_rotated_away(const TrackedFile& tracked);
  // Reports a file that is skipped because it is not plain text.
  void tell_if_foreign(const FollowedFile& file);
  // Reports a file that contains text that is not UTF-8.
  void tell_if_other_text(const FollowedFile& file);
  void tell_unread(const std::string& text);
  void tell_once(const std::string& text);

  const Options options_;
  const Notify notify_;
  std::string position_key_;
  DirectoryWatcher directories_;
  std::map<std::string, PathFiles> paths_;
  std::unordered_map<FileId, FollowedFile*, IdHash> open_;
  std::unordered_map<FileId, TrackedFile, IdHash> closed_;
  // Closed files that matched the patterns in the last scan.
  std::unordered_set<FileId, IdHash> listed_;
  // Files that were truncated or deleted, and may have been renamed with new content since.
  std::unordered_set<FileId, IdHash> truncated_;
  std::uint32_t next_number_ = 0;
  // The time of the first scan.
  const std::int64_t first_look_ns_;
  std::int64_t now_ns_;
  FollowedFile::Clock::time_point checked_at_;
  bool added_ = false;
  bool crowded_ = false;
  bool undecided_ = false;
  // The numbers of files that ended because they were truncated.
  std::vector<std::uint32_t> ended_;
  // Where the next look() and read() begin, so that no file is starved.
  std::string first_visited_;
  std::string first_read_;
  // The messages that were already reported.
  std::set<std::string> told_;
  std::vector<std::string> waiting_paths_;
  bool has_unread_ = false;
  bool has_matches_ = false;
};

}  // namespace lignum::cli
