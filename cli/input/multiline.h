#pragma once

// Decides which lines continue the preceding record, such as those of a stack trace, and joins
// them. `logctl append` and `logctl follow` use it to store a multiline message as one record.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/ingest/item_reader.h"
#include "raft/base/error.h"
#include "storage/parse/container_log_parser.h"

namespace re2 {  // NOLINT(readability-identifier-naming): third-party name
class RE2;
}

namespace lignum::cli {

// How a line relates to the record before it.
enum class LineRelation : std::uint8_t {
  kStarts,     // begins a new record
  kContinues,  // belongs to the record
  kPerhaps,    // is in doubt: belongs to the record only if a later line continues it
  kFollows,    // begins a trace, and only the whole trace shows whether it belongs to the record
};

// Recognizes indented lines and their closing bracket, the stack traces of Java, Python, Go,
// Node.js, .NET and Rust, and the lines that PostgreSQL adds to a message, such as DETAIL.
//
// The caller passes the lines of one file in order. If a line starts a record or a trace while
// others are in doubt, the caller calls reset() and passes all of these lines again.
class StackTrace {
 public:
  struct Options {
    // If true, a line that begins with '{' is a JSON object, which no later line continues.
    bool objects = false;
  };
  explicit StackTrace(Options options) : options_(options) {}

  // Classifies the next line of the file.
  [[nodiscard]] LineRelation judge(std::string_view line);
  // Makes the next line start a record.
  void reset() { *this = StackTrace(options_); }

 private:
  // The part of a record that the last line belongs to. A Transition combines these bits.
  using States = std::uint16_t;
  static constexpr States kClosed = 1U << 0U;       // no line can continue the record
  static constexpr States kMessage = 1U << 1U;      // an ordinary line
  static constexpr States kName = 1U << 2U;         // a class or function, if a frame follows
  static constexpr States kSource = 1U << 3U;       // the source code that Node.js quotes
  static constexpr States kBeforeText = 1U << 4U;   // the next line is the error, in any form
  static constexpr States kText = 1U << 5U;         // the text of an exception, before its frames
  static constexpr States kFrames = 1U << 6U;       // frames that begin with "at"
  static constexpr States kPythonIntro = 1U << 7U;  // a line that announces a traceback
  static constexpr States kPython = 1U << 8U;       // the frames of a traceback
  static constexpr States kPythonText = 1U << 9U;   // the text of an exception, after its frames
  static constexpr States kDumpText = 1U << 10U;    // the reason for a dump
  static constexpr States kDump = 1U << 11U;        // a dump of goroutines or threads
  static constexpr States kAnnounced = 1U << 12U;   // with kText: it is certain to be a crash
  static constexpr States kBanner = 1U << 13U;      // a JVM's fatal error, whose lines have '#'
  struct Transition;
  struct Grammar;
  [[nodiscard]] static std::vector<Transition> continuations();
  [[nodiscard]] static std::vector<Transition> beginnings();

  [[nodiscard]] LineRelation advance(std::string_view line);
  [[nodiscard]] LineRelation judge_unknown(std::string_view line);
  [[nodiscard]] bool continues_postgres(std::string_view line);

  Options options_;
  States state_ = kClosed;
  bool in_doubt_ = false;
  // True if the record has an indented line.
  bool indented_ = false;
  // Set while the record is a message of PostgreSQL: its process ID, or 0 if the prefix has none.
  std::optional<std::uint32_t> postgres_pid_;
};

// The rule that groups lines into records. `record_starts` is needed only for kPattern.
struct JoinRule {
  enum class Kind : std::uint8_t {
    kOff,      // each line is a record
    kAuto,     // stack traces and indented lines belong to the line before them
    kPattern,  // a record starts at a line that matches `record_starts`
  };
  Kind kind = Kind::kOff;
  std::shared_ptr<const re2::RE2> record_starts;
  // True if the input consists of JSON objects. kAuto then joins no lines to an object.
  bool objects = false;
  // If true, MultilineAssembler (multiline_assembler.h) strips the prefix or JSON wrapper that
  // container runtimes add to a line.
  bool containers = false;
};

// Compiles a regular expression for JoinRule::record_starts. Fails with kInvalidArgument if
// `pattern` is not valid RE2 syntax.
[[nodiscard]] Result<std::shared_ptr<const re2::RE2>> compile_record_start(
    const std::string& pattern);

// One or more lines that form a record, separated by newlines.
struct JoinedLines {
  std::string text;
  // The range [begin, end) in the input, in byte offsets or line numbers as the caller chooses.
  std::uint64_t begin = 0;
  std::uint64_t end = 0;
  // What a container runtime's prefix said about the first line, if the line had such a prefix.
  std::optional<storage::ContainerPrefix> container = std::nullopt;
  // Hints about when the first line was written, for use if the line has no timestamp.
  ingest::LineTimeHint age = {};
};

// Joins the lines of one program into records.
//
// A record is complete only when the next one starts, so the owner calls end() after an idle
// period. Holds at most one record, the trace that follows it, and kDoubtfulLinesMax lines. A
// record ends at kJoinedBytesMax, and its next line starts another record.
class LineJoiner {
 public:
  static constexpr std::size_t kJoinedBytesMax = std::size_t{1} << 20;
  // If more lines are in doubt, they do not belong to the record.
  static constexpr std::size_t kDoubtfulLinesMax = 100;

  explicit LineJoiner(JoinRule rule);

  // Adds the next line of the input. Call next() afterwards to take the completed records.
  void add(JoinedLines line);
  // Completes the record that add() may still continue.
  void end();
  // Returns the next complete record, or nullopt if none is ready.
  [[nodiscard]] std::optional<JoinedLines> next();
  // Returns JoinedLines::begin of the record that end() would complete, if there is one.
  [[nodiscard]] std::optional<std::uint64_t> held_from() const {
    if (message_) return message_->begin;
    return record_ ? std::optional(record_->begin) : std::nullopt;
  }

 private:
  [[nodiscard]] LineRelation judge(std::string_view line);
  void accept_python_text();
  void reject_doubtful();
  void attach_trace();
  void complete_record();

  JoinRule rule_;
  StackTrace trace_;
  // The record before record_, if that began with LineRelation::kFollows.
  std::optional<JoinedLines> message_;
  // The record that the next line may continue.
  std::optional<JoinedLines> record_;
  // The lines after record_ that are in doubt.
  std::vector<JoinedLines> doubtful_;
  std::deque<JoinedLines> complete_;
};

}  // namespace lignum::cli
