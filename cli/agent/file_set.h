#pragma once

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

#include "cli/agent/directory_watcher.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/log_file.h"
#include "cli/input/multiline.h"
#include "net/client/ingest/record_parser.h"

namespace lignum::cli {

// The files that `logctl follow` reads: finds them, and finds them again after a rotation.
//
//     app.log renamed to app.log.1     its descriptor stays open until nothing more comes; after a
//                                      restart the file is found by its number in the same folder
//     copied to app.log.1, truncated   the rest is read from the copy, which has the same trace;
//                                      app.log starts again at 0
//     replaced by a longer copy        (rsync, editors) the copy is continued
//     rotated several times meanwhile  the files in between are found by their names, app.log.N,
//                                      and because they are younger than the last look
//
// If there are more files than descriptors, those without new lines are closed, and the others are
// read in turn. One thread uses it. Compressed files are never read.
class FileSet {
 public:
  struct Options {
    // As in find_files() and is_excluded().
    std::vector<std::string> patterns;
    std::vector<std::string> excluded;
    // Skip the present content of files that are older than the last run, or than this one if it is
    // the first.
    bool from_end = false;
    // Files that appear later are not read.
    bool once = false;
    ingest::InputOptions input;
    JoinRule rule;
    // Open at most so many files.
    std::size_t open_max = std::numeric_limits<std::size_t>::max();
  };
  // Gets a line for each path that has no file or cannot be read.
  using Notify = std::function<void(const std::string&)>;

  // `state`: of the last run. `now_ns`: the wall clock, as in FileStat.
  FileSet(Options options, const FollowState& state, std::int64_t now_ns, Notify tell);

  // Looks for new and rotated files. True if one was added: its mark must be stored before its
  // records are sent, so that they are recognised after a crash.
  [[nodiscard]] bool look(std::int64_t now_ns);

  // Takes away the records. False if some are left; then nothing more is read.
  using Send = std::function<bool()>;
  struct Progress {
    // There may be more to read.
    bool busy = false;
    // Files were added, as by look().
    bool added = false;
  };
  // Reads a piece of each file, older files of the same path first. Without room for records it
  // still notices which files were truncated, and opens their copies.
  [[nodiscard]] Progress read(std::span<char> buffer, FollowedFile::Clock::time_point now,
                              std::deque<FollowedRecord>& records, const Send& send);
  // Adds the records that wait for more lines.
  void end_records(FollowedFile::Ending ending, std::deque<FollowedRecord>& records);

  // How far the records of a file are in the log; empty if there were none.
  using PositionOf = std::function<std::optional<std::uint64_t>(std::uint32_t number)>;
  // Closes files without new lines: those that were renamed or deleted long ago, and others if
  // descriptors are short. They are remembered for a day. Returns their numbers, which are not used
  // again.
  std::vector<std::uint32_t> close_quiet(FollowedFile::Clock::time_point now,
                                         const PositionOf& position_of);
  // Some paths had no file, or one that cannot be read. They were reported.
  [[nodiscard]] bool has_unread() const { return has_unread_; }
  // Some files wait for a descriptor.
  [[nodiscard]] bool is_crowded() const { return crowded_; }
  // The next looks decide whether a new file is a copy.
  [[nodiscard]] bool is_undecided() const { return undecided_; }
  // Of all files, open or not.
  [[nodiscard]] std::vector<TrackedFile> tracked_files(const PositionOf& position_of) const;
  // Only before the first read(): begins with these marks instead of those of the last run.
  void recall(std::vector<TrackedFile> tracked_files);
  // The same: continues behind the records that an earlier run has sent. The positions are by
  // TrackedFile::name.
  void skip_sent(const std::unordered_map<std::string, FilePosition>& sent);
  // Reads the files again from these positions, by TrackedFile::name, and drops what was read but
  // is not in records yet. Open files keep their descriptors, so deleted ones are read, too. An
  // open file without an entry returns to where its reading began.
  void rewind(const std::unordered_map<std::string, std::uint64_t>& positions);
  // Reports files of the last run that are gone before they were read to their ends. After
  // skip_sent().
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

