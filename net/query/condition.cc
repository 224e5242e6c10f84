#include "net/query/condition.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <tuple>
#include <utility>
#include <variant>

#include "net/query/words.h"
#include "raft/base/error.h"

namespace lignum::query {

namespace {

constexpr std::string_view kQuotes = "\"'`";

char small(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }
bool same_letter(char any_case, char small_letter) { return small(any_case) == small_letter; }

bool skip_one_of(std::string_view& text, std::string_view characters) {
  const bool there = !text.empty() && characters.contains(text.front());
  text.remove_prefix(there ? 1 : 0);
  return there;
}

void skip_space(std::string_view& text) {
  while (skip_one_of(text, " \t")) {
  }
}

std::string literal(std::string_view text) {
  return re2::RE2::QuoteMeta(re2::StringPiece(text.data(), text.size()));
}

}  // namespace

bool in_a_word(char c) { return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_'; }

bool has_capital(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return c >= 'A' && c <= 'Z'; });
}

WrittenPair::WrittenPair(std::string_view name, std::string_view value, Extent extent)
    : name_(name),
      value_(value),
      extent_(extent),
      ignores_case_(extent == Extent::kWords && !has_capital(name) && !has_capital(value)),
      needles_(needles_of(fmt::format("{} {}", value, name), Stars::kLiteral)) {}

bool WrittenPair::is_in(std::string_view text) const {
  const auto next = [&](std::string_view rest) {
    if (!ignores_case_) return rest.find(name_);
    const auto found = std::ranges::search(rest, name_, same_letter);
    return found.empty() ? std::string_view::npos
                         : static_cast<std::size_t>(found.begin() - rest.begin());
  };
  bool after_word = false;
  while (true) {
    const std::size_t at = next(text);
    if (at == std::string_view::npos) return false;
    if (at > 0) after_word = in_a_word(text[at - 1]);
    const bool begins = !after_word || !in_a_word(name_.front());
    if (begins && begins_value(text.substr(at + name_.size()))) return true;
    after_word = in_a_word(text[at]);
    text.remove_prefix(at + 1);
  }
}

// `text` is what follows the name.
bool WrittenPair::begins_value(std::string_view text) const {
  skip_one_of(text, kQuotes);
  skip_space(text);
  if (!skip_one_of(text, ":=")) return false;
  if (!value_.starts_with('=')) skip_one_of(text, "=");
  skip_space(text);
  if (!kQuotes.contains(value_.front())) skip_one_of(text, kQuotes);
  const std::string_view found = text.substr(0, value_.size());
  if (ignores_case_ ? !std::ranges::equal(found, value_, same_letter) : found != value_) {
    return false;
  }
  text.remove_prefix(found.size());
  if (text.empty()) return true;
  if (in_a_word(text.front())) return !in_a_word(value_.back());
  constexpr std::string_view kWithinValues = ".-:/@";
  const bool continues =
      kWithinValues.contains(text.front()) && text.size() > 1 && in_a_word(text[1]);
  return extent_ == Extent::kWords || !continues;
}

std::string WrittenPair::highlight() const {
  return fmt::format(R"(({}:{}["'`]?\s*[:=]+\s*["'`]?{}))", ignores_case_ ? "?i" : "?",
                     literal(name_), literal(value_));
}

namespace {

// Compares digits without a sign.
std::strong_ordering compare_digits(std::string_view left, std::string_view right) {
  const auto sizes = [](std::string_view text) {
    const std::size_t point = std::min(text.find('.'), text.size());
    std::string_view whole = text.substr(0, point);
    std::string_view fraction = text.substr(std::min(point + 1, text.size()));
    whole.remove_prefix(std::min(whole.find_first_not_of('0'), whole.size()));
    fraction = fraction.substr(0, fraction.find_last_not_of('0') + 1);
    return std::tuple(whole.size(), whole, fraction);
  };
  return sizes(left) <=> sizes(right);
}

// Where the number is in relation to the bound.
std::partial_ordering compare(const Number& number, const NumberBound& bound) {
  const auto order = number.rounded <=> bound.rounded;
  if (order != 0 || number.digits.empty() || bound.digits.empty()) return order;
  const std::string_view right = bound.digits;
  const bool negative = number.digits.starts_with('-');
  // Zeros.
  if (negative != right.starts_with('-')) return order;
  if (negative) return compare_digits(right.substr(1), number.digits.substr(1));
  return compare_digits(number.digits, right);
}

}  // namespace

bool read_number(std::string_view text, Number& number) {
  // Not "inf" and "nan".
  if (text.empty() || text.find_first_not_of("0123456789+-.eE") != std::string_view::npos) {
    return false;
  }
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number.rounded);
  const bool has_exponent = text.find_first_of("eE") != std::string_view::npos;
  number.digits = has_exponent ? std::string_view() : text;
  return error == std::errc() && end == text.data() + text.size();
}

bool NumberRange::contains(const Number& number) const {
  const auto above = compare(number, low);
  const auto below = compare(number, high);
  return (low.excluded ? above > 0 : above >= 0) && (high.excluded ? below < 0 : below <= 0);
}

namespace {

// For the program and the states of one pattern. RE2 stays linear when it runs out of it.
constexpr std::int64_t kPatternBytesMax = std::int64_t{1} << 19;

// The characters between words: all of ASCII but letters, digits and '_', and the punctuation of
// other scripts.
constexpr std::string_view kBetween =
    R"([\x00-/:-@\[-^`{-\x{BF}\x{2000}-\x{206F}\x{2190}-\x{2BFF}\x{3000}-\x{303F}])";

// The literal text, with `wild` for each star.
std::string with_stars(std::string_view text, std::string_view wild) {
  std::string pattern;
  while (true) {
    const std::size_t star = text.find('*');
    pattern += literal(text.substr(0, star));
    if (star == std::string_view::npos) return pattern;
    pattern += wild;
    text.remove_prefix(star + 1);
  }
}

// True if a match may depend on what is before or after it. Some patterns only seem to.
bool looks_around(std::string_view pattern) {
  return pattern.find_first_of("^$") != std::string_view::npos ||
         std::ranges::any_of(std::array<std::string_view, 4>{"\\b", "\\B", "\\A", "\\z"},
                             [&](std::string_view sign) { return pattern.contains(sign); });
}

}  // namespace

