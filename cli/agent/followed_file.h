#pragma once

// Reads one growing log file for `logctl follow`, the log shipping agent, and splits it into lines
// and records. FileSet owns one FollowedFile per open file. A position is a byte offset in the
// file, and a run is one execution of the agent.

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/agent/follow_state.h"
#include "cli/agent/log_file.h"
#include "cli/input/multiline.h"
#include "cli/input/multiline_assembler.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "raft/base/function.h"
#include "storage/format/record_fields.h"

namespace lignum::cli {

// Splits a growing file into lines and tracks the file position of each.
//
// Runs of NUL bytes are skipped and end the preceding line. They appear in a file that was
// truncated while a program wrote to it, or that lost its last writes in a crash. Buffers the
// incomplete last line: at most kLineBytesMax plus the input of the last add().
class LineCutter {
 public:
  // A longer line is returned in chunks.
  static constexpr std::size_t kLineBytesMax = std::size_t{8} << 20;

  struct Line {
    // The line without its newline, which may be CR LF. The view is valid until the next call of
    // add().
    std::string_view text;
    // The position of the first byte of `text`.
    std::uint64_t begin = 0;
    // The position at which reading resumes after this line. For any chunk but the last, this is
    // the start of the line.
    std::uint64_t next = 0;
    // True for every chunk of an overlong line except the last.
    bool continues = false;
  };

  struct Options {
    // Keep a CR before the newline, and a byte order mark.
    bool raw = false;
  };
  // `position` is the file position of the first byte that add() will receive.
  LineCutter(std::uint64_t position, Options options) : options_(options), begin_(position) {}

  // Adds the next bytes of the file.
  void add(std::string_view bytes);
  // Returns the next complete line, or nullopt if more bytes are needed.
  [[nodiscard]] std::optional<Line> next();
  // Returns the buffered bytes as a last line without a newline, or nullopt if there are none. Call
  // it after next() has returned nullopt.
  [[nodiscard]] std::optional<Line> rest();
  // Where the bytes for the next add() begin in the file.
  [[nodiscard]] std::uint64_t end() const { return begin_ + (buffer_.size() - used_); }
  // Returns true if some added bytes have not been returned in a line yet.
  [[nodiscard]] bool holds() const { return used_ < buffer_.size(); }
  [[nodiscard]] std::string_view held() const { return std::string_view(buffer_).substr(used_); }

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
  // The start of the line that is being returned in chunks. It is nullopt once that line has ended.
  std::optional<std::uint64_t> chunk_of_;
  bool after_nul_ = false;
};

// The field that holds the path of a record's source file.
inline constexpr std::string_view kFileField = "file";
// Where reading resumes after a record. The agent stores it in each record, in the field
// kPositionField, so that it can recover its positions from the stream after a crash.
//
// The text is "NAME:POSITION[/HASH][:OUTPUT:END]". NAME is the random name that the agent gave the
// file (TrackedFile::name), POSITION is where the next record begins, and HASH is a fingerprint
// (tail_hash()) of the bytes just before POSITION, if known. HASH has 8 hex digits; the numbers are
// decimal. A container's log file interleaves two outputs, stdout (1) and stderr (2); OUTPUT:END
// says that the lines of that output are already in records up to END. A record that spans a
// rotation has such a text for each file, the oldest first, separated by commas.
//
// HASH covers the bytes of the file, so a reader of the stream could use it to test guesses at
// masked text. An agent with a mask or ingest rules therefore encrypts it with
// FollowState::position_key, and writes
// "~HASH".
struct FilePosition {
  std::uint64_t position = 0;
  // HASH, which detects that the file's content was replaced.
  std::optional<std::uint32_t> tail;
  bool is_encrypted = false;
  // END for each output number. 0 means that no line of that output after `position` is in a
  // record.
  std::array<std::uint64_t, MultilineAssembler::kOutputs> ends{};
  friend bool operator==(const FilePosition&, const FilePosition&) = default;
};
// Parses a value of kPositionField into the name and position of each file. Omits invalid ones.
[[nodiscard]] std::vector<std::pair<std::string_view, FilePosition>> parse_file_positions(
    std::string_view text);

// Returns the decrypted HASH of a position in the named file, or nullopt if there is none or `key`
// is needed but empty.
[[nodiscard]] std::optional<std::uint32_t> plain_tail(std::string_view name,
                                                      const FilePosition& position,
                                                      std::string_view key);

// What is known about the container that writes a file.
struct SourceInfo {
  // Its lines are read and dropped.
  bool is_excluded = false;
  // Added to each record.
  std::vector<Field> fields{};
};
// Returns the information for a path, or null if the path must not be read yet. Thread-safe.
using DescribeSource = CopyableFunction<std::shared_ptr<const SourceInfo>(const std::string& path)>;

// A record that is to be appended.
struct FollowedRecord {
  Record record;
  std::uint32_t file = 0;      // FollowedFile::number()
  std::uint64_t position = 0;  // once the record is stored, so is everything before this
  // True if part of the record lies after `position`. That happens in a container's log file while
  // an earlier record of the other output is still incomplete.
  bool is_ahead = false;
  // An ingest rule has dropped the record, so only its position remains.
  bool is_dropped = false;
  // Like `file` and `position`, for the earlier files of a record that spans a rotation.
  std::vector<std::pair<std::uint32_t, std::uint64_t>> earlier{};
};

// A log file that is read as it grows, and the records built from its lines.
//
// When the content has been replaced, as by a copy-and-truncate rotation, the owner (FileSet)
// decides where to continue, because the rest may be in another file. Never blocks; not
// thread-safe.
class FollowedFile {
 public:
  using Clock = std::chrono::steady_clock;
  // A last line without a newline becomes a record after this time. Programs write the rest of a
  // line late if they buffer their output.
  static constexpr std::chrono::minutes kLineEndsAfter{1};
  // A line counts as just written if the reader had reached the end of the file at most this long
  // before reading the line. Lines that accumulate during a cluster outage therefore do not count.
  // The parser gets this as a hint about the line's time (LineTimeHint).
  static constexpr std::chrono::seconds kNewFor{5};
  // The number of files that a record may span. It is completed at the end of the last one.
  static constexpr std::size_t kSpannedFilesMax = 8;