  void load(std::vector<TrackedFile> tracked_files);
  // The files that the patterns find now.
  [[nodiscard]] std::vector<std::string> find_all();
  void visit(const std::string& path);
  [[nodiscard]] Progress read_path(PathFiles& at, std::span<char> buffer,
                                   FollowedFile::Clock::time_point now,
                                   std::deque<FollowedRecord>& records);
  // `newer`: how many files were at its path after it.
  [[nodiscard]] bool is_closable(const FollowedFile& file, std::size_t newer,
                                 FollowedFile::Clock::time_point now,
                                 const PositionOf& position_of) const;
  // Looks at a closed file that no pattern finds: opens it if it has grown, and forgets it if it
  // was deleted.
  void check_closed(const FileId& id);
  void check_all_closed();

  // Rotation handling.

  // Continues a file that is not open, where its content is now. Remembers it if that is nowhere.
  void reopen(TrackedFile tracked);
  // The file of a mark, at its path or renamed, whatever its content is.
  [[nodiscard]] std::optional<LogFile> find_original(const TrackedFile& tracked);
  // The content of a mark, in the same file or in a copy. If that cannot be known, the mark loses
  // its trace, so that all content is read again.
  [[nodiscard]] std::optional<LogFile> find_content(TrackedFile& tracked);
  // A copy that was made before the file was truncated. Null: `original` has other content by now.
  [[nodiscard]] std::optional<DirectoryWatcher::Found> find_copy(const TrackedFile& tracked,
                                                                 std::uint64_t position,
                                                                 const LogFile* original);
  // An unknown file is at this path.
  void arrive(const std::string& path, LogFile file);
  // True if it is a longer copy of the file that was there, which is then continued.
  [[nodiscard]] bool continues_last(PathFiles& at, LogFile& file);
  // The file at this place was truncated. It continues in a copy, or ends: then `records` gets its
  // last record. Its path starts again in a new file.
  void restart(PathFiles& at, std::size_t index, std::deque<FollowedRecord>& records);
  // Adds the files that were at this path after `since_ns`, and were rotated before a look, and
  // returns their number. `current`: the file that is there now. A copy that was made of it just
  // now is left out, because the file is about to be truncated. May be null.
  std::size_t add_missed(const std::string& path, std::size_t index, std::int64_t since_ns,
                         const LogFile* current);
  // True if `other`, found at `path`, is a copy of a file that is about to be truncated, or was.
  // Then restart() finds it. With a name such as app.1.log, a short one may also be the log of
  // another service with the same lines: it is a copy only as long as the truncation may come.
  [[nodiscard]] bool is_copy(const std::string& path, const LogFile& other);

  void add_new(const std::string& path, std::size_t index, std::uint64_t position,
               std::int64_t seen_ns, LogFile file);
  void add(std::size_t index, TrackedFile tracked, LogFile file);
  // True for a file that is followed, or was.
  [[nodiscard]] bool knows(const LogFile& file) const;
  // The last time at which a file was seen at this path.
  [[nodiscard]] std::optional<std::int64_t> last_seen(const PathFiles& at) const;
  [[nodiscard]] bool has_capacity() const { return open_.size() < options_.open_max; }
  // Reports the error.
  [[nodiscard]] std::optional<LogFile> open(const std::string& path);
  void tell_lost(const TrackedFile& tracked, std::uint64_t position) const;
  void tell_if_foreign(const FollowedFile& file);
  void tell_if_other_text(const FollowedFile& file);
  void tell_unread(const std::string& text);
  void tell_once(const std::string& text);

  const Options options_;
  const Notify notify_;
  DirectoryWatcher directories_;
  std::map<std::string, PathFiles> paths_;
  std::unordered_map<FileId, FollowedFile*, IdHash> open_;
  std::unordered_map<FileId, TrackedFile, IdHash> closed_;
  // Closed files that the patterns found at the last look.
  std::unordered_set<FileId, IdHash> listed_;
  // Files that were truncated or deleted, and may have been renamed with new content since.
  std::unordered_set<FileId, IdHash> truncated_;
  std::uint32_t next_number_ = 0;
  // When the files were looked at for the first time.
  const std::int64_t first_look_ns_;
  std::int64_t now_ns_;
  FollowedFile::Clock::time_point checked_at_;
  bool added_ = false;
  bool crowded_ = false;
  bool undecided_ = false;
  // Of files that ended because they were truncated.
  std::vector<std::uint32_t> ended_;
  // Where the next look() and read() begin, so that each file has its turn.
  std::string first_visited_;
  std::string first_read_;
  // What was reported.
  std::set<std::string> told_;
  bool has_unread_ = false;
};

}  // namespace lignum::cli
