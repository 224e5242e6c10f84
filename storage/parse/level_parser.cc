#include "storage/parse/level_parser.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "storage/format/level.h"
#include "storage/text/encoding.h"

namespace lignum::storage {

namespace {

using Word = std::pair<std::string_view, Level>;

// Lowercase names in addition to those of level_from_name().
constexpr std::array<Word, 35> kWords = {{
    // OpenTelemetry maps the names of java.util.logging like this.
    {"finest", Level::kTrace},
    {"finer", Level::kDebug},
    {"fine", Level::kDebug},
    {"config", Level::kDebug},
    {"severe", Level::kError},
    // Serilog and Android, npm.
    {"verbose", Level::kTrace},
    {"silly", Level::kTrace},
    {"information", Level::kInfo},
    // MySQL.
    {"note", Level::kInfo},
    {"system", Level::kInfo},
    // zap: it panics only in development.
    {"dpanic", Level::kCritical},
    {"trce", Level::kTrace},
    {"trc", Level::kTrace},
    {"vrb", Level::kTrace},
    {"dbug", Level::kDebug},
    {"dbg", Level::kDebug},
    {"inf", Level::kInfo},
    {"wrn", Level::kWarn},
    {"eror", Level::kError},
    {"fail", Level::kError},
    {"crt", Level::kCritical},
    {"ftl", Level::kFatal},
    {"pnc", Level::kFatal},
    {"pnk", Level::kFatal},
    {"emergency", Level::kFatal},
    {"t", Level::kTrace},
    {"v", Level::kTrace},
    {"d", Level::kDebug},
    {"i", Level::kInfo},
    {"n", Level::kNotice},
    {"w", Level::kWarn},
    {"e", Level::kError},
    {"c", Level::kCritical},
    {"a", Level::kAlert},
    {"f", Level::kFatal},
}};

// Go's slog writes INFO+2, OpenTelemetry ERROR3, PostgreSQL DEBUG1 and MongoDB D2 for levels in
// between.
std::string_view without_step(std::string_view word) {
  if (word.size() < 2 || !is_digit(word.back())) return word;
  word.remove_suffix(1);
  if (word.back() == '+' || word.back() == '-') word.remove_suffix(1);
  return word;
}

}  // namespace

std::optional<Level> level_from_word(std::string_view word) {
  const std::string name = ascii_lowercase(without_step(word));
  if (name.empty()) return std::nullopt;
  if (const auto level = level_from_name(name)) return level;
  const auto* const found = std::ranges::find(kWords, name, &Word::first);
  return found == kWords.end() ? std::nullopt : std::optional(found->second);
}

std::optional<LevelScale> scale_from_name(std::string_view name) {
  constexpr std::array<std::pair<std::string_view, LevelScale>, 7> kNames = {
      {{"pino", LevelScale::kPino},
       {"bunyan", LevelScale::kPino},
       {"python", LevelScale::kPython},
       {"syslog", LevelScale::kSyslog},
       {"gelf", LevelScale::kSyslog},
       {"journald", LevelScale::kSyslog},
       {"otel", LevelScale::kOtel}}};
  for (const auto& [known, scale] : kNames) {
    if (name == known) return scale;
  }
  return std::nullopt;
}

std::optional<Level> level_from_number(int number, LevelScale scale) {
  // Custom levels between these map to the next lower one.
  constexpr std::array<Level, 6> kPino = {Level::kTrace, Level::kDebug, Level::kInfo,
                                          Level::kWarn,  Level::kError, Level::kFatal};
  constexpr std::array<Level, 6> kPython = {Level::kTrace, Level::kDebug, Level::kInfo,
                                            Level::kWarn,  Level::kError, Level::kCritical};
  constexpr int kSyslogMax = 7;
  const auto ten = static_cast<std::size_t>(std::clamp(number, 0, 69) / 10);
  switch (scale) {
    case LevelScale::kPino:
      if (number < 10 || number > 69) return std::nullopt;
      return kPino.at(ten - 1);
    case LevelScale::kPython:
      if (number < 1 || number > 59) return std::nullopt;
      return kPython.at(ten);
    case LevelScale::kSyslog:
      if (number < 0 || number > kSyslogMax) return std::nullopt;
      return level_from_syslog(static_cast<std::uint8_t>(number));
    case LevelScale::kOtel:
      if (number < 1 || number > static_cast<int>(Level::kFatal4)) return std::nullopt;
      return static_cast<Level>(number);
  }
  return std::nullopt;
}

namespace {

bool is_one_of(std::string_view word, std::span<const std::string_view> words) {
  return std::ranges::find(words, word) != words.end();
}

std::string_view leading_word(std::string_view text) {
  const auto* const end =
      std::ranges::find_if_not(text, [](char c) { return is_letter(c) || is_digit(c); });
  return text.substr(0, static_cast<std::size_t>(end - text.begin()));
}

// An uppercase level, as "ERROR" in "ERROR text". Excludes words that more likely begin a sentence.
std::optional<Level> capital_level(std::string_view word) {
  constexpr std::array<std::string_view, 5> kOthers = {"NOTE", "SYSTEM", "CONFIG", "SILLY", "FAIL"};
  const bool capitals =
      word.size() >= 3 && std::ranges::none_of(word, [](char c) { return c >= 'a' && c <= 'z'; });
  return capitals && !is_one_of(word, kOthers) ? level_from_word(word) : std::nullopt;
}

// A level in any case, as "error" in "error: text".
std::optional<Level> any_level(std::string_view word) {
  constexpr std::array<std::string_view, 9> kOthers = {
      "note", "Note", "NOTE", "system", "System", "SYSTEM", "config", "Config", "fine"};
  return word.size() >= 3 && !is_one_of(word, kOthers) ? level_from_word(word) : std::nullopt;
}

// As "core:error" in "[core:error]".
std::optional<Level> bracketed_level(std::string_view inner) {
  inner = strip(inner, " ");
  const std::size_t colon = inner.find(':');
  if (colon != std::string_view::npos) inner.remove_prefix(colon + 1);
  // MySQL.
  if (inner == "Note" || inner == "System") return Level::kInfo;
  if (inner.size() == 1) return level_from_word(inner);
  return any_level(inner);
}

// Length of the word at the front with the colon and the space after it; 0 if there are none.
// PHP writes "Fatal error: ".
std::size_t length_with_colon(std::string_view text, std::size_t word) {
  constexpr std::string_view kError = " error";
  if (text.substr(word).starts_with(kError)) word += kError.size();
  if (word >= text.size() || text[word] != ':') return 0;
  return word + 1 == text.size() || text[word + 1] == ' ' ? word + 1 : 0;
}

std::optional<Level> colon_level(std::string_view text, std::string_view word) {
  if (length_with_colon(text, word.size()) == 0) return std::nullopt;
  // PostgreSQL.
  return word == "LOG" ? Level::kInfo : any_level(word);
}

// True if `word`, which is followed by `rest`, may stand between a time and a level.
bool is_between(std::string_view word, std::string_view rest) {
  if (is_digit(word.front()) || word.front() == '_' || word.ends_with(':')) return true;
  if (word == "root" || word == "PHP") return true;
  // c.e.App, ada@shop, a/b; not the end of a sentence.
  if (word.find_first_of("./@$") < word.size() - 1) return true;
  // Python: "name - LEVEL".
  return rest.starts_with(" - ");
}

// The next element of a line.
struct Part {
  std::optional<Level> level = std::nullopt;
  // The letters and digits at its front; none in brackets.
  std::string_view word;
  // 0 if no level can follow.
  std::size_t length = 0;
};

Part leading_group(std::string_view text, char closing) {
  constexpr std::size_t kGroupBytes = 100;
  const std::size_t end = text.substr(0, kGroupBytes).find(closing);
  if (end == std::string_view::npos) return {};
  return {.level = bracketed_level(text.substr(1, end - 1)), .word = {}, .length = end + 1};
}

Part leading_part(std::string_view text) {
  constexpr std::string_view kOpen = "[(<{";
  constexpr std::string_view kClose = "])>}";
  if (text.empty()) return {};
  const std::size_t kind = kOpen.find(text.front());
  if (kind != std::string_view::npos) return leading_group(text, kClose[kind]);
  const std::string_view whole = text.substr(0, text.find_first_of(" \t[](){}<>|,;=\"'"));
  if (whole.empty()) return {};
  Part part{.word = leading_word(text)};
  const std::string_view after = text.substr(part.word.size());
  const bool alone = after.empty() || std::string_view(" \t:[]|/,;)>+-").contains(after.front());
  if (alone) part.level = capital_level(part.word);
  if (!part.level) part.level = colon_level(text, part.word);
  if (!part.level && whole.ends_with(':')) {
    // Laravel: "production.ERROR: text".
    const std::string_view last = whole.substr(whole.rfind('.') + 1);
    part.level = capital_level(last.substr(0, last.size() - 1));
  }
  if (is_between(whole, text.substr(whole.size()))) part.length = whole.size();
  return part;
}

}  // namespace

std::optional<Level> level_after_time(std::string_view rest, bool has_fraction) {
  constexpr std::string_view kGap = " \t]|:;,@-";
  constexpr int kPartsMax = 8;
  for (int part = 0; part < kPartsMax; ++part) {
    rest.remove_prefix(std::min(rest.find_first_not_of(kGap), rest.size()));
    const Part next = leading_part(rest);
    if (next.level) return next.level;
    // After other parts, a lowercase word is not sufficient.
    if (part == 0 && next.word.size() < rest.size() && rest[next.word.size()] == ' ') {
      const bool gap = rest.substr(next.word.size()).starts_with("  ");
      const auto level = has_fraction || gap ? any_level(next.word) : std::nullopt;
      if (level) return level;
    }
    if (next.length == 0) return std::nullopt;
    rest.remove_prefix(next.length);
  }
  return std::nullopt;
}

std::optional<LeadingLevel> leading_level(std::string_view line) {
  // These words can also begin a sentence.
  constexpr std::array<std::string_view, 8> kOthers = {"FINE",  "FINER", "FINEST", "VERBOSE",
                                                       "ALERT", "PANIC", "EMERG",  "EMERGENCY"};
  const std::size_t begin = std::min(line.find_first_not_of(" \t"), line.size());
  const std::string_view text = line.substr(begin);
  const auto found = [begin](std::optional<Level> level, std::size_t length) {
    return level ? std::optional(LeadingLevel{.level = *level, .length = begin + length})
                 : std::nullopt;
  };
  // "[error] text", and "<warn>  text" of NetworkManager.
  if (text.starts_with('[') || text.starts_with('<')) {
    const std::size_t end = text.find(text.starts_with('[') ? "]" : "> ");
    if (end == std::string_view::npos || end < 4) return std::nullopt;
    return found(bracketed_level(text.substr(1, end - 1)), end + 1);
  }
  const std::string_view word = leading_word(text);
  const std::string_view after = text.substr(word.size());
  const bool alone = after.empty() || std::string_view(" \t:[|").contains(after.front());
  if (alone && !is_one_of(word, kOthers)) {
    if (const auto level = capital_level(word)) return found(level, word.size());
  }
  if (const auto level = colon_level(text, word); level && word != "LOG") {
    return found(level, word.size());
  }
  // apt: "E: text".
  if (word.size() == 1 && std::string_view("EWNI").contains(word) && after.starts_with(": ")) {
    return found(level_from_word(word), 1);
  }
  // "file.c:7:1: error: text", "dpkg: warning: text": as GNU's programs report errors.
  const std::size_t program = text.find(' ');
  if (program == std::string_view::npos || program == 0 || text[program - 1] != ':') {
    return std::nullopt;
  }
  const std::string_view rest = text.substr(program + 1);
  const std::string_view next = leading_word(rest);
  return found(colon_level(rest, next), program + 1 + next.size());
}

}  // namespace lignum::storage
