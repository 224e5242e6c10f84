#pragma once

// Assembles multiline records, such as stack traces, from the lines of an input file.
// `logctl follow` uses MultilineAssembler directly, and `logctl append` uses it through
// JoinedItems.

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string_view>

#include "cli/input/multiline.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Joins the lines of one file into records according to a JoinRule (multiline.h), and decodes the
// log files of container runtimes: it strips the runtime's prefix and reassembles lines that the
// runtime has split into parts. The prefix names the output (stdout or stderr), and marks the line
// as partial (P) or final (F).
//
// The lines of stdout and stderr are joined separately, because they interleave:
//
//     1  stdout P {"msg":"a long      records: lines 1 and 4, lines 2 and 3
//     2  stderr F panic: no route
//     3  stderr F goroutine 1 [running]:
//     4  stdout F  line"}
//
// A position is a byte offset or a line number in the input, as the caller chooses. A caller that
// restarts from a single saved position must not lose or repeat a line. Records are therefore
// returned in the order of their first lines, and overlapping records are returned together once
// all of them are complete. If the caller stops after only some of the overlapping records, it
// restarts before all of them and calls skip() to omit those that it has already sent.
//
// Holds at most kHeldBytesMax plus one record per output. Not thread-safe.
class MultilineAssembler {
 public:
  using Clock = std::chrono::steady_clock;
  // A record of several lines is complete after this time without a new line of the same output.
  static constexpr std::chrono::milliseconds kRecordEndsAfter{500};
  // The maximum wait for the last part of a split line. The runtime writes that part when the
  // program writes its next newline.
  static constexpr std::chrono::seconds kPartsEndAfter{10};
  // If the buffered records exceed this size, the records that delay them are completed.
  static constexpr std::size_t kHeldBytesMax = std::size_t{16} << 20;

  // Outputs are numbered: 0 for lines without a container runtime's prefix, 1 for stdout, and 2 for
  // stderr.
  static constexpr std::size_t kOutputs = 3;

  struct Record {
    JoinedLines lines;
    // The position at which to restart after this record. All input before it is in this record or
    // in earlier ones.
    std::uint64_t next = 0;
    // The number of the output that the record was written to. If `next` is before the end of this
    // record, a caller that restarts at `next` must call skip(output, lines.end).
    std::size_t output = 0;
  };

  explicit MultilineAssembler(const JoinRule& rule);

  // Skips the lines of an output that end at or before the input position `end`, because an earlier
  // run has sent them. No record is returned until the input has been read up to `end`.
  void skip(std::size_t output, std::uint64_t end) { outputs_.at(output).skipped_to = end; }
  // Returns true if this line would become the next record immediately and unchanged. The caller
  // may then use the line directly instead of calling add(), which avoids copying most lines.
  [[nodiscard]] bool passes(std::string_view line) const;
  // Adds the next line of the input, with its range of positions. `now` may come from any monotonic
  // clock, but must use the same clock in all calls.
  void add(JoinedLines line, Clock::time_point now);
  // Completes the records whose output has had no new line for kRecordEndsAfter, and the split
  // lines that have waited for kPartsEndAfter. Call it periodically.
  void complete_idle_records(Clock::time_point now);
  // The argument of end().
  struct Ending {
    // If true, end() also completes split lines whose final part has not arrived.
    bool parts = false;
  };
  // Completes the records that add() could still continue, for example at the end of the input.
  void end(Ending ending);
  // Completes only the unfinished record or split line that began first. Returns false if there is
  // none.
  bool end_oldest();
  // Returns true if next() has returned all lines.
  [[nodiscard]] bool empty() const;
  // Returns the next complete record, or nullopt if none is ready.
  [[nodiscard]] std::optional<Record> next();

 private:
  static constexpr std::uint64_t kNoLine = ~std::uint64_t{0};
  struct Output {
    explicit Output(const JoinRule& rule) : joiner(rule) {}
    // Returns the start of the first line that may still be continued, or kNoLine.
    [[nodiscard]] std::uint64_t open_from() const {
      return joiner.held_from().value_or(parts ? parts->begin : kNoLine);
    }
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
// MultilineAssembler). An oversized item, which the reader returns in chunks, is not joined with
// others.
//
// An error is returned after the record that precedes it. The ItemReader's source must fail with
// kTimeout after kSilence without input; next() then completes idle records and reads again. Not
// thread-safe.
class JoinedItems {
 public:
  static constexpr std::chrono::milliseconds kSilence{100};

  // `items` must outlive this object.
  JoinedItems(ingest::ItemReader& items, const JoinRule& rule) : items_(items), lines_(rule) {}

  // Returns the next joined item, or nullopt at the end of the input. The item's text is valid
  // until the next call.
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
  MultilineAssembler lines_;
  JoinedLines current_;
  // A chunk, or a line that needs no joining. It is returned after the complete records.
  std::optional<ingest::Item> chunk_;
  bool in_chunks_ = false;
  std::optional<Error> error_;
  // Advances only while there is no input.
  MultilineAssembler::Clock::time_point now_;
  std::size_t number_ = 0;
  std::size_t next_number_ = 1;
};

}  // namespace lignum::cli
