#include "storage/parse/line_parser.h"

#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"
#include "storage/parse/line_format.h"
#include "storage/parse/trace_kind.h"
#include "storage/text/encoding.h"
#include "storage/text/time_parser.h"

namespace lignum::storage {

std::size_t color_bytes(std::string_view text) {
  if (!text.starts_with("\x1b[")) return 0;
  const std::size_t end = text.find_first_not_of("0123456789;:", 2);
  return end != std::string_view::npos && text[end] == 'm' ? end + 1 : 0;
}

std::string without_colors(std::string_view text) {
  std::string out;
  for (std::size_t at = text.find('\x1b'); at != std::string_view::npos; at = text.find('\x1b')) {
    const std::size_t color = color_bytes(text.substr(at));
    const std::size_t kept = color == 0 ? at + 1 : at;
    out += text.substr(0, kept);
    text.remove_prefix(kept + color);
  }
  out += text;
  return out;
}

namespace {

// Level and time are in the first bytes of a line; only JSON and logfmt are read to their end.
constexpr std::size_t kHeadBytes = 400;

// A line format whose time or level is specific to one kind of program.
struct Special {
  // The possible first characters; a cheap check before the pattern.
  std::string_view first;
  // With the groups `time` and `level`.
  const char* pattern;
  // As in time_parser.h; null: any.
  const char* time_format = nullptr;
};
constexpr std::string_view kDigits = "0123456789";
constexpr std::array<Special, 12> kSpecials = {{
    // klog and glog: E1219 10:00:00.123456    1234 file.go:12] text
    {.first = "IWEF",
     .pattern = R"(^(?P<level>[IWEF])(?P<time>\d{4} \d\d:\d\d:\d\d\.\d+)\s+\d+ \S+\])",
     .time_format = "md c"},
    // Tornado and Jupyter: [E 261219 10:00:00 web:12] text
    {.first = "[",
     .pattern = R"(^\[(?P<level>[DIWEC]) (?P<time>[\d-]+ \d\d:\d\d:\d\d(?:\.\d+)?) )"},
    // Ruby: E, [2026-12-19T10:00:00.123456 #1234] ERROR -- : text
    {.first = "DIWEF", .pattern = R"(^(?P<level>[DIWEF]), \[(?P<time>\S+) #\d+\])"},
    // Redis: 1234:M 19 Dec 2026 10:00:00.123 * text
    {.first = kDigits,
     .pattern = R"(^\d+:[A-Z] (?P<time>\d\d \w{3} (?:\d{4} )?[\d:.]+) (?P<level>[.*#-]) )"},
    // Android: 12-19 10:00:00.123  1702  2395 D Tag: text
    {.first = kDigits,
     .pattern = R"(^(?P<time>\d\d-\d\d \d\d:\d\d:\d\d\.\d+)\s+\d+\s+\d+ (?P<level>[VDIWEF]) )",
     .time_format = "m-d c"},
    // etcd, and MongoDB before 4.4: 2026-12-19T10:00:00.123+0000 I  NETWORK  [listener] text
    {.first = kDigits, .pattern = R"(^(?P<time>\d{4}-\S+ \S+) (?P<level>[DNIWEC]) \| )"},
    {.first = kDigits, .pattern = R"(^(?P<time>\d{4}-\S+) (?P<level>[DIWEF])\d?\s+[A-Z]+\s+\[)"},
    // Hadoop: 081109 203615 148 INFO dfs.DataNode: text
    {.first = kDigits,
     .pattern = R"(^(?P<time>\d{6} \d{6}) \d+ (?P<level>[A-Z]+) )",
     .time_format = "ymd HMS"},
    // dmesg -x: kern  :err   : [    1.234567] text
    {.first = "kudas",
     .pattern = R"(^(?:kern|user|daemon|auth|syslog)\s*:(?P<level>[a-z]+)\s*: \[)"},
    // Debian's alternatives.log, and apt's history.log and term.log.
    {.first = "u", .pattern = R"(^update-alternatives (?P<time>[\d-]+ [\d:]+): )"},
    {.first = "LSE",
     .pattern = R"(^(?:Log started|Log ended|Start-Date|End-Date): (?P<time>[\d-]+\s+[\d:]+)$)"},
    // npm: npm ERR! code ENOENT
    {.first = "n", .pattern = R"(^npm (?P<level>ERR|WARN|error|warn|notice|info)\b)"},
}};

class Pattern {
 public:
  explicit Pattern(const char* text) : compiled_(text, RE2::Quiet) { CHECK(compiled_.ok()); }