  // `number` identifies the file within this run, and `tracked` is its stored state. Reading starts
  // at `tracked.position`. `input` says how lines are parsed; the constructor adds the fields that
  // describe the file, such as kFileField. `rule` says which lines form one record. `position_key`
  // is FollowState::position_key, and is required if `input` has a mask.
  FollowedFile(std::uint32_t number, TrackedFile tracked, LogFile file, ingest::InputOptions input,
               const JoinRule& rule, std::string position_key = {});
  FollowedFile(const FollowedFile&) = delete;
  FollowedFile& operator=(const FollowedFile&) = delete;

  [[nodiscard]] std::uint32_t number() const { return number_; }
  // Returns the file's state. Its `position` is where reading began, and does not advance.
  [[nodiscard]] const TrackedFile& tracked() const { return tracked_; }

  // Checks whether a file that was empty so far has come into use: returns true if it now has
  // content or was written since it was last seen. Call before read(). The file may have been
  // filled, copied and truncated in between, so the owner then searches for such copies.
  [[nodiscard]] bool begins();
  // Returns the detected type of the file. Only text files are read.
  [[nodiscard]] FileContent content() const { return content_; }
  // Some records have text that is not UTF-8.
  [[nodiscard]] bool has_non_utf8_text() const { return has_non_utf8_text_; }

  enum class Progress : std::uint8_t {
    kAtEnd,     // no new bytes were read
    kRead,      // some bytes were read, and more may follow
    kReplaced,  // the file was truncated: the next bytes are not where they were
  };
  // Reads at most `buffer.size()` bytes into the scratch space `buffer`, and appends the complete
  // records to `records`. With an empty buffer, only checks whether the content was replaced.
  [[nodiscard]] Progress read(std::span<char> buffer, Clock::time_point now,
                              std::deque<FollowedRecord>& records);
  // The options of end_record(). `last_line` also completes a final line that has no newline.
  struct Ending {
    bool last_line = false;
  };
  // Completes the multiline record that is waiting for more lines, and appends it to `records`.
  void end_record(Ending ending, std::deque<FollowedRecord>& records);
  // Completes the records that have waited long enough. Call it when nothing is left to read.
  void end_idle_records(Clock::time_point now, std::deque<FollowedRecord>& records);
  // Continues the unfinished lines of `previous`, the file that was at the path before this one and
  // is at its end. Returns false if there are none, or this file cannot be their continuation.
  [[nodiscard]] bool take_over(FollowedFile& previous, std::deque<FollowedRecord>& records);
  // True while unfinished lines link this file to others, without which it must not be destroyed.
  [[nodiscard]] bool is_linked() const { return is_taken_over_ || source_->files.size() > 1; }
  // True if some lines have been read, but are not in a record yet.
  [[nodiscard]] bool holds_lines() const {
    return source_->cutter.holds() || !source_->lines.empty();
  }

  // Advances the start to `sent`, the position that an earlier run reached, if that is further.
  // Must precede the first read().
  void skip_to(const FilePosition& sent);
  // Continues in a copy of the file that was made before it was truncated. It may be an archive.
  void continue_in(LogFile copy);
  // Returns the position of the next read.
  [[nodiscard]] std::uint64_t read_to() const { return source_->cutter.end() - base(); }
  // True if read() has reached the end of the file and has seen no change since.
  [[nodiscard]] bool at_end() const { return at_end_; }
  // The last time at which there was something to read.
  [[nodiscard]] Clock::time_point grown_at() const { return grown_at_; }
  // Returns the time since the first read().
  [[nodiscard]] Clock::duration age(Clock::time_point now) const {
    return first_read_at_ ? now - *first_read_at_ : Clock::duration::zero();
  }

