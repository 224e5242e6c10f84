#include "cli/input/multiline.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/parse/line_parser.h"
#include "storage/parse/trace_kind.h"
#include "storage/text/encoding.h"

namespace lignum::cli {

namespace {

// The class may be nested, as in HttpClientErrorException$NotFound.
constexpr const char* kJavaException = R"([\w$]+\.[\w.$]*(Exception|Error|Throwable)(\$\w+)*(:|$))";
constexpr const char* kNodeError = R"((Uncaught )?\w*(Error|Exception)( \[\w+\])?(:|$))";
constexpr const char* kTraceback = R"(Traceback \(most recent call last\):)";
constexpr const char* kGroupTraceback = R"(  \+ Exception Group Traceback )";
constexpr const char* kGoroutine = R"(goroutine \d+ .*\]:$)";

bool has_match(std::string_view text, const re2::RE2& pattern) {
  return re2::RE2::PartialMatch({text.data(), text.size()}, pattern);
}

bool begins_with_any(std::string_view line, std::initializer_list<std::string_view> beginnings) {
  return std::ranges::any_of(beginnings, [&](auto text) { return line.starts_with(text); });
}

bool ends_with_any(std::string_view line, std::initializer_list<std::string_view> endings) {
  return std::ranges::any_of(endings, [&](auto text) { return line.ends_with(text); });
}

// Returns the first number in square brackets, or 0. Nearly every log_line_prefix contains "[%p]".
std::uint32_t bracketed_pid(std::string_view prefix) {
  while (prefix.contains('[')) {
    prefix.remove_prefix(prefix.find('[') + 1);
    if (const auto pid = parse_integer<std::uint32_t>(prefix.substr(0, prefix.find(']'))))
      return *pid;
  }
  return 0;
}

// True if the line begins with the level or the time that a logger writes.
bool has_log_header(std::string_view line) {
  // The current time only completes a date, and the date is not needed here.
  const storage::LineInfo info = storage::parse_level_and_time(line, {});
  return info.level || info.time;
}

// True if the program logged `trace` with `message`, and false if the two are merely adjacent.
bool is_logged_with(std::string_view message, std::string_view trace) {
  using storage::TraceKind;
  static const re2::RE2 kFailure("(?i)error|exception|fail|retry|unable|could not|cannot");
  const std::string plain = storage::without_colors(trace);
  const TraceKind kind = storage::trace_kind(plain);
  if (kind == TraceKind::kNone) return true;
  if (storage::trace_kind(storage::without_colors(message)) != TraceKind::kNone) return false;
  const std::optional<Level> level = storage::parse_level_and_time(message, {}).level;
  if (level >= Level::kError) return true;
  if (kind == TraceKind::kUncaught) return false;
  // Java marks every uncaught exception, but Koa only indents it. So does console.log() if the
  // error is a property of an object.
  if (!plain.contains("Traceback (")) return !plain.starts_with(' ') || message.ends_with('{');
  // Python's servers print the traceback of a failed handler without any message.
  return !level || level >= Level::kWarn || has_match(message, kFailure);
}

void append_lines(const JoinedLines& lines, JoinedLines& record) {
  record.text += '\n';
  record.text += lines.text;
  record.end = lines.end;
}

}  // namespace

// In one of the states `from`, a line that begins with `pattern` leads to the state `to`.
struct StackTrace::Transition {
  Transition(States before, const char* start, States after,
             LineRelation result = LineRelation::kContinues)
      : from(before), pattern(start), to(after), relation(result) {}
  States from;
  const char* pattern;
  States to;
  LineRelation relation;
};

std::vector<StackTrace::Transition> StackTrace::continuations() {
  using enum LineRelation;
  return {
      {kBanner, "#", kBanner},
      // Java, .NET, Node.js and Rust write the text of an error before its frames.
      {kBeforeText, ".", kText | kAnnounced},
      {kMessage | kName | kText, R"(\s+(at .*(\)|:\d)|\.\.\. \d+ ))", kFrames},
      {kMessage | kText | kFrames, R"(\s*(Caused by:|Suppressed:|--->) )", kText},
      {kText | kFrames, "--- End of |Emitted 'error' event|stack backtrace:", kFrames},
      {kText | kFrames, R"(Node\.js v\d+\.\S+$|note: .*RUST_BACKTRACE)", kClosed},
      {kMessage, kJavaException, kText, kFollows},
      {kText, kJavaException, kText, kPerhaps},
      {kSource, R"(\s*\^+\s*$)", kBeforeText},
      {kSource, kNodeError, kText},
      // Python writes it after them, so only a known line shows that the text has continued: the
      // link to another traceback, or a line of psycopg, SQLAlchemy, pydantic or multiprocessing.
      {kPythonIntro, kTraceback, kPython},
      {kPythonIntro, kGroupTraceback, kPythonText},
      {kPythonIntro, R"("""$)", kPythonIntro},
      {kPython, R"(\s|> File )", kPython},
      {kPython, R"([\w.<>]+(: |:?$))", kPythonText},
      {kPythonText | kText, "(During handling of t|T)he above exception", kPythonIntro},
      {kPythonText, R"(LINE \d|(DETAIL|HINT|QUERY|CONTEXT):  |  .* \[type=|"""$)", kPythonText},
      {kPythonText, R"(\[SQL: |\[parameters: |\(Background on this error)", kPythonText},
      // asyncio describes the failed task between its message and the traceback.
      {kMessage, "(future|task|handle|protocol|transport|socket): <", kMessage},
      // Go, Gin, and the fatal errors of Python and Node.js.
      {kMessage | kDumpText | kDump, kGoroutine, kDump},
      {kDumpText, "fatal error: ", kDumpText, kPerhaps},
      {kDumpText, R"(\[signal |runtime stack:|FATAL ERROR: .*memory)", kDump},
      {kDumpText | kDump, R"(\S+:\d+ \(0x|(Current t|T)hread 0x|exit status \d+$)", kDump},
      {kDump, R"((panic|\S+\.\S+)\(.*\)$|created by \S+\.|\.\.\..* elided|runtime stack:)", kDump},
      {kDump, R"(\w+ +0x[0-9a-f]+$| ?\d+: 0x|-----( Native|$)|Extension modules: )", kDump},
      // An exception with an unconventional name, or a function as zap and pkg/errors write it.
      {kMessage | kDump, R"((\w+[.$])+[A-Z]\w*: |[a-zA-Z][\w/-]*[.$][^\s:]+$)", kName, kPerhaps},
      {kName, R"(\t\S+\.(go|s):\d)", kDump},
  };
}

std::vector<StackTrace::Transition> StackTrace::beginnings() {
  using enum LineRelation;
  constexpr States kAny = 0xffff;
  return {
      {kAny, kTraceback, kPython, kFollows},
      {kAny, kGroupTraceback, kPythonText, kFollows},
      {kAny, R"(  File ".*", line \d+$)", kPython, kStarts},
      {kAny, R"(Exception in thread "|Unhandled [eE]xception[.:] )", kText | kAnnounced, kStarts},
      {kAny, R"(Exception (in thread|ignored) |Process \S+:$)", kPythonIntro, kStarts},
      {kAny, R"([\w.]+RemoteTraceback:)", kPythonIntro, kStarts},
      {kAny, kJavaException, kText, kStarts},
      {kAny, kNodeError, kText, kStarts},
      {kAny, R"(  \w*Error( \[\w+\])?: )", kText, kFollows},
      {kAny, R"(((/|file://|node:)\S+|[\[<]\w+[\]>]):\d+$)", kSource, kStarts},
      {kAny, "thread '.*(panicked at .*:|has overflowed its stack)$", kBeforeText, kStarts},
      {kAny, "#$", kBanner, kStarts},
      {kAny, "panic: |fatal error: |SIG[A-Z]+: |unexpected fault address", kDumpText, kStarts},
      {kAny, "runtime: (goroutine stack|out of memory)|Fatal Python error: ", kDumpText, kStarts},
      {kAny, R"([\d/]+ [\d:]+ \[Recovery\] |<--- Last few GCs)", kDumpText, kStarts},
      {kAny, kGoroutine, kDump, kStarts},
  };
}

// The compiled transitions. The first one that matches applies.
struct StackTrace::Grammar {
  Grammar() {
    for (const Transition& transition : beginnings()) transitions.push_back(transition);
    std::string any;
    for (const Transition& transition : transitions) {
      CHECK(patterns.emplace_back(fmt::format("^({})", transition.pattern), re2::RE2::Latin1).ok());
      if ((transition.from & kMessage) != 0) any += fmt::format("|{}", transition.pattern);
    }
    patterns.emplace_back(fmt::format("^({})", any.substr(1)), re2::RE2::Latin1);
  }