  // The text of the groups, by their number from 1. Empty if they did not take part.
  struct Match {
    std::array<re2::StringPiece, 4> groups;
    [[nodiscard]] std::string_view group(int number) const {
      const re2::StringPiece& part = groups.at(static_cast<std::size_t>(number));
      return number == 0 || part.data() == nullptr ? std::string_view()
                                                   : std::string_view(part.data(), part.size());
    }
    std::size_t length = 0;
  };
  [[nodiscard]] std::optional<Match> match(std::string_view text) const {
    Match match;
    const re2::StringPiece whole(text.data(), text.size());
    const int count = std::min(3, compiled_.NumberOfCapturingGroups()) + 1;
    if (!compiled_.Match(whole, 0, text.size(), RE2::ANCHOR_START, match.groups.data(), count)) {
      return std::nullopt;
    }
    match.length = match.groups[0].size();
    return match;
  }
  // 0 if it has no such group.
  [[nodiscard]] int number_of(const std::string& group) const {
    const auto& groups = compiled_.NamedCapturingGroups();
    const auto found = groups.find(group);
    return found == groups.end() ? 0 : found->second;
  }

 private:
  RE2 compiled_;
};

struct CompiledSpecial {
  std::string_view first;
  Pattern pattern;
  const char* time_format;
  int time;
  int level;
  explicit CompiledSpecial(const Special& special)
      : first(special.first),
        pattern(special.pattern),
        time_format(special.time_format),
        time(pattern.number_of("time")),
        level(pattern.number_of("level")) {}
};

struct Patterns {
  // Digits that are part of a time or date without a meaning of its own.
  Pattern digits_first{R"(^\[?\d{1,10}[/.:-]\d)"};
  // syslog: host program[pid]: text
  Pattern program{R"(^ [\w.:-]+ [^\s:\[\]]+(?:\[\d+\])?: )"};
  // Container runtimes: 2026-12-19T10:00:00.123456789Z stderr F text
  Pattern container{R"(^ (?:stdout|stderr) [FP] )"};
  // The separator between a level and a following time.
  Pattern after_level{R"(^\s*(?:\[[^\[\]\d][^\[\]]*\])?[\s\[(:,-]*)"};
  // Java: [main] ERROR shop.Cart - text. slf4j-simple writes no time before it, and Log4j the
  // milliseconds since its start. The name of a thread may contain brackets.
  Pattern java_thread{
      R"(^[\d:.,TZ+ -]*\[(?:[^\[\]]|\[[^\[\]]*\])*\] (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) )"};
  std::vector<CompiledSpecial> specials{kSpecials.begin(), kSpecials.end()};
};

const Patterns& patterns() {
  static const Patterns kPatterns;
  return kPatterns;
}

std::optional<Level> level_of(std::string_view word) {
  // Redis.
  if (word == ".") return Level::kDebug;
  if (word == "-") return Level::kInfo;
  if (word == "*") return Level::kNotice;
  if (word == "#") return Level::kWarn;
  return level_from_word(word);
}

// A 4xx status is the client's fault, and any scanner causes thousands of them.
std::optional<Level> level_of_status(const FormattedLine& line) {
  const std::string_view status = line.find("status");
  if (status.size() != 3 || status == "***") return std::nullopt;
  return status.starts_with('5') ? Level::kError : Level::kInfo;
}

// Removes the value at the front of `text`, and returns it without its quotes.
std::string_view take_value(std::string_view& text) {
  const std::size_t quote = text.starts_with('"') ? 1 : 0;
  std::size_t end = quote;
  while (end < text.size() && text[end] != (quote == 0 ? ' ' : '"')) {
    end += quote == 1 && text[end] == '\\' ? 2 : 1;
  }
  end = std::min(end, text.size());
  const std::string_view value = text.substr(quote, end - quote);
  text.remove_prefix(std::min(end + quote, text.size()));
  return value;
}

// The pairs at the front of a line such as: level=warn msg="disk is hot" host=web1
std::vector<JsonMember> logfmt_members(std::string_view text) {
  constexpr std::string_view kNameLetters =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.@-";
  std::vector<JsonMember> members;
  // Most lines have no pairs, and this test is much faster than the one below.
  if (!text.substr(0, text.find(' ')).contains('=')) return members;
  while (!text.empty()) {
    const std::size_t equals = text.find_first_not_of(kNameLetters);
    if (equals == 0 || equals == std::string_view::npos || text[equals] != '=') break;
    JsonMember member{.name = text.substr(0, equals), .written = {}};
    text.remove_prefix(equals + 1);
    member.written = take_value(text);
    members.push_back(std::move(member));
    text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  }
  return members;
}

class LineReader {
 public:
  explicit LineReader(const FieldMappingOptions& options) : options_(options) {}

