#include "storage/query/pipeline/message_pattern.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/format/level.h"
#include "storage/parse/line_format.h"
#include "storage/query/condition.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::query {

namespace {

// In the encoding, each token is followed by kSpaced if white space separates it from the next one,
// and otherwise by kAdjacent. The other four bytes never occur in UTF-8.
constexpr char kSpaced = ' ';
constexpr char kAdjacent = '\n';
// A word with a digit.
constexpr char kVariable = '\xff';
// A name in a date, or the part of a token in which the templates of a pattern differ.
constexpr char kWildcard = '\xfe';
// A last token that stands for the rest of the message.
constexpr char kRest = '\xfd';
// Begins a first token that has the status of a request. Templates with different first tokens
// never share a pattern. The token ends with kAdjacent if the line has the status first.
constexpr char kStatus = '\xfc';

// RE2's \s.
constexpr std::string_view kRegexSpace = " \t\n\f\r";

// The classes of a byte, as bits. They are looked up for every byte of every distinct message.
constexpr unsigned kWordByte = 1;
constexpr unsigned kDigitByte = 2;
constexpr unsigned kSpaceByte = 4;

unsigned classes_of_byte(char c) {
  static constexpr auto kClasses = [] {
    std::array<unsigned char, 256> table{};
    for (std::size_t letter = 0; letter < 26; ++letter)
      table['a' + letter] = table['A' + letter] = kWordByte;
    for (std::size_t digit = 0; digit < 10; ++digit) table['0' + digit] = kWordByte | kDigitByte;
    for (const char other : std::string_view("_-.+%@"))
      table[static_cast<unsigned char>(other)] = kWordByte;
    for (const char space : kRegexSpace) table[static_cast<unsigned char>(space)] = kSpaceByte;
    return table;
  }();
  return kClasses[static_cast<unsigned char>(c)];
}

bool is_punctuation(char c) { return c > ' ' && c < '\x7f' && !is_word_character(c); }

// Removes one of `names` and the spaces after it from the start of `text`, if they are there.
bool take_name(std::string_view& text, std::span<const std::string_view> names) {
  constexpr std::size_t kNameBytes = 3;
  if (std::ranges::find(names, text.substr(0, kNameBytes)) == names.end()) return false;
  const std::size_t next = text.find_first_not_of(' ', kNameBytes);
  if (next == kNameBytes || next == std::string_view::npos) return false;
  text.remove_prefix(next);
  return true;
}

// True if `text` begins like "Sun Dec 4" or "Dec 4". Otherwise each day would have its own
// patterns.
bool begins_with_date(std::string_view text) {
  static constexpr auto kDays =
      std::to_array<std::string_view>({"Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"});
  static constexpr auto kMonths = std::to_array<std::string_view>(
      {"Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"});
  if (text.size() <= 3 || text[3] != ' ' || text[0] > 'Z') return false;
  take_name(text, kDays);
  return take_name(text, kMonths) && text.front() >= '0' && text.front() <= '9';
}

// Moves a word, or else one character, from `text` to the template from `begin` to `out`. Returns
// the template's new end.
char* move_word(std::string_view& text, const char* begin, char* out) {
  std::size_t bytes = 0;
  unsigned classes = 0;
  for (; bytes < text.size() && (classes_of_byte(text[bytes]) & kWordByte) != 0; ++bytes)
    classes |= classes_of_byte(text[bytes]);
  if (bytes == 0 && static_cast<unsigned char>(text.front()) < 0x80) {
    *out++ = text[bytes++];
  } else if ((classes & kDigitByte) != 0) {
    // 10:15:00 and 10.0.0.1:80 are one variable.
    const std::string_view before(begin, out);
    if (before.ends_with("\xff:") || before.ends_with("\xff/")) out -= 2;
    *out++ = kVariable;
  } else if (bytes == 3 && begins_with_date(text)) {
    *out++ = kWildcard;
  } else {
    bytes =
        std::clamp<std::size_t>(bytes == 0 ? character_bytes(text) : bytes, 1, kTemplateBytesMax);
    out += text.copy(out, bytes);
  }
  text.remove_prefix(bytes);
  return out;
}

// The same for a token.
char* move_token(std::string_view& text, const char* begin, char* out) {
  while (true) {
    out = move_word(text, begin, out);
    const std::string_view all(begin, out);
    if (text.empty() || classes_of_byte(text.front()) == kSpaceByte ||
        all.size() >= kTemplateBytesMax || all.ends_with('=') || all.ends_with(',') ||
        (all.ends_with(':') && all.ends_with("\":"))) {
      return out;
    }
  }
}

// Removes the next token of an encoded template, and returns it with its terminator.
std::string_view take_encoded_token(std::string_view& encoded) {
  const auto end =
      std::ranges::find_if(encoded, [](char c) { return c == kSpaced || c == kAdjacent; });
  const std::string_view token(encoded.begin(), end + 1);
  encoded.remove_prefix(token.size());
  return token;
}

// Removes the status of a request from a template, and returns it. Empty for other templates.
std::string_view take_status(std::string_view& encoded) {
  if (!encoded.starts_with(kStatus)) return {};
  const std::string_view token = take_encoded_token(encoded);
  return token.substr(1, token.size() - 2);
}

// Some consecutive tokens of a template.
struct TokenRange {
  std::size_t first = 0;
  std::size_t count = 0;

