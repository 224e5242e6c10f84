#pragma once

// Converts systemd journal entries to records.

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/agent/journal_file.h"
#include "cli/input/multiline.h"
#include "net/client/client.h"
#include "net/client/ingest/record_builder.h"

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
    // The number after that of the last entry.
    std::uint64_t end = 0;
  };
  [[nodiscard]] std::optional<Joined> next();
  // The number of the first entry that add() may still continue.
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

// Returns one record, or several parts if the entry exceeds the size limit. `position` becomes the
// last field of each. If an entry has no message or too many fields, the value lists its fields and
// the field parse_error gives the reason.
[[nodiscard]] std::vector<Record> journal_records(const JournalEntry& entry,
                                                  const JournalOptions& options,
                                                  const Field& position,
                                                  ingest::RecordSplitter& parts);

}  // namespace lignum::cli
