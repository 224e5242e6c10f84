#pragma once

// One file that `logctl follow` reads: FollowedFile, and the cutting of its bytes into lines.

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "cli/agent/follow_state.h"
#include "cli/agent/log_file.h"
#include "cli/input/multiline.h"
#include "cli/input/record_lines.h"
#include "net/client/client.h"
#include "net/client/ingest/item_reader.h"
#include "net/client/ingest/record_builder.h"
#include "net/client/ingest/record_parser.h"
#include "storage/format/record_fields.h"

namespace lignum::cli {

// Cuts a growing file into lines, and knows where in the file each of them ends.
//
// Runs of NUL bytes are left out, and end the line before them. They appear in a file that was
// truncated while a program wrote to it, or that lost its last writes in a crash. Holds the
// incomplete last line, at most kLineBytesMax and what add() got last.
class LineCutter {
 public:
  // A longer line is returned in pieces.
  static constexpr std::size_t kLineBytesMax = std::size_t{8} << 20;

  struct Line {
    // Without its newline, which may be CR LF; valid until the next call of add().
    std::string_view text;
    std::uint64_t begin = 0;
    // Where reading continues after this line. For a piece that is not the last one: where the line
    // begins.
    std::uint64_t next = 0;
    // The next line continues this one.
    bool continues = false;
  };

  struct Options {
    // Keep a CR before the newline, and a byte order mark.
    bool raw = false;
  };
  // `position`: where add() begins in the file.
  LineCutter(std::uint64_t position, Options options) : options_(options), begin_(position) {}

  void add(std::string_view bytes);
  [[nodiscard]] std::optional<Line> next();
  // The last line, although it has no newline.
  [[nodiscard]] std::optional<Line> rest();
  // Where the bytes for the next add() begin in the file.
  [[nodiscard]] std::uint64_t end() const { return begin_ + (buffer_.size() - used_); }
  // True if a part of a line is held.
  [[nodiscard]] bool holds() const { return used_ < buffer_.size(); }

 private:
  void skip_nul_bytes();
  void drop(std::size_t bytes);
  [[nodiscard]] Line take(std::size_t bytes, std::size_t delimiter_bytes);

  Options options_;
  std::string buffer_;
  // Bytes of buffer_ that next() has returned.
  std::size_t used_ = 0;
  // No newline and no run of NUL bytes begins between used_ and here.
  std::size_t searched_ = 0;
  // Where buffer_[used_] is in the file.
  std::uint64_t begin_;
  // Where the line began whose pieces were returned. Empty if it has ended.
  std::optional<std::uint64_t> chunk_of_;
  bool after_nul_ = false;
};

// The fields that say where a record comes from.
inline constexpr std::string_view kFileField = "file";
// "NAME:POSITION/HASH": TrackedFile::name, where the next record begins in the file, and
// tail_hash() of what is before it, if known. With ":OUTPUT:END", the lines of this output
// (RecordLines) are in records up to END, too.
struct FilePosition {
  std::uint64_t position = 0;
  std::optional<std::uint32_t> tail;
  // By the number of the output. 0: not beyond `position`.
  std::array<std::uint64_t, RecordLines::kOutputs> ends{};
  friend bool operator==(const FilePosition&, const FilePosition&) = default;
};
// Name and position; empty if the text is not a value of kPositionField.
[[nodiscard]] std::optional<std::pair<std::string_view, FilePosition>> parse_file_position(
    std::string_view text);

// A record that is to be appended.
struct FollowedRecord {
  Record record;
  std::uint32_t file = 0;      // FollowedFile::number()
  std::uint64_t position = 0;  // everything before it is in the log once the record is
  // A part of the record is behind `position`.
  bool is_ahead = false;
};

// A log file that is read as it grows, and the records made of its lines.
//
// One thread uses it. It never blocks. The owner says where to read next when the content has been
// replaced, because the rest may be in another file.
class FollowedFile {
 public:
  using Clock = std::chrono::steady_clock;
  // A last line without a newline becomes a record after this time. Programs write the rest of a
  // line late if they buffer their output.
  static constexpr std::chrono::minutes kLineEndsAfter{1};
  // A line is new if everything before it had been read this short a time ago. During an outage
  // nothing is read.
  static constexpr std::chrono::seconds kNewFor{5};

  // `mark.position`: where reading begins. `input`: without the fields of the file.
  FollowedFile(std::uint32_t number, TrackedFile tracked, LogFile file, ingest::InputOptions input,
               const JoinRule& rule);
  FollowedFile(const FollowedFile&) = delete;
  FollowedFile& operator=(const FollowedFile&) = delete;

