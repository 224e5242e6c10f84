#pragma once

// Converts systemd journal entries to the records that `logctl follow` appends. JournalFollower
// first joins the entries of multiline messages, and then calls journal_records() for each result.

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/agent/journal_reader.h"
#include "cli/input/multiline.h"
#include "net/client/client.h"
#include "net/ingest/record_builder.h"

namespace lignum::cli {

// Joins the entries of a journal file that are lines of one record, such as a stack trace.
//
// journald and Docker create one entry per line of a service's standard output. An entry from
// another program ends the record, so each entry is in exactly one record and the records keep the
// order of the entries.
//
// Holds at most one record, like LineJoiner. Not thread-safe.
class JournalJoiner {
 public:
  explicit JournalJoiner(JoinRule rule) : rule_(std::move(rule)), lines_(rule_) {}

  void add(JournalEntry entry);
  // Completes the record that add() may still continue.
  void end();

  struct Joined {
    // The first entry, with the joined message of all entries.
    JournalEntry entry;
    // The sequence number of the last joined entry, plus one.
    std::uint64_t end = 0;
  };
  // Returns the next complete message, or nothing if there is none yet.
  [[nodiscard]] std::optional<Joined> next();
  // Returns the sequence number of the first entry of the incomplete message, if there is one.
  [[nodiscard]] std::optional<std::uint64_t> held_from() const {
    return entries_.empty() ? std::nullopt : std::optional(entries_.front().number);
  }

 private:
  // Takes complete records from lines_.
  void add_complete();

  const JoinRule rule_;
  LineJoiner lines_;
  // The program and its output that lines_ belong to; empty for an entry that stands alone.
  std::string source_;
  // The entries of the lines in lines_.
  std::deque<JournalEntry> entries_;
  std::deque<Joined> complete_;
};

// The unit that an entry belongs to: that of the program, or the one whose start or end systemd
// reports, as with `journalctl --unit`. Empty if there is none.
[[nodiscard]] std::string_view unit_of(const JournalEntry& entry);

// Returns one record for the entry or, if the entry exceeds the record size limit, several records
// into which `parts` splits it. `position`, the field that tells the agent where to resume, becomes
// the last field of each record. If an entry has no message or too many fields, the record's value
// lists the entry's fields and the field parse_error gives the reason. Returns no record if an
// ingest rule drops the entry.
[[nodiscard]] std::vector<Record> journal_records(const JournalEntry& entry,
                                                  const JournalOptions& options,
                                                  const Field& position,
                                                  ingest::RecordSplitter& parts);

}  // namespace lignum::cli