  [[nodiscard]] std::string_view in(std::string_view encoded) const {
    for (std::size_t i = 0; i < first; ++i) take_encoded_token(encoded);
    std::string_view rest = encoded;
    for (std::size_t i = 0; i < count; ++i) take_encoded_token(rest);
    return encoded.substr(0, encoded.size() - rest.size());
  }
};

// True for a word of a sentence, unlike a time, a level, or the name of a thread or a class.
bool is_prose(std::string_view token) {
  token = strip_right(token, ":,.");
  const auto is_small = [](char c) { return (c >= 'a' && c <= 'z') || (c & 0xC0) == 0x80; };
  return std::ranges::any_of(token, is_small) && !token.contains(kVariable) &&
         std::ranges::none_of(token, is_punctuation) && !level_from_name(token);
}

// Finds the member `msg` of JSON or logfmt, or else the text from the first word of prose on. The
// rest of a line is so uniform that it would hide any difference. This covers the many headers that
// storage::header_bytes() does not know; a wrong guess only keeps more patterns apart.
TokenRange embedded_message(std::string_view encoded) {
  constexpr auto kNames =
      std::to_array<std::string_view>({"msg=", "message=", "\"msg\":", "\"message\":"});
  TokenRange prose;
  bool has_host = false;
  for (std::size_t next = 1; !encoded.empty(); ++next) {
    const std::string_view token = strip(take_encoded_token(encoded), "{ \n");
    // In syslog, the word before sshd[7]: is the host.
    if (prose.first > 0 && prose.count == 1 && token.ends_with(':') &&
        !std::exchange(has_host, true))
      prose = {.first = next - 1};
    const bool is_name = token.ends_with('=') || token.ends_with("\":");
    ++(prose.count > 0 || is_name || is_prose(token) ? prose.count : prose.first);
    if (encoded.empty() || std::ranges::count(kNames, token) == 0) continue;
    const std::size_t end = encoded.starts_with('"') ? encoded.find('"', 1) : 0;
    const auto ends = std::ranges::count_if(encoded.substr(0, std::min(end, encoded.size() - 1)),
                                            [](char c) { return c == kSpaced || c == kAdjacent; });
    return {.first = next, .count = static_cast<std::size_t>(ends) + 1};
  }
  return prose;
}

struct Shape {
  // Equal for the templates that may share a pattern.
  std::string key;
  std::size_t tokens = 0;
};

Shape shape_of(std::string_view encoded) {
  Shape shape;
  while (!encoded.empty()) {
    const std::string_view token = take_encoded_token(encoded);
    if (shape.tokens++ == 0 || token.front() == kRest) {
      shape.key += token;
    } else {
      shape.key += token.back();
    }
  }
  return shape;
}

// Counts the tokens that differ, and stops above `differences_max`.
std::size_t count_differences(std::string_view left, std::string_view right,
                              std::size_t differences_max) {
  std::size_t differences = 0;
  for (; differences <= differences_max; ++differences) {
    // Most tokens are equal, and their ends need not be found.
    constexpr std::size_t kStep = 8;
    while (left.size() >= kStep && right.starts_with(left.substr(0, kStep))) {
      left.remove_prefix(kStep);
      right.remove_prefix(kStep);
    }
    const auto [in_left, in_right] = std::ranges::mismatch(left, right);
    if (in_left == left.end()) break;
    left = {in_left, left.end()};
    right = {in_right, right.end()};
    take_encoded_token(left);
    take_encoded_token(right);
  }
  return differences;
}

// Keeps the punctuation around two different tokens: "bob", and "eve", become "<*>",.
std::string common_token(std::string_view left, std::string_view right) {
  std::string prefix;
  std::string suffix(1, left.back());
  left.remove_suffix(1);
  right.remove_suffix(1);
  while (!left.empty() && is_punctuation(left.front()) && right.starts_with(left.front())) {
    prefix += left.front();
    left.remove_prefix(1);
    right.remove_prefix(1);
  }
  while (!left.empty() && is_punctuation(left.back()) && right.ends_with(left.back())) {
    suffix.insert(suffix.begin(), left.back());
    left.remove_suffix(1);
    right.remove_suffix(1);
  }
  return prefix + kWildcard + suffix;
}

std::string generalized(std::string_view pattern, std::string_view encoded) {
  std::string result;
  while (!pattern.empty()) {
    const std::string_view left = take_encoded_token(pattern);
    const std::string_view right = take_encoded_token(encoded);
    left == right ? result.append(left) : result.append(common_token(left, right));
  }
  return result;
}

// The query of a pattern skips a header up to its ending: a closing bracket, a separator, the colon
// and two spaces of PostgreSQL, or one of these levels. If any colon or word in capitals counted,
// hiding the pattern "connected" would also hide "cache: connected" and "NOT connected". A header
// with another ending remains in the template.
constexpr auto kHeaderLevels =
    std::to_array<std::string_view>({"TRACE", "DEBUG", "INFO", "NOTICE", "WARN", "WARNING", "ERROR",
                                     "CRITICAL", "FATAL", "DBG", "INF", "WRN", "ERR"});

std::string header_regex() {
  return fmt::format(R"((?:.*(?:\]|:\s|\s[-|:]|\s(?:{}):?)\s)?)", fmt::join(kHeaderLevels, "|"));
}

// True only if header_regex() skips `header`, which includes the spaces after it.
bool has_known_ending(std::string_view header) {
  if (!header.ends_with(' ')) return false;
  if (header.ends_with(":  ")) return true;
  header = strip_right(header, " ");
  if (header.ends_with(']')) return true;
  const std::size_t space = header.rfind(' ');
  if (space == std::string_view::npos) return false;
  std::string_view word = header.substr(space + 1);
  if (word == "-" || word == "|" || word == ":") return true;
  if (word.ends_with(':')) word.remove_suffix(1);
  return std::ranges::find(kHeaderLevels, word) != kHeaderLevels.end();
}

std::string regex_of_tokens(std::string_view encoded) {
  std::string regex;
  for (const char c : encoded) {
    const auto byte = static_cast<unsigned char>(c);
    if (c == kRest) return regex;
    if (c == kAdjacent) continue;
    if (c == kVariable) {
      regex += R"(\S*\d\S*)";
    } else if (c == kWildcard) {
      regex += R"(\S*)";
    } else if (c == kSpaced) {
      regex += R"(\s+)";
    } else if (byte < ' ' || byte == 0x7F || c == '"' || c == '\'' || c == '\\') {
      regex += fmt::format(R"(\x{:02x})", byte);
    } else {
      if (std::string_view(".+*?()|[]{}^$").contains(c)) regex += '\\';
      regex += c;
    }
  }
  return regex;
}

}  // namespace

