#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/journal_file.h"
#include "cli/agent/journal_record.h"
#include "cli/input/multiline.h"
#include "net/client/ingest/record_builder.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

// kNotFound or kPermissionDenied if there is nothing to read, with what to do. Needs
// `options.journal`. Its folder may be empty if the follower waits for files.
[[nodiscard]] Result<void> check_journal(const FollowOptions& options);

// The journal of systemd: a folder of files that journald renames, and deletes, as they grow old.
//
// Each file has a position of its own: the number of the next entry. So nothing depends on clocks,
// or on the order in which entries of several files or hosts arrive. Entries are read in the order
// of their times as far as they are there. A file that is deleted before it was read is reported.
//
// One thread uses it.
class JournalSet {
 public:
  // Gets a line for each trouble.
  using Notify = std::function<void(const std::string&)>;

  struct Start {
    // Of the last run.
    std::vector<TrackedJournal> tracked_files;
    // Without marks: skip what is there now.
    bool from_end = false;
  };
  JournalSet(JournalOptions options, Start start, Notify tell);

  // Finds new, renamed and longer files. `now_ns`: the wall clock. True if a file was added: its
  // mark must be stored before its records are sent.
  [[nodiscard]] bool look(std::int64_t now_ns);
  // Adds the records of the next entries, up to a limit. False at the end of what look() has found.
  [[nodiscard]] bool read(std::deque<FollowedRecord>& records);
  // Adds the records that wait for more lines.
  void end_records(std::deque<FollowedRecord>& records);
  // Leaves out what an earlier run has sent: positions by TrackedJournal::name. Only before read().
  void skip_sent(const std::unordered_map<std::string, FilePosition>& sent);
  // The same if the marks of that run are lost: knows the files by the beginnings of their names.
  void recall(const std::unordered_map<std::string, FilePosition>& sent);

  // When the file with this TrackedJournal::name was last written, as in FileStat. 0 if it is gone.
  [[nodiscard]] std::int64_t written_ns(const std::string& name) const;

  // How far the records of a file are in the log; empty if there were none.
  using PositionOf = std::function<std::optional<std::uint64_t>(std::uint32_t number)>;
  [[nodiscard]] std::vector<TrackedJournal> tracked_files(const PositionOf& position_of) const;

 private:
  struct Journal {
    explicit Journal(const JoinRule& rule) : joiner(rule) {}

    std::uint32_t number = 0;  // FollowedRecord::file
    // Its position is where reading began.
    TrackedJournal tracked;
    std::string path;
    JournalHeader header;
    // The number of the next entry to read.
    std::uint64_t next = 0;
    // FollowedRecord::position of its last record.
    std::uint64_t sent = 0;
    // Only while there is something to read.
    std::optional<JournalReader> reader;
    // The reader has returned an entry.
    bool advances = false;
    JournalJoiner joiner;
    // When `joiner` got an entry.
    std::int64_t last_entry_ns = 0;
    // Nothing can be read before the next look.
    bool waits = false;

    [[nodiscard]] bool has_more() const { return !waits && header.last_number >= next; }
  };

  // Entries that were read from /run. journald copies them to /var when it can write there.
  class Volatile {
   public:
    void add(const JournalEntry& entry);
    [[nodiscard]] bool has(const JournalEntry& entry) const;

   private:
    // They follow each other in one boot.
    std::string boot_;
    std::uint64_t first_us_ = 0;
    std::uint64_t last_us_ = 0;
    // Of the entries at last_us_.
    std::set<std::string> last_hashes_;
  };

  void visit(const std::string& path);
  void add(const std::string& path, JournalHeader header);
  void report_if_deleted(Journal& journal);
  // Adds to volatile_ what an earlier run has read.
  void recall_volatile(const Journal& journal);
  // The journal with the oldest entry that was not read; null if all are read.
  [[nodiscard]] Journal* oldest();
  [[nodiscard]] std::optional<TimeUs> next_time(Journal& journal);
  // Adds the records that are complete.
  void add_records(Journal& journal, std::deque<FollowedRecord>& records);
  // Returns the bytes of the entry.
  std::size_t take(Journal& journal, std::deque<FollowedRecord>& records);
  [[nodiscard]] bool is_wanted(const JournalEntry& entry) const;
  void tell_once(const std::string& about, const std::string& text);

  const JournalOptions options_;
  const Notify notify_;
  // Sorted by the time of their first entry.
  std::vector<std::unique_ptr<Journal>> journals_;
  // Of files that were not found.
  std::vector<TrackedJournal> missing_;
  ingest::RecordSplitter deps_;
  std::uint32_t next_number_;
  bool skips_present_;
  Volatile volatile_;
  bool has_read_ = false;
  std::int64_t now_ns_ = 0;
  bool added_ = false;
  // What was reported.
  std::set<std::string> told_;
};

}  // namespace lignum::cli