  LineInfo read(std::string_view line) {
    const auto formatted = parse_line_format(line);
    read_priority(line);
    const bool is_request = formatted && read_request(line, *formatted);
    if (!is_request && !to_json_record(line)) {
      const std::string_view head = line.substr(0, std::min(line.find('\n'), kHeadBytes));
      if (!read_special(head) && !read_timed(head)) read_untimed(head);
      if (!info_.level) read_after_thread(head);
    }
    if (is_crash(line)) info_.level = Level::kError;
    return info_;
  }

 private:
  // A sender that starts a record at each timestamp joins a crash to whichever line precedes it.
  // That line's level must not get the crash dropped or sampled.
  [[nodiscard]] bool is_crash(std::string_view text) const {
    if (!info_.level) return trace_kind(text) != TraceKind::kNone;
    return *info_.level < Level::kWarn && text.contains('\n') &&
           trace_kind(text) == TraceKind::kUncaught;
  }

  void set(std::optional<Level> level) {
    if (!info_.level) info_.level = level;
  }
  void set(std::optional<WallTime> time) {
    if (!info_.time) info_.time = time;
  }

  // <13>: syslog; <3>: what a systemd service writes.
  void read_priority(std::string_view& line) {
    const std::size_t end = line.substr(0, 5).find('>');
    if (!line.starts_with('<') || end == std::string_view::npos) return;
    unsigned priority = 0;
    const char* const last = line.data() + end;
    const auto [rest, error] = std::from_chars(line.data() + 1, last, priority);
    constexpr unsigned kPriorityMax = 191;  // RFC 5424, 6.2.1
    if (error != std::errc{} || rest != last || priority > kPriorityMax) return;
    std::string_view text = line.substr(end + 1);
    // The version of RFC 5424.
    if (text.starts_with("1 ")) text.remove_prefix(2);
    if (priority > 7 && !leading_time(text)) return;
    set(level_from_syslog(static_cast<std::uint8_t>(priority % 8)));
    line = text;
  }

  bool to_json_record(std::string_view line) {
    const std::vector<JsonMember> members =
        line.starts_with('{') ? checked_members(line).value_or(std::vector<JsonMember>())
                              : logfmt_members(line);
    if (members.empty()) return false;
    const FieldMapping roles = map_fields(members, options_);
    set(roles.level);
    set(roles.time);
    // A shipper may have wrapped the line. Unwrapping it only once bounds the work.
    if (!info_.level && roles.message && line.starts_with('{') &&
        (!roles.mapping_warning || roles.mapping_warning->kind == MappingWarning::Kind::kTime) &&
        !std::exchange(is_unwrapped_, true)) {
      set(LineReader(*this).read(without_colors(members[*roles.message].text())).level);
    }
    return true;
  }

  bool read_special(std::string_view head) {
    for (const CompiledSpecial& special : patterns().specials) {
      if (head.empty() || !special.first.contains(head.front())) continue;
      const auto match = special.pattern.match(head);
      if (!match) continue;
      const std::string_view text = match->group(special.time);
      const auto written = special.time_format == nullptr ? leading_time(text)
                                                          : leading_time(text, special.time_format);
      if (special.time != 0 && !written) continue;
      if (written) set(to_timestamp(*written, options_.now));
      if (special.level != 0) set(level_of(match->group(special.level)));
      return true;
    }
    return false;
  }

  // A line that begins with a time, or with an address and a time as in access logs.
  bool read_timed(std::string_view head) {
    const std::size_t bracket = head.starts_with('[') ? 1 : 0;
    std::string_view rest = head.substr(bracket);
    const auto written = leading_time(rest);
    if (written && written->has_time_of_day) {
      set(to_timestamp(*written, options_.now));
      rest.remove_prefix(written->length);
      read_after_time(rest, written->microsecond != 0);
      if (!info_.level && (written->offset || !written->zone.empty())) read_postgres_label(rest);
      return true;
    }
    if (read_access(head)) return true;
    if (!patterns().digits_first.match(head)) return false;
    // Squid: 1766200000.123 ...
    const std::string_view word = rest.substr(0, rest.find(' '));
    if (word.find('.') == 10) set(unix_time(word));
    set(level_after_time(rest, false));
    return true;
  }

