#pragma once

// Reads the systemd journal for `logctl follow`, the log shipping agent. The agent's main loop
// calls look() to scan for journal files and read() to turn their new entries into records. A
// TrackedJournal is the state that is stored for one journal file between runs of the agent; its
// `name` is an ID, not a path. A position in a journal file is the sequence number of an entry, not
// a byte offset.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/journal_reader.h"
#include "cli/agent/journal_record.h"
#include "cli/input/multiline.h"
#include "net/ingest/record_builder.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::cli {

// Checks that there is a journal to read; `options.journal` must be set. Returns kNotFound or
// kPermissionDenied with advice for the user. A directory given with --journal-dir may be
// empty if the agent waits for files to appear.
[[nodiscard]] Result<void> check_journal(const FollowOptions& options);

// The systemd journal: a directory of files that journald renames and deletes as they age.
//
// Each file has its own position, the number of its next entry, so nothing depends on clocks or on
// the order in which entries of several files or hosts arrive. The available entries are read in
// timestamp order. A file that is deleted before it was read is reported.
//
// Not thread-safe.
class JournalFollower {
 public:
  // Receives a message for each error.
  using Notify = CopyableFunction<void(const std::string&)>;

  struct Start {
    // The state of the last run.
    std::vector<TrackedJournal> tracked_files;
    // Skip the existing entries if there is no stored state.
    bool from_end = false;
  };
  JournalFollower(JournalOptions options, Start start, Notify tell);

  // Scans for new, renamed and grown files. `now_ns` is the wall clock time in nanoseconds since
  // 1970. Returns true if a file was added; the caller must then store the file's TrackedJournal
  // before sending the file's records.
  [[nodiscard]] bool look(std::int64_t now_ns);
  // Reads a bounded number of entries and appends their records to `records`. Returns false if no
  // entry was left to read; the next look() may find more.
  [[nodiscard]] bool read(std::deque<FollowedRecord>& records);
  // Completes the multiline records, such as stack traces, that are waiting for more entries, and
  // adds them to `records`.
  void end_records(std::deque<FollowedRecord>& records);
  // Skips the entries that an earlier run has sent. `sent` maps a TrackedJournal::name to the
  // position at which reading resumes. Must precede read().
  void skip_sent(const std::unordered_map<std::string, FilePosition>& sent);
  // Like skip_sent(), but for when the state file of the earlier run is lost. It matches the keys
  // to files by their prefix, because a TrackedJournal::name begins with digits of the file's ID.
  void recall(const std::unordered_map<std::string, FilePosition>& sent);

  // Returns when the file with this TrackedJournal::name was last written, in nanoseconds since
  // 1970, or 0 if the file is gone.
  [[nodiscard]] std::int64_t written_ns(const std::string& name) const;

  // The caller's function that returns the position up to which the cluster has acknowledged the
  // records of the file with this number (FollowedRecord::file), or nullopt if it has acknowledged
  // none.
  using PositionOf = CopyableFunction<std::optional<std::uint64_t>(std::uint32_t number)>;
  // Returns the state to store for the next run.
  [[nodiscard]] std::vector<TrackedJournal> tracked_files(const PositionOf& position_of) const;

 private:
  struct Journal {
    explicit Journal(const JoinRule& rule) : joiner(rule) {}

    std::uint32_t number = 0;  // FollowedRecord::file
    // The stored state. `tracked.position` is where reading began.
    TrackedJournal tracked;
    std::string path;
    JournalHeader header;
    // The number of the next entry to read.
    std::uint64_t next = 0;
    // FollowedRecord::position of its last record.
    std::uint64_t sent = 0;
    // Set only while the file has entries to read.
    std::optional<JournalReader> reader;
    // The reader has returned an entry.
    bool advances = false;
    JournalJoiner joiner;
    // The time at which `joiner` last received an entry.
    std::int64_t last_entry_ns = 0;
    // Nothing can be read before the next scan.
    bool waits = false;

    [[nodiscard]] bool has_more() const { return !waits && header.last_number >= next; }
  };

  // Entries that were read from /run. journald copies them to /var when it can write there, and the
  // copies must not be sent again.
  class Volatile {
   public:
    void add(const JournalEntry& entry);
    [[nodiscard]] bool has(const JournalEntry& entry) const;

   private:
    // The entries form a contiguous range within one boot.
    std::string boot_;
    std::uint64_t first_us_ = 0;
    std::uint64_t last_us_ = 0;
    // The hashes of the entries at last_us_.
    std::set<std::string> last_hashes_;
  };

  void visit(const std::string& path);
  void add(const std::string& path, JournalHeader header);
  void report_if_deleted(Journal& journal);
  // Adds to volatile_ what an earlier run has read.
  void recall_volatile(const Journal& journal);
  // The journal with the oldest entry that was not read; null if all are read.
  [[nodiscard]] Journal* oldest();
  [[nodiscard]] std::optional<WallTime> next_time(Journal& journal);
  // Adds the records that are complete.
  void add_records(Journal& journal, std::deque<FollowedRecord>& records);
  // Processes the next entry and returns its size in bytes.
  std::size_t take(Journal& journal, std::deque<FollowedRecord>& records);
  [[nodiscard]] bool is_wanted(const JournalEntry& entry) const;
  void tell_once(const std::string& about, const std::string& text);

  const JournalOptions options_;
  const Notify notify_;
  // Sorted by the time of their first entry.
  std::vector<std::unique_ptr<Journal>> journals_;
  // The state of files that were not found.
  std::vector<TrackedJournal> missing_;
  ingest::RecordSplitter splitter_;
  std::uint32_t next_number_;
  bool skips_present_;
  Volatile volatile_;
  bool has_read_ = false;
  std::int64_t now_ns_ = 0;
  bool added_ = false;
  // The subjects that were already reported.
  std::set<std::string> told_;
};

}  // namespace lignum::cli
