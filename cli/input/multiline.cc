#include "cli/input/multiline.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "storage/parse/line_parser.h"
#include "storage/text/encoding.h"

namespace lignum::cli {

namespace {

constexpr std::string_view kLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_";
constexpr std::string_view kTraceback = "Traceback (most recent call last):";
constexpr std::size_t kRecordHeadBytes = 256;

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

// "java.lang.IllegalStateException: no connection", "System.InvalidOperationException".
bool names_exception(std::string_view line) {
  const std::string_view name = line.substr(0, line.find(':'));
  if (name.find('.') == std::string_view::npos || name.find(' ') != std::string_view::npos) {
    return false;
  }
  // The class may be nested, as in HttpClientErrorException$NotFound.
  return ends_with_any(name, {"Exception", "Error", "Throwable"}) || name.contains("Exception$");
}

// True if the line begins with the level or the time that a logger writes.
bool has_log_header(std::string_view line) {
  // The current time only completes a date, and the date is not needed here.
  const storage::LineInfo info = storage::parse_level_and_time(line, {});
  return info.level || info.time;
}

// A line between the frames of a Go trace: "main.(*Cart).Save(0xc000012345, {0x1, 0x2})".
bool is_go_call(std::string_view line) {
  const std::string_view name = line.substr(0, line.find('('));
  return line.ends_with(')') && name.find('.') != std::string_view::npos &&
         name.find(' ') == std::string_view::npos;
}

}  // namespace

LineRelation StackTrace::judge(std::string_view line) {
  const bool is_object = options_.objects && line.starts_with('{');
  const bool after_object = std::exchange(after_object_, is_object);
  if (after_object || is_object) state_ = State::kNone;
  if (is_object || line.empty()) postgres_pid_.reset();
  if (is_object || (line.empty() && after_object)) {
    after_blank_ = false;
    return LineRelation::kStarts;
  }
  if (line.empty()) return judge_blank();
  const bool joins = continues(line, std::exchange(after_blank_, false));
  const bool is_detail = continues_postgres(line);
  if ((joins || is_detail) && !after_object) return LineRelation::kContinues;
  head_ = line.substr(0, kRecordHeadBytes);
  return LineRelation::kStarts;
}

LineRelation StackTrace::judge_blank() {
  // If the message of an exception ends with a newline, two blank lines precede the next traceback.
  if (state_ == State::kPythonEnded && after_blank_) return LineRelation::kContinues;
  // A blank line ends a list of frames, but it may precede one: Spring Boot writes it between a
  // message and its exception.
  after_blank_ = state_ != State::kFrames && state_ != State::kPython && !after_blank_;
  if (after_blank_) return LineRelation::kPerhaps;
  state_ = State::kNone;
  return LineRelation::kStarts;
}

bool StackTrace::continues(std::string_view line, bool after_blank) {
  if (begins_with_any(line, {"During handling of the above exception",
                             "The above exception was the direct cause"})) {
    state_ = State::kPythonLinked;
    return true;
  }
  if (line.starts_with(kTraceback)) {
    const State before = std::exchange(state_, State::kPython);
    return before == State::kPythonLinked || (before == State::kNone && !after_blank);
  }
  if (line.starts_with("goroutine ") && line.ends_with("]:")) {
    state_ = State::kGo;
    return true;
  }
  if (state_ == State::kExceptionText && continues_exception_text(line)) return true;
  if ((!after_blank || state_ == State::kNone) && continues_state(line)) return true;
  state_ = begins_with_any(line, {"panic: ", "fatal error: "}) ? State::kGo : State::kNone;
  return false;
}

bool StackTrace::continues_state(std::string_view line) {
  // This is no indentation: a layout that begins with %5p pads the shorter levels.
  if (begins_with_any(line, {" INFO ", " WARN "})) return false;
  if (line.starts_with(' ') || line.starts_with('\t')) {
    if (state_ == State::kNone) state_ = State::kFrames;
    return true;
  }
  if (state_ == State::kPython && kLetters.find(line.front()) != std::string_view::npos) {
    state_ = State::kPythonEnded;
    return true;
  }
  // The exceptions of psycopg include the further lines of PostgreSQL's message.
  if (state_ == State::kPythonEnded &&
      begins_with_any(line, {"LINE ", "DETAIL:  ", "HINT:  ", "QUERY:  ", "CONTEXT:  "})) {
    return true;
  }
  if (state_ == State::kGo) {
    return is_go_call(line) || begins_with_any(line, {"created by ", "[signal ", "exit status "});
  }
  if ((state_ == State::kNone && names_exception(line)) || line.starts_with("Caused by: ")) {
    begin_exception();
    return true;
  }
  // A bracket ends an indented block, such as the properties of an error of Node.js.
  if (state_ != State::kNone && begins_with_any(line, {"}", "]", ")"})) return true;
  return begins_with_any(line, {"Suppressed: ", "--- End of "});
}

// The text of an exception can contain any lines, such as those of an SQL statement, and frames
// need not follow it. Only a header then shows where the next record begins, so these lines are
// joined only if the program writes headers. The limit guards against its other output.
void StackTrace::begin_exception() {
  constexpr int kTextLinesMax = 100;
  state_ = has_log_header(head_) ? State::kExceptionText : State::kFrames;
  text_lines_left_ = kTextLinesMax;
}

bool StackTrace::continues_exception_text(std::string_view line) {
  const bool is_frame = begins_with_any(strip_left(line, " \t"), {"at ", "... "});
  if (is_frame || --text_lines_left_ == 0) state_ = State::kFrames;
  return is_frame || !has_log_header(line);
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
  return re2::RE2::PartialMatch({line.data(), line.size()}, *rule_.record_starts)
             ? LineRelation::kStarts
             : LineRelation::kContinues;
}

void LineJoiner::add(JoinedLines line) {
  const LineRelation relation = judge(line.text);
  if (rule_.kind == JoinRule::Kind::kOff) {
    line.age.follows = relation == LineRelation::kContinues;
    complete_.push_back(std::move(line));
    return;
  }
  if (relation == LineRelation::kPerhaps && has_record_) {
    doubtful_ = std::move(line);
    has_doubtful_ = true;
    return;
  }
  if (relation == LineRelation::kContinues && has_record_ &&
      record_.text.size() + line.text.size() < kJoinedBytesMax) {
    if (std::exchange(has_doubtful_, false)) join(doubtful_);
    join(line);
    return;
  }
  end();
  record_ = std::move(line);
  has_record_ = true;
}

void LineJoiner::join(const JoinedLines& line) {
  record_.text += '\n';
  record_.text += line.text;
  record_.end = line.end;
}

void LineJoiner::end() {
  if (std::exchange(has_record_, false)) complete_.push_back(std::move(record_));
  if (std::exchange(has_doubtful_, false)) complete_.push_back(std::move(doubtful_));
}

std::optional<JoinedLines> LineJoiner::next() {
  if (complete_.empty()) return std::nullopt;
  JoinedLines joined = std::move(complete_.front());
  complete_.pop_front();
  return joined;
}

}  // namespace lignum::cli