std::string message_template(std::string_view message) {
  std::string buffer;
  std::string_view text = strip(with_valid_utf8(message, buffer), kRegexSpace);
  // A word of kTemplateBytesMax may begin at that limit, and a terminator follows it.
  std::array<char, 2 * kTemplateBytesMax + 1> room;
  char* out = room.data();
  for (std::size_t tokens = 1; !text.empty(); ++tokens) {
    out = move_token(text, room.data(), out);
    bool is_last = tokens == kTemplateTokensMax || out >= &room[kTemplateBytesMax];
    char terminator = kAdjacent;
    for (; !text.empty() && classes_of_byte(text.front()) == kSpaceByte; text.remove_prefix(1)) {
      terminator = kSpaced;
      is_last = is_last || text.front() == '\n';
    }
    if (!text.empty() && is_last)
      return std::string(room.data(), out) + kAdjacent + kRest + kAdjacent;
    *out++ = terminator;
  }
  return {room.data(), out};
}

LineTemplate line_template(std::string_view line) {
  constexpr std::size_t kStatusBytes = 3;
  const auto formatted = storage::parse_line_format(line);
  if (formatted && formatted->is_request()) {
    const bool is_haproxy = formatted->format == storage::LineFormat::kHaproxy;
    const std::string_view status = formatted->find("status");
    const std::string_view path = formatted->find("path");
    const std::string_view method = formatted->find("method");
    if (method.empty() || path.empty() || status.size() != kStatusBytes ||
        !parse_integer<unsigned>(status) || (!is_haproxy && formatted->find("protocol").empty()))
      return {.encoded = message_template(line), .is_request = true};
    return {.encoded = kStatus + std::string(status) + (is_haproxy ? kAdjacent : kSpaced) +
                       message_template({method.begin(), path.end()}),
            .is_request = true};
  }
  const std::size_t length = formatted ? formatted->header_bytes : storage::header_bytes(line);
  const bool has_header =
      has_known_ending(line.substr(0, length)) && !strip(line.substr(length), kRegexSpace).empty();
  return {.encoded = message_template(line.substr(has_header ? length : 0)),
          .has_header = has_header};
}