  [[nodiscard]] std::uint32_t number() const { return number_; }
  // The position is where reading began.
  [[nodiscard]] const TrackedFile& tracked() const { return tracked_; }

  // True if a file that was empty has content, or was written since it was last seen: to be called
  // before read(). It may have had other content, so the owner looks for copies of that.
  [[nodiscard]] bool begins();
  // Only text is read.
  [[nodiscard]] FileContent content() const { return content_; }
  // Some records have text that is not UTF-8.
  [[nodiscard]] bool has_other_text() const { return has_other_text_; }

  enum class Progress : std::uint8_t {
    kAtEnd,
    kRead,
    kReplaced,  // the file was truncated: the next bytes are not where they were
  };
  // Reads at most `buffer.size()` bytes, and adds the records that are complete. With an empty
  // buffer it only looks whether the content was replaced.
  [[nodiscard]] Progress read(std::span<char> buffer, Clock::time_point now,
                              std::deque<FollowedRecord>& records);
  // Adds the record that waits for more lines. With `last_line` also a line without a newline.
  struct Ending {
    bool last_line = false;
  };
  void end_record(Ending ending, std::deque<FollowedRecord>& records);

  // Begins here instead, if it is further. Only before the first read().
  void skip_to(const FilePosition& sent);
  // Continues in a copy of the file that was made before it was truncated.
  void continue_in(LogFile copy);
  // Where the next bytes are.
  [[nodiscard]] std::uint64_t read_to() const { return cutter_.end(); }
  [[nodiscard]] bool at_end() const { return at_end_; }
  // The last time at which there was something to read.
  [[nodiscard]] Clock::time_point grown_at() const { return grown_at_; }
  // How long it has been read.
  [[nodiscard]] Clock::duration age(Clock::time_point now) const {
    return first_read_at_ ? now - *first_read_at_ : Clock::duration::zero();
  }

  // True if the file was truncated, and `other` has a copy of what it had before.
  [[nodiscard]] bool is_saved_in(const LogFile& other) const;
  [[nodiscard]] const LogFile& file() const { return file_; }
  // Gives up the descriptor. Only the destructor may follow.
  [[nodiscard]] LogFile take_file() { return std::move(file_); }
  // Everything before it is in records.
  [[nodiscard]] std::uint64_t records_to() const { return record_begin_; }
  // The file is at its path at this time. The mark says so once read() finds its content unchanged.
  void set_seen(std::int64_t now_ns) { seen_ns_ = now_ns; }

  // A pattern still finds the file. Otherwise it was renamed or deleted, and soon nothing more
  // comes.
  bool is_listed = true;

 private:
  // True if the file still has the content that was seen. Remembers what there is now.
  [[nodiscard]] bool is_intact(const FileStat& file_stat, std::size_t got, Clock::time_point now);
  // False if the content that was read was replaced by other content with the same trace.
  [[nodiscard]] bool holds_prefix(const FileStat& file_stat, Clock::time_point now);
  [[nodiscard]] std::size_t read_next(std::span<char> buffer) const;
  void add_bytes(std::string_view bytes, Clock::time_point now,
                 std::deque<FollowedRecord>& records);
  void add_lines(Clock::time_point now, std::deque<FollowedRecord>& records);
  void take_joined(std::deque<FollowedRecord>& records);
  // `next`: where the file continues after this record.
  void add_record(const ingest::Item& item, const FilePosition& next,
                  std::deque<FollowedRecord>& records);

  const std::uint32_t number_;
  TrackedFile tracked_;
  LogFile file_;
  // The value of kPositionField in `input_`. The longest one: records have room for the real one.
  const std::string reserved_position_;
  ingest::InputOptions input_;
  ingest::RecordBuilder intake_;
  PrefixHash prefix_;
  // The last time at which the content was compared or read.
  std::optional<Clock::time_point> compared_at_;
  LineCutter cutter_;
  RecordLines lines_;
  // The last time at which everything in the file was read.
  std::optional<Clock::time_point> caught_up_at_;
  // Of the lines that were read last.
  ingest::LineAge age_;
  // Where the record begins that is added next.
  std::uint64_t record_begin_;
  // The last line was a piece that the next one continues.
  bool in_chunks_ = false;
  FileStat last_stat_;
  std::int64_t seen_ns_;
  Clock::time_point grown_at_;
  std::optional<Clock::time_point> first_read_at_;
  bool at_end_ = false;
  FileContent content_;
  bool has_other_text_ = false;
};

}  // namespace lignum::cli