  [[nodiscard]] const Transition* find(States state, std::string_view line) const {
    // The last pattern combines the others, so that an ordinary line costs only one match.
    if (state <= kMessage && !has_match(line, patterns.back())) return nullptr;
    for (std::size_t i = 0; i < transitions.size(); ++i) {
      if ((transitions[i].from & state) != 0 && has_match(line, patterns[i]))
        return &transitions[i];
    }
    return nullptr;
  }

  std::vector<Transition> transitions = continuations();
  std::deque<re2::RE2> patterns;
};

LineRelation StackTrace::judge(std::string_view line) {
  using enum LineRelation;
  if ((options_.objects && line.starts_with('{')) || (line.empty() && state_ == kClosed)) {
    reset();
    return kStarts;
  }
  std::string plain;
  if (storage::may_have_colors(line)) {
    plain = storage::without_colors(line);
    // Gin resets the color on a line of its own.
    if (plain.empty() && state_ == kDump && !in_doubt_) return kContinues;
    line = plain;
  }
  const bool is_closed = state_ == kClosed;
  LineRelation relation = advance(line);
  if (continues_postgres(line)) relation = kContinues;
  if (is_closed) relation = kStarts;
  in_doubt_ = relation == kPerhaps;
  indented_ = (indented_ && relation != kStarts) || begins_with_any(line, {" ", "\t"});
  return relation;
}

LineRelation StackTrace::advance(std::string_view line) {
  static const Grammar kGrammar;
  const Transition* const transition = kGrammar.find(state_, line);
  if (transition == nullptr) return judge_unknown(line);
  state_ = transition->to;
  // Spring Boot writes a blank line between a message and its exception.
  const bool is_spaced = in_doubt_ && transition->from == kMessage;
  return is_spaced ? LineRelation::kContinues : transition->relation;
}

LineRelation StackTrace::judge_unknown(std::string_view line) {
  using enum LineRelation;
  if (line.empty() && (state_ != kMessage || !in_doubt_)) return kPerhaps;
  // A layout that begins with %5p pads the shorter levels, which is no indentation.
  const bool is_indented =
      begins_with_any(line, {" ", "\t"}) && !begins_with_any(line, {" INFO ", " WARN "});
  // Only its frames tell an error of Koa from an indented property. The name is that of a class,
  // or "error" for node-postgres.
  static const re2::RE2 kIndentedName(R"(^  ([A-Z]\w*|error)( \[\w+\])?: )", re2::RE2::Latin1);
  if (is_indented && state_ == kMessage && !indented_ && has_match(line, kIndentedName))
    return kFollows;
  // A bracket ends an indented block, such as the properties of an error of Node.js.
  const bool is_block = is_indented || (indented_ && begins_with_any(line, {"}", "]", ")"}));
  const bool is_open = in_doubt_ ? state_ == kMessage && !indented_ : state_ != kClosed;
  if (is_block && is_open) return kContinues;
  // The text of an error can contain any lines, such as those of an SQL statement.
  const bool in_text =
      (state_ & (kText | kPythonText | kDumpText)) != 0 || (state_ == kSource && !in_doubt_);
  if (in_text && (is_indented || !has_log_header(line))) return kPerhaps;
  // A crash may quote the output of a command, such as "fatal: not a git repository".
  if ((state_ & kAnnounced) != 0 && !storage::parse_level_and_time(line, {}).time) return kPerhaps;
  state_ = kMessage;
  return kStarts;
}

// PostgreSQL begins each part of a message with the configurable log_line_prefix, a label, a colon
// and two spaces. The prefixes cannot be compared as a whole, because they may count lines (%l).
bool StackTrace::continues_postgres(std::string_view line) {
  constexpr std::size_t kPrefixBytesMax = 512;
  // A statement of several lines continues with indentation, and further parts may follow it.
  if (line.starts_with('\t') || line.starts_with(' ')) return false;
  const std::size_t colon = line.substr(0, kPrefixBytesMax).find(":  ");
  const std::optional<std::uint32_t> before = std::exchange(postgres_pid_, std::nullopt);
  if (colon == std::string_view::npos) return false;
  const std::string_view head = line.substr(0, colon);
  const bool is_detail = ends_with_any(
      head, {"DETAIL", "HINT", "QUERY", "CONTEXT", "LOCATION", "BACKTRACE", "STATEMENT"});
  const bool is_first =
      ends_with_any(head, {"DEBUG", "INFO", "NOTICE", "LOG", "WARNING", "ERROR", "FATAL", "PANIC"});
  const std::uint32_t pid = bracketed_pid(head);
  const bool joins = is_detail && before == pid;
  if (is_first || joins) postgres_pid_ = pid;
  return joins;
}

Result<std::shared_ptr<const re2::RE2>> compile_record_start(const std::string& pattern) {
  auto compiled = std::make_shared<const re2::RE2>(pattern, re2::RE2::Quiet);
  if (compiled->ok()) return compiled;
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' is not a regular expression: {}", pattern, compiled->error()));
}

LineJoiner::LineJoiner(JoinRule rule)
    : rule_(std::move(rule)), trace_({.objects = rule_.objects}) {}

LineRelation LineJoiner::judge(std::string_view line) {
  if (rule_.kind != JoinRule::Kind::kPattern) return trace_.judge(line);
  return has_match(line, *rule_.record_starts) ? LineRelation::kStarts : LineRelation::kContinues;
}

void LineJoiner::add(JoinedLines line) {
  using enum LineRelation;
  const LineRelation relation = judge(line.text);
  if (rule_.kind == JoinRule::Kind::kOff) {
    line.age.follows = relation == kContinues || relation == kFollows;
    complete_.push_back(std::move(line));
    return;
  }
  std::size_t bytes = line.text.size() + (message_ ? message_->text.size() + 1 : 0);
  for (const JoinedLines& held : doubtful_) bytes += held.text.size() + 1;
  if (record_ && record_->text.size() + bytes < kJoinedBytesMax) {
    if (relation == kContinues) {
      for (const JoinedLines& held : std::exchange(doubtful_, {})) append_lines(held, *record_);
      return append_lines(line, *record_);
    }
    if (relation == kPerhaps && doubtful_.size() < kDoubtfulLinesMax) {
      return doubtful_.push_back(std::move(line));
    }
    if (relation == kFollows && doubtful_.empty()) {
      attach_trace();
      message_ = std::exchange(record_, std::move(line));
      return;
    }
  }
  if (relation == kStarts) accept_python_text();
  if (relation == kPerhaps || !doubtful_.empty()) {
    doubtful_.push_back(std::move(line));
    return reject_doubtful();
  }
  complete_record();
  record_ = std::move(line);
}

// Nothing marks the end of the last exception in a traceback. The lines in doubt are its text if
// the program's own lines have a header, or if it has only written a crash.
void LineJoiner::accept_python_text() {
  if (doubtful_.empty() || !record_ || !record_->text.starts_with("Traceback (")) return;
  const bool is_crash = storage::trace_kind(record_->text) == storage::TraceKind::kUncaught;
  if (message_ ? !has_log_header(message_->text) : !is_crash) return;
  while (!std::ranges::all_of(doubtful_, &std::string::empty, &JoinedLines::text)) {
    append_lines(doubtful_.front(), *record_);
    doubtful_.erase(doubtful_.begin());
  }
}

// The lines are judged again, because they may form records of several lines themselves. The first
// one starts a record, so each recursion has fewer lines.
void LineJoiner::reject_doubtful() {
  trace_.reset();
  for (JoinedLines& line : std::exchange(doubtful_, {})) add(std::move(line));
}

// Makes message_ either the beginning of record_, or a complete record.
void LineJoiner::attach_trace() {
  if (!message_ || !record_) return;
  if (is_logged_with(message_->text, record_->text)) {
    append_lines(*record_, *message_);
    record_.swap(message_);
  } else {
    complete_.push_back(std::move(*message_));
  }
  message_.reset();
}

void LineJoiner::complete_record() {
  attach_trace();
  if (record_) complete_.push_back(std::move(*record_));
  record_.reset();
}

void LineJoiner::end() {
  accept_python_text();
  while (!doubtful_.empty()) reject_doubtful();
  complete_record();
}

std::optional<JoinedLines> LineJoiner::next() {
  if (complete_.empty()) return std::nullopt;
  JoinedLines joined = std::move(complete_.front());
  complete_.pop_front();
  return joined;
}

}  // namespace lignum::cli