std::string smart_case(std::string_view pattern) {
  std::string letters;
  for (std::size_t at = 0; at < pattern.size(); ++at) {
    if (pattern[at] == '\\') {
      ++at;
    } else {
      letters += pattern[at];
    }
  }
  return (has_capital(letters) ? "" : "(?i)") + std::string(pattern);
}

Result<Condition> Condition::compiled(const std::string& pattern, std::string highlight) {
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(kPatternBytesMax);
  auto compiled = std::make_shared<const re2::RE2>(pattern, options);
  if (!compiled->ok()) return fail(Errc::kInvalidArgument, compiled->error());
  Condition condition;
  condition.what_ = Pattern(std::move(compiled));
  condition.highlight_ = std::move(highlight);
  return condition;
}

Result<Condition> Condition::equals(std::string_view text) {
  Condition condition;
  if (text.contains('*')) {
    TRY_ASSIGN(pattern, compiled("(?s)^" + with_stars(text, ".*") + "$", ""));
    condition = std::move(pattern);
  } else {
    condition.what_ = std::string(text);
  }
  condition.needles_ = needles_of(text, Stars::kWild);
  condition.piece_ = longest_piece(text);
  return condition;
}

Condition Condition::within(NumberRange range) {
  Condition condition;
  condition.what_ = std::move(range);
  return condition;
}

Result<Condition> Condition::words(std::string_view text, Stars stars) {
  std::string body = stars == Stars::kWild ? with_stars(text, R"(\S*)") : literal(text);
  body = fmt::format("({}:{})", has_capital(text) ? "?" : "?i", body);
  // The date and the time in 2026-12-22T07:23:15 are words of their own.
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const std::string_view after_date = is_digit(text.front()) ? "|[0-9]T" : "";
  const std::string_view before_time = is_digit(text.back()) ? "|T[0-9]" : "";
  const std::string before =
      in_a_word(text.front()) ? fmt::format("(?:^|{}{})", kBetween, after_date) : "";
  const std::string after =
      in_a_word(text.back()) ? fmt::format("(?:$|{}{})", kBetween, before_time) : "";
  TRY_ASSIGN(condition, compiled(before + body + after, body));
  TRY_ASSIGN(simpler, compiled(body, ""));
  condition.simpler_ = std::get<Pattern>(simpler.what_);
  condition.around_ = condition.simpler_;
  condition.needles_ = needles_of(text, stars);
  condition.piece_ = longest_piece(text);
  // Each character takes at least a byte, also in the other case.
  condition.bytes_min_ = static_cast<std::size_t>(std::ranges::count_if(
      text, [](char c) { return c != '*' && (static_cast<unsigned char>(c) & 0xC0U) != 0x80U; }));
  return condition;
}

Result<Condition> Condition::pattern(std::string_view pattern) {
  const std::string adapted = smart_case(pattern);
  auto condition = compiled(adapted, adapted);
  // The error quotes the pattern: as it was written.
  if (!condition) return compiled(std::string(pattern), "");
  if (!looks_around(pattern)) condition->around_ = std::get<Pattern>(condition->what_);
  return condition;
}

Condition Condition::contains(WrittenPair pair) {
  Condition condition;
  condition.highlight_ = pair.highlight();
  condition.needles_ = pair.needles();
  condition.piece_ = longest_piece(pair.value());
  condition.what_ = std::move(pair);
  return condition;
}

bool Condition::holds(std::string_view value) const {
  if (value.size() < bytes_min_) return false;
  if (const auto* pattern = std::get_if<Pattern>(&what_)) {
    const re2::StringPiece text(value.data(), value.size());
    if (simpler_ && !re2::RE2::PartialMatch(text, *simpler_)) return false;
    return re2::RE2::PartialMatch(text, **pattern);
  }
  if (const auto* text = std::get_if<std::string>(&what_)) return value == *text;
  if (const auto* range = std::get_if<NumberRange>(&what_)) {
    Number number;
    return read_number(value, number) && range->contains(number);
  }
  if (const auto* pair = std::get_if<WrittenPair>(&what_)) return pair->is_in(value);
  return true;
}

bool Condition::may_hold_in(std::string_view text) const {
  return !around_ || re2::RE2::PartialMatch(re2::StringPiece(text.data(), text.size()), *around_);
}

}  // namespace lignum::query
