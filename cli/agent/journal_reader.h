#pragma once

// Reads the header and the entries of one systemd journal file. JournalFollower uses it for
// `logctl follow --journal`.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

struct sd_journal;  // NOLINT(readability-identifier-naming): third-party name

namespace lignum::cli {

// An entry of the journal, with its fields as journald wrote them: MESSAGE, _PID ...
struct JournalEntry {
  // The sequence number, which increases within a file but may have gaps.
  std::uint64_t number = 0;
  // The time at which journald received the entry.
  WallTime time{};
  // The boot ID, the monotonic time since that boot, and a hash of the fields. Copies of an entry
  // agree in all three.
  std::string boot;
  std::uint64_t since_boot_us = 0;
  std::string hash;
  std::vector<Field> fields;

  [[nodiscard]] bool has(std::string_view name) const;
  // Returns the value of the named field, or an empty string if there is no such field.
  [[nodiscard]] std::string_view value(std::string_view name) const;
};

// The header of a journal file (https://systemd.io/JOURNAL_FILE_FORMAT).
struct JournalHeader {
  // Random, 32 hexadecimal digits. A file keeps it when it is renamed.
  std::string id;
  // The ID of the sequence that numbers the entries, formatted like `id`. Several files may share
  // it.
  std::string numbering;
  // The sequence number of the last entry, or 0 if the file is empty.
  std::uint64_t last_number = 0;
  // The time of the first entry.
  WallTime first_time{};
  // True if journald has rotated the file and will not write to it again.
  bool is_archived = false;
};
// kIo if the file cannot be opened, kCorrupt if it is not a journal.
[[nodiscard]] Result<JournalHeader> read_journal_header(const std::string& path);

// Reads one journal file from a given entry to its end, using libsystemd. Not thread-safe.
//
// libsystemd can also merge all files in a directory, but it then skips entries older than the last
// one returned: late entries from other hosts, and all entries after the clock was set back.
class JournalReader {
 public:
  // Longer field values are truncated. journald accepts them only from privileged programs.
  static constexpr std::size_t kValueBytesMax = std::size_t{32} << 20;

  // Opens the file that `header` was read from, at the first entry whose sequence number is at
  // least `number`. Returns kNotFound if that file is no longer at `path`, and kIo if libsystemd
  // cannot read it.
  [[nodiscard]] static Result<JournalReader> open(const std::string& path,
                                                  const JournalHeader& header,
                                                  std::uint64_t number);

  // Returns the receive time of the next entry, or nothing at the current end of the file.
  [[nodiscard]] std::optional<WallTime> next_time();
  // Consumes and returns the entry that next_time() has found.
  [[nodiscard]] JournalEntry take();

 private:
  struct Close {
    void operator()(sd_journal* journal) const;
  };
  using Handle = std::unique_ptr<sd_journal, Close>;
  explicit JournalReader(Handle journal) : journal_(std::move(journal)) {}

  Handle journal_;
  std::optional<WallTime> next_time_;
};

}  // namespace lignum::cli
