#pragma once

// Assembles multiline records, such as stack traces, from the lines of an input file.
// `logctl follow` uses RecordLines directly, and `logctl append` uses it through JoinedItems.

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string_view>

#include "cli/input/multiline.h"
#include "net/client/ingest/item_reader.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Joins the lines of one file into records, like LineJoiner, and decodes the log files of container
// runtimes: it strips the runtime's prefix and reassembles lines that the runtime has split into
// parts. The prefix names the output (stdout or stderr), and marks the line as partial (P) or final
// (F).
//
// The lines of stdout and stderr are joined separately, because they interleave:
//
//     1  stdout P {"msg":"a long      records: lines 1 and 4, lines 2 and 3
//     2  stderr F panic: no route
//     3  stderr F goroutine 1 [running]:
//     4  stdout F  line"}
//
// A reader that resumes from a single position must not lose or repeat a line. Records are
// therefore returned in the order of their first lines, and overlapping records are returned
// together once all of them are complete. If the reader stops between two of these, skip() omits
// the lines of the first.
//
// Holds at most kHeldBytesMax plus one record per output. Not thread-safe.
class RecordLines {
 public:
  using Clock = std::chrono::steady_clock;
  // A record of several lines is complete after this time without a new line of the same output.
  static constexpr std::chrono::milliseconds kRecordEndsAfter{500};
  // The maximum wait for the last part of a split line. The runtime writes that part when the
  // program writes its next newline.
  static constexpr std::chrono::seconds kPartsEndAfter{10};
  // Above this size, all buffered records are completed.
  static constexpr std::size_t kHeldBytesMax = std::size_t{16} << 20;

  // The number of output streams of a program: 0 is used without a runtime, 1 is stdout, 2 is
  // stderr.
  static constexpr std::size_t kOutputs = 3;

  struct Record {
    JoinedLines lines;
    // All input before this position is in this record or in earlier ones.
    std::uint64_t next = 0;
    // The number of the output that the record was written to. If `next` is before the end of this
    // record, a reader that restarts at `next` must skip() this output up to that end.
    std::size_t output = 0;
  };

  explicit RecordLines(const JoinRule& rule);

  // Skips the lines of an output that end at or before the input position `end`, because an earlier
  // run has sent them. No record is returned until the input has been read up to `end`.
  void skip(std::size_t output, std::uint64_t end) { outputs_.at(output).skipped_to = end; }
  // Returns true if add() would return this line immediately and unchanged, which lets the caller
  // avoid copying most lines.
  [[nodiscard]] bool passes(std::string_view line) const;
  // `now` may come from any monotonic clock, but must use the same clock in all calls.
  void add(JoinedLines line, Clock::time_point now);
  // Completes the records that have been idle for too long.
  void end_quiet(Clock::time_point now);
  // end() completes the records that add() may still continue. With `parts`, it also completes
  // split lines whose final part has not arrived.
  struct Ending {
    bool parts = false;
  };
  void end(Ending ending);
  // Returns the next complete record.
  [[nodiscard]] std::optional<Record> next();

 private:
  struct Output {
    explicit Output(const JoinRule& rule) : joiner(rule) {}
    LineJoiner joiner;
    // The parts of a line so far.
    std::optional<JoinedLines> parts;
    Clock::time_point last_line;
    std::uint64_t skipped_to = 0;
  };

  void add_part(Output& output, JoinedLines part, bool is_cut);
  void end_parts(Output& output);
  // Takes complete records from the joiners.
  void collect();
  // `open` is the start of the first line that may still be continued.
  void release(std::uint64_t open);

  const bool joins_;
  const bool containers_;
  const bool objects_;
  std::array<Output, kOutputs> outputs_;
  // Complete, in the order of their first lines. They wait for an unfinished record that overlaps.
  std::deque<Record> complete_;
  std::size_t held_bytes_ = 0;
  // The end of the last line.
  std::uint64_t read_to_ = 0;
  std::deque<Record> ready_;
};

// Reads the items (usually lines) of an ItemReader and joins those that form one record (see
// RecordLines). An oversized item, which the reader returns in chunks, is not joined with others.
//
// An error is returned after the record that precedes it. kTimeout from the reader's source means
// that it was idle for kSilence, and the read is retried. Not thread-safe.
class JoinedItems {
 public:
  static constexpr std::chrono::milliseconds kSilence{100};

  // `items` must outlive this object.
  JoinedItems(ingest::ItemReader& items, const JoinRule& rule) : items_(items), lines_(rule) {}

  // Returns the next joined item, or nothing at the end of the input.
  [[nodiscard]] Result<std::optional<ingest::Item>> next();
  // The first line number of the item that next() returned, and the first line number that is not
  // yet in an item.
  [[nodiscard]] std::size_t number() const { return number_; }
  [[nodiscard]] std::size_t next_number() const { return next_number_; }
  // Returns true if the underlying reader can return an item without reading more input.
  [[nodiscard]] bool buffered() const { return items_.buffered(); }

 private:
  [[nodiscard]] std::optional<ingest::Item> take();
  // Reads one more item. Returns false if nothing follows the items that take() returns.
  [[nodiscard]] Result<bool> read();

  ingest::ItemReader& items_;
  RecordLines lines_;
  JoinedLines current_;
  // A chunk, or a line that needs no joining. It is returned after the complete records.
  std::optional<ingest::Item> chunk_;
  bool in_chunks_ = false;
  std::optional<Error> error_;
  // Advances only while there is no input.
  RecordLines::Clock::time_point now_;
  std::size_t number_ = 0;
  std::size_t next_number_ = 1;
};

}  // namespace lignum::cli
