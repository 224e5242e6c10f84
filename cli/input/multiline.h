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
  kPerhaps,    // belongs to the record only if the next line does, too
};

// Recognizes indented lines and their closing bracket, the stack traces of Java, Python, Go and
// .NET, and the lines that PostgreSQL adds to a message, such as DETAIL and STATEMENT.
//
// A trace belongs to the preceding line, which is usually the log message. A trace that follows
// another trace starts a new record. The caller passes the lines of one file in order.
class StackTrace {
 public:
  struct Options {
    // If true, a line that begins with '{' is a JSON object, which no later line continues.
    bool objects = false;
  };
  explicit StackTrace(Options options) : options_(options) {}

  // Classifies the next line of the file. kPerhaps is never returned twice in a row.
  [[nodiscard]] LineRelation judge(std::string_view line);

 private:
  enum class State : std::uint8_t {
    kNone,
    kFrames,         // Java, .NET and other indented lines
    kExceptionText,  // between the name of a Java or .NET exception and its first frame
    kPython,         // in a traceback: a line that is not indented is its last one
    kPythonEnded,    // after that line
    kPythonLinked,   // after "During handling of the above exception ..."
    kGo,
  };

  [[nodiscard]] LineRelation judge_blank();
  [[nodiscard]] bool continues(std::string_view line, bool after_blank);
  [[nodiscard]] bool continues_state(std::string_view line);
  void begin_exception();
  [[nodiscard]] bool continues_exception_text(std::string_view line);
  [[nodiscard]] bool continues_postgres(std::string_view line);

  Options options_;
  State state_ = State::kNone;
  bool after_blank_ = false;
  bool after_object_ = false;
  // Set while the record is a message of PostgreSQL: its process ID, or 0 if the prefix has none.
  std::optional<std::uint32_t> postgres_pid_;
  // The beginning of the record's first line.
  std::string head_;
  // The number of further lines that kExceptionText accepts.
  int text_lines_left_ = 0;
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
// period. Holds at most one record and the following line. A record ends at kJoinedBytesMax, and
// its next line starts another record.
class LineJoiner {
 public:
  static constexpr std::size_t kJoinedBytesMax = std::size_t{1} << 20;

  explicit LineJoiner(JoinRule rule);

  // Adds the next line of the input. Call next() afterwards to take the completed records.
  void add(JoinedLines line);
  // Completes the record that add() may still continue.
  void end();
  // Returns the next complete record, or nullopt if none is ready.
  [[nodiscard]] std::optional<JoinedLines> next();
  // Returns JoinedLines::begin of the record that end() would complete, if there is one.
  [[nodiscard]] std::optional<std::uint64_t> held_from() const {
    return has_record_ ? std::optional(record_.begin) : std::nullopt;
  }

 private:
  [[nodiscard]] LineRelation judge(std::string_view line);
  void join(const JoinedLines& line);

  JoinRule rule_;
  StackTrace trace_;
  // The record that the next line may continue.
  JoinedLines record_;
  bool has_record_ = false;
  // A following line that belongs to the record only if the next line does.
  JoinedLines doubtful_;
  bool has_doubtful_ = false;
  std::deque<JoinedLines> complete_;
};

}  // namespace lignum::cli
