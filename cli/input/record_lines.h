#pragma once

// Makes one record of several lines, for `follow` (RecordLines) and for `append` (JoinedItems).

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

// Makes records of the lines of one file, as a LineJoiner does, and reads the log files of
// container runtimes: takes off what the runtime has written around a line, and joins the parts of
// a line that it has cut.
//
// The lines of stdout and stderr are joined apart, because they alternate:
//
//     1  stdout P {"msg":"a long      records: lines 1 and 4, lines 2 and 3
//     2  stderr F panic: no route
//     3  stderr F goroutine 1 [running]:
//     4  stdout F  line"}
//
// A reader that stops must not lose or repeat a line when it starts again at one position. So
// records are returned in the order of their first lines, and records that overlap are returned
// together, once all of them are complete. If it stops between two of these, skip() leaves out the
// lines of the first one.
//
// One thread uses it. Holds at most kHeldBytesMax and a record for each output.
class RecordLines {
 public:
  using Clock = std::chrono::steady_clock;
  // A record of several lines is complete after this time without a new line of the same output.
  static constexpr std::chrono::milliseconds kRecordEndsAfter{500};
  // Longest wait for the last part of a cut line. The runtime writes it with the next newline of
  // the program.
  static constexpr std::chrono::seconds kPartsEndAfter{10};
  // Above this size, all records that are held are ended.
  static constexpr std::size_t kHeldBytesMax = std::size_t{16} << 20;

  // What one program writes to one output: 0 without a runtime, 1 stdout, 2 stderr.
  static constexpr std::size_t kOutputs = 3;

  struct Record {
    JoinedLines lines;
    // Everything before it is in this record and in those returned before.
    std::uint64_t next = 0;
    // The output that it was written to. If `next` is before the end of this record, a restart
    // there must skip the lines of this output up to that end.
    std::size_t output = 0;
  };

  explicit RecordLines(const JoinRule& rule);

  // Leaves out the lines of an output that end here or before. Until they are read, nothing is
  // returned.
  void skip(std::size_t output, std::uint64_t end) { outputs_.at(output).skipped_to = end; }
  // True if add() would return this line as it is, and at once. Saves copies of most lines.
  [[nodiscard]] bool passes(std::string_view line) const;
  // `now`: any clock that does not go back, the same for all calls.
  void add(JoinedLines line, Clock::time_point now);
  // Completes what has been quiet for too long.
  void end_quiet(Clock::time_point now);
  // Completes the records that add() may still continue. With `parts` also lines that lack a part.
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
  // `open`: where the first line begins that may still be continued.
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

// The items of an ItemReader, with lines joined that make up one record (see RecordLines). An
// item that the reader returns in pieces is not joined to others.
//
// One thread uses it. Errors are returned after the record before them. If the reader's source
// fails with kTimeout, it has had nothing for kSilence, and is asked again.
class JoinedItems {
 public:
  static constexpr std::chrono::milliseconds kSilence{100};

  // `items` outlives it.
  JoinedItems(ingest::ItemReader& items, const JoinRule& rule) : items_(items), lines_(rule) {}

  // As ItemReader::next().
  [[nodiscard]] Result<std::optional<ingest::Item>> next();
  // Number of the first line of the item that next() returned, and of the first line that is in no
  // item yet.
  [[nodiscard]] std::size_t number() const { return number_; }
  [[nodiscard]] std::size_t next_number() const { return next_number_; }
  [[nodiscard]] bool buffered() const { return items_.buffered(); }

 private:
  [[nodiscard]] std::optional<ingest::Item> take();
  // Reads one more item. False if nothing comes after the items that take() returns.
  [[nodiscard]] Result<bool> read();

  ingest::ItemReader& items_;
  RecordLines lines_;
  JoinedLines current_;
  // Follows the complete records: a piece, or a line that needs no joining.
  std::optional<ingest::Item> chunk_;
  bool in_chunks_ = false;
  std::optional<Error> error_;
  // Advances only while there is no input.
  RecordLines::Clock::time_point now_;
  std::size_t number_ = 0;
  std::size_t next_number_ = 1;
};

}  // namespace lignum::cli