  void read_after_time(std::string_view rest, bool has_fraction) {
    if (const auto container = patterns().container.match(rest)) {
      rest.remove_prefix(container->length);
      const LineInfo inner = LineReader(options_).read(rest);
      return set(inner.level);
    }
    if (const auto level = level_after_time(rest, has_fraction)) return set(level);
    if (const auto program = patterns().program.match(rest)) {
      set(LineReader(options_).read(rest.substr(program->length)).level);
      return;
    }
    const std::size_t text = std::min(rest.find_first_not_of(" :]"), rest.size());
    if (text > 0) to_json_record(rest.substr(text));
  }

  // 10.0.0.1 - ada [19/Dec/2026:10:00:00 +0000] "GET / HTTP/1.1" 200 12
  bool read_access(std::string_view head) {
    const std::size_t bracket = head.find(" [");
    if (bracket == std::string_view::npos) return false;
    const auto written = leading_time(head.substr(bracket + 2), "d/b/Y:c");
    if (written) set(to_timestamp(*written, options_.now));
    return written.has_value();
  }

  // PostgreSQL's log_line_prefix can put anything between the time and "ERROR:  ".
  void read_postgres_label(std::string_view rest) {
    const std::size_t colon = rest.find(":  ");
    if (colon == std::string_view::npos) return;
    const std::string_view prefix = rest.substr(0, colon);
    const std::string_view label =
        prefix.substr(prefix.find_last_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ") + 1);
    set(label == "LOG" ? Level::kInfo : level_from_name(ascii_lowercase(label)));
  }

  void read_after_thread(std::string_view head) {
    if (!head.contains("] ")) return;
    if (const auto match = patterns().java_thread.match(head)) set(level_of(match->group(1)));
  }

  // The general rules must not see an access line: they would take a user name for a level.
  bool read_request(std::string_view line, const FormattedLine& request) {
    // Without a client or a time, the line may be a logger's message that quotes a request.
    if (!request.is_request() || (request.find("client_ip").empty() && !leading_time(request.time)))
      return false;
    if (const auto level = level_of_status(request);
        level && info_.level.value_or(Level::kInfo) == Level::kInfo)
      info_.level = level;
    // HAProxy's own time has no zone, but that of a syslog header may have one.
    auto written = leading_time(line);
    if (!written || !written->offset) written = leading_time(request.time);
    if (written && written->has_time_of_day) set(to_timestamp(*written, options_.now));
    return true;
  }

  // ERROR: text, or a level before the time: INFO  [2026-12-19 10:00:00,123] text
  void read_untimed(std::string_view head) {
    const auto level = leading_level(head);
    if (!level) return;
    set(level->level);
    std::string_view rest = head.substr(level->length);
    if (const auto between = patterns().after_level.match(rest)) {
      rest.remove_prefix(between->length);
    }
    const auto written = leading_time(rest);
    if (written && written->has_time_of_day) set(to_timestamp(*written, options_.now));
  }

  const FieldMappingOptions& options_;
  LineInfo info_;
  bool is_unwrapped_ = false;
};

}  // namespace

LineInfo parse_level_and_time(std::string_view line, const FieldMappingOptions& options) {
  constexpr std::size_t kColoredBytes = 4 * kHeadBytes;
  if (!may_have_colors(line.substr(0, kColoredBytes))) return LineReader(options).read(line);
  const std::string plain = without_colors(line);
  return LineReader(options).read(plain);
}

Level level_with_status(Level severity, std::string_view line) {
  const auto formatted = severity == Level::kInfo ? parse_line_format(line) : std::nullopt;
  return formatted.and_then(level_of_status).value_or(severity);
}

std::size_t parser_bytes(std::string_view line) {
  constexpr std::size_t kMemberBytes = 128;
  // Counting would cost more time than it saves memory.
  constexpr std::size_t kShortLine = 1024;
  if (line.size() <= kShortLine) return kMemberBytes / 2 * line.size();
  const auto members = std::ranges::count_if(
      line, [](char c) { return c == '=' || c == '{' || c == '[' || c == ',' || c == ':'; });
  return 3 * line.size() + kMemberBytes * static_cast<std::size_t>(members);
}

}  // namespace lignum::storage