  // Returns true if this file was truncated and `other` is a copy of its earlier content.
  [[nodiscard]] bool is_copied_to(const LogFile& other) const;
  [[nodiscard]] const LogFile& file() const { return file_; }
  // Releases the file. Only the destructor may be called afterwards.
  [[nodiscard]] LogFile take_file() { return std::move(file_); }
  // Returns the position up to which the content has been converted to records, unless is_linked().
  [[nodiscard]] std::uint64_t records_to() const { return source_->record_begin - base(); }
  // Notes that the file was found at its path at the wall clock time `now_ns`, in nanoseconds since
  // 1970. tracked() shows that time once read() finds the content unchanged.
  void set_seen(std::int64_t now_ns) { seen_ns_ = now_ns; }
  void set_position_key(std::string key) { position_key_ = std::move(key); }

  // True if one of the agent's glob patterns still matches the file. Otherwise the file was renamed
  // or deleted, and will soon stop growing.
  bool is_listed = true;
  // Applies to the following records. May be null.
  std::shared_ptr<const SourceInfo> info;

 private:
  // The state that turns bytes into records. It belongs to the source, which is the sequence of
  // files at one path, and so passes to the next file at a rotation. Its positions count on
  // through these files.
  struct Source {
    Source(FollowedFile& file, ingest::InputOptions options, const JoinRule& rule);
    struct Part {
      FollowedFile* file = nullptr;
      std::uint64_t base = 0;  // the position of the file's first byte in the source
    };
    // The files that have unfinished lines, the oldest first. The last one owns this object.
    std::vector<Part> files;
    // The final positions of files whose last record was dropped. The next record carries them, or
    // a run after a crash would send the first half of the dropped line.
    std::vector<std::string> unsent_positions;
    // A placeholder for kPositionField in `input`. It has the maximum length, so the real value
    // always fits.
    const std::string reserved_position;
    ingest::InputOptions input;
    ingest::RecordBuilder builder;
    LineCutter cutter;
    MultilineAssembler lines;
    // The clock of `lines`, which stands still while the agent is held up.
    Clock::time_point now;
    // Where the record begins that is added next.
    std::uint64_t record_begin;
    // The last line was a chunk that the next one continues.
    bool in_chunks = false;
  };

  [[nodiscard]] std::uint64_t base() const { return source_->files.back().base; }
  // True if the file still has the content that was seen. Remembers what there is now.
  [[nodiscard]] bool is_intact(const FileStat& file_stat, std::size_t got, Clock::time_point now);
  // Returns false if the content that was read has been replaced by other content with the same
  // first and last KiB, which a FileTrace cannot detect.
  [[nodiscard]] bool holds_prefix(const FileStat& file_stat, Clock::time_point now);
  [[nodiscard]] std::size_t read_next(std::span<char> buffer) const;
  void add_bytes(std::string_view bytes, Clock::time_point now,
                 std::deque<FollowedRecord>& records);
  void add_lines(Clock::time_point now, std::deque<FollowedRecord>& records);
  void take_joined(std::deque<FollowedRecord>& records);
  // Returns the hash for a FilePosition, or nullopt if the file has been truncated since it was
  // read.
  [[nodiscard]] std::optional<std::uint32_t> tail_before(std::uint64_t position) const;
  [[nodiscard]] std::string hashed_text(FilePosition position) const;
  // Gives `record` its position in each file. `next` is where the source continues after it.
  void push_record(FollowedRecord record, const FilePosition& next,
                   std::deque<FollowedRecord>& records);
  void add_record(ingest::Item item, const FilePosition& next, std::deque<FollowedRecord>& records);

  const std::uint32_t number_;
  TrackedFile tracked_;
  LogFile file_;
  std::string position_key_;
  std::unique_ptr<Source> source_;
  // A later file holds lines of this one. Reading pauses, so that no position passes them.
  bool is_taken_over_ = false;
  // When Source::now was last advanced.
  Clock::time_point ticked_at_;
  PrefixHash prefix_;
  // The last time at which the content was compared or read.
  std::optional<Clock::time_point> compared_at_;
  // The bytes that end at read_to(). Set only during add_bytes().
  std::string_view last_bytes_;
  // The last time at which everything in the file was read.
  std::optional<Clock::time_point> caught_up_at_;
  // The age of the most recently read lines.
  ingest::LineTimeHint age_;
  FileStat last_stat_;
  std::int64_t seen_ns_;
  Clock::time_point grown_at_;
  std::optional<Clock::time_point> first_read_at_;
  bool at_end_ = false;
  FileContent content_;
  bool has_non_utf8_text_ = false;
};

}  // namespace lignum::cli