bool is_template(std::string_view encoded) {
  return encoded.empty() || encoded.ends_with(kSpaced) || encoded.ends_with(kAdjacent);
}

std::size_t PatternClusterer::add(std::string_view encoded, std::optional<Level> level) {
  Shape shape = shape_of(encoded);
  const TokenRange message = embedded_message(encoded);
  const std::size_t in_message_max = message.count * (100 - kSimilarityPercent) / 100;
  shape.key +=
      fmt::format("{}/{}/{}", message.first, message.count, level ? level_name(*level) : "");
  std::vector<std::size_t>& candidates = candidates_[std::move(shape.key)];
  std::size_t differences_max = shape.tokens * (100 - kSimilarityPercent) / 100;
  std::optional<std::size_t> best;
  for (const std::size_t candidate : candidates) {
    // A wildcard differs from every word, so a pattern cannot decay into wildcards.
    const std::size_t differences =
        count_differences(patterns_[candidate], encoded, differences_max);
    if (differences > differences_max || (best && differences == differences_max)) continue;
    if (count_differences(message.in(patterns_[candidate]), message.in(encoded), in_message_max) >
        in_message_max)
      continue;
    best = candidate;
    differences_max = differences;
  }
  if (best) {
    patterns_[*best] = generalized(patterns_[*best], encoded);
    return *best;
  }
  if (candidates.size() < kCandidatesMax) candidates.push_back(patterns_.size());
  patterns_.emplace_back(encoded);
  return patterns_.size() - 1;
}

std::string PatternClusterer::text(std::size_t pattern) const {
  std::string_view encoded = patterns_.at(pattern);
  const std::string_view status = take_status(encoded);
  std::string text;
  for (const char c : encoded) {
    if (c == kVariable || c == kWildcard) {
      text += "<*>";
    } else if (c == kRest) {
      text += " ...";
    } else if (c != kAdjacent) {
      text += c;
    }
  }
  return status.empty() ? text : fmt::format("{} {}", text, status);
}

std::string PatternClusterer::regex(std::size_t pattern, bool has_header) const {
  std::string_view encoded = patterns_.at(pattern);
  const std::string_view status = take_status(encoded);
  const bool continues = encoded.contains(kRest);
  // Without the flag, a query would ignore case if the pattern has no capital letter.
  if (!status.empty() && patterns_.at(pattern)[status.size() + 1] == kAdjacent) {
    return fmt::format(R"((?-i)^.*\] \S+ \S+ \S+ {} .* \x22{}{})", regex_of_tokens(status),
                       regex_of_tokens(encoded), continues ? "" : R"([?\s\x22])");
  }
  if (!status.empty()) {
    // The status follows the quote that ends the request; ingress-nginx writes a length after a
    // later one. A long template may end between a backslash and its quote.
    return fmt::format(R"((?-i)^.*\] +\x22\s*{}{}(?:[^\x22]|\x5c\x22)*\x22 *{} )",
                       regex_of_tokens(encoded), continues ? R"(\x22?)" : R"([?\s])",
                       regex_of_tokens(status));
  }
  const std::string before = has_header ? header_regex() : "";
  return fmt::format(R"((?-i)^{}\s*{}{})", before, regex_of_tokens(encoded),
                     continues ? "" : R"(\s*$)");
}

}  // namespace lignum::query
