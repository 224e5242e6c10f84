#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

struct sd_journal;  // NOLINT(readability-identifier-naming): libsystemd calls it so

namespace lignum::cli {

// An entry of the journal, with its fields as journald wrote them: MESSAGE, _PID ...
struct JournalEntry {
  // Rises in a file. Some numbers may be missing.
  std::uint64_t number = 0;
  // When journald got it.
  TimeUs time = 0;
  // The same by the clock of this boot, which is never set; and a hash of the fields. Copies of an
  // entry agree in all three.
  std::string boot;
  std::uint64_t since_boot_us = 0;
  std::string hash;
  std::vector<Field> fields;

  [[nodiscard]] bool has(std::string_view name) const;
  // Empty if there is no such field.
  [[nodiscard]] std::string_view value(std::string_view name) const;
};

// The facts in the header of a journal file (https://systemd.io/JOURNAL_FILE_FORMAT).
struct JournalHeader {
  // Random, 32 hexadecimal digits. A file keeps it when it is renamed.
  std::string id;
  // What the numbers of its entries belong to; as `id`. Several files may share it.
  std::string numbering;
  // 0: the file is empty.
  std::uint64_t last_number = 0;
  TimeUs first_time = 0;
  // Nothing more is written to it.
  bool is_archived = false;
};
// kIo if the file cannot be opened, kCorrupt if it is not a journal.
[[nodiscard]] Result<JournalHeader> read_journal_header(const std::string& path);

// Reads one journal file from an entry to its end, with libsystemd. Used by one thread.
//
// libsystemd can also merge all files of a folder. But then it skips each entry that is older than
// the last one it returned: those of other hosts that arrive late, and all after a clock was set
// back.
class JournalReader {
 public:
  // A longer value of a field is cut. journald takes one from privileged programs only.
  static constexpr std::size_t kValueBytesMax = std::size_t{32} << 20;

  // Begins at the first entry that has at least this number. kNotFound if the file is no longer
  // at `path`. Otherwise kIo says why libsystemd cannot read it.
  [[nodiscard]] static Result<JournalReader> open(const std::string& path,
                                                  const JournalHeader& header,
                                                  std::uint64_t number);

  // When journald got the next entry; empty at the present end of the file.
  [[nodiscard]] std::optional<TimeUs> next_time();
  // The entry that next_time() has found.
  [[nodiscard]] JournalEntry take();

 private:
  struct Close {
    void operator()(sd_journal* journal) const;
  };
  using Handle = std::unique_ptr<sd_journal, Close>;
  explicit JournalReader(Handle journal) : journal_(std::move(journal)) {}

  Handle journal_;
  std::optional<TimeUs> next_time_;
};

}  // namespace lignum::cli
